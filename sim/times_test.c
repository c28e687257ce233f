/* The revision that members give for a time, compared with the simulator's true clock, under pauses,
 * hanging disks, slow and cut links, and restarts.
 *
 * SEED and SEEDS choose the runs. SIM_BUG plants a bug. */
#include "cluster_fixture.h"

#include "codec/proto/pb.h"
#include "programs/undo/time_point.h"

#include "unit.h"

#include <stdio.h>
#include <stdlib.h>

FILE_TIER(TIER_FULL);

#define SEEDS 12
#define FAULTS 8
#define REVISIONS_MAX 8192
#define QUERY_EVERY_MS 430
/* Times are truncated to milliseconds, and the window grows with the age of a point. */
#define ROUNDING_MS 1
#define AGING_MS 100

struct run {
    struct cluster cluster;
    struct sim_rng writer_rng;
    struct tally puts;
    mono_ns paused_until[CLUSTER_MEMBERS_MAX];
    int64_t clock_offset_ms;
    int64_t clock_error_s; /* of member 0 */
    /* The truth: when the first member applied each revision. */
    int64_t written_ms[REVISIONS_MAX];
    int64_t revision;
};

static int64_t true_ms(const struct run *run)
{
    return (int64_t)(sim_now(run->cluster.sim) / NS_PER_MS) + run->clock_offset_ms;
}

static int64_t true_revision(const struct run *run, int64_t ms)
{
    int64_t revision = run->revision;
    while (revision > 1 && run->written_ms[revision] > ms) {
        revision--;
    }
    return revision;
}

static struct run *run_new(uint64_t seed, unsigned members)
{
    /* A member that was away for a while gets a snapshot. */
    static const char *const flags[] = {"--snapshot-count=20",
                                        "--experimental-snapshot-catchup-entries=5", NULL};
    struct run *run = NEW(struct run);
    cluster_open(&run->cluster, seed, members, flags);
    run->writer_rng = sim_derive_rng(run->cluster.sim, "writer", 0);
    sim_enter(run->cluster.members[0].host);
    wall_ns wall = env_now_wall(sim_host_env(run->cluster.members[0].host));
    sim_leave(run->cluster.members[0].host);
    run->clock_offset_ms = (wall - (wall_ns)sim_now(run->cluster.sim)) / (wall_ns)NS_PER_MS;
    run->revision = 1;
    return run;
}

static void run_free(struct run **run)
{
    cluster_close(&(*run)->cluster);
    mem_free(*run);
    *run = NULL;
}

static void step(struct run *run)
{
    if (run->cluster.count == 1 && !sim_is_up(run->cluster.members[0].host)) {
        cluster_run(&run->cluster, 10 * NS_PER_MS); /* No host has a next event. */
        return;
    }
    const struct sim_host *host = sim_step(run->cluster.sim);
    for (unsigned at = 0; at < run->cluster.count; at++) {
        if (run->cluster.members[at].host != host || !sim_is_up(host)) {
            continue;
        }
        int64_t revision = mvcc_revision(cluster_server(&run->cluster, at)->machine->mvcc);
        assert_true(revision < REVISIONS_MAX);
        while (run->revision < revision) {
            run->written_ms[++run->revision] = true_ms(run);
        }
    }
}

/* Writes through random members, with pauses of up to `pause_ms`. */
static void write_for(struct run *run, uint64_t ms, uint64_t pause_ms)
{
    struct cluster *cluster = &run->cluster;
    mono_ns end = sim_now(cluster->sim) + ms * NS_PER_MS;
    while (sim_now(cluster->sim) < end) {
        unsigned at = (unsigned)sim_rng_below(&run->writer_rng, cluster->count);
        if (sim_is_up(cluster->members[at].host) && run->paused_until[at] < sim_now(cluster->sim)) {
            cluster_put(cluster, at, "k", 1, 0, &run->puts);
        }
        mono_ns next =
            sim_now(cluster->sim) + (1 + sim_rng_below(&run->writer_rng, pause_ms)) * NS_PER_MS;
        while (sim_now(cluster->sim) < next && sim_now(cluster->sim) < end) {
            step(run);
        }
    }
}

static void pause_member(struct run *run, unsigned at, uint64_t ms)
{
    run->paused_until[at] = sim_now(run->cluster.sim) + ms * NS_PER_MS;
    sim_host_pause(run->cluster.members[at].host, run->paused_until[at]);
}

static void inject_fault(struct run *run)
{
    struct cluster *cluster = &run->cluster;
    struct sim_rng *rng = sim_rng(cluster->sim);
    unsigned at = (unsigned)sim_rng_below(rng, cluster->count);
    struct sim_host *host = cluster->members[at].host;
    uint64_t ms = 500 + sim_rng_below(rng, 8000);
    uint64_t pause_ms = sim_rng_chance(rng, 50) ? 200 : 4000;
    switch (sim_rng_below(rng, 5)) {
    case 0:
        pause_member(run, at, ms);
        break;
    case 1:
        sim_host_delay(host, ms * NS_PER_MS / (1 + sim_rng_below(rng, 3)));
        break;
    case 2:
        sim_kill(host, sim_rng_chance(rng, 50) ? SIM_DEATH_POWER : SIM_DEATH_KILL);
        break;
    case 3: /* Heartbeats keep coming, but late. */
        for (uint64_t delay_ms = 400; delay_ms < ms / 2; delay_ms += 400) {
            cluster_shape(cluster, at, delay_ms * NS_PER_MS, 0);
            write_for(run, 500, pause_ms);
        }
        break;
    default:
        for (unsigned other = 0; other < cluster->count; other++) {
            cluster_link(cluster, other, at)->is_cut = true;
        }
    }
    write_for(run, ms, pause_ms);
    sim_host_delay(host, 0);
    cluster_shape(cluster, at, 50 * NS_PER_US, 0);
    if (!sim_is_up(host)) {
        cluster_boot(cluster, at);
    }
    write_for(run, sim_rng_below(rng, 4000), pause_ms);
}

/* ---- queries --------------------------------------------------------------------------------- */

struct query {
    struct server_request request;
    bool is_done;
};

static void query_on_done(struct server_request *request)
{
    CONTAINER_OF(request, struct query, request)->is_done = true;
}

static const Etcdcpb__PointsResponse *query_points(struct run *run, unsigned at, int64_t ms,
                                                   struct arena *out)
{
    struct sim_host *host = run->cluster.members[at].host;
    struct server *server = cluster_server(&run->cluster, at);
    Etcdcpb__PointsRequest message = time_point_request(ms);
    struct arena arena;
    void *reply = NULL;
    arena_init(&arena);
    struct query query = {.request = {.kind = REQUEST_TIMES,
                                      .message = &message,
                                      .arena = &arena,
                                      .started = loop_now(server->loop),
                                      .done = query_on_done}};
    sim_enter(host);
    server_submit(server, &query.request);
    sim_leave(host);
    while (!query.is_done) {
        step(run);
    }
    assert_int_equal(query.request.status, STATUS_OK);
    struct slice bytes = query.request.reply;
    bytes.data = arena_dup(out, bytes.data, bytes.len);
    sim_enter(host);
    arena_fini(&arena);
    sim_leave(host);
    assert_int_equal(pb_decode(out, &etcdcpb__points_response__descriptor, bytes, &reply, NULL),
                     ERR_OK);
    assert_true(time_point_is_valid(reply));
    return reply;
}

/* Sets found[i] to the result of member i alone, and found[count] to that of all together. */
static void find(struct run *run, int64_t ms, struct time_point *found)
{
    const Etcdcpb__PointsResponse *replies[CLUSTER_MEMBERS_MAX] = {0};
    unsigned count = run->cluster.count;
    struct arena arena;
    arena_init(&arena);
    for (unsigned at = 0; at < count; at++) {
        replies[at] = query_points(run, at, ms, &arena);
        found[at] = time_point_find(&replies[at], 1, ms);
    }
    found[count] = time_point_find(replies, count, ms);
    arena_fini(&arena);
}

/* Returns true if the revision was current at some moment of the `error_ms` before the time. */
static bool is_right(const struct run *run, const struct time_point *found, int64_t ms,
                     int64_t error_ms)
{
    return found->result == TIME_POINT_FOUND && found->is_verified &&
           found->before.revision >= true_revision(run, ms - error_ms) &&
           found->before.revision <= true_revision(run, ms + ROUNDING_MS);
}

/* Returns false after printing the first wrong result. */
static bool run_seed(uint64_t seed, unsigned *queries, unsigned *known)
{
    static const unsigned sizes[] = {3, 3, 3, 3, 5, 1};
    struct run *run = run_new(seed, sizes[seed % ARRAY_LEN(sizes)]);
    unsigned count = run->cluster.count;
    bool is_good = true;
    int64_t begin_ms = true_ms(run);
    for (unsigned i = 0; i < FAULTS; i++) {
        inject_fault(run);
    }
    int64_t end_ms = true_ms(run);
    write_for(run, 25000, 25000); /* The jobs of a hanging disk complete. */
    for (int64_t ms = begin_ms; ms < end_ms && is_good; ms += QUERY_EVERY_MS) {
        struct time_point found[CLUSTER_MEMBERS_MAX + 1] = {0};
        find(run, ms, found);
        for (unsigned at = 0; at <= count && is_good; at++) {
            is_good = found[at].result == TIME_POINT_GAP ||
                      found[at].result == TIME_POINT_TOO_OLD ||
                      is_right(run, &found[at], ms, TIMELINE_WINDOW_MS + AGING_MS);
            if (!is_good) {
                fprintf(stderr,
                        "seed %" PRIu64 ": wrong time: member %u of %u has result %d and revision "
                        "%" PRId64 " at %" PRId64 " ms, when the cluster had %" PRId64 "\n",
                        seed, at, count, (int)found[at].result, found[at].before.revision,
                        ms - begin_ms, true_revision(run, ms));
            }
        }
        *queries += 1;
        *known += found[count].result == TIME_POINT_FOUND;
    }
    run_free(&run);
    return is_good;
}

TEST(times, a_member_gives_the_revision_of_a_time_or_none)
{
    uint64_t first = test_number("SEED", 1);
    uint64_t count = test_number("SEEDS", SEEDS);
    unsigned failures = 0;
    unsigned queries = 0;
    unsigned known = 0;
    for (uint64_t seed = first; seed < first + count; seed++) {
        failures += !run_seed(seed, &queries, &known);
    }
    assert_int_equal(failures, 0);
    /* Only elections and the crashes of a single member leave a time unknown to all. */
    assert_true(count < SEEDS || known > queries / 10 * 8);
}

TEST(times, healthy_distant_members_are_exact_to_a_second_and_a_round_trip)
{
    struct run *run = run_new(1, 3);
    for (unsigned at = 0; at < 3; at++) {
        cluster_shape(&run->cluster, at, 50 * NS_PER_MS, 0);
        sim_host_delay(run->cluster.members[at].host, 25 * NS_PER_MS);
    }
    int64_t begin_ms = true_ms(run);
    write_for(run, 8000, 50);
    write_for(run, 20000, 4000);
    for (int64_t ms = begin_ms, end_ms = true_ms(run); ms < end_ms; ms += QUERY_EVERY_MS) {
        struct time_point found[4] = {0};
        find(run, ms, found);
        for (unsigned at = 0; at <= 3; at++) {
            assert_true(is_right(run, &found[at], ms, TIMELINE_STEP_MS + 300));
        }
    }
    run_free(&run);
}

TEST(times, a_paused_follower_admits_it_and_the_others_know)
{
    struct run *run = run_new(1, 3);
    struct time_point found[4] = {0};
    unsigned paused = run->cluster.followers[0];
    write_for(run, 2000, 500);
    pause_member(run, paused, 3000);
    int64_t ms = true_ms(run) + 1500;
    write_for(run, 6000, 200);
    find(run, ms, found);
    assert_int_equal(found[paused].result, TIME_POINT_GAP);
    assert_true(is_right(run, &found[3], ms, TIMELINE_STEP_MS));
    run_free(&run);
}

/* ---- wrong clocks ---------------------------------------------------------------------------- */

/* A host boots with the true time. Its first log line precedes the start of the server. */
static void set_clock_at_boot(void *ctx, const struct sim_member *member, struct slice)
{
    int64_t *seconds = ctx;
    sim_env_jump_wall(sim_host_env(member->host), *seconds * (int64_t)NS_PER_SEC);
    *seconds = 0;
}

static void step_clock(struct run *run, int64_t seconds, bool restarts)
{
    struct sim_member *member = &run->cluster.members[0];
    run->clock_error_s += seconds;
    if (!restarts) {
        sim_env_jump_wall(sim_host_env(member->host), seconds * (int64_t)NS_PER_SEC);
        return;
    }
    sim_kill(member->host, SIM_DEATH_KILL);
    write_for(run, 1000, 500);
    seconds = run->clock_error_s;
    member->log = set_clock_at_boot;
    member->log_ctx = &seconds;
    cluster_boot(&run->cluster, 0);
    member->log = NULL;
    member->log_ctx = NULL;
    assert_int_equal(seconds, 0);
}

/* Requires the right revision from member 0 and from all together, or else an error. */
static void expect_times(struct run *run, int64_t ms, int64_t end_ms, bool may_fail)
{
    for (; ms < end_ms; ms += 2 * QUERY_EVERY_MS) {
        struct time_point found[4] = {0};
        find(run, ms, found);
        for (unsigned at = 0; at <= run->cluster.count; at += run->cluster.count) {
            assert_true((may_fail && found[at].result != TIME_POINT_FOUND) ||
                        is_right(run, &found[at], ms, TIMELINE_WINDOW_MS + AGING_MS));
        }
    }
}

TEST(times, a_wrong_clock_leaves_no_wrong_time)
{
    static const int64_t errors_s[] = {-3600, -6, 6, 3600};
    for (unsigned i = 0; i < 8 * ARRAY_LEN(errors_s); i++) {
        if ((i & 4) != 0 && !test_is_long()) {
            continue; /* Three members take several times as long. */
        }
        bool boots_wrong = (i & 1) != 0;
        bool boots_right = (i & 2) != 0;
        struct run *run = run_new(i + 1, (i & 4) != 0 ? 3 : 1);
        int64_t begin_ms = true_ms(run);
        print_message("# case %u\n", i);
        write_for(run, 8000, 900);
        step_clock(run, errors_s[i / 8], boots_wrong);
        write_for(run, 10000, 900);
        step_clock(run, -errors_s[i / 8], boots_right);
        write_for(run, 8000, 900);
        int64_t end_ms = true_ms(run);
        for (unsigned starts = 0; starts < 2; starts++) {
            write_for(run, 4000, 900);
            expect_times(run, begin_ms, begin_ms + 5000, boots_right);
            expect_times(run, begin_ms + 5000, end_ms - 3000, true);
            expect_times(run, end_ms - 3000, end_ms, false);
            step_clock(run, 0, true);
        }
        run_free(&run);
    }
}

TEST(times, a_step_after_a_long_run_leaves_the_earlier_times_unverified)
{
    struct run *run = run_new(1, 1);
    struct time_point found[2] = {0};
    int64_t ms = true_ms(run) + 5000;
    write_for(run, 700000, 60000);
    step_clock(run, 60, false);
    cluster_run(&run->cluster, 5 * NS_PER_SEC);
    find(run, ms, found);
    assert_int_equal(found[0].result, TIME_POINT_FOUND);
    assert_false(found[0].is_verified);
    find(run, true_ms(run) + 59000, found);
    assert_true(found[0].is_verified);
    run_free(&run);
}
