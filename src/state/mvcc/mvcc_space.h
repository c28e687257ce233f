/* The bytes that the rows of each key take, old revisions and tombstones included. Only the index is read.
 *
 * A row counts with its revision and its KeyValue. Page headers and unused parts of pages do not count.
 *
 * Threads: loop thread only. */
#ifndef STATE_MVCC_SPACE_H
#define STATE_MVCC_SPACE_H

#include "state/mvcc/mvcc.h"

struct key_space {
    uint64_t bytes;
    uint64_t current_bytes; /* of the newest row, unless the key is deleted */
    uint64_t revisions;
};

/* Returning false ends the walk before this key. */
typedef bool mvcc_space_fn(void *ctx, struct slice key, const struct key_space *space);

struct mvcc_space_walk {
    /* Both fields are advanced to where the walk continues. `range.from` then points into the index, and
     * is valid until the store changes. */
    struct key_range range;
    int64_t revision; /* older revisions of the key `range.from` have been counted */
};

/* Calls each() for the keys in order, until `budget` units are spent. A long history is split between
 * calls. Returns true at the end of the range. */
bool mvcc_space_step(const struct mvcc *store, struct mvcc_space_walk *walk, uint64_t *budget,
                     mvcc_space_fn *each, void *ctx);

#endif
