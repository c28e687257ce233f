/* Writes through other members cannot be rejected, so every queue that they fill must fit --max-memory-bytes. */
#include "cluster_fixture.h"

#include "net/server/admission.h"
#include "server/slow_database_fixture.h"

#include "unit.h"

FILE_TIER(TIER_FULL);

#define MIB ((uint64_t)1 << 20)
#define LIMIT (64 * MIB)
/* The usual bound of a queue, in proportion to the limit. */
#define SCALED(mebibytes) ((mebibytes) * MIB / 8)
#define VALUE_BYTES (MIB / 8)
/* A batch of proposals may begin just below a bound. */
#define BATCH_BYTES (MIB + 2 * VALUE_BYTES)
#define FLOOD_PUTS 160
#define ABSENT_LEASE 7

/* The highest levels of one member's queues. */
struct peaks {
    uint64_t pending;
    uint64_t unapplied;
    uint64_t proposals;
    uint64_t wal_backlog;
};

static uint64_t memory_used;

static uint64_t measure_memory(void)
{
    return memory_used;
}

static void open_limited(struct cluster *c, const char *flag)
{
    cluster_open(c, 1, 3, (const char *const[]){"--max-memory-bytes=67108864", flag, NULL});
    cluster_run(c, NS_PER_SEC);
}

/* The simulator measures no memory, so the leader gets `memory_used` as its usage. Free the result after the cluster. */
static struct admission *fake_memory(struct cluster *c, uint64_t percent)
{
    struct server *server = cluster_server(c, c->leader);
    const struct admission_options options = {
        .loop = server->loop, .requests_max = LIMIT, .memory_max = LIMIT, .memory = measure_memory};
    memory_used = LIMIT / 100 * percent;
    server->options.admission = admission_new(&options);
    return server->options.admission;
}

static void slow_down(struct cluster *c, unsigned at, struct slow_database *slow)
{
    *slow = (struct slow_database){
        .commit_ns = 10 * NS_PER_MS, .bytes_per_second = 40 * MIB, .job_ns = NS_PER_MS};
    slow_database_install(slow, cluster_server(c, at), 0);
}

static void keep_highest(uint64_t *peak, uint64_t level)
{
    *peak = level > *peak ? level : *peak;
}

/* Submits all puts at once to member `via`, and observes member `at` until they have ended. */
static struct peaks flood(struct cluster *c, unsigned via, unsigned at, int64_t lease)
{
    struct server *server = cluster_server(c, at);
    struct peaks peaks = {0};
    struct tally puts = {0};
    for (unsigned i = 0; i < FLOOD_PUTS; i++) {
        cluster_put(c, via, "k", VALUE_BYTES, lease, &puts);
    }
    while (puts.pending > 0) {
        struct backend_stats backend;
        cluster_run(c, NS_PER_MS);
        backend_stats(server->machine->backend, &backend);
        keep_highest(&peaks.pending, backend.pending_bytes);
        keep_highest(&peaks.unapplied,
                     (cluster_raft(c, at).last_index - server->machine->applied) * VALUE_BYTES);
        keep_highest(&peaks.proposals, node_stats(server->node).waiting_bytes);
        keep_highest(&peaks.wal_backlog, node_backlog_bytes(server->node));
    }
    assert_int_equal(puts.succeeded, lease == 0 ? FLOOD_PUTS : 0);
    return peaks;
}

TEST(memory_limit, a_follower_with_a_hung_database_holds_one_small_window)
{
    struct cluster c;
    open_limited(&c, NULL);
    sim_env_delay_executor(sim_host_env(c.members[c.followers[0]].host), "backend",
                           3600 * NS_PER_SEC);
    cluster_shape(&c, c.leader, NS_PER_MS, 100 * MIB);
    struct peaks peaks = flood(&c, c.leader, c.followers[0], 0);
    assert_in_range(peaks.pending, SCALED(16), SCALED(32) + 2 * VALUE_BYTES);
    assert_in_range(peaks.unapplied, SCALED(8), 2 * (SCALED(16) + BATCH_BYTES));
    cluster_discard(&c);
}

TEST(memory_limit, a_slow_leader_holds_one_small_window_of_each_follower)
{
    struct cluster c;
    struct slow_database slow;
    open_limited(&c, NULL);
    slow_down(&c, c.leader, &slow);
    struct peaks peaks = flood(&c, c.followers[0], c.leader, 0);
    assert_in_range(peaks.unapplied, SCALED(16), SCALED(32) + BATCH_BYTES);
    assert_in_range(peaks.proposals, 0, SCALED(32) + BATCH_BYTES);
    cluster_close(&c);
}

/* The write window opens again when nothing is applied, so it is no bound here. */
TEST(memory_limit, a_leader_with_a_hung_database_appends_little)
{
    struct cluster c;
    struct tally puts = {0};
    open_limited(&c, NULL);
    (void)flood(&c, c.leader, c.leader, 0); /* The bound also depends on the recent throughput. */
    sim_env_delay_executor(sim_host_env(c.members[c.leader].host), "backend", 3600 * NS_PER_SEC);
    for (unsigned i = 0; i < FLOOD_PUTS; i++) {
        cluster_put(&c, c.followers[i % 2], "k", VALUE_BYTES, 0, &puts);
    }
    cluster_run(&c, 2 * NS_PER_SEC);
    assert_in_range(raft_unapplied_bytes(node_raft(cluster_server(&c, c.leader)->node)), SCALED(16),
                    SCALED(32) + BATCH_BYTES);
    cluster_wait(&c, &puts);
    cluster_discard(&c);
}

/* Puts with an absent lease write no rows, so the pending set does not stop the backlog. */
TEST(memory_limit, a_follower_with_a_hung_wal_has_a_small_backlog)
{
    struct cluster c;
    open_limited(&c, NULL);
    sim_env_delay_executor(sim_host_env(c.members[c.followers[0]].host), "wal", 3600 * NS_PER_SEC);
    cluster_shape(&c, c.leader, NS_PER_MS, 20 * MIB);
    struct peaks peaks = flood(&c, c.leader, c.followers[0], ABSENT_LEASE);
    assert_in_range(peaks.wal_backlog, SCALED(64), SCALED(64) + SCALED(16) + BATCH_BYTES);
    cluster_discard(&c);
}

TEST(memory_limit, the_pending_set_is_smaller_only_while_memory_is_short)
{
    struct cluster c;
    struct slow_database slow;
    open_limited(&c, NULL);
    slow_down(&c, c.leader, &slow);
    struct admission *admission = fake_memory(&c, 91);
    struct tally first = {0};
    cluster_put(&c, c.followers[0], "k", 1, 0, &first);
    cluster_wait_ok(&c, &first);
    assert_in_range(flood(&c, c.followers[0], c.leader, 0).pending, SCALED(4),
                    SCALED(8) + 2 * VALUE_BYTES);
    memory_used = LIMIT / 100 * 89;
    assert_in_range(flood(&c, c.followers[0], c.leader, 0).pending, SCALED(16),
                    SCALED(32) + 2 * VALUE_BYTES);
    cluster_close(&c);
    admission_free(&admission);
}

TEST(memory_limit, a_pending_set_above_the_lowered_bound_is_committed_immediately)
{
    struct cluster c;
    struct tally puts = {0};
    open_limited(&c, "--backend-batch-interval=1h");
    struct admission *admission = fake_memory(&c, 50);
    for (unsigned i = 0; i < 20; i++) {
        memory_used = i < 16 ? LIMIT / 2 : LIMIT;
        cluster_run(&c, 20 * NS_PER_MS);
        cluster_put(&c, c.followers[0], "k", VALUE_BYTES, 0, &puts);
        cluster_wait_ok(&c, &puts);
    }
    cluster_run(&c, 100 * NS_PER_MS);
    assert_int_equal(cluster_server(&c, c.leader)->machine->applied,
                     cluster_raft(&c, c.leader).last_index);
    cluster_close(&c);
    admission_free(&admission);
}
