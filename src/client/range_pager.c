#include "client/range_pager.h"

#include "client/client.h"
#include "codec/proto/grpc.h"
#include "codec/proto/pb.h"

/* A page has about this many bytes if its keys resemble those of the previous one. */
#define PAGE_BYTES ((uint64_t)4 * 1024 * 1024)
/* A page has at most this many times the keys of the previous one, because later values may be larger. */
#define GROWTH_MAX 4
/* A rejected page is requested again with this fraction of its keys. */
#define SHRINK_DIVISOR 10

/* Returns the key limit for the page that follows `page`. */
static uint64_t limit_after(const Etcdserverpb__RangeResponse *page)
{
    size_t bytes = 1;
    for (size_t i = 0; i < page->n_kvs; i++) {
        bytes += page->kvs[i]->key.len + page->kvs[i]->value.len;
    }
    uint64_t limit = page->n_kvs * PAGE_BYTES / bytes;
    return MIN(limit, page->n_kvs * GROWTH_MAX);
}

static void set_limit(struct range_pager *pager, uint64_t limit)
{
    pager->limit = limit > (uint64_t)pager->limit_max ? pager->limit_max
                   : limit == 0                       ? 1
                                                      : (int64_t)limit;
}

void range_pager_init(struct range_pager *pager, struct slice key, struct slice end,
                      int64_t revision)
{
    *pager = (struct range_pager){.limit = RANGE_PAGER_KEYS_FIRST,
                                  .limit_max = RANGE_PAGER_KEYS_MAX,
                                  .revision = revision,
                                  .has_more = true};
    buf_append_slice(&pager->from, key.len == 0 ? SLICE("\0") : key);
    buf_append_slice(&pager->end, end);
}

void range_pager_fini(struct range_pager *pager)
{
    buf_fini(&pager->from);
    buf_fini(&pager->end);
}

void range_pager_start_after(struct range_pager *pager, struct slice key)
{
    buf_reset(&pager->from);
    buf_append_slice(&pager->from, key);
    buf_append_byte(&pager->from, 0);
}

Etcdserverpb__RangeRequest range_pager_request(const struct range_pager *pager)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    ASSERT(pager->has_more);
    ASSERT(pager->limit >= 1); /* A limit of 0 would request all keys. */
    ASSERT(pager->limit <= pager->limit_max);
    request.key = pb_binary(buf_slice(&pager->from));
    request.range_end = pb_binary(buf_slice(&pager->end));
    request.revision = pager->revision;
    request.keys_only = pager->keys_only;
    request.limit = pager->limit;
    return request;
}

void range_pager_advance(struct range_pager *pager, const Etcdserverpb__RangeResponse *page)
{
    range_pager_advance_by(pager, page, page->n_kvs);
}

void range_pager_advance_by(struct range_pager *pager, const Etcdserverpb__RangeResponse *page,
                            size_t count)
{
    ASSERT(count <= page->n_kvs);
    if (pager->revision == 0 && !pager->is_unpinned && page->header != NULL) {
        pager->revision = page->header->revision;
    }
    /* A page's count is that of all keys from its first one to the end of the range. */
    pager->left = page->count > (int64_t)count ? (uint64_t)page->count - count : 0;
    /* An empty page ends the range even if the server claims more: the same request would follow forever. */
    pager->has_more = count > 0 && (count < page->n_kvs || page->more);
    if (pager->has_more) {
        range_pager_start_after(pager, pb_bytes(page->kvs[count - 1]->key));
        /* If the caller has consumed only part of the page, request twice that part: it is likely to stop early
         * again. */
        set_limit(pager, count == page->n_kvs ? limit_after(page) : 2 * count);
    }
}

bool range_pager_shrink(struct range_pager *pager, uint32_t status, const char *error)
{
    /* A smaller page does not help against a rate limit or a quota. */
    if (status != GRPC_RESOURCE_EXHAUSTED || status_of_text(error) == STATUS_LIMIT_EXCEEDED ||
        pager->limit == 1) {
        return false;
    }
    set_limit(pager, (uint64_t)pager->limit / SHRINK_DIVISOR);
    return true;
}
