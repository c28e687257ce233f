/* bolt_fetch: asks the disk for the pages that a deletion of rows will read, all at once.
 *
 * The kernel fetches a page that is touched in a map together with hundreds of KB around it, and
 * one after the other. For rows that lie scattered in a large file that is hundreds of times what
 * they need.
 *
 * It is only advice: whatever is wrong with the file is met by who reads the pages then. Nothing
 * happens where the disk cannot map.
 *
 * Threads:   as the bucket's transaction. */
#ifndef STORAGE_BOLT_FETCH_H
#define STORAGE_BOLT_FETCH_H

#include "storage/bolt/bolt.h"

/* The keys ascend, and the transaction has not changed the bucket. Their leaves are fetched, and the neighbour that each
 * may be merged with. Each page is visited once, however many keys it has. */
void bolt_fetch(struct bolt_bucket *bucket, const struct slice *keys, size_t count);

#endif
