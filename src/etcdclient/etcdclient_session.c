/* Sessions. A session is a lease that is kept alive, with the locks and elections (claims) that are being acquired
 * under it. */
#include "etcdclient/etcdclient_priv.h"

#include "client/lock/session.h"
#include "codec/proto/pb.h"

/* How long closing a session waits for its lease to be revoked. The revocation continues in the background
 * afterwards. */
#define REVOKE_TIMEOUT_MS 2000

/* ---- opening ----------------------------------------------------------------------------- */

struct opening {
    struct etcd__call call;
    struct etcd_session *session;
    struct timer timer;
    etcd_session_fn *done; /* the callback of etcd_session_open_async() */
};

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
    char *text = mem_printf("%s", error);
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

static void session_lapsed(struct timer *timer)
{
    struct etcd_session *session = CONTAINER_OF(timer, struct etcd_session, lapse);
    client_session_free(&session->session);
    session_lost(NULL, ETCD__SESSION_EXPIRED, session);
}

/* A late renewal does not revive a session that the program has seen as lost. */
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
    timer_init(&session->lapse, session_lapsed);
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

struct session_ending {
    struct etcd__call call;
    struct etcd_session *session;
    struct client_rpc *rpc;
    struct timer timer;
};

static void revoked(void *ctx, const struct client_result *result, void *reply)
{
    struct session_ending *ending = ctx;
    (void)reply;
    ending->rpc = NULL;
    timer_stop(ending->call.client->loop, &ending->timer);
    etcd__finish(&ending->call, (int)result->status, result->error);
}

/* Stops waiting for the revocation. The request is still sent once the server is reachable, unless the handle is
 * closed first. */
static void revoke_later(struct timer *timer)
{
    struct session_ending *ending = CONTAINER_OF(timer, struct session_ending, timer);
    client_rpc_forget(&ending->rpc);
    etcd__finish(&ending->call, ETCD_DEADLINE_EXCEEDED, "context deadline exceeded");
}

static void session_stop(struct etcd_session *session)
{
    session->client->lease_count--;
    timer_stop(session->client->loop, &session->lapse);
    etcd__end_claims(session, ETCD_CLOSED, "the session is closed");
    client_session_free(&session->session);
}

static void ending_start(struct etcd__call *call)
{
    struct session_ending *ending = CONTAINER_OF(call, struct session_ending, call);
    struct etcd_session *session = ending->session;
    Etcdserverpb__LeaseRevokeRequest request = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    session_stop(session);
    request.id = session->lease;
    ending->rpc = client_rpc_start(call->client->client, METHOD_LEASE_REVOKE, &request, UINT64_MAX,
                                   revoked, ending);
    client_rpc_persist(ending->rpc, true); /* No other lease gets a session's ID. */
    if (etcd_session_is_lost(session)) {
        /* The lease may still exist, but the cluster is probably unreachable. */
        client_rpc_forget(&ending->rpc);
        etcd__finish(call, ETCD_OK, "");
        return;
    }
    timer_init(&ending->timer, revoke_later);
    timer_start(call->client->loop, &ending->timer, etcd__deadline(call->client, call->timeout_ms));
}

static void ending_abandon(struct etcd__call *call)
{
    struct session_ending *ending = CONTAINER_OF(call, struct session_ending, call);
    if (ending->rpc == NULL) {
        session_stop(ending->session); /* The handle was closing before this call could start. */
    }
    timer_stop(call->client->loop, &ending->timer);
    client_rpc_forget(&ending->rpc);
}

static void ending_done(struct etcd__call *call)
{
    struct session_ending *ending = CONTAINER_OF(call, struct session_ending, call);
    etcd__untell(call->client, &ending->session->event);
    session_free(ending->session);
    mem_free(ending);
}

static void session_close(struct etcd_session *session)
{
    struct session_ending *ending = NEW(struct session_ending);
    etcd__call_init(&ending->call, session->client, ending_start, NULL, REVOKE_TIMEOUT_MS);
    ending->call.abandon = ending_abandon;
    ending->session = session;
    if (etcd__is_current(session->client)) {
        session->is_closed = true;
        etcd__untell(session->client, &session->event);
        etcd__end_claims(session, ETCD_CLOSED, "the session is closed");
        etcd__call_post(&ending->call, ending_done);
        return;
    }
    (void)etcd__call_wait(&ending->call, NULL); /* if the revocation fails, the lease expires */
    ending_done(&ending->call);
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
