/* Inside the hub: watch.c (streams, watchers), watch_group.c (whom a change concerns), watch_body.c
 * (encoding), watch_window.c (events of some revisions), watch_backlog.c (where in the history the
 * events of a range are), watch_step.c (delivery), watch_prefetch.c (waiting for rows that are not
 * in memory), watch_recent.c (bodies that are kept for lagging watchers), watch_spared.c (history that
 * paused streams share).
 *
 * Words:
 *   group    the watchers with the same range and the same filters
 *   window   whole revisions, and their events as far as some groups want them: the turn's window
 *            is for all groups with synced watchers, a window of history for one group
 *   flushed  the revision up to which the synced have been told
 *   looking  a turn has brought more than can be matched at once (a DeleteRange of a million keys,
 *            a put under a million watchers, a snapshot): its rows are looked through in slices, and
 *            so are those of the turns that come meanwhile; whoever is hit falls behind
 *
 * States of a watcher, and which list its link is on:
 *
 *   FUTURE -> SYNCED <-> BEHIND <-> IN_WINDOW -> SYNCED
 *
 *   FUTURE     none             starts after the next revision; it is in hub->future
 *   SYNCED     group->synced    has been told up to `flushed`; `next` only matters while it is
 *                               above that
 *   BEHIND     stream->lagging  has been told what is below `next`; waits for its slice. Its stream
 *                               is on hub->queue, unless it is closed or its sink has no room
 *   IN_WINDOW  hub->members     as BEHIND, and the open window of history will serve it
 *
 * Invariants:
 *   1. Between watch_hub_changed() and the end of watch_hub_flush() the turn's window holds every
 *      event of (flushed, revision] of every group that has synced watchers; but while the hub is
 *      looking the turn's window is empty, and of the synced those are owed something that a row
 *      at or behind hub->look hits (those with next above it: nothing of that row), or whose group
 *      is among the first hub->stale_groups.
 *   2. A window of history is opened, filled and delivered only while the turn's window is empty.
 *   3. mvcc_history_floor() <= next for every watcher that is not SYNCED, or it will be canceled when
 *      it is looked at: rows at and above the floor are all there, but for those that the same
 *      revision replaced.
 *   4. stream->behind counts its watchers that are BEHIND or IN_WINDOW, stream->future those that
 *      are FUTURE.
 *   5. Cost: a change touches only watchers that get its event or fall behind for it, and a watcher
 *      that is behind reads a constant multiple of its own events. Neither depends on the number
 *      of other watchers. Every loop over watchers, rows or bytes stops at a budget. */
#ifndef STATE_WATCH_PRIV_H
#define STATE_WATCH_PRIV_H

#include "base/coll.h"
#include "base/itree.h"
#include "base/knob.h"
#include "base/linmap.h"
#include "base/mem.h"
#include "base/slab.h"
#include "codec/proto/pbwire.h"
#include "state/watch/watch.h"

/* Costs are counted in units of about a sixteenth of a microsecond. */

/* What one slice may cost, unless the caller says otherwise. */
#define STEP_COST 9600
/* A response; the first to a stream in a slice costs more, because its socket will want a write of
 * its own; and bytes, which are copied, and again by the system. */
#define SEND_COST 1
#define FIRST_SEND_COST 64
#define SEND_BYTES_PER_COST 128
#define COPY_BYTES_PER_COST 128 /* of rows that are verified or copied */
#define TREE_COST 16            /* an insertion into a tree of spans, or a removal */
#define TOUCH_COST 4            /* a watcher that is looked at, moved or freed */
#define ROW_COST 16             /* a row of one key, found through the index */
#define SCAN_COST 4             /* a row that comes behind the one before */
#define ENCODE_COST 2 /* an event; one that looks for what was there before costs a ROW_COST */
#define INDEX_SEARCH_COST 32 /* a search of the key index for later changes of a range */
/* A window of history ends with the first whole revision behind either of these. */
#define WINDOW_ROWS ((int64_t)KNOB(watch_window_rows, 1024))
#define WINDOW_BYTES ((size_t)512 * 1024)
/* A larger one needs the consent of watch_stream_limit(). */
#define WINDOW_BYTES_ALWAYS ((size_t)4 << 20)
/* Watchers that one window of history serves. The search for them ends at so many streams in a row
 * whose first lagging watcher wants something else. */
#define WINDOW_MEMBERS 256
#define WINDOW_MISSES 16
/* A flush may spend so many slices' worth on one body, and as much on watchers that fall behind. */
#define FLUSH_SLICES 4
/* What the turn's window may gather, and changes that are matched at once; more is looked for in
 * slices. */
#define TURN_HITS_MAX 8192
#define TURN_CHANGES_MAX 8192
#define TURN_BYTES_MAX ((size_t)32 * 1024 * 1024)
/* From here on a value has a chunk of its own (base/chunk.h), and to refer to it pins nothing else;
 * below, it is copied into the body. */
#define REFER_MIN ((size_t)CHUNK_SHARED_MAX + 1)

#define NO_HIT UINT32_MAX

enum { WINDOW_TURN, WINDOW_HISTORY, WINDOW_COUNT };

/* A group that a window has to do with, and which of its events hit it: a chain through
 * window->hits. */
struct window_group {
    struct watch_group *group; /* with a reference */
    uint32_t first; /* NO_HIT: a watcher of the group is served by the window, and nothing hit it */
    uint32_t last;
};

#define FILTER_MASK ((unsigned)(WATCH_NO_PUT | WATCH_NO_DELETE))
#define GROUP_KEY_LEN_MAX ((1u << 27) - 1)

/* The group of one key is allocated without `span`; the bytes of the key, and of the end, follow: of
 * groups of single keys there may be a million. */
struct watch_group {
    struct list synced;
    uint32_t refs;  /* one for each watcher, and while a window or a loop has it */
    uint32_t slot;  /* its place in hub->turn.groups, if it stands there: else stale */
    uint32_t place; /* in hub->groups */
    uint32_t key_len : 27;
    uint32_t filters : 3; /* of FILTER_MASK */
    uint32_t is_exact : 1;
    uint32_t is_in_tree : 1;       /* true of every span with synced watchers, and of some others */
    struct linmap_node by_range;   /* hub->ranges */
    struct itree_node span;        /* in the tree of hub->spans for its filters */
    struct watch_backlog *backlog; /* of a span: the last one begun, without a reference; or NULL */
};
static_assert(offsetof(struct watch_group, span) == 40, "a million keys are watched");

enum watch_state {
    WATCHER_SYNCED,
    WATCHER_BEHIND,
    WATCHER_IN_WINDOW,
    WATCHER_FUTURE,
};

/* Flags of ours, above the client's. */
enum {
    WATCHER_IS_QUIET = 1 << 8, /* had no event since the last tick */
    WATCHER_HAS_EXTRA = 1 << 9,
    WATCHER_MUST_SCAN = 1 << 10,    /* there was no memory for its backlog; until it is synced */
    WATCHER_IS_TOO_OLD = 1 << 11,   /* its start revision was compacted before it was created */
    WATCHER_IS_REPLAYING = 1 << 12, /* it started in the past, and has never been synced */
};

/* The changes of one group in some revisions, as the key index lists them. */
struct watch_backlog {
    uint32_t refs;                 /* of its users and of the window of history */
    uint32_t users;                /* watchers, all of one group */
    uint64_t store_serial;         /* it is void when the store has been replaced */
    struct keyindex_search search; /* it covers the revisions from search.first to search.last */
    bool is_searched;
    struct key_change *changes; /* the first `unsorted` are a max-heap; the others ascend */
    size_t count;
    size_t cap;
    size_t unsorted;
};

struct backlog_use {
    struct watcher *watcher;
    struct watch_backlog *backlog; /* with a reference */
};

/* What only few watchers need. */
struct watcher_extra {
    struct list progress;    /* stream->progress or ->ticking: WATCH_PROGRESS */
    struct heap_node future; /* hub->future: start above the newest revision */
};

struct watcher {
    struct list link;         /* by state */
    struct linmap_node by_id; /* stream->ids */
    struct watch_stream *stream;
    struct watch_group *group;
    watch_id id;
    int64_t next;
    uint32_t backlog; /* its place in hub->backlogs + 1; 0: it has none */
    uint16_t flags;
    uint8_t state; /* enum watch_state */
    struct watcher_extra extra[];
};
static_assert(sizeof(struct watcher) == 64, "a million watchers are held");

struct watch_stream {
    bool (*may_take)(void *ctx, uint64_t bytes); /* see watch_stream_limit(); may be NULL */
    struct watch_hub *hub;
    const struct watch_sink *sink;
    void *ctx;
    struct list link; /* hub->streams, or hub->closing */
    struct linmap ids;
    watch_id next_id;
    size_t key_bytes;
    size_t progress_count;
    uint32_t behind;
    uint32_t future;
    struct list lagging;
    struct list queue_link;  /* hub->queue */
    struct list progress;    /* watcher_extra */
    struct list ticking;     /* those of `progress` that a tick has still to look at */
    struct list tick_link;   /* hub->ticking */
    struct list answer_link; /* hub->answers: a progress note may be due */
    size_t walk;             /* a place in ids, for closing */
    uint64_t slice;          /* hub->slice in which it was last sent to */
    bool wants_progress;
    bool is_closed;
};

struct window_event {
    struct revision rev;
    bool is_delete;
    bool is_create;
    bool knows_prev; /* `prev` is what the store said */
    struct slice key;
    struct slice kv;
    struct chunk *chunk;
    struct revision prev;
};
struct window_hit {
    uint32_t event;
    uint32_t next;
};
struct watch_window {
    unsigned slot; /* WINDOW_TURN or WINDOW_HISTORY */
    uint64_t serial;
    int64_t first;
    int64_t last; /* of history: 0 before it is whole */
    struct window_event *events;
    size_t event_count;
    size_t event_cap;
    struct window_hit *hits;
    size_t hit_count;
    size_t hit_cap;
    struct window_group *groups;
    size_t group_count;
    size_t group_cap;
    size_t bytes;
};

/* The last body with prev_kv or without, whole or in the making: a revision can have so many
 * events that to encode them takes several slices. */
struct body_cache {
    const struct watch_group *group; /* NULL: nothing is here */
    uint64_t serial;                 /* of the window */
    uint32_t first;                  /* hit that it begins with */
    uint32_t next;                   /* hit to be encoded next; NO_HIT: it is whole */
    int64_t last;                    /* revision up to which the whole body has all events */
    int64_t revision;                /* of the last encoded event */
    size_t prev_len_before;          /* body->prev_len before that revision */
    struct watch_body *body;
};

/* All events of a group in the revisions from `first` to `last`. */
struct recent_body {
    const struct watch_group *group; /* without a reference: freeing it drops its bodies */
    bool wants_prev;
    int64_t first;
    int64_t first_event;
    int64_t last;
    struct watch_body *body;
};

struct recent_bodies {
    struct recent_body all[32]; /* the oldest first, each with a reference to its body */
    size_t count;
    size_t bytes;
};

struct spared_history {
    struct list entries; /* in the order in which the clock hand visits them */
    struct linmap rows;
    struct linmap groups;
    size_t bytes;
    size_t hand_bytes; /* that the hand has yet to pass */
};

struct watch_hub {
    struct watch_options options;
    struct mvcc *store;
    int64_t revision; /* newest that changed() told of */
    int64_t flushed;
    struct slab_pool slabs;      /* of groups and watchers */
    struct linmap ranges;        /* all groups */
    struct watch_group **groups; /* the same, for a walk in steps */
    size_t group_cap;
    size_t exact_count[FILTER_MASK + 1]; /* groups of one key, by their filters */
    struct itree spans[FILTER_MASK + 1]; /* by their filters */
    struct list streams;
    struct list closing;
    struct list ticking;
    struct list answers;
    struct heap future; /* watcher_extra */

    struct watch_window turn;
    size_t turn_changes;  /* matched in this turn */
    size_t turn_arrivals; /* of future watchers, since the last flush */
    bool is_looking;
    struct revision look; /* where looking goes on */
    size_t look_credit;   /* the cost of looking at what has changed since the last slice */
    size_t stale_groups;  /* the synced watchers of groups[0 .. this) predate a snapshot */
    uint64_t store_serial;
    bool is_flushing;

    struct list queue;            /* streams with lagging watchers, served in turn */
    struct backlog_use *backlogs; /* one for each watcher that has a backlog */
    size_t backlog_count;
    size_t backlog_cap;
    size_t backlog_hand;    /* the next candidate for eviction */
    size_t backlog_changes; /* in all backlogs */
    struct watch_window history;
    bool is_open;                  /* the window of history; it has one group */
    struct watch_backlog *backlog; /* that it is filled from; NULL: one key's history, or a scan */
    size_t miss_cost;              /* of the rows that were read for it in vain */
    struct revision resume;        /* where filling goes on */
    int64_t history_end;           /* the window ends before this revision at the latest */
    int64_t history_compact_revision; /* when the window was opened */
    bool is_history_spared;           /* It was opened for a watcher that needs the reserve. */
    struct list members;
    size_t member_count;
    struct chunk_pool pool;        /* for rows of history */
    struct backend_read *prefetch; /* that the window of history waits for; NULL: none */
    unsigned prefetches;           /* since the window has last got a row */
    size_t prev_prefetched;        /* events of the window whose prev_kv has been looked for */

    struct body_cache cache[WINDOW_COUNT][2]; /* by WATCH_PREV_KV */
    struct recent_bodies recent;
    struct spared_history spared;
    uint64_t serial;
    uint64_t slice;
    int cost_left;

    size_t stream_count;
    size_t watcher_count;
    size_t key_bytes; /* of all watchers, shared or not */
    size_t behind_count;
    size_t prev_count; /* watchers with WATCH_PREV_KV */
    uint64_t event_count;
    uint64_t row_count;
    uint64_t body_count;
    uint64_t reserve_count;
};

/* watch.c */
void watch__set_state(struct watcher *watcher, enum watch_state state);
void watch__free_watcher(struct watcher *watcher);
void watch__wake(struct watch_hub *hub);

/* watch_group.c */
void watch__groups_init(struct watch_hub *hub);
void watch__groups_fini(struct watch_hub *hub);
/* Returns the group, with a reference; creates it if there is none. */
struct watch_group *watch__group_get(struct watch_hub *hub, const struct key_range *range,
                                     unsigned filters);
void watch__group_unref(struct watch_hub *hub, struct watch_group *group);
struct key_range watch__group_range(const struct watch_group *group);
/* Call it when the group gets a synced watcher. */
void watch__group_index(struct watch_hub *hub, struct watch_group *group);
/* Takes a group without synced watchers out of its tree, so that changes no longer find it. */
void watch__group_unindex(struct watch_hub *hub, struct watch_group *group);
/* Calls `each` for the groups that want this change, until it returns false: all that have synced
 * watchers, and perhaps others. `each` must not index or unindex a group. */
typedef bool watch_group_fn(void *ctx, struct watch_group *group);
void watch__groups_of(const struct watch_hub *hub, struct slice key, bool is_delete,
                      watch_group_fn *each, void *ctx);
void watch__group_check(const struct watch_hub *hub, const struct watch_group *group);

static inline bool watch__group_wants(const struct watch_group *group, bool is_delete)
{
    return (group->filters & (is_delete ? WATCH_NO_DELETE : WATCH_NO_PUT)) == 0;
}

static inline size_t watch__range_bytes(const struct key_range *range)
{
    return range->from.len + (range->kind == KEY_SPAN ? range->end.len : 0);
}

/* watch_backlog.c */
/* Decides how to read the history of a lagging watcher of a span. Sets *out to a sorted backlog
 * with a reference, or to NULL for a scan. Returns false if its backlog needs another slice. */
bool watch__backlog_choose(struct watch_hub *hub, struct watcher *watcher,
                           struct watch_backlog **out);
/* Gives the watcher a backlog, its group's or an empty one, because scanning finds too few of its events. */
void watch__backlog_begin(struct watch_hub *hub, struct watcher *watcher);
/* Safe if the watcher has none. */
void watch__backlog_drop(struct watch_hub *hub, struct watcher *watcher);
void watch__backlog_unref(struct watch_hub *hub, struct watch_backlog *backlog); /* safe on NULL */
/* Returns the index of the first change at or after `rev`. */
size_t watch__backlog_seek(const struct watch_backlog *backlog, struct revision rev);

/* watch_body.c */
/* Encodes what `watcher` is to get of a window, for `limit` units at most and one event at least.
 * Returns false if more is left to encode. Otherwise sets *out to a body with a reference, or to
 * NULL when nothing hits it. Shared with the one before when that wanted the same. */
bool watch__body_get(struct watch_hub *hub, const struct watch_window *window,
                     const struct watcher *watcher, int64_t limit, struct watch_body **out);
/* Returns the last revision of the body that watch__body_get() has most recently read from history for this watcher. */
int64_t watch__body_last(const struct watch_hub *hub, const struct watcher *watcher);
/* Returns false if that body is unfinished and cannot get more memory. */
bool watch__body_may_grow(const struct watch_hub *hub, const struct watcher *watcher);
void watch__cache_drop(struct watch_hub *hub, unsigned slot);

/* watch_recent.c */
/* Keeps a body that has just been encoded, if that is worthwhile. */
void watch__recent_add(struct watch_hub *hub, const struct recent_body *added);
/* Returns the earliest body of which the watcher lacks every event, or NULL. The watcher may also lack
 * events before it. The result is valid until the next call of the other two functions. */
const struct recent_body *watch__recent_find(const struct watch_hub *hub,
                                             const struct watcher *watcher);
/* Drops the bodies of a group, or all if it is NULL. */
void watch__recent_drop(struct watch_hub *hub, const struct watch_group *group);

/* watch_spared.c */
void watch__spared_init(struct watch_hub *hub);
/* Drops a slice of the entries. Returns true when none is left. */
bool watch__spared_trim(struct watch_hub *hub);
/* Drops all entries, and frees all memory. */
void watch__spared_clear(struct watch_hub *hub);
/* Sets the `kv` and `chunk`, with a reference, of the event at event->rev. Returns false if that row is not kept. */
bool watch__spared_find_row(const struct watch_hub *hub, struct window_event *event);
/* The event's row is not kept yet, and has a chunk of its own. */
void watch__spared_add_row(struct watch_hub *hub, const struct window_event *event);
/* As watch__recent_find() and watch__recent_add(), for a watcher that needs the reserve. */
const struct recent_body *watch__spared_find_body(struct watch_hub *hub,
                                                  const struct watcher *watcher);
void watch__spared_add_body(struct watch_hub *hub, const struct watcher *watcher,
                            const struct recent_body *added);

/* watch_window.c */
void watch__window_begin(struct watch_hub *hub, struct watch_window *window, unsigned slot,
                         int64_t first);
/* Lets go of its events and groups. */
void watch__window_end(struct watch_hub *hub, struct watch_window *window);
void watch__window_fini(struct watch_window *window);
/* The group's hits in this window; NULL: it has nothing to do with it. */
struct window_group *watch__window_find(const struct watch_window *window,
                                        const struct watch_group *group);
struct window_group *watch__window_add(struct watch_window *window, struct watch_group *group);
/* Releases a slice of the events of the window of history. True when none is left. */
bool watch__window_trim(struct watch_hub *hub);
/* Empties the turn's window, and begins looking at its first revision. */
void watch__look_begin(struct watch_hub *hub);
/* Looks through a slice of what a turn has brought too much of. */
void watch__look(struct watch_hub *hub);
enum fill_result {
    FILL_MORE,
    FILL_WHOLE,
    FILL_SPARSE, /* the scan has stopped, because the group wants too few of its rows */
};
/* Takes a slice of history. */
enum fill_result watch__window_fill(struct watch_hub *hub, bool must_scan);

/* watch_prefetch.c */
/* Takes the list. Unless it is empty, the window of history waits for its rows, and true is returned. */
bool watch__prefetch(struct watch_hub *hub, struct read_list *cold);
/* One step of the same for the prev_kvs of the window of history, which is whole. Returns false when
 * the window can be delivered. */
bool watch__prefetch_prev(struct watch_hub *hub);
/* True if a prev_kv of the group's events in this turn is not in memory, or they are too large for
 * one flush. */
bool watch__is_prev_cold(struct watch_hub *hub, const struct watch_group *group);

/* watch_step.c */
/* For a watcher that has all its events up to `revision`: returns the newest revision of which the
 * same is known. */
int64_t watch__complete_through(const struct watcher *watcher, int64_t revision);
/* A watcher of the stream has caught up, or gone: answers a progress request that waits. */
void watch__settled(struct watch_stream *stream);
/* Moves a limited number of future watchers whose start is here. True if more are due. */
bool watch__arrive(struct watch_hub *hub);
/* Its members go back to the queue. */
void watch__give_up_window(struct watch_hub *hub);
/* The synced watchers of the group go on by history, from `revision` at the earliest. Stops at the
 * end of the slice; returns true if none is left. */
bool watch__fall_behind(struct watch_hub *hub, struct watch_group *group, int64_t revision);
/* Everything up to hub->revision has been told to the synced: another turn begins. */
void watch__turn_over(struct watch_hub *hub);

static inline void *watch__owner(const struct watch_stream *stream)
{
    return stream->sink->owner == NULL ? NULL : stream->sink->owner(stream->ctx);
}

/* Returns NULL for the state that has no list. */
static inline struct list *watch__list_of(struct watcher *watcher, enum watch_state state)
{
    switch (state) {
    case WATCHER_SYNCED:
        return &watcher->group->synced;
    case WATCHER_BEHIND:
        return &watcher->stream->lagging;
    case WATCHER_IN_WINDOW:
        return &watcher->stream->hub->members;
    case WATCHER_FUTURE:
        return NULL;
    }
    UNREACHABLE();
}

#endif
