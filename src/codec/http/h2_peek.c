/* Classifies a new HTTP/2 connection by its first frames: an inspector, or an ordinary request with its path. An
 * inspector is a client that examines this particular member, and wants a response even before the member has
 * rejoined its cluster. It announces itself with the private setting H2_SETTING_INSPECTOR.
 *
 * A frame header has 9 bytes: [0..2] payload length, [3] type, [4] flags, [5..8] stream ID. */
#include "codec/http/h2_peek.h"

#include <nghttp2/nghttp2.h>

#define FRAME_HEAD_LEN 9
#define SETTING_LEN 6
#define PRIORITY_LEN 5

/* Searches a SETTINGS payload, whose entries are a 16-bit ID and a 32-bit value. */
static bool has_inspector_setting(struct slice settings)
{
    for (; settings.len >= SETTING_LEN; settings = slice_skip(settings, SETTING_LEN)) {
        if ((settings.data[0] << 8 | settings.data[1]) == H2_SETTING_INSPECTOR) {
            return true;
        }
    }
    return false;
}

/* Decodes the HPACK block up to its :path field, and appends the value. Appends nothing if there is none. */
static void append_path(struct slice block, struct buf *path)
{
    nghttp2_hd_inflater *inflater = NULL;
    int rv = nghttp2_hd_inflate_new(&inflater);
    ASSERT(rv == 0);
    for (;;) {
        nghttp2_nv field;
        int flags = 0;
        ssize_t used = nghttp2_hd_inflate_hd2(inflater, &field, &flags, block.data, block.len, 0);
        if (used < 0 || (flags & NGHTTP2_HD_INFLATE_EMIT) == 0) {
            break;
        }
        if (slice_eq_str(slice_of(field.name, field.namelen), ":path")) {
            buf_append_slice(path, slice_of(field.value, field.valuelen));
            break;
        }
        block = slice_skip(block, (size_t)used);
    }
    nghttp2_hd_inflate_del(inflater);
}

enum h2_opening h2_peek(struct slice frames, struct buf *path)
{
    while (frames.len >= FRAME_HEAD_LEN) {
        const uint8_t *head = frames.data;
        size_t len = (size_t)head[0] << 16 | (size_t)head[1] << 8 | head[2];
        if (len > frames.len - FRAME_HEAD_LEN) {
            break;
        }
        struct slice payload = slice_of(head + FRAME_HEAD_LEN, len);
        if (head[3] == NGHTTP2_SETTINGS && has_inspector_setting(payload)) {
            return H2_OPENING_INSPECTOR;
        }
        if (head[3] == NGHTTP2_HEADERS) {
            /* The header block follows the optional pad length and priority. */
            size_t skipped = (head[4] & NGHTTP2_FLAG_PADDED) != 0 ? 1 : 0;
            skipped += (head[4] & NGHTTP2_FLAG_PRIORITY) != 0 ? PRIORITY_LEN : 0;
            if (skipped < len) {
                append_path(slice_skip(payload, skipped), path);
            }
            return H2_OPENING_REQUEST;
        }
        frames = slice_skip(frames, FRAME_HEAD_LEN + len);
    }
    return H2_OPENING_INCOMPLETE;
}
