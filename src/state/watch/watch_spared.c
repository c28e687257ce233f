/* A cache that lets paused watch streams share the history that they queue before a compaction.
 *
 * A stream is paused while its client does not read. If a compaction is about to remove events that its watchers
 * still need, they are queued beyond the usual limit, in the stream's "reserve". This history is "spared" from the
 * compaction. Each stream holds it for as long as it pauses, so separate copies would soon exhaust the reserves. The
 * cache has two kinds of entries:
 *
 *   body   the encoded events of some revisions, for the watchers of one group (same range and filters)
 *   row    a large row, by revision, for watchers of any group
 *
 * The cache is emptied when the reserves have been filled. Meanwhile a clock hand passes over the entries, and drops
 * those that no stream references, so the cache adds about an eighth to the memory of the reserves. */
#include "state/watch/watch_priv.h"

#include "base/digest.h"

/* A shorter body is copied into its stream's queue anyway. */
#define BODY_BYTES_MIN KNOB(watch_recent_bytes_min, (size_t)4096)
/* The clock hand scans this many bytes for each byte that is added. */
#define HAND_SPEED 8
/* Bodies that a lookup examines for one unit of hub->cost_left. */
#define BODIES_PER_COST 4

/* The common part of struct spared_row and struct spared_body. */
struct spared_entry {
    struct list link; /* spared->entries */
    size_t len;
    bool is_row;
};

struct spared_row {
    struct spared_entry entry;
    struct linmap_node node; /* spared->rows */
    struct revision rev;
    struct slice kv;
    struct chunk *chunk; /* with a reference */
};

/* The cached bodies of one group. */
struct spared_group {
    struct linmap_node node;   /* spared->groups */
    struct watch_group *group; /* with a reference */
    struct list bodies;        /* never empty */
};

struct spared_body {
    struct spared_entry entry;
    struct list group_link;
    struct spared_group *owner;
    struct recent_body recent; /* with a reference to its body */
    int64_t compact_revision; /* A later compaction changes the prev_kvs that a body should have. */
};

/* ---- lookup ---------------------------------------------------------------------------------- */

static uint64_t revision_hash(struct revision rev)
{
    return hash64(rev.sub, slice_of(&rev.main, sizeof(rev.main)));
}

static uint64_t spared_row_hash(const void *, const struct linmap_node *node)
{
    return revision_hash(CONTAINER_OF_CONST(node, struct spared_row, node)->rev);
}

static bool spared_row_has_revision(const struct linmap_node *node, const void *rev)
{
    return revision_cmp(CONTAINER_OF_CONST(node, struct spared_row, node)->rev,
                        *(const struct revision *)rev) == 0;
}

static uint64_t range_hash(const struct watch_hub *hub, const struct watch_group *group)
{
    struct key_range range = watch__group_range(group);
    uint64_t hash = hash64(hub->options.hash_seed, range.from);
    return range.kind == KEY_SPAN ? hash64(hash, range.end) : hash;
}

static uint64_t spared_group_hash(const void *hub, const struct linmap_node *node)
{
    return range_hash(hub, CONTAINER_OF_CONST(node, struct spared_group, node)->group);
}

static bool spared_group_is(const struct linmap_node *node, const void *group)
{
    return CONTAINER_OF_CONST(node, struct spared_group, node)->group == group;
}

static struct spared_group *spared_group_find(const struct watch_hub *hub,
                                              const struct watch_group *group)
{
    struct linmap_node *node =
        linmap_find(&hub->spared.groups, range_hash(hub, group), spared_group_is, group);
    return node == NULL ? NULL : CONTAINER_OF(node, struct spared_group, node);
}

/* ---- entries --------------------------------------------------------------------------------- */

static struct spared_entry *oldest_entry(const struct watch_hub *hub)
{
    return CONTAINER_OF(hub->spared.entries.next, struct spared_entry, link);
}

/* Returns true if something besides the cache references the entry's bytes. */
static bool is_referenced_elsewhere(const struct spared_entry *entry)
{
    return entry->is_row
               ? CONTAINER_OF_CONST(entry, struct spared_row, entry)->chunk->refs > 1
               : CONTAINER_OF_CONST(entry, struct spared_body, entry)->recent.body->refs > 1;
}

static void entry_free(struct watch_hub *hub, struct spared_entry *entry)
{
    hub->cost_left -= TOUCH_COST;
    hub->spared.bytes -= entry->len;
    list_del(&entry->link);
    if (entry->is_row) {
        struct spared_row *row = CONTAINER_OF(entry, struct spared_row, entry);
        linmap_remove(&hub->spared.rows, &row->node);
        chunk_unref(row->chunk);
        mem_free(row);
        return;
    }
    struct spared_body *body = CONTAINER_OF(entry, struct spared_body, entry);
    list_del(&body->group_link);
    if (list_empty(&body->owner->bodies)) {
        linmap_remove(&hub->spared.groups, &body->owner->node);
        watch__group_unref(hub, body->owner->group);
        mem_free(body->owner);
    }
    watch_body_unref(body->recent.body);
    mem_free(body);
}

/* Appends an entry, and advances the clock hand over the front of the list: a referenced entry moves to the back,
 * and any other is freed. hand_bytes is how far the hand may still advance. */
static void entry_add(struct watch_hub *hub, struct spared_entry *added)
{
    struct spared_history *spared = &hub->spared;
    list_add_tail(&spared->entries, &added->link);
    spared->bytes += added->len;
    spared->hand_bytes += HAND_SPEED * added->len;
    spared->hand_bytes = MIN(spared->hand_bytes, spared->bytes);
    while (!list_empty(&spared->entries) && oldest_entry(hub)->len <= spared->hand_bytes) {
        struct spared_entry *entry = oldest_entry(hub);
        spared->hand_bytes -= entry->len;
        hub->cost_left--;
        if (is_referenced_elsewhere(entry)) {
            list_add_tail(&spared->entries, list_pop(&spared->entries));
        } else {
            entry_free(hub, entry);
        }
    }
}

/* ---- for the hub ----------------------------------------------------------------------------- */

void watch__spared_init(struct watch_hub *hub)
{
    list_init(&hub->spared.entries);
    linmap_init(&hub->spared.rows, spared_row_hash, NULL);
    linmap_init(&hub->spared.groups, spared_group_hash, hub);
}

/* Frees entries while the hub's budget lasts. Returns true when the cache is empty. */
bool watch__spared_trim(struct watch_hub *hub)
{
    while (!list_empty(&hub->spared.entries) && hub->cost_left > 0) {
        entry_free(hub, oldest_entry(hub));
    }
    if (!list_empty(&hub->spared.entries)) {
        return false;
    }
    linmap_fini(&hub->spared.rows);
    linmap_fini(&hub->spared.groups);
    watch__spared_init(hub);
    return true;
}

void watch__spared_clear(struct watch_hub *hub)
{
    do {
        hub->cost_left = STEP_COST;
    } while (!watch__spared_trim(hub));
}

/* Points the event's `kv` and `chunk` at the cached row of event->rev, with a new reference. Returns false if there
 * is none. */
bool watch__spared_find_row(const struct watch_hub *hub, struct window_event *event)
{
    struct linmap_node *node = linmap_find(&hub->spared.rows, revision_hash(event->rev),
                                           spared_row_has_revision, &event->rev);
    if (node == NULL) {
        return false;
    }
    const struct spared_row *row = CONTAINER_OF(node, struct spared_row, node);
    event->kv = row->kv;
    event->chunk = chunk_ref(row->chunk);
    return true;
}

void watch__spared_add_row(struct watch_hub *hub, const struct window_event *event)
{
    struct spared_row *row = NEW(struct spared_row);
    ASSERT(event->kv.len >= REFER_MIN);
    row->entry = (struct spared_entry){.len = event->kv.len, .is_row = true};
    row->rev = event->rev;
    row->kv = event->kv;
    row->chunk = chunk_ref(event->chunk);
    linmap_insert(&hub->spared.rows, &row->node);
    entry_add(hub, &row->entry);
}

/* Returns the earliest body of the watcher's group that has no event which the watcher has already received, or
 * NULL. Bodies from before the latest compaction are skipped. */
const struct recent_body *watch__spared_find_body(struct watch_hub *hub,
                                                  const struct watcher *watcher)
{
    const struct spared_group *group = spared_group_find(hub, watcher->group);
    if (group == NULL) {
        return NULL;
    }
    const struct recent_body *earliest = NULL;
    bool wants_prev = (watcher->flags & WATCH_PREV_KV) != 0;
    int64_t compact_revision = mvcc_compact_revision(hub->store);
    unsigned count = 0;
    LIST_FOR_EACH (&group->bodies, link) {
        const struct spared_body *body = CONTAINER_OF(link, struct spared_body, group_link);
        const struct recent_body *cached = &body->recent;
        if (body->compact_revision == compact_revision && cached->wants_prev == wants_prev &&
            cached->first_event >= watcher->next &&
            (earliest == NULL || cached->first < earliest->first)) {
            earliest = cached;
        }
        count++;
    }
    work_count(count);
    hub->cost_left -= (int)(count / BODIES_PER_COST);
    return earliest;
}

void watch__spared_add_body(struct watch_hub *hub, const struct watcher *watcher,
                            const struct recent_body *added)
{
    if (added->body->len < BODY_BYTES_MIN) {
        return;
    }
    struct spared_group *group = spared_group_find(hub, watcher->group);
    if (group == NULL) {
        group = NEW(struct spared_group);
        group->group = watcher->group;
        group->group->refs++;
        list_init(&group->bodies);
        linmap_insert(&hub->spared.groups, &group->node);
    }
    struct spared_body *body = NEW(struct spared_body);
    body->entry.len = watch_body_ref(added->body)->len;
    body->owner = group;
    body->recent = *added;
    body->compact_revision = hub->history_compact_revision;
    list_add_tail(&group->bodies, &body->group_link);
    entry_add(hub, &body->entry);
}
