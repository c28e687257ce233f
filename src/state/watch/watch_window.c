/* Windows: the events of some whole revisions, and which groups they hit.
 *
 * The turn's window gathers what the store reports as it applies entries. A window of history is
 * read from the store for the lagging watchers of one group: by the index, or row after row if the
 * group wants many of them (watch_backlog.c). A row is kept only when the group wants it; then it stays in a chunk, so that
 * a window may be open over several turns: a single revision can have more rows than fit into one
 * slice, and must leave whole. */
#include "state/watch/watch_priv.h"

/* ---- life ----------------------------------------------------------------------------------- */

void watch__window_begin(struct watch_hub *hub, struct watch_window *window, unsigned slot,
                         int64_t first)
{
    ASSERT(window->event_count == 0);
    window->slot = slot;
    window->serial = ++hub->serial;
    window->first = first;
    window->last = 0;
}

void watch__window_end(struct watch_hub *hub, struct watch_window *window)
{
    enum { KEEP = 4096 };
    for (size_t i = 0; i < window->event_count; i++) {
        chunk_unref(window->events[i].chunk);
    }
    for (size_t i = 0; i < window->group_count; i++) {
        watch__group_unref(hub, window->groups[i].group);
    }
    window->event_count = 0;
    window->hit_count = 0;
    window->group_count = 0;
    window->bytes = 0;
    if (window->event_cap > KEEP || window->hit_cap > KEEP || window->group_cap > KEEP) {
        watch__window_fini(window);
    }
}

void watch__window_fini(struct watch_window *window)
{
    ASSERT(window->group_count == 0);
    mem_free(window->events);
    mem_free(window->hits);
    mem_free(window->groups);
    window->events = NULL;
    window->hits = NULL;
    window->groups = NULL;
    window->event_cap = 0;
    window->hit_cap = 0;
    window->group_cap = 0;
}

bool watch__window_trim(struct watch_hub *hub)
{
    enum { EVENTS_PER_COST = 4 };
    struct watch_window *window = &hub->history;
    for (; window->event_count > 0 && hub->cost_left > 0; hub->cost_left--) {
        for (unsigned i = 0; i < EVENTS_PER_COST && window->event_count > 0; i++) {
            chunk_unref(window->events[--window->event_count].chunk);
        }
        work_count(EVENTS_PER_COST);
    }
    return window->event_count == 0;
}

/* ---- hits ----------------------------------------------------------------------------------- */

/* A group's slot may be stale; but what stands there then is another group, for the window holds a
 * reference to each of its own. */
struct window_group *watch__window_find(const struct watch_window *window,
                                        const struct watch_group *group)
{
    uint32_t slot = window->slot == WINDOW_TURN ? group->slot : 0;
    bool is_there = slot < window->group_count && window->groups[slot].group == group;
    return is_there ? &window->groups[slot] : NULL;
}

struct window_group *watch__window_add(struct watch_window *window, struct watch_group *group)
{
    ASSERT(watch__window_find(window, group) == NULL);
    ARRAY_GROW(window->groups, window->group_count, window->group_cap);
    ASSERT(window->group_count < UINT32_MAX);
    group->refs++;
    ASSERT(window->slot == WINDOW_TURN || window->group_count == 0);
    if (window->slot == WINDOW_TURN) {
        group->slot = (uint32_t)window->group_count;
    }
    window->groups[window->group_count] =
        (struct window_group){.group = group, .first = NO_HIT, .last = NO_HIT};
    return &window->groups[window->group_count++];
}

static struct window_event *event_add(struct watch_window *window)
{
    return ARRAY_PUSH(window->events, window->event_count, window->event_cap);
}

/* The newest event of the window hits the group. */
static void hit_add(struct watch_window *window, struct window_group *hits)
{
    ARRAY_GROW(window->hits, window->hit_count, window->hit_cap);
    ASSERT(window->event_count > 0);
    ASSERT(window->hit_count < NO_HIT);
    work_count(WORK_NODE_STEPS);
    uint32_t hit = (uint32_t)window->hit_count++;
    window->hits[hit] =
        (struct window_hit){.event = (uint32_t)(window->event_count - 1), .next = NO_HIT};
    if (hits->first == NO_HIT) {
        hits->first = hit;
    } else {
        window->hits[hits->last].next = hit;
    }
    hits->last = hit;
}

static bool note_group(void *is_watched, struct watch_group *)
{
    *(bool *)is_watched = true;
    return false;
}

bool watch_hub_may_want_prev(const struct watch_hub *hub, struct slice key)
{
    bool is_watched = false;
    if (hub->prev_count > 0) {
        watch__groups_of(hub, key, false, note_group, &is_watched);
    }
    if (hub->prev_count > 0 && !is_watched) {
        watch__groups_of(hub, key, true, note_group, &is_watched);
    }
    return is_watched;
}

/* ---- the turn's window ---------------------------------------------------------------------- */

struct turn_match {
    struct watch_hub *hub;
    const struct mvcc_change *change;
    bool is_added;
    struct buf idle; /* pointers to the spans that it has found without synced watchers */
};

static bool is_too_much(const struct watch_hub *hub)
{
    return hub->turn_changes > hub->options.turn_changes_max ||
           hub->turn.hit_count > TURN_HITS_MAX || hub->turn.bytes > TURN_BYTES_MAX;
}

static bool turn_hit(void *ctx, struct watch_group *group)
{
    struct turn_match *match = ctx;
    struct watch_hub *hub = match->hub;
    const struct mvcc_change *change = match->change;
    if (list_empty(&group->synced)) {
        if (group->is_in_tree) {
            buf_append(&match->idle, (const void *)&group, sizeof(struct watch_group *));
            hub->turn_changes += TREE_COST / SCAN_COST;
        }
        return !is_too_much(hub);
    }
    if (!match->is_added) {
        match->is_added = true;
        *event_add(&hub->turn) = (struct window_event){
            .rev = change->rev,
            .is_delete = change->is_delete,
            .is_create = change->is_create,
            .knows_prev = true,
            .key = change->key,
            .kv = change->kv,
            .chunk = chunk_ref(change->chunk),
            .prev = change->prev,
        };
        hub->turn.bytes += change->kv.len;
    }
    struct window_group *hits = watch__window_find(&hub->turn, group);
    hit_add(&hub->turn, hits == NULL ? watch__window_add(&hub->turn, group) : hits);
    return !is_too_much(hub);
}

/* A span leaves its tree only when a change finds it idle: most get a synced watcher again before
 * that. */
static void turn_match(struct watch_hub *hub, const struct mvcc_change *change)
{
    struct turn_match match = {.hub = hub, .change = change};
    watch__groups_of(hub, change->key, change->is_delete, turn_hit, &match);
    if (match.idle.len == 0) {
        return;
    }
    for (size_t at = 0; at < match.idle.len; at += sizeof(struct watch_group *)) {
        struct watch_group *group;
        memcpy((void *)&group, match.idle.data + at, sizeof(struct watch_group *));
        watch__group_unindex(hub, group);
    }
    buf_fini(&match.idle);
}

/* Too much for one turn: the store is looked through in steps for who is concerned, from the turn's
 * first revision on. The simpler way, that everybody falls behind and reads history, takes 70 ms of
 * one turn with 100,000 watchers. */
void watch__look_begin(struct watch_hub *hub)
{
    watch__cache_drop(hub, WINDOW_TURN);
    watch__window_end(hub, &hub->turn);
    watch__window_begin(hub, &hub->turn, WINDOW_TURN, hub->turn.first);
    hub->is_looking = true;
    hub->look = (struct revision){.main = hub->turn.first};
    watch__wake(hub);
}

static int row_cost(struct slice row)
{
    return SCAN_COST + (int)(row.len / COPY_BYTES_PER_COST);
}

/* Looking must outrun the writes that continue meanwhile, or it would never end. So the next slice
 * is longer by the cost of their rows, which applying has paid several times. */
static void look_add_credit(struct watch_hub *hub, const struct mvcc_change *changes, size_t count)
{
    size_t credit_max = (size_t)hub->options.step_cost * 2 * FLUSH_SLICES;
    for (size_t i = 0; i < count && hub->look_credit < credit_max; i++) {
        hub->look_credit += changes == NULL ? credit_max : (size_t)row_cost(changes[i].row);
    }
}

static bool is_somebody_synced(const struct watch_hub *hub)
{
    return hub->watcher_count > hub->behind_count + hub->future.count;
}

void watch_hub_changed(struct watch_hub *hub, int64_t revision, const struct mvcc_change *changes,
                       size_t count)
{
    ASSERT(revision == hub->revision + 1);
    ASSERT(!hub->is_flushing);
    hub->revision = revision;
    if (hub->is_looking) {
        look_add_credit(hub, changes, count); /* it will come by here */
    } else if (is_somebody_synced(hub)) {
        hub->turn_changes += count;
        for (size_t i = 0; changes != NULL && i < count && !is_too_much(hub); i++) {
            turn_match(hub, &changes[i]);
        }
        if (changes == NULL || is_too_much(hub)) {
            watch__look_begin(hub);
        }
    }
    if (!hub->is_looking && hub->turn.group_count == 0) {
        hub->flushed = revision; /* nobody was interested */
        hub->turn.first = revision + 1;
    }
    if (hub->future.count > 0 && watch__arrive(hub)) {
        watch__wake(hub);
    }
}

/* ---- looking -------------------------------------------------------------------------------- */

struct look {
    struct watch_hub *hub;
    bool is_cut;
};

static bool take_first(void *ctx, struct watch_group *group)
{
    if (list_empty(&group->synced) && !group->is_in_tree) {
        return true;
    }
    *(struct watch_group **)ctx = group;
    return false;
}

static struct mvcc_row row_parse(struct revision rev, struct slice row)
{
    struct mvcc_row parsed = {.key = SLICE_EMPTY};
    if (mvcc_row_parse(row, &parsed) != ERR_OK) {
        fatal("the database is corrupt: the record of revision %lld.%u is not a valid key-value "
              "pair; replace this member, or restore it from a snapshot",
              (long long)rev.main, rev.sub);
    }
    return parsed;
}

/* A group that is hit loses all its synced watchers, also those that already have this row, and leaves
 * its tree. So no later row finds it again. */
static bool look_row(void *ctx, struct revision rev, bool is_delete, struct slice row)
{
    struct look *look = ctx;
    struct watch_hub *hub = look->hub;
    struct slice key = row_parse(rev, row).key;
    while (hub->cost_left > 0) {
        struct watch_group *group = NULL;
        watch__groups_of(hub, key, is_delete, take_first, (void *)&group);
        if (group == NULL) {
            hub->cost_left -= row_cost(row);
            hub->look = (struct revision){.main = rev.main, .sub = rev.sub + 1};
            return true;
        }
        if (watch__fall_behind(hub, group, rev.main) && group->is_in_tree) {
            hub->cost_left -= 2 * TREE_COST;
            watch__group_unindex(hub, group);
        }
    }
    look->is_cut = true;
    return false;
}

/* Goes downwards, so that a removal, which moves the last group, hides none that is still to come. */
static bool look_at_stale_groups(struct watch_hub *hub)
{
    while (hub->stale_groups > 0 && hub->cost_left > 0) {
        if (watch__fall_behind(hub, hub->groups[hub->stale_groups - 1], hub->flushed + 1)) {
            hub->stale_groups--;
        }
        hub->cost_left--;
    }
    return hub->stale_groups == 0;
}

void watch__look(struct watch_hub *hub)
{
    struct look look = {.hub = hub};
    ASSERT(hub->is_looking);
    hub->cost_left += (int)hub->look_credit;
    hub->look_credit = 0;
    if (!look_at_stale_groups(hub)) {
        return;
    }
    if (is_somebody_synced(hub) && hub->look.main <= hub->revision) {
        mvcc_history_from(hub->store, hub->look, look_row, &look);
    }
    if (!look.is_cut) {
        hub->is_looking = false;
        watch__turn_over(hub);
    }
}

/* ---- windows of history --------------------------------------------------------------------- */

/* A scan gives way to the index when it has read more than this many rows for each event, and a
 * tenth of a slice in addition. About there the index becomes the cheaper way. */
#define SCAN_MISSES_PER_EVENT 8
#define SCAN_SLACK_SHARE 10

struct fill {
    struct watch_hub *hub;
    struct watch_group *group;
    struct key_range range;
    int seek_cost; /* of each row */
    /* That the slice can pay for. They end the window, whereas their bytes only end the slice: so
     * the size of a batch of large values does not depend on what else the slice has done. */
    unsigned rows_max;
    unsigned rows;
    bool may_be_sparse;
    bool is_sparse;
    bool is_cut; /* the window ended before history did */
};

/* Keeps a row that the group wants. */
static void keep(struct watch_hub *hub, struct window_event *event, struct slice row)
{
    size_t mod_len = event->is_delete ? pbwire_uint_size(3, (uint64_t)event->rev.main) : 0;
    size_t key_len = event->key.len;
    size_t key_at = (size_t)(event->key.data - row.data);
    bool is_spared = hub->is_history_spared && !event->is_delete && row.len >= REFER_MIN;
    if (!is_spared || !watch__spared_find_row(hub, event)) {
        uint8_t *bytes = chunk_alloc(&hub->pool, row.len + mod_len, &event->chunk);
        work_count_bytes(row.len);
        memcpy(bytes, row.data, row.len);
        if (event->is_delete) { /* KeyValue{key, mod_revision = 3}, as its event has it */
            pbwire_put_uint(bytes + row.len, 3, (uint64_t)event->rev.main);
        }
        event->kv = slice_of(bytes, row.len + mod_len);
        if (is_spared) {
            watch__spared_add_row(hub, event);
        }
    }
    event->key = slice_of(event->kv.data + key_at, key_len);
    hub->history.bytes += event->kv.len;
    *event_add(&hub->history) = *event;
    hit_add(&hub->history, &hub->history.groups[0]);
}

/* Is the window full, and the row at hand the first of another revision? */
static bool is_boundary(const struct fill *fill, struct revision rev)
{
    const struct watch_hub *hub = fill->hub;
    bool is_full = fill->rows == fill->rows_max || fill->rows >= WINDOW_ROWS ||
                   hub->history.event_count >= (size_t)WINDOW_ROWS ||
                   hub->history.bytes >= WINDOW_BYTES || rev.main >= hub->history_end;
    return is_full && rev.main != hub->resume.main && rev.main > hub->history.first;
}

/* Counts a row that the group does not want. Returns false if the scan is to stop. */
static bool miss(struct fill *fill, struct slice row)
{
    struct watch_hub *hub = fill->hub;
    size_t events_cost =
        hub->history.event_count * SCAN_COST + hub->history.bytes / COPY_BYTES_PER_COST;
    struct revision next = mvcc_skip_unindexed(hub->store, &fill->range, hub->resume);
    if (next.sub != hub->resume.sub) {
        hub->cost_left -= ROW_COST;
        hub->resume = next;
        fill->is_cut = true;
        return false;
    }
    hub->miss_cost += (size_t)row_cost(row);
    fill->is_sparse =
        fill->may_be_sparse && hub->miss_cost > SCAN_MISSES_PER_EVENT * events_cost +
                                                    hub->options.step_cost / SCAN_SLACK_SHARE;
    return !fill->is_sparse;
}

static bool fill_row(void *ctx, struct revision rev, bool is_delete, struct slice row)
{
    struct fill *fill = ctx;
    struct watch_hub *hub = fill->hub;
    if (is_boundary(fill, rev)) {
        hub->history.last = rev.main - 1;
        fill->is_cut = true;
        return false;
    }
    if (fill->rows == fill->rows_max || hub->cost_left <= 0) {
        fill->is_cut = true; /* the slice is over, and the window goes on here */
        return false;
    }
    fill->rows++;
    hub->cost_left -= fill->seek_cost + row_cost(row);
    hub->resume = (struct revision){.main = rev.main, .sub = rev.sub + 1};
    struct mvcc_row parsed = row_parse(rev, row);
    if (!watch__group_wants(fill->group, is_delete) || !key_range_has(&fill->range, parsed.key)) {
        return miss(fill, row);
    }
    struct window_event event = {
        .rev = rev,
        .is_delete = is_delete,
        .is_create = !is_delete && parsed.create == parsed.mod,
        .key = parsed.key,
    };
    keep(hub, &event, row);
    return true;
}

/* In the history of one key a tombstone has no row. */
static bool key_row(void *ctx, struct revision rev, bool is_delete, struct slice row)
{
    struct fill *fill = ctx;
    struct buf tombstone = {0};
    struct revision resume = fill->hub->resume;
    if (rev.main == resume.main && rev.sub < resume.sub) {
        return true; /* was given before */
    }
    if (is_delete) {
        kv_row_encode(&(struct kv_row){.key = fill->range.from}, &tombstone);
        row = buf_slice(&tombstone);
    }
    bool wants_more = fill_row(fill, rev, is_delete, row);
    buf_fini(&tombstone);
    return wants_more;
}

/* `cold` is NULL to wait for the disk. */
static void read_rows(struct fill *fill, bool must_scan, struct read_list *cold)
{
    struct watch_hub *hub = fill->hub;
    const struct watch_backlog *backlog = hub->backlog;
    bool is_indexed = mvcc_is_indexed(hub->store, hub->history.first);
    bool is_scan = !is_indexed || (!fill->group->is_exact && backlog == NULL);
    fill->seek_cost = is_scan ? 0 : ROW_COST - SCAN_COST;
    fill->rows_max =
        cold == NULL ? 1 : 1 + (unsigned)((hub->cost_left - 1) / (fill->seek_cost + SCAN_COST));
    fill->may_be_sparse = is_scan && !must_scan && is_indexed;
    if (fill->group->is_exact && is_indexed) {
        mvcc_try_key_history(hub->store, fill->range.from, hub->resume.main, key_row, fill, cold);
    } else if (backlog != NULL) {
        size_t at = watch__backlog_seek(backlog, hub->resume);
        if (at < backlog->count) {
            mvcc_try_changes(hub->store, backlog->changes + at, backlog->count - at, fill_row, fill,
                             cold);
        }
    } else if (cold == NULL) {
        mvcc_history_from(hub->store, hub->resume, fill_row, fill);
    } else {
        mvcc_try_history(hub->store, hub->resume, fill_row, fill, cold);
    }
}

enum fill_result watch__window_fill(struct watch_hub *hub, bool must_scan)
{
    /* Rows that are evicted faster than they are prefetched are read by the loop, one at a time. */
    enum { PREFETCHES_MAX = 2 };
    ASSERT(hub->is_open);
    ASSERT(hub->cost_left > 0);
    struct read_list cold = {0};
    bool must_wait = hub->prefetches >= PREFETCHES_MAX;
    struct watch_group *group = hub->history.groups[0].group;
    struct fill fill = {.hub = hub, .group = group, .range = watch__group_range(group)};
    if (!mvcc_is_indexed(hub->store, hub->history.first)) {
        watch__backlog_unref(hub, hub->backlog); /* Its search may have missed tombstones. */
        hub->backlog = NULL;
    }
    read_rows(&fill, must_scan, must_wait ? NULL : &cold);
    hub->cost_left--;
    hub->row_count += fill.rows;
    hub->prefetches = fill.rows > 0 ? 0 : hub->prefetches;
    if (watch__prefetch(hub, &cold)) {
        hub->prefetches++;
        return FILL_MORE;
    }
    if (fill.is_sparse) {
        return FILL_SPARSE;
    }
    if (!fill.is_cut) {
        hub->history.last = hub->backlog != NULL ? hub->backlog->search.last : hub->revision;
    }
    return hub->history.last != 0 ? FILL_WHOLE : FILL_MORE;
}
