/* Reads the input of `etcdctl import`, with or without --access, one entry at a time, from a text of any length.
 *
 * The text is a JSON array of objects, a sequence of JSON objects, or YAML lists of maps, in any
 * encoding of programs/common/input/text_input.h. An entry of either format becomes a struct yaml_node.
 *
 * A record is an entry that describes a key. It has one of the fields key and key_base64, and one of value,
 * value_base64 and (in JSON) value_json, whose text is the value. A JSON object may also be a whole
 * range response, as `get -w json` and the gateway print it.
 *
 * Base64: "key" and "value" are base64 in a range response, and "value" is base64 next to Consul's
 * numeric "flags". Elsewhere they are text. But jq can remove those signs or decode the fields, and
 * `get --text` has the same layout. So a text whose contents do not confirm its layout is refused at
 * its end, unless it is an export or the caller has named the encoding.
 *
 * Truncation: a JSON array needs its closing bracket. A YAML list has no such end, so export encloses
 * it in two comment lines, and the first requires the second. Comments keep the text a plain list for
 * other tools. Hand-written files need neither, but must end with a line break.
 *
 * Ownership: a record or an entry is valid until the next one is read.
 * Threads:   one at a time. */
#ifndef CTL_INPUT_RECORDS_H
#define CTL_INPUT_RECORDS_H

#include "programs/common/input/text_input.h"

/* A record with a longer text is rejected. Servers accept 1.5 MiB by default. */
#define RECORD_LEN_MAX ((size_t)64 * 1024 * 1024)

#define RECORDS_YAML_HEADER "# etcdctl export: incomplete unless the end marker follows"
#define RECORDS_ACCESS_HEADER "# etcdctl access: incomplete unless the end marker follows"
#define RECORDS_YAML_TRAILER "# end of etcdctl export"

struct record {
    struct slice key; /* never empty */
    struct slice value;
    uint64_t line;         /* where the record starts, from 1 */
    int64_t mod_revision;  /* 0: absent; -1: not a revision */
    bool has_consul_flags; /* Consul's flags are not 0, and etcd cannot store them */
    bool has_lease;        /* or a Consul session */
};

/* What the fields "key" and "value" contain. */
enum records_encoding {
    RECORDS_DETECT,
    RECORDS_TEXT,
    RECORDS_BASE64,        /* An absent value is empty, as in etcd's JSON. */
    RECORDS_BASE64_VALUES, /* Keys are text, as in Consul. */
};

struct records;
struct yaml_node;

/* `name` starts error messages and is borrowed until records_free(). */
struct records *records_new(const char *name, enum records_encoding encoding,
                            text_input_read_fn *read, void *ctx);
void records_free(struct records **records);

/* Failures other than ERR_EOF set the message "name:line: problem", and end the reading.
 *
 * ERR_EOF        the text is complete and has no further record
 * ERR_INVALID    the text is malformed, truncated, ambiguous or empty
 * ERR_TOO_LARGE  a record exceeds a limit
 * other          the read function's error */
FALLIBLE records_next(struct records *records, struct record *out, struct errbuf *why);
/* After ERR_EOF, returns why the records do not say all that was dumped or written, or NULL. The message begins with
 * the name. */
const char *records_omission(struct records *records);

/* ---- entries other than keys ----------------------------------------------------------------- */

/* Like records_next(), but returns an entry as records_resolve_map() does. One input is read with only one of the two. */
FALLIBLE records_next_entry(struct records *records, const struct yaml_node **out,
                            struct errbuf *why);
/* Returns a map with the fields that its YAML merge keys (<<) add. Rejects duplicate fields, and any other node. */
FALLIBLE records_resolve_map(struct records *records, const struct yaml_node *node,
                             const struct yaml_node **out, struct errbuf *why);
/* Returns a string of JSON or a scalar of YAML as it is written, until the next call. It decodes base64 if `is_base64`
 * is set or the tag is !!binary. `field` is for messages. */
FALLIBLE records_read_bytes(struct records *records, const struct yaml_node *node,
                            const char *field, bool is_base64, struct slice *out,
                            struct errbuf *why);
/* Returns true if the input begins with RECORDS_YAML_HEADER, as the access files that 0.6 exported do. */
bool records_is_export(const struct records *records);
/* Returns true if `name` is in `list`, whose names are separated by ", ". */
bool records_is_listed(struct slice name, const char *list);
/* Sets the message "name:line: problem", and returns ERR_INVALID. */
__attribute__((format(printf, 4, 5))) FALLIBLE records_fail(struct records *records, uint64_t line,
                                                            struct errbuf *why, const char *format,
                                                            ...);

#endif
