/* When writes reach the database file, in simulated time. */
#include "storage/backend/backend.h"

#include "env/loop.h"
#include "sim/env/sim.h"
#include "unit.h"

#define STEP_MS 10
#define COMMIT_MS (2 * STEP_MS) /* from the start of a commit until the loop hears of its end */

struct world {
    struct disk *disk;
    struct env *env;
    struct loop *loop;
    struct backend *backend;
    uint64_t index; /* of the last entry, and its revision */
};

static void open_world(struct world *w, uint32_t interval_ms)
{
    *w = (struct world){.disk = sim_disk_new()};
    w->env = sim_env_new(1, w->disk);
    w->loop = loop_new(w->env);
    const struct backend_options options = {
        .env = w->env, .loop = w->loop, .path = "db", .batch_interval_ms = interval_ms};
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

TEST(backend_interval, a_flush_commits_at_once_and_waits_neither_for_the_wal_nor_for_space)
{
    struct world w;
    open_world(&w, 100);
    put(&w, 100);
    backend_limit_commits(w.backend, w.index - 1);
    assert_true(backend_flush_entries(w.backend));
    backend_limit_commits(w.backend, UINT64_MAX);
    assert_false(backend_flush_entries(w.backend));
    pass(&w, COMMIT_MS);
    assert_int_equal(backend_committed_index(w.backend), w.index);
    assert_true(backend_flush_entries(w.backend));

    sim_disk_set_capacity(w.disk, 1);
    for (unsigned i = 0; i < 16 && backend_space(w.backend) != BACKEND_SPACE_OUT; i++) {
        put(&w, (size_t)4 << 20); /* The file has a reserve. */
        pass(&w, 100 + COMMIT_MS);
    }
    assert_true(backend_committed_index(w.backend) < w.index);
    assert_true(backend_flush_entries(w.backend));
    sim_disk_set_capacity(w.disk, 0);
    close_world(&w);
}

TEST(backend_interval, the_file_lags_by_one_interval_at_any_pace_of_writes)
{
    static const struct {
        uint32_t option_ms;
        unsigned interval_ms;
        unsigned gap_ms;
    } cases[] = {{0, 100, 10}, {0, 100, 50}, {0, 100, 250}, {5000, 5000, 100}};
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct world w;
        uint64_t lag_max = 0;
        open_world(&w, cases[i].option_ms);
        for (unsigned puts = 0; puts < 200; puts++) {
            put(&w, 100);
            pass(&w, cases[i].gap_ms);
            uint64_t lag = w.index - backend_committed_index(w.backend);
            lag_max = lag > lag_max ? lag : lag_max;
        }
        assert_in_range(lag_max + 1, cases[i].interval_ms / cases[i].gap_ms,
                        (cases[i].interval_ms + COMMIT_MS) / cases[i].gap_ms + 1);
        close_world(&w);
    }
}
