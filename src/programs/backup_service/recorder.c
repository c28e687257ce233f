/* Changes that are received but not yet on disk are in one of three places: an incomplete revision, the writer of
 * the next file, or finished files that wait to be written. When the waiting files exceed their limit, the watch is
 * paused, and the server keeps the history.
 *
 * Whenever a server creates the watch, it is paused until prover.c has shown that the cluster continues the
 * recorded history. That check is called a proof.
 *
 * A gRPC proxy resumes the watch on a restored cluster without any sign: the cluster ID and the Raft term can be the
 * same. Through a proxy, finished files are therefore held in memory. control.c periodically restarts the
 * watch to force a proof, which releases them.
 *
 * Every revision changes a key, so a watch over all keys receives every revision. Servers before 3.4.31 and 3.5.13
 * can skip some when a watch is resumed (etcd's pull request 15237). The watch is then restarted after the last
 * received revision.
 *
 * Watch events carry no time, so the recorder derives timestamps (struct changefile_point) from polls of the
 * cluster's revision:
 *   - If the watch has reached the polled revision, the timestamp is written immediately, and kept as `confirmed`.
 *   - If the watch lags, the poll waits in `pending_poll` until the watch gets there.
 *   - While the watch does not lag, the arrival of a revision dates it more precisely; that is `arrived`.
 * A timestamp has is_after_step set if a clock step, a restart or a stalled member separates it from the previous
 * one. */
#include "programs/backup_service/recorder.h"

#include "backup/store.h"
#include "client/watcher.h"
#include "codec/proto/pb.h"
#include "codec/proto/pbwire.h"
#include "programs/backup_service/leases.h"

#define FILE_BYTES_MAX ((uint64_t)16 << 20)  /* of changes, not compressed */
#define WAITING_BYTES_MAX ((size_t)64 << 20) /* of files that wait for the disk */
#define RETRY_NS NS_PER_SEC
/* If a change is dated more than a poll interval plus this after the last poll that did not show it, a member has
 * stalled. The period is then recorded as unobserved, and commands treat it like a gap. */
#define STALL_MS 1500
/* A flush waits this long for lease TTLs. */
#define LEASE_WAIT_NS (500 * NS_PER_MS)

/* A finished change file that has to be written. */
struct waiting_file {
    struct list link;
    struct backup_file file;
    struct buf bytes;
    bool is_held; /* The file waits for a proof, and so do all later ones. */
};

struct recorder {
    struct backup *backup;
    struct leases *leases;
    struct client_watcher *watcher;
    struct client_watch *watch;
    struct timer flush;
    struct timer watch_retry;
    int64_t last;       /* the last revision received completely */
    int64_t stored;     /* the last revision on disk */
    int64_t skipped_at; /* the watch was restarted after this revision, because it skipped some */
    int64_t released;   /* The changes up to this revision need no further proof. */
    struct changefile_origin origin;   /* of the next file */
    struct changefile_point confirmed; /* the newest revision whose time a poll has confirmed */
    struct changefile_point arrived; /* a newer one that arrived without delay; revision 0: none */
    /* The revision of the last poll that the watch has reached, with the time of its request; ms 0: none. */
    struct changefile_point last_poll;
    bool has_polled;      /* since the watch was created or the clock was stepped */
    uint64_t clock_steps; /* backup->clock_steps at the last reading */
    bool is_after_step;   /* the flag for the next point written */
    int64_t latest_ms;    /* of the times in the writer */
    /* A polled revision that the watch has not reached yet; revision 0: none. */
    struct changefile_point pending_poll;
    int64_t pending_latency_ms;       /* of the poll that returned it */
    struct changefile_writer *writer; /* NULL: no changes since the last file */
    int64_t begin;                    /* the writer has the changes after this revision */
    bool is_flush_postponed;          /* the flush was postponed for lease TTLs */
    struct changefile_hash hash;      /* for the next file; revision 0: none */
    int64_t incoming_revision;        /* the revision being received; 0: none */
    struct buf incoming;              /* its changes: each a row_head and a row */
    struct list waiting;              /* finished files to write, in order */
    size_t waiting_bytes;
    struct timer retry;
    struct job store;
    const struct waiting_file *storing; /* the first one, while the job has it; else NULL */
    enum err store_err;
    struct errbuf store_why;
};

/* ---- storing files --------------------------------------------------------------------------- */

static struct waiting_file *first_waiting(const struct recorder *recorder)
{
    return CONTAINER_OF(recorder->waiting.next, struct waiting_file, link);
}

static void waiting_free(struct waiting_file *waiting)
{
    list_del(&waiting->link);
    buf_fini(&waiting->bytes);
    mem_free(waiting);
}

static bool has_storable(const struct recorder *recorder)
{
    return !list_empty(&recorder->waiting) && !first_waiting(recorder)->is_held;
}

/* Pauses the watch during a proof, while too many files wait, or while the volume is full, and otherwise resumes it.
 * Resuming delivers the buffered responses immediately, so the recorder must be consistent. */
static void update_pause(struct recorder *recorder)
{
    enum backup_state state = recorder->backup->state;
    /* Held files do not pause a new watch: only a proof frees them, and it starts after the watch's first response
     * is read. */
    bool is_full = recorder->waiting_bytes > WAITING_BYTES_MAX &&
                   (state == BACKUP_RECORDING || has_storable(recorder));
    bool lacks_space =
        state == BACKUP_RECORDING && recorder->backup->troubles[TROUBLE_VOLUME] != NULL;
    client_watcher_pause(recorder->watcher, state == BACKUP_PROVING || is_full || lacks_space);
}

static void run_store(struct job *job)
{
    struct recorder *recorder = CONTAINER_OF(job, struct recorder, store);
    struct buf path = {0};
    buf_printf(&path, "%s/", recorder->backup->options.path);
    backup_file_name(&recorder->storing->file, &path);
    recorder->store_err = backup_store(recorder->backup->env->disk, buf_cstr(&path),
                                       buf_slice(&recorder->storing->bytes), &recorder->store_why);
    buf_fini(&path);
}

static void store_next(struct recorder *recorder)
{
    if (recorder->backup->changes_executor != NULL && recorder->storing == NULL &&
        !timer_running(&recorder->retry) && has_storable(recorder)) {
        recorder->storing = first_waiting(recorder);
        executor_submit(recorder->backup->changes_executor, &recorder->store);
    }
}

static void on_retry(struct timer *timer)
{
    store_next(CONTAINER_OF(timer, struct recorder, retry));
}

static void on_stored(struct job *job)
{
    struct recorder *recorder = CONTAINER_OF(job, struct recorder, store);
    struct backup *backup = recorder->backup;
    struct waiting_file *waiting = first_waiting(recorder);
    recorder->storing = NULL;
    if (recorder->store_err != ERR_OK) {
        backup__set_trouble(backup, TROUBLE_CHANGES, recorder->store_why.text);
        timer_start(backup->loop, &recorder->retry, loop_now(backup->loop) + RETRY_NS);
        return;
    }
    backup__set_trouble(backup, TROUBLE_CHANGES, NULL);
    struct backup_file file = waiting->file;
    /* The recorder may have restarted, after a gap or in a new timeline, while this file waited. */
    if (file.timeline == recorder->origin.timeline && file.last > recorder->stored) {
        recorder->stored = file.last;
    }
    recorder->waiting_bytes -= waiting->bytes.len;
    waiting_free(waiting);
    update_pause(recorder);
    store_next(recorder);
    backup__report(backup, (struct backup_event){.kind = EVENT_CHANGES_STORED, .file = &file});
}

/* ---- making files ---------------------------------------------------------------------------- */

/* Returns the last revision with the latest time at which it is known to have been current, or with time 0. */
static struct changefile_point last_timestamp(const struct recorder *recorder)
{
    if (recorder->confirmed.revision == recorder->last) {
        return recorder->confirmed;
    }
    return recorder->arrived.revision == recorder->last
               ? recorder->arrived
               : (struct changefile_point){.revision = recorder->last};
}

/* Returns the cluster's compact revision, capped at `revision`. */
static int64_t capped_compact_revision(const struct recorder *recorder, int64_t revision)
{
    int64_t compacted = recorder->backup->compact_revision;
    return MIN(compacted, revision);
}

/* Sets is_after_step if `point` has a new revision, and is too long after the last poll (see STALL_MS). */
static void detect_stall(struct recorder *recorder, struct changefile_point point)
{
    int64_t window_max_ms = (int64_t)(recorder->backup->poll_ns / NS_PER_MS) + STALL_MS;
    if (recorder->last_poll.ms != 0 && point.revision > recorder->last_poll.revision &&
        point.ms - recorder->last_poll.ms > window_max_ms) {
        recorder->is_after_step = true;
    }
}

/* Fills in the compact revision and is_after_step of a timestamp that is about to be written. */
static struct changefile_point complete_timestamp(struct recorder *recorder,
                                                  struct changefile_point point)
{
    point.compact_revision = capped_compact_revision(recorder, point.revision);
    if (point.ms != 0) {
        detect_stall(recorder, point);
        point.is_after_step = recorder->is_after_step;
        recorder->is_after_step = false;
        recorder->latest_ms = MAX(point.ms, recorder->latest_ms);
    }
    return point;
}

static void begin_file(struct recorder *recorder)
{
    struct backup *backup = recorder->backup;
    recorder->latest_ms = 0;
    recorder->writer = changefile_writer_new(
        &recorder->origin, complete_timestamp(recorder, last_timestamp(recorder)));
    recorder->arrived.revision = 0;
    recorder->begin = recorder->last;
    recorder->is_flush_postponed = false;
    timer_start(backup->loop, &recorder->flush, loop_now(backup->loop) + backup->options.flush_ns);
}

/* Finishes the open file and queues it for writing. The file ends at a complete revision. */
static void end_file(struct recorder *recorder)
{
    struct waiting_file *waiting = NEW(struct waiting_file);
    timer_stop(recorder->backup->loop, &recorder->flush);
    struct changefile_point end = complete_timestamp(recorder, last_timestamp(recorder));
    /* The time for the file's name. If the watch lags, its changes were made by the time of the pending poll. */
    int64_t ms = end.ms != 0                            ? end.ms
                 : recorder->pending_poll.revision != 0 ? recorder->pending_poll.ms
                                                        : backup__now(recorder->backup);
    waiting->file = (struct backup_file){
        .timeline = recorder->origin.timeline,
        .after = recorder->begin,
        .last = recorder->last,
        .ms = MAX(ms, recorder->latest_ms),
    };
    recorder->origin.checksum = changefile_writer_checksum(recorder->writer);
    recorder->backup->restore_bytes += changefile_writer_len(recorder->writer);
    if (end.compact_revision > recorder->backup->recorded_compaction) {
        recorder->backup->recorded_compaction = end.compact_revision;
    }
    leases_write(recorder->leases, recorder->writer);
    if (recorder->hash.revision != 0) {
        changefile_writer_hash(recorder->writer, &recorder->hash);
        recorder->hash.revision = 0;
    }
    changefile_writer_users(recorder->writer, recorder->backup->users_snapshot);
    changefile_writer_finish(recorder->writer, end, &waiting->bytes);
    changefile_writer_free(&recorder->writer);
    waiting->file.size = waiting->bytes.len;
    waiting->is_held = recorder->backup->is_proxied;
    recorder->released = waiting->is_held ? recorder->released : recorder->last;
    list_add_tail(&recorder->waiting, &waiting->link);
    recorder->waiting_bytes += waiting->bytes.len;
    update_pause(recorder);
    store_next(recorder);
}

/* The flush is postponed once if requests for lease TTLs are in flight. */
static void on_flush(struct timer *timer)
{
    struct recorder *recorder = CONTAINER_OF(timer, struct recorder, flush);
    struct loop *loop = recorder->backup->loop;
    if (!recorder->is_flush_postponed && !leases_are_resolved(recorder->leases)) {
        recorder->is_flush_postponed = true;
        timer_start(loop, timer, loop_now(loop) + LEASE_WAIT_NS);
    } else {
        end_file(recorder);
    }
}

/* Returns the wall clock. After a clock step, it ends the open file, so that the times within a file are in order,
 * and forgets the earlier timestamps. */
static int64_t read_clock_and_handle_step(struct recorder *recorder)
{
    int64_t now_ms = backup__now(recorder->backup);
    if (recorder->clock_steps != recorder->backup->clock_steps) {
        recorder->clock_steps = recorder->backup->clock_steps;
        if (recorder->writer != NULL) {
            end_file(recorder);
        }
        recorder->confirmed = recorder->arrived = recorder->pending_poll =
            (struct changefile_point){0};
        recorder->has_polled = false;
        recorder->is_after_step = true;
    }
    return now_ms;
}

/* Writes the timestamp of a poll whose revision the watch has reached, and reports EVENT_REACHED. The event has the
 * time of the poll's request, because a write during the poll may be missing from its response. */
static void record_poll(struct recorder *recorder, struct changefile_point point,
                        int64_t latency_ms)
{
    if (recorder->writer != NULL) {
        if (recorder->arrived.revision == point.revision) {
            changefile_writer_point(recorder->writer,
                                    complete_timestamp(recorder, recorder->arrived));
        }
        changefile_writer_point(recorder->writer, complete_timestamp(recorder, point));
    } else {
        detect_stall(recorder, point);
    }
    recorder->arrived.revision = 0;
    recorder->confirmed = point;
    point.ms -= latency_ms;
    recorder->last_poll = point;
    point.compact_revision = capped_compact_revision(recorder, point.revision);
    backup__report(recorder->backup, (struct backup_event){.kind = EVENT_REACHED, .point = &point});
}

void recorder_on_poll(struct recorder *recorder, int64_t revision, int64_t latency_ms)
{
    int64_t now_ms = read_clock_and_handle_step(recorder);
    recorder->has_polled = true;
    /* Date a very slow poll that shows no new revision at its request: the response of a stalled member does not
     * show that nothing was written while it waited. */
    if (latency_ms > STALL_MS && recorder->last == recorder->confirmed.revision &&
        revision <= recorder->last && now_ms - latency_ms >= recorder->confirmed.ms) {
        now_ms -= latency_ms;
        latency_ms = 0;
    }
    if (revision <= recorder->last) {
        record_poll(recorder, (struct changefile_point){.revision = recorder->last, .ms = now_ms},
                    latency_ms);
    } else if (recorder->pending_poll.revision == 0) {
        recorder->pending_poll = (struct changefile_point){.revision = revision, .ms = now_ms};
        recorder->pending_latency_ms = latency_ms;
    }
}

/* ---- the watch ------------------------------------------------------------------------------- */

/* The header of each row in recorder->incoming. */
struct row_head {
    size_t len;
    bool is_delete;
};

/* Appends a watch event to the incoming revision, encoded as a database row. */
static void buffer_event(struct recorder *recorder, const Mvccpb__Event *event)
{
    const Mvccpb__KeyValue *kv = event->kv;
    struct kv_row row = {.key = pb_bytes(kv->key)};
    struct row_head head = {.is_delete = event->type == MVCCPB__EVENT__EVENT_TYPE__DELETE};
    if (!head.is_delete) {
        row.create_revision = kv->create_revision;
        row.mod_revision = kv->mod_revision;
        row.version = kv->version;
        row.value = pb_bytes(kv->value);
        row.lease = kv->lease;
        leases_track(recorder->leases, kv->lease);
    }
    head.len = kv_row_size(&row);
    buf_append(&recorder->incoming, &head, sizeof(head));
    kv_row_encode(&row, &recorder->incoming);
}

static void discard_revision(struct recorder *recorder)
{
    recorder->incoming_revision = 0;
    buf_reset(&recorder->incoming);
}

/* Moves the incoming revision, which is now complete, into the open file. */
static void end_revision(struct recorder *recorder)
{
    struct revision revision = {.main = recorder->incoming_revision};
    struct slice rest = buf_slice(&recorder->incoming);
    if (revision.main == 0) {
        return;
    }
    if (recorder->writer == NULL) {
        begin_file(recorder);
    }
    for (; rest.len > 0; revision.sub++) {
        struct row_head head;
        memcpy(&head, rest.data, sizeof(head));
        rest = slice_skip(rest, sizeof(head));
        changefile_writer_change(recorder->writer, revision, head.is_delete,
                                 slice_of(rest.data, head.len));
        rest = slice_skip(rest, head.len);
    }
    discard_revision(recorder);
    recorder->last = revision.main;
    if (recorder->pending_poll.revision != 0 && recorder->pending_poll.revision <= recorder->last) {
        struct changefile_point point = recorder->pending_poll;
        recorder->pending_poll.revision = 0;
        record_poll(recorder, point, recorder->pending_latency_ms);
    }
    if (changefile_writer_len(recorder->writer) >= FILE_BYTES_MAX) {
        end_file(recorder);
    }
}

static void end_watch(struct recorder *recorder)
{
    client_watch_free(&recorder->watch);
    timer_stop(recorder->backup->loop, &recorder->watch_retry);
    update_pause(recorder);
}

static void retry_watch(struct recorder *recorder, const char *why)
{
    struct backup *backup = recorder->backup;
    backup__set_trouble(backup, TROUBLE_WATCH, why);
    backup__signal(backup, EVENT_WATCH_ENDED);
    end_watch(recorder);
    timer_start(backup->loop, &recorder->watch_retry, loop_now(backup->loop) + backup->poll_ns);
}

static void on_update(struct client_watch *watch, const struct client_watch_update *update,
                      void *ctx);

static void start_watch(struct recorder *recorder)
{
    const struct client_watch_options options = {.key = SLICE("\0"),
                                                 .range_end = SLICE("\0"),
                                                 .start_revision = recorder->last + 1,
                                                 .fragment = true,
                                                 .by_fragment = true,
                                                 .ignores_restores = true};
    discard_revision(recorder);
    recorder->watch = client_watch_start(recorder->watcher, &options, on_update, recorder);
}

static void on_watch_retry(struct timer *timer)
{
    start_watch(CONTAINER_OF(timer, struct recorder, watch_retry));
}

static void on_ended(struct recorder *recorder, const struct client_watch_update *update)
{
    struct errbuf why;
    if (update->response->compact_revision != 0) {
        backup__signal(recorder->backup, EVENT_CHANGES_LOST);
        return;
    }
    errf(&why, ERR_IO, "the cluster canceled the watch: %s", update->error);
    retry_watch(recorder, why.text);
}

static void on_created(struct recorder *recorder, const Etcdserverpb__ResponseHeader *header)
{
    struct backup *backup = recorder->backup;
    if (header != NULL && header->cluster_id != 0 &&
        header->cluster_id != recorder->origin.cluster_id) {
        backup__report(backup, (struct backup_event){.kind = EVENT_OTHER_CLUSTER,
                                                     .cluster_id = header->cluster_id});
        return;
    }
    backup__set_trouble(backup, TROUBLE_WATCH, NULL);
    discard_revision(recorder); /* the new watch sends it again */
    if (recorder->writer != NULL) {
        end_file(recorder);
    }
    recorder->pending_poll.revision = 0;
    recorder->has_polled = false;
    backup__report(backup, (struct backup_event){.kind = EVENT_WATCH_CREATED,
                                                 .term = header == NULL ? 0 : header->raft_term});
    update_pause(recorder);
}

/* Dates the last revision by its arrival, which is more precise than the next poll. That requires a watch that does
 * not lag: a poll has been seen, none is pending, and the response's header shows no newer revision. */
static void note_arrival(struct recorder *recorder, const Etcdserverpb__ResponseHeader *header,
                         int64_t now_ms)
{
    if (recorder->has_polled && recorder->pending_poll.revision == 0 && header != NULL &&
        header->revision <= recorder->last && recorder->confirmed.revision != recorder->last) {
        recorder->arrived = (struct changefile_point){.revision = recorder->last, .ms = now_ms};
    }
}

/* Handles a watch that skipped the revisions between recorder->last and `revision`. */
static void on_skipped(struct recorder *recorder, int64_t revision)
{
    struct backup *backup = recorder->backup;
    LOG_WARN(
        backup->log,
        "the backup's watch on the cluster skipped revisions, so their changes were not received",
        log_i64("after", recorder->last), log_i64("before", revision));
    if (recorder->skipped_at == recorder->last) {
        backup__signal(backup, EVENT_CHANGES_LOST); /* skipped twice: the server lacks them */
        return;
    }
    recorder->skipped_at = recorder->last;
    backup__signal(backup, EVENT_WATCH_ENDED);
    recorder_restart_watch(recorder);
}

static void on_update(struct client_watch *, const struct client_watch_update *update, void *ctx)
{
    struct recorder *recorder = ctx;
    struct backup *backup = recorder->backup;
    const Etcdserverpb__WatchResponse *response = update->response;
    if (update->is_end) {
        on_ended(recorder, update);
        return;
    }
    if (response->created) {
        on_created(recorder, response->header);
        return;
    }
    if (backup->state == BACKUP_RECORDING && response->header != NULL) {
        backup__report(backup, (struct backup_event){.kind = EVENT_TERM_SEEN,
                                                     .term = response->header->raft_term});
    }
    if (backup->state != BACKUP_RECORDING) {
        return; /* The term has changed, or the server sends changes before it has created the watch. */
    }
    int64_t now_ms = read_clock_and_handle_step(recorder);
    for (size_t i = 0; i < response->n_events; i++) {
        int64_t revision = response->events[i]->kv->mod_revision;
        if (revision != recorder->incoming_revision) {
            end_revision(recorder);
            if (revision <= recorder->last) {
                continue; /* already recorded */
            }
            if (revision > recorder->last + 1) {
                on_skipped(recorder, revision);
                return;
            }
            recorder->incoming_revision = revision;
        }
        buffer_event(recorder, response->events[i]);
    }
    if (response->n_events > 0 && !response->fragment) {
        end_revision(recorder);
        note_arrival(recorder, response->header, now_ms);
    }
}

/* ---- life cycle ------------------------------------------------------------------------------ */

struct recorder *recorder_new(struct backup *backup)
{
    struct recorder *recorder = NEW(struct recorder);
    recorder->backup = backup;
    recorder->leases = leases_new(backup);
    recorder->watcher = client_watcher_new_strict(backup->client);
    recorder->store = (struct job){.run = run_store, .done = on_stored};
    list_init(&recorder->waiting);
    timer_init(&recorder->flush, on_flush);
    timer_init(&recorder->watch_retry, on_watch_retry);
    timer_init(&recorder->retry, on_retry);
    return recorder;
}

void recorder_start(struct recorder *recorder, int64_t revision, uint64_t checksum)
{
    const struct backup_status *status = &recorder->backup->status;
    ASSERT(recorder->watch == NULL);
    ASSERT(!timer_running(&recorder->watch_retry));
    ASSERT(recorder->writer == NULL);
    recorder->origin = (struct changefile_origin){
        .cluster_id = status->cluster_id,
        .timeline = status->timeline,
        .checksum = checksum != 0 ? checksum : changefile_checksum_start(revision)};
    recorder->is_after_step = true;
    recorder->confirmed = recorder->arrived = recorder->pending_poll = (struct changefile_point){0};
    recorder->hash.revision = 0;
    recorder->last = revision;
    recorder->stored = revision;
    recorder->released = revision;
    recorder->skipped_at = 0;
    start_watch(recorder);
}

void recorder_restart_watch(struct recorder *recorder)
{
    end_watch(recorder);
    start_watch(recorder);
}

bool recorder_is_connected(const struct recorder *recorder)
{
    return recorder->watch != NULL && client_watch_is_active(recorder->watch);
}

void recorder_release(struct recorder *recorder)
{
    ASSERT(recorder->backup->state == BACKUP_RECORDING);
    recorder->released = recorder->last;
    LIST_FOR_EACH (&recorder->waiting, node) {
        CONTAINER_OF(node, struct waiting_file, link)->is_held = false;
    }
    store_next(recorder);
    update_pause(recorder);
}

void recorder_note_space(struct recorder *recorder)
{
    update_pause(recorder);
}

bool recorder_has_open_file(const struct recorder *recorder)
{
    return recorder->writer != NULL;
}

bool recorder_has_waiting_files(const struct recorder *recorder)
{
    return !list_empty(&recorder->waiting);
}

bool recorder_is_holding(const struct recorder *recorder)
{
    return recorder->backup->is_proxied && recorder->released < recorder->last;
}

int64_t recorder_copy_held(const struct recorder *recorder, struct buf *out)
{
    for (const struct list *node = recorder->waiting.next; node != &recorder->waiting;
         node = node->next) {
        const struct waiting_file *waiting = CONTAINER_OF_CONST(node, struct waiting_file, link);
        if (waiting->is_held) {
            buf_append_slice(out, buf_slice(&waiting->bytes));
        }
    }
    return recorder->released;
}

void recorder_stop(struct recorder *recorder)
{
    end_watch(recorder);
    if (recorder->writer != NULL) {
        end_file(recorder);
    }
    if (recorder_is_holding(recorder)) {
        LOG_WARN(recorder->backup->log,
                 "not adding the newest changes to the backup: they came through a gRPC proxy and "
                 "could not be verified against the cluster",
                 log_i64("after-revision", recorder->released));
        recorder->last = recorder->released;
    }
    LIST_FOR_EACH (&recorder->waiting, node) {
        struct waiting_file *waiting = CONTAINER_OF(node, struct waiting_file, link);
        if (waiting->is_held) {
            recorder->waiting_bytes -= waiting->bytes.len;
            waiting_free(waiting);
        }
    }
    update_pause(recorder);
}

bool recorder_is_idle(const struct recorder *recorder)
{
    return recorder->writer == NULL && !has_storable(recorder);
}

int64_t recorder_last(const struct recorder *recorder)
{
    return recorder->last;
}

int64_t recorder_stored(const struct recorder *recorder)
{
    return recorder->stored;
}

void recorder_add_hash(struct recorder *recorder, const struct changefile_hash *hash)
{
    recorder->hash = *hash;
}

void recorder_forget_leases(struct recorder *recorder)
{
    leases_forget(recorder->leases);
}

void recorder_free(struct recorder **out)
{
    struct recorder *recorder = *out;
    if (recorder == NULL) {
        return;
    }
    struct loop *loop = recorder->backup->loop;
    ASSERT(recorder->storing == NULL);
    client_watch_free(&recorder->watch);
    client_watcher_free(&recorder->watcher);
    timer_stop(loop, &recorder->flush);
    timer_stop(loop, &recorder->watch_retry);
    timer_stop(loop, &recorder->retry);
    while (!list_empty(&recorder->waiting)) {
        waiting_free(first_waiting(recorder));
    }
    changefile_writer_free(&recorder->writer);
    buf_fini(&recorder->incoming);
    leases_free(&recorder->leases);
    mem_free(recorder);
    *out = NULL;
}
