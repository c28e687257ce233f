/* server/background/space/space_quorum.c: a minority of full disks costs no request, and a majority only the puts. */
#include "cluster_fixture.h"

#include "server/background/space/space.h"

#include "unit.h"

FILE_TIER(TIER_FULL);

#define SEGMENT_BYTES ((uint64_t)1 << 20)
#define VALUE_BYTES 10000
/* This many puts exceed what a WAL has preallocated. */
#define MANY 300

static void open_cluster(struct cluster *c, uint64_t seed, unsigned count, bool needs_snapshots)
{
    cluster_create(c, seed, count);
    for (unsigned i = 0; i < count; i++) {
        c->members[i].wal_segment_bytes = SEGMENT_BYTES;
        if (needs_snapshots) {
            sim_member_flag(&c->members[i], "--snapshot-count=50");
            sim_member_flag(&c->members[i], "--snapshot-catchup-entries=10");
            sim_member_flag(&c->members[i], "--snapshot-catchup-bytes=0");
        }
        cluster_boot(c, i);
    }
    cluster_wait_leader(c);
    cluster_run(c, 6 * NS_PER_SEC); /* Membership changes need connections of this age. */
}

/* Another program takes all the space, also what the member frees. */
static void fill(struct cluster *c, unsigned at)
{
    sim_disk_set_capacity(sim_host_disk(c->members[at].host), 1);
}

static void free_all(struct cluster *c)
{
    for (unsigned i = 0; i < c->count; i++) {
        sim_disk_set_capacity(sim_host_disk(c->members[i].host), 0);
    }
    cluster_run(c, 5 * NS_PER_SEC);
}

static void restart_all(struct cluster *c)
{
    for (unsigned i = 0; i < c->count; i++) {
        assert_true(sim_is_up(c->members[i].host));
        sim_kill(c->members[i].host, SIM_DEATH_KILL);
        cluster_boot(c, i);
    }
    cluster_run(c, 10 * NS_PER_SEC);
    cluster_wait_leader(c);
}

static struct tally put(struct cluster *c, unsigned at, unsigned count, unsigned pause_ms)
{
    struct tally puts = {0};
    for (unsigned i = 0; i < count; i++) {
        cluster_put(c, at, "k", VALUE_BYTES, 0, &puts);
        cluster_run(c, pause_ms * NS_PER_MS);
    }
    cluster_wait(c, &puts);
    return puts;
}

static enum status outcome(struct cluster *c, struct tally *tally)
{
    cluster_wait(c, tally);
    enum status status = tally->failed > 0 ? tally->last_failure : STATUS_OK;
    *tally = (struct tally){0};
    return status;
}

static void expect_all_caught_up(struct cluster *c)
{
    cluster_wait_leader(c);
    for (unsigned i = 0; i < c->count; i++) {
        assert_false(server_is_left_behind(cluster_server(c, i)));
        assert_int_equal(cluster_raft(c, i).applied, cluster_raft(c, c->leader).last_index);
    }
}

TEST(full_disk, a_minority_fails_no_request_at_the_others_and_catches_up)
{
    for (unsigned variant = 0; variant < 8; variant++) {
        struct cluster c;
        bool hits_leader = variant & 1;
        bool needs_snapshots = variant & 2;
        open_cluster(&c, variant, variant & 4 ? 5 : 3, needs_snapshots);
        unsigned full = hits_leader ? c.leader : c.followers[0];
        unsigned healthy = c.followers[1];
        fill(&c, full);
        fill(&c, c.count == 5 ? c.followers[2] : full);
        struct tally puts = put(&c, healthy, MANY, variant % 3 == 0 ? 1 : 10);
        assert_int_equal(puts.failed, 0);
        assert_true(puts.slowest_ns < 500 * NS_PER_MS);
        cluster_run(&c, 2 * NS_PER_SEC);
        cluster_wait_leader(&c);
        assert_true(server_is_left_behind(cluster_server(&c, full)));
        assert_int_equal(c.transfers > 0, hits_leader);

        restart_all(&c);
        assert_true(server_is_left_behind(cluster_server(&c, full)));
        uint64_t sent = cluster_sent_bytes(&c, c.leader, full);
        assert_int_equal(put(&c, healthy, 60, 50).failed, 0);
        assert_true(cluster_sent_bytes(&c, c.leader, full) - sent < 2 * VALUE_BYTES);

        free_all(&c);
        expect_all_caught_up(&c);
        assert_int_equal(c.snapshots > 0, needs_snapshots);
        assert_int_equal(server_alarm_count(cluster_server(&c, full)), 0);
        cluster_close(&c);
    }
}

TEST(full_disk, a_majority_rejects_puts_before_the_log_and_takes_deletes)
{
    for (unsigned variant = 0; variant < 4; variant++) {
        struct cluster c;
        struct tally calls = {0};
        open_cluster(&c, variant, variant == 3 ? 2 : 3, false);
        unsigned at = c.leader;
        fill(&c, c.followers[0]);
        if (variant == 1) { /* The first has used up its reserve long before the second. */
            assert_int_equal(put(&c, at, MANY, 10).failed, 0);
        }
        fill(&c, c.followers[c.count - 2]);
        if (variant == 2) {
            fill(&c, at);
        }
        assert_int_equal(put(&c, at, MANY, 30).last_failure, STATUS_NO_SPACE);
        assert_true(server_alarm_count(cluster_server(&c, at)) > 0);
        raft_index last = cluster_raft(&c, at).last_index;
        unsigned transfers = c.transfers;
        assert_int_equal(put(&c, at, MANY, 10).failed, MANY);
        assert_int_equal(cluster_raft(&c, at).last_index, last);
        assert_int_equal(c.transfers, transfers);
        Etcdserverpb__DeleteRangeRequest removal = ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
        removal.key = (ProtobufCBinaryData){1, (uint8_t[]){'k'}};
        cluster_submit(&c, at, REQUEST_DELETE_RANGE, &removal.base, &calls);
        cluster_compact(&c, at, &calls);
        cluster_get(&c, at, "k", &calls);
        cluster_wait_ok(&c, &calls);
        free_all(&c);
        expect_all_caught_up(&c);
        cluster_close(&c);
    }
}

TEST(full_disk, members_without_reserves_restart_and_serve_reads)
{
    struct cluster c;
    struct tally calls = {0};
    open_cluster(&c, 1, 3, false);
    for (unsigned i = 0; i < c.count; i++) {
        fill(&c, i);
    }
    static uint8_t key[1000];
    Etcdserverpb__DeleteRangeRequest removal = ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    removal.key = (ProtobufCBinaryData){sizeof(key), key};
    while (calls.failed == 0) {
        cluster_submit(&c, 0, REQUEST_DELETE_RANGE, &removal.base, &calls);
        cluster_wait(&c, &calls);
    }
    assert_int_equal(outcome(&c, &calls), STATUS_NO_SPACE);
    restart_all(&c);
    for (unsigned i = 0; i < c.count; i++) {
        cluster_get(&c, i, "k", &calls);
    }
    cluster_wait_ok(&c, &calls);
    cluster_close(&c);
}

TEST(full_disk, a_burst_beyond_all_reserves_stops_no_member_and_no_read)
{
    struct cluster c;
    struct tally calls = {0};
    open_cluster(&c, 1, 3, false);
    for (unsigned i = 0; i < c.count; i++) {
        fill(&c, i);
    }
    assert_true(put(&c, c.followers[0], MANY, 1).failed > 0);
    assert_true(server_alarm_count(cluster_server(&c, 0)) > 0);
    restart_all(&c);
    for (unsigned i = 0; i < c.count; i++) {
        cluster_get(&c, i, "k", &calls);
    }
    cluster_wait_ok(&c, &calls);
    free_all(&c);
    expect_all_caught_up(&c);
    cluster_close(&c);
}

TEST(full_disk, a_member_that_is_down_does_not_count_as_full)
{
    struct cluster c;
    open_cluster(&c, 1, 3, false);
    sim_kill(c.members[c.followers[0]].host, SIM_DEATH_KILL);
    fill(&c, c.followers[1]);
    assert_int_equal(put(&c, c.leader, 70, 100).failed, 0);
    assert_true(server_space_is_low(cluster_server(&c, c.followers[1])));
    cluster_close(&c);
}

TEST(full_disk, a_full_member_does_not_count_for_a_membership_change)
{
    struct cluster c;
    struct tally calls = {0};
    open_cluster(&c, 1, 3, false);
    fill(&c, c.followers[0]);
    assert_int_equal(put(&c, c.leader, MANY, 10).failed, 0);
    cluster_remove(&c, c.followers[1], cluster_raft(&c, c.leader).id, &calls);
    assert_int_equal(outcome(&c, &calls), STATUS_UNHEALTHY);
    cluster_remove(&c, c.followers[1], cluster_raft(&c, c.followers[0]).id, &calls);
    assert_int_equal(outcome(&c, &calls), STATUS_OK);
    assert_int_equal(put(&c, c.leader, 10, 50).failed, 0);
    cluster_close(&c);
}

TEST(full_disk, a_snapshot_that_does_not_fit_is_a_full_disk)
{
    struct cluster c;
    open_cluster(&c, 1, 3, true);
    unsigned small = c.followers[0];
    sim_kill(c.members[small].host, SIM_DEATH_KILL);
    assert_int_equal(put(&c, c.leader, MANY, 10).failed, 0);
    struct disk *disk = sim_host_disk(c.members[small].host);
    sim_disk_set_capacity(disk, sim_disk_used(disk) + SEGMENT_BYTES);
    cluster_boot(&c, small);
    cluster_run(&c, 4 * NS_PER_SEC);
    assert_true(space_lacks_for_snapshot(cluster_server(&c, small)));
    assert_true(server_is_left_behind(cluster_server(&c, small)));
    free_all(&c);
    expect_all_caught_up(&c);
    assert_false(space_lacks_for_snapshot(cluster_server(&c, small)));
    cluster_close(&c);
}

TEST(full_disk, members_free_their_own_wal)
{
    struct cluster c;
    struct tally calls = {0};
    open_cluster(&c, 1, 3, false);
    for (unsigned round = 0; round < 80; round++) {
        assert_int_equal(put(&c, c.leader, 10, 50).failed, 0);
        cluster_compact(&c, c.leader, &calls);
        for (unsigned i = 0; round == 20 && i < c.count; i++) {
            struct disk *disk = sim_host_disk(c.members[i].host);
            sim_disk_set_capacity(disk, sim_disk_used(disk) + SEGMENT_BYTES / 8);
        }
    }
    cluster_wait_ok(&c, &calls);
    cluster_close(&c);
}
