#include "base/text/json_writer.h"

#include "base/text/gotext.h"

#include "unit.h"

static void expect(struct buf *out, const char *text)
{
    assert_string_equal(buf_cstr(out), text);
    buf_fini(out);
}

TEST(json_writer, values_of_each_type_are_separated_and_nested)
{
    const char *const urls[] = {"a", "b\""};
    struct buf out = {0};
    struct json_writer json = json_begin_object(&out, JSON_ESCAPE_GO);
    json_put_u64(&json, "u", UINT64_MAX);
    json_put_i64(&json, "i", INT64_MIN);
    json_put_quoted_i64(&json, "q", -1);
    json_open_array(&json, "list");
    json_put_null(&json, nullptr);
    json_put_bool(&json, nullptr, false);
    json_open_object(&json, nullptr);
    json_close(&json);
    json_put_fixed(&json, nullptr, 0.25, 3);
    json_put_id(&json, nullptr, 0);
    json_put_id(&json, nullptr, 0xab);
    json_close(&json);
    json_put_strs(&json, "urls", urls, 2);
    json_put_strs(&json, "none", nullptr, 0);
    json_put_base64(&json, "b", SLICE("\xff"));
    json_put_strf(&json, "f", "%d\"", 1);
    json_put_formatted(&json, "d", go_format_duration, 1000000000);
    buf_append_str(json_slot(&json, "raw"), "[1]");
    json_end_line(&json);
    expect(&out,
           "{\"u\":18446744073709551615,\"i\":-9223372036854775808,\"q\":\"-1\","
           "\"list\":[null,false,{},0.250,\"0\",\"ab\"],\"urls\":[\"a\",\"b\\\"\"],\"none\":[],"
           "\"b\":\"/w==\",\"f\":\"1\\\"\",\"d\":\"1s\",\"raw\":[1]}\n");
}

TEST(json_writer, optional_fields_are_omitted_only_if_empty)
{
    struct buf out = {0};
    struct json_writer json = json_begin_object(&out, JSON_ESCAPE_GO);
    for (int i = 0; i < 2; i++) {
        json_opt_bool(&json, "b", i == 1);
        json_opt_u64(&json, "u", (uint64_t)i);
        json_opt_i64(&json, "i", -i);
        json_opt_text(&json, "t", slice_of("x", (size_t)i));
    }
    json_end(&json);
    expect(&out, "{\"b\":true,\"u\":1,\"i\":-1,\"t\":\"x\"}");
}

TEST(json_writer, names_and_strings_follow_the_chosen_escaping)
{
    static const char *const quoted[] = {
        [JSON_ESCAPE_GO] = "\"\\\"\\\\\\n\\u0008\\u003c\x7f\\u2028\\ufffd\"",
        [JSON_ESCAPE_PROTO] = "\"\\\"\\\\\\n\\b<\x7f\xe2\x80\xa8\xef\xbf\xbd\"",
        [JSON_ESCAPE_ZAP] = "\"\\\"\\\\\\n\\u0008<\x7f\xe2\x80\xa8\\ufffd\"",
    };
    const struct slice text = SLICE("\"\\\n\b<\x7f\xe2\x80\xa8\xff");
    for (size_t i = 0; i < ARRAY_LEN(quoted); i++) {
        struct buf out = {0};
        struct buf want = {0};
        struct json_writer json = json_begin_object(&out, (enum json_escaping)i);
        json_put_name(&json, text);
        json_put_text(&json, nullptr, text);
        json_end(&json);
        buf_printf(&want, "{%s:%s}", quoted[i], quoted[i]);
        expect(&out, buf_cstr(&want));
        buf_fini(&want);
    }
}

TEST(json_writer, layouts_change_only_white_space)
{
    static const char *const texts[] = {
        [JSON_COMPACT] = "{\"a\":[1,2],\"b\":{}}",
        [JSON_SPACED] = "{\"a\": [1, 2], \"b\": {}}",
        [JSON_LINES] = "{\n\"a\": [\n1,\n2\n],\n\"b\": {}\n}",
        [JSON_INDENTED] = "{\n  \"a\": [\n    1,\n    2\n  ],\n  \"b\": {}\n}",
    };
    for (size_t i = 0; i < ARRAY_LEN(texts); i++) {
        struct buf out = {0};
        struct json_writer json = json_begin_object(&out, JSON_ESCAPE_GO);
        json.layout = (enum json_layout)i;
        json_open_array(&json, "a");
        json_put_u64(&json, nullptr, 1);
        json_put_u64(&json, nullptr, 2);
        json_close(&json);
        json_put_name(&json, SLICE("b"));
        json_open_object(&json, nullptr);
        json_close(&json);
        json_end(&json);
        expect(&out, texts[i]);
    }
}

TEST(json_writer, the_buffer_may_be_emptied_between_items)
{
    struct buf out = {0};
    struct json_writer json = json_begin_array(&out, JSON_ESCAPE_GO);
    json_put_u64(&json, nullptr, 1);
    expect(&out, "[1");
    json_put_u64(&json, nullptr, 2);
    expect(&out, ",2");
    json_end(&json);
    expect(&out, "]");
}

TEST(json_writer, collected_items_join_a_reopened_object)
{
    struct buf items = {0};
    struct buf out = {0};
    struct json_writer json = json_continue_object(&items, JSON_ESCAPE_GO, false);
    json_put_u64(&json, "a", 1);
    json_put_u64(&json, "b", 2);
    buf_append_str(&out, "{}");
    for (int i = 0; i < 2; i++) {
        json = json_reopen_object(&out, JSON_ESCAPE_GO);
        json_put_items(&json, SLICE_EMPTY);
        json_put_items(&json, buf_slice(&items));
        json_end(&json);
    }
    expect(&out, "{\"a\":1,\"b\":2,\"a\":1,\"b\":2}");
    buf_fini(&items);
}

TEST(json_writer, a_byte_is_escaped_alike_at_any_offset)
{
    for (unsigned c = 0; c < 256; c++) {
        uint8_t text[20];
        struct buf alone = {0};
        text[0] = (uint8_t)c;
        json_quote(&alone, slice_of(text, 1), JSON_ESCAPE_GO);
        for (size_t at = 0; at < sizeof(text); at++) {
            struct buf out = {0};
            struct buf want = {0};
            memset(text, 'a', sizeof(text));
            buf_printf(&want, "\"%.*s%.*s%.*s\"", (int)at, (const char *)text, (int)alone.len - 2,
                       (const char *)alone.data + 1, (int)(sizeof(text) - at - 1),
                       (const char *)text);
            text[at] = (uint8_t)c;
            json_quote(&out, slice_of(text, sizeof(text)), JSON_ESCAPE_GO);
            expect(&out, buf_cstr(&want));
            buf_fini(&want);
        }
        buf_fini(&alone);
    }
}
