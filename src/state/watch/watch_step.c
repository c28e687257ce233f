/* Delivery: the turn's events to those who are up to date, history to those who are behind.
 *
 * Work is counted in units (STEP_COST), for there is no clock here. When a
 * turn has more to deliver than that, the watchers that are left fall behind and are served by the
 * next slices: nothing is owed to them but a cursor. So one turn never does all the work of ten
 * thousand watchers of one key.
 *
 * Streams with lagging watchers are served round and round, and so are the watchers of one stream. A
 * window takes the first and, with it, those of its group that are next in the queue and whose cursors
 * lie in the same stretch of history, so that many that start together read it together; and one that
 * is far behind costs the others one window a round. A stream whose sink has no room leaves the queue
 * and returns to it as a whole, whatever the number of its watchers.
 *
 * A sink may do anything to its stream from inside a callback. So a watcher is on the list where it
 * belongs before its sink is called, and is not touched after. */
#include "state/watch/watch_priv.h"

#include "base/failpoint.h"
#include "base/planted.h"

/* ---- telling a sink ------------------------------------------------------------------------- */

static bool is_writable(const struct watch_stream *stream)
{
    return stream->sink->writable == NULL || stream->sink->writable(stream->ctx);
}

static void charge_send(struct watch_stream *stream, size_t len)
{
    struct watch_hub *hub = stream->hub;
    hub->cost_left -= stream->slice == hub->slice ? SEND_COST : FIRST_SEND_COST;
    hub->cost_left -= (int)(len / SEND_BYTES_PER_COST);
    stream->slice = hub->slice;
}

static void cancel(struct watcher *watcher, int64_t compact_revision, const char *reason)
{
    struct watch_stream *stream = watcher->stream;
    watch_id id = watcher->id;
    charge_send(stream, 0);
    watch__free_watcher(watcher);
    watch__settled(stream);
    stream->sink->canceled(stream->ctx, id, compact_revision, reason);
}

/* False: it may not, and has been canceled. */
static bool still_may(struct watcher *watcher)
{
    const struct watch_options *options = &watcher->stream->hub->options;
    if (options->revokes == NULL) {
        return true;
    }
    struct key_range range = watch__group_range(watcher->group);
    const char *why = options->revokes(options->ctx, watch__owner(watcher->stream), &range);
    if (why != NULL) {
        cancel(watcher, 0, why);
        return false;
    }
    return true;
}

int64_t watch__complete_through(const struct watcher *watcher, int64_t revision)
{
    const struct watch_hub *hub = watcher->stream->hub;
    if (revision >= hub->revision) {
        return hub->revision;
    }
    struct key_range range = watch__group_range(watcher->group);
    return mvcc_may_have_changed(hub->store, &range, revision) ? revision : hub->revision;
}

/* Sends the watcher its events of a window that ends at revision `last`, and takes the reference to
 * `body`, which may be NULL. The batch's revision and the watcher's cursor are one value, so a client
 * that resumes after the former misses nothing. */
static void deliver(struct watcher *watcher, struct watch_body *body, int64_t last,
                    bool is_from_history)
{
    struct watch_stream *stream = watcher->stream;
    struct watch_hub *hub = stream->hub;
    if (body != NULL && !still_may(watcher)) {
        watch_body_unref(body);
        return;
    }
    if (body != NULL && last < hub->revision) {
        hub->cost_left -= INDEX_SEARCH_COST;
        last = watch__complete_through(watcher, last);
    }
    struct watch_batch batch = {
        .id = watcher->id,
        .revision = PLANTED(watch_header_ahead) ? hub->revision : last,
        .may_fragment = (watcher->flags & WATCH_FRAGMENT) != 0,
        .is_from_history = is_from_history,
        .upstream_responses =
            body == NULL || (watcher->flags & WATCHER_IS_REPLAYING) != 0 ? 1 : body->revision_count,
        .body = body,
    };
    watcher->next = last + 1;
    watch__set_state(watcher, last < hub->revision ? WATCHER_BEHIND : WATCHER_SYNCED);
    watch__settled(stream);
    if (body != NULL) {
        watcher->flags &= (uint16_t)~WATCHER_IS_QUIET;
        hub->event_count += body->event_count;
        charge_send(stream, body->len);
        FAILPOINT(beforeSendWatchResponse);
        stream->sink->events(stream->ctx, &batch);
        watch_body_unref(body);
    }
}

/* ---- progress ------------------------------------------------------------------------------- */

static bool is_turn_empty(const struct watch_hub *hub)
{
    return hub->flushed == hub->revision && !hub->is_flushing;
}

static void answer(struct watch_stream *stream)
{
    stream->wants_progress = false;
    charge_send(stream, 0);
    stream->sink->progress(stream->ctx, WATCH_ID_NONE, stream->hub->revision);
}

static bool has_caught_up(const struct watch_stream *stream)
{
    return (stream->behind == 0 && stream->future == 0) || PLANTED(progress_early);
}

void watch__settled(struct watch_stream *stream)
{
    if (stream->wants_progress && has_caught_up(stream) && !stream->is_closed &&
        list_empty(&stream->answer_link)) {
        list_add_tail(&stream->hub->answers, &stream->answer_link);
        watch__wake(stream->hub);
    }
}

void watch_stream_ask_progress(struct watch_stream *stream)
{
    stream->wants_progress = true;
    watch__settled(stream);
}

static void give_answers(struct watch_hub *hub)
{
    while (hub->cost_left > 0 && is_turn_empty(hub)) {
        struct list *link = list_pop(&hub->answers);
        if (link == NULL) {
            return;
        }
        struct watch_stream *stream = CONTAINER_OF(link, struct watch_stream, answer_link);
        hub->cost_left--;
        bool is_due = stream->wants_progress && has_caught_up(stream);
        if (is_due && is_writable(stream)) { /* else watch_stream_writable() comes here again */
            answer(stream);
        }
    }
}

void watch_stream_tick(struct watch_stream *stream)
{
    if (list_empty(&stream->progress) || !list_empty(&stream->tick_link)) {
        return; /* nobody asks for it, or the last one is not over */
    }
    list_splice(&stream->ticking, &stream->progress);
    list_add_tail(&stream->hub->ticking, &stream->tick_link);
    watch__wake(stream->hub);
}

/* Compatibility: a note goes to those who had no event since the tick before. */
static void tick_one(struct watcher *watcher)
{
    struct watch_stream *stream = watcher->stream;
    struct watch_hub *hub = stream->hub;
    bool was_quiet = (watcher->flags & WATCHER_IS_QUIET) != 0;
    bool is_synced = watcher->state == WATCHER_SYNCED && watcher->next <= hub->revision + 1;
    watcher->flags |= WATCHER_IS_QUIET;
    hub->cost_left -= TOUCH_COST;
    if (was_quiet && is_synced && is_writable(stream)) {
        charge_send(stream, 0);
        stream->sink->progress(stream->ctx, watcher->id, hub->revision);
    }
}

static void give_ticks(struct watch_hub *hub)
{
    while (hub->cost_left > 0 && is_turn_empty(hub) && !list_empty(&hub->ticking)) {
        struct watch_stream *stream =
            CONTAINER_OF(hub->ticking.next, struct watch_stream, tick_link);
        struct list *link = list_pop(&stream->ticking);
        if (link == NULL) {
            hub->cost_left--;
            list_del(&stream->tick_link);
            continue;
        }
        list_add_tail(&stream->progress, link);
        struct watcher_extra *extra = CONTAINER_OF(link, struct watcher_extra, progress);
        tick_one(CONTAINER_OF(extra, struct watcher, extra));
    }
}

/* ---- those who are up to date --------------------------------------------------------------- */

static void fall_behind(struct watcher *watcher, int64_t next)
{
    watcher->next = watcher->next > next ? watcher->next : next;
    watch__set_state(watcher, WATCHER_BEHIND);
}

bool watch__fall_behind(struct watch_hub *hub, struct watch_group *group, int64_t revision)
{
    while (!list_empty(&group->synced) && hub->cost_left > 0) {
        hub->cost_left -= TOUCH_COST;
        fall_behind(CONTAINER_OF(group->synced.next, struct watcher, link), revision);
    }
    return list_empty(&group->synced);
}

/* One group's watchers. They are taken off the list and come back to it one by one, for a sink may
 * cancel any of them meanwhile, and add others. *skips_left is how many may still be visited without
 * being sent anything. Returns false if that was not enough. */
static bool flush_group(struct watch_hub *hub, struct watch_group *group, size_t *skips_left)
{
    int64_t body_limit = (int64_t)hub->options.step_cost * FLUSH_SLICES;
    struct list left;
    bool has_looked = false;
    bool is_prev_cold = false;
    list_init(&left);
    list_splice(&left, &group->synced);
    while (!list_empty(&left) && *skips_left > 0) {
        struct watcher *watcher = CONTAINER_OF(list_pop(&left), struct watcher, link);
        struct watch_body *body = NULL;
        list_add_tail(&group->synced, &watcher->link);
        if (watcher->stream->is_closed || watcher->next > hub->revision) {
            (*skips_left)--;
            continue;
        }
        bool may_send = hub->cost_left > 0 && is_writable(watcher->stream);
        bool wants_prev = (watcher->flags & WATCH_PREV_KV) != 0;
        if (may_send && wants_prev && !has_looked) {
            has_looked = true;
            is_prev_cold = watch__is_prev_cold(hub, group);
        }
        if (may_send && !(wants_prev && is_prev_cold) &&
            watch__body_get(hub, &hub->turn, watcher, body_limit, &body)) {
            *skips_left -= body == NULL;
            deliver(watcher, body, hub->revision, false);
        } else {
            (*skips_left)--;
            fall_behind(watcher, hub->turn.first);
        }
    }
    bool is_done = list_empty(&left);
    list_splice(&group->synced, &left);
    return is_done;
}

/* A watcher that is moved late has missed a turn, and reads it as history. */
bool watch__arrive(struct watch_hub *hub)
{
    for (struct heap_node *node = heap_min(&hub->future); node != NULL;
         node = heap_min(&hub->future)) {
        struct watcher_extra *extra = CONTAINER_OF(node, struct watcher_extra, future);
        struct watcher *watcher = CONTAINER_OF(extra, struct watcher, extra);
        if (watcher->next > hub->revision + 1) {
            return false;
        }
        if (hub->turn_arrivals > hub->options.step_cost / TREE_COST) {
            return true;
        }
        hub->turn_arrivals++;
        watch__set_state(watcher, watcher->next > hub->revision ? WATCHER_SYNCED : WATCHER_BEHIND);
        watch__settled(watcher->stream);
    }
    return false;
}

void watch__turn_over(struct watch_hub *hub)
{
    hub->flushed = hub->revision;
    watch__cache_drop(hub, WINDOW_TURN);
    watch__window_end(hub, &hub->turn);
    watch__window_begin(hub, &hub->turn, WINDOW_TURN, hub->revision + 1);
}

static void trim_recent(struct watch_hub *hub)
{
    if (hub->behind_count == 0 && !hub->is_looking) {
        watch__recent_drop(hub, NULL);
    }
}

void watch_hub_flush(struct watch_hub *hub)
{
    hub->turn_changes = 0;
    hub->turn_arrivals = 0;
    if (hub->flushed == hub->revision || hub->is_looking) {
        return;
    }
    ASSERT(!hub->is_flushing);
    hub->is_flushing = true;
    hub->slice++;
    hub->cost_left = (int)hub->options.step_cost;
    size_t skips_left = 1 + (size_t)hub->options.step_cost * FLUSH_SLICES / TOUCH_COST;
    bool is_done = true;
    for (size_t i = 0; i < hub->turn.group_count && is_done; i++) {
        is_done = flush_group(hub, hub->turn.groups[i].group, &skips_left);
    }
    if (is_done) {
        watch__turn_over(hub);
    } else {
        watch__look_begin(hub);
    }
    hub->is_flushing = false;
    trim_recent(hub);
}

/* ---- those who are behind ------------------------------------------------------------------- */

static struct watcher *first_lagging(const struct watch_stream *stream)
{
    return CONTAINER_OF(stream->lagging.next, struct watcher, link);
}

static bool is_compacted(const struct watch_hub *hub, const struct watcher *watcher)
{
    return (watcher->flags & WATCHER_IS_TOO_OLD) != 0 ||
           watcher->next < mvcc_history_floor(hub->store);
}

/* Returns true if a compaction is about to remove what the watcher has yet to get. */
static bool needs_reserve(const struct watch_hub *hub, const struct watcher *watcher)
{
    return watcher->next < mvcc_compact_revision(hub->store) && !is_compacted(hub, watcher);
}

/* Skips ahead in the stream's round to a watcher that needs the reserve. Returns false if none does. */
static bool turn_to_reserve(struct watch_stream *stream)
{
    struct watch_hub *hub = stream->hub;
    if (mvcc_history_floor(hub->store) >= mvcc_compact_revision(hub->store)) {
        return false;
    }
    LIST_FOR_EACH (&stream->lagging, link) {
        hub->cost_left--;
        if (needs_reserve(hub, CONTAINER_OF(link, struct watcher, link))) {
            /* The list is circular, so moving its head puts the skipped watchers last. */
            list_del(&stream->lagging);
            list_add_tail(link, &stream->lagging);
            return true;
        }
    }
    return false;
}

/* As is_writable(), for a lagging watcher. */
static bool takes_history(const struct watcher *watcher)
{
    const struct watch_stream *stream = watcher->stream;
    struct watch_hub *hub = stream->hub;
    if (is_writable(stream)) {
        return true;
    }
    return needs_reserve(hub, watcher) && stream->sink->has_reserve != NULL &&
           stream->sink->has_reserve(stream->ctx);
}

/* The first watcher of the queue that needs history; the others are put where they belong. Its stream
 * goes to the end of the queue. */
static struct watcher *next_behind(struct watch_hub *hub)
{
    while (hub->cost_left > 0 && !list_empty(&hub->queue)) {
        struct watch_stream *stream =
            CONTAINER_OF(list_pop(&hub->queue), struct watch_stream, queue_link);
        hub->cost_left -= TOUCH_COST;
        if (!is_writable(stream) &&
            !(turn_to_reserve(stream) && takes_history(first_lagging(stream)))) {
            continue; /* until watch_stream_writable() */
        }
        list_add_tail(&hub->queue, &stream->queue_link);
        struct watcher *watcher = first_lagging(stream);
        if (watcher->next > hub->revision) {
            watch__set_state(watcher, WATCHER_SYNCED);
            watch__settled(stream);
        } else if (is_compacted(hub, watcher)) {
            cancel(watcher, mvcc_compact_revision(hub->store), NULL);
        } else {
            return watcher;
        }
    }
    return NULL;
}

/* Opens the window of history for one watcher, or does a slice of the search for its events. */
static void open_window(struct watch_hub *hub, struct watcher *watcher)
{
    ASSERT(!hub->is_open);
    if (!watcher->group->is_exact && !watch__backlog_choose(hub, watcher, &hub->backlog)) {
        watch__set_state(watcher, WATCHER_BEHIND); /* after the others of its stream */
        return;
    }
    hub->is_open = true;
    hub->is_history_spared = needs_reserve(hub, watcher);
    hub->history_compact_revision = mvcc_compact_revision(hub->store);
    hub->resume = (struct revision){.main = watcher->next};
    watch__window_begin(hub, &hub->history, WINDOW_HISTORY, watcher->next);
    watch__window_add(&hub->history, watcher->group);
    watch__set_state(watcher, WATCHER_IN_WINDOW);
}

/* Sends the watcher a body that was encoded for another, or else begins to read history up to the next one. */
static void serve_behind(struct watch_hub *hub, struct watcher *watcher)
{
    bool is_spared = needs_reserve(hub, watcher);
    hub->reserve_count += is_spared;
    const struct recent_body *recent = is_spared ? watch__spared_find_body(hub, watcher) : NULL;
    recent = recent != NULL ? recent : watch__recent_find(hub, watcher);
    if (recent != NULL && recent->first <= watcher->next) {
        deliver(watcher, watch_body_ref(recent->body), recent->last, is_spared);
        return;
    }
    hub->history_end = recent == NULL ? INT64_MAX : recent->first;
    open_window(hub, watcher);
}

/* Adds the stream's first lagging watchers to the whole window, as long as it serves them. Returns
 * false if it serves none. */
static bool join_from(struct watch_hub *hub, const struct watch_stream *stream)
{
    const struct watch_window *window = &hub->history;
    size_t before = hub->member_count;
    while (!list_empty(&stream->lagging) && hub->member_count < WINDOW_MEMBERS) {
        struct watcher *watcher = first_lagging(stream);
        hub->cost_left--;
        if (watcher->group != window->groups[0].group || watcher->next < window->first ||
            watcher->next > window->last || is_compacted(hub, watcher)) {
            break;
        }
        watch__set_state(watcher, WATCHER_IN_WINDOW);
    }
    return hub->member_count > before;
}

static void join_others(struct watch_hub *hub, const struct watcher *first)
{
    unsigned misses = 0;
    if (first->group->refs == 2) {
        return; /* the references are the watcher's and the window's */
    }
    join_from(hub, first->stream);
    LIST_FOR_EACH (&hub->queue, link) {
        const struct watch_stream *stream = CONTAINER_OF(link, struct watch_stream, queue_link);
        misses = join_from(hub, stream) ? 0 : misses + 1;
        if (misses == WINDOW_MISSES || hub->member_count == WINDOW_MEMBERS) {
            return;
        }
    }
}

static void close_window(struct watch_hub *hub)
{
    ASSERT(list_empty(&hub->members));
    backend_read_cancel(&hub->prefetch);
    hub->prefetches = 0;
    hub->prev_prefetched = 0;
    hub->miss_cost = 0;
    watch__cache_drop(hub, WINDOW_HISTORY);
    watch__window_end(hub, &hub->history);
    chunk_pool_cut(&hub->pool);
    watch__backlog_unref(hub, hub->backlog);
    hub->backlog = NULL;
    hub->is_open = false;
}

static struct watcher *first_member(const struct watch_hub *hub)
{
    return CONTAINER_OF(hub->members.next, struct watcher, link);
}

void watch__give_up_window(struct watch_hub *hub)
{
    while (!list_empty(&hub->members)) {
        watch__set_state(first_member(hub), WATCHER_BEHIND);
    }
    if (hub->is_open) {
        close_window(hub);
    }
}

/* A revision is delivered whole, and the events of a large delete take more memory than the delete. The window's size is
 * asked for again, because the body will be a copy. */
static bool window_may_grow(const struct watch_hub *hub, const struct watch_stream *stream)
{
    size_t bytes = hub->history.bytes + hub->history.event_count * sizeof(struct window_event);
    return stream->may_take == NULL || bytes <= WINDOW_BYTES_ALWAYS ||
           stream->may_take(stream->ctx, hub->history.bytes);
}

/* Until it is whole, the window has one member. */
static void fill_window(struct watch_hub *hub)
{
    struct watcher *watcher = first_member(hub);
    if (mvcc_history_floor(hub->store) > hub->history.first) {
        watch__set_state(watcher, WATCHER_BEHIND); /* rows of it may be gone */
        return;
    }
    if (!window_may_grow(hub, watcher->stream)) {
        cancel(watcher, 0,
               "etcdserver: memory is short for the events of one revision (--max-memory-bytes)");
        return;
    }
    switch (watch__window_fill(hub, (watcher->flags & WATCHER_MUST_SCAN) != 0)) {
    case FILL_MORE:
        break;
    case FILL_WHOLE:
        join_others(hub, watcher);
        break;
    case FILL_SPARSE:
        watch__give_up_window(hub);
        watch__backlog_begin(hub, watcher);
        open_window(hub, watcher);
        break;
    }
}

/* False: what it is to get is not encoded yet. */
static bool serve_member(struct watch_hub *hub, struct watcher *watcher)
{
    struct watch_body *body = NULL;
    if (watcher->stream->is_closed || !takes_history(watcher)) {
        watch__set_state(watcher, WATCHER_BEHIND);
        return true;
    }
    bool is_spared = needs_reserve(hub, watcher);
    const struct recent_body *spared = is_spared ? watch__spared_find_body(hub, watcher) : NULL;
    hub->reserve_count += is_spared;
    if (spared != NULL && spared->first <= watcher->next) {
        deliver(watcher, watch_body_ref(spared->body), spared->last, true);
    } else if (watch__body_get(hub, &hub->history, watcher, hub->cost_left, &body)) {
        deliver(watcher, body, body == NULL ? hub->history.last : watch__body_last(hub, watcher),
                true);
    } else if (!watch__body_may_grow(hub, watcher)) {
        watch__cache_drop(hub, WINDOW_HISTORY);
        cancel(watcher, 0,
               "etcdserver: memory is short for the prev_kv values of one revision "
               "(--max-memory-bytes)");
    } else {
        return false;
    }
    return true;
}

/* The window is whole: its members get what is in it, some in this slice and some in the next. */
static void serve_members(struct watch_hub *hub)
{
    while (hub->cost_left > 0 && !list_empty(&hub->members)) {
        hub->cost_left -= TOUCH_COST;
        if (!serve_member(hub, first_member(hub))) {
            return;
        }
    }
}

static bool waits_for_disk(const struct watch_hub *hub)
{
    return hub->prefetch != NULL && !list_empty(&hub->members);
}

static void catch_up(struct watch_hub *hub)
{
    while (hub->cost_left > 0 && !waits_for_disk(hub)) {
        if (!hub->is_open) {
            struct watcher *watcher = next_behind(hub);
            if (watcher == NULL) {
                return;
            }
            serve_behind(hub, watcher);
        } else if (list_empty(&hub->members)) {
            if (watch__window_trim(hub)) {
                close_window(hub);
            }
        } else if (hub->history.last == 0) {
            fill_window(hub);
        } else if (!watch__prefetch_prev(hub)) {
            serve_members(hub);
        }
    }
}

/* ---- closed streams ------------------------------------------------------------------------- */

static void free_closed(struct watch_hub *hub)
{
    while (hub->cost_left > 0 && !list_empty(&hub->closing)) {
        struct watch_stream *stream = CONTAINER_OF(hub->closing.next, struct watch_stream, link);
        struct linmap_node *node = linmap_any(&stream->ids, &stream->walk);
        hub->cost_left -= TOUCH_COST;
        if (node != NULL) {
            watch__free_watcher(CONTAINER_OF(node, struct watcher, by_id));
            continue;
        }
        list_del(&stream->link);
        linmap_fini(&stream->ids);
        mem_free(stream);
    }
}

/* ---- steps ---------------------------------------------------------------------------------- */

/* Empties the cache of spared history once the reserves have been filled. Returns true if that needs another slice. */
static bool trim_spared(struct watch_hub *hub)
{
    bool is_filling = (hub->is_open || !list_empty(&hub->queue)) &&
                      mvcc_history_floor(hub->store) < mvcc_compact_revision(hub->store);
    if (is_filling || list_empty(&hub->spared.entries)) {
        return false;
    }
    hub->cost_left =
        (int)(hub->options.step_cost / 4) + 1; /* Catching up may have used the whole slice. */
    return !watch__spared_trim(hub);
}

bool watch_hub_step(struct watch_hub *hub)
{
    ASSERT(!hub->is_flushing);
    watch_hub_flush(hub);
    hub->slice++;
    hub->cost_left = (int)hub->options.step_cost;
    bool has_arrivals = watch__arrive(hub);
    if (hub->is_looking) {
        watch__look(hub);
    }
    if (hub->is_looking) {
        return true;
    }
    /* Neither side may starve the other: each has at least half of what is left. */
    int reserved = hub->is_open || !list_empty(&hub->queue) ? hub->cost_left / 2 : 0;
    hub->cost_left -= reserved;
    give_answers(hub);
    give_ticks(hub);
    free_closed(hub);
    hub->cost_left = reserved + (hub->cost_left > 0 ? hub->cost_left : 0);
    catch_up(hub);
    trim_recent(hub);
    bool catches_up = (hub->is_open || !list_empty(&hub->queue)) && !waits_for_disk(hub);
    bool has_spared = trim_spared(hub);
    return has_arrivals || catches_up || has_spared || !list_empty(&hub->closing) ||
           !list_empty(&hub->answers) || !list_empty(&hub->ticking);
}
