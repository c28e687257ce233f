/* Sends requests to the members of a cluster individually, for programs/survey/survey.h.
 *
 * The poller knows the endpoints that the user gave and those that members advertise. A request to an
 * endpoint that is down fails immediately, where the client would wait for it until the deadline.
 *
 * Ownership: the owner embeds the poller, and creates and frees its client. A poll belongs to the
 *            poller from poller_start() until done() or poller_abort().
 * Threads:   loop thread only; done() is called from the loop. */
#ifndef CLIENT_POLLER_H
#define CLIENT_POLLER_H

#include "client/client_rpc.h"

#include "rpc.pb-c.h"

struct poller_endpoint {
    char *text;
    bool is_given;  /* The user named it, so it stays when no member advertises it. */
    bool is_down;   /* Its connection was lost or could not be established. */
    struct buf why; /* the connection error, while it is down */
    /* The owner notes here what it has learned about the server. A new connection clears both. */
    bool lacks_report;
    uint64_t member_id;
};

struct poller {
    struct client *client; /* The owner sets it before it calls poller_learn() or poller_start(). */
    struct poller_endpoint
        *endpoints; /* There are at most CLIENT_ENDPOINTS_MAX; others are ignored. */
    size_t endpoint_count;
    /* The remaining fields are private. */
    struct loop *loop;
    struct list polls;
    struct task fail_down;
};

/* One request to one endpoint. The caller sets the first four fields and zeroes the others. */
struct poller_poll {
    const char *endpoint; /* It is borrowed while the request is in flight. */
    client_rpc_fn *done;
    void *ctx;
    bool needs_leader;      /* See client_rpc_require_leader(). */
    struct client_rpc *rpc; /* It is NULL unless the request is in flight. */
    struct list link;
};

/* Takes the endpoints from *options, and sets its connection callback. The owner then creates the
 * client with these options. */
void poller_init(struct poller *poller, struct loop *loop, struct client_options *options);
/* The client must have been freed. Polls in flight are dropped without done(). */
void poller_fini(struct poller *poller);

/* Adds the valid client URLs of the members, and connects to them. With `may_drop`, it also removes
 * the learned endpoints that no member advertises. The errors are those of client_set_endpoints(). */
FALLIBLE poller_learn(struct poller *poller, const Etcdserverpb__MemberListResponse *list,
                      bool may_drop, struct errbuf *why);
/* Returns NULL for an unknown endpoint. The result is valid until the next poller_learn(). */
struct poller_endpoint *poller_find(const struct poller *poller, struct slice endpoint);

/* Starts the request; NULL sends an empty one. If the endpoint is or goes down, done() gets
 * GRPC_UNAVAILABLE with the connection error. */
void poller_start(struct poller *poller, struct poller_poll *poll, enum method_id method,
                  const void *request, mono_ns deadline);
/* Cancels the request without done(). It does nothing if the request is not in flight. */
void poller_abort(struct poller_poll *poll);

#endif
