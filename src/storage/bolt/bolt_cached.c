/* Finds out which parts of the database file are in the kernel's page cache, and so can be read without waiting for
 * the disk.
 *
 * Residency is tracked per block: FILE_CACHE_UNIT (4 KiB) bytes of the file. One file_cached() call reports on 64
 * blocks. A system call per page would cost more than the rest of a read from memory, so the results are kept in
 * db->cached, a direct-mapped table that all threads share. Each slot describes 32 consecutive blocks:
 *
 *   bits 0-31    one bit per block, set if the block was resident
 *   bits 32-63   the tag: (epoch << POSITION_BITS) + position
 *
 * The slots wrap around every 8 GiB of the file, and the position is the number of that 8 GiB region. The epoch is a
 * counter that bolt_forget_cached() increments, which invalidates all slots because their tags no longer match.
 *
 * Only a set bit is trusted; otherwise the kernel is queried again. A set bit can be stale, since the kernel may
 * evict a page at any time. The read then simply waits for the disk. */
#include "storage/bolt/bolt_priv.h"

#include "base/mem.h"

#define BLOCKS_PER_SLOT 32
#define POSITION_BITS 12

/* Returns true if the block is resident, according to the table or else the kernel. */
static bool is_block_cached(struct bolt_tx *tx, uint64_t block)
{
    struct bolt *db = tx->db;
    size_t index = (size_t)(block / BLOCKS_PER_SLOT % CACHED_SLOTS);
    uint32_t epoch = atomic_load_explicit(&db->cached_epoch, memory_order_relaxed);
    uint64_t tag = (uint32_t)((epoch << POSITION_BITS) + block / BLOCKS_PER_SLOT / CACHED_SLOTS);
    uint64_t slot = atomic_load_explicit(&db->cached[index], memory_order_relaxed);
    if (slot >> BLOCKS_PER_SLOT == tag && (slot >> (block % BLOCKS_PER_SLOT) & 1) != 0) {
        return true;
    }
    /* Query the aligned group of 64 blocks, and store the result in its two adjacent slots. */
    const struct bolt_map *map = tx->view->map;
    uint64_t resident_bits =
        file_cached(db->file, map == NULL ? SLICE_EMPTY : slice_of(map->base, map->len),
                    block / 64 * 64 * FILE_CACHE_UNIT);
    for (size_t half = 0; half < 2; half++) {
        slot = tag << BLOCKS_PER_SLOT | (uint32_t)(resident_bits >> (half * BLOCKS_PER_SLOT));
        atomic_store_explicit(&db->cached[index / 2 * 2 + half], slot, memory_order_relaxed);
    }
    return (resident_bits >> (block % 64) & 1) != 0;
}

/* Returns true if all blocks of the byte range are resident. */
bool bolt__is_cached(struct bolt_tx *tx, uint64_t offset, uint64_t len)
{
    for (uint64_t block = offset / FILE_CACHE_UNIT; block * FILE_CACHE_UNIT < offset + len;
         block++) {
        if (!is_block_cached(tx, block)) {
            return false;
        }
    }
    return true;
}

/* Reads bytes and discards them, to bring them into the page cache. Read-ahead advice is not enough: the kernel may
 * ignore it, as it does on a busy FUSE file system, and the page fault that follows reads 128 KiB or more. */
static FALLIBLE read_into_cache(struct bolt_tx *tx, uint64_t offset, size_t len)
{
    struct errbuf why = {0};
    ASSERT(len <= BOLT_COPY_MAX || len == tx->db->page_size);
    uint8_t *unused = mem_alloc(len);
    enum err err = file_pread_all(tx->db->file, unused, len, offset, &why);
    mem_free(unused);
    return err == ERR_OK ? ERR_OK : bolt__tx_error(tx, err, "%s", why.text);
}

/* Brings a database page into the page cache, with its overflow pages unless it exceeds BOLT_COPY_MAX. Its length is
 * known only from its header, so the first read covers `expected_len` bytes, and a second follows if the page is
 * longer. */
FALLIBLE bolt__page_fetch(struct bolt_tx *tx, uint64_t pgno, size_t expected_len)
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
        if (expected_len > fetched && expected_len <= BOLT_COPY_MAX &&
            offset + expected_len <= bolt_tx_size(tx)) {
            fetched = expected_len;
        }
        TRY(read_into_cache(tx, offset, fetched));
    }
    TRY(bolt__page_length(tx, pgno, page, &len));
    if (len > fetched && len <= BOLT_COPY_MAX && !bolt__is_cached(tx, offset, len)) {
        TRY(read_into_cache(tx, offset, len));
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

/* Reads one byte of each block of mapped memory, so that the kernel faults it in. */
void bolt_touch(struct slice bytes)
{
    const volatile uint8_t *data = bytes.data;
    for (size_t offset = 0; offset < bytes.len; offset += FILE_CACHE_UNIT) {
        (void)data[offset];
    }
    if (bytes.len > 0) {
        (void)data[bytes.len - 1];
    }
}
