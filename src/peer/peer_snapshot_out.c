/* Sends a snapshot to a member that needs entries older than the Raft log. The body of POST /raft/snapshot is:
 *
 *   u64 length (big-endian), raftpb.Message (MsgSnap), the database file
 *
 * The thread pool reads the file one chunk at a time, and the next only when the socket has taken most of the
 * previous one. So memory holds one chunk and the socket's queue, however large the database is. A slow read is
 * followed by a pause of the same length, which leaves half of the disk's time to WAL syncs.
 *
 * If the connection breaks, an etcd.c receiver keeps the data under the transfer ID. A GET returns how many bytes
 * of the file it has, and a second POST sends the rest of the same pinned file:
 *
 *   POST /raft/snapshot?transfer=<hex id>
 *   GET  /raft/snapshot?transfer=<hex id>               200, a decimal number
 *   POST /raft/snapshot?transfer=<hex id>&from=<number> the file from there on, without a message
 *
 * Upstream members ignore the query and reject the GET, so Raft starts a new transfer.
 *
 * A transfer is sending while `call` is set, interrupted and polling for the offset while it is NULL, and finished
 * once `is_finished` is set. It is freed only when no read job is running.
 *
 * Source: rafthttp's snapshotSender. */
#include "peer/peers_priv.h"

#include "codec/http/http1.h"
#include "storage/bolt/bolt.h"

#include <inttypes.h>
#include <stdio.h>

#define CHUNK_BYTES ((size_t)512 * 1024)
#define RESPONSE_LEN_MAX 256
#define IDLE_TIMEOUT_NS (10 * 60 * NS_PER_SEC)
/* The peer verifies the whole database before it responds, at no less than this rate. TCP keepalive detects a
 * vanished host meanwhile. */
#define VERIFIED_BYTES_PER_SEC 5000000
/* The interval between requests for the resume offset while the peer is unreachable. */
#define OFFSET_RETRY_NS (200 * NS_PER_MS)
#define OFFSET_TIMEOUT_NS (5 * NS_PER_SEC)
/* A read that takes this long is followed by a pause. A faster one, from memory or a local SSD, delays no WAL sync
 * noticeably. */
#define SLOW_READ_NS (3 * NS_PER_MS)

/* An outgoing snapshot transfer. */
struct peer_snapshot {
    struct list link; /* peers->snapshots */
    struct peers *peers;
    raft_id to;
    uint64_t id;
    bool is_finished;
    struct http_call *call; /* NULL: finished or interrupted */
    struct peer_call *offset_call;
    struct timer timer;   /* for the next offset request, or the end of a pause between reads */
    uint64_t acked_bytes; /* file bytes that the peer had at the last interruption */
    mono_ns stuck_since;  /* time of the first interruption since the last progress; 0: none */
    struct task report_task;
    mono_ns began;
    size_t url;
    unsigned status;
    uint64_t cluster_id; /* of the response */
    struct buf response;
    struct errbuf why; /* the last error; "" after a success */
    peer_snapshot_done_fn *done;
    void *ctx;

    /* The thread pool owns these fields while is_reading is set. */
    bool is_reading;
    struct job job;
    struct bolt_tx *tx;
    uint64_t size;
    uint64_t offset;       /* of the next file byte to read */
    struct buf chunk;      /* the current chunk; initially the encoded MsgSnap */
    size_t message_offset; /* bytes of the encoded MsgSnap that have been sent */
    uint64_t read_ns;      /* duration of the last read */
    enum err read_err;
    struct errbuf read_why;
};

/* ---- completion ------------------------------------------------------------------------------------ */

/* Logs the result, calls done(), and frees the transfer. */
static void report_result(struct peer_snapshot *snapshot)
{
    struct peers *peers = snapshot->peers;
    struct peer *peer = peers__find(peers, snapshot->to);
    bool is_sent = snapshot->why.text[0] == '\0';
    uint64_t took = loop_now(peers->options.loop) - snapshot->began;
    if (is_sent) {
        LOG_INFO(&peers->log, "sent database snapshot", log_u64("snapshot-bytes", snapshot->offset),
                 log_hex("remote-peer-id", snapshot->to), log_duration("took", (int64_t)took));
    } else {
        LOG_WARN(&peers->log, "failed to send database snapshot",
                 log_hex("remote-peer-id", snapshot->to), log_u64("sent-bytes", snapshot->offset),
                 log_error(snapshot->why.text));
    }
    if (peer != NULL) {
        peers__snapshot_ends(&peer->metrics->snapshots_sent, is_sent, took);
    }
    list_del(&snapshot->link);
    loop_task_remove(&snapshot->report_task);
    snapshot->done(snapshot->ctx, is_sent);
    buf_fini(&snapshot->response);
    buf_fini(&snapshot->chunk);
    mem_free(snapshot);
}

static void on_report(struct task *task)
{
    report_result(CONTAINER_OF(task, struct peer_snapshot, report_task));
}

/* Ends the transfer; `error` is "" on success. done() is called from the loop, once no job reads the database. */
static void end_transfer(struct peer_snapshot *snapshot, const char *error)
{
    if (snapshot->is_finished) {
        return;
    }
    errf(&snapshot->why, ERR_IO, "%s", error);
    snapshot->is_finished = true;
    timer_stop(snapshot->peers->options.loop, &snapshot->timer);
    peer_call_cancel(&snapshot->offset_call);
    http_call_cancel(&snapshot->call);
    if (!snapshot->is_reading) {
        loop_task_add(snapshot->peers->options.loop, LOOP_INPUT, &snapshot->report_task);
    }
}

void peers__stop_snapshots(struct peers *peers)
{
    LIST_FOR_EACH (&peers->snapshots, link) {
        end_transfer(CONTAINER_OF(link, struct peer_snapshot, link), "the member is stopping");
    }
}

void peers__cancel_snapshots_to(struct peers *peers, raft_id id)
{
    LIST_FOR_EACH (&peers->snapshots, link) {
        struct peer_snapshot *snapshot = CONTAINER_OF(link, struct peer_snapshot, link);
        if (snapshot->to == id) {
            end_transfer(snapshot, "the receiver was removed from the cluster");
        }
    }
}

/* ---- the file -------------------------------------------------------------------------------- */

static void read_run(struct job *job)
{
    struct peer_snapshot *snapshot = CONTAINER_OF(job, struct peer_snapshot, job);
    uint64_t remaining = snapshot->size - snapshot->offset;
    size_t len = remaining < CHUNK_BYTES ? (size_t)remaining : CHUNK_BYTES;
    struct env *env = snapshot->peers->options.env;
    mono_ns began = env_now_mono(env);
    buf_reset(&snapshot->chunk);
    snapshot->read_err =
        bolt_tx_read_at(snapshot->tx, snapshot->offset, buf_extend(&snapshot->chunk, len), len,
                        &snapshot->read_why);
    /* Do not pause after the first read, which is slow only because it also walks the whole tree. */
    snapshot->read_ns = snapshot->offset == 0 ? 0 : env_now_mono(env) - began;
}

static void schedule_offset_request(struct peer_snapshot *snapshot)
{
    struct loop *loop = snapshot->peers->options.loop;
    timer_start(loop, &snapshot->timer, loop_now(loop) + OFFSET_RETRY_NS);
}

static void read_done(struct job *job)
{
    struct peer_snapshot *snapshot = CONTAINER_OF(job, struct peer_snapshot, job);
    snapshot->is_reading = false;
    if (snapshot->is_finished) {
        report_result(snapshot);
    } else if (snapshot->call == NULL) { /* interrupted during the read: discard the chunk */
        schedule_offset_request(snapshot);
    } else if (snapshot->read_err != ERR_OK) {
        end_transfer(snapshot, snapshot->read_why.text);
    } else {
        snapshot->offset += snapshot->chunk.len;
        http_call_write(snapshot->call, buf_slice(&snapshot->chunk));
    }
}

static void read_next(struct peer_snapshot *snapshot)
{
    snapshot->is_reading = true;
    snapshot->job = (struct job){.run = read_run, .done = read_done};
    executor_submit(snapshot->peers->options.env->pool, &snapshot->job);
}

/* Sends the next chunk of the encoded MsgSnap, which can be large because it contains the v2 store. */
static void write_message(struct peer_snapshot *snapshot)
{
    struct slice remaining = slice_skip(buf_slice(&snapshot->chunk), snapshot->message_offset);
    size_t len = MIN(remaining.len, CHUNK_BYTES);
    http_call_write(snapshot->call, slice_of(remaining.data, len));
    snapshot->message_offset += len;
    if (len == remaining.len) {
        buf_fini(&snapshot->chunk);
    }
}

/* Continues the body when the socket can take more: with the MsgSnap, the end, a pause, or the next file chunk. */
static void on_writable(struct http_call *call, void *ctx)
{
    struct peer_snapshot *snapshot = ctx;
    struct loop *loop = snapshot->peers->options.loop;
    if (snapshot->offset == 0 && snapshot->chunk.len > 0) {
        write_message(snapshot);
    } else if (snapshot->offset == snapshot->size) {
        http_call_write_end(call);
    } else if (snapshot->read_ns >= SLOW_READ_NS) {
        timer_start(loop, &snapshot->timer, loop_now(loop) + snapshot->read_ns);
    } else {
        read_next(snapshot);
    }
}

/* ---- resuming --------------------------------------------------------------------------- */

static void start_post(struct peer_snapshot *snapshot, struct peer *peer);

/* Handles a broken connection by starting to poll the receiver for the offset to resume at. */
static void interrupt_transfer(struct peer_snapshot *snapshot, const char *why)
{
    struct peers *peers = snapshot->peers;
    errf(&snapshot->why, ERR_IO, "%s", why);
    snapshot->call = NULL;
    if (snapshot->stuck_since == 0) {
        snapshot->stuck_since = loop_now(peers->options.loop);
    }
    timer_stop(peers->options.loop, &snapshot->timer);
    LOG_WARN(&peers->log,
             "a database snapshot transfer was interrupted; requesting the offset to resume from",
             log_hex("remote-peer-id", snapshot->to), log_error(why));
    if (!snapshot->is_reading) {
        schedule_offset_request(snapshot);
    }
}

/* Resumes at the offset that the receiver reports, or polls again if it did not respond. The transfer fails with the
 * error that interrupted it if the receiver cannot resume, or after PEER_SNAPSHOT_RESUME_NS without progress. */
static void on_offset_response(void *ctx, const struct peer_response *response)
{
    struct peer_snapshot *snapshot = ctx;
    struct peers *peers = snapshot->peers;
    struct peer *peer = peers__find(peers, snapshot->to);
    struct errbuf error = snapshot->why;
    bool is_stuck =
        loop_now(peers->options.loop) - snapshot->stuck_since >= PEER_SNAPSHOT_RESUME_NS;
    uint64_t resume_offset = 0;
    snapshot->offset_call = NULL;
    if (peer == NULL || is_stuck) {
        end_transfer(snapshot, error.text);
    } else if (response->why != NULL) {
        schedule_offset_request(snapshot);
    } else if (response->status != 200 || slice_to_u64(response->body, &resume_offset) != ERR_OK ||
               resume_offset == 0 || resume_offset > snapshot->size) {
        end_transfer(snapshot, error.text);
    } else {
        if (resume_offset > snapshot->acked_bytes) {
            snapshot->acked_bytes = resume_offset;
            snapshot->stuck_since = 0;
        }
        LOG_INFO(&peers->log, "resuming a database snapshot transfer",
                 log_hex("remote-peer-id", snapshot->to), log_u64("from", resume_offset),
                 log_u64("bytes", snapshot->size));
        snapshot->offset = resume_offset;
        start_post(snapshot, peer);
    }
}

static void on_timer(struct timer *timer)
{
    struct peer_snapshot *snapshot = CONTAINER_OF(timer, struct peer_snapshot, timer);
    char path[64];
    if (snapshot->call != NULL) {
        read_next(snapshot); /* The pause between reads is over. */
        return;
    }
    snprintf(path, sizeof(path), "/raft/snapshot?transfer=%" PRIx64, snapshot->id);
    const struct peer_request request = {.method = "GET",
                                         .path = path,
                                         .timeout_ns = OFFSET_TIMEOUT_NS,
                                         .response_max = RESPONSE_LEN_MAX};
    snapshot->offset_call =
        peers_call(snapshot->peers, snapshot->to, &request, on_offset_response, snapshot);
}

/* ---- the response ------------------------------------------------------------------------------ */

static void on_head(struct http_call *call, unsigned status, void *ctx)
{
    struct peer_snapshot *snapshot = ctx;
    snapshot->status = status;
    snapshot->cluster_id = peers__response_cluster_id(call);
}

static void on_body(struct http_call *, struct slice bytes, void *ctx)
{
    struct peer_snapshot *snapshot = ctx;
    size_t room = RESPONSE_LEN_MAX - snapshot->response.len;
    buf_append(&snapshot->response, bytes.data, MIN(bytes.len, room));
}

static void on_end(struct http_call *, enum err err, const char *why, void *ctx)
{
    struct peer_snapshot *snapshot = ctx;
    struct peer *peer = peers__find(snapshot->peers, snapshot->to);
    struct errbuf error = {""};
    if (err != ERR_OK && snapshot->offset >= PEER_SNAPSHOT_RESUME_BYTES_MIN) {
        interrupt_transfer(snapshot, why);
        return;
    }
    if (snapshot->status == 412) {
        peers__log_precondition_failed(snapshot->peers, snapshot->to, snapshot->cluster_id,
                                       buf_slice(&snapshot->response));
    }
    if (err != ERR_OK) {
        errf(&error, err, "%s", why);
    } else if (snapshot->status != 204) {
        errf(&error, ERR_INVALID,
             "the peer rejected the database snapshot with HTTP status %s: %.*s",
             http1_status_text(snapshot->status), (int)snapshot->response.len,
             snapshot->response.len == 0 ? "" : (const char *)snapshot->response.data);
    }
    if (peer != NULL && error.text[0] == '\0') {
        peer__activate(peer);
    } else if (peer != NULL) {
        peer__url_failed(peer, snapshot->url);
    }
    end_transfer(snapshot, error.text);
}

/* ---- starting -------------------------------------------------------------------------------- */

static void encode_length_and_message(const struct raft_message *message, struct buf *out)
{
    struct buf bare = {0};
    peer_encode_bare(message, &bare);
    put_be64(buf_extend(out, 8), bare.len);
    buf_append_slice(out, buf_slice(&bare));
    buf_fini(&bare);
}

/* Sends the whole snapshot, or the rest from snapshot->offset on. */
static void start_post(struct peer_snapshot *snapshot, struct peer *peer)
{
    static const struct http_call_handler handler = {
        .room = on_writable, .head = on_head, .body = on_body, .end = on_end};
    struct peers *peers = snapshot->peers;
    struct http_field fields[PEER_FIELDS_MAX];
    size_t count = peers__common_headers(peers, fields);
    char path[96];
    int len = snprintf(path, sizeof(path), "/raft/snapshot?transfer=%" PRIx64, snapshot->id);
    if (snapshot->offset > 0) {
        snprintf(path + len, sizeof(path) - (size_t)len, "&from=%" PRIu64, snapshot->offset);
    }
    fields[count++] = (struct http_field){SLICE("Content-Type"), SLICE("application/octet-stream")};
    struct http_call_options options = {
        .url = peer->urls[peer->url],
        .method = "POST",
        .path = path,
        .fields = fields,
        .field_count = count,
        .connect_ns = peers__connect_timeout_ns(peers),
        .silence_ns = IDLE_TIMEOUT_NS + snapshot->size / VERIFIED_BYTES_PER_SEC * NS_PER_SEC,
        .write_ns = IDLE_TIMEOUT_NS,
        .handler = &handler,
        .ctx = snapshot,
    };
    snapshot->url = peer->url;
    snapshot->status = 0;
    snapshot->read_ns = 0;
    buf_reset(&snapshot->response);
    snapshot->call = http_call_start(peers->client, &options);
}

bool peers_send_snapshot(struct peers *peers, const struct raft_message *message,
                         struct bolt_tx *tx, peer_snapshot_done_fn *done, void *ctx)
{
    struct peer *peer = peers__find(peers, message->to);
    ASSERT(message->type == RAFT_MSG_SNAP);
    if (peers->is_stopped || peer == NULL) {
        return false;
    }
    struct peer_snapshot *snapshot = NEW(struct peer_snapshot);
    snapshot->peers = peers;
    snapshot->to = message->to;
    snapshot->id = env_random_u64(peers->options.env);
    snapshot->tx = tx;
    snapshot->size = bolt_tx_size(tx);
    snapshot->began = loop_now(peers->options.loop);
    snapshot->done = done;
    snapshot->ctx = ctx;
    task_init(&snapshot->report_task, on_report);
    timer_init(&snapshot->timer, on_timer);
    encode_length_and_message(message, &snapshot->chunk);
    list_add_tail(&peers->snapshots, &snapshot->link);
    peers__snapshot_begins(&peer->metrics->snapshots_sent);
    LOG_INFO(&peers->log, "sending database snapshot",
             log_u64("snapshot-index", message->snapshot->index),
             log_str("remote-peer-id", peer->id_text), log_u64("bytes", snapshot->size));
    start_post(snapshot, peer);
    return true;
}
