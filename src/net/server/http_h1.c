/* HTTP/1 connections: one request at a time, answers in the order of the questions.
 *
 * What is pipelined behind a request, or behind answers that do not leave, waits in `pending`; when
 * that is full, nothing is read. The
 * end of the peer's input does not end the request in progress: it is answered, then the
 * connection is closed. */
#include "base/mem.h"
#include "base/text/log_recent.h"
#include "base/uninitialized.h"
#include "net/server/http_request_priv.h"

#include <stdio.h>

#define HEAD_MAX ((size_t)1024 * 1024) /* as Go's DefaultMaxHeaderBytes */
#define FIELDS_MAX 256
#define PENDING_MAX ((size_t)64 * 1024)

static void timer_in(struct http_conn *conn, uint64_t ns)
{
    if (ns == UINT64_MAX) {
        timer_stop(conn->server->loop, &conn->timer);
    } else {
        timer_start(conn->server->loop, &conn->timer, loop_now(conn->server->loop) + ns);
    }
}

static bool is_over(const struct http_conn *conn)
{
    return conn->stream.is_dead || conn->stream.is_finishing;
}

/* ---- requests ------------------------------------------------------------------------------- */

/* On from a request's first byte until its handler has it, and again while it goes. */
void http__h1_guard(struct http_conn *conn, bool is_on)
{
    if (conn->is_guarded != is_on) {
        conn->is_guarded = is_on;
        if (is_on) {
            mem_secret_begin();
        } else {
            mem_secret_end();
        }
    }
}

static const struct http_wire wire;

static struct http_request *request_new(struct http_conn *conn)
{
    const struct http1_request *parsed = http1_request(conn->http1);
    struct http_request *request = http__request_new(conn, &wire);
    request->method = parsed->method;
    request->target = parsed->target;
    request->body = parsed->body;
    request->fields = parsed->fields;
    request->field_count = parsed->field_count;
    request->keep_alive = parsed->keep_alive;
    request->is_head = parsed->is_head;
    request->is_old = parsed->minor == 0;
    conn->request = request;
    return request;
}

/* Gives it to its handler. What is in it is known now. */
static void serve(struct http_conn *conn, struct http_request *request)
{
    const struct http_options *options = &conn->server->options;
    if (http__request_has_secret(request)) {
        request->has_secret = true;
        mem_secret_begin();
    }
    http__h1_guard(conn, false);
    intake_await(&conn->intake, 0);
    usage_count_request(usage_meter_latest(&conn->origin->meter));
    options->on_request(request, options->ctx);
}

/* The parser's memory goes with the connection: keeps what the handler may still look at. */
static void request_detach(struct http_request *request)
{
    struct arena *arena = &request->arena;
    struct http1_field *fields = arena_alloc(arena, request->field_count * sizeof(*fields) + 1);
    for (size_t i = 0; i < request->field_count; i++) {
        const struct http1_field *field = &request->fields[i];
        fields[i].name =
            slice_of(arena_dup(arena, field->name.data, field->name.len), field->name.len);
        fields[i].value =
            slice_of(arena_dup(arena, field->value.data, field->value.len), field->value.len);
    }
    request->fields = fields;
    request->target =
        slice_of(arena_dup(arena, request->target.data, request->target.len), request->target.len);
    request->body =
        slice_of(arena_dup(arena, request->body.data, request->body.len), request->body.len);
    request->conn = NULL;
}

/* The reply is complete: on to the next request, or to the end of the connection. */
static void request_done(struct http_request *request)
{
    struct http_conn *conn = request->conn;
    bool keep_alive = request->keep_alive && !request->is_open;
    if (conn != NULL) {
        http__h1_guard(conn, true); /* for the parser's buffers, too */
    }
    http__request_free(request);
    if (conn == NULL) {
        return;
    }
    conn->request = NULL;
    intake_release(&conn->intake);
    if (conn->stream.is_dead) {
        return;
    }
    stream_touch(&conn->stream);
    bool is_last = conn->stream.at_eof && conn->pending.len == 0 && !conn->is_parsing;
    if (!keep_alive || conn->is_stopping || is_last) {
        http__conn_finish(conn);
        return;
    }
    http1_next(conn->http1);
    http__h1_guard(conn, false);
    conn->was_asked = false;
    timer_in(conn, conn->server->options.idle_timeout_ns);
    /* What waited is parsed from the output phase, not from inside the handler's reply. */
    stream_pause(&conn->stream, false);
}

/* ---- parsing ---------------------------------------------------------------------------- */

static void refuse(struct http_conn *conn)
{
    struct slice answer = http1_refusal(conn->http1);
    bool is_tls = slice_starts(slice_of(conn->preface, conn->preface_len), SLICE("\x16\x03"));
    log_note_failure(conn->server->options.log, "connection",
                     is_tls ? "TLS handshake on a port without TLS"
                            : "malformed or oversized HTTP request",
                     conn->origin->address);
    outq_append(&conn->stream.out, answer.data, answer.len);
    http__conn_finish(conn);
}

char *http__h1_refusal(const char *json)
{
    return mem_printf("HTTP/1.1 429 Too Many Requests\r\nContent-Type: application/json\r\n"
                      "Connection: close\r\nContent-Length: %zu\r\n\r\n%s",
                      strlen(json), json);
}

/* Responds as the gateway words a gRPC status. */
static void refuse_busy(struct http_conn *conn, const char *text)
{
    struct buf json = {0};
    http__busy_text(&json, text);
    char *answer = http__h1_refusal(buf_cstr(&json));
    outq_append(&conn->stream.out, answer, strlen(answer));
    http__conn_finish(conn);
    mem_free(answer);
    buf_fini(&json);
}

void http__h1_on_stall(struct intake *intake)
{
    struct http_conn *conn = CONTAINER_OF(intake, struct http_conn, intake);
    if (!is_over(conn)) {
        refuse_busy(conn, INTAKE_STALLED_TEXT);
    }
}

/* Counts what has come of the body. False: it is refused. */
static bool admit_body(struct http_conn *conn)
{
    struct errbuf why;
    uint64_t bytes = http1_has_head(conn->http1) ? http1_body(conn->http1).len : 0;
    if (!intake_hold(&conn->intake, ADMISSION_VITAL, bytes, &why)) {
        /* The connection lingers until the client has read the response. */
        http1_body_drop(conn->http1);
        intake_release(&conn->intake);
        refuse_busy(conn, why.text);
        return false;
    }
    return true;
}

/* The head had `before` bytes at the last call. False: it is refused. */
static bool admit_head(struct http_conn *conn, size_t before)
{
    EMPTY_ERRBUF(why);
    size_t len = http1_head_len(conn->http1);
    if (len > before && !admission_admits_head(conn->server->options.admission, len, &why)) {
        refuse_busy(conn, why.text);
        return false;
    }
    return true;
}

/* What it is will be seen later: no copy stays behind. */
static void hold(struct http_conn *conn, struct slice in)
{
    mem_secret_begin();
    buf_append_slice(&conn->pending, in);
    mem_secret_end();
    if (conn->pending.len >= PENDING_MAX) {
        stream_pause(&conn->stream, true);
    }
}

static void update_timer(struct http_conn *conn, bool was_idle)
{
    if (http1_is_idle(conn->http1)) {
        return;
    }
    if (was_idle) {
        timer_in(conn, conn->server->options.head_timeout_ns);
    } else if (http1_has_head(conn->http1)) {
        timer_in(conn, BODY_TIMEOUT_NS);
    }
}

/* The request, of which only the head is here, if it is one that its handler takes like that. */
static struct http_request *early_new(struct http_conn *conn)
{
    const struct http_options *options = &conn->server->options;
    if (options->is_early == NULL) {
        return NULL;
    }
    struct http_request *request = request_new(conn);
    if (!options->is_early(request, options->ctx)) {
        conn->request = NULL;
        http__request_free(request);
        return NULL;
    }
    return request;
}

/* Gives it to its handler before its body is here. */
static void start_early(struct http_conn *conn)
{
    if (conn->was_asked || !http1_has_head(conn->http1)) {
        return;
    }
    conn->was_asked = true;
    struct http_request *request = early_new(conn);
    if (request == NULL) {
        return;
    }
    request->is_open = true;
    request->body = http1_body(conn->http1);
    serve(conn, request);
    if (conn->request != NULL) {
        conn->request->body = SLICE_EMPTY;
        http1_body_drop(conn->http1);
    }
}

/* The parser asks: the body will be longer than http_body_max. */
static bool takes_pieces(void *ctx, uint64_t len)
{
    struct http_conn *conn = ctx;
    if (len > conn->server->options.early_body_max) {
        return false;
    }
    if (conn->request != NULL) {
        return conn->request->is_open;
    }
    struct http_request *request = early_new(conn);
    if (request != NULL) {
        conn->request = NULL;
        http__request_free(request);
    }
    return request != NULL;
}

/* The body makes no sense, and so nothing behind it does. What was answered leaves; the answer has
 * no proper end. */
static void break_off(struct http_conn *conn)
{
    struct http_request *request = conn->request;
    bool has_begun = request->has_begun;
    conn->request = NULL;
    request_detach(request);
    http__request_gone(request);
    if (has_begun) {
        http__conn_finish(conn);
    } else {
        refuse(conn);
    }
}

/* More of the body of the request in progress. Its pieces may come as slowly as they like once the
 * answer has begun: it may be this answer that the client waits for. */
static void body_input(struct http_conn *conn, struct slice in)
{
    struct http_request *request = conn->request;
    enum err err = http1_feed(conn->http1, &in);
    if (err == ERR_INVALID) {
        break_off(conn);
        return;
    }
    request->is_open = err == ERR_AGAIN;
    if (request->is_open && !request->has_begun) {
        timer_in(conn, BODY_TIMEOUT_NS);
    } else {
        timer_stop(conn->server->loop, &conn->timer);
    }
    struct slice bytes = http1_body(conn->http1);
    if (request->on_body != NULL && (bytes.len > 0 || !request->is_open)) {
        request->on_body(request, bytes, !request->is_open, request->body_ctx);
    }
    if (conn->request != NULL) {
        http1_body_drop(conn->http1);
    }
    if (in.len > 0 && !is_over(conn)) {
        hold(conn, in);
    }
}

static void parse(struct http_conn *conn, struct slice in)
{
    while (in.len > 0 && conn->request == NULL && !is_over(conn) &&
           conn->stream.out.len < HTTP_OUT_HIGH) {
        bool was_idle = http1_is_idle(conn->http1);
        http__h1_guard(conn, true);
        size_t head_len = http1_head_len(conn->http1);
        enum err err = http1_feed(conn->http1, &in);
        if (err != ERR_INVALID && !admit_head(conn, head_len)) {
            return;
        }
        if (err == ERR_AGAIN) {
            update_timer(conn, was_idle);
            if (http1_wants_continue(conn->http1)) {
                outq_append(&conn->stream.out, HTTP1_CONTINUE, sizeof(HTTP1_CONTINUE) - 1);
                stream_touch(&conn->stream);
            }
            start_early(conn);
            if (conn->request == NULL && !is_over(conn) && admit_body(conn)) {
                intake_await(&conn->intake, conn->intake.held);
            }
            return;
        }
        if (err != ERR_OK) {
            refuse(conn);
            return;
        }
        timer_stop(conn->server->loop, &conn->timer);
        if (!admit_body(conn)) {
            return;
        }
        serve(conn, request_new(conn));
    }
    if (in.len > 0 && !is_over(conn)) {
        hold(conn, in);
    }
}

void http__h1_start(struct http_conn *conn)
{
    struct http1_limits limits = {
        .head_max = HEAD_MAX,
        .field_max = FIELDS_MAX,
        .body_max = conn->server->options.http_body_max,
        .body_refusal = conn->server->body_refusal,
        .takes_pieces = takes_pieces,
        .ctx = conn,
    };
    conn->http1 = http1_new(&limits);
}

void http__h1_input(struct http_conn *conn, struct slice bytes)
{
    if (is_over(conn) || bytes.len == 0) {
        return;
    }
    struct http_request *request = conn->request;
    bool must_wait = conn->pending.len > 0 || (request != NULL && request->is_input_paused);
    if (request != NULL && request->on_input != NULL && !must_wait) {
        request->on_input(request, bytes, request->event_ctx);
    } else if (request != NULL && request->is_open && !must_wait) {
        body_input(conn, bytes);
    } else if (request != NULL || must_wait) {
        hold(conn, bytes);
    } else {
        parse(conn, bytes);
    }
}

/* Whether something is pipelined that may come up, as soon as there is room for its answer. */
static bool has_pending(const struct http_conn *conn)
{
    const struct http_request *request = conn->request;
    bool is_waiting = request == NULL || request->on_input != NULL || request->is_open;
    is_waiting = is_waiting && (request == NULL || !request->is_input_paused);
    return is_waiting && conn->pending.len > 0 && !is_over(conn);
}

/* The output phase: what was pipelined comes up, and writers hear that there is room. */
bool http__h1_room(struct http_conn *conn)
{
    struct http_request *request = conn->request;
    if (request != NULL && request->wants_writable && conn->stream.out.len <= HTTP_OUT_LOW) {
        request->wants_writable = false;
        if (request->on_event != NULL) {
            request->on_event(request, false, request->event_ctx);
        }
    }
    if (has_pending(conn) && conn->stream.out.len < HTTP_OUT_HIGH) {
        struct buf pending = conn->pending;
        conn->pending = (struct buf){0};
        conn->is_parsing = true;
        http__h1_input(conn, buf_slice(&pending));
        conn->is_parsing = false;
        mem_secret_begin();
        buf_fini(&pending);
        mem_secret_end();
        if (conn->pending.len < PENDING_MAX) {
            stream_pause(&conn->stream, false); /* a body that goes on needs more */
        }
        if (conn->stream.at_eof && conn->request == NULL && conn->pending.len == 0 &&
            !is_over(conn)) {
            http__conn_finish(conn);
        }
    }
    return (conn->request != NULL && conn->request->wants_writable) || has_pending(conn);
}

/* The peer's end. */
void http__h1_lost(struct http_conn *conn)
{
    if (conn->request == NULL && conn->pending.len == 0) {
        http__conn_finish(conn);
    } else if (conn->request != NULL && !conn->request->is_finite) {
        /* If this cancels the request, what is pipelined behind it must not begin either. */
        conn->request->keep_alive &= conn->request->on_event == NULL;
        http__request_gone(conn->request);
    }
}

void http__h1_gone(struct http_conn *conn)
{
    struct http_request *request = conn->request;
    conn->request = NULL;
    intake_await(&conn->intake, 0);
    if (request != NULL) {
        request_detach(request);
        http__request_gone(request);
    }
}

void http__h1_stop(struct http_conn *conn)
{
    if (conn->request == NULL && !is_over(conn)) {
        http__conn_finish(conn);
    }
}

/* ---- the wire --------------------------------------------------------------------------- */

static const char *connection_text(struct http_request *request, enum http1_framing framing)
{
    bool can_stay = request->keep_alive && framing != HTTP1_CLOSE && request->conn != NULL &&
                    !request->conn->is_stopping;
    if (!can_stay) {
        bool was_asked = request->keep_alive || !request->is_old;
        request->keep_alive = false;
        /* HTTP/1.0 without "keep-alive" expects the end: Go does not announce it. */
        return was_asked ? "close" : NULL;
    }
    return request->is_old ? "keep-alive" : NULL;
}

static enum http1_framing framing_of(const struct http_request *request,
                                     const struct http_response_head *answer)
{
    return !answer->has_body          ? HTTP1_NONE
           : answer->has_known_length ? HTTP1_LENGTH
           : request->is_old          ? HTTP1_CLOSE
                                      : HTTP1_CHUNKED;
}

static void wire_head(struct http_request *request, const struct http_response_head *answer)
{
    enum http1_framing framing = framing_of(request, answer);
    if (answer->has_known_length) {
        request->keep_alive = request->keep_alive && !request->is_open;
    } else {
        timer_stop(request->server->loop, &request->conn->timer); /* of an open body */
        request->is_chunked = framing == HTTP1_CHUNKED && !request->is_head;
    }
    struct http1_response response = {
        .status = answer->status,
        .fields = answer->fields,
        .field_count = answer->field_count,
        .framing = framing,
        .body_len = answer->body_len,
        .is_old = request->is_old,
        .date_sec = env_now_wall(request->server->env) / (int64_t)NS_PER_SEC,
        .connection = connection_text(request, framing),
    };
    struct buf *head = &request->server->head;
    buf_reset(head);
    http1_response_head(head, &response);
    outq_append(&request->conn->stream.out, head->data, head->len);
    stream_touch(&request->conn->stream);
}

static void wire_body(struct http_request *request, struct slice bytes)
{
    struct outq *out = &request->conn->stream.out;
    send_reserve_update(&request->conn->reserve);
    if (request->is_chunked) {
        struct buf head = {0};
        http1_chunk_head(&head, bytes.len);
        outq_append(out, head.data, head.len);
        buf_fini(&head);
    }
    outq_append(out, bytes.data, bytes.len);
    if (request->is_chunked) {
        outq_append(out, "\r\n", 2);
    }
    send_reserve_update(&request->conn->reserve);
    stream_touch(&request->conn->stream);
}

static void wire_end(struct http_request *request, bool is_whole)
{
    if (is_whole && http__can_write(request) && request->is_chunked) {
        outq_append(&request->conn->stream.out, HTTP1_LAST_CHUNK, sizeof(HTTP1_LAST_CHUNK) - 1);
    }
    request->keep_alive = request->keep_alive && is_whole;
    request_done(request);
}

static bool wire_is_writable(struct http_request *request)
{
    bool is_writable = request->conn->stream.out.len < HTTP_OUT_HIGH;
    request->wants_writable = !is_writable;
    return is_writable;
}

static struct send_reserve *wire_reserve(struct http_request *request)
{
    return &request->conn->reserve;
}

static bool wire_is_stuck(const struct http_request *request, uint64_t ns)
{
    const struct stream *stream = &request->conn->stream;
    return (stream->is_blocked && loop_now(request->server->loop) >= stream->sent_at + ns) ||
           (stream->sock != NULL && sock_unacked_ns(stream->sock) > ns);
}

/* What waited is looked at in the output phase. */
static void wire_resume(struct http_request *request)
{
    stream_touch(&request->conn->stream);
}

static const struct http_wire wire = {
    .head = wire_head,
    .body = wire_body,
    .end = wire_end,
    .is_writable = wire_is_writable,
    .reserve = wire_reserve,
    .is_stuck = wire_is_stuck,
    .resume = wire_resume,
};

void http_reply_upgrade(struct http_request *request, const struct http_field *fields,
                        size_t field_count, http_input_fn *on_input, http_event_fn *on_event,
                        void *ctx)
{
    ASSERT(!request->is_old && request->wire == &wire);
    http_reply_begin(request, 101, fields, field_count, on_event, ctx);
    request->is_head = false;
    request->keep_alive = false; /* its end is the connection's */
    request->on_input = on_input;
    if (request->conn != NULL) {
        stream_pause(&request->conn->stream, false); /* what came early may have paused it */
    }
}
