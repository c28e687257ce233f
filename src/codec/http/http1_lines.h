/* Normalizes the lines of a request's header and trailers before llhttp parses them.
 *
 * Releases of llhttp disagree about which malformed lines they let pass, and about some that Go accepts. Such a line
 * is refused here, or rewritten in a form that all releases read alike:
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
    HTTP1_BEFORE, /* before the request line; empty lines are allowed (RFC 9112 section 2.2) */
    HTTP1_REQUEST_LINE,
    HTTP1_NAME, /* in a field name, or at the start of a line */
    HTTP1_VALUE,
    HTTP1_AFTER, /* after the empty line that ends the header */
};

/* A zero-initialized struct expects a request line. */
struct http1_lines {
    enum http1_place place;
    /* Parsing trailers: `place` starts as HTTP1_NAME, and a bare LF is refused, as in Go. */
    bool is_trailers;
    uint8_t last;   /* the previous input byte */
    unsigned words; /* completed words of the request line */
    size_t name_len;
    bool is_refused;
    const char *detail; /* the reason for the refusal, or NULL */
};

/* http1_lines_take() consumes bytes from *in until the header ends, a byte is refused, or `out` is full. It returns
 * the number of bytes written to `out`. */
#define HTTP1_LINES_OUT 512
size_t http1_lines_take(struct http1_lines *lines, struct slice *in, char out[HTTP1_LINES_OUT]);

#endif
