/* A client for the v2 API, which is plain HTTP. A request is tried at one endpoint after another.
 *
 * The rules and error messages are those of upstream's package `client`: endpoints are shuffled, the last one to
 * respond is tried first, and a 5xx response counts as a failure. client/v2/keys2.h builds requests to /v2/keys
 * and parses their responses.
 *
 * Ownership: options and requests are copied. The http_client is borrowed.
 *
 * Threads: loop thread only. No function of this header calls a callback before it returns. */
#ifndef CLIENT2_CLIENT2_H
#define CLIENT2_CLIENT2_H

#include "net/client/http_fetch.h"

/* Reports each HTTP request of a call, for etcdctl --debug. body.data is NULL if there is no body. */
typedef void client2_trace_fn(void *ctx, const char *method, const char *url, struct slice body);

struct client2_options {
    struct http_client *http; /* borrowed; with TLS for endpoints that want it */
    const char *username;     /* "": none */
    const char *password;
    uint64_t connect_ns; /* connection timeout */
    /* timeout for one endpoint's response header, except in long polls; 0: none */
    uint64_t head_ns;
    size_t response_max;     /* bytes */
    client2_trace_fn *trace; /* may be NULL */
    void *trace_ctx;
};

struct client2;
struct client2 *client2_new(struct env *env, const struct client2_options *options);
void client2_free(struct client2 **client); /* no call may be left; safe on NULL */

/* Replaces the endpoints, and shuffles them. On failure the previous ones remain. ERR_INVALID: a URL is invalid,
 * with net/url's message. ERR_NOT_FOUND: the list is empty. */
FALLIBLE client2_set_endpoints(struct client2 *client, const char *const *urls, size_t count,
                               struct errbuf *why);
size_t client2_endpoint_count(const struct client2 *client);
const char *client2_endpoint(const struct client2 *client, size_t index); /* as net/url prints it */

struct client2_request {
    const char *method;
    const char *path;         /* "/v2/keys/a b": not escaped; appended to the endpoint's path */
    const char *query;        /* "recursive=true", escaped; "" */
    const char *content_type; /* NULL: none */
    struct slice body;        /* {NULL, 0}: none */
    /* The request is not idempotent, so only one endpoint is tried. */
    bool is_once;
    bool is_long_poll;
    uint64_t total_ns; /* 0: no limit */
};

struct client2_response {
    /* ERR_OK: a server has responded with a status other than 5xx. */
    enum err err;
    const char *why;    /* the error message, unless `err` is ERR_OK */
    const char *detail; /* one line per endpoint if all have failed; otherwise NULL */
    /* Every failure was a dial or read error, or the request has timed out. */
    bool is_connection;
    unsigned status;
    struct slice body;
    uint64_t index; /* X-Etcd-Index; 0: none */
};
typedef void client2_done_fn(void *ctx, const struct client2_response *response);

struct client2_call;
/* done() is called once. The response and the call are freed when it returns. */
struct client2_call *client2_start(struct client2 *client, const struct client2_request *request,
                                   client2_done_fn *done, void *ctx);
/* Cancels the call without calling done(). Sets the pointer to NULL, accepts NULL, and is safe inside done(). */
void client2_cancel(struct client2_call **call);

#endif
