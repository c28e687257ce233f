#include "client/paging.h"

/* A page has about this many bytes if its keys resemble those of the previous one. */
#define PAGE_BYTES ((uint64_t)4 * 1024 * 1024)
/* A page has at most this many times the keys of the previous one, because later values may be larger. */
#define GROWTH_MAX 4

int64_t paging_next_limit(const Etcdserverpb__RangeResponse *page)
{
    size_t bytes = 1;
    for (size_t i = 0; i < page->n_kvs; i++) {
        bytes += page->kvs[i]->key.len + page->kvs[i]->value.len;
    }
    uint64_t limit = page->n_kvs * PAGE_BYTES / bytes;
    uint64_t limit_max = page->n_kvs * GROWTH_MAX;
    limit = limit > limit_max ? limit_max : limit;
    return limit < 1 ? 1 : limit > PAGING_KEYS_MAX ? PAGING_KEYS_MAX : (int64_t)limit;
}
