/* The footprint of a row of bucket `key`: the bytes that it takes in the database file, with its part of the page.
 *
 * It is exact for a run of rows of one length. A mix of lengths, or pages that compaction has thinned, can take up
 * to 3.5 times the sum (api/limits/shares.c).
 *
 * Threads: loop thread only. */
#ifndef STORAGE_BACKEND_FOOTPRINT_H
#define STORAGE_BACKEND_FOOTPRINT_H

#include <stdint.h>

struct backend;

/* Every footprint is a multiple of this. */
#define FOOTPRINT_UNIT 16

/* A leaf is filled to 90 %, but has at least two rows (storage/bolt/bolt_spill.c). */
static inline uint64_t backend_row_footprint(uint64_t row_len)
{
    enum { PAGE = 4096, PAGE_HEAD = 24, ROW_HEAD = 34, FILLED = PAGE * 9 / 10 - PAGE_HEAD };
    uint64_t len = row_len + ROW_HEAD;
    uint64_t bytes = len <= PAGE / 16    ? len + len / 8
                     : len <= FILLED / 2 ? PAGE / (FILLED / (uint32_t)len)
                                         : (2 * len + PAGE_HEAD + PAGE - 1) / PAGE * (PAGE / 2);
    return (bytes + FOOTPRINT_UNIT - 1) / FOOTPRINT_UNIT * FOOTPRINT_UNIT;
}

/* Returns the footprint of the rows that are written, but not committed yet. */
uint64_t backend_pending_footprint(const struct backend *backend);

#endif
