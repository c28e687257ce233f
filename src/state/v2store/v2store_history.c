/* The event history and the watchers of the v2 store.
 *
 * An event goes to the watchers of its key, to the recursive watchers of the directories above it, and, for a removal,
 * to the watchers of the nodes removed with it. A hidden key (a path component begins with '_') is not reported to
 * watchers of a directory above that component.
 *
 * Events are queued until v2store_deliver(), so that no callback runs inside a change.
 *
 * The history is a ring of the last V2_HISTORY events. store->hub maps each watched path to its watchers (struct
 * v2_watched), and lists the watchers that have queued events. */
#include "state/v2store/v2store_priv.h"

#include "base/digest.h"

#include <inttypes.h>

/* ---- events ---------------------------------------------------------------------------------- */

/* Copies the bytes to `at`, and points the slice at the copy. Returns the end of the copy. */
static uint8_t *copy_into(uint8_t *at, struct slice *bytes)
{
    if (bytes->len > 0) {
        memcpy(at, bytes->data, bytes->len);
    }
    bytes->data = at;
    return at + bytes->len;
}

/* The event and its key and values share one allocation. */
struct v2_event *v2_event__new(enum v2_action action, struct slice key, const struct v2_view *node,
                               const struct v2_view *prev)
{
    size_t bytes = key.len + node->value.len + (prev == NULL ? 0 : prev->value.len);
    struct v2_event *event = mem_alloc(sizeof(*event) + bytes);
    *event = (struct v2_event){.refs = 1, .action = action, .key = key, .node = *node};
    uint8_t *at = (uint8_t *)(event + 1);
    at = copy_into(at, &event->key);
    at = copy_into(at, &event->node.value);
    if (prev != NULL) {
        event->has_prev = true;
        event->prev = *prev;
        copy_into(at, &event->prev.value);
    }
    return event;
}

struct v2_event *v2_event_ref(struct v2_event *event)
{
    atomic_fetch_add(&event->refs, 1);
    return event;
}

void v2_event_unref(struct v2_event **event)
{
    if (*event != NULL && atomic_fetch_sub(&(*event)->refs, 1) == 1) {
        mem_free(*event);
    }
    *event = NULL;
}

bool v2_event_creates(const struct v2_event *event)
{
    return event->action == V2_CREATE || (event->action == V2_SET && !event->has_prev);
}

void v2_outcome_fini(struct v2_outcome *outcome)
{
    buf_fini(&outcome->cause);
    v2_event_unref(&outcome->event);
}

/* ---- the history ----------------------------------------------------------------------------- */

static struct v2_event *event_at(const struct v2_history *history, size_t at)
{
    return history->events[(history->first + at) % V2_HISTORY];
}

void v2_history__add(struct v2_history *history, struct v2_event *event)
{
    if (history->count == V2_HISTORY) {
        v2_event_unref(&history->events[history->first]);
        history->first = (history->first + 1) % V2_HISTORY;
        history->count--;
    }
    history->events[(history->first + history->count) % V2_HISTORY] = v2_event_ref(event);
    history->count++;
    history->start_index = event_at(history, 0)->node.modified;
    history->last_index = event->node.modified;
}

void v2_history__fini(struct v2_history *history)
{
    for (size_t i = 0; i < V2_HISTORY; i++) {
        v2_event_unref(&history->events[i]);
    }
    *history = (struct v2_history){0};
}

/* Returns true if `path` is below the directory `dir`. */
static bool is_inside(struct slice path, struct slice dir)
{
    return slice_starts(path, dir) &&
           (slice_eq_str(dir, "/") || (path.len > dir.len && path.data[dir.len] == '/'));
}

/* Returns true if a past event matches a watch of `path`. */
static bool matches_watch(const struct v2_event *event, struct slice path, bool is_recursive)
{
    bool removes = event->action == V2_DELETE || event->action == V2_EXPIRE;
    return slice_eq(event->key, path) || (is_recursive && is_inside(event->key, path)) ||
           /* As etcd: a plain prefix match, so removing "/foo" also matches "/foobar". */
           (removes && event->has_prev && event->prev.is_dir && slice_starts(path, event->key));
}

/* The first event from `index` on that concerns the path, or NULL. */
static struct v2_event *find_in_history(const struct v2_history *history, struct slice path,
                                        bool is_recursive, uint64_t index)
{
    uint64_t at = index - history->start_index;
    /* Start directly at the event of that index. If a loaded document had gaps, search from the oldest. */
    if (at >= history->count || event_at(history, (size_t)at)->node.modified != index) {
        at = 0;
    }
    for (; at < history->count; at++) {
        struct v2_event *event = event_at(history, (size_t)at);
        if (!event->is_refresh && event->node.modified >= index &&
            matches_watch(event, path, is_recursive)) {
            return event;
        }
    }
    return NULL;
}

/* ---- watchers -------------------------------------------------------------------------------- */

static struct slice path_of(const struct v2_watched *watched)
{
    return slice_of(watched->path, watched->len);
}

static uint64_t hash_watched(const void *store, const struct linmap_node *link)
{
    const struct v2_watched *watched = CONTAINER_OF_CONST(link, struct v2_watched, by_path);
    return hash64(((const struct v2store *)store)->seed, path_of(watched));
}

static bool is_watched(const struct linmap_node *link, const void *path)
{
    const struct v2_watched *watched = CONTAINER_OF_CONST(link, struct v2_watched, by_path);
    return slice_eq(path_of(watched), *(const struct slice *)path);
}

static struct v2_watched *find_watched(const struct v2store *store, struct slice path)
{
    struct linmap_node *link =
        linmap_find(&store->hub.paths, hash64(store->seed, path), is_watched, &path);
    return link == NULL ? NULL : CONTAINER_OF(link, struct v2_watched, by_path);
}

static void watched_add(struct v2store *store, struct slice path, struct v2_watcher *watcher)
{
    struct v2_watched *watched = find_watched(store, path);
    if (watched == NULL) {
        watched = mem_alloc(sizeof(*watched) + path.len);
        memcpy(watched->path, path.data, path.len);
        watched->len = path.len;
        list_init(&watched->watchers);
        linmap_insert(&store->hub.paths, &watched->by_path);
    }
    list_add_tail(&watched->watchers, &watcher->link);
    watcher->at = watched;
    store->hub.count++;
}

static void watched_remove(struct v2store *store, struct v2_watcher *watcher)
{
    struct v2_watched *watched = watcher->at;
    if (watched == NULL) {
        return;
    }
    list_del(&watcher->link);
    watcher->at = NULL;
    store->hub.count--;
    if (list_empty(&watched->watchers)) {
        linmap_remove(&store->hub.paths, &watched->by_path);
        mem_free(watched);
    }
}

static void queue_event(struct v2store *store, struct v2_watcher *watcher, struct v2_event *event)
{
    *ARRAY_PUSH(watcher->events, watcher->count, watcher->cap) = v2_event_ref(event);
    if (list_empty(&watcher->pending)) {
        list_add_tail(&store->hub.pending, &watcher->pending);
    }
}

/* Returns true if the key is hidden from a watcher of `path`, a directory above it. */
static bool is_hidden(struct slice path, struct slice key)
{
    for (size_t i = path.len; i < key.len; i++) {
        if (key.data[i] == '_' && key.data[i - 1] == '/') {
            return true;
        }
    }
    return false;
}

/* Queues the event for the matching watchers of `path`, and removes those that want only one event. `is_removed`
 * means that the event removes the node at `path`, which non-recursive watchers see too. */
static void notify_path(struct v2store *store, struct v2_event *event, struct slice path,
                        bool is_removed)
{
    struct v2_watched *watched = find_watched(store, path);
    bool is_exact_key = slice_eq(event->key, path);
    if (watched == NULL || (!is_exact_key && is_hidden(path, event->key))) {
        return;
    }
    /* Count first, because the list head is freed with its last watcher. */
    size_t remaining = 0;
    LIST_FOR_EACH (&watched->watchers, link) {
        remaining++;
    }
    for (struct list *link = watched->watchers.next; remaining > 0; remaining--) {
        struct v2_watcher *watcher = CONTAINER_OF(link, struct v2_watcher, link);
        link = link->next;
        if ((watcher->is_recursive || is_exact_key || is_removed) &&
            event->node.modified >= watcher->since) {
            queue_event(store, watcher, event);
            if (!watcher->is_stream) {
                watched_remove(store, watcher); /* frees `watched` with its last watcher */
            }
        }
    }
}

void v2_hub__notify(struct v2store *store, struct v2_event *event)
{
    struct slice key = event->key;
    if (store->hub.count == 0) {
        return;
    }
    /* Notify the root, each directory on the way, and the key itself. */
    notify_path(store, event, SLICE("/"), false);
    for (size_t i = 1; i < key.len && store->hub.count > 0; i++) {
        if (i + 1 == key.len || key.data[i + 1] == '/') {
            notify_path(store, event, slice_of(key.data, i + 1), false);
        }
    }
}

/* Returns the next node of the subtree `top` in preorder, or NULL after the last. */
static const struct v2_node *next_below(const struct v2_node *top, const struct v2_node *node)
{
    if (node->is_dir && !list_empty(&node->children)) {
        return CONTAINER_OF_CONST(node->children.next, struct v2_node, siblings);
    }
    while (node != top && node->siblings.next == &node->parent->children) {
        node = node->parent;
    }
    return node == top ? NULL : CONTAINER_OF_CONST(node->siblings.next, struct v2_node, siblings);
}

/* Returns true if the subtree has more than `count` nodes. */
static bool has_more_nodes(const struct v2_node *top, size_t count)
{
    const struct v2_node *node = top;
    while (node != NULL && count > 0) {
        node = next_below(top, node);
        count--;
    }
    return node != NULL;
}

struct search {
    struct slice dir;
    struct v2_watched **found;
    size_t count;
};

static void add_if_inside(void *ctx, struct linmap_node *link)
{
    struct search *search = ctx;
    struct v2_watched *watched = CONTAINER_OF(link, struct v2_watched, by_path);
    if (slice_eq(path_of(watched), search->dir) || is_inside(path_of(watched), search->dir)) {
        search->found[search->count++] = watched;
    }
}

/* Notifies the watchers at and below a removed directory. Walks over the removed nodes or over the
 * watched paths, whichever are fewer. */
void v2_hub__notify_removed(struct v2store *store, struct v2_event *event,
                            const struct v2_node *top)
{
    size_t watched = store->hub.paths.count;
    struct buf path = {0};
    if (watched == 0) {
        return;
    }
    if (has_more_nodes(top, watched)) {
        struct search search = {.dir = event->key,
                                .found = mem_array(watched, sizeof(search.found[0]))};
        linmap_each(&store->hub.paths, add_if_inside, &search);
        for (size_t i = 0; i < search.count; i++) {
            buf_reset(&path); /* copied, because notify_path() may free the original */
            buf_append_slice(&path, path_of(search.found[i]));
            if (v2store__find(store, buf_slice(&path)) != NULL) {
                notify_path(store, event, buf_slice(&path), true);
            }
        }
        mem_free(search.found);
    } else {
        for (const struct v2_node *node = top; node != NULL; node = next_below(top, node)) {
            buf_reset(&path);
            v2_node__path(node, &path);
            notify_path(store, event, buf_slice(&path), true);
        }
    }
    buf_fini(&path);
}

void v2store_watch(struct v2store *store, struct slice path, uint64_t since,
                   struct v2_watcher *watcher, struct v2_outcome *out)
{
    struct v2_history *history = &store->history;
    uint64_t from = since == 0 ? store->index + 1 : since;
    out->index = store->index;
    if (from < history->start_index) {
        out->error = V2_EVENT_CLEARED;
        buf_printf(&out->cause, "the requested history has been cleared [%" PRIu64 "/%" PRIu64 "]",
                   history->start_index, from);
        return;
    }
    list_init(&watcher->link);
    list_init(&watcher->pending);
    watcher->since = from;
    watcher->at = NULL;
    watcher->events = NULL;
    watcher->count = watcher->cap = 0;
    struct v2_event *event = from > history->last_index
                                 ? NULL
                                 : find_in_history(history, path, watcher->is_recursive, from);
    if (event != NULL) {
        queue_event(store, watcher, event);
    } else {
        watched_add(store, path, watcher);
    }
}

static void drop_events(struct v2_watcher *watcher)
{
    for (size_t i = 0; i < watcher->count; i++) {
        v2_event_unref(&watcher->events[i]);
    }
    mem_free(watcher->events);
    watcher->events = NULL;
    watcher->count = watcher->cap = 0;
}

void v2store_unwatch(struct v2store *store, struct v2_watcher *watcher)
{
    watched_remove(store, watcher);
    list_del(&watcher->pending);
    drop_events(watcher);
}

/* Delivers one event per watcher in turn, until none is queued. The callback may remove and free the watcher, so the
 * watcher is updated before the call. */
void v2store_deliver(struct v2store *store)
{
    for (struct list *link = list_pop(&store->hub.pending); link != NULL;
         link = list_pop(&store->hub.pending)) {
        struct v2_watcher *watcher = CONTAINER_OF(link, struct v2_watcher, pending);
        struct v2_event *event = watcher->events[0];
        v2_watch_fn *on_event = watcher->on_event;
        watcher->count--;
        if (watcher->count > 0) {
            memmove(watcher->events, watcher->events + 1,
                    watcher->count * sizeof(watcher->events[0]));
            list_add_tail(&store->hub.pending, &watcher->pending);
        } else {
            drop_events(watcher);
        }
        on_event(watcher, event);
        v2_event_unref(&event);
    }
}

void v2store_move_watchers(struct v2store *from, struct v2store *to)
{
    size_t cursor = SIZE_MAX;
    ASSERT(to->hub.count == 0);
    v2store__complete_images(from);
    list_splice(&to->images, &from->images);
    for (struct linmap_node *link = linmap_any(&from->hub.paths, &cursor); link != NULL;
         link = linmap_any(&from->hub.paths, &cursor)) {
        linmap_remove(&from->hub.paths, link);
        linmap_insert(&to->hub.paths, link);
    }
    list_splice(&to->hub.pending, &from->hub.pending);
    to->hub.count = from->hub.count;
    from->hub.count = 0;
}

void v2_hub__init(struct v2store *store)
{
    linmap_init(&store->hub.paths, hash_watched, store);
    list_init(&store->hub.pending);
}

void v2_hub__fini(struct v2store *store)
{
    ASSERT(store->hub.count == 0);
    ASSERT(list_empty(&store->hub.pending));
    linmap_fini(&store->hub.paths);
}
