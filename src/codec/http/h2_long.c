/* Shortens oversized HPACK strings in header blocks that span several frames. h2_long.h gives the reason.
 *
 *   1. passthrough_len() lets all input pass, up to a HEADERS frame without END_HEADERS.
 *   2. buffer_frames() buffers that frame and its CONTINUATION frames.
 *   3. shorten_block() joins their payloads, replaces the oversized strings, and splits the block into frames again.
 *
 * A frame header ("head") has 9 bytes: [0..2] payload length, [3] type, [4] flags, [5..8] stream ID. */
#include "codec/http/h2_long.h"

#include "base/mem.h"
#include "codec/http/h2.h"

#define HEAD_LEN 9
#define FRAME_LEN_MAX 16384 /* SETTINGS_MAX_FRAME_SIZE */
#define PRIORITY_LEN 5
#define INT_BITS 28 /* maximum bits of an integer after its prefix */

enum { FRAME_HEADERS = 1, FRAME_CONTINUATION = 9 };
enum { FLAG_END_STREAM = 0x1, FLAG_END_HEADERS = 0x4, FLAG_PADDED = 0x8, FLAG_PRIORITY = 0x20 };

static size_t payload_len(const uint8_t *head)
{
    return (size_t)head[0] << 16 | (size_t)head[1] << 8 | head[2];
}

/* ---- strings ---------------------------------------------------------------------------- */

/* Moves *in, which is not empty, past an integer (RFC 7541 section 5.1) whose prefix has the bits of
 * `mask`. Returns false if it is truncated, or has more than INT_BITS after the prefix. */
static bool read_int(struct slice *in, uint8_t mask, size_t *out)
{
    size_t value = in->data[0] & mask;
    *in = slice_skip(*in, 1);
    if (value < mask) {
        *out = value;
        return true;
    }
    for (unsigned shift = 0; shift < INT_BITS && in->len > 0; shift += 7) {
        uint8_t byte = in->data[0];
        *in = slice_skip(*in, 1);
        value += (size_t)(byte & 0x7f) << shift;
        if ((byte & 0x80) == 0) {
            *out = value;
            return true;
        }
    }
    return false;
}

/* Appends a string literal of `len` filler bytes, without Huffman coding (RFC 7541 section 5.2). */
static void put_filler_string(struct buf *out, size_t len)
{
    size_t rest = len - 0x7f;
    if (len < 0x7f) {
        buf_append_byte(out, (uint8_t)len);
    } else {
        buf_append_byte(out, 0x7f);
        for (; rest >= 0x80; rest >>= 7) {
            buf_append_byte(out, (uint8_t)(rest | 0x80));
        }
        buf_append_byte(out, (uint8_t)rest);
    }
    memset(buf_extend(out, len), 'x', len);
}

/* Copies one string literal to `out`, replacing it if it is oversized. The first replacement is still long enough to
 * get the stream rejected; later ones only have to exceed the dynamic table. Returns false if the input is
 * malformed. */
static bool copy_string(struct slice *in, size_t string_max, unsigned *shortened_count,
                        struct buf *out)
{
    struct slice string = *in;
    size_t len;
    if (in->len == 0 || !read_int(in, 0x7f, &len) || len > in->len) {
        return false;
    }
    *in = slice_skip(*in, len);
    if (len > string_max) {
        put_filler_string(out, (*shortened_count)++ == 0 ? string_max : string_max / 8);
    } else {
        buf_append(out, string.data, string.len - in->len);
    }
    return true;
}

/* Copies a header block (RFC 7541 section 6) to `out`. Returns true if it is well-formed and a string was shortened. */
static bool shorten_strings(struct slice block, size_t string_max, struct buf *out)
{
    unsigned shortened_count = 0;
    while (block.len > 0) {
        uint8_t first = block.data[0];
        struct slice field = block;
        size_t index;
        /* The leading bits give the representation, and so the size of the integer prefix:
         *   1 indexed field, 01 literal with indexing, 001 table size update, 000 literal without indexing */
        bool is_literal = (first & 0x80) == 0 && (first & 0xe0) != 0x20;
        uint8_t mask = (first & 0x80) != 0   ? 0x7f
                       : (first & 0x40) != 0 ? 0x3f
                       : (first & 0x20) != 0 ? 0x1f
                                             : 0x0f;
        if (!read_int(&block, mask, &index)) {
            return false;
        }
        buf_append(out, field.data, field.len - block.len);
        /* A literal has a value string, preceded by a name string if its name index is 0. */
        if (is_literal &&
            ((index == 0 && !copy_string(&block, string_max, &shortened_count, out)) ||
             !copy_string(&block, string_max, &shortened_count, out))) {
            return false;
        }
    }
    return shortened_count > 0;
}

/* ---- frames ----------------------------------------------------------------------------- */

/* Concatenates the payloads of the frames, without padding and priority. Returns false if a frame is malformed. */
static bool join_frames(struct slice frames, struct buf *block)
{
    while (frames.len > 0) {
        uint8_t flags = frames.data[3] == FRAME_HEADERS ? frames.data[4] : 0;
        struct slice payload = slice_of(frames.data + HEAD_LEN, payload_len(frames.data));
        frames = slice_skip(frames, HEAD_LEN + payload.len);
        size_t prefix_len = (flags & FLAG_PRIORITY) != 0 ? PRIORITY_LEN : 0;
        size_t padding = 0;
        if ((flags & FLAG_PADDED) != 0) {
            prefix_len++;
            padding = payload.len > 0 ? payload.data[0] : 0;
        }
        if (prefix_len + padding > payload.len) {
            return false;
        }
        buf_append(block, payload.data + prefix_len, payload.len - prefix_len - padding);
    }
    return true;
}

/* Writes the block as HEADERS and CONTINUATION frames. `head` is the frame header of the original HEADERS frame. */
static void split_into_frames(const uint8_t *head, struct slice block, struct buf *frames)
{
    uint8_t type = FRAME_HEADERS;
    while (block.len > 0) {
        size_t len = MIN(block.len, FRAME_LEN_MAX);
        uint8_t flags = type == FRAME_HEADERS ? head[4] & FLAG_END_STREAM : 0;
        flags |= len == block.len ? FLAG_END_HEADERS : 0;
        uint8_t new_head[HEAD_LEN] = {0, (uint8_t)(len >> 8), (uint8_t)len, type, flags};
        memcpy(new_head + 5, head + 5, 4);
        buf_append(frames, new_head, sizeof(new_head));
        buf_append(frames, block.data, len);
        block = slice_skip(block, len);
        type = FRAME_CONTINUATION;
    }
}

/* Rewrites the buffered frames if they contain an oversized string. Leaves malformed ones unchanged. */
static void shorten_block(struct h2_long *blocks)
{
    struct buf whole = {0};
    struct buf shortened = {0};
    if (join_frames(buf_slice(&blocks->frames), &whole) &&
        shorten_strings(buf_slice(&whole), blocks->string_max, &shortened)) {
        uint8_t head[HEAD_LEN];
        memcpy(head, blocks->frames.data, HEAD_LEN);
        buf_reset(&blocks->frames);
        split_into_frames(head, buf_slice(&shortened), &blocks->frames);
    }
    buf_fini(&whole);
    buf_fini(&shortened);
}

/* ---- gathering -------------------------------------------------------------------------- */

void h2_long_init(struct h2_long *blocks, size_t string_max)
{
    *blocks = (struct h2_long){.string_max = string_max, .skip = H2_PREFACE_LEN};
}

void h2_long_fini(struct h2_long *blocks)
{
    buf_fini(&blocks->frames);
}

static bool begins_multi_frame_block(const uint8_t *head)
{
    return head[3] == FRAME_HEADERS && (head[4] & FLAG_END_HEADERS) == 0;
}

/* Returns how many bytes of `in` can pass unchanged: those before the next frame header that starts a multi-frame
 * block, or is incomplete. */
static size_t passthrough_len(struct h2_long *blocks, struct slice in)
{
    size_t frame_offset = blocks->skip;
    while (frame_offset < in.len && in.len - frame_offset >= HEAD_LEN &&
           !begins_multi_frame_block(in.data + frame_offset)) {
        frame_offset += HEAD_LEN + payload_len(in.data + frame_offset);
    }
    blocks->skip = frame_offset > in.len ? frame_offset - in.len : 0;
    return MIN(frame_offset, in.len);
}

/* Returns the buffered frames to the caller. The next `skip` bytes, the rest of the last frame, pass unchanged. */
static struct slice return_frames(struct h2_long *blocks, size_t skip)
{
    blocks->skip = skip;
    blocks->is_returned = true;
    return buf_slice(&blocks->frames);
}

/* Moves bytes from *in to the buffer until that is `until` bytes long. Returns true if it is. */
static bool fill_frames(struct h2_long *blocks, size_t until, struct slice *in)
{
    size_t part = until - blocks->frames.len;
    part = MIN(part, in->len);
    buf_append(&blocks->frames, in->data, part);
    *in = slice_skip(*in, part);
    return blocks->frames.len == until;
}

/* Buffers the frames of one header block, and returns them once it is complete; until then returns an empty slice.
 * On an unexpected frame, or too many frames, returns the buffer unchanged. */
static struct slice buffer_frames(struct h2_long *blocks, struct slice *in)
{
    while (in->len > 0) {
        size_t payload_offset = blocks->frame_offset + HEAD_LEN;
        if (blocks->frames.len < payload_offset) {
            if (!fill_frames(blocks, payload_offset, in)) {
                break;
            }
            const uint8_t *head = blocks->frames.data + blocks->frame_offset;
            bool is_part_of_block = blocks->frame_offset == 0 ? begins_multi_frame_block(head)
                                                              : head[3] == FRAME_CONTINUATION;
            if (!is_part_of_block || ++blocks->frame_count > H2_LONG_FRAMES) {
                return return_frames(blocks, payload_len(head));
            }
        }
        size_t end = payload_offset + payload_len(blocks->frames.data + blocks->frame_offset);
        if (!fill_frames(blocks, end, in)) {
            break;
        }
        bool is_last = (blocks->frames.data[blocks->frame_offset + 4] & FLAG_END_HEADERS) != 0;
        blocks->frame_offset = end;
        if (is_last) {
            shorten_block(blocks);
            return return_frames(blocks, 0);
        }
    }
    return SLICE_EMPTY;
}

struct slice h2_long_next(struct h2_long *blocks, struct slice *in)
{
    if (blocks->is_returned) {
        buf_fini(&blocks->frames);
        blocks->frame_offset = 0;
        blocks->frame_count = 0;
        blocks->is_returned = false;
    }
    if (blocks->frames.len == 0) {
        struct slice passed = *in;
        passed.len = passthrough_len(blocks, passed);
        *in = slice_skip(*in, passed.len);
        if (passed.len > 0) {
            return passed;
        }
    }
    return buffer_frames(blocks, in);
}
