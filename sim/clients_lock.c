/* Workers that take turns with a lock. Each session contends either through the client library, or through the Lock and
 * Election services, with calls on one lease that overlap, time out, are rejected, and are repeated at other members.
 *
 *   exclusion  no older key lives when a worker is granted the lock
 *   tenure     a holder's key goes only with its release or its lease; nobody else deletes keys of locks here
 *
 * A witness key on each lease shows the end of that lease in the history. */
#include "clients_priv.h"

#include "election.pb-c.h"
#include "lock.pb-c.h"

#define CALLS_MAX 2

struct lock_call {
    struct worker *worker;
    struct client_rpc *rpc;
};

struct lock_worker {
    struct client_session *session;
    struct client_contender *contender;
    struct slice name;
    struct client_rpc *witness_put;
    struct slice witness; /* in the worker's arena, like `key` */
    bool is_election;     /* for calls */
    struct lock_call calls[CALLS_MAX];
    struct slice key; /* while it holds */
    int64_t create;   /* revision of that key; 0: it does not hold */
};

static void next_lock(struct worker *worker);
static void contend(struct worker *worker);

static struct world *world_of(const struct worker *worker)
{
    return worker->clients->world;
}

static void start_again(struct worker *worker)
{
    struct lock_worker *self = worker->as.lock;
    client_contender_free(&self->contender);
    timer_stop(worker->clients->loop, &worker->timer); /* it may have held the lock */
    if (world_of(worker)->phase == PHASE_REST) {
        client_session_free(&self->session);
        worker->is_done = true;
        return;
    }
    worker_pause(worker, 100 * NS_PER_MS, next_lock);
}

/* The key with the lowest create revision holds the lock. Granting the lock while an older key exists violates mutual
 * exclusion. */
static void check_alone(struct worker *worker)
{
    struct lock_worker *self = worker->as.lock;
    const struct world *world = world_of(worker);
    int64_t own = self->create;
    size_t at = history_seek(world->history, SLICE("lock/"));
    for (;;) {
        const struct history_change *change = history_next(
            world->history, &at, SLICE("lock0"), history_revision(world->history), HISTORY_WHOLE);
        if (change == NULL) {
            return;
        }
        if (slice_starts(change->key, self->name) && change->create < own) {
            verdict_fail(world->verdict,
                         "%s has the lock by revision %lld, but so has %.*s by %lld", worker->name,
                         (long long)own, (int)change->key.len, (const char *)change->key.data,
                         (long long)change->create);
        }
    }
}

static void begin_holding(struct worker *worker, struct slice key, int64_t create)
{
    struct lock_worker *self = worker->as.lock;
    SAY(world_of(worker), worker->name, "has the lock");
    self->key = slice_of(arena_dup(&worker->arena, key.data, key.len), key.len);
    self->create = create;
    worker->record->responded_at = worker_now(worker);
    worker->record->responses++;
    check_alone(worker);
}

static void end_holding(struct worker *worker)
{
    struct lock_worker *self = worker->as.lock;
    const struct world *world = world_of(worker);
    int64_t now = history_revision(world->history);
    if (self->create == 0) {
        return;
    }
    const struct history_change *key = history_get(world->history, self->key, now, HISTORY_WHOLE);
    if ((key == NULL || key->create != self->create) &&
        history_get(world->history, self->witness, now, HISTORY_WHOLE) != NULL) {
        verdict_fail(world->verdict, "%s has lost the lock %.*s, although its lease lives",
                     worker->name, (int)self->key.len, (const char *)self->key.data);
    }
    self->create = 0;
}

static void cancel_calls(struct lock_worker *self)
{
    for (size_t i = 0; i < CALLS_MAX; i++) {
        client_rpc_abort(&self->calls[i].rpc);
    }
}

/* A request without a response may have created the key, which then blocks others for as long as its session lives. */
static void leave_session(struct worker *worker)
{
    struct lock_worker *self = worker->as.lock;
    end_holding(worker);
    cancel_calls(self);
    client_rpc_abort(&self->witness_put);
    client_contender_free(&self->contender);
    client_session_free(&self->session);
}

/* ---- through the services -------------------------------------------------------------------- */

/* A canceled call can still create the key after an Unlock, so the lease is revoked instead. */
static void revoke_lease(struct worker *worker)
{
    Etcdserverpb__LeaseRevokeRequest request = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    request.id = client_session_lease(worker->as.lock->session);
    leave_session(worker);
    worker_start_rpc(worker, METHOD_LEASE_REVOKE, &request, NULL);
    start_again(worker);
}

static void on_call(void *ctx, const struct client_result *result, void *reply)
{
    struct lock_call *call = ctx;
    struct worker *worker = call->worker;
    struct lock_worker *self = worker->as.lock;
    struct world *world = world_of(worker);
    call->rpc = NULL;
    if (reply == NULL || self->create != 0) {
        SAY(world, worker->name, "a call for the lock has ended: %s", result->error);
        return;
    }
    if (self->is_election) {
        const V3electionpb__LeaderKey *leader = ((V3electionpb__CampaignResponse *)reply)->leader;
        begin_holding(worker, pb_bytes(leader->key), leader->rev);
    } else {
        const V3lockpb__LockResponse *lock = reply;
        const struct history_change *key =
            history_get(world->history, pb_bytes(lock->key), lock->header->revision, HISTORY_WHOLE);
        if (key == NULL) {
            verdict_fail(world->verdict, "%s has the lock without a key", worker->name);
            return;
        }
        begin_holding(worker, key->key, key->create);
    }
    struct lock_call *other = &self->calls[call == &self->calls[0]];
    if (worker_chance(worker, 50)) {
        client_rpc_abort(&other->rpc);
    }
    worker_pause(worker, 600 * NS_PER_MS, revoke_lease);
}

/* Starts another call in a free slot, or sometimes cancels a call to repeat it. */
static void call_again(struct worker *worker)
{
    struct lock_worker *self = worker->as.lock;
    struct lock_call *call = &self->calls[worker_below(worker, CALLS_MAX)];
    V3lockpb__LockRequest lock = V3LOCKPB__LOCK_REQUEST__INIT;
    V3electionpb__CampaignRequest campaign = V3ELECTIONPB__CAMPAIGN_REQUEST__INIT;
    if (world_of(worker)->phase == PHASE_REST) {
        revoke_lease(worker);
        return;
    }
    if (worker_chance(worker, 3)) { /* The library continues after the canceled calls. */
        cancel_calls(self);
        contend(worker);
        return;
    }
    lock.name = campaign.name = pb_binary(self->name);
    lock.lease = campaign.lease = client_session_lease(self->session);
    campaign.value = pb_binary(worker_chance(worker, 80) ? SLICE("x") : SLICE("y"));
    if (worker_chance(worker, 30)) {
        client_rpc_abort(&call->rpc);
    }
    if (call->rpc == NULL) {
        call->worker = worker;
        call->rpc = client_rpc_start(
            worker->clients->client, self->is_election ? METHOD_CAMPAIGN : METHOD_LOCK,
            self->is_election ? (void *)&campaign : (void *)&lock,
            loop_now(worker->clients->loop) + worker_below(worker, 8 * NS_PER_SEC), on_call, call);
    }
    worker_pause(worker, (worker_chance(worker, 60) ? 5 : 500) * NS_PER_MS, call_again);
}

/* ---- through the library --------------------------------------------------------------------- */

static void on_left(struct client_contender *, const char *error, void *ctx)
{
    if (error[0] != '\0') {
        leave_session(ctx);
    }
    start_again(ctx);
}

static void leave(struct worker *worker)
{
    end_holding(worker);
    client_contender_leave(worker->as.lock->contender,
                           loop_now(worker->clients->loop) + 3 * NS_PER_SEC, on_left, worker);
}

static void on_lock(struct client_contender *contender, const char *error, void *ctx)
{
    struct worker *worker = ctx;
    if (error[0] != '\0') {
        SAY(world_of(worker), worker->name, "no lock: %s", error);
        leave_session(worker);
        start_again(worker);
        return;
    }
    begin_holding(worker, client_contender_key(contender), client_contender_revision(contender));
    worker_pause(worker, 300 * NS_PER_MS, leave);
}

static void contend(struct worker *worker)
{
    struct lock_worker *self = worker->as.lock;
    struct client_contender_options options = {
        .client = worker->clients->client,
        .lease = client_session_lease(self->session),
        .name = self->name,
    };
    self->contender = client_contender_start(&options, on_lock, worker);
}

/* ---- sessions -------------------------------------------------------------------------------- */

static void on_witness(void *ctx, const struct client_result *, void *reply)
{
    struct worker *worker = ctx;
    worker->as.lock->witness_put = NULL;
    if (reply == NULL) {
        leave_session(worker);
        start_again(worker);
    } else if (worker_chance(worker, 50)) {
        worker->as.lock->is_election = worker_chance(worker, 40);
        call_again(worker);
    } else {
        contend(worker);
    }
}

static void put_witness(struct worker *worker)
{
    struct lock_worker *self = worker->as.lock;
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    arena_reset(&worker->arena);
    put.lease = client_session_lease(self->session);
    self->witness =
        slice_str(arena_printf(&worker->arena, "lock-lease/%llx", (unsigned long long)put.lease));
    put.key = pb_binary(self->witness);
    self->witness_put =
        client_rpc_start(worker->clients->client, METHOD_PUT, &put,
                         loop_now(worker->clients->loop) + 3 * NS_PER_SEC, on_witness, worker);
}

static void on_session(struct client_session *, const char *error, void *ctx)
{
    struct worker *worker = ctx;
    if (error[0] != '\0') {
        SAY(world_of(worker), worker->name, "no session: %s", error);
        client_session_free(&worker->as.lock->session);
        start_again(worker);
        return;
    }
    put_witness(worker);
}

static void on_lost(struct client_session *, const char *error, void *ctx)
{
    struct worker *worker = ctx;
    SAY(world_of(worker), worker->name, "the session is lost: %s", error);
    leave_session(worker);
    start_again(worker);
}

static void next_lock(struct worker *worker)
{
    struct lock_worker *self = worker->as.lock;
    self->name = worker_chance(worker, 70) ? SLICE("lock/a") : SLICE("lock/b");
    if (self->session != NULL) {
        contend(worker);
        return;
    }
    struct client_session_options options = {
        .client = worker->clients->client,
        .keeper = worker->clients->keeper,
        .ttl_s = 2 + (int64_t)worker_below(worker, 4),
        .ready = on_session,
        .lost = on_lost,
        .ctx = worker,
    };
    self->session = client_session_open(&options);
}

void lock_worker_start(struct worker *worker)
{
    worker->as.lock = NEW(struct lock_worker);
    next_lock(worker);
}
