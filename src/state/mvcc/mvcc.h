/* The store: keys and values under one growing revision, over keyindex and backend.
 *
 * A write transaction takes one main revision; its changes count sub revisions from 0. Every
 * change is a row of bucket `key`: a marshalled mvccpb.KeyValue, byte for byte as Go writes it, so
 * that replies and watch events can carry the stored bytes (docs/internals/formats/db.md). Reads are as of a
 * revision; compaction takes the readable past away.
 *
 * It is not the apply layer: requests, sorting, filters, quota and permissions are machine/apply's.
 * It has no clock and no thread: the caller drives compaction steps and runs hash jobs.
 *
 * Ownership: the backend must outlive the store.
 * Threads:   loop thread only, but for mvcc_hash_run().
 * Failure:   a row that the index knows and the backend does not have, or one that is no KeyValue,
 *            is a damaged database and ends the process with a sentence. */
#ifndef STATE_MVCC_H
#define STATE_MVCC_H

#include "base/bytes.h"
#include "base/chunk.h"
#include "base/coll.h"
#include "state/mvcc/keyindex.h"
#include "storage/backend/backend.h"
#include "storage/backend/backend_read.h"

struct mvcc;
typedef int64_t lease_id; /* 0: none */

/* A transaction keeps a list of up to this many changes. A longer one would take as much memory as the index of its keys. */
#define MVCC_CHANGES_MAX 8192

/* One change of a write transaction: what watch needs. */
struct mvcc_change {
    struct revision rev;
    bool is_delete;
    bool is_create;       /* a put that made the key: version 1 */
    struct slice key;     /* inside row */
    struct slice row;     /* as stored: KeyValue; of a delete: only its key */
    struct slice kv;      /* as in an event: row; of a delete: key and mod_revision */
    struct chunk *chunk;  /* holds row and kv: chunk_ref() it to keep them */
    struct revision prev; /* the revision before, for prev_kv; main 0 when there was none */
};

struct mvcc_hooks {
    void *ctx;
    /* `key` now belongs to `lease`, or to none (0). Called for every put and delete, and during
     * mvcc_open() for every row with a lease and what follows on its key. May be NULL. */
    void (*attach)(void *ctx, struct slice key, lease_id lease);
    /* The changes of one revision, after it has become readable. `changes` is NULL if there are more
     * than MVCC_CHANGES_MAX: mvcc_history() has them. May be NULL. */
    void (*changed)(void *ctx, int64_t revision, const struct mvcc_change *changes, size_t count);
    /* A compaction has removed its last row. May be NULL. */
    void (*compacted)(void *ctx, int64_t revision);
};

struct mvcc_options {
    struct backend *backend;
    struct mvcc_hooks hooks;
    uint32_t compact_batch_limit; /* rows removed between two sleeps; 0: 1000 */
    uint32_t compact_sleep_ms;    /* 0: 10 */
    uint64_t retained_bytes_max; /* of rows that compaction copies for detached reads; 0: 256 MiB */
    uint64_t hash_bytes_max; /* of the map of one HashKV, which scans more often instead; 0: any */
    uint64_t hash_seed;      /* random: so that nobody can choose colliding keys for HashKV */
};

/* Reads bucket `key` and rebuilds the index; takes up a compaction that was under way.
 * ERR_CORRUPT: a row is damaged, with a sentence. */
FALLIBLE mvcc_open(const struct mvcc_options *options, struct mvcc **out, struct errbuf *why);
/* The same in steps, between which the loop goes on: mvcc_load() until it does not say ERR_AGAIN.
 * Until then, and after an error, the store is good for mvcc_close() only. */
struct mvcc *mvcc_new(const struct mvcc_options *options);
FALLIBLE mvcc_load(struct mvcc *store, size_t rows_max, struct errbuf *why);
/* Frees about `count_max` keys of a store that is not in use, and returns true if none is left. Only
 * mvcc_drain() and mvcc_close() may follow. */
bool mvcc_drain(struct mvcc *store, size_t count_max);
void mvcc_close(struct mvcc **store); /* no read or hash may be open; safe on NULL */
/* Fails if mvcc_open() would, without the time and memory for an index. */
FALLIBLE mvcc_try_open(struct backend *backend, struct errbuf *why);

/* The key index as bytes, so that a later mvcc_load() need not read all rows: keyindex_write_image().
 * Not while rows are being removed: mvcc_has_image(). */
bool mvcc_has_image(const struct mvcc *store);
bool mvcc_write_image(const struct mvcc *store, struct buf *last, size_t enough, struct buf *out);
/* All parts in their order, between mvcc_new() and mvcc_load(), which reads only what comes after
 * `revision`. ERR_CORRUPT: the store is good for mvcc_close() only. */
FALLIBLE mvcc_read_image(struct mvcc *store, struct slice part, int64_t revision);
/* A read or a hash is open. */
bool mvcc_is_in_use(const struct mvcc *store);

/* Names who knows the lease of each key's newest row, for mvcc_read_bare(). The function returns false
 * for a key of which it does not. */
typedef bool mvcc_lease_fn(void *ctx, struct slice key, lease_id *out);
void mvcc_use_leases(struct mvcc *store, mvcc_lease_fn *lease_of, void *ctx);

/* The newest revision; inside a transaction that has written (and is not suspended), that
 * transaction's. An empty store has 1. */
int64_t mvcc_revision(const struct mvcc *store);
/* Reads below this are refused; -1 when nothing was ever compacted. */
int64_t mvcc_compact_revision(const struct mvcc *store);
/* History is intact from this revision on. It follows the compact revision when mvcc_compact_step() begins to remove its rows. */
int64_t mvcc_history_floor(const struct mvcc *store);

/* Returns false if the key index lacks changes from `revision` on: the tombstones of a large delete at the compact
 * revision. Only mvcc_history() and its variants find those, not the functions for one key or a range. */
bool mvcc_is_indexed(const struct mvcc *store, int64_t revision);
/* Returns `from`, or a later sub revision if all rows in between are such tombstones of keys outside the range. */
struct revision mvcc_skip_unindexed(const struct mvcc *store, const struct key_range *range,
                                    struct revision from);

/* ---- rows ----------------------------------------------------------------------------------- */

/* A stored row, taken apart. All slices lie in raw. */
struct mvcc_row {
    struct slice raw; /* the marshalled KeyValue */
    struct slice key;
    struct slice value;
    int64_t create;
    int64_t mod;
    int64_t version;
    lease_id lease;
};
/* ERR_CORRUPT when it is no KeyValue. Any protobuf encoding is read, not only Go's. */
FALLIBLE mvcc_row_parse(struct slice raw, struct mvcc_row *out);

/* ---- writing -------------------------------------------------------------------------------- */

/* One transaction at a time. What it has written is seen by reads opened inside it at revision 0
 * (current), and only that: they may be kept, and read what was there when they were opened. */
void mvcc_begin(struct mvcc *store);
/* Returns the revision after the put. key.len > 0. */
int64_t mvcc_put(struct mvcc *store, struct slice key, struct slice value, lease_id lease);
/* Deletes every key of the range and returns how many. */
uint64_t mvcc_delete(struct mvcc *store, const struct key_range *range);
/* The same in steps: begun and stepped within one transaction, in which nothing else is written
 * meanwhile. `range`'s slices are borrowed until it is done. */
struct mvcc_delete {
    struct keyindex_iter iter;
    uint64_t count; /* deleted so far */
};
void mvcc_delete_begin(struct mvcc *store, const struct key_range *range, struct mvcc_delete *out);
/* True when it is done. *budget is how many keys may still be looked at. */
bool mvcc_delete_step(struct mvcc *store, struct mvcc_delete *delete, uint64_t *budget);

/* A transaction that goes on in a later turn of the loop. While it is suspended nobody sees any of
 * it: revisions, reads, and history are those of the transaction that ended last. Nothing may be
 * written, compacted or hashed. A delete under way is paused by it; NULL: none is. */
void mvcc_suspend(struct mvcc *store, struct mvcc_delete *delete);
void mvcc_resume(struct mvcc *store);

/* Changes so far in this transaction. */
size_t mvcc_change_count(const struct mvcc *store);
/* Frees a slice of what closed reads and compactions have left. Reads must be paused. True: there is more. */
bool mvcc_tidy(struct mvcc *store, size_t budget);
/* Makes it readable, calls hooks.changed if anything changed, and returns the newest revision. The
 * changes stay valid until the next mvcc_begin(), or mvcc_release_changes(). */
int64_t mvcc_end(struct mvcc *store);
/* The changes keep their rows in memory, and a member that is short of it may admit no next transaction. */
void mvcc_release_changes(struct mvcc *store);
/* Returns NULL if there are more than MVCC_CHANGES_MAX. */
const struct mvcc_change *mvcc_changes(const struct mvcc *store, size_t *count_out);

/* ---- reading -------------------------------------------------------------------------------- */

/* The newest row of one key. False when it does not live. Valid until the next call that writes or
 * turns the loop. For compares, ignore_value, ignore_lease. */
bool mvcc_get(struct mvcc *store, struct slice key, struct mvcc_row *out);
/* A read of one key at the current revision, in one step: its row as stored, or nothing when it
 * does not live. False: the row is longer than len_max or not in memory, and nothing was read. */
bool mvcc_read_one(struct mvcc *store, struct slice key, size_t len_max, struct slice *raw_out);
/* Only create, mod and version. The row is read only if a suspended transaction has changed the key. */
bool mvcc_get_version(struct mvcc *store, struct slice key, struct key_version *out);
/* The same for a guess: it also sees a transaction that is suspended. */
bool mvcc_peek_version(const struct mvcc *store, struct slice key, struct key_version *out);
/* The row of a put at exactly `rev`, for prev_kv. False when compaction has taken it. */
bool mvcc_get_at(struct mvcc *store, struct revision rev, struct mvcc_row *out);

/* The row of `key` as of revision `at`, for prev_kv. False when the key did not live then, and when
 * `at` is below mvcc_history_floor(). */
bool mvcc_get_as_of(struct mvcc *store, struct slice key, int64_t at, struct mvcc_row *out);

/* What an open read still needs: mvcc_read_detach(). */
enum mvcc_read_need {
    MVCC_NEED_ALL,  /* anything as of its revision: compaction waits until it is closed */
    MVCC_NEED_REST, /* the row of the key given last, and the keys and rows after it */
    MVCC_NEED_ROWS, /* any row of its range, through mvcc_read_row() */
    MVCC_NEED_NOTHING,
};

/* A read of a range at a revision. Embed it; open, perhaps measure, next …, close. Rows come in
 * key order. It may live over turns of the loop when paused before each return to it; until it is
 * closed, compaction changes nothing it could still read. */
struct retained_row;
struct mvcc_read {
    struct mvcc *store;
    struct list link;
    struct keyindex_iter iter;
    int64_t at;      /* the revision read */
    uint32_t sub;    /* and of it the changes up to this one; UINT32_MAX: all */
    bool is_current; /* opened at the newest revision, with nothing unfinished above it */
    uint64_t rows;   /* looked up, or about to be */
    uint64_t pages;  /* of the file, read for them */
    struct key_count total;
    bool is_measured;
    struct keyindex_iter measure;
    enum mvcc_read_need need;
    struct revision given;          /* of the key given last; main 0: none */
    struct retained_row *given_row; /* its row, if compaction has removed it */
    struct heap retained;           /* the other removed rows that it needs, the next key first */
};
/* revision <= 0: the current one. `range`'s slices are borrowed until close.
 *
 * ERR_COMPACTED   revision is below the compact revision
 * ERR_FUTURE      revision is above the current one */
FALLIBLE mvcc_read_open(struct mvcc *store, const struct key_range *range, int64_t revision,
                        struct mvcc_read *read);
/* The same as of the moment `other` was opened, which is open still: also when compaction has
 * passed it since. Not of one inside a transaction that has written. */
void mvcc_read_open_beside(const struct mvcc_read *other, const struct key_range *range,
                           struct mvcc_read *read);
/* The newest row of one key as of an open read. False when it did not live. Valid as
 * mvcc_get()'s. */
bool mvcc_read_get(const struct mvcc_read *read, struct slice key, struct mvcc_row *out);
void mvcc_read_close(struct mvcc_read *read);
/* For a read that lasts as long as a client takes. From now on compaction does not wait for it, but
 * copies into memory the rows that it removes and the read needs. It can no longer be measured or
 * rewound: only what `need` covers may be read. It may be called again with MVCC_NEED_NOTHING. */
void mvcc_read_detach(struct mvcc_read *read, enum mvcc_read_need need);
/* How many keys the whole range has, and what their rows take in a RangeResponse. Exact. At the
 * current revision (and outside a transaction's own, older reads) it costs O(log n); at an older
 * one, what has changed since: parts of the index in which nothing has are a step each. *budget,
 * the steps that may still be taken, goes down. False: call again. */
bool mvcc_read_measure(struct mvcc_read *read, uint64_t *budget, struct key_count *out);
/* The same for its first `limit` keys, or the last: O(log n), and only of a read that is_current
 * and has not been paused. */
struct key_count mvcc_read_count(const struct mvcc_read *read, uint64_t limit, bool from_end);
/* Begins at the first key again, or at the last to go backwards. */
void mvcc_read_rewind(struct mvcc_read *read, bool is_reverse);
/* After a rewind: keys outside of `filter`, which is borrowed, need not be given. */
void mvcc_read_filter(struct mvcc_read *read, const struct key_bounds *filter);
/* keyindex_select() over the read's range. Also false if the store has changed since the read's revision. */
bool mvcc_read_select(struct mvcc_read *read, struct key_selection *selection);
/* The next key with what the index knows; no row is touched. False at the end, and when `budget`
 * (may be NULL), the keys that may still be looked at, has come to 0. */
bool mvcc_read_key(struct mvcc_read *read, struct key_version *out, uint64_t *budget);
bool mvcc_read_is_done(const struct mvcc_read *read);
/* Announces how many rows will be looked up, for mvcc_read_defer(). */
void mvcc_read_expect(struct mvcc_read *read, uint64_t rows);
/* The row of a key given, also after a pause: it is there until the read is closed. */
struct slice mvcc_read_row(struct mvcc_read *read, struct revision mod, uint32_t row_len);
/* The same without waiting for the disk. False: the row is not in memory. */
bool mvcc_read_try_row(struct mvcc_read *read, struct revision mod, uint32_t row_len,
                       struct slice *out);
/* Leaves the copying of a row to the reader threads, unless it is not in the file, or is the
 * only row of the read and in the page cache. */
void mvcc_read_defer(struct mvcc_read *read, const struct row_read *row, struct read_list *list);
/* All but the value of a key that was just given, without touching its row. False: the row is needed. */
bool mvcc_read_bare(const struct mvcc_read *read, const struct key_version *version,
                    struct mvcc_row *out);
/* Pauses the read. Call it before anything is written and before the loop turns. The next call goes
 * on after the last row given. */
void mvcc_read_pause(struct mvcc_read *read);

/* The rows with `from` <= main revision, in the order of revisions, tombstones included (kv as in
 * an event is for the caller to make): each(ctx, rev, is_delete, row) until false. Rows of a
 * transaction that has not ended are not among them. For watchers that catch up: a slice is as many
 * rows as `each` takes, and costs O(log n) to begin and then only the rows it is given; the next
 * slice begins at the revision behind the last whole one. */
typedef bool mvcc_history_fn(void *ctx, struct revision rev, bool is_delete, struct slice row);
/* The same from a sub revision on: to go on inside of a large transaction. */
void mvcc_history_from(struct mvcc *store, struct revision from, mvcc_history_fn *each, void *ctx);

/* Returns false only if no key of `range` was put or deleted after revision `since`. It reads no rows,
 * and true may be a guess. */
bool mvcc_may_have_changed(const struct mvcc *store, const struct key_range *range, int64_t since);

/* Counts the first `limit` live keys of `range`, or all if it is 0, in O(log n). It also sees a transaction that
 * is suspended. */
struct key_count mvcc_count(const struct mvcc *store, const struct key_range *range,
                            uint64_t limit);

/* keyindex_search_step(). search->last must not exceed the store's revision. */
bool mvcc_search_step(const struct mvcc *store, const struct key_range *range,
                      struct keyindex_search *search, uint64_t *budget, keyindex_change_fn *each,
                      void *ctx);

/* These three stop at a row that is not in memory, and add what to prefetch to `cold`. */
void mvcc_try_history(struct mvcc *store, struct revision from, mvcc_history_fn *each, void *ctx,
                      struct read_list *cold);
void mvcc_try_key_history(struct mvcc *store, struct slice key, int64_t from, mvcc_history_fn *each,
                          void *ctx, struct read_list *cold);
/* Gives the rows of `changes`, which a search has found and which are sorted by revision. None may be
 * below the compact revision. With `cold` NULL it waits for the disk. */
void mvcc_try_changes(struct mvcc *store, const struct key_change *changes, size_t count,
                      mvcc_history_fn *each, void *ctx, struct read_list *cold);

/* ---- prefetching ---------------------------------------------------------------------------- */

/* backend_is_cold() */
bool mvcc_is_cold(const struct mvcc *store);

struct mvcc_prefetch {
    struct key_range range;
    int64_t revision; /* <= 0: the newest */
    uint64_t limit;   /* of keys, from the front */
    bool is_reverse;
    bool is_bare; /* only the rows for which mvcc_read_bare() would fail */
};
/* Adds those rows that are not in memory to `cold`. *budget is how many keys may still be looked at. */
void mvcc_prefetch(struct mvcc *store, const struct mvcc_prefetch *rows, uint64_t *budget,
                   struct read_list *cold);
/* The same for the row of mvcc_get_as_of(). Returns its length, or 0 if there is none. */
size_t mvcc_prefetch_as_of(struct mvcc *store, struct slice key, int64_t at,
                           struct read_list *cold);

/* The same for the newest rows that keyindex_select() finds. False: it has given up. */
bool mvcc_prefetch_selection(struct mvcc *store, struct key_selection *selection, uint64_t *budget,
                             struct read_list *cold);

/* ---- compaction ----------------------------------------------------------------------------- */

/* Publishes `revision` as compacted and schedules the removal of rows.
 *
 * ERR_COMPACTED   it is compacted already
 * ERR_FUTURE      it is above the current revision */
FALLIBLE mvcc_compact(struct mvcc *store, int64_t revision);
/* Removes a slice of rows. Returns milliseconds until the next step is due (0: the next turn of the
 * loop), or -1 when there is nothing (more) to remove; mvcc_compact() makes there be something
 * again. Not inside a transaction or between backend_begin() and backend_end(). */
int mvcc_compact_step(struct mvcc *store);
/* Rows by which the removal lags behind the writes made since it began. While it is not 0, the next step
 * is due immediately, whatever the last one returned. 0 also while steps cannot help: the removal waits
 * for a read, or the backend is congested. */
uint64_t mvcc_compact_debt(const struct mvcc *store);
/* True if the removal of rows that is in progress waits for this read. For a detached one it does
 * only after retained_bytes_max was reached. */
bool mvcc_read_is_waited_for(const struct mvcc_read *read);
/* Is the removal of rows up to `revision` finished? */
bool mvcc_is_compacted(const struct mvcc *store, int64_t revision);

/* ---- hashes --------------------------------------------------------------------------------- */

/* A hash under way: begin and end on the loop thread, run on any thread. */
struct mvcc_hash;
struct mvcc_hash_result {
    uint32_t hash;
    int64_t current_revision; /* when it was begun */
    int64_t compact_revision;
    int64_t hash_revision; /* up to which rows were hashed */
};
/* HashKV. revision 0: the current one. ERR_COMPACTED: below the compact revision. ERR_FUTURE. Not
 * inside a transaction or between backend_begin() and backend_end(). */
FALLIBLE mvcc_hash_begin(struct mvcc *store, int64_t revision, struct mvcc_hash **out);
/* The hash that a compaction leaves: HashKV at the compact revision as it was before the compaction.
 * It can be begun once, and until the first mvcc_compact_step() of that compaction. */
bool mvcc_hash_compaction_is_due(const struct mvcc *store);
void mvcc_hash_compaction_begin(struct mvcc *store, struct mvcc_hash **out);
/* Hash: the whole backend. */
void mvcc_hash_all_begin(struct mvcc *store, struct mvcc_hash **out);
void mvcc_hash_run(struct mvcc_hash *hash);
/* Frees. fatal() when the run met a damaged page. */
void mvcc_hash_end(struct mvcc_hash **hash, struct mvcc_hash_result *out);

/* ---- observers ------------------------------------------------------------------------------ */

struct mvcc_stats {
    struct keyindex_stats index;
    uint64_t puts;      /* etcd_mvcc_put_total and its like */
    uint64_t put_bytes; /* of their keys and values */
    uint64_t deletes;   /* deletes of a range, whatever they found */
    uint64_t ranges;
    uint64_t txns;           /* of more than one operation */
    uint64_t compacted_rows; /* etcd_debugging_mvcc_db_compaction_keys_total */
    uint64_t open_reads;
    uint64_t retained_bytes; /* of compacted rows that detached reads still need */
};
void mvcc_stats(const struct mvcc *store, struct mvcc_stats *out);
/* Puts, deletes and ranges so far; and what counts one more transaction if there have been several
 * since `before`. For reads: what writes is counted by mvcc_end(). */
uint64_t mvcc_operations(const struct mvcc *store);
void mvcc_count_txn(struct mvcc *store, uint64_t before);

#endif
