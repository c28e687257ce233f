#include "programs/undo/cursor.h"

void cursor_init(struct cursor *cursor, void (*wake)(void *ctx), void *ctx)
{
    *cursor = (struct cursor){.wake = wake, .ctx = ctx};
    arena_init(&cursor->arena);
}

void cursor_fini(struct cursor *cursor)
{
    client_rpc_abort(&cursor->rpc);
    arena_fini(&cursor->arena);
    range_pager_fini(&cursor->pager);
}

void cursor_open(struct cursor *cursor, const struct store_client *store,
                 const struct cursor_range *range)
{
    struct cursor fresh;
    cursor_init(&fresh, cursor->wake, cursor->ctx);
    range_pager_init(&fresh.pager, range->from.len > 0 ? range->from : range->key,
                     range->is_prefix ? client_prefix_end(&cursor->arena, range->key) : SLICE_EMPTY,
                     range->revision);
    fresh.pager.keys_only = range->keys_only;
    fresh.pager.limit = range->wants_one ? 1 : RANGE_PAGER_KEYS_FIRST;
    fresh.store = store;
    cursor_fini(cursor); /* The range may point into the old page. */
    *cursor = fresh;
}

/* Replaces the cursor's rows with a copy of the page, and moves the pager on to the next page. */
static void store_page(struct cursor *cursor, const Etcdserverpb__RangeResponse *page)
{
    arena_reset(&cursor->arena);
    cursor->rows = arena_alloc(&cursor->arena, page->n_kvs * sizeof(*cursor->rows));
    cursor->count = page->n_kvs;
    cursor->index = 0;
    for (size_t i = 0; i < page->n_kvs; i++) {
        struct kv_row *row = &cursor->rows[i];
        *row = plan_row_of(page->kvs[i]);
        row->key.data = arena_dup(&cursor->arena, row->key.data, row->key.len);
        row->value.data = arena_dup(&cursor->arena, row->value.data, row->value.len);
    }
    cursor->cluster_id = page->header == NULL ? 0 : page->header->cluster_id;
    range_pager_advance(&cursor->pager, page);
}

/* Stores the page, or the error. After an error that a smaller page may cure, the next cursor_peek() retries. */
static void cursor_on_page(void *ctx, const struct client_result *result, void *reply)
{
    struct cursor *cursor = ctx;
    cursor->rpc = NULL;
    if (reply != NULL) {
        store_page(cursor, reply);
    } else if (!range_pager_shrink(&cursor->pager, result->status, result->error)) {
        cursor->has_failed = true;
        (void)!errf(&cursor->error, ERR_IO, "%s", result->error);
    }
    cursor->wake(cursor->ctx);
}

enum cursor_state cursor_peek(struct cursor *cursor, const struct kv_row **out)
{
    *out = NULL;
    if (cursor->index < cursor->count) {
        *out = &cursor->rows[cursor->index];
        return CURSOR_ROW;
    }
    if (cursor->has_failed || !cursor->pager.has_more) {
        return cursor->has_failed ? CURSOR_FAILED : CURSOR_END;
    }
    if (cursor->rpc == NULL) {
        Etcdserverpb__RangeRequest request = range_pager_request(&cursor->pager);
        cursor->rpc =
            client_rpc_start(cursor->store->client, METHOD_RANGE, &request,
                             store_client_deadline(cursor->store), cursor_on_page, cursor);
    }
    return CURSOR_WAIT;
}

void cursor_next(struct cursor *cursor)
{
    ASSERT(cursor->index < cursor->count);
    cursor->index++;
}

bool cursor_is_compacted(const struct cursor *cursor)
{
    return cursor->has_failed && status_of_text(cursor->error.text) == STATUS_COMPACTED;
}
