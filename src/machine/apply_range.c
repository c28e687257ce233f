/* Opens a Range with the current response header, and serves a Range of a single key by a fast path, which copies
 * the stored row into the response. The general case is in range.c. */
#include "machine/apply_priv.h"

#include "codec/proto/pbwire.h"

static enum status open_range(struct apply *apply, const Etcdserverpb__RangeRequest *request,
                              bool has_header, struct range *range)
{
    struct reply_header header = apply_header(apply);
    return range_open(apply->options.mvcc, request, has_header ? &header : NULL, range);
}

/* The longest row that the fast path copies into a response. */
#define SINGLE_ROW_BYTES_MAX ((size_t)32 * 1024)

/* Returns true if the request reads one whole key-value pair at the current revision, without filters. */
static bool is_single_key(const Etcdserverpb__RangeRequest *request)
{
    /* Limit and sort orders change nothing about one row. */
    return request->range_end.len == 0 && request->revision <= 0 && !request->keys_only &&
           !request->count_only && request->min_mod_revision == 0 &&
           request->max_mod_revision == 0 && request->min_create_revision == 0 &&
           request->max_create_revision == 0;
}

/* rpc.proto: RangeResponse */
enum { KVS = 2, COUNT = 4 };

bool apply__range_one(struct apply *apply, const Etcdserverpb__RangeRequest *request,
                      struct slice *raw_out)
{
    return is_single_key(request) && mvcc_read_one(apply->options.mvcc, pb_bytes(request->key),
                                                   SINGLE_ROW_BYTES_MAX, raw_out);
}

size_t apply__range_one_len(struct slice raw)
{
    return raw.len == 0 ? 0 : pbwire_bytes_size(KVS, raw.len) + pbwire_uint_size(COUNT, 1);
}

uint8_t *apply__range_one_write(struct slice raw, uint8_t *at)
{
    if (raw.len > 0) {
        at = pbwire_put_bytes(at, KVS, raw);
        at = pbwire_put_uint(at, COUNT, 1);
    }
    return at;
}

bool apply_range_one(struct apply *apply, const Etcdserverpb__RangeRequest *request,
                     struct arena *arena, struct slice *reply_out)
{
    struct slice raw;
    if (!apply__range_one(apply, request, &raw)) {
        return false;
    }
    struct reply_header header = apply_header(apply);
    size_t header_len = reply_header_len(&header);
    size_t len = pbwire_bytes_size(1, header_len) + apply__range_one_len(raw);
    uint8_t *reply = arena_alloc(arena, len);
    uint8_t *end = apply__range_one_write(raw, reply_write_header(reply, 1, &header, header_len));
    ASSERT(end == reply + len);
    *reply_out = slice_of(reply, len);
    return true;
}

enum status apply_range_open(struct apply *apply, const Etcdserverpb__RangeRequest *request,
                             struct range *range)
{
    return open_range(apply, request, true, range);
}
