/* A single member whose clients write faster than its database can follow. */
#include "server/server_fixture.h"
#include "server/slow_database_fixture.h"

FILE_TIER(TIER_FULL);

#define VALUE_BYTES 10000
#define PENDING_MAX 200000

static struct call *put_large(struct world *w, unsigned number)
{
    static char value[VALUE_BYTES];
    char key[16];
    snprintf(key, sizeof(key), "k%u", number);
    memset(value, 'v', sizeof(value) - 1);
    return call_submit(w, call_put(key, value));
}

static void close_world(struct world *w, struct config **config)
{
    world_check(w);
    world_close(w);
    sim_disk_free(&w->disk);
    config_free(config);
}

TEST(server_backpressure, a_slow_database_slows_writes_and_reads_continue)
{
    enum { CLIENTS = 50, PUTS = 1000, RATE = 1000000 };
    struct world w;
    struct config *config = world_config("100000");
    struct slow_database slow = {.commit_ns = 10 * NS_PER_MS, .bytes_per_second = RATE};
    struct call *calls[CLIENTS];
    world_open(&w, config, sim_disk_new());
    slow_database_install(&slow, w.server, PENDING_MAX);
    call_end(&w, call_submit(&w, call_put("small", "value")), STATUS_OK);
    mono_ns began = sim_env_now(w.env);
    uint64_t turns = w.server->runtime->turn;
    for (unsigned i = 0; i < PUTS + CLIENTS; i++) {
        if (i >= CLIENTS) {
            call_end(&w, calls[i % CLIENTS], STATUS_OK);
        }
        if (i < PUTS) {
            calls[i % CLIENTS] = put_large(&w, i);
        }
        assert_in_range(slow_database_pending(&slow), 0, PENDING_MAX + 2 * VALUE_BYTES);
        if (i % 100 == 99) {
            mono_ns started_at = sim_env_now(w.env);
            assert_string_equal(world_get(&w, "small", true), "value");
            assert_in_range(sim_env_now(w.env) - started_at, 0, NS_PER_MS);
            assert_string_equal(world_get(&w, "small", false), "value");
            assert_in_range(sim_env_now(w.env) - started_at, 0, NS_PER_SEC);
        }
    }
    /* The disk is kept busy, and the loop sleeps while it waits. */
    uint64_t disk_ns = (uint64_t)PUTS * VALUE_BYTES * NS_PER_SEC / RATE;
    assert_in_range(sim_env_now(w.env) - began, disk_ns * 9 / 10, disk_ns * 12 / 10);
    assert_in_range(w.server->runtime->turn - turns, 1, 5 * PUTS);
    close_world(&w, &config);
}

TEST(server_backpressure, a_stop_leaves_paused_entries_to_the_next_start)
{
    enum { PUTS = 100 };
    struct world w;
    struct config *config = world_config("100000");
    struct slow_database slow = {.commit_ns = NS_PER_SEC, .bytes_per_second = 1000000};
    struct call *calls[PUTS];
    world_open(&w, config, sim_disk_new());
    slow_database_install(&slow, w.server, PENDING_MAX);
    int64_t before = mvcc_revision(w.server->machine->mvcc);
    for (unsigned i = 0; i < PUTS; i++) {
        calls[i] = put_large(&w, i);
    }
    assert_int_equal(call_wait(&w, calls[0]), STATUS_OK);
    world_stop(&w);
    assert_in_range(mvcc_revision(w.server->machine->mvcc), before + 1, before + PUTS / 2);
    struct disk *disk = w.disk;
    world_free(&w);
    for (unsigned i = 0; i < PUTS; i++) {
        call_free(calls[i]);
    }
    world_open(&w, config, disk);
    assert_int_equal(mvcc_revision(w.server->machine->mvcc), before + PUTS);
    close_world(&w, &config);
}

static uint64_t stored_rows(const struct world *w)
{
    struct mvcc_stats stats;
    mvcc_stats(w->server->machine->mvcc, &stats);
    return stats.puts - stats.compacted_rows;
}

/* One revision for each of `count` keys: as single puts, or in one Txn that spans turns. */
static void update_keys(struct world *w, unsigned count, bool is_txn)
{
    struct arena arena;
    Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    arena_init(&arena);
    struct call **calls = arena_alloc(&arena, count * sizeof(struct call *));
    txn.success = arena_alloc(&arena, count * sizeof(Etcdserverpb__RequestOp *));
    for (unsigned i = 0; i < count; i++) {
        const char *key = arena_printf(&arena, "k%u", i);
        if (!is_txn) {
            calls[i] = call_submit(w, call_put(key, "v"));
            continue;
        }
        Etcdserverpb__RequestOp *op = pb_new(&arena, &etcdserverpb__request_op__descriptor);
        op->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
        op->request_put = pb_new(&arena, &etcdserverpb__put_request__descriptor);
        op->request_put->key = pb_binary(slice_str(key));
        txn.success[txn.n_success++] = op;
    }
    if (is_txn) {
        calls[0] = call_submit(w, call_new(REQUEST_TXN, &txn.base));
    }
    for (unsigned i = 0; i < (is_txn ? 1 : count); i++) {
        call_end(w, calls[i], STATUS_OK);
    }
    arena_fini(&arena);
}

/* 200,000 updates per second, against 20,000 rows per second at compaction's own pace. */
TEST(server_backpressure, compaction_keeps_pace_with_updates_at_full_speed)
{
    enum { KEYS = 2000, INTERVAL = 4, ROUNDS = 6 * INTERVAL };
    for (unsigned is_txn = 0; is_txn < 2; is_txn++) {
        struct world w;
        struct config *config = world_config("1000000");
        struct slow_database slow = {.commit_ns = 50 * NS_PER_MS, .bytes_per_second = 100000000};
        world_open(&w, config, sim_disk_new());
        slow_database_install(&slow, w.server, 0);
        for (unsigned round = 1; round <= ROUNDS; round++) {
            update_keys(&w, KEYS, is_txn != 0);
            sim_env_advance(w.env, 10 * NS_PER_MS);
            /* The live rows, one interval, and what is written while the one before is removed. */
            assert_in_range(stored_rows(&w), 0, KEYS + 2 * INTERVAL * KEYS);
            if (round % INTERVAL == 0) {
                int64_t revision = mvcc_revision(w.server->machine->mvcc);
                call_end(&w, call_submit(&w, call_compact(revision, false)), STATUS_OK);
            }
        }
        close_world(&w, &config);
    }
}

TEST(server_backpressure, the_raft_log_in_memory_is_bounded_in_bytes)
{
    enum { VALUE_LEN = 10000, LIMIT_ENTRIES = 40 };
    struct world w;
    struct config *config = world_config("100000");
    char *value = mem_zalloc(VALUE_LEN + 1);
    memset(value, 'v', VALUE_LEN);
    config->snapshot_catchup_entries = 5000;
    world_open(&w, config, sim_disk_new());
    w.server->tasks->log_bytes_max = (uint64_t)LIMIT_ENTRIES * VALUE_LEN;
    for (unsigned i = 0; i < 10 * LIMIT_ENTRIES; i++) {
        struct raft_status raft;
        call_end(&w, call_submit(&w, call_put("key", value)), STATUS_OK);
        raft_status(node_raft(w.server->node), &raft);
        assert_in_range(w.server->machine->applied - raft.first_index, 0, 2 * LIMIT_ENTRIES);
    }
    world_restart(&w);
    assert_int_equal(mvcc_revision(w.server->machine->mvcc), 1 + 10 * LIMIT_ENTRIES);
    world_close(&w);
    sim_disk_free(&w.disk);
    config_free(&config);
    mem_free(value);
}
