/* When writes reach the database file, in simulated time. */
#include "storage/backend/backend.h"

#include "env/loop.h"
#include "env/sim/sim.h"
#include "unit.h"

#define STEP_MS 10
#define PROMPT_MS (100 + 2 * STEP_MS)
#define QUIET_MS 2000
#define DEFERRAL_MS 10000
#define NO_QUOTA ((uint64_t)INT64_MAX)

struct world {
    struct disk *disk;
    struct env *env;
    struct loop *loop;
    struct backend *backend;
    uint64_t index; /* of the last entry, and its revision */
};

static void open_world(struct world *w, uint32_t deferral_ms, uint64_t quota_bytes)
{
    *w = (struct world){.disk = sim_disk_new()};
    w->env = sim_env_new(1, w->disk);
    w->loop = loop_new(w->env);
    const struct backend_options options = {.env = w->env,
                                            .loop = w->loop,
                                            .path = "db",
                                            .deferral_ms = deferral_ms,
                                            .quota_bytes = quota_bytes};
    struct errbuf why;
    assert_int_equal(backend_open(&options, &w->backend, &why), ERR_OK);
}

static void close_world(struct world *w)
{
    backend_close(&w->backend);
    loop_free(&w->loop);
    sim_env_free(&w->env);
    sim_disk_free(&w->disk);
}

static void pass(struct world *w, unsigned ms)
{
    for (unsigned i = 0; i < ms / STEP_MS; i++) {
        sim_env_advance(w->env, STEP_MS * NS_PER_MS);
        loop_turn(w->loop, false);
    }
}

static void put(struct world *w, size_t len)
{
    struct chunk *chunk;
    backend_begin(w->backend);
    uint8_t *bytes = backend_row_alloc(w->backend, len, &chunk);
    memset(bytes, 'x', len);
    backend_put_row(w->backend, (struct revision){.main = (int64_t)++w->index}, false,
                    slice_of(bytes, len), chunk);
    chunk_unref(chunk);
    backend_end(w->backend, w->index, 1);
}

static void trickle(struct world *w, unsigned count, unsigned gap_ms)
{
    for (unsigned i = 0; i < count; i++) {
        put(w, 100);
        pass(w, gap_ms);
    }
}

static struct backend_stats stats_of(const struct world *w)
{
    struct backend_stats stats;
    backend_stats(w->backend, &stats);
    return stats;
}

static void begin_deferring(struct world *w)
{
    trickle(w, 15, PROMPT_MS);
    assert_true(backend_is_deferring(w->backend));
    assert_true(backend_committed_index(w->backend) < w->index);
}

TEST(backend_defer, a_flush_commits_at_once_and_waits_neither_for_the_wal_nor_for_space)
{
    struct world w;
    open_world(&w, DEFERRAL_MS, NO_QUOTA);
    begin_deferring(&w);
    backend_limit_commits(w.backend, w.index - 1);
    assert_true(backend_flush_entries(w.backend));
    backend_limit_commits(w.backend, UINT64_MAX);
    assert_false(backend_flush_entries(w.backend));
    pass(&w, 2 * STEP_MS);
    assert_int_equal(backend_committed_index(w.backend), w.index);
    assert_true(backend_flush_entries(w.backend));

    sim_disk_set_capacity(w.disk, 1);
    for (unsigned i = 0; i < 16 && backend_space(w.backend) != BACKEND_SPACE_OUT; i++) {
        put(&w, (size_t)4 << 20); /* The file has a reserve. */
        pass(&w, PROMPT_MS);
    }
    assert_true(backend_committed_index(w.backend) < w.index);
    assert_true(backend_flush_entries(w.backend));
    sim_disk_set_capacity(w.disk, 0);
    close_world(&w);
}

TEST(backend_defer, a_trickle_of_any_pace_is_committed_seldom_but_in_time)
{
    static const unsigned gaps_ms[] = {50, 100, 250, 1000};
    for (size_t i = 0; i < ARRAY_LEN(gaps_ms); i++) {
        struct world w;
        open_world(&w, DEFERRAL_MS, NO_QUOTA);
        trickle(&w, 15, gaps_ms[i]);
        uint64_t before = stats_of(&w).commits;
        for (unsigned ms = 0; ms < 5 * DEFERRAL_MS; ms += gaps_ms[i]) {
            trickle(&w, 1, gaps_ms[i]);
            assert_in_range(w.index - backend_committed_index(w.backend), 0,
                            DEFERRAL_MS / gaps_ms[i] + 1);
        }
        assert_in_range(stats_of(&w).commits - before, 4, 6);
        close_world(&w);
    }
}

TEST(backend_defer, a_script_finds_its_writes_in_the_file_after_each_quiet_period)
{
    struct world w;
    open_world(&w, DEFERRAL_MS, NO_QUOTA);
    for (unsigned puts = 1; puts <= 1000; puts *= 10) {
        for (unsigned bursts = 0; bursts < 5; bursts++) {
            trickle(&w, puts, STEP_MS);
            pass(&w, PROMPT_MS);
            assert_int_equal(backend_committed_index(w.backend), w.index);
        }
        begin_deferring(&w);
        pass(&w, QUIET_MS);
        assert_int_equal(backend_committed_index(w.backend), w.index);
        assert_false(backend_is_deferring(w.backend));
    }
    close_world(&w);
}

TEST(backend_defer, only_keys_and_leases_wait)
{
    for (enum backend_bucket bucket = 0; bucket <= BUCKET_COUNT; bucket++) {
        for (int is_delete = 0; is_delete <= 1; is_delete++) {
            struct world w;
            open_world(&w, DEFERRAL_MS, NO_QUOTA);
            begin_deferring(&w);
            uint64_t index = w.index;
            if (bucket == BUCKET_COUNT) {
                backend_set_conf_state(w.backend, SLICE("{}"));
            } else if (bucket == BUCKET_KEY) { /* as compaction does */
                backend_delete_row(w.backend, (struct revision){.main = 1}, false);
            } else if (is_delete) {
                backend_delete(w.backend, bucket, SLICE("k"));
            } else {
                backend_put(w.backend, bucket, SLICE("k"), SLICE("v"));
            }
            trickle(&w, PROMPT_MS / STEP_MS, STEP_MS);
            assert_int_equal(backend_committed_index(w.backend) < index, bucket == BUCKET_LEASE);
            close_world(&w);
        }
    }
}

TEST(backend_defer, neither_many_bytes_nor_many_batches_wait)
{
    struct world w;
    open_world(&w, DEFERRAL_MS, NO_QUOTA);
    begin_deferring(&w);
    put(&w, 64 << 10);
    pass(&w, PROMPT_MS);
    assert_int_equal(backend_committed_index(w.backend), w.index);
    for (unsigned i = 0; i < 10; i++) {
        put(&w, 1);
        struct backend_view *view = backend_view_begin(w.backend);
        backend_view_end(&view);
    }
    pass(&w, PROMPT_MS);
    assert_int_equal(backend_committed_index(w.backend), w.index);
    close_world(&w);
}

TEST(backend_defer, the_write_that_reaches_the_quota_is_committed_promptly)
{
    enum { QUOTA = 1 << 20 };
    for (size_t len = 700; len < 40000; len *= 3) {
        struct world w;
        uint64_t committed = 0;
        open_world(&w, DEFERRAL_MS, QUOTA);
        begin_deferring(&w);
        while (stats_of(&w).size < QUOTA) {
            committed = backend_committed_index(w.backend);
            put(&w, len);
            pass(&w, PROMPT_MS);
        }
        assert_int_equal(committed, w.index - 1);
        close_world(&w);
    }
}

TEST(backend_defer, nothing_waits_without_the_option)
{
    struct world w;
    open_world(&w, 0, NO_QUOTA);
    trickle(&w, 30, PROMPT_MS);
    assert_int_equal(stats_of(&w).commits, 30);
    close_world(&w);
}
