/* Runs a list of row reads on the reader threads.
 *
 * backend_read_start() classifies the list as warm (its rows are in the page cache) or cold (reading will wait for
 * the disk), and splits it into parts. Each part is a job with a read transaction of its own. The read is done when
 * its last part is.
 *
 * All transactions begin in backend_read_start(), not when a thread takes the job. They therefore contain every
 * committed row that the loop could read at that moment, even if a compaction deletes the row while the job is
 * queued. */
#include "storage/backend/backend_read.h"

#include "base/budget.h"
#include "storage/backend/backend_priv.h"

#include <stdatomic.h>
#include <stdlib.h>

/* Each lane has a queue and threads of its own, so that a backlog of cold lists delays neither the
 * applying of entries nor lists that are in memory. Threads start on demand. */
enum lane { LANE_URGENT, LANE_WARM, LANE_COLD, LANE_COUNT };
#define URGENT_THREADS 16
#define WARM_THREADS 8
#define COLD_THREADS 32 /* 32,000 reads per second on a disk with a latency of 1 ms */
/* Parts of a read that is expected to wait for the disk. Others are not split, because waking a thread
 * costs the loop as much as several rows. */
#define COLD_PARTS 16
/* A part that takes longer than SLOW_ROW_NS per row, in a list of at least SLOW_ROWS_MIN rows, may have waited for
 * the disk. For the next SAMPLING_NS, is_likely_cold() then tests one row of each new list. */
#define SLOW_ROW_NS (100 * NS_PER_US)
#define SLOW_ROWS_MIN 8
#define SAMPLING_NS NS_PER_SEC
#define SCAN_BYTES ((size_t)512 << 10)

struct readers {
    struct executor *lanes[LANE_COUNT];
    mono_ns sample_until;
};

struct read_part {
    struct job job;
    struct backend_read *read;
    struct bolt_tx *tx;
    struct row_read *rows; /* in the read's list */
    size_t count;          /* 0: the part prefetches the rows from list.scan_from on */
    size_t read_count;     /* fewer if the read was abandoned */
    uint64_t took_ns;
    enum err err;
    struct errbuf why;
};

struct backend_read {
    struct read_list list;
    struct readers *readers;
    backend_done_fn *done; /* NULL: canceled */
    void *ctx;
    atomic_bool is_abandoned;
    size_t parts_left;
    struct read_part parts[];
};

/* ---- lists ----------------------------------------------------------------------------------- */

static void list_append(struct read_list *list, struct backend *backend, const struct row_read *row)
{
    ASSERT(list->backend == NULL || list->backend == backend);
    list->backend = backend;
    if (list->count == list->cap) {
        list->cap = list->cap == 0 ? 16 : 4 * list->cap;
        list->rows = mem_realloc(list->rows, list->cap * sizeof(list->rows[0]));
    }
    list->rows[list->count++] = *row;
}

void read_list_copy(struct read_list *list, struct backend *backend, const struct row_read *row)
{
    struct slice pending;
    bool is_found = false;
    ASSERT(row->to != NULL);
    ASSERT(row->skip <= row->row_len);
    ASSERT(row->len <= row->row_len - row->skip);
    /* A committed row is left to the reader threads. An uncommitted one is only in memory, and is copied now. */
    if (!backend__pending_row(backend, row->rev, &pending, &is_found)) {
        list_append(list, backend, row);
        return;
    }
    ASSERT(is_found);
    ASSERT(pending.len == row->row_len);
    memcpy(row->to, pending.data + row->skip, row->len);
}

void read_list_prefetch(struct read_list *list, struct backend *backend, struct revision rev,
                        uint32_t row_len)
{
    struct slice unused;
    if (backend_try_row(backend, rev, &unused) == ERR_AGAIN) {
        list_append(list, backend, &(struct row_read){.rev = rev, .row_len = row_len});
        list->is_cold = true;
    }
}

void read_list_scan(struct read_list *list, struct backend *backend, struct revision from)
{
    ASSERT(list->backend == NULL || list->backend == backend);
    list->backend = backend;
    list->scan_from = from.main > 0 ? from : (struct revision){.main = 1};
}

bool read_list_is_empty(const struct read_list *list)
{
    return list->count == 0 && list->scan_from.main == 0;
}

void read_list_fini(struct read_list *list)
{
    mem_free(list->rows);
    *list = (struct read_list){0};
}

/* ---- on a reader thread ---------------------------------------------------------------------- */

static int by_revision(const void *a, const void *b)
{
    return revision_cmp(((const struct row_read *)a)->rev, ((const struct row_read *)b)->rev);
}

/* Sorts rows into file order, so that those on one page need only one read. */
static void sort_rows(struct row_read *rows, size_t count)
{
    for (size_t i = 1; i < count; i++) {
        if (by_revision(&rows[i - 1], &rows[i]) > 0) {
            qsort(rows, count, sizeof(rows[0]), by_revision);
            return;
        }
    }
}

/* Copies the requested bytes of one row, or only prefetches the row if it has no destination. */
static FALLIBLE read_row(struct read_part *part, struct bolt_walk *walk, const struct row_read *row)
{
    uint8_t key[TOMBSTONE_LEN];
    size_t len = 0;
    work_count(WORK_ROW_STEPS + row->len / WORK_STEP_BYTES);
    bolt_walk_expect(walk, row->row_len); /* a hint of how much to read from the disk */
    enum err err = bolt_walk_copy(walk, revision_encode(row->rev, false, key), row->skip, row->len,
                                  row->to, &len);
    if (err != ERR_OK && err != ERR_NOT_FOUND) {
        return errf(&part->why, err, "%s", bolt_tx_why(part->tx));
    }
    if (err == ERR_NOT_FOUND || len != row->row_len) {
        return errf(&part->why, ERR_CORRUPT,
                    "cannot read revision %lld.%u from the database: its record %s",
                    (long long)row->rev.main, row->rev.sub,
                    err == ERR_OK ? "has a different length than the key index expects"
                                  : "is missing");
    }
    if (row->to == NULL) {
        bolt_walk_touch(walk);
    }
    return ERR_OK;
}

static bool is_abandoned(const struct read_part *part)
{
    return atomic_load_explicit(&part->read->is_abandoned, memory_order_relaxed);
}

static FALLIBLE read_rows(struct read_part *part, struct bolt_bucket *bucket)
{
    struct bolt_walk *walk = bolt_walk_new();
    enum err err = ERR_OK;
    bolt_walk_enter(walk, bucket);
    sort_rows(part->rows, part->count);
    while (part->read_count < part->count && err == ERR_OK && !is_abandoned(part)) {
        err = read_row(part, walk, &part->rows[part->read_count++]);
    }
    bolt_walk_free(&walk);
    return err;
}

/* Prefetches the rows from list.scan_from on by touching them in the memory map. Consecutive revisions are mostly
 * adjacent in the file, so the kernel's read-ahead at each page fault helps. */
static FALLIBLE prefetch_following_rows(struct read_part *part, struct bolt_bucket *bucket)
{
    uint8_t key[TOMBSTONE_LEN];
    struct bolt_cursor cursor;
    struct bolt_item item;
    bolt_cursor_init(&cursor, bucket);
    enum err err =
        bolt_cursor_seek(&cursor, revision_encode(part->read->list.scan_from, false, key), &item);
    /* Cover at least 8 rows even if they are large: the loop reads whole leaves, including the one after its last
     * row. */
    for (size_t bytes = 0, rows = 0; err == ERR_OK && (bytes < SCAN_BYTES || rows < 8); rows++) {
        bolt_touch(item.value);
        bytes += item.key.len + item.value.len;
        err = bolt_cursor_next(&cursor, &item);
    }
    return err == ERR_OK || err == ERR_NOT_FOUND
               ? ERR_OK
               : errf(&part->why, err, "%s", bolt_tx_why(part->tx));
}

static void part_run(struct job *job)
{
    struct read_part *part = CONTAINER_OF(job, struct read_part, job);
    struct env *env = part->read->list.backend->options.env;
    mono_ns began = env_now_mono(env);
    struct bolt_bucket *bucket;
    enum err err =
        bolt_bucket(bolt_root(part->tx), slice_str(backend_bucket_name(BUCKET_KEY)), &bucket);
    if (err != ERR_OK) {
        part->err = errf(&part->why, err, "%s", bolt_tx_why(part->tx));
        return;
    }
    part->err = part->count == 0 ? prefetch_following_rows(part, bucket) : read_rows(part, bucket);
    part->took_ns = env_now_mono(env) - began;
}

/* ---- on the loop ----------------------------------------------------------------------------- */

static void part_done(struct job *job)
{
    struct read_part *part = CONTAINER_OF(job, struct read_part, job);
    struct backend_read *read = part->read;
    struct backend *backend = read->list.backend;
    if (part->err != ERR_OK) {
        backend_read_failed(backend, part->err, part->why.text);
    }
    if (read->list.count >= SLOW_ROWS_MIN && part->count > 0 &&
        part->took_ns > part->count * SLOW_ROW_NS) {
        read->readers->sample_until = env_now_mono(backend->options.env) + SAMPLING_NS;
        bolt_forget_cached(backend->db); /* Pages that count as cached may have been evicted. */
    }
    backend->reader_rows += part->read_count;
    backend_snapshot_end(backend, &part->tx);
    if (--read->parts_left > 0) {
        return;
    }
    if (read->done != NULL) {
        read->done(read->ctx);
    }
    read_list_fini(&read->list);
    mem_free(read);
}

/* Returns true if a recent part was slow and the middle row of this list is not in the page cache. Slowness alone
 * proves nothing, because the CPU may have been busy. */
static bool is_likely_cold(const struct read_list *list)
{
    struct backend *backend = list->backend;
    struct slice unused;
    return env_now_mono(backend->options.env) < backend->readers->sample_until &&
           backend_try_row_near(backend, list->rows[list->count / 2].rev, &unused) == ERR_AGAIN;
}

struct backend_read *backend_read_start(struct read_list *list, backend_done_fn *done, void *ctx)
{
    static const unsigned threads[LANE_COUNT] = {URGENT_THREADS, WARM_THREADS, COLD_THREADS};
    struct backend *backend = list->backend;
    ASSERT(!read_list_is_empty(list));
    if (backend->readers == NULL) {
        backend->readers = NEW(struct readers);
        for (size_t i = 0; i < LANE_COUNT; i++) {
            backend->readers->lanes[i] =
                env_executor_new(backend->options.env, "reader", threads[i]);
        }
    }
    backend__expire_cached(backend); /* periodically forgets which pages were in the page cache */
    bool is_cold = list->is_cold || list->count == 0 || is_likely_cold(list);
    enum lane lane = list->is_urgent ? LANE_URGENT : (is_cold ? LANE_COLD : LANE_WARM);
    size_t row_parts = (size_t)MIN(is_cold ? COLD_PARTS : 1, list->count);
    size_t parts = row_parts + (list->scan_from.main > 0);
    struct backend_read *read = mem_zalloc(sizeof(*read) + parts * sizeof(read->parts[0]));
    *read = (struct backend_read){
        .list = *list,
        .readers = backend->readers,
        .done = done,
        .ctx = ctx,
        .parts_left = parts,
    };
    *list = (struct read_list){0};
    for (size_t i = 0; i < parts; i++) {
        struct read_part *part = &read->parts[i];
        if (i < row_parts) {
            size_t first = read->list.count * i / row_parts;
            part->rows = read->list.rows + first;
            part->count = read->list.count * (i + 1) / row_parts - first;
        }
        part->job = (struct job){.run = part_run, .done = part_done};
        part->read = read;
        part->tx = backend_snapshot_begin(backend);
        executor_submit(backend->readers->lanes[lane], &part->job);
    }
    return read;
}

void backend_read_abandon(struct backend_read *read)
{
    if (read != NULL) {
        atomic_store_explicit(&read->is_abandoned, true, memory_order_relaxed);
    }
}

void backend_read_cancel(struct backend_read **read)
{
    backend_read_abandon(*read);
    if (*read != NULL) {
        (*read)->done = NULL;
        *read = NULL;
    }
}

void backend__readers_close(struct backend *backend)
{
    struct readers *readers = backend->readers;
    if (readers == NULL) {
        return;
    }
    for (size_t i = 0; i < LANE_COUNT; i++) {
        executor_close(&readers->lanes[i]);
    }
    mem_free(readers);
    backend->readers = NULL;
}
