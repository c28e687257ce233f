/* Healthy clusters on links with little bandwidth or a long round trip: no request fails, no
 * election happens, nothing is sent twice, and memory stays bounded. */
#include "cluster_fixture.h"

#include "unit.h"

#include <stdio.h>

FILE_TIER(TIER_FULL);

#define MB ((uint64_t)1000 * 1000)

static raft_term term_of(struct cluster *cluster)
{
    return cluster_raft(cluster, cluster->leader).hard_state.term;
}

/* ---- replication ----------------------------------------------------------------------------- */

/* Restarts a follower that has missed `count` MB behind a link of `rate` bytes per second, and
 * checks the time and the bytes that it takes to catch up. */
static void expect_efficient_catch_up(unsigned count, uint64_t rate)
{
    struct cluster c;
    struct tally puts = {0};
    struct tally reads = {0};
    cluster_open(&c, 1, 3, NULL);
    unsigned late = c.followers[0];
    raft_term term = term_of(&c);
    sim_kill(c.members[late].host, SIM_DEATH_KILL);
    for (unsigned i = 0; i < count; i++) {
        cluster_put(&c, c.leader, "k", MB, 0, &puts);
        cluster_wait_ok(&c, &puts);
    }
    raft_index last = cluster_raft(&c, c.leader).last_index;
    cluster_shape(&c, late, NS_PER_MS, rate);
    uint64_t sent = cluster_sent_bytes(&c, c.leader, late);
    mono_ns deadline = sim_now(c.sim) + count * MB * NS_PER_SEC / rate * 10 / 8;
    cluster_boot(&c, late);
    while (cluster_raft(&c, late).last_index < last && sim_now(c.sim) < deadline) {
        cluster_get(&c, c.leader, "absent", &reads); /* each read is a round of heartbeats */
        cluster_run(&c, 20 * NS_PER_MS);
    }
    assert_in_range(cluster_raft(&c, late).last_index, last, last + 5);
    cluster_wait_ok(&c, &reads);
    cluster_run(&c, NS_PER_SEC); /* duplicates may still be queued */
    assert_in_range(cluster_sent_bytes(&c, c.leader, late) - sent, count * MB,
                    count * MB * 12 / 10);
    assert_int_equal(c.dropped, 0);
    assert_int_equal(term_of(&c), term);
    cluster_close(&c);
}

LONG_TEST(slow_network, a_follower_that_lacks_more_than_the_peer_queue_holds_is_sent_it_once)
{
    expect_efficient_catch_up(72, 25 * MB);
}

TEST(slow_network, a_probe_that_outlasts_many_heartbeats_is_sent_once)
{
    expect_efficient_catch_up(8, 2 * MB);
}

/* The outage is so short that appends which the leader posts without a stream reach the next process.
 * After a power failure, the leader notices nothing until the streams are replaced. */
TEST(slow_network, a_far_follower_that_restarts_quickly_is_sent_its_entries_once)
{
    enum { VALUE_BYTES = 20000 };
    for (unsigned run = 0; run < 12; run++) {
        struct cluster c;
        struct tally puts = {0};
        cluster_open(&c, 13, 3, NULL);
        unsigned late = c.followers[0];
        unsigned boot_at = 20 + 2 + run / 2 * 3;
        uint64_t sent = 0;
        raft_index had = 0;
        cluster_shape(&c, late, 50 * NS_PER_MS, 0);
        for (unsigned step = 0; step < boot_at + 40; step++) {
            if (step == 20) {
                sim_kill(c.members[late].host, run % 2 == 0 ? SIM_DEATH_KILL : SIM_DEATH_POWER);
            } else if (step == boot_at) {
                cluster_boot(&c, late);
                sent = cluster_sent_bytes(&c, c.leader, late);
                had = cluster_raft(&c, late).last_index;
            }
            cluster_put(&c, c.leader, "k", VALUE_BYTES, 0, &puts);
            cluster_run(&c, 10 * NS_PER_MS);
        }
        cluster_run(&c, 4 * NS_PER_SEC);
        cluster_wait_ok(&c, &puts);
        raft_index last = cluster_raft(&c, c.leader).last_index;
        uint64_t missing = (last - had) * VALUE_BYTES;
        assert_int_equal(cluster_raft(&c, late).last_index, last);
        assert_in_range(cluster_sent_bytes(&c, c.leader, late) - sent, 0, missing * 12 / 10);
        cluster_close(&c);
    }
}

LONG_TEST(slow_network, a_burst_of_large_puts_at_the_leader_waits_outside_the_raft_log)
{
    enum { COUNT = 72 };
    struct cluster c;
    struct tally puts = {0};
    cluster_open(&c, 2, 3, NULL);
    raft_term term = term_of(&c);
    cluster_shape(&c, c.leader, NS_PER_MS, 25 * MB);
    for (unsigned i = 0; i < COUNT; i++) {
        cluster_put(&c, c.leader, "k", MB, 0, &puts);
    }
    while (puts.pending > 0) {
        cluster_run(&c, 10 * NS_PER_MS);
        struct raft_status raft = cluster_raft(&c, c.leader);
        assert_in_range(raft.last_index - raft.applied, 0, 36);
    }
    cluster_wait_ok(&c, &puts);
    assert_in_range(puts.slowest_ns, 0, COUNT * NS_PER_SEC / 25 * 10 / 8);
    assert_int_equal(c.dropped, 0);
    assert_int_equal(term_of(&c), term);
    cluster_close(&c);
}

/* The leader's inbound link is fast, so a follower's proposals pile up there. */
TEST(slow_network, forwarded_puts_wait_at_a_full_leader_until_their_requests_time_out)
{
    enum { COUNT = 50 };
    struct cluster c;
    struct tally puts = {0};
    cluster_open(&c, 11, 3, NULL);
    const struct node *leader = cluster_server(&c, c.leader)->node;
    for (unsigned k = 0; k < 2; k++) {
        cluster_link(&c, c.leader, c.followers[k])->bytes_per_second = MB;
    }
    raft_index before = cluster_raft(&c, c.leader).last_index;
    for (unsigned i = 0; i < COUNT; i++) {
        cluster_put(&c, c.followers[0], "k", MB, 0, &puts);
    }
    cluster_run(&c, 500 * NS_PER_MS);
    assert_in_range(node_stats(leader).waiting_bytes, 45 * MB, 48 * MB);
    cluster_run(&c, 7 * NS_PER_SEC);
    uint64_t appended = cluster_raft(&c, c.leader).last_index - before;
    assert_in_range(appended, 8, 12); /* 2 MiB, and what was applied meanwhile */
    assert_int_equal(node_stats(leader).forwarded_dropped, COUNT - appended);
    assert_int_equal(node_stats(leader).waiting_bytes, 0);
    cluster_close(&c);
}

TEST(slow_network, forwarded_puts_do_not_hold_up_heartbeats_and_reads)
{
    struct cluster c;
    struct tally puts = {0};
    struct tally reads = {0};
    cluster_open(&c, 3, 3, NULL);
    raft_term term = term_of(&c);
    for (unsigned k = 0; k < 2; k++) {
        cluster_link(&c, c.followers[k], c.leader)->bytes_per_second = 3 * MB;
        for (unsigned i = 0; i < 10; i++) {
            cluster_put(&c, c.followers[k], "k", MB, 0, &puts);
        }
    }
    while (puts.pending > 0) {
        cluster_run(&c, 100 * NS_PER_MS);
        cluster_get(&c, c.followers[0], "absent", &reads);
    }
    assert_int_equal(term_of(&c), term);
    cluster_wait_ok(&c, &puts);
    cluster_wait_ok(&c, &reads);
    assert_in_range(reads.slowest_ns, 0, 600 * NS_PER_MS);
    cluster_close(&c);
}

/* More is offered than the link carries within the request timeout. */
TEST(slow_network, puts_that_time_out_before_they_are_forwarded_are_never_sent)
{
    struct cluster c;
    struct tally flood = {0};
    struct tally after = {0};
    cluster_open(&c, 4, 3, NULL);
    unsigned at = c.followers[0];
    cluster_link(&c, at, c.leader)->bytes_per_second = MB;
    for (unsigned i = 0; i < 30; i++) {
        cluster_put(&c, at, "k", MB, 0, &flood);
    }
    cluster_wait(&c, &flood);
    assert_in_range(flood.succeeded, 6, 7);
    cluster_put(&c, at, "k", 1, 0, &after);
    cluster_wait_ok(&c, &after);
    assert_in_range(cluster_sent_bytes(&c, at, c.leader), 0, 11 * MB);
    cluster_close(&c);
}

/* "No leader" promises that a write did not happen, so only those that were held back may get it. */
TEST(slow_network, only_puts_that_were_not_forwarded_are_refused_for_lack_of_a_leader)
{
    struct cluster c;
    struct tally first = {0};
    struct tally middle = {0};
    struct tally last = {0};
    cluster_open(&c, 5, 3, NULL);
    unsigned at = c.followers[0];
    cluster_link(&c, at, c.leader)->bytes_per_second = MB;
    cluster_put(&c, at, "k", MB, 0, &first);
    for (unsigned i = 0; i < 8; i++) {
        cluster_put(&c, at, "k", MB, 0, &middle);
    }
    cluster_put(&c, at, "k", MB, 0, &last);
    cluster_run(&c, 100 * NS_PER_MS);
    sim_kill(c.members[c.leader].host, SIM_DEATH_KILL);
    sim_kill(c.members[c.followers[1]].host, SIM_DEATH_KILL);
    cluster_wait(&c, &first);
    cluster_wait(&c, &middle);
    cluster_wait(&c, &last);
    assert_int_equal(first.last_failure, STATUS_TIMEOUT);
    assert_int_equal(last.last_failure, STATUS_NO_LEADER);
    cluster_run(&c, 200 * NS_PER_MS);
    assert_int_equal(node_pending(cluster_server(&c, at)->node), 0); /* their memory is freed */
    cluster_close(&c);
}

/* ---- reads ----------------------------------------------------------------------------------- */

TEST(slow_network, a_read_index_that_takes_longer_than_the_retry_interval_is_used)
{
    static const char *const flags[] = {"--election-timeout=3000", NULL};
    struct cluster c;
    struct tally first = {0};
    struct tally second = {0};
    cluster_open(&c, 6, 3, flags);
    cluster_shape(&c, c.leader, 400 * NS_PER_MS, 0); /* one round trip: 800 ms */
    cluster_get(&c, c.followers[0], "k", &first);
    cluster_wait_ok(&c, &first);
    assert_in_range(first.slowest_ns, 800 * NS_PER_MS, 810 * NS_PER_MS);
    /* The response to the first read's retry arrives meanwhile. It was requested before this read
     * began, so using it would not be linearizable. */
    cluster_get(&c, c.followers[0], "k", &second);
    cluster_wait_ok(&c, &second);
    assert_in_range(second.slowest_ns, 800 * NS_PER_MS, 810 * NS_PER_MS);
    cluster_close(&c);
}

/* After a pause the leader serves leases only once a read index has confirmed its leadership. */
TEST(slow_network, a_paused_leader_serves_leases_again_when_a_read_index_is_slow)
{
    static const char *const flags[] = {"--election-timeout=3000", NULL};
    struct cluster c;
    struct tally calls = {0};
    cluster_open(&c, 6, 3, flags);
    cluster_grant(&c, c.leader, 1, 60, &calls);
    cluster_wait_ok(&c, &calls);
    cluster_shape(&c, c.leader, 350 * NS_PER_MS, 0);
    sim_host_pause(c.members[c.leader].host, sim_now(c.sim) + 500 * NS_PER_MS);
    cluster_run(&c, 600 * NS_PER_MS);
    cluster_renew(&c, c.leader, 1, &calls);
    cluster_wait_ok(&c, &calls);
    /* The renewal waits for the round in progress, and then for one that begins after it. */
    assert_in_range(calls.slowest_ns, 700 * NS_PER_MS, 1400 * NS_PER_MS);
    cluster_close(&c);
}

/* ---- leases ---------------------------------------------------------------------------------- */

static uint64_t lease_count(struct cluster *cluster)
{
    struct lessor_stats stats;
    lessor_stats(cluster_server(cluster, cluster->leader)->machine->lessor, &stats);
    return stats.leases;
}

TEST(slow_network, a_far_follower_renews_thousands_of_leases_in_time)
{
    enum { COUNT = 2000 };
    struct cluster c;
    struct tally calls = {0};
    cluster_open(&c, 7, 3, NULL);
    unsigned far = c.followers[0];
    cluster_shape(&c, far, 50 * NS_PER_MS, 0);
    for (int64_t id = 1; id <= COUNT; id++) {
        cluster_grant(&c, c.leader, id, 5, &calls);
    }
    cluster_wait_ok(&c, &calls);
    for (unsigned round = 0; round < 2; round++) {
        cluster_run(&c, 1600 * NS_PER_MS);
        calls = (struct tally){0};
        for (int64_t id = 1; id <= COUNT; id++) {
            cluster_renew(&c, far, id, &calls);
        }
        cluster_wait_ok(&c, &calls);
    }
    assert_in_range(calls.slowest_ns, 0, 600 * NS_PER_MS); /* the connections were kept */
    assert_int_equal(lease_count(&c), COUNT);
    cluster_close(&c);
}

TEST(slow_network, many_leases_with_many_keys_expire_within_a_few_round_trips)
{
    enum { COUNT = 30, KEYS = 300 };
    struct cluster c;
    struct tally calls = {0};
    cluster_open(&c, 8, 3, NULL);
    mono_ns expiry = sim_now(c.sim) + 3 * NS_PER_SEC;
    for (int64_t id = 1; id <= COUNT; id++) {
        cluster_grant(&c, c.leader, id, 3, &calls);
    }
    cluster_wait_ok(&c, &calls);
    for (unsigned i = 0; i < COUNT * KEYS; i++) {
        char key[16];
        snprintf(key, sizeof(key), "k%u", i);
        cluster_put(&c, c.leader, key, 1, 1 + i / KEYS, &calls);
    }
    cluster_wait_ok(&c, &calls);
    cluster_shape(&c, c.leader, 50 * NS_PER_MS, 0);
    assert_int_equal(lease_count(&c), COUNT);
    cluster_run(&c, expiry + 300 * NS_PER_MS - sim_now(c.sim));
    assert_int_equal(lease_count(&c), 0);
    cluster_close(&c);
}

/* ---- snapshots and the Raft log -------------------------------------------------------------- */

static const char *const short_log_flags[] = {"--snapshot-count=20", "--snapshot-catchup-entries=5",
                                              "--snapshot-catchup-bytes=0",
                                              "--backend-batch-interval=10ms", NULL};

/* The leader takes many snapshots of its own during the transfer, and during the replay of the
 * entries that have piled up meanwhile. */
TEST(slow_network, a_long_snapshot_transfer_under_writes_is_not_followed_by_another)
{
    struct cluster c;
    struct tally puts = {0};
    cluster_open(&c, 9, 3, short_log_flags);
    unsigned late = c.followers[0];
    sim_kill(c.members[late].host, SIM_DEATH_KILL);
    for (unsigned i = 0; i < 50; i++) {
        cluster_put(&c, c.leader, "k", MB / 5, 0, &puts);
        cluster_wait_ok(&c, &puts);
    }
    cluster_shape(&c, late, NS_PER_MS, 4 * MB);
    sim_host_delay(c.members[late].host, 40 * NS_PER_MS);
    cluster_boot(&c, late);
    for (unsigned i = 0; i < 480; i++) {
        bool is_large = i >= 40 && i < 64; /* together more than the leader sends ahead */
        cluster_put(&c, c.leader, "k", is_large ? MB : 10, 0, &puts);
        cluster_run(&c, 25 * NS_PER_MS);
    }
    cluster_wait_ok(&c, &puts);
    assert_int_equal(c.snapshots, 1);
    struct raft_status raft = cluster_raft(&c, c.leader);
    assert_in_range(raft.applied - cluster_raft(&c, late).applied, 0, 20);
    assert_in_range(raft.last_index - raft.first_index, 0, 40); /* no longer kept for it */
    cluster_close(&c);
}

/* What the leader proposes in addition to puts. A snapshot's document contains both kinds. */
enum document_change { CHANGE_NONE, CHANGE_V2_STORE, CHANGE_MEMBERSHIP, CHANGE_COUNT };

static void change_document(struct cluster *c, enum document_change kind)
{
    struct server *leader = cluster_server(c, c->leader);
    struct raft *raft = node_raft(leader->node);
    sim_enter(c->members[c->leader].host);
    if (kind == CHANGE_V2_STORE) {
        struct raft_payload *attributes = server__encode_publish(leader, ENTRY_PORTABLE);
        node_propose(leader->node, attributes, false);
        raft_payload_unref(&attributes);
    } else if (kind == CHANGE_MEMBERSHIP && raft_takes_conf_change(raft)) {
        const struct member *self = member_set_at(leader->machine->members, 0);
        struct buf row = {0};
        member_encode_row(self, &row);
        const struct raft_conf_change update = {
            .is_v1 = true,
            .change_count = 1,
            .changes = {{.type = RAFT_CONF_UPDATE_NODE, .node_id = self->id}},
            .context = buf_slice(&row),
        };
        assert_int_equal(raft_propose_conf_change(raft, &update), ERR_OK);
        buf_fini(&row);
    }
    sim_leave(c->members[c->leader].host);
}

#define NO_CRASH 0
#define CRASH_AFTERWARDS UINT64_MAX

static bool lacks_snapshot(struct cluster *c, unsigned at)
{
    return sim_is_up(c->members[at].host) && cluster_server(c, at)->machine->applied < 50;
}

/* Writes until a follower, which restarts after `boot_ms`, has installed a snapshot. The leader's
 * disk is slow, and a far follower's acknowledgements commit entries one by one meanwhile, so it
 * applies further entries before it has pinned its database.
 *
 * The follower loses power in disk operation number `crash_at` from the start of the transfer, or
 * after the installation. Returns true if the installation was completed. */
static bool install_under_writes(struct cluster *c, unsigned boot_ms, enum document_change change,
                                 uint64_t crash_at)
{
    bool is_sending = false;
    unsigned late = c->followers[0];
    struct tally puts = {0};
    sim_kill(c->members[late].host, SIM_DEATH_KILL);
    for (unsigned i = 0; i < 50; i++) {
        cluster_put(c, c->leader, "k", 10, 0, &puts);
        cluster_wait_ok(c, &puts);
    }
    if (change == CHANGE_MEMBERSHIP) {
        /* The change waits for a WAL sync, which has to end during a database commit. */
        const struct sim_hardware slow_database = {
            .data = {.bytes_per_second = 1 << 30, .sync_ns = 100 * NS_PER_MS},
            .wal = {.bytes_per_second = 1 << 30, .sync_ns = NS_PER_MS},
            .pool_threads = SIM_THREADS_MAX,
        };
        sim_host_hardware(c->members[c->leader].host, &slow_database);
    } else {
        sim_host_delay(c->members[c->leader].host, 90 * NS_PER_MS);
    }
    cluster_link(c, c->followers[1], c->leader)->delay_ns = 200 * NS_PER_MS;
    cluster_run(c, NS_PER_SEC);
    for (unsigned ms = 0; ms <= boot_ms || lacks_snapshot(c, late); ms++) {
        assert_true(ms < 5000);
        if (ms == boot_ms) {
            cluster_boot(c, late);
        }
        if (ms % 20 == 0) {
            cluster_put(c, c->leader, "k", 10, 0, &puts);
            change_document(c, change);
        }
        if (c->snapshots > 0 && !is_sending) {
            is_sending = true;
            /* Entries after the snapshot are still in flight when it is installed. */
            cluster_link(c, c->leader, late)->delay_ns = 300 * NS_PER_MS;
            if (crash_at != NO_CRASH && crash_at != CRASH_AFTERWARDS) {
                sim_kill_at(c->members[late].host, crash_at, SIM_DEATH_POWER);
            }
        }
        cluster_run(c, NS_PER_MS);
    }
    bool is_installed = sim_is_up(c->members[late].host);
    if (is_installed && crash_at != NO_CRASH) {
        sim_kill(c->members[late].host, SIM_DEATH_POWER);
    }
    cluster_wait_ok(c, &puts);
    return is_installed;
}

static bool is_database_ahead_of_log(struct cluster *c, unsigned at)
{
    return backend_consistent_index(cluster_server(c, at)->machine->backend) >
           cluster_raft(c, at).last_index;
}

static void expect_same_state(struct cluster *c, unsigned at)
{
    struct tally calls = {0};
    cluster_link(c, c->leader, at)->delay_ns = NS_PER_MS;
    cluster_put(c, c->leader, "k", 10, 0, &calls);
    cluster_wait_ok(c, &calls);
    raft_index applied = cluster_server(c, c->leader)->machine->applied;
    /* The leader notices a transfer that a power failure has broken only when it times out. */
    for (unsigned i = 0; i < 200 && cluster_server(c, at)->machine->applied < applied; i++) {
        cluster_run(c, 100 * NS_PER_MS);
    }
    cluster_run(c, 2 * NS_PER_SEC); /* the members compare their digests */
    assert_int_equal(mvcc_revision(cluster_server(c, at)->machine->mvcc),
                     mvcc_revision(cluster_server(c, c->leader)->machine->mvcc));
    assert_int_equal(c->fences, 0);
}

TEST(slow_network, a_member_that_crashes_right_after_a_snapshot_under_writes_starts_again)
{
    for (enum document_change change = 0; change < CHANGE_COUNT; change++) {
        unsigned ahead = 0;
        for (unsigned boot_ms = 100; boot_ms <= 400; boot_ms += 100) {
            struct cluster c;
            cluster_open(&c, 12, 3, short_log_flags);
            unsigned late = c.followers[0];
            install_under_writes(&c, boot_ms, change, CRASH_AFTERWARDS);
            cluster_boot(&c, late);
            ahead += is_database_ahead_of_log(&c, late);
            sim_kill(c.members[late].host, SIM_DEATH_POWER);
            cluster_boot(&c, late);
            expect_same_state(&c, late);
            cluster_close(&c);
        }
        assert_int_equal(ahead > 0, change != CHANGE_NONE);
    }
}

LONG_TEST(slow_network, a_member_that_crashes_at_any_step_of_installing_a_snapshot_starts_again)
{
    unsigned ahead = 0;
    bool is_installed = false;
    for (uint64_t crash_at = 1; !is_installed; crash_at++) {
        struct cluster c;
        cluster_open(&c, 12, 3, short_log_flags);
        unsigned late = c.followers[0];
        is_installed = install_under_writes(&c, 200, CHANGE_V2_STORE, crash_at);
        cluster_boot(&c, late);
        ahead += is_database_ahead_of_log(&c, late);
        expect_same_state(&c, late);
        cluster_close(&c);
    }
    assert_true(ahead > 1);
}

/* The new cluster's first entries would get indexes that the database takes for applied. */
TEST(slow_network, a_database_that_is_ahead_of_the_log_is_not_forced_into_a_new_cluster)
{
    struct cluster c;
    cluster_open(&c, 12, 3, short_log_flags);
    unsigned late = c.followers[0];
    install_under_writes(&c, 200, CHANGE_V2_STORE, CRASH_AFTERWARDS);
    struct sim_member before = c.members[late];
    sim_member_flag(&c.members[late], "--force-new-cluster");
    assert_false(sim_member_boot(&c.members[late]));
    assert_non_null(strstr(c.members[late].why.text, "ends too early"));
    c.members[late] = before;
    cluster_boot(&c, late);
    assert_true(is_database_ahead_of_log(&c, late));
    expect_same_state(&c, late);
    cluster_close(&c);
}

/* At one of these times the leader compares digests at the very index of the snapshot. */
TEST(slow_network, a_database_that_is_ahead_of_its_snapshot_is_not_taken_for_inconsistent)
{
    for (unsigned boot_ms = 100; boot_ms <= 400; boot_ms += 100) {
        struct cluster c;
        cluster_open(&c, 12, 3, short_log_flags);
        install_under_writes(&c, boot_ms, CHANGE_V2_STORE, NO_CRASH);
        cluster_run(&c, 3 * NS_PER_SEC);
        assert_int_equal(c.fences, 0);
        assert_int_equal(c.snapshots, 1);
        cluster_close(&c);
    }
}

TEST(slow_network, the_raft_log_is_compacted_in_full_with_a_large_snapshot_count)
{
    static const char *const flags[] = {"--snapshot-count=70000", NULL};
    struct cluster c;
    cluster_open(&c, 10, 3, flags);
    struct server *leader = cluster_server(&c, c.leader);
    while (cluster_raft(&c, c.leader).snapshot_index < 70000) {
        sim_enter(c.members[c.leader].host);
        struct raft_payload *empty = raft_payload_new(0);
        for (unsigned i = 0; i < 1000; i++) {
            node_propose(leader->node, empty, false);
        }
        raft_payload_unref(&empty);
        server__kick(leader);
        sim_leave(c.members[c.leader].host);
        cluster_run(&c, 20 * NS_PER_MS);
    }
    cluster_run(&c, 200 * NS_PER_MS);
    for (unsigned at = 0; at < 3; at++) {
        struct raft_status raft = cluster_raft(&c, at);
        assert_int_equal(raft.snapshot_index + 1 - raft.first_index, 5000);
    }
    cluster_close(&c);
}
