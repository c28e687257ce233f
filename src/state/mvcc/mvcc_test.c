#include "state/mvcc/mvcc.h"

#include "base/mem.h"
#include "codec/proto/pbwire.h"
#include "state/mvcc/mvcc_check_fixture.h"
#include "state/mvcc/mvcc_fixture.h"
#include "state/mvcc/mvcc_priv.h"
#include "state/mvcc/mvcc_space.h"
#include "unit.h"

#include <stdio.h>

/* mvcc_fuzz.c: random operations against a list of maps. */
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

TEST(mvcc, an_empty_store_has_revision_one_and_the_first_write_makes_two)
{
    struct fixture f;
    setup(&f);
    assert_int_equal(mvcc_revision(f.store), 1);
    assert_int_equal(mvcc_compact_revision(f.store), -1);
    assert_int_equal(delete(&f, "missing"), 1); /* nothing changed: nothing counted */
    assert_int_equal(put(&f, "foo", "bar"), 2);
    assert_true(value_is(&f, "foo", 0, "bar"));
    assert_true(value_is(&f, "foo", 1, NULL));
    close_all(&f);
    open_all(&f);
    assert_int_equal(mvcc_revision(f.store), 2);
    assert_true(value_is(&f, "foo", 0, "bar"));
    teardown(&f);
}

TEST(mvcc, a_transaction_is_one_revision_and_reads_its_own_writes)
{
    struct fixture f;
    setup(&f);
    struct mvcc_row row;
    struct mvcc_read read;
    struct key_range all = {.kind = KEY_FROM};
    struct key_range a = key_range_of(SLICE("a"), SLICE_EMPTY);
    struct key_count count;
    put(&f, "a", "1");
    begin(&f);
    assert_int_equal(mvcc_revision(f.store), 2);
    assert_int_equal(mvcc_put(f.store, SLICE("b"), SLICE("2"), 7), 3);
    assert_int_equal(mvcc_delete(f.store, &a), 1);
    assert_int_equal(mvcc_revision(f.store), 3);
    assert_true(mvcc_get(f.store, SLICE("b"), &row));
    assert_int_equal(row.lease, 7);
    assert_int_equal(row.create, 3);
    assert_false(mvcc_get(f.store, SLICE("a"), &row));
    assert_int_equal(mvcc_read_open(f.store, &all, 0, &read), ERR_OK);
    assert_true(mvcc_read_measure(&read, &(uint64_t){0}, &count));
    assert_int_equal(count.keys, 1);
    mvcc_read_close(&read);
    assert_true(value_is(&f, "a", 2, "1"));
    assert_int_equal(mvcc_read_open(f.store, &all, 4, &read), ERR_FUTURE);
    assert_int_equal(end(&f), 3);
    size_t changes;
    const struct mvcc_change *change = mvcc_changes(f.store, &changes);
    assert_int_equal(changes, 2);
    assert_true(change[0].is_create);
    assert_true(change[1].is_delete);
    assert_int_equal(change[1].prev.main, 2);
    assert_int_equal(change[1].rev.sub, 1);
    assert_true(mvcc_get_at(f.store, change[1].prev, &row));
    assert_true(slice_eq_str(row.value, "1"));
    mvcc_check(f.store);
    teardown(&f);
}

static bool add_space(void *ctx, struct slice, const struct key_space *space)
{
    struct key_space *sum = ctx;
    sum->bytes += space->bytes;
    sum->current_bytes += space->current_bytes;
    sum->revisions += space->revisions;
    return true;
}

static bool add_row(void *ctx, struct revision, bool is_delete, struct slice row)
{
    struct key_space *sum = ctx;
    sum->bytes += (is_delete ? TOMBSTONE_LEN : REVISION_LEN) + row.len;
    sum->revisions++;
    return true;
}

TEST(mvcc, the_space_from_the_index_is_that_of_the_rows_in_steps_of_any_size)
{
    struct fixture f;
    char key[8];
    setup(&f);
    for (unsigned i = 0; i < 900; i++) {
        snprintf(key, sizeof(key), "k%u", i % 3 == 0 ? i : i % 3);
        put(&f, key, i % 2 == 0 ? "a" : "a longer value");
        if (i % 7 == 0) {
            delete(&f, key);
        }
    }
    compact(&f, 300);
    struct key_space rows = {0};
    mvcc_history(f.store, 0, add_row, &rows);
    uint64_t current_bytes = 0;
    for (uint64_t units = 4096; units > 0; units /= 4) {
        struct mvcc_space_walk walk = {.range = key_range_of(SLICE("k"), SLICE("l"))};
        struct key_space sum = {0};
        unsigned steps = 1;
        for (uint64_t left = units; !mvcc_space_step(f.store, &walk, &left, add_space, &sum);) {
            left = units;
            steps++;
        }
        current_bytes = current_bytes == 0 ? sum.current_bytes : current_bytes;
        assert_int_equal(sum.bytes, rows.bytes);
        assert_int_equal(sum.revisions, rows.revisions);
        assert_int_equal(sum.current_bytes, current_bytes);
        assert_true(steps >= rows.revisions / (16 * units));
    }
    teardown(&f);
}

TEST(mvcc, rows_are_the_bytes_that_go_marshals)
{
    /* Written by hand from the protobuf encoding: fields in order, zeros left out. */
    static const uint8_t put_bytes[] = {0x0a, 1, 'k', 0x10, 2, 0x18, 2, 0x20, 1, 0x2a, 1, 'v'};
    static const uint8_t lease_bytes[] = {0x0a, 1,    'k', 0x10, 2,    0x18,
                                          3,    0x20, 2,   0x30, 0x80, 0x02};
    static const uint8_t gone_bytes[] = {0x0a, 1, 'k'};
    static const uint8_t event_bytes[] = {0x0a, 1, 'k', 0x18, 4};
    struct fixture f;
    size_t count;
    setup(&f);
    put(&f, "k", "v");
    const struct mvcc_change *change = mvcc_changes(f.store, &count);
    assert_true(slice_eq(change->row, slice_of(put_bytes, sizeof(put_bytes))));
    begin(&f);
    mvcc_put(f.store, SLICE("k"), SLICE_EMPTY, 256);
    end(&f);
    change = mvcc_changes(f.store, &count);
    assert_true(slice_eq(change->row, slice_of(lease_bytes, sizeof(lease_bytes))));
    delete(&f, "k");
    change = mvcc_changes(f.store, &count);
    assert_true(slice_eq(change->row, slice_of(gone_bytes, sizeof(gone_bytes))));
    assert_true(slice_eq(change->kv, slice_of(event_bytes, sizeof(event_bytes))));
    teardown(&f);
}

TEST(mvcc, changes_outlive_the_store_when_their_chunk_is_kept)
{
    struct fixture f;
    size_t count;
    setup(&f);
    put(&f, "key", "value");
    const struct mvcc_change *change = mvcc_changes(f.store, &count);
    struct chunk *chunk = chunk_ref(change->chunk);
    struct slice kv = change->kv;
    teardown(&f);
    struct mvcc_row row;
    assert_int_equal(mvcc_row_parse(kv, &row), ERR_OK);
    assert_true(slice_eq_str(row.value, "value"));
    chunk_unref(chunk);
}

TEST(mvcc, compaction_is_published_at_once_and_refuses_the_past)
{
    struct fixture f;
    struct mvcc_read read;
    struct key_range all = {.kind = KEY_FROM};
    setup(&f);
    for (int i = 0; i < 10; i++) {
        put(&f, i % 2 == 0 ? "a" : "b", "x");
    }
    assert_int_equal(mvcc_compact(f.store, 12), ERR_FUTURE);
    assert_int_equal(mvcc_compact(f.store, 6), ERR_OK);
    assert_int_equal(mvcc_compact(f.store, 6), ERR_COMPACTED);
    assert_int_equal(mvcc_compact_revision(f.store), 6);
    assert_false(mvcc_is_compacted(f.store, 6));
    assert_int_equal(mvcc_read_open(f.store, &all, 5, &read), ERR_COMPACTED);
    assert_true(value_is(&f, "a", 6, "x"));
    int steps = 0;
    while (mvcc_compact_step(f.store) >= 0) {
        mvcc_check(f.store);
        steps++;
    }
    assert_true(steps > 0);
    assert_int_equal(f.compacted, 6);
    assert_true(mvcc_is_compacted(f.store, 6));
    assert_int_equal(mvcc_compact_step(f.store), -1);
    struct mvcc_stats stats;
    mvcc_stats(f.store, &stats);
    assert_int_equal(stats.compacted_rows, 3);
    assert_int_equal(stats.index.revisions, 7);
    teardown(&f);
}

TEST(mvcc, compactions_asked_for_meanwhile_follow_one_another)
{
    struct fixture f;
    setup(&f);
    for (int i = 0; i < 30; i++) {
        put(&f, "a", "x");
    }
    assert_int_equal(mvcc_compact(f.store, 10), ERR_OK);
    assert_true(mvcc_compact_step(f.store) >= 0);
    assert_int_equal(mvcc_compact(f.store, 20), ERR_OK);
    assert_int_equal(mvcc_compact(f.store, 31), ERR_OK);
    while (mvcc_compact_step(f.store) >= 0) {
    }
    assert_int_equal(f.compacted, 31);
    struct mvcc_stats stats;
    mvcc_stats(f.store, &stats);
    assert_int_equal(stats.index.revisions, 1);
    mvcc_check(f.store);
    teardown(&f);
}

TEST(mvcc, an_open_read_holds_the_removal_back)
{
    struct fixture f;
    struct mvcc_read read;
    struct slice raw;
    struct key_range all = {.kind = KEY_FROM};
    setup(&f);
    put(&f, "a", "old");
    put(&f, "b", "old");
    assert_int_equal(mvcc_read_open(f.store, &all, 0, &read), ERR_OK);
    assert_true(mvcc_read_next(&read, &raw));
    mvcc_read_pause(&read);
    put(&f, "a", "new");
    put(&f, "b", "new");
    assert_int_equal(mvcc_compact(f.store, 5), ERR_OK);
    for (int i = 0; i < 5; i++) {
        assert_int_equal(mvcc_compact_step(f.store), 10);
    }
    struct mvcc_row row;
    assert_true(mvcc_read_next(&read, &raw));
    assert_int_equal(mvcc_row_parse(raw, &row), ERR_OK);
    assert_true(slice_eq_str(row.value, "old"));
    assert_false(mvcc_read_next(&read, &raw));
    struct key_count count;
    assert_true(mvcc_read_measure(&read, &(uint64_t){0}, &count));
    assert_int_equal(count.keys, 2);
    mvcc_read_close(&read);
    while (mvcc_compact_step(f.store) >= 0) {
    }
    assert_int_equal(f.compacted, 5);
    teardown(&f);
}

static struct mvcc_stats stats_of(const struct fixture *f)
{
    struct mvcc_stats stats;
    mvcc_stats(f->store, &stats);
    return stats;
}

static void put_many(struct fixture *f, unsigned count, const char *value)
{
    begin(f);
    for (unsigned i = 0; i < count; i++) {
        char key[16];
        snprintf(key, sizeof(key), "k%05u", i);
        mvcc_put(f->store, slice_str(key), slice_str(value), 0);
    }
    end(f);
}

TEST(mvcc, rows_retained_for_a_detached_read_are_freed_as_it_advances_and_in_slices_at_its_end)
{
    enum { KEYS = 3000, TAKEN = 500 };
    struct fixture f;
    struct mvcc_read read;
    struct mvcc_row row;
    struct slice raw;
    struct key_range all = {.kind = KEY_FROM};
    setup(&f);
    put_many(&f, KEYS, "old");
    assert_int_equal(mvcc_read_open(f.store, &all, 0, &read), ERR_OK);
    mvcc_read_pause(&read);
    mvcc_read_detach(&read, MVCC_NEED_REST);
    put_many(&f, KEYS, "new");
    assert_int_equal(mvcc_compact(f.store, mvcc_revision(f.store)), ERR_OK);
    for (unsigned i = 0; i < 10 * KEYS && mvcc_compact_step(f.store) >= 0; i++) {
        manual_settle(&f.manual);
    }
    assert_int_equal(stats_of(&f).compacted_rows, KEYS);
    mvcc_check(f.store);
    uint64_t all_bytes = stats_of(&f).retained_bytes;
    for (unsigned i = 0; i < TAKEN; i++) {
        assert_true(mvcc_read_next(&read, &raw));
        assert_int_equal(mvcc_row_parse(raw, &row), ERR_OK);
        assert_true(slice_eq_str(row.value, "old"));
    }
    assert_in_range(stats_of(&f).retained_bytes, 1, all_bytes / KEYS * (KEYS - TAKEN + 1));
    mvcc_read_close(&read);
    assert_true(mvcc_tidy(f.store, 100));
    assert_false(mvcc_tidy(f.store, KEYS));
    assert_int_equal(stats_of(&f).retained_bytes, 0);
    teardown(&f);
}

enum { MANY_KEYS = 20000 };

/* Keys of `len` bytes; one in five begins with "a" if `has_survivors`, and the others with "b". */
static void put_interleaved(struct fixture *f, unsigned count, int len, bool has_survivors)
{
    begin(f);
    for (unsigned i = 0; i < count; i++) {
        char *key = mem_printf("%c%0*u", has_survivors && i % 5 == 0 ? 'a' : 'b', len - 1, i);
        mvcc_put(f->store, slice_str(key), SLICE("v"), 0);
        mem_free(key);
    }
    end(f);
}

static int64_t delete_b(struct fixture *f)
{
    struct key_range range = key_range_of(SLICE("b"), SLICE("c"));
    begin(f);
    mvcc_delete(f->store, &range);
    return end(f);
}

static void compact_and_tidy(struct fixture *f, int64_t at)
{
    assert_int_equal(mvcc_compact(f->store, at), ERR_OK);
    while (mvcc_compact_step(f->store) >= 0) {
        manual_settle(&f->manual);
    }
    while (mvcc_tidy(f->store, 100)) {
    }
}

TEST(mvcc, a_delete_takes_no_memory_in_the_index)
{
    struct fixture f;
    size_t count;
    setup(&f);
    put_interleaved(&f, MANY_KEYS, 8, false);
    uint64_t before = stats_of(&f).index.bytes;
    delete_b(&f);
    assert_int_equal(stats_of(&f).index.bytes, before);
    assert_null(mvcc_changes(f.store, &count));
    assert_int_equal(count, MANY_KEYS);
    assert_true(value_is(&f, "b0019999", 2, "v"));
    put(&f, "b0019999", "again");
    assert_true(value_is(&f, "b0019999", 2, "v"));
    assert_true(value_is(&f, "b0019999", 3, NULL));
    assert_true(value_is(&f, "b0019999", 4, "again"));
    teardown(&f);
}

TEST(mvcc, scattered_keys_do_not_keep_the_memory_of_deleted_ones)
{
    static const int lens[] = {150, 1500};
    for (size_t i = 0; i < ARRAY_LEN(lens); i++) {
        struct fixture f;
        setup(&f);
        put_interleaved(&f, 2000000 / (unsigned)lens[i], lens[i], true);
        uint64_t before = stats_of(&f).index.slabs;
        delete_b(&f);
        compact_and_tidy(&f, put(&f, "later", "v"));
        assert_in_range(stats_of(&f).index.slabs, before / 5, before / 5 + 4);
        mvcc_check(f.store);
        teardown(&f);
    }
}

static uint32_t hash_within(struct fixture *f, uint64_t bytes_max, bool is_of_compaction)
{
    struct mvcc_hash *hash;
    struct mvcc_hash_result result;
    f->store->options.hash_bytes_max = bytes_max;
    f->store->is_compaction_hash_due = is_of_compaction;
    if (is_of_compaction) {
        mvcc_hash_compaction_begin(f->store, &hash);
    } else {
        assert_int_equal(mvcc_hash_begin(f->store, 0, &hash), ERR_OK);
    }
    mvcc_hash_run(hash);
    mvcc_hash_end(&hash, &result);
    return result.hash;
}

TEST(mvcc, a_hash_in_parts_equals_the_hash_in_one)
{
    for (int has_survivors = 0; has_survivors < 2; has_survivors++) {
        struct fixture f;
        setup(&f);
        put_interleaved(&f, 5000, 8, has_survivors);
        compact_and_tidy(&f, 2);
        put_interleaved(&f, 2000, 8, has_survivors);
        assert_int_equal(hash_within(&f, 1, false), hash_within(&f, 0, false));
        assert_int_equal(mvcc_compact(f.store, delete_b(&f)), ERR_OK);
        assert_int_equal(hash_within(&f, 1, true), hash_within(&f, 0, true));
        assert_int_equal(hash_within(&f, 1, false), hash_within(&f, 0, false));
        teardown(&f);
    }
}

static bool count_tombstone(void *ctx, struct revision, bool is_delete, struct slice)
{
    *(unsigned *)ctx += is_delete;
    return true;
}

static unsigned stored_tombstones(struct fixture *f)
{
    unsigned count = 0;
    mvcc_history(f->store, 1, count_tombstone, &count);
    return count;
}

TEST(mvcc, a_large_delete_at_the_compact_revision_leaves_the_index_but_not_the_database)
{
    enum { KEYS = 3000, LEN = 1000 };
    struct fixture f;
    setup(&f);
    put_interleaved(&f, KEYS, LEN, false);
    compact_and_tidy(&f, delete_b(&f));
    for (int restarts = 0; restarts < 2; restarts++) {
        assert_in_range(stats_of(&f).index.keys_known, 0, KEYS / 10);
        assert_int_equal(stored_tombstones(&f), KEYS);
        mvcc_check(f.store);
        close_all(&f);
        open_all(&f);
    }
    compact_and_tidy(&f, put(&f, "later", "v"));
    assert_int_equal(stored_tombstones(&f), 0);
    assert_true(mvcc_has_image(f.store));
    mvcc_check(f.store);
    teardown(&f);
}

/* etcd issue 17780: the head is a tombstone, compaction removes it, the process dies before the end
 * of the compaction is noted: the revision must not go back. */
static void assert_row(struct mvcc_read *read, const char *key, const char *value)
{
    struct mvcc_row row;
    struct slice raw;
    assert_true(mvcc_read_next(read, &raw));
    assert_int_equal(mvcc_row_parse(raw, &row), ERR_OK);
    assert_true(slice_eq_str(row.key, key));
    assert_true(slice_eq_str(row.value, value));
}

/* Such a read also holds back the removal of what the same transaction has replaced. */
TEST(mvcc, a_read_opened_inside_a_transaction_is_of_what_was_written_until_then)
{
    struct fixture f;
    struct key_range all = {.kind = KEY_FROM};
    struct mvcc_read read;
    struct slice raw;
    struct key_count count;
    uint64_t budget = 100;
    setup(&f);
    put(&f, "a", "old");
    put(&f, "b", "old");
    begin(&f);
    mvcc_put(f.store, SLICE("a"), SLICE("first"), 0);
    assert_int_equal(mvcc_read_open(f.store, &all, 0, &read), ERR_OK);
    assert_true(mvcc_read_measure(&read, &budget, &count));
    assert_int_equal(count.keys, 2);
    mvcc_read_pause(&read);
    mvcc_put(f.store, SLICE("a"), SLICE("second"), 0);
    mvcc_put(f.store, SLICE("b"), SLICE("second"), 0);
    mvcc_put(f.store, SLICE("c"), SLICE("second"), 0);
    mvcc_suspend(f.store, NULL);
    mvcc_resume(f.store);
    assert_int_equal(end(&f), 4);
    put(&f, "a", "later");
    assert_int_equal(mvcc_compact(f.store, 4), ERR_OK);
    assert_true(mvcc_read_is_waited_for(&read));
    assert_true(mvcc_compact_step(f.store) > 0);
    assert_row(&read, "a", "first");
    mvcc_read_pause(&read);
    put(&f, "b", "later");
    assert_row(&read, "b", "old");
    assert_false(mvcc_read_next(&read, &raw));
    mvcc_read_close(&read);
    while (mvcc_compact_step(f.store) >= 0) {
    }
    assert_true(mvcc_is_compacted(f.store, 4));
    assert_true(value_is(&f, "a", 4, "second"));
    mvcc_check(f.store);
    teardown(&f);
}

TEST(mvcc, a_read_beside_another_is_of_the_same_revision_though_that_is_compacted)
{
    struct fixture f;
    struct key_range all = {.kind = KEY_FROM};
    struct key_range none = {.kind = KEY_ONE};
    struct mvcc_read anchor;
    struct mvcc_read read;
    struct mvcc_row row;
    struct slice raw;
    setup(&f);
    put(&f, "a", "old");
    assert_int_equal(mvcc_read_open(f.store, &none, 0, &anchor), ERR_OK);
    put(&f, "a", "new");
    put(&f, "b", "new");
    assert_int_equal(mvcc_compact(f.store, 4), ERR_OK);
    assert_int_equal(mvcc_read_open(f.store, &all, 2, &read), ERR_COMPACTED);
    assert_true(mvcc_compact_step(f.store) > 0);
    mvcc_read_open_beside(&anchor, &all, &read);
    assert_row(&read, "a", "old");
    assert_false(mvcc_read_next(&read, &raw));
    mvcc_read_close(&read);
    assert_true(mvcc_read_get(&anchor, SLICE("a"), &row));
    assert_true(slice_eq_str(row.value, "old"));
    assert_false(mvcc_read_get(&anchor, SLICE("b"), &row));
    mvcc_read_close(&anchor);
    mvcc_check(f.store);
    teardown(&f);
}

TEST(mvcc, the_revision_never_goes_back_over_a_compacted_head)
{
    struct fixture f;
    setup(&f);
    put(&f, "a", "1");
    delete(&f, "a");   /* 3 */
    put(&f, "b", "1"); /* 4 */
    delete(&f, "b");   /* 5 */
    compact(&f, 5);
    struct mvcc_stats stats;
    mvcc_stats(f.store, &stats);
    assert_int_equal(stats.index.revisions, 1); /* the tombstone exactly at 5 stays */
    close_all(&f);
    open_all(&f);
    assert_int_equal(mvcc_revision(f.store), 5);
    assert_int_equal(mvcc_compact_revision(f.store), 5);
    /* An older version removed that tombstone too, and may have died before the end. */
    backend_delete_row(f.backend, (struct revision){.main = 5}, true);
    backend_delete(f.backend, BUCKET_META, SLICE("finishedCompactRev"));
    close_all(&f);
    open_all(&f);
    assert_int_equal(mvcc_revision(f.store), 5);
    assert_int_equal(mvcc_compact_revision(f.store), 5);
    assert_true(mvcc_compact_step(f.store) < 0); /* taken up again, and finished */
    assert_true(mvcc_is_compacted(f.store, 5));
    assert_int_equal(put(&f, "c", "1"), 6);
    teardown(&f);
}

TEST(mvcc, a_step_of_removal_is_bounded_by_the_bytes_of_keys_too)
{
    static uint8_t key[100000];
    struct fixture f;
    unsigned steps = 0;
    setup(&f);
    for (uint8_t i = 0; i < 20; i++) {
        key[0] = (uint8_t)(i + 1);
        for (unsigned k = 0; k < 2; k++) {
            begin(&f);
            mvcc_put(f.store, slice_of(key, sizeof(key)), SLICE("x"), 0);
            end(&f);
        }
    }
    assert_int_equal(mvcc_compact(f.store, mvcc_revision(f.store)), ERR_OK);
    while (mvcc_compact_step(f.store) >= 0) {
        steps++;
        manual_settle(&f.manual);
    }
    assert_true(steps >= 6); /* 20 keys, five a step, and then four rows a step */
    mvcc_check(f.store);
    teardown(&f);
}

TEST(mvcc, a_removal_cut_short_goes_on_after_a_restart)
{
    struct fixture f;
    setup(&f);
    for (int i = 0; i < 40; i++) {
        put(&f, i % 2 == 0 ? "a" : "b", "x");
    }
    assert_int_equal(mvcc_compact(f.store, 35), ERR_OK);
    assert_true(mvcc_compact_step(f.store) >= 0);
    assert_true(mvcc_compact_step(f.store) >= 0);
    close_all(&f);
    open_all(&f);
    assert_int_equal(mvcc_compact_revision(f.store), 35);
    assert_false(mvcc_is_compacted(f.store, 35));
    mvcc_check(f.store);
    while (mvcc_compact_step(f.store) >= 0) {
    }
    struct mvcc_stats stats;
    mvcc_stats(f.store, &stats);
    assert_int_equal(stats.index.revisions, 2 + 6);
    assert_true(value_is(&f, "a", 35, "x"));
    teardown(&f);
}

/* A commit holds in memory what it changes. */
TEST(mvcc, removal_waits_for_the_commits)
{
    enum { PUTS = 1900, AHEAD = 1000 };
    struct fixture f;
    struct mvcc_stats stats;
    setup(&f);
    for (int i = 0; i < PUTS; i++) {
        put(&f, "a", "x");
    }
    assert_int_equal(mvcc_compact(f.store, mvcc_revision(f.store)), ERR_OK);
    for (int i = 0; i < PUTS; i++) {
        assert_true(mvcc_compact_step(f.store) >= 0);
    }
    mvcc_stats(f.store, &stats);
    assert_int_equal(stats.compacted_rows, AHEAD);
    manual_settle(&f.manual);
    while (mvcc_compact_step(f.store) >= 0) {
    }
    mvcc_stats(f.store, &stats);
    assert_int_equal(stats.compacted_rows, PUTS - 1);
    mvcc_check(f.store);
    teardown(&f);
}

static uint64_t large_rows_of_first_commit(unsigned count, bool has_neighbors)
{
    static char value[10001];
    struct fixture f;
    struct mvcc_stats first;
    struct mvcc_stats last;
    setup(&f);
    memset(value, 'x', sizeof(value) - 1);
    for (unsigned i = 0; i <= count; i++) {
        char key[16];
        snprintf(key, sizeof(key), "stays%u", i);
        put(&f, "a", value);
        if (has_neighbors) {
            put(&f, key, "x");
        }
    }
    manual_settle(&f.manual);
    assert_int_equal(mvcc_compact(f.store, mvcc_revision(f.store)), ERR_OK);
    for (unsigned i = 0; i < count && mvcc_compact_step(f.store) >= 0; i++) {
    }
    mvcc_stats(f.store, &first);
    while (mvcc_compact_step(f.store) >= 0) {
        manual_settle(&f.manual);
    }
    mvcc_stats(f.store, &last);
    assert_int_equal(last.compacted_rows, count);
    teardown(&f);
    return first.compacted_rows;
}

/* A commit copies the rows that stay on a page, and the file grows by those copies. */
TEST(mvcc, a_commit_removes_few_large_rows_if_their_neighbors_stay)
{
    assert_in_range(large_rows_of_first_commit(200, true), 1, 100);
    assert_int_equal(large_rows_of_first_commit(200, false), 200);
}

TEST(mvcc, history_comes_in_order_over_committed_and_pending_rows)
{
    struct fixture f;
    setup(&f);
    for (int i = 0; i < 10; i++) {
        put(&f, "a", "x");
        if (i == 5) {
            backend_force_commit(f.backend, mem_free, NULL);
            manual_settle(&f.manual);
        }
    }
    delete(&f, "a");
    struct counted counted = {0};
    mvcc_history(f.store, 4, count_row, &counted);
    assert_int_equal(counted.rows, 9);
    assert_int_equal(counted.deletes, 1);
    assert_int_equal(counted.last.main, 12);
    counted = (struct counted){.stop_after = 3};
    mvcc_history(f.store, -5, count_row, &counted);
    assert_int_equal(counted.rows, 3);
    teardown(&f);
}

static uint32_t hash_at(struct fixture *f, int64_t at)
{
    struct mvcc_hash *hash;
    struct mvcc_hash_result result;
    assert_int_equal(mvcc_hash_begin(f->store, at, &hash), ERR_OK);
    put(f, "later", "x"); /* what comes after the beginning is not seen */
    mvcc_hash_run(hash);
    mvcc_hash_end(&hash, &result);
    return result.hash;
}

TEST(mvcc, hashes_do_not_depend_on_how_far_commits_and_removals_are)
{
    struct fixture f;
    struct mvcc_hash *hash;
    setup(&f);
    for (int i = 0; i < 20; i++) {
        put(&f, i % 3 == 0 ? "a" : "b", "x");
    }
    delete(&f, "a");   /* 22 */
    put(&f, "c", "x"); /* 23 */
    uint32_t pending = hash_at(&f, 23);
    manual_settle(&f.manual);
    assert_int_equal(hash_at(&f, 23), pending);
    assert_int_equal(mvcc_compact(f.store, 22), ERR_OK);
    uint32_t scheduled = hash_at(&f, 23);
    assert_int_not_equal(scheduled, pending);
    while (mvcc_compact_step(f.store) >= 0) {
        assert_int_equal(hash_at(&f, 23), scheduled);
    }
    assert_int_equal(hash_at(&f, 23), scheduled);
    close_all(&f);
    open_all(&f);
    assert_int_equal(hash_at(&f, 23), scheduled);
    assert_int_not_equal(hash_at(&f, 22), scheduled);
    assert_int_equal(mvcc_hash_begin(f.store, 21, &hash), ERR_COMPACTED);
    assert_int_equal(mvcc_hash_begin(f.store, 1000, &hash), ERR_FUTURE);
    struct mvcc_hash_result result;
    mvcc_hash_all_begin(f.store, &hash);
    mvcc_hash_run(hash);
    mvcc_hash_end(&hash, &result);
    assert_int_not_equal(result.hash, 0);
    teardown(&f);
}

TEST(mvcc, random_operations_restarts_and_crashes_equal_a_list_of_maps)
{
    uint64_t state = 3;
    uint8_t *data = mem_alloc(6000);
    for (int round = 0; round < 10; round++) {
        for (size_t i = 0; i < 6000; i++) {
            state = state * 6364136223846793005u + 1442695040888963407u;
            data[i] = (uint8_t)(state >> 56);
        }
        LLVMFuzzerTestOneInput(data, 1200 + 400 * (size_t)round);
    }
    mem_free(data);
}

TEST(mvcc, the_version_of_a_key_shows_nothing_of_a_suspended_transaction)
{
    struct fixture f;
    struct key_version version;
    setup(&f);
    put(&f, "a", "old");
    begin(&f);
    mvcc_delete(f.store, &(struct key_range){.kind = KEY_FROM});
    mvcc_put(f.store, SLICE("b"), SLICE("new"), 0);
    mvcc_suspend(f.store, NULL);
    assert_false(mvcc_get_version(f.store, SLICE("b"), &version));
    assert_true(mvcc_get_version(f.store, SLICE("a"), &version));
    assert_int_equal(version.create, 2);
    assert_int_equal(version.mod.main, 2);
    assert_int_equal(version.version, 1);
    mvcc_resume(f.store);
    assert_int_equal(end(&f), 3);
    teardown(&f);
}
