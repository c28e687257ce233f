/* The leases of a slow but healthy seed. All are renewed every third of their TTL on one stream. Every
 * second one is abandoned after a few rounds, the others when the load ends, so that many expire
 * together. None may expire early, or later than a request may take: a second plus a few round
 * trips and the drain of a burst. */
#include "slow_priv.h"

#include "base/mem.h"
#include "codec/proto/methods.h"

#include "rpc.pb-c.h"

#define TTL_NS (SLOW_LEASE_TTL_S * NS_PER_SEC)
#define ROUNDS_BEFORE_ABANDONING 3

struct holder {
    struct slow *slow;
    struct loop *loop;
    struct client_stream stream;
    struct timer timer;
    unsigned rounds;
    mono_ns granted_at; /* when the grants were sent */
};

/* Lease ids count from 1. */
static struct slow_lease *note_response(struct holder *holder, int64_t id)
{
    struct slow *slow = holder->slow;
    ASSERT(id >= 1 && id <= slow->plan.leases);
    slow->leases[id - 1].responded_at = sim_now(slow->world->sim);
    return &slow->leases[id - 1];
}

static void on_granted(void *ctx, const struct client_result *result, void *reply)
{
    struct holder *holder = ctx;
    const Etcdserverpb__LeaseGrantResponse *granted = reply;
    if (slow_expect_ok(holder->slow, "a lease grant", result)) {
        note_response(holder, granted->id)->sent_at = holder->granted_at;
    }
}

static void on_renewed(struct client_stream *stream, struct slice message)
{
    struct holder *holder = stream->ctx;
    struct verdict *verdict = holder->slow->world->verdict;
    struct arena arena;
    void *decoded = NULL;
    arena_init(&arena);
    if (pb_decode(&arena, &etcdserverpb__lease_keep_alive_response__descriptor, message, &decoded,
                  NULL) != ERR_OK) {
        fatal("a response to a renewal cannot be decoded");
    }
    const Etcdserverpb__LeaseKeepAliveResponse *renewed = decoded;
    struct slow_lease *lease = note_response(holder, renewed->id);
    if (renewed->ttl <= 0) {
        verdict_fail(verdict, "lease %lld has expired, although it was renewed in time",
                     (long long)renewed->id);
    }
    lease->sent_at = lease->renewing_at;
    lease->renewing_at = 0;
    arena_fini(&arena);
}

static void on_end(struct client_stream *stream, const struct client_result *result)
{
    const struct holder *holder = stream->ctx;
    verdict_fail(holder->slow->world->verdict, "the stream of renewals has ended: %s",
                 result->error);
}

static void on_round(struct timer *timer)
{
    struct holder *holder = CONTAINER_OF(timer, struct holder, timer);
    struct slow *slow = holder->slow;
    struct buf message = {0};
    if (!slow->is_loading) {
        return;
    }
    unsigned stride = holder->rounds++ < ROUNDS_BEFORE_ABANDONING ? 1 : 2;
    for (unsigned i = 0; i < slow->plan.leases; i += stride) {
        struct slow_lease *lease = &slow->leases[i];
        Etcdserverpb__LeaseKeepAliveRequest renew = ETCDSERVERPB__LEASE_KEEP_ALIVE_REQUEST__INIT;
        if (lease->responded_at != 0 && lease->renewing_at == 0) {
            lease->renewing_at = sim_now(slow->world->sim);
            renew.id = i + 1;
            buf_reset(&message);
            pb_encode(&renew, &message);
            client_stream_send(&holder->stream, buf_slice(&message));
        }
    }
    buf_fini(&message);
    timer_start(holder->loop, timer, loop_now(holder->loop) + TTL_NS / 3);
}

void slow_leases_start(struct slow *slow)
{
    static const struct client_stream_handler handler = {.message = on_renewed, .end = on_end};
    struct sim_host *host = slow->world->client_hosts[HOST_FAST];
    struct sim_rng rng = sim_derive_rng(slow->world->sim, "leases", 0);
    struct client *client = slow_connect(host, slow_pick_member(slow, &rng));
    struct holder *holder = NEW(struct holder);
    *holder = (struct holder){
        .slow = slow,
        .loop = sim_host_loop(host),
        .stream = {.path = method_path(METHOD_LEASE_KEEP_ALIVE),
                   .handler = &handler,
                   .deadline = UINT64_MAX,
                   .ctx = holder},
        .granted_at = sim_now(slow->world->sim),
    };
    for (unsigned i = 0; i < slow->plan.leases; i++) {
        Etcdserverpb__LeaseGrantRequest grant = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
        grant.id = i + 1;
        grant.ttl = SLOW_LEASE_TTL_S;
        client_rpc_start(client, METHOD_LEASE_GRANT, &grant, UINT64_MAX, on_granted, holder);
    }
    client_stream_open(client, &holder->stream);
    timer_init(&holder->timer, on_round);
    timer_start(holder->loop, &holder->timer, loop_now(holder->loop) + TTL_NS / 3);
}

bool slow_leases_check(struct slow *slow)
{
    const struct lessor *lessor = slow_server(slow, slow->leader)->machine->lessor;
    mono_ns now = sim_now(slow->world->sim);
    bool are_gone = true;
    for (unsigned i = 0; i < slow->plan.leases; i++) {
        struct slow_lease *lease = &slow->leases[i];
        if (lease->responded_at != 0 && !lease->is_gone) {
            bool exists = lessor_has(lessor, i + 1);
            lease->was_applied = lease->was_applied || exists;
            lease->is_gone = lease->was_applied && !exists;
            mono_ns due = lease->responded_at + TTL_NS;
            if (lease->is_gone && now < lease->sent_at + TTL_NS) {
                verdict_fail(slow->world->verdict, "lease %u has expired %llu ms early", i + 1,
                             slow_ms(lease->sent_at + TTL_NS - now));
            } else if (!lease->is_gone && lease->renewing_at == 0 &&
                       now > due + slow->plan.latency_ns) {
                verdict_fail(slow->world->verdict, "lease %u has outlived its TTL by %llu ms",
                             i + 1, slow_ms(now - due));
            }
        }
        are_gone = are_gone && lease->is_gone && lease->renewing_at == 0;
    }
    return are_gone;
}
