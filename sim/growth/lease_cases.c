/* Growth cases in the number of leases, of their keys, and of the waiters for a lock. */
#include "growth.h"

#include "rpc.pb-c.h"

static uint64_t lease_count(struct growth *g)
{
    struct lessor_stats stats;
    lessor_stats(cluster_server(&g->cluster, g->member)->machine->lessor, &stats);
    return stats.leases;
}

static void grant_leases(struct growth *g)
{
    growth_call_each(g, g->n, "LeaseGrant TTL=3600 ID=%u+1");
}

static void use_leases(struct growth *g)
{
    struct growth_stream *renewals = growth_open(g, METHOD_LEASE_KEEP_ALIVE);
    grant_leases(g);
    for (unsigned i = 1; i <= g->n; i++) {
        growth_send(g, renewals, "ID=%u", i);
    }
    growth_wait_count(g, &renewals->messages, g->n);
    growth_call_each(g, g->n, "LeaseTimeToLive ID=%u+1");
    growth_call_each(g, g->n, "LeaseRevoke ID=%u+1");
}
GROWTH_CASE(grant_renew_and_revoke, .run = use_leases, .n = 300)

static void list_leases(struct growth *g)
{
    growth_call_each(g, 20, "LeaseLeases");
    const Etcdserverpb__LeaseLeasesResponse *reply =
        growth_reply(g, &etcdserverpb__lease_leases_response__descriptor);
    assert_int_equal(reply->n_leases, g->n);
}
GROWTH_CASE(lists_of_leases, .prepare = grant_leases, .run = list_leases, .n = 500)

static void grant_leases_with_keys(struct growth *g)
{
    growth_call_each(g, g->n, "LeaseGrant TTL=320 ID=%u+1");
    growth_txn_each(g, g->n, "request_put{ key=k/%1$06u lease=%1$u+1 }");
}

static void let_leases_expire(struct growth *g)
{
    cluster_run(&g->cluster, 330 * NS_PER_SEC); /* with a checkpoint after 300 s */
    assert_int_equal(lease_count(g), 0);
}
GROWTH_CASE(checkpoints_and_expiry, .prepare = grant_leases_with_keys, .run = let_leases_expire,
            .tasks = {&lease_task})

static void attach_keys(struct growth *g)
{
    growth_call(g, "LeaseGrant TTL=3600 ID=1");
    growth_txn_each(g, g->n, "request_put{ key=k/%06u lease=1 }");
}

static void list_keys_and_revoke(struct growth *g)
{
    growth_call_each(g, 20, "LeaseTimeToLive ID=1 keys=1");
    const Etcdserverpb__LeaseTimeToLiveResponse *reply =
        growth_reply(g, &etcdserverpb__lease_time_to_live_response__descriptor);
    assert_int_equal(reply->n_keys, g->n);
    growth_call(g, "LeaseRevoke ID=1");
}
GROWTH_CASE(keys_of_one_lease, .prepare = attach_keys, .run = list_keys_and_revoke, .n = 2000)

static void attach_keys_as_user(struct growth *g)
{
    attach_keys(g);
    growth_enable_auth(g);
    growth_connect(g, 0, "app");
}

static void use_lease_as_user(struct growth *g)
{
    struct growth_stream *renewals = growth_open(g, METHOD_LEASE_KEEP_ALIVE);
    growth_txn_each(g, 100, "request_put{ key=k/new%u lease=1 }");
    growth_call_each(g, 20, "Put key=k/new%u lease=1");
    growth_call_each(g, 20, "LeaseLeases");
    for (unsigned i = 0; i < 20; i++) {
        growth_send(g, renewals, "ID=1");
    }
    growth_wait_count(g, &renewals->messages, 20);
}
GROWTH_CASE(permission_for_a_large_lease, .prepare = attach_keys_as_user, .run = use_lease_as_user,
            .is_logarithmic = true)

static void grant_leases_for_user(struct growth *g)
{
    grant_leases_with_keys(g);
    growth_enable_auth(g);
    growth_connect(g, 0, "app");
}
GROWTH_CASE(lists_of_leases_by_a_user, .prepare = grant_leases_for_user, .run = list_leases,
            .n = 500)

/* The order of the waiters' keys is unrelated to that of their arrival. */
static void wait_in_line(struct growth *g, const char *format)
{
    growth_start_scattered(g, format);
    growth_wait(g, g->n - 1);
    cluster_run(&g->cluster, NS_PER_SEC);
    for (unsigned waiting = g->n - 1; waiting > 0; waiting--) {
        assert_int_equal(g->pending, waiting);
        growth_start(g, "Range key=l/ range_end=l0 limit=1 sort_order=1 sort_target=2");
        growth_wait(g, waiting);
        const Etcdserverpb__RangeResponse *first =
            growth_reply(g, &etcdserverpb__range_response__descriptor);
        growth_start(g, "LeaseRevoke ID=%lld", (long long)first->kvs[0]->lease);
        growth_wait(g, waiting - 1);
    }
}

static void lock_in_turn(struct growth *g)
{
    wait_in_line(g, "Lock name=l lease=%u");
}
GROWTH_CASE(waiters_for_a_lock, .prepare = grant_leases, .run = lock_in_turn, .n = 300)

static void campaign_in_turn(struct growth *g)
{
    wait_in_line(g, "Campaign name=l value=v lease=%u");
}
GROWTH_CASE(candidates_of_an_election, .prepare = grant_leases, .run = campaign_in_turn, .n = 200)
