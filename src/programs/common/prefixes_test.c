#include "programs/common/prefixes.h"

#include "unit.h"

TEST(prefixes, end_at_the_slash_of_their_level)
{
    static const struct {
        const char *key;
        size_t base_len;
        size_t depth;
        const char *part;
    } cases[] = {
        {"a/b/c", 0, 1, "a/"},    {"a/b/c", 0, 2, "a/b/"},
        {"a/b/c", 0, 3, "a/b/c"}, {"/registry/pods/x", 0, 1, "/registry/"},
        {"a/b/c", 2, 1, "a/b/"},  {"a/b/c", 1, 1, "a/b/"},
        {"plain", 0, 1, "plain"}, {"", 0, 1, ""},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct slice part =
            prefixes_part(slice_str(cases[i].key), cases[i].base_len, cases[i].depth);
        assert_true(slice_eq_str(part, cases[i].part));
    }
}

TEST(prefixes, with_most_changes_come_first)
{
    struct prefixes prefixes;
    prefixes_init(&prefixes, 1);
    for (int i = 0; i < 3; i++) {
        prefixes_add(&prefixes, SLICE("c"), 10);
        prefixes_add(&prefixes, SLICE("b"), 1);
    }
    prefixes_add(&prefixes, SLICE("a"), 20);
    prefixes_sort(&prefixes, PREFIXES_BY_CHANGES);
    assert_int_equal(prefixes.count, 3);
    assert_true(slice_eq_str(buf_slice(&prefixes.rows[0].prefix), "b"));
    assert_int_equal(prefixes.rows[0].changes, 3);
    assert_true(slice_eq_str(buf_slice(&prefixes.rows[2].prefix), "a"));
    prefixes_sort(&prefixes, PREFIXES_BY_BYTES);
    assert_true(slice_eq_str(buf_slice(&prefixes.rows[0].prefix), "c"));
    assert_int_equal(prefixes.rows[0].bytes, 30);
    assert_int_equal(prefixes.total_bytes, 53);
    prefixes_sort(&prefixes, PREFIXES_BY_NAME);
    assert_true(slice_eq_str(buf_slice(&prefixes.rows[0].prefix), "a"));
    prefixes_reset(&prefixes);
    prefixes_add(&prefixes, SLICE("b"), 1);
    assert_int_equal(prefixes.rows[0].changes, 1);
    assert_int_equal(prefixes.total, 1);
    prefixes_fini(&prefixes);
}

TEST(prefixes, take_bounded_memory)
{
    struct prefixes prefixes;
    struct buf key = {0};
    prefixes_init(&prefixes, 1);
    for (int i = 0; i < PREFIXES_MAX + 50; i++) {
        buf_reset(&key);
        buf_printf(&key, "%08d", i);
        memset(buf_extend(&key, PREFIX_BYTES_MAX), 'x', PREFIX_BYTES_MAX);
        prefixes_add(&prefixes, buf_slice(&key), 1);
        assert_int_equal(prefixes.total, i + 1);
    }
    prefixes_add(&prefixes, buf_slice(&prefixes.rows[0].prefix), 1);
    assert_int_equal(prefixes.count, PREFIXES_MAX);
    assert_int_equal(prefixes.total, PREFIXES_MAX + 51);
    assert_int_equal(prefixes.rows[0].changes, 2);
    assert_int_equal(prefixes.rows[0].prefix.len, PREFIX_BYTES_MAX);
    buf_fini(&key);
    prefixes_fini(&prefixes);
}
