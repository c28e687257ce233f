/* HTTP/1.1 as a client needs it: requests out, one response in, over llhttp.
 *
 * The parser takes bytes as they come. A body is handed on piece by piece, not copied and without
 * a limit: whoever gathers it has the limit. Interim responses (100 Continue) are skipped, trailers
 * dropped. Bytes behind the response are an error: nobody asked for them.
 *
 * Threads: one at a time. */
#ifndef CODEC_HTTP1_READER_H
#define CODEC_HTTP1_READER_H

#include "codec/http/http1.h"

/* Appends the head of a request, with the blank line. `body_len` UINT64_MAX: no body and no
 * Content-Length. Line breaks in fields are written as blanks. */
void http1_request_head(struct buf *out, const char *method, const char *path, const char *host,
                        const struct http1_field *fields, size_t field_count, uint64_t body_len);

/* False: no more of this response is wanted. */
typedef bool http1_head_fn(void *ctx);
typedef bool http1_piece_fn(void *ctx, struct slice bytes);
struct http1_reader_options {
    size_t head_max;  /* bytes up to the body, interim responses included */
    size_t field_max; /* number of fields */
    bool is_head;     /* to a HEAD request: there is no body, whatever the fields say */
    http1_head_fn *on_head;
    http1_piece_fn *on_body; /* never with nothing */
    void *ctx;
};

struct http1_reader;
struct http1_reader *http1_reader_new(const struct http1_reader_options *options);
void http1_reader_free(struct http1_reader **answer); /* not from a callback */

/* ERR_OK        the response is whole
 * ERR_AGAIN     more is to come
 * ERR_CANCELED  a callback returned false
 * ERR_TOO_LARGE the head passes its limits
 * ERR_INVALID   no such response */
FALLIBLE http1_reader_feed(struct http1_reader *answer, struct slice in, struct errbuf *why);
/* The connection has ended. ERR_OK: that was the body's end; else "EOF" or "unexpected EOF", as Go
 * says before the head and behind it. */
FALLIBLE http1_reader_end(struct http1_reader *answer, struct errbuf *why);

/* When the response is whole: may the connection carry another? */
bool http1_reader_keeps(const struct http1_reader *answer);

/* The status of the answer; known from on_head on. */
unsigned http1_reader_status(const struct http1_reader *answer);
/* The first field of that name, of any letter case. */
bool http1_reader_field(const struct http1_reader *answer, const char *name, struct slice *out);
/* Field number `index`; false when there are fewer. */
bool http1_reader_field_at(const struct http1_reader *answer, size_t index,
                           struct http1_field *out);

#endif
