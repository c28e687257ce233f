/* Reads a range of keys page by page, so that a store of any size needs little memory in the client and the server.
 *
 * The pager decides what to request next. It performs no I/O: its owner sends each request in its own way, blocking or
 * not, and only when it can take another page.
 *
 *     range_pager_init(&pager, key, end, 0);
 *     while (pager.has_more) {
 *         Etcdserverpb__RangeRequest request = range_pager_request(&pager);
 *         if (call(&request, &page, &status)) {
 *             range_pager_advance(&pager, page);
 *         } else if (!range_pager_shrink(&pager, status, error)) {
 *             break;
 *         }
 *     }
 *     range_pager_fini(&pager);
 *
 * Ownership: the pager copies every key. A zeroed pager has no pages, and may be passed to range_pager_fini().
 * Threads:   one at a time. */
#ifndef CLIENT_RANGE_PAGER_H
#define CLIENT_RANGE_PAGER_H

#include "base/bytes.h"

#include "rpc.pb-c.h"

#define RANGE_PAGER_KEYS_FIRST 100
/* For each page, upstream etcd counts the keys up to the end of the range, so a few large pages are
 * cheaper than many small ones. */
#define RANGE_PAGER_KEYS_MAX 10000

struct range_pager {
    /* The owner may set these before the first request. */
    bool keys_only;
    bool is_unpinned;  /* Each page is read at the latest revision, so no compaction can fail it. */
    int64_t limit;     /* keys of the next page, from 1 to limit_max */
    int64_t limit_max; /* at most RANGE_PAGER_KEYS_MAX */
    /* The owner only reads these. */
    int64_t revision; /* of all pages; 0: the latest, which the first page pins */
    uint64_t left;    /* keys after those consumed so far; known after the first page */
    bool has_more;
    struct buf from; /* the smallest key of the next page */
    struct buf end;
};

/* An empty `key` is the first of all keys. `end` is as in a RangeRequest: empty for `key` alone, "\0" for no end. */
void range_pager_init(struct range_pager *pager, struct slice key, struct slice end,
                      int64_t revision);
void range_pager_fini(struct range_pager *pager);
/* Continues with the key that follows `key`, which must not point into the pager. */
void range_pager_start_after(struct range_pager *pager, struct slice key);

/* Returns the request for the next page; there must be one. Its keys are valid until the pager changes. */
Etcdserverpb__RangeRequest range_pager_request(const struct range_pager *pager);
/* Moves past a page, and chooses the next limit so that a page has a few megabytes. */
void range_pager_advance(struct range_pager *pager, const Etcdserverpb__RangeResponse *page);
/* Moves past only the first `count` keys of a page. The next page repeats the others. */
void range_pager_advance_by(struct range_pager *pager, const Etcdserverpb__RangeResponse *page,
                            size_t count);
/* Takes the outcome of a failed request. Returns true if the page was too large and the limit is now smaller:
 * the owner then requests it again. */
bool range_pager_shrink(struct range_pager *pager, uint32_t status, const char *error);

#endif
