/* Declarations that records.c shares with the JSON and YAML readers. */
#ifndef CTL_INPUT_RECORDS_PRIV_H
#define CTL_INPUT_RECORDS_PRIV_H

#include "base/mem.h"
#include "codec/json/gojson.h"
#include "codec/json/json_reader.h"
#include "programs/common/input/records.h"

/* A map with more fields is rejected, which bounds the search for duplicates. Exports have 6. */
#define RECORD_FIELDS_MAX 256
#define RECORDS_COMMENT_LEN_MAX 128 /* A longer line is not a header or a trailer. */

/* The key or the value of the record being read. */
struct records_part {
    const char *field; /* the field that supplied it; NULL: none yet */
    uint64_t line;
    bool is_base64; /* `bytes` is still encoded */
    bool is_null;
    struct buf bytes;
};

/* Finds export's header and trailer, which the YAML parser discards as comments. */
struct records_markers {
    char text[RECORDS_COMMENT_LEN_MAX]; /* the current line without its indentation */
    size_t len;                         /* length of the line; may exceed `text` */
    size_t indent;                      /* of the current line */
    size_t marker_indent;               /* of the header and trailer */
    uint64_t header_line;               /* of the header that still needs a trailer; 0: none */
    bool has_content;                   /* a line other than a comment has been seen */
};

/* What the records so far reveal about a text whose encoding is not known. */
struct records_evidence {
    bool is_export;               /* The text has export's layout or header. */
    bool has_text_key;            /* a key is not valid base64 */
    bool has_text_value;          /* a value is not valid base64 */
    bool has_likely_base64_value; /* a value is very likely base64 */
    bool has_unlikely_base64_key; /* a key is not base64, or only by accident */
    uint64_t assumed_line; /* of the first record that is decoded only for its layout; 0: none */
    enum records_encoding assumed; /* for the last such record */
    bool is_layout_confirmed;      /* such a record is very likely base64 */
    uint64_t hex_line;   /* of the first record that could be from `get -w json-hex`; 0: none */
    bool has_non_hex;    /* some record is not from `get -w json-hex` */
    uint64_t first_line; /* of the first record whose encoding is not known; 0: none */
};

struct records {
    const char *name;
    enum records_encoding encoding;
    struct records_evidence evidence;
    bool has_partial_response; /* A range response lacks some keys of its range. */
    /* A group is a response, or the records between two responses. */
    bool has_value;        /* in any record of the current group */
    bool has_absent_value; /* in a record of etcd's JSON in that group */
    bool has_keys_only;    /* An earlier group had no value. */
    struct text_input input;
    struct buf text;
    size_t pos;         /* of the first byte in `text` that is not consumed */
    uint64_t line;      /* of that byte */
    bool has_failed;    /* A message with its name and line has been set. */
    bool reads_keys;    /* records_next() is in use, so a range response stands for its records. */
    struct buf dropped; /* the names of unknown fields, each after ", " */
    uint64_t dropped_line; /* of the first of them */
    enum {
        RECORDS_UNKNOWN,
        RECORDS_YAML,
        RECORDS_OBJECTS,
        RECORDS_ARRAY,
        RECORDS_ARRAY_ENDED
    } format;
    uint64_t object_count;       /* at the top level of JSON */
    bool is_in_response;         /* The records come from the "kvs" of a range response. */
    struct json_reader response; /* within its "kvs"; it borrows `text` */
    const uint8_t *response_end;
    struct gojson scan;
    struct yaml_list *yaml;
    struct records_markers markers;
    /* The remaining fields describe the current entry. */
    struct arena arena;
    size_t node_count; /* of JSON */
    const struct yaml_node *entry;
    struct records_part key;
    struct records_part value;
    bool is_consul; /* It has a numeric "flags" field. */
};

/* Returns the text that has been read and not consumed. */
struct slice records__rest(const struct records *records);
/* Reads more text, unless input.is_done is set. Slices that records__rest() has returned become invalid. */
FALLIBLE records__read_more(struct records *records, struct errbuf *why);

/* Ends the current group (see struct records). Call it before and after the records of a range response. */
void records__end_group(struct records *records);

/* Each of these loads the next entry into the arena, or returns ERR_EOF. */
FALLIBLE records__json_next(struct records *records, const struct yaml_node **out,
                            struct errbuf *why);
FALLIBLE records__yaml_next(struct records *records, const struct yaml_node **out,
                            struct errbuf *why);

#endif
