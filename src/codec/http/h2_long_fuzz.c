/* Frames of any bytes, behind the preface, and short limits. Properties: what comes out does not
 * depend on how the bytes are cut; and a block that nghttp2's decoder can read it can read
 * afterwards, with as much in its table, which is shorter than the strings that are cut. */
#include "codec/http/h2_long.h"

#include "codec/http/h2.h"

#include <nghttp2/nghttp2.h>

#define STRING_MAX 64
#define TABLE_MAX 39 /* a field with STRING_MAX / 8 bytes has 40 */

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void run(struct slice in, size_t step, struct buf *out)
{
    struct h2_long blocks;
    h2_long_init(&blocks, STRING_MAX);
    while (in.len > 0) {
        struct slice piece = slice_of(in.data, in.len < step ? in.len : step);
        in = slice_skip(in, piece.len);
        while (piece.len > 0) {
            buf_append_slice(out, h2_long_next(&blocks, &piece));
        }
    }
    h2_long_fini(&blocks);
}

/* The size of the table after one block in two frames; SIZE_MAX: it is damaged. */
static size_t decode(struct slice frames)
{
    nghttp2_hd_inflater *inflater;
    size_t size = 0;
    int rv = nghttp2_hd_inflate_new(&inflater);
    ASSERT(rv == 0);
    rv = nghttp2_hd_inflate_change_table_size(inflater, TABLE_MAX);
    ASSERT(rv == 0);
    /* The decoder insists on hearing of the new size. */
    uint8_t announced = 0x20 | 0x1f;
    uint8_t rest = TABLE_MAX - 0x1f;
    uint8_t begin[2] = {announced, rest};
    int flags = 0;
    nghttp2_nv field;
    ssize_t taken = nghttp2_hd_inflate_hd2(inflater, &field, &flags, begin, 2, 0);
    ASSERT(taken == 2);
    while (frames.len > 0 && size != SIZE_MAX) {
        size_t len = (size_t)frames.data[0] << 16 | (size_t)frames.data[1] << 8 | frames.data[2];
        struct slice block = slice_of(frames.data + 9, len);
        frames = slice_skip(frames, 9 + len);
        do {
            flags = 0;
            taken = nghttp2_hd_inflate_hd2(inflater, &field, &flags, block.data, block.len,
                                           frames.len == 0);
            if (taken < 0) {
                size = SIZE_MAX;
                break;
            }
            block = slice_skip(block, (size_t)taken);
        } while (block.len > 0 || (flags & NGHTTP2_HD_INFLATE_EMIT) != 0);
    }
    size = size == SIZE_MAX ? size : nghttp2_hd_inflate_get_dynamic_table_size(inflater);
    nghttp2_hd_inflate_del(inflater);
    return size;
}

static void put_frame(struct buf *out, uint8_t type, uint8_t flags, struct slice payload)
{
    uint8_t head[9] = {0, (uint8_t)(payload.len >> 8), (uint8_t)payload.len, type, flags};
    head[8] = 1;
    buf_append(out, head, sizeof(head));
    buf_append_slice(out, payload);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct buf in = {0};
    struct buf whole = {0};
    struct buf bytes = {0};
    buf_append_str(&in, H2_PREFACE);
    buf_append(&in, data, size);
    run(buf_slice(&in), SIZE_MAX, &whole);
    run(buf_slice(&in), 1, &bytes);
    ASSERT(slice_eq(buf_slice(&whole), buf_slice(&bytes)));

    /* The same bytes as one block. */
    size = size < 16384 ? size : 16384;
    buf_reset(&in);
    buf_reset(&whole);
    buf_append_str(&in, H2_PREFACE);
    put_frame(&in, 1, 0, slice_of(data, size / 2));
    put_frame(&in, 9, 4, slice_of(data + size / 2, size - size / 2));
    run(buf_slice(&in), 7, &whole);
    size_t before = decode(slice_skip(buf_slice(&in), H2_PREFACE_LEN));
    size_t after = decode(slice_skip(buf_slice(&whole), H2_PREFACE_LEN));
    ASSERT(before == SIZE_MAX || before == after);
    buf_fini(&in);
    buf_fini(&whole);
    buf_fini(&bytes);
    return 0;
}
