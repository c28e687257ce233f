/* Commits batches of rows to the database file.
 *
 * Writes collect in memory, in the open batch. Sealing makes that batch immutable and opens a new one. The rows of
 * all uncommitted batches are the pending set. A read merges them with the pinned tree, which is a read transaction
 * on the last committed state. Seen from the loop, the backend is in one of three states:
 *
 * - Gathering: no commit is in flight. The open batch grows until it is full, or `is_due` is set: the interval has
 *   passed, or a commit was requested.
 * - Committing (`is_committing`): the sealed batches are being written, and a new open batch grows. When the commit
 *   completes, its batches leave the pending set and the pinned tree advances in one step, so a read never misses a
 *   row or sees it twice.
 * - Waiting (`is_waiting`): the last commit failed on a full disk and changed nothing. Its batches stay pending, and
 *   are retried later together with newer ones.
 *
 * A commit is commit_prepare() on the loop, commit_run() on the executor, and commit_finish() on the loop. It never
 * includes an entry after `commit_limit`, because the WAL does not have that entry yet.
 *
 * No batch is sealed and no commit starts between backend_begin() and backend_end() (`is_applying`); backend_end()
 * starts a commit that was requested meanwhile. */
#include "storage/backend/backend_priv.h"

#include "base/failpoint.h"

/* While the disk is full, each retry seals the new rows, up to this many batches. Rows that a compaction deletes in the
 * same commit then need no space. */
#define WAITING_BATCHES_MAX 100
#define RETRY_MS 1000 /* between attempts to commit on a full disk */

/* An iterator over the new rows of the last batches of a commit. A very large number of rows is streamed: bolt pulls
 * them while it writes, instead of holding them all in the transaction's memory. */
struct row_stream {
    struct batch *const *batch;
    struct batch *const *end;
    size_t row; /* the next one of *batch */
    uint8_t key[TOMBSTONE_LEN];
};

static bool row_stream_next(void *ctx, struct slice *key_out, struct slice *value_out)
{
    struct row_stream *stream = ctx;
    for (; stream->batch < stream->end; stream->batch++, stream->row = 0) {
        while (stream->row < (*stream->batch)->row_count) {
            const struct pending_kv *row = &(*stream->batch)->rows[stream->row++];
            if (!row->is_dead) {
                *key_out = revision_encode(row->rev, row->is_tombstone, stream->key);
                *value_out = slice_of(row->data, row->len);
                return true;
            }
        }
    }
    return false;
}

/* Returns the index of the first batch whose rows are streamed, or `count` if there are too few rows to stream.
 * Streamed rows are written last, so only the first streamed batch may have deletions (`gone`): those of a later
 * batch could refer to a row that is not written yet. */
static size_t first_streamed_batch(struct batch *const *batches, size_t count)
{
    size_t first = count;
    size_t rows = 0;
    size_t tombstone_bytes = 0;
    while (first > 0 && (first == count || batches[first]->gone_count == 0)) {
        first--;
        rows += batches[first]->row_count - batches[first]->dead_count;
        tombstone_bytes += batches[first]->tombstone_bytes;
    }
    return backend__is_burst(rows, tombstone_bytes) ? first : count;
}

static FALLIBLE write_stream(struct row_stream *stream, struct bolt_tx *tx)
{
    struct bolt_bucket *bucket;
    TRY(bolt_bucket(bolt_root(tx), slice_str(backend_bucket_name(BUCKET_KEY)), &bucket));
    return bolt_append(bucket, row_stream_next, stream);
}

/* Applies the batch to bucket `key`: deletes the rows in `gone`, and puts the new rows unless they are streamed. A
 * dead row was deleted again within the batch, and is skipped. */
static FALLIBLE write_key_bucket(const struct batch *batch, bool is_streamed,
                                 struct bolt_bucket *bucket, struct errbuf *why)
{
    uint8_t key[TOMBSTONE_LEN];
    for (size_t i = 0; i < batch->gone_count; i++) {
        const struct row_name *name = &batch->gone[i];
        enum err err = bolt_delete(bucket, revision_encode(name->rev, name->is_tombstone, key));
        if (err == ERR_NOT_FOUND) {
            return errf(why, ERR_CORRUPT, "the record of revision %lld.%u is missing",
                        (long long)name->rev.main, name->rev.sub);
        }
        TRY(err);
    }
    for (size_t i = 0; !is_streamed && i < batch->row_count; i++) {
        const struct pending_kv *row = &batch->rows[i];
        if (!row->is_dead) {
            TRY(bolt_put_borrowed(bucket, revision_encode(row->rev, row->is_tombstone, key),
                                  slice_of(row->data, row->len)));
        }
    }
    return ERR_OK;
}

static FALLIBLE write_other_bucket(const struct pending_map *map, struct bolt_bucket *bucket)
{
    for (const struct pending_row *row = map->head[0]; row != NULL; row = row->next[0]) {
        if (!row->is_delete) {
            TRY(bolt_put(bucket, row->key, row->value));
            continue;
        }
        enum err err = bolt_delete(bucket, row->key);
        if (err != ERR_NOT_FOUND) {
            TRY(err);
        }
    }
    return ERR_OK;
}

/* Writes the batch's changes to every bucket. Sets `why` only for an error that bolt_tx_why() does not describe. */
static FALLIBLE write_batch(const struct batch *batch, bool is_streamed, struct bolt_tx *tx,
                            struct errbuf *why)
{
    for (unsigned i = 0; i < BUCKET_COUNT; i++) {
        bool is_key = i == BUCKET_KEY;
        if (is_key ? batch->row_count + batch->gone_count == 0 : batch->map[i].count == 0) {
            continue;
        }
        struct bolt_bucket *bucket;
        TRY(bolt_bucket(bolt_root(tx), slice_str(backend_bucket_name(i)), &bucket));
        if (is_key) {
            bolt_bucket_set_fill(bucket, BACKEND_FILL_ASCENDING);
            TRY(write_key_bucket(batch, is_streamed, bucket, why));
        } else {
            TRY(write_other_bucket(&batch->map[i], bucket));
        }
    }
    return ERR_OK;
}

/* Writes the first `count` selected batches in one transaction. Unless it streams rows, the transaction also moves
 * pages to shrink the file. */
static FALLIBLE commit_batches(struct backend *backend, size_t count, struct errbuf *why)
{
    struct bolt_tx *tx;
    FAILPOINT(beforeStartDBTxn);
    TRY(bolt_write_begin(backend->db, &tx, why));
    FAILPOINT(afterStartDBTxn);
    enum err err = ERR_OK;
    struct errbuf reason = {""};
    struct batch *const *batches = backend->commit_batch;
    size_t streamed = first_streamed_batch(batches, count);
    struct row_stream stream = {.batch = batches + streamed, .end = batches + count};
    for (size_t i = 0; i < count; i++) {
        backend__fetch_gone(tx, batches[i]); /* prefetches the pages of the rows to delete */
    }
    for (size_t i = 0; i < count && err == ERR_OK; i++) {
        err = write_batch(batches[i], i >= streamed, tx, &reason);
    }
    if (err == ERR_OK) {
        err = streamed < count ? write_stream(&stream, tx) : backend__shrink_move(backend, tx);
    }
    if (err != ERR_OK) {
        errf(why, err, "%s", reason.text[0] != '\0' ? reason.text : bolt_tx_why(tx));
        bolt_rollback(&tx);
        return err;
    }
    FAILPOINT(beforeCommit);
    TRY(bolt_commit(&tx, why));
    FAILPOINT(afterCommit);
    return ERR_OK;
}

/* Commits on the executor. If the batches do not fit on the disk together, it tries half of them: the pages that they
 * free may hold the rest. */
static void commit_run(struct job *job)
{
    struct backend *backend = CONTAINER_OF(job, struct backend, job);
    struct bolt_stats stats;
    backend->commit_err = ERR_OK;
    /* Without rows, commit only if shrinking needs a transaction. */
    if (backend->commit_batch_count == 0 && backend__shrink_commits(backend)) {
        backend->commit_err = commit_batches(backend, 0, &backend->commit_why);
    }
    for (size_t count = backend->commit_batch_count; count > 0; count /= 2) {
        backend->commit_err = commit_batches(backend, count, &backend->commit_why);
        if (backend->commit_err != ERR_NOSPACE) {
            backend->commit_batch_count = count;
            break;
        }
    }
    if (backend->commit_err == ERR_OK) {
        /* Preallocate again the space that the file keeps in reserve for a full disk. */
        backend->commit_err = bolt_restore_reserve(backend->db, &backend->commit_why);
    }
    if (backend->commit_err == ERR_OK) {
        backend->commit_err = backend__shrink_truncate(backend, &backend->commit_why);
    }
    bolt_stats(backend->db, &stats);
    backend->commit_is_short = stats.is_short;
}

/* Calls the waiters of committed batches. A callback may start the next commit, so `committed` is fixed beforehand. */
static void call_waiters(struct backend *backend, uint64_t committed)
{
    while (!list_empty(&backend->waiters)) {
        struct commit_waiter *waiter =
            CONTAINER_OF(backend->waiters.next, struct commit_waiter, link);
        if (waiter->sequence > committed) {
            return;
        }
        list_del(&waiter->link);
        waiter->done(waiter->ctx);
        mem_free(waiter);
    }
}

/* Removes the committed batches from the pending set. */
static void drop_committed(struct backend *backend)
{
    backend->commit_ops = 0;
    for (size_t i = 0; i < backend->commit_batch_count; i++) {
        struct batch *batch = backend->commit_batch[i];
        backend->commit_ops += batch->ops;
        backend->sealed_weight -= batch->weight;
        backend->committed_bytes += batch->bytes;
        backend->commit_sequence = batch->sequence;
        list_del(&batch->link);
        backend->batch_count--;
        backend__unref_batch(backend, batch);
    }
    backend->commit_batch_count = 0;
    /* Having applied entries ahead of the WAL doubles the limit of the pending set, until the set is below half of
     * the normal limit again. */
    backend->was_ahead = backend->was_ahead && backend->sealed_weight + backend->open->weight >=
                                                   backend->options.pending_bytes_max / 2;
    /* Batches that were left out of this commit are due immediately. */
    backend->is_due = backend->is_due || backend->batch_count > 1;
}

/* Calls on_space() if the last commit changed the state of the disk: enough space, reserve in use, or full. */
static void report_space(struct backend *backend)
{
    enum backend_space space = backend->commit_err == ERR_NOSPACE ? BACKEND_SPACE_OUT
                               : backend->commit_is_short         ? BACKEND_SPACE_LOW
                                                                  : BACKEND_SPACE_OK;
    if (space == backend->space) {
        return;
    }
    backend->space = space;
    if (backend->options.on_space != NULL && !backend->is_closing) {
        const char *why =
            space == BACKEND_SPACE_OUT ? backend->commit_why.text : backend->options.path;
        backend->options.on_space(backend->options.ctx, space, why);
    }
}

/* Handles a commit that failed on a full disk: its batches stay pending, and a timer retries. Without a loop, the next
 * request for a commit retries. */
static void commit_postpone(struct backend *backend)
{
    backend->is_committing = false;
    backend->is_due = true;
    backend->is_waiting = !backend->is_closing;
    report_space(backend);
    if (backend->is_waiting) {
        backend__timer_start(backend, &backend->timer, RETRY_MS * NS_PER_MS);
    }
}

/* Completes a commit on the loop, after commit_run(). Any error other than a full disk is fatal. */
static void commit_finish(struct backend *backend)
{
    if (backend->commit_err == ERR_NOSPACE) {
        commit_postpone(backend);
        return;
    }
    if (backend->commit_err == ERR_CORRUPT) {
        backend_damaged(backend, "%s", backend->commit_why.text);
    }
    if (backend->commit_err != ERR_OK) {
        fatal("the database cannot be written: %s; the unwritten changes are in the WAL and are "
              "replayed at the next start; repair the disk or free space, then restart",
              backend->commit_why.text);
    }
    /* If the disk was full until now, commit the rows that accumulated meanwhile without further delay. */
    backend->is_due = backend->is_due || backend->space == BACKEND_SPACE_OUT;
    if (backend->commit_batch_count > 0 || backend__shrink_commits(backend)) {
        backend__tree_pin(backend);
    }
    if (backend->commit_batch_count > 0) {
        drop_committed(backend);
        backend->commit_count++;
        if (backend->options.on_commit != NULL) {
            struct backend_commit commit = {
                .ops = backend->commit_ops,
                .total_ns = env_now_mono(backend->options.env) - backend->commit_start,
            };
            backend->options.on_commit(backend->options.ctx, &commit);
        }
    }
    /* The callbacks below may start the next commit. */
    uint64_t committed = backend->commit_sequence;
    backend->is_committing = false;
    backend__shrink_finish(backend);
    report_space(backend);
    call_waiters(backend, committed);
}

/* Seals the open batch, and selects the sealed batches for the next commit. */
static void commit_prepare(struct backend *backend)
{
    ASSERT(!backend->is_committing);
    ASSERT(!backend->is_applying);
    if (backend->space != BACKEND_SPACE_OUT || backend->batch_count < WAITING_BATCHES_MAX) {
        backend__seal(backend);
    }
    backend->is_committing = true;
    backend->is_due = false;
    backend->commit_batch_count = 0;
    backend->commit_ops = 0;
    backend->commit_weight = 0;
    backend->commit_sequence = backend->open->sequence - 1;
    LIST_FOR_EACH (&backend->batches, link) {
        struct batch *batch = CONTAINER_OF(link, struct batch, link);
        if (!batch->is_sealed) {
            break;
        }
        if (backend->commit_batch_count == BATCHES_MAX || batch->index > backend->commit_limit) {
            backend->commit_sequence = batch->sequence - 1;
            backend->is_due = true;
            break;
        }
        backend->commit_batch[backend->commit_batch_count++] = batch;
        backend->commit_weight += batch->weight;
        backend->commit_ops += batch->ops;
    }
    backend__shrink_prepare(backend);
    backend->commit_start = env_now_mono(backend->options.env);
}

static bool is_full(const struct backend *backend)
{
    return backend->open->ops >= backend->options.batch_limit || backend_is_congested(backend);
}

static bool wants_commit(const struct backend *backend)
{
    return backend->is_due || !list_empty(&backend->waiters) || is_full(backend);
}

/* Returns true, and leaves the commit due, if even the oldest batch has entries that the WAL lacks (commit_limit).
 * Seals the open batch if it is the only one: on a member that stays ahead of its WAL, the WAL would never catch up
 * with a batch that keeps growing. */
static bool defer_until_wal_catches_up(struct backend *backend)
{
    if (backend->index <= backend->commit_limit) {
        return false;
    }
    backend->is_due = true;
    if (backend->batch_count == 1 && !backend__seal(backend)) {
        /* Nothing is pending: the entries came in a received database. Still defer, because waiters rely on the WAL
         * having them too. */
        return true;
    }
    return CONTAINER_OF(backend->batches.next, struct batch, link)->index > backend->commit_limit;
}

/* Starts a commit if one is wanted, unless the state, a defragmentation step or the WAL makes it wait. */
void backend__commit_maybe(struct backend *backend)
{
    bool is_blocked = backend->is_committing || backend->is_applying || backend->is_closing ||
                      backend->is_waiting;
    if (is_blocked || !wants_commit(backend) || backend__defrag_turn(backend) ||
        defer_until_wal_catches_up(backend)) {
        return;
    }
    commit_prepare(backend);
    backend__timer_stop(backend, &backend->timer);
    executor_submit(backend->executor, &backend->job);
}

/* Starts the batch interval's timer, unless a commit is already due or scheduled. */
void backend__commit_later(struct backend *backend)
{
    if (!backend->is_due && !timer_running(&backend->timer)) {
        backend__timer_start(backend, &backend->timer,
                             backend->options.batch_interval_ms * NS_PER_MS);
    }
}

static void commit_done(struct job *job)
{
    struct backend *backend = CONTAINER_OF(job, struct backend, job);
    commit_finish(backend);
    backend__defrag_turn(backend); /* resumes a defragmentation that waited for this commit */
    backend__defrag_tidy(backend); /* closes replaced files that no reader uses */
    backend__commit_maybe(backend);
}

static void interval_passed(struct timer *timer)
{
    struct backend *backend = CONTAINER_OF(timer, struct backend, timer);
    backend->is_waiting = false;
    backend->is_due = true;
    backend__commit_maybe(backend);
}

void backend__commit_init(struct backend *backend)
{
    timer_init(&backend->timer, interval_passed);
    backend->job = (struct job){.run = commit_run, .done = commit_done};
}

/* Commits a transaction without rows. */
FALLIBLE backend__commit_none(struct backend *backend, struct errbuf *why)
{
    return commit_batches(backend, 0, why);
}

/* Schedules a commit after a write, and starts it now if the batch is full. */
void backend__wrote(struct backend *backend)
{
    backend__commit_later(backend);
    if (is_full(backend)) {
        backend__commit_maybe(backend);
    }
}

/* Returns the sequence number of the newest batch that has changes, or will have when the current entry is applied. */
uint64_t backend__newest_batch(const struct backend *backend)
{
    bool is_dirty = backend->open->ops > 0 || backend->is_index_dirty || backend->is_conf_dirty ||
                    backend->is_applying;
    return backend->open->sequence - !is_dirty;
}

/* Returns true if batch `sequence` is in the file, or if the disk is too full to wait for that. */
bool backend__has_committed(const struct backend *backend, uint64_t sequence)
{
    const struct batch *oldest = CONTAINER_OF(backend->batches.next, struct batch, link);
    return oldest->sequence > sequence || backend->space == BACKEND_SPACE_OUT;
}

void backend_force_commit(struct backend *backend, backend_done_fn *done, void *ctx)
{
    struct commit_waiter *waiter = NEW(struct commit_waiter);
    waiter->sequence = backend__newest_batch(backend);
    waiter->done = done;
    waiter->ctx = ctx;
    list_add_tail(&backend->waiters, &waiter->link);
    /* Without a loop there is no retry timer, so this call retries a commit that found the disk full. */
    backend->is_waiting = backend->is_waiting && backend__has_loop(backend);
    backend__commit_maybe(backend);
}

void backend_limit_commits(struct backend *backend, uint64_t index)
{
    backend->was_ahead = backend->was_ahead || backend->index > backend->commit_limit;
    backend->commit_limit = index;
    backend__commit_maybe(backend);
}

void backend_note_memory(struct backend *backend, bool is_short)
{
    if (is_short != backend->is_memory_short) {
        backend->is_memory_short = is_short;
        backend__commit_maybe(backend); /* It may be congested now. */
    }
}

mono_ns backend_commit_began(const struct backend *backend, uint64_t *bytes_out)
{
    if (!backend->is_committing) {
        return backend__defrag_job_began(backend, bytes_out);
    }
    *bytes_out = backend->commit_weight;
    return backend->commit_start;
}

void backend_retry(struct backend *backend)
{
    backend->is_due = true;
    backend__commit_maybe(backend);
}

/* Starts to commit the applied entries that the file lacks. Returns true if the caller should not wait: the file has
 * them all, the disk is full, or the WAL lacks some. */
bool backend_flush_entries(struct backend *backend)
{
    if (backend_committed_index(backend) == backend->index || backend->space == BACKEND_SPACE_OUT ||
        backend->index > backend->commit_limit) {
        return true;
    }
    if (!backend->is_committing) {
        backend_retry(backend);
    }
    return false;
}

void backend_forget_waiters(struct backend *backend)
{
    LIST_FOR_EACH (&backend->waiters, link) {
        list_del(link);
        mem_free(CONTAINER_OF(link, struct commit_waiter, link));
    }
}

void backend__begin_stop(struct backend *backend)
{
    ASSERT(!backend->is_applying);
    ASSERT(backend->view_count == 0);
    backend__timer_stop(backend, &backend->timer);
    backend->is_closing = true;
    backend__readers_close(backend);
    backend__scrub_stop(backend);
    backend__shrink_stop(backend);
}

void backend__stop(struct backend *backend)
{
    backend__begin_stop(backend);
    executor_close(&backend->executor);
    ASSERT(!backend->is_committing);
}

/* Stops the backend, and commits all pending batches on the calling thread, unless the disk is full. */
void backend__commit_rest(struct backend *backend)
{
    ASSERT(backend->commit_limit == UINT64_MAX);
    backend__stop(backend);
    backend->space = BACKEND_SPACE_OK; /* one last try, with everything */
    do {
        commit_prepare(backend);
        commit_run(&backend->job);
        commit_finish(backend);
    } while (wants_commit(backend) && backend->space != BACKEND_SPACE_OUT);
}
