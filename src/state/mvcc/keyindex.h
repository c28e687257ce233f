/* The key index: every key, its newest revision, and the older ones that are still readable.
 *
 * A counted B+tree over the keys. A node holds 8-byte prefixes of its keys, so that most
 * comparisons touch nothing else, and the number and size of the live rows below it, so that
 * counting a range at the newest revision takes O(log n). The record of a key holds its newest
 * revision inline (create, mod, version, length of the stored row); older revisions live in an
 * array beside it that exists only while there are any.
 *
 * A key that was deleted stays, as a tombstone, until compaction passes it.
 *
 * It is not the store: it knows no values and no leases, and does not decide what is compacted;
 * state/mvcc says when, and removes the rows.
 *
 * Ownership: keys are copied. A slice of a key that comes out is valid until the next change.
 * Threads:   loop thread only. */
#ifndef STATE_KEYINDEX_H
#define STATE_KEYINDEX_H

#include "base/bytes.h"
#include "codec/proto/pbwire.h"
#include "storage/revision.h"

struct keyindex;
struct keyindex_node;
struct keyindex_record;

/* Bytes. No protobuf message and no value of the database is longer. */
#define KEYINDEX_KEY_MAX 0x7fffffffu

/* What is known of a key at some revision. */
struct key_version {
    struct slice key;
    struct revision mod;
    uint32_t row_len; /* bytes of the stored row; 0 for a tombstone */
    bool is_newest;   /* no later revision of this key exists: the next two are valid */
    int64_t create;   /* main revision that created the key; 0 for a tombstone */
    int64_t version;  /* 1 for the first put; 0 for a tombstone */
};

/* A set of keys as requests name it. */
enum key_range_kind {
    KEY_ONE,  /* exactly `from` */
    KEY_SPAN, /* from <= key < end */
    KEY_FROM, /* from <= key */
};
struct key_range {
    enum key_range_kind kind;
    struct slice from;
    struct slice end; /* KEY_SPAN only */
};
/* Makes a range from the fields of a request: range_end empty, a single 0 byte, or the end. */
struct key_range key_range_of(struct slice key, struct slice range_end);
bool key_range_has(const struct key_range *range, struct slice key);

/* Inclusive bounds of the create and mod revisions of keys. */
struct revision_span {
    int64_t min;
    int64_t max;
};
struct key_bounds {
    struct revision_span create;
    struct revision_span mod;
};
#define KEY_BOUNDS_ALL ((struct key_bounds){{INT64_MIN, INT64_MAX}, {INT64_MIN, INT64_MAX}})

struct keyindex *keyindex_new(void);
/* Frees about `keys_max` keys, and returns true if none is left. Only keyindex_drain() and
 * keyindex_free() may follow. */
bool keyindex_drain(struct keyindex *index, size_t keys_max);
void keyindex_free(struct keyindex **index); /* safe on NULL */

/* A position in the tree: embedded by the caller, valid until the next change of the index. */
#define KEYINDEX_DEPTH_MAX 12
struct keyindex_place {
    uint64_t epoch;
    bool is_found; /* the key is there, perhaps as a tombstone */
    uint8_t depth; /* nodes on the path */
    uint16_t slot[KEYINDEX_DEPTH_MAX];
    struct keyindex_node *node[KEYINDEX_DEPTH_MAX];
};

/* Looks `key` up for a change. True when it lives; *out is then what there is. *place can be given
 * to one keyindex_put_at() or keyindex_tombstone_at() of the same key. */
bool keyindex_find(struct keyindex *index, struct slice key, struct keyindex_place *place,
                   struct key_version *out);
/* Records a put at `rev`, which must be above the key's newest revision. */
void keyindex_put_at(struct keyindex *index, struct keyindex_place *place, struct slice key,
                     struct revision rev, uint32_t row_len);
/* Records a delete; the key must live. */
void keyindex_tombstone_at(struct keyindex *index, struct keyindex_place *place,
                           struct revision rev);

/* The key as of main revision `at` (INT64_MAX: newest). False when it did not exist then. */
bool keyindex_get(const struct keyindex *index, struct slice key, int64_t at,
                  struct key_version *out);

/* Keys that live and what their rows take as field 2 of a RangeResponse: tag, length, row. */
struct key_count {
    uint64_t keys;
    uint64_t wire_bytes;
};

/* The keys of a range as of a revision, ascending or descending. Embed; may be kept over changes of
 * the index when paused before them. */
struct keyindex_iter {
    const struct keyindex *index;
    struct revision at;
    struct key_range range; /* borrows its slices until fini */
    struct keyindex_place place;
    bool is_reverse; /* descending: set between init and the first next */
    /* May be set at the same time, and is borrowed: keys outside of it need not be given. */
    const struct key_bounds *filter;
    bool is_started;
    bool is_done;
    struct buf last; /* the key after which to go on, when paused */
    bool is_paused;
};
void keyindex_iter_init(struct keyindex_iter *iter, const struct keyindex *index,
                        const struct key_range *range, int64_t at);
/* Only what main revision `at` has done up to and with its change `sub`. Before the first next. */
void keyindex_iter_within(struct keyindex_iter *iter, uint32_t sub);
void keyindex_iter_fini(struct keyindex_iter *iter);
/* False at the end, which is_done tells. `budget`, if not NULL, is how many records may still be
 * looked at, live or not; when it has come to 0 the answer is false too, but not is_done. A subtree
 * without a live key that passes the filter counts as one record, unless it has changed since `at`. */
bool keyindex_iter_next(struct keyindex_iter *iter, struct key_version *out, uint64_t *budget);
/* The same, but only for keys before `stop`, in the iterator's direction. *is_at_stop_out: there are
 * no more of those, and the next call continues after `stop`. */
bool keyindex_iter_next_until(struct keyindex_iter *iter, struct slice stop,
                              struct key_version *out, uint64_t *budget, bool *is_at_stop_out);
void keyindex_iter_pause(struct keyindex_iter *iter);
/* True if `key` is in the part of the range that a paused or new iterator has yet to visit. */
bool keyindex_iter_has_ahead(const struct keyindex_iter *iter, struct slice key);
/* Adds to *total what keyindex_iter_next() would give from here on, until the end (true) or until
 * the budget, the steps that it may take, is used up. Parts of the tree in which nothing has
 * changed since `at` take one step each: so a recent revision costs what has been changed since
 * it. */
bool keyindex_iter_count(struct keyindex_iter *iter, uint64_t *budget, struct key_count *total);

/* The first few live keys of a range by create or mod revision; equal ones by key. */
#define KEYINDEX_SELECT_MAX 32
struct key_selection {
    struct key_range range;
    struct key_bounds filter;
    bool is_by_create;
    bool is_descending;
    size_t wanted; /* from 1 to KEYINDEX_SELECT_MAX */
    /* The result. */
    size_t count;
    struct key_version keys[KEYINDEX_SELECT_MAX];
    uint64_t visits; /* slots looked at, also if it has failed */
};
/* Usually O(log n). Returns false after some thousand visits: the caller then walks the range. */
bool keyindex_select(struct keyindex *index, struct key_selection *selection);

/* What lives now. O(log n), exact. */
struct key_count keyindex_count(const struct keyindex *index, const struct key_range *range);
/* The same of the first `limit` keys of the range, or of the last. */
struct key_count keyindex_count_first(const struct keyindex *index, const struct key_range *range,
                                      uint64_t limit);
struct key_count keyindex_count_last(const struct keyindex *index, const struct key_range *range,
                                     uint64_t limit);
/* What one row of that length takes on the wire. */
static inline uint64_t keyindex_wire_len(uint32_t row_len)
{
    return 1 + pbwire_varint_size(row_len) + row_len;
}

/* Calls each(ctx, rev, is_tombstone) for the revisions of `key` with main >= from, ascending, as
 * long as it returns true. */
typedef bool keyindex_rev_fn(void *ctx, struct revision rev, bool is_tombstone);
void keyindex_revisions(const struct keyindex *index, struct slice key, int64_t from,
                        keyindex_rev_fn *each, void *ctx);

/* Returns false only if the index has no revision above `since` of any key in `range`. The search is
 * bounded, so true may be a guess. */
bool keyindex_may_have_changed(const struct keyindex *index, const struct key_range *range,
                               int64_t since);

struct key_change {
    struct revision rev;
    uint32_t row_len; /* 0: a tombstone */
};

/* A search for all changes of a range in some revisions. It passes over the subtrees without later
 * changes, so its cost depends on the number of changed keys, not on the size of the range or of the
 * history. The index may change between steps. Set the first three fields and zero the rest. */
struct keyindex_search {
    int64_t first; /* main revisions, inclusive */
    int64_t last;
    bool may_skip_puts; /* It also passes over the subtrees without later tombstones. */
    struct buf key;     /* at which the next step continues; the caller frees it */
    int64_t key_first;  /* and the revision of that key; 0: the search has not begun */
};
/* Calls each(ctx, change) in the order of keys. *budget is how many keys and changes may still be
 * visited; every step makes progress. Returns true when the search is complete. */
typedef void keyindex_change_fn(void *ctx, struct key_change change);
bool keyindex_search_step(const struct keyindex *index, const struct key_range *range,
                          struct keyindex_search *search, uint64_t *budget,
                          keyindex_change_fn *each, void *ctx);

/* Returns true for a change so far into its revision that the records of that many keys take noticeable memory. */
bool keyindex_is_bulk(struct revision rev, size_t key_len);

/* A walk that forgets what compaction at main revision `compact` does not keep. It keeps of each key
 * the newest revision <= compact when that is a put, or a tombstone exactly at it. Embed it, set the
 * first two; it may be kept over changes of the index that are above `compact`. */
struct keyindex_compaction {
    int64_t compact;
    /* An earlier walk, of a compaction at this revision, has ended: parts of the tree that have not
     * changed since are passed over. 0: none has. */
    int64_t clean;
    struct buf next; /* the key to go on with */
    bool is_done;
    /* Called with keyindex_compact()'s ctx before a put is forgotten, with the revision that replaced
     * it. False ends the step; the next one asks again. May be NULL. */
    bool (*may_forget)(void *ctx, const struct key_version *put, struct revision replaced);
    /* If not NULL, the tombstones at `compact` that are keyindex_is_bulk() are forgotten too, and reported here instead of to gone(). */
    void (*unindexed)(void *ctx, struct revision rev, struct slice key);
};
void keyindex_compaction_fini(struct keyindex_compaction *walk);
/* Goes on until it is done or `budget` is used up: a key looked at and a revision forgotten take
 * one each, long keys more. Calls gone() for each revision that it forgets, of one key the oldest
 * first. A key is forgotten with its last revision. `row_len` is 0 for a tombstone. */
typedef void keyindex_gone_fn(void *ctx, struct revision rev, uint32_t row_len);
void keyindex_compact(struct keyindex *index, struct keyindex_compaction *walk, uint32_t budget,
                      keyindex_gone_fn *gone, void *ctx);

/* Returns the memory of forgotten keys to the system, by moving those that keep it in use. It visits about `budget` keys,
 * and is a change of the index. Returns true if it has more to do; it is cheap if it has nothing. */
bool keyindex_repack(struct keyindex *index, size_t budget);

/* Restoring: rows of bucket `key` in the order of their revisions. create and version as stored in
 * the row; for a tombstone, row_len 0. A tombstone of an unknown key is remembered, as etcd since
 * 3.5.16 does; one of a key that is deleted already says nothing new and is passed over: false. */
bool keyindex_restore(struct keyindex *index, struct slice key, struct revision rev, int64_t create,
                      int64_t version, uint32_t row_len);

/* The whole index as bytes, in parts, to be read back faster than from the rows (keyindex_image.c).
 * Appends the keys behind *last, which is empty at first, until `out` has `enough` bytes; then true,
 * and *last says where to go on. False: that was the end. The index must not change in between. */
bool keyindex_write_image(const struct keyindex *index, struct buf *last, size_t enough,
                          struct buf *out);
/* Adds the keys of a part; the parts in their order, to an index that got nothing else.
 * ERR_CORRUPT, also for a revision after `newest`: then it is good for keyindex_free() only. */
FALLIBLE keyindex_read_image(struct keyindex *index, struct slice part, int64_t newest);

struct keyindex_stats {
    uint64_t keys_live;  /* etcd_debugging_mvcc_keys_total */
    uint64_t keys_known; /* with the tombstones */
    uint64_t revisions;  /* all that are known */
    uint64_t bytes;      /* heap used, keys included */
    uint64_t key_bytes;  /* of that, the keys themselves */
    uint64_t slabs;      /* of 64 KiB, which hold most of it */
};
void keyindex_stats(const struct keyindex *index, struct keyindex_stats *out);

#endif
