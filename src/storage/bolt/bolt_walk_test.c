/* Walks. That each finds what a bucket holds, the model of bolt's other tests sees to, too. */
#include "unit.h"

#include "env/env.h"
#include "env/posix/posix.h"
#include "storage/bolt/bolt_double_fixture.h"
#include "storage/bolt/bolt_priv.h"
#include "test/bolt/bolt_model.h"

#include <stdio.h>

#define NAME SLICE("rows")

static struct bolt *open_file(struct disk *disk, const char *path)
{
    struct bolt *db = NULL;
    struct errbuf why = {0};
    struct bolt_options options = {.no_sync = true, .page_size = 1024};
    if (bolt_open(disk, path, &options, &db, &why) != ERR_OK) {
        fail_msg("%s", why.text);
    }
    return db;
}

static struct bolt *open_fresh(void)
{
    char path[256];
    snprintf(path, sizeof(path), "%s/db", test_dir());
    return open_file(posix_disk(), path);
}

/* Rows first, first + step, … below `end`, all with the same value. */
static void put_rows(struct bolt *db, int first, int step, int end, struct slice value)
{
    struct bolt_tx *tx = NULL;
    struct bolt_bucket *bucket = NULL;
    struct errbuf why = {0};
    assert_int_equal(bolt_write_begin(db, &tx, &why), ERR_OK);
    assert_int_equal(bolt_bucket_ensure(bolt_root(tx), NAME, &bucket), ERR_OK);
    for (int i = first; i < end; i += step) {
        char key[16];
        snprintf(key, sizeof(key), "%08d", i);
        assert_int_equal(bolt_put(bucket, slice_str(key), value), ERR_OK);
    }
    assert_int_equal(bolt_commit(&tx, &why), ERR_OK);
}

static struct bolt_tx *enter(struct bolt *db, struct bolt_walk *walk)
{
    struct bolt_bucket *bucket = NULL;
    struct bolt_tx *tx = bolt_read_begin(db);
    assert_int_equal(bolt_bucket(bolt_root(tx), NAME, &bucket), ERR_OK);
    bolt_walk_enter(walk, bucket);
    return tx;
}

static enum err find(struct bolt_walk *walk, int i, struct slice *out)
{
    char key[16];
    snprintf(key, sizeof(key), "%08d", i);
    return bolt_walk_find(walk, slice_str(key), out);
}

static void assert_row(struct bolt_walk *walk, int i, struct slice value)
{
    struct slice got = SLICE_EMPTY;
    assert_int_equal(find(walk, i, &got), ERR_OK);
    assert_true(slice_eq(got, value));
}

/* Pages of a state that is gone are written again: whoever kept one would find the past. */
TEST(bolt_walk, another_state_is_seen_as_it_is)
{
    struct bolt *db = open_fresh();
    struct bolt_walk *walk = bolt_walk_new();
    for (int round = 0; round < 20; round++) {
        uint8_t byte = (uint8_t)('a' + round);
        put_rows(db, 0, 1, 600, slice_of(&byte, 1));
        struct bolt_tx *tx = enter(db, walk);
        for (int i = 0; i < 600; i++) {
            assert_row(walk, i * 7 % 600, slice_of(&byte, 1));
        }
        bolt_walk_enter(walk, NULL);
        bolt_read_end(&tx);
    }
    bolt_walk_free(&walk);
    bolt_close(&db);
}

TEST(bolt_walk, a_walk_reads_a_page_once_for_the_rows_in_it)
{
    struct bolt *db = open_fresh();
    struct bolt_walk *walk = bolt_walk_new();
    put_rows(db, 0, 1, 5000, SLICE("0123456789012345678901234567890123456789"));
    struct bolt_tx *tx = enter(db, walk);
    uint64_t pages = bolt_tx_size(tx) / 1024;
    for (int i = 0; i < 5000; i++) {
        assert_row(walk, i, SLICE("0123456789012345678901234567890123456789"));
    }
    assert_true(bolt_walk_pages(walk) > 200);
    assert_true(bolt_walk_pages(walk) <= pages);
    bolt_walk_free(&walk);
    bolt_read_end(&tx);
    bolt_close(&db);
}

TEST(bolt_walk, values_longer_than_a_page)
{
    static uint8_t bytes[200000];
    struct bolt *db = open_fresh();
    struct bolt_walk *walk = bolt_walk_new();
    size_t lens[] = {10, 900, 1100, 5000, 65000, 66000, sizeof(bytes)};
    memset(bytes, 'x', sizeof(bytes));
    for (int i = 0; i < (int)ARRAY_LEN(lens); i++) {
        put_rows(db, i, 1, i + 1, slice_of(bytes, lens[i]));
    }
    struct bolt_tx *tx = enter(db, walk);
    for (int i = 0; i < 1000; i++) {
        int row = i * i % (int)ARRAY_LEN(lens);
        assert_row(walk, row, slice_of(bytes, lens[row]));
    }
    bolt_walk_free(&walk);
    bolt_read_end(&tx);
    bolt_close(&db);
}

/* A page cache that holds exactly what was read. */
static struct {
    bool is_broken;
    bool has_unit[1024];
    unsigned reads;
} cache;

static enum err read_into_cache(struct file *file, void *data, size_t len, uint64_t offset,
                                size_t *n_out, struct errbuf *why)
{
    if (cache.is_broken) {
        return errf(why, ERR_IO, "the sector is unreadable");
    }
    cache.reads++;
    for (size_t unit = offset / FILE_CACHE_UNIT; unit * FILE_CACHE_UNIT < offset + len; unit++) {
        cache.has_unit[unit] = true;
    }
    return posix_disk()->ops->pread(file, data, len, offset, n_out, why);
}

static uint64_t look_into_cache(struct file *file, struct slice map, uint64_t offset)
{
    uint64_t bits = 0;
    for (unsigned i = 0; i < 64; i++) {
        bits |= (uint64_t)cache.has_unit[offset / FILE_CACHE_UNIT + i] << i;
    }
    return bits;
}

TEST(bolt_walk, a_cold_row_is_fetched_once_and_then_found_without_waiting)
{
    static const uint8_t value[6000];
    struct disk_ops ops = *posix_disk()->ops;
    struct disk disk = {.ops = &ops};
    char *path = mem_printf("%s/db", test_dir());
    struct bolt *db = open_file(&disk, path);
    struct bolt_walk *walk = bolt_walk_new();
    struct bolt_bucket *bucket = NULL;
    struct slice got;
    put_rows(db, 0, 1, 200, slice_of(value, sizeof(value)));
    struct bolt_tx *tx = enter(db, walk);
    assert_int_equal(bolt_bucket(bolt_root(tx), NAME, &bucket), ERR_OK);
    ops.map_fetch = NULL; /* The kernel may ignore advice. */
    ops.pread = read_into_cache;
    ops.cached = look_into_cache;
    for (int i = 0; i < 200; i += 7) {
        char key[16];
        snprintf(key, sizeof(key), "%08d", i);
        memset(&cache, 0, sizeof(cache));
        bolt_forget_cached(db);
        bolt_walk_expect(walk,
                         i % 2 == 0 ? sizeof(value) : 1); /* A wrong length costs one more read. */
        for (int is_cached = 0; is_cached <= 1; is_cached++) {
            bolt_tx_set_no_wait(tx, true);
            assert_int_equal(bolt_get(bucket, slice_str(key), &got),
                             is_cached ? ERR_OK : ERR_AGAIN);
            bolt_tx_set_no_wait(tx, false);
            cache.reads = 0;
            bolt_walk_enter(walk, bucket);
            assert_row(walk, i, slice_of(value, sizeof(value)));
            assert_in_range(cache.reads, !is_cached, is_cached ? 0 : 4);
        }
    }
    memset(&cache, 0, sizeof(cache));
    cache.is_broken = true;
    bolt_forget_cached(db);
    assert_int_equal(find(walk, 0, &got), ERR_IO);
    assert_non_null(strstr(bolt_tx_why(tx), "the sector is unreadable"));
    bolt_walk_free(&walk);
    bolt_read_end(&tx);
    bolt_close(&db);
    mem_free(path);
}

TEST(bolt_walk, misses_do_not_mislead)
{
    struct bolt *db = open_fresh();
    struct bolt_walk *walk = bolt_walk_new();
    struct slice got;
    put_rows(db, 10, 10, 5000, SLICE("ten"));
    struct bolt_tx *tx = enter(db, walk);
    for (int i = 0; i < 5020; i++) {
        bool is_there = i > 0 && i % 10 == 0 && i < 5000;
        assert_int_equal(find(walk, i, &got), is_there ? ERR_OK : ERR_NOT_FOUND);
    }
    bolt_walk_free(&walk);
    bolt_read_end(&tx);
    bolt_close(&db);
}

TEST(bolt_walk, damage_is_named_and_walked_around)
{
    struct bolt_double *d = bolt_double_new();
    struct bolt *db = open_file(&d->disk, d->path);
    struct bolt_walk *walk = bolt_walk_new();
    struct slice got;
    put_rows(db, 0, 1, 200, SLICE("0123456789012345678901234567890123456789"));
    struct bolt_tx *tx = enter(db, walk);
    struct bolt_page branch;
    struct bolt_elem second;
    struct bolt_bucket *bucket = NULL;
    assert_int_equal(bolt_bucket(bolt_root(tx), NAME, &bucket), ERR_OK);
    assert_int_equal(bolt__page_get(tx, bucket->root, EXTENT_PAGE, &branch), ERR_OK);
    assert_true(bolt__page_elem(&branch, 1, &second));
    put_le64(d->live.data + second.pgno * 1024, 77);
    unsigned failed = 0;
    for (int i = 0; i < 200; i++) {
        enum err err = find(walk, i, &got);
        failed += err == ERR_CORRUPT;
        assert_true(err == ERR_OK || err == ERR_CORRUPT);
    }
    assert_true(failed > 0);
    assert_true(failed < 100);
    char want[64];
    snprintf(want, sizeof(want), "page %llu has the header of page 77",
             (unsigned long long)second.pgno);
    assert_non_null(strstr(bolt_tx_why(tx), want));
    bolt_walk_free(&walk);
    bolt_read_end(&tx);
    bolt_close(&db);
    bolt_double_free(&d);
}

/* Pages 0 and 1 are the meta pages. */
TEST(bolt_walk, a_child_that_is_no_page_is_damage)
{
    for (uint64_t child = 0; child < 2; child++) {
        struct bolt_double *d = bolt_double_new();
        struct bolt *db = open_file(&d->disk, d->path);
        struct bolt_walk *walk = bolt_walk_new();
        struct slice got;
        put_rows(db, 0, 1, 200, SLICE("0123456789012345678901234567890123456789"));
        struct bolt_tx *tx = bolt_read_begin(db);
        struct bolt_bucket *bucket = NULL;
        assert_int_equal(bolt_bucket(bolt_root(tx), NAME, &bucket), ERR_OK);
        uint8_t *branch = d->live.data + bucket->root * 1024;
        put_le64(branch + PAGE_HEADER_LEN + ELEM_LEN + 8, child);
        size_t seal = PAGE_HEADER_LEN + (size_t)get_le16(branch + 10) * ELEM_LEN;
        bolt__checksum_put(branch, 1024, get_le64(branch + seal + 4)); /* its checksum is right */
        bolt__sums_clear(db->sums, bucket->root);
        bolt_walk_enter(walk, bucket);
        unsigned failed = 0;
        for (int i = 0; i < 200; i++) {
            enum err err = find(walk, i, &got);
            failed += err == ERR_CORRUPT;
            assert_true(err == ERR_OK || err == ERR_CORRUPT);
        }
        assert_in_range(failed, 1, 99);
        char want[80];
        snprintf(want, sizeof(want), "reference to page %llu, outside of 2..",
                 (unsigned long long)child);
        assert_non_null(strstr(bolt_tx_why(tx), want));
        bolt_walk_free(&walk);
        bolt_read_end(&tx);
        bolt_close(&db);
        bolt_double_free(&d);
    }
}
