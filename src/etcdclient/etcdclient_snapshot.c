/* Downloads a snapshot of a member's database as a stream of pieces.
 *
 * The server ends the stream with the SHA-256 of the preceding bytes. The checksum is part of the snapshot file, and
 * is verified here.
 *
 * Received pieces are queued in order, and the stream is paused while more than QUEUED_BYTES_MAX bytes wait.
 * etcd_snapshot_async() passes them to a callback; etcd_snapshot() takes them on the caller's thread and writes them
 * to a descriptor. The call finishes when the stream does. */
#include "etcdclient/etcdclient_priv.h"

#include "client/client_stream.h"
#include "client/snapshot_digest.h"
#include "codec/proto/methods.h"
#include "codec/proto/pb.h"
#include "net/tls/tls_host.h"

#define QUEUED_BYTES_MAX ((size_t)4 * 1024 * 1024)

struct piece {
    struct list link;
    struct buf bytes;
};

struct snapshot {
    struct etcd__call call;
    struct etcd__task event;  /* delivers queued pieces to `fn` */
    struct etcd__task resume; /* unpauses the stream when the queue has drained */
    struct etcd__task stop;   /* cancels the call after a write error */
    struct etcd__task free;   /* posted last, so it runs after the other tasks */
    struct buf endpoint;      /* empty: any */
    etcd_snapshot_fn *fn;     /* the callback of etcd_snapshot_async(); NULL for etcd_snapshot() */
    void *ctx;
    /* Used only on the handle's thread. */
    struct client_stream stream;
    struct timer timer;
    struct snapshot_digest digest;
    /* The monitor protects the remaining fields. */
    struct posix_monitor *monitor;
    struct list pieces;
    size_t queued; /* bytes */
    bool is_paused;
    bool is_resuming; /* `resume` is posted */
    bool is_finished; /* the call has finished; etcd_snapshot() waits for this */
};

/* ---- the queue --------------------------------------------------------------------------- */

/* Takes the next piece, or returns NULL. When the queue of a paused stream is empty, it posts `resume`. */
static struct piece *dequeue(struct snapshot *snapshot)
{
    struct piece *piece = NULL;
    posix_monitor_enter(snapshot->monitor);
    struct list *node = list_pop(&snapshot->pieces);
    if (node != NULL) {
        piece = CONTAINER_OF(node, struct piece, link);
        snapshot->queued -= piece->bytes.len;
    }
    if (snapshot->is_paused && !snapshot->is_resuming && snapshot->queued == 0) {
        snapshot->is_resuming = true;
        etcd__post(snapshot->call.client, &snapshot->resume);
    }
    posix_monitor_leave(snapshot->monitor);
    return piece;
}

static void piece_free(struct piece *piece)
{
    buf_fini(&piece->bytes);
    mem_free(piece);
}

static void resume(struct etcd__task *task)
{
    struct snapshot *snapshot = CONTAINER_OF(task, struct snapshot, resume);
    posix_monitor_enter(snapshot->monitor);
    snapshot->is_paused = false;
    snapshot->is_resuming = false;
    posix_monitor_leave(snapshot->monitor);
    client_stream_pause(&snapshot->stream, false);
}

static void deliver_pieces(struct etcd__task *event)
{
    struct snapshot *snapshot = CONTAINER_OF(event, struct snapshot, event);
    struct etcd_error none = {0};
    for (struct piece *piece = dequeue(snapshot); piece != NULL; piece = dequeue(snapshot)) {
        struct etcd_slice bytes = etcd__public(buf_slice(&piece->bytes));
        snapshot->fn(snapshot->ctx, &bytes, &none);
        piece_free(piece);
    }
}

/* Queues a piece, pauses the stream if the queue is full, and wakes the reader or delivers the event. */
static void enqueue(struct snapshot *snapshot, struct slice bytes)
{
    struct piece *piece = NEW(struct piece);
    list_init(&piece->link);
    buf_append_slice(&piece->bytes, bytes);
    posix_monitor_enter(snapshot->monitor);
    list_add_tail(&snapshot->pieces, &piece->link);
    snapshot->queued += bytes.len;
    bool is_full = snapshot->queued > QUEUED_BYTES_MAX && !snapshot->is_paused;
    snapshot->is_paused = snapshot->is_paused || is_full;
    posix_monitor_notify(snapshot->monitor);
    posix_monitor_leave(snapshot->monitor);
    if (is_full) {
        client_stream_pause(&snapshot->stream, true);
    }
    if (snapshot->fn != NULL) {
        etcd__tell(snapshot->call.client, &snapshot->event);
    }
}

/* ---- the stream -------------------------------------------------------------------------- */

static void snapshot_finish(struct snapshot *snapshot, int code, const char *text)
{
    timer_stop(snapshot->call.client->loop, &snapshot->timer);
    client_stream_cancel(&snapshot->stream);
    posix_monitor_enter(snapshot->monitor);
    snapshot->is_finished = true;
    posix_monitor_notify(snapshot->monitor);
    posix_monitor_leave(snapshot->monitor);
    etcd__finish(&snapshot->call, code, text);
}

/* Guards a use of OpenSSL, up to tls_host_leave(). If the process is exiting and has shut OpenSSL down, it finishes
 * the call and returns false. */
static bool enter_openssl(struct snapshot *snapshot)
{
    bool is_entered = tls_host_enter();
    if (!is_entered) {
        snapshot_finish(snapshot, ETCD_CLOSED, TLS_HOST_EXITING);
    }
    return is_entered;
}

/* Initializes the SHA-256 of the download. If that is impossible, it finishes the call and returns false. */
static bool start_digest(struct snapshot *snapshot)
{
    tls_host_attach();
    if (!enter_openssl(snapshot)) {
        return false;
    }
    if (!tls_host_has_sha256()) {
        tls_host_leave();
        snapshot_finish(
            snapshot, ETCD_INTERNAL,
            "OpenSSL provides no SHA-256; check its configuration (openssl.cnf, OPENSSL_CONF)");
        return false;
    }
    snapshot_digest_init(&snapshot->digest);
    tls_host_leave();
    return true;
}

static void on_message(struct client_stream *stream, struct slice message)
{
    struct snapshot *snapshot = CONTAINER_OF(stream, struct snapshot, stream);
    Etcdserverpb__SnapshotResponse *part = NULL;
    struct errbuf why = {{0}};
    struct arena arena;
    arena_init(&arena);
    if (pb_decode_limits(&arena, &etcdserverpb__snapshot_response__descriptor, message,
                         PB_LIMITS_NONE, &part, &why) != ERR_OK) {
        snapshot_finish(snapshot, ETCD_INTERNAL, why.text);
    } else if (enter_openssl(snapshot)) {
        struct slice bytes = pb_bytes(part->blob);
        snapshot_digest_add(&snapshot->digest, bytes);
        tls_host_leave();
        enqueue(snapshot, bytes);
    }
    arena_fini(&arena);
}

static void on_end(struct client_stream *stream, const struct client_result *result)
{
    struct snapshot *snapshot = CONTAINER_OF(stream, struct snapshot, stream);
    if (!enter_openssl(snapshot)) {
        return;
    }
    bool is_intact = snapshot_digest_matches(&snapshot->digest);
    tls_host_leave();
    if (result->status != GRPC_OK) {
        snapshot_finish(snapshot, (int)result->status, result->error);
    } else if (!is_intact) {
        snapshot_finish(snapshot, ETCD_DATA_LOSS,
                        "the downloaded snapshot is corrupt: its sha256 does not match");
    } else {
        snapshot_finish(snapshot, ETCD_OK, "");
    }
}

static const struct client_stream_handler stream_events = {.message = on_message, .end = on_end};

static void on_deadline(struct timer *timer)
{
    snapshot_finish(CONTAINER_OF(timer, struct snapshot, timer), ETCD_DEADLINE_EXCEEDED,
                    "context deadline exceeded");
}

/* ---- the call ---------------------------------------------------------------------------- */

static void snapshot_start(struct etcd__call *call)
{
    struct snapshot *snapshot = CONTAINER_OF(call, struct snapshot, call);
    struct client *client = call->client->client;
    const struct remote *remote = client_endpoint(client, buf_slice(&snapshot->endpoint));
    timer_init(&snapshot->timer, on_deadline);
    if (snapshot->endpoint.len > 0 && remote == NULL) {
        snapshot_finish(snapshot, ETCD_INVALID_ARGUMENT,
                        "the endpoint is not one of the client's endpoints");
        return;
    }
    if (!start_digest(snapshot)) {
        return;
    }
    snapshot->stream = (struct client_stream){.path = method_path(METHOD_SNAPSHOT),
                                              .handler = &stream_events,
                                              .deadline = UINT64_MAX,
                                              .remote = remote};
    client_stream_open(client, &snapshot->stream);
    client_stream_send(&snapshot->stream, SLICE_EMPTY); /* a SnapshotRequest has no fields */
    client_stream_close_send(&snapshot->stream);
    timer_start(call->client->loop, &snapshot->timer,
                etcd__deadline(call->client, call->timeout_ms));
}

static void snapshot_cancel(struct etcd__call *call)
{
    snapshot_finish(CONTAINER_OF(call, struct snapshot, call), ETCD_CANCELED,
                    "the call was canceled");
}

/* Stops the download because the handle is closing. etcd__close_call() then finishes the call. */
static void snapshot_abandon(struct etcd__call *call)
{
    struct snapshot *snapshot = CONTAINER_OF(call, struct snapshot, call);
    timer_stop(call->client->loop, &snapshot->timer);
    client_stream_cancel(&snapshot->stream);
    posix_monitor_enter(snapshot->monitor);
    snapshot->is_finished = true;
    posix_monitor_notify(snapshot->monitor);
    posix_monitor_leave(snapshot->monitor);
}

static void snapshot_stop(struct etcd__task *task)
{
    struct snapshot *snapshot = CONTAINER_OF(task, struct snapshot, stop);
    if (!snapshot->is_finished) {
        snapshot_cancel(&snapshot->call);
    }
}

static void snapshot_free(struct etcd__task *task)
{
    struct snapshot *snapshot = CONTAINER_OF(task, struct snapshot, free);
    for (struct list *node = list_pop(&snapshot->pieces); node != NULL;
         node = list_pop(&snapshot->pieces)) {
        piece_free(CONTAINER_OF(node, struct piece, link));
    }
    if (snapshot->digest.sha != NULL && tls_host_enter()) {
        snapshot_digest_fini(&snapshot->digest);
        tls_host_leave();
    }
    buf_fini(&snapshot->endpoint);
    posix_monitor_free(&snapshot->monitor);
    mem_free(snapshot);
}

static struct snapshot *snapshot_new(struct etcd_client *client, struct etcd_slice endpoint,
                                     const struct etcd_limits *limits)
{
    struct snapshot *snapshot = NEW(struct snapshot);
    etcd__call_init(&snapshot->call, client, snapshot_start, limits, 0);
    snapshot->call.abandon = snapshot_abandon;
    snapshot->call.cancel = snapshot_cancel;
    etcd__task_init(&snapshot->event, deliver_pieces);
    etcd__task_init(&snapshot->resume, resume);
    etcd__task_init(&snapshot->stop, snapshot_stop);
    etcd__task_init(&snapshot->free, snapshot_free);
    buf_append_slice(&snapshot->endpoint, etcd__slice(endpoint));
    snapshot->monitor = posix_monitor_new();
    list_init(&snapshot->pieces);
    return snapshot;
}

/* Waits for the next piece. Returns NULL once the call has finished and no piece is left. */
static struct piece *await_piece(struct snapshot *snapshot)
{
    posix_monitor_enter(snapshot->monitor);
    while (list_empty(&snapshot->pieces) && !snapshot->is_finished) {
        posix_monitor_wait(snapshot->monitor, UINT64_MAX);
    }
    posix_monitor_leave(snapshot->monitor);
    return dequeue(snapshot);
}

int etcd_snapshot(struct etcd_client *client, struct etcd_slice endpoint, int fd,
                  const struct etcd_limits *limits, struct etcd_error *error)
{
    struct errbuf why = {{0}};
    bool is_write_ok = true;
    int code = etcd__may_wait(client, error);
    if (code != ETCD_OK) {
        return code;
    }
    struct snapshot *snapshot = snapshot_new(client, endpoint, limits);
    etcd__ref(client); /* Another thread may close the handle meanwhile. */
    etcd__post(client, &snapshot->call.task);
    /* After a write error, cancel the download and discard the remaining pieces. */
    for (struct piece *piece = await_piece(snapshot); piece != NULL;
         piece = await_piece(snapshot)) {
        if (is_write_ok && posix_write_all(fd, buf_slice(&piece->bytes), &why) != ERR_OK) {
            is_write_ok = false;
            etcd__post(client, &snapshot->stop);
        }
        piece_free(piece);
    }
    posix_gate_wait(&snapshot->call.task.gate); /* until etcd__finish() has stored the result */
    code = is_write_ok ? etcd__error(error, snapshot->call.error.code, snapshot->call.error.text)
                       : etcd__error(error, ETCD_INTERNAL, why.text);
    etcd__post(client, &snapshot->free);
    etcd__unref(client);
    return code;
}

static void snapshot_done(struct etcd__call *call)
{
    struct snapshot *snapshot = CONTAINER_OF(call, struct snapshot, call);
    snapshot->fn(snapshot->ctx, NULL, &call->error);
    if (etcd__is_forked(call->client)) {
        snapshot_free(&snapshot->free);
    } else {
        etcd__post(call->client, &snapshot->free);
    }
}

void etcd_snapshot_async(struct etcd_client *client, struct etcd_slice endpoint,
                         const struct etcd_limits *limits, etcd_snapshot_fn *fn, void *ctx)
{
    struct snapshot *snapshot = snapshot_new(client, endpoint, limits);
    snapshot->fn = fn;
    snapshot->ctx = ctx;
    etcd__call_post(&snapshot->call, snapshot_done);
}
