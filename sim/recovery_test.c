/* An operator recovers a cluster, and the machines of its predecessor return. A seed picks one procedure:
 *
 *   forced          one member continues with --force-new-cluster, perhaps after many rejected additions
 *   forced copy     a copy of a member's disk does so on a spare machine
 *   restored alone  the first member is restored from a snapshot, with a new token
 *   rolling         the members are restored one by one with a new token, while the others still run
 *
 * It also picks separate WAL directories, --join, short logs, slow replays, new members on either side, and an
 * earlier recovery of the predecessor. After every step:
 *
 *   - no member of the successor has exited or is fenced, and none has a write of the predecessor.
 *
 * A forced cluster keeps its ID, so it is safe only from the members that it has removed. One that its disk did not
 * list may stop the survivor as diverged. The survivor must then still have its data, and the run ends. Before the
 * survivor's first commit, that member could also overwrite it, so it returns only afterwards.
 *
 * At the end, the successor has its acknowledged writes, and the predecessor's leader cannot commit with its help.
 *
 * SEED selects the first seed, SEEDS their number, and LOG prints the server logs. SIM_BUG plants a bug. */
#include "cluster_fixture.h"
#include "restore_fixture.h"

#include "server/member_status/member_status.h"
#include "unit.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#define SEEDS 24
#define STEP_NS (50 * NS_PER_MS)
#define PATIENCE_NS (60 * NS_PER_SEC)
#define WRITES_MAX 32
#define FIRST_ONLY "m1=http://10.0.0.1:2380"
#define ALL_THREE FIRST_ONLY ",m2=http://10.0.0.2:2380,m3=http://10.0.0.3:2380"

enum { VOTERS = 3, SPARE = 3, RECRUIT = 4, HOSTS = 5 };
enum procedure { FORCED, FORCED_COPY, RESTORED_ALONE, ROLLING, PROCEDURES };
enum side { UNUSED_HOST, PREDECESSOR, SUCCESSOR };

struct host {
    enum side side;
    bool is_forced;       /* Its next start has --force-new-cluster. */
    unsigned joins;       /* It joins through the host with this number; 0: it has data. */
    bool lacks_a_member;  /* It was forced from an image that predates an old member. */
    mono_ns replay_until; /* Applying pauses until then. */
};

struct run {
    struct cluster cluster;
    enum procedure procedure;
    bool has_wal_dir;
    bool has_join;
    bool has_short_log;
    bool is_replay_slow;
    struct host hosts[HOSTS];
    struct disk *snapshot;
    struct tally writes[WRITES_MAX]; /* Write n of the successor puts the key "k<n>". */
    unsigned write_count;
    struct tally ignored;
    struct errbuf failure;
    bool has_diverged; /* A survivor that lacks a member has stopped. */
};

#define RUN_FAIL(run, ...)                                                                         \
    (is_over(run) ? (void)0 : (void)errf(&(run)->failure, ERR_INVALID, __VA_ARGS__))

static bool has_failed(const struct run *run)
{
    return run->failure.text[0] != 0;
}

static bool is_over(const struct run *run)
{
    return has_failed(run) || run->has_diverged;
}

static unsigned draw(struct run *run, uint64_t limit)
{
    return (unsigned)sim_rng_below(sim_rng(run->cluster.sim), limit);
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

static bool serves(const struct run *run, unsigned at)
{
    const struct server *server = server_at(run, at);
    return server != NULL && server->has_published && !server->is_stopping;
}

static bool has_key(const struct server *server, const char *key)
{
    struct key_version version;
    return mvcc_get_version(server->machine->mvcc, slice_str(key), &version);
}

/* Returns HOSTS if there is none. */
static unsigned leader_of(const struct run *run, enum side side)
{
    unsigned at = 0;
    while (at < HOSTS &&
           (run->hosts[at].side != side || !serves(run, at) || !server_at(run, at)->is_leader)) {
        at++;
    }
    return at;
}

/* ---- time ------------------------------------------------------------------------------------ */

static void check_successor(struct run *run, unsigned at)
{
    const struct sim_member *member = &run->cluster.members[at];
    const struct server *server = server_at(run, at);
    if (member->why.text[0] != 0 || sim_host_fatal(member->host)[0] != 0) {
        RUN_FAIL(run, "the successor's m%u has exited: %s%s", at + 1, member->why.text,
                 sim_host_fatal(member->host));
    } else if (server != NULL && has_key(server, "discarded")) {
        RUN_FAIL(run, "the successor's m%u has a write of its predecessor", at + 1);
    } else if (server != NULL && run->hosts[at].lacks_a_member &&
               member_status_get(server).state.phase == PHASE_DIVERGED && has_key(server, "kept")) {
        run->has_diverged = true;
    } else if (server != NULL && (server->is_stopping || server_is_fenced(server))) {
        RUN_FAIL(run, "the successor's m%u has stopped serving", at + 1);
    }
}

static void advance(struct run *run, uint64_t ns)
{
    struct sim *sim = run->cluster.sim;
    for (mono_ns end = sim_now(sim) + ns; sim_now(sim) < end && !is_over(run);) {
        cluster_run(&run->cluster, ns < STEP_NS ? ns : STEP_NS);
        for (unsigned at = 0; at < HOSTS; at++) {
            struct host *host = &run->hosts[at];
            if (host->replay_until != 0 && sim_now(sim) >= host->replay_until &&
                server_at(run, at) != NULL) {
                server_at(run, at)->is_prefetching = false;
                host->replay_until = 0;
            }
            if (host->side == SUCCESSOR) {
                check_successor(run, at);
            }
        }
    }
}

/* Waits until every running member of that side serves and has applied all entries. Returns its leader, or HOSTS. */
static unsigned settle(struct run *run, enum side side)
{
    for (mono_ns end = sim_now(run->cluster.sim) + PATIENCE_NS; !is_over(run);) {
        advance(run, 4 * STEP_NS);
        unsigned leader = leader_of(run, side);
        bool is_settled = leader < HOSTS;
        for (unsigned at = 0; at < HOSTS && is_settled; at++) {
            is_settled = run->hosts[at].side != side || !sim_is_up(host_at(run, at)) ||
                         (serves(run, at) && !server_is_learner(server_at(run, at)) &&
                          server_at(run, at)->machine->applied ==
                              cluster_raft(&run->cluster, leader).last_index);
        }
        if (is_settled) {
            return leader;
        }
        if (sim_now(run->cluster.sim) > end) {
            RUN_FAIL(run, "the %s does not serve", side == SUCCESSOR ? "successor" : "predecessor");
        }
    }
    return HOSTS;
}

/* ---- hosts ----------------------------------------------------------------------------------- */

static void crash(struct run *run, unsigned at)
{
    if (sim_is_up(host_at(run, at))) {
        sim_kill(host_at(run, at), draw(run, 2) == 0 ? SIM_DEATH_POWER : SIM_DEATH_KILL);
    }
    run->hosts[at].replay_until = 0;
}

static void crash_all(struct run *run)
{
    for (unsigned at = 0; at < HOSTS; at++) {
        crash(run, at);
    }
}

/* Stops the replay at a random entry for some seconds, as a cold disk would. */
static void delay_replay(struct run *run, unsigned at)
{
    struct server *server = server_at(run, at);
    raft_index target = draw(run, server_commit_index(server) + 1);
    server->per_turn.apply = 1;
    while (server_at(run, at) != NULL && server->machine->applied < target) {
        sim_step(run->cluster.sim);
    }
    if (server_at(run, at) != NULL) {
        server->per_turn.apply = SERVER_APPLY_UNITS;
        server->is_prefetching = true;
        run->hosts[at].replay_until = sim_now(run->cluster.sim) + draw(run, 3000) * NS_PER_MS;
    }
}

static const char *initial_cluster(const struct run *run)
{
    return run->procedure == RESTORED_ALONE ? FIRST_ONLY : ALL_THREE;
}

static void start(struct run *run, unsigned at)
{
    struct sim_member *member = &run->cluster.members[at];
    struct host *host = &run->hosts[at];
    if (sim_is_up(member->host) || is_over(run)) {
        return;
    }
    member->flag_count = 5; /* the name, the directory, and the listeners */
    sim_member_flag(member, "--initial-advertise-peer-urls=http://10.0.0.%u:2380", at + 1);
    sim_member_flag(member, "--log-level=%s", getenv("LOG") != NULL ? "info" : "fatal");
    sim_member_flag(member, "--force-new-cluster=%s", host->is_forced ? "true" : "false");
    sim_member_flag(member, "--wal-dir=%s", run->has_wal_dir ? "/wal" : "");
    sim_member_flag(member, "--strict-reconfig-check=false");
    if (host->joins != 0) {
        sim_member_flag(member, "--join=10.0.0.%u:2379", host->joins);
    } else if (run->has_join && host->side == SUCCESSOR) {
        sim_member_flag(member, "--join=10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379");
        sim_member_flag(member, "--cluster-size=3");
    } else {
        sim_member_flag(member, "--initial-cluster=%s", initial_cluster(run));
    }
    if (run->has_short_log) {
        sim_member_flag(member, "--snapshot-count=%u", 5 + draw(run, 10));
        sim_member_flag(member, "--snapshot-catchup-entries=1");
        sim_member_flag(member, "--snapshot-catchup-bytes=1");
    }
    run->cluster.unchecked = host->is_forced ? "a forced new cluster" : run->cluster.unchecked;
    host->is_forced = false;
    host->replay_until = 0;
    if (sim_member_boot(member) && member->embed != NULL && run->is_replay_slow) {
        delay_replay(run, at);
    }
}

static void start_side(struct run *run, enum side side)
{
    for (unsigned at = 0; at < HOSTS; at++) {
        if (run->hosts[at].side == side) {
            start(run, at);
        }
    }
}

static void add_member(struct run *run, unsigned at, enum side side)
{
    run->hosts[at] = (struct host){.side = side, .joins = settle(run, side) + 1};
    start(run, at);
    (void)settle(run, side);
    run->hosts[at].joins = 0;
}

static void restore(struct run *run, unsigned at, enum side side)
{
    crash(run, at);
    restore_from_image(host_at(run, at), run->snapshot, initial_cluster(run),
                       side == SUCCESSOR ? "new" : "etcd-cluster",
                       run->has_wal_dir ? "/wal" : NULL);
    run->cluster.members[at].why.text[0] = 0;
    run->hosts[at].side = side;
}

/* ---- the predecessor ------------------------------------------------------------------------- */

static void write_old(struct run *run, const char *key)
{
    unsigned leader = settle(run, PREDECESSOR);
    for (unsigned count = 1 + draw(run, 20); count > 0 && leader < HOSTS; count--) {
        cluster_put(&run->cluster, leader, key, 8, 0, &run->ignored);
    }
    (void)settle(run, PREDECESSOR);
}

/* Each has another ID, and is rejected when it is applied, because m1 has one of its URLs. */
static void reject_additions(struct run *run)
{
    unsigned leader = settle(run, PREDECESSOR);
    for (unsigned i = 0; i < RAFT_MEMBERS_MAX + 6 && leader < HOSTS; i++) {
        Etcdserverpb__MemberAddRequest add = ETCDSERVERPB__MEMBER_ADD_REQUEST__INIT;
        struct tally tally = {0};
        char texts[2][32] = {"http://10.0.0.1:2380"};
        char *urls[] = {texts[0], texts[1]};
        snprintf(texts[1], sizeof(texts[1]), "http://10.0.0.9:%u", 3000 + i);
        add.peerurls = urls;
        add.n_peerurls = ARRAY_LEN(urls);
        add.islearner = true;
        cluster_submit(&run->cluster, leader, REQUEST_MEMBER_ADD, &add.base, &tally);
        cluster_wait(&run->cluster, &tally);
        assert_int_equal(tally.last_failure, STATUS_PEER_URL_EXISTS);
    }
}

static void build_predecessor(struct run *run)
{
    unsigned initial = run->procedure == RESTORED_ALONE ? 1 : VOTERS;
    for (unsigned at = 0; at < initial; at++) {
        run->hosts[at].side = PREDECESSOR;
        start(run, at);
    }
    write_old(run, "kept");
    advance(run, 300 * NS_PER_MS);
    run->snapshot = restore_take_image(host_at(run, 0));
    if (draw(run, 3) == 0) {
        for (unsigned at = 0; at < initial; at++) {
            restore(run, at, PREDECESSOR);
            run->cluster.unchecked = "a restore with the same IDs";
        }
        start_side(run, PREDECESSOR);
    }
    for (unsigned at = initial; at < VOTERS; at++) {
        add_member(run, at, PREDECESSOR);
    }
    for (unsigned elections = draw(run, 3); elections > 0; elections--) {
        crash(run, settle(run, PREDECESSOR) % HOSTS);
        start_side(run, PREDECESSOR);
    }
    write_old(run, run->procedure < RESTORED_ALONE ? "kept" : "discarded");
    advance(run, 300 * NS_PER_MS);
}

/* ---- the procedures -------------------------------------------------------------------------- */

/* The survivor may continue from an image that lacks the predecessor's newest member. */
static void force_survivor(struct run *run, unsigned survivor)
{
    unsigned variant = draw(run, 4);
    struct disk *image = sim_disk_clone(sim_host_disk(host_at(run, survivor)));
    sim_disk_crash(image, SIM_CRASH_LOSE, 0);
    if (variant == 0) {
        reject_additions(run);
    }
    if (variant <= 1) {
        add_member(run, SPARE, PREDECESSOR);
    }
    crash_all(run);
    if (variant == 1) {
        sim_host_restore(host_at(run, survivor), image);
    }
    sim_disk_free(&image);
    run->hosts[survivor] =
        (struct host){.side = SUCCESSOR, .is_forced = true, .lacks_a_member = variant == 1};
}

static void recover(struct run *run)
{
    unsigned first = draw(run, VOTERS);
    if (run->procedure == FORCED) {
        force_survivor(run, first);
    } else if (run->procedure == FORCED_COPY) {
        crash(run, first);
        run->hosts[first].side = UNUSED_HOST;
        sim_host_restore(host_at(run, SPARE), sim_host_disk(host_at(run, first)));
        run->hosts[SPARE] = (struct host){.side = SUCCESSOR, .is_forced = true};
    } else if (run->procedure == RESTORED_ALONE) {
        crash_all(run);
        restore(run, 0, SUCCESSOR);
    } else {
        for (unsigned left = VOTERS - draw(run, 2); left > 0; left--) {
            restore(run, (first + left) % VOTERS, SUCCESSOR);
            start_side(run, SUCCESSOR);
            advance(run, draw(run, 5000) * NS_PER_MS);
        }
    }
    start_side(run, SUCCESSOR);
    if (run->hosts[first].lacks_a_member) {
        (void)settle(run, SUCCESSOR);
        advance(run, 300 * NS_PER_MS);
    }
    if ((run->procedure == FORCED || run->procedure == RESTORED_ALONE) && draw(run, 3) == 0) {
        add_member(run, RECRUIT, SUCCESSOR);
    }
}

static void inject_event(struct run *run)
{
    unsigned at = draw(run, HOSTS);
    char key[16];
    if (run->hosts[at].side == UNUSED_HOST) {
        return;
    }
    if (!sim_is_up(host_at(run, at)) || run->cluster.members[at].is_stopped || draw(run, 3) == 0) {
        crash(run, at);
        advance(run, draw(run, 2) * draw(run, 4000) * NS_PER_MS);
        start(run, at);
    } else if (serves(run, at) && run->hosts[at].side == PREDECESSOR) {
        cluster_put(&run->cluster, at, "discarded", 8, 0, &run->ignored);
    } else if (serves(run, at) && run->write_count < WRITES_MAX) {
        snprintf(key, sizeof(key), "k%u", run->write_count);
        cluster_put(&run->cluster, at, key, 8, 0, &run->writes[run->write_count++]);
    }
}

/* Leaves the predecessor's leader without its followers, while the successor replays its WAL. */
static void check_quorum(struct run *run)
{
    static struct tally write; /* It outlives the request. */
    unsigned leader = leader_of(run, PREDECESSOR);
    if (leader == HOSTS || run->has_diverged) {
        return;
    }
    for (unsigned at = 0; at < HOSTS; at++) {
        if (at != leader) {
            crash(run, at);
        }
    }
    write = (struct tally){0};
    cluster_put(&run->cluster, leader, "discarded", 8, 0, &write);
    start_side(run, SUCCESSOR);
    advance(run, 2 * NS_PER_SEC);
    if (write.succeeded > 0) {
        run->failure.text[0] = 0;
        RUN_FAIL(run, "the predecessor has counted its successor in a quorum");
    }
}

static void check_writes(struct run *run)
{
    unsigned leader = settle(run, SUCCESSOR);
    for (unsigned i = 0; i <= run->write_count && leader < HOSTS; i++) {
        char key[16] = "kept";
        if (i < run->write_count && run->writes[i].succeeded > 0) {
            snprintf(key, sizeof(key), "k%u", i);
        }
        if (!has_key(server_at(run, leader), key)) {
            RUN_FAIL(run, "the successor has lost the key %s", key);
        }
    }
}

static void run_seed(struct run *run, uint64_t seed)
{
    *run = (struct run){.procedure = (enum procedure)(seed % PROCEDURES)};
    cluster_create(&run->cluster, seed, HOSTS);
    run->has_wal_dir = draw(run, 2) == 0;
    run->has_join = draw(run, 2) == 0;
    run->has_short_log = draw(run, 4) == 0;
    build_predecessor(run);
    sim_begin_event(run->cluster.sim);
    run->is_replay_slow = draw(run, 3) > 0;
    for (unsigned at = 0; at < HOSTS; at++) {
        cluster_shape(&run->cluster, at, 1 + draw(run, 10 * NS_PER_MS), 0);
    }
    recover(run);
    check_quorum(run);
    start_side(run, PREDECESSOR);
    for (unsigned events = draw(run, 30); events > 0 && !is_over(run); events--) {
        sim_begin_event(run->cluster.sim);
        advance(run, 1 + draw(run, NS_PER_SEC));
        inject_event(run);
    }
    check_writes(run);
    check_quorum(run);
    sim_disk_free(&run->snapshot);
    cluster_discard(&run->cluster);
}

TEST(recovery, a_recovered_cluster_stays_recovered)
{
    static const char *const names[] = {"forced", "forced copy", "restored alone", "rolling"};
    uint64_t first = test_number("SEED", 1);
    uint64_t count = test_number("SEEDS", SEEDS);
    unsigned failures = 0;
    for (uint64_t seed = first; seed < first + count && failures < 100; seed++) {
        struct run run;
        run_seed(&run, seed);
        if (has_failed(&run)) {
            fprintf(stderr, "seed %" PRIu64 ": %s: %s\n", seed, names[run.procedure],
                    run.failure.text);
            failures++;
        }
    }
    assert_int_equal(failures, 0);
}
