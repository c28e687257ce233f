/* Receives a snapshot from another member: POST /raft/snapshot. The body is an 8-byte length and a MsgSnap (together
 * the head), followed by the database file. A transfer has these stages:
 *
 * 1. The head is buffered in memory, up to MESSAGE_MAX bytes, and decoded (has_message).
 * 2. The thread pool writes the database to a temporary file in the snapshot directory. Bytes collect in `waiting`
 *    while a job writes `writing`, and input pauses while the disk lags.
 * 3. After the last byte (is_body_complete), the final write job syncs the file, verifies it page by page, and
 *    renames it to "<index>.snap.db".
 * 4. The message goes to Raft, which may ignore it.
 *
 * A new transfer cancels one in progress, whose sender may be permanently down. If the connection breaks and the
 * sender can resume (peer_snapshot_out.c), `request` becomes NULL and the data is kept for PEER_SNAPSHOT_RESUME_NS.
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
struct incoming_snapshot {
    struct list link; /* peers->incoming_snapshots */
    struct peers *peers;
    struct http_request *request; /* NULL after the response, and while waiting for a resumption */
    uint64_t id;                  /* the sender's transfer ID, for resuming; 0: not resumable */
    bool has_failed;              /* freed when the running job ends */
    struct timer resume_timer;    /* runs while there is no connection */
    mono_ns began;
    raft_id from;
    struct buf head;
    struct raft_message message; /* once the head is whole; owns its snapshot */
    /* The only entry of `message`, if it has one: an extension (extensions.h). */
    struct raft_entry annotation;
    bool has_message;
    bool is_body_complete;
    uint64_t received_bytes; /* file bytes received, including those not yet written */
    struct buf waiting;      /* received, but not yet written */
    unsigned file_number;    /* of its temporary name */

    /* The thread pool owns these fields while is_writing is set. */
    bool is_writing;
    struct job job;
    struct buf writing;
    struct file *file;
    bool has_file; /* The temporary file exists. */
    uint64_t written_bytes;
    uint64_t sync_ns;
    bool is_final_write; /* This write completes the file. */
    enum err err;
    struct errbuf why;
};

/* ---- cleanup ------------------------------------------------------------------------------------ */

static char *temporary_path(const struct incoming_snapshot *transfer)
{
    return mem_printf("%s/tmp%u.snap.db", transfer->peers->options.snapshot_dir,
                      transfer->file_number);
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

static void remove_file(const struct incoming_snapshot *transfer)
{
    struct env *env = transfer->peers->options.env;
    struct discarded_file *discarded = NEW(struct discarded_file);
    discarded->job = (struct job){.run = discard_run, .done = discard_done};
    discarded->disk = env->disk;
    discarded->file = transfer->file;
    discarded->path = temporary_path(transfer);
    executor_submit(env->pool, &discarded->job);
}

/* Frees a transfer, and deletes its temporary file. No write job may be running. */
static void transfer_free(struct incoming_snapshot *transfer)
{
    ASSERT(!transfer->is_writing);
    timer_stop(transfer->peers->options.loop, &transfer->resume_timer);
    ASSERT(transfer->has_file || transfer->file == NULL);
    if (transfer->has_file) {
        remove_file(transfer);
    }
    list_del(&transfer->link);
    raft_snapshot_unref(&transfer->message.snapshot);
    raft_payload_unref(&transfer->annotation.payload);
    buf_fini(&transfer->head);
    buf_fini(&transfer->waiting);
    buf_fini(&transfer->writing);
    mem_free(transfer);
}

static void record_metrics(const struct incoming_snapshot *transfer, bool is_success)
{
    const struct peer *peer = peers__find(transfer->peers, transfer->from);
    uint64_t took = loop_now(transfer->peers->options.loop) - transfer->began;
    if (peer != NULL) {
        peers__snapshot_ends(&peer->metrics->snapshots_received, is_success, took);
    }
    if (is_success) {
        histogram_observe(transfer->peers->snapshot_fsync_seconds,
                          (double)transfer->sync_ns / (double)NS_PER_SEC);
        histogram_observe(transfer->peers->snapshot_save_seconds,
                          (double)took / (double)NS_PER_SEC);
    }
}

static void respond_error(struct incoming_snapshot *transfer, unsigned status, const char *text)
{
    struct http_request *request = transfer->request;
    transfer->request = NULL;
    if (request != NULL) {
        peers__reply_error(transfer->peers, request, status, text);
    }
}

/* Fails the transfer and responds with the error. The transfer is freed now, or when the running job ends. */
static void fail_transfer(struct incoming_snapshot *transfer, unsigned status, const char *text)
{
    if (transfer->has_failed) {
        return;
    }
    LOG_WARN(&transfer->peers->log, "failed to receive database snapshot",
             log_hex("remote-peer-id", transfer->from), log_u64("bytes", transfer->received_bytes),
             log_error(text));
    record_metrics(transfer, false);
    transfer->has_failed = true;
    respond_error(transfer, status, text);
    if (!transfer->is_writing) {
        transfer_free(transfer);
    }
}

void peers__abort_incoming_snapshots(struct peers *peers, const char *why)
{
    LIST_FOR_EACH (&peers->incoming_snapshots, link) {
        fail_transfer(CONTAINER_OF(link, struct incoming_snapshot, link), 503, why);
    }
}

bool peers_is_idle(const struct peers *peers)
{
    return list_empty(&peers->incoming_snapshots) && list_empty(&peers->snapshots);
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
    bolt_tx_set_scanning(tx, true); /* releases mapped pages as the check proceeds */
    enum err err = bolt_check(tx, why);
    /* Reject a database that is newer than its message, as after a restart of the sender, whether etcd.c
     * (server/background/snapshots/server_deliver.c) or upstream. The sender retries. The exception is a database
     * with a digest, the checksum of the data that etcd.c keeps: a busy etcd.c leader may be ahead at every attempt. */
    if (err == ERR_OK && backend_snapshot_index(tx) > index && !backend_snapshot_has_digest(tx)) {
        err = errf(why, ERR_INVALID,
                   "rejected the leader's snapshot: its database does not match its Raft index; "
                   "the leader will send another");
    }
    bolt_read_end(&tx);
    bolt_close(&db);
    return err;
}

/* Stage 3, on the thread pool: syncs, verifies and renames the file. */
static FALLIBLE finish_file(struct incoming_snapshot *transfer, const char *path,
                            struct errbuf *why)
{
    const struct peers_options *options = &transfer->peers->options;
    struct disk *disk = options->env->disk;
    struct arena arena;
    mono_ns began = env_now_mono(options->env);
    TRY(file_sync(transfer->file, why));
    transfer->sync_ns = env_now_mono(options->env) - began;
    file_close(&transfer->file);
    TRY(verify_database(disk, path, transfer->message.snapshot->index, why));
    arena_init(&arena);
    const char *name = snap_db_name(&arena, transfer->message.snapshot->index);
    enum err err =
        disk_rename(disk, path, arena_printf(&arena, "%s/%s", options->snapshot_dir, name), why);
    arena_fini(&arena);
    TRY(err);
    transfer->has_file = false;
    return disk_sync_dir(disk, options->snapshot_dir, why);
}

static FALLIBLE write_part(struct incoming_snapshot *transfer, const char *path, struct errbuf *why)
{
    struct disk *disk = transfer->peers->options.env->disk;
    struct slice bytes = buf_slice(&transfer->writing);
    if (!transfer->has_file) {
        transfer->has_file = true;
        TRY(disk_open(disk, path, FILE_READ | FILE_WRITE | FILE_CREATE | FILE_TRUNCATE,
                      &transfer->file, why));
    }
    TRY(file_pwrite(transfer->file, bytes.data, bytes.len, transfer->written_bytes, why));
    transfer->written_bytes += bytes.len;
    return transfer->is_final_write ? finish_file(transfer, path, why) : ERR_OK;
}

static void write_run(struct job *job)
{
    struct incoming_snapshot *transfer = CONTAINER_OF(job, struct incoming_snapshot, job);
    char *path = temporary_path(transfer);
    transfer->err = write_part(transfer, path, &transfer->why);
    mem_free(path);
}

/* Stage 4: passes the MsgSnap to the server, responds, and frees the transfer. */
static void deliver_snapshot(struct incoming_snapshot *transfer)
{
    struct peers *peers = transfer->peers;
    struct http_request *request = transfer->request;
    const struct peers_hooks *hooks = &peers->options.hooks;
    const struct http_field field = {SLICE("X-Etcd-Cluster-Id"), slice_str(peers->cluster_text)};
    LOG_INFO(&peers->log, "received and saved database snapshot",
             log_hex("remote-peer-id", transfer->from),
             log_u64("incoming-snapshot-index", transfer->message.snapshot->index),
             log_u64("bytes", transfer->written_bytes),
             log_duration("took", (int64_t)(loop_now(peers->options.loop) - transfer->began)));
    record_metrics(transfer, true);
    if (!peers__accepts(peers, &transfer->message)) {
        respond_error(transfer, 500, "failed to process raft message (not for this member)");
    } else {
        transfer->request = NULL;
        hooks->snapshot(hooks->ctx, &transfer->message);
        if (request != NULL) {
            http_reply(request, 204, &field, 1, SLICE_EMPTY);
        }
    }
    transfer_free(transfer);
}

static void write_next(struct incoming_snapshot *transfer);

static void write_done(struct job *job)
{
    struct incoming_snapshot *transfer = CONTAINER_OF(job, struct incoming_snapshot, job);
    transfer->is_writing = false;
    buf_reset(&transfer->writing);
    if (transfer->has_failed) {
        transfer_free(transfer);
    } else if (transfer->err != ERR_OK) {
        const struct peers_hooks *hooks = &transfer->peers->options.hooks;
        if (transfer->err == ERR_NOSPACE && hooks->snapshot_too_large != NULL) {
            hooks->snapshot_too_large(hooks->ctx, &transfer->message);
        }
        struct errbuf text;
        errf(&text, transfer->err, "failed to save KV snapshot (%.300s)", transfer->why.text);
        fail_transfer(transfer, 500, text.text);
    } else if (transfer->is_final_write) {
        deliver_snapshot(transfer);
    } else {
        if (transfer->request != NULL) {
            http_input_pause(transfer->request, false);
        }
        write_next(transfer);
    }
}

/* Submits the buffered bytes to the thread pool, unless a write is in progress. */
static void write_next(struct incoming_snapshot *transfer)
{
    if (transfer->is_writing || (transfer->waiting.len == 0 && !transfer->is_body_complete)) {
        return;
    }
    struct buf empty = transfer->writing;
    transfer->writing = transfer->waiting;
    transfer->waiting = empty;
    transfer->is_final_write = transfer->is_body_complete;
    transfer->is_writing = true;
    transfer->job = (struct job){.run = write_run, .done = write_done};
    executor_submit(transfer->peers->options.env->pool, &transfer->job);
}

/* ---- the head -------------------------------------------------------------------------------- */

/* Keeps the decoded message if it is a valid MsgSnap. */
static void on_message(void *ctx, const struct raft_message *message, size_t)
{
    struct incoming_snapshot *transfer = ctx;
    if (message->type == RAFT_MSG_SNAP && message->snapshot != NULL &&
        message->snapshot->index > 0) {
        transfer->message = *message;
        transfer->message.snapshot = raft_snapshot_ref(message->snapshot);
        transfer->message.entries = &transfer->annotation;
        transfer->message.entry_count = message->entry_count > 0;
        if (message->entry_count > 0) {
            transfer->annotation = message->entries[0];
            raft_payload_ref(transfer->annotation.payload);
        }
        transfer->message.context = SLICE_EMPTY;
        transfer->has_message = true;
    }
}

/* Consumes the length and the MsgSnap from the front of *bytes. Returns false if the transfer has been rejected. */
static bool consume_head(struct incoming_snapshot *transfer, struct slice *bytes)
{
    struct buf *head = &transfer->head;
    struct errbuf why;
    while (!transfer->has_message) {
        /* Collect the 8 bytes of the length first, and then that many more. */
        uint64_t len = head->len < 8 ? 0 : get_be64(head->data);
        if (len > MESSAGE_MAX) {
            fail_transfer(transfer, 400,
                          "failed to decode raft message (error reading a large message)");
            return false;
        }
        size_t want = 8 + (size_t)len - head->len;
        if (head->len >= 8 && want == 0) {
            if (peer_decode_bare(slice_skip(buf_slice(head), 8), on_message, transfer, &why) !=
                ERR_OK) {
                fail_transfer(transfer, 400, "failed to decode raft message");
                return false;
            }
            if (!transfer->has_message) {
                fail_transfer(transfer, 400, "wrong raft message type");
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

/* Handles the next bytes of the body: first the head, then the file. It may fail and free the transfer. */
static void consume_body(struct incoming_snapshot *transfer, struct slice bytes, bool is_last)
{
    if (!consume_head(transfer, &bytes)) {
        return;
    }
    if (is_last && !transfer->has_message) {
        fail_transfer(transfer, 400, "failed to decode raft message (unexpected EOF)");
        return;
    }
    buf_append_slice(&transfer->waiting, bytes);
    transfer->received_bytes += bytes.len;
    transfer->is_body_complete = is_last;
    write_next(transfer);
    if (!is_last && transfer->waiting.len >= WAITING_MAX) {
        http_input_pause(transfer->request, true);
    }
}

/* ---- the request ----------------------------------------------------------------------------- */

static void on_body(struct http_request *, struct slice bytes, bool is_last, void *ctx)
{
    consume_body(ctx, bytes, is_last);
}

static void on_resume_timeout(struct timer *timer)
{
    fail_transfer(
        CONTAINER_OF(timer, struct incoming_snapshot, resume_timer), 0,
        "timed out waiting for the sending member to resume the interrupted snapshot transfer");
}

/* Handles a lost connection, and keeps the data if the sender may resume. Returns false if the transfer has
 * failed instead, which may have freed it. */
static bool interrupt_transfer(struct incoming_snapshot *transfer)
{
    static const char why[] = "the sender disconnected during the transfer";
    struct loop *loop = transfer->peers->options.loop;
    /* A sender without a transfer ID cannot resume, and a short transfer simply restarts. */
    if (transfer->id == 0 ||
        transfer->received_bytes < transfer->peers->snapshot_resume_bytes_min) {
        fail_transfer(transfer, 400, why);
        return false;
    }
    respond_error(transfer, 400, why);
    timer_start(loop, &transfer->resume_timer, loop_now(loop) + PEER_SNAPSHOT_RESUME_NS);
    return true;
}

static void on_connection_closed(struct http_request *, bool is_closed, void *ctx)
{
    if (is_closed) {
        interrupt_transfer(ctx);
    }
}

/* Reads the body, or its remainder, from `request`. */
static void attach(struct incoming_snapshot *transfer, struct http_request *request)
{
    bool is_open = http_body_is_open(request);
    transfer->request = request;
    timer_stop(transfer->peers->options.loop, &transfer->resume_timer);
    if (is_open) {
        http_on_body(request, on_body, transfer);
        http_on_gone(request, on_connection_closed, transfer);
    }
    consume_body(transfer, http_body(request), !is_open);
}

static bool query_number(struct http_request *request, const char *name, bool is_hex, uint64_t *out)
{
    struct slice text;
    return http_query_get(http_query(request), name, 0, http_arena(request), &text) &&
           (is_hex ? slice_hex_to_u64(text, out) : slice_to_u64(text, out)) == ERR_OK;
}

/* Finds the resumable transfer that the request names, and closes its old connection if it has one. Returns NULL if
 * there is no such transfer. */
static struct incoming_snapshot *detach_resumable(struct peers *peers, struct http_request *request)
{
    uint64_t id = 0;
    if (!query_number(request, "transfer", true, &id) || id == 0) {
        return NULL;
    }
    LIST_FOR_EACH (&peers->incoming_snapshots, link) {
        struct incoming_snapshot *transfer = CONTAINER_OF(link, struct incoming_snapshot, link);
        if (transfer->id != id || transfer->has_failed || transfer->is_body_complete) {
            continue;
        }
        /* This member may not have noticed yet that the connection is gone. */
        return transfer->request == NULL || interrupt_transfer(transfer) ? transfer : NULL;
    }
    return NULL;
}

/* Responds to GET /raft/snapshot?transfer=<id> with the number of file bytes received. */
void peers__serve_resume_offset(struct peers *peers, struct http_request *request)
{
    const struct incoming_snapshot *transfer = detach_resumable(peers, request);
    if (transfer == NULL) {
        peers__reply_error(peers, request, 404,
                           "there is no interrupted snapshot transfer to resume");
        return;
    }
    const char *text = arena_printf(http_arena(request), "%" PRIu64, transfer->received_bytes);
    http_reply(request, 200, NULL, 0, slice_str(text));
}

static void resume_transfer(struct peers *peers, struct http_request *request,
                            uint64_t resume_offset)
{
    struct incoming_snapshot *transfer = detach_resumable(peers, request);
    if (transfer == NULL || transfer->received_bytes != resume_offset) {
        peers__reply_error(peers, request, 404,
                           "there is no interrupted snapshot transfer to resume");
    } else {
        attach(transfer, request);
    }
}

void peers__serve_snapshot(struct peers *peers, struct http_request *request, raft_id from)
{
    uint64_t resume_offset = 0;
    if (query_number(request, "from", false, &resume_offset)) {
        resume_transfer(peers, request, resume_offset);
        return;
    }
    peers__abort_incoming_snapshots(peers, "another snapshot transfer is in progress");
    struct incoming_snapshot *transfer = NEW(struct incoming_snapshot);
    struct peer *peer = peers__find(peers, from);
    transfer->peers = peers;
    transfer->from = from;
    if (!query_number(request, "transfer", true, &transfer->id)) {
        transfer->id = 0;
    }
    timer_init(&transfer->resume_timer, on_resume_timeout);
    transfer->began = loop_now(peers->options.loop);
    transfer->file_number = ++peers->incoming_snapshot_count;
    list_add_tail(&peers->incoming_snapshots, &transfer->link);
    if (peer != NULL) {
        peers__snapshot_begins(&peer->metrics->snapshots_received);
    }
    attach(transfer, request);
}
