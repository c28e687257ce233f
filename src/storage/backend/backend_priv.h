/* Inside the backend: batches (backend_batch.c), commits (backend_commit.c), merged scans and views (backend_view.c),
 * defragmentation (backend_defrag.c), the scrub (backend_scrub.c), a file that becomes shorter
 * (backend_shrink.c), the reader threads (backend_read.c) and the rest (backend.c). */
#ifndef STORAGE_BACKEND_PRIV_H
#define STORAGE_BACKEND_PRIV_H

#include "base/coll.h"
#include "base/mem.h"
#include "env/loop.h"
#include "storage/backend/backend.h"
#include "storage/bolt/bolt.h"

/* ---- one pending row of a bucket other than `key`: a node of a skip list --------------------- */

#define PENDING_LEVELS 12

struct pending_row {
    struct slice key;
    struct slice value;
    bool is_delete;
    uint8_t levels;
    struct pending_row *next[]; /* `levels` of them */
};

struct pending_map {
    struct pending_row *head[PENDING_LEVELS];
    uint64_t count;
};

/* ---- the rows of bucket `key` in a batch ---------------------------------------------------- */

struct pending_kv {
    struct revision rev;
    const uint8_t *data;
    struct chunk *chunk;
    uint32_t len;
    bool is_tombstone;
    bool is_dead; /* deleted again within the batch: never reaches the disk */
};

struct row_name {
    struct revision rev;
    bool is_tombstone;
};

/* Invariants:
 *   1. rows[] ascends, within a batch and from each batch to the next.
 *   2. gone[] names rows of older batches or of the tree; it is sorted when the batch is sealed,
 *      and before, when gone_is_sorted says so.
 *   3. A sealed batch never changes: other threads read it.
 *   4. A sealed batch carries the meta rows of the last entry that ended before the seal. */
struct batch {
    struct list link; /* in the backend, oldest first */
    uint64_t sequence;
    uint64_t index; /* the consistent index at the seal */
    uint32_t refs;  /* the backend's and the views' */
    bool is_sealed;
    bool gone_is_sorted;
    uint64_t ops;
    uint64_t bytes;     /* of rows[] */
    uint64_t footprint; /* of rows[]: backend_footprint.h */
    uint64_t weight;    /* bytes that it counts for in backend_stats.pending_bytes */
    struct pending_kv *rows;
    size_t row_count;
    size_t row_cap;
    size_t dead_count;      /* of rows[] */
    size_t tombstone_bytes; /* of rows[] */
    struct row_name *gone;
    size_t gone_count;
    size_t gone_cap;
    struct pending_map map[BUCKET_COUNT];
    struct arena arena; /* nodes, keys and values of the maps */
    uint64_t random;    /* heights in the skip lists; the same in every run */
};

struct batch *batch__new(uint64_t sequence);
struct batch *batch__ref(struct batch *batch);
/* True when that was the last reference: the batch is the caller's to free. */
bool batch__unref(struct batch *batch);
/* Lets go of up to `budget` rows. True when the batch is all gone. */
bool batch__free(struct batch *batch, size_t budget);
void batch__seal(struct batch *batch);
void batch__set(struct batch *batch, enum backend_bucket bucket, struct slice key,
                struct slice value, bool is_delete);
void batch__put_row(struct batch *batch, struct revision rev, bool is_tombstone, struct slice row,
                    struct chunk *chunk);
/* True when the row was the batch's own and is now dead. */
bool batch__kill_row(struct batch *batch, struct revision rev);
void batch__note_gone(struct batch *batch, struct revision rev, bool is_tombstone);
void batch__sort_gone(struct batch *batch);
const struct pending_row *batch__find(const struct batch *batch, enum backend_bucket bucket,
                                      struct slice key);
const struct pending_row *batch__seek(const struct batch *batch, enum backend_bucket bucket,
                                      struct slice key);
/* NULL when the batch has no such row, dead or not. */
const struct pending_kv *batch__row(const struct batch *batch, struct revision rev);
bool batch__is_gone(const struct batch *batch, struct revision rev);
/* The first of rows[] / gone[] that is not below `rev`. */
size_t batch__seek_row(const struct batch *batch, struct revision rev);
size_t batch__seek_gone(const struct batch *batch, struct revision rev);

/* ---- scans ---------------------------------------------------------------------------------- */

/* Merges batches[0..count), oldest first, over the tree. */
FALLIBLE backend__scan(struct bolt_tx *tree, struct batch *const *batches, size_t count,
                       enum backend_bucket bucket, struct slice from, struct slice end,
                       backend_each_fn *each, void *ctx, struct errbuf *why);

/* ---- the backend ---------------------------------------------------------------------------- */

/* From this many rows on, as in a large delete, their memory comes from the system, and their commit streams them into the
 * file. Nodes and pages for all would take three times the memory of the tombstones. */
#define BURST_ROWS 16384
/* The same from this many bytes of tombstones on. Nothing else bounds them, whereas puts pause for a commit. */
#define BURST_TOMBSTONE_BYTES ((size_t)2 << 20)

static inline bool backend__is_burst(size_t rows, size_t tombstone_bytes)
{
    return rows >= BURST_ROWS || (rows > 0 && tombstone_bytes >= BURST_TOMBSTONE_BYTES);
}

#define BATCHES_MAX 1024 /* sealed by views between two commits; a view is not begun that often */

struct commit_waiter {
    struct list link;
    uint64_t sequence; /* done when this batch is committed */
    backend_done_fn *done;
    void *ctx;
};

struct backend {
    struct backend_options options;
    struct executor *executor;
    struct bolt *db;
    struct bolt_tx *tree; /* the state as of the last commit that the loop has heard of */
    struct bolt_bucket *bucket[BUCKET_COUNT]; /* of tree */
    struct bolt_walk *walk; /* backend_get_row_near()'s, in bucket `key` of tree */

    struct list batches; /* struct batch, oldest first; the last one is open */
    size_t batch_count;
    struct batch *open;
    uint64_t sealed_weight; /* of the other batches */
    struct chunk_pool pool;
    struct revision last_row; /* the highest put */

    bool is_applying;
    bool is_closing;     /* the executor takes no more jobs, except the next one */
    bool is_retire_busy; /* `retire_job` is in flight. */
    struct job retire_job;
    uint64_t written_ns;   /* the file's last change, as opened or finished */
    bool is_index_dirty;   /* index or term differ from what the last seal carried */
    uint64_t commit_limit; /* backend_limit_commits() */
    bool was_ahead;        /* of that limit, and the pending set has not shrunk since */
    bool is_memory_short;  /* backend_note_memory() */
    uint64_t index;
    uint64_t term;
    struct backend_digest digest; /* as of now; the row has it as of `index` */
    struct buf conf_state;
    bool is_conf_dirty;

    struct list garbage; /* struct batch, committed and unreferenced, freed in slices */
    struct task free_task;

    struct timer timer;
    bool is_due;         /* the interval has passed, or someone asked: commit when possible */
    struct list waiters; /* struct commit_waiter, by sequence */
    uint64_t view_count;
    size_t snapshot_count; /* backend_snapshot_begin() */
    uint64_t commit_count;
    uint64_t committed_bytes; /* of rows of bucket `key`, since opening */

    mono_ns cached_until; /* when bolt_forget_cached() is due */
    mono_ns cold_until;   /* backend_is_cold() */
    uint64_t reader_rows; /* as in backend_stats */
    uint64_t blocking_rows;
    struct readers *readers; /* backend_read.c's; NULL before the first read */

    struct timer exit_timer; /* backend__exit_soon() */
    enum err exit_err;
    struct errbuf exit_why;

    struct defrag *defrag; /* backend_defrag.c's */
    struct scrub *scrub;   /* backend_scrub.c's */
    struct shrink *shrink; /* backend_shrink.c's */

    /* The commit in flight: the executor's from submit to done. */
    struct job job;
    bool is_committing;
    mono_ns commit_start;
    uint64_t commit_ops;
    uint64_t commit_weight;
    uint64_t commit_sequence; /* of the newest batch in it */
    struct batch *commit_batch[BATCHES_MAX];
    size_t commit_batch_count;
    enum err commit_err;
    struct errbuf commit_why;
    bool commit_is_short;     /* the file's reserve is being used up */
    enum backend_space space; /* as the last commit found it */
    bool is_waiting;          /* out of space, and the time of the next try has not come */
};

/* ---- the event loop, if there is one --------------------------------------------------------- */

/* Offline commands open a backend without a loop. Only these functions use options.loop, so that no
 * other code has to remember that: without a loop, the time is always 0 and no timer fires. */

static inline bool backend__has_loop(const struct backend *backend)
{
    return backend->options.loop != NULL;
}

static inline mono_ns backend__now(const struct backend *backend)
{
    return backend__has_loop(backend) ? loop_now(backend->options.loop) : 0;
}

static inline void backend__timer_start(struct backend *backend, struct timer *timer,
                                        uint64_t delay_ns)
{
    if (backend__has_loop(backend)) {
        timer_start(backend->options.loop, timer, backend__now(backend) + delay_ns);
    }
}

static inline void backend__timer_stop(struct backend *backend, struct timer *timer)
{
    if (backend__has_loop(backend)) {
        timer_stop(backend->options.loop, timer);
    }
}

/* Runs the task at the end of this event-loop iteration. Returns false if there is no loop. */
static inline bool backend__task_add(struct backend *backend, struct task *task)
{
    if (backend__has_loop(backend)) {
        loop_task_add(backend->options.loop, LOOP_CLOSE, task);
    }
    return backend__has_loop(backend);
}

/* ---- shared by the backend's files ----------------------------------------------------------- */

bool backend__seal(struct backend *backend);
void backend__unref_batch(struct backend *backend, struct batch *batch);
/* Moves the pinned tree to the newest committed state. */
void backend__tree_pin(struct backend *backend);
/* Call it before every read of the pinned tree, so that a page is verified in each event-loop
 * iteration that reads it. */
void backend__tree_refresh(struct backend *backend);
/* As backend_read_failed(), but the client whose request has met the error gets its response first. */
void backend__exit_soon(struct backend *backend, enum err err, const char *why);
/* A row of the pinned tree alone; damage ends the member. */
bool backend__tree_get(struct backend *backend, enum backend_bucket bucket, struct slice key,
                       struct slice *out);
/* Looks the row up in the pending set. True when that decides: *found_out says how. */
bool backend__pending_row(struct backend *backend, struct revision rev, struct slice *out,
                          bool *found_out);
/* Call it before reads that ask which pages are cached. */
void backend__expire_cached(struct backend *backend);
/* Waits for the reads in progress, and ends the threads. */
void backend__readers_close(struct backend *backend);
/* Starts a commit if one is due. Call it after every write. */
void backend__wrote(struct backend *backend);
/* The sequence of the newest batch that holds anything, or will when the entry being applied ends. */
uint64_t backend__newest_batch(const struct backend *backend);
/* Is everything up to this batch in the file? Also true when the disk is too full for it. */
bool backend__has_committed(const struct backend *backend, uint64_t sequence);
void backend__commit_init(struct backend *backend);
/* Commits all that is pending, on this thread, and ends the backend's jobs. Nothing is written
 * afterwards. */
void backend__commit_rest(struct backend *backend);
/* Stops the timers and the reader threads. Jobs in flight start no others. */
void backend__begin_stop(struct backend *backend);
/* Stops all timers and threads. Nothing is committed in the background afterwards. */
void backend__stop(struct backend *backend);
/* A transaction of the file without any rows. */
FALLIBLE backend__commit_none(struct backend *backend, struct errbuf *why);
/* Something is pending: it is committed when the interval has passed. */
void backend__commit_later(struct backend *backend);
/* Starts a commit if one is wanted and nothing stands in its way. */
void backend__commit_maybe(struct backend *backend);
/* Asks the disk for the pages of the rows that a sealed batch deletes (backend_fetch.c). `tx` has changed nothing yet. */
void backend__fetch_gone(struct bolt_tx *tx, const struct batch *batch);

/* ---- defragmenting (backend_defrag.c) ------------------------------------------------------- */

#define BACKEND_MAP_SIZE ((uint64_t)10 << 30) /* etcd's: address space only */
#define BACKEND_FILL_ASCENDING 90             /* percent: revisions only grow, and so do copies */

void backend__scrub_open(struct backend *backend);
void backend__scrub_stop(struct backend *backend);
void backend__scrub_close(struct backend *backend);

void backend__shrink_open(struct backend *backend);
void backend__shrink_stop(struct backend *backend);
void backend__shrink_close(struct backend *backend);
/* The steps of shrinking the file: before a commit, on the loop; in its transaction and after it,
 * on the executor; and on the loop when the tree is pinned anew. */
void backend__shrink_prepare(struct backend *backend);
FALLIBLE backend__shrink_move(struct backend *backend, struct bolt_tx *tx);
FALLIBLE backend__shrink_truncate(struct backend *backend, struct errbuf *why);
void backend__shrink_finish(struct backend *backend);
/* The commit is worth making without any rows. */
bool backend__shrink_commits(const struct backend *backend);

void backend__defrag_open(struct backend *backend);
/* No reader of an older file may be left. */
void backend__defrag_close(struct backend *backend);
/* Goes on with a defragmentation that waited for a commit to end. True: no commit may begin now. */
bool backend__defrag_turn(struct backend *backend);
/* As backend_commit_began(), for the slice or the swap in flight. */
mono_ns backend__defrag_job_began(const struct backend *backend, uint64_t *bytes_out);
/* Closes files that nobody needs any more. Call it after a reader has ended. */
void backend__defrag_tidy(struct backend *backend);

#endif
