/* Chooses the number of keys per Range request for callers that read a large range page by page.
 *
 * Threads: pure functions. */
#ifndef CLIENT_PAGING_H
#define CLIENT_PAGING_H

#include "rpc.pb-c.h"

#define PAGING_KEYS_FIRST 100
/* For each page, upstream etcd counts the keys up to the end of the range, so a few large pages are
 * cheaper than many small ones. */
#define PAGING_KEYS_MAX 10000

/* This is the error of a page whose revision no longer exists. */
#define PAGING_COMPACTED "etcdserver: mvcc: required revision has been compacted"

/* Returns the limit for the page after this one, from 1 to PAGING_KEYS_MAX. */
int64_t paging_next_limit(const Etcdserverpb__RangeResponse *page);

/* Returns the limit with which to repeat a request whose response was too large. */
static inline int64_t paging_smaller_limit(int64_t limit)
{
    return limit < 10 ? 1 : limit / 10;
}

#endif
