/* The scrub's schedule across restarts, on a simulated clock. */
#include "env/loop.h"
#include "sim/env/sim.h"
#include "storage/backend/backend.h"
#include "unit.h"

#define HOUR_NS (3600 * NS_PER_SEC)
#define DAY_NS (24 * HOUR_NS)
#define ROW_BYTES 1000

struct world {
    struct disk *disk;
    struct env *env;
    struct loop *loop;
    struct timer alarm; /* stops the clock at the end of a life */
    uint64_t interval_ns;
    struct backend_scrub_stats total; /* of all lives */
};

static struct backend *backend_of(struct world *w)
{
    struct backend *backend = NULL;
    const struct backend_options options = {.env = w->env,
                                            .loop = w->loop,
                                            .path = "db",
                                            .scrub_dir = ".",
                                            .scrub_interval_ns = w->interval_ns};
    assert_int_equal(backend_open(&options, &backend, NULL), ERR_OK);
    return backend;
}

static void scrub_test_on_alarm(struct timer *)
{
}

static void world_open(struct world *w, uint64_t interval_ns, int64_t rows)
{
    *w = (struct world){.disk = sim_disk_new(), .interval_ns = interval_ns};
    w->env = sim_env_new(1, w->disk);
    w->loop = loop_new(w->env);
    timer_init(&w->alarm, scrub_test_on_alarm);
    struct backend *backend = backend_of(w);
    backend_begin(backend);
    for (int64_t main = 1; main <= rows; main++) {
        struct chunk *chunk;
        uint8_t *bytes = backend_row_alloc(backend, ROW_BYTES, &chunk);
        memset(bytes, 'x', ROW_BYTES);
        backend_put_row(backend, (struct revision){.main = main}, false, slice_of(bytes, ROW_BYTES),
                        chunk);
        chunk_unref(chunk);
    }
    backend_end(backend, 1, 1);
    backend_close(&backend);
}

static void world_close(struct world *w)
{
    loop_free(&w->loop);
    sim_env_free(&w->env);
    sim_disk_free(&w->disk);
}

/* One process, from its start to its exit. */
static void live(struct world *w, uint64_t ns)
{
    struct backend_scrub_stats stats;
    loop_turn(w->loop, false);
    struct backend *backend = backend_of(w);
    timer_start(w->loop, &w->alarm, loop_now(w->loop) + ns);
    while (timer_running(&w->alarm)) {
        loop_turn(w->loop, true);
    }
    backend_scrub_stats(backend, &stats);
    backend_close(&backend);
    w->total.passes += stats.passes;
    w->total.pages += stats.pages;
    w->total.record_errors += stats.record_errors;
}

TEST(backend_scrub, hourly_restarts_scrub_once_a_day_whatever_the_wall_clock_does)
{
    static const int64_t jumps_ns[] = {0, -(int64_t)HOUR_NS, -30 * (int64_t)DAY_NS};
    for (size_t i = 0; i < ARRAY_LEN(jumps_ns); i++) {
        struct world w;
        world_open(&w, DAY_NS, 10);
        for (unsigned hour = 0; hour < 3 * 24 + 12; hour++) {
            live(&w, HOUR_NS);
            sim_env_jump_wall(w.env, jumps_ns[i]);
        }
        assert_int_equal(w.total.passes, 4); /* The first is due for lack of a record. */
        assert_int_equal(w.total.record_errors, 0);
        world_close(&w);
    }
}

TEST(backend_scrub, downtime_counts)
{
    struct world w;
    world_open(&w, DAY_NS, 10);
    live(&w, HOUR_NS);
    sim_env_advance(w.env, DAY_NS / 2);
    live(&w, HOUR_NS);
    assert_int_equal(w.total.passes, 1);
    sim_env_advance(w.env, DAY_NS / 2);
    live(&w, HOUR_NS);
    assert_int_equal(w.total.passes, 2);
    world_close(&w);
}

TEST(backend_scrub, a_missing_or_corrupt_record_makes_a_pass_due)
{
    struct world w;
    world_open(&w, DAY_NS, 10);
    live(&w, HOUR_NS);
    assert_true(sim_disk_flip(w.disk, "scrub", 20, 0));
    live(&w, HOUR_NS);
    assert_int_equal(w.total.passes, 2);
    assert_int_equal(disk_write_file(w.disk, "scrub", SLICE_EMPTY, NULL), ERR_OK);
    live(&w, HOUR_NS);
    assert_int_equal(w.total.record_errors, 2);
    assert_int_equal(disk_unlink(w.disk, "scrub", NULL), ERR_OK);
    sim_disk_fail(w.disk, SIM_OP_WRITE, "scrub", 1, UINT64_MAX, ERR_NOSPACE);
    live(&w, HOUR_NS);
    assert_int_equal(w.total.passes, 4);
    assert_true(w.total.record_errors > 2);
    world_close(&w);
}

TEST(backend_scrub, a_pass_that_outlasts_the_process_continues_in_the_next)
{
    struct world w;
    world_open(&w, 160 * NS_PER_SEC, 3000);
    live(&w, 20 * NS_PER_SEC);
    assert_int_equal(w.total.passes, 1);
    uint64_t pages = w.total.pages;
    sim_env_advance(w.env, DAY_NS);
    sim_env_delay_jobs(w.env, NS_PER_SEC);
    unsigned lives = 0;
    for (; w.total.passes == 1 && lives < 20; lives++) {
        live(&w, 12500 * NS_PER_MS); /* The pass starts after 10 s, and a slice takes 1 s. */
    }
    assert_in_range(lives, 3, 10);
    assert_in_range(w.total.pages, pages + pages / 2, 3 * pages);
    world_close(&w);
}
