/* When the database file gives space back, in simulated time. */
#include "storage/backend/backend.h"

#include "base/mem.h"
#include "env/env.h"
#include "env/loop.h"
#include "sim/env/sim.h"
#include "storage/backend/backend_check_fixture.h"
#include "unit.h"

FILE_TIER(TIER_FULL);

#define MIB ((uint64_t)1 << 20)
#define ROW_BYTES 64000
#define MINUTE (60 * NS_PER_SEC)
#define DELAY (10 * MINUTE)

struct world {
    struct disk *disk;
    struct env *env;
    struct loop *loop;
    struct backend *backend;
    int64_t revision; /* of the last row */
    uint64_t commits; /* with rows */
};

static void count_commit(void *ctx, const struct backend_commit *)
{
    ++*(uint64_t *)ctx;
}

static void open_backend(struct world *w)
{
    struct errbuf why = {0};
    struct backend_options options = {.env = w->env,
                                      .loop = w->loop,
                                      .path = "db",
                                      .reserve_bytes = 4 * MIB,
                                      .on_commit = count_commit,
                                      .ctx = &w->commits};
    assert_int_equal(backend_open(&options, &w->backend, &why), ERR_OK);
}

static void open_world(struct world *w)
{
    *w = (struct world){.disk = sim_disk_new()};
    w->env = sim_env_new(1, w->disk);
    w->loop = loop_new(w->env);
    open_backend(w);
}

static void close_world(struct world *w)
{
    backend_close(&w->backend);
    loop_free(&w->loop);
    sim_env_free(&w->env);
    sim_disk_free(&w->disk);
}

static void pass(struct world *w, uint64_t ns)
{
    mono_ns end = sim_env_now(w->env) + ns;
    while (sim_env_now(w->env) < end) {
        sim_env_advance(w->env, 50 * NS_PER_MS);
        loop_turn(w->loop, false);
    }
}

static void put_rows(struct world *w, unsigned count)
{
    static uint8_t row[ROW_BYTES];
    for (unsigned i = 0; i < count; i++) {
        struct chunk *chunk;
        uint8_t *bytes = backend_row_alloc(w->backend, sizeof(row), &chunk);
        memcpy(bytes, row, sizeof(row));
        backend_put_row(w->backend, (struct revision){.main = ++w->revision}, false,
                        slice_of(bytes, sizeof(row)), chunk);
        chunk_unref(chunk);
    }
    pass(w, NS_PER_SEC);
}

/* All rows from `first` to `last`. */
static void delete_rows(struct world *w, int64_t first, int64_t last)
{
    for (int64_t main = first; main <= last; main++) {
        backend_delete_row(w->backend, (struct revision){.main = main}, false);
    }
    pass(w, NS_PER_SEC);
}

static uint64_t size_of(struct world *w)
{
    struct backend_stats stats;
    backend_stats(w->backend, &stats);
    return stats.size;
}

static uint64_t file_size_of(struct world *w)
{
    struct file_info info;
    assert_int_equal(disk_stat(w->disk, "db", &info, NULL), ERR_OK);
    return info.size;
}

/* 64 MB, then the first nine tenths of it are deleted. */
static void fill_and_delete(struct world *w)
{
    put_rows(w, 1000);
    delete_rows(w, 1, 900);
    assert_true(size_of(w) > 60 * MIB);
}

TEST(backend_shrink, what_has_been_free_for_the_delay_is_given_back_though_nobody_writes)
{
    struct world w;
    open_world(&w);
    backend_set_shrink(w.backend, DELAY, false);
    fill_and_delete(&w);
    uint64_t commits = w.commits;
    pass(&w, DELAY - 10 * NS_PER_SEC);
    assert_true(size_of(&w) > 60 * MIB);
    pass(&w, 2 * DELAY);
    assert_true(size_of(&w) < 10 * MIB);
    assert_true(file_size_of(&w) < 48 * MIB); /* with the reserve, and room to grow twice */
    assert_true(file_size_of(&w) >= size_of(&w) + 4 * MIB);
    assert_int_equal(w.commits, commits); /* on_commit() hears of those with rows alone */
    for (int64_t main = 901; main <= 1000; main++) {
        struct slice row;
        assert_true(backend_get_row(w.backend, (struct revision){.main = main}, &row));
        assert_int_equal(row.len, ROW_BYTES);
    }
    backend_check(w.backend);
    close_world(&w);
}

/* A crash comes after the commit that gives the end of the file up, and before it is cut off. */
TEST(backend_shrink, the_end_that_a_crash_has_left_is_cut_off_later)
{
    struct world w;
    struct file *file = NULL;
    open_world(&w);
    put_rows(&w, 10);
    backend_close(&w.backend);
    assert_int_equal(disk_open(w.disk, "db", FILE_READ | FILE_WRITE, &file, NULL), ERR_OK);
    assert_int_equal(file_truncate(file, 200 * MIB, NULL), ERR_OK);
    file_close(&file);
    open_backend(&w);
    backend_set_shrink(w.backend, DELAY, false);
    pass(&w, DELAY - 10 * NS_PER_SEC);
    assert_int_equal(file_size_of(&w), 200 * MIB);
    pass(&w, MINUTE);
    assert_true(file_size_of(&w) < 48 * MIB);
    backend_check(w.backend);
    close_world(&w);
}

/* Between two compactions a store fills what the first one has freed. */
TEST(backend_shrink, what_is_needed_again_before_the_delay_is_over_stays)
{
    struct world w;
    open_world(&w);
    backend_set_shrink(w.backend, DELAY, false);
    put_rows(&w, 1000);
    uint64_t size = 0;
    for (unsigned round = 0; round < 8; round++) {
        delete_rows(&w, w.revision - 999, w.revision - 100);
        pass(&w, 5 * MINUTE);
        put_rows(&w, 900);
        if (round == 1) {
            size = size_of(&w);
        }
        if (round > 1) {
            assert_int_equal(size_of(&w), size);
        }
    }
    close_world(&w);
}

TEST(backend_shrink, without_a_delay_nothing_is_given_back_and_urgently_everything_at_once)
{
    struct world w;
    open_world(&w);
    fill_and_delete(&w);
    backend_set_shrink(w.backend, 0, true);
    pass(&w, 3 * DELAY);
    assert_true(size_of(&w) > 60 * MIB);
    backend_set_shrink(w.backend, DELAY, true);
    pass(&w, 20 * NS_PER_SEC);
    assert_true(size_of(&w) < 8 * MIB);
    backend_set_shrink(w.backend, 0, false);
    put_rows(&w, 100);
    close_world(&w);
}

static void note_defragmented(void *ctx, enum err err, const char *)
{
    assert_int_equal(err, ERR_OK);
    *(bool *)ctx = true;
}

TEST(backend_shrink, a_snapshot_and_a_defragmentation_go_on_beside_it)
{
    struct world w;
    bool is_done = false;
    open_world(&w);
    put_rows(&w, 1000);
    struct bolt_tx *tx = backend_snapshot_begin(w.backend);
    delete_rows(&w, 1, 900);
    backend_set_shrink(w.backend, DELAY, true);
    pass(&w, 10 * NS_PER_SEC);
    assert_true(file_size_of(&w) > 60 * MIB); /* the snapshot is read to its end */
    backend_snapshot_end(w.backend, &tx);
    backend_defrag(w.backend, note_defragmented, &is_done);
    pass(&w, MINUTE);
    assert_true(is_done);
    assert_true(size_of(&w) < 10 * MIB);
    backend_check(w.backend);
    close_world(&w);
}
