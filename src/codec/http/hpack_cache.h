/* Header blocks that come again, byte for byte. Inside of h2 only; the server's role.
 *
 * A client sends the same head with nearly every request, and after the first few it is the same
 * bytes: indexes into HPACK's dynamic table (RFC 7541 section 6). To inflate, check and take in its
 * fields is a third of what a small request costs. A block means the same as before when
 *
 *   - its bytes are the same, and
 *   - the table is the same: no block in between has changed it (inserted, or resized it).
 *
 * So a block that leaves the table alone is remembered with what its fields came to, and when it
 * comes again nghttp2 gets the frame without its block. A block that touches the table, or whose
 * bytes are not seen in one piece, makes all be forgotten.
 *
 * Ownership: an entry lives until it is forgotten; what the handler made of it (`kept`) is given
 * back by then through drop(). */
#ifndef CODEC_HPACK_CACHE_H
#define CODEC_HPACK_CACHE_H

#include "codec/http/h2_fields.h"

#define HPACK_CACHE_SLOTS 4
#define HPACK_CACHE_BLOCK_MAX 256 /* longer ones are not remembered */

struct hpack_cached {
    struct h2_fields fields; /* as they stand behind the block */
    void *kept;
    size_t len;
    uint8_t bytes[];
};

struct hpack_cache {
    struct hpack_cached *slots[HPACK_CACHE_SLOTS];
    unsigned next; /* slot to fill */
    void (*drop)(void *kept);
};

void hpack_cache_init(struct hpack_cache *memo, void (*drop)(void *kept));
void hpack_cache_forget(struct hpack_cache *memo);
/* NULL: not known. Valid until the next call but this. */
const struct hpack_cached *hpack_cache_find(const struct hpack_cache *memo, struct slice block);
/* Takes `kept`. The block is neutral and not known; the oldest makes room. */
void hpack_cache_learn(struct hpack_cache *memo, struct slice block, const struct h2_fields *fields,
                       void *kept);

/* Moves *in, which is not empty, behind an integer (RFC 7541 section 5.1) whose prefix has the bits of
 * `mask`. False when it is cut, or has more bits behind the prefix. */
bool hpack_int_skip(struct slice *in, uint8_t mask, unsigned bits, size_t *out);

/* Whether a block leaves the dynamic table as it is: indexed fields and literals that are not to be
 * indexed, whole. It does not ask whether the indexes exist. */
bool hpack_is_neutral(struct slice block);

#endif
