/* Writes are scheduled fairly: clients get equal shares by cost whatever their connections, a quiet one does
 * not wait for a backlog, and the hardware stays in use.
 *
 * SIM_BUG plants a bug. */
#include "cluster_fixture.h"

#include "codec/proto/pbwire.h"

#include "state/mvcc/mvcc_check_fixture.h"
#include "unit.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

FILE_TIER(TIER_FULL);

#define MB ((uint64_t)1000 * 1000)
#define MEMBERS 3
#define STEP_NS NS_PER_MS
#define CONNECTIONS_MAX 64
#define LOADS_MAX 4
#define SAMPLES_MAX 1024
/* A flood's first burst is in flight before anybody is known to suffer from it. */
#define WARM_UP_NS (2 * NS_PER_SEC)
#define MEASURED_NS NS_PER_SEC

/* A closed loop: each connection keeps `depth` puts pending. */
struct load {
    uint64_t client;
    unsigned member;
    unsigned connections;
    unsigned depth;
    size_t value_bytes;
    struct tally tallies[CONNECTIONS_MAX];
    unsigned measured; /* puts that succeeded in the last run() */
};

struct scene {
    struct cluster cluster;
    struct load loads[LOADS_MAX];
    size_t load_count;
    bool has_quiet;
    unsigned quiet_member;
    struct tally quiet;
    uint64_t samples_ns[SAMPLES_MAX]; /* of the quiet client, in the last run() */
    size_t sample_count;
};

static void set_disks(struct scene *scene, uint64_t sync_ns)
{
    const struct sim_hardware hardware = {
        .data = {.bytes_per_second = 200 * MB, .sync_ns = sync_ns}, .pool_threads = 4};
    for (unsigned at = 0; at < MEMBERS; at++) {
        sim_host_hardware(scene->cluster.members[at].host, &hardware);
    }
}

/* The links are the bottleneck, because the simulator's CPUs take no time. */
static void scene_open(struct scene *scene, uint64_t seed, uint64_t delay_ns, uint64_t link_rate)
{
    *scene = (struct scene){.quiet.flow = {.client = 1000, .connection = 1000}};
    cluster_open(&scene->cluster, seed, MEMBERS, NULL);
    set_disks(scene, 2 * NS_PER_MS);
    for (unsigned at = 0; at < MEMBERS; at++) {
        cluster_shape(&scene->cluster, at, delay_ns, link_rate);
    }
}

static struct load *add_load(struct scene *scene, struct load load)
{
    assert_true(scene->load_count < LOADS_MAX && load.connections <= CONNECTIONS_MAX);
    for (unsigned i = 0; i < load.connections; i++) {
        load.tallies[i].flow = (struct flow){.client = load.client,
                                             .connection = scene->load_count * CONNECTIONS_MAX + i};
    }
    scene->loads[scene->load_count] = load;
    return &scene->loads[scene->load_count++];
}

static unsigned succeeded(const struct load *load)
{
    unsigned count = 0;
    for (unsigned i = 0; i < load->connections; i++) {
        count += load->tallies[i].succeeded;
    }
    return count;
}

static void offer(struct scene *scene, struct load *load)
{
    for (unsigned i = 0; i < load->connections; i++) {
        while (load->tallies[i].pending < load->depth) {
            cluster_put(&scene->cluster, load->member, "load", load->value_bytes, 0,
                        &load->tallies[i]);
        }
    }
}

static void run(struct scene *scene, uint64_t ns)
{
    scene->sample_count = 0;
    for (size_t i = 0; i < scene->load_count; i++) {
        scene->loads[i].measured = succeeded(&scene->loads[i]);
    }
    for (uint64_t passed = 0; passed < ns; passed += STEP_NS) {
        for (size_t i = 0; i < scene->load_count; i++) {
            offer(scene, &scene->loads[i]);
        }
        if (scene->quiet.slowest_ns != 0 && scene->sample_count < SAMPLES_MAX) {
            scene->samples_ns[scene->sample_count++] = scene->quiet.slowest_ns;
        }
        scene->quiet.slowest_ns = 0;
        if (scene->has_quiet && scene->quiet.pending == 0 && passed % (20 * STEP_NS) == 0) {
            cluster_put(&scene->cluster, scene->quiet_member, "quiet", 10, 0, &scene->quiet);
        }
        cluster_run(&scene->cluster, STEP_NS);
    }
    for (size_t i = 0; i < scene->load_count; i++) {
        scene->loads[i].measured = succeeded(&scene->loads[i]) - scene->loads[i].measured;
    }
}

static void measure(struct scene *scene)
{
    run(scene, WARM_UP_NS);
    run(scene, MEASURED_NS);
}

static int compare_ns(const void *left, const void *right)
{
    const uint64_t *a = left;
    const uint64_t *b = right;
    return THREE_WAY(*a, *b);
}

static uint64_t quiet_median_ns(struct scene *scene)
{
    qsort(scene->samples_ns, scene->sample_count, sizeof(scene->samples_ns[0]), compare_ns);
    return scene->sample_count == 0 ? UINT64_MAX : scene->samples_ns[scene->sample_count / 2];
}

/* Fairness rejects nothing. */
static void scene_close(struct scene *scene)
{
    for (size_t i = 0; i < scene->load_count; i++) {
        for (unsigned j = 0; j < scene->loads[i].connections; j++) {
            cluster_wait_ok(&scene->cluster, &scene->loads[i].tallies[j]);
        }
    }
    cluster_wait_ok(&scene->cluster, &scene->quiet);
    cluster_close(&scene->cluster);
}

static unsigned member_at(const struct scene *scene, bool is_follower)
{
    return is_follower ? scene->cluster.followers[0] : scene->cluster.leader;
}

/* The bits of the seed place the flood and the quiet client, and choose whether they are one client and how
 * large the values are. Returns false if the quiet client is slow, or the links are not kept busy. */
static bool quiet_client_is_served(uint64_t seed)
{
    const uint64_t rate = 5 * MB;
    bool is_large = (seed & 8) != 0;
    struct scene scene;
    scene_open(&scene, seed, 2 * NS_PER_MS, rate);
    scene.has_quiet = true;
    scene.quiet_member = member_at(&scene, (seed & 1) != 0);
    run(&scene, 600 * NS_PER_MS);
    uint64_t idle_ns = quiet_median_ns(&scene);
    const struct load *flood =
        add_load(&scene, (struct load){.client = (seed & 4) != 0 ? scene.quiet.flow.client : 1,
                                       .member = member_at(&scene, (seed & 2) != 0),
                                       .connections = 20,
                                       .depth = is_large ? 2 : 40,
                                       .value_bytes = is_large ? 100000 : 4000});
    measure(&scene);
    uint64_t median_ns = quiet_median_ns(&scene);
    uint64_t percent = 100 * flood->measured * flood->value_bytes * NS_PER_SEC / MEASURED_NS / rate;
    bool is_served = median_ns <= (is_large ? 30 : 8) * idle_ns && percent >= 80;
    if (!is_served) {
        fprintf(stderr,
                "seed %" PRIu64 ": the quiet client takes %" PRIu64 " us, and %" PRIu64
                " us when idle; the flood uses %" PRIu64 " %% of a link\n",
                seed, median_ns / NS_PER_US, idle_ns / NS_PER_US, percent);
    }
    scene_close(&scene);
    return is_served;
}

TEST(fairness, a_quiet_client_does_not_wait_for_a_flood)
{
    uint64_t first = test_number("SEED", 3);
    uint64_t count = test_number("SEEDS", test_is_long() ? 32 : 8);
    unsigned failures = 0;
    for (uint64_t seed = first; seed < first + count; seed++) {
        failures += !quiet_client_is_served(seed);
    }
    assert_int_equal(failures, 0);
}

/* The follower's own large put waits at the leader for those of the other members. If the follower took that
 * for a slow link, it would forward several at a time, and the quiet client would wait for all of them. */
LONG_TEST(fairness, a_quiet_client_at_a_follower_waits_for_one_round_of_the_members)
{
    const uint64_t rate = 30 * MB;
    const size_t value_bytes = 400000;
    struct scene scene;
    scene_open(&scene, 1, 100 * NS_PER_US, rate);
    set_disks(&scene, 200 * NS_PER_US);
    scene.has_quiet = true;
    scene.quiet_member = member_at(&scene, true);
    run(&scene, 600 * NS_PER_MS);
    unsigned per_second = 0;
    for (unsigned at = 0; at < MEMBERS; at++) {
        add_load(&scene, (struct load){1, at, 2, 5, .value_bytes = value_bytes});
    }
    measure(&scene);
    for (unsigned at = 0; at < MEMBERS; at++) {
        per_second += scene.loads[at].measured;
    }
    assert_in_range(per_second * value_bytes, rate * 8 / 10, UINT64_MAX);
    assert_in_range(quiet_median_ns(&scene), 0, (MEMBERS + 1) * NS_PER_SEC / per_second);
    scene_close(&scene);
}

static uint64_t measured_cost(const struct load *load)
{
    return load->measured * (load->value_bytes + 1024);
}

static void expect_equal_shares(const struct load *a, const struct load *b)
{
    assert_in_range(measured_cost(a), measured_cost(b) * 8 / 10, measured_cost(b) * 12 / 10);
}

TEST(fairness, neither_connections_nor_large_values_gain_a_client_anything)
{
    for (unsigned is_follower = 0; is_follower < 2; is_follower++) {
        struct scene scene;
        scene_open(&scene, 1, NS_PER_MS, 10 * MB);
        unsigned at = member_at(&scene, is_follower);
        const struct load *one =
            add_load(&scene, (struct load){1, at, 1, 200, .value_bytes = 4000});
        const struct load *many =
            add_load(&scene, (struct load){2, at, 50, 40, .value_bytes = 4000});
        const struct load *large =
            add_load(&scene, (struct load){3, at, 5, 8, .value_bytes = 200000});
        measure(&scene);
        expect_equal_shares(many, one);
        expect_equal_shares(large, one);
        scene_close(&scene);
    }
}

TEST(fairness, the_connections_of_one_client_share_equally)
{
    struct scene scene;
    scene_open(&scene, 1, NS_PER_MS, 10 * MB);
    unsigned at = scene.cluster.leader;
    const struct load *deep = add_load(&scene, (struct load){1, at, 1, 3000, .value_bytes = 4000});
    const struct load *shallow =
        add_load(&scene, (struct load){1, at, 1, 100, .value_bytes = 4000});
    measure(&scene);
    expect_equal_shares(deep, shallow);
    scene_close(&scene);
}

/* By its share alone, each large put would wait for 64 MB of small ones, and time out. */
TEST(fairness, a_large_put_is_not_starved_by_many_small_flows)
{
    struct scene scene;
    scene_open(&scene, 1, NS_PER_MS, 5 * MB);
    unsigned at = scene.cluster.leader;
    scene.has_quiet = true;
    scene.quiet_member = at;
    add_load(&scene, (struct load){1, at, CONNECTIONS_MAX, 10, .value_bytes = 4000});
    run(&scene, NS_PER_SEC);
    const struct load *large = add_load(&scene, (struct load){1, at, 1, 1, .value_bytes = MB});
    run(&scene, 2 * NS_PER_SEC);
    assert_true(large->measured > 0);
    scene_close(&scene);
}

/* Here latency limits the throughput, so a short window would only waste it. */
static void expect_throughput_kept(uint64_t delay_ns, uint64_t later_sync_ns, unsigned percent)
{
    unsigned measured[2];
    for (unsigned has_quiet = 0; has_quiet < 2; has_quiet++) {
        struct scene scene;
        scene_open(&scene, 1, delay_ns, 0);
        scene.has_quiet = true;
        scene.quiet_member = scene.cluster.leader;
        run(&scene, NS_PER_SEC);
        scene.has_quiet = has_quiet;
        run(&scene, 400 * NS_PER_MS);
        set_disks(&scene, later_sync_ns);
        const struct load *flood =
            add_load(&scene, (struct load){1, scene.cluster.leader, 10, 50, .value_bytes = 100});
        run(&scene, 4 * NS_PER_SEC);
        run(&scene, 3 * NS_PER_SEC);
        measured[has_quiet] = flood->measured;
        scene_close(&scene);
    }
    assert_in_range(measured[1], measured[0] * percent / 100, UINT32_MAX);
}

LONG_TEST(fairness, a_long_round_trip_costs_a_flood_no_throughput)
{
    expect_throughput_kept(50 * NS_PER_MS, 2 * NS_PER_MS, 90);
}

/* The database shares the disk, so the throughput depends on how their fsyncs interleave. A window that stayed at
 * its minimum would leave a twentieth. */
LONG_TEST(fairness, the_window_adapts_to_a_disk_that_has_become_slow)
{
    expect_throughput_kept(NS_PER_MS, 50 * NS_PER_MS, 50);
}

/* What a follower has forwarded on a broken connection fills its window, and is never applied. */
TEST(fairness, lost_proposals_do_not_block_a_follower)
{
    struct scene scene;
    scene_open(&scene, 1, NS_PER_MS, 10 * MB);
    struct cluster *cluster = &scene.cluster;
    unsigned at = cluster->followers[0];
    scene.has_quiet = true;
    scene.quiet_member = at;
    struct load *flood = add_load(&scene, (struct load){1, at, 10, 50, .value_bytes = 4000});
    run(&scene, 2 * NS_PER_SEC);
    scene.has_quiet = false;
    cluster_wait_ok(cluster, &scene.quiet);
    cluster_link(cluster, at, cluster->leader)->is_cut = true;
    run(&scene, 100 * NS_PER_MS);
    sim_net_break(sim_network(cluster->sim), sim_host_number(cluster->members[at].host),
                  sim_host_number(cluster->members[cluster->leader].host));
    cluster_link(cluster, at, cluster->leader)->is_cut = false;
    run(&scene, 600 * NS_PER_MS);
    run(&scene, 500 * NS_PER_MS);
    assert_true(flood->measured * flood->value_bytes > 2 * MB);
    unsigned lost = 0;
    for (unsigned i = 0; i < flood->connections; i++) {
        cluster_wait(cluster, &flood->tallies[i]);
        lost += flood->tallies[i].failed;
    }
    assert_true(lost > 0);
    cluster_close(cluster);
}

struct order_check {
    size_t last;
    unsigned inversions;
};

static bool check_order(void *ctx, struct revision, bool is_delete, struct slice bytes)
{
    struct order_check *check = ctx;
    struct kv_row row;
    assert_false(is_delete);
    assert_int_equal(kv_row_decode(bytes, &row), ERR_OK);
    check->inversions += row.value.len <= check->last;
    check->last = row.value.len;
    return true;
}

/* The old leader is the last to learn of the new one, so what it returns arrives late. A write's number is the
 * length of its value. */
TEST(fairness, a_connection_keeps_its_order_across_a_leadership_transfer)
{
    struct scene scene;
    struct tally puts = {0};
    struct order_check check = {0};
    scene_open(&scene, 1, NS_PER_MS, 0);
    struct cluster *cluster = &scene.cluster;
    unsigned at = cluster->followers[0];
    struct server *leader = cluster_server(cluster, cluster->leader);
    cluster_shape(cluster, cluster->leader, 30 * NS_PER_MS, 0);
    for (size_t number = 1; number <= 500; number++) {
        cluster_put(cluster, at, "k", number, 0, &puts);
        cluster_run(cluster, NS_PER_MS);
        if (number == 100) {
            sim_enter(cluster->members[cluster->leader].host);
            raft_transfer_leader(node_raft(leader->node),
                                 cluster_raft(cluster, cluster->followers[1]).id);
            server__kick(leader);
            sim_leave(cluster->members[cluster->leader].host);
        }
    }
    cluster_wait_ok(cluster, &puts);
    assert_false(leader->is_leader);
    sim_enter(cluster->members[at].host);
    mvcc_key_history(cluster_server(cluster, at)->machine->mvcc, SLICE("k"), 0, check_order,
                     &check);
    sim_leave(cluster->members[at].host);
    assert_int_equal(check.last, 500);
    assert_int_equal(check.inversions, 0);
    cluster_close(cluster);
}

LONG_TEST(fairness, the_window_is_short_again_when_the_disk_has_recovered)
{
    struct scene scene;
    scene_open(&scene, 1, 2 * NS_PER_MS, 2 * MB);
    scene.has_quiet = true;
    scene.quiet_member = scene.cluster.leader;
    run(&scene, NS_PER_SEC);
    uint64_t idle_ns = quiet_median_ns(&scene);
    add_load(&scene, (struct load){1, scene.cluster.leader, 10, 20, .value_bytes = 4000});
    set_disks(&scene, 15 * NS_PER_MS);
    run(&scene, 4 * NS_PER_SEC);
    assert_true(quiet_median_ns(&scene) > 8 * idle_ns);
    set_disks(&scene, 2 * NS_PER_MS);
    run(&scene, 8 * NS_PER_SEC);
    run(&scene, NS_PER_SEC);
    assert_in_range(quiet_median_ns(&scene), 0, 8 * idle_ns);
    scene_close(&scene);
}
