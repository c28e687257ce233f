/* The field names, numbers and types of Kubernetes' built-in kinds.
 *
 * The build generates these arrays from kubernetes_schema.txt, which tools/kubernetes-schema writes.
 * They refer to each other by index, so they need no relocation when a program starts. */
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
    uint16_t number;
    uint16_t name;    /* offset in schema_names */
    uint16_t message; /* index in schema_messages, for SCHEMA_MESSAGE */
    uint8_t type;     /* enum schema_type */
    uint8_t flags;    /* enum schema_flags */
};

struct schema_message {
    uint16_t first; /* index in schema_fields */
    uint16_t count;
};

struct schema_kind {
    uint16_t kind;        /* offset in schema_names */
    uint16_t api_version; /* offset in schema_names */
    uint16_t message;     /* index in schema_messages */
};

extern const char schema_names[]; /* NUL-terminated strings */
extern const struct schema_field schema_fields[];
extern const struct schema_message schema_messages[];
extern const struct schema_kind schema_kinds[];
extern const size_t schema_kind_count;

#endif
