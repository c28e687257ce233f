/* What client.c and client_stream.c share: the client and its endpoints. */
#ifndef CLIENT_CLIENT_PRIV_H
#define CLIENT_CLIENT_PRIV_H

#include "client/client.h"
#include "client/client_stream.h"
#include "net/client/grpc_client.h"

/* client_call.state */
enum call_state {
    CALL_WAITING = 1,
    CALL_RUNNING,
    CALL_BACKOFF,
    CALL_LOGIN,
    CALL_DONE,
};

/* One endpoint and its connection. */
struct remote {
    struct client *client;
    struct list link; /* client->every */
    bool is_removed;  /* no endpoint any more: not in client->remotes */
    struct endpoint endpoint;
    bool is_secure;
    bool is_guess; /* never connected so far: each failed dial switches between TLS and cleartext */
    struct grpc_conn
        *conn; /* NULL only before the first dial, while draining and in client_free() */
    mono_ns dialed_at;
    struct timer redial;
    uint64_t pause_ns; /* before the next dial */
    bool is_up;
    bool is_logged_down;
    struct errbuf why; /* why not */
    struct grpc_stream
        *probe;         /* The namespace probe, until the endpoint is up or down; else NULL. */
    bool has_namespace; /* The last probe has found one. */
};

/* A connection that takes no further calls (GOAWAY, or no stream ids left) and lives on for those
 * that run. Its endpoint has another one by then. */
struct draining {
    struct list link; /* client->draining */
    struct grpc_conn *conn;
    bool is_lost;
};

struct client {
    struct env *env;
    struct loop *loop;
    const struct log *log;
    bool logs_endpoints;
    bool avoids_namespaces;
    const struct log *namespace_log;
    client_connection_fn *on_connection;
    void *connection_ctx;
    struct tls *tls; /* NULL: no endpoint of client_new() wants it */
    struct arena arena;
    struct remote **remotes; /* the endpoints */
    size_t count;
    /* Remotes, also removed ones, which live on for their connections' callbacks. */
    struct list every;
    struct task remove; /* ends the connections of removed ones */
    size_t next;        /* whose turn it is */
    struct list draining;
    struct task bury; /* closes the lost ones of `draining` */
    size_t request_max;
    size_t reply_max;
    uint64_t dial_timeout_ns;
    uint64_t keepalive_ns;
    uint64_t keepalive_timeout_ns;
    const char *username;
    const char *password;
    struct buf token;
    struct list calls;
    struct list fresh;      /* calls whose first attempt is due */
    struct task begin;      /* makes it */
    struct list streams;    /* all that have not ended */
    struct list rpcs;       /* client_rpc.c: all that are under way */
    struct arena replies;   /* of the reply that is being told */
    struct list contenders; /* contender.c: all */
    /* The login in progress. */
    struct client_call login;
    struct buf login_request;
    bool is_logging_in;
    client_login_fn *login_done; /* NULL: only calls wait for it */
    void *login_ctx;
    struct task login_task; /* for one that has nothing to do */
    char target[160];       /* for log lines */
};

/* The revision behind one that a server has told. */
static inline int64_t client__behind(int64_t revision)
{
    return revision < INT64_MAX ? revision + 1 : revision;
}

/* The next endpoint that stands, in turn; NULL when none does. One that seems to hang comes last.
 * `only` (may be NULL) restricts it to one. */
struct remote *client__pick(struct client *client, const struct remote *only);
/* The endpoint's connection may carry calls. */
void client__remote_up(struct remote *remote);
/* The endpoint's connection must not be used. It is replaced after a pause. */
void client__remote_reject(struct remote *remote, const char *why);
/* namespace_probe.c: keeps the endpoint down, and later calls one of the two functions above. */
void client__probe_namespace(struct remote *remote);
#define CLIENT_NAMESPACE_ERROR "the endpoint is a gRPC proxy with --namespace"
/* The metadata of every call; the slices live as long as the client's token. */
#define CLIENT_METADATA_MAX 4
size_t client__metadata(const struct client *client, bool with_token,
                        struct grpc_metadata out[CLIENT_METADATA_MAX]);
/* The metadata of a call that can go to another endpoint. */
extern const struct grpc_metadata client__fails_over;
/* Appends a call's own. */
static inline size_t client__metadata_own(const struct grpc_metadata *own, size_t own_count,
                                          struct grpc_metadata *out, size_t count)
{
    ASSERT(own_count <= CLIENT_METADATA_OWN_MAX);
    for (size_t i = 0; i < own_count; i++) {
        out[count++] = own[i];
    }
    return count;
}
/* Serve it only while the member knows a leader; one more beside those. */
extern const struct grpc_metadata client__needs_leader;
/* Whether the request failed because of a missing or outdated token or auth revision, before it did anything: after
 * client__login_start() it can be sent again. */
bool client__auth_is_stale(const struct client *client, bool had_token, const char *message);
/* Gets a new token, when that is not under way; calls and streams that wait go on then. Does nothing for a
 * client without a user name and a password. */
void client__login_start(struct client *client);
bool client__has_credentials(const struct client *client);
/* For client_login() of a client without them. */
void client__login_not_needed(struct task *task);
/* Sends a call that waits to an endpoint that is up, or leaves it waiting for one. */
void client__call_send(struct client_call *call);
/* The call is over: done() hears of it. */
void client__call_end(struct client_call *call, uint32_t status, const char *message,
                      struct slice reply);
/* Appends an error as clientv3 shows it; nothing for GRPC_OK. */
void client__error_text(uint32_t status, const char *message, bool is_past, struct buf *out);

/* client_stream.c: an endpoint came up; a login has ended (NULL: well); nobody is told. */
void client__streams_dispatch(struct client *client);
/* Ends the streams at this endpoint that their owners open again. */
void client__streams_leave(struct client *client, const struct remote *remote);
void client__streams_login_ended(struct client *client, const struct client_result *failure);
void client__streams_free(struct client *client);
void client__rpcs_free(struct client *client);
void client__contenders_free(struct client *client);
/* Ends a call without done() when it has not been on a connection yet. False: it has, and goes
 * on. */
bool client__call_cancel_unsent(struct client_call *call);

#endif
