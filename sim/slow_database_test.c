/* Healthy clusters in which some members' database disks are slower than the writes: no request
 * fails, no election happens, nothing is sent twice, and memory stays bounded on every member. */
#include "cluster_fixture.h"

#include "server/slow_database_fixture.h"

#include "unit.h"

FILE_TIER(TIER_FULL);

#define MB ((uint64_t)1000 * 1000)
#define VALUE_BYTES (MB / 4)
#define CLIENTS 8
#define PUTS 200
#define PENDING_MAX (2 * MB)
#define DISK_RATE (10 * MB)

static void slow_down(struct cluster *c, unsigned at, struct slow_database *slow)
{
    *slow = (struct slow_database){
        .commit_ns = 10 * NS_PER_MS, .bytes_per_second = DISK_RATE, .job_ns = NS_PER_MS};
    slow_database_install(slow, cluster_server(c, at), PENDING_MAX);
}

static uint64_t unapplied_bytes(struct cluster *c, unsigned at)
{
    return (cluster_raft(c, at).last_index - cluster_server(c, at)->machine->applied) * VALUE_BYTES;
}

/* Writes through member `via` until the slow member `watched` has applied everything. Returns how long
 * the clients took. */
static uint64_t write_and_watch(struct cluster *c, unsigned via, unsigned watched,
                                const struct slow_database *slow)
{
    struct tally puts = {0};
    struct tally reads = {0};
    mono_ns began = sim_now(c->sim);
    uint64_t took_ns = 0;
    raft_term term = cluster_raft(c, c->leader).hard_state.term;
    raft_index last = cluster_raft(c, c->leader).last_index + PUTS;
    uint64_t sent = cluster_sent_bytes(c, c->leader, c->followers[0]);
    for (unsigned begun = 0; cluster_server(c, watched)->machine->applied < last;) {
        for (; begun < PUTS && puts.pending < CLIENTS; begun++) {
            cluster_put(c, via, "k", VALUE_BYTES, 0, &puts);
        }
        if (reads.pending == 0) {
            cluster_get(c, via, "absent", &reads);
        }
        cluster_run(c, 2 * NS_PER_MS);
        took_ns = puts.succeeded < PUTS ? sim_now(c->sim) - began : took_ns;
        assert_in_range(slow_database_pending(slow), 0, PENDING_MAX + 2 * VALUE_BYTES);
        assert_in_range(unapplied_bytes(c, watched), 0, 2 * SERVER_INFLIGHT_BYTES_MAX + 2 * MB);
        /* The slow disk is kept busy. */
        assert_in_range(sim_now(c->sim) - began, 0,
                        PUTS * VALUE_BYTES * NS_PER_SEC / DISK_RATE * 13 / 10);
    }
    cluster_wait_ok(c, &puts);
    cluster_wait_ok(c, &reads);
    assert_in_range(reads.slowest_ns, 0, NS_PER_SEC);
    assert_in_range(cluster_sent_bytes(c, c->leader, c->followers[0]) - sent, PUTS * VALUE_BYTES,
                    PUTS * VALUE_BYTES * 12 / 10);
    assert_int_equal(cluster_raft(c, c->leader).hard_state.term, term);
    assert_int_equal(c->snapshots, 0);
    return took_ns;
}

TEST(slow_database, a_slow_follower_is_sent_no_more_than_it_applies_and_slows_nobody)
{
    struct cluster c;
    struct slow_database slow;
    cluster_open(&c, 1, 3, NULL);
    slow_down(&c, c.followers[0], &slow);
    assert_in_range(write_and_watch(&c, c.leader, c.followers[0], &slow), 1, NS_PER_SEC);
    cluster_close(&c);
}

TEST(slow_database, slow_followers_that_the_quorum_needs_slow_the_writes)
{
    struct cluster c;
    struct slow_database slow[2];
    cluster_open(&c, 2, 3, NULL);
    slow_down(&c, c.followers[0], &slow[0]);
    slow_down(&c, c.followers[1], &slow[1]);
    assert_true(write_and_watch(&c, c.leader, c.followers[0], &slow[0]) > 3 * NS_PER_SEC);
    cluster_close(&c);
}

TEST(slow_database, a_slow_leader_slows_the_writes_that_followers_forward)
{
    struct cluster c;
    struct slow_database slow;
    cluster_open(&c, 3, 3, NULL);
    slow_down(&c, c.leader, &slow);
    assert_true(write_and_watch(&c, c.followers[0], c.leader, &slow) > NS_PER_SEC);
    cluster_close(&c);
}
