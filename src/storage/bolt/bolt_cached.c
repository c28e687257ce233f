/* Finds out which pages can be read without waiting for the disk.
 *
 * The kernel is queried for 64 units (FILE_CACHE_UNIT) at a time, and positive results are cached, because a system
 * call per page would cost more than the rest of a read from memory. A result can become stale, since the kernel may
 * evict a page at any time. The read then simply waits for the disk. */
#include "storage/bolt/bolt_priv.h"

#include "base/mem.h"

/* All threads share a direct-mapped table. A slot has a bit for each of 32 units, and above them a tag of their
 * position and the epoch. */
#define SLOT_UNITS 32
#define POSITION_BITS 12

static bool is_unit_cached(struct bolt_tx *tx, uint64_t unit)
{
    struct bolt *db = tx->db;
    size_t at = (size_t)(unit / SLOT_UNITS % CACHED_SLOTS);
    uint32_t epoch = atomic_load_explicit(&db->cached_epoch, memory_order_relaxed);
    uint64_t tag = (uint32_t)((epoch << POSITION_BITS) + unit / SLOT_UNITS / CACHED_SLOTS);
    uint64_t slot = atomic_load_explicit(&db->cached[at], memory_order_relaxed);
    if (slot >> SLOT_UNITS == tag && (slot >> (unit % SLOT_UNITS) & 1) != 0) {
        return true;
    }
    const struct bolt_map *map = tx->view->map;
    uint64_t bits = file_cached(db->file, map == NULL ? SLICE_EMPTY : slice_of(map->base, map->len),
                                unit / 64 * 64 * FILE_CACHE_UNIT);
    for (size_t half = 0; half < 2; half++) {
        slot = tag << SLOT_UNITS | (uint32_t)(bits >> (half * SLOT_UNITS));
        atomic_store_explicit(&db->cached[at / 2 * 2 + half], slot, memory_order_relaxed);
    }
    return (bits >> (unit % 64) & 1) != 0;
}

bool bolt__is_cached(struct bolt_tx *tx, uint64_t offset, uint64_t len)
{
    for (uint64_t unit = offset / FILE_CACHE_UNIT; unit * FILE_CACHE_UNIT < offset + len; unit++) {
        if (!is_unit_cached(tx, unit)) {
            return false;
        }
    }
    return true;
}

/* Brings bytes into the page cache. Advice would not do: the kernel may ignore it, as it does on a busy FUSE file system,
 * and the page fault that follows reads 128 KiB or more. */
static FALLIBLE load(struct bolt_tx *tx, uint64_t offset, size_t len)
{
    struct errbuf why = {0};
    ASSERT(len <= BOLT_COPY_MAX || len == tx->db->page_size);
    uint8_t *unused = mem_alloc(len);
    enum err err = file_pread_all(tx->db->file, unused, len, offset, &why);
    mem_free(unused);
    return err == ERR_OK ? ERR_OK : bolt__tx_error(tx, err, "%s", why.text);
}

FALLIBLE bolt__page_fetch(struct bolt_tx *tx, uint64_t pgno, size_t guess)
{
    TRY(bolt__check_bounds(tx, pgno));
    if (tx->view->map == NULL) {
        return ERR_OK;
    }
    uint64_t offset = pgno << tx->db->page_shift;
    const uint8_t *page = tx->view->map->base + offset;
    size_t fetched = tx->db->page_size;
    size_t len = 0;
    if (!bolt__is_cached(tx, offset, fetched)) {
        if (guess > fetched && guess <= BOLT_COPY_MAX && offset + guess <= bolt_tx_size(tx)) {
            fetched = guess;
        }
        TRY(load(tx, offset, fetched));
    }
    TRY(bolt__page_length(tx, pgno, page, &len));
    if (len > fetched && len <= BOLT_COPY_MAX && !bolt__is_cached(tx, offset, len)) {
        TRY(load(tx, offset, len));
    }
    return ERR_OK;
}

void bolt_tx_set_no_wait(struct bolt_tx *tx, bool is_on)
{
    ASSERT(!tx->is_writable);
    tx->is_no_wait = is_on;
}

void bolt_forget_cached(struct bolt *db)
{
    atomic_fetch_add_explicit(&db->cached_epoch, 1, memory_order_relaxed);
}

void bolt_touch(struct slice bytes)
{
    const volatile uint8_t *data = bytes.data;
    for (size_t at = 0; at < bytes.len; at += FILE_CACHE_UNIT) {
        (void)data[at];
    }
    if (bytes.len > 0) {
        (void)data[bytes.len - 1];
    }
}
