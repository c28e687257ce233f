/* The client side of HTTP/1.1: writes request headers, and parses one response with llhttp.
 *
 * The parser is incremental. It passes the body on in pieces, without copying and without a size limit, so a caller
 * that buffers it must set one. Interim responses (100 Continue) are skipped, and trailers are dropped. Bytes after
 * the response are an error.
 *
 * Threads: one at a time. */
#ifndef CODEC_HTTP1_READER_H
#define CODEC_HTTP1_READER_H

#include "codec/http/http1.h"

/* Appends the head of a request, with the blank line. `body_len` UINT64_MAX: no body and no
 * Content-Length. Line breaks in fields are written as blanks. */
void http1_request_head(struct buf *out, const char *method, const char *path, const char *host,
                        const struct http1_field *fields, size_t field_count, uint64_t body_len);

/* A callback returns false to cancel the rest of the response. */
typedef bool http1_head_fn(void *ctx);
typedef bool http1_piece_fn(void *ctx, struct slice bytes);
struct http1_reader_options {
    size_t head_max;  /* bytes up to the body, interim responses included */
    size_t field_max; /* number of fields */
    bool is_head;     /* the request was HEAD, so the response has no body */
    http1_head_fn *on_head;
    http1_piece_fn *on_body; /* never called with an empty piece */
    void *ctx;
};

struct http1_reader;
struct http1_reader *http1_reader_new(const struct http1_reader_options *options);
void http1_reader_free(struct http1_reader **reader); /* not from a callback */

/* Parses the next bytes of the response.
 *
 * ERR_OK        the response is complete
 * ERR_AGAIN     more input is needed
 * ERR_CANCELED  a callback returned false
 * ERR_TOO_LARGE the header exceeds its limits
 * ERR_INVALID   the response is malformed */
FALLIBLE http1_reader_feed(struct http1_reader *reader, struct slice in, struct errbuf *why);
/* Reports that the connection has closed. Returns ERR_OK if that ends the body. Otherwise returns ERR_EOF with Go's
 * message: "EOF" before the first byte of the response, and "unexpected EOF" after it. */
FALLIBLE http1_reader_end(struct http1_reader *reader, struct errbuf *why);

/* Returns true if the response is complete, and the connection can be reused. */
bool http1_reader_keeps_alive(const struct http1_reader *reader);

/* Returns the status code, which is known once on_head is called. */
unsigned http1_reader_status(const struct http1_reader *reader);
/* Finds the first field with this name, ignoring case. */
bool http1_reader_field(const struct http1_reader *reader, const char *name, struct slice *out);
/* Gets the field at `index`. Returns false if there is none. */
bool http1_reader_field_at(const struct http1_reader *reader, size_t index,
                           struct http1_field *out);

#endif
