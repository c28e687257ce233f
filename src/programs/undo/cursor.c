#include "programs/undo/cursor.h"

#include "client/paging.h"

mono_ns undo_store_deadline(const struct undo_store *store)
{
    return store->timeout_ns == 0 ? UINT64_MAX : env_now_mono(store->env) + store->timeout_ns;
}

struct kv_row cursor_row_of(const Mvccpb__KeyValue *kv)
{
    return (struct kv_row){.key = pb_bytes(kv->key),
                           .value = pb_bytes(kv->value),
                           .create_revision = kv->create_revision,
                           .mod_revision = kv->mod_revision,
                           .version = kv->version,
                           .lease = kv->lease};
}

void cursor_init(struct cursor *cursor, void (*wake)(void *ctx), void *ctx)
{
    *cursor = (struct cursor){.wake = wake, .ctx = ctx};
    arena_init(&cursor->arena);
}

void cursor_fini(struct cursor *cursor)
{
    client_rpc_abort(&cursor->rpc);
    arena_fini(&cursor->arena);
    buf_fini(&cursor->from);
    buf_fini(&cursor->end);
}

void cursor_open(struct cursor *cursor, const struct undo_store *store,
                 const struct cursor_range *range)
{
    struct cursor fresh;
    cursor_init(&fresh, cursor->wake, cursor->ctx);
    struct slice from = range->from.len > 0 ? range->from : range->key;
    buf_append_slice(&fresh.from, from.len == 0 ? SLICE("\0") : from);
    if (range->is_prefix) {
        buf_append_slice(&fresh.end, client_prefix_end(&cursor->arena, range->key));
    }
    fresh.store = store;
    fresh.revision = range->revision;
    fresh.keys_only = range->keys_only;
    fresh.limit = range->wants_one ? 1 : PAGING_KEYS_FIRST;
    fresh.has_more = true;
    cursor_fini(cursor); /* The range may point into the old page. */
    *cursor = fresh;
}

static void keep_page(struct cursor *cursor, const Etcdserverpb__RangeResponse *page)
{
    arena_reset(&cursor->arena);
    cursor->rows = arena_alloc(&cursor->arena, page->n_kvs * sizeof(*cursor->rows));
    cursor->count = page->n_kvs;
    cursor->at = 0;
    for (size_t i = 0; i < page->n_kvs; i++) {
        struct kv_row *row = &cursor->rows[i];
        *row = cursor_row_of(page->kvs[i]);
        row->key.data = arena_dup(&cursor->arena, row->key.data, row->key.len);
        row->value.data = arena_dup(&cursor->arena, row->value.data, row->value.len);
    }
    if (cursor->revision == 0 && page->header != NULL) {
        cursor->revision = page->header->revision;
    }
    cursor->cluster_id = page->header == NULL ? 0 : page->header->cluster_id;
    cursor->has_more = page->more && page->n_kvs > 0;
    if (cursor->has_more) {
        cursor->limit = paging_next_limit(page);
        buf_reset(&cursor->from);
        buf_append_slice(&cursor->from, cursor->rows[cursor->count - 1].key);
        buf_append_byte(&cursor->from, 0); /* This is the smallest key after the last one. */
    }
}

static void cursor_on_page(void *ctx, const struct client_result *result, void *reply)
{
    struct cursor *cursor = ctx;
    cursor->rpc = NULL;
    if (reply != NULL) {
        keep_page(cursor, reply);
    } else if (result->status == GRPC_RESOURCE_EXHAUSTED && cursor->limit > 1) {
        cursor->limit = paging_smaller_limit(cursor->limit);
    } else {
        cursor->has_failed = true;
        (void)!errf(&cursor->error, ERR_IO, "%s", result->error);
    }
    cursor->wake(cursor->ctx);
}

enum cursor_state cursor_peek(struct cursor *cursor, const struct kv_row **out)
{
    *out = NULL;
    if (cursor->at < cursor->count) {
        *out = &cursor->rows[cursor->at];
        return CURSOR_ROW;
    }
    if (cursor->has_failed || !cursor->has_more) {
        return cursor->has_failed ? CURSOR_FAILED : CURSOR_END;
    }
    if (cursor->rpc == NULL) {
        Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
        request.key = pb_binary(buf_slice(&cursor->from));
        request.range_end = pb_binary(buf_slice(&cursor->end));
        request.revision = cursor->revision;
        request.keys_only = cursor->keys_only;
        request.limit = cursor->limit;
        cursor->rpc = client_rpc_start(cursor->store->client, METHOD_RANGE, &request,
                                       undo_store_deadline(cursor->store), cursor_on_page, cursor);
    }
    return CURSOR_WAIT;
}

void cursor_next(struct cursor *cursor)
{
    ASSERT(cursor->at < cursor->count);
    cursor->at++;
}

bool cursor_is_compacted(const struct cursor *cursor)
{
    return cursor->has_failed && strstr(cursor->error.text, PAGING_COMPACTED) != NULL;
}
