/* Finds the events of a lagging range watcher without reading the history of other keys.
 *
 * The database orders rows by revision, so a scan costs the whole history, however few of its rows the watcher
 * wants. The key index lists the changes of a range, but in the order of keys. A backlog is that list, sorted by
 * revision. A lagging watcher reads history in windows, runs of whole revisions. Each is read in the cheapest of
 * three ways:
 *
 *   1. A short search of the index finds all changes: the window uses them, and nothing is kept.
 *   2. Otherwise the window scans, which is the fastest way for a range with many of the rows.
 *   3. If the scan finds too few events, the watcher gets a backlog up to the current revision. It is
 *      searched and sorted in slices, and serves all the watcher's windows up to that revision.
 *      Watchers of one group (same range and filters) share a backlog that covers their revisions, and the
 *      work of building it.
 *
 * So a watcher costs O(events * log events), whenever and at whatever pace it reads. Sharing scans instead would
 * help only watchers that lag at the same time and read at the same pace.
 *
 * All backlogs together hold options.backlog_changes_max changes and one slice's worth. At that limit the backlogs
 * of stalled streams are evicted. If there are none, the watcher scans until it is synced, which is slower but needs
 * no memory.
 *
 * A slice is the hub's work in one turn, with the budget hub->cost_left. A backlog passes through three states:
 *
 *   !is_searched               the index is being searched, and the changes are pushed on a max-heap
 *   is_searched, unsorted > 0  the heap is being popped into ascending order
 *   is_searched, unsorted = 0  ready
 *
 * watcher->backlog is its position in hub->backlogs plus 1, or 0 if it has none. A backlog's `users` are its
 * watchers; `refs` also counts the window that reads it. */
#include "state/watch/watch_priv.h"

/* The short search takes at most a slice's budget divided by this: several hundred keys. */
#define SHORT_SEARCH_DIVISOR 16
#define PUSH_COST 2 /* a change that is added to the heap */
#define POP_COST 4  /* a change that is moved to its final place */
#define EVICTION_TRIES 16

/* ---- heapsort in steps ----------------------------------------------------------------------- */

static bool is_before(struct revision a, struct revision b)
{
    work_count(1);
    return a.main < b.main || (a.main == b.main && a.sub < b.sub);
}

static void backlog_push(struct watch_backlog *backlog, struct key_change change)
{
    ASSERT(backlog->unsorted == backlog->count);
    ARRAY_GROW(backlog->changes, backlog->count, backlog->cap);
    struct key_change *heap = backlog->changes;
    size_t at = backlog->count++;
    for (; at > 0 && is_before(heap[(at - 1) / 2].rev, change.rev); at = (at - 1) / 2) {
        heap[at] = heap[(at - 1) / 2];
    }
    heap[at] = change;
    backlog->unsorted++;
}

/* Moves the latest change of the heap to the front of the sorted part. */
static void backlog_pop(struct watch_backlog *backlog)
{
    struct key_change *heap = backlog->changes;
    size_t count = --backlog->unsorted;
    struct key_change displaced = heap[count];
    size_t at = 0;
    heap[count] = heap[0];
    for (size_t child = 1; child < count; child = 2 * at + 1) {
        child += child + 1 < count && is_before(heap[child].rev, heap[child + 1].rev);
        if (!is_before(displaced.rev, heap[child].rev)) {
            break;
        }
        heap[at] = heap[child];
        at = child;
    }
    heap[at] = displaced;
}

size_t watch__backlog_seek(const struct watch_backlog *backlog, struct revision rev)
{
    size_t low = 0;
    size_t high = backlog->count;
    ASSERT(backlog->is_searched);
    ASSERT(backlog->unsorted == 0);
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (is_before(backlog->changes[middle].rev, rev)) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

/* ---- life cycle ------------------------------------------------------------------------------ */

static struct watch_backlog *backlog_new(const struct watch_hub *hub, const struct watcher *watcher)
{
    struct watch_backlog *backlog = NEW(struct watch_backlog);
    backlog->refs = 1;
    backlog->store_serial = hub->store_serial;
    backlog->search.first = watcher->next;
    backlog->search.last = hub->revision;
    backlog->search.may_skip_puts = !watch__group_wants(watcher->group, false);
    return backlog;
}

/* Returns true if the backlog includes `revision`, and no snapshot has replaced the store since it was begun. */
static bool backlog_covers(const struct watch_hub *hub, const struct watch_backlog *backlog,
                           int64_t revision)
{
    return backlog->store_serial == hub->store_serial && backlog->search.first <= revision &&
           revision <= backlog->search.last;
}

void watch__backlog_unref(struct watch_hub *hub, struct watch_backlog *backlog)
{
    if (backlog == NULL || --backlog->refs > 0) {
        return;
    }
    hub->backlog_changes -= backlog->count;
    buf_fini(&backlog->search.key);
    mem_free(backlog->changes);
    mem_free(backlog);
}

/* Gives the watcher its group's latest backlog if that covers its next revision, and otherwise a new, empty one. */
void watch__backlog_begin(struct watch_hub *hub, struct watcher *watcher)
{
    ASSERT(watcher->backlog == 0);
    ARRAY_GROW(hub->backlogs, hub->backlog_count, hub->backlog_cap);
    ASSERT(!watcher->group->is_exact);
    struct watch_backlog *backlog = watcher->group->backlog;
    if (backlog != NULL && backlog_covers(hub, backlog, watcher->next)) {
        backlog->refs++;
    } else {
        backlog = backlog_new(hub, watcher);
        watcher->group->backlog = backlog;
    }
    backlog->users++;
    hub->backlogs[hub->backlog_count++] = (struct backlog_use){watcher, backlog};
    watcher->backlog = (uint32_t)hub->backlog_count;
}

void watch__backlog_drop(struct watch_hub *hub, struct watcher *watcher)
{
    if (watcher->backlog == 0) {
        return;
    }
    struct watch_backlog *backlog = hub->backlogs[watcher->backlog - 1].backlog;
    /* Fill the watcher's position with the last element. */
    struct backlog_use last = hub->backlogs[--hub->backlog_count];
    hub->backlogs[watcher->backlog - 1] = last;
    last.watcher->backlog = watcher->backlog;
    watcher->backlog = 0;
    if (--backlog->users == 0 && watcher->group->backlog == backlog) {
        watcher->group->backlog = NULL;
    }
    watch__backlog_unref(hub, backlog);
}

/* While the backlogs are at their limit, evicts those of stalled streams (not in hub->queue), round robin, except
 * that of `requester`. Returns true if they are then below the limit. */
static bool backlogs_make_room(struct watch_hub *hub, const struct watcher *requester)
{
    size_t limit = hub->options.backlog_changes_max;
    for (unsigned i = 0; i < EVICTION_TRIES && hub->backlog_changes >= limit; i++) {
        hub->backlog_hand = (hub->backlog_hand + 1) % hub->backlog_count;
        struct watcher *owner = hub->backlogs[hub->backlog_hand].watcher;
        if (owner != requester && list_empty(&owner->stream->queue_link)) {
            watch__backlog_drop(hub, owner);
        }
    }
    return hub->backlog_changes < limit;
}

/* ---- searching ------------------------------------------------------------------------------- */

struct backlog_search {
    struct watch_hub *hub;
    struct watch_backlog *backlog;
    const struct watch_group *group;
};

static void backlog_on_change(void *ctx, struct key_change change)
{
    const struct backlog_search *search = ctx;
    if (watch__group_wants(search->group, change.row_len == 0)) {
        backlog_push(search->backlog, change);
        search->hub->backlog_changes++;
        search->hub->cost_left -= PUSH_COST;
    }
}

/* Visits about `visits` keys and changes. */
static void backlog_search(struct watch_hub *hub, struct watch_backlog *backlog,
                           const struct watch_group *group, uint64_t visits)
{
    struct backlog_search search = {.hub = hub, .backlog = backlog, .group = group};
    struct key_range range = watch__group_range(group);
    uint64_t visits_left = visits;
    backlog->is_searched = mvcc_search_step(hub->store, &range, &backlog->search, &visits_left,
                                            backlog_on_change, &search);
    hub->cost_left -= ROW_COST + (int)(visits - visits_left);
}

/* Returns the watcher's whole backlog if a short search finds it, and otherwise NULL. */
static struct watch_backlog *try_short_search(struct watch_hub *hub, const struct watcher *watcher)
{
    struct watch_backlog *backlog = backlog_new(hub, watcher);
    backlog_search(hub, backlog, watcher->group, hub->options.step_cost / SHORT_SEARCH_DIVISOR);
    if (!backlog->is_searched) {
        watch__backlog_unref(hub, backlog);
        return NULL;
    }
    while (backlog->unsorted > 0) {
        hub->cost_left -= POP_COST;
        backlog_pop(backlog);
    }
    return backlog;
}

/* Returns the watcher's backlog. Drops it and returns NULL if it is outdated, or if it is unfinished and there is no
 * memory for the rest; in that case the watcher must scan from now on. */
static struct watch_backlog *keep_or_drop_backlog(struct watch_hub *hub, struct watcher *watcher)
{
    if (watcher->backlog == 0) {
        return NULL;
    }
    struct watch_backlog *backlog = hub->backlogs[watcher->backlog - 1].backlog;
    ASSERT(backlog->search.first <= watcher->next);
    if (backlog_covers(hub, backlog, watcher->next)) {
        if (backlog->is_searched || backlogs_make_room(hub, watcher)) {
            return backlog;
        }
        watcher->flags |= WATCHER_MUST_SCAN;
    }
    watch__backlog_drop(hub, watcher);
    return NULL;
}

/* Sets *out to a ready backlog with a reference, or to NULL for a scan. Returns false if the watcher's backlog needs
 * another slice. */
bool watch__backlog_choose(struct watch_hub *hub, struct watcher *watcher,
                           struct watch_backlog **out)
{
    struct watch_backlog *backlog = keep_or_drop_backlog(hub, watcher);
    if (backlog == NULL) {
        *out = try_short_search(hub, watcher);
        return true;
    }
    if (!backlog->is_searched) {
        /* A fixed share, so that no watcher always gets the remainder of a slice. */
        backlog_search(hub, backlog, watcher->group, hub->options.step_cost / 4);
    }
    for (unsigned spent = 0;
         backlog->is_searched && backlog->unsorted > 0 && spent <= hub->options.step_cost / 2;
         spent += POP_COST) {
        hub->cost_left -= POP_COST;
        backlog_pop(backlog);
    }
    if (!backlog->is_searched || backlog->unsorted > 0) {
        return false;
    }
    backlog->refs++;
    *out = backlog;
    return true;
}
