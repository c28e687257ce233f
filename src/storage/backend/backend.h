/* The backend: rows in buckets, in memory at once and on disk soon after.
 *
 * What is written lands in the pending set and can be read at once. The pending set is a list of
 * batches, oldest first: the last one is open and gathers, those before it are sealed. Every batch
 * interval, or when the open batch is full, the sealed ones go to disk in one transaction of the
 * B+tree file (storage/bolt), made on an executor of the backend's own. A read looks through the
 * batches from the newest to the oldest and then in the tree, pinned as of the last commit that
 * the loop has heard of. The loop never waits for a commit; at most one is in flight.
 *
 * Backpressure: the backend never refuses a write. The owner stops writing while
 * backend_is_congested(), which bounds the pending set and the memory of a commit.
 *
 * It is not a transaction manager: there is one writer, the loop, and nothing is rolled back.
 *
 * The consistent index. Applying a log entry happens between backend_begin() and backend_end();
 * a batch is only ever sealed outside of that, and its transaction carries the index, term and
 * configuration state of the last entry that ended. So the rows of an entry and its index reach
 * the disk together or not at all (etcd issue 13766).
 *
 * Ownership: keys and values are copied, but for the rows of the `key` bucket, which are taken by
 *            reference to their chunk.
 * Threads:   the loop thread; a view may be read on any one thread.
 * Failure:   a commit that fails, and a damaged page met by a read, end the process with a
 *            sentence (fatal()): the kernel may have dropped the pages it could not write, so a
 *            second try could falsely succeed. A full disk is another matter: bolt meets it before
 *            it writes anything, so the rows stay pending, the owner is told (on_space), and the
 *            commit is tried again until there is room (server/background/space/space.c). */
#ifndef STORAGE_BACKEND_H
#define STORAGE_BACKEND_H

#include "base/bytes.h"
#include "base/chunk.h"
#include "env/env.h"
#include "storage/revision.h"

struct backend;
struct loop;

/* The top-level buckets, in the order of their names (docs/internals/formats/db.md). */
enum backend_bucket {
    BUCKET_ALARM,
    BUCKET_AUTH,
    BUCKET_AUTH_ROLES,
    BUCKET_AUTH_USERS,
    BUCKET_CLUSTER,
    BUCKET_KEY,
    BUCKET_LEASE,
    BUCKET_MEMBERS,
    BUCKET_MEMBERS_REMOVED,
    BUCKET_META,
    BUCKET_COUNT,
};
const char *backend_bucket_name(enum backend_bucket bucket);

/* What one commit did, for metrics. */
struct backend_commit {
    uint64_t ops;      /* puts and deletes written */
    uint64_t total_ns; /* from handing over to hearing back: etcd_disk_backend_commit_duration */
};

/* How much room there is on the disk, in the order of trouble. */
enum backend_space {
    BACKEND_SPACE_OK,
    BACKEND_SPACE_LOW, /* commits use up the file's reserve: take nothing large any more */
    BACKEND_SPACE_OUT, /* the last commit did not fit: rows gather in memory */
};

/* At this size of the pending set, writes wait for the commit in flight: up to 0.25 s at 125 MB/s, 1.6 s at 20 MB/s.
 * Commits are then some 16 MB each, so that two syncs of 25 ms take little of the throughput. */
#define BACKEND_PENDING_BYTES_MAX ((uint64_t)32 << 20)

struct bolt;
struct backend_options {
    struct env *env;
    struct loop *loop; /* for the batch interval; NULL: commit when full or asked */
    const char *path;  /* of the database file; its folder exists */
    struct bolt *file; /* backend_open_received()'s, taken and renamed to `path`; or NULL */
    uint32_t batch_interval_ms; /* 0: 100 */
    uint32_t batch_limit;       /* ops in a batch; 0: 10000 */
    uint64_t pending_bytes_max; /* for backend_is_congested(); 0: BACKEND_PENDING_BYTES_MAX */
    bool saves_memory; /* A defragmentation uses small transactions, at the cost of more fsyncs. */
    bool no_sync;      /* --unsafe-no-fsync */
    bool lock_memory;  /* --memory-mlock */
    uint64_t scrub_interval_ns; /* from one reading of the whole file to the next; 0: never */
    const char *scrub_dir;      /* keeps the scrub's progress across restarts; NULL: none does */
    uint64_t reserve_bytes;     /* allocated in the file ahead of need; 0: none */
    void (*on_commit)(void *ctx, const struct backend_commit *commit); /* may be NULL */
    /* Called when the space has changed; `why` names the file. May be NULL. */
    void (*on_space)(void *ctx, enum backend_space space, const char *why);
    void *ctx;
};

/* Opens or creates the database and the buckets that are missing.
 *
 * ERR_LOCKED    another process has it open
 * ERR_CORRUPT   it is damaged, or no database
 * ERR_IO        the system refused (or another error of the disk) */
FALLIBLE backend_open(const struct backend_options *options, struct backend **out,
                      struct errbuf *why);
/* The part of backend_open() that reads the whole file, on any thread, for a received database that has been synced
 * and still has another name. It uses only the options of the file, and has the same errors. */
FALLIBLE backend_open_received(const struct backend_options *options, const char *path,
                               struct bolt **out, struct errbuf *why);
/* Commits what is pending, waits for that, and frees. No view may be open. Safe on NULL. What does
 * not fit on a full disk is dropped: its entries are in the log and are applied again at the next
 * start. */
void backend_close(struct backend **backend);
/* Closes a database that was only read, without allocating its reserve: the file stays as it was. Safe on NULL. */
void backend_close_unchanged(struct backend **backend);

/* The first half of backend_close(): commits what is pending and waits for that; the file then lists
 * its free pages, so that the next start need not look for them. What is left is reading and
 * backend_close(). False: not everything is in the file, because the disk is full. */
bool backend_finish(struct backend *backend);
/* Tells which state of which database this is. Call it after backend_finish(), or right after
 * backend_open(). Two are equal only when no program has written to the file in between. */
#define BACKEND_FINGERPRINT_LEN 64
void backend_fingerprint(const struct backend *backend, uint8_t out[BACKEND_FINGERPRINT_LEN]);

/* ---- applying an entry --------------------------------------------------------------------- */

/* Between these two nothing is sealed. Not nested. What is written outside of them (compaction's
 * deletes, a lease's checkpoint) goes with the index of the last entry that ended. */
void backend_begin(struct backend *backend);
void backend_end(struct backend *backend, uint64_t index, uint64_t term);
bool backend_is_applying(const struct backend *backend);

/* The consistent index, as stored or as of the last backend_end(); 0 when there is none. */
uint64_t backend_consistent_index(const struct backend *backend);
/* The consistent index in the file: everything up to it is there. */
uint64_t backend_committed_index(struct backend *backend);
uint64_t backend_term(const struct backend *backend);
/* Returns true if bucket "key" had a row when it was opened, or has got one since. */
bool backend_has_revisions(const struct backend *backend);
/* The JSON of row meta/confState, written with the batch from now on. Copied. */
void backend_set_conf_state(struct backend *backend, struct slice json);
/* Without an entry: a data directory is made by a tool. The digest is not known then. */
void backend_set_consistent_index(struct backend *backend, uint64_t index, uint64_t term);

/* ---- the digest of what entries did -------------------------------------------------------- */

/* A sum over the rows that entries have put into bucket `key`. Members that have applied the same entries
 * have the same sum, after a restart, too, and with another member's database. It is kept behind the
 * consistent index, in the same row: other programs do not look there, and take it away when they write the
 * row. Then it is not known, and counts on from 0 until the leader says what it should be. */
struct backend_digest {
    uint64_t sum;
    bool is_known;
};
struct backend_digest backend_digest(const struct backend *backend);
/* Adds `offset`. From now on it is known. */
void backend_correct_digest(struct backend *backend, uint64_t offset);

/* ---- rows of any bucket but `key` ----------------------------------------------------------- */

void backend_put(struct backend *backend, enum backend_bucket bucket, struct slice key,
                 struct slice value);
void backend_delete(struct backend *backend, enum backend_bucket bucket, struct slice key);
/* *out is valid until the next call that writes or turns the loop. False when it is not there. */
bool backend_get(struct backend *backend, enum backend_bucket bucket, struct slice key,
                 struct slice *out);
/* Calls each(ctx, key, value) in byte order for the keys of [from, end), end of length 0: to the
 * last. Stops when it returns false. `each` must not write. */
typedef bool backend_each_fn(void *ctx, struct slice key, struct slice value);
void backend_scan(struct backend *backend, enum backend_bucket bucket, struct slice from,
                  struct slice end, backend_each_fn *each, void *ctx);

/* ---- rows of bucket `key` ------------------------------------------------------------------- */

/* Space for a row that will be given to backend_put_row(): `len` bytes in a chunk shared by the
 * rows around it. *chunk_out carries a reference for the caller. */
uint8_t *backend_row_alloc(struct backend *backend, size_t len, struct chunk **chunk_out);
/* Adds the row; `rev` must be above every revision put before. Takes its own reference to `chunk`,
 * in which `row` lies. */
void backend_put_row(struct backend *backend, struct revision rev, bool is_tombstone,
                     struct slice row, struct chunk *chunk);
/* Takes a row away; it must be there. */
void backend_delete_row(struct backend *backend, struct revision rev, bool is_tombstone);
/* The row of a put, valid until the next call that writes or turns the loop. */
bool backend_get_row(struct backend *backend, struct revision rev, struct slice *out);
/* The same for whoever reads many rows: cheap when the row lies near the one that was looked up
 * this way last. */
bool backend_get_row_near(struct backend *backend, struct revision rev, struct slice *out);
/* The two above without waiting for the disk. ERR_NOT_FOUND: there is no such row. ERR_AGAIN: it is
 * not in memory; storage/backend/backend_read.h reads it on another thread. */
FALLIBLE backend_try_row(struct backend *backend, struct revision rev, struct slice *out);
FALLIBLE backend_try_row_near(struct backend *backend, struct revision rev, struct slice *out);
/* True if a row has been missing from memory in the last minutes. Only then is it worth looking ahead
 * for the rows that some work will need. */
bool backend_is_cold(const struct backend *backend);
/* Leaves that such reads have entered so far: a measure of work. */
uint64_t backend_pages_read(const struct backend *backend);

/* ---- reading it all, as of a moment --------------------------------------------------------- */

/* A consistent view of everything at the moment of backend_view_begin(), pending rows included.
 * Begun and ended on the loop thread, read on any one thread. It pins pages of the file: end it
 * soon. Must not be begun between backend_begin() and backend_end(). */
struct backend_view;
struct backend_view *backend_view_begin(struct backend *backend);
void backend_view_end(struct backend_view **view);
/* As backend_scan(); keys of bucket `key` are REVISION_LEN or TOMBSTONE_LEN bytes. Slices are
 * valid until the view ends. Another thread gets an error and a sentence instead of fatal(). */
FALLIBLE backend_view_scan(struct backend_view *view, enum backend_bucket bucket, struct slice from,
                           struct slice end, backend_each_fn *each, void *ctx, struct errbuf *why);
/* As backend_view_scan() of bucket `key`, but the rows are not verified. Use no result before a scan of the same rows
 * has succeeded. */
FALLIBLE backend_view_skim(struct backend_view *view, struct slice from, backend_each_fn *each,
                           void *ctx, struct errbuf *why);
/* Extends a CRC-32C by the key and the value of the row that a scan of this view is at. */
uint32_t backend_view_crc32c(const struct backend_view *view, uint32_t crc, struct slice key,
                             struct slice value);
/* CRC-32C over every bucket: its name, then its keys and values, but for meta/consistent_index,
 * meta/term and meta/storageVersion. Equal to etcd's Maintenance.Hash. */
FALLIBLE backend_view_hash(struct backend_view *view, uint32_t *out, struct errbuf *why);

/* Rows of bucket `key` from `from` on, in order, seen by the loop thread itself and cheap to begin:
 * each(ctx, key, row) until it returns false. `each` must not write. */
void backend_scan_rows(struct backend *backend, struct revision from, backend_each_fn *each,
                       void *ctx);
/* The same, but it stops where it would have to wait for the disk, and then returns false. `each`
 * must not use the backend. */
bool backend_try_scan_rows(struct backend *backend, struct revision from, backend_each_fn *each,
                           void *ctx);

/* ---- committing ----------------------------------------------------------------------------- */

/* Calls done(ctx) on the loop thread once everything written before this call is on disk. Inside
 * backend_begin/end it covers what that entry has still to write, too. Never calls from inside. */
typedef void backend_done_fn(void *ctx);
void backend_force_commit(struct backend *backend, backend_done_fn *done, void *ctx);
/* Starts to commit the entries that the file lacks. Returns true if it lacks none, or if waiting might not help, because
 * the disk is full or the WAL lacks some. */
bool backend_flush_entries(struct backend *backend);
/* Keeps the changes of entries after `index` out of the file, because the WAL lacks them. Until they are committed, the
 * pending set may be twice as large. Lift the limit with UINT64_MAX, which is the default, before closing. */
void backend_limit_commits(struct backend *backend, uint64_t index);
/* While memory is short, the pending set has a quarter of its limit, and so has the memory of a commit. */
void backend_note_memory(struct backend *backend, bool is_short);
/* Forgets whom backend_force_commit() would call: for a stop that cannot wait for space. */
void backend_forget_waiters(struct backend *backend);
/* Commits what is pending, as far as there is room; on_space tells of a change. */
void backend_retry(struct backend *backend);
/* True while the pending set is at pending_bytes_max. A commit that reduces it is then in flight, or
 * begins when the entry being applied ends and the WAL allows. Never true on a full disk, where only further entries
 * (deletions, a compaction) can make room. */
bool backend_is_congested(const struct backend *backend);
/* Returns the bytes that can be written before that, or UINT64_MAX while the pending set is below half of
 * its limit: the commits keep up then. */
uint64_t backend_room(const struct backend *backend);
/* Returns when the commit in flight began, and sets the bytes of its rows; 0 if there is none. A step of a
 * defragmentation counts as one, because no commit may reveal a disk that hangs during it. */
mono_ns backend_commit_began(const struct backend *backend, uint64_t *bytes_out);
enum backend_space backend_space(const struct backend *backend);

/* Lets go of the file's pages that reading has made resident. For whoever has read all of it. */
void backend_forget_pages(struct backend *backend);

/* The newest committed state, for streaming a snapshot of the file while writes go on
 * (bolt_tx_read_at, on any thread): force a commit first, begin in its callback. End it before
 * backend_close(). If it has met corruption or a read error, the process exits shortly after its end,
 * so that a sound member takes over. */
struct bolt_tx;
struct bolt_tx *backend_snapshot_begin(struct backend *backend);
/* The consistent index of the state that is read, in any member's database; 0 when there is none. */
uint64_t backend_snapshot_index(struct bolt_tx *tx);
/* True if that index is stored with a digest, which only etcd.c writes. */
bool backend_snapshot_has_digest(struct bolt_tx *tx);
void backend_snapshot_end(struct backend *backend, struct bolt_tx **tx); /* NULLs; safe on NULL */

/* ---- defragmenting -------------------------------------------------------------------------- */

/* Rewrites the file without holes while everything goes on, and calls done() on the loop thread,
 * never from inside. A request that comes while one is under way gets another one afterwards. On
 * failure the old file is the database as before, and `why` (valid during the call) says what went
 * wrong:
 *
 * ERR_NOSPACE, ERR_IO, …   the new file could not be made
 * ERR_CORRUPT              the old one is corrupt; the process exits after done()
 * ERR_CLOSED               the backend is closed
 * others                   what it was canceled with */
typedef void backend_defrag_fn(void *ctx, enum err err, const char *why);
void backend_defrag(struct backend *backend, backend_defrag_fn *done, void *ctx);
/* Gives up, soon, and answers with this: one that is about to replace the file still does. */
void backend_defrag_cancel(struct backend *backend, enum err err, const char *why);
bool backend_is_defragmenting(const struct backend *backend);

/* ---- giving space back ---------------------------------------------------------------------- */

/* Makes the file give back to the file system what has been free in it for `delay_ns`, a little
 * with each commit, and makes commits for it when there are none. 0: nothing, as after opening.
 * `is_urgent`: all that is free, without waiting. Needs a loop. */
void backend_set_shrink(struct backend *backend, uint64_t delay_ns, bool is_urgent);

/* ---- observers ------------------------------------------------------------------------------ */

/* What is read makes no sense: says so, names the file and ends the process. */
[[noreturn]] __attribute__((format(printf, 2, 3))) void
backend_damaged(const struct backend *backend, const char *format, ...);
/* Ends the process after a read has failed with `err`. Only what is not an I/O error counts as corruption. */
[[noreturn]] void backend_read_failed(const struct backend *backend, enum err err, const char *why);
const char *backend_path(const struct backend *backend);
/* A view, a snapshot or a defragmentation is under way, or a commit is waited for: it cannot be
 * closed yet. */
bool backend_is_in_use(const struct backend *backend);

struct backend_stats {
    uint64_t size;          /* bytes: high-water mark times page size, as etcd's dbSize */
    uint64_t size_in_use;   /* without the free pages */
    uint64_t size_live;     /* also without those that only open views retain */
    uint64_t commits;       /* since opening */
    uint64_t pending_ops;   /* not committed yet */
    uint64_t pending_bytes; /* their memory, and an estimate of the pages that deletes rewrite */
    uint64_t open_views;
    uint64_t reader_rows;   /* read by the reader threads, since opening */
    uint64_t blocking_rows; /* for which the loop itself has waited for the disk */
};
void backend_stats(const struct backend *backend, struct backend_stats *out);
/* Right after opening: how much of the database's address space lock_memory keeps in memory, and
 * how much there is. */
uint64_t backend_locked_bytes(const struct backend *backend, uint64_t *of_out);

struct backend_scrub_stats {
    uint64_t pages;         /* looked at since opening */
    uint64_t passes;        /* of the whole file, finished */
    uint64_t unsealed;      /* pages without a checksum in the last one */
    uint64_t record_errors; /* failures to read or write the file in scrub_dir */
    bool is_under_way;
};
void backend_scrub_stats(const struct backend *backend, struct backend_scrub_stats *out);

#endif
