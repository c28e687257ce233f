#include "base/mem.h"
#include "env/posix/posix.h"
#include "sim/env/manual_env.h"
#include "storage/backend/backend.h"
#include "unit.h"

#define ROWS 12000
#define ROW_LEN 6000 /* two pages each: the file is larger than what is read as a whole */

/* What has been fetched from the map. */
static struct {
    const uint8_t *base;
    uint64_t len;
} fetched[1000];
static size_t fetched_count;

static void note_fetch(struct file *file, const uint8_t *base, uint64_t len)
{
    assert_true(fetched_count < ARRAY_LEN(fetched));
    fetched[fetched_count].base = base;
    fetched[fetched_count++].len = len;
    posix_disk()->ops->map_fetch(file, base, len);
}

static bool was_fetched(const uint8_t *at)
{
    for (size_t i = 0; i < fetched_count; i++) {
        if (at >= fetched[i].base && at < fetched[i].base + fetched[i].len) {
            return true;
        }
    }
    return false;
}

static void put_rows(struct backend *backend)
{
    for (int64_t main = 1; main <= ROWS; main++) {
        struct chunk *chunk;
        uint8_t *bytes = backend_row_alloc(backend, ROW_LEN, &chunk);
        memset(bytes, (int)(main % 251), ROW_LEN);
        backend_put_row(backend, (struct revision){.main = main}, false, slice_of(bytes, ROW_LEN),
                        chunk);
        chunk_unref(chunk);
    }
}

TEST(backend_fetch, the_pages_of_rows_are_asked_for_and_few_others)
{
    struct disk_ops ops = *posix_disk()->ops;
    struct disk disk = {.ops = &ops};
    struct manual_env manual;
    struct backend *backend;
    struct errbuf why;
    char *path = mem_printf("%s/db", test_dir());
    struct backend_options options = {.env = &manual.env, .path = path, .no_sync = true};
    ops.map_fetch = note_fetch;
    manual_env_init(&manual, &disk);
    assert_int_equal(backend_open(&options, &backend, &why), ERR_OK);
    put_rows(backend);
    backend_force_commit(backend, mem_free, NULL);
    manual_settle(&manual);

    struct revision revs[] = {{1, 0}, {2, 0}, {700, 0}, {6000, 0}, {6001, 0}, {ROWS, 0}};
    struct slice rows[ARRAY_LEN(revs)]; /* Only their addresses are used after the commit. */
    struct slice other;
    for (size_t i = 0; i < ARRAY_LEN(revs); i++) {
        assert_true(backend_get_row(backend, revs[i], &rows[i]));
        backend_delete_row(backend, revs[i], false);
    }
    assert_true(backend_get_row(backend, (struct revision){.main = 3000}, &other));
    backend_force_commit(backend, mem_free, NULL);
    manual_settle(&manual);
    uint64_t bytes = 0;
    for (size_t i = 0; i < ARRAY_LEN(revs); i++) {
        assert_true(was_fetched(rows[i].data));
        assert_true(was_fetched(rows[i].data + rows[i].len - 1));
    }
    for (size_t i = 0; i < fetched_count; i++) {
        bytes += fetched[i].len;
    }
    assert_true(bytes < (1 << 20));
    assert_false(was_fetched(other.data));
    backend_close(&backend);
    mem_free(path);
}
