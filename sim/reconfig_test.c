/* An acknowledged membership change survives a crash of all members at the moment of the response. */
#include "cluster_fixture.h"

#include "rpc.pb-c.h"
#include "unit.h"

/* Longer than a heartbeat interval, so that a heartbeat is sent during the sync. */
#define SLOW_SYNC_NS (250 * NS_PER_MS)

enum role { LEADER, FOLLOWER };

static const char *const flags[] = {"--strict-reconfig-check=false", "--backend-batch-interval=1h",
                                    NULL};

static unsigned in_role(const struct cluster *c, enum role role)
{
    return role == LEADER ? c->leader : c->followers[0];
}

static const struct machine *machine_at(struct cluster *c, unsigned at)
{
    return cluster_server(c, at)->machine;
}

static void crash_at_response(struct cluster *c, const struct tally *change, enum sim_death death)
{
    while (change->pending > 0) {
        sim_step(c->sim);
    }
    assert_int_equal(change->succeeded, 1);
    for (unsigned at = 0; at < c->count; at++) {
        sim_kill(c->members[at].host, death);
        sim_host_delay(c->members[at].host, NS_PER_MS);
    }
}

static void assert_writable(struct cluster *c, size_t member_count)
{
    struct tally write = {0};
    cluster_wait_leader(c);
    cluster_put(c, c->leader, "k", 8, 0, &write);
    cluster_wait_ok(c, &write);
    assert_int_equal(member_set_count(machine_at(c, c->leader)->members), member_count);
}

/* ---- removals -------------------------------------------------------------------------------- */

TEST(reconfig, the_survivor_of_two_members_has_a_quorum)
{
    for (unsigned variant = 0; variant < 8; variant++) {
        struct cluster c;
        struct tally change = {0};
        cluster_open(&c, test_number("SEED", 1) + variant, 2, flags);
        unsigned removed = in_role(&c, variant & 1 ? LEADER : FOLLOWER);
        unsigned survivor = 1 - removed;
        sim_host_delay(c.members[survivor].host, SLOW_SYNC_NS);
        cluster_remove(&c, variant & 2 ? removed : survivor, machine_at(&c, removed)->member_id,
                       &change);
        crash_at_response(&c, &change, variant & 4 ? SIM_DEATH_KILL : SIM_DEATH_POWER);
        cluster_boot(&c, survivor);
        assert_writable(&c, 1);
        cluster_close(&c);
    }
}

/* Runs until the leader has applied its own removal, because the follower has not taken over. */
static void remove_leader_without_transfer(struct cluster *c, struct tally *change)
{
    const struct machine *leader = machine_at(c, c->leader);
    sim_host_delay(c->members[c->followers[0]].host, SLOW_SYNC_NS);
    cluster_remove(c, c->leader, leader->member_id, change);
    while (!member_set_is_removed(leader->members, leader->member_id)) {
        assert_int_equal(change->failed, 0);
        raft_set_barred(node_raft(cluster_server(c, c->followers[0])->node), true);
        sim_step(c->sim);
    }
    assert_true(cluster_server(c, c->leader)->is_leader);
}

TEST(reconfig, a_leader_acknowledges_its_own_removal_once_a_voter_has_it)
{
    struct cluster c;
    struct tally change = {0};
    cluster_open(&c, test_number("SEED", 1), 2, flags);
    cluster_add_replica(&c, flags); /* It applies the removal first, but cannot vote. */
    remove_leader_without_transfer(&c, &change);
    crash_at_response(&c, &change, SIM_DEATH_POWER);
    cluster_boot(&c, c.followers[0]);
    assert_writable(&c, 2);
    cluster_close(&c);
}

TEST(reconfig, a_removed_leader_stays_until_the_crashed_survivor_returns)
{
    struct cluster c;
    struct tally change = {0};
    cluster_open(&c, test_number("SEED", 1), 2, flags);
    struct sim_member *removed = &c.members[c.leader];
    remove_leader_without_transfer(&c, &change);
    sim_kill(c.members[c.followers[0]].host, SIM_DEATH_POWER);
    cluster_run(&c, 10 * NS_PER_SEC);
    assert_false(removed->is_removed);
    cluster_boot(&c, c.followers[0]);
    cluster_run(&c, 10 * NS_PER_SEC);
    assert_true(removed->is_stopped);
    assert_int_equal(sim_member_exit(removed), 0);
    assert_writable(&c, 1);
    cluster_close(&c);
}

TEST(reconfig, followers_learn_of_a_removal_without_waiting_for_a_heartbeat)
{
    static const char *const slow_ticks[] = {"--strict-reconfig-check=false",
                                             "--heartbeat-interval=2000",
                                             "--election-timeout=10000", NULL};
    struct cluster c;
    struct tally change = {0};
    cluster_open(&c, 1, 3, slow_ticks);
    cluster_remove(&c, c.followers[0], machine_at(&c, c.followers[1])->member_id, &change);
    crash_at_response(&c, &change, SIM_DEATH_KILL);
    assert_true(change.slowest_ns < 50 * NS_PER_MS);
    cluster_close(&c);
}

/* ---- every kind of change -------------------------------------------------------------------- */

enum change { ADD_VOTER, ADD_LEARNER, UPDATE, REMOVE, CHANGE_COUNT };

static void submit_change(struct cluster *c, unsigned at, enum change kind, struct tally *tally)
{
    char url[] = "http://10.0.0.9:2380";
    char *urls[] = {url};
    Etcdserverpb__MemberAddRequest add = ETCDSERVERPB__MEMBER_ADD_REQUEST__INIT;
    Etcdserverpb__MemberUpdateRequest update = ETCDSERVERPB__MEMBER_UPDATE_REQUEST__INIT;
    add.peerurls = update.peerurls = urls;
    add.n_peerurls = update.n_peerurls = 1;
    add.islearner = kind == ADD_LEARNER;
    update.id = machine_at(c, c->followers[1])->member_id;
    if (kind == REMOVE) {
        cluster_remove(c, at, update.id, tally);
    } else if (kind == UPDATE) {
        cluster_submit(c, at, REQUEST_MEMBER_UPDATE, &update.base, tally);
    } else {
        cluster_submit(c, at, REQUEST_MEMBER_ADD, &add.base, tally);
    }
}

TEST(reconfig, the_member_that_acknowledged_a_change_recovers_it_without_peers)
{
    for (unsigned variant = 0; variant < 2 * CHANGE_COUNT; variant++) {
        struct cluster c;
        struct tally change = {0};
        cluster_open(&c, test_number("SEED", 1) + variant, 3, flags);
        unsigned at = in_role(&c, variant & 1 ? LEADER : FOLLOWER);
        raft_index index = cluster_raft(&c, c.leader).last_index + 1;
        submit_change(&c, at, (enum change)(variant / 2), &change);
        crash_at_response(&c, &change, SIM_DEATH_POWER);
        cluster_boot(&c, at);
        cluster_run(&c, 100 * NS_PER_MS);
        assert_int_equal(machine_at(&c, at)->applied, index);
        cluster_close(&c);
    }
}
