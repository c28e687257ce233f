#include "codec/json/json_reader.h"

#include "unit.h"

TEST(json_reader, a_document_is_read_member_by_member)
{
    struct json_reader reader;
    struct slice name;
    uint64_t sum = 0;
    int64_t negative = 0;
    bool is_set = false;
    char text[32] = "";
    json_reader_init(&reader,
                     SLICE(" {\"numbers\": [1, 2,18446744073709551612], \"skipped\":{\"a\":[{},[]],"
                           "\"b\":null} ,\"none\":null,\"less\":-7,\"is\":true,"
                           "\"text\":\"a\\u00e9\\ud83d\\ude00\\n\\\"\"}\n"));
    json_reader_open(&reader, '{');
    while (json_reader_member(&reader, &name)) {
        if (slice_eq_str(name, "numbers")) {
            json_reader_open(&reader, '[');
            while (json_reader_element(&reader)) {
                sum += json_reader_u64(&reader);
            }
        } else if (slice_eq_str(name, "less")) {
            negative = json_reader_i64(&reader);
        } else if (slice_eq_str(name, "is")) {
            is_set = json_reader_bool(&reader);
        } else if (slice_eq_str(name, "none")) {
            assert_int_equal(json_reader_string(&reader).len, 0);
        } else if (slice_eq_str(name, "text")) {
            struct slice value = json_reader_string(&reader);
            memcpy(text, value.data, value.len);
        } else {
            json_reader_skip(&reader);
        }
    }
    assert_int_equal(json_reader_finish(&reader, NULL), ERR_OK);
    assert_true(sum == UINT64_MAX);
    assert_int_equal(negative, -7);
    assert_true(is_set);
    assert_string_equal(text, "a\xc3\xa9\xf0\x9f\x98\x80\n\"");
    json_reader_fini(&reader);
}

/* Reads {"a": string} of each text. */
static enum err read_one(const char *text, struct buf *out)
{
    struct json_reader reader;
    struct errbuf why = {""};
    struct slice name;
    json_reader_init(&reader, slice_str(text));
    json_reader_open(&reader, '{');
    while (json_reader_member(&reader, &name)) {
        buf_reset(out);
        buf_append_slice(out, json_reader_string(&reader));
    }
    enum err err = json_reader_finish(&reader, &why);
    assert_true(err == ERR_OK || why.text[0] != '\0');
    json_reader_fini(&reader);
    return err;
}

TEST(json_reader, what_is_no_utf8_becomes_what_go_makes_of_it)
{
    struct buf out = {0};
    assert_int_equal(read_one("{\"a\":\"\xff\\ud800x\\udc00\"}", &out), ERR_OK);
    assert_string_equal(buf_cstr(&out), "\xef\xbf\xbd\xef\xbf\xbdx\xef\xbf\xbd");
    buf_fini(&out);
}

TEST(json_reader, the_first_failure_stays)
{
    static const char *const bad[] = {
        "",
        "{",
        "[]",
        "{\"a\"}",
        "{\"a\":}",
        "{\"a\":\"b\"",
        "{\"a\":\"b\" \"c\":\"d\"}",
        "{\"a\":\"b\",}",
        "{\"a\":\"b}",
        "{\"a\":\"\\x\"}",
        "{\"a\":\"\\u12\"}",
        "{\"a\":\"\n\"}",
        "{\"a\":5}",
        "{\"a\":\"b\"} x",
    };
    struct buf out = {0};
    for (size_t i = 0; i < ARRAY_LEN(bad); i++) {
        assert_int_equal(read_one(bad[i], &out), ERR_CORRUPT);
    }
    buf_fini(&out);
}

TEST(json_reader, depth_costs_no_stack)
{
    enum { DEEP = 1000000 };
    struct json_reader reader;
    struct buf text = {0};
    memset(buf_extend(&text, DEEP), '[', DEEP);
    memset(buf_extend(&text, DEEP), ']', DEEP);
    json_reader_init(&reader, buf_slice(&text));
    json_reader_skip(&reader);
    assert_int_equal(json_reader_finish(&reader, NULL), ERR_OK);
    json_reader_fini(&reader);
    buf_fini(&text);
}
