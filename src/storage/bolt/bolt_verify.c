/* Verifies pages every time that they are used.
 *
 * The memory map shows what the file holds now, not what it held when a page was last verified, so no earlier result
 * is trusted. A table in memory has a "sum", the CRC-32C, of each block (page_size bytes; a page with overflow has
 * several). The writer records the sums of the pages that it writes. For any other page, the first use checks the
 * checksum stored in the page (bolt_checksum.c) and records the sums. Every later use compares only the blocks that
 * it needs with their sums. So:
 *
 * - a read of one row, or of a piece of one, does not pay for a long value in the same page
 * - a copy of any bytes is verified on the copy itself, without a second copy of the page
 * - a page without a stored checksum, which upstream wrote, is protected from its first use until the file is closed
 *
 * As an exception, a read transaction may set a nonzero epoch: a number for a short period, such as one event-loop
 * iteration. A mapped block is then verified only once until the epoch changes.
 *
 * Invariants:
 * 1. A sum is 0 (unknown), or that of the block as the writer produced it, or as its page passed verify_first_use().
 * 2. verify_first_use() stores the sum of a page's first block last, so if that sum is known, all are.
 * 3. The writer clears the sums of the blocks that it allocates; no transaction reads those then.
 *
 * The sums take a thousandth of the bytes that have been read or written. The table covers 1 TiB of 4 KiB pages. For
 * pages beyond it, every use is a first use. */
#include "storage/bolt/bolt_priv.h"

#include "base/digest.h"
#include "base/planted.h"

/* The table of sums has two levels, and a chunk is allocated at its first use. */
#define CHUNK_BLOCKS ((uint64_t)1 << 15)
#define CHUNKS ((size_t)1 << 13)
/* Slots of struct bolt_recent, which is direct-mapped. An evicted block is just verified again. */
#define RECENT_SLOTS 512

typedef _Atomic(uint32_t) sum_cell;

struct bolt_sums {
    _Atomic(sum_cell *) chunk[CHUNKS];
};

/* Blocks of the map that have been verified, each with the epoch in which that was. */
struct bolt_recent {
    struct {
        uint64_t pgno;
        uint64_t epoch;
    } slot[RECENT_SLOTS];
};

/* ---- the table ------------------------------------------------------------------------------- */

struct bolt_sums *bolt__sums_new(void)
{
    return NEW(struct bolt_sums);
}

void bolt__sums_free(struct bolt_sums **sums)
{
    struct bolt_sums *table = *sums;
    *sums = NULL;
    if (table == NULL) {
        return;
    }
    for (size_t i = 0; i < CHUNKS; i++) {
        mem_free(atomic_load(&table->chunk[i]));
    }
    mem_free(table);
}

/* Returns NULL if the block has no entry yet. */
static sum_cell *sum_entry(const struct bolt_sums *sums, uint64_t pgno)
{
    uint64_t chunk_index = pgno / CHUNK_BLOCKS;
    if (chunk_index >= CHUNKS) {
        return NULL;
    }
    sum_cell *chunk = atomic_load_explicit(&sums->chunk[chunk_index], memory_order_acquire);
    return chunk == NULL ? NULL : &chunk[pgno % CHUNK_BLOCKS];
}

uint32_t bolt__sums_get(const struct bolt_sums *sums, uint64_t pgno)
{
    sum_cell *entry = sum_entry(sums, pgno);
    return entry == NULL ? 0 : atomic_load_explicit(entry, memory_order_acquire);
}

static void sum_store(struct bolt_sums *sums, uint64_t pgno, uint32_t sum)
{
    if (pgno / CHUNK_BLOCKS >= CHUNKS) {
        return;
    }
    if (sum_entry(sums, pgno) == NULL) {
        sum_cell *expected = NULL;
        sum_cell *added = mem_array(CHUNK_BLOCKS, sizeof(added[0]));
        if (!atomic_compare_exchange_strong(&sums->chunk[pgno / CHUNK_BLOCKS], &expected, added)) {
            mem_free(added); /* Another thread added the chunk first. */
        }
    }
    atomic_store_explicit(sum_entry(sums, pgno), sum, memory_order_release);
}

void bolt__sums_clear(struct bolt_sums *sums, uint64_t pgno)
{
    sum_cell *entry = sum_entry(sums, pgno);
    if (entry != NULL) {
        atomic_store_explicit(entry, 0, memory_order_relaxed);
    }
}

/* Maps a CRC of 0 to 1, because a sum of 0 means unknown. */
static uint32_t sum_from_crc(uint32_t crc)
{
    return crc == 0 ? 1 : crc;
}

void bolt__sums_record(struct bolt *db, uint64_t pgno, uint64_t count, const uint8_t *data)
{
    for (uint64_t i = 0; i < count; i++) {
        sum_store(db->sums, pgno + i,
                  sum_from_crc(crc32c(0, data + i * db->page_size, db->page_size)));
    }
}

/* ---- blocks ---------------------------------------------------------------------------------- */

/* Returns the CRC of a block, which it prefetches first. A mapped block is seldom in the processor's cache, and
 * crc32c() reads it in three streams that are too short for the hardware's prefetcher. */
static uint32_t mapped_crc(const uint8_t *block, size_t len)
{
    enum { CACHE_LINE = 64 };
    for (size_t offset = 0; offset < len; offset += CACHE_LINE) {
        __builtin_prefetch(block + offset);
    }
    return crc32c(0, block, len);
}

/* Fails if the block has a known sum that differs from `crc`. */
static FALLIBLE block_compare(struct bolt_tx *tx, uint64_t pgno, uint32_t crc)
{
    uint32_t sum = bolt__sums_get(tx->db->sums, pgno);
    /* PLANTED() is true only for a bug that a test injects on purpose. */
    bool is_check_disabled = (PLANTED(rewrite_unverified) && tx->is_writable) ||
                             (PLANTED(read_trusts_check) && tx->epoch != 0);
    if (sum == 0 || sum == sum_from_crc(crc) || is_check_disabled) {
        return ERR_OK;
    }
    return bolt__tx_page_error(tx, pgno, "has a checksum mismatch");
}

FALLIBLE bolt__verify_blocks(struct bolt_tx *tx, uint64_t pgno, uint64_t count, const uint8_t *data)
{
    uint32_t size = tx->db->page_size;
    for (uint64_t i = 0; i < count; i++) {
        TRY(block_compare(tx, pgno + i, crc32c(0, data + i * size, size)));
    }
    return ERR_OK;
}

/* Returns true, with their file offset, if the bytes lie in the memory map. Empty slices and copies do not. */
static bool find_in_map(const struct bolt_tx *tx, struct slice bytes, uint64_t *offset_out)
{
    const struct bolt_map *map = tx->view->map;
    if (map == NULL || bytes.len == 0) {
        return false;
    }
    *offset_out = (uintptr_t)bytes.data - (uintptr_t)map->base;
    return *offset_out < map->len;
}

void bolt_tx_set_epoch(struct bolt_tx *tx, uint64_t epoch)
{
    ASSERT(!tx->is_writable);
    tx->epoch = epoch;
}

/* While a transaction skims, its cursors do not verify keys and values; the caller does so in a later pass. */
void bolt_tx_set_skimming(struct bolt_tx *tx, bool is_skimming)
{
    ASSERT(!tx->is_writable);
    tx->is_skimming = is_skimming;
}

/* Verifies a block in the map, unless it has been verified in this epoch. */
static FALLIBLE mapped_block_verify(struct bolt_tx *tx, uint64_t pgno)
{
    const uint8_t *block = tx->view->map->base + (pgno << tx->db->page_shift);
    size_t index = pgno % RECENT_SLOTS;
    if (tx->epoch == 0) {
        return block_compare(tx, pgno, mapped_crc(block, tx->db->page_size));
    }
    if (tx->recent == NULL) {
        tx->recent = ARENA_NEW(&tx->arena, struct bolt_recent);
    }
    if (tx->recent->slot[index].pgno != pgno || tx->recent->slot[index].epoch != tx->epoch) {
        TRY(block_compare(tx, pgno, mapped_crc(block, tx->db->page_size)));
        tx->recent->slot[index].pgno = pgno;
        tx->recent->slot[index].epoch = tx->epoch;
    }
    return ERR_OK;
}

FALLIBLE bolt__verify_mapped(struct bolt_tx *tx, struct slice bytes)
{
    uint32_t shift = tx->db->page_shift;
    uint64_t offset = 0;
    if (!find_in_map(tx, bytes, &offset)) {
        return ERR_OK;
    }
    for (uint64_t pgno = offset >> shift; pgno << shift < offset + bytes.len; pgno++) {
        TRY(mapped_block_verify(tx, pgno));
    }
    return ERR_OK;
}

/* Verifies `copy`, which was made from the mapped bytes `source`. Each block's CRC is computed from the copied
 * bytes, and from the map for the parts of the block before and after them. */
FALLIBLE bolt__verify_copy(struct bolt_tx *tx, struct slice source, const uint8_t *copy)
{
    size_t size = tx->db->page_size;
    uint64_t offset = 0;
    if (!find_in_map(tx, source, &offset)) {
        return ERR_OK;
    }
    for (size_t done = 0; done < source.len;) {
        uint64_t pgno = (offset + done) >> tx->db->page_shift;
        const uint8_t *block = tx->view->map->base + pgno * size;
        size_t before = (size_t)(offset + done - pgno * size);
        size_t len = MIN(source.len - done, size - before);
        uint32_t crc = crc32c(crc32c(0, block, before), copy + done, len);
        TRY(block_compare(tx, pgno, crc32c(crc, block + before + len, size - before - len)));
        done += len;
    }
    return ERR_OK;
}

FALLIBLE bolt__copy_verified(struct bolt_tx *tx, struct slice source, uint8_t *to)
{
    if (source.len > 0) {
        memcpy(to, source.data, source.len);
    }
    return bolt__verify_copy(tx, source, to);
}

/* Returns crc32c(crc, bytes). For whole mapped blocks it combines their known sums instead of reading them again. */
uint32_t bolt_tx_crc32c(const struct bolt_tx *tx, uint32_t crc, struct slice bytes)
{
    const struct bolt *db = tx->db;
    uint64_t offset = 0;
    if (bytes.len < db->page_size || !find_in_map(tx, bytes, &offset)) {
        return crc32c(crc, bytes.data, bytes.len);
    }
    size_t done = (size_t)(-offset % db->page_size); /* the bytes up to the next block boundary */
    crc = crc32c(crc, bytes.data, done);
    for (; bytes.len - done >= db->page_size; done += db->page_size) {
        uint32_t sum = bolt__sums_get(db->sums, (offset + done) >> db->page_shift);
        /* Read the block if its sum is 0 (unknown) or 1 (a CRC of either 0 or 1). */
        crc = sum > 1 ? crc32c_join(crc, sum, db->block_factor)
                      : crc32c(crc, bytes.data + done, db->page_size);
    }
    return crc32c(crc, bytes.data + done, bytes.len - done);
}

/* ---- pages ----------------------------------------------------------------------------------- */

/* Checks the page's stored checksum, and records the sums of its blocks. The sums are computed before that check, so
 * that bytes which become corrupt in between are never recorded as good. */
static FALLIBLE verify_first_use(struct bolt_tx *tx, uint64_t pgno, const struct bolt_page *page)
{
    size_t size = tx->db->page_size;
    size_t count = page->len / size;
    const char *problem = NULL;
    uint32_t single_sum = 0;
    uint32_t *sums = count == 1 ? &single_sum : mem_array(count, sizeof(sums[0]));
    for (size_t i = 0; i < count; i++) {
        sums[i] = sum_from_crc(mapped_crc(page->data + i * size, size));
    }
    bool is_broken = bolt__checksum_check(page, tx->view->meta.txid, &problem) == CHECKSUM_BROKEN;
    for (size_t i = count; !is_broken && i > 0; i--) {
        sum_store(tx->db->sums, pgno + i - 1, sums[i - 1]);
    }
    if (sums != &single_sum) {
        mem_free(sums);
    }
    return is_broken ? bolt__tx_page_error(tx, pgno, problem) : ERR_OK;
}

/* Verifies a page in the map, or a copy of one. With EXTENT_ELEMENTS, a later use of a mapped leaf covers only its
 * header and element array, and the caller verifies the keys and values that it uses. */
FALLIBLE bolt__verify_page(struct bolt_tx *tx, uint64_t pgno, const struct bolt_page *page,
                           enum bolt_extent extent)
{
    struct slice bytes = slice_of(page->data, page->len);
    uint64_t offset = 0;
    if (bolt__sums_get(tx->db->sums, pgno) == 0) {
        return verify_first_use(tx, pgno, page);
    }
    if (!find_in_map(tx, bytes, &offset)) {
        return bolt__verify_blocks(tx, pgno, page->len >> tx->db->page_shift, page->data);
    }
    if (extent == EXTENT_ELEMENTS && page->is_leaf) {
        bytes.len = PAGE_HEADER_LEN + (size_t)page->count * ELEM_LEN;
    }
    return bolt__verify_mapped(tx, bytes);
}
