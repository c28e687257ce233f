/* Maintenance.Snapshot: the database file as a stream.
 *
 *   message   let a compaction in progress remove its rows, so that the snapshot has none of them
 *   pin       the newest state, everything applied before included; fail if the disk cannot commit it
 *   piece     on the pool: SNAPSHOT_PIECE bytes of the file, as encoded messages, into the digest
 *   …         back on the loop they are queued as they are; the next piece is read when the call is
 *             writable, so a stream has one piece in the making and what the call may queue,
 *             however large the file
 *   end       a message with the SHA-256 of all bytes before it, and GRPC_OK
 *
 * Compatibility: blobs of 32 KiB, remaining_bytes, the storage version in every message and no
 * header, as etcd 3.6.
 *
 * A pinned state keeps the pages it uses from being used again, so there are SNAPSHOT_STREAMS_MAX
 * at most, and a client that takes nothing for --snapshot-stall-timeout loses its stream. A rate
 * limit shortens and delays each piece, which is no stall. */
#include "api/v3rpc/rpc_priv.h"

#include "base/digest.h"
#include "codec/proto/pbwire.h"
#include "machine/machine.h"
#include "storage/backend/backend.h"
#include "storage/bolt/bolt.h"

#include "rpc.pb-c.h"

#define SNAPSHOT_BLOB ((size_t)32 << 10)
#define SNAPSHOT_PIECE (8 * SNAPSHOT_BLOB)
#define SNAPSHOT_PIECE_MIN ((size_t)512)
#define DISK_CHECK_NS NS_PER_SEC
/* As long as a defragmentation waits. After that, the snapshot includes the remaining compacted rows: a slow reader can
 * delay their removal for minutes, and a backup must not time out because of it. */
#define COMPACTION_WAIT_NS (2 * NS_PER_SEC)
#define COMPACTION_CHECK_NS (10 * NS_PER_MS)
#define SLOWEST_DISK_NS_PER_BYTE 1000 /* 1 MB/s */
#define FIELD_REMAINING 2
#define FIELD_BLOB 3
#define FIELD_VERSION 4
#define HEAD_MAX (2 * (1 + PBWIRE_VARINT_MAX))
#define TAIL_MAX 32

/* One SnapshotResponse: what stands before the blob, the blob, what stands behind it. */
struct snapshot_message {
    uint8_t head[HEAD_MAX];
    size_t head_len;
    uint8_t *blob;
    size_t blob_len;
};

/* Freed when the last of its messages has left. */
struct piece {
    size_t refs;
    size_t count;
    struct snapshot_message messages[SNAPSHOT_PIECE / SNAPSHOT_BLOB];
    uint8_t tail[TAIL_MAX];
    size_t tail_len;
    uint8_t data[];
};

struct snapshot_stream {
    struct grpc_call *call;
    struct api *api;
    struct server_pin *pin;
    struct timer stall;
    struct timer compaction_check; /* before the pin */
    mono_ns compaction_deadline;
    int64_t compact_revision; /* when the wait began; later compactions do not extend it */
    struct timer disk_check;  /* while the pin waits for a commit */
    struct identity who;      /* in the call's arena */
    struct rpc_guard guard;
    struct limit_waiter waiter; /* for the request, and then for each piece */
    mono_ns began;
    bool is_canceled;
    enum grpc_status why_canceled;
    bool is_reading;
    struct rpc_download download;

    /* The pool's while is_reading. */
    struct job job;
    struct bolt_tx *tx;
    struct sha256 *sha;
    uint64_t size;
    uint64_t at;
    size_t piece_len;
    struct piece *piece;
    enum err err;
    struct errbuf why;
};

/* ---- pieces --------------------------------------------------------------------------------- */

static struct piece *piece_new(size_t data_len, const char *version)
{
    struct piece *piece = mem_alloc(sizeof(*piece) + data_len);
    piece->refs = 1;
    piece->count = 0;
    struct slice text = slice_str(version);
    ASSERT(pbwire_bytes_size(FIELD_VERSION, text.len) <= TAIL_MAX);
    piece->tail_len = (size_t)(pbwire_put_bytes(piece->tail, FIELD_VERSION, text) - piece->tail);
    return piece;
}

static void piece_unref(void *ctx)
{
    struct piece *piece = ctx;
    ASSERT(piece->refs > 0);
    if (--piece->refs == 0) {
        mem_free(piece);
    }
}

static void piece_add(struct piece *piece, uint8_t *blob, size_t len, uint64_t remaining)
{
    ASSERT(piece->count < ARRAY_LEN(piece->messages));
    struct snapshot_message *message = &piece->messages[piece->count++];
    uint8_t *at = message->head;
    if (remaining > 0) {
        at = pbwire_put_uint(at, FIELD_REMAINING, remaining);
    }
    at = pbwire_put_head(at, FIELD_BLOB, len);
    message->head_len = (size_t)(at - message->head);
    message->blob = blob;
    message->blob_len = len;
}

static void piece_send(struct snapshot_stream *stream, struct piece *piece)
{
    for (size_t i = 0; i < piece->count; i++) {
        const struct snapshot_message *message = &piece->messages[i];
        const struct grpc_chunk chunks[] = {
            {slice_of(message->head, message->head_len), piece_unref, piece},
            {slice_of(message->blob, message->blob_len), piece_unref, piece},
            {slice_of(piece->tail, piece->tail_len), piece_unref, piece},
        };
        piece->refs += ARRAY_LEN(chunks);
        rpc_counters_sent(rpc__counters(stream->call));
        grpc_call_send_chunks(stream->call, chunks, ARRAY_LEN(chunks));
    }
    piece_unref(piece);
}

/* ---- the life of a stream ------------------------------------------------------------------- */

static void stream_end(struct snapshot_stream *stream, enum grpc_status status, const char *text)
{
    struct grpc_call *call = stream->call;
    ASSERT(!stream->is_reading);
    ASSERT(stream->api->snapshot_streams > 0);
    stream->api->snapshot_streams--;
    timer_stop(stream->api->options.loop, &stream->stall);
    timer_stop(stream->api->options.loop, &stream->compaction_check);
    timer_stop(stream->api->options.loop, &stream->disk_check);
    rpc__guard_end(&stream->guard);
    limit_waiter_cancel(&stream->waiter);
    server_pin_end(&stream->pin);
    sha256_free(&stream->sha);
    rpc__finish(call, status, text); /* the audit log reads stream->download */
    mem_free(stream);
}

static void stream_fail(struct snapshot_stream *stream)
{
    const struct log *log = server_log(stream->api->server);
    LOG_WARN(log, "failed to read the database for a snapshot", log_error(stream->why.text));
    stream_end(stream, GRPC_INTERNAL,
               arena_printf(grpc_call_arena(stream->call), "%s", stream->why.text));
}

static void snapshot_revoked(struct rpc_guard *guard)
{
    struct snapshot_stream *stream = CONTAINER_OF(guard, struct snapshot_stream, guard);
    const struct status_row *row = status_row(guard->status);
    if (!stream->is_reading) { /* else read_done() ends it */
        stream_end(stream, row->code, row->text);
    }
}

/* The client's watches and reads wait for the debt of a piece, so it takes at most a second at `rate`. */
static size_t next_piece_len(const struct snapshot_stream *stream, uint64_t rate)
{
    uint64_t left = stream->size - stream->at;
    size_t len = SNAPSHOT_PIECE;
    while (len > rate && len > SNAPSHOT_PIECE_MIN) {
        len /= 2;
    }
    return left < len ? (size_t)left : len;
}

/* Reads the next piece, on the pool. */
static void read_run(struct job *job)
{
    struct snapshot_stream *stream = CONTAINER_OF(job, struct snapshot_stream, job);
    struct piece *piece = stream->piece;
    uint64_t left = stream->size - stream->at;
    size_t len = stream->piece_len;
    stream->err = bolt_tx_read_at(stream->tx, stream->at, piece->data, len, &stream->why);
    if (stream->err != ERR_OK) {
        return;
    }
    sha256_update(stream->sha, piece->data, len);
    stream->at += len;
    for (size_t at = 0; at < len; at += SNAPSHOT_BLOB) {
        size_t part = len - at < SNAPSHOT_BLOB ? len - at : SNAPSHOT_BLOB;
        piece_add(piece, piece->data + at, part, left - at - part);
    }
}

static void read_done(struct job *job);

static void read_next(struct snapshot_stream *stream)
{
    ASSERT(!stream->is_reading);
    stream->is_reading = true;
    stream->piece = piece_new(stream->piece_len, server_storage_version(stream->api->server));
    stream->job = (struct job){.run = read_run, .done = read_done};
    executor_submit(stream->api->options.env->pool, &stream->job);
}

static void send_digest(struct snapshot_stream *stream)
{
    const struct log *log = server_log(stream->api->server);
    struct piece *piece = piece_new(SHA256_LEN, server_storage_version(stream->api->server));
    sha256_final(stream->sha, piece->data);
    piece_add(piece, piece->data, SHA256_LEN, 0);
    LOG_INFO(log, "sending database sha256 checksum to client",
             log_u64("total-bytes", stream->size), log_u64("checksum-size", SHA256_LEN));
    piece_send(stream, piece);
    LOG_INFO(log, "successfully sent database snapshot to client",
             log_u64("total-bytes", stream->size),
             log_duration("took", (int64_t)(loop_now(stream->api->options.loop) - stream->began)));
    stream_end(stream, GRPC_OK, NULL);
}

/* Returns why the database cannot be committed, or NULL. A disk that is only slow delays the snapshot. */
static const char *disk_obstacle(const struct api *api)
{
    const struct backend *backend = server_machine(api->server)->backend;
    uint64_t limit_ns = (uint64_t)config_request_timeout_ns(api->config);
    uint64_t bytes = 0;
    mono_ns began = backend_commit_began(backend, &bytes);
    if (backend_space(backend) == BACKEND_SPACE_OUT ||
        (began == 0 && server_is_left_behind(api->server))) {
        return "its disk is full";
    }
    /* Without a commit in flight, the rows may be waiting for the WAL. */
    bool is_stalled = began == 0 ? server_log_hangs_ns(api->server) > limit_ns
                                 : loop_now(api->options.loop) >
                                       began + limit_ns + bytes * SLOWEST_DISK_NS_PER_BYTE;
    return is_stalled ? "its disk is stalled" : NULL;
}

static void plan_disk_check(struct snapshot_stream *stream)
{
    struct loop *loop = stream->api->options.loop;
    timer_start(loop, &stream->disk_check, loop_now(loop) + DISK_CHECK_NS);
}

static void on_disk_check(struct timer *timer)
{
    struct snapshot_stream *stream = CONTAINER_OF(timer, struct snapshot_stream, disk_check);
    const char *obstacle = disk_obstacle(stream->api);
    if (obstacle == NULL) {
        plan_disk_check(stream);
        return;
    }
    /* After Unavailable, clientv3 would ask the same member a hundred times. */
    stream_end(stream, GRPC_FAILED_PRECONDITION,
               arena_printf(grpc_call_arena(stream->call),
                            "etcd.c: member %s cannot make a snapshot because %s; repair that, or "
                            "use another member",
                            stream->api->config->name, obstacle));
}

static void on_pinned(void *ctx, struct bolt_tx *tx);

static void pin_after_compaction(struct timer *timer)
{
    struct snapshot_stream *stream = CONTAINER_OF(timer, struct snapshot_stream, compaction_check);
    struct server *server = stream->api->server;
    struct loop *loop = stream->api->options.loop;
    if (!mvcc_is_compacted(server_machine(server)->mvcc, stream->compact_revision)) {
        if (loop_now(loop) < stream->compaction_deadline) {
            timer_start(loop, timer, loop_now(loop) + COMPACTION_CHECK_NS);
            return;
        }
        LOG_WARN(server_log(server),
                 "a compaction is still in progress; the snapshot may contain compacted values",
                 log_i64("compact-revision", stream->compact_revision));
    }
    stream->pin = server_pin_begin(server, on_pinned, stream);
    plan_disk_check(stream);
}

static void snapshot_on_due(struct limit_waiter *waiter, const struct errbuf *rejection)
{
    struct snapshot_stream *stream = CONTAINER_OF(waiter, struct snapshot_stream, waiter);
    if (rejection != NULL) {
        stream_end(stream, GRPC_RESOURCE_EXHAUSTED,
                   arena_printf(grpc_call_arena(stream->call), "%s", rejection->text));
    } else if (stream->tx == NULL) {
        stream->compact_revision = mvcc_compact_revision(server_machine(stream->api->server)->mvcc);
        stream->compaction_deadline = loop_now(stream->api->options.loop) + COMPACTION_WAIT_NS;
        pin_after_compaction(&stream->compaction_check);
    } else {
        read_next(stream);
    }
}

static void await_limits(struct snapshot_stream *stream)
{
    const struct caller caller = rpc__caller(stream->call, &stream->who);
    struct limits *limits = &stream->api->limits;
    struct errbuf why;
    stream->piece_len = next_piece_len(stream, limits_read_rate(limits, &caller));
    enum limit_verdict verdict =
        stream->tx == NULL
            ? limits_await_read(limits, &caller, &stream->waiter, &why)
            : limits_await_bytes(limits, &caller, stream->piece_len, &stream->waiter, &why);
    if (verdict != LIMIT_DELAYED) {
        snapshot_on_due(&stream->waiter, verdict == LIMIT_REJECTED ? &why : NULL);
    }
}

static void go_on(struct snapshot_stream *stream)
{
    struct loop *loop = stream->api->options.loop;
    int64_t stall_ns = stream->api->config->snapshot_stall_timeout_ns;
    timer_stop(loop, &stream->stall);
    if (grpc_call_writable(stream->call)) {
        await_limits(stream);
    } else if (stall_ns > 0) {
        timer_start(loop, &stream->stall, loop_now(loop) + (uint64_t)stall_ns);
    }
}

static void read_done(struct job *job)
{
    struct snapshot_stream *stream = CONTAINER_OF(job, struct snapshot_stream, job);
    struct piece *piece = stream->piece;
    stream->is_reading = false;
    stream->piece = NULL;
    if (stream->is_canceled || stream->err != ERR_OK) {
        piece_unref(piece);
        if (stream->is_canceled) {
            stream_end(stream, stream->why_canceled, "");
        } else {
            stream_fail(stream);
        }
        return;
    }
    if (stream->guard.status != STATUS_OK) {
        piece_unref(piece);
        snapshot_revoked(&stream->guard);
        return;
    }
    piece_send(stream, piece);
    stream->download.sent = stream->at;
    if (stream->at == stream->size) {
        send_digest(stream);
    } else {
        go_on(stream);
    }
}

static void on_stall(struct timer *timer)
{
    struct snapshot_stream *stream = CONTAINER_OF(timer, struct snapshot_stream, stall);
    LOG_WARN(server_log(stream->api->server),
             "aborting a snapshot download because the client has stalled",
             log_str("remote", grpc_call_peer(stream->call)), log_u64("total-bytes", stream->size),
             log_duration("stalled", stream->api->config->snapshot_stall_timeout_ns));
    stream_end(stream, GRPC_ABORTED, "etcd.c: the snapshot download stalled for too long");
}

static void on_pinned(void *ctx, struct bolt_tx *tx)
{
    struct snapshot_stream *stream = ctx;
    timer_stop(stream->api->options.loop, &stream->disk_check);
    stream->tx = tx;
    stream->size = bolt_tx_size(tx);
    stream->download.size = stream->size;
    rpc__audit_snapshot_start(stream->call);
    LOG_INFO(server_log(stream->api->server), "sending database snapshot to client",
             log_u64("total-bytes", stream->size),
             log_str("storage-version", server_storage_version(stream->api->server)));
    go_on(stream);
}

/* ---- the handler ---------------------------------------------------------------------------- */

static void on_message(struct grpc_call *call, struct slice bytes)
{
    struct api *api = rpc__api(call);
    void *message = NULL;
    struct identity who = {.user = SLICE_EMPTY};
    enum status status = rpc__start(call);
    if (status == STATUS_OK) {
        status = rpc__who(call, &who);
    }
    if (status == STATUS_OK) {
        status = server_permits_admin(rpc__api(call)->server, &who);
    }
    if (!rpc__decode(call, grpc_call_arena(call), &etcdserverpb__snapshot_request__descriptor,
                     bytes, &message)) {
        return;
    }
    if (status != STATUS_OK) {
        rpc__finish_status(call, status);
        return;
    }
    if (api->snapshot_streams == SNAPSHOT_STREAMS_MAX) {
        rpc__finish(call, GRPC_RESOURCE_EXHAUSTED, status_text(STATUS_TOO_MANY_REQUESTS));
        return;
    }
    struct snapshot_stream *stream = NEW(struct snapshot_stream);
    stream->call = call;
    stream->api = api;
    stream->download.user = who.user;
    stream->sha = sha256_new();
    stream->began = loop_now(api->options.loop);
    timer_init(&stream->stall, on_stall);
    timer_init(&stream->compaction_check, pin_after_compaction);
    timer_init(&stream->disk_check, on_disk_check);
    api->snapshot_streams++;
    grpc_call_set_data(call, stream);
    stream->who = who;
    rpc__guard_begin(api, &stream->guard, &stream->who, &(struct rpc_need){.is_admin = true},
                     snapshot_revoked);
    stream->waiter.done = snapshot_on_due;
    await_limits(stream);
}

static void on_writable(struct grpc_call *call)
{
    struct snapshot_stream *stream = grpc_call_data(call);
    if (!stream->is_reading && stream->tx != NULL && stream->waiter.wait == NULL) {
        go_on(stream);
    }
}

static void on_cancel(struct grpc_call *call, enum grpc_status why)
{
    struct snapshot_stream *stream = grpc_call_data(call);
    if (stream->is_reading) {
        stream->is_canceled = true; /* read_done() ends it */
        stream->why_canceled = why;
        return;
    }
    stream_end(stream, why, "");
}

const struct rpc_download *rpc__snapshot_download(const struct grpc_call *call)
{
    const struct snapshot_stream *stream = grpc_call_data(call);
    return stream == NULL ? NULL : &stream->download;
}

const struct grpc_handler rpc__snapshot_handler = {
    .message = on_message,
    .cancel = on_cancel,
    .writable = on_writable,
};
