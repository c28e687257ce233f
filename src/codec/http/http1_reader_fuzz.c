/* Arbitrary responses, whose first byte selects whether the request was a HEAD. Property: the head, body and end are
 * the same whether the bytes arrive all together or one by one. */
#include "codec/http/http1_reader.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#define HEAD_MAX 2000
#define FIELD_MAX 20

struct result {
    struct http1_reader *reader;
    struct buf text;
};

static bool on_head(void *ctx)
{
    struct result *result = ctx;
    struct slice value = SLICE_EMPTY;
    bool has_type = http1_reader_field(result->reader, "content-type", &value);
    buf_printf(&result->text, "%u %d ", http1_reader_status(result->reader), has_type);
    buf_append_slice(&result->text, value);
    buf_append_byte(&result->text, '\n');
    return true;
}

static bool on_body(void *ctx, struct slice bytes)
{
    struct result *result = ctx;
    ASSERT(bytes.len > 0);
    buf_append_slice(&result->text, bytes);
    return true;
}

static void parse(struct slice in, bool is_head, size_t step, struct buf *out)
{
    struct result result = {0};
    struct http1_reader_options options = {.head_max = HEAD_MAX,
                                           .field_max = FIELD_MAX,
                                           .is_head = is_head,
                                           .on_head = on_head,
                                           .on_body = on_body,
                                           .ctx = &result};
    enum err err = ERR_AGAIN;
    result.reader = http1_reader_new(&options);
    while (in.len > 0 && err == ERR_AGAIN) {
        struct slice piece = slice_of(in.data, in.len < step ? in.len : step);
        err = http1_reader_feed(result.reader, piece, NULL);
        in = slice_skip(in, piece.len);
    }
    if (err == ERR_AGAIN) {
        err = http1_reader_end(result.reader, NULL);
        ASSERT(err == ERR_OK || err == ERR_EOF);
    } else if (err == ERR_OK && in.len > 0) {
        err = ERR_INVALID; /* as when it comes in one piece */
    }
    buf_printf(&result.text, "\n%s", err_name(err));
    http1_reader_free(&result.reader);
    *out = result.text;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct buf whole = {0};
    struct buf bytes = {0};
    /* The limit on the head is met at the end of a piece: stay below it. */
    if (size == 0 || size > HEAD_MAX) {
        return 0;
    }
    struct slice in = slice_of(data + 1, size - 1);
    parse(in, (data[0] & 1) != 0, SIZE_MAX, &whole);
    parse(in, (data[0] & 1) != 0, 1, &bytes);
    ASSERT(slice_eq(buf_slice(&whole), buf_slice(&bytes)));
    buf_fini(&whole);
    buf_fini(&bytes);
    return 0;
}
