/* A short-lived cache of responses to serializable reads: many clients that read the same keys cost the cluster
 * one read per second.
 *
 * A write through this proxy invalidates the affected entries, including reads in flight, both when it begins
 * and when it ends. So clients see their own writes. Other writes become visible within RANGE_CACHE_NS.
 *
 * Clients with a token must not use the cache, because a response does not show who else may read it.
 *
 * Threads: loop thread only.
 *
 * Source: upstream's proxy/grpcproxy/cache, which has the same metrics, but whose entries do not expire. */
#ifndef PROXY_RANGE_CACHE_H
#define PROXY_RANGE_CACHE_H

#include "base/metrics.h"
#include "env/loop.h"

#define RANGE_CACHE_NS NS_PER_SEC
#define RANGE_CACHE_ENTRIES_MAX 2048
#define RANGE_CACHE_BYTES_MAX ((size_t)8 << 20)   /* Beyond it, the oldest entries are dropped. */
#define RANGE_CACHE_REPLY_MAX ((size_t)32 * 1024) /* Larger responses are not cached. */

struct range_cache;
struct range_cache *range_cache_new(struct env *env, struct loop *loop, struct metrics *metrics);
void range_cache_free(struct range_cache **cache); /* Sets the pointer to NULL, and accepts NULL. */

/* Returns true on a hit; the response is borrowed until the next call into this module. On a miss, it sets
 * *ticket_out for range_cache_fill(). `from` and `end` are the range that the request reads. */
bool range_cache_find(struct range_cache *cache, struct slice request, struct slice from,
                      struct slice end, struct slice *reply_out, uint64_t *ticket_out);
/* Caches the response, unless a write has invalidated its ticket. */
void range_cache_fill(struct range_cache *cache, struct slice request, uint64_t ticket,
                      struct slice reply);

/* Drops the entries that overlap a range that is being written. `end` is as in a DeleteRangeRequest. */
void range_cache_forget(struct range_cache *cache, struct slice from, struct slice end);
/* Drops all entries, for a call that may change any key. */
void range_cache_forget_all(struct range_cache *cache);

#endif
