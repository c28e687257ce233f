#include "codec/json/json.h"

#include "base/text/json_writer.h"

#include "unit.h"

TEST(json, a_tree_keeps_order_and_all_64_bits)
{
    struct arena arena;
    struct json *json = NULL;
    arena_init(&arena);
    assert_int_equal(json_parse(&arena,
                                SLICE(" {\"id\":14841639068965178418,\"n\":-7,\"u\":[\"a\",\"b\"],"
                                      "\"t\":true,\"z\":null,\"d\":1.5} "),
                                &json, NULL),
                     ERR_OK);
    uint64_t id = 0;
    assert_int_equal(json_to_u64(json_get(json, "id"), &id), ERR_OK);
    assert_true(id == 14841639068965178418u);
    assert_int_equal(json_to_u64(json_get(json, "n"), &id), ERR_INVALID);
    assert_int_equal(json_to_u64(json_get(json, "nope"), &id), ERR_NOT_FOUND);
    assert_int_equal(json_to_u64(json_get(json, "d"), &id), ERR_INVALID);
    const struct json *u = json_get(json, "u");
    assert_int_equal(u->children.count, 2);
    assert_true(slice_eq_str(json_string_or(u->children.first->next, SLICE_EMPTY), "b"));
    assert_true(json_bool_or(json_get(json, "t"), false));
    assert_true(json_bool_or(json_get(json, "z"), true));
    assert_null(json_get(u, "t"));
    arena_fini(&arena);
}

TEST(json, bad_text_is_refused_with_its_place)
{
    static const char *const bad[] = {"",         "{",   "{bad", "[1,]",      "{\"a\":1,}", "nul",
                                      "\"\xff\"", "1 2", "{}x",  "\"\\u12\"", "[1 2]"};
    struct arena arena;
    arena_init(&arena);
    for (size_t i = 0; i < ARRAY_LEN(bad); i++) {
        struct json *json = NULL;
        struct errbuf why;
        assert_int_equal(json_parse(&arena, slice_str(bad[i]), &json, &why), ERR_CORRUPT);
        assert_null(json);
        assert_memory_equal(why.text, "JSON: ", 6);
    }
    struct buf deep = {0};
    for (int i = 0; i < 100000; i++) {
        buf_append_byte(&deep, '[');
    }
    struct json *json = NULL;
    assert_int_equal(json_parse(&arena, buf_slice(&deep), &json, NULL), ERR_CORRUPT);
    buf_fini(&deep);
    arena_fini(&arena);
}

/* A surrogate, a character above U+10FFFF, and one that is longer than it needs to be. */
TEST(json, text_that_is_not_utf8_is_refused)
{
    static const char *const bad[] = {"\"\xf7\xa9\xa9\xa0\"", "\"\xed\xa0\x80\"", "\"\xc0\xaf\"",
                                      "\"\xf5\x80\x80\x80\"", "{\"\xe0\x80\x80\":1}"};
    struct arena arena;
    arena_init(&arena);
    for (size_t i = 0; i < ARRAY_LEN(bad); i++) {
        struct json *json = NULL;
        struct errbuf why;
        assert_int_equal(json_parse(&arena, slice_str(bad[i]), &json, &why), ERR_CORRUPT);
        assert_string_equal(why.text, "JSON: invalid UTF-8");
    }
    arena_fini(&arena);
}

TEST(json, bare_values_are_values)
{
    struct arena arena;
    struct json *json = NULL;
    arena_init(&arena);
    assert_int_equal(json_parse(&arena, SLICE("42"), &json, NULL), ERR_OK);
    assert_int_equal(json->integer, 42);
    assert_int_equal(json_parse(&arena, SLICE("\"x\\u0041\""), &json, NULL), ERR_OK);
    assert_true(slice_eq_str(json->string, "xA"));
    assert_int_equal(json_parse(&arena, SLICE("null"), &json, NULL), ERR_OK);
    assert_int_equal(json->kind, JSON_NULL);
    arena_fini(&arena);
}

TEST(json, strings_are_escaped_as_go_does)
{
    static const char *const pairs[][2] = {
        {"plain", "\"plain\""},
        {"a\"b\\c", "\"a\\\"b\\\\c\""},
        {"\n\r\t\x01", "\"\\n\\r\\t\\u0001\""},
        {"<a&b>", "\"\\u003ca\\u0026b\\u003e\""},
        {"\xe2\x80\xa8\xe2\x80\xa9", "\"\\u2028\\u2029\""},
        {"h\xc3\xa9", "\"h\xc3\xa9\""},
        {"\xff\xc0\x80", "\"\\ufffd\\ufffd\\ufffd\""},
        {"\xed\xa0\x80", "\"\\ufffd\\ufffd\\ufffd\""},
        {"\xf0\x9f\x98\x80", "\"\xf0\x9f\x98\x80\""},
    };
    for (size_t i = 0; i < ARRAY_LEN(pairs); i++) {
        struct buf out = {0};
        json_quote(&out, slice_str(pairs[i][0]), JSON_ESCAPE_GO);
        assert_string_equal(buf_cstr(&out), pairs[i][1]);
        buf_fini(&out);
    }
}

TEST(json, a_byte_order_mark_is_skipped_and_utf_16_is_named)
{
    struct arena arena;
    struct json *json = NULL;
    struct errbuf why = {{0}};
    arena_init(&arena);
    assert_int_equal(json_parse(&arena, SLICE("\xef\xbb\xbf[1]\r\n"), &json, &why), ERR_OK);
    assert_int_equal(json->kind, JSON_ARRAY);
    assert_int_equal(json_parse(&arena, SLICE("\xff\xfe[\0"), &json, &why), ERR_CORRUPT);
    assert_string_equal(why.text, "JSON: the input is UTF-16, but must be UTF-8");
    arena_fini(&arena);
}

static void model_escape(uint8_t byte, bool is_go, struct buf *out)
{
    const char *named = is_go ? "\"\\\n\r\t" : "\"\\\n\r\t\b\f";
    const char *found = byte == 0 ? NULL : strchr(named, byte);
    if (found != NULL) {
        buf_printf(out, "\\%c", "\"\\nrtbf"[found - named]);
    } else if (byte < ' ' || (is_go && strchr("<>&", byte) != NULL)) {
        buf_printf(out, "\\u%04x", byte);
    } else if (byte >= 0x80) {
        buf_append_str(out, is_go ? "\\ufffd" : "\xef\xbf\xbd");
    } else {
        buf_append_byte(out, byte);
    }
}

/* The lengths put a character of three bytes across the end of the writer's step. */
TEST(json, runs_of_every_byte_are_escaped_in_both_styles)
{
    for (unsigned run = 0; run < 2 * 256 * 4; run++) {
        bool is_go = run % 2 == 0;
        uint8_t byte = (uint8_t)(run / 2);
        struct buf text = {0};
        struct buf want = {0};
        struct buf got = {0};
        buf_append_byte(&want, '"');
        while (text.len < 253 + run / 512) {
            buf_append_byte(&text, byte);
            model_escape(byte, is_go, &want);
        }
        buf_append_str(&text, "\xe2\x80\xa9\xc3\xa4.");
        buf_printf(&want, "%s\xc3\xa4.\"", is_go ? "\\u2029" : "\xe2\x80\xa9");
        json_quote(&got, buf_slice(&text), is_go ? JSON_ESCAPE_GO : JSON_ESCAPE_PROTO);
        assert_string_equal(buf_cstr(&got), buf_cstr(&want));
        buf_fini(&text);
        buf_fini(&want);
        buf_fini(&got);
    }
}
