/* The space that the keys of a range take in the database file, with their history, in O(log n).
 *
 * The key index keeps these sums of backend_row_footprint() in its inner nodes. Compaction lowers them when it forgets
 * a revision, which is before it frees the pages.
 *
 * Threads: loop thread only. */
#ifndef STATE_MVCC_FOOTPRINT_H
#define STATE_MVCC_FOOTPRINT_H

#include "state/mvcc/keyindex.h"

struct mvcc;

struct footprint {
    uint64_t rows;       /* all revisions, with tombstones */
    uint64_t tombstones; /* what deleting the live keys would add */
    uint64_t memory;     /* an estimate of their part of the key index; not in the file */
};

static inline struct footprint footprint_add(struct footprint a, struct footprint b)
{
    return (struct footprint){a.rows + b.rows, a.tombstones + b.tombstones, a.memory + b.memory};
}

static inline struct footprint footprint_sub(struct footprint a, struct footprint b)
{
    return (struct footprint){a.rows - b.rows, a.tombstones - b.tombstones, a.memory - b.memory};
}

static inline uint64_t footprint_total(struct footprint footprint)
{
    return footprint.rows + footprint.tombstones;
}

/* Returns the footprint of a key that has only one revision, a put. */
struct footprint footprint_of_put(size_t key_len, uint64_t row_len);

/* The range must not be KEY_ONE. Both functions include the changes of a suspended transaction. */
struct footprint keyindex_footprint(const struct keyindex *index, const struct key_range *range);
struct footprint mvcc_footprint(const struct mvcc *store, const struct key_range *range);

/* Returns a counter. The total change of the footprints of disjoint ranges between two calls is at most its
 * increase. */
uint64_t mvcc_footprint_turnover(const struct mvcc *store);

#endif
