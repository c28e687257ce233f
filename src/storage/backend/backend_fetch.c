/* Prefetches the pages of the rows that a batch deletes (batch->gone). The rows that a compaction deletes may lie
 * anywhere in a large file, so their pages are requested from the disk together, at the start of the commit. */
#include "storage/backend/backend_priv.h"
#include "storage/bolt/bolt_fetch.h"

#define SMALL_FILE ((uint64_t)64 << 20) /* up to this size, page faults are cheap enough */

void backend__fetch_gone(struct bolt_tx *tx, const struct batch *batch)
{
    struct bolt_bucket *bucket;
    if (batch->gone_count == 0 || bolt_tx_size(tx) <= SMALL_FILE ||
        bolt_bucket(bolt_root(tx), slice_str(backend_bucket_name(BUCKET_KEY)), &bucket) != ERR_OK) {
        return; /* The commit reports a missing bucket. */
    }
    uint8_t *bytes = mem_array(batch->gone_count, TOMBSTONE_LEN);
    struct slice *keys = mem_array(batch->gone_count, sizeof(keys[0]));
    for (size_t i = 0; i < batch->gone_count; i++) {
        const struct row_name *name = &batch->gone[i];
        keys[i] = revision_encode(name->rev, name->is_tombstone, bytes + i * TOMBSTONE_LEN);
    }
    bolt_fetch(bucket, keys, batch->gone_count);
    mem_free(keys);
    mem_free(bytes);
}
