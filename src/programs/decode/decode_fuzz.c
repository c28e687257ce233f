/* Property: decoded text is bounded UTF-8 without control characters, libyaml reads what is meant to
 * be YAML, and show_secrets matters only if something was masked. A value compared with a changed
 * copy has runs that yield both texts, and a changed line or a note. A compressed value gets a valid checksum first. */
#include "programs/decode/decode.h"

#include "base/digest.h"
#include "base/text/utf8.h"
#include "codec/json/gojson.h"
#include "codec/yaml.h"
#include "programs/decode/compare.h"
#include "programs/decode/compression.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_text(struct slice text, struct decode_result result)
{
    struct errbuf why;
    ASSERT(utf8_valid(text));
    if (result.kind == DECODE_TEXT) {
        return;
    }
    ASSERT(text.len > 0 && text.len <= DECODE_TEXT_MAX && text.data[text.len - 1] == '\n');
    for (struct slice rest = text; rest.len > 0;) {
        uint32_t rune = 0;
        rest = slice_skip(rest, utf8_decode(rest, &rune));
        ASSERT(rune == '\n' || rune == '\t' || !decode_is_control(rune));
    }
    if (result.kind == DECODE_JSON && !result.is_truncated) {
        struct slice value;
        ASSERT(gojson_next(&text, &value, &why) == ERR_OK);
    } else if (result.kind == DECODE_KUBERNETES || result.kind == DECODE_PROTOBUF) {
        struct arena arena;
        const struct yaml_node *root = NULL;
        arena_init(&arena);
        enum err err = yaml_parse(&arena, text, &root, &why);
        ASSERT(err == ERR_OK || err == ERR_TOO_LARGE);
        arena_fini(&arena);
    }
}

static struct slice expect_line(struct slice text, struct slice line)
{
    struct slice first;
    ASSERT(text.len > 0);
    text = slice_split(text, '\n', &first);
    ASSERT(slice_eq(first, line));
    return text;
}

static void check_difference(struct slice old, struct slice new)
{
    struct comparison comparison;
    comparison_init(&comparison, SLICE_EMPTY, old, new, (struct compare_options){0});
    struct slice old_text = buf_slice(&comparison.old_text);
    struct slice new_text = buf_slice(&comparison.new_text);
    bool is_different = comparison.note[0] != 0;
    for (size_t i = 0; i < comparison.lines.run_count; i++) {
        struct line_run run = comparison.lines.runs[i];
        is_different = is_different || run.op != LINE_EQUAL;
        for (size_t j = 0; j < run.count; j++) {
            struct slice line;
            run.text = slice_split(run.text, '\n', &line);
            old_text = run.op == LINE_ADDED ? old_text : expect_line(old_text, line);
            new_text = run.op == LINE_REMOVED ? new_text : expect_line(new_text, line);
        }
    }
    ASSERT(comparison.result.is_truncated || old_text.len + new_text.len == 0);
    ASSERT(is_different == !slice_eq(old, new));
    comparison_fini(&comparison);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct buf input = {0};
    buf_append(&input, data, size);
    struct slice value = buf_slice(&input);
    if (size >= 9 && slice_starts(value, COMPRESSION_MAGIC)) {
        put_le32(input.data + 5, crc32c(crc32c(0, data, 5), data + 9, size - 9));
    }
    struct buf masked = {0};
    struct buf shown = {0};
    struct buf changed = {0};
    struct decode_result result =
        decode_value(SLICE_EMPTY, value, (struct decode_options){0}, &masked);
    struct decode_result shown_result =
        decode_value(SLICE_EMPTY, value, (struct decode_options){.show_secrets = true}, &shown);
    check_text(buf_slice(&masked), result);
    check_text(buf_slice(&shown), shown_result);
    ASSERT(!shown_result.is_masked);
    ASSERT(result.is_masked || slice_eq(buf_slice(&masked), buf_slice(&shown)));

    buf_append_slice(&changed, value);
    if (size > 0) {
        changed.data[size * 2 / 3] ^= 1;
    }
    check_difference(value, buf_slice(&changed));
    check_difference(slice_of(data, size / 2), slice_skip(value, size / 2));
    buf_fini(&input);
    buf_fini(&masked);
    buf_fini(&shown);
    buf_fini(&changed);
    return 0;
}
