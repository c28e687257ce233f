/* The minimum fill of leaves, from which the promise to tenants is derived (api/limits/shares.c). */
#include "unit.h"

#include "env/posix/posix.h"
#include "storage/bolt/bolt_priv.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

static struct bolt_bucket *begin_in(struct bolt *db, const char *name, struct bolt_tx **tx_out)
{
    struct bolt_bucket *bucket = NULL;
    assert_int_equal(bolt_write_begin(db, tx_out, NULL), ERR_OK);
    assert_int_equal(bolt_bucket_ensure(bolt_root(*tx_out), slice_str(name), &bucket), ERR_OK);
    return bucket;
}

enum { PATTERN_ROWS_MAX = 8, PATTERN_KEY_LEN = 17 };

/* Appends rows whose value lengths repeat `pattern`, as revisions are, and then deletes those with a negative length, as a
 * compaction does. Returns the bytes of pages in use per 100 bytes of the remaining rows. */
static uint64_t percent_after_thinning(const int *pattern, size_t len)
{
    enum { COMMITS = 4 };
    static const uint8_t value[300000];
    char path[256];
    struct bolt *db = NULL;
    struct bolt_tx *tx = NULL;
    snprintf(path, sizeof(path), "%s/db", test_dir());
    assert_int_equal(
        bolt_open(posix_disk(), path, &(struct bolt_options){.no_sync = true}, &db, NULL), ERR_OK);
    char key[PATTERN_KEY_LEN + 1];
    uint64_t written = 0;
    uint64_t kept = 0;
    for (size_t i = 0; i < len; i++) {
        written += (uint64_t)abs(pattern[i]) + ELEM_LEN + PATTERN_KEY_LEN;
    }
    size_t rows = len * (written > 100000 ? 10 : 300000 / (written + 1));
    for (size_t commits = 0; commits < 2 * COMMITS; commits++) {
        struct bolt_bucket *bucket = begin_in(db, "key", &tx);
        bolt_bucket_set_fill(bucket, 90);
        for (size_t i = commits % COMMITS * rows; i < (commits % COMMITS + 1) * rows; i++) {
            size_t value_len = (size_t)abs(pattern[i % len]);
            snprintf(key, sizeof(key), "%017u", (unsigned)i);
            if (commits < COMMITS) {
                assert_int_equal(bolt_put(bucket, slice_str(key), slice_of(value, value_len)),
                                 ERR_OK);
            } else if (pattern[i % len] < 0) {
                assert_int_equal(bolt_delete(bucket, slice_str(key)), ERR_OK);
            } else {
                kept += ELEM_LEN + PATTERN_KEY_LEN + value_len;
            }
        }
        assert_int_equal(bolt_commit(&tx, NULL), ERR_OK);
    }
    for (int i = 0; i < 2;
         i++) { /* The pages that a commit frees count as in use until a later one. */
        assert_int_equal(bolt_put(begin_in(db, "meta", &tx), SLICE("k"), SLICE("v")), ERR_OK);
        assert_int_equal(bolt_commit(&tx, NULL), ERR_OK);
    }
    tx = bolt_read_begin(db);
    assert_int_equal(bolt_check(tx, NULL), ERR_OK);
    uint64_t in_use = bolt_tx_size_in_use(tx);
    /* Metas, roots and the last leaf; and two freelists, with 8 bytes per page. */
    uint64_t fixed = 8 * 4096 + bolt_tx_size(tx) / 4096 * 16;
    bolt_read_end(&tx);
    bolt_close(&db);
    assert_int_equal(unlink(path), 0);
    return in_use < fixed ? 0 : (in_use - fixed) * 100 / kept;
}

TEST(bolt_fill, leaves_stay_a_quarter_full_whatever_the_sizes_of_the_deleted_rows)
{
    static const int patterns[][PATTERN_ROWS_MAX] = {
        {20, 20, -3600, -3600},
        {20, -280000},
        {20, 20, 20, -9000, -20},
        {20, 20, 4020, 20},
        {475, 475, -475, -475, -475, -475, -475},
        {900, 50, -900, -900, -800},
        {20, 20, -3500, -100, 480, 480, -2600},
        {1020, -2000, 20, 20, -3590, -20},
    };
    for (size_t i = 0; i < ARRAY_LEN(patterns); i++) {
        size_t len = 0;
        while (len < PATTERN_ROWS_MAX && patterns[i][len] != 0) {
            len++;
        }
        uint64_t percent = percent_after_thinning(patterns[i], len);
        if (percent > 415) { /* with the branches */
            fail_msg("pattern %zu takes %u %% of its rows", i, (unsigned)percent);
        }
    }
}
