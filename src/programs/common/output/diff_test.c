#include "programs/common/output/diff.h"

#include "base/text/json_writer.h"
#include "base/text/utf8.h"
#include "programs/common/output/readable.h"

#include "unit.h"

static void diff_with(size_t context, struct slice old, struct slice new, struct buf *out)
{
    diff_values(SLICE("key"), old, new, (struct diff_options){.context = context}, out);
}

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
        {"1\n2\n3\n4\n5\n6\n7", "1\n2\n3\nx\n5\n6\n7",
         "@@ -2,5 +2,5 @@\n  2\n  3\n- 4\n+ x\n  5\n  6\n"},
        {"a\nb\nc\nd", "a\nc\nx\nd", "  a\n- b\n  c\n+ x\n  d\n"},
        {"a\nb", "b\na", "- a\n  b\n+ a\n"},
        {"{\"a\":1}", "{\"a\":[\"}\\\"\"]}",
         "  {\n-   \"a\": 1\n+   \"a\": [\n+     \"}\\\"\"\n+   ]\n  }\n"},
        {"{\"a\":1}", "{\"a\":1", "- {\"a\":1}\n+ {\"a\":1\n"},
        {"\x1b[2J", "a", "- \"\\x1b[2J\"\n+ a\n"},
        {"a\r\n", "a\n", "- \"a\\r\"\n+ a\n"},
        {"a", "a\n", "\\ A final newline was added.\n"},
        {"[1]", "[ 1]", "\\ Only the formatting or encoding changed.\n"},
        {"\xff", "\xff\xff", "- 1 bytes\n+ 2 bytes\n"},
        {"\xff", "\xfe", "\\ The binary value changed, but not its size.\n"},
        {"k8s:enc:a:v1:k:1", "k8s:enc:a:v1:k:2", "\\ The ciphertext changed.\n"},
        {"{\"apiVersion\":\"v1\",\"kind\":\"K\",\"spec\":{\"a\":{\"b\":1},\"c\":[{\"d\":{\"e\":1}}]"
         "}}",
         "{\"apiVersion\":\"v1\",\"kind\":\"K\",\"spec\":{\"a\":{\"b\":1},\"c\":[{\"d\":{\"e\":2}}]"
         "}}",
         "@@ -6,3 +6,3 @@ spec.c.d\n    c:\n    - d:\n-       e: 1\n+       e: 2\n"},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct buf out = {0};
        diff_with(DIFF_CONTEXT_DEFAULT, slice_str(cases[i].old), slice_str(cases[i].new), &out);
        assert_string_equal(buf_cstr(&out), cases[i].diff);
        buf_fini(&out);
    }
}

TEST(diff, two_distant_changes_are_two_small_hunks)
{
    struct buf old = {0};
    struct buf new = {0};
    struct buf out = {0};
    for (int i = 1; i <= 2100; i++) {
        buf_printf(&old, "%d\n", i);
        buf_printf(&new, "%d%s\n", i, i == 2 || i == 2099 ? "x" : "");
    }
    diff_with(0, buf_slice(&old), buf_slice(&new), &out);
    assert_string_equal(buf_cstr(&out),
                        "@@ -2,1 +2,1 @@\n- 2\n+ 2x\n@@ -2099,1 +2099,1 @@\n- 2099\n+ 2099x\n");
    buf_fini(&old);
    buf_fini(&new);
    buf_fini(&out);
}

TEST(diff, of_very_many_lines_needs_no_table)
{
    struct buf old = {0};
    struct buf new = {0};
    struct buf out = {0};
    for (int i = 0; i < 5000; i++) {
        buf_printf(&old, "%d\n", i);
        buf_printf(&new, "%d\n", 5000 - i);
    }
    diff_with(DIFF_CONTEXT_DEFAULT, buf_slice(&old), buf_slice(&new), &out);
    assert_true(slice_starts(buf_slice(&out), SLICE("- 0\n- 1\n- 2\n")));
    buf_fini(&old);
    buf_fini(&new);
    buf_fini(&out);
}

TEST(readable, no_function_prints_a_character_that_rearranges_a_terminal)
{
    static const uint32_t ranges[][2] = {{0, 8},          {0x0b, 0x1f},     {0x7f, 0x9f},
                                         {0x61c, 0x61c},  {0x200e, 0x200f}, {0x2028, 0x202e},
                                         {0x2066, 0x2069}};
    struct buf out = {0};
    for (size_t i = 0; i < ARRAY_LEN(ranges); i++) {
        for (uint32_t rune = ranges[i][0]; rune <= ranges[i][1]; rune++) {
            uint8_t bytes[4];
            struct slice text = slice_of(bytes, utf8_encode(rune, bytes));
            readable_line(text, SIZE_MAX, &out);
            readable_text(text, &out);
            struct json_writer json = json_continue_object(&out, JSON_ESCAPE_GO, false);
            readable_member(&json, "name", text);
        }
    }
    for (size_t i = 0; i < out.len; i++) {
        assert_in_range(out.data[i], ' ', '~');
    }
    buf_reset(&out);
    readable_text(SLICE("é\ta\r\n\x1b\xff\xe2\x80\xa9"), &out);
    assert_string_equal(buf_cstr(&out), "é\ta\\r\n\\x1b\\xff\\u2029");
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
        {"a\rb", "\"a\\rb\""},
        {"\xe2\x80\xa8\xd8\x9c", "\"\\u2028\\u061c\""},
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
