/* Streams, watchers and the hub. Delivery is watch_step.c's. */
#include "state/watch/watch_priv.h"

#include "base/digest.h"
#include "base/planted.h"

#define STREAM_WATCHERS_DEFAULT ((size_t)1000000)
#define STREAM_KEY_BYTES_DEFAULT ((size_t)64 * 1024 * 1024)
#define WATCHERS_DEFAULT ((size_t)16 * 1024 * 1024)
#define KEY_BYTES_DEFAULT ((size_t)1024 * 1024 * 1024)
#define BACKLOG_CHANGES_DEFAULT ((size_t)2 * 1024 * 1024)

/* ---- watchers ------------------------------------------------------------------------------- */

void watch__wake(struct watch_hub *hub)
{
    if (hub->options.wake != NULL) {
        hub->options.wake(hub->options.ctx);
    }
}

static void count_state(struct watcher *watcher, int by)
{
    struct watch_hub *hub = watcher->stream->hub;
    if (watcher->state == WATCHER_BEHIND || watcher->state == WATCHER_IN_WINDOW) {
        watcher->stream->behind += (uint32_t)by;
        hub->behind_count += (size_t)by;
    }
    if (watcher->state == WATCHER_IN_WINDOW) {
        hub->member_count += (size_t)by;
    }
    if (watcher->state == WATCHER_FUTURE) {
        watcher->stream->future += (uint32_t)by;
    }
}

static void stream_enqueue(struct watch_stream *stream)
{
    if (!list_empty(&stream->lagging) && !stream->is_closed && list_empty(&stream->queue_link)) {
        list_add_tail(&stream->hub->queue, &stream->queue_link);
        watch__wake(stream->hub);
    }
}

static void leave_state(struct watcher *watcher)
{
    struct watch_stream *stream = watcher->stream;
    work_count(2 * WORK_NODE_STEPS);
    count_state(watcher, -1);
    list_del(&watcher->link);
    if (watcher->state == WATCHER_FUTURE) {
        heap_remove(&stream->hub->future, &watcher->extra[0].future);
    } else if (watcher->state == WATCHER_BEHIND && list_empty(&stream->lagging)) {
        list_del(&stream->queue_link);
    }
}

void watch__set_state(struct watcher *watcher, enum watch_state state)
{
    struct watch_hub *hub = watcher->stream->hub;
    if (state == WATCHER_SYNCED && watcher->state == state && !list_empty(&watcher->link)) {
        return; /* it is where it belongs */
    }
    leave_state(watcher);
    watcher->state = (uint8_t)state;
    count_state(watcher, 1);
    if (state == WATCHER_FUTURE) {
        heap_push(&hub->future, &watcher->extra[0].future);
        return;
    }
    list_add_tail(watch__list_of(watcher, state), &watcher->link);
    if (state == WATCHER_BEHIND) {
        stream_enqueue(watcher->stream);
    } else if (state == WATCHER_SYNCED) {
        watcher->flags &= (uint16_t)~(WATCHER_MUST_SCAN | WATCHER_IS_REPLAYING);
        watch__backlog_drop(hub, watcher);
        watch__group_index(hub, watcher->group);
    }
}

static size_t watcher_size(bool has_extra)
{
    return sizeof(struct watcher) + (has_extra ? sizeof(struct watcher_extra) : 0);
}

void watch__free_watcher(struct watcher *watcher)
{
    struct watch_stream *stream = watcher->stream;
    struct watch_hub *hub = stream->hub;
    struct key_range range = watch__group_range(watcher->group);
    leave_state(watcher);
    watch__backlog_drop(hub, watcher);
    linmap_remove(&stream->ids, &watcher->by_id);
    bool has_extra = (watcher->flags & WATCHER_HAS_EXTRA) != 0;
    if (has_extra) {
        list_del(&watcher->extra[0].progress);
    }
    if ((watcher->flags & WATCH_PROGRESS) != 0) {
        stream->progress_count--;
    }
    stream->key_bytes -= watch__range_bytes(&range);
    hub->key_bytes -= watch__range_bytes(&range);
    hub->watcher_count--;
    hub->prev_count -= (watcher->flags & WATCH_PREV_KV) != 0;
    watch__group_unref(hub, watcher->group);
    slab_free(&hub->slabs, watcher, watcher_size(has_extra));
}

static uint64_t id_hash(const struct watch_stream *stream, watch_id id)
{
    return hash64(stream->hub->options.hash_seed, slice_of(&id, sizeof(id)));
}

static uint64_t watcher_hash(const void *stream, const struct linmap_node *node)
{
    return id_hash(stream, CONTAINER_OF_CONST(node, struct watcher, by_id)->id);
}

static bool has_id(const struct linmap_node *node, const void *id)
{
    return CONTAINER_OF_CONST(node, struct watcher, by_id)->id == *(const watch_id *)id;
}

static struct watcher *watcher_find(const struct watch_stream *stream, watch_id id)
{
    struct linmap_node *node = linmap_find(&stream->ids, id_hash(stream, id), has_id, &id);
    return node == NULL ? NULL : CONTAINER_OF(node, struct watcher, by_id);
}

/* Compatibility: the next number that the client has not taken for itself. */
static watch_id id_choose(struct watch_stream *stream)
{
    while (watcher_find(stream, stream->next_id) != NULL) {
        stream->next_id++;
    }
    return stream->next_id++;
}

/* Compatibility: what etcd's stream makes of the two keys of a request. */
static struct key_range range_of(const struct watch_request *request)
{
    struct slice key = request->key.len == 0 ? slice_of("", 1) : request->key;
    return key_range_of(key, request->range_end);
}

static FALLIBLE check_request(struct watch_stream *stream, const struct watch_request *request,
                              const struct key_range *range, const char **why_out)
{
    const struct watch_options *options = &stream->hub->options;
    if (options->refuses != NULL) {
        const char *why = options->refuses(options->ctx, watch__owner(stream), range);
        if (why != NULL) {
            *why_out = why;
            return ERR_PERM;
        }
    }
    if (range->kind == KEY_SPAN && slice_cmp(range->from, range->end) >= 0) {
        return ERR_INVALID;
    }
    if (request->id != 0 && watcher_find(stream, request->id) != NULL) {
        return ERR_EXISTS;
    }
    if (request->start_revision < 0) {
        return ERR_COMPACTED;
    }
    if (stream->ids.count >= options->stream_watchers_max ||
        stream->hub->watcher_count >= options->watchers_max ||
        watch__range_bytes(range) > options->stream_key_bytes_max - stream->key_bytes ||
        watch__range_bytes(range) > options->key_bytes_max - stream->hub->key_bytes) {
        return ERR_TOO_LARGE;
    }
    return ERR_OK;
}

static struct watcher *watcher_new(struct watch_stream *stream, struct watch_group *group,
                                   const struct watch_request *request, int64_t next)
{
    struct watch_hub *hub = stream->hub;
    bool is_future = next > hub->revision + 1;
    bool has_extra = is_future || (request->flags & WATCH_PROGRESS) != 0;
    struct watcher *watcher = slab_alloc(&hub->slabs, watcher_size(has_extra));
    *watcher = (struct watcher){
        .stream = stream,
        .group = group,
        .id = request->id == 0 ? id_choose(stream) : request->id,
        .next = next,
        /* Compatibility: the first tick finds a new watcher quiet. */
        .flags =
            (uint16_t)(request->flags | WATCHER_IS_QUIET | (has_extra ? WATCHER_HAS_EXTRA : 0)),
        .state = WATCHER_SYNCED,
    };
    list_init(&watcher->link);
    if (has_extra) {
        watcher->extra[0] = (struct watcher_extra){.future = {0}};
        list_init(&watcher->extra[0].progress);
    }
    if ((request->flags & WATCH_PROGRESS) != 0) {
        list_add_tail(&stream->progress, &watcher->extra[0].progress);
        stream->progress_count++;
    }
    linmap_insert(&stream->ids, &watcher->by_id);
    hub->watcher_count++;
    hub->prev_count += (watcher->flags & WATCH_PREV_KV) != 0;
    return watcher;
}

FALLIBLE watch_create(struct watch_stream *stream, const struct watch_request *request,
                      watch_id *id_out, const char **why_out)
{
    struct watch_hub *hub = stream->hub;
    struct key_range range = range_of(request);
    ASSERT(!stream->is_closed);
    TRY(check_request(stream, request, &range, why_out));
    struct watch_group *group = watch__group_get(hub, &range, request->flags & FILTER_MASK);
    int64_t next = request->start_revision == 0 ? hub->revision + 1 : request->start_revision;
    struct watcher *watcher = watcher_new(stream, group, request, next);
    if (next < mvcc_compact_revision(hub->store)) {
        watcher->flags |= WATCHER_IS_TOO_OLD;
    }
    if (next <= hub->revision) {
        watcher->flags |= WATCHER_IS_REPLAYING;
    }
    stream->key_bytes += watch__range_bytes(&range);
    hub->key_bytes += watch__range_bytes(&range);
    if (next > hub->revision + 1) {
        watch__set_state(watcher, WATCHER_FUTURE);
    } else {
        watch__set_state(watcher, next > hub->revision ? WATCHER_SYNCED : WATCHER_BEHIND);
    }
    *id_out = watcher->id;
    return ERR_OK;
}

int64_t watch_delivered_revision(const struct watch_stream *stream, watch_id id)
{
    const struct watcher *watcher = watcher_find(stream, id);
    if (watcher == NULL) {
        return 0;
    }
    int64_t revision = watcher->next - 1;
    if (watcher->state == WATCHER_SYNCED && revision < stream->hub->flushed) {
        revision = stream->hub->flushed;
    }
    return watch__complete_through(watcher, revision);
}

bool watch_cancel(struct watch_stream *stream, watch_id id)
{
    struct watcher *watcher = watcher_find(stream, id);
    if (watcher == NULL) {
        return false;
    }
    watch__free_watcher(watcher);
    watch__settled(stream);
    return true;
}

/* ---- streams -------------------------------------------------------------------------------- */

struct watch_stream *watch_stream_open(struct watch_hub *hub, const struct watch_sink *sink,
                                       void *ctx)
{
    struct watch_stream *stream = NEW(struct watch_stream);
    stream->hub = hub;
    stream->sink = sink;
    stream->ctx = ctx;
    linmap_init(&stream->ids, watcher_hash, stream);
    stream->walk = SIZE_MAX;
    list_init(&stream->lagging);
    list_init(&stream->queue_link);
    list_init(&stream->progress);
    list_init(&stream->ticking);
    list_init(&stream->tick_link);
    list_init(&stream->answer_link);
    list_add_tail(&hub->streams, &stream->link);
    hub->stream_count++;
    return stream;
}

void watch_stream_close(struct watch_stream **out)
{
    struct watch_stream *stream = *out;
    if (stream == NULL) {
        return;
    }
    struct watch_hub *hub = stream->hub;
    ASSERT(!stream->is_closed);
    stream->is_closed = true;
    list_del(&stream->link);
    list_del(&stream->queue_link);
    list_del(&stream->tick_link);
    list_del(&stream->answer_link);
    list_add_tail(&hub->closing, &stream->link);
    hub->stream_count--;
    watch__wake(hub);
    *out = NULL;
}

void watch_stream_writable(struct watch_stream *stream)
{
    stream_enqueue(stream);
    watch__settled(stream);
}

size_t watch_stream_watchers(const struct watch_stream *stream)
{
    return stream->ids.count;
}

size_t watch_stream_progress_watchers(const struct watch_stream *stream)
{
    return stream->progress_count;
}

/* ---- the hub -------------------------------------------------------------------------------- */

static bool starts_before(const struct heap_node *a, const struct heap_node *b)
{
    const struct watcher_extra *x = CONTAINER_OF_CONST(a, struct watcher_extra, future);
    const struct watcher_extra *y = CONTAINER_OF_CONST(b, struct watcher_extra, future);
    return CONTAINER_OF_CONST(x, struct watcher, extra)->next <
           CONTAINER_OF_CONST(y, struct watcher, extra)->next;
}

static void set_default(size_t *limit, size_t value)
{
    if (*limit == 0) {
        *limit = value;
    }
}

struct watch_hub *watch_hub_new(const struct watch_options *options)
{
    struct watch_hub *hub = NEW(struct watch_hub);
    hub->options = *options;
    set_default(&hub->options.stream_watchers_max, STREAM_WATCHERS_DEFAULT);
    set_default(&hub->options.stream_key_bytes_max, STREAM_KEY_BYTES_DEFAULT);
    set_default(&hub->options.watchers_max, WATCHERS_DEFAULT);
    set_default(&hub->options.key_bytes_max, KEY_BYTES_DEFAULT);
    if (hub->options.step_cost == 0) {
        hub->options.step_cost = STEP_COST;
    }
    set_default(&hub->options.turn_changes_max, TURN_CHANGES_MAX);
    set_default(&hub->options.backlog_changes_max, BACKLOG_CHANGES_DEFAULT);
    ASSERT(hub->options.stream_key_bytes_max <= GROUP_KEY_LEN_MAX);
    hub->store = options->store;
    hub->revision = mvcc_revision(hub->store);
    hub->flushed = hub->revision;
    slab_init(&hub->slabs);
    watch__groups_init(hub);
    watch__spared_init(hub);
    list_init(&hub->streams);
    list_init(&hub->closing);
    list_init(&hub->ticking);
    list_init(&hub->answers);
    list_init(&hub->queue);
    list_init(&hub->members);
    heap_init(&hub->future, starts_before);
    chunk_pool_init(&hub->pool);
    watch__window_begin(hub, &hub->turn, WINDOW_TURN, hub->revision + 1);
    return hub;
}

void watch_hub_free(struct watch_hub **out)
{
    struct watch_hub *hub = *out;
    if (hub == NULL) {
        return;
    }
    ASSERT(hub->stream_count == 0);
    ASSERT(!hub->is_flushing);
    hub->options.wake = NULL;
    while (!list_empty(&hub->closing) || hub->is_open) {
        watch_hub_step(hub);
    }
    watch_hub_flush(hub);
    ASSERT(hub->watcher_count == 0);
    watch__spared_clear(hub);
    watch__cache_drop(hub, WINDOW_TURN);
    watch__cache_drop(hub, WINDOW_HISTORY);
    watch__window_end(hub, &hub->turn);
    watch__window_fini(&hub->turn);
    watch__window_fini(&hub->history);
    chunk_pool_fini(&hub->pool);
    heap_fini(&hub->future);
    ASSERT(hub->backlog_changes == 0);
    mem_free(hub->backlogs);
    watch__groups_fini(hub);
    slab_fini(&hub->slabs);
    mem_free(hub);
    *out = NULL;
}

void watch_hub_restored(struct watch_hub *hub, struct mvcc *store)
{
    ASSERT(!hub->is_flushing);
    watch_hub_flush(hub);
    watch__give_up_window(hub);
    watch__recent_drop(hub, NULL);
    watch__spared_clear(hub);
    hub->store = store;
    hub->store_serial++;
    hub->revision = mvcc_revision(store);
    hub->is_looking =
        hub->revision > hub->flushed && hub->watcher_count > 0 && !PLANTED(watch_skips_install);
    if (hub->is_looking) {
        hub->stale_groups = hub->ranges.count;
        hub->look = (struct revision){.main = hub->revision + 1};
    } else {
        hub->stale_groups = 0;
        hub->flushed = hub->revision;
        hub->turn.first = hub->revision + 1;
    }
    watch__wake(hub);
}

static void lowest(const struct list *list, int64_t *next)
{
    LIST_FOR_EACH (list, link) {
        const struct watcher *watcher = CONTAINER_OF(link, struct watcher, link);
        *next = watcher->next < *next ? watcher->next : *next;
    }
}

static int64_t lag(const struct watch_hub *hub)
{
    int64_t next = hub->revision + 1;
    lowest(&hub->members, &next);
    LIST_FOR_EACH (&hub->streams, link) {
        lowest(&CONTAINER_OF(link, struct watch_stream, link)->lagging, &next);
    }
    return hub->revision + 1 - next;
}

bool watch_hub_is_looking(const struct watch_hub *hub)
{
    return hub->is_looking;
}

bool watch_hub_has_lagging(const struct watch_hub *hub)
{
    return hub->behind_count > 0;
}

void watch_hub_compacting(struct watch_hub *hub)
{
    if (!watch_hub_has_lagging(hub)) {
        return;
    }
    LIST_FOR_EACH (&hub->streams, node) {
        stream_enqueue(CONTAINER_OF(node, struct watch_stream, link));
    }
}

uint64_t watch_hub_reserve_count(const struct watch_hub *hub)
{
    return hub->reserve_count;
}

void watch_hub_stats(const struct watch_hub *hub, struct watch_stats *out)
{
    *out = (struct watch_stats){
        .streams = hub->stream_count,
        .watchers = hub->watcher_count,
        .behind = hub->behind_count,
        .events = hub->event_count,
        .history_rows = hub->row_count,
        .bodies = hub->body_count,
        .lag = lag(hub),
    };
}
