/* Compaction by itself and checks for corruption, in a whole member on a simulated clock. */
#include "server/server_fixture.h"

/* What the member has logged. */
static struct buf lines;

static void keep_line(void *, enum log_level, struct slice text)
{
    buf_append_slice(&lines, text);
}

static struct config *config_with(const char *const *flags, size_t count)
{
    const char *argv[16] = {
        "etcd",
        "--name=m1",
        "--data-dir=/data",
        "--heartbeat-interval=500",
        "--election-timeout=2500",
    };
    static const char *const environ_none[] = {NULL};
    int argc = 5;
    for (size_t i = 0; i < count; i++) {
        argv[argc++] = flags[i];
    }
    struct disk *disk = sim_disk_new();
    struct config *config = NULL;
    int status = 0;
    struct config_input in = {
        .argc = argc,
        .argv = argv,
        .environ = environ_none,
        .disk = disk,
        .clock = world_clock,
        .standard_out = {keep_line, NULL},
        .standard_error = {keep_line, NULL},
    };
    assert_int_equal(config_load(&in, &config, &status), CONFIG_RUN);
    sim_disk_free(&disk);
    return config;
}

static void open_with(struct world *w, const char *const *flags, size_t count)
{
    buf_reset(&lines);
    world_open(w, config_with(flags, count), sim_disk_new());
}

static void close_all(struct world *w)
{
    struct config *config = (struct config *)(uintptr_t)w->config;
    world_check(w);
    world_close(w);
    sim_disk_free(&w->disk);
    config_free(&config);
    buf_fini(&lines);
}

#define MINUTE (60 * NS_PER_SEC)

static void run_for(struct world *w, uint64_t ns)
{
    mono_ns until = env_now_mono(w->env) + ns;
    while (env_now_mono(w->env) < until) {
        loop_turn(w->loop, true);
    }
}

static void put(struct world *w)
{
    call_end(w, call_submit(w, call_put("key", "value")), STATUS_OK);
}

static bool is_compacted(struct world *w, int64_t revision)
{
    return mvcc_is_compacted(w->server->machine->mvcc, revision);
}

static unsigned times(const char *text)
{
    unsigned count = 0;
    for (const char *at = strstr(buf_cstr(&lines), text); at != NULL; at = strstr(at + 1, text)) {
        count++;
    }
    return count;
}

/* One put a minute: revision r is written after r - 2 minutes. */
static void put_for(struct world *w, unsigned minutes)
{
    for (unsigned i = 0; i < minutes; i++) {
        put(w);
        run_for(w, MINUTE);
    }
}

TEST(server_compactor, a_period_keeps_what_is_younger)
{
    static const char *const flags[] = {"--auto-compaction-retention=30m"};
    struct world w;
    open_with(&w, flags, 1);
    put_for(&w, 29);
    assert_int_equal(times("starting auto periodic compaction"), 0);
    put_for(&w, 5); /* the sample of the start is compacted at 30 minutes */
    assert_int_equal(times("completed auto periodic compaction"), 1);
    put_for(&w, 30); /* and 30 minutes later what was new at the half hour */
    assert_int_equal(times("completed auto periodic compaction"), 2);
    assert_true(is_compacted(&w, 28));
    assert_false(is_compacted(&w, 40));
    assert_non_null(strstr(buf_cstr(&lines), "\"compact-period\":\"30m0s\",\"took\":\""));
    close_all(&w);
}

TEST(server_compactor, long_periods_are_compacted_every_hour)
{
    static const char *const flags[] = {"--auto-compaction-retention=3"};
    struct world w;
    open_with(&w, flags, 1);
    put_for(&w, 179);
    assert_int_equal(times("starting auto periodic compaction"), 0);
    put_for(&w, 60 + 8);
    assert_int_equal(times("completed auto periodic compaction"), 2);
    assert_true(is_compacted(&w, 50));
    assert_false(is_compacted(&w, 80));
    close_all(&w);
}

TEST(server_compactor, an_idle_store_is_compacted_once)
{
    static const char *const flags[] = {"--auto-compaction-retention=10m"};
    struct world w;
    open_with(&w, flags, 1);
    put_for(&w, 3);
    run_for(&w, 120 * MINUTE);
    assert_int_equal(times("starting auto periodic compaction"),
                     times("completed auto periodic compaction"));
    assert_true(times("starting auto periodic compaction") <= 2);
    assert_true(is_compacted(&w, 4));
    close_all(&w);
}

TEST(server_compactor, a_number_of_revisions_is_kept)
{
    static const char *const flags[] = {"--auto-compaction-mode=revision",
                                        "--auto-compaction-retention=10"};
    struct world w;
    open_with(&w, flags, 2);
    put_for(&w, 4);
    run_for(&w, 2 * MINUTE); /* there are only five */
    assert_int_equal(times("auto revision compaction"), 0);
    for (unsigned i = 0; i < 20; i++) {
        put(&w);
    }
    run_for(&w, 5 * MINUTE);
    assert_int_equal(times("completed auto revision compaction"), 1);
    assert_true(is_compacted(&w, 15));
    assert_false(is_compacted(&w, 16));
    run_for(&w, 20 * MINUTE); /* nothing is new */
    assert_int_equal(times("starting auto revision compaction"), 1);
    assert_non_null(strstr(buf_cstr(&lines), "\"revision-compaction-retention\":10"));
    close_all(&w);
}

TEST(server_compactor, what_a_client_has_compacted_counts_as_done)
{
    static const char *const flags[] = {"--auto-compaction-retention=10m"};
    struct world w;
    open_with(&w, flags, 1);
    put_for(&w, 9);
    call_end(&w, call_submit(&w, call_compact(9, false)), STATUS_OK);
    put_for(&w, 3);
    assert_int_equal(times("failed auto periodic compaction"), 0);
    assert_int_equal(times("completed auto periodic compaction"), 1);
    close_all(&w);
}

TEST(server_compactor, a_restart_begins_a_period_anew)
{
    static const char *const flags[] = {"--auto-compaction-retention=30m"};
    struct world w;
    open_with(&w, flags, 1);
    put_for(&w, 25);
    world_restart(&w);
    put_for(&w, 25);
    assert_int_equal(times("starting auto periodic compaction"), 0);
    put_for(&w, 8);
    assert_int_equal(times("completed auto periodic compaction"), 1);
    assert_true(is_compacted(&w, 26));
    assert_false(is_compacted(&w, 30));
    close_all(&w);
}

/* ---- checks for corruption ------------------------------------------------------------------- */

TEST(server_corruption, a_restarted_member_checks_its_data)
{
    static const char *const flags[] = {"--experimental-initial-corrupt-check=true"};
    struct world w;
    open_with(&w, flags, 1);
    put_for(&w, 1);
    assert_int_equal(times("initial corruption check"), 0); /* compatibility: not a new one */
    world_restart(&w);
    run_for(&w, MINUTE);
    assert_int_equal(times("starting initial corruption check"), 1);
    assert_int_equal(times("initial corruption checking passed; no corruption"), 1);
    close_all(&w);
}

TEST(server_corruption, periodic_checks_go_on_without_an_alarm)
{
    static const char *const flags[] = {"--corrupt-check-time=5m",
                                        "--feature-gates=CompactHashCheck=true",
                                        "--compact-hash-check-time=10m"};
    struct world w;
    open_with(&w, flags, 3);
    put_for(&w, 21);
    assert_int_equal(times("enabled corruption checking"), 1);
    assert_int_equal(times("finished peer corruption check"), 4);
    assert_int_equal(times("starting compact hash check"), 2);
    assert_int_equal(times("found hash mismatch"), 0);
    assert_int_equal(server_alarm_count(w.server), 0);
    close_all(&w);
}

/* The hash's view would keep every page that the removal frees. */
TEST(server_corruption, a_compaction_removes_its_rows_after_its_hash)
{
    struct world w;
    open_with(&w, NULL, 0);
    put_for(&w, 1);
    call_end(&w, call_submit(&w, call_compact(mvcc_revision(w.server->machine->mvcc), true)),
             STATUS_OK);
    run_for(&w, MINUTE);
    const char *hashed = strstr(buf_cstr(&lines), "storing new hash");
    assert_non_null(hashed);
    assert_non_null(strstr(hashed, "finished scheduled compaction"));
    close_all(&w);
}

TEST(server_corruption, compactions_of_a_large_database_are_hashed_only_for_the_check)
{
    static const char *const flags[] = {"--feature-gates=CompactHashCheck=true"};
    for (size_t has_check = 0; has_check < 2; has_check++) {
        struct world w;
        open_with(&w, flags, has_check);
        for (unsigned is_large = 0; is_large < 2; is_large++) {
            w.server->tasks->compaction_hash_bytes_max =
                is_large ? 1 : SERVER_COMPACTION_HASH_BYTES_MAX;
            put_for(&w, 1);
            call_end(&w,
                     call_submit(&w, call_compact(mvcc_revision(w.server->machine->mvcc), true)),
                     STATUS_OK);
            run_for(&w, MINUTE);
        }
        assert_int_equal(times("storing new hash"), 1 + has_check);
        close_all(&w);
    }
}
