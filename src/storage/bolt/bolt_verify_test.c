/* A bit that flips after its page has been read is found by whatever uses the page next. */
#include "base/digest.h"
#include "sim/env/sim.h"
#include "storage/bolt/bolt_priv.h"
#include "storage/bolt/bolt_sync.h"
#include "unit.h"

#include <stdio.h>

#define PAGE 2048 /* The long value then shares its leaf with the next row. */
#define LONG_LEN ((size_t)100 << 10)

/* A mapped file. Bucket "rows" has a tree with one long value, and bucket "inline" has no page. */
struct world {
    struct disk *disk;
    struct bolt *db;
    struct bolt_options options;
};

static struct bolt_bucket *bucket_of(struct bolt_tx *tx, const char *name)
{
    struct bolt_bucket *bucket = NULL;
    assert_int_equal(bolt_bucket(bolt_root(tx), slice_str(name), &bucket), ERR_OK);
    return bucket;
}

static struct bolt_tx *write_begin(struct world *w)
{
    struct bolt_tx *tx = NULL;
    assert_int_equal(bolt_write_begin(w->db, &tx, NULL), ERR_OK);
    return tx;
}

static void world_reopen(struct world *w)
{
    bolt_close(&w->db);
    assert_int_equal(bolt_open(w->disk, "db", &w->options, &w->db, NULL), ERR_OK);
}

static void world_open(struct world *w, bool has_checksums)
{
    struct bolt_bucket *bucket = NULL;
    uint8_t *value = mem_zalloc(LONG_LEN);
    *w = (struct world){.disk = sim_disk_new(),
                        .options = {.page_size = PAGE, .no_checksums = !has_checksums}};
    sim_disk_allow_maps(w->disk);
    world_reopen(w);
    struct bolt_tx *tx = write_begin(w);
    assert_int_equal(bolt_bucket_create(bolt_root(tx), SLICE("inline"), &bucket), ERR_OK);
    assert_int_equal(bolt_put(bucket, SLICE("050"), slice_of(value, 50)), ERR_OK);
    assert_int_equal(bolt_bucket_create(bolt_root(tx), SLICE("rows"), &bucket), ERR_OK);
    for (unsigned i = 0; i < 200; i++) {
        char key[8];
        snprintf(key, sizeof(key), "%03u", i);
        assert_int_equal(
            bolt_put(bucket, slice_str(key), slice_of(value, i == 100 ? LONG_LEN : 50)), ERR_OK);
    }
    assert_int_equal(bolt_commit(&tx, NULL), ERR_OK);
    mem_free(value);
    w->options.no_checksums = false;
    world_reopen(w);
    assert_int_equal(bolt_verify_pages(w->db, NULL), ERR_OK);
}

static void world_close(struct world *w)
{
    bolt_close(&w->db);
    sim_disk_free(&w->disk);
}

struct row {
    const char *bucket;
    const char *key;
    const char *neighbour; /* a new key for the same page */
    size_t len;
};

static const struct row rows[] = {
    {"rows", "050", "050+", 50},
    {"rows", "100", "100+", LONG_LEN},
    {"inline", "050", "050+", 50},
};

/* Returns the offset of the row's last byte in the file. */
static uint64_t offset_of(struct world *w, const struct row *row)
{
    struct bolt_tx *tx = bolt_read_begin(w->db);
    struct bolt_bucket *bucket = bucket_of(tx, row->bucket);
    struct slice value;
    if (bucket->root == 0) {
        struct bolt_page root;
        struct bolt_elem elem;
        assert_int_equal(bolt__page_get(tx, tx->meta.root, EXTENT_PAGE, &root), ERR_OK);
        assert_true(bolt__page_elem(&root, 0, &elem));
        value = elem.value;
    } else {
        assert_int_equal(bolt_get(bucket, slice_str(row->key), &value), ERR_OK);
    }
    uint64_t offset = (uint64_t)(value.data - tx->view->map->base) + value.len - 1;
    bolt_read_end(&tx);
    return offset;
}

static void flip(struct world *w, uint64_t offset)
{
    assert_true(sim_disk_flip(w->disk, "db", offset, 0));
}

/* ---- every way to use a row ------------------------------------------------------------------ */

static FALLIBLE use_get(struct bolt_bucket *bucket, const struct row *row)
{
    struct slice value;
    return bolt_get(bucket, slice_str(row->key), &value);
}

static FALLIBLE use_cursor(struct bolt_bucket *bucket, const struct row *row)
{
    struct bolt_cursor cursor;
    struct bolt_item item;
    bolt_cursor_init(&cursor, bucket);
    return bolt_cursor_seek(&cursor, slice_str(row->key), &item);
}

static FALLIBLE use_walk(struct bolt_bucket *bucket, const struct row *row)
{
    struct bolt_walk *walk = bolt_walk_new();
    struct slice value;
    bolt_walk_enter(walk, bucket);
    enum err err = bolt_walk_find(walk, slice_str(row->key), &value);
    bolt_walk_free(&walk);
    return err;
}

static FALLIBLE use_piece(struct bolt_bucket *bucket, const struct row *row)
{
    struct bolt_walk *walk = bolt_walk_new();
    uint8_t piece[10];
    size_t len = 0;
    bolt_walk_enter(walk, bucket);
    enum err err = bolt_walk_copy(walk, slice_str(row->key), row->len - sizeof(piece),
                                  sizeof(piece), piece, &len);
    bolt_walk_free(&walk);
    return err;
}

static FALLIBLE use_rewrite(struct bolt_bucket *bucket, const struct row *row)
{
    struct bolt_tx *tx = NULL;
    struct bolt_bucket *writable = NULL;
    TRY(bolt_write_begin(bucket->tx->db, &tx, NULL));
    enum err err = bolt_bucket(bolt_root(tx), slice_str(row->bucket), &writable);
    if (err == ERR_OK) {
        err = bolt_put(writable, slice_str(row->neighbour), SLICE_EMPTY);
    }
    bolt_rollback(&tx);
    return err;
}

static FALLIBLE use_export(struct bolt_bucket *bucket, const struct row *row)
{
    uint8_t piece[3000];
    uint64_t size = bolt_tx_size(bucket->tx);
    for (uint64_t at = 0; at < size; at += sizeof(piece)) {
        size_t len = size - at < sizeof(piece) ? (size_t)(size - at) : sizeof(piece);
        TRY(bolt_tx_read_at(bucket->tx, at, piece, len, NULL));
    }
    return ERR_OK;
}

typedef enum err use_fn(struct bolt_bucket *bucket, const struct row *row);

static FALLIBLE try_use(struct world *w, const struct row *row, use_fn *use)
{
    struct bolt_tx *tx = bolt_read_begin(w->db);
    struct bolt_bucket *bucket = NULL;
    enum err err = bolt_bucket(bolt_root(tx), slice_str(row->bucket), &bucket);
    if (err == ERR_OK) {
        err = use(bucket, row);
    }
    bolt_read_end(&tx);
    return err;
}

TEST(bolt_verify, every_use_finds_a_bit_that_flipped_after_the_last_one)
{
    static use_fn *const uses[] = {use_get,   use_cursor,  use_walk,
                                   use_piece, use_rewrite, use_export};
    for (unsigned i = 0; i < 2 * ARRAY_LEN(rows); i++) {
        const struct row *row = &rows[i / 2];
        struct world w;
        world_open(&w, i % 2 == 0);
        uint64_t offset = offset_of(&w, row);
        for (size_t k = 0; k < ARRAY_LEN(uses); k++) {
            assert_int_equal(try_use(&w, row, uses[k]), ERR_OK);
            flip(&w, offset);
            assert_int_equal(try_use(&w, row, uses[k]), ERR_CORRUPT);
            flip(&w, offset);
        }
        world_close(&w);
    }
}

/* ---- bits that flip in the middle of the work ------------------------------------------------ */

TEST(bolt_verify, a_commit_verifies_what_it_has_copied)
{
    for (size_t i = 0; i < 2; i++) {
        struct world w;
        struct errbuf why;
        world_open(&w, true);
        uint64_t offset = offset_of(&w, &rows[i]);
        struct bolt_tx *tx = write_begin(&w);
        assert_int_equal(bolt_put(bucket_of(tx, "rows"), slice_str(rows[i].neighbour), SLICE_EMPTY),
                         ERR_OK);
        flip(&w, offset);
        assert_int_equal(bolt_commit(&tx, &why), ERR_CORRUPT);
        assert_non_null(strstr(why.text, "has a checksum mismatch"));
        world_close(&w);
    }
}

TEST(bolt_verify, a_defragmentation_never_copies_a_bit_that_flips_between_its_steps)
{
    const struct row *row = &rows[0];
    for (unsigned flip_step = 30; flip_step < 70; flip_step++) {
        struct world w;
        struct bolt *target = NULL;
        struct slice value;
        bool is_done = false;
        enum err err = ERR_OK;
        world_open(&w, true);
        uint64_t offset = offset_of(&w, row);
        assert_int_equal(bolt_open(w.disk, "target", &w.options, &target, NULL), ERR_OK);
        struct bolt_tx *tx = bolt_read_begin(w.db);
        struct bolt_sync *sync = bolt_sync_new(NULL, tx, 90);
        for (unsigned step = 0; !is_done && err == ERR_OK; step++) {
            if (step == flip_step) {
                flip(&w, offset);
            }
            err = bolt_sync_step(sync, target, step <= flip_step ? 50 : LONG_LEN, &is_done, NULL);
        }
        bolt_sync_free(&sync);
        bolt_read_end(&tx);
        tx = bolt_read_begin(target);
        if (err != ERR_CORRUPT) {
            assert_int_equal(bolt_get(bucket_of(tx, "rows"), slice_str(row->key), &value), ERR_OK);
            assert_int_equal(value.data[value.len - 1], 0);
        }
        bolt_read_end(&tx);
        bolt_close(&target);
        world_close(&w);
    }
}

TEST(bolt_verify, a_verification_lasts_until_the_epoch_ends)
{
    struct world w;
    struct slice value;
    world_open(&w, true);
    uint64_t offset = offset_of(&w, &rows[0]);
    struct bolt_tx *tx = bolt_read_begin(w.db);
    struct bolt_walk *walk = bolt_walk_new();
    bolt_tx_set_epoch(tx, 1);
    bolt_walk_enter(walk, bucket_of(tx, "rows"));
    assert_int_equal(bolt_walk_find(walk, SLICE("050"), &value), ERR_OK);
    flip(&w, offset);
    assert_int_equal(bolt_walk_find(walk, SLICE("050"), &value), ERR_OK);
    bolt_tx_set_epoch(tx, 2);
    assert_int_equal(bolt_walk_find(walk, SLICE("050"), &value), ERR_CORRUPT);
    assert_int_equal(bolt_tx_failure(tx, NULL), ERR_CORRUPT);
    bolt_walk_free(&walk);
    bolt_read_end(&tx);
    world_close(&w);
}

TEST(bolt_verify, a_piece_of_a_long_value_does_not_read_the_rest)
{
    struct world w;
    world_open(&w, true);
    flip(&w, offset_of(&w, &rows[1]) - LONG_LEN / 2);
    assert_int_equal(try_use(&w, &rows[1], use_piece), ERR_OK);
    assert_int_equal(try_use(&w, &rows[1], use_get), ERR_CORRUPT);
    world_close(&w);
}

TEST(bolt_verify, the_crc_of_any_part_of_a_value_is_that_of_its_bytes)
{
    struct world w;
    struct buf text = {0};
    struct slice value;
    while (text.len < (size_t)5 * PAGE) {
        buf_printf(&text, "%zu", text.len);
    }
    world_open(&w, true);
    struct bolt_tx *tx = write_begin(&w);
    assert_int_equal(bolt_put(bucket_of(tx, "rows"), SLICE("text"), buf_slice(&text)), ERR_OK);
    assert_int_equal(bolt_commit(&tx, NULL), ERR_OK);
    tx = bolt_read_begin(w.db);
    assert_int_equal(bolt_get(bucket_of(tx, "rows"), SLICE("text"), &value), ERR_OK);
    for (size_t at = 0; at <= PAGE; at++) {
        for (size_t len = 0; len <= (size_t)4 * PAGE; len += PAGE / 2) {
            uint32_t expected = crc32c(7, text.data + at, len);
            assert_int_equal(bolt_tx_crc32c(tx, 7, slice_of(value.data + at, len)), expected);
            assert_int_equal(bolt_tx_crc32c(tx, 7, slice_of(text.data + at, len)), expected);
        }
    }
    bolt_read_end(&tx);
    buf_fini(&text);
    world_close(&w);
}

/* ---- whole files ----------------------------------------------------------------------------- */

TEST(bolt_verify, an_export_fails_for_exactly_the_blocks_in_use)
{
    struct world w;
    unsigned free_blocks = 0;
    world_open(&w, true);
    struct bolt_tx *tx = bolt_read_begin(w.db);
    uint64_t *used = bolt__seen_new(tx);
    uint64_t hwm = tx->meta.hwm;
    uint64_t freelist = tx->meta.freelist;
    assert_int_equal(bolt__reach(tx, true, used), ERR_OK);
    bolt_read_end(&tx);
    w.options.read_only = true;
    for (uint64_t pgno = 2; pgno < hwm; pgno++) {
        bool is_used = bolt__seen_has(used, pgno) || pgno == freelist;
        free_blocks += !is_used;
        world_reopen(&w); /* No page has been read yet. */
        flip(&w, pgno * PAGE + pgno * 37 % (PAGE - 4));
        assert_int_equal(try_use(&w, &rows[0], use_export), is_used ? ERR_CORRUPT : ERR_OK);
        flip(&w, pgno * PAGE + pgno * 37 % (PAGE - 4));
    }
    assert_true(free_blocks > 0);
    mem_free(used);
    world_close(&w);
}

/* A wrong id would let a commit overwrite a page in use. */
TEST(bolt_verify, a_freelist_with_a_changed_id_is_refused)
{
    struct world w;
    struct errbuf why;
    world_open(&w, true);
    uint64_t freelist = bolt_head(w.db).freelist;
    bolt_close(&w.db);
    assert_true(sim_disk_flip(w.disk, "db", freelist * PAGE + PAGE_HEADER_LEN + 8, 2));
    assert_int_equal(bolt_open(w.disk, "db", &w.options, &w.db, &why), ERR_CORRUPT);
    assert_non_null(strstr(why.text, "has a checksum mismatch"));
    world_close(&w);
}

/* A longer freelist would free the pages after it, which are in use. */
TEST(bolt_verify, a_commit_ignores_a_freelist_length_that_has_changed_since_opening)
{
    struct world w;
    struct bolt_tx *tx = NULL;
    struct bolt_bucket *bucket = NULL;
    world_open(&w, true);
    world_reopen(&w);
    uint64_t freelist = bolt_head(w.db).freelist;
    assert_true(sim_disk_flip(w.disk, "db", freelist * PAGE + 12, 6));
    assert_int_equal(bolt_write_begin(w.db, &tx, NULL), ERR_OK);
    assert_int_equal(bolt_bucket_create(bolt_root(tx), SLICE("other"), &bucket), ERR_OK);
    assert_int_equal(bolt_commit(&tx, NULL), ERR_OK);
    tx = bolt_read_begin(w.db);
    assert_int_equal(bolt_check(tx, NULL), ERR_OK);
    bolt_read_end(&tx);
    world_close(&w);
}
