/* Sessions. A session is a lease that is kept alive (client/lock/session.h), with the locks and elections (claims)
 * that are being acquired under it. Opening and closing are each one call (etcdclient_call.c).
 *
 * A session is lost, permanently, in one of two ways:
 *  1. The loop notices that the lease is gone or may be: session_lost() aborts the claims and calls the application.
 *  2. etcd_session_is_lost(), on any thread, finds that `sure_until` has passed: the time until which the lease
 *     certainly exists. It only sets is_lost. If a late renewal then succeeds, the timer `lapse` completes the loss
 *     as in 1. */
#include "etcdclient/etcdclient_priv.h"

#include "client/lock/session.h"
#include "codec/proto/pb.h"

/* How long closing a session waits for its lease to be revoked. The revocation continues in the background
 * afterwards. */
#define REVOKE_TIMEOUT_MS 2000

/* ---- opening ----------------------------------------------------------------------------- */

/* The call that opens a session. */
struct opening {
    struct etcd__call call;
    struct etcd_session *session;
    struct timer timer;
    etcd_session_fn *done; /* the callback of etcd_session_open_async() */
};

/* Finishes the opening call, when the lease has had its first renewal or could not be granted. */
static void session_ready(struct client_session *client_session, const char *error, void *ctx)
{
    struct etcd_session *session = ctx;
    struct opening *opening = session->opening;
    session->opening = NULL;
    session->lease = client_session_lease(client_session);
    timer_stop(session->client->loop, &opening->timer);
    if (error[0] == 0) {
        session->client->lease_count++;
        etcd__finish(&opening->call, ETCD_OK, "");
        return;
    }
    char *text = mem_printf("%s", error); /* `error` may belong to the session */
    client_session_free(&session->session);
    etcd__finish(&opening->call, etcd__code_of(text), text);
    mem_free(text);
}

static void opening_abandon(struct etcd__call *call)
{
    struct opening *opening = CONTAINER_OF(call, struct opening, call);
    timer_stop(call->client->loop, &opening->timer);
    opening->session->opening = NULL;
    client_session_free(&opening->session->session);
}

static void opening_timed_out(struct timer *timer)
{
    struct opening *opening = CONTAINER_OF(timer, struct opening, timer);
    opening_abandon(&opening->call);
    etcd__finish(&opening->call, ETCD_DEADLINE_EXCEEDED, "context deadline exceeded");
}

/* The event that calls the application's callback for a lost session. */
static void report_loss(struct etcd__task *event)
{
    struct etcd_session *session = CONTAINER_OF(event, struct etcd_session, event);
    struct etcd_error error;
    posix_monitor_enter(session->monitor);
    error = session->error;
    posix_monitor_leave(session->monitor);
    session->fn(session->ctx, &error);
}

static void session_lost(struct client_session *client_session, const char *text, void *ctx)
{
    struct etcd_session *session = ctx;
    (void)client_session;
    posix_monitor_enter(session->monitor);
    session->is_lost = true;
    etcd__error(&session->error, ETCD_SESSION_LOST, text);
    posix_monitor_leave(session->monitor);
    timer_stop(session->client->loop, &session->lapse);
    etcd__end_claims(session, ETCD_SESSION_LOST, text);
    if (session->fn != NULL && !session->is_closed) {
        etcd__tell(session->client, &session->event);
    }
}

static void on_lapse_timer(struct timer *timer)
{
    struct etcd_session *session = CONTAINER_OF(timer, struct etcd_session, lapse);
    client_session_free(&session->session);
    session_lost(NULL, ETCD__SESSION_EXPIRED, session);
}

/* Extends `sure_until` after a renewal. If the application has already seen the session as lost, it ends the session
 * instead, from a timer, because this callback must not free it. */
static void session_renewed(struct client_session *client_session, void *ctx)
{
    struct etcd_session *session = ctx;
    posix_monitor_enter(session->monitor);
    bool is_lost = session->is_lost;
    session->sure_until = client_session_sure_until(client_session);
    posix_monitor_leave(session->monitor);
    if (is_lost) {
        timer_start(session->client->loop, &session->lapse, loop_now(session->client->loop));
    }
}

static void opening_start(struct etcd__call *call)
{
    struct opening *opening = CONTAINER_OF(call, struct opening, call);
    struct etcd_session *session = opening->session;
    struct client_session_options options = {
        .client = call->client->client,
        .keeper = call->client->keeper,
        .ttl_s = session->ttl_s,
        .ready = session_ready,
        .lost = session_lost,
        .renewed = session_renewed,
        .ctx = session,
    };
    session->opening = opening;
    session->session = client_session_open(&options);
    timer_init(&opening->timer, opening_timed_out);
    timer_start(call->client->loop, &opening->timer,
                etcd__deadline(call->client, call->timeout_ms));
}

static void session_free(struct etcd_session *session)
{
    posix_monitor_free(&session->monitor);
    mem_free(session);
}

static void opening_init(struct opening *opening, struct etcd_client *client, int64_t ttl_s,
                         etcd_session_lost_fn *fn, void *ctx, const struct etcd_limits *limits)
{
    struct etcd_session *session = NEW(struct etcd_session);
    memset(opening, 0, sizeof(*opening));
    session->client = client;
    session->fn = fn;
    session->ctx = ctx;
    session->ttl_s = ttl_s;
    session->monitor = posix_monitor_new();
    list_init(&session->claims);
    timer_init(&session->lapse, on_lapse_timer);
    etcd__task_init(&session->event, report_loss);
    etcd__call_init(&opening->call, client, opening_start, limits, client->config.timeout_ms);
    opening->call.abandon = opening_abandon;
    opening->session = session;
}

int etcd_session_open_with(struct etcd_client *client, int64_t ttl_s, etcd_session_lost_fn *fn,
                           void *ctx, const struct etcd_limits *limits, struct etcd_session **out,
                           struct etcd_error *error)
{
    struct opening opening;
    int code = etcd__may_wait(client, error);
    if (code != ETCD_OK) {
        return code;
    }
    opening_init(&opening, client, ttl_s, fn, ctx, limits);
    code = etcd__call_wait(&opening.call, error);
    if (code == ETCD_OK) {
        *out = opening.session;
    } else {
        session_free(opening.session);
    }
    return code;
}

int etcd_session_open(struct etcd_client *client, int64_t ttl_s, etcd_session_lost_fn *fn,
                      void *ctx, struct etcd_session **out, struct etcd_error *error)
{
    return etcd_session_open_with(client, ttl_s, fn, ctx, NULL, out, error);
}

static void opening_done(struct etcd__call *call)
{
    struct opening *opening = CONTAINER_OF(call, struct opening, call);
    struct etcd_session *session = opening->session;
    struct etcd_error error = call->error;
    etcd_session_fn *done = opening->done;
    void *ctx = session->ctx;
    mem_free(opening);
    if (error.code != ETCD_OK) {
        session_free(session);
        session = NULL;
    }
    done(ctx, session, &error);
}

void etcd_session_open_async(struct etcd_client *client, int64_t ttl_s, etcd_session_lost_fn *fn,
                             const struct etcd_limits *limits, etcd_session_fn *done, void *ctx)
{
    struct opening *opening = mem_alloc(sizeof(*opening));
    opening_init(opening, client, ttl_s, fn, ctx, limits);
    opening->done = done;
    etcd__call_post(&opening->call, opening_done);
}

/* ---- closing ----------------------------------------------------------------------------- */

/* The call that closes a session and revokes its lease. */
struct closing {
    struct etcd__call call;
    struct etcd_session *session;
    struct client_rpc *rpc;
    struct timer timer;
};

static void on_revoked(void *ctx, const struct client_result *result, void *reply)
{
    struct closing *closing = ctx;
    (void)reply;
    closing->rpc = NULL;
    timer_stop(closing->call.client->loop, &closing->timer);
    etcd__finish(&closing->call, (int)result->status, result->error);
}

/* Stops waiting for the revocation. The request is still sent once the server is reachable, unless the handle is
 * closed first. */
static void on_revoke_timeout(struct timer *timer)
{
    struct closing *closing = CONTAINER_OF(timer, struct closing, timer);
    client_rpc_forget(&closing->rpc);
    etcd__finish(&closing->call, ETCD_DEADLINE_EXCEEDED, "context deadline exceeded");
}

/* Aborts the pending claims, and stops renewing the lease. */
static void session_stop(struct etcd_session *session)
{
    session->client->lease_count--;
    timer_stop(session->client->loop, &session->lapse);
    etcd__end_claims(session, ETCD_CLOSED, "the session is closed");
    client_session_free(&session->session);
}

static void closing_start(struct etcd__call *call)
{
    struct closing *closing = CONTAINER_OF(call, struct closing, call);
    struct etcd_session *session = closing->session;
    Etcdserverpb__LeaseRevokeRequest request = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    session_stop(session);
    request.id = session->lease;
    closing->rpc = client_rpc_start(call->client->client, METHOD_LEASE_REVOKE, &request, UINT64_MAX,
                                    on_revoked, closing);
    /* Retry the revocation across outages. That is safe, because no other lease gets a session's ID. */
    client_rpc_persist(closing->rpc, true);
    if (etcd_session_is_lost(session)) {
        /* Do not wait for the revocation: the lease may still exist, but the cluster is probably unreachable. */
        client_rpc_forget(&closing->rpc);
        etcd__finish(call, ETCD_OK, "");
        return;
    }
    timer_init(&closing->timer, on_revoke_timeout);
    timer_start(call->client->loop, &closing->timer,
                etcd__deadline(call->client, call->timeout_ms));
}

static void closing_abandon(struct etcd__call *call)
{
    struct closing *closing = CONTAINER_OF(call, struct closing, call);
    if (closing->rpc == NULL) {
        session_stop(closing->session); /* The handle was closing before this call could start. */
    }
    timer_stop(call->client->loop, &closing->timer);
    client_rpc_forget(&closing->rpc);
}

static void closing_done(struct etcd__call *call)
{
    struct closing *closing = CONTAINER_OF(call, struct closing, call);
    /* withdraws the loss event, or waits until it has run */
    etcd__untell(call->client, &closing->session->event);
    session_free(closing->session);
    mem_free(closing);
}

static void session_close(struct etcd_session *session)
{
    struct closing *closing = NEW(struct closing);
    etcd__call_init(&closing->call, session->client, closing_start, NULL, REVOKE_TIMEOUT_MS);
    closing->call.abandon = closing_abandon;
    closing->session = session;
    /* A callback must not block, so close in the background. */
    if (etcd__is_current(session->client)) {
        session->is_closed = true;
        etcd__untell(session->client, &session->event);
        etcd__end_claims(session, ETCD_CLOSED, "the session is closed");
        etcd__call_post(&closing->call, closing_done);
        return;
    }
    (void)etcd__call_wait(&closing->call, NULL); /* if the revocation fails, the lease expires */
    closing_done(&closing->call);
}

void etcd_session_close(struct etcd_session **out)
{
    struct etcd_session *session = *out;
    if (session == NULL) {
        return;
    }
    void (*on_close)(void *ctx) = session->on_close;
    void *close_ctx = session->close_ctx;
    *out = NULL;
    if (!etcd__is_forked(session->client)) {
        session_close(session);
    }
    if (on_close != NULL) {
        on_close(close_ctx);
    }
}

void etcd_session_on_close(struct etcd_session *session, void (*fn)(void *ctx), void *ctx)
{
    session->on_close = fn;
    session->close_ctx = ctx;
}

int64_t etcd_session_lease(const struct etcd_session *session)
{
    return session->lease;
}

bool etcd_session_is_lost(struct etcd_session *session)
{
    if (etcd__is_forked(session->client)) {
        return true;
    }
    posix_monitor_enter(session->monitor);
    if (session->sure_until != 0 && posix_monitor_now() >= session->sure_until) {
        session->is_lost = true;
    }
    bool is_lost = session->is_lost;
    posix_monitor_leave(session->monitor);
    return is_lost;
}
