/* Members that join a running cluster by themselves, and a cluster that replaces one of them, on simulated
 * hosts and sockets. */
#include "cluster_fixture.h"

#include "unit.h"

#include <stdlib.h>

FILE_TIER(TIER_FULL);

#define MEMBERS 4
#define VOTERS 3 /* --cluster-size */
#define PATIENCE_NS (120 * NS_PER_SEC)

/* The first member bootstraps the cluster. */
static void cluster_init(struct cluster *cluster, uint64_t seed)
{
    cluster_create(cluster, seed, MEMBERS);
    sim_member_flag(&cluster->members[0], "--initial-cluster=m1=http://10.0.0.1:2380");
    for (unsigned i = 0; i < MEMBERS; i++) {
        struct sim_member *member = &cluster->members[i];
        if (i > 0) {
            sim_member_join_itself(member, "http://10.0.0.1:2379");
        }
        sim_member_flag(member, "--dead-member-timeout=1m");
        sim_member_flag(member, "--cluster-size=%u", VOTERS);
    }
}

/* The members that the first one knows as voters with a name, as bits. */
static unsigned voters_of(struct cluster *cluster)
{
    const struct server *server = embed_server(cluster->members[0].embed);
    const struct member_set *members = server->machine->members;
    unsigned voters = 0;
    for (size_t i = 0; i < member_set_count(members); i++) {
        const struct member *member = member_set_at(members, i);
        if (!member->is_learner && member->name[0] == 'm') {
            voters |= 1u << (member->name[1] - '1');
        }
    }
    return voters;
}

static void wait_for_voters(struct cluster *cluster, unsigned voters)
{
    mono_ns until = sim_now(cluster->sim) + PATIENCE_NS;
    while (voters_of(cluster) != voters) {
        sim_run_for(cluster->sim, 10 * NS_PER_MS);
        for (unsigned i = 0; i < MEMBERS; i++) {
            const char *fatal = sim_host_fatal(cluster->members[i].host);
            if (fatal[0] != '\0') {
                fail_msg("m%u: %s", i + 1, fatal);
            }
        }
        if (sim_now(cluster->sim) > until) {
            fail_msg("voters are %x, not %x", voters_of(cluster), voters);
        }
    }
}

static member_id id_of(const struct sim_member *member)
{
    return embed_server(member->embed)->machine->member_id;
}

TEST(join, one_becomes_three_and_an_emptied_host_joins_again)
{
    struct cluster cluster;
    cluster_init(&cluster, 1);
    cluster_boot(&cluster, 1); /* it waits for the cluster */
    sim_run_for(cluster.sim, 5 * NS_PER_SEC);
    cluster_boot(&cluster, 0);
    cluster_boot(&cluster, 2);
    wait_for_voters(&cluster, 7);
    struct sim_member *third = &cluster.members[2];
    member_id id = id_of(third);
    sim_kill(third->host, SIM_DEATH_POWER);
    cluster_boot(&cluster, 2);
    wait_for_voters(&cluster, 7);
    assert_int_equal(id_of(third), id); /* an ordinary start */
    sim_kill(third->host, SIM_DEATH_KILL);
    sim_host_wipe(third->host);
    cluster_boot(&cluster, 2);
    wait_for_voters(&cluster, 3);
    wait_for_voters(&cluster, 7);
    assert_true(id_of(third) != id);
    cluster_close(&cluster);
}

TEST(join, a_member_that_stays_away_is_replaced)
{
    struct cluster cluster;
    cluster_init(&cluster, 2);
    for (unsigned i = 0; i < 3; i++) {
        cluster_boot(&cluster, i);
    }
    wait_for_voters(&cluster, 7);
    sim_kill(cluster.members[2].host, SIM_DEATH_KILL);
    sim_run_for(cluster.sim, 70 * NS_PER_SEC);
    assert_int_equal(voters_of(&cluster), 7); /* no learner can take its place */
    cluster_boot(&cluster, 3);
    wait_for_voters(&cluster, 0xf);
    wait_for_voters(&cluster, 0xb);
    sim_run_for(cluster.sim, 70 * NS_PER_SEC);
    assert_int_equal(voters_of(&cluster), 0xb);
    cluster_close(&cluster);
}

/* ---- faults ---------------------------------------------------------------------------------- */

#define DEAD_NS (10 * NS_PER_SEC)
#define STORM_NS (600 * NS_PER_SEC)
#define STORMS 4

/* A cluster whose hosts are killed and cut off from each other, one or several at a time. */
struct storm {
    struct cluster cluster;
    mono_ns back_at[MEMBERS]; /* the end of the fault; 0: there is none */
    bool is_cut_off[MEMBERS];
    mono_ns well_since[MEMBERS]; /* no fault since */
    mono_ns stuck_at;            /* when there was no majority for the last time */
    raft_term term;              /* of the leader that was looked at last */
    unsigned voters;             /* as that one had them */
    bool is_grown;               /* there were VOTERS at a time */
    unsigned removals;
};

static void set_up(struct storm *storm, unsigned at)
{
    struct sim_member *member = &storm->cluster.members[at];
    sim_member_join_itself(member, "http://10.0.0.1:2379,http://10.0.0.2:2379,"
                                   "http://10.0.0.3:2379,http://10.0.0.4:2379");
    sim_member_flag(member, "--auto-promote");
    sim_member_flag(member, "--dead-member-timeout=10s");
    sim_member_flag(member, "--cluster-size=%u", VOTERS);
}

static void cut(struct storm *storm, unsigned at, bool is_cut)
{
    storm->is_cut_off[at] = is_cut;
    for (unsigned i = 0; i < MEMBERS; i++) {
        if (i != at) {
            bool is_link_cut = is_cut || storm->is_cut_off[i];
            cluster_link(&storm->cluster, at, i)->is_cut = is_link_cut;
            cluster_link(&storm->cluster, i, at)->is_cut = is_link_cut;
        }
    }
}

static void begin_fault(struct storm *storm)
{
    struct sim *sim = storm->cluster.sim;
    struct sim_rng *rng = sim_rng(sim);
    unsigned at = (unsigned)sim_rng_below(rng, MEMBERS);
    struct sim_host *host = storm->cluster.members[at].host;
    unsigned up = 0;
    for (unsigned i = 0; i < MEMBERS; i++) {
        up += sim_is_up(storm->cluster.members[i].host);
    }
    if (storm->back_at[at] != 0 || !sim_is_up(host) ||
        up == 1) { /* without a host no time passes */
        return;
    }
    /* Some are away for less than it takes to be dead, some for longer. */
    storm->back_at[at] = sim_now(sim) + (1 + sim_rng_below(rng, 40)) * NS_PER_SEC;
    if (sim_rng_chance(rng, 50)) {
        cut(storm, at, true);
    } else {
        sim_kill(host, sim_rng_chance(rng, 50) ? SIM_DEATH_POWER : SIM_DEATH_KILL);
    }
}

static void end_fault(struct storm *storm, unsigned at)
{
    struct sim_member *member = &storm->cluster.members[at];
    cut(storm, at, false);
    if (!sim_is_up(member->host)) {
        cluster_boot(&storm->cluster, at);
    }
    storm->back_at[at] = 0;
    storm->well_since[at] = sim_now(storm->cluster.sim);
}

/* A member that was removed joins again as an operator would have it: without its data. */
static void tend(struct storm *storm, unsigned at)
{
    struct sim_member *member = &storm->cluster.members[at];
    if (sim_is_up(member->host) && member->is_removed && member->is_stopped) {
        assert_int_equal(sim_member_exit(member), 0);
        sim_host_wipe(member->host);
        set_up(storm, at);
        cluster_boot(&storm->cluster, at);
    } else if (!sim_is_up(member->host) && storm->back_at[at] == 0) {
        fail_msg("m%u: %s", at + 1, sim_host_fatal(member->host));
    }
}

static void check_voters(struct storm *storm, struct server *server)
{
    const struct member_set *members = server->machine->members;
    raft_term term = raft_current_term(node_raft(server->node));
    unsigned voters = 0;
    if (!server->is_leader || server->machine->applied_term != term || term < storm->term) {
        return;
    }
    for (size_t i = 0; i < member_set_count(members); i++) {
        const struct member *member = member_set_at(members, i);
        voters |= member->is_learner ? 0 : 1u << (member->name[1] - '1');
    }
    unsigned gone = storm->voters & ~voters;
    for (unsigned i = 0; i < MEMBERS; i++) {
        if ((gone & 1u << i) == 0) {
            continue;
        }
        /* What was proposed while it was away may wait for a majority until it is back. */
        mono_ns since =
            storm->well_since[i] > storm->stuck_at ? storm->well_since[i] : storm->stuck_at;
        assert_int_equal(gone, 1u << i);
        assert_true(storm->back_at[i] != 0 || sim_now(storm->cluster.sim) - since < DEAD_NS);
        storm->removals++;
    }
    storm->is_grown |= __builtin_popcount(voters) >= VOTERS;
    assert_true(!storm->is_grown || __builtin_popcount(voters) >= VOTERS);
    storm->term = term;
    storm->voters = voters;
}

static void note_majority(struct storm *storm)
{
    unsigned well = 0;
    for (unsigned i = 0; i < MEMBERS; i++) {
        well |= storm->back_at[i] == 0 ? 1u << i : 0;
    }
    if (2 * __builtin_popcount(storm->voters & well) <= __builtin_popcount(storm->voters)) {
        storm->stuck_at = sim_now(storm->cluster.sim);
    }
}

static void go_on(struct storm *storm, uint64_t ns)
{
    struct cluster *cluster = &storm->cluster;
    for (mono_ns until = sim_now(cluster->sim) + ns; sim_now(cluster->sim) < until;) {
        sim_run_for(cluster->sim, 10 * NS_PER_MS);
        note_majority(storm);
        for (unsigned i = 0; i < MEMBERS; i++) {
            struct sim_member *member = &cluster->members[i];
            if (storm->back_at[i] != 0 && sim_now(cluster->sim) >= storm->back_at[i]) {
                end_fault(storm, i);
            }
            tend(storm, i);
            struct embed *embed = sim_is_up(member->host) ? member->embed : NULL;
            if (embed != NULL && embed_server(embed) != NULL && !member->is_removed) {
                check_voters(storm, embed_server(embed));
            }
        }
    }
}

static unsigned weather(uint64_t seed)
{
    struct storm storm = {.is_grown = false};
    cluster_init(&storm.cluster, seed);
    struct sim *sim = storm.cluster.sim;
    for (unsigned i = 0; i < MEMBERS; i++) {
        if (i > 0) {
            set_up(&storm, i);
        } else {
            sim_member_flag(&storm.cluster.members[0], "--auto-promote");
            sim_member_flag(&storm.cluster.members[0], "--dead-member-timeout=10s");
        }
        cluster_boot(&storm.cluster, i);
    }
    go_on(&storm, 60 * NS_PER_SEC);
    assert_int_equal(storm.voters, (1u << MEMBERS) - 1);
    for (mono_ns until = sim_now(sim) + STORM_NS; sim_now(sim) < until;) {
        sim_begin_event(sim);
        uint64_t pause_ns = sim_rng_below(sim_rng(sim), 15) * NS_PER_SEC;
        begin_fault(&storm);
        go_on(&storm, pause_ns);
    }
    go_on(&storm, 2 * PATIENCE_NS);
    assert_int_equal(storm.voters, (1u << MEMBERS) - 1); /* all are back */
    cluster_close(&storm.cluster);
    return storm.removals;
}

LONG_TEST(join, a_cluster_that_replaces_its_members_keeps_its_size_under_faults)
{
    unsigned removals = 0;
    const char *seed = getenv("SEED");
    uint64_t first = seed != NULL ? strtoull(seed, NULL, 10) : 1;
    for (uint64_t i = first; i < first + STORMS; i++) {
        removals += weather(i);
    }
    assert_true(removals > 0);
}
