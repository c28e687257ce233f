/* The backend's life, its entries and the open batch. Commits: backend_commit.c. */
#include "storage/backend/backend_priv.h"

#include "base/failpoint.h"
#include "storage/backend/backend_footprint.h"
#include "storage/backend/backend_retire.h"

#include <stdio.h>

#define BATCH_INTERVAL_MS 100 /* etcd's defaults */
#define BATCH_LIMIT 10000
/* Rows of this many bytes are a batch, too: what waits in memory stays small beside the log, and a
 * nearly full disk takes it in parts. */
#define BATCH_BYTES ((uint64_t)4 << 20)
/* Time for an error response to reach the socket. Reads stay verified meanwhile. */
#define EXIT_DELAY_NS (100 * NS_PER_MS)
#define FREE_SLICE 16384 /* rows let go of at once: a full batch, some 0.2 ms */

static const char *const bucket_names[BUCKET_COUNT] = {
    [BUCKET_ALARM] = "alarm",
    [BUCKET_AUTH] = "auth",
    [BUCKET_AUTH_ROLES] = "authRoles",
    [BUCKET_AUTH_USERS] = "authUsers",
    [BUCKET_CLUSTER] = "cluster",
    [BUCKET_KEY] = "key",
    [BUCKET_LEASE] = "lease",
    [BUCKET_MEMBERS] = "members",
    [BUCKET_MEMBERS_REMOVED] = "members_removed",
    [BUCKET_META] = "meta",
};

const char *backend_bucket_name(enum backend_bucket bucket)
{
    ASSERT(bucket < BUCKET_COUNT);
    return bucket_names[bucket];
}

void backend_damaged(const struct backend *backend, const char *format, ...)
{
    char why[512];
    va_list args;
    va_start(args, format);
    vsnprintf(why, sizeof(why), format, args);
    va_end(args);
    fatal("the database %s is corrupt: %s; replace this member, or restore it from a snapshot",
          backend->options.path, why);
}

void backend_read_failed(const struct backend *backend, enum err err, const char *why)
{
    if (err != ERR_IO && err != ERR_EOF) {
        backend_damaged(backend, "%s", why);
    }
    /* The same words as for a fault in the map: which of the two reads a page depends on timing. */
    fatal("cannot read %s: the disk returned an error, or another program truncated the file (%s); "
          "repair the disk and restart, or restore this member from a snapshot",
          backend->options.path, why);
}

static void exit_now(struct timer *timer)
{
    const struct backend *backend = CONTAINER_OF(timer, struct backend, exit_timer);
    backend_read_failed(backend, backend->exit_err, backend->exit_why.text);
}

void backend__exit_soon(struct backend *backend, enum err err, const char *why)
{
    ASSERT(err != ERR_OK);
    if (!backend__has_loop(backend)) {
        backend_read_failed(backend, err, why);
    }
    if (backend->exit_err == ERR_OK) {
        backend->exit_err = errf(&backend->exit_why, err, "%s", why);
        backend__timer_start(backend, &backend->exit_timer, EXIT_DELAY_NS);
    }
}

const char *backend_path(const struct backend *backend)
{
    return backend->options.path;
}

/* ---- the pinned tree ------------------------------------------------------------------------ */

void backend__tree_refresh(struct backend *backend)
{
    bolt_tx_set_epoch(backend->tree, backend__now(backend));
}

void backend__tree_pin(struct backend *backend)
{
    bolt_walk_enter(backend->walk, NULL);
    bolt_read_end(&backend->tree);
    backend->tree = bolt_read_begin(backend->db);
    backend__tree_refresh(backend);
    for (unsigned i = 0; i < BUCKET_COUNT; i++) {
        struct slice name = slice_str(bucket_names[i]);
        if (bolt_bucket(bolt_root(backend->tree), name, &backend->bucket[i]) != ERR_OK) {
            backend_damaged(backend, "%s", bolt_tx_why(backend->tree));
        }
    }
    bolt_walk_enter(backend->walk, backend->bucket[BUCKET_KEY]);
}

bool backend__tree_get(struct backend *backend, enum backend_bucket bucket, struct slice key,
                       struct slice *out)
{
    backend__tree_refresh(backend);
    enum err err = bolt_get(backend->bucket[bucket], key, out);
    if (err != ERR_OK && err != ERR_NOT_FOUND) {
        backend_read_failed(backend, err, bolt_tx_why(backend->tree));
    }
    return err == ERR_OK;
}

/* ---- letting go of batches ------------------------------------------------------------------ */

/* Frees a slice of what is garbage. True when nothing is left. */
static bool free_slice(struct backend *backend, size_t budget)
{
    while (!list_empty(&backend->garbage)) {
        struct batch *batch = CONTAINER_OF(backend->garbage.next, struct batch, link);
        size_t rows = batch->row_count;
        list_del(&batch->link);
        if (!batch__free(batch, budget)) {
            list_add_head(&backend->garbage, &batch->link);
            return false;
        }
        budget -= rows;
    }
    return true;
}

static void free_later(struct task *task)
{
    struct backend *backend = CONTAINER_OF(task, struct backend, free_task);
    if (!free_slice(backend, FREE_SLICE)) {
        backend__task_add(backend, task);
    }
}

/* A commit on a slow disk can carry very many rows, and letting go of them all at once would hold
 * the loop: with a loop the rest goes turn by turn. */
void backend__unref_batch(struct backend *backend, struct batch *batch)
{
    if (!batch__unref(batch)) {
        return;
    }
    list_add_tail(&backend->garbage, &batch->link);
    if (!backend__task_add(backend, &backend->free_task)) {
        bool is_empty = free_slice(backend, SIZE_MAX);
        ASSERT(is_empty);
    }
}

/* ---- committing ----------------------------------------------------------------------------- */

static void batch_open(struct backend *backend)
{
    uint64_t sequence = backend->open == NULL ? 1 : backend->open->sequence + 1;
    backend->open = batch__new(sequence);
    list_add_tail(&backend->batches, &backend->open->link);
    backend->batch_count++;
}

/* The row consistent_index: the index, and the digest if it is known. */
#define INDEX_LEN 8
#define DIGEST_LEN 8

/* Adds the meta rows and closes the open batch to writing. False when there is nothing in it. */
bool backend__seal(struct backend *backend)
{
    uint8_t bytes[INDEX_LEN + DIGEST_LEN];
    struct batch *batch = backend->open;
    ASSERT(!backend->is_applying);
    if (batch->ops == 0 && !backend->is_index_dirty && !backend->is_conf_dirty) {
        return false;
    }
    FAILPOINT(commitBeforePreCommitHook);
    if (backend->is_index_dirty) {
        put_be64(bytes, backend->index);
        put_be64(bytes + INDEX_LEN, backend->digest.sum);
        batch__set(batch, BUCKET_META, SLICE("consistent_index"),
                   slice_of(bytes, INDEX_LEN + (backend->digest.is_known ? DIGEST_LEN : 0)), false);
        put_be64(bytes, backend->term);
        batch__set(batch, BUCKET_META, SLICE("term"), slice_of(bytes, 8), false);
        backend->is_index_dirty = false;
    }
    if (backend->is_conf_dirty) {
        batch__set(batch, BUCKET_META, SLICE("confState"), buf_slice(&backend->conf_state), false);
        backend->is_conf_dirty = false;
    }
    FAILPOINT(commitAfterPreCommitHook);
    batch->index = backend->index;
    batch__seal(batch);
    backend->sealed_weight += batch->weight;
    batch_open(backend);
    return true;
}

/* ---- life ----------------------------------------------------------------------------------- */

static FALLIBLE ensure_buckets(struct bolt *db, struct errbuf *why)
{
    struct bolt_tx *tx = bolt_read_begin(db);
    struct bolt_bucket *bucket;
    enum err err = ERR_OK;
    for (unsigned i = 0; i < BUCKET_COUNT && err == ERR_OK; i++) {
        err = bolt_bucket(bolt_root(tx), slice_str(bucket_names[i]), &bucket);
    }
    if (err != ERR_OK && err != ERR_NOT_FOUND) {
        errf(why, err, "%s", bolt_tx_why(tx));
    }
    bolt_read_end(&tx);
    if (err != ERR_NOT_FOUND) {
        return err;
    }
    TRY(bolt_write_begin(db, &tx, why));
    for (unsigned i = 0; i < BUCKET_COUNT; i++) {
        err = bolt_bucket_ensure(bolt_root(tx), slice_str(bucket_names[i]), &bucket);
        if (err != ERR_OK) {
            errf(why, err, "%s", bolt_tx_why(tx));
            bolt_rollback(&tx);
            return err;
        }
    }
    return bolt_commit(&tx, why);
}

static FALLIBLE load_meta(struct backend *backend, struct errbuf *why)
{
    struct slice value;
    const char *path = backend->options.path;
    backend->digest.is_known = true; /* of a new database */
    if (backend__tree_get(backend, BUCKET_META, SLICE("consistent_index"), &value)) {
        if (value.len != INDEX_LEN && value.len != INDEX_LEN + DIGEST_LEN) {
            return errf(
                why, ERR_CORRUPT,
                "%s: the database is corrupt: its consistent_index has %zu bytes instead of 8",
                path, value.len);
        }
        backend->index = get_be64(value.data);
        backend->digest.is_known = value.len > INDEX_LEN;
        backend->digest.sum = value.len > INDEX_LEN ? get_be64(value.data + INDEX_LEN) : 0;
    }
    if (backend__tree_get(backend, BUCKET_META, SLICE("term"), &value)) {
        if (value.len != 8) {
            return errf(
                why, ERR_CORRUPT,
                "%s: the database is corrupt: its stored Raft term has %zu bytes instead of 8",
                path, value.len);
        }
        backend->term = get_be64(value.data);
    }
    return ERR_OK;
}

static FALLIBLE load_last_row(struct backend *backend, struct errbuf *why)
{
    struct bolt_cursor cursor;
    struct bolt_item item;
    bool is_tombstone;
    bolt_cursor_init(&cursor, backend->bucket[BUCKET_KEY]);
    enum err err = bolt_cursor_last(&cursor, &item);
    if (err == ERR_NOT_FOUND) {
        return ERR_OK;
    }
    if (err != ERR_OK) {
        return errf(why, err, "%s", bolt_tx_why(backend->tree));
    }
    if (revision_decode(item.key, &backend->last_row, &is_tombstone) != ERR_OK) {
        return errf(why, ERR_CORRUPT,
                    "%s: the database is corrupt: the last record of bucket \"key\" has an invalid "
                    "revision",
                    backend->options.path);
    }
    return ERR_OK;
}

static void backend_free(struct backend *backend)
{
    LIST_FOR_EACH (&backend->batches, link) {
        list_del(link);
        bool is_last = batch__unref(CONTAINER_OF(link, struct batch, link));
        ASSERT(is_last);
        list_add_tail(&backend->garbage, link);
    }
    bool is_empty = free_slice(backend, SIZE_MAX);
    ASSERT(is_empty);
    loop_task_remove(&backend->free_task);
    backend__readers_close(backend); /* a finished backend may have been read */
    bolt_walk_free(&backend->walk);
    bolt_read_end(&backend->tree);
    backend__scrub_close(backend);
    backend__shrink_close(backend);
    backend__defrag_close(backend);
    bolt_close(&backend->db);
    chunk_pool_fini(&backend->pool);
    buf_fini(&backend->conf_state);
    mem_free(backend);
}

static FALLIBLE open_bolt(const struct backend_options *options, const char *path, bool is_new_copy,
                          struct bolt **out, struct errbuf *why)
{
    const struct bolt_options bolt = {
        .no_freelist_sync = true,
        .no_sync = options->no_sync,
        .is_new_copy = is_new_copy,
        .lock_memory = options->lock_memory,
        .initial_map_size = BACKEND_MAP_SIZE,
        .reserve_bytes = options->reserve_bytes,
    };
    return bolt_open(options->env->disk, path, &bolt, out, why);
}

FALLIBLE backend_open_received(const struct backend_options *options, const char *path,
                               struct bolt **out, struct errbuf *why)
{
    return open_bolt(options, path, true, out, why);
}

static FALLIBLE find_file(struct backend *backend, struct errbuf *why)
{
    const struct backend_options *options = &backend->options;
    bool has_moved = false;
    if (options->file == NULL) {
        return open_bolt(options, options->path, false, &backend->db, why);
    }
    backend->db = options->file;
    return bolt_rename(backend->db, options->path, BACKEND_MAP_SIZE, &has_moved, why);
}

/* Before whatever changes the file. */
static uint64_t written_ns(const struct backend_options *options)
{
    struct file_info info = {0};
    enum err ignored = disk_stat(options->env->disk, options->path, &info, NULL); /* a new one */
    (void)ignored;
    return info.written_ns;
}

FALLIBLE backend_open(const struct backend_options *options, struct backend **out,
                      struct errbuf *why)
{
    struct backend *backend = NEW(struct backend);
    backend->options = *options;
    if (backend->options.batch_interval_ms == 0) {
        backend->options.batch_interval_ms = BATCH_INTERVAL_MS;
    }
    if (backend->options.batch_limit == 0) {
        backend->options.batch_limit = BATCH_LIMIT;
    }
    backend->commit_limit = UINT64_MAX;
    if (backend->options.pending_bytes_max == 0) {
        backend->options.pending_bytes_max = BACKEND_PENDING_BYTES_MAX;
    }
    list_init(&backend->batches);
    list_init(&backend->waiters);
    list_init(&backend->garbage);
    timer_init(&backend->exit_timer, exit_now);
    task_init(&backend->free_task, free_later);
    chunk_pool_init(&backend->pool);
    buf_init(&backend->conf_state);
    backend->walk = bolt_walk_new();
    backend__commit_init(backend);
    backend->written_ns = written_ns(options);
    enum err err = find_file(backend, why);
    if (err == ERR_OK) {
        err = ensure_buckets(backend->db, why);
    }
    if (err == ERR_OK) {
        backend__tree_pin(backend);
        err = load_meta(backend, why);
    }
    if (err == ERR_OK) {
        err = load_last_row(backend, why);
    }
    if (err != ERR_OK) {
        backend_free(backend);
        return err;
    }
    batch_open(backend);
    backend__defrag_open(backend);
    backend->executor = env_executor_new(options->env, "backend", 1);
    backend__scrub_open(backend);
    backend__shrink_open(backend);
    *out = backend;
    return ERR_OK;
}

bool backend_finish(struct backend *backend)
{
    struct errbuf why;
    backend__commit_rest(backend);
    if (backend->exit_err != ERR_OK) {
        exit_now(&backend->exit_timer);
    }
    bolt_keep_freelist(backend->db);
    bool is_whole =
        backend->space != BACKEND_SPACE_OUT && backend__commit_none(backend, &why) == ERR_OK;
    backend->written_ns = written_ns(&backend->options);
    return is_whole;
}

void backend_fingerprint(const struct backend *backend, uint8_t out[BACKEND_FINGERPRINT_LEN])
{
    struct bolt_head head = bolt_head(backend->db);
    const uint64_t parts[BACKEND_FINGERPRINT_LEN / 8] = {
        head.txid,           head.root,      head.freelist, head.pages,
        backend->written_ns, backend->index, backend->term, backend->digest.sum,
    };
    for (size_t i = 0; i < BACKEND_FINGERPRINT_LEN / 8; i++) {
        put_le64(out + 8 * i, parts[i]);
    }
}

/* The executor is serial, so this job ends after any commit or scrub that still uses the file. */
static void retire_drain(struct job *)
{
}

static void retire_close(struct job *job)
{
    struct backend *backend = CONTAINER_OF(job, struct backend, retire_job);
    backend__defrag_close(backend);
    bolt_close(&backend->db);
}

static void retire_done(struct job *job)
{
    CONTAINER_OF(job, struct backend, retire_job)->is_retire_busy = false;
}

static void retire_submit(struct backend *backend, job_fn *run)
{
    backend->is_retire_busy = true;
    backend->retire_job = (struct job){.run = run, .done = retire_done};
    executor_submit(backend->executor, &backend->retire_job);
}

bool backend_retire(struct backend *backend)
{
    if (backend->is_retire_busy) {
        return false;
    }
    if (backend->db == NULL) {
        return true;
    }
    backend->options.on_space = NULL; /* Nobody would report the end of a shortage. */
    if (backend->is_closing) {
        bolt_walk_free(&backend->walk);
        bolt_read_end(&backend->tree);
        retire_submit(backend, retire_close);
    } else if (backend__has_committed(backend, backend__newest_batch(backend))) {
        backend__begin_stop(backend);
        retire_submit(backend, retire_drain);
    } else if (!backend->is_committing) {
        backend_retry(backend); /* The file may be kept under another name. */
    }
    return false;
}

void backend_close(struct backend **out)
{
    struct backend *backend = *out;
    if (backend == NULL) {
        return;
    }
    if (!backend->is_closing) {
        backend__commit_rest(backend);
    }
    executor_close(&backend->executor); /* backend_retire() leaves it open. */
    if (backend->exit_err != ERR_OK) {
        exit_now(&backend->exit_timer);
    }
    backend_forget_waiters(backend);
    backend_free(backend);
    *out = NULL;
}

void backend_close_unchanged(struct backend **backend)
{
    if (*backend != NULL) {
        ASSERT(!(*backend)->is_index_dirty);
        backend__stop(*backend);
        backend_close(backend);
    }
}

/* ---- entries -------------------------------------------------------------------------------- */

void backend_begin(struct backend *backend)
{
    ASSERT(!backend->is_applying);
    backend->is_applying = true;
}

void backend_end(struct backend *backend, uint64_t index, uint64_t term)
{
    ASSERT(backend->is_applying);
    FAILPOINT(beforeWritebackBuf);
    backend->is_applying = false;
    FAILPOINT(afterWritebackBuf);
    backend->index = index;
    backend->term = term;
    backend->is_index_dirty = true;
    if (backend->open->bytes >= BATCH_BYTES) {
        backend__seal(backend);
        backend->is_due = true;
    }
    backend__commit_maybe(backend);
}

static uint64_t pending_max(const struct backend *backend)
{
    return backend->options.pending_bytes_max / (backend->is_memory_short ? 4 : 1) *
           (backend->was_ahead || backend->index > backend->commit_limit ? 2 : 1);
}

bool backend_is_congested(const struct backend *backend)
{
    return backend->sealed_weight + backend->open->weight >= pending_max(backend) &&
           backend->space != BACKEND_SPACE_OUT;
}

uint64_t backend_room(const struct backend *backend)
{
    uint64_t pending = backend->sealed_weight + backend->open->weight;
    uint64_t max = pending_max(backend);
    if (pending < max / 2 || backend->space == BACKEND_SPACE_OUT) {
        return UINT64_MAX;
    }
    return pending < max ? max - pending : 0;
}

enum backend_space backend_space(const struct backend *backend)
{
    return backend->space;
}

bool backend_is_applying(const struct backend *backend)
{
    return backend->is_applying;
}

uint64_t backend_consistent_index(const struct backend *backend)
{
    return backend->index;
}

uint64_t backend_committed_index(struct backend *backend)
{
    struct slice value;
    bool is_there = backend__tree_get(backend, BUCKET_META, SLICE("consistent_index"), &value);
    return is_there && value.len >= INDEX_LEN ? get_be64(value.data) : 0;
}

uint64_t backend_term(const struct backend *backend)
{
    return backend->term;
}

bool backend_has_revisions(const struct backend *backend)
{
    return backend->last_row.main > 0;
}

void backend_set_conf_state(struct backend *backend, struct slice json)
{
    buf_reset(&backend->conf_state);
    buf_append_slice(&backend->conf_state, json);
    backend->is_conf_dirty = true;
    backend__commit_later(backend);
}

void backend_set_consistent_index(struct backend *backend, uint64_t index, uint64_t term)
{
    ASSERT(!backend->is_applying);
    backend->index = index;
    backend->term = term;
    backend->digest = (struct backend_digest){0};
    backend->is_index_dirty = true;
}

struct backend_digest backend_digest(const struct backend *backend)
{
    return backend->digest;
}

/* An entry may be half applied: its remaining rows add to the same sum, which is stored only after its end. */
void backend_correct_digest(struct backend *backend, uint64_t offset)
{
    backend->digest.sum += offset;
    backend->digest.is_known = true;
    backend->is_index_dirty = true;
    backend__commit_later(backend);
}

/* ---- observers ------------------------------------------------------------------------------ */

void backend_stats(const struct backend *backend, struct backend_stats *out)
{
    *out = (struct backend_stats){
        .size = bolt_tx_size(backend->tree),
        .size_in_use = bolt_tx_size_in_use(backend->tree),
        .size_live = bolt_tx_size_live(backend->tree),
        .commits = backend->commit_count,
        .pending_bytes = backend->sealed_weight + backend->open->weight,
        .open_views = backend->view_count,
        .reader_rows = backend->reader_rows,
        .blocking_rows = backend->blocking_rows,
    };
    LIST_FOR_EACH (&backend->batches, link) {
        out->pending_ops += CONTAINER_OF(link, struct batch, link)->ops;
    }
}

uint64_t backend_pending_footprint(const struct backend *backend)
{
    uint64_t bytes = 0;
    LIST_FOR_EACH (&backend->batches, link) {
        bytes += CONTAINER_OF(link, struct batch, link)->footprint;
    }
    return bytes;
}

uint64_t backend_locked_bytes(const struct backend *backend, uint64_t *of_out)
{
    struct bolt_stats stats;
    bolt_stats(backend->db, &stats);
    *of_out = stats.map_size;
    return stats.locked_size;
}

bool backend_is_in_use(const struct backend *backend)
{
    return backend->view_count > 0 || backend->snapshot_count > 0 ||
           !list_empty(&backend->waiters) || backend_is_defragmenting(backend);
}
