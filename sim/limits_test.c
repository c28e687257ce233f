/* Limits and quotas on whole members, through their gRPC API and in simulated time, so that rates can be asserted.
 *
 * SEED and SEEDS choose the runs of the random tests. */
#include "limits_fixture.h"

#include "client/watcher.h"
#include "state/rule.h"

#include "etcdc.pb-c.h"
#include "unit.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

FILE_TIER(TIER_FULL);

/* This is the oracle of a quota's usage: the size of the prefix's keys in a Range response. */
static struct key_count stored_at(struct world *w, const char *prefix, int64_t revision)
{
    Etcdserverpb__RangeRequest *range = range_of(w, "t");
    range->revision = revision;
    range->serializable = revision > 0;
    const Etcdserverpb__RangeResponse *all =
        fetch(w, METHOD_RANGE, range, &etcdserverpb__range_response__descriptor);
    Etcdserverpb__RangeResponse one = ETCDSERVERPB__RANGE_RESPONSE__INIT;
    struct key_count count = {0};
    one.n_kvs = 1;
    for (size_t i = 0; i < all->n_kvs; i++) {
        if (slice_starts(pb_bytes(all->kvs[i]->key), slice_str(prefix))) {
            one.kvs = &all->kvs[i];
            count.keys++;
            count.wire_bytes += protobuf_c_message_get_packed_size(&one.base);
        }
    }
    return count;
}

static struct key_count stored_under(struct world *w, const char *prefix)
{
    return stored_at(w, prefix, 0);
}

static void for_each_seed(uint64_t count, void (*run)(uint64_t seed))
{
    const char *first_text = getenv("SEED");
    const char *count_text = getenv("SEEDS");
    uint64_t first = first_text == NULL ? 1 : strtoull(first_text, NULL, 10);
    count = count_text == NULL ? count : strtoull(count_text, NULL, 10);
    for (uint64_t seed = first; seed < first + count; seed++) {
        fprintf(stderr, "SEED=%" PRIu64 "\n", seed);
        run(seed);
    }
}

/* ---- rates ----------------------------------------------------------------------------------- */

/* The deadline of calls allows only a negligible delay, so their excess is rejected. */
static struct world *world_open_hurried(unsigned members)
{
    struct world *w = world_open(1, members);
    w->call_ns = 90 * NS_PER_MS;
    return w;
}

TEST(limits, a_rate_holds_at_every_member_within_a_second)
{
    struct world *w = world_open_hurried(3);
    set_rule(w, "default", "{\"requests_per_second\":10}");
    cluster_run(&w->cluster, 200 * NS_PER_MS);
    for (w->member = 0; w->member < 3; w->member++) {
        assert_in_range(offer(w, METHOD_PUT, put_of(w, "t", 1), 3), 39, 41);
    }
    w->member = 2;
    lift_rule(w, "default");
    assert_int_equal(offer(w, METHOD_PUT, put_of(w, "t", 1), 1), 100);
    world_close(w);
}

TEST(limits, the_default_is_per_client_and_a_range_is_shared)
{
    struct world *w = world_open_hurried(1);
    static const char *const rules[] = {"default", "address/10.0.0.0/8"};
    for (size_t i = 0; i < ARRAY_LEN(rules); i++) {
        set_rule(w, rules[i], "{\"requests_per_second\":10}");
        w->served = 0;
        for (unsigned n = 0; n < 100; n++) {
            w->host = n % HOSTS;
            start(w, METHOD_PUT, put_of(w, "t", 1));
        }
        drain(w);
        assert_int_equal(w->served, i == 0 ? 10 * HOSTS : 10);
    }
    world_close(w);
}

TEST(limits, only_an_enforced_rule_for_the_same_bound_replaces_the_default)
{
    struct world *w = world_open_hurried(1);
    const Etcdserverpb__PutRequest *put = put_of(w, "t", 1);
    set_rule(w, "default", "{\"requests_per_second\":0}");
    set_rule(w, "address/10.0.0.0/8", "{\"watchers\":5}");
    set_rule(w, "address/10.0.0.0/9", "{\"requests_per_second\":50,\"report_only\":true}");
    set_rule(w, "address/11.0.0.0/8", "{\"requests_per_second\":50}");
    assert_int_equal(offer(w, METHOD_PUT, put, 1), 0);
    set_rule(w, "address/10.0.0.0/10", "{\"requests_per_second\":20}");
    assert_in_range(offer(w, METHOD_PUT, put, 1), 39, 41);
    set_rule(w, "address/0.0.0.0/0", "{\"requests_per_second\":5}");
    assert_in_range(offer(w, METHOD_PUT, put, 2), 14, 16);
    world_close(w);
}

TEST(limits, a_request_above_the_allowance_is_served_and_repaid)
{
    struct world *w = world_open_hurried(1);
    Etcdserverpb__TxnRequest *txn = txn_new(w);
    for (unsigned i = 0; i < 128; i++) {
        txn_add(w, txn, true, put_of(w, arena_printf(&w->arena, "t/%u", i), 780));
    }
    set_rule(w, "default", "{\"requests_per_second\":32}");
    assert_int_equal(offer(w, METHOD_TXN, txn, 10), 3); /* after 0, 3 and 7 s */
    set_rule(w, "default", "{\"write_bytes_per_second\":25000}");
    assert_int_equal(offer(w, METHOD_PUT, put_of(w, "u", 100000), 10), 3);
    assert_int_equal(call(w, METHOD_RANGE, range_of(w, "t/")), GRPC_OK);
    set_rule(w, "default", "{\"read_bytes_per_second\":25000}");
    assert_int_equal(offer(w, METHOD_RANGE, range_of(w, "t/"), 10), 3);
    assert_int_equal(call(w, METHOD_PUT, put_of(w, "u", 1)), GRPC_OK);
    set_rule(w, "user/other", "{\"watchers\":1}");
    assert_int_equal(call(w, METHOD_RANGE, range_of(w, "t/")), GRPC_RESOURCE_EXHAUSTED);

    cluster_run(&w->cluster, 10 * NS_PER_SEC);
    w->served = 0;
    for (unsigned i = 0; i < 50; i++) {
        start(w, METHOD_RANGE, range_of(w, "t/"));
    }
    drain(w);
    assert_int_equal(w->served, 1);
    world_close(w);
}

static unsigned burst(struct world *w, enum method_id method, const void *request)
{
    set_rule(w, "default", "{\"read_bytes_per_second\":1000}");
    w->served = 0;
    for (unsigned i = 0; i < 50; i++) {
        start(w, method, request);
    }
    drain(w);
    return w->served;
}

TEST(limits, old_and_kept_values_are_charged_in_advance)
{
    struct world *w = world_open_hurried(1);
    Etcdserverpb__RangeRequest old = ETCDSERVERPB__RANGE_REQUEST__INIT;
    old.key = pb_binary(SLICE("old"));
    old.revision = 2;
    Etcdserverpb__PutRequest *put = put_of(w, "t", 0);
    put->ignore_value = true;
    assert_int_equal(call(w, METHOD_PUT, put_of(w, "old", 100000)), GRPC_OK);
    assert_int_equal(call(w, METHOD_DELETE, delete_of(w, "old", false)), GRPC_OK);
    assert_int_equal(call(w, METHOD_PUT, put_of(w, "t", 100000)), GRPC_OK);
    set_rule(w, "default", "{\"write_bytes_per_second\":25000}");
    assert_int_equal(offer(w, METHOD_PUT, put, 10), 3);
    put->prev_kv = true;
    assert_int_equal(burst(w, METHOD_PUT, put), 1);
    assert_int_equal(burst(w, METHOD_RANGE, &old), 1);
    world_close(w);
}

/* Replaces the first client by one from the address with this number. */
static void come_from(struct world *w, unsigned number)
{
    const char *endpoint = "10.0.0.1:2379";
    const struct client_options options = {.endpoints = &endpoint, .endpoint_count = 1};
    struct sim_host *host = w->hosts[0];
    struct errbuf why;
    char address[32];
    snprintf(address, sizeof(address), "10.1.%u.%u", number / 256, number % 256);
    sim_enter(host);
    client_free(&w->clients[0][0]);
    sim_net_address(sim_host_env(host), address);
    assert_int_equal(
        client_new(sim_host_env(host), sim_host_loop(host), &options, &w->clients[0][0], &why),
        ERR_OK);
    sim_leave(host);
}

TEST(limits, the_default_forgets_the_least_recent_of_too_many_clients)
{
    enum { CLIENTS = 10010 };
    struct world *w = world_open_hurried(1);
    Etcdserverpb__RangeRequest *range = range_of(w, "t");
    range->serializable = true;
    assert_int_equal(call(w, METHOD_PUT, put_of(w, "t", 1000)), GRPC_OK);
    set_rule(w, "default", "{\"read_bytes_per_second\":1}");
    for (unsigned i = 0; i < CLIENTS; i++) {
        come_from(w, i);
        assert_int_equal(call(w, METHOD_RANGE, range), GRPC_OK);
    }
    come_from(w, 100);
    assert_int_equal(call(w, METHOD_RANGE, range), GRPC_RESOURCE_EXHAUSTED);
    come_from(w, 0);
    assert_int_equal(call(w, METHOD_RANGE, range), GRPC_OK);
    world_close(w);
}

/* ---- watchers -------------------------------------------------------------------------------- */

struct follower {
    int64_t next_version;
    uint64_t bytes;
};

static void follower_updated(struct client_watch *watch, const struct client_watch_update *update,
                             void *ctx)
{
    struct follower *follower = ctx;
    assert_false(update->is_end);
    for (size_t i = 0; i < update->response->n_events; i++) {
        const Mvccpb__KeyValue *kv = update->response->events[i]->kv;
        assert_int_equal(kv->version, follower->next_version++);
        follower->bytes += kv->value.len;
    }
}

static void follow(struct world *w, struct follower *follower)
{
    const struct client_watch_options options = {.key = SLICE("t")};
    follower->next_version = 1;
    sim_enter(w->hosts[0]);
    (void)client_watch_start(client_watcher_new(w->clients[0][0], false), &options,
                             follower_updated, follower);
    sim_leave(w->hosts[0]);
    cluster_run(&w->cluster, 100 * NS_PER_MS);
}

TEST(limits, slowed_watchers_lose_nothing_and_share_with_ranges)
{
    enum { STREAMS = 3, EVENTS = 200, EVENT_BYTES = 20000, RATE = 500000, SECONDS = 12 };
    struct world *w = world_open_hurried(1);
    struct follower followers[STREAMS] = {0};
    for (unsigned i = 0; i < STREAMS; i++) {
        follow(w, &followers[i]);
    }
    assert_int_equal(call(w, METHOD_PUT, put_of(w, "u", EVENT_BYTES)), GRPC_OK);
    set_rule(w, "default", "{\"read_bytes_per_second\":500000}");
    mono_ns began = sim_now(w->cluster.sim);
    for (unsigned i = 0; i < EVENTS; i++) {
        start(w, METHOD_PUT, put_of(w, "t", EVENT_BYTES));
    }
    drain(w);
    uint64_t bytes = (uint64_t)offer(w, METHOD_RANGE, range_of(w, "u"), SECONDS) * EVENT_BYTES;
    assert_true(bytes > RATE);
    for (unsigned i = 0; i < STREAMS; i++) {
        assert_true(followers[i].bytes > RATE);
        bytes += followers[i].bytes;
    }
    /* The burst, and a debt of one response of 512 KiB for each stream at most. */
    uint64_t allowed = RATE * (sim_now(w->cluster.sim) - began) / NS_PER_SEC;
    assert_in_range(bytes, allowed - RATE, allowed + (STREAMS + 1) * 550000);
    lift_rule(w, "default");
    cluster_run(&w->cluster, NS_PER_SEC);
    for (unsigned i = 0; i < STREAMS; i++) {
        assert_int_equal(followers[i].next_version, EVENTS + 1);
    }
    world_close(w);
}

/* ---- quotas ---------------------------------------------------------------------------------- */

static const char *random_key(struct world *w, unsigned group)
{
    return arena_printf(&w->arena, "t/%c/%u/%u", 'a' + below(w, 2), group, below(w, 3));
}

/* Each operation of a branch has keys of its own, from the group `*group` on. */
static Etcdserverpb__TxnRequest *random_txn(struct world *w, unsigned *group, bool may_nest,
                                            bool may_compare)
{
    Etcdserverpb__TxnRequest *txn = txn_new(w);
    unsigned first = *group;
    if (may_compare && below(w, 3) > 0) {
        txn_if_absent(w, txn, random_key(w, below(w, 4)));
    }
    for (int is_success = 0; is_success <= 1; is_success++) {
        unsigned next = first;
        for (unsigned n = below(w, 4); n > 0; n--) {
            unsigned kind = below(w, may_nest ? 7 : 6);
            void *op = NULL;
            if (kind < 4) {
                op = put_of(w, random_key(w, next++), below(w, 300));
            } else if (kind == 4) {
                op = delete_of(w, random_key(w, next++), false);
            } else if (kind == 5) {
                op = delete_of(w, arena_printf(&w->arena, "t/a/%u/", next++), true);
            } else {
                op = random_txn(w, &next, false, may_compare);
            }
            txn_add(w, txn, is_success, op);
        }
        *group = next > *group ? next : *group;
    }
    return txn;
}

static Etcdserverpb__TxnRequest *any_txn(struct world *w, bool may_compare)
{
    unsigned group = below(w, 2);
    return random_txn(w, &group, true, may_compare);
}

/* The oracle of a rejection is the same Txn without the quota. */
static void judge_random_txns(uint64_t seed)
{
    enum { MAX_KEYS = 7, MAX_BYTES = 1200, METADATA_CREEP = 32 };
    static const char quota[] = "{\"max_bytes\":1200,\"max_keys\":7}";
    struct world *w = world_open(seed, 1);
    unsigned rejections = 0;
    set_rule(w, "quota/t/a/", quota);
    for (unsigned i = 0; i < 300; i++) {
        const Etcdserverpb__TxnRequest *txn = any_txn(w, false);
        struct key_count before = stored_under(w, "t/a/");
        bool is_rejected = call(w, METHOD_TXN, txn) == GRPC_RESOURCE_EXHAUSTED;
        if (is_rejected) {
            rejections++;
            assert_int_equal(stored_under(w, "t/a/").wire_bytes, before.wire_bytes);
            lift_rule(w, "quota/t/a/");
            (void)call(w, METHOD_TXN, txn);
        }
        assert_int_equal(w->status, GRPC_OK);
        struct key_count after = stored_under(w, "t/a/");
        uint64_t creep = is_rejected ? 0 : METADATA_CREEP;
        assert_int_equal(is_rejected, (after.keys > MAX_KEYS && after.keys > before.keys) ||
                                          (after.wire_bytes > MAX_BYTES + creep &&
                                           after.wire_bytes > before.wire_bytes + creep));
        if (is_rejected) {
            set_rule(w, "quota/t/a/", quota);
        }
        arena_reset(&w->arena);
    }
    assert_in_range(rejections, 1, 200);
    world_close(w);
}

TEST(limits, a_lone_txn_without_compares_is_rejected_exactly_if_it_would_grow_beyond_the_quota)
{
    for_each_seed(4, judge_random_txns);
}

TEST(limits, concurrent_writes_overshoot_a_quota_only_across_members)
{
    struct world *w = world_open(1, 3);
    set_rule(w, "quota/t/a/", "{\"max_keys\":10}");
    set_rule(w, "quota/t/b/", "{\"max_keys\":10}");
    cluster_run(&w->cluster, NS_PER_SEC);
    for (unsigned i = 0; i < 300; i++) {
        w->member = w->cluster.followers[0];
        start(w, METHOD_PUT, put_of(w, arena_printf(&w->arena, "t/a/%u", i), 1));
        w->member = i % 3;
        start(w, METHOD_PUT, put_of(w, arena_printf(&w->arena, "t/b/%u", i), 1));
    }
    assert_int_equal(stored_under(w, "t/a/").keys, 10);
    assert_in_range(stored_under(w, "t/b/").keys, 10, 30);
    world_close(w);
}

TEST(limits, neither_a_delete_nor_a_compare_lets_a_full_prefix_keep_growing)
{
    struct world *w = world_open(1, 1);
    set_rule(w, "quota/t/", "{\"max_keys\":1}");
    assert_int_equal(call(w, METHOD_PUT, put_of(w, "t/old", 1)), GRPC_OK);
    for (unsigned i = 0; i < 50; i++) {
        Etcdserverpb__TxnRequest *rename = txn_new(w);
        txn_add(w, rename, true, delete_of(w, "t/old", false));
        txn_add(w, rename, true, put_of(w, arena_printf(&w->arena, "t/new%u", i), 1));
        start(w, METHOD_TXN, rename);
    }
    assert_int_equal(stored_under(w, "t/").keys, 1);
    for (unsigned i = 0; i < 20; i++) {
        const char *flag = arena_printf(&w->arena, "u%u", i);
        Etcdserverpb__TxnRequest *txn = txn_new(w);
        txn_if_absent(w, txn, flag);
        txn_add(w, txn, false, put_of(w, arena_printf(&w->arena, "t/more%u", i), 1));
        start(w, METHOD_PUT, put_of(w, flag, 1));
        start(w, METHOD_TXN, txn);
        drain(w);
    }
    assert_int_equal(stored_under(w, "t/").keys, 1);
    world_close(w);
}

/* There are so few keys that concurrent writes, and the operations of one Txn, often share one. */
static const char *contended_key(struct world *w)
{
    return arena_printf(&w->arena, "t/%c/%u", 'a' + below(w, 2), below(w, 5));
}

static void *contended_write(struct world *w, unsigned depth)
{
    unsigned kind = below(w, depth < 2 ? 20 : 10);
    if (kind < 6) {
        return put_of(w, contended_key(w), 100 * (size_t)below(w, 4));
    }
    if (kind < 10) {
        bool is_prefix = below(w, 10) == 0;
        return delete_of(w, is_prefix ? "t/a/" : contended_key(w), is_prefix);
    }
    Etcdserverpb__TxnRequest *txn = txn_new(w);
    if (below(w, 3) == 0) {
        txn_if_absent(w, txn, contended_key(w));
    }
    for (unsigned n = 1 + below(w, 3); n > 0; n--) {
        txn_add(w, txn, txn->n_compare == 0 || below(w, 2) == 0, contended_write(w, depth + 1));
    }
    return txn;
}

static void start_contended_write(struct world *w)
{
    const ProtobufCMessage *request = contended_write(w, 0);
    w->host = below(w, HOSTS);
    w->call_ns = below(w, 4) == 0 ? 1 + below(w, 5 * NS_PER_MS) : CALL_NS;
    start(w,
          request->descriptor == &etcdserverpb__put_request__descriptor   ? METHOD_PUT
          : request->descriptor == &etcdserverpb__txn_request__descriptor ? METHOD_TXN
                                                                          : METHOD_DELETE,
          request);
    w->call_ns = CALL_NS;
}

static int64_t revision_of(struct world *w)
{
    return mvcc_revision(cluster_server(&w->cluster, w->member)->machine->mvcc);
}

/* The oracle is the history: a Range at every revision. */
static void contend_for_quotas(uint64_t seed)
{
    static const char *const prefixes[] = {"t/", "t/a/"};
    struct world *w = world_open(seed, 3);
    struct key_count bounds[ARRAY_LEN(prefixes)];
    w->member = below(w, 3);
    /* From here on every revision takes two bytes, so the metadata of a key keeps its length. */
    assert_int_equal(offer(w, METHOD_PUT, put_of(w, "u", 1), 2), 200);
    unsigned applied = 0;
    for (unsigned round = 0; round < 30; round++) {
        for (size_t i = 0; i < ARRAY_LEN(prefixes); i++) {
            unsigned keys = 1 + below(w, 8 / (i + 1));
            unsigned bytes = 200 + below(w, 1200 / (i + 1));
            set_rule(w, arena_printf(&w->arena, "quota/%s", prefixes[i]),
                     arena_printf(&w->arena, "{\"max_keys\":%u,\"max_bytes\":%u}", keys, bytes));
            bounds[i] = stored_under(w, prefixes[i]);
            bounds[i].keys = bounds[i].keys > keys ? bounds[i].keys : keys;
            bounds[i].wire_bytes = bounds[i].wire_bytes > bytes ? bounds[i].wire_bytes : bytes;
        }
        int64_t revision = revision_of(w);
        for (unsigned i = 0; i < 60; i++) {
            start_contended_write(w);
            if (below(w, 4) == 0) {
                cluster_run(&w->cluster, 1 + below(w, 3 * NS_PER_MS));
            }
        }
        drain(w);
        cluster_run(&w->cluster, 200 * NS_PER_MS);
        for (; revision <= revision_of(w); revision++, applied++) {
            for (size_t i = 0; i < ARRAY_LEN(prefixes); i++) {
                struct key_count usage = stored_at(w, prefixes[i], revision);
                assert_in_range(usage.keys, 0, bounds[i].keys);
                assert_in_range(usage.wire_bytes, 0, bounds[i].wire_bytes);
            }
        }
        arena_reset(&w->arena);
    }
    assert_true(applied > 100);
    assert_true(w->rejected > 100);
    /* No space has stayed reserved. */
    assert_int_equal(call(w, METHOD_DELETE, delete_of(w, "t/", true)), GRPC_OK);
    assert_int_equal(call(w, METHOD_PUT, put_of(w, "t/a/0", 170)), GRPC_OK);
    world_close(w);
}

TEST(limits, no_revision_exceeds_a_quota_under_concurrent_and_canceled_writes)
{
    for_each_seed(6, contend_for_quotas);
}

TEST(limits, a_prefix_over_its_quota_takes_concurrent_shrinks_and_renames)
{
    struct world *w = world_open(1, 3);
    for (unsigned i = 0; i < 20; i++) {
        start(w, METHOD_PUT, put_of(w, arena_printf(&w->arena, "t/a%u", i), 100));
    }
    set_rule(w, "quota/t/", "{\"max_keys\":1,\"max_bytes\":1}");
    w->served = 0;
    for (unsigned i = 1; i < 20; i++) {
        Etcdserverpb__TxnRequest *rename = txn_new(w);
        txn_add(w, rename, true, delete_of(w, arena_printf(&w->arena, "t/a%u", i), false));
        txn_add(w, rename, true, put_of(w, arena_printf(&w->arena, "t/b%u", i), 100));
        start(w, METHOD_TXN, rename);
        start(w, METHOD_PUT, put_of(w, "t/a0", 50));
    }
    drain(w);
    assert_int_equal(w->served, 2 * 19);
    world_close(w);
}

/* ---- faults ---------------------------------------------------------------------------------- */

static const char *const nested_prefixes[] = {"", "t/", "t/a", "t/a/", "t/a/1/", "t/b/"};

static void start_rule_change(struct world *w)
{
    const char *prefix = nested_prefixes[below(w, ARRAY_LEN(nested_prefixes))];
    bool is_quota = below(w, 4) > 0;
    const char *key =
        rule_key(w, is_quota ? arena_printf(&w->arena, "quota/%s", prefix) : "default");
    const char *value = below(w, 8) == 0 ? "invalid"
                        : is_quota ? arena_printf(&w->arena, "{\"max_keys\":%u,\"max_bytes\":%u}",
                                                  3 + below(w, 20), 500 + below(w, 4000))
                                   : "{\"requests_per_second\":15,\"write_bytes_per_second\":9000}";
    if (below(w, 4) == 0) {
        start(w, METHOD_DELETE, delete_of(w, key, false));
    } else {
        start(w, METHOD_PUT, put_text(w, key, slice_str(value)));
    }
}

static void start_random_request(struct world *w)
{
    unsigned kind = below(w, 20);
    Etcdserverpb__PutRequest *put = put_of(w, random_key(w, below(w, 4)), below(w, 300));
    Etcdserverpb__LeaseGrantRequest grant = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    Etcdserverpb__CompactionRequest compaction = ETCDSERVERPB__COMPACTION_REQUEST__INIT;
    w->host = below(w, HOSTS);
    w->member = below(w, w->cluster.count);
    if (kind == 0) {
        start_rule_change(w);
    } else if (kind == 1) {
        grant.id = 1 + below(w, 3);
        grant.ttl = 2;
        start(w, METHOD_LEASE_GRANT, &grant);
    } else if (kind == 2 && sim_is_up(w->cluster.members[w->member].host)) {
        compaction.revision = mvcc_revision(cluster_server(&w->cluster, w->member)->machine->mvcc);
        start(w, METHOD_COMPACT, &compaction);
    } else if (kind < 12) {
        put->lease = below(w, 2) == 0 ? 0 : 1 + below(w, 3);
        start(w, METHOD_PUT, put);
    } else {
        start(w, METHOD_TXN, any_txn(w, true));
    }
}

static void load_for(struct world *w, uint64_t ns)
{
    for (uint64_t passed = 0; passed < ns; passed += STEP_NS) {
        start_random_request(w);
        cluster_run(&w->cluster, STEP_NS);
        arena_reset(&w->arena);
    }
}

/* Compares what the member enforces with the stored rules, and each usage with the stored keys. */
static void check_rules(struct world *w)
{
    const Etcdcpb__RulesRequest request = ETCDCPB__RULES_REQUEST__INIT;
    const Etcdserverpb__RangeResponse *stored =
        fetch(w, METHOD_RANGE, range_of(w, RULE_PREFIX), &etcdserverpb__range_response__descriptor);
    const Etcdcpb__RulesResponse *loaded =
        fetch(w, METHOD_RULES, &request, &etcdcpb__rules_response__descriptor);
    size_t count = 0;
    for (size_t i = 0; i < stored->n_kvs; i++) {
        struct rule rule;
        struct errbuf why;
        struct slice key = pb_bytes(stored->kvs[i]->key);
        if (rule_parse(key, pb_bytes(stored->kvs[i]->value), 0, &rule, &why) != ERR_OK) {
            continue;
        }
        assert_true(count < loaded->n_rules);
        const Etcdcpb__RuleStatus *status = loaded->rules[count++];
        assert_true(slice_eq(pb_bytes(status->key), key));
        if (rule.scope != RULE_QUOTA) {
            continue;
        }
        const char *prefix =
            arena_printf(&w->arena, "%.*s", (int)rule.subject.len, (const char *)rule.subject.data);
        struct key_count usage = stored_under(w, prefix);
        assert_int_equal(status->used_keys, usage.keys);
        assert_int_equal(status->used_bytes, usage.wire_bytes);
        const char *beyond = arena_printf(&w->arena, "%s~", prefix);
        assert_int_equal(call(w, METHOD_PUT, put_of(w, beyond, rule.max[RULE_MAX_BYTES])),
                         GRPC_RESOURCE_EXHAUSTED);
    }
    assert_int_equal(count, loaded->n_rules);
}

static void check_members_agree(struct world *w)
{
    const Etcdserverpb__HashKVRequest request = ETCDSERVERPB__HASH_KVREQUEST__INIT;
    const Etcdserverpb__HashKVResponse *first = NULL;
    drain(w);
    cluster_wait_leader(&w->cluster);
    w->member = w->cluster.leader;
    (void)fetch(w, METHOD_DELETE, delete_of(w, RULE_PREFIX "default", false),
                &etcdserverpb__delete_range_response__descriptor);
    cluster_run(&w->cluster, 10 * NS_PER_SEC); /* All leases expire. */
    for (w->member = 0; w->member < w->cluster.count; w->member++) {
        check_rules(w);
        const Etcdserverpb__HashKVResponse *hash =
            fetch(w, METHOD_HASH_KV, &request, &etcdserverpb__hash_kvresponse__descriptor);
        first = first != NULL ? first : hash;
        assert_int_equal(hash->header->revision, first->header->revision);
        assert_int_equal(hash->hash, first->hash);
    }
    assert_int_equal(w->cluster.fences, 0);
}

TEST(limits, a_snapshot_brings_and_lifts_rules)
{
    struct world *w = world_open(1, 3);
    struct cluster *cluster = &w->cluster;
    unsigned late = cluster->followers[0];
    w->member = cluster->leader;
    set_rule(w, "quota/t/a/", "{\"max_bytes\":10}");
    assert_int_equal(sim_member_stop(&cluster->members[late], cluster->sim), 0);
    lift_rule(w, "quota/t/a/");
    set_rule(w, "quota/t/b/", "{\"max_bytes\":10}");
    assert_int_equal(offer(w, METHOD_PUT, put_of(w, "t", 1), 1), 100);
    cluster_boot(cluster, late);
    check_members_agree(w);
    assert_int_equal(cluster->snapshots, 1);
    world_close(w);
}

TEST(limits, a_rule_is_stored_under_nospace_and_the_alarms_stay)
{
    struct world *w = world_open(1, 3);
    Etcdserverpb__AlarmRequest alarm = ETCDSERVERPB__ALARM_REQUEST__INIT;
    alarm.action = ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__ACTIVATE;
    alarm.alarm = ETCDSERVERPB__ALARM_TYPE__NOSPACE;
    for (alarm.memberid = 1; alarm.memberid <= 2; alarm.memberid++) {
        assert_int_equal(call(w, METHOD_ALARM, &alarm), GRPC_OK);
    }
    for (w->member = 0; w->member < 3; w->member++) {
        set_rule(w, "user/a", "{\"watchers\":1}");
        assert_int_equal(call(w, METHOD_PUT, put_of(w, RULE_PREFIX "x", 1)),
                         GRPC_RESOURCE_EXHAUSTED);
        assert_int_equal(alarms_count(cluster_server(&w->cluster, w->member)->machine->alarms), 2);
    }
    check_members_agree(w);
    world_close(w);
}

static void run_with_faults(uint64_t seed)
{
    struct world *w = world_open(seed, 3);
    struct cluster *cluster = &w->cluster;
    struct sim_rng *faults = sim_rng(cluster->sim);
    for (unsigned round = 0; round < 4; round++) {
        load_for(w, NS_PER_SEC);
        cluster_wait_leader(cluster);
        unsigned follower = cluster->followers[sim_rng_below(faults, 2)];
        unsigned victim = round % 2 == 0 ? cluster->leader : follower;
        struct sim_host *host = cluster->members[victim].host;
        uint64_t fault = sim_rng_below(faults, 3);
        if (fault == 0) {
            assert_int_equal(sim_member_stop(&cluster->members[victim], cluster->sim), 0);
        } else {
            sim_kill(host, fault == 1 ? SIM_DEATH_KILL : SIM_DEATH_POWER);
        }
        load_for(w, 4 * NS_PER_SEC);
        cluster_boot(cluster, victim);
        load_for(w, sim_rng_below(faults, 2) * NS_PER_SEC);
        check_members_agree(w);
    }
    assert_true(w->rejected > 50);
    assert_true(w->served > 200);
    assert_true(cluster->snapshots > 0);
    world_close(w);
}

TEST(limits, members_agree_through_restarts_snapshots_and_leader_changes)
{
    for_each_seed(6, run_with_faults);
}
