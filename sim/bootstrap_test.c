/* Hosts that all have the same command line (bootstrap/bootstrap.h), from their first start to a lost or
 * rolled-back disk.
 *
 * A seed starts the hosts at random times, under crashes, pauses, partitions and lost disks, and then lets one
 * host lose or roll back its disk. It checks that:
 *
 *   - the disks never hold two clusters, and a lost disk's member ID never returns;
 *   - only a member whose disk was rolled back exits, and it joins again once the operator has emptied that disk;
 *   - the cluster becomes whole again with every acknowledged write, unless a majority of the disks was lost.
 *
 * SEED selects the first seed, SEEDS their number, and LOG prints the server logs. SIM_BUG plants a bug. */
#include "cluster_fixture.h"

#include "unit.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

FILE_TIER(TIER_FULL);

#define SEEDS 40
#define STEP_NS (20 * NS_PER_MS)
#define PATIENCE_NS (120 * NS_PER_SEC)
#define WRITES_MAX 64
#define LOST_IDS_MAX 64

struct host_state {
    uint64_t cluster_id; /* This is the cluster on its disk; 0: none. */
    member_id id;
    bool is_rolled_back;
    struct disk *image; /* This is an earlier state of the disk, or NULL. */
};

struct run {
    struct cluster cluster;
    struct sim_rng *rng;
    struct host_state hosts[CLUSTER_MEMBERS_MAX];
    unsigned victim;  /* Only this host loses its disk, unless `is_reckless`. */
    bool is_reckless; /* Any host may lose its disk, so only safety is checked. */
    member_id lost_ids[LOST_IDS_MAX];
    size_t lost_count;
    struct tally writes[WRITES_MAX]; /* Write n puts the key "k<n>". */
    size_t write_count;
    unsigned rejoins;
    struct errbuf failure;
};

#define RUN_FAIL(run, ...)                                                                         \
    ((run)->failure.text[0] == 0 ? errf(&(run)->failure, ERR_INVALID, __VA_ARGS__) : ERR_INVALID)

static bool has_failed(const struct run *run)
{
    return run->failure.text[0] != 0;
}

static unsigned draw(struct run *run, uint64_t limit)
{
    return (unsigned)sim_rng_below(run->rng, limit);
}

static struct sim_host *host_at(const struct run *run, unsigned at)
{
    return run->cluster.members[at].host;
}

/* Returns NULL unless the host runs as a member. */
static struct server *server_at(const struct run *run, unsigned at)
{
    const struct sim_member *member = &run->cluster.members[at];
    return sim_is_up(member->host) && member->embed != NULL ? embed_server(member->embed) : NULL;
}

static void give_flags(struct run *run, unsigned at, const char *endpoints, unsigned size)
{
    struct sim_member *member = &run->cluster.members[at];
    sim_member_join_itself(member, endpoints);
    sim_member_flag(member, "--cluster-size=%u", size);
    sim_member_flag(member, "--log-level=%s", getenv("LOG") != NULL ? "info" : "fatal");
}

static void run_open(struct run *run, uint64_t seed, unsigned count)
{
    char endpoints[128] = "";
    memset(run, 0, sizeof(*run));
    cluster_create(&run->cluster, seed, count);
    run->rng = sim_rng(run->cluster.sim);
    for (unsigned i = 0; i < count; i++) {
        size_t len = strlen(endpoints);
        snprintf(endpoints + len, sizeof(endpoints) - len, "%shttp://10.0.0.%u:2379",
                 i == 0 ? "" : ",", i + 1);
    }
    for (unsigned i = 0; i < count; i++) {
        give_flags(run, i, endpoints, count);
    }
}

static void run_close(struct run *run)
{
    for (unsigned i = 0; i < run->cluster.count; i++) {
        sim_disk_free(&run->hosts[i].image);
    }
    cluster_discard(&run->cluster);
}

/* ---- checks ---------------------------------------------------------------------------------- */

static void wipe_host(struct run *run, unsigned at);
static void start_host(struct run *run, unsigned at);

static void check_host(struct run *run, unsigned at)
{
    const struct sim_member *member = &run->cluster.members[at];
    struct host_state *host = &run->hosts[at];
    if (host->is_rolled_back &&
        (member->is_removed || strstr(sim_host_fatal(member->host), "was rolled back") != NULL ||
         strstr(member->why.text, "was rolled back") != NULL)) {
        assert_true(disk_exists(sim_host_disk(member->host), "/data/member/snap/db"));
        host->is_rolled_back = false;
        wipe_host(run, at);
        start_host(run, at);
    }
    const struct server *server = server_at(run, at);
    if (sim_host_fatal(member->host)[0] != 0 || member->why.text[0] != 0 || member->is_removed) {
        RUN_FAIL(run, "m%u has exited: %s%s", at + 1, sim_host_fatal(member->host),
                 member->why.text);
    }
    if (server == NULL) {
        return;
    }
    host->cluster_id = server_cluster_id(server);
    host->id = server_member_id(server);
    for (size_t i = 0; i < run->lost_count; i++) {
        if (run->lost_ids[i] == host->id) {
            RUN_FAIL(run, "m%u has resumed the ID of a lost disk", at + 1);
        }
    }
    for (unsigned i = 0; i < run->cluster.count; i++) {
        if (run->hosts[i].cluster_id != 0 && run->hosts[i].cluster_id != host->cluster_id) {
            RUN_FAIL(run, "m%u and m%u belong to different clusters", at + 1, i + 1);
        }
    }
}

static void advance(struct run *run, uint64_t ns)
{
    for (mono_ns end = sim_now(run->cluster.sim) + ns;
         sim_now(run->cluster.sim) < end && !has_failed(run);) {
        cluster_run(&run->cluster, ns < STEP_NS ? ns : STEP_NS);
        for (unsigned i = 0; i < run->cluster.count; i++) {
            check_host(run, i);
        }
    }
}

/* Returns true if all hosts are voters that have applied the same entries, and the leader reports the full
 * failure tolerance. */
static bool is_whole(const struct run *run)
{
    bool is_tolerant = false;
    for (unsigned i = 0; i < run->cluster.count; i++) {
        const struct server *server = server_at(run, i);
        struct server_tolerance tolerance;
        if (server == NULL || !server->has_published || server_is_learner(server) ||
            member_set_count(server_members(server)) != run->cluster.count ||
            member_set_find(server_members(server), server_member_id(server)) == NULL ||
            server->machine->applied != server_at(run, 0)->machine->applied ||
            server->machine->applied_term != raft_current_term(node_raft(server->node))) {
            return false;
        }
        is_tolerant |= server_failure_tolerance(server, &tolerance) &&
                       tolerance.failures == (run->cluster.count - 1) / 2;
    }
    return is_tolerant;
}

static void check_writes(struct run *run, unsigned at)
{
    struct server *server = server_at(run, at);
    for (size_t i = 0; i < run->write_count; i++) {
        struct key_version version;
        char key[24];
        snprintf(key, sizeof(key), "k%zu", i);
        if (run->writes[i].succeeded > 0 &&
            !mvcc_get_version(server->machine->mvcc, slice_str(key), &version)) {
            RUN_FAIL(run, "m%u lacks the acknowledged write of %s", at + 1, key);
        }
    }
}

/* ---- events ---------------------------------------------------------------------------------- */

static void start_host(struct run *run, unsigned at)
{
    if (!sim_is_up(host_at(run, at)) && !has_failed(run)) {
        (void)sim_member_boot(&run->cluster.members[at]);
        check_host(run, at);
    }
}

static enum sim_death draw_death(struct run *run)
{
    return draw(run, 2) == 0 ? SIM_DEATH_POWER : SIM_DEATH_KILL;
}

static void kill_host(struct run *run, unsigned at)
{
    if (sim_is_up(host_at(run, at))) {
        sim_kill(host_at(run, at), draw_death(run));
    }
}

static void wipe_host(struct run *run, unsigned at)
{
    struct host_state *host = &run->hosts[at];
    kill_host(run, at);
    sim_host_wipe(host_at(run, at));
    if (host->id != 0 && run->lost_count < LOST_IDS_MAX) {
        run->lost_ids[run->lost_count++] = host->id;
    }
    sim_disk_free(&host->image);
    *host = (struct host_state){0};
}

static void take_image(struct run *run, unsigned at)
{
    sim_disk_free(&run->hosts[at].image);
    run->hosts[at].image = sim_disk_clone(sim_host_disk(host_at(run, at)));
    sim_disk_crash(run->hosts[at].image, SIM_CRASH_LOSE, 0);
}

static void write_key(struct run *run, unsigned at)
{
    const struct server *server = server_at(run, at);
    char key[24];
    if (server != NULL && server->has_published && !server->is_stopping &&
        run->write_count < WRITES_MAX) {
        snprintf(key, sizeof(key), "k%zu", run->write_count);
        cluster_put(&run->cluster, at, key, 8, 0, &run->writes[run->write_count++]);
    }
}

/* A cut link delivers its bytes when it is mended, which makes responses stale. */
static void toggle_link(struct run *run, unsigned from)
{
    unsigned to = draw(run, run->cluster.count);
    struct sim_link *link = cluster_link(&run->cluster, from, to);
    link->is_cut = !link->is_cut && from != to;
    if (draw(run, 2) == 0) {
        cluster_link(&run->cluster, to, from)->is_cut = link->is_cut;
    }
}

static void inject_event(struct run *run)
{
    unsigned at = draw(run, run->cluster.count);
    unsigned kind = draw(run, 16);
    struct sim_host *host = host_at(run, at);
    if (!sim_is_up(host)) {
        start_host(run, at);
    } else if (kind == 0) {
        kill_host(run, at);
    } else if (kind == 1) {
        sim_kill_at(host, 1 + draw(run, 60), draw_death(run));
    } else if (kind == 2) {
        sim_host_pause(host, sim_now(run->cluster.sim) + draw(run, 1500) * NS_PER_MS);
    } else if (kind <= 4) {
        toggle_link(run, at);
    } else if (kind <= 6) {
        at = run->is_reckless ? at : run->victim;
        wipe_host(run, at);
        start_host(run, at);
    } else if (kind == 7) {
        take_image(run, at);
    } else {
        write_key(run, at);
    }
}

static void mend_links(struct run *run)
{
    for (unsigned from = 0; from < run->cluster.count; from++) {
        for (unsigned to = 0; to < run->cluster.count; to++) {
            cluster_link(&run->cluster, from, to)->is_cut = false;
        }
    }
}

/* A host may still die of an earlier sim_kill_at(), and is then restarted. */
static void wait_until_whole(struct run *run)
{
    mono_ns end = sim_now(run->cluster.sim) + PATIENCE_NS;
    do {
        for (unsigned i = 0; i < run->cluster.count; i++) {
            start_host(run, i);
        }
        advance(run, 100 * NS_PER_MS);
        if (sim_now(run->cluster.sim) > end) {
            RUN_FAIL(run, "the cluster does not become whole");
        }
    } while (!has_failed(run) && !is_whole(run));
    for (unsigned i = 0; i < run->cluster.count && !has_failed(run); i++) {
        check_writes(run, i);
    }
}

/* ---- one seed -------------------------------------------------------------------------------- */

static void bootstrap_under_faults(struct run *run)
{
    unsigned count = run->cluster.count;
    uint64_t pace_ms = 20u << draw(run, 5);
    bool is_simultaneous = draw(run, 2) == 0;
    for (unsigned from = 0; from < count; from++) {
        for (unsigned to = 0; to < count; to++) {
            cluster_link(&run->cluster, from, to)->delay_ns =
                1 + (from == to ? 0 : draw(run, 1u << draw(run, 8)) * NS_PER_MS);
        }
    }
    for (unsigned i = 0; i < count && is_simultaneous; i++) {
        start_host(run, i);
    }
    for (unsigned events = draw(run, 60); events > 0 && !has_failed(run); events--) {
        advance(run, 1 + draw(run, pace_ms * NS_PER_MS));
        inject_event(run);
        sim_begin_event(run->cluster.sim);
    }
    mend_links(run);
}

/* All other members have every write by now. Otherwise a rollback can lose one, whatever detects it. */
static void roll_back(struct run *run, unsigned at)
{
    struct host_state *host = &run->hosts[at];
    member_id old_id = host->id;
    kill_host(run, at);
    sim_host_restore(host_at(run, at), host->image);
    host->is_rolled_back = true;
    start_host(run, at);
    if (draw(run, 2) == 0 && sim_is_up(host_at(run, at))) {
        sim_kill_at(host_at(run, at), 1 + draw(run, 40), draw_death(run));
    }
    wait_until_whole(run);
    run->rejoins += host->id != old_id;
}

static void lose_one_disk(struct run *run)
{
    sim_begin_event(run->cluster.sim);
    unsigned at = draw(run, run->cluster.count);
    if (run->hosts[at].image == NULL) {
        take_image(run, at);
    }
    for (unsigned i = 0; i < run->cluster.count; i++) {
        write_key(run, i);
    }
    advance(run, draw(run, 500) * NS_PER_MS + 1);
    if (draw(run, 2) == 0) {
        wipe_host(run, at);
        write_key(run, (at + 1) % run->cluster.count);
        wait_until_whole(run);
        return;
    }
    advance(run, NS_PER_SEC);
    wait_until_whole(run);
    if (!has_failed(run)) {
        roll_back(run, at);
    }
}

/* Returns false with the reason. `*rejoins` counts the members that have rejoined after a rollback. */
static bool run_seed(uint64_t seed, unsigned *rejoins, struct errbuf *why)
{
    struct run run;
    run_open(&run, seed, seed % 16 == 0 ? 5 : 3);
    run.victim = draw(&run, run.cluster.count);
    run.is_reckless = draw(&run, 3) == 0;
    bootstrap_under_faults(&run);
    if (run.is_reckless) {
        for (unsigned i = 0; i < run.cluster.count; i++) {
            start_host(&run, i);
        }
        advance(&run, 6 * NS_PER_SEC);
    } else {
        wait_until_whole(&run);
    }
    if (!run.is_reckless && !has_failed(&run)) {
        lose_one_disk(&run);
    }
    *rejoins += run.rejoins;
    *why = run.failure;
    run_close(&run);
    return why->text[0] == 0;
}

TEST(bootstrap, there_is_one_cluster_and_no_acknowledged_write_is_lost)
{
    uint64_t first = test_number("SEED", 1);
    uint64_t count = test_number("SEEDS", SEEDS);
    unsigned rejoins = 0;
    unsigned failures = 0;
    for (uint64_t seed = first; seed < first + count && failures < 10; seed++) {
        struct errbuf why;
        if (!run_seed(seed, &rejoins, &why)) {
            fprintf(stderr, "seed %" PRIu64 ": %s\n", seed, why.text);
            failures++;
        }
    }
    assert_int_equal(failures, 0);
    assert_true(rejoins > 0 || count < SEEDS);
}

/* ---- lists that must not bootstrap ----------------------------------------------------------- */

static void assert_no_cluster(struct run *run)
{
    for (unsigned i = 0; i < run->cluster.count; i++) {
        start_host(run, i);
    }
    advance(run, 20 * NS_PER_SEC);
    assert_string_equal(run->failure.text, "");
    for (unsigned i = 0; i < run->cluster.count; i++) {
        assert_true(sim_is_up(host_at(run, i)));
        assert_int_equal(run->hosts[i].cluster_id, 0);
    }
}

TEST(bootstrap, differing_lists_wait_until_they_are_corrected)
{
    struct run run;
    run_open(&run, 1, 4);
    give_flags(&run, 0, "10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379", 3);
    give_flags(&run, 3, "10.0.0.2:2379,10.0.0.3:2379,10.0.0.4:2379", 3);
    assert_no_cluster(&run);
    for (unsigned at = 0; at < 4; at += 3) { /* Order and spelling do not matter. */
        kill_host(&run, at);
        give_flags(&run, at, "10.0.0.4:2379,10.0.0.3:2379,10.0.0.2:2379,10.0.0.1:2379", 3);
    }
    wait_until_whole(&run);
    assert_string_equal(run.failure.text, "");
    cluster_close(&run.cluster);
}

TEST(bootstrap, a_host_under_two_names_counts_once)
{
    struct run run;
    run_open(&run, 1, 2);
    for (unsigned at = 0; at < 2; at++) {
        give_flags(&run, at, "10.0.0.1:2379,http://10.0.0.1:2379,10.0.0.2:2379", 3);
    }
    assert_no_cluster(&run);
    run_close(&run);
}

TEST(bootstrap, hosts_with_the_same_name_wait)
{
    struct run run;
    run_open(&run, 1, 3);
    sim_member_flag(&run.cluster.members[2], "--name=m1");
    assert_no_cluster(&run);
    run_close(&run);
}

TEST(bootstrap, the_state_existing_never_bootstraps)
{
    struct run run;
    run_open(&run, 1, 3);
    sim_member_flag(&run.cluster.members[2], "--initial-cluster-state=existing");
    assert_no_cluster(&run);
    run_close(&run);
}

/* ---- lost and rolled-back disks -------------------------------------------------------------- */

static void roll_back_to_before_the_first_entry(bool has_wal)
{
    struct run run;
    run_open(&run, 1, 3);
    for (unsigned at = 0; at < 3; at++) {
        start_host(&run, at);
    }
    while (server_at(&run, 0) == NULL) {
        take_image(&run, 0);
        sim_step(run.cluster.sim);
    }
    if (has_wal) {
        take_image(&run, 0);
    }
    wait_until_whole(&run);
    roll_back(&run, 0);
    assert_string_equal(run.failure.text, "");
    assert_int_equal(run.rejoins, 1);
    run_close(&run);
}

TEST(bootstrap, an_image_from_before_the_first_entry_does_not_resume_its_id)
{
    roll_back_to_before_the_first_entry(false);
    roll_back_to_before_the_first_entry(true);
}

static void run_until_fatal(struct run *run, unsigned at, const char *text)
{
    for (unsigned i = 0; i < 300 && sim_is_up(host_at(run, at)); i++) {
        cluster_run(&run->cluster, 100 * NS_PER_MS);
    }
    assert_non_null(strstr(sim_host_fatal(host_at(run, at)), text));
}

/* Host `at` becomes a cluster of its own, and is killed. */
static void run_alone(struct run *run, unsigned at)
{
    struct sim_member *member = &run->cluster.members[at];
    char endpoint[32];
    snprintf(endpoint, sizeof(endpoint), "10.0.0.%u:2379", at + 1);
    give_flags(run, at, endpoint, 1);
    assert_true(sim_member_boot(member));
    cluster_run(&run->cluster, 10 * NS_PER_SEC);
    assert_true(server_at(run, at)->has_published);
    sim_kill(member->host, SIM_DEATH_KILL);
    give_flags(run, at, "10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379", 3);
}

TEST(bootstrap, an_image_from_when_the_member_was_alone_exits)
{
    struct run run;
    run_open(&run, 1, 3);
    run_alone(&run, 0);
    take_image(&run, 0);
    wait_until_whole(&run);
    member_id old_id = run.hosts[0].id;
    run.cluster.unchecked = "the image forks the history";
    /* The others elect a leader in the term in which the image will elect itself. */
    kill_host(&run, 0);
    advance(&run, 5 * NS_PER_SEC);
    roll_back(&run, 0);
    assert_string_equal(run.failure.text, "");
    assert_true(run.hosts[0].id != old_id);
    run_close(&run);
}

TEST(bootstrap, a_host_that_ran_alone_does_not_serve_next_to_the_cluster)
{
    struct run run;
    run_open(&run, 1, 3);
    run_alone(&run, 0);
    run_alone(&run, 1);
    assert_true(sim_member_boot(&run.cluster.members[0]));
    cluster_run(&run.cluster, 22 * NS_PER_SEC);
    assert_true(sim_is_up(host_at(&run, 0))); /* Silence proves nothing. */
    assert_true(sim_member_boot(&run.cluster.members[1]));
    cluster_run(&run.cluster, 20 * NS_PER_SEC);
    run_until_fatal(&run, sim_is_up(host_at(&run, 0)) ? 1 : 0, "have formed two separate clusters");
    run_close(&run);
}

TEST(bootstrap, a_wrong_wal_dir_is_refused_before_the_membership_changes)
{
    struct run run;
    run_open(&run, 1, 3);
    wait_until_whole(&run);
    advance(&run, NS_PER_SEC);
    struct sim_member *member = &run.cluster.members[0];
    kill_host(&run, 0);
    sim_member_flag(member, "--wal-dir=/unmounted");
    assert_false(sim_member_boot(member));
    assert_non_null(strstr(member->why.text, "is missing, but the database"));
    cluster_run(&run.cluster, 20 * NS_PER_SEC);
    assert_non_null(member_set_find(server_members(server_at(&run, 1)), run.hosts[0].id));
    run_close(&run);
}

TEST(bootstrap, two_empty_hosts_do_not_replace_the_third)
{
    struct run run;
    run_open(&run, 1, 3);
    wait_until_whole(&run);
    uint64_t cluster_id = run.hosts[0].cluster_id;
    kill_host(&run, 0);
    for (unsigned at = 1; at < 3; at++) {
        wipe_host(&run, at);
        start_host(&run, at);
    }
    advance(&run, 20 * NS_PER_SEC);
    start_host(&run, 0);
    advance(&run, 20 * NS_PER_SEC);
    assert_string_equal(run.failure.text, "");
    assert_int_equal(run.hosts[1].cluster_id | run.hosts[2].cluster_id, 0);

    /* The remedy for a lost majority lets the waiting hosts join. */
    kill_host(&run, 0);
    sim_member_flag(&run.cluster.members[0], "--force-new-cluster");
    wait_until_whole(&run);
    assert_string_equal(run.failure.text, "");
    assert_int_equal(run.hosts[2].cluster_id, cluster_id);
    cluster_close(&run.cluster);
}
