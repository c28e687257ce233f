/* The lines of a request's head and of its trailers, in front of llhttp.
 *
 * Releases of llhttp disagree about which malformed lines they let pass, and about some that Go
 * accepts. Here such a line is refused, or written in the one way that they all read alike. So a
 * request means the same with each of them:
 *
 *   a line feed without a carriage return   ends the line, as in Go
 *   a carriage return without a line feed   refused
 *   a tab in a value                        a blank
 *   a byte above 0x7f in the request line   %XX
 *   other control characters                refused
 *   a name that is no token                 refused
 *   a line that begins with a blank         refused
 *   two blanks together in the request line refused
 *   a protocol other than HTTP              refused
 *
 * Only for codec/http1*.
 *
 * Threads: one at a time. */
#ifndef CODEC_HTTP1_LINES_H
#define CODEC_HTTP1_LINES_H

#include "base/bytes.h"

enum http1_place {
    HTTP1_BEFORE, /* the request line; empty lines may come first: RFC 9112 section 2.2 */
    HTTP1_REQUEST_LINE,
    HTTP1_NAME, /* of a field, or the line that is empty */
    HTTP1_VALUE,
    HTTP1_BEHIND, /* the empty line */
};

/* Zero-initialised it waits for a head. */
struct http1_lines {
    enum http1_place place;
    bool is_trailers; /* begun with `place` HTTP1_NAME; a line feed alone is refused, as in Go */
    uint8_t last;     /* byte that was taken */
    unsigned words;   /* ended by a blank in the request line */
    size_t name_len;
    bool is_refused;
    const char *detail; /* of the refusal, or NULL */
};

/* Takes bytes off the front of *in: up to the end of the lines, up to one that is refused, or as
 * many as `out` has room for. Returns how many bytes it has written to `out`. */
#define HTTP1_LINES_OUT 512
size_t http1_lines_take(struct http1_lines *lines, struct slice *in, char out[HTTP1_LINES_OUT]);

#endif
