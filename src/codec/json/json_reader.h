/* Reads a JSON text from its beginning to its end without a tree of it in memory: for documents of
 * any size and depth.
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
 * It remembers its first failure, after which every loop ends and every read yields zero: read on,
 * check once with json_reader_finish(). Each value must be read or skipped.
 *
 * Compatibility: strings become what Go's encoding/json makes of them: what is no UTF-8, or half a
 * surrogate pair, becomes U+FFFD.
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
    size_t len;       /* of the whole text, to tell where a failure is */
    bool has_value;   /* the next one in this object or array comes behind a comma */
    const char *what; /* was expected where the text fails; NULL: nothing has failed */
};

void json_reader_init(struct json_reader *reader, struct slice text);
void json_reader_fini(struct json_reader *reader);

/* The first byte of the next value: { [ " t f n, or a digit or sign of a number; 0: the text has
 * ended or failed. */
char json_reader_peek(struct json_reader *reader);
/* Enters an object or an array: '{' or '['. */
void json_reader_open(struct json_reader *reader, char bracket);
/* The name of the next member; false, and left, at the object's end. */
bool json_reader_member(struct json_reader *reader, struct slice *name_out);
/* Whether there is one more element; false, and left, at the array's end. */
bool json_reader_element(struct json_reader *reader);

/* null is the zero of each, as in Go. */
struct slice json_reader_string(struct json_reader *reader);
uint64_t json_reader_u64(struct json_reader *reader);
int64_t json_reader_i64(struct json_reader *reader);
bool json_reader_bool(struct json_reader *reader);
/* A number as it is written; empty: it is none, which the caller has to tell. */
struct slice json_reader_number(struct json_reader *reader);
/* Any value, however deep. */
void json_reader_skip(struct json_reader *reader);

/* Fails as if the next byte were not the beginning of `what`: a caller's own limit. */
void json_reader_fail(struct json_reader *reader, const char *what);
/* ERR_CORRUPT with a sentence: something was not as it was read, or more than blanks follow. */
FALLIBLE json_reader_finish(struct json_reader *reader, struct errbuf *why);

#endif
