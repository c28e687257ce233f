/* A filter before nghttp2 that shortens oversized strings in header blocks. It is internal to h2, and for servers
 * only.
 *
 * A string of more than 64 KiB in a header block ends nghttp2's session, and with it all watches of the client. The
 * filter shortens such strings. The first one stays longer than a header list may be (HEADER_BYTES_MAX in
 * net/server/http_h2.c), so that only its stream is rejected. The HPACK dynamic tables of both sides stay in sync,
 * because an entry that is larger than the table empties it, whatever its contents (RFC 7541 section 4.4).
 *
 * A frame is shorter than 64 KiB, so only blocks that span several frames are buffered, up to H2_LONG_FRAMES frames.
 * Everything else passes without a copy. Malformed input passes too, for nghttp2 to reject. */
#ifndef CODEC_H2_LONG_H
#define CODEC_H2_LONG_H

#include "base/bytes.h"

#define H2_LONG_FRAMES 16
#define H2_LONG_STRING ((size_t)65536) /* NGHTTP2_HD_MAX_NV */

struct h2_long {
    size_t string_max;
    size_t skip;         /* bytes still to pass unchanged; initially the preface */
    struct buf frames;   /* an incomplete frame header, or the block being buffered */
    size_t frame_offset; /* offset in `frames` of the incomplete frame */
    unsigned frame_count;
    bool is_returned; /* `frames` was returned, and the next call frees it */
};

void h2_long_init(struct h2_long *blocks, size_t string_max);
void h2_long_fini(struct h2_long *blocks);
/* Consumes bytes from *in, and returns the next input for nghttp2, which is valid until the next call. The result is
 * empty if more bytes are needed. */
struct slice h2_long_next(struct h2_long *blocks, struct slice *in);

#endif
