/* The fields of an HTTP/1 head, gathered while llhttp cuts them out of the input.
 *
 * Names and values stand in one buffer, as offsets until the head is whole: the buffer moves while
 * it grows. Other text of the head (a request's target) may be put into the same buffer.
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
    bool in_value; /* the last span is in its value */
};

/* Memory that one message may leave behind for the next on its connection. */
#define HTTP1_KEEP_MAX 16384

void http1_fields_fini(struct http1_fields *fields);
void http1_fields_reset(struct http1_fields *fields);

/* A piece of a name; the first behind a value begins a field. False: that would be one more than
 * `max`. */
bool http1_fields_name(struct http1_fields *fields, size_t max, const char *at, size_t len);
/* A piece of the last field's value. Once a value is whole, call it with nothing: llhttp has no
 * piece of an empty one. */
void http1_fields_value(struct http1_fields *fields, const char *at, size_t len);
/* All of them, `count` long, values without blanks around them. Borrowed until the next change. */
const struct http1_field *http1_fields_build(struct http1_fields *fields);

/* "Name: value" and the line's end, line breaks in them as blanks. */
void http1_field_write(struct buf *out, const struct http1_field *field);

/* Frees what is large, keeps the rest for later; empties it. */
void http1_buf_recycle(struct buf *buf);
bool http1_name_is(struct slice name, const char *text); /* of any letter case */
/* RFC 9110 section 5.6.2. llhttp lets a blank before the colon pass, which others read as another
 * name: "Transfer-Encoding : chunked" must not get through. */
bool http1_name_is_token(struct slice name);

#endif
