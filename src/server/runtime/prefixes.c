/* etcdcpb.Space/Prefixes: the bytes that the database holds per key prefix.
 *
 * A request does one iteration's work and returns a cursor, so it holds no state and delays no compaction. */
#include "server/runtime/runtime.h"

#include "base/budget.h"
#include "base/text/key_prefix.h"
#include "codec/proto/pb.h"
#include "net/server/admission.h"
#include "state/mvcc/mvcc_space.h"

#include "etcdc.pb-c.h"

/* A response ends at either limit, and the client continues. */
#define PREFIX_ROWS_MAX ((size_t)1000)
#define PREFIX_NAME_BYTES_MAX ((size_t)256 * 1024)
/* Divides both limits while memory is short, because operators need this request then too. */
#define SHORT_PAGE_DIVISOR 16
/* Allocating and encoding one row. */
#define PREFIX_ROW_UNITS 4

struct prefix_page {
    const Etcdcpb__PrefixesRequest *request;
    Etcdcpb__PrefixesResponse *response;
    struct arena *arena;
    size_t name_bytes;
    size_t divisor; /* of both limits: 1 or SHORT_PAGE_DIVISOR */
};

static ProtobufCBinaryData copy_bytes(struct arena *arena, struct slice bytes)
{
    return (ProtobufCBinaryData){.data = arena_dup(arena, bytes.data, bytes.len), .len = bytes.len};
}

/* Adds a key's usage to the row of its prefix, which is the last row or a new one. Returns false if the page is
 * full. */
static bool count_key(void *ctx, struct slice key, const struct key_space *space)
{
    struct prefix_page *page = ctx;
    Etcdcpb__PrefixesResponse *out = page->response;
    size_t base_len = (size_t)MIN(page->request->base_length, key.len);
    struct slice prefix = page->request->depth == 0
                              ? slice_of(key.data, base_len)
                              : prefixes_part(key, base_len, page->request->depth);
    Etcdcpb__PrefixSpace *row = out->n_prefixes == 0 ? NULL : out->prefixes[out->n_prefixes - 1];
    if (row == NULL || !slice_eq(pb_bytes(row->prefix), prefix)) {
        if (out->n_prefixes == PREFIX_ROWS_MAX / page->divisor ||
            page->name_bytes >= PREFIX_NAME_BYTES_MAX / page->divisor) {
            return false;
        }
        row = pb_new(page->arena, &etcdcpb__prefix_space__descriptor);
        row->prefix = copy_bytes(page->arena, prefix);
        page->name_bytes += prefix.len;
        out->prefixes[out->n_prefixes++] = row;
    }
    row->bytes += space->bytes;
    row->current_bytes += space->current_bytes;
    row->keys += space->current_bytes > 0;
    row->revisions += space->revisions;
    return true;
}

void server__run_prefixes(struct server *server, struct server_request *request)
{
    const Etcdcpb__PrefixesRequest *message = request->message;
    struct arena *arena = request->arena;
    Etcdcpb__PrefixesResponse *out = pb_new(arena, &etcdcpb__prefixes_response__descriptor);
    struct prefix_page page = {.request = message, .response = out, .arena = arena};
    page.divisor = admission_is_short(server->options.admission) ? SHORT_PAGE_DIVISOR : 1;
    struct mvcc_space_walk walk = {
        .range = key_range_of(pb_bytes(message->key), pb_bytes(message->range_end)),
        .revision = message->from_revision,
    };
    uint64_t units = server->per_turn.reads;
    out->prefixes = arena_alloc(arena, PREFIX_ROWS_MAX / page.divisor * sizeof(*out->prefixes));
    if (!mvcc_space_step(server->machine->mvcc, &walk, &units, count_key, &page)) {
        out->next_key = copy_bytes(arena, walk.range.from);
        out->next_revision = walk.revision;
    }
    budget_spend(&server->left.reads,
                 server->per_turn.reads - units + out->n_prefixes * PREFIX_ROW_UNITS);
    out->revision = mvcc_revision(server->machine->mvcc);
    request->reply = pb_encode_arena(out, arena);
    server__finish(server, request, STATUS_OK);
}
