/* Keys grouped by the names between their slashes, and how often each group has changed.
 *
 * Keys come from outside, so the memory has a bound: up to PREFIXES_MAX groups are counted one by one,
 * the changes of further ones together. Of a long prefix the first PREFIX_BYTES_MAX bytes count.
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
    struct prefix_changes *rows; /* PREFIXES_MAX */
    size_t count;
    uint64_t seed;
    /* Also of groups that have no row: */
    uint64_t total;
    uint64_t total_bytes;
};

/* seed: a random one, so that nobody can choose keys with equal hashes. */
void prefixes_init(struct prefixes *prefixes, uint64_t seed);
void prefixes_fini(struct prefixes *prefixes);

/* Adds one change, with its size in bytes. */
void prefixes_add(struct prefixes *prefixes, struct slice prefix, uint64_t bytes);
/* Sorts the rows: the largest number first, then by name. Before the next prefixes_add() it needs a
 * prefixes_reset(). */
void prefixes_sort(struct prefixes *prefixes, enum prefixes_order order);
/* Forgets everything that was counted. */
void prefixes_reset(struct prefixes *prefixes);

#endif
