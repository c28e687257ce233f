/* Which pages can be read without waiting for the disk.
 *
 * The kernel is asked for 64 units at a time, and the positive answers are remembered: a system call
 * for each page would cost more than the rest of a read from memory. They can become wrong, because
 * the kernel may evict a page at any time. A read then waits as it would without this file. */
#include "storage/bolt/bolt_priv.h"

static bool is_unit_cached(struct bolt_tx *tx, uint64_t unit)
{
    struct bolt *db = tx->db;
    size_t word = (size_t)(unit / 64);
    if (word >= db->cached_words) {
        size_t words = word + word / 4 + 1;
        db->cached = mem_realloc(db->cached, words * sizeof(db->cached[0]));
        memset(db->cached + db->cached_words, 0,
               (words - db->cached_words) * sizeof(db->cached[0]));
        db->cached_words = words;
    }
    if ((db->cached[word] >> (unit % 64) & 1) == 0) {
        const struct bolt_map *map = tx->view->map;
        db->cached[word] =
            file_cached(db->file, map == NULL ? SLICE_EMPTY : slice_of(map->base, map->len),
                        word * 64 * FILE_CACHE_UNIT);
    }
    return (db->cached[word] >> (unit % 64) & 1) != 0;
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

void bolt__cache(const struct bolt_tx *tx, uint64_t pgno, uint64_t len)
{
    const struct bolt_map *map = tx->view->map;
    uint64_t offset = pgno << tx->db->page_shift;
    if (map == NULL || offset >= map->len || len > map->len - offset) {
        return;
    }
    uint64_t unit = offset / FILE_CACHE_UNIT;
    uint64_t cached =
        file_cached(tx->db->file, slice_of(map->base, map->len), unit / 64 * 64 * FILE_CACHE_UNIT);
    if ((cached >> (unit % 64) & 1) == 0) {
        bolt_touch(slice_of(map->base + offset, len));
    }
}

void bolt_tx_set_no_wait(struct bolt_tx *tx, bool is_on)
{
    ASSERT(!tx->is_writable);
    tx->is_no_wait = is_on;
}

void bolt_forget_cached(struct bolt *db)
{
    if (db->cached != NULL) {
        memset(db->cached, 0, db->cached_words * sizeof(db->cached[0]));
    }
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
