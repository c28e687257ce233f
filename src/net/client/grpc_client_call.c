/* The caller's side of gRPC client calls: starting, sending, pausing, canceling and freeing them.
 *
 * A `struct grpc_stream` is one call, unary or streaming. Its `id` is 0 while it has no HTTP/2 stream: before the
 * request is submitted, and after the stream has closed. `conn->stream` is something else, the connection's
 * buffered socket (net/stream.h); stream_touch() schedules its write for the output phase.
 *
 * A draining connection accepts no new calls, and closes after the last one. A call that fails with `unseen` set
 * cannot have been processed by the server. */
#include "net/client/grpc_client_priv.h"

#include "base/mem.h"

#define METADATA_MAX 256
/* Queued request bytes at which a call stops being writable. */
#define SEND_QUEUE_HIGH ((size_t)256 * 1024)

/* ---- starting calls --------------------------------------------------------------------- */

void grpc__stream_submit(struct grpc_stream *stream)
{
    struct grpc_conn *conn = stream->conn;
    ASSERT(conn->state == CONN_UP && stream->id == 0 && !stream->is_ended);
    if (stream->deadline != UINT64_MAX) {
        /* grpc-timeout is added last, so that it has the time that remains when the request is sent. */
        char text[GRPC_TIMEOUT_TEXT];
        mono_ns now = loop_now(conn->loop);
        grpc_timeout_format(stream->deadline > now ? stream->deadline - now : 1, text);
        char *copy = arena_strndup(&stream->arena, text, strlen(text));
        stream->fields[stream->field_count++] = (struct h2_field){
            .name = SLICE("grpc-timeout"), .value = slice_str(copy), .is_passing = true};
    }
    stream->id = h2_request(conn->h2, stream->fields, stream->field_count, true, stream);
    arena_fini(&stream->arena); /* the session has copied them */
    stream->fields = NULL;
    if (stream->id == 0) {
        stream->unseen = true;
        grpc__stream_end(stream, GRPC_UNAVAILABLE,
                         "the connection has used all of its HTTP/2 stream IDs");
        grpc__conn_drain(conn, GRPC_DRAIN_USUAL);
        return;
    }
    stream_touch(&conn->stream);
}

static struct slice copy_to_arena(struct grpc_stream *stream, struct slice text)
{
    return slice_of(arena_dup(&stream->arena, text.data, text.len), text.len);
}

static void field_add(struct grpc_stream *stream, struct slice name, struct slice value)
{
    stream->fields[stream->field_count++] = (struct h2_field){.name = name, .value = value};
}

static void field_add_static(struct grpc_stream *stream, struct slice name, struct slice value)
{
    field_add(stream, name, value);
    stream->fields[stream->field_count - 1].is_static = true;
}

/* Builds the request's header fields. The array has room for the seven fixed fields and grpc-timeout. */
static void fields_build(struct grpc_stream *stream, const char *path,
                         const struct grpc_metadata *metadata, size_t count)
{
    struct grpc_conn *conn = stream->conn;
    ASSERT(count <= METADATA_MAX);
    stream->fields = arena_alloc(&stream->arena, (count + 8) * sizeof(*stream->fields));
    field_add_static(stream, SLICE(":method"), SLICE("POST"));
    field_add_static(stream, SLICE(":scheme"),
                     conn->options.tls == NULL ? SLICE("http") : SLICE("https"));
    field_add(stream, SLICE(":path"), copy_to_arena(stream, slice_str(path)));
    field_add(stream, SLICE(":authority"), slice_str(conn->authority));
    field_add_static(stream, SLICE("content-type"), SLICE("application/grpc"));
    field_add(stream, SLICE("user-agent"), slice_str(conn->user_agent));
    field_add_static(stream, SLICE("te"), SLICE("trailers"));
    for (size_t i = 0; i < count; i++) {
        struct slice value = metadata[i].value;
        if (grpc_metadata_is_binary(metadata[i].name)) {
            struct buf text = {0};
            grpc_metadata_encode(value, &text);
            value = copy_to_arena(stream, buf_slice(&text));
            buf_fini(&text);
        } else {
            value = copy_to_arena(stream, value);
        }
        field_add(stream, copy_to_arena(stream, metadata[i].name), value);
    }
}

static void on_deadline(struct timer *timer)
{
    struct grpc_stream *stream = CONTAINER_OF(timer, struct grpc_stream, timer);
    struct grpc_conn *conn = stream->conn;
    if (stream->id != 0) {
        h2_reset(conn->h2, stream->id, H2_CANCEL);
        /* If nothing at all has arrived since the call began, the server may hang: test it with a ping. */
        if (conn->options.is_one_of_several && !conn->is_silent &&
            stream->received_before == conn->received_bytes) {
            grpc__conn_suspect(conn);
        }
        stream_touch(&conn->stream);
    }
    grpc__stream_end(stream, GRPC_DEADLINE_EXCEEDED, "context deadline exceeded");
}

static struct grpc_stream *stream_new(struct grpc_conn *conn, const char *path,
                                      const struct grpc_metadata *metadata, size_t count,
                                      mono_ns deadline, void *ctx)
{
    struct grpc_stream *stream = NEW(struct grpc_stream);
    uint32_t limit = conn->options.message_max;
    stream->conn = conn;
    stream->ctx = ctx;
    stream->deadline = deadline;
    stream->received_before = conn->received_bytes;
    list_init(&stream->notify_link);
    list_add_tail(&conn->streams, &stream->link);
    timer_init(&stream->timer, on_deadline);
    arena_init(&stream->arena);
    outq_init(&stream->body, &conn->group.pool);
    grpc_deframer_init(&stream->deframer, limit == 0 ? INT32_MAX : limit);
    fields_build(stream, path, metadata, count);
    if (deadline != UINT64_MAX) {
        timer_start(conn->loop, &stream->timer, deadline);
    }
    return stream;
}

/* Sends the request if the connection is up, or fails the call if it is draining or lost. While it is dialing, the
 * call waits. */
static void stream_begin(struct grpc_stream *stream)
{
    struct grpc_conn *conn = stream->conn;
    if (conn->state == CONN_UP && conn->is_draining) {
        stream->unseen = true;
        grpc__stream_end(stream, GRPC_UNAVAILABLE, "the connection is draining");
    } else if (conn->state == CONN_UP) {
        grpc__stream_submit(stream);
        grpc__keepalive_wake(conn);
    } else if (conn->state == CONN_LOST) {
        stream->unseen = true;
        grpc__stream_end(stream, GRPC_UNAVAILABLE, "%s", conn->lost_why);
    }
}

/* A message in an allocation of its own size. Thousands of calls may wait to be sent, and each would otherwise hold
 * a whole block of the output queue. */
struct body_piece {
    struct outq_owner owner;
    uint8_t data[];
};

static void body_piece_free(struct outq_owner *owner)
{
    mem_free(CONTAINER_OF(owner, struct body_piece, owner));
}

static void body_append(struct grpc_stream *stream, struct slice message)
{
    size_t len = GRPC_PREFIX_LEN + message.len;
    struct body_piece *piece = mem_alloc(sizeof(*piece) + len);
    ASSERT(message.len <= UINT32_MAX);
    piece->owner = (struct outq_owner){.refs = 1, .release = body_piece_free};
    grpc_prefix_put(piece->data, false, (uint32_t)message.len);
    if (message.len > 0) {
        memcpy(piece->data + GRPC_PREFIX_LEN, message.data, message.len);
    }
    outq_append_ref(&stream->body, slice_of(piece->data, len), &piece->owner);
}

struct grpc_stream *grpc_unary(struct grpc_conn *conn, const char *path, struct slice request,
                               const struct grpc_metadata *metadata, size_t metadata_count,
                               mono_ns deadline, grpc_unary_fn *done, void *ctx)
{
    struct grpc_stream *stream = stream_new(conn, path, metadata, metadata_count, deadline, ctx);
    stream->unary = done;
    body_append(stream, request);
    stream->is_half_closed = true;
    stream_begin(stream);
    return stream;
}

struct grpc_stream *grpc_stream_open(struct grpc_conn *conn, const char *path,
                                     const struct grpc_metadata *metadata, size_t metadata_count,
                                     mono_ns deadline, const struct grpc_stream_handler *handler,
                                     void *ctx)
{
    struct grpc_stream *stream = stream_new(conn, path, metadata, metadata_count, deadline, ctx);
    stream->handler = *handler;
    stream_begin(stream);
    return stream;
}

/* ---- using streams ---------------------------------------------------------------------- */

/* Notifies the HTTP/2 session that the request body has grown or ended. */
static void body_changed(struct grpc_stream *stream)
{
    if (stream->id != 0) {
        h2_resume(stream->conn->h2, stream->id);
        stream_touch(&stream->conn->stream);
    }
}

void grpc_stream_send(struct grpc_stream *stream, struct slice message)
{
    ASSERT(!stream->is_half_closed && !stream->is_orphan);
    if (!stream->is_ended) {
        body_append(stream, message);
        body_changed(stream);
    }
}

void grpc_stream_close_send(struct grpc_stream *stream)
{
    ASSERT(!stream->is_orphan);
    if (!stream->is_ended && !stream->is_half_closed) {
        stream->is_half_closed = true;
        body_changed(stream);
    }
}

bool grpc_stream_is_draining(const struct grpc_stream *stream)
{
    return stream->conn != NULL && stream->conn->is_draining;
}

bool grpc_stream_writable(struct grpc_stream *stream)
{
    bool writable = stream->is_ended || stream->body.len < SEND_QUEUE_HIGH;
    stream->wants_writable = !writable;
    return writable;
}

void grpc_stream_pause(struct grpc_stream *stream, bool paused)
{
    if (stream->is_paused == paused || stream->is_ended) {
        return;
    }
    stream->is_paused = paused;
    if (paused) {
        return;
    }
    /* Resume: deliver the input that was buffered during the pause. A handler may pause the call again. */
    struct buf input = stream->paused;
    struct slice rest = slice_skip(buf_slice(&input), stream->paused_at);
    stream->paused = (struct buf){0};
    stream->paused_at = 0;
    rest = grpc__stream_deliver(stream, rest);
    /* If it did, keep the buffer and an offset: copying the rest after each message would take quadratic time. */
    if (rest.len > 0) {
        stream->paused = input;
        stream->paused_at = input.len - rest.len;
    } else {
        buf_fini(&input);
    }
    /* Reopen the flow-control window, which stayed closed for the buffered bytes. */
    if (stream->id != 0 && !stream->is_paused && stream->unconsumed > 0) {
        h2_consume(stream->conn->h2, stream->id, stream->unconsumed);
        stream->unconsumed = 0;
        stream_touch(&stream->conn->stream);
    }
    if (stream->has_end && !stream->is_paused) {
        grpc__stream_complete(stream);
    }
}

/* Marks a long-lived call. Drains the connection when such calls reach 3/4 of the server's stream limit, so that
 * other calls do not queue behind them forever. */
void grpc_stream_set_lasting(struct grpc_stream *stream)
{
    struct grpc_conn *conn = stream->conn;
    if (stream->is_lasting || stream->is_ended) {
        return;
    }
    ASSERT(conn->is_ready);
    uint32_t limit = h2_peer_streams_max(conn->h2);
    stream->is_lasting = true;
    if (++conn->lasting_count >= limit - limit / 4 && !conn->is_draining) {
        grpc__conn_drain(conn, GRPC_DRAIN_FULL);
    }
}

/* Declares that the server may hold `bytes` unread bytes of this call indefinitely. Drains the connection before
 * their sum makes the server stop starting calls on it. */
void grpc_stream_set_backlog(struct grpc_stream *stream, uint32_t bytes)
{
    /* A member allows a connection 16 MiB, and counts at most 4 MiB for one call. */
    enum { CONN_BACKLOG_MAX = 8 << 20, CALL_BACKLOG_MAX = 4 << 20 };
    struct grpc_conn *conn = stream->conn;
    ASSERT(stream->backlog_bytes == 0);
    if (stream->is_ended) {
        return;
    }
    stream->backlog_bytes = MIN(bytes, CALL_BACKLOG_MAX);
    conn->backlog_bytes += stream->backlog_bytes;
    if (conn->backlog_bytes > CONN_BACKLOG_MAX && !conn->is_draining) {
        grpc__conn_drain(conn, GRPC_DRAIN_FULL);
    }
}

/* Makes a unary call pass its response to `sink` in pieces, instead of buffering it. */
void grpc_stream_set_sink(struct grpc_stream *stream, struct grpc_sink *sink)
{
    ASSERT(stream->unary != NULL);
    ASSERT(stream->conn->options.first_window > GRPC_PREFIX_LEN);
    stream->sink = sink;
    stream->window = sink->window;
}

void grpc_stream_set_window(struct grpc_stream *stream, uint32_t window)
{
    stream->window = window;
    if (stream->id != 0) {
        h2_widen(stream->conn->h2, stream->id, window, true);
        stream_touch(&stream->conn->stream);
    }
}

void grpc_stream_consume(struct grpc_stream *stream, size_t len)
{
    if (stream->id != 0) {
        h2_consume(stream->conn->h2, stream->id, len);
        stream_touch(&stream->conn->stream);
    }
}

void grpc__stream_reset(struct grpc_stream *stream)
{
    if (stream->id != 0) {
        h2_reset(stream->conn->h2, stream->id, H2_CANCEL);
        stream_touch(&stream->conn->stream);
    }
}

void grpc_stream_cancel(struct grpc_stream *stream)
{
    if (stream->is_ended) {
        return;
    }
    grpc__stream_reset(stream);
    grpc__stream_end(stream, GRPC_CANCELED, "context canceled");
}

void grpc_stream_free(struct grpc_stream **stream_ptr)
{
    struct grpc_stream *stream = *stream_ptr;
    if (stream == NULL) {
        return;
    }
    ASSERT(stream->unary == NULL);
    *stream_ptr = NULL;
    if (stream->conn != NULL) {
        grpc_stream_cancel(stream);
    }
    stream->is_orphan = true;
    grpc__stream_release(stream);
}
