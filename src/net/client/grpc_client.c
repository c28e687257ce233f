/* Client connections: how they come up and end, and what the server sends on them. */
#include "net/client/grpc_client_priv.h"

#include "base/mem.h"
#include "base/text/gotext.h"
#include "codec/gzip.h"
#include "codec/http/http1.h"
#include "net/client/http_proxy.h"

#include <stdio.h>

#define STREAM_WINDOW (4 * 1024 * 1024)
#define CONNECTION_WINDOW (16 * 1024 * 1024)
#define HEADER_BYTES_MAX (64 * 1024)
#define HEADER_COUNT_MAX 512
#define SEND_LOW ((size_t)64 * 1024)
/* The error message quotes this much of a response that is not gRPC; the rest is not read. */
#define ERROR_PAGE_MAX ((size_t)1024)
#define SILENCE_MAX_NS (3 * NS_PER_SEC)

/* ---- ends ------------------------------------------------------------------------------- */

void grpc__stream_release(struct grpc_stream *stream)
{
    bool is_owned =
        stream->unary != NULL ? !stream->is_end_reported && !stream->is_orphan : !stream->is_orphan;
    if (is_owned || stream->id != 0 || stream->is_in_callback ||
        (stream->is_ended && !stream->is_end_reported)) {
        return;
    }
    list_del(&stream->link);
    list_del(&stream->notify_link);
    outq_fini(&stream->body);
    grpc_deframer_fini(&stream->deframer);
    buf_fini(&stream->reply);
    buf_fini(&stream->inflated);
    buf_fini(&stream->paused);
    buf_fini(&stream->message);
    arena_fini(&stream->arena);
    mem_free(stream);
}

__attribute__((format(printf, 3, 4))) void
grpc__stream_end(struct grpc_stream *stream, uint32_t status, const char *format, ...)
{
    struct grpc_conn *conn = stream->conn;
    if (stream->is_ended) {
        return;
    }
    stream->is_ended = true;
    conn->lasting_count -= stream->is_lasting;
    conn->backlog_bytes -= stream->backlog_bytes;
    stream->status = status;
    timer_stop(conn->loop, &stream->timer);
    if (format != NULL) {
        char text[1024];
        va_list args;
        va_start(args, format);
        vsnprintf(text, sizeof(text), format, args);
        va_end(args);
        buf_reset(&stream->message);
        buf_append_str(&stream->message, text);
    }
    /* The body stays: the session may have been promised bytes of it. */
    list_del(&stream->notify_link);
    list_del(&stream->link);
    list_add_tail(&conn->ended, &stream->link);
    loop_task_add(conn->loop, LOOP_STEP, &conn->end_task);
}

static void tell_end(struct grpc_stream *stream)
{
    struct grpc_result result = {
        .status = stream->status,
        .message = (stream->message.len == 0 ? "" : buf_cstr(&stream->message)),
        .unseen = stream->unseen,
    };
    stream->is_end_reported = true;
    if (stream->is_orphan) {
        return;
    }
    if (stream->unary != NULL) {
        bool is_ok = stream->status == GRPC_OK;
        stream->unary(&result, is_ok ? buf_slice(&stream->reply) : SLICE_EMPTY, stream->ctx);
    } else {
        stream->handler.end(stream, &result, stream->ctx);
    }
}

static void tell_state(struct grpc_conn *conn, const char *why)
{
    if (conn->options.on_state != NULL) {
        conn->options.on_state(conn, why, conn->options.ctx);
    }
}

static void tell_ends(struct grpc_conn *conn)
{
    for (struct list *node = list_pop(&conn->ended); node != NULL; node = list_pop(&conn->ended)) {
        struct grpc_stream *stream = CONTAINER_OF(node, struct grpc_stream, link);
        stream->is_in_callback = true;
        tell_end(stream);
        stream->is_in_callback = false;
        if (stream->id != 0) {
            list_add_tail(&conn->lingering, &stream->link);
        }
        grpc__stream_release(stream);
    }
}

/* Tells of the draining before calls are ended: the owner of a refused call starts it on another
 * connection. */
static void tell_draining(struct grpc_conn *conn)
{
    if (conn->is_draining && !conn->is_draining_reported) {
        conn->is_draining_reported = true;
        if (conn->options.on_draining != NULL) {
            conn->options.on_draining(conn, conn->drain_why, conn->options.ctx);
        }
    }
}

static void conn_lost(struct grpc_conn *conn, const char *why);

static void on_end_task(struct task *task)
{
    struct grpc_conn *conn = CONTAINER_OF(task, struct grpc_conn, end_task);
    tell_draining(conn);
    tell_ends(conn);
    if (conn->is_draining && list_empty(&conn->streams) && list_empty(&conn->lingering)) {
        conn_lost(conn, "the connection is draining");
    }
    if (conn->lost_why != NULL && !conn->is_loss_reported) {
        conn->is_loss_reported = true;
        tell_state(conn, conn->lost_why);
    }
}

/* ---- the connection is lost ------------------------------------------------------------- */

static void conn_lost(struct grpc_conn *conn, const char *why)
{
    if (conn->state == CONN_LOST) {
        return;
    }
    bool was_up = conn->state == CONN_UP;
    conn->state = CONN_LOST;
    conn->lost_why = mem_strdup(why);
    timer_stop(conn->loop, &conn->timer);
    timer_stop(conn->loop, &conn->silence);
    net_connect_cancel(&conn->dial);
    if (conn->has_stream) {
        stream_kill(&conn->stream);
    }
    while (!list_empty(&conn->streams)) {
        struct grpc_stream *stream = CONTAINER_OF(conn->streams.next, struct grpc_stream, link);
        stream->unseen = !was_up || stream->id == 0 || stream->id > conn->last_id;
        stream->id = 0;
        grpc__stream_end(stream, GRPC_UNAVAILABLE, "%s", why);
    }
    LIST_FOR_EACH (&conn->ended, node) {
        CONTAINER_OF(node, struct grpc_stream, link)->id = 0;
    }
    for (struct list *node = list_pop(&conn->lingering); node != NULL;
         node = list_pop(&conn->lingering)) {
        struct grpc_stream *stream = CONTAINER_OF(node, struct grpc_stream, link);
        stream->id = 0;
        grpc__stream_release(stream);
    }
    h2_free(&conn->h2);
    loop_task_add(conn->loop, LOOP_STEP, &conn->end_task);
}

/* ---- the session's events --------------------------------------------------------------- */

static void *on_open(void *, int32_t)
{
    return NULL;
}

static void on_field(void *owner, struct slice name, struct slice value)
{
    struct grpc_stream *stream = owner;
    uint64_t number;
    if (slice_eq_str(name, ":status")) {
        stream->http_status = slice_to_u64(value, &number) == ERR_OK ? (unsigned)number : 0;
    } else if (slice_eq_str(name, "content-type") && !stream->has_head) {
        stream->is_grpc = slice_eq_str(value, "application/grpc") ||
                          slice_starts(value, SLICE("application/grpc+")) ||
                          slice_starts(value, SLICE("application/grpc;"));
        if (!stream->is_grpc) {
            stream->content_type =
                arena_strndup(&stream->arena, (const char *)value.data, value.len);
        }
    } else if (slice_eq_str(name, "grpc-status")) {
        stream->has_status = true;
        bool is_number = slice_to_u64(value, &number) == ERR_OK && number <= UINT32_MAX;
        stream->status = is_number ? (uint32_t)number : GRPC_UNKNOWN;
    } else if (slice_eq_str(name, "grpc-message")) {
        buf_reset(&stream->message);
        grpc_message_decode(value, &stream->message);
    }
}

static void on_headers(void *owner, bool)
{
    struct grpc_stream *stream = owner;
    stream->has_head = stream->http_status / 100 != 1;
}

/* Fails a call whose response is not gRPC, such as a load balancer's error page. As in grpc-go, the
 * HTTP status alone determines the gRPC status. */
static void end_with_error_page(struct grpc_stream *stream)
{
    struct buf *text = &stream->message;
    if (stream->is_ended) {
        return;
    }
    buf_reset(text);
    buf_printf(text, "unexpected HTTP status code received from server: %u (%s); ",
               stream->http_status, http1_status_text(stream->http_status));
    if (stream->content_type == NULL) {
        buf_append_str(text, "malformed header: missing HTTP content-type");
    } else {
        buf_append_str(text, "transport: received unexpected content-type ");
        go_quote(slice_str(stream->content_type), text);
    }
    if (stream->reply.len > 0) {
        buf_append_str(text, "\ndata: ");
        go_quote(buf_slice(&stream->reply), text);
    }
    grpc__stream_end(stream, grpc_status_of_http(stream->http_status), NULL);
}

static void collect_error_page(struct grpc_stream *stream, struct slice bytes)
{
    size_t space = ERROR_PAGE_MAX - stream->reply.len;
    buf_append(&stream->reply, bytes.data, bytes.len < space ? bytes.len : space);
    if (stream->reply.len == ERROR_PAGE_MAX && !stream->is_ended) {
        grpc__stream_reset(stream);
        end_with_error_page(stream);
    }
}

/* False: the call has failed. */
static bool inflate_reply(struct grpc_stream *stream, struct grpc_frame *frame)
{
    buf_reset(&stream->inflated);
    if (gzip_decode(frame->data, stream->deframer.limit, &stream->inflated) != ERR_OK) {
        grpc__stream_reset(stream);
        grpc__stream_end(stream, GRPC_INTERNAL, "grpc: failed to decompress the received message");
        return false;
    }
    frame->data = buf_slice(&stream->inflated);
    return true;
}

static void on_message(struct grpc_stream *stream, struct grpc_frame frame)
{
    if (frame.compressed && !inflate_reply(stream, &frame)) {
        return;
    }
    if (stream->unary == NULL) {
        stream->handler.message(stream, frame.data, stream->ctx);
    } else if (!stream->has_reply) {
        stream->has_reply = true;
        buf_append_slice(&stream->reply, frame.data);
    }
}

static bool takes_input(const struct grpc_stream *stream)
{
    return !stream->is_ended && !stream->is_orphan;
}

struct slice grpc__stream_deliver(struct grpc_stream *stream, struct slice in)
{
    while (takes_input(stream) && !stream->is_paused) {
        struct grpc_frame frame;
        enum err err = grpc_deframer_next(&stream->deframer, &in, &frame);
        if (err == ERR_AGAIN) {
            break;
        }
        if (err != ERR_OK) {
            grpc__stream_reset(stream);
            if (err == ERR_TOO_LARGE) {
                grpc__stream_end(stream, GRPC_RESOURCE_EXHAUSTED,
                                 "grpc: received message larger than max (%u vs. %u)",
                                 stream->deframer.len, stream->deframer.limit);
            } else {
                grpc__stream_end(stream, GRPC_INTERNAL,
                                 "grpc: received unexpected payload format %u",
                                 stream->deframer.prefix[0]);
            }
            break;
        }
        on_message(stream, frame);
    }
    return takes_input(stream) ? in : SLICE_EMPTY;
}

/* Takes the message's prefix off `bytes`, and starts the sink if the message is large. */
static void offer_to_sink(struct grpc_stream *stream, struct slice *bytes)
{
    struct grpc_deframer *deframer = &stream->deframer;
    size_t missing = GRPC_PREFIX_LEN - (size_t)deframer->prefix_len;
    if (stream->has_reply || missing == 0 || bytes->len < missing) {
        return;
    }
    grpc__stream_deliver(stream, slice_of(bytes->data, missing));
    *bytes = slice_skip(*bytes, missing);
    if (takes_input(stream) && deframer->prefix[0] == 0 &&
        deframer->len > stream->conn->options.first_window - GRPC_PREFIX_LEN) {
        stream->has_reply = true;
        stream->sink_left = deframer->len;
        grpc_deframer_reset(deframer, 0);
        grpc_stream_consume(stream, missing);
        stream->sink->begin(stream->sink, stream->sink_left);
    }
}

static void feed_sink(struct grpc_stream *stream, struct slice bytes)
{
    uint32_t len = bytes.len < stream->sink_left ? (uint32_t)bytes.len : stream->sink_left;
    stream->sink_left -= len;
    if (len > 0 && takes_input(stream)) {
        stream->sink->piece(stream->sink, slice_of(bytes.data, len));
    }
}

static bool on_data(void *owner, struct slice bytes)
{
    struct grpc_stream *stream = owner;
    bool was_paused = stream->is_paused;
    if (!stream->is_grpc) {
        collect_error_page(stream, bytes);
        return true;
    }
    if (stream->sink != NULL) {
        offer_to_sink(stream, &bytes);
    }
    if (stream->sink_left > 0) {
        feed_sink(stream, bytes);
        return false;
    }
    buf_append_slice(&stream->paused, grpc__stream_deliver(stream, bytes));
    if (was_paused && takes_input(stream)) {
        stream->unconsumed += bytes.len;
        return false;
    }
    return true;
}

void grpc__stream_complete(struct grpc_stream *stream)
{
    if (!stream->is_grpc) {
        end_with_error_page(stream);
        return;
    }
    if (!stream->has_status) {
        grpc__stream_end(stream, GRPC_INTERNAL,
                         "server closed the stream without sending trailers");
        return;
    }
    if (stream->status == GRPC_OK && stream->unary != NULL &&
        (!stream->has_reply || stream->sink_left > 0)) {
        grpc__stream_end(stream, GRPC_INTERNAL, "server sent no message and status OK");
        return;
    }
    if (stream->status == GRPC_OK && !grpc_deframer_between(&stream->deframer)) {
        grpc__stream_end(stream, GRPC_INTERNAL, "unexpected EOF");
        return;
    }
    grpc__stream_end(stream, stream->status, NULL);
}

static void on_end(void *owner)
{
    struct grpc_stream *stream = owner;
    stream->has_end = true;
    if (!stream->is_half_closed) {
        /* The answer is complete: the server reads nothing more of the request. */
        h2_reset(stream->conn->h2, stream->id, H2_NO_ERROR);
    }
    if (stream->paused.len == 0) {
        grpc__stream_complete(stream);
    }
}

static void on_closed(void *owner, uint32_t code)
{
    struct grpc_stream *stream = owner;
    stream->id = 0;
    if (!stream->is_ended && !stream->has_end) {
        const char *name;
        enum grpc_status status = grpc_status_of_reset(code, &name);
        stream->unseen = code == H2_REFUSED_STREAM;
        grpc__stream_end(stream, status, "stream terminated by RST_STREAM with error code: %s",
                         name);
    }
    grpc__stream_release(stream);
}

static enum h2_pull on_pull(void *owner, size_t max, size_t *len_out)
{
    struct grpc_stream *stream = owner;
    if (stream->conn->options.first_window != 0) {
        /* The first pull is the earliest event at which the session has opened the stream. */
        bool is_fixed = stream->window != 0;
        h2_widen(stream->conn->h2, stream->id, is_fixed ? stream->window : STREAM_WINDOW, is_fixed);
    }
    *len_out = stream->body.len < max ? (size_t)stream->body.len : max;
    if (stream->is_half_closed && *len_out == stream->body.len) {
        return H2_PULL_END;
    }
    return *len_out == 0 ? H2_PULL_WAIT : H2_PULL_MORE;
}

static void on_write(void *owner, struct outq *out, size_t len)
{
    struct grpc_stream *stream = owner;
    outq_move(out, &stream->body, len, NULL);
    if (stream->wants_writable && stream->body.len <= SEND_LOW &&
        list_empty(&stream->notify_link)) {
        list_add_tail(&stream->conn->notify, &stream->notify_link);
    }
}

static void on_ping(void *ctx, bool is_ack)
{
    struct grpc_conn *conn = ctx;
    if (is_ack) {
        conn->ping_out = false;
    }
}

void grpc__conn_drain(struct grpc_conn *conn, enum grpc_drain why)
{
    conn->drain_why = why;
    conn->is_draining = true;
    loop_task_add(conn->loop, LOOP_STEP, &conn->end_task);
}

void grpc_conn_drain(struct grpc_conn *conn)
{
    grpc__conn_drain(conn, GRPC_DRAIN_USUAL);
}

/* RFC 9113 section 6.8. Streams over last_id are closed as refused by the session. */
static void on_goaway(void *ctx, int32_t last_id, uint32_t code, struct slice debug)
{
    struct grpc_conn *conn = ctx;
    bool is_pings = code == H2_ENHANCE_YOUR_CALM && slice_eq_str(debug, "too_many_pings");
    conn->last_id = last_id;
    grpc__conn_drain(conn, is_pings ? GRPC_DRAIN_TOO_MANY_PINGS : GRPC_DRAIN_USUAL);
}

static const struct h2_handler h2_events = {
    .open = on_open,
    .field = on_field,
    .headers = on_headers,
    .data = on_data,
    .end = on_end,
    .closed = on_closed,
    .pull = on_pull,
    .write = on_write,
    .ping = on_ping,
    .goaway = on_goaway,
};

/* ---- the socket's events ---------------------------------------------------------------- */

static struct grpc_conn *conn_of(struct stream *stream)
{
    return CONTAINER_OF(stream, struct grpc_conn, stream);
}

/* The timer rests while no call is open. */
void grpc__keepalive_wake(struct grpc_conn *conn)
{
    if (conn->options.keepalive_ns != 0 && !timer_running(&conn->timer) &&
        !list_empty(&conn->streams)) {
        conn->heard_at = loop_now(conn->loop);
        conn->ping_out = false;
        timer_start(conn->loop, &conn->timer, conn->heard_at + conn->options.keepalive_ns);
    }
}

/* Calls can go. */
static void conn_ready(struct grpc_conn *conn)
{
    conn->is_ready = true;
    timer_stop(conn->loop, &conn->timer);
    grpc__keepalive_wake(conn);
    tell_state(conn, NULL);
}

static void on_input(struct stream *stream, struct slice bytes)
{
    struct grpc_conn *conn = conn_of(stream);
    conn->heard_at = loop_now(conn->loop);
    conn->is_http1 |= conn->received_bytes == 0 && slice_starts(bytes, SLICE("HTTP/1"));
    conn->received_bytes += bytes.len;
    if (conn->is_silent) {
        conn->is_silent = false;
        timer_stop(conn->loop, &conn->silence);
    }
    enum err err = h2_recv(conn->h2, bytes, conn->heard_at);
    stream_touch(stream); /* a draining one looks behind its output whether that was all */
    if (err != ERR_OK) {
        conn_lost(conn, "the connection is draining");
    } else if (!conn->is_ready) {
        conn_ready(conn);
    }
}

static bool on_fill(struct stream *stream)
{
    struct grpc_conn *conn = conn_of(stream);
    if (conn->h2 == NULL) {
        return false;
    }
    bool has_more = h2_send(conn->h2, &stream->out, STREAM_OUT_MAX);
    if (conn->is_draining) {
        loop_task_add(conn->loop, LOOP_STEP, &conn->end_task); /* this may have been the last */
    }
    for (struct list *node = list_pop(&conn->notify); node != NULL;
         node = list_pop(&conn->notify)) {
        struct grpc_stream *notified = CONTAINER_OF(node, struct grpc_stream, notify_link);
        notified->wants_writable = false;
        if (takes_input(notified) && notified->handler.writable != NULL) {
            notified->handler.writable(notified, notified->ctx);
            has_more = true;
        }
    }
    return has_more;
}

static void on_lost(struct stream *stream, enum err err)
{
    struct grpc_conn *conn = conn_of(stream);
    const char *why = err == ERR_EOF ? "EOF" : "connection reset by peer";
    const char *alert = tls_read_error(stream->sock);
    char text[400];
    if (err == ERR_TIMEOUT) {
        conn_lost(conn, "the server is not reading from the connection");
        return;
    }
    snprintf(text, sizeof(text),
             conn->is_ready ? "error reading from server: %s"
                            : "connection error: desc = \"error reading server preface: %s\"",
             alert != NULL ? alert : why);
    conn_lost(conn, text);
}

static void on_dispose(struct stream *stream)
{
    conn_of(stream)->has_stream = false;
}

static const struct stream_handler stream_events = {
    .input = on_input, .fill = on_fill, .lost = on_lost, .dispose = on_dispose};

/* Returns the time of the server's latest sign of life. On a slow link a ping waits after the
 * queued requests, so the progress of an upload counts, too. A server that hangs stops that progress
 * as soon as its kernel's buffer is full. */
static mono_ns alive_at(const struct grpc_conn *conn)
{
    return conn->heard_at > conn->stream.drained_at ? conn->heard_at : conn->stream.drained_at;
}

/* Tests a connection that may hang, or may just have nothing to say yet. */
void grpc__conn_suspect(struct grpc_conn *conn)
{
    conn->is_silent = true;
    h2_ping(conn->h2);
    timer_start(conn->loop, &conn->silence, loop_now(conn->loop) + SILENCE_MAX_NS);
}

static void on_silence(struct timer *timer)
{
    struct grpc_conn *conn = CONTAINER_OF(timer, struct grpc_conn, silence);
    mono_ns lost_at = alive_at(conn) + SILENCE_MAX_NS;
    if (lost_at > loop_now(conn->loop)) {
        timer_start(conn->loop, timer, lost_at);
    } else {
        conn_lost(conn, "the server does not respond");
    }
}

/* ---- life of a connection --------------------------------------------------------------- */

/* Source: grpc-go's keepalive, without PermitWithoutStream. */
static void keepalive(struct grpc_conn *conn, mono_ns now)
{
    mono_ns next = alive_at(conn) + conn->options.keepalive_ns;
    if (next > now) {
        conn->ping_out = false;
    } else if (conn->ping_out && conn->ping_at + conn->options.keepalive_timeout_ns <= now) {
        conn_lost(conn, "keepalive ping failed to receive ACK within timeout");
        return;
    } else if (list_empty(&conn->streams)) {
        return; /* until grpc__keepalive_wake() */
    } else {
        if (!conn->ping_out) {
            conn->ping_out = true;
            conn->ping_at = now;
            h2_ping(conn->h2);
            stream_touch(&conn->stream);
        }
        mono_ns lost_at = conn->ping_at + conn->options.keepalive_timeout_ns;
        next = now + conn->options.keepalive_ns;
        next = next < lost_at ? next : lost_at;
    }
    timer_start(conn->loop, &conn->timer, next);
}

static void on_timer(struct timer *timer)
{
    struct grpc_conn *conn = CONTAINER_OF(timer, struct grpc_conn, timer);
    mono_ns now = loop_now(conn->loop);
    if (net_connect_lookup(conn->dial) != NULL) {
        struct errbuf why;
        errf(&why, ERR_TIMEOUT,
             "connection error: desc = \"transport: Error while dialing: " NET_LOOKUP_TIMEOUT "\"",
             net_connect_lookup(conn->dial));
        conn_lost(conn, why.text);
    } else if (conn->state == CONN_DIALING) {
        char text[700];
        snprintf(text, sizeof(text),
                 "connection error: desc = \"transport: Error while dialing: dial tcp %.500s: i/o "
                 "timeout\"",
                 conn->authority);
        conn_lost(conn, text);
    } else if (!conn->is_ready) {
        conn_lost(conn, "connection error: desc = \"error reading server preface: i/o timeout\"");
    } else {
        keepalive(conn, now);
    }
}

static void conn_up(struct grpc_conn *conn, struct sock *sock)
{
    struct h2_options options = {
        .is_client = true,
        .streams_max = UINT32_MAX,
        .stream_window =
            conn->options.first_window != 0 ? conn->options.first_window : STREAM_WINDOW,
        .connection_window = CONNECTION_WINDOW,
        .window_max = H2_WINDOW_MAX,
        .header_bytes_max = HEADER_BYTES_MAX,
        .header_count_max = HEADER_COUNT_MAX,
        .is_inspector = conn->options.is_inspector,
        .first_id = conn->options.first_stream_id,
        .memory = &conn->group.slabs,
    };
    conn->state = CONN_UP;
    stream_init(&conn->stream, &conn->group, sock, &stream_events);
    /* Responses must not wait for an upload. Their only output is acknowledgements, which the
     * session bounds. */
    conn->stream.reads_always = true;
    conn->has_stream = true;
    conn->h2 = h2_new(&options, &h2_events, conn);
    stream_touch(&conn->stream);
    LIST_FOR_EACH (&conn->streams, node) {
        grpc__stream_submit(CONTAINER_OF(node, struct grpc_stream, link));
    }
}

static void on_connected(struct sock *sock, const struct errbuf *why, void *ctx)
{
    struct grpc_conn *conn = ctx;
    conn->dial = NULL;
    if (sock != NULL) {
        conn_up(conn, sock);
        return;
    }
    char text[700];
    bool is_handshake = strncmp(why->text, TLS_HANDSHAKE_FAILED, strlen(TLS_HANDSHAKE_FAILED)) == 0;
    snprintf(text, sizeof(text), "connection error: desc = \"transport: %s%s\"",
             is_handshake ? "" : "Error while dialing: ", why->text);
    conn_lost(conn, text);
}

static void conn_dial(struct grpc_conn *conn, const char *host, const char *port)
{
    struct arena arena;
    struct http_proxy proxy;
    struct errbuf why;
    arena_init(&arena);
    if (http_proxy_select(conn->env, &arena, HTTP_PROXY_FOR_GRPC, host, port, &proxy, &why) ==
        ERR_OK) {
        /* Go asks a server behind a file for the certificate of "localhost". */
        const char *name = strcmp(port, "unix") == 0 ? "localhost" : NULL;
        conn->dial = http_proxy_connect(conn->env->net, &proxy, conn->options.tls, host, port, name,
                                        on_connected, conn);
    } else {
        on_connected(NULL, &why, conn);
    }
    arena_fini(&arena);
}

struct grpc_conn *grpc_conn_open(struct env *env, struct loop *loop,
                                 const struct grpc_conn_options *options)
{
    struct grpc_conn *conn = NEW(struct grpc_conn);
    uint64_t timeout = options->connect_timeout_ns;
    conn->env = env;
    conn->loop = loop;
    conn->options = *options;
    conn->last_id = INT32_MAX;
    if (conn->options.keepalive_timeout_ns == 0) {
        conn->options.keepalive_timeout_ns = 20 * NS_PER_SEC;
    }
    conn->authority = options->authority != NULL
                          ? mem_strdup(options->authority)
                          : mem_printf("%s:%s", options->host, options->port);
    conn->user_agent =
        mem_strdup(options->user_agent == NULL ? "grpc-c-etcd/1.0" : options->user_agent);
    list_init(&conn->streams);
    list_init(&conn->ended);
    list_init(&conn->lingering);
    list_init(&conn->notify);
    task_init(&conn->end_task, on_end_task);
    timer_init(&conn->timer, on_timer);
    timer_init(&conn->silence, on_silence);
    stream_group_init(&conn->group, loop);
    timer_start(loop, &conn->timer, loop_now(loop) + (timeout == 0 ? 20 * NS_PER_SEC : timeout));
    conn_dial(conn, options->host, options->port);
    conn->options.host = NULL;
    conn->options.port = NULL;
    return conn;
}

void grpc_conn_close(struct grpc_conn **conn_ptr)
{
    struct grpc_conn *conn = *conn_ptr;
    if (conn == NULL) {
        return;
    }
    conn->options.on_state = NULL;
    conn->options.on_draining = NULL;
    conn_lost(conn, "the client connection is closing");
    /* Nobody is told any more; unary calls have no other owner. */
    for (struct list *node = list_pop(&conn->ended); node != NULL; node = list_pop(&conn->ended)) {
        struct grpc_stream *stream = CONTAINER_OF(node, struct grpc_stream, link);
        stream->is_end_reported = true;
        stream->status = GRPC_CANCELED;
        stream->conn = NULL;
        grpc__stream_release(stream);
    }
    stream_group_bury(&conn->group);
    loop_task_remove(&conn->end_task);
    stream_group_fini(&conn->group);
    mem_free(conn->lost_why);
    mem_free(conn->authority);
    mem_free(conn->user_agent);
    mem_free(conn);
    *conn_ptr = NULL;
}

bool grpc_conn_is_resolving(const struct grpc_conn *conn)
{
    return conn != NULL && net_connect_lookup(conn->dial) != NULL;
}

bool grpc_conn_is_accepted(const struct grpc_conn *conn)
{
    return conn->state == CONN_UP || tls_is_handshaking(conn->dial);
}

bool grpc_conn_is_http1(const struct grpc_conn *conn)
{
    return conn != NULL && conn->is_http1;
}

bool grpc_conn_is_lost(const struct grpc_conn *conn)
{
    return conn->state == CONN_LOST;
}

bool grpc_conn_is_draining(const struct grpc_conn *conn)
{
    return conn->is_draining;
}

uint64_t grpc_conn_received_bytes(const struct grpc_conn *conn)
{
    return conn->received_bytes;
}

bool grpc_conn_is_silent(const struct grpc_conn *conn)
{
    return conn->is_silent;
}
