/* Databases with rows that etcd.c does not write. */
#include "codec/proto/pbwire.h"
#include "state/mvcc/mvcc_check_fixture.h"
#include "state/mvcc/mvcc_fixture.h"

static void put_raw_as(struct fixture *f, int64_t main, bool is_tombstone, struct slice row)
{
    struct chunk *chunk;
    uint8_t *bytes = backend_row_alloc(f->backend, row.len, &chunk);
    memcpy(bytes, row.data, row.len);
    backend_put_row(f->backend, (struct revision){.main = main}, is_tombstone,
                    slice_of(bytes, row.len), chunk);
    chunk_unref(chunk);
}

static void put_raw(struct fixture *f, int64_t main, struct slice row)
{
    put_raw_as(f, main, false, row);
}

static size_t rows_left(struct fixture *f)
{
    struct counted counted = {0};
    mvcc_history(f->store, 0, count_row, &counted);
    return counted.rows;
}

/* Some versions of etcd have left such rows. The index does not know them. */
TEST(mvcc, a_second_tombstone_in_a_row_goes_with_the_compaction_that_reaches_it)
{
    struct fixture f;
    setup(&f);
    put(&f, "a", "x");
    delete(&f, "a"); /* 3 */
    put_raw_as(&f, 4, true,
               SLICE("\x0a\x01"
                     "a"));
    put_raw_as(&f, 5, true,
               SLICE("\x0a\x01"
                     "a"));
    close_all(&f);
    open_all(&f);
    mvcc_check(f.store);
    compact(&f, 4);
    mvcc_check(f.store);
    assert_int_equal(rows_left(&f), 1);
    compact(&f, 5);
    mvcc_check(f.store);
    assert_int_equal(rows_left(&f), 0);
    teardown(&f);
}

TEST(mvcc, refuses_to_open_over_damaged_rows_and_markers)
{
    static const struct {
        struct slice row;
        struct slice marker;
        const char *says;
    } cases[] = {
        {SLICE("\x0a\x05k"), SLICE_EMPTY, "revision 2.0"},
        {SLICE("\x10\x02"), SLICE_EMPTY, "revision 2.0"}, /* no key */
        /* create 2, mod 3, version 1: a row of another revision; then version 0; create 3, mod 2 */
        {SLICE("\x0a\x01k\x10\x02\x18\x03\x20\x01"), SLICE_EMPTY, "revision 2.0 is out of order"},
        {SLICE("\x0a\x01k\x10\x02\x18\x02"), SLICE_EMPTY, "revision 2.0 is out of order"},
        {SLICE("\x0a\x01k\x10\x03\x18\x02\x20\x01"), SLICE_EMPTY, "revision 2.0 is out of order"},
        {SLICE_EMPTY, SLICE("short"), "scheduledCompactRev"},
        {SLICE_EMPTY, SLICE("\xff\xff\xff\xff\xff\xff\xff\xff_\0\0\0\0\0\0\0\0"),
         "scheduledCompactRev"},
        /* Nobody could count on from there. */
        {SLICE_EMPTY, SLICE("\x7f\xff\xff\xff\xff\xff\xff\xff_\0\0\0\0\0\0\0\0"),
         "scheduledCompactRev"},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct fixture f;
        struct errbuf why = {.text = ""};
        setup(&f);
        if (cases[i].row.len > 0) {
            put_raw(&f, 2, cases[i].row);
        }
        if (cases[i].marker.len > 0) {
            backend_put(f.backend, BUCKET_META, SLICE("scheduledCompactRev"), cases[i].marker);
        }
        close_all(&f);
        assert_int_equal(try_open(&f, &why), ERR_CORRUPT);
        assert_non_null(strstr(why.text, cases[i].says));
        assert_non_null(strstr(why.text, f.path));
        mem_free(f.path);
    }
}

TEST(mvcc, refuses_revisions_that_nobody_could_count_on_from)
{
    static const struct revision revs[] = {
        {.main = INT64_MAX},
        {.main = REVISION_MAIN_MAX + 1},
        {.main = 2, .sub = UINT32_MAX},
    };
    for (size_t i = 0; i < ARRAY_LEN(revs); i++) {
        struct fixture f;
        struct errbuf why = {.text = ""};
        struct chunk *chunk;
        setup(&f);
        (void)backend_row_alloc(f.backend, 1, &chunk);
        backend_put_row(f.backend, revs[i], false, SLICE_EMPTY, chunk); /* as bumping does */
        chunk_unref(chunk);
        close_all(&f);
        assert_int_equal(try_open(&f, &why), ERR_CORRUPT);
        assert_non_null(strstr(why.text, "is invalid"));
        mem_free(f.path);
    }
}

TEST(mvcc, rows_of_other_encoders_are_understood)
{
    /* mod before create, a field nobody knows, an explicit zero. */
    static const uint8_t odd[] = {0x18, 9, 0x10, 8, 0x0a, 1, 'k', 0x78, 1, 0x20, 0, 0x2a, 1, 'v'};
    struct mvcc_row row;
    assert_int_equal(mvcc_row_parse(slice_of(odd, sizeof(odd)), &row), ERR_OK);
    assert_int_equal(row.mod, 9);
    assert_int_equal(row.create, 8);
    assert_int_equal(row.version, 0);
    assert_true(slice_eq_str(row.value, "v"));
    assert_int_equal(mvcc_row_parse(slice_of(odd, 5), &row), ERR_CORRUPT);
}
