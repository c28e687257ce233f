/* Workers with leases: grant one, put keys with it, renew it for a while, then leave it or revoke
 * it. They renew by themselves instead of by client/keeper, to know exactly when. */
#include "clients_priv.h"

#include "codec/proto/methods.h"
#include "codec/proto/pb.h"

#include <stdio.h>

struct lease_worker {
    int64_t lease;
    int64_t ttl_s;
    mono_ns sent;  /* the grant or renewal under way */
    mono_ns until; /* renews so long */
    bool is_lost;
    struct client_stream stream;
    struct buf out;
    struct arena arena;
};

static void next_lease(struct worker *worker);
static void renew(struct worker *worker);

static struct world *world_of(const struct worker *worker)
{
    return worker->clients->world;
}

static struct check_lease *record_of(struct worker *worker)
{
    return check_lease_find(&world_of(worker)->leases, worker->as.lease->lease);
}

static void start_again(struct worker *worker)
{
    client_stream_cancel(&worker->as.lease->stream);
    if (world_of(worker)->phase == PHASE_REST) {
        worker->is_done = true;
        return;
    }
    worker_pause(worker, NS_PER_SEC, next_lease);
}

/* ---- renewals -------------------------------------------------------------------------------- */

static void on_message(struct client_stream *stream, struct slice message)
{
    struct worker *worker = stream->ctx;
    struct lease_worker *self = worker->as.lease;
    struct world *world = world_of(worker);
    Etcdserverpb__LeaseKeepAliveResponse *response = NULL;
    if (pb_decode_limits(&self->arena, &etcdserverpb__lease_keep_alive_response__descriptor,
                         message, PB_LIMITS_NONE, &response, NULL) != ERR_OK) {
        verdict_fail(world->verdict, "%s: a renewal's answer makes no sense", worker->name);
        return;
    }
    struct check_lease *lease = record_of(worker);
    SAY(world, worker->name, "lease %llx has %lld s", (unsigned long long)self->lease,
        (long long)response->ttl);
    if (response->ttl > 0 && lease->ended != 0 && lease->ended < self->sent) {
        verdict_fail(world->verdict, "%s: lease %llx is renewed after its end", worker->name,
                     (unsigned long long)self->lease);
    }
    self->is_lost = response->ttl <= 0;
    if (response->ttl > 0) {
        lease->renewed = self->sent;
        worker->record->responded_at = worker_now(worker);
    }
    arena_reset(&self->arena);
    /* Some renewals come at the last moment, or just after it. */
    uint64_t pause = (uint64_t)self->ttl_s * NS_PER_SEC / 3;
    if (worker_chance(worker, 20)) {
        pause = pause * 3 - 100 * NS_PER_MS + worker_below(worker, 300 * NS_PER_MS);
    }
    worker->next = renew;
    timer_start(worker->clients->loop, &worker->timer, loop_now(worker->clients->loop) + pause);
}

static void on_end(struct client_stream *stream, const struct client_result *result)
{
    struct worker *worker = stream->ctx;
    SAY(world_of(worker), worker->name, "renewals end: %s", result->error);
    worker_pause(worker, 200 * NS_PER_MS, renew);
}

static const struct client_stream_handler stream_events = {.message = on_message, .end = on_end};

static void on_revoked(void *ctx, const struct client_result *result, void *)
{
    struct worker *worker = ctx;
    if (result->status != GRPC_NOT_FOUND) {
        worker_check_result(worker, result);
    }
    start_again(worker);
}

static void leave_or_revoke(struct worker *worker)
{
    struct lease_worker *self = worker->as.lease;
    client_stream_cancel(&self->stream); /* its end would begin another renewal */
    if (self->is_lost || worker_chance(worker, 60)) {
        start_again(worker);
        return;
    }
    Etcdserverpb__LeaseRevokeRequest request = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    request.id = self->lease;
    record_of(worker)->is_revoked = true;
    worker_start_rpc(worker, METHOD_LEASE_REVOKE, &request, on_revoked);
}

static void renew(struct worker *worker)
{
    struct lease_worker *self = worker->as.lease;
    if (self->is_lost || worker_now(worker) >= self->until ||
        world_of(worker)->phase == PHASE_REST) {
        leave_or_revoke(worker);
        return;
    }
    if (!client_stream_is_open(&self->stream)) {
        self->stream.path = method_path(METHOD_LEASE_KEEP_ALIVE);
        self->stream.handler = &stream_events;
        self->stream.deadline = UINT64_MAX;
        self->stream.ctx = worker;
        client_stream_open(worker->clients->client, &self->stream);
    }
    Etcdserverpb__LeaseKeepAliveRequest request = ETCDSERVERPB__LEASE_KEEP_ALIVE_REQUEST__INIT;
    request.id = self->lease;
    buf_reset(&self->out);
    pb_encode(&request, &self->out);
    self->sent = worker_now(worker);
    client_stream_send(&self->stream, buf_slice(&self->out));
}

/* ---- grants ---------------------------------------------------------------------------------- */

static void put_key(struct worker *worker);

static void on_put(void *ctx, const struct client_result *result, void *)
{
    struct worker *worker = ctx;
    if (result->status == GRPC_NOT_FOUND) { /* the lease has ended */
        const struct check_lease *lease = record_of(worker);
        if (worker_now(worker) < lease->renewed + lease->granted_ns / 10 * 9) {
            verdict_fail(world_of(worker)->verdict, "%s: %s", worker->name, result->error);
        }
        start_again(worker);
        return;
    }
    worker_check_result(worker, result);
    if (worker_chance(worker, 50)) {
        put_key(worker);
        return;
    }
    renew(worker);
}

static void put_key(struct worker *worker)
{
    struct lease_worker *self = worker->as.lease;
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    char key[64];
    char value[40];
    snprintf(key, sizeof(key), CHECK_LEASE_PREFIX "%llx/%u", (unsigned long long)self->lease,
             (unsigned)worker_below(worker, 5));
    snprintf(value, sizeof(value), "w%u-%u", worker->number, worker->record->values++);
    put.key = pb_binary(slice_str(key));
    put.value = pb_binary(slice_str(value));
    put.lease = self->lease;
    worker_start_rpc(worker, METHOD_PUT, &put, on_put);
}

static void on_granted(void *ctx, const struct client_result *result, void *reply)
{
    struct worker *worker = ctx;
    struct lease_worker *self = worker->as.lease;
    if (!worker_check_result(worker, result)) {
        start_again(worker);
        return;
    }
    const Etcdserverpb__LeaseGrantResponse *grant = reply;
    struct mem_scope *scope = mem_scope_enter(NULL);
    check_lease_add(&world_of(worker)->leases, grant->id, (uint64_t)grant->ttl, self->sent);
    mem_scope_enter(scope);
    SAY(world_of(worker), worker->name, "granted lease %llx for %lld s",
        (unsigned long long)grant->id, (long long)grant->ttl);
    self->lease = grant->id;
    self->ttl_s = grant->ttl;
    self->is_lost = false;
    self->until = worker_now(worker) + worker_below(worker, 12 * NS_PER_SEC);
    put_key(worker);
}

static void next_lease(struct worker *worker)
{
    Etcdserverpb__LeaseGrantRequest request = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    request.ttl = 1 + (int64_t)worker_below(worker, 5);
    worker->as.lease->sent = worker_now(worker);
    worker_start_rpc(worker, METHOD_LEASE_GRANT, &request, on_granted);
}

void lease_worker_start(struct worker *worker)
{
    worker->as.lease = NEW(struct lease_worker);
    arena_init(&worker->as.lease->arena);
    next_lease(worker);
}
