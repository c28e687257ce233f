/* The field names, numbers and types of Kubernetes' built-in kinds.
 *
 * The first lookup parses the embedded kubernetes_schema.txt, which tools/kubernetes-schema writes.
 *
 * Ownership: the results are immutable, and live until the process exits.
 * Threads:   any. */
#ifndef DECODE_SCHEMA_H
#define DECODE_SCHEMA_H

#include "base/bytes.h"

#define SCHEMA_FIELDS_MAX 128 /* The maximum number of fields in a message. */

enum schema_type {
    SCHEMA_BOOL,
    SCHEMA_INT32,
    SCHEMA_INT64,
    SCHEMA_STRING,
    SCHEMA_BYTES,
    SCHEMA_MESSAGE,
    /* The remaining types are messages in protobuf, and have another form in JSON. */
    SCHEMA_TIME,
    SCHEMA_MICROTIME,
    SCHEMA_DURATION,
    SCHEMA_QUANTITY,
    SCHEMA_INTORSTRING,
    SCHEMA_JSON, /* FieldsV1 and RawExtension */
};

enum schema_flags {
    SCHEMA_REPEATED = 1 << 0,
    SCHEMA_MAP = 1 << 1, /* The keys are strings, and the type is that of the values. */
    SCHEMA_OMIT_ZERO = 1 << 2,
    SCHEMA_NULL_IF_ABSENT = 1 << 3,
    SCHEMA_INLINE = 1 << 4, /* The fields of this message appear in its parent. */
    SCHEMA_UNWRAP = 1 << 5, /* This list is the only field, and appears instead of its message. */
};

struct schema_field {
    uint32_t number;
    enum schema_type type;
    unsigned flags;                       /* enum schema_flags */
    struct slice name;                    /* in JSON */
    const struct schema_message *message; /* only for SCHEMA_MESSAGE */
};

struct schema_message {
    struct slice package;
    struct slice name;
    struct slice api_version; /* empty unless the message is a kind */
    const struct schema_field *fields;
    size_t count;
};

/* Returns nullptr if the kind is not built in. */
const struct schema_message *schema_find_kind(struct slice api_version, struct slice kind);

#endif
