#include "programs/common/input/records.h"

#include "unit.h"

#define HEADER RECORDS_YAML_HEADER "\n"
#define TRAILER RECORDS_YAML_TRAILER "\n"

struct source {
    struct slice text;
    bool fails_at_end;
    enum records_encoding encoding;
};

static enum err read_text(void *ctx, void *data, size_t len, size_t *count_out, struct errbuf *why)
{
    struct source *source = ctx;
    if (source->text.len == 0 && source->fails_at_end) {
        return errf(why, ERR_IO, "read failed");
    }
    *count_out = source->text.len < len ? source->text.len : len;
    memcpy(data, source->text.data, *count_out);
    source->text = slice_skip(source->text, *count_out);
    return ERR_OK;
}

/* Sets `out` to "line:key=value;" for each record and then any omission, or to the error message
 * alone. */
static const char *parse_source(struct source source, struct buf *out)
{
    struct records *records = records_new("f", source.encoding, read_text, &source);
    struct record record;
    struct errbuf why;
    enum err err;
    buf_reset(out);
    while ((err = records_next(records, &record, &why)) == ERR_OK) {
        buf_printf(out, "%d:", (int)record.line);
        buf_append_slice(out, record.key);
        buf_append_byte(out, '=');
        buf_append_slice(out, record.value);
        buf_append_str(out, record.has_lease ? " leased;" : ";");
    }
    if (err != ERR_EOF) {
        buf_reset(out);
        buf_append_str(out, why.text);
    } else if (records_omission(records) != NULL) {
        buf_append_str(out, records_omission(records));
    }
    records_free(&records);
    return buf_cstr(out);
}

static const char *parse(struct slice text, struct buf *out)
{
    return parse_source((struct source){.text = text}, out);
}

TEST(records, accepts_the_forms_that_people_and_tools_write)
{
    static const char *const cases[][2] = {
        {"[]", ""},
        {"\n[\n{\"key\":\"a\",\"value\":\"1\"},\n{\"value\":null,\n\"key\":\"b\"}]", "3:a=1;4:b=;"},
        {"\xef\xbb\xbf[{\"key\":\"a\",\"value_json\":{\"x\":1,\"x\":2}}]",
         "1:a={\"x\":1,\"x\":2};"},
        {"{\"key_base64\":\"YQ==\",\"value\":\"\\ud83d\\ude00\\\\ud800\"}",
         "1:a=\xf0\x9f\x98\x80\\ud800;"},
        {"[{\"key\":\"a\",\"flags\":0,\"value\":\"aGk=\"}]", "1:a=hi;"},
        {"[{\"key\":\"a\",\"flags\":\"x\",\"value\":\"hi\"}]",
         "1:a=hi;f:1: unknown fields, which import cannot store: \"flags\""},
        {"[{key: a, value: 1}]\n", "1:a=1;"},
        {"\xef\xbb\xbf- key: a\r\n  value: 007\r\n", "1:a=007;"},
        {"\n  - key: a\n    value: |\n      - x\n  - {key: b, value: no}\n", "2:a=- x\n;5:b=no;"},
        {"- key: a\n  value: !!binary |\n    aG\n    k=\n", "1:a=hi;"},
        {"---\n- key: a\n  value: 1\n---\n---\n- key: b\n  value:\n...\n", "2:a=1;6:b=;"},
        {"# none\n[]\n", ""},
        {HEADER "- key: a\n  value: 1\n" TRAILER "- key: b\n  value: 2\n", "2:a=1;5:b=2;"},
        {"- key: a\n  value: |\n    " HEADER, "1:a=" HEADER ";"},
    };
    struct buf out = {0};
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        assert_string_equal(parse(slice_str(cases[i][0]), &out), cases[i][1]);
    }
    buf_fini(&out);
}

TEST(records, rejects_invalid_input_with_its_line)
{
    static const char *const cases[][2] = {
        {"", "f:1: the input is empty"},
        {"# only a comment\n", "f:1: the input is empty"},
        {"[\n{\"key\":\"a\",\n\"value\":\"caf\xe9\"}]", "f:3: invalid UTF-8 (byte 0xe9)"},
        {"- key: a\n  value: caf\xe9\n", "f:2: invalid UTF-8"},
        {"{\"key\":\"a\",\n\"value\":\"\\ud800x\"}", "f:2: invalid Unicode in \"value\""},
        {"{\"key\":\"a\",\"value\":\"1\",\n\"k\\u0065y\":\"b\"}", "f:2: duplicate field \"key\""},
        {"{\"key\":\"a\",\"value\":\"1\",\n\"value_json\":1}", "f:2: field \"value_json\" dupl"},
        {"- key: a\n  value: 1\n  key: b\n  value: 2\n", "f:3: duplicate field \"key\""},
        {"[\n{\n\"key\":\"a\",\n\"value\":v\n}\n]", "f:4: invalid JSON"},
        {"[\n{\"key\":\"a\",\"value\":\"1\"},\n]",
         "f:2: invalid JSON in the import file: remove the comma"},
        {"[{\"key\":\"a\",\"value\":\"1\"}\n{}]",
         "f:2: invalid JSON in the import file: expected \",\""},
        {"// keys\n[]", "f:1: invalid JSON: comments"},
        {"- key: a\n  value: 'x'\n\tversion: 1\n", "f:3: invalid YAML: found a tab"},
        {"[\n1]", "f:2: expected an object"},
        {"{\"key\":\"\",\"value\":\"1\"}", "f:1: the key is empty"},
        {"{\"key\":\"a\",\"flags\":0,\"value\":\"hi\"}", "f:1: invalid base64 in \"value\": a rec"},
        {"- key: a\n  value: 1\n- key: b\n  value: a: b\n", "f:4: invalid YAML"},
        {"- key: a\n  value: 'x\n- key: b\n", "f:2: invalid YAML"},
        {"- key: a\n  value: \x1b\n", "f:2: control character"},
        {"- key: a\n  value: !include x\n", "f:2: unsupported YAML tag"},
        {"- key: a\n  value: 1\n---\nkey: b\n", "f:4: expected a YAML list"},
        {HEADER "- key: a\n  value: |\n    " TRAILER, "f:5: the export is truncated"},
        {HEADER "- {key: a, value: 1}\n" HEADER TRAILER, "f:3: the export is truncated"},
        {"  " HEADER "  - {key: a, value: 1}\n", "f:3: the export is truncated"},
    };
    struct buf out = {0};
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        parse(slice_str(cases[i][0]), &out);
        out.len = out.len < strlen(cases[i][1]) ? out.len : strlen(cases[i][1]);
        assert_string_equal(buf_cstr(&out), cases[i][1]);
    }
    /* A crash can leave zeros in place of the end of a file. */
    assert_non_null(strstr(parse(SLICE("{\"key\":\"a\",\"value\":\"\"}\n\0\0"), &out), "f:2: NUL"));
    buf_fini(&out);
}

/* To keep the JSON readable, ' stands for ". The expected text is the start of the result. */
TEST(records, reads_a_dump_correctly_or_names_what_is_in_doubt)
{
    static const struct {
        enum records_encoding encoding;
        const char *text;
        const char *expected;
    } cases[] = {
        {RECORDS_DETECT,
         "{'header':{},'kvs':[\n{'key':'YQ==','value':'aGk=','lease':7},\n{'key':'Yg=='}],'count':"
         "2}\n"
         "{'count':'1','kvs':[{'key':'Yw==','value':'aGk=','lease':'0'}]}",
         "2:a=hi leased;3:b=;4:c=hi;"},
        {RECORDS_DETECT, "[{'header':{}},{'kvs':[{'key':'YQ==','value':'aGk='}]}]", "1:a=hi;"},
        {RECORDS_DETECT, "{'kvs':[{'key':'YQ==','value':'aGk='}],'more':true}",
         "1:a=hi;f is incomplete: a response lacks"},
        {RECORDS_DETECT, "{'header':{},'count':'3'}", "f is incomplete: a response lacks"},
        {RECORDS_DETECT, "{'kvs':[{'key':'YQ=='}],'count':1}",
         "1:a=;f is incomplete: no record of a response"},
        {RECORDS_DETECT, "{'kvs':[{'key':'YQ=='}]}{'kvs':[{'key':'Yg==','value':'aGk='}]}",
         "1:a=;1:b=hi;f is incomplete: no record of a response"},
        {RECORDS_DETECT, "{'kvs':[{'key':'Yg==','value':'aGk='}]}{'kvs':[{'key':'YQ=='}]}",
         "1:b=hi;1:a=;f is incomplete: no record of a response"},
        {RECORDS_DETECT, "[\n{'key':'YQ==','mod_revision':2,'value':'aGk='}\n]",
         "f:2: all keys and values could be base64"},
        {RECORDS_DETECT, "{'header':{},'responses':[]}", "f:1: an entry of the import file has no"},
        {RECORDS_DETECT, "{'kvs':[{'key':'6162','value':'6364'}]}",
         "f:1: all keys and values are hex"},
        {RECORDS_DETECT, "{'key':'61','value':'62','mod_revision':2}",
         "f:1: all keys and values are hex"},
        {RECORDS_DETECT, "{'key':'YQ==','value':'/w=='}",
         "f:1: all keys and values could be base64"},
        {RECORDS_DETECT, "- key: YQ==\n  value: null\n",
         "f:1: all keys and values could be base64"},
        {RECORDS_BASE64, "{'key':'YQ==','value':'aGk='}{'key':'Yg=='}", "1:a=hi;1:b=;"},
        {RECORDS_BASE64, "{'key':'YQ==','value':null}",
         "1:a=;f is incomplete: no record of a response"},
        {RECORDS_TEXT, "{'key':'YQ==','value':'aGk=','flags':0}", "1:YQ===aGk=;"},
        {RECORDS_DETECT, "[\n{'key':'YQ==','value':'aGk='}\n]", "2:YQ===aGk=;"},
        {RECORDS_DETECT, HEADER "- key: YQ==\n  value: aGk=\n" TRAILER, "2:YQ===aGk=;"},
        {RECORDS_DETECT, "{'key':'port','value':'8080'}{'key':'a','value':'true'}",
         "1:port=8080;1:a=true;"},
        {RECORDS_DETECT, "{'key':'a','value':'1','lease':'00000000000000a1'}", "1:a=1 leased;"},
        {RECORDS_DETECT,
         "[{'Key':'a','Flags':0,'Value':'aGk=','Session':'5f'},{'Key':'b','Flags':0,'Value':null}]",
         "1:a=hi leased;1:b=;"},
        {RECORDS_DETECT, "- {key: a, flags: 0, value: aGk=}\n- {Key: b, Flags: 0, Value: null}\n",
         "1:a=hi;2:b=;"},
        {RECORDS_DETECT, "{'kvs':[{'key':'user/abc','value':'true'}]}", "f:1: the layout suggests"},
        {RECORDS_DETECT, "{'kvs':[{'key':'user/a','value':'x'}]}",
         "f:1: invalid base64 in \"key\": for"},
        {RECORDS_TEXT, "{'kvs':[{'key':'user/abc','value':'true'}]}", "1:user/abc=true;"},
        {RECORDS_DETECT, "{'key':'a','flags':0,'value':'8080'}", "f:1: the layout suggests"},
        {RECORDS_DETECT, "{'key':'am9icy9h','value':'x'}{'key':'Yg==','value':'y'}",
         "f:1: all keys look like"},
        {RECORDS_DETECT, "{'key':'am9icy9h','value':'x'}{'key':'b','value':'y'}",
         "1:am9icy9h=x;1:b=y;"},
        {RECORDS_DETECT, "{'Key':'a','Value':'aGV5'}", "f:1: all values could be base64"},
        {RECORDS_BASE64_VALUES, "{'Key':'a','Value':'aGV5'}", "1:a=hey;"},
        {RECORDS_DETECT,
         "- &m {key: a, value: &v x}\n- {key: b, value: *v}\n- {<<: *m, key: c}\n"
         "- {key: d, <<: [{value: z, lease: 1}, *m]}\n",
         "1:a=x;2:b=x;3:c=x;4:d=z leased;"},
        {RECORDS_DETECT, "- {key: a, value: &v x}\n---\n- {key: b, value: *v}\n",
         "f:3: yaml: unknown anchor"},
        {RECORDS_DETECT, "- {key: a, value: x, <<: z}\n", "f:1: a YAML merge key"},
        {RECORDS_DETECT, "- key: a\n  value: postgres://db.exa",
         "f:2: the YAML text may be truncated"},
        {RECORDS_DETECT, "- key: a\n  value: |\n    x\n  ", "f:4: the YAML text may be truncated"},
    };
    struct buf text = {0};
    struct buf out = {0};
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        const char *expected = cases[i].expected;
        buf_reset(&text);
        for (const char *at = cases[i].text; *at != 0; at++) {
            buf_append_byte(&text, *at == '\'' ? '"' : (uint8_t)*at);
        }
        parse_source((struct source){.text = buf_slice(&text), .encoding = cases[i].encoding},
                     &out);
        if (expected[strlen(expected) - 1] != ';' && out.len > strlen(expected)) {
            out.len = strlen(expected);
        }
        assert_string_equal(buf_cstr(&out), expected);
    }
    buf_fini(&text);
    buf_fini(&out);
}

TEST(records, names_each_field_whose_meaning_would_be_lost)
{
    static const char *const cases[][2] = {
        {"{\"key\":\"a\",\"value\":\"1\",\n\"ttl\":30}\n{\"key\":\"b\",\"value\":\"1\",\"ttl\":{},"
         "\"\":1}",
         "f:2: unknown fields, which import cannot store: \"ttl\", \"\""},
        {"{\"kvs\":[{\"key\":\"YQ==\",\"value\":\"aGk=\",\"ttl\":null}]}", ": \"ttl\""},
        {"- {key: a, value: 1, <<: {Value2: x}}\n", ": \"Value2\""},
        {"- {key: a, value: 1, lease: {ttl: 30}, version: true}\n", ": \"lease\", \"version\""},
        {"- {key: a, value: 1, \"<<\": {}, \"\\e\": 1}\n", ": \"<<\", \"\"\\x1b\"\""},
    };
    struct buf out = {0};
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        assert_non_null(strstr(parse(slice_str(cases[i][0]), &out), cases[i][1]));
    }
    assert_string_equal(
        parse(SLICE("[{\"LockIndex\":0,\"Key\":\"a\",\"Flags\":0,\"Value\":\"aGk=\","
                    "\"CreateIndex\":5,\"ModifyIndex\":6,\"Session\":null}]"),
              &out),
        "1:a=hi;");
    buf_fini(&out);
}

TEST(records, bounds_the_tree_of_a_json_entry_but_not_an_embedded_value)
{
    struct buf list = {0};
    struct buf text = {0};
    struct buf out = {0};
    for (int i = 0; i < 100; i++) {
        buf_append_byte(&list, '[');
    }
    for (int i = 0; i < 100; i++) {
        buf_append_byte(&list, ']');
    }
    buf_printf(&text, "{\"key\":\"a\",\"value_json\":%s}", buf_cstr(&list));
    assert_non_null(strstr(parse(buf_slice(&text), &out), "1:a=[[["));
    buf_reset(&text);
    buf_printf(&text, "{\"key\":\"a\",\"x\":%s}", buf_cstr(&list));
    assert_non_null(strstr(parse(buf_slice(&text), &out), "or 64 levels"));
    buf_fini(&list);
    buf_fini(&text);
    buf_fini(&out);
}

TEST(records, rejects_an_export_that_is_cut_at_any_byte)
{
    static const char *const exports[] = {
        "[\n{\"key\":\"a\",\"value_json\":12},\n{\"key\":\"b\",\"value\":\"\xc3\xa9\"}\n]",
        HEADER "- key: \"a\"\n  value: |\n    x\n    y\n- key: \"b\"\n  value: \"\"\n  version: "
               "12\n" RECORDS_YAML_TRAILER,
    };
    struct buf out = {0};
    for (size_t i = 0; i < ARRAY_LEN(exports); i++) {
        size_t whole = strlen(exports[i]);
        for (size_t len = 0; len <= whole; len++) {
            assert_int_equal(parse(slice_of(exports[i], len), &out)[0] == 'f', len < whole);
        }
    }
    buf_fini(&out);
}

TEST(records, does_not_take_a_read_error_for_the_end)
{
    static const char *const texts[] = {"- key: a\n  value: 1\n", "{\"key\":\"a\",\"value\":\"\"}"};
    struct buf out = {0};
    for (size_t i = 0; i < ARRAY_LEN(texts); i++) {
        struct buf text = {0};
        buf_printf(&text, "%s%*s", texts[i], 2 * TEXT_INPUT_CHUNK_LEN, "");
        struct source source = {.text = buf_slice(&text), .fails_at_end = true};
        assert_non_null(strstr(parse_source(source, &out), "read failed"));
        buf_fini(&text);
    }
    buf_fini(&out);
}

static void append_unit(struct buf *out, unsigned unit, bool is_big_endian)
{
    buf_append_byte(out, (uint8_t)(is_big_endian ? unit >> 8 : unit));
    buf_append_byte(out, (uint8_t)(is_big_endian ? unit : unit >> 8));
}

TEST(records, decodes_a_character_that_spans_two_chunks)
{
    static const char start[] = "- key: a\n  value: ";
    struct buf out = {0};
    struct buf text = {0};
    for (int shift = 0; shift < 8; shift++) {
        buf_reset(&text);
        buf_printf(&text, "%-*s\xf0\x9f\x98\x80\n", TEXT_INPUT_CHUNK_LEN - shift, start);
        assert_string_equal(parse(buf_slice(&text), &out), "1:a=\xf0\x9f\x98\x80;");
        for (int variant = 0; variant < 4; variant++) {
            bool is_big_endian = variant % 2 == 1;
            buf_reset(&text);
            if (variant < 2) {
                append_unit(&text, 0xfeff, is_big_endian);
            }
            for (size_t i = 0; (int)text.len < TEXT_INPUT_CHUNK_LEN - shift; i++) {
                append_unit(&text, i < strlen(start) ? (uint8_t)start[i] : ' ', is_big_endian);
            }
            append_unit(&text, 0xd83d, is_big_endian);
            assert_non_null(strstr(parse(buf_slice(&text), &out), "f:2: invalid UTF-16"));
            append_unit(&text, 0xde00, is_big_endian);
            append_unit(&text, '\n', is_big_endian);
            assert_string_equal(parse(buf_slice(&text), &out), "1:a=\xf0\x9f\x98\x80;");
        }
    }
    buf_fini(&text);
    buf_fini(&out);
}
