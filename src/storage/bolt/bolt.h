/* bolt: a copy-on-write B+tree of nested buckets in one file, in the bbolt format.
 *
 * A file is an array of pages (docs/internals/formats/bolt.md). Two meta pages take turns in naming the
 * root; everything reachable from the newer valid one is the committed state. A write transaction
 * never touches a page that a committed state uses: it writes new pages, syncs, writes the older
 * meta page, syncs. So a crash at any moment leaves exactly the old or the new state, and a reader
 * keeps its state for as long as it likes while writes go on. That retains the pages of its state
 * and no others.
 *
 * It is not a cache and not a log: a write transaction costs two syncs, so callers batch.
 *
 * Every call verifies the bytes of the file that it uses, however often they have been verified before
 * (bolt_verify.c). A slice that comes back may point into the map: use it soon, or get it again.
 *
 * Ownership: keys and values given to a call are copied before it returns. Slices that come back
 *            live as long as their transaction, also when the row is deleted or replaced later in
 *            it. Bucket handles belong to their transaction; cursors are the caller's storage.
 * Threads:   any number of read transactions on any threads, beside one write transaction on one
 *            other thread; beginning and ending a read is lock-free. One transaction belongs to
 *            one thread at a time. bolt_open, bolt_close and everything about a write transaction
 *            must not run at the same time as each other.
 * Failure:   a damaged file gives ERR_CORRUPT and a sentence naming file and page, never a crash:
 *            nothing read from the file is used before it is checked. An input/output error while
 *            committing leaves the file at its last committed state and the object refusing
 *            further writes, because after a failed sync nobody knows what is on the disk. A full
 *            disk is met before anything is written: the commit is undone and may be tried
 *            again. */
#ifndef STORAGE_BOLT_H
#define STORAGE_BOLT_H

#include "base/bytes.h"

#include <stdint.h>

struct disk;
struct bolt;
struct bolt_tx;
struct bolt_bucket;

#define BOLT_KEY_MAX 32768           /* bytes; a key has at least one */
#define BOLT_VALUE_MAX 2147483646ull /* bytes: 2^31 - 2 */
#define BOLT_DEPTH_MAX 32            /* levels of one tree; a deeper one is damage */
#define BOLT_NEST_MAX 64             /* buckets inside buckets, the root being level 0 */
#define BOLT_FILL_DEFAULT 50         /* percent of a page filled when a node is split */
#define BOLT_NO_FREELIST UINT64_MAX  /* freelist page id of a file that keeps none */

struct bolt_options {
    bool read_only;        /* shared lock, no write transactions, the file must exist */
    bool no_freelist_sync; /* do not write the freelist; found again by a scan on open (etcd) */
    bool no_sync;          /* never sync: for files that are thrown away on a crash */
    bool no_checksums;     /* write pages as bbolt does: for tests that damage them */
    bool no_map;           /* read with pread even where the disk can map */
    bool no_lock; /* with read_only and no_map: beside a writer, so reads may fail or be wrong */
    bool is_new_copy; /* No sync of the file has ever failed, so opening keeps its cached pages. */
    bool lock_memory; /* keep the map in memory, as far as the system lets us */
    uint32_t page_size;        /* bytes, of a new file: a power of two in 1024..65536; 0: 4096 */
    uint64_t initial_map_size; /* bytes of address space to map at once; etcd: 10 GiB. 0: by size */
    uint64_t reserve_bytes;    /* allocated ahead of need, for commits on a full disk; 0: none */
    uint64_t growth_bytes;     /* the file grows by so much more than it has to; 0: 16 MiB */
};

/* ---- life cycle --------------------------------------------------------------------------- */

/* Opens `path`, creating it (mode 0600) when it is missing or empty, and takes flock on it.
 *
 * ERR_LOCKED     another process has it open
 * ERR_CORRUPT    it is no bolt file, or a damaged one
 * ERR_INVALID    options that make no sense
 * others         from the disk */
FALLIBLE bolt_open(struct disk *disk, const char *path, const struct bolt_options *options,
                   struct bolt **out, struct errbuf *why);
/* No transaction may be open. *db becomes NULL; safe on NULL. */
void bolt_close(struct bolt **db);
/* Gives the file another name in the same folder, in place of the file that has it, and syncs the
 * folder; then maps `map_size` bytes at once, as initial_map_size does. No transaction may be open.
 * On failure *has_moved_out tells which side of the rename it was on: when it is false nothing has
 * changed; when it is true nobody knows which of the two files a power failure would leave. */
FALLIBLE bolt_rename(struct bolt *db, const char *path, uint64_t map_size, bool *has_moved_out,
                     struct errbuf *why);

/* ---- transactions -------------------------------------------------------------------------- */

/* Pins the newest committed state. Never waits. End it on any thread. */
struct bolt_tx *bolt_read_begin(struct bolt *db);
void bolt_read_end(struct bolt_tx **tx); /* NULLs; safe on NULL */

/* Begins the one write transaction; ASSERTs that no other is open.
 * ERR_PERM: opened read-only. ERR_CLOSED: an earlier commit met an input/output error. */
FALLIBLE bolt_write_begin(struct bolt *db, struct bolt_tx **out, struct errbuf *why);
/* Makes the changes durable and visible, or, on any error, rolls back. Ends the transaction either
 * way; *tx becomes NULL. ERR_IO: see "Failure" above. ERR_NOSPACE: the file could not grow; the
 * object stays usable. ERR_CORRUPT: damage was met by this or an earlier call of the transaction;
 * the object stays usable. */
FALLIBLE bolt_commit(struct bolt_tx **tx, struct errbuf *why);
void bolt_rollback(struct bolt_tx **tx); /* NULLs; safe on NULL */
/* Makes up the reserve, if it is short and there is room; bolt_stats() tells. A commit does so too.
 * Writer's thread, with no write transaction open. ERR_IO: as for a commit. */
FALLIBLE bolt_restore_reserve(struct bolt *db, struct errbuf *why);

/* The sentence behind the last ERR_CORRUPT, ERR_IO, ERR_INVALID or ERR_TOO_LARGE of this
 * transaction's bucket and cursor calls; "" before the first. */
const char *bolt_tx_why(const struct bolt_tx *tx);
/* The first corruption or read error that any call of this transaction has met, or ERR_OK. */
FALLIBLE bolt_tx_failure(const struct bolt_tx *tx, struct errbuf *why);
/* Lets the reads of one short period share their verification: a mapped page is verified once while
 * `epoch` stays the same. 0, as at first: at every use. For read transactions. */
void bolt_tx_set_epoch(struct bolt_tx *tx, uint64_t epoch);

/* ---- buckets ------------------------------------------------------------------------------- */

/* The bucket that holds the named top-level buckets. */
struct bolt_bucket *bolt_root(struct bolt_tx *tx);

/* The bucket `name` inside `parent`: asking twice gives the same handle.
 * ERR_NOT_FOUND: nothing there. ERR_INVALID: a plain value is there. */
FALLIBLE bolt_bucket(struct bolt_bucket *parent, struct slice name, struct bolt_bucket **out);
/* ERR_EXISTS; ERR_INVALID: an empty name or a plain value there; ERR_TOO_LARGE. */
FALLIBLE bolt_bucket_create(struct bolt_bucket *parent, struct slice name,
                            struct bolt_bucket **out);
/* The one that is there, or a new one. */
FALLIBLE bolt_bucket_ensure(struct bolt_bucket *parent, struct slice name,
                            struct bolt_bucket **out);
/* Deletes it with everything inside; handles of it and of buckets inside are dead.
 * ERR_NOT_FOUND; ERR_INVALID: a plain value is there. */
FALLIBLE bolt_bucket_drop(struct bolt_bucket *parent, struct slice name);

/* How full pages get when a node of this bucket is split: 10..100, for this transaction. High for
 * ascending keys (etcd: 90), the default half for random ones. */
void bolt_bucket_set_fill(struct bolt_bucket *bucket, unsigned percent);

/* A counter kept with the bucket. */
uint64_t bolt_bucket_sequence(const struct bolt_bucket *bucket);
FALLIBLE bolt_bucket_set_sequence(struct bolt_bucket *bucket, uint64_t sequence);

/* ---- rows ---------------------------------------------------------------------------------- */

/* ERR_NOT_FOUND: no such key, or a bucket is there. */
FALLIBLE bolt_get(struct bolt_bucket *bucket, struct slice key, struct slice *out);
/* Inserts or replaces. Keys in ascending order at the end of the bucket take the fast path.
 * ERR_INVALID: an empty key, or a bucket is there, or it is the root bucket, which holds buckets
 * only. ERR_TOO_LARGE: key or value over the limit. */
FALLIBLE bolt_put(struct bolt_bucket *bucket, struct slice key, struct slice value);
/* The same without a copy of the value, which must stay valid until the transaction ends. */
FALLIBLE bolt_put_borrowed(struct bolt_bucket *bucket, struct slice key, struct slice value);
/* Appends rows that the commit pulls from `source`, and writes a few thousand at a time. So their number does not add to
 * the memory of the transaction. There must be at least one. They must ascend and follow all keys of the bucket, which must
 * not be changed afterwards. No pages may be moved. Reads in the transaction see only the first. Errors as for bolt_put().
 *
 * `source` returns false at the end. A key is valid until the next call, a value until the transaction ends. */
typedef bool bolt_source_fn(void *ctx, struct slice *key_out, struct slice *value_out);
FALLIBLE bolt_append(struct bolt_bucket *bucket, bolt_source_fn *source, void *ctx);
/* ERR_NOT_FOUND: nothing was there. ERR_INVALID: a bucket is there. */
FALLIBLE bolt_delete(struct bolt_bucket *bucket, struct slice key);

/* ---- cursors ------------------------------------------------------------------------------- */

struct bolt_item {
    struct slice key;
    struct slice value; /* empty for a bucket */
    bool is_bucket;
};

/* A position in one bucket, in byte order of keys. The caller's storage, no clean-up. It survives
 * changes made to the bucket through other calls: a move then starts from the key it stood on. */
struct bolt_node;
struct bolt_level {
    const struct bolt_node *node; /* or NULL, and then */
    const uint8_t *page;          /* header included */
    size_t len;                   /* bytes of page */
    uint32_t count;
    uint32_t index;
    bool is_leaf;
};
struct bolt_cursor {
    struct bolt_bucket *bucket;
    uint64_t version; /* the bucket's when `level` was filled */
    struct slice key; /* where it stands, when is_placed */
    bool is_placed;
    uint8_t depth;
    struct bolt_level level[BOLT_DEPTH_MAX];
};

void bolt_cursor_init(struct bolt_cursor *cursor, struct bolt_bucket *bucket);
/* Each: ERR_NOT_FOUND when there is no such item. After next() or prev() has run off an end the
 * cursor stays on its last item. next() and prev() need a placed cursor. */
FALLIBLE bolt_cursor_first(struct bolt_cursor *cursor, struct bolt_item *out);
FALLIBLE bolt_cursor_last(struct bolt_cursor *cursor, struct bolt_item *out);
FALLIBLE bolt_cursor_next(struct bolt_cursor *cursor, struct bolt_item *out);
FALLIBLE bolt_cursor_prev(struct bolt_cursor *cursor, struct bolt_item *out);
/* The first item whose key is not less than `key`. */
FALLIBLE bolt_cursor_seek(struct bolt_cursor *cursor, struct slice key, struct bolt_item *out);
/* Deletes the row it stands on; next() and prev() go on from there. ERR_INVALID: it is a bucket.
 * ERR_NOT_FOUND: it was deleted already. */
FALLIBLE bolt_cursor_delete(struct bolt_cursor *cursor);

/* ---- walks --------------------------------------------------------------------------------- */

/* Finds many rows of one bucket, one after the other (bolt_walk.c). What two finds share of the way
 * down is not searched again, so rows that lie near one another are cheap. */
struct bolt_walk;
struct bolt_walk *bolt_walk_new(void);
void bolt_walk_free(struct bolt_walk **walk); /* NULLs; safe on NULL */
/* Makes the walk go over this bucket of a read transaction from now on; NULL: over none. */
void bolt_walk_enter(struct bolt_walk *walk, struct bolt_bucket *bucket);
/* As bolt_get(). */
FALLIBLE bolt_walk_find(struct bolt_walk *walk, struct slice key, struct slice *out);
/* A find that copies bytes [skip, skip + len) of the value and verifies the copy, at a cost that
 * does not depend on the rest of the value. Copies nothing if the value is shorter. */
FALLIBLE bolt_walk_copy(struct bolt_walk *walk, struct slice key, size_t skip, size_t len,
                        uint8_t *to, size_t *value_len_out);
/* Announces the length of the next value, for a walk that may wait for the disk. A page that is not cached then takes one
 * read of about its own length, whereas a page fault would read 128 KiB or more around it. */
void bolt_walk_expect(struct bolt_walk *walk, size_t value_len);
/* Brings all of the leaf of the last successful find into the page cache. */
void bolt_walk_touch(const struct bolt_walk *walk);
/* Leaves that the walk has entered so far: a measure of work. */
uint64_t bolt_walk_pages(const struct bolt_walk *walk);

/* ---- reading without waiting for the disk -------------------------------------------------- */

/* While this is on, a call that needs a page which is not in the page cache fails with ERR_AGAIN and
 * leaves the transaction usable. */
void bolt_tx_set_no_wait(struct bolt_tx *tx, bool is_on);
/* A page that was seen in the page cache is assumed to stay there until this call. Any thread. */
void bolt_forget_cached(struct bolt *db);
/* Brings the bytes of a key or value into the page cache, if they are mapped. */
void bolt_touch(struct slice bytes);

/* Returns crc32c(crc, bytes), for any bytes. If this transaction has just returned them, it has also verified their
 * blocks by CRC, so it does not read whole blocks again. */
uint32_t bolt_tx_crc32c(const struct bolt_tx *tx, uint32_t crc, struct slice bytes);

/* ---- observers ----------------------------------------------------------------------------- */

uint64_t bolt_tx_id(const struct bolt_tx *tx);
/* Bytes up to the high-water mark: what a snapshot of this transaction is long. */
uint64_t bolt_tx_size(const struct bolt_tx *tx);
/* The same without the pages that were free when the state was committed (etcd's dbSizeInUse).
 * What that very commit freed still counts as in use, as in etcd. A file opened read-only is not
 * scanned for free pages: there both are equal. */
uint64_t bolt_tx_size_in_use(const struct bolt_tx *tx);
/* The same without the pages that only readers of older states need. */
uint64_t bolt_tx_size_live(const struct bolt_tx *tx);
uint32_t bolt_page_size(const struct bolt *db);
/* Read transactions open now. Any thread. */
uint64_t bolt_readers(const struct bolt *db);

/* Takes the pages that reads have mapped out of the process's resident memory (they stay in the
 * page cache). Any thread; what the transaction's slices point to stays readable. */
void bolt_tx_forget_pages(struct bolt_tx *tx);

/* The same for whoever goes through very much of the file in order: while a transaction scans, the
 * pages that it gets are remembered, and whenever they add up to BOLT_SCAN_BYTES, as well as at the scan's
 * end, they are let go of. That costs in proportion to those pages, however large the file is. */
#define BOLT_SCAN_BYTES ((uint64_t)8 << 20)
void bolt_tx_set_scanning(struct bolt_tx *tx, bool is_scanning);
/* While a read transaction skims, its cursors do not verify keys and values, so a look at the start of a long value does not
 * read the rest. The caller must verify the same rows by another pass before it uses any result. */
void bolt_tx_set_skimming(struct bolt_tx *tx, bool is_skimming);

struct bolt_stats {
    uint64_t commits;
    uint64_t free_pages;    /* may be allocated by the next write transaction */
    uint64_t pending_pages; /* free in the newest state, kept for pinned readers */
    uint64_t pages_written; /* since open, metas included */
    uint64_t writes;        /* pwrite calls since open */
    uint64_t file_size;     /* bytes */
    uint64_t surplus;       /* of them: for bolt_truncate(), once no other state needs them */
    uint64_t map_size;      /* bytes of address space */
    uint64_t locked_size;   /* bytes of it that are kept in memory: lock_memory */
    uint64_t readers;       /* read transactions open now */
    uint64_t splits;        /* nodes cut in several pages, since open */
    uint64_t merges;        /* nodes merged with a sibling, since open */
    bool is_short;          /* of space: the reserve could not be made up again */
};
/* Writer's thread, or when no write transaction runs. */
void bolt_stats(const struct bolt *db, struct bolt_stats *out);
/* The head of the newest committed state: two states of one file never have the same. */
struct bolt_head {
    uint64_t txid;
    uint64_t root;     /* page */
    uint64_t freelist; /* page, or BOLT_NO_FREELIST */
    uint64_t pages;    /* high-water mark */
};
struct bolt_head bolt_head(const struct bolt *db);
/* Makes the file list its free pages from the next commit on, whatever the options say: the next
 * opening need not look for them in the whole tree. No write transaction may be open. */
void bolt_keep_freelist(struct bolt *db);

/* Length in bytes of a copy of a database, as a snapshot has it, from its first BOLT_HEAD_LEN bytes. False:
 * it is none. */
#define BOLT_HEAD_LEN ((size_t)131072)
bool bolt_copy_len(struct slice head, uint64_t *out);

/* ---- giving space back --------------------------------------------------------------------- */

/* Moves about `budget` pages from the end of the file into free ones nearer to its front, and lets
 * the commit lower the high-water mark over what is free at the end. The last call before
 * bolt_commit(), once a transaction. *moved_out: how many; 0 when none can be moved now. Pages of
 * buckets inside buckets, and those longer than BOLT_MOVE_BYTES, stay where they are. */
#define BOLT_MOVE_BYTES ((uint64_t)16 << 20)
FALLIBLE bolt_move_pages(struct bolt_tx *tx, uint64_t budget, uint64_t *moved_out);
/* Makes the file shorter where neither of the two meta pages nor a reader reaches, by one step; the
 * reserve and room to grow stay. Writer's thread, with no write transaction open. ERR_IO: as for a
 * commit. */
FALLIBLE bolt_truncate(struct bolt *db, bool *is_shorter_out, struct errbuf *why);

/* ---- copies -------------------------------------------------------------------------------- */

/* Copies bytes [offset, offset + len) of a standalone database file holding exactly this read
 * transaction's state, which is bolt_tx_size() long: two fresh meta pages, the pages in use as they
 * are, and zeros in all unused space. For streaming a snapshot in pieces of any size while writes go
 * on. The pages in use are verified in `out`: after ERR_CORRUPT or a read error, discard it; every
 * further call fails, too. ERR_INVALID: a bucket inside of a top-level bucket has pages of its own. */
FALLIBLE bolt_tx_read_at(struct bolt_tx *tx, uint64_t offset, void *out, size_t len,
                         struct errbuf *why);
/* Writes that file to `path` (which must not exist) and syncs it, not its directory. */
FALLIBLE bolt_tx_write_file(struct bolt_tx *tx, const char *path, struct errbuf *why);

/* ---- check --------------------------------------------------------------------------------- */

/* Walks everything reachable in a read transaction and reports the first thing wrong: every page
 * below the high-water mark reachable exactly once or free (in a file that keeps no freelist, what
 * is not reachable is free), page ids and kinds, keys in order and within what their branch says,
 * element bounds, buckets well formed. ERR_CORRUPT with a sentence naming file and page. */
FALLIBLE bolt_check(struct bolt_tx *tx, struct errbuf *why);
/* The same for a file that is not open, such as a snapshot. */
FALLIBLE bolt_check_file(struct disk *disk, const char *path, struct errbuf *why);
/* Verifies every page in use and no more, as opening a file without a freelist for writing does. */
FALLIBLE bolt_verify_pages(struct bolt *db, struct errbuf *why);

/* Reports the progress of long work on a file: show() is called now and then with the bytes that
 * are done. */
struct bolt_progress {
    void (*show)(void *ctx, uint64_t done, uint64_t total);
    void *ctx;
};
/* Sets the progress that bolt_check() reports; borrowed until the transaction ends. */
void bolt_tx_set_progress(struct bolt_tx *tx, const struct bolt_progress *progress);

#endif
