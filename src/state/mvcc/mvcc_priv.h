/* Inside the store: mvcc.c (life, transactions, reads), mvcc_history.c, mvcc_compact.c, mvcc_retain.c, mvcc_hash.c. */
#ifndef STATE_MVCC_PRIV_H
#define STATE_MVCC_PRIV_H

#include "base/coll.h"
#include "base/linmap.h"
#include "base/mem.h"
#include "codec/proto/pbwire.h"
#include "state/mvcc/mvcc.h"

#define SCHEDULED_COMPACT SLICE("scheduledCompactRev")
#define FINISHED_COMPACT SLICE("finishedCompactRev")

/* Between the steps of mvcc_load(). */
struct mvcc_loading {
    struct revision last; /* row seen; {1, 0} before the first, {0} before the first step */
    bool has_leases;
    bool is_trial; /* see mvcc_try_open() */
};

/* A row of bucket `key` that the index has forgotten, or never knew: compaction removes it. */
struct orphan {
    int64_t main;
    uint32_t sub;
    uint32_t row_len; /* 0: a tombstone */
};

/* A min-heap, so that they go in the order of revisions, in which they lie in the file. */
struct orphans {
    struct orphan *rows;
    size_t count;
    size_t cap;
    size_t round_max; /* At this count the walk pauses, and the rows are removed. */
};

/* Tombstones at the revision of a compaction stay in the database until the next one, as upstream's do. Those of a large
 * delete leave the index nevertheless: a member that is short of memory accepts no write that would allow a next one. */
struct unindexed {
    int64_t main;
    struct buf subs; /* a bit for each sub revision */
    size_t count;
    struct buf blocks; /* an array of struct unindexed_block, in mvcc_compact.c */
};

/* Rows that compaction has removed and detached reads still need (mvcc_retain.c). */
struct retention {
    struct linmap rows;   /* struct retained_row, by revision */
    struct list released; /* claims of closed reads, freed in slices */
    uint64_t bytes;       /* of rows and claims */
    bool was_full;        /* the walk in progress has met retained_bytes_max */

    /* During one step of the walk. */
    struct mvcc_read **reads; /* detached, and older than the compaction */
    size_t read_count;
    uint64_t work;
    bool is_full;
};

/* Invariants:
 *   1. Every revision in the index is a row of bucket `key`; every other row is an orphan or unindexed.
 *   2. compact >= target >= finished, but for target -1 when no rows are being removed.
 *   3. compact <= revision. */
struct mvcc {
    struct mvcc_options options;
    struct backend *backend;
    struct keyindex *index;
    mvcc_lease_fn *lease_of; /* may be NULL */
    void *lease_ctx;
    int64_t revision; /* of the last transaction that ended */
    int64_t compact;  /* -1: nothing was ever compacted */
    int64_t floor;    /* mvcc_history_floor() */

    bool is_writing;
    bool is_suspended; /* writing, and nobody is to see it */
    struct mvcc_change
        *changes;        /* of the current or last transaction: its first MVCC_CHANGES_MAX */
    size_t change_count; /* of all its changes */
    size_t change_cap;
    struct mvcc_change unlisted; /* the latest one beyond those */

    struct list reads; /* struct mvcc_read */
    uint64_t read_count;
    uint64_t hash_count; /* hashes under way */

    /* All rows of the last compaction are still there, and those of the one before it are gone. */
    bool is_compaction_hash_due;
    int64_t compact_before; /* then: the compact revision that the last compaction found */

    int64_t target;       /* the compaction whose rows are being removed; -1: none */
    int64_t finished;     /* the last whose rows are gone; -1: none */
    uint32_t batch_rows;  /* removed since the last sleep */
    bool is_removing;     /* orphans: until none at or below `target` is left */
    uint32_t ahead;       /* weight of the rows removed since the backend has ended a commit */
    uint64_t commits;     /* that it had ended by then */
    int64_t debt;         /* rows by which the removal lags behind the writes; negative: it leads */
    bool waits_for_reads; /* as the last step found */
    struct orphans orphans;
    struct unindexed unindexed;
    struct keyindex_compaction walk; /* finds them */
    struct retention retention;

    struct mvcc_loading loading;
    struct mvcc_stats stats;
    uint64_t operations_before; /* mvcc_operations() when the transaction began or was resumed, less
                                   what it had done before that */
};

/* The row parts that must be there, or the sentence and the end. */
/* A row without bytes only carries a revision: a restore that bumps the store's revision writes it
 * (etcdutl --bump-revision). It stands for no key, and compaction leaves it. */
static inline bool mvcc__is_bump(struct slice raw, bool is_tombstone)
{
    return raw.len == 0 && !is_tombstone;
}
void mvcc__parse(const struct mvcc *store, struct revision rev, struct slice raw,
                 struct mvcc_row *out);
[[noreturn]] void mvcc__damaged(const struct mvcc *store, struct revision rev, const char *what);
/* The row of a put that the index has. */
struct slice mvcc__row_at(struct mvcc *store, struct revision rev);
/* Goes on with a compaction that was cut short. Call it after mvcc_open() has read the two
 * markers. */
void mvcc__compact_resume(struct mvcc *store, int64_t scheduled);
void mvcc__compact_note_changes(struct mvcc *store, size_t count);
void mvcc__orphan_add(void *store, struct revision rev, uint32_t row_len);
bool mvcc__is_orphan(const struct mvcc *store, struct revision rev); /* slow: for checks */
void mvcc__unindexed_add(void *store, struct revision rev, struct slice key);
void mvcc__compact_fini(struct mvcc *store);
/* True if the removal in progress may take a row of the read's revision. */
bool mvcc__read_is_compacted(const struct mvcc_read *read);

void mvcc__retention_init(struct mvcc *store);
void mvcc__retention_fini(struct mvcc *store);
/* Frees up to `budget` claims of closed reads. True: there are more. */
bool mvcc__retention_tidy(struct mvcc *store, size_t budget);
/* One step of compaction's walk over the index, which copies what detached reads need. False: it
 * cannot continue until reads have released memory. */
bool mvcc__walk_retaining(struct mvcc *store, uint32_t budget);
/* False if there is no copy of this row. */
bool mvcc__retained_row(const struct mvcc *store, struct revision rev, struct slice *out);
/* mvcc_read_key() with MVCC_NEED_REST: merges the index with the retained rows. */
bool mvcc__retained_key(struct mvcc_read *read, struct key_version *out, uint64_t *budget);
void mvcc__retained_release(struct mvcc_read *read);

#endif
