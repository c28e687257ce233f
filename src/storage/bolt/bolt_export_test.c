/* A copy holds the rows of its state, and no other bytes of the file. */
#include "unit.h"

#include "env/posix/posix.h"
#include "storage/bolt/bolt_priv.h"

enum { ROWS = 14, VALUE_MAX = 100000, SECRET = 0xD7, KEPT = 'k', MARK_LEN = 8 };

/* Values share a page, overflow it, or exceed BOLT_COPY_MAX. */
static size_t value_len(unsigned row)
{
    static const size_t lens[] = {100, 700, 5000, 300, 20000, 50, VALUE_MAX};
    return lens[row % ARRAY_LEN(lens)];
}

static struct bolt *open_db(const char *path, struct bolt_options options)
{
    struct bolt *db = NULL;
    options.no_sync = true;
    assert_int_equal(bolt_open(posix_disk(), path, &options, &db, NULL), ERR_OK);
    return db;
}

static void put_rows(struct bolt_bucket *bucket, uint8_t fill)
{
    static uint8_t value[VALUE_MAX];
    memset(value, fill, sizeof(value));
    for (unsigned row = 0; row < ROWS; row++) {
        const uint8_t key = (uint8_t)row;
        assert_int_equal(bolt_put(bucket, slice_of(&key, 1), slice_of(value, value_len(row))),
                         ERR_OK);
    }
}

static void commit_rows(struct bolt *db, uint8_t fill)
{
    struct bolt_tx *tx = NULL;
    struct bolt_bucket *bucket = NULL;
    assert_int_equal(bolt_write_begin(db, &tx, NULL), ERR_OK);
    assert_int_equal(bolt_bucket_ensure(bolt_root(tx), SLICE("b"), &bucket), ERR_OK);
    put_rows(bucket, fill);
    assert_int_equal(bolt_commit(&tx, NULL), ERR_OK);
}

static bool has_secret(const struct buf *file)
{
    size_t run = 0;
    for (size_t i = 0; i < file->len && run < MARK_LEN; i++) {
        run = file->data[i] == SECRET ? run + 1 : 0;
    }
    return run == MARK_LEN;
}

static void write_file(const char *path, const struct buf *contents)
{
    struct file *file = NULL;
    assert_int_equal(
        disk_open(posix_disk(), path, FILE_WRITE | FILE_CREATE | FILE_TRUNCATE, &file, NULL),
        ERR_OK);
    assert_int_equal(file_pwrite(file, contents->data, contents->len, 0, NULL), ERR_OK);
    file_close(&file);
}

static void assert_kept_rows(const struct buf *copy)
{
    static uint8_t expected[VALUE_MAX];
    char *path = mem_printf("%s/copy", test_dir());
    struct bolt_bucket *bucket = NULL;
    memset(expected, KEPT, sizeof(expected));
    write_file(path, copy);
    struct bolt *db = open_db(path, (struct bolt_options){.read_only = true});
    struct bolt_tx *tx = bolt_read_begin(db);
    assert_int_equal(bolt_check(tx, NULL), ERR_OK);
    assert_int_equal(bolt_bucket(bolt_root(tx), SLICE("b"), &bucket), ERR_OK);
    for (unsigned row = 0; row < ROWS; row++) {
        const uint8_t key = (uint8_t)row;
        struct slice value;
        assert_int_equal(bolt_get(bucket, slice_of(&key, 1), &value), ERR_OK);
        assert_true(slice_eq(value, slice_of(expected, value_len(row))));
    }
    bolt_read_end(&tx);
    bolt_close(&db);
    mem_free(path);
}

static void assert_clean_copies(struct bolt_tx *tx)
{
    static const size_t piece_lens[] = {3000, 4096, 1 << 18};
    for (size_t i = 0; i < ARRAY_LEN(piece_lens); i++) {
        struct buf copy = {0};
        while (copy.len < bolt_tx_size(tx)) {
            size_t at = copy.len;
            size_t left = bolt_tx_size(tx) - at;
            size_t len = left < piece_lens[i] ? left : piece_lens[i];
            assert_int_equal(bolt_tx_read_at(tx, at, buf_extend(&copy, len), len, NULL), ERR_OK);
        }
        assert_false(has_secret(&copy));
        assert_kept_rows(&copy);
        buf_fini(&copy);
    }
}

TEST(bolt_export, a_copy_has_no_values_of_earlier_or_later_states)
{
    for (unsigned variant = 0; variant < 8; variant++) {
        char *path = mem_printf("%s/db-%u", test_dir(), variant);
        struct bolt *db = open_db(path, (struct bolt_options){.no_freelist_sync = variant & 1U,
                                                              .no_checksums = variant & 2U,
                                                              .no_map = variant & 4U});
        commit_rows(db, SECRET);
        struct bolt_tx *older = bolt_read_begin(db); /* Its pages stay pending. */
        commit_rows(db, SECRET);
        commit_rows(db, KEPT);
        struct bolt_tx *tx = bolt_read_begin(db);
        assert_clean_copies(tx);
        bolt_read_end(&older);
        commit_rows(db, SECRET); /* It reuses pages that are free in the copied state. */
        assert_clean_copies(tx);
        bolt_read_end(&tx);
        bolt_close(&db);
        mem_free(path);
    }
}

/* The file must have had a single commit, so that every page with elements is in use. */
static void fill_tails(struct buf *file)
{
    for (size_t at = 0; at < file->len;) {
        uint8_t *data = file->data + at;
        size_t len = ((size_t)get_le32(data + 12) + 1) * PAGE_SIZE_DEFAULT;
        struct bolt_page page;
        struct bolt_elem last;
        const char *problem = NULL;
        if (bolt__page_parse(data, len, &page, &problem) && page.count > 0) {
            assert_true(bolt__page_elem(&page, page.count - 1, &last));
            size_t used = (size_t)(last.key.data - data) + last.key.len + last.value.len;
            memset(data + used, SECRET, len - used);
        }
        at += len;
    }
}

TEST(bolt_export, a_copy_omits_the_unused_tails_of_pages_without_checksums)
{
    char *path = mem_printf("%s/db", test_dir());
    struct buf file = {0};
    struct bolt *db = open_db(path, (struct bolt_options){.no_checksums = true});
    commit_rows(db, KEPT);
    bolt_close(&db);
    assert_int_equal(disk_read_file(posix_disk(), path, 1 << 30, &file, NULL), ERR_OK);
    fill_tails(&file);
    assert_true(has_secret(&file));
    write_file(path, &file);
    db = open_db(path, (struct bolt_options){0});
    struct bolt_tx *tx = bolt_read_begin(db);
    assert_clean_copies(tx);
    bolt_read_end(&tx);
    bolt_close(&db);
    buf_fini(&file);
    mem_free(path);
}

TEST(bolt_export, a_nested_bucket_fails_the_copy_instead_of_being_erased)
{
    char *path = mem_printf("%s/db", test_dir());
    char *copy = mem_printf("%s-copy", path);
    struct bolt *db = open_db(path, (struct bolt_options){0});
    struct bolt_tx *tx = NULL;
    struct bolt_bucket *bucket = NULL;
    assert_int_equal(bolt_write_begin(db, &tx, NULL), ERR_OK);
    assert_int_equal(bolt_bucket_create(bolt_root(tx), SLICE("outer"), &bucket), ERR_OK);
    assert_int_equal(bolt_bucket_create(bucket, SLICE("inner"), &bucket), ERR_OK);
    put_rows(bucket, KEPT);
    assert_int_equal(bolt_commit(&tx, NULL), ERR_OK);
    tx = bolt_read_begin(db);
    assert_int_equal(bolt_tx_write_file(tx, copy, NULL), ERR_INVALID);
    assert_int_equal(bolt_tx_failure(tx, NULL), ERR_OK); /* A member would exit otherwise. */
    bolt_read_end(&tx);
    bolt_close(&db);
    mem_free(copy);
    mem_free(path);
}
