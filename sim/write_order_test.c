/* A write that its client has given up is never applied after that client's next one: under overload,
 * across leader changes, and across reconnects of the peer streams.
 *
 * SEED and SEEDS choose the runs. SIM_BUG plants a bug. */
#include "cluster_fixture.h"
#include "order_fixture.h"

#include "server/forwarding.h"

#include "unit.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#define MEMBERS 3
#define SEEDS 12
#define STEP_NS (20 * NS_PER_MS)
#define FAULTS 8
/* Every this many seeds, one overloads the leader's uplink instead of injecting faults. */
#define OVERLOAD_EVERY 12
#define BULK_BYTES ((size_t)50 * 1000)

struct run {
    struct cluster cluster;
    struct writers writers;
    struct sim_rng rng;
};

static void run_open(struct run *run, uint64_t seed, uint64_t timeout_ns)
{
    cluster_open(&run->cluster, seed, MEMBERS, NULL);
    writers_init(&run->writers, &run->cluster, timeout_ns);
    sim_rng_init(&run->rng, seed);
}

static void write_for(struct run *run, uint64_t ns)
{
    for (uint64_t passed = 0; passed < ns; passed += STEP_NS) {
        writers_step(&run->writers);
        cluster_run(&run->cluster, STEP_NS);
    }
}

static void transfer_leadership(struct cluster *cluster, unsigned to)
{
    struct server *leader = cluster_server(cluster, cluster->leader);
    sim_enter(cluster->members[cluster->leader].host);
    raft_transfer_leader(node_raft(leader->node), cluster_raft(cluster, to).id);
    server__kick(leader);
    sim_leave(cluster->members[cluster->leader].host);
}

/* Delays a follower's messages to the leader, while something else changes their route. */
static void inject_fault(struct run *run)
{
    struct cluster *cluster = &run->cluster;
    cluster_wait_leader(cluster);
    unsigned which = (unsigned)sim_rng_below(&run->rng, 2);
    unsigned follower = cluster->followers[which];
    struct sim_link *link = cluster_link(cluster, follower, cluster->leader);
    link->is_cut = true;
    write_for(run, sim_rng_below(&run->rng, 500 * NS_PER_MS));
    switch (sim_rng_below(&run->rng, 3)) {
    case 0:
        transfer_leadership(cluster, cluster->followers[1 - which]);
        break;
    case 1:
        sim_host_pause(cluster->members[cluster->leader].host,
                       sim_now(cluster->sim) + sim_rng_below(&run->rng, 3 * NS_PER_SEC));
        break;
    default:
        link->is_cut = false;
        link->jitter_ns = 400 * NS_PER_MS;
        sim_net_break(sim_network(cluster->sim), sim_host_number(cluster->members[follower].host),
                      sim_host_number(cluster->members[cluster->leader].host));
        break;
    }
    write_for(run, sim_rng_below(&run->rng, 3 * NS_PER_SEC));
    link->is_cut = false;
    link->jitter_ns = 0;
    write_for(run, NS_PER_SEC);
}

/* Offers four times what the leader's uplink carries through one follower, and then nothing. */
static void overload_leader(struct run *run)
{
    struct cluster *cluster = &run->cluster;
    struct tally bulk = {0};
    sim_net_uplink(sim_network(cluster->sim),
                   sim_host_number(cluster->members[cluster->leader].host), 25 * BULK_BYTES);
    for (uint64_t passed = 0; passed < 12 * NS_PER_SEC; passed += STEP_NS) {
        cluster_put(cluster, cluster->followers[0], "bulk", BULK_BYTES, 0, &bulk);
        write_for(run, STEP_NS);
    }
    write_for(run, 12 * NS_PER_SEC);
    cluster_wait(cluster, &bulk);
    assert_true(bulk.failed > 0);
}

static bool run_seed(uint64_t seed, struct errbuf *why)
{
    struct run run;
    bool is_overloaded = seed % OVERLOAD_EVERY == 0;
    run_open(&run, seed, is_overloaded ? 4 * NS_PER_SEC : 800 * NS_PER_MS);
    write_for(&run, 200 * NS_PER_MS);
    if (is_overloaded) {
        overload_leader(&run);
    }
    for (unsigned i = 0; i < FAULTS && !is_overloaded; i++) {
        inject_fault(&run);
    }
    write_for(&run, 2 * NS_PER_SEC);
    bool is_in_order = writers_finish(&run.writers, why);
    cluster_close(&run.cluster);
    return is_in_order;
}

TEST(write_order, an_abandoned_write_never_follows_a_later_one)
{
    uint64_t first = test_number("SEED", 1);
    uint64_t count = test_number("SEEDS", SEEDS);
    unsigned failures = 0;
    for (uint64_t seed = first; seed < first + count; seed++) {
        struct errbuf why;
        if (!run_seed(seed, &why)) {
            fprintf(stderr, "seed %" PRIu64 ": %s\n", seed, why.text);
            failures++;
        }
    }
    assert_int_equal(failures, 0);
}

TEST(write_order, a_leadership_transfer_fails_no_write_between_distant_members)
{
    struct run run;
    struct errbuf why;
    run_open(&run, 1, 20 * NS_PER_SEC);
    for (unsigned member = 0; member < MEMBERS; member++) {
        cluster_shape(&run.cluster, member, 50 * NS_PER_MS, 0);
    }
    for (unsigned i = 0; i < 6; i++) {
        unsigned successor = run.cluster.followers[i % 2];
        write_for(&run, (500 + 30 * (uint64_t)i) * NS_PER_MS);
        transfer_leadership(&run.cluster, successor);
        write_for(&run, 2 * NS_PER_SEC);
        cluster_wait_leader(&run.cluster);
        assert_int_equal(run.cluster.leader, successor);
    }
    assert_true(writers_finish(&run.writers, &why));
    for (size_t i = 0; i < run.writers.count; i++) {
        assert_int_equal(run.writers.all[i].tally.failed, 0);
    }
    cluster_close(&run.cluster);
}

/* The leader has admitted a message of the follower's previous process, whose clock was far ahead. */
TEST(write_order, a_follower_whose_clock_went_back_can_still_write)
{
    struct cluster cluster;
    struct tally puts = {0};
    uint8_t context[FORWARD_STAMP_LEN];
    struct raft_entry empty = {0};
    cluster_open(&cluster, 1, MEMBERS, NULL);
    struct raft_status leader = cluster_raft(&cluster, cluster.leader);
    const struct forward_stamp stamp = {.kind = FORWARD_PROPOSED,
                                        .origin = cluster_raft(&cluster, cluster.followers[0]).id,
                                        .term = leader.hard_state.term,
                                        .sequence = INT64_MAX};
    const struct raft_message message = {.type = RAFT_MSG_PROP,
                                         .to = leader.id,
                                         .from = stamp.origin,
                                         .entries = &empty,
                                         .entry_count = 1,
                                         .context = forward_stamp_encode(&stamp, context)};
    sim_enter(cluster.members[cluster.leader].host);
    enum err err = node_step(cluster_server(&cluster, cluster.leader)->node, &message);
    sim_leave(cluster.members[cluster.leader].host);
    assert_int_equal(err, ERR_OK);
    cluster_put(&cluster, cluster.followers[0], "k", 1, 0, &puts);
    cluster_wait_ok(&cluster, &puts);
    assert_int_equal(mvcc_revision(cluster_server(&cluster, cluster.leader)->machine->mvcc), 2);
    cluster_close(&cluster);
}
