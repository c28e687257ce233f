/* Locks and elections. A claim is a lock or a leadership, from the request to acquire it until its release. The
 * protocol is in client/lock/contender.h: a contender creates a key under the name, and waits until it is the
 * oldest.
 *
 * A claim embeds one call (etcdclient_call.c), which is reused to acquire, proclaim and release. So only one
 * operation on a claim can be in flight. An acquisition ends in one of these ways:
 *
 *   the contender wins or fails    on_acquire_result()
 *   timeout or cancellation        claim_give_up() deletes the key, and then on_given_up() reports the cause
 *   the session is lost or closed  etcd__end_claims()
 *   the handle is closed           claim_abandon() */
#include "etcdclient/etcdclient_priv.h"

#include "client/lock/contender.h"

/* How long the caller waits for the claim's key to be deleted. The deletion continues in the background afterwards. */
#define RELEASE_TIMEOUT_MS 5000 /* used if neither the call nor the handle has a timeout */
#define GIVE_UP_TIMEOUT_MS 500  /* after an acquisition timed out or was canceled */

/* ---- acquiring ------------------------------------------------------------------------------- */

struct etcd_claim {
    struct etcd__call call; /* the operation in flight */
    struct etcd_client *client;
    struct etcd_session *session; /* NULL once the acquisition has finished */
    struct list link;             /* in session->claims */
    bool has_started;             /* claim_start() has created the contender */
    struct buf name;
    struct buf value;
    int64_t lease;
    uint64_t owner; /* the calling thread's number for a lock; 0 for an election */
    bool is_election;
    bool is_try;        /* fail instead of waiting */
    int give_up_code;   /* why the acquisition was given up: timeout or cancellation */
    struct timer timer; /* the deadline of the acquisition */
    struct client_contender *contender;
    struct buf key; /* set once the claim is held, as is `revision` */
    int64_t revision;
    etcd_claim_fn *done; /* the callback of an async acquisition */
    etcd_end_fn *on_end; /* the callback of an async proclaim or release */
    void *ctx;
};

static void claim_free(struct etcd_claim *claim)
{
    buf_fini(&claim->name);
    buf_fini(&claim->value);
    buf_fini(&claim->key);
    mem_free(claim);
}

/* Registers a pending claim with its session, so that closing the session aborts the acquisition. */
static void claim_link(struct etcd_claim *claim)
{
    posix_monitor_enter(claim->session->monitor);
    if (list_empty(&claim->link)) {
        list_add_tail(&claim->session->claims, &claim->link);
    }
    posix_monitor_leave(claim->session->monitor);
}

static void claim_unlink(struct etcd_claim *claim)
{
    if (claim->session != NULL) {
        posix_monitor_enter(claim->session->monitor);
        list_del(&claim->link);
        posix_monitor_leave(claim->session->monitor);
        claim->session = NULL;
    }
}

/* Finishes the acquisition, with success or failure. */
static void finish_acquisition(struct etcd_claim *claim, int code, const char *text)
{
    claim_unlink(claim);
    etcd__finish(&claim->call, code, text);
}

static void on_acquire_result(struct client_contender *contender, const char *error, void *ctx)
{
    struct etcd_claim *claim = ctx;
    timer_stop(claim->client->loop, &claim->timer);
    if (error[0] == 0 && etcd_session_is_lost(claim->session)) {
        error = claim->is_election ? CLIENT_ELECTION_EXPIRED : CLIENT_SESSION_EXPIRED;
    }
    if (error[0] == 0) {
        buf_append_slice(&claim->key, client_contender_key(contender));
        claim->revision = client_contender_revision(contender);
        finish_acquisition(claim, ETCD_OK, "");
        return;
    }
    struct etcd_error error_copy; /* `error` may belong to the contender */
    etcd__error(&error_copy, etcd__code_of(error), error);
    client_contender_free(&claim->contender);
    finish_acquisition(claim, error_copy.code, error_copy.text);
}

static void on_given_up(struct client_contender *contender, const char *error, void *ctx)
{
    struct etcd_claim *claim = ctx;
    (void)contender;
    (void)error; /* a remaining key is deleted once the server responds */
    client_contender_free(&claim->contender);
    finish_acquisition(claim, claim->give_up_code,
                       claim->give_up_code == ETCD_CANCELED ? "the call was canceled"
                                                            : "context deadline exceeded");
}

/* Stops the acquisition, and waits up to GIVE_UP_TIMEOUT_MS for the deletion of the key. */
static void claim_give_up(struct etcd_claim *claim, int code)
{
    claim->give_up_code = code;
    timer_stop(claim->client->loop, &claim->timer);
    client_contender_leave(claim->contender, etcd__deadline(claim->client, GIVE_UP_TIMEOUT_MS),
                           on_given_up, claim);
}

static void on_acquire_timeout(struct timer *timer)
{
    claim_give_up(CONTAINER_OF(timer, struct etcd_claim, timer), ETCD_DEADLINE_EXCEEDED);
}

static void claim_cancel(struct etcd__call *call)
{
    claim_give_up(CONTAINER_OF(call, struct etcd_claim, call), ETCD_CANCELED);
}

static void claim_start(struct etcd__call *call)
{
    struct etcd_claim *claim = CONTAINER_OF(call, struct etcd_claim, call);
    struct client_contender_options options = {
        .client = claim->client->client,
        .lease = claim->lease,
        .owner = claim->owner,
        .name = buf_slice(&claim->name),
        .value = buf_slice(&claim->value),
        .is_election = claim->is_election,
        .is_try = claim->is_try,
    };
    if (etcd_session_is_lost(claim->session)) {
        finish_acquisition(claim, ETCD_SESSION_LOST, ETCD__SESSION_EXPIRED);
        return;
    }
    claim->has_started = true;
    claim_link(claim);
    claim->contender = client_contender_start(&options, on_acquire_result, claim);
    timer_start(claim->client->loop, &claim->timer,
                etcd__deadline(claim->client, call->timeout_ms));
}

/* Drops the operation in flight without finishing the call. Freeing the contender deletes its key in the background. */
static void claim_abandon(struct etcd__call *call)
{
    struct etcd_claim *claim = CONTAINER_OF(call, struct etcd_claim, call);
    timer_stop(claim->client->loop, &claim->timer);
    client_contender_free(&claim->contender);
    claim_unlink(claim);
}

/* Returns the next pending claim to abort, or NULL. After a session loss, claims that have not started are skipped:
 * they may not be posted yet, and claim_start() fails them. */
static struct etcd_claim *next_to_abort(struct etcd_session *session, bool is_loss)
{
    struct etcd_claim *found = NULL;
    posix_monitor_enter(session->monitor);
    LIST_FOR_EACH (&session->claims, node) {
        struct etcd_claim *claim = CONTAINER_OF(node, struct etcd_claim, link);
        if (claim->has_started || !is_loss) {
            found = claim;
            break;
        }
    }
    posix_monitor_leave(session->monitor);
    return found;
}

void etcd__end_claims(struct etcd_session *session, int code, const char *text)
{
    struct etcd_claim *claim = NULL;
    while ((claim = next_to_abort(session, code == ETCD_SESSION_LOST)) != NULL) {
        if (claim->has_started) {
            claim_abandon(&claim->call);
        } else {
            etcd__unpost(claim->client, &claim->call.task);
        }
        finish_acquisition(claim, code, text);
    }
}

/* Returns a unique number for the calling thread. A thread ID or address would not do: a claim can outlive its
 * thread, and the system reuses both. */
static uint64_t thread_number(void)
{
    static atomic_size_t count;
    static thread_local size_t number;
    if (number == 0) {
        number = atomic_fetch_add(&count, 1) + 1;
    }
    return number;
}

static struct etcd_claim *claim_new(struct etcd_session *session, enum etcd_claim_kind kind,
                                    struct etcd_slice name, struct etcd_slice value,
                                    const struct etcd_limits *limits)
{
    struct etcd_claim *claim = NEW(struct etcd_claim);
    /* Only a try-lock has a default timeout; the others wait indefinitely. */
    uint32_t timeout_ms = kind == ETCD_CLAIM_TRY_LOCK ? session->client->config.timeout_ms : 0;
    claim->client = session->client;
    claim->session = session;
    claim->is_try = kind == ETCD_CLAIM_TRY_LOCK;
    claim->is_election = kind == ETCD_CLAIM_LEADERSHIP;
    claim->lease = session->lease;
    claim->owner = claim->is_election ? 0 : thread_number(); /* The session is the candidate. */
    list_init(&claim->link);
    buf_append_slice(&claim->name, etcd__slice(name));
    buf_append_slice(&claim->value, etcd__slice(value));
    timer_init(&claim->timer, on_acquire_timeout);
    etcd__call_init(&claim->call, session->client, claim_start, limits, timeout_ms);
    claim->call.abandon = claim_abandon;
    claim->call.cancel = claim_cancel;
    return claim;
}

int etcd_claim_with(struct etcd_session *session, enum etcd_claim_kind kind, struct etcd_slice name,
                    struct etcd_slice value, const struct etcd_limits *limits,
                    struct etcd_claim **out, struct etcd_error *error)
{
    if (session == NULL) {
        return etcd__error(error, ETCD_INVALID_ARGUMENT,
                           "the session argument is NULL: open a session first");
    }
    struct etcd_claim *claim = claim_new(session, kind, name, value, limits);
    int code = etcd__call_wait(&claim->call, error);
    if (code == ETCD_OK) {
        *out = claim;
    } else {
        claim_free(claim);
    }
    return code;
}

int etcd_lock(struct etcd_session *session, struct etcd_slice name, uint32_t timeout_ms,
              struct etcd_claim **out, struct etcd_error *error)
{
    struct etcd_limits limits = etcd_limit(timeout_ms, NULL);
    return etcd_claim_with(session, ETCD_CLAIM_LOCK, name, etcd_bytes(NULL, 0), &limits, out,
                           error);
}

int etcd_try_lock(struct etcd_session *session, struct etcd_slice name, struct etcd_claim **out,
                  struct etcd_error *error)
{
    return etcd_claim_with(session, ETCD_CLAIM_TRY_LOCK, name, etcd_bytes(NULL, 0), NULL, out,
                           error);
}

int etcd_campaign(struct etcd_session *session, struct etcd_slice name, struct etcd_slice value,
                  uint32_t timeout_ms, struct etcd_claim **out, struct etcd_error *error)
{
    struct etcd_limits limits = etcd_limit(timeout_ms, NULL);
    return etcd_claim_with(session, ETCD_CLAIM_LEADERSHIP, name, value, &limits, out, error);
}

/* Calls the callback of an async acquisition. The error is copied first, because the callback may release the claim. */
static void claim_done(struct etcd__call *call)
{
    struct etcd_claim *claim = CONTAINER_OF(call, struct etcd_claim, call);
    struct etcd_error error = call->error;
    if (error.code == ETCD_OK) {
        claim->done(claim->ctx, claim, &error);
    } else {
        claim->done(claim->ctx, NULL, &error);
        claim_free(claim);
    }
}

void etcd_claim_async_with(struct etcd_session *session, enum etcd_claim_kind kind,
                           struct etcd_slice name, struct etcd_slice value,
                           const struct etcd_limits *limits, etcd_claim_fn *done, void *ctx)
{
    struct etcd_claim *claim = claim_new(session, kind, name, value, limits);
    claim->done = done;
    claim->ctx = ctx;
    if (!etcd__is_forked(claim->client)) {
        claim_link(claim); /* a callback may close the session before this one starts */
    }
    etcd__call_post(&claim->call, claim_done);
}

void etcd_lock_async(struct etcd_session *session, struct etcd_slice name, uint32_t timeout_ms,
                     etcd_claim_fn *done, void *ctx)
{
    struct etcd_limits limits = etcd_limit(timeout_ms, NULL);
    etcd_claim_async_with(session, ETCD_CLAIM_LOCK, name, etcd_bytes(NULL, 0), &limits, done, ctx);
}

void etcd_try_lock_async(struct etcd_session *session, struct etcd_slice name, etcd_claim_fn *done,
                         void *ctx)
{
    etcd_claim_async_with(session, ETCD_CLAIM_TRY_LOCK, name, etcd_bytes(NULL, 0), NULL, done, ctx);
}

void etcd_campaign_async(struct etcd_session *session, struct etcd_slice name,
                         struct etcd_slice value, uint32_t timeout_ms, etcd_claim_fn *done,
                         void *ctx)
{
    struct etcd_limits limits = etcd_limit(timeout_ms, NULL);
    etcd_claim_async_with(session, ETCD_CLAIM_LEADERSHIP, name, value, &limits, done, ctx);
}

/* ---- proclaiming and releasing --------------------------------------------------------------- */

/* Stops waiting for the proclamation. The new value may still take effect. */
static void proclaim_cancel(struct etcd__call *call)
{
    struct etcd_claim *claim = CONTAINER_OF(call, struct etcd_claim, call);
    client_contender_forget(claim->contender);
    etcd__finish(call, ETCD_CANCELED, "the call was canceled");
}

static void on_proclaimed(struct client_contender *contender, const char *error, void *ctx)
{
    struct etcd_claim *claim = ctx;
    (void)contender;
    etcd__finish(&claim->call, etcd__code_of(error), error);
}

static void proclaim_start(struct etcd__call *call)
{
    struct etcd_claim *claim = CONTAINER_OF(call, struct etcd_claim, call);
    client_contender_propose(claim->contender, buf_slice(&claim->value),
                             etcd__deadline(claim->client, call->timeout_ms), on_proclaimed, claim);
}

static void proclaim_init(struct etcd_claim *claim, struct etcd_slice value,
                          const struct etcd_limits *limits)
{
    buf_reset(&claim->value);
    buf_append_slice(&claim->value, etcd__slice(value));
    etcd__call_init(&claim->call, claim->client, proclaim_start, limits,
                    claim->client->config.timeout_ms);
    claim->call.abandon = claim_abandon;
    claim->call.cancel = proclaim_cancel;
}

int etcd_proclaim_with(struct etcd_claim *claim, struct etcd_slice value,
                       const struct etcd_limits *limits, struct etcd_error *error)
{
    if (claim == NULL) {
        return etcd__error(
            error, ETCD_INVALID_ARGUMENT,
            "the handle of the lock or election is NULL: acquire a lock or win an election first");
    }
    proclaim_init(claim, value, limits);
    return etcd__call_wait(&claim->call, error);
}

int etcd_proclaim(struct etcd_claim *claim, struct etcd_slice value, struct etcd_error *error)
{
    return etcd_proclaim_with(claim, value, NULL, error);
}

/* Calls the callback of an async proclaim. The error is copied first, because the callback may reuse or release the
 * claim. */
static void proclaim_done(struct etcd__call *call)
{
    struct etcd_claim *claim = CONTAINER_OF(call, struct etcd_claim, call);
    struct etcd_error error = call->error;
    if (claim->on_end != NULL) {
        claim->on_end(claim->ctx, &error);
    }
}

void etcd_proclaim_async(struct etcd_claim *claim, struct etcd_slice value,
                         const struct etcd_limits *limits, etcd_end_fn *done, void *ctx)
{
    proclaim_init(claim, value, limits);
    claim->on_end = done;
    claim->ctx = ctx;
    etcd__call_post(&claim->call, proclaim_done);
}

static void on_released(struct client_contender *contender, const char *error, void *ctx)
{
    struct etcd_claim *claim = ctx;
    struct etcd_error error_copy;
    (void)contender;
    etcd__error(&error_copy, etcd__code_of(error), error);
    client_contender_free(&claim->contender);
    etcd__finish(&claim->call, error_copy.code, error_copy.text);
}

static void release_start(struct etcd__call *call)
{
    struct etcd_claim *claim = CONTAINER_OF(call, struct etcd_claim, call);
    client_contender_leave(claim->contender, etcd__deadline(claim->client, call->timeout_ms),
                           on_released, claim);
}

static void release_cancel(struct etcd__call *call)
{
    claim_abandon(call); /* the key is still deleted in the background */
    etcd__finish(call, ETCD_CANCELED, "the call was canceled");
}

static void release_init(struct etcd_claim *claim, const struct etcd_limits *limits)
{
    uint32_t timeout_ms = claim->client->config.timeout_ms;
    etcd__call_init(&claim->call, claim->client, release_start, limits,
                    timeout_ms == 0 ? RELEASE_TIMEOUT_MS : timeout_ms);
    claim->call.abandon = claim_abandon;
    claim->call.cancel = release_cancel;
}

static void release_done(struct etcd__call *call)
{
    struct etcd_claim *claim = CONTAINER_OF(call, struct etcd_claim, call);
    if (claim->on_end != NULL) {
        claim->on_end(claim->ctx, &call->error);
    }
    claim_free(claim);
}

void etcd_release_async(struct etcd_claim **out, const struct etcd_limits *limits,
                        etcd_end_fn *done, void *ctx)
{
    struct etcd_claim *claim = *out;
    if (claim == NULL) {
        return;
    }
    *out = NULL;
    release_init(claim, limits);
    claim->on_end = done;
    claim->ctx = ctx;
    etcd__call_post(&claim->call, release_done);
}

int etcd_release_with(struct etcd_claim **out, const struct etcd_limits *limits,
                      struct etcd_error *error)
{
    struct etcd_claim *claim = *out;
    if (claim == NULL) {
        return etcd__error(error, ETCD_OK, "");
    }
    if (etcd__is_forked(claim->client)) {
        *out = NULL;
        return etcd__forked(error); /* the claim belongs to the parent process */
    }
    /* A callback must not block, so release in the background. */
    if (etcd__is_current(claim->client)) {
        etcd_release_async(out, limits, NULL, NULL);
        return etcd__error(error, ETCD_OK, "");
    }
    *out = NULL;
    release_init(claim, limits);
    int code = etcd__call_wait(&claim->call, error);
    claim_free(claim);
    return code;
}

int etcd_release(struct etcd_claim **claim, struct etcd_error *error)
{
    return etcd_release_with(claim, NULL, error);
}

struct etcd_slice etcd_claim_key(const struct etcd_claim *claim)
{
    return etcd__public(buf_slice(&claim->key));
}

int64_t etcd_claim_revision(const struct etcd_claim *claim)
{
    return claim->revision;
}

struct etcd_compare etcd_claim_guard(const struct etcd_claim *claim)
{
    return (struct etcd_compare){.target = ETCD_CREATE,
                                 .relation = ETCD_EQUAL,
                                 .key = etcd_claim_key(claim),
                                 .number = claim->revision};
}
