/* Receives a snapshot from another member: POST /raft/snapshot, whose body peer_snapshot_out.c describes. A transfer
 * (struct peer_arrival) has these stages:
 *
 *     head     the MsgSnap is buffered in memory, up to MESSAGE_MAX bytes
 *     file     the thread pool writes the database to a temporary file in the snapshot directory; input pauses
 *              while the disk lags
 *     end      the file is synced, verified page by page, and renamed to "<index>.snap.db"
 *     hooks    the message goes to Raft, which may ignore it
 *
 * A new transfer cancels one in progress, whose sender may be permanently down. If the connection breaks and the
 * sender can resume, the data received is kept for PEER_SNAPSHOT_KEPT_NS.
 *
 * Source: rafthttp's snapshotHandler and snap's SaveDBFrom: order, statuses, texts. */
#include "peer/peers_priv.h"

#include "storage/backend/backend.h"
#include "storage/bolt/bolt.h"
#include "storage/snap.h"

#include <inttypes.h>

/* The maximum size of the MsgSnap before the file, which contains the v2 store as JSON. Memory is allocated only
 * as bytes arrive. Upstream has no limit. */
#define MESSAGE_MAX ((uint64_t)1 << 30)
/* Input pauses while this many bytes wait to be written. */
#define WAITING_MAX ((size_t)4 * 1024 * 1024)

/* An incoming snapshot transfer. */
struct peer_arrival {
    struct list link; /* peers->arrivals */
    struct peers *peers;
    struct http_request *request; /* NULL after the response */
    uint64_t id;                  /* the sender's transfer ID, for resuming; 0: not resumable */
    bool is_over;                 /* failed; freed when the running job ends */
    struct timer keep_timer;      /* runs while there is no connection */
    mono_ns began;
    raft_id from;
    struct buf head;
    struct raft_message message;  /* once the head is whole; owns its snapshot */
    struct raft_entry annotation; /* The only entry that `message` may have. */
    bool has_message;
    bool is_last; /* the whole body has been received */
    bool is_finished;
    uint64_t taken;     /* file bytes received, including those not yet written */
    struct buf waiting; /* received, but not yet written */
    unsigned number;    /* of its temporary name */

    /* The thread pool owns these fields while is_writing is set. */
    bool is_writing;
    struct job job;
    struct buf writing;
    struct file *file;
    bool has_file; /* The temporary file exists. */
    uint64_t at;
    uint64_t sync_ns;
    bool ends; /* This write completes the file. */
    enum err err;
    struct errbuf why;
};

/* ---- cleanup ------------------------------------------------------------------------------------ */

static char *temporary_path(const struct peer_arrival *arrival)
{
    return mem_printf("%s/tmp%u.snap.db", arrival->peers->options.snapshot_dir, arrival->number);
}

/* An unfinished file that the pool deletes. It may outlive the peers. */
struct discarded_file {
    struct job job;
    struct disk *disk;
    struct file *file; /* may be NULL */
    char *path;
};

static void discard_run(struct job *job)
{
    struct discarded_file *discarded = CONTAINER_OF(job, struct discarded_file, job);
    file_close(&discarded->file);
    (void)!disk_unlink(discarded->disk, discarded->path, NULL); /* else the next start removes it */
}

static void discard_done(struct job *job)
{
    struct discarded_file *discarded = CONTAINER_OF(job, struct discarded_file, job);
    mem_free(discarded->path);
    mem_free(discarded);
}

static void remove_file(const struct peer_arrival *arrival)
{
    struct env *env = arrival->peers->options.env;
    struct discarded_file *discarded = NEW(struct discarded_file);
    discarded->job = (struct job){.run = discard_run, .done = discard_done};
    discarded->disk = env->disk;
    discarded->file = arrival->file;
    discarded->path = temporary_path(arrival);
    executor_submit(env->pool, &discarded->job);
}

/* Frees an arrival, and deletes its temporary file. No write job may be running. */
static void arrival_free(struct peer_arrival *arrival)
{
    ASSERT(!arrival->is_writing);
    timer_stop(arrival->peers->options.loop, &arrival->keep_timer);
    ASSERT(arrival->has_file || arrival->file == NULL);
    if (arrival->has_file) {
        remove_file(arrival);
    }
    list_del(&arrival->link);
    raft_snapshot_unref(&arrival->message.snapshot);
    raft_payload_unref(&arrival->annotation.payload);
    buf_fini(&arrival->head);
    buf_fini(&arrival->waiting);
    buf_fini(&arrival->writing);
    mem_free(arrival);
}

static void count_received(const struct peer_arrival *arrival, bool is_whole)
{
    const struct peer *peer = peers__find(arrival->peers, arrival->from);
    uint64_t took = loop_now(arrival->peers->options.loop) - arrival->began;
    if (peer != NULL) {
        peers__snapshot_ends(&peer->metrics->snapshots_received, is_whole, took);
    }
    if (is_whole) {
        histogram_observe(arrival->peers->arrival_sync,
                          (double)arrival->sync_ns / (double)NS_PER_SEC);
        histogram_observe(arrival->peers->arrival_save, (double)took / (double)NS_PER_SEC);
    }
}

static void respond_error(struct peer_arrival *arrival, unsigned status, const char *text)
{
    struct http_request *request = arrival->request;
    arrival->request = NULL;
    if (request != NULL) {
        peers__refuse(arrival->peers, request, status, text);
    }
}

/* Fails the transfer and responds with the error. The arrival is freed now, or when the running job ends. */
static void refuse(struct peer_arrival *arrival, unsigned status, const char *text)
{
    if (arrival->is_over) {
        return;
    }
    LOG_WARN(&arrival->peers->log, "failed to receive database snapshot",
             log_hex("remote-peer-id", arrival->from), log_u64("bytes", arrival->at),
             log_error(text));
    count_received(arrival, false);
    arrival->is_over = true;
    respond_error(arrival, status, text);
    if (!arrival->is_writing) {
        arrival_free(arrival);
    }
}

void peers__drop_arrivals(struct peers *peers, const char *why)
{
    LIST_FOR_EACH (&peers->arrivals, link) {
        refuse(CONTAINER_OF(link, struct peer_arrival, link), 503, why);
    }
}

bool peers_is_idle(const struct peers *peers)
{
    return list_empty(&peers->arrivals) && list_empty(&peers->snapshots);
}

/* ---- the file -------------------------------------------------------------------------------- */

/* Verifies the received database, so that corruption in transit or at the sender does not become this member's
 * state. */
static FALLIBLE verify_database(struct disk *disk, const char *path, raft_index index,
                                struct errbuf *why)
{
    struct bolt *db = NULL;
    const struct bolt_options options = {.read_only = true};
    TRY(bolt_open(disk, path, &options, &db, why));
    struct bolt_tx *tx = bolt_read_begin(db);
    bolt_tx_set_scanning(tx, true);
    enum err err = bolt_check(tx, why);
    if (err == ERR_OK && backend_snapshot_index(tx) > index && !backend_snapshot_has_digest(tx)) {
        /* The database is newer than the message because the sender has restarted
         * (server/background/snapshots/server_deliver.c), which can also happen to an upstream member. The
         * sender retries. A busy etcd.c leader may be ahead at every attempt, so a database with a digest is
         * accepted. */
        err = errf(why, ERR_INVALID,
                   "rejected the leader's snapshot: its database does not match its Raft index; "
                   "the leader will send another");
    }
    bolt_read_end(&tx);
    bolt_close(&db);
    return err;
}

static FALLIBLE finish_file(struct peer_arrival *arrival, const char *path, struct errbuf *why)
{
    const struct peers_options *options = &arrival->peers->options;
    struct disk *disk = options->env->disk;
    struct arena arena;
    mono_ns began = env_now_mono(options->env);
    TRY(file_sync(arrival->file, why));
    arrival->sync_ns = env_now_mono(options->env) - began;
    file_close(&arrival->file);
    TRY(verify_database(disk, path, arrival->message.snapshot->index, why));
    arena_init(&arena);
    const char *name = snap_db_name(&arena, arrival->message.snapshot->index);
    enum err err =
        disk_rename(disk, path, arena_printf(&arena, "%s/%s", options->snapshot_dir, name), why);
    arena_fini(&arena);
    TRY(err);
    arrival->has_file = false;
    return disk_sync_dir(disk, options->snapshot_dir, why);
}

static FALLIBLE write_part(struct peer_arrival *arrival, const char *path, struct errbuf *why)
{
    struct disk *disk = arrival->peers->options.env->disk;
    struct slice bytes = buf_slice(&arrival->writing);
    if (!arrival->has_file) {
        arrival->has_file = true;
        TRY(disk_open(disk, path, FILE_READ | FILE_WRITE | FILE_CREATE | FILE_TRUNCATE,
                      &arrival->file, why));
    }
    TRY(file_pwrite(arrival->file, bytes.data, bytes.len, arrival->at, why));
    arrival->at += bytes.len;
    return arrival->ends ? finish_file(arrival, path, why) : ERR_OK;
}

static void write_run(struct job *job)
{
    struct peer_arrival *arrival = CONTAINER_OF(job, struct peer_arrival, job);
    char *path = temporary_path(arrival);
    arrival->err = write_part(arrival, path, &arrival->why);
    mem_free(path);
}

static void accept(struct peer_arrival *arrival)
{
    struct peers *peers = arrival->peers;
    struct http_request *request = arrival->request;
    const struct peers_hooks *hooks = &peers->options.hooks;
    const struct http_field field = {SLICE("X-Etcd-Cluster-Id"), slice_str(peers->cluster_text)};
    LOG_INFO(&peers->log, "received and saved database snapshot",
             log_hex("remote-peer-id", arrival->from),
             log_u64("incoming-snapshot-index", arrival->message.snapshot->index),
             log_u64("bytes", arrival->at),
             log_duration("took", (int64_t)(loop_now(peers->options.loop) - arrival->began)));
    count_received(arrival, true);
    if (!peers__accepts(peers, &arrival->message)) {
        respond_error(arrival, 500, "failed to process raft message (not for this member)");
    } else {
        arrival->request = NULL;
        hooks->snapshot(hooks->ctx, &arrival->message);
        if (request != NULL) {
            http_reply(request, 204, &field, 1, SLICE_EMPTY);
        }
    }
    arrival_free(arrival);
}

static void write_next(struct peer_arrival *arrival);

static void write_done(struct job *job)
{
    struct peer_arrival *arrival = CONTAINER_OF(job, struct peer_arrival, job);
    arrival->is_writing = false;
    buf_reset(&arrival->writing);
    if (arrival->is_over) {
        arrival_free(arrival);
    } else if (arrival->err != ERR_OK) {
        const struct peers_hooks *hooks = &arrival->peers->options.hooks;
        if (arrival->err == ERR_NOSPACE && hooks->snapshot_too_large != NULL) {
            hooks->snapshot_too_large(hooks->ctx, &arrival->message);
        }
        struct errbuf text;
        errf(&text, arrival->err, "failed to save KV snapshot (%.300s)", arrival->why.text);
        refuse(arrival, 500, text.text);
    } else if (arrival->ends) {
        accept(arrival);
    } else {
        if (arrival->request != NULL) {
            http_input_pause(arrival->request, false);
        }
        write_next(arrival);
    }
}

/* Submits the buffered bytes to the thread pool, unless a write is in progress. */
static void write_next(struct peer_arrival *arrival)
{
    if (arrival->is_writing || (arrival->waiting.len == 0 && !arrival->is_last)) {
        return;
    }
    struct buf empty = arrival->writing;
    arrival->writing = arrival->waiting;
    arrival->waiting = empty;
    arrival->ends = arrival->is_last;
    arrival->is_writing = true;
    arrival->job = (struct job){.run = write_run, .done = write_done};
    executor_submit(arrival->peers->options.env->pool, &arrival->job);
}

/* ---- the head -------------------------------------------------------------------------------- */

static void on_message(void *ctx, const struct raft_message *message, size_t)
{
    struct peer_arrival *arrival = ctx;
    if (message->type == RAFT_MSG_SNAP && message->snapshot != NULL &&
        message->snapshot->index > 0) {
        arrival->message = *message;
        arrival->message.snapshot = raft_snapshot_ref(message->snapshot);
        arrival->message.entries = &arrival->annotation;
        arrival->message.entry_count = message->entry_count > 0;
        if (message->entry_count > 0) {
            arrival->annotation = message->entries[0];
            raft_payload_ref(arrival->annotation.payload);
        }
        arrival->message.context = SLICE_EMPTY;
        arrival->has_message = true;
    }
}

/* Consumes the length and the MsgSnap from the front of *bytes. Returns false if the transfer has been rejected. */
static bool take_head(struct peer_arrival *arrival, struct slice *bytes)
{
    struct buf *head = &arrival->head;
    struct errbuf why;
    while (!arrival->has_message) {
        uint64_t len = head->len < 8 ? 0 : get_be64(head->data);
        if (len > MESSAGE_MAX) {
            refuse(arrival, 400, "failed to decode raft message (error reading a large message)");
            return false;
        }
        size_t want = 8 + (size_t)len - head->len;
        if (head->len >= 8 && want == 0) {
            if (peer_decode_bare(slice_skip(buf_slice(head), 8), on_message, arrival, &why) !=
                ERR_OK) {
                refuse(arrival, 400, "failed to decode raft message");
                return false;
            }
            if (!arrival->has_message) {
                refuse(arrival, 400, "wrong raft message type");
                return false;
            }
            buf_fini(head);
            return true;
        }
        if (bytes->len == 0) {
            return true;
        }
        size_t part = MIN(bytes->len, want);
        buf_append(head, bytes->data, part);
        *bytes = slice_skip(*bytes, part);
    }
    return true;
}

static void take(struct peer_arrival *arrival, struct slice bytes, bool is_last)
{
    if (!take_head(arrival, &bytes)) {
        return;
    }
    if (is_last && !arrival->has_message) {
        refuse(arrival, 400, "failed to decode raft message (unexpected EOF)");
        return;
    }
    buf_append_slice(&arrival->waiting, bytes);
    arrival->taken += bytes.len;
    arrival->is_last = is_last;
    write_next(arrival);
    if (!is_last && arrival->waiting.len >= WAITING_MAX) {
        http_input_pause(arrival->request, true);
    }
}

/* ---- the request ----------------------------------------------------------------------------- */

static void on_body(struct http_request *, struct slice bytes, bool is_last, void *ctx)
{
    take(ctx, bytes, is_last);
}

static void on_resume_timeout(struct timer *timer)
{
    refuse(CONTAINER_OF(timer, struct peer_arrival, keep_timer), 0,
           "timed out waiting for the sending member to resume the interrupted snapshot transfer");
}

/* Handles a lost connection, and keeps the data if the sender may resume. Returns false if the transfer has
 * failed instead, which may have freed it. */
static bool interrupt_transfer(struct peer_arrival *arrival)
{
    static const char why[] = "the sender disconnected during the transfer";
    struct loop *loop = arrival->peers->options.loop;
    if (arrival->id == 0 || arrival->taken < arrival->peers->snapshot_kept_min) {
        refuse(arrival, 400, why);
        return false;
    }
    respond_error(arrival, 400, why);
    timer_start(loop, &arrival->keep_timer, loop_now(loop) + PEER_SNAPSHOT_KEPT_NS);
    return true;
}

static void on_gone(struct http_request *, bool gone, void *ctx)
{
    if (gone) {
        interrupt_transfer(ctx);
    }
}

/* Reads the body, or its remainder, from `request`. */
static void attach(struct peer_arrival *arrival, struct http_request *request)
{
    bool is_open = http_body_is_open(request);
    arrival->request = request;
    timer_stop(arrival->peers->options.loop, &arrival->keep_timer);
    if (is_open) {
        http_on_body(request, on_body, arrival);
        http_on_gone(request, on_gone, arrival);
    }
    take(arrival, http_body(request), !is_open);
}

static bool number_of(struct http_request *request, const char *name, bool is_hex, uint64_t *out)
{
    struct slice text;
    return http_query_get(http_query(request), name, 0, http_arena(request), &text) &&
           (is_hex ? slice_hex_to_u64(text, out) : slice_to_u64(text, out)) == ERR_OK;
}

/* Returns the resumable transfer that the request names, detached from its old connection, or NULL. */
static struct peer_arrival *find_resumable(struct peers *peers, struct http_request *request)
{
    uint64_t id = 0;
    if (!number_of(request, "transfer", true, &id) || id == 0) {
        return NULL;
    }
    LIST_FOR_EACH (&peers->arrivals, link) {
        struct peer_arrival *arrival = CONTAINER_OF(link, struct peer_arrival, link);
        if (arrival->id != id || arrival->is_over || arrival->is_last) {
            continue;
        }
        /* This member may not have noticed yet that the connection is gone. */
        return arrival->request == NULL || interrupt_transfer(arrival) ? arrival : NULL;
    }
    return NULL;
}

void peers__serve_arrived(struct peers *peers, struct http_request *request)
{
    const struct peer_arrival *arrival = find_resumable(peers, request);
    if (arrival == NULL) {
        peers__refuse(peers, request, 404, "there is no interrupted snapshot transfer to resume");
        return;
    }
    const char *text = arena_printf(http_arena(request), "%" PRIu64, arrival->taken);
    http_reply(request, 200, NULL, 0, slice_str(text));
}

static void resume_transfer(struct peers *peers, struct http_request *request, uint64_t from)
{
    struct peer_arrival *arrival = find_resumable(peers, request);
    if (arrival == NULL || arrival->taken != from) {
        peers__refuse(peers, request, 404, "there is no interrupted snapshot transfer to resume");
    } else {
        attach(arrival, request);
    }
}

void peers__serve_snapshot(struct peers *peers, struct http_request *request, raft_id from)
{
    uint64_t at = 0;
    if (number_of(request, "from", false, &at)) {
        resume_transfer(peers, request, at);
        return;
    }
    peers__drop_arrivals(peers, "another snapshot transfer is in progress");
    struct peer_arrival *arrival = NEW(struct peer_arrival);
    struct peer *peer = peers__find(peers, from);
    arrival->peers = peers;
    arrival->from = from;
    if (!number_of(request, "transfer", true, &arrival->id)) {
        arrival->id = 0;
    }
    timer_init(&arrival->keep_timer, on_resume_timeout);
    arrival->began = loop_now(peers->options.loop);
    arrival->number = ++peers->arrival_count;
    list_add_tail(&peers->arrivals, &arrival->link);
    if (peer != NULL) {
        peers__snapshot_begins(&peer->metrics->snapshots_received);
    }
    attach(arrival, request);
}
