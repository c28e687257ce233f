/* The header fields of an HTTP/1 message, collected piece by piece while llhttp parses the input.
 *
 * Names and values are stored in one buffer. They are kept as offsets until the header is complete, because the
 * buffer moves when it grows. Other text, such as a request's target, may be stored in the same buffer.
 *
 * Only for codec/http1*.
 *
 * Threads: one at a time. */
#ifndef CODEC_HTTP1_FIELDS_H
#define CODEC_HTTP1_FIELDS_H

#include "codec/http/http1.h"

struct http1_span {
    size_t name;
    size_t name_len;
    size_t value;
    size_t value_len;
};

/* Zero-initialise. */
struct http1_fields {
    struct buf text;
    struct http1_span *spans;
    size_t count;
    size_t span_cap;
    struct http1_field *list;
    size_t list_cap;
    bool in_value; /* the value of the last field has begun */
};

/* A buffer up to this capacity is kept for the next message on the connection. */
#define HTTP1_KEEP_MAX 16384

void http1_fields_fini(struct http1_fields *fields);
void http1_fields_reset(struct http1_fields *fields);

/* Appends a piece of a name. The first piece after a value starts a new field. Returns false if that would exceed
 * `max` fields. */
bool http1_fields_name(struct http1_fields *fields, size_t max, const char *at, size_t len);
/* Appends a piece of the last field's value. Also call it with an empty piece when a value is complete, because
 * llhttp reports no piece for an empty value. */
void http1_fields_value(struct http1_fields *fields, const char *at, size_t len);
/* Returns the `count` fields, with white space trimmed from the values. They are valid until the next change. */
const struct http1_field *http1_fields_build(struct http1_fields *fields);

/* Appends "Name: value" and CRLF. CR, LF and NUL in the name or value become spaces. */
void http1_field_write(struct buf *out, const struct http1_field *field);

/* Empties the buffer, and frees its memory if that exceeds HTTP1_KEEP_MAX. */
void http1_buf_recycle(struct buf *buf);
bool http1_name_is(struct slice name, const char *text); /* case-insensitive */
/* Returns true if the name is a token (RFC 9110 section 5.6.2). llhttp accepts a space before the colon, which other
 * parsers read as a different name: "Transfer-Encoding : chunked" must be rejected. */
bool http1_name_is_token(struct slice name);

#endif
