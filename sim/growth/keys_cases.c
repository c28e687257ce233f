/* Growth cases in the number of keys, revisions and operations. */
#include "growth.h"

#include "etcdc.pb-c.h"
#include "rpc.pb-c.h"

static const Etcdserverpb__RangeResponse *range_reply(struct growth *g)
{
    return growth_reply(g, &etcdserverpb__range_response__descriptor);
}

static void read_all(struct growth *g)
{
    growth_call(g, "Range key=k/ range_end=k0");
    assert_int_equal(range_reply(g)->n_kvs, g->n);
}
GROWTH_CASE(range_of_all_keys, .prepare = growth_put_keys, .run = read_all)

static void read_pages(struct growth *g)
{
    for (unsigned i = 0; i < g->n; i += 100) {
        growth_call(g, "Range key=k/%06u range_end=k0 limit=100 revision=%u", i, 1 + g->n / 100);
        assert_int_equal(range_reply(g)->count, g->n - i);
        growth_call(g, "Put key=k/%06u", i);
    }
}
GROWTH_CASE(pages_of_one_revision, .prepare = growth_put_keys, .run = read_pages)

static void read_in_every_way(struct growth *g)
{
    for (unsigned target = 0; target <= 4; target++) {
        growth_start(g, "Range key=k/ range_end=k0 sort_order=2 sort_target=%u", target);
        growth_start(g, "Range key=k/ range_end=k0 sort_order=1 sort_target=%u limit=99", target);
    }
    growth_start(g, "Range key=k/ range_end=k0 keys_only=1 min_create_revision=3");
    growth_start(g, "Range key=k/ range_end=k0 max_mod_revision=9999 revision=5");
    growth_start(g, "Txn compare{ key=k/ range_end=k0 target=3 result=3 value=x } "
                    "success{ request_range{ key=k/ range_end=k0 } }");
    growth_wait(g, 0);
}
GROWTH_CASE(sorted_and_filtered_reads, .prepare = growth_put_keys, .run = read_in_every_way)

static void read_stream(struct growth *g)
{
    struct growth_stream *stream = growth_open(g, METHOD_RANGE_STREAM);
    growth_send(g, stream, "key=k/ range_end=k0");
    growth_wait_count(g, &stream->bytes, (uint64_t)g->n * 20);
}
GROWTH_CASE(range_stream, .prepare = growth_put_keys, .run = read_stream)

static void count_keys(struct growth *g)
{
    growth_call_each(g, 100, "Range key=k/ range_end=k0 count_only=1");
    assert_int_equal(range_reply(g)->count, g->n);
}
GROWTH_CASE(count_only, .prepare = growth_put_keys, .run = count_keys, .n = 4000,
            .is_logarithmic = true)

static void read_first_and_last(struct growth *g)
{
    for (unsigned i = 0; i < 100; i++) {
        growth_call(g, "Range key=k/ range_end=k0 limit=1 sort_order=%u sort_target=%u", 1 + i % 2,
                    2 + i / 2 % 2);
        assert_int_equal(range_reply(g)->n_kvs, 1);
    }
}
GROWTH_CASE(first_and_last_by_revision, .prepare = growth_put_keys, .run = read_first_and_last,
            .n = 4000, .is_logarithmic = true)

static void read_recent_changes(struct growth *g)
{
    growth_call(g, "Put key=k/%06u", g->n / 2);
    for (unsigned i = 0; i < 100; i++) {
        growth_call(g, "Range key=k/ range_end=k0 min_mod_revision=%u", 2 + g->n / 100);
        assert_int_equal(range_reply(g)->n_kvs, 1);
    }
}
GROWTH_CASE(filter_with_one_match, .prepare = growth_put_keys, .run = read_recent_changes,
            .n = 4000, .is_logarithmic = true)

static void delete_all_but_the_middle(struct growth *g)
{
    growth_put_keys(g);
    growth_call(g, "DeleteRange key=k/ range_end=k/%06u", g->n / 2);
    growth_call(g, "DeleteRange key=k/%06u range_end=k0", g->n / 2 + 1);
}

static void read_past_tombstones(struct growth *g)
{
    growth_call_each(g, 30, "Range key=k/ range_end=k0 limit=1");
    growth_call_each(g, 30, "Range key=k/ range_end=k0 limit=1 sort_order=2");
    growth_call_each(g, 30, "Range key=k/ range_end=k0 limit=1 sort_order=1 sort_target=2");
    assert_int_equal(range_reply(g)->n_kvs, 1);
    growth_call_each(g, 30, "Txn compare{ key=k/ range_end=k0 result=1 }");
    growth_call_each(g, 30, "DeleteRange key=k/ range_end=k0");
}
GROWTH_CASE(tombstones, .prepare = delete_all_but_the_middle, .run = read_past_tombstones,
            .n = 4000, .is_logarithmic = true)

static void put_one_by_one(struct growth *g)
{
    growth_call_each(g, g->n, "Put key=k/%06u value=v");
    growth_call_each(g, g->n, "Put key=hot value=%u prev_kv=1");
    growth_call_each(g, g->n, "Range key=hot revision=%u");
    growth_call_each(g, g->n, "DeleteRange key=k/%06u");
}
GROWTH_CASE(small_requests, .run = put_one_by_one, .n = 300)

static void delete_all(struct growth *g)
{
    growth_call(g, "Txn compare{ key=k/ range_end=k0 target=4 lease=0 } "
                   "success{ request_delete_range{ key=k/ range_end=k0 prev_kv=1 } }");
    growth_call(g, "Compact revision=%u physical=1", 2 + g->n / 100);
    growth_call(g, "Put key=a");
    growth_call(g, "Compact revision=%u physical=1", 3 + g->n / 100);
}
GROWTH_CASE(delete_and_compact, .prepare = growth_put_keys, .run = delete_all, .n = 3000,
            .tasks = {&history_task, &compact_hash_task, &backpressure_task})

static void put_revisions(struct growth *g)
{
    growth_call_each(g, g->n, "Put key=hot value=%u");
}

static void wait_for_compactor(struct growth *g)
{
    cluster_run(&g->cluster, 8 * NS_PER_SEC);
    assert_true(mvcc_is_compacted(cluster_server(&g->cluster, 0)->machine->mvcc, g->n + 1));
    growth_call(g, "Points limit=1000");
}
GROWTH_CASE(revisions_of_one_key, .prepare = put_revisions, .run = wait_for_compactor,
            .flags = {"--auto-compaction-retention=3s"},
            .tasks = {&compactor_task, &timekeeper_task})

/* Every key is a prefix of its own, so the responses are as large as they get. */
static void measure_space(struct growth *g)
{
    const Etcdcpb__PrefixesResponse *page = NULL;
    size_t rows = 0;
    do {
        growth_call(g, "Prefixes key=k/%06zu range_end=l depth=2", rows);
        page = growth_reply(g, &etcdcpb__prefixes_response__descriptor);
        rows += page->n_prefixes;
    } while (page->next_key.len > 0);
    assert_int_equal(rows, g->n);
}
GROWTH_CASE(space_per_prefix, .prepare = growth_put_keys, .run = measure_space)

static void maintain(struct growth *g)
{
    struct growth_stream *snapshot = growth_open(g, METHOD_SNAPSHOT);
    growth_send(g, snapshot, " ");
    growth_wait_count(g, &snapshot->bytes, (uint64_t)g->n * 40);
    growth_call(g, "Hash");
    growth_call(g, "HashKV");
    growth_call(g, "Defragment");
}
GROWTH_CASE(hashes_snapshot_and_defragmentation, .prepare = growth_put_keys, .run = maintain,
            .n = 3000, .tasks = {&space_task, &space_quorum_task})

/* Half of the operations are in nested transactions, whose keys are checked against each other. */
static void send_large_txn(struct growth *g)
{
    struct buf text = {0};
    for (unsigned i = 0; i < g->n; i += 4) {
        buf_printf(&text, " compare{ key=c/%u } success{ request_put{ key=p/%u } }", i, i);
        buf_printf(&text,
                   " success{ request_txn{ success{ request_put{ key=n/%u } } "
                   "failure{ request_delete_range{ key=d/%u/ range_end=d/%u0 } } } }",
                   i, i, i);
    }
    growth_call(g, "Txn%s", buf_cstr(&text));
    buf_fini(&text);
}
GROWTH_CASE(operations_of_one_txn, .run = send_large_txn, .flags = {"--max-txn-ops=100000"},
            .turn_steps_per_item = 50)

static void put_large_value(struct growth *g)
{
    growth_call(g, "Put key=a value=x*%u", g->n);
    growth_call(g, "Put key=a value=y*%u prev_kv=1", g->n);
    growth_call(g, "Range key=a");
}
GROWTH_CASE(bytes_of_one_value, .run = put_large_value, .n = 15000)

static void put_thousand_keys(struct growth *g)
{
    growth_txn_each(g, 1000, "request_put{ key=k/%1$06u value=v%1$u }");
}

/* Other reads of the same client, and of others, overtake a backlog of costly reads. */
static void read_beside_backlog(struct growth *g)
{
    struct tally other = {0};
    struct server *server = cluster_server(&g->cluster, 0);
    for (unsigned i = 0; i < g->n; i++) {
        growth_start(g, "Range key=k/ range_end=k0 limit=1 sort_order=1 sort_target=1");
    }
    while (list_empty(requests_in(server, REQUEST_RANGING))) {
        sim_step(g->cluster.sim);
    }
    uint64_t before = loop_stats(server->loop)->steps;
    cluster_get(&g->cluster, 0, "k/000001", &other);
    cluster_list(&g->cluster, 0, "k/000001", "k/000009", &other);
    while (other.pending > 0) {
        sim_step(g->cluster.sim);
    }
    assert_int_equal(other.succeeded, 2);
    assert_in_range(loop_stats(server->loop)->steps - before, 1, GROWTH_TURN_STEPS_MAX);
    growth_wait(g, 0);
}
GROWTH_CASE(concurrent_costly_reads, .prepare = put_thousand_keys, .run = read_beside_backlog,
            .n = 100)
