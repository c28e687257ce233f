/* Prefetches, concurrently, the pages that a deletion of rows will read.
 *
 * On a page fault the kernel reads hundreds of KB around the page, and serves one fault at a time. For rows that are
 * scattered over a large file, that is hundreds of times more than they need.
 *
 * Prefetching is only advice: the code that later reads the pages reports any corruption. It does nothing if the file
 * is not memory-mapped.
 *
 * Threads: that of the bucket's transaction. */
#ifndef STORAGE_BOLT_FETCH_H
#define STORAGE_BOLT_FETCH_H

#include "storage/bolt/bolt.h"

/* Prefetches the leaves of `keys`, and the sibling that each may be merged with. The keys must ascend, and the
 * transaction must not have changed the bucket. Each page is visited once, however many keys it has. */
void bolt_fetch(struct bolt_bucket *bucket, const struct slice *keys, size_t count);

#endif
