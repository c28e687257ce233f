/* Inside the key index: records and nodes. Shared by keyindex.c (the tree), keyindex_node.c (one
 * node of it), keyindex_record.c (the revisions of one key), keyindex_iter.c, keyindex_changed.c,
 * keyindex_select.c, footprint.c,
 * keyindex_compact.c and keyindex_image.c only. */
#ifndef STATE_KEYINDEX_PRIV_H
#define STATE_KEYINDEX_PRIV_H

#include "base/slab.h"
#include "state/mvcc/footprint.h"
#include "state/mvcc/keyindex.h"

/* One revision of a key that is not its newest. */
struct keyindex_old {
    int64_t main;
    uint32_t sub;
    uint32_t row_len; /* 0: a tombstone */
};

/* What most keys do not need. create and version are the newest revision's.
 *
 * revs[first .. first + count) are the older revisions, ascending. Compaction takes them from the
 * front, so `first` moves and the array is shifted only when half of it is gone. */
struct keyindex_history {
    int64_t create;
    int64_t version;
    uint32_t first;
    uint32_t count;
    uint32_t cap;
    /* The footprint of the older revisions, in FOOTPRINT_UNIT. It wraps around at 64 GiB, which makes the sums too
     * small but keeps them consistent. A wider field would cost every updated key memory. */
    uint32_t units;
    struct keyindex_old revs[];
};

/* A key: 28 bytes and the key itself. Without a history the newest revision is the only one and
 * either the key's first, so that create is mod and version is 1, or a tombstone.
 *
 * A packed record is a tombstone and the one put before it, which takes the place of the pointer and
 * of the tombstone's length. So deleting a key allocates nothing, unless it has older revisions. */
struct keyindex_record {
    union {
        struct keyindex_history *history;
        struct {
            uint64_t age : 40; /* in main revisions before `mod` */
            uint64_t sub : 24;
        } put; /* if is_packed */
    };
    int64_t mod;
    uint32_t sub;
    uint32_t row_len; /* 0: deleted; if is_packed, that of the put */
    uint32_t key_len : 31;
    uint32_t is_packed : 1;
    uint8_t key[];
};
static_assert(offsetof(struct keyindex_record, key) == 28, "the record of a key stays small");

/* 64, so that a word says which keys of a leaf live. */
#define NODE_CAP 64

/* Bytes that the keys of a node share and that are kept in it: those of most real keys. */
#define NODE_SHARED 40

/* Invariants:
 *   1. The keys of record[] share their first `skip` bytes; prefix[i] is
 *      the 8 bytes of record[i]'s key from `skip` on, zero-padded, as a big-endian number;
 *      shared[] has the first of the skipped bytes.
 *   2. record[] is strictly ascending by key. In an inner node record[i] is the first key below
 *      child[i], sum[i] what lives below it, and no revision there is above newest[i]: what lived
 *      below it as of newest[i], and since, is what lives now.
 *   3. Every node but the root has at least one key; all leaves are equally deep.
 *   4. bounds[i] includes the revisions of every live key below child[i]. A change only widens it;
 *      keyindex_select() narrows it again.
 *   5. No tombstone below child[i] is above deleted[i].
 *   6. footprint[i] is the sum of the records' footprints below child[i]. */
struct keyindex_node {
    uint16_t count;
    bool is_leaf;
    uint32_t skip;
    uint64_t live; /* a leaf's: bit i is set when record[i] is not deleted */
    uint8_t shared[NODE_SHARED];
    uint64_t prefix[NODE_CAP];
    struct keyindex_record *record[NODE_CAP];
};

struct keyindex_inner {
    struct keyindex_node node;
    struct keyindex_node *child[NODE_CAP];
    struct key_count sum[NODE_CAP];
    struct footprint footprint[NODE_CAP];
    int64_t newest[NODE_CAP];
    int64_t deleted[NODE_CAP];
    struct key_bounds bounds[NODE_CAP];
};

/* A ring of the latest creations of keys, without gaps, in their order: keyindex_select.c. Those that
 * compaction has passed are dropped, because their records may be freed. */
#define CREATIONS_MAX ((uint64_t)16384)
struct creation {
    const struct keyindex_record *record;
    int64_t create;
};
struct creations {
    struct creation *ring; /* NULL before the first */
    uint64_t first;        /* both modulo CREATIONS_MAX */
    uint64_t end;
};

struct keyindex {
    struct keyindex_node *root; /* an empty leaf at first */
    uint8_t depth;              /* levels, the leaves included */
    uint64_t epoch;             /* changes of the tree's shape */
    struct key_count total;
    struct footprint footprint;
    uint64_t turnover; /* mvcc_footprint_turnover() */
    int64_t newest;    /* revision of all */
    struct keyindex_stats stats;
    struct creations creations;
    struct slab_pool slabs; /* leaves, records and short histories */
    bool is_repacking;
    struct buf repack_from; /* the key with which that continues */
};

/* The last revision of transaction `main`: a read as of it sees all that the transaction has
 * done. */
static inline struct revision end_of(int64_t main)
{
    return (struct revision){.main = main, .sub = UINT32_MAX};
}
static inline struct slice record_key(const struct keyindex_record *record)
{
    return slice_of(record->key, record->key_len);
}
static inline bool record_is_live(const struct keyindex_record *record)
{
    return record->row_len > 0 && !record->is_packed;
}
/* NULL if it has none. */
static inline struct keyindex_history *record_history(const struct keyindex_record *record)
{
    return record->is_packed ? NULL : record->history;
}
static inline int64_t record_create(const struct keyindex_record *record)
{
    return !record_is_live(record)   ? 0
           : record->history != NULL ? record->history->create
                                     : record->mod;
}
static inline int64_t record_version(const struct keyindex_record *record)
{
    return !record_is_live(record) ? 0 : record->history != NULL ? record->history->version : 1;
}

struct keyindex_record *keyindex__record_new(struct keyindex *index, struct slice key);
void keyindex__record_free(struct keyindex *index, struct keyindex_record *record);
/* slab_move() for the record and its history. */
struct keyindex_record *keyindex__record_move(struct keyindex *index,
                                              struct keyindex_record *record);
/* Keeps the newest revision as an older one, and then does what keyindex__record_set() does. */
void keyindex__record_advance(struct keyindex *index, struct keyindex_record *record,
                              struct revision rev, int64_t create, int64_t version,
                              uint32_t row_len);
/* Sets the newest revision. create and version are 0 for a tombstone, whose row_len is 0. */
void keyindex__record_set(struct keyindex *index, struct keyindex_record *record,
                          struct revision rev, int64_t create, int64_t version, uint32_t row_len);
/* Takes the oldest revision of the history, which has one, away. */
void keyindex__record_shift(struct keyindex *index, struct keyindex_record *record);
/* Gives the version of a key as of `at`; false when the key does not exist then. */
bool keyindex__record_get(const struct keyindex_record *record, struct revision at,
                          struct key_version *out);
/* The newest revision <= at, tombstone or not: false when there is none. */
bool keyindex__record_last(const struct keyindex_record *record, struct revision at,
                           struct keyindex_old *out);
/* The i-th revision, oldest first; i below keyindex__record_revs(). */
struct keyindex_old keyindex__record_rev(const struct keyindex_record *record, uint32_t i);
uint32_t keyindex__record_revs(const struct keyindex_record *record);
/* Returns the index of the first of its `count` revisions whose main part is at least `from`. */
uint32_t keyindex__first_rev_from(const struct keyindex_record *record, uint32_t count,
                                  int64_t from);

/* ---- small helpers --------------------------------------------------------------------------- */

static inline struct key_count record_count(const struct keyindex_record *record)
{
    if (!record_is_live(record)) {
        return (struct key_count){0};
    }
    return (struct key_count){.keys = 1, .wire_bytes = keyindex_wire_len(record->row_len)};
}

static inline struct key_count count_add(struct key_count a, struct key_count b)
{
    return (struct key_count){a.keys + b.keys, a.wire_bytes + b.wire_bytes};
}

static inline struct key_count count_sub(struct key_count a, struct key_count b)
{
    return (struct key_count){a.keys - b.keys, a.wire_bytes - b.wire_bytes};
}

#define KEY_BOUNDS_NONE ((struct key_bounds){{INT64_MAX, INT64_MIN}, {INT64_MAX, INT64_MIN}})

static inline void span_add(struct revision_span *span, struct revision_span other)
{
    span->min = other.min < span->min ? other.min : span->min;
    span->max = other.max > span->max ? other.max : span->max;
}

static inline void bounds_add(struct key_bounds *bounds, const struct key_bounds *other)
{
    span_add(&bounds->create, other->create);
    span_add(&bounds->mod, other->mod);
}

static inline bool bounds_overlap(const struct key_bounds *a, const struct key_bounds *b)
{
    return a->create.min <= b->create.max && b->create.min <= a->create.max &&
           a->mod.min <= b->mod.max && b->mod.min <= a->mod.max;
}

/* The record must be live. */
static inline struct key_bounds record_bounds(const struct keyindex_record *record)
{
    int64_t create = record_create(record);
    return (struct key_bounds){{create, create}, {record->mod, record->mod}};
}

static inline struct keyindex_inner *inner_of(struct keyindex_node *node)
{
    ASSERT(!node->is_leaf);
    return CONTAINER_OF(node, struct keyindex_inner, node);
}

static inline const struct keyindex_inner *inner_of_const(const struct keyindex_node *node)
{
    ASSERT(!node->is_leaf);
    return (const struct keyindex_inner *)(const void *)node;
}

static inline uint64_t prefix_of(struct slice key, size_t skip)
{
    if (key.len >= skip + 8) {
        return get_be64(key.data + skip);
    }
    uint64_t prefix = 0;
    for (size_t i = skip; i < skip + 8; i++) {
        prefix = prefix << 8 | (i < key.len ? key.data[i] : 0);
    }
    return prefix;
}

static inline uint32_t common_len(struct slice a, struct slice b)
{
    size_t len = a.len < b.len ? a.len : b.len;
    size_t i = 0;
    while (i + 8 <= len && memcmp(a.data + i, b.data + i, 8) == 0) {
        i += 8;
    }
    while (i < len && a.data[i] == b.data[i]) {
        i++;
    }
    return (uint32_t)i;
}

static inline uint64_t bits_below(unsigned slot)
{
    return slot >= 64 ? UINT64_MAX : (UINT64_C(1) << slot) - 1;
}

/* ---- places (keyindex.c) --------------------------------------------------------------------- */

/* Moves the place to `key`, or to where it would be, which may be past the last slot of a leaf. */
void keyindex__place_seek(const struct keyindex *index, struct slice key,
                          struct keyindex_place *place);
/* Moves the place from a slot that may be past the last of its leaf to the next key. False at the
 * end. */
bool keyindex__place_settle(struct keyindex_place *place);
/* Takes the key at the place, which does not live, out of the tree. Invalidates all places. */
void keyindex__place_remove(struct keyindex *index, struct keyindex_place *place);

static inline struct keyindex_record *keyindex__place_record(const struct keyindex_place *place)
{
    unsigned leaf = place->depth - 1u;
    ASSERT(place->slot[leaf] < place->node[leaf]->count);
    return place->node[leaf]->record[place->slot[leaf]];
}

/* ---- footprints (footprint.c) ---------------------------------------------------------------- */

/* Returns what one revision of the record adds to history->units. */
uint32_t keyindex__revision_units(const struct keyindex_record *record, uint32_t row_len);
struct footprint keyindex__record_footprint(const struct keyindex_record *record);
/* Returns the sum of the slots before `end`. */
struct footprint keyindex__node_footprint(const struct keyindex_node *node, unsigned end);
/* Updates the sums above the record at the place. */
void keyindex__place_resize(struct keyindex *index, struct keyindex_place *place,
                            struct footprint before, struct footprint after);

/* ---- creations (keyindex_select.c) ----------------------------------------------------------- */

void keyindex__creation_add(struct keyindex *index, const struct keyindex_record *record);
/* Drops those up to main revision `until`. */
void keyindex__creations_drop(struct keyindex *index, int64_t until);

/* ---- nodes (keyindex_node.c) ----------------------------------------------------------------- */

struct keyindex_node *keyindex__node_new(struct keyindex *index, bool is_leaf);
void keyindex__node_free(struct keyindex *index, struct keyindex_node *node);
/* Chooses the largest skip: what the first and the last key share. */
void keyindex__node_fit(struct keyindex_node *node);
/* `key` is any of the node's keys, one that is about to join included. */
void keyindex__node_share(struct keyindex_node *node, struct slice key, uint32_t skip);
/* Lowers skip if `key`, which is about to join, does not share that much with `other`. */
void keyindex__node_admit(struct keyindex_node *node, struct slice key, struct slice other);
/* The first slot whose key is not less than `key`. */
unsigned keyindex__node_search(const struct keyindex_node *node, struct slice key, bool *found_out);
/* The slot of the child that may have `key`: the last whose first key is not above it. */
unsigned keyindex__inner_search(const struct keyindex_node *node, struct slice key);
/* What lives in slots [from, to). */
struct key_count keyindex__node_sum(const struct keyindex_node *node, unsigned from, unsigned to);
/* The bounds of the node's live keys: exact for a leaf, else those of its children. */
struct key_bounds keyindex__node_bounds(const struct keyindex_node *node);
void keyindex__node_insert(struct keyindex_node *node, unsigned slot,
                           struct keyindex_record *record, struct keyindex_node *child,
                           struct key_count sum, int64_t newest);
void keyindex__node_remove(struct keyindex_node *node, unsigned slot);
/* Moves slots [from, count) of `source` behind the last of `target`. Prefixes are for the caller:
 * keyindex__node_fit() both. */
void keyindex__node_move(struct keyindex_node *target, struct keyindex_node *source, unsigned from);
/* How `key` stands to what the keys of the node share: <0, 0 (it begins so too), >0. */
int keyindex__node_compare_shared(const struct keyindex_node *node, struct slice key);

#endif
