/* Header blocks with very long strings, as nghttp2 can take them. Inside of h2 only; server.
 *
 * A string of more than 64 KiB in a header block ends nghttp2's session, and with it all watches of
 * the client. This stands before it and shortens such strings: what is left of the first is more
 * than a list of fields may have (HEADER_BYTES_MAX in net/server/http_h2.c), so the stream is refused, and
 * only the stream. Both sides' tables of fields stay the same: an entry that is longer than the
 * whole table empties it, whatever it holds (RFC 7541 section 4.4).
 *
 * Frames are shorter than that, so only blocks in several frames are gathered, up to H2_LONG_FRAMES
 * of them; everything else passes where it lies. What makes no sense passes too, for nghttp2 to
 * judge. */
#ifndef CODEC_H2_LONG_H
#define CODEC_H2_LONG_H

#include "base/bytes.h"

#define H2_LONG_FRAMES 16
#define H2_LONG_STRING ((size_t)65536) /* NGHTTP2_HD_MAX_NV */

struct h2_long {
    size_t string_max;
    size_t skip;       /* payload still to pass, first the preface */
    struct buf frames; /* a head that came in pieces, or a block being gathered */
    size_t at;         /* in `frames`: of the frame that is not whole */
    unsigned frame_count;
    bool is_told; /* `frames` was returned, and is done with at the next call */
};

void h2_long_init(struct h2_long *blocks, size_t string_max);
void h2_long_fini(struct h2_long *blocks);
/* Moves *in forward and returns what nghttp2 may have next, empty when that waits for more bytes.
 * Valid until the next call. */
struct slice h2_long_next(struct h2_long *blocks, struct slice *in);

#endif
