#include "ctl/output/diff.h"

#include "ctl/output/readable.h"

#include "unit.h"

TEST(diff, shows_changed_lines_with_two_equal_ones_around)
{
    static const struct {
        const char *old;
        const char *new;
        const char *diff;
    } cases[] = {
        {"same", "same", ""},
        {"", "new", "+ new\n"},
        {"old", "", "- old\n"},
        {"1\n2\n3\n4\n5\n6\n7", "1\n2\n3\nx\n5\n6\n7", "  2\n  3\n- 4\n+ x\n  5\n  6\n"},
        {"a\nb\nc\nd", "a\nc\nx\nd", "  a\n- b\n  c\n+ x\n  d\n"},
        {"a\nb", "b\na", "- a\n  b\n+ a\n"},
        {"{\"a\":1}", "{\"a\":[\"}\\\"\"]}",
         "  {\n-   \"a\": 1\n+   \"a\": [\n+     \"}\\\"\"\n+   ]\n  }\n"},
        {"{\"a\":1}", "{\"a\":1", "- {\"a\":1}\n+ {\"a\":1\n"},
        {"\x1b[2J", "a", "- 4 bytes\n+ 1 bytes\n"},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct buf out = {0};
        diff_values(slice_str(cases[i].old), slice_str(cases[i].new), &out);
        assert_string_equal(buf_cstr(&out), cases[i].diff);
        buf_fini(&out);
    }
}

/* Too many lines for a table: all of them are shown as changed, in bounded memory. */
TEST(diff, of_very_many_lines_needs_no_table)
{
    struct buf old = {0};
    struct buf new = {0};
    struct buf out = {0};
    for (int i = 0; i < 5000; i++) {
        buf_printf(&old, "%d\n", i);
        buf_printf(&new, "%d\n", 5000 - i);
    }
    diff_values(buf_slice(&old), buf_slice(&new), &out);
    assert_true(slice_starts(buf_slice(&out), SLICE("- 0\n- 1\n- 2\n")));
    buf_fini(&old);
    buf_fini(&new);
    buf_fini(&out);
}

TEST(readable, lines_have_a_bound_and_no_control_characters)
{
    static const struct {
        const char *text;
        const char *line;
    } cases[] = {
        {"plain text", "plain text"},
        {"0123456789abc", "0123456789ab…"},
        {"a\tb", "\"a\\tb\""},
        {"\x1b[2J", "\"\\x1b[2J\""},
        {"\xc2\x9b", "\"\\u009b\""},
        {"\xff", "\"\\xff\""},
        {"日本語日本語日本語", "日本語日本語…"},
        {"", ""},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct buf out = {0};
        readable_line(slice_str(cases[i].text), 12, &out);
        assert_string_equal(buf_cstr(&out), cases[i].line);
        buf_fini(&out);
    }
}
