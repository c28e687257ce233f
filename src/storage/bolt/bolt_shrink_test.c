/* Pages move to the front and the file is cut: all data stays, no page is lost or used twice, no
 * reader and no crash meets the end of the file. */
#include "unit.h"

#include "env/env.h"
#include "env/posix/posix.h"
#include "sim/env/sim.h"
#include "storage/bolt/bolt_check_fixture.h"
#include "storage/bolt/bolt_priv.h"
#include "test/bolt/bolt_model.h"

#include <inttypes.h>
#include <stdio.h>

FILE_TIER(TIER_FULL);

#define MIB ((uint64_t)1 << 20)

static struct bolt *open_db(struct disk *disk, const char *name, struct bolt_options options)
{
    struct bolt *db = NULL;
    struct errbuf why = {0};
    if (bolt_open(disk, name, &options, &db, &why) != ERR_OK) {
        fail_msg("%s", why.text);
    }
    return db;
}

static char path[256];

static const char *fresh_path(void)
{
    snprintf(path, sizeof(path), "%s/db", test_dir());
    return path;
}

static struct bolt_tx *write_begin(struct bolt *db)
{
    struct bolt_tx *tx = NULL;
    struct errbuf why = {0};
    if (bolt_write_begin(db, &tx, &why) != ERR_OK) {
        fail_msg("%s", why.text);
    }
    return tx;
}

static void commit(struct bolt_tx **tx)
{
    struct errbuf why = {0};
    if (bolt_commit(tx, &why) != ERR_OK) {
        fail_msg("%s", why.text);
    }
}

static void check(struct bolt *db, const struct model *model)
{
    struct bolt_tx *tx = bolt_read_begin(db);
    struct errbuf why = {0};
    if (bolt_check(tx, &why) != ERR_OK) {
        fail_msg("%s", why.text);
    }
    if (model != NULL) {
        model_compare(model, bolt_root(tx));
    }
    bolt_read_end(&tx);
    bolt__db_check(db);
    bolt__branches_check(db);
}

static uint64_t size_of(struct bolt *db)
{
    struct bolt_tx *tx = bolt_read_begin(db);
    uint64_t size = bolt_tx_size(tx);
    bolt_read_end(&tx);
    return size;
}

static uint64_t in_use(struct bolt *db)
{
    struct bolt_tx *tx = bolt_read_begin(db);
    uint64_t size = bolt_tx_size_in_use(tx);
    bolt_read_end(&tx);
    return size;
}

static bool truncate_once(struct bolt *db)
{
    struct errbuf why = {0};
    bool is_shorter = false;
    assert_int_equal(bolt_truncate(db, &is_shorter, &why), ERR_OK);
    return is_shorter;
}

/* One commit that moves; whether anything came of it. */
static bool shrink_once(struct bolt *db, uint64_t budget)
{
    uint64_t moved = 0;
    uint64_t before = size_of(db);
    struct bolt_tx *tx = write_begin(db);
    assert_int_equal(bolt_move_pages(tx, budget, &moved), ERR_OK);
    commit(&tx);
    uint64_t after = size_of(db);
    assert_true(after <= before);
    return truncate_once(db) || moved > 0 || after < before;
}

/* Until nothing more comes of it. */
static unsigned shrink(struct bolt *db, uint64_t budget)
{
    unsigned commits = 0;
    while (shrink_once(db, budget) || shrink_once(db, budget)) {
        commits++;
        assert_true(commits < 100000);
    }
    return commits;
}

static void put_rows(struct bolt *db, unsigned from, unsigned count, size_t len)
{
    uint8_t *value = mem_alloc(len);
    memset(value, 'v', len);
    struct bolt_tx *tx = write_begin(db);
    struct bolt_bucket *bucket = NULL;
    assert_int_equal(bolt_bucket_ensure(bolt_root(tx), SLICE("key"), &bucket), ERR_OK);
    for (unsigned n = from; n < from + count; n++) {
        uint8_t key[4];
        put_be32(key, n);
        assert_int_equal(bolt_put(bucket, slice_of(key, 4), slice_of(value, len)), ERR_OK);
    }
    commit(&tx);
    mem_free(value);
}

/* Deletes all but one in `keep`. */
static void thin_rows(struct bolt *db, unsigned count, unsigned keep)
{
    struct bolt_tx *tx = write_begin(db);
    struct bolt_bucket *bucket = NULL;
    assert_int_equal(bolt_bucket(bolt_root(tx), SLICE("key"), &bucket), ERR_OK);
    for (unsigned n = 0; n < count; n++) {
        uint8_t key[4];
        put_be32(key, n);
        if (n % keep != 0) {
            assert_int_equal(bolt_delete(bucket, slice_of(key, 4)), ERR_OK);
        }
    }
    commit(&tx);
}

static void assert_rows(struct bolt *db, unsigned count, unsigned keep, size_t len)
{
    struct bolt_tx *tx = bolt_read_begin(db);
    struct bolt_bucket *bucket = NULL;
    assert_int_equal(bolt_bucket(bolt_root(tx), SLICE("key"), &bucket), ERR_OK);
    for (unsigned n = 0; n < count; n++) {
        uint8_t key[4];
        struct slice value = SLICE_EMPTY;
        put_be32(key, n);
        enum err err = bolt_get(bucket, slice_of(key, 4), &value);
        assert_int_equal(err, n % keep == 0 ? ERR_OK : ERR_NOT_FOUND);
        assert_int_equal(value.len, n % keep == 0 ? len : 0);
    }
    bolt_read_end(&tx);
}

static const struct bolt_options usual = {
    .no_freelist_sync = true, .no_sync = true, .reserve_bytes = 4 * MIB};

TEST(bolt_shrink, a_file_of_which_much_was_deleted_becomes_as_small_as_what_is_left)
{
    struct bolt *db = open_db(posix_disk(), fresh_path(), usual);
    for (unsigned i = 0; i < 100; i++) {
        put_rows(db, i * 1000, 1000, 1000);
    }
    thin_rows(db, 100000, 20);
    struct bolt_stats before;
    struct bolt_stats after;
    bolt_stats(db, &before);
    assert_true(before.file_size > 100 * MIB);
    unsigned commits = shrink(db, 64);
    assert_true(commits > 20);
    check(db, NULL);
    assert_rows(db, 100000, 20, 1000);
    assert_true(size_of(db) < in_use(db) + MIB);
    bolt_stats(db, &after);
    assert_true(after.file_size < 60 * MIB);
    assert_true(after.file_size >= size_of(db) + usual.reserve_bytes);
    struct file_info info;
    assert_int_equal(disk_stat(posix_disk(), path, &info, NULL), ERR_OK);
    assert_int_equal(info.size, after.file_size);
    assert_false(shrink_once(db, 64)); /* no page is moved without end */
    put_rows(db, 200000, 50000, 1000); /* it grows again */
    check(db, NULL);
    bolt_close(&db);
    db = open_db(posix_disk(), path, usual);
    assert_rows(db, 100000, 20, 1000);
    check(db, NULL);
    bolt_close(&db);
}

/* Values over a page need a run of free pages, and their later pages look like anything. */
TEST(bolt_shrink, long_values_move_too)
{
    struct bolt *db = open_db(posix_disk(), fresh_path(), usual);
    for (unsigned i = 0; i < 100; i++) {
        put_rows(db, i * 10, 10, i % 3 == 0 ? 300 : 100000);
    }
    thin_rows(db, 1000, 10);
    shrink(db, 64);
    check(db, NULL);
    assert_true(size_of(db) < in_use(db) + in_use(db) / 4);
    bolt_close(&db);
}

/* Puts the one row of bucket "long" and returns the page on which it begins. */
static uint64_t put_long(struct bolt *db, struct slice value)
{
    struct bolt_tx *tx = write_begin(db);
    struct bolt_bucket *bucket = NULL;
    assert_int_equal(bolt_bucket_ensure(bolt_root(tx), SLICE("long"), &bucket), ERR_OK);
    assert_int_equal(bolt_put(bucket, SLICE("k"), value), ERR_OK);
    commit(&tx);
    tx = bolt_read_begin(db);
    assert_int_equal(bolt_bucket(bolt_root(tx), SLICE("long"), &bucket), ERR_OK);
    uint64_t pgno = bucket->root;
    bolt_read_end(&tx);
    return pgno;
}

/* Whoever writes a value decides what its later pages look like. */
TEST(bolt_shrink, a_value_that_looks_like_pages_is_not_taken_for_them)
{
    enum { PAGES = 40, BEFORE = 16 + 16 + CHECKSUM_LEN + 1 };
    struct bolt *db = open_db(posix_disk(), fresh_path(), usual);
    uint8_t *value = mem_zalloc(PAGES * 4096);
    struct slice all = slice_of(value, PAGES * 4096 - BEFORE);
    put_rows(db, 0, 1000, 1000);
    /* It goes to and fro between two places, so the next one is known. */
    uint64_t first = 0;
    uint64_t other = put_long(db, all);
    for (unsigned tries = 0; first != other; tries++) {
        assert_true(tries < 10);
        uint64_t next = other;
        other = put_long(db, all);
        first = next;
        for (uint32_t i = 1; i < PAGES; i++) {
            uint8_t *page = value + i * 4096 - BEFORE;
            bolt__page_header(page, first + i, PAGE_LEAF, 1, PAGES - 1 - i);
            put_le32(page + 16 + 4, 16 + CHECKSUM_LEN);
            put_le32(page + 16 + 8, 4); /* the key is 0, which is there */
        }
        other = put_long(db, all);
    }
    thin_rows(db, 1000, 100);
    shrink(db, 64);
    check(db, NULL);
    assert_rows(db, 1000, 100, 1000);
    struct bolt_tx *tx = bolt_read_begin(db);
    struct bolt_bucket *bucket = NULL;
    struct slice got;
    assert_int_equal(bolt_bucket(bolt_root(tx), SLICE("long"), &bucket), ERR_OK);
    assert_int_equal(bolt_get(bucket, SLICE("k"), &got), ERR_OK);
    assert_true(slice_eq(got, all));
    bolt_read_end(&tx);
    mem_free(value);
    bolt_close(&db);
}

/* While a reader has the old state, nothing that it may read is cut off or written over, and not
 * much is moved for nothing. */
TEST(bolt_shrink, a_reader_keeps_its_state_and_the_file_as_long)
{
    struct bolt *db = open_db(posix_disk(), fresh_path(), usual);
    for (unsigned i = 0; i < 100; i++) {
        put_rows(db, i * 1000, 1000, 1000);
    }
    struct bolt_tx *reader = bolt_read_begin(db);
    thin_rows(db, 100000, 20);
    shrink(db, 256);
    struct bolt_stats stats;
    bolt_stats(db, &stats);
    assert_true(stats.file_size >= bolt_tx_size(reader));
    uint8_t *copy = mem_alloc(MIB);
    for (uint64_t at = 0; at + MIB <= bolt_tx_size(reader); at += MIB) {
        assert_int_equal(bolt_tx_read_at(reader, at, copy, MIB, NULL), ERR_OK);
    }
    mem_free(copy);
    assert_int_equal(bolt_check(reader, NULL), ERR_OK);
    bolt_read_end(&reader);
    shrink(db, 256);
    bolt_stats(db, &stats);
    assert_true(stats.file_size < 60 * MIB);
    check(db, NULL);
    bolt_close(&db);
}

/* A page whose bytes have changed on the disk must not get a new, right checksum. */
TEST(bolt_shrink, a_damaged_page_is_not_moved_but_found)
{
    struct disk *disk = sim_disk_new();
    struct bolt *db = open_db(disk, "db", usual);
    put_rows(db, 0, 20000, 1000);
    struct bolt_tx *tx = write_begin(db);
    struct bolt_bucket *bucket = NULL;
    assert_int_equal(bolt_bucket(bolt_root(tx), SLICE("key"), &bucket), ERR_OK);
    for (unsigned n = 100; n < 19000; n++) {
        uint8_t key[4];
        put_be32(key, n);
        assert_int_equal(bolt_delete(bucket, slice_of(key, 4)), ERR_OK);
    }
    commit(&tx);
    tx = write_begin(db);
    uint64_t last = bolt__free_used_below(&db->free, tx->meta.hwm);
    bolt_rollback(&tx);
    for (uint64_t pgno = last - 20; pgno <= last; pgno++) {
        assert_true(sim_disk_flip(disk, "db", pgno * 4096 + 3000, 3));
    }
    uint64_t moved = 0;
    struct errbuf why = {0};
    tx = write_begin(db);
    assert_int_equal(bolt_move_pages(tx, 64, &moved), ERR_CORRUPT);
    assert_int_equal(bolt_commit(&tx, &why), ERR_CORRUPT);
    assert_true(strstr(why.text, "checksum") != NULL);
    bolt_close(&db);
    sim_disk_free(&disk);
}

/* ---- any changes, with pinned readers ------------------------------------------------------- */

struct pin {
    struct bolt_tx *tx;
    struct model *model;
};

static void unpin(struct pin *pin)
{
    if (pin->tx != NULL) {
        model_compare(pin->model, bolt_root(pin->tx));
        assert_int_equal(bolt_check(pin->tx, NULL), ERR_OK);
        bolt_read_end(&pin->tx);
        model_free(&pin->model);
    }
}

static void random_run(uint64_t seed, const char *kind, struct bolt_options options)
{
    struct model_random random = {.state = seed};
    struct model *model = model_new();
    struct pin pins[4] = {0};
    struct bolt *db = open_db(posix_disk(), fresh_path(), options);
    for (unsigned i = 0; i < 80; i++) {
        struct model *next = model_clone(model);
        struct bolt_tx *tx = write_begin(db);
        const struct model_mix *mix = model_mix_named(i % 20 < 10 ? kind : "shrinking");
        for (uint64_t n = model_random_below(&random, 60); n > 0; n--) {
            model_step_top(&random, mix, next, tx);
        }
        uint64_t moved = 0;
        if (model_random_below(&random, 4) != 0) {
            uint64_t budget = 1 + model_random_below(&random, 40);
            if (bolt_move_pages(tx, budget, &moved) != ERR_OK) {
                fail_msg("seed %" PRIu64 ": %s", seed, bolt_tx_why(tx));
            }
        }
        if (model_random_below(&random, 8) == 0) {
            bolt_rollback(&tx);
            model_free(&next);
        } else {
            commit(&tx);
            model_free(&model);
            model = next;
        }
        truncate_once(db);
        check(db, i % 16 == 0 ? model : NULL);
        struct pin *pin = &pins[model_random_below(&random, 4)];
        unpin(pin);
        if (model_random_below(&random, 2) == 0) {
            *pin = (struct pin){.tx = bolt_read_begin(db), .model = model_clone(model)};
        }
    }
    for (size_t i = 0; i < ARRAY_LEN(pins); i++) {
        unpin(&pins[i]);
    }
    shrink(db, 1000);
    check(db, model);
    bolt_close(&db);
    model_free(&model);
    assert_int_equal(disk_unlink(posix_disk(), path, NULL), ERR_OK);
}

TEST(bolt_shrink, agrees_with_the_model_whatever_is_changed_and_read_beside_it)
{
    static const char *const kinds[] = {"even", "growing", "nested", "tiny"};
    for (uint64_t seed = 1; seed <= (test_is_long() ? 6 : 2); seed++) {
        struct bolt_options options = {
            .no_sync = true,
            .no_freelist_sync = seed % 3 != 1,
            .no_checksums = seed % 5 == 0,
            .growth_bytes = 65536,
            .page_size = seed % 2 == 0 ? 1024 : 4096,
        };
        random_run(seed, kinds[seed % ARRAY_LEN(kinds)], options);
    }
}

/* ---- a damaged meta page -------------------------------------------------------------------- */

static const struct bolt_options small = {
    .no_freelist_sync = true, .page_size = 1024, .growth_bytes = 8192};

static void serves_without_meta(const struct disk *disk, uint64_t page, const struct model *model)
{
    struct disk *left = sim_disk_clone(disk);
    assert_true(sim_disk_flip(left, "db", page * small.page_size + 40, 2));
    struct bolt *db = open_db(left, "db", small);
    check(db, model);
    bolt_close(&db);
    sim_disk_free(&left);
}

/* The other one's state is whole after each commit and each cut. */
TEST(bolt_shrink, one_damaged_meta_page_never_costs_more_than_the_last_commit)
{
    struct disk *disk = sim_disk_new();
    struct model_random random = {.state = 11};
    struct model *model = model_new();
    struct bolt *db = open_db(disk, "db", small);
    unsigned cuts = 0;
    for (unsigned i = 0; i < 60; i++) {
        struct model *before = model_clone(model);
        uint64_t moved = 0;
        struct bolt_tx *tx = write_begin(db);
        const struct model_mix *mix = model_mix_named(i % 20 < 8 ? "growing" : "shrinking");
        for (uint64_t n = model_random_below(&random, 60); n > 0; n--) {
            model_step_top(&random, mix, model, tx);
        }
        assert_int_equal(bolt_move_pages(tx, 8, &moved), ERR_OK);
        uint64_t newest = bolt_tx_id(tx) % 2;
        commit(&tx);
        cuts += truncate_once(db);
        serves_without_meta(disk, newest, before);
        serves_without_meta(disk, 1 - newest, model);
        model_free(&before);
    }
    assert_true(cuts > 3);
    model_free(&model);
    bolt_close(&db);
    sim_disk_free(&disk);
}
