/* Counts changes per key prefix.
 *
 * Keys are untrusted input, so memory is bounded: up to PREFIXES_MAX prefixes have their own row, and changes of
 * further ones count only in the totals. A prefix is truncated to PREFIX_BYTES_MAX bytes.
 *
 * Threads: one at a time. */
#ifndef CTL_PREFIXES_H
#define CTL_PREFIXES_H

#include "base/coll.h"
#include "base/text/key_prefix.h"

#define PREFIXES_MAX 10000
#define PREFIX_BYTES_MAX 1024

struct prefix_changes {
    struct map_node node;
    struct buf prefix;
    uint64_t changes;
    uint64_t bytes; /* of keys and values that were written */
};

enum prefixes_order { PREFIXES_BY_CHANGES, PREFIXES_BY_BYTES, PREFIXES_BY_NAME };

struct prefixes {
    struct map map;
    struct prefix_changes *rows; /* with a capacity of PREFIXES_MAX */
    size_t count;
    uint64_t seed;
    /* The totals include the prefixes that have no row. */
    uint64_t total;
    uint64_t total_bytes;
};

/* `seed` must be random, so that nobody can choose keys with colliding hashes. */
void prefixes_init(struct prefixes *prefixes, uint64_t seed);
void prefixes_fini(struct prefixes *prefixes);

/* Adds one change, with its size in bytes. */
void prefixes_add(struct prefixes *prefixes, struct slice prefix, uint64_t bytes);
/* Sorts the rows, largest first and then by name. Call prefixes_reset() before the next prefixes_add(). */
void prefixes_sort(struct prefixes *prefixes, enum prefixes_order order);
/* Forgets everything that was counted. */
void prefixes_reset(struct prefixes *prefixes);

#endif
