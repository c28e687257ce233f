/* Events as bytes.
 *
 *   WatchResponse  events = 11, repeated
 *   Event          type = 1 (DELETE is 1; PUT, being 0, is not written), kv = 2, prev_kv = 3
 *
 * kv is the stored row, spliced: nothing is decoded to be encoded again. prev_kv is the row of the
 * revision before, which must still be there: etcd leaves it out when compaction has passed it. */
#include "state/watch/watch_priv.h"

enum { RESPONSE_EVENTS = 11, EVENT_TYPE = 1, EVENT_KV = 2, EVENT_PREV = 3 };
/* Tags and lengths of one event, without its rows. */
#define HEADS_MAX ((size_t)2 + 4 * (1 + PBWIRE_VARINT_MAX))
/* A body that outgrows its first buffer continues in blocks. So it is never moved or freed as a
 * whole, and fragmenting it skips most events. Ordinary bodies are smaller and are not copied again. */
#define FIRST_BLOCK_BYTES (2 * WINDOW_BYTES)
#define BLOCK_BYTES ((size_t)64 * 1024)
/* See watch_stream_limit(). A step, and a flush of live events, copy about this much at most. */
#define PREV_BYTES_MAX ((size_t)4 << 20)
#define PREV_BATCH_BYTES ((size_t)1 << 20)

/* ---- life ----------------------------------------------------------------------------------- */

struct watch_body *watch_body_ref(struct watch_body *body)
{
    body->refs++;
    return body;
}

void watch_body_unref(struct watch_body *body)
{
    if (body == NULL) {
        return;
    }
    ASSERT(body->refs > 0);
    if (--body->refs > 0) {
        return;
    }
    for (size_t i = 0; i < body->piece_count; i++) {
        chunk_unref(body->pieces[i].chunk);
    }
    if (body->pieces != &body->one) {
        mem_free(body->pieces);
    }
    buf_fini(&body->bytes);
    mem_free(body);
}

/* ---- making --------------------------------------------------------------------------------- */

/* While it grows, a piece without a chunk holds an offset into `bytes` instead of an address. */
static void add_piece(struct watch_body *body, struct slice bytes, struct chunk *chunk)
{
    size_t count = body->piece_count;
    if (count == 1) {
        body->pieces = mem_array(4, sizeof(body->pieces[0]));
        body->pieces[0] = body->one;
    } else if (count >= 4 && (count & (count - 1)) == 0) {
        body->pieces = mem_realloc(body->pieces, 2 * count * sizeof(body->pieces[0]));
    }
    body->pieces[body->piece_count++] = (struct watch_piece){
        .bytes = bytes,
        .chunk = chunk == NULL ? NULL : chunk_ref(chunk),
    };
}

/* `len` bytes were appended to `bytes`. */
static void add_copied(struct watch_body *body, size_t len)
{
    struct watch_piece *last = body->piece_count == 0 ? NULL : &body->pieces[body->piece_count - 1];
    if (len > 0 && last != NULL && last->chunk == NULL) {
        last->bytes.len += len;
    } else if (len > 0) {
        size_t offset = body->bytes.len - len;
        add_piece(body,
                  (struct slice){.data = (const uint8_t *)(uintptr_t)offset, .len = len}, // NOLINT
                  NULL);
    }
}

static void settle_pieces(struct watch_body *body)
{
    for (size_t i = 0; i < body->piece_count; i++) {
        struct watch_piece *piece = &body->pieces[i];
        if (piece->chunk == NULL) {
            piece->bytes.data = body->bytes.data + (uintptr_t)piece->bytes.data;
        }
        body->len += piece->bytes.len;
    }
}

/* Moves `bytes`, which ends with an event, into a chunk. */
static void seal_block(struct watch_body *body)
{
    struct chunk_pool pool = {0};
    struct chunk *chunk = NULL;
    uint8_t *block = chunk_alloc(&pool, body->bytes.len, &chunk);
    chunk_pool_fini(&pool);
    work_count_bytes(body->bytes.len);
    memcpy(block, body->bytes.data, body->bytes.len);
    for (size_t i = body->sealed_pieces; i < body->piece_count; i++) {
        struct watch_piece *piece = &body->pieces[i];
        if (piece->chunk == NULL) {
            piece->bytes.data = block + (uintptr_t)piece->bytes.data;
            piece->chunk = chunk_ref(chunk);
            piece->is_block = body->piece_count == body->sealed_pieces + 1;
        }
    }
    chunk_unref(chunk);
    body->sealed_pieces = body->piece_count;
    buf_reset(&body->bytes);
}

/* The row before the event, or an empty slice. Valid until the next reading. */
static struct slice prev_row(struct watch_hub *hub, const struct window_event *event)
{
    struct mvcc_row row;
    if (event->is_create) {
        return SLICE_EMPTY;
    }
    if (event->knows_prev && event->prev.main < event->rev.main) {
        bool is_there = event->prev.main > 0 && mvcc_get_at(hub->store, event->prev, &row);
        return is_there ? row.raw : SLICE_EMPTY;
    }
    bool is_there = mvcc_get_as_of(hub->store, event->key, event->rev.main - 1, &row);
    return is_there ? row.raw : SLICE_EMPTY;
}

/* Adds a large prev_kv by reference, so that the reserves of watchers with different ranges hold one copy. The cache
 * has it under the event's revision, with the sub-revision inverted. */
static void add_spared_prev(struct watch_hub *hub, struct watch_body *body,
                            const struct window_event *event, struct slice prev)
{
    struct window_event row = {.rev = {.main = event->rev.main, .sub = ~event->rev.sub}};
    if (!watch__spared_find_row(hub, &row)) {
        uint8_t *bytes = chunk_alloc(&hub->pool, prev.len, &row.chunk);
        memcpy(bytes, prev.data, prev.len);
        row.kv = slice_of(bytes, prev.len);
        watch__spared_add_row(hub, &row);
    }
    ASSERT(row.kv.len == prev.len);
    add_piece(body, row.kv, row.chunk);
    chunk_unref(row.chunk);
}

/* Returns the number of bytes that it has read or copied. `may_share` is true for a body of the reserves. */
static size_t add_event(struct watch_hub *hub, struct watch_body *body,
                        const struct window_event *event, bool wants_prev, bool may_share)
{
    struct slice prev = wants_prev ? prev_row(hub, event) : SLICE_EMPTY;
    size_t len = (event->is_delete ? pbwire_uint_size(EVENT_TYPE, 1) : 0) +
                 pbwire_bytes_size(EVENT_KV, event->kv.len);
    if (prev.len > 0) {
        len += pbwire_bytes_size(EVENT_PREV, prev.len);
    }
    bool refers = event->kv.len >= REFER_MIN;
    size_t copied = refers ? 0 : event->kv.len;
    bool shares_prev = may_share && prev.len >= REFER_MIN;
    uint8_t *start = buf_reserve(&body->bytes, HEADS_MAX + copied + (shares_prev ? 0 : prev.len));
    uint8_t *at = pbwire_put_head(start, RESPONSE_EVENTS, len);
    if (event->is_delete) {
        at = pbwire_put_uint(at, EVENT_TYPE, 1);
    }
    at = pbwire_put_head(at, EVENT_KV, event->kv.len);
    if (refers) {
        body->bytes.len += (size_t)(at - start);
        add_copied(body, (size_t)(at - start));
        add_piece(body, event->kv, event->chunk);
        start = at;
    } else {
        memcpy(at, event->kv.data, event->kv.len);
        at += event->kv.len;
    }
    if (prev.len > 0) {
        at = shares_prev ? pbwire_put_head(at, EVENT_PREV, prev.len)
                         : pbwire_put_bytes(at, EVENT_PREV, prev);
    }
    body->bytes.len += (size_t)(at - start);
    add_copied(body, (size_t)(at - start));
    if (shares_prev) {
        add_spared_prev(hub, body, event, prev);
    }
    body->event_count++;
    body->prev_len += prev.len;
    work_count(WORK_NODE_STEPS);
    work_count_bytes(copied + prev.len);
    if (body->bytes.len < (body->sealed_pieces == 0 ? FIRST_BLOCK_BYTES : BLOCK_BYTES)) {
        return copied + prev.len;
    }
    size_t sealed = body->bytes.len;
    seal_block(body);
    return copied + prev.len + sealed;
}

/* ---- sharing -------------------------------------------------------------------------------- */

static bool is_spared(const struct watch_hub *hub, const struct watch_window *window)
{
    return window->slot == WINDOW_HISTORY && hub->is_history_spared;
}

static void cache_clear(struct body_cache *cache)
{
    watch_body_unref(cache->body);
    *cache = (struct body_cache){.group = NULL};
}

void watch__cache_drop(struct watch_hub *hub, unsigned slot)
{
    for (size_t i = 0; i < ARRAY_LEN(hub->cache[slot]); i++) {
        cache_clear(&hub->cache[slot][i]);
    }
}

/* The first hit that is not below the watcher's cursor. */
static uint32_t first_hit(struct watch_hub *hub, const struct watch_window *window,
                          const struct watcher *watcher)
{
    enum { HITS_PER_COST = 16 };
    const struct window_group *hits = watch__window_find(window, watcher->group);
    uint32_t hit = hits == NULL ? NO_HIT : hits->first;
    unsigned skipped = 0;
    while (hit != NO_HIT && window->events[window->hits[hit].event].rev.main < watcher->next) {
        hit = window->hits[hit].next;
        skipped++;
    }
    work_count(1 + skipped);
    hub->cost_left -= (int)(skipped / HITS_PER_COST);
    return hit;
}

static void cache_begin(struct body_cache *cache, const struct watch_window *window,
                        const struct watch_group *group, uint32_t hit)
{
    cache_clear(cache);
    *cache = (struct body_cache){
        .group = group,
        .serial = window->serial,
        .first = hit,
        .next = hit,
        .last = window->last,
        .body = NEW(struct watch_body),
    };
    cache->body->refs = 1;
    cache->body->pieces = &cache->body->one;
}

/* Makes room for the prev_kvs, which are about as long as the values after them. Growing step by step
 * would copy each of them again. */
static void cache_reserve(struct body_cache *cache, const struct watch_window *window)
{
    size_t len = 0;
    for (uint32_t hit = cache->first; hit != NO_HIT && len < WINDOW_BYTES;
         hit = window->hits[hit].next) {
        const struct window_event *event = &window->events[window->hits[hit].event];
        len += HEADS_MAX + (event->is_create ? 0 : event->kv.len) +
               (event->kv.len < REFER_MIN ? event->kv.len : 0);
    }
    (void)buf_reserve(&cache->body->bytes, len);
}

/* Goes on encoding, for `limit` units at most and one event at least. */
static void cache_fill(struct watch_hub *hub, struct body_cache *cache,
                       const struct watch_window *window, const struct watcher *watcher,
                       int64_t limit)
{
    bool wants_prev = (watcher->flags & WATCH_PREV_KV) != 0;
    bool may_end_early = window->slot == WINDOW_HISTORY && watcher->stream->may_take != NULL;
    int64_t spent = 0;
    while (cache->next != NO_HIT && (spent == 0 || spent < limit)) {
        const struct window_hit *hit = &window->hits[cache->next];
        const struct window_event *event = &window->events[hit->event];
        if (event->rev.main != cache->revision) {
            if (may_end_early && cache->body->prev_len >= PREV_BATCH_BYTES) {
                cache->last = event->rev.main - 1;
                cache->next = NO_HIT;
                break;
            }
            cache->revision = event->rev.main;
            cache->body->revision_count++;
            cache->prev_len_before = cache->body->prev_len;
        }
        size_t copied = add_event(hub, cache->body, event, wants_prev, is_spared(hub, window));
        spent += (wants_prev ? ROW_COST : ENCODE_COST) + (int64_t)(copied / COPY_BYTES_PER_COST);
        cache->next = hit->next;
    }
    hub->cost_left -= (int)spent;
    if (cache->next == NO_HIT) {
        if (cache->body->sealed_pieces > 0 && cache->body->bytes.len > 0) {
            seal_block(cache->body); /* or the last fragment would keep the whole body */
        }
        settle_pieces(cache->body);
        hub->body_count++;
    }
}

/* The body is complete, and begins with the watcher's first event in the window. */
static void keep_recent(struct watch_hub *hub, const struct watch_window *window,
                        const struct watcher *watcher, const struct body_cache *cache)
{
    const struct recent_body recent = {
        .group = watcher->group,
        .wants_prev = (watcher->flags & WATCH_PREV_KV) != 0,
        .first = watcher->next > window->first ? watcher->next : window->first,
        .first_event = window->events[window->hits[cache->first].event].rev.main,
        .last = window->slot == WINDOW_TURN ? hub->revision : cache->last,
        .body = cache->body,
    };
    if (is_spared(hub, window)) {
        watch__spared_add_body(hub, watcher, &recent);
    }
    watch__recent_add(hub, &recent);
}

bool watch__body_get(struct watch_hub *hub, const struct watch_window *window,
                     const struct watcher *watcher, int64_t limit, struct watch_body **out)
{
    bool wants_prev = (watcher->flags & WATCH_PREV_KV) != 0;
    struct body_cache *cache = &hub->cache[window->slot][wants_prev];
    uint32_t hit = first_hit(hub, window, watcher);
    if (hit == NO_HIT) {
        *out = NULL;
        return true;
    }
    if (cache->group != watcher->group || cache->serial != window->serial || cache->first != hit) {
        cache_begin(cache, window, watcher->group, hit);
        if (wants_prev) {
            cache_reserve(cache, window);
        }
    }
    if (cache->next != NO_HIT) {
        cache_fill(hub, cache, window, watcher, limit);
        if (cache->next != NO_HIT) {
            return false;
        }
        keep_recent(hub, window, watcher, cache);
    }
    *out = watch_body_ref(cache->body);
    return true;
}

void watch_stream_limit(struct watch_stream *stream, bool (*may_take)(void *ctx, uint64_t bytes))
{
    stream->may_take = may_take;
}

static const struct body_cache *history_cache(const struct watch_hub *hub,
                                              const struct watcher *watcher)
{
    const struct body_cache *cache =
        &hub->cache[WINDOW_HISTORY][(watcher->flags & WATCH_PREV_KV) != 0];
    ASSERT(cache->group == watcher->group);
    return cache;
}

int64_t watch__body_last(const struct watch_hub *hub, const struct watcher *watcher)
{
    return history_cache(hub, watcher)->last;
}

bool watch__body_may_grow(const struct watch_hub *hub, const struct watcher *watcher)
{
    const struct body_cache *cache = history_cache(hub, watcher);
    const struct watch_stream *stream = watcher->stream;
    return stream->may_take == NULL ||
           cache->body->prev_len - cache->prev_len_before <= PREV_BYTES_MAX ||
           stream->may_take(stream->ctx, PREV_BYTES_MAX);
}

/* ---- reading -------------------------------------------------------------------------------- */

size_t watch_cursor_event_len(const struct watch_body *body, const struct watch_cursor *cursor)
{
    uint64_t tag;
    uint64_t len;
    enum err err = ERR_OK;
    if (cursor->piece == body->piece_count) {
        return 0;
    }
    work_count(1);
    /* An event's head is never split: it was written at once. */
    struct slice rest = slice_skip(body->pieces[cursor->piece].bytes, cursor->at);
    const uint8_t *end = rest.data + rest.len;
    const uint8_t *at = pbwire_get_varint(rest.data, end, &tag, &err);
    ASSERT(at != NULL);
    ASSERT(tag == pbwire_tag(RESPONSE_EVENTS, PBWIRE_BYTES));
    at = pbwire_get_varint(at, end, &len, &err);
    ASSERT(at != NULL);
    return (size_t)(at - rest.data) + len;
}

bool watch_cursor_take(const struct watch_body *body, struct watch_cursor *cursor, size_t *left,
                       struct slice *out)
{
    if (*left == 0) {
        return false;
    }
    ASSERT(cursor->piece < body->piece_count);
    struct slice rest = slice_skip(body->pieces[cursor->piece].bytes, cursor->at);
    size_t len = rest.len < *left ? rest.len : *left;
    *out = slice_of(rest.data, len);
    *left -= len;
    cursor->at += len;
    if (len == rest.len) {
        *cursor = (struct watch_cursor){.piece = cursor->piece + 1};
    }
    return true;
}

struct watch_event_iter watch_event_iter_init(const struct watch_body *body)
{
    return (struct watch_event_iter){.body = body};
}

void watch_event_iter_fini(struct watch_event_iter *iter)
{
    buf_fini(&iter->scratch);
}

/* What stands here we have written ourselves, around rows that the store has parsed. */
static void event_decode(struct slice bytes, struct watch_event *out)
{
    struct pbwire_field field;
    struct pbwire_iter outer = pbwire_iter_init(bytes);
    bool has_event = pbwire_next(&outer, &field);
    ASSERT(has_event);
    struct pbwire_iter it = pbwire_iter_init(field.bytes);
    *out = (struct watch_event){.is_delete = false};
    while (pbwire_next(&it, &field)) {
        enum err err = ERR_OK;
        if (field.number == EVENT_TYPE) {
            out->is_delete = field.value == 1;
        } else if (field.number == EVENT_KV) {
            err = mvcc_row_parse(field.bytes, &out->kv);
        } else {
            out->has_prev = true;
            err = mvcc_row_parse(field.bytes, &out->prev);
        }
        ASSERT(err == ERR_OK);
    }
    ASSERT(it.err == ERR_OK);
}

bool watch_event_next(struct watch_event_iter *iter, struct watch_event *out)
{
    struct slice part = SLICE_EMPTY;
    size_t left = watch_cursor_event_len(iter->body, &iter->cursor);
    size_t len = left;
    if (left == 0) {
        return false;
    }
    watch_cursor_take(iter->body, &iter->cursor, &left, &part);
    if (left == 0) {
        event_decode(part, out);
        return true;
    }
    buf_reset(&iter->scratch);
    buf_reserve(&iter->scratch, len);
    do {
        buf_append_slice(&iter->scratch, part);
    } while (watch_cursor_take(iter->body, &iter->cursor, &left, &part));
    event_decode(buf_slice(&iter->scratch), out);
    return true;
}
