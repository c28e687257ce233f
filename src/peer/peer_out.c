/* Sends Raft messages in the endless response to a stream request of the peer (upstream's streamWriter).
 *
 * While the socket is writable, messages are encoded immediately and sent at the end of the event-loop
 * iteration. Otherwise they wait unencoded in a bounded queue, with references to their entries. */
#include "peer/peers_priv.h"

/* Encoded messages are flushed early when they reach this size. */
#define FLUSH_BYTES ((size_t)64 * 1024)

/* A queued message, in a single allocation. */
struct queued {
    struct list link;
    struct raft_message message; /* Its entries and context follow this struct. */
    size_t bytes;
    struct raft_entry entries[];
};

static struct queued *queued_new(const struct raft_message *message)
{
    size_t entries_len = message->entry_count * sizeof(struct raft_entry);
    struct queued *queued = mem_alloc(sizeof(*queued) + entries_len + message->context.len);
    uint8_t *context = (uint8_t *)queued->entries + entries_len;
    queued->message = *message;
    queued->message.entries = queued->entries;
    queued->bytes = sizeof(*queued) + entries_len + message->context.len;
    for (size_t i = 0; i < message->entry_count; i++) {
        queued->entries[i] = message->entries[i];
        raft_payload_ref(queued->entries[i].payload);
        queued->bytes += raft_payload_slice(queued->entries[i].payload).len;
    }
    if (message->context.data != NULL) {
        memcpy(context, message->context.data, message->context.len);
        queued->message.context.data = context;
    }
    return queued;
}

static void queued_free(struct peer_out *out, struct queued *queued)
{
    list_del(&queued->link);
    out->queue_count--;
    out->queue_bytes -= queued->bytes;
    for (size_t i = 0; i < queued->message.entry_count; i++) {
        raft_payload_unref(&queued->entries[i].payload);
    }
    mem_free(queued);
}

static struct queued *first_queued(const struct peer_out *out)
{
    return list_empty(&out->queue) ? NULL : CONTAINER_OF(out->queue.next, struct queued, link);
}

/* ---- the stream ends ------------------------------------------------------------------------- */

/* Detaches and returns the request, which the caller must end. Queued messages are dropped. */
static struct http_request *detach(struct peer_out *out)
{
    struct http_request *request = out->request;
    out->request = NULL;
    timer_stop(out->peer->peers->options.loop, &out->heartbeat);
    buf_reset(&out->ready);
    if (out->queue_count > 0) {
        peer__mark_unreachable(out->peer);
    }
    for (struct queued *queued = first_queued(out); queued != NULL; queued = first_queued(out)) {
        queued_free(out, queued);
    }
    return request;
}

/* After a stream has broken, reports the peer as unreachable, so that Raft probes for the entries that were probably
 * lost. It also marks the peer as down, which keeps appends off the pipeline. */
static void report_entries_lost(const struct peer_out *out)
{
    const struct peer_out *msgapp = &out->peer->out[PEER_STREAM_MSGAPP];
    if (msgapp->request == NULL) { /* Otherwise the stream that carries entries is intact. */
        out->peer->posts.is_peer_down = true;
        peer__mark_unreachable(out->peer);
    }
}

static void report_stream_lost(struct peer_out *out, const char *action, const char *why)
{
    struct peer *peer = out->peer;
    const char *name = peers__stream_name(out->encoder.kind);
    peer__deactivate(peer, action, name, why);
    peer_health__inbound_failed(peer, why); /* "Inbound" means that the peer dialed. */
    report_entries_lost(out);
    metric_add(peer->metrics->sent_failures, 1);
    LOG_WARN(&peer->peers->log, "lost TCP streaming connection with remote peer",
             log_str("stream-writer-type", name), log_str("local-member-id", peer->peers->id_text),
             log_str("remote-peer-id", peer->id_text));
}

/* ---- writing --------------------------------------------------------------------------------- */

/* Hands the encoded messages in out->ready to the HTTP response. */
void peer_out__flush(struct peer_out *out)
{
    if (out->ready.len > 0) {
        http_reply_write(out->request, buf_slice(&out->ready));
        metric_add(out->peer->metrics->sent_bytes, (double)out->ready.len);
        buf_reset(&out->ready);
        if (out->ready.cap > 4 * FLUSH_BYTES) {
            buf_fini(&out->ready); /* frees the memory that a large entry needed */
        }
    }
}

static void encode(struct peer_out *out, const struct raft_message *message)
{
    peer_encode(&out->encoder, message, &out->ready);
    if (out->ready.len >= FLUSH_BYTES) {
        peer_out__flush(out);
    }
}

/* Encodes and writes queued messages while the socket accepts more, or all of them with `ignore_backpressure`. */
static void drain(struct peer_out *out, bool ignore_backpressure)
{
    struct queued *queued = first_queued(out);
    while (queued != NULL && (ignore_backpressure || http_reply_writable(out->request))) {
        encode(out, &queued->message);
        queued_free(out, queued);
        queued = first_queued(out);
    }
    peer_out__flush(out);
}

bool peer_out__send(struct peer_out *out, const struct raft_message *message)
{
    if (out->queue_count == 0 && http_reply_writable(out->request)) {
        encode(out, message);
        return true;
    }
    if (out->queue_bytes > PEER_QUEUE_BYTES_MAX) {
        return false;
    }
    struct queued *queued = queued_new(message);
    list_add_tail(&out->queue, &queued->link);
    out->queue_count++;
    out->queue_bytes += queued->bytes;
    return true;
}

/* Aborts both streams to the peer when one is stuck, since they take the same network path. A dead stream that
 * stayed open would swallow proposals while the pipeline carries heartbeats. */
static void abort_both_streams(struct peer *peer)
{
    for (unsigned kind = 0; kind < PEER_STREAM_COUNT; kind++) {
        if (peer->out[kind].request != NULL) {
            http_reply_abort(detach(&peer->out[kind]));
            report_stream_lost(&peer->out[kind], "heartbeat", "write: i/o timeout");
        }
    }
}

/* Sends a link heartbeat, because the peer closes a stream that is silent for its read timeout. Aborts instead if
 * writes have been stuck for the write timeout. */
static void on_heartbeat(struct timer *timer)
{
    struct peer_out *out = CONTAINER_OF(timer, struct peer_out, heartbeat);
    const struct peers_options *options = &out->peer->peers->options;
    if (http_reply_is_stuck(out->request, options->write_timeout_ns)) {
        abort_both_streams(out->peer);
        return;
    }
    peer_encode_heartbeat(&out->encoder, &out->ready);
    peer_out__flush(out);
    timer_start(options->loop, timer, loop_now(options->loop) + options->read_timeout_ns / 3);
}

static void on_writable_or_closed(struct http_request *request, bool is_closed, void *ctx)
{
    struct peer_out *out = ctx;
    ASSERT(request == out->request);
    if (!is_closed) {
        drain(out, false);
        if (out->queue_count == 0) {
            peer__report_drained(out->peer);
        }
        return;
    }
    http_reply_end(detach(out));
    report_stream_lost(out, "write", "the peer has closed the connection");
}

/* ---- life cycle ------------------------------------------------------------------------------ */

/* Starts to send on a stream request that peer_serve.c has checked, and closes the previous stream of this kind. */
void peer_out__attach(struct peer_out *out, struct http_request *request)
{
    struct peer *peer = out->peer;
    struct peers *peers = peer->peers;
    const char *name = peers__stream_name(out->encoder.kind);
    const char *protocol = arena_printf(http_arena(request), "%d", PEER_PROTOCOL);
    const struct http_field fields[] = {
        {SLICE("X-Etcd-Cluster-Id"), slice_str(peers->cluster_text)},
        {SLICE("X-Server-Version"), slice_str(peers->options.version)},
        peers__upstream_field(peers),
        {SLICE(PEER_PROTOCOL_FIELD), slice_str(protocol)},
    };
    if (out->request != NULL) {
        http_reply_end(detach(out));
        report_entries_lost(out);
        LOG_WARN(&peers->log, "closed TCP streaming connection with remote peer",
                 log_str("stream-writer-type", name), log_str("local-member-id", peers->id_text),
                 log_str("remote-peer-id", peer->id_text));
    }
    out->request = request;
    peer->posts.is_peer_down = false;
    out->encoder = (struct peer_encoder){.kind = out->encoder.kind};
    http_reply_begin(request, 200, fields, ARRAY_LEN(fields), on_writable_or_closed, out);
    peer__activate(peer);
    timer_start(peers->options.loop, &out->heartbeat,
                loop_now(peers->options.loop) + peers->options.read_timeout_ns / 3);
    LOG_INFO(&peers->log, "established TCP streaming connection with remote peer",
             log_str("stream-writer-type", name), log_str("local-member-id", peers->id_text),
             log_str("remote-peer-id", peer->id_text));
}

void peer_out__stop(struct peer_out *out)
{
    if (out->request != NULL) {
        drain(out, true);
        http_reply_end(detach(out));
        LOG_INFO(&out->peer->peers->log, "stopped TCP streaming connection with remote peer",
                 log_str("stream-writer-type", peers__stream_name(out->encoder.kind)),
                 log_str("remote-peer-id", out->peer->id_text));
    }
}

void peer_out__init(struct peer_out *out, struct peer *peer, enum peer_stream_kind kind)
{
    *out = (struct peer_out){.peer = peer, .encoder.kind = kind};
    list_init(&out->queue);
    timer_init(&out->heartbeat, on_heartbeat);
}

void peer_out__fini(struct peer_out *out)
{
    ASSERT(out->request == NULL);
    buf_fini(&out->ready);
}
