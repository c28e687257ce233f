/* Reads of rows that are not in the page cache, that compaction has removed, or that are corrupt. */
#include "state/mvcc/mvcc_priv.h"

#include "sim/env/manual_env.h"
#include "state/mvcc/mvcc_check_fixture.h"
#include "unit.h"

#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

struct fixture {
    struct manual_env manual;
    struct loop *loop; /* Without one, the backend always waits for the disk. */
    struct disk *disk;
    struct disk_ops ops;
    struct backend *backend;
    struct mvcc *store;
    uint64_t index;
};

static const struct key_range all_keys = {.kind = KEY_FROM};
static const uint8_t value[5000]; /* too large for a bucket that is stored inline */

static uint64_t nothing_cached(struct file *file, struct slice map, uint64_t offset)
{
    return 0;
}

static void begin(struct fixture *f)
{
    backend_begin(f->backend);
    mvcc_begin(f->store);
}

static void end(struct fixture *f)
{
    mvcc_end(f->store);
    backend_end(f->backend, ++f->index, 1);
}

static void on_committed(void *)
{
}

/* Key "a" is put in revisions 2 and 3, and deleted in 4. Key "b" is put in 5. No row is in memory. */
static void setup(struct fixture *f)
{
    struct errbuf why;
    *f = (struct fixture){.disk = sim_disk_new()};
    f->ops = *f->disk->ops;
    f->ops.cached = nothing_cached;
    f->disk->ops = &f->ops;
    manual_env_init(&f->manual, f->disk);
    f->loop = loop_new(&f->manual.env);
    struct backend_options options = {
        .env = &f->manual.env, .loop = f->loop, .path = "/db", .no_sync = true};
    assert_int_equal(backend_open(&options, &f->backend, &why), ERR_OK);
    assert_int_equal(mvcc_open(&(struct mvcc_options){.backend = f->backend}, &f->store, &why),
                     ERR_OK);
    for (const char *key = "aa-b"; *key != '\0'; key++) {
        begin(f);
        if (*key == '-') {
            mvcc_delete(f->store, &all_keys);
        } else {
            mvcc_put(f->store, slice_of(key, 1), slice_of(value, sizeof(value)), 0);
        }
        end(f);
    }
    backend_force_commit(f->backend, on_committed, NULL);
    manual_settle(&f->manual);
}

static void teardown(struct fixture *f)
{
    mvcc_close(&f->store);
    manual_settle(&f->manual);
    backend_close(&f->backend);
    loop_free(&f->loop);
    sim_disk_free(&f->disk);
}

static void compact_all(struct fixture *f)
{
    assert_int_equal(mvcc_compact(f->store, mvcc_revision(f->store)), ERR_OK);
    while (mvcc_compact_step(f->store) >= 0) {
        manual_settle(&f->manual);
    }
}

static bool count_row(void *rows, struct revision rev, bool is_delete, struct slice row)
{
    assert_int_equal(is_delete, rev.main == 4);
    assert_true(is_delete || row.len > sizeof(value));
    ++*(unsigned *)rows;
    return true;
}

TEST(mvcc_read, the_history_of_a_key_lists_its_cold_rows_or_waits_for_them)
{
    struct fixture f;
    struct read_list cold = {0};
    unsigned rows = 0;
    setup(&f);
    mvcc_try_key_history(f.store, SLICE("a"), 1, count_row, &rows, &cold);
    assert_int_equal(rows, 0);
    assert_int_equal(cold.count, 2);
    mvcc_key_history(f.store, SLICE("a"), 1, count_row, &rows);
    assert_int_equal(rows, 3);
    read_list_fini(&cold);
    teardown(&f);
}

TEST(mvcc_read, a_cold_tombstone_is_listed_or_waited_for)
{
    const struct key_change tombstone = {.rev = {.main = 4}};
    struct fixture f;
    struct read_list cold = {0};
    unsigned rows = 0;
    setup(&f);
    mvcc_try_changes(f.store, &tombstone, 1, count_row, &rows, &cold);
    assert_int_equal(rows, 0);
    assert_false(read_list_is_empty(&cold));
    mvcc_try_changes(f.store, &tombstone, 1, count_row, &rows, NULL);
    assert_int_equal(rows, 1);
    read_list_fini(&cold);
    teardown(&f);
}

TEST(mvcc_read, a_compacted_deletion_still_counts_as_a_change)
{
    const struct key_range a = key_range_of(SLICE("a"), SLICE_EMPTY);
    struct fixture f;
    setup(&f);
    compact_all(&f);
    assert_true(mvcc_may_have_changed(f.store, &a, 3));
    assert_false(mvcc_may_have_changed(f.store, &a, 5));
    teardown(&f);
}

TEST(mvcc_read, a_detached_read_gets_its_row_with_or_without_a_compaction)
{
    for (int compacts = 0; compacts <= 1; compacts++) {
        struct fixture f;
        struct mvcc_read read;
        struct slice raw = SLICE_EMPTY;
        struct mvcc_row row;
        setup(&f);
        assert_int_equal(mvcc_read_open(f.store, &all_keys, 3, &read), ERR_OK);
        mvcc_read_detach(&read, MVCC_NEED_REST);
        if (compacts) {
            compact_all(&f);
        }
        assert_true(mvcc_read_next(&read, &raw));
        assert_int_equal(mvcc_row_parse(raw, &row), ERR_OK);
        assert_int_equal(row.mod, 3);
        mvcc_read_close(&read);
        teardown(&f);
    }
}

TEST(mvcc_read, a_read_beside_another_is_current_until_a_transaction_writes)
{
    struct fixture f;
    struct mvcc_read first;
    setup(&f);
    assert_int_equal(mvcc_read_open(f.store, &all_keys, 0, &first), ERR_OK);
    begin(&f);
    for (int writes = 0; writes <= 1; writes++) {
        struct mvcc_read second;
        mvcc_read_open_beside(&first, &all_keys, &second);
        assert_int_equal(second.is_current, writes == 0);
        mvcc_read_close(&second);
        mvcc_put(f.store, SLICE("c"), SLICE_EMPTY, 0);
    }
    end(&f);
    mvcc_read_close(&first);
    teardown(&f);
}

TEST(mvcc_read, prefetching_reports_a_selection_that_has_given_up)
{
    struct key_selection selection = {.range = all_keys, .filter = KEY_BOUNDS_ALL, .wanted = 1};
    struct fixture f;
    struct read_list cold = {0};
    uint64_t budget = UINT64_MAX;
    setup(&f);
    assert_true(mvcc_prefetch_selection(f.store, &selection, &budget, &cold));
    assert_int_equal(cold.count, 1);
    /* Every leaf gets keys of revisions 6 and 8, so that its bounds do not exclude 7. */
    for (uint64_t revision = 6; revision <= 8; revision++) {
        begin(&f);
        for (uint64_t i = 0; i < (revision == 7 ? 1 : 5000); i++) {
            uint8_t key[8];
            put_be64(key, 2 * i + (revision > 6));
            mvcc_put(f.store, slice_of(key, sizeof(key)), SLICE_EMPTY, 0);
        }
        end(&f);
    }
    selection.filter.mod = (struct revision_span){7, 7};
    assert_false(mvcc_prefetch_selection(f.store, &selection, &budget, &cold));
    read_list_fini(&cold);
    teardown(&f);
}

TEST(mvcc_read, the_statistics_count_puts_and_deletions)
{
    struct fixture f;
    struct mvcc_stats stats;
    setup(&f);
    mvcc_stats(f.store, &stats);
    assert_int_equal(stats.puts, 3);
    assert_int_equal(stats.put_bytes, 3 * (1 + sizeof(value)));
    assert_int_equal(stats.deletes, 1);
    teardown(&f);
}

static void exit_if_invalid(const char *message)
{
    /* Unlike _exit(), this writes the coverage data. */
    exit(strstr(message, "not a valid") != NULL ? EXIT_SUCCESS : EXIT_FAILURE);
}

TEST(mvcc_read, a_row_without_a_key_is_fatal)
{
    struct fixture f;
    int status;
    setup(&f);
    fflush(stdout);
    pid_t child = fork();
    assert_true(child >= 0);
    if (child == 0) {
        struct mvcc_row row;
        fatal_hook_set(exit_if_invalid);
        mvcc__parse(f.store, (struct revision){.main = 2}, SLICE("\x18\x02"), &row);
        _exit(EXIT_FAILURE);
    }
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_int_equal(status, 0);
    teardown(&f);
}
