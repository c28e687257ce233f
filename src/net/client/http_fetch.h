/* One HTTP request with a fully buffered response. On top of http_client, it follows redirects, limits the size of
 * the response, and has a timeout for the response header.
 *
 * A redirect is followed with the same method, header fields and body, at most ten times. Its Location may be a URL
 * or a path on the same server.
 *
 * Ownership: the options are copied. The response and the fetch are freed when done() returns.
 * Threads:   loop thread only. done() is called once, and never inside http_fetch_start(). */
#ifndef NET_HTTP_FETCH_H
#define NET_HTTP_FETCH_H

#include "net/client/http_client.h"

#define HTTP_FETCH_REDIRECTS_MAX 10

struct http_fetch;
struct http_fetch_response {
    /* ERR_OK         a response arrived, whatever its status; otherwise `why` has the error message
     * ERR_TIMEOUT    no response header within head_ns (HTTP_FETCH_HEADER_TIMEOUT), total_ns has passed
     *                (HTTP_FETCH_TOTAL_TIMEOUT), or connecting took too long
     * ERR_TOO_LARGE  the body is longer than response_max
     * others         see http_call_handler.end() */
    enum err err;
    const char *why;
    unsigned status;
    struct slice body;
    int64_t certificate_expiry; /* see http_call_certificate_expiry() */
    mono_ns head_at;            /* when the response began */
};
#define HTTP_FETCH_HEADER_TIMEOUT "exceeded header timeout"
#define HTTP_FETCH_TOTAL_TIMEOUT "context deadline exceeded"

typedef void http_fetch_done_fn(struct http_fetch *fetch,
                                const struct http_fetch_response *response, void *ctx);

struct http_fetch_options {
    const char *url; /* the server's URL; a path in it is ignored */
    const char *method;
    const char *target; /* path and query, escaped: "/v2/keys/x?wait=true" */
    const struct http_field *fields;
    size_t field_count;
    struct slice body; /* {NULL, 0}: none */
    size_t response_max;
    bool ignores_redirects; /* A redirect is a response like any other. */
    bool keep_alive;        /* as in http_call_options */
    uint64_t connect_ns;    /* as in http_call_options; 0: no limit, here and below */
    uint64_t head_ns;       /* until the header of the final response */
    uint64_t total_ns;
    http_fetch_done_fn *done;
    /* Called before each request, redirected ones too, with its whole URL. May be NULL. */
    void (*sends)(const char *url, void *ctx);
    void *ctx;
};

struct http_fetch *http_fetch_start(struct http_client *client,
                                    const struct http_fetch_options *options);
/* Cancels the fetch without done(), and sets *fetch to NULL. Safe on NULL, and from done() itself. */
void http_fetch_cancel(struct http_fetch **fetch);

/* Looks up a response header field, ignoring case. Call it from done(). */
bool http_fetch_field(const struct http_fetch *fetch, const char *name, struct slice *out);

#endif
