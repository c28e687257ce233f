/* What rpc.c's table and unary calls share with the files of single services (rpc_*.c).
 *
 * A unary method that asks the server once has a row in src/machine/requests.def. A stream, or a
 * call that asks the server more than once, brings a grpc_handler of its own in a file of its own;
 * its row in the table `calls` of rpc.c names that handler.
 *
 * Threads: loop thread only. */
#ifndef API_RPC_PRIV_H
#define API_RPC_PRIV_H

#include "api/api_priv.h"

#include "codec/proto/pb.h"

/* One method of etcd: one request to the server, or a call with a handler of its own. */
struct rpc_method {
    struct method_spec spec;
    const struct grpc_handler *handler; /* NULL: one request */
    enum request_kind request;          /* the kind of it */
    bool is_write;
    bool is_endless;
};

struct api *rpc__api(const struct grpc_call *call);
const struct rpc_method *rpc__method(const struct grpc_call *call);
struct rpc_counters *rpc__counters(const struct grpc_call *call);

/* The call's first event: counts it as started, and checks the metadata that every call may carry
 * (client-api-version, hasleader); no stream begins during a stop. Not STATUS_OK: for
 * rpc__finish_status(). */
enum status rpc__start(struct grpc_call *call);
/* Counts a message received and decodes it into `arena`. False: the call has been finished with
 * grpc-go's words. */
bool rpc__decode(struct grpc_call *call, struct arena *arena,
                 const ProtobufCMessageDescriptor *type, struct slice bytes, void *message_out);
/* api__submit() for a request of this call, on behalf of `request->who`. */
void rpc__submit(struct grpc_call *call, struct server_request *request);
struct caller rpc__caller(struct grpc_call *call, const struct identity *who);
/* Count and end the call; it must not be touched afterwards. `text` may be NULL. */
void rpc__finish(struct grpc_call *call, enum grpc_status status, const char *text);
void rpc__finish_status(struct grpc_call *call, enum status status);
/* The server has refused it: with its own text, if there is one. */
void rpc__finish_request(const struct server_request *request, struct grpc_call *call);
/* Counts and sends the only message of a call, and ends it with GRPC_OK. */
void rpc__reply(struct grpc_call *call, struct slice message);
/* Applies grpc_call_admit_report() if the method is a read that is admitted at any memory usage. Returns false if it has
 * failed the call. A failed call keeps its arena until the client reads, so build a large response elsewhere. */
bool rpc__admit_report(struct grpc_call *call, uint64_t len);

/* request_log.c: a unary request with its answer, and the end of any other call; `text` may be NULL. */
void rpc__log_request(const struct grpc_call *call, const struct server_request *request,
                      uint64_t reply_len);
void rpc__log_end(const struct grpc_call *call, enum grpc_status status, const char *text);

/* audit_events.c: the end of a call, for --audit-log, or a request that the call has made meanwhile. `request` is that
 * one, or that of a unary call, or NULL; `text` may be NULL. */
void rpc__audit(struct grpc_call *call, const struct server_request *request,
                enum grpc_status status, const char *text);
/* A watch that a client has asked for with `create`, a WatchCreateRequest; NULL in `error`: it has it. */
void rpc__audit_watch(struct grpc_call *call, const void *create, bool is_refused,
                      const char *error);

/* rpc_trace.c: these functions record spans if the call is sampled. They require api_options.tracer, which
 * the caller tests, so that disabled tracing costs one branch. `request` and `text` of a call may be NULL. */
void rpc__trace_call(struct grpc_call *call, const struct server_request *request,
                     enum grpc_status status, const char *text);
void rpc__trace_renewal(struct grpc_call *call, const struct server_request *request);
void rpc__trace_watch(struct grpc_call *call, const void *message); /* a WatchCreateRequest */

/* The status for server_cancel() that goes with the reason a handler's cancel() is given. */
enum status rpc__cancel_status(enum grpc_status why);

/* rpc_token.c */

/* Refuses a client without a certificate while authentication is disabled, and one without a token except for a
 * login. rpc__start() and rpc__who() call it. */
enum status rpc__check_anonymous(struct grpc_call *call);
/* The user whose token the call shows, or with --client-cert-auth the one that the client's
 * certificate names. STATUS_INVALID_AUTH_TOKEN. */
enum status rpc__who(struct grpc_call *call, struct identity *out);
/* The same for one of a stream's many requests: the name is valid until `arena` is reset. As upstream, the
 * token is checked for each request, so one that has expired or is stale does nothing new on an old stream. */
enum status rpc__who_in(struct grpc_call *call, struct arena *arena, struct identity *out);

/* Waits for a token that another member gave out a moment ago: due() comes when this member has
 * applied the login, and then rpc__who() knows whose it is, or `status` says why this member does
 * not get on. NULL: there is nothing to wait for. */
struct rpc_token_wait;
typedef void rpc_token_fn(struct grpc_call *call, enum status status);
struct rpc_token_wait *rpc__await_token(struct grpc_call *call, rpc_token_fn *due);
void rpc__forget_token(struct rpc_token_wait **wait); /* due() does not come; safe on NULL */
/* What to register for a row with a handler of its own: one that sees to the waiting, where the client sends
 * one message; else the row's. */
const struct grpc_handler *rpc__token_handler(const struct rpc_method *row);

/* rpc_auth.c: a request with a password. It waits for its turn, then the password is hashed on the pool,
 * and the request goes on with rpc__password_done(), from the loop; perhaps before rpc__password_hash()
 * returns. A struct rpc_password lives in the request's arena. */
struct rpc_password;
bool rpc__has_password(enum request_kind kind);
struct rpc_password *rpc__password_new(struct grpc_call *call, struct server_request *request);
void rpc__password_hash(struct rpc_password *password); /* again too, once it is done */
/* True: it only waited, and rpc__password_done() does not come. */
bool rpc__password_cancel(struct rpc_password *password);
/* True: the user has been deleted, or got another password, since the login was checked. */
bool rpc__password_has_changed(const struct rpc_password *password);
void rpc__password_done(struct api *api, struct server_request *request, enum status status);

/* rpc_nospace.c: takes a request that has ended with STATUS_NO_SPACE. Returns true if it stores a limit or a quota, and
 * has been submitted again. */
bool rpc__resubmit_rule(struct api *api, struct server_request *request);

/* rpc_range_stream.c: KV.RangeStream */
extern const struct grpc_handler rpc__range_stream_handler;
const struct server_request *rpc__range_stream_request(const struct grpc_call *call); /* or NULL */

/* rpc_snapshot.c: Maintenance.Snapshot */
#define SNAPSHOT_STREAMS_MAX 16
extern const struct grpc_handler rpc__snapshot_handler;
/* A download, for the audit log. */
struct rpc_download {
    struct slice user; /* as authenticated at the start: the token may be invalid by the end */
    uint64_t size;     /* of the database, in bytes; 0: not pinned yet */
    uint64_t sent;     /* of those, handed to the connection */
};
const struct rpc_download *rpc__snapshot_download(const struct grpc_call *call); /* NULL: refused */
/* audit_events.c: logs the start of a download, so that one that never ends leaves a line too. */
void rpc__audit_snapshot_start(struct grpc_call *call);

/* rpc_lasting.c: a call that may go on for ever: when the process is about to stop
 * (STATUS_STOPPED), and for a stream that asked for a leader (hasleader) when there has been none
 * for a while (STATUS_NO_LEADER), stop() is called, which ends it or sees to it that it ends.
 * Embed; zeroed is as good as ended. */
struct rpc_lasting;
typedef void rpc_stop_fn(struct rpc_lasting *lasting, enum status why);
struct rpc_lasting {
    struct list link;
    struct api *api;
    rpc_stop_fn *stop;
    bool needs_leader;
    /* Asked periodically while the member is unavailable. If it returns true, stop() gets STATUS_NOT_SERVING.
     * NULL if the client would not resume the stream elsewhere. */
    bool (*may_move)(struct rpc_lasting *lasting);
};
void rpc__lasting_begin(struct grpc_call *call, struct rpc_lasting *lasting, rpc_stop_fn *stop);
/* The same of another kind of request; it needs no leader. */
void api__lasting_begin(struct api *api, struct rpc_lasting *lasting, rpc_stop_fn *stop);
void rpc__lasting_end(struct rpc_lasting *lasting);
/* Its metadata say that it is to be served only while the member knows a leader. */
bool rpc__needs_leader(const struct grpc_call *call);
/* Returns true if a new call that needs a leader is to end with STATUS_NO_LEADER. */
bool rpc__lacks_leader(const struct grpc_call *call);

/* rpc_failover.c */
bool rpc__asks_for_failover(const struct grpc_call *call); /* with METHOD_FAILOVER_METADATA */
/* Returns true if the client repeats the call after STATUS_NOT_SERVING. Other clients would report an error, so
 * their calls wait. */
bool rpc__fails_over(const struct grpc_call *call);
/* For such a call, returns true if the member is unavailable and a refusal would now help the client. */
bool rpc__may_refuse(struct grpc_call *call);
void rpc__note_arrival(struct grpc_call *call);
void rpc__note_refusal(struct grpc_call *call);
/* Call it when the member's availability changes, and periodically while it is unavailable. */
void rpc__follow_outage(struct api *api);

/* rpc_guard.c: the permission that a call needs for as long as it delivers data or waits. Its user must
 * exist, and have everything that is set here. */
struct rpc_need {
    bool is_admin;         /* the role root */
    struct slice read_key; /* with read_end, a range as in a request; empty: none */
    struct slice read_end;
    struct slice write_key; /* one key; empty: none */
};
/* `status` is set as soon as the permission is lost, for good: the call must send no more data then.
 * revoked() follows from the loop, and ends the call. Embed; zeroed is as good as ended. */
struct rpc_guard;
typedef void rpc_revoked_fn(struct rpc_guard *guard);
struct rpc_guard {
    struct list link;
    struct api *api;
    const struct identity *who;
    struct rpc_need need;
    rpc_revoked_fn *revoked; /* may be NULL */
    enum status status;
};
/* Call it once, after the server has permitted the call's first request: before that, this member may not
 * have applied a recent grant. `who` and the keys are borrowed until rpc__guard_end(). */
void rpc__guard_begin(struct api *api, struct rpc_guard *guard, const struct identity *who,
                      const struct rpc_need *need, rpc_revoked_fn *revoked);
/* revoked() is not called any more. Safe to repeat. */
void rpc__guard_end(struct rpc_guard *guard);
static inline bool rpc__guard_has_begun(const struct rpc_guard *guard)
{
    return guard->api != NULL;
}

/* rpc_lock.c, rpc_election.c, rpc_observe.c */
extern const struct grpc_handler rpc__lock_handler, rpc__unlock_handler;
extern const struct grpc_handler rpc__campaign_handler, rpc__proclaim_handler;
extern const struct grpc_handler rpc__leader_handler, rpc__resign_handler, rpc__observe_handler;
/* rpc_lease.c: the stream of renewals */
extern const struct grpc_handler rpc__lease_keep_alive_handler;

/* rpc_watch.c */
extern const struct grpc_handler rpc__watch_handler;

/* rpc_activity.c: etcdcpb.Activity */
extern const struct grpc_handler rpc__report_handler;

/* rpc_rules.c: etcdcpb.Rules */
extern const struct grpc_handler rpc__rules_handler;

/* rpc_health.c: grpc.health.v1.Health */
extern const struct rpc_method rpc__health_methods[];
extern const size_t rpc__health_method_count;
/* Tells the Watch calls if the status has changed. */
void rpc__health_notify(struct api *api);

#endif
