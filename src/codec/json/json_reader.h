/* Reads a JSON text sequentially without building a tree, so a document may have any size and depth.
 *
 *   json_reader_open(r, '{');
 *   while (json_reader_member(r, &name)) {
 *       if (slice_eq_str(name, "count")) {
 *           count = json_reader_u64(r);
 *       } else {
 *           json_reader_skip(r);
 *       }
 *   }
 *
 * The reader records its first failure. After that, every loop ends and every read returns zero, so the caller checks
 * only once, with json_reader_finish(). Each value must be read or skipped.
 *
 * Compatibility: as in Go's encoding/json, invalid UTF-8 and unpaired surrogates in strings become U+FFFD.
 *
 * Ownership: borrows the text. A name or a string is valid until the next one is read.
 * Threads:   one at a time. */
#ifndef CODEC_JSON_READER_H
#define CODEC_JSON_READER_H

#include "base/bytes.h"

struct json_reader {
    struct slice text; /* what is still to be read */
    struct buf string;
    struct buf name;
    size_t len;       /* of the whole text; after a failure, its offset */
    bool has_value;   /* the next value in this object or array must follow a comma */
    const char *what; /* what was expected at the failure, or NULL if there is none */
};

void json_reader_init(struct json_reader *reader, struct slice text);
void json_reader_fini(struct json_reader *reader);

/* The first byte of the next value: { [ " t f n, or a digit or sign of a number; 0: the text has
 * ended or failed. */
char json_reader_peek(struct json_reader *reader);
/* Enters an object or an array: '{' or '['. */
void json_reader_open(struct json_reader *reader, char bracket);
/* Reads the name of the next member. At the end of the object, leaves it and returns false. */
bool json_reader_member(struct json_reader *reader, struct slice *name_out);
/* Returns true if an element follows. At the end of the array, leaves it and returns false. */
bool json_reader_element(struct json_reader *reader);

/* As in Go, null reads as the zero value of each type. */
struct slice json_reader_string(struct json_reader *reader);
uint64_t json_reader_u64(struct json_reader *reader);
int64_t json_reader_i64(struct json_reader *reader);
bool json_reader_bool(struct json_reader *reader);
/* Returns the text of a number. If the value is not a number, returns an empty slice and does not fail. */
struct slice json_reader_number(struct json_reader *reader);
/* Skips one value of any type and depth. */
void json_reader_skip(struct json_reader *reader);

/* Records the failure "expected `what`" at the current position, for a check of the caller's own. */
void json_reader_fail(struct json_reader *reader, const char *what);
/* Returns ERR_CORRUPT if a read has failed, or if anything but white space remains. */
FALLIBLE json_reader_finish(struct json_reader *reader, struct errbuf *why);

#endif
