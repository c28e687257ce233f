/* A client of an etcd cluster: several endpoints behind one face, with clientv3's rules for
 * waiting, retrying and naming errors.
 *
 * It connects to every endpoint at once and sends calls to those that stand, in turn. A call waits
 * for a connection until its deadline. A call that failed is sent again when that is safe
 * (clientv3's unary interceptor): reads when the server was not available, writes only when no
 * server can have seen them. Beyond clientv3, with several endpoints a member that has no leader or is
 * stalled is passed over, where it would let the call wait. client/recovery.h has the policy.
 *
 * It knows messages only as bytes, but for Authenticate. Streams are in client_stream.h.
 *
 * Ownership: the client copies its options. A call is embedded in whatever waits for it and belongs
 *            to the client from client_call_start() until done().
 * Threads:   loop thread only; callbacks come from the loop, never from inside these functions.
 * Failure:   operating errors are gRPC statuses with the text that clientv3 shows. */
#ifndef CLIENT_CLIENT_H
#define CLIENT_CLIENT_H

#include "base/log.h"
#include "client/endpoint.h"
#include "client/recovery.h"
#include "codec/proto/status.h"
#include "env/loop.h"
#include "net/tls/tls.h"

struct client;
struct client_call;
struct client_observer;
struct conn_settings;
struct remote;
struct grpc_metadata;
struct grpc_sink;

#define CLIENT_ENDPOINTS_MAX 1024
#define CLIENT_REQUEST_MAX ((size_t)2 * 1024 * 1024) /* unless told otherwise */
#define CLIENT_REPLY_MAX ((size_t)INT32_MAX)
/* Metadata that a call or a stream may have, beside what the client adds. */
#define CLIENT_METADATA_OWN_MAX 4

/* An endpoint is connected, or its connection is lost or could not be made: `why` says it, else it
 * is "". */
typedef void client_connection_fn(void *ctx, const char *endpoint, bool is_connected,
                                  const char *why);

struct client_options {
    const char *const *endpoints; /* see endpoint.h; blank ones are left out */
    size_t endpoint_count;
    bool skips_bad_endpoints;      /* as long as there is a good one; the log names the first */
    uint64_t dial_timeout_ns;      /* bounds client_login(); 0: no bound */
    uint64_t keepalive_ns;         /* 0: never ping; at least 5 s, which etcd's servers ask for */
    uint64_t keepalive_timeout_ns; /* 0: the connection's default */
    size_t request_max;            /* 0: CLIENT_REQUEST_MAX */
    size_t reply_max;              /* 0: CLIENT_REPLY_MAX */
    uint32_t first_window;         /* as in grpc_conn_options */
    const char *username;          /* NULL or "": no authentication */
    const char *password;
    const char *token;      /* a signed one, sent instead of logging in; NULL or "": none */
    bool wants_tls;         /* endpoints without a scheme are to be TLS */
    bool guesses_tls;       /* if TLS fails with them, try cleartext */
    struct tls_options tls; /* its files and names, for endpoints with TLS */
    const struct log *log;  /* borrowed for the client's life; may be NULL */
    bool
        is_inspector; /* Also use members that have not rejoined their cluster since they started. */
    bool logs_endpoints;   /* when one is lost, and when it is back */
    bool waits_for_limits; /* A call that a rate limit rejects is repeated with a new deadline. */
    client_connection_fn *on_connection; /* may be NULL */
    void *connection_ctx;
    /* For client/cause.h. Both are borrowed for the client's life, and may be NULL. */
    struct client_observer *observer;
    const struct conn_settings *settings;
};

/* Starts connecting.
 *
 * ERR_INVALID      no endpoint, or one that makes no sense, or limits that contradict each other;
 *                  clientv3's sentence where it has one
 * else             what is wrong with the files for TLS */
FALLIBLE client_new(struct env *env, struct loop *loop, const struct client_options *options,
                    struct client **out, struct errbuf *why);
/* Fails as client_new() would, but does not connect. */
FALLIBLE client_check_options(struct env *env, struct loop *loop,
                              const struct client_options *options, struct errbuf *why);
/* Sets the endpoints (see endpoint.h). All are spoken to with TLS if one of client_new() is, as in
 * clientv3. Calls under way at one that is left out go on there; watches and renewals of leases
 * move to another one. ERR_INVALID with a sentence: nothing has changed. */
FALLIBLE client_set_endpoints(struct client *client, const char *const *endpoints, size_t count,
                              struct errbuf *why);
/* Ends every call without done(), every stream without end(). NULLs; safe on NULL. Not from inside
 * a callback. */
void client_free(struct client **client);

/* How a call ended; borrowed until done() returns. */
struct client_result {
    uint32_t status;     /* an enum grpc_status, or what else the server sent */
    enum status type;    /* status_of_text() of the message: decide by this, not by a text */
    const char *message; /* the server's or the transport's own words */
    const char *error;   /* as clientv3 shows it: "etcdserver: key not found",
                          * "context deadline exceeded", "rpc error: code = … desc = …"; "" if OK */
    enum client_failure failure; /* of a call that has failed, or of any stream */
    bool
        has_stray_attempt; /* An attempt of the call had an unknown outcome, and may be applied at any later time. */
};

/* Exactly once. `reply` is empty unless the status is GRPC_OK; borrowed until it returns. */
typedef void client_done_fn(struct client_call *call, const struct client_result *result,
                            struct slice reply);

/* The position of a retry loop among the endpoints. It is zero before the first attempt. */
struct client_rotation {
    size_t next;    /* 1 + the index of the last attempt's endpoint */
    unsigned tries; /* consecutive attempts without progress */
};

struct client_call {
    const char *path;            /* "/etcdserverpb.KV/Range"; borrowed until done */
    struct slice request;        /* borrowed until done */
    mono_ns deadline;            /* UINT64_MAX: none */
    const struct remote *remote; /* the only endpoint to ask; NULL: any */
    bool is_repeatable;          /* changes nothing: may be sent again when it may have been seen */
    bool
        is_persistent; /* A repeatable call that belongs to an object, and ends only as client/recovery.h says. */
    bool is_established;                  /* That object is. */
    bool reports_throttle;                /* overrides the client's waits_for_limits */
    const struct grpc_metadata *metadata; /* its own, CLIENT_METADATA_OWN_MAX at most; borrowed */
    size_t metadata_count;
    struct grpc_sink *sink; /* Receives a large response of each attempt; may be NULL. */
    bool is_final_attempt;  /* The owner sets it when it has passed on a part of the response. */
    client_done_fn *done;
    void *ctx;
    /* The client's. */
    struct client *client;
    struct list link; /* on the client's list of all its calls */
    struct timer timer;
    mono_ns began;       /* for the log */
    uint64_t timeout_ns; /* from then until its first deadline */
    unsigned throttles;  /* rejections by a rate limit that it has outlasted */
    struct grpc_stream *stream;
    struct remote *at;    /* of the last attempt */
    mono_ns stranded_at;  /* Its member has stalled, and it cannot move. 0: it has not. */
    mono_ns sent_at;      /* likewise */
    uint64_t login_count; /* likewise */
    struct client_recovery recovery;
    struct client_rotation rotation;
    unsigned timeouts;
    unsigned leaderless; /* members that refused it because they have no leader */
    unsigned refusals;   /* by members that cannot serve */
    int state;
    bool is_login;
    bool needs_leader; /* this attempt is for a member that has one */
    bool was_sent;
    bool is_moving; /* The attempt was canceled at a stalled member. */
    bool has_stray_attempt;
    bool had_token; /* in the last attempt */
};

void client_call_start(struct client *client, struct client_call *call);
/* Its answer is not wanted any more: takes it back from the server, which may have done it, and ends it soon
 * with done() and GRPC_DEADLINE_EXCEEDED. */
void client_call_abort(struct client_call *call);

/* Gets a token, when the client has a user name and a password; else is done at once. Calls do it
 * by themselves when the server says that their token is no longer good. A server without
 * authentication is no error. `result` is as for a call. */
typedef void client_login_fn(struct client *client, const struct client_result *result, void *ctx);
void client_login(struct client *client, client_login_fn *done, void *ctx);

/* One of the client's endpoints as it was written; NULL: it has none such. */
const struct remote *client_endpoint(const struct client *client, struct slice text);
/* Its endpoints as they were written; `at` counts on over the last one. */
const char *client_endpoint_text(const struct client *client, size_t at);
size_t client_endpoint_count(const struct client *client);

/* Why no connection stands, as grpc-go says it; "" when one does. */
const char *client_connection_error(const struct client *client);

/* ---- texts of errors ---------------------------------------------------------------------- */

/* Whether clientv3 knows this text as an error of etcd's, and so shows it bare. */
bool client_error_is_etcd(const char *message);
/* Returns true for a rejection by a rate limit above zero, which passes with time. */
bool client_error_is_throttle(const char *message);
/* "rpc error: code = Unavailable desc = …". Appends. */
void client_error_format(uint32_t status, const char *message, struct buf *out);
/* The status of an error text in either of those forms, or GRPC_UNKNOWN. Never GRPC_OK. */
uint32_t client_error_status(const char *text);
/* Returns the result's status, or the original one if upstream's proxy has replaced it with GRPC_UNKNOWN. */
enum grpc_status client_result_code(const struct client_result *result);
/* Returns true if the error proves that the request has changed nothing. */
bool client_result_is_rejection(const struct client_result *result);

#endif
