/* The backend under sustained writes, in simulated time: background work neither falls behind nor
 * grows the file. */
#include "storage/backend/backend.h"

#include "base/mem.h"
#include "env/env.h"
#include "env/loop.h"
#include "sim/env/sim.h"
#include "unit.h"

#define ROW_BYTES 8000
#define LIVE_ROWS 2000 /* 16 MB */
#define JOB_NS (100 * NS_PER_MS)

struct world {
    struct disk *disk;
    struct env *env;
    struct loop *loop;
    struct backend *backend;
    int64_t revision; /* of the last row */
};

static void open_world(struct world *w, uint64_t scrub_interval_ns)
{
    struct errbuf why = {0};
    *w = (struct world){.disk = sim_disk_new()};
    w->env = sim_env_new(1, w->disk);
    w->loop = loop_new(w->env);
    struct backend_options options = {
        .env = w->env, .loop = w->loop, .path = "db", .scrub_interval_ns = scrub_interval_ns};
    assert_int_equal(backend_open(&options, &w->backend, &why), ERR_OK);
    sim_env_delay_jobs(w->env, JOB_NS);
}

static void close_world(struct world *w)
{
    backend_close(&w->backend);
    loop_free(&w->loop);
    sim_env_free(&w->env);
    sim_disk_free(&w->disk);
}

/* Adds rows, removes all but the newest LIVE_ROWS as compaction would, and lets one job finish. */
static void churn(struct world *w, unsigned count)
{
    for (unsigned i = 0; i < count; i++) {
        struct chunk *chunk;
        uint8_t *bytes = backend_row_alloc(w->backend, ROW_BYTES, &chunk);
        memset(bytes, 'x', ROW_BYTES);
        backend_put_row(w->backend, (struct revision){.main = ++w->revision}, false,
                        slice_of(bytes, ROW_BYTES), chunk);
        chunk_unref(chunk);
        if (w->revision > LIVE_ROWS) {
            backend_delete_row(w->backend, (struct revision){.main = w->revision - LIVE_ROWS},
                               false);
        }
    }
    backend_retry(w->backend);
    sim_env_advance(w->env, JOB_NS);
    loop_turn(w->loop, false);
}

static uint64_t db_size(const struct world *w)
{
    struct backend_stats stats;
    backend_stats(w->backend, &stats);
    return stats.size;
}

/* Returns the size at which the file has leveled off. */
static uint64_t warm_up(struct world *w, unsigned rows_per_commit)
{
    while (w->revision < LIVE_ROWS + 10 * rows_per_commit) {
        churn(w, rows_per_commit);
    }
    return db_size(w);
}

TEST(backend_pace, a_scrub_under_writes_ends_and_does_not_grow_the_file)
{
    enum { ROWS = 100 }; /* per commit: more than a slice of the scrub reads */
    struct world w;
    struct backend_scrub_stats scrub;
    open_world(&w, 40 * JOB_NS);
    uint64_t size = warm_up(&w, ROWS);
    backend_scrub_stats(w.backend, &scrub);
    assert_int_equal(scrub.pages, 0);
    for (unsigned i = 0; i < 200 && scrub.passes == 0; i++) {
        churn(&w, ROWS);
        backend_scrub_stats(w.backend, &scrub);
    }
    assert_int_equal(scrub.passes, 1);
    assert_in_range(db_size(&w), 1, size + size / 5);
    close_world(&w);
}

static void note_defragmented(void *ctx, enum err err, const char *)
{
    assert_int_equal(err, ERR_OK);
    *(bool *)ctx = true;
}

TEST(backend_pace, a_defragmentation_outpaces_the_writes)
{
    enum { ROWS = 100 }; /* per commit: three times the smallest slice */
    struct world w;
    bool is_done = false;
    open_world(&w, 0);
    (void)warm_up(&w, ROWS);
    int64_t before = w.revision;
    backend_defrag(w.backend, note_defragmented, &is_done);
    while (!is_done && w.revision - before < 2 * LIVE_ROWS) {
        churn(&w, ROWS);
    }
    assert_true(is_done);
    close_world(&w);
}
