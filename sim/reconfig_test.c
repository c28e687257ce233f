/* An acknowledged membership change survives a crash of all members at the moment of the response, and
 * changes that pass --strict-reconfig-check keep the quorum in any order. */
#include "cluster_fixture.h"

#include "rpc.pb-c.h"
#include "unit.h"

#include <inttypes.h>
#include <stdio.h>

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

/* Runs until the leader has applied its own removal, because the follower has not become leader. */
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

/* ---- concurrent changes ---------------------------------------------------------------------- */

#define CONCURRENT_MAX 6

/* The test's view of a member. A voter that the test adds never starts. */
struct model_member {
    member_id id;
    bool is_up;
};

struct concurrent_change {
    struct tally tally;
    enum request_kind kind;
    member_id id; /* of the member to remove or promote */
    char url[32]; /* of the member to add */
};

static void submit_concurrent(struct cluster *c, unsigned at, struct concurrent_change *change)
{
    char *urls[] = {change->url};
    Etcdserverpb__MemberAddRequest add = ETCDSERVERPB__MEMBER_ADD_REQUEST__INIT;
    Etcdserverpb__MemberPromoteRequest promote = ETCDSERVERPB__MEMBER_PROMOTE_REQUEST__INIT;
    add.peerurls = urls;
    add.n_peerurls = 1;
    promote.id = change->id;
    if (change->kind == REQUEST_MEMBER_REMOVE) {
        cluster_remove(c, at, change->id, &change->tally);
    } else {
        cluster_submit(c, at, change->kind,
                       change->kind == REQUEST_MEMBER_ADD ? &add.base : &promote.base,
                       &change->tally);
    }
}

static bool has_effect(const struct member_set *members, const struct concurrent_change *change)
{
    for (size_t i = 0; i < member_set_count(members); i++) {
        if (strcmp(member_set_at(members, i)->peer_urls.urls[0], change->url) == 0) {
            return true;
        }
    }
    return change->kind == REQUEST_MEMBER_REMOVE && member_set_is_removed(members, change->id);
}

static unsigned pick_running(const struct cluster *c, const struct model_member *model,
                             struct sim_rng *rng)
{
    unsigned at = 0;
    do {
        at = (unsigned)sim_rng_below(rng, c->count);
    } while (!model[at].is_up);
    return at;
}

/* Returns the number of changes that have succeeded. Two running voters always stay, because the check lets
 * a single voter add one that has not started. */
static unsigned run_concurrent_changes(uint64_t seed)
{
    struct cluster c;
    struct sim_rng rng;
    struct model_member model[CLUSTER_MEMBERS_MAX];
    struct concurrent_change changes[CONCURRENT_MAX] = {0};
    struct tally write = {0};
    unsigned succeeded = 0;
    sim_rng_init(&rng, seed);
    cluster_open(&c, seed, 3 + (unsigned)sim_rng_below(&rng, 3), NULL);
    cluster_run(&c, NS_PER_SEC);
    for (unsigned at = 0; at < c.count; at++) {
        model[at] = (struct model_member){machine_at(&c, at)->member_id, true};
    }
    for (uint64_t down = sim_rng_below(&rng, (c.count + 1) / 2); down > 0; down--) {
        model[c.followers[c.count - 1 - down]].is_up = false;
    }
    for (unsigned at = 0; at < c.count; at++) {
        if (!model[at].is_up) {
            sim_kill(c.members[at].host, SIM_DEATH_KILL);
        } else if (sim_rng_chance(&rng, 30)) { /* so that its membership lags */
            sim_host_delay(c.members[at].host, sim_rng_below(&rng, 50 * NS_PER_MS));
        }
    }
    cluster_run(&c, 6 * NS_PER_SEC); /* The check requires connections of 5 s. */
    bool is_one_endpoint = sim_rng_chance(&rng, 30);
    unsigned at = pick_running(&c, model, &rng);
    bool may_remove_leader = model[c.followers[1]].is_up && sim_rng_chance(&rng, 50);
    unsigned kept[2] = {c.followers[0], may_remove_leader ? c.followers[1] : c.leader};
    unsigned percent_added = 50 * (unsigned)sim_rng_below(&rng, 3);
    for (unsigned i = 0; i < CONCURRENT_MAX; i++) {
        unsigned target = (unsigned)sim_rng_below(&rng, c.count);
        bool adds = sim_rng_chance(&rng, percent_added) || target == kept[0] || target == kept[1];
        changes[i].kind = adds ? REQUEST_MEMBER_ADD : REQUEST_MEMBER_REMOVE;
        changes[i].id = model[target].id;
        snprintf(changes[i].url, sizeof(changes[i].url), "http://10.0.1.%u:2380", i + 1);
        at = is_one_endpoint ? at : pick_running(&c, model, &rng);
        submit_concurrent(&c, at, &changes[i]);
        cluster_run(&c, sim_rng_chance(&rng, 70) ? 0 : sim_rng_below(&rng, 20 * NS_PER_MS));
    }
    cluster_run(&c, 15 * NS_PER_SEC);
    cluster_put(&c, kept[0], "k", 8, 0, &write);
    cluster_wait(&c, &write);
    if (write.failed > 0) {
        fail_msg("SEED=%" PRIu64 ": changes that passed the check have cost the quorum", seed);
    }
    for (unsigned i = 0; i < CONCURRENT_MAX; i++) {
        const struct tally *tally = &changes[i].tally;
        bool is_done = has_effect(machine_at(&c, kept[0])->members, &changes[i]);
        bool is_rejected = tally->last_failure == STATUS_UNHEALTHY ||
                           tally->last_failure == STATUS_MEMBER_NOT_ENOUGH_STARTED;
        assert_int_equal(tally->pending, 0);
        assert_true(is_done || tally->succeeded == 0);
        assert_false(is_done && is_rejected && changes[i].kind == REQUEST_MEMBER_ADD);
        succeeded += tally->succeeded;
    }
    cluster_close(&c);
    return succeeded;
}

TEST(reconfig, concurrent_changes_that_pass_the_check_keep_the_quorum)
{
    uint64_t count = test_number("SEEDS", test_is_long() ? 300 : 20);
    unsigned succeeded = 0;
    for (uint64_t i = 0; i < count; i++) {
        succeeded += run_concurrent_changes(test_number("SEED", 1) + i);
    }
    assert_true(succeeded >= count / 2);
}

/* A cluster of three can add two voters that have not started. The third addition gets a definite error at every member. */
TEST(reconfig, the_third_of_three_concurrent_additions_is_rejected)
{
    for (unsigned spread = 0; spread < 4; spread++) {
        struct cluster c;
        struct concurrent_change changes[3] = {0};
        unsigned succeeded = 0;
        cluster_open(&c, test_number("SEED", 1), 3, NULL);
        cluster_run(&c, 6 * NS_PER_SEC);
        for (unsigned i = 0; i < 3; i++) {
            changes[i].kind = REQUEST_MEMBER_ADD;
            snprintf(changes[i].url, sizeof(changes[i].url), "http://10.0.1.%u:2380", i + 1);
            submit_concurrent(&c, spread < 3 ? spread : i, &changes[i]);
        }
        for (unsigned i = 0; i < 3; i++) {
            const struct tally *tally = &changes[i].tally;
            cluster_wait(&c, tally);
            succeeded += tally->succeeded;
            assert_true(tally->succeeded == 1 || tally->last_failure == STATUS_UNHEALTHY ||
                        tally->last_failure == STATUS_MEMBER_NOT_ENOUGH_STARTED);
        }
        assert_int_equal(succeeded, 2);
        assert_writable(&c, 5);
        cluster_close(&c);
    }
}

static unsigned add_running_learner(struct cluster *c)
{
    char url[] = "http://10.0.0.2:2380";
    char *urls[] = {url};
    struct tally tally = {0};
    Etcdserverpb__MemberAddRequest add = ETCDSERVERPB__MEMBER_ADD_REQUEST__INIT;
    add.peerurls = urls;
    add.n_peerurls = 1;
    add.islearner = true;
    cluster_submit(c, 0, REQUEST_MEMBER_ADD, &add.base, &tally);
    cluster_wait_ok(c, &tally);
    sim_member_init(&c->members[c->count++], c->sim, 2, 0);
    sim_member_join(&c->members[1], "m1=http://10.0.0.1:2380,m2=http://10.0.0.2:2380");
    cluster_boot(c, 1);
    cluster_run(c, 2 * NS_PER_SEC);
    return 1;
}

/* A learner that hangs keeps its connections for longer than one that is killed. */
static void promote_lost_learner(bool hangs)
{
    struct cluster c;
    struct concurrent_change promotion = {.kind = REQUEST_MEMBER_PROMOTE};
    struct tally writes = {0};
    cluster_open(&c, test_number("SEED", 1), 1, NULL);
    unsigned learner = add_running_learner(&c);
    for (unsigned i = 0; i < 50; i++) {
        cluster_put(&c, 0, "k", 8, 0, &writes);
    }
    cluster_run(&c, NS_PER_SEC);
    promotion.id = machine_at(&c, learner)->member_id;
    if (hangs) {
        cluster_link(&c, learner, 0)->is_cut = true;
    } else {
        sim_kill(c.members[learner].host, SIM_DEATH_KILL);
    }
    cluster_run(&c, 2 * NS_PER_SEC);
    submit_concurrent(&c, 0, &promotion);
    cluster_wait(&c, &promotion.tally);
    assert_int_equal(promotion.tally.last_failure, STATUS_LEARNER_NOT_READY);
    assert_writable(&c, 2);
    cluster_close(&c);
}

TEST(reconfig, a_learner_that_is_down_is_not_promoted_if_the_quorum_would_need_it)
{
    promote_lost_learner(false);
    promote_lost_learner(true);
}
