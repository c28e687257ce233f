/* Entries are keyed by the encoded RangeRequest. A miss adds an entry without a response, and gives the reader that
 * entry's unique number (its ticket). The response is stored only if an entry with this ticket still exists. A write
 * drops the entries that it overlaps, so a read that raced with it is never cached. */
#include "proxy/range_cache.h"

#include "base/coll.h"
#include "base/digest.h"
#include "base/linmap.h"
#include "base/mem.h"

/* A cached response. An empty `reply` means that the read is still in flight. */
struct entry {
    struct linmap_node node; /* cache->entries */
    struct list link;        /* cache->by_age, the oldest first */
    uint64_t ticket;
    mono_ns expires_at;
    struct buf request;
    struct buf from; /* `from` and `end`: the key range that the request reads */
    struct buf end;
    struct buf reply;
};

struct range_cache {
    struct loop *loop;
    uint64_t seed;
    uint64_t last_ticket;
    size_t bytes; /* in the buffers of all entries */
    struct linmap entries;
    struct list by_age;
    struct metric *hits;
    struct metric *misses;
    struct metric *keys;
};

static struct slice request_of(const struct linmap_node *node)
{
    return buf_slice(&CONTAINER_OF_CONST(node, struct entry, node)->request);
}

static uint64_t hash_of(const void *ctx, const struct linmap_node *node)
{
    return hash64(((const struct range_cache *)ctx)->seed, request_of(node));
}

static bool is_request(const struct linmap_node *node, const void *key)
{
    return slice_eq(request_of(node), *(const struct slice *)key);
}

static struct entry *find_entry(const struct range_cache *cache, struct slice request)
{
    struct linmap_node *node =
        linmap_find(&cache->entries, hash64(cache->seed, request), is_request, &request);
    return node == NULL ? NULL : CONTAINER_OF(node, struct entry, node);
}

static void drop_entry(struct range_cache *cache, struct entry *entry)
{
    linmap_remove(&cache->entries, &entry->node);
    list_del(&entry->link);
    cache->bytes -= entry->request.len + entry->from.len + entry->end.len + entry->reply.len;
    buf_fini(&entry->request);
    buf_fini(&entry->from);
    buf_fini(&entry->end);
    buf_fini(&entry->reply);
    mem_free(entry);
    metric_set(cache->keys, (double)cache->entries.count);
}

static struct entry *oldest_entry(const struct range_cache *cache)
{
    return list_empty(&cache->by_age) ? NULL : CONTAINER_OF(cache->by_age.next, struct entry, link);
}

static uint64_t add_pending_entry(struct range_cache *cache, struct slice request,
                                  struct slice from, struct slice end)
{
    struct entry *entry = NEW(struct entry);
    buf_append_slice(&entry->request, request);
    buf_append_slice(&entry->from, from);
    buf_append_slice(&entry->end, end);
    cache->bytes += request.len + from.len + end.len;
    entry->ticket = ++cache->last_ticket;
    entry->expires_at = loop_now(cache->loop) + RANGE_CACHE_NS;
    linmap_insert(&cache->entries, &entry->node);
    list_add_tail(&cache->by_age, &entry->link);
    metric_set(cache->keys, (double)cache->entries.count);
    return entry->ticket;
}

bool range_cache_find(struct range_cache *cache, struct slice request, struct slice from,
                      struct slice end, struct slice *reply_out, uint64_t *ticket_out)
{
    mono_ns now = loop_now(cache->loop);
    /* Evict expired entries, and the oldest ones while the cache is full. */
    struct entry *first = oldest_entry(cache);
    while (first != NULL &&
           (first->expires_at <= now || cache->entries.count >= RANGE_CACHE_ENTRIES_MAX ||
            cache->bytes > RANGE_CACHE_BYTES_MAX)) {
        drop_entry(cache, first);
        first = oldest_entry(cache);
    }
    struct entry *entry = find_entry(cache, request);
    if (entry != NULL && entry->reply.len > 0) {
        metric_add(cache->hits, 1);
        *reply_out = buf_slice(&entry->reply);
        return true;
    }
    metric_add(cache->misses, 1);
    *ticket_out = entry != NULL ? 0
                                : add_pending_entry(cache, request, from,
                                                    end); /* 0: an earlier read fills it */
    return false;
}

void range_cache_fill(struct range_cache *cache, struct slice request, uint64_t ticket,
                      struct slice reply)
{
    struct entry *entry = ticket == 0 ? NULL : find_entry(cache, request);
    if (entry != NULL && entry->ticket == ticket && reply.len <= RANGE_CACHE_REPLY_MAX &&
        cache->bytes <= RANGE_CACHE_BYTES_MAX) {
        cache->bytes += reply.len;
        buf_append_slice(&entry->reply, reply);
    }
}

/* Returns true if the range extends past `key`, which is at or after `from`. An empty `end` means a single key,
 * and "\0" no upper bound. */
static bool extends_past(struct slice from, struct slice end, struct slice key)
{
    return end.len == 0 ? slice_eq(from, key)
                        : (end.len == 1 && end.data[0] == 0) || slice_cmp(key, end) < 0;
}

void range_cache_forget(struct range_cache *cache, struct slice from, struct slice end)
{
    LIST_FOR_EACH (&cache->by_age, link) {
        struct entry *entry = CONTAINER_OF(link, struct entry, link);
        struct slice entry_from = buf_slice(&entry->from);
        /* Two ranges overlap if the one that starts first extends past the start of the other. */
        bool write_starts_first = slice_cmp(from, entry_from) < 0;
        if (write_starts_first ? extends_past(from, end, entry_from)
                               : extends_past(entry_from, buf_slice(&entry->end), from)) {
            drop_entry(cache, entry);
        }
    }
}

void range_cache_forget_all(struct range_cache *cache)
{
    while (!list_empty(&cache->by_age)) {
        drop_entry(cache, oldest_entry(cache));
    }
}

struct range_cache *range_cache_new(struct env *env, struct loop *loop, struct metrics *metrics)
{
    struct range_cache *cache = NEW(struct range_cache);
    cache->loop = loop;
    cache->seed = env_random_u64(env);
    linmap_init(&cache->entries, hash_of, cache);
    list_init(&cache->by_age);
    cache->hits = metrics_gauge(metrics, "etcd_grpc_proxy_cache_hits_total",
                                "Total number of cache hits", "");
    cache->misses = metrics_gauge(metrics, "etcd_grpc_proxy_cache_misses_total",
                                  "Total number of cache misses", "");
    cache->keys = metrics_gauge(metrics, "etcd_grpc_proxy_cache_keys_total",
                                "Total number of keys/ranges cached", "");
    return cache;
}

void range_cache_free(struct range_cache **cache)
{
    if (*cache != NULL) {
        range_cache_forget_all(*cache);
        linmap_fini(&(*cache)->entries);
        mem_free(*cache);
        *cache = NULL;
    }
}
