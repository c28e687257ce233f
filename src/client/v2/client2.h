/* A client of a cluster's v2 API, which is plain HTTP: requests to one endpoint after the other.
 *
 * It is etcd's package `client` in its rules and its sentences: endpoints in random order, the one
 * that has answered is asked first from then on, answers with 5xx count as failures. What a request
 * to /v2/keys looks like and what its answer means is in client/v2/keys2.h.
 *
 * Ownership: options and requests are copied. Who has a client2 also has its http_client.
 * Threads:   loop thread only. Callbacks never come from inside of a function of this header. */
#ifndef CLIENT2_CLIENT2_H
#define CLIENT2_CLIENT2_H

#include "net/client/http_fetch.h"

/* One request of a call, as --debug of etcdctl shows it. `body` has data NULL when there is none. */
typedef void client2_trace_fn(void *ctx, const char *method, const char *url, struct slice body);

struct client2_options {
    struct http_client *http; /* borrowed; with TLS for endpoints that want it */
    const char *username;     /* "": none */
    const char *password;
    uint64_t connect_ns; /* until a connection stands */
    uint64_t head_ns;    /* of one endpoint, until its answer begins; not for long polls; 0: none */
    size_t response_max; /* bytes */
    client2_trace_fn *trace; /* may be NULL */
    void *trace_ctx;
};

struct client2;
struct client2 *client2_new(struct env *env, const struct client2_options *options);
void client2_free(struct client2 **client); /* no call may be left; safe on NULL */

/* URLs, in random order from now on. ERR_INVALID with net/url's sentence about the first bad one;
 * ERR_NOT_FOUND: "client: no endpoints available". The client keeps those it had. */
FALLIBLE client2_set_endpoints(struct client2 *client, const char *const *urls, size_t count,
                               struct errbuf *why);
size_t client2_endpoint_count(const struct client2 *client);
const char *client2_endpoint(const struct client2 *client, size_t index); /* as net/url prints it */

struct client2_request {
    const char *method;
    const char *path;         /* "/v2/keys/a b": not escaped, behind the endpoint's own path */
    const char *query;        /* "recursive=true", escaped; "" */
    const char *content_type; /* NULL: none */
    struct slice body;        /* {NULL, 0}: none */
    /* What may not happen twice is tried at one endpoint alone. */
    bool is_once;
    bool is_long_poll;
    uint64_t total_ns; /* 0: no limit */
};

struct client2_response {
    /* ERR_OK: a server has answered, and not with 5xx. */
    enum err err;
    const char *why;    /* else a sentence */
    const char *detail; /* and a line for each endpoint, when all have failed; or NULL */
    /* Nothing but connections that could not be made or read from, or the time is over. */
    bool is_connection;
    unsigned status;
    struct slice body;
    uint64_t index; /* X-Etcd-Index; 0: none */
};
typedef void client2_done_fn(void *ctx, const struct client2_response *answer);

struct client2_call;
/* done() comes once; the answer dies when it returns, and so does the call. */
struct client2_call *client2_start(struct client2 *client, const struct client2_request *request,
                                   client2_done_fn *done, void *ctx);
/* done() does not come. NULLs; safe on NULL, and from done() itself. */
void client2_cancel(struct client2_call **call);

#endif
