/* A slow, dead, full or corrupt read replica costs the voters nothing. placement.c covers its clients. */
#include "cluster_fixture.h"

#include "server/background/snapshots/snapshots.h"

#include "server/background/space/space.h"

#include "unit.h"

FILE_TIER(TIER_FULL);

static const char *const short_log[] = {"--snapshot-count=50", "--snapshot-catchup-entries=10",
                                        "--snapshot-catchup-bytes=0", NULL};

static int64_t revision_of(struct cluster *cluster, unsigned at)
{
    return mvcc_revision(cluster_server(cluster, at)->machine->mvcc);
}

/* Puts and reads `count` values at the leader, and returns the longest response time. */
static uint64_t work(struct cluster *cluster, unsigned count, size_t value_len)
{
    struct tally calls = {0};
    for (unsigned i = 0; i < count; i++) {
        cluster_put(cluster, cluster->leader, "k", value_len, 0, &calls);
        cluster_get(cluster, cluster->leader, "k", &calls);
        cluster_run(cluster, 10 * NS_PER_MS);
    }
    cluster_wait_ok(cluster, &calls);
    return calls.slowest_ns;
}

static void expect_caught_up(struct cluster *cluster, unsigned at)
{
    for (unsigned s = 0; revision_of(cluster, at) != revision_of(cluster, cluster->leader) ||
                         server_is_fenced(cluster_server(cluster, at));
         s++) {
        assert_true(s < 120);
        cluster_run(cluster, NS_PER_SEC);
    }
}

TEST(replica, slow_and_dead_replicas_do_not_delay_a_single_voter)
{
    struct cluster c;
    cluster_open(&c, 1, 1, short_log);
    unsigned slow = cluster_add_replica(&c, short_log);
    unsigned dead = cluster_add_replica(&c, short_log);
    uint64_t healthy_ns = work(&c, 200, 10000);
    cluster_shape(&c, slow, 300 * NS_PER_MS, 20000);
    sim_host_delay(c.members[slow].host, 2 * NS_PER_SEC);
    sim_kill(c.members[dead].host, SIM_DEATH_POWER);
    assert_true(work(&c, 600, 10000) <= healthy_ns + NS_PER_MS);
    struct raft_status raft = cluster_raft(&c, c.leader);
    assert_true(raft.last_index - raft.first_index < 700);
    cluster_shape(&c, slow, NS_PER_MS, 0);
    sim_host_delay(c.members[slow].host, NS_PER_MS);
    cluster_boot(&c, dead);
    expect_caught_up(&c, slow);
    expect_caught_up(&c, dead);
    cluster_close(&c);
}

TEST(replica, a_dead_replica_does_not_use_up_the_log_that_is_kept_for_a_voter)
{
    static const char *const flags[] = {"--snapshot-count=50", "--snapshot-catchup-entries=10",
                                        "--snapshot-catchup-bytes=300000", NULL};
    for (unsigned head_start = 100; head_start <= 300; head_start += 100) {
        struct cluster c;
        cluster_open(&c, 1, 3, flags);
        unsigned voter = c.followers[0];
        sim_kill(c.members[cluster_add_replica(&c, flags)].host, SIM_DEATH_KILL);
        work(&c, head_start, 1000);
        sim_kill(c.members[voter].host, SIM_DEATH_KILL);
        work(&c, 150, 1000);
        c.snapshots = 0;
        cluster_boot(&c, voter);
        expect_caught_up(&c, voter);
        assert_int_equal(c.snapshots, 0);
        cluster_close(&c);
    }
}

TEST(replica, snapshots_go_to_a_voter_first_and_then_to_one_replica_at_a_time)
{
    struct cluster c;
    cluster_open(&c, 1, 3, short_log);
    unsigned late[] = {c.followers[0], cluster_add_replica(&c, short_log), 0};
    late[2] = cluster_add_replica(&c, short_log);
    member_id ids[ARRAY_LEN(late)];
    work(&c, 100, 10); /* the leader stops keeping its log for members that have just joined */
    for (size_t i = 0; i < ARRAY_LEN(late); i++) {
        ids[i] = cluster_server(&c, late[i])->machine->member_id;
        sim_kill(c.members[late[i]].host, SIM_DEATH_KILL);
        cluster_shape(&c, late[i], NS_PER_MS, 1000000);
    }
    work(&c, 200, 10000);
    for (size_t i = 0; i < ARRAY_LEN(late); i++) {
        cluster_boot(&c, late[i]);
        cluster_run(&c, 500 * NS_PER_MS);
    }
    unsigned served = 0;
    for (unsigned ms = 0; ms < 15000; ms += 50) {
        unsigned concurrent = 0;
        for (size_t i = 0; i < ARRAY_LEN(late); i++) {
            bool is_served = server__is_delivering(cluster_server(&c, c.leader), ids[i]);
            concurrent += is_served;
            served |= (unsigned)is_served << i;
        }
        assert_in_range(concurrent, 0, 1);
        cluster_run(&c, 50 * NS_PER_MS);
    }
    assert_int_equal(served, 7);
    for (size_t i = 0; i < ARRAY_LEN(late); i++) {
        expect_caught_up(&c, late[i]);
    }
    cluster_close(&c);
}

TEST(replica, a_full_disk_raises_no_alarm)
{
    struct cluster c;
    struct tally puts = {0};
    cluster_open(&c, 1, 3, NULL);
    unsigned replica = cluster_add_replica(&c, NULL);
    struct disk *disk = sim_host_disk(c.members[replica].host);
    sim_disk_set_capacity(disk, sim_disk_used(disk));
    work(&c, 300, 20000);
    assert_true(server_space_is_low(cluster_server(&c, replica)));
    assert_int_equal(server_leader(cluster_server(&c, replica)), 0);
    assert_int_equal(server_alarm_count(cluster_server(&c, c.leader)), 0);
    cluster_put(&c, replica, "k", 10, 0, &puts);
    cluster_wait(&c, &puts);
    assert_int_equal(puts.last_failure, STATUS_NO_SPACE);
    sim_disk_set_capacity(disk, 0);
    expect_caught_up(&c, replica);
    cluster_run(&c, 3 * NS_PER_SEC);
    puts = (struct tally){0};
    cluster_put(&c, replica, "k", 10, 0, &puts);
    cluster_wait_ok(&c, &puts);
    cluster_close(&c);
}

TEST(replica, a_lagging_replica_finds_its_inconsistency_under_load_and_resynchronizes)
{
    for (unsigned voters = 1; voters <= 3; voters += 2) {
        struct cluster c;
        cluster_open(&c, 1, voters, NULL);
        unsigned replica =
            cluster_add_replica(&c, (const char *const[]){"--on-inconsistency=resync", NULL});
        work(&c, 50, 10);
        sim_host_delay(c.members[replica].host, 300 * NS_PER_MS);
        sim_enter(c.members[replica].host);
        struct mvcc *store = cluster_server(&c, replica)->machine->mvcc;
        mvcc_begin(store);
        mvcc_put(store, SLICE("stray"), SLICE("write"), 0);
        c.unchecked = "a stray write";
        mvcc_end(store);
        sim_leave(c.members[replica].host);
        work(&c, 300, 10);
        assert_int_equal(c.fences, 1);
        sim_host_delay(c.members[replica].host, NS_PER_MS);
        expect_caught_up(&c, replica);
        work(&c, 100, 10);
        assert_int_equal(c.fences, 1);
        cluster_close(&c);
    }
}

TEST(replica, a_partitioned_replica_fails_requests_that_require_a_leader)
{
    struct cluster c;
    struct tally gets = {0};
    cluster_open(&c, 1, 3, NULL);
    unsigned replica = cluster_add_replica(&c, NULL);
    for (unsigned at = 0; at < replica; at++) {
        cluster_link(&c, at, replica)->is_cut = cluster_link(&c, replica, at)->is_cut = true;
    }
    cluster_get(&c, replica, "k", &gets);
    cluster_wait(&c, &gets);
    assert_int_equal(gets.last_failure, STATUS_NO_LEADER);
    assert_true(gets.slowest_ns < 3500 * NS_PER_MS);
    cluster_shape(&c, replica, NS_PER_MS, 0);
    cluster_run(&c, 5 * NS_PER_SEC);
    gets = (struct tally){0};
    cluster_get(&c, replica, "k", &gets);
    cluster_wait_ok(&c, &gets);
    cluster_close(&c);
}

TEST(replica, the_leader_hands_over_before_a_client_of_a_replica_removes_it)
{
    struct cluster c;
    struct tally removal = {0};
    cluster_open(&c, 1, 3, NULL);
    unsigned replica = cluster_add_replica(&c, NULL);
    unsigned old = c.leader;
    cluster_run(&c, 6 * NS_PER_SEC); /* --strict-reconfig-check wants connections of 5 s */
    cluster_remove(&c, replica, cluster_server(&c, old)->machine->member_id, &removal);
    cluster_wait_ok(&c, &removal);
    assert_false(cluster_server(&c, old)->is_leader);
    assert_true(removal.slowest_ns < 500 * NS_PER_MS);
    sim_kill(c.members[old].host, SIM_DEATH_KILL);
    cluster_close(&c);
}

TEST(replica, a_caught_up_replica_is_not_promoted)
{
    struct cluster c;
    struct tally promotion = {0};
    Etcdserverpb__MemberPromoteRequest request = ETCDSERVERPB__MEMBER_PROMOTE_REQUEST__INIT;
    cluster_open(&c, 1, 1, NULL);
    request.id = server_member_id(cluster_server(&c, cluster_add_replica(&c, NULL)));
    cluster_run(&c, 6 * NS_PER_SEC); /* --strict-reconfig-check wants connections of 5 s */
    cluster_submit(&c, c.leader, REQUEST_MEMBER_PROMOTE, &request.base, &promotion);
    cluster_wait(&c, &promotion);
    assert_true(promotion.last_failure == STATUS_REPLICA_NOT_PROMOTABLE);
    cluster_close(&c);
}
