/* One question to an HTTP server and its whole answer: http_client with redirects, a limit for the
 * answer's length, and one for the time until the answer begins.
 *
 * A redirect is followed with the same method, fields and body, ten times at most. Its Location may
 * be a URL or a path of the same server.
 *
 * Ownership: everything in the options is copied. What done() gets dies when it returns, and the
 *            fetch with it.
 * Threads:   loop thread only. done() comes once, never from inside of http_fetch_start(). */
#ifndef NET_HTTP_FETCH_H
#define NET_HTTP_FETCH_H

#include "net/client/http_client.h"

#define HTTP_FETCH_REDIRECTS_MAX 10

struct http_fetch;
struct http_fetch_response {
    /* ERR_OK        there is an answer, whatever its status; else `why` is a sentence:
     * ERR_TIMEOUT   nothing was answered within head_ns (HTTP_FETCH_SILENT), or total_ns is over
     *               (HTTP_FETCH_LATE), or the connection took too long
     * ERR_TOO_LARGE the answer is longer than response_max
     * others        as of http_call_handler.end() */
    enum err err;
    const char *why;
    unsigned status;
    struct slice body;
    int64_t certificate_expiry; /* as of http_call_certificate_expiry() */
    mono_ns head_at;            /* when the response began */
};
#define HTTP_FETCH_SILENT "exceeded header timeout"
#define HTTP_FETCH_LATE "context deadline exceeded"

typedef void http_fetch_done_fn(struct http_fetch *fetch, const struct http_fetch_response *answer,
                                void *ctx);

struct http_fetch_options {
    const char *url; /* the server's; what is behind its host is not looked at */
    const char *method;
    const char *target; /* path and query, escaped: "/v2/keys/x?wait=true" */
    const struct http_field *fields;
    size_t field_count;
    struct slice body; /* {NULL, 0}: none */
    size_t response_max;
    bool ignores_redirects; /* A redirect is a response like any other. */
    bool keeps;             /* as in http_call_options */
    uint64_t connect_ns;    /* as in http_call_options; 0: no limit, here and below */
    uint64_t head_ns;       /* until the head of the last answer */
    uint64_t total_ns;
    http_fetch_done_fn *done;
    /* Called before each request, redirected ones too, with its whole URL. May be NULL. */
    void (*sends)(const char *url, void *ctx);
    void *ctx;
};

struct http_fetch *http_fetch_start(struct http_client *client,
                                    const struct http_fetch_options *options);
/* done() does not come. NULLs; safe on NULL, and from done() itself. */
void http_fetch_cancel(struct http_fetch **fetch);

/* A field of the answer, of any letter case; for done() when it has one. */
bool http_fetch_field(const struct http_fetch *fetch, const char *name, struct slice *out);

#endif
