/* Blocks by hand, with a limit of 64 bytes; what becomes of a stream is h2_test.c's. */
#include "codec/http/h2_long.h"

#include "codec/http/h2.h"

#include "unit.h"

#define STRING_MAX 64

static void frame(struct buf *out, uint8_t type, uint8_t flags, struct slice payload)
{
    uint8_t head[9] = {0, (uint8_t)(payload.len >> 8), (uint8_t)payload.len, type, flags};
    head[8] = 1;
    buf_append(out, head, sizeof(head));
    buf_append_slice(out, payload);
}

/* A literal field "a" whose value has `len` bytes. */
static void field(struct buf *out, uint8_t kind, size_t len)
{
    assert_true(len < 0x7f + 0x80);
    buf_append_byte(out, kind);
    buf_append(out, "\1a", 2);
    buf_append_byte(out, (uint8_t)(len < 0x7f ? len : 0x7f));
    if (len >= 0x7f) {
        buf_append_byte(out, (uint8_t)(len - 0x7f));
    }
    memset(buf_extend(out, len), 'v', len);
}

static void expect(const struct buf *in, const struct buf *wanted)
{
    for (size_t step = 1; step < in->len + 10; step += 9) {
        struct h2_long blocks;
        struct buf out = {0};
        struct buf all = {0};
        h2_long_init(&blocks, STRING_MAX);
        buf_append_str(&all, H2_PREFACE);
        buf_append_slice(&all, buf_slice(in));
        for (struct slice rest = buf_slice(&all); rest.len > 0;) {
            struct slice piece = slice_of(rest.data, rest.len < step ? rest.len : step);
            rest = slice_skip(rest, piece.len);
            while (piece.len > 0) {
                buf_append_slice(&out, h2_long_next(&blocks, &piece));
            }
        }
        assert_int_equal(out.len, H2_PREFACE_LEN + wanted->len);
        assert_memory_equal(out.data + H2_PREFACE_LEN, wanted->data, wanted->len);
        h2_long_fini(&blocks);
        buf_fini(&out);
        buf_fini(&all);
    }
}

TEST(h2_long, strings_beyond_the_limit_are_shortened_and_the_rest_is_as_it_was)
{
    struct buf block = {0};
    struct buf in = {0};
    struct buf cut = {0};
    struct buf wanted = {0};
    buf_append(&block, "\x82\x3f\x01", 3); /* :method GET; a new size of the table */
    field(&block, 0x40, 200);
    field(&block, 0x00, 64);
    field(&block, 0x10, 65);
    frame(&in, 0, 0, SLICE("data before"));
    frame(&in, 1, 1 | 8 | 0x20, SLICE("\3prio.\x82\0\0\0"));
    frame(&in, 9, 0, SLICE(""));
    frame(&in, 9, 4, buf_slice(&block));
    frame(&in, 0, 1, SLICE("data behind"));
    buf_append(&cut, "\x82\x82\x3f\x01\x40\1a\x40", 8);
    memset(buf_extend(&cut, 64), 'x', 64);
    field(&cut, 0x00, 64);
    buf_append(&cut, "\x10\1a\x08xxxxxxxx", 12);
    frame(&wanted, 0, 0, SLICE("data before"));
    frame(&wanted, 1, 1 | 4, buf_slice(&cut));
    frame(&wanted, 0, 1, SLICE("data behind"));
    expect(&in, &wanted);
    buf_fini(&block);
    buf_fini(&in);
    buf_fini(&cut);
    buf_fini(&wanted);
}

TEST(h2_long, what_has_no_long_string_or_makes_no_sense_passes_as_it_is)
{
    struct buf in = {0};
    frame(&in, 1, 0, SLICE("\x82"));
    frame(&in, 9, 4, SLICE("\x86\x84"));
    frame(&in, 1, 8, SLICE("\x7f")); /* more padding than there is */
    frame(&in, 9, 4, SLICE("\x82"));
    frame(&in, 1, 0, SLICE("\x40\1a\x7f")); /* cut */
    frame(&in, 9, 4, SLICE("\x80"));
    frame(&in, 1, 0, SLICE("\x82")); /* broken off by another frame */
    frame(&in, 0, 1, SLICE("data"));
    frame(&in, 1, 0, SLICE("\x82")); /* too many */
    for (unsigned i = 0; i < 3 * H2_LONG_FRAMES; i++) {
        frame(&in, 9, 0, SLICE("\x84"));
    }
    frame(&in, 9, 4, SLICE("\x84"));
    frame(&in, 6, 0, SLICE("12345678"));
    expect(&in, &in);
    buf_fini(&in);
}
