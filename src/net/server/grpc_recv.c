/* The receiving half of a call: header fields, the order of refusals, messages, half-close.
 *
 * Which refusal comes first, and every text, is grpc-go's (internal/transport's server and
 * server.go); test/grpc_wire_test.py pins them. */
#include "base/mem.h"
#include "base/uninitialized.h"
#include "codec/gzip.h"
#include "net/server/grpc_call_priv.h"

#include <stdio.h>

/* A slow reader may have a few requests waiting, such as those for progress. */
#define STALLED_INPUT_MIN 4096

/* ---- fields ----------------------------------------------------------------------------- */

static struct slice keep(struct grpc_call *call, struct slice text)
{
    return slice_of(arena_dup(&call->arena, text.data, text.len), text.len);
}

/* Quotes a text as Go's %q does, for what can be in a header. */
static const char *quoted(struct grpc_call *call, struct slice text)
{
    struct buf out = {0};
    buf_append_byte(&out, '"');
    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.data[i];
        if (c == '"' || c == '\\') {
            buf_append_byte(&out, '\\');
            buf_append_byte(&out, c);
        } else if (c == '\t') {
            buf_append_str(&out, "\\t");
        } else if (c < 0x20 || c >= 0x7f) {
            buf_printf(&out, "\\x%02x", c);
        } else {
            buf_append_byte(&out, c);
        }
    }
    buf_append_byte(&out, '"');
    char *copy = arena_strndup(&call->arena, (const char *)out.data, out.len);
    buf_fini(&out);
    return copy;
}

static void field_add(struct grpc_call *call, struct slice name, struct slice value)
{
    if (call->field_count == call->field_cap) {
        size_t cap = call->field_cap * 2;
        struct call_field *fields = mem_array(cap, sizeof(*fields));
        memcpy(fields, call->fields, call->field_count * sizeof(*fields));
        if (call->fields != call->fields_inline) {
            mem_free(call->fields);
        }
        call->fields = fields;
        call->field_cap = cap;
    }
    call->fields[call->field_count++] =
        (struct call_field){.name = keep(call, name), .value = value};
}

static void timeout_set(struct grpc_call *call, struct slice value)
{
    EMPTY_ERRBUF(why);
    uint64_t ns;
    if (grpc_timeout_parse(value, &ns, &why) != ERR_OK) {
        call->head_error = arena_printf(&call->arena, "malformed grpc-timeout: %s", why.text);
        return;
    }
    /* The loop's cached time may precede the moment at which the client sent the request. A deadline
     * that is counted from it would pass before the client's. */
    call->deadline = env_now_mono(call->server->env) + ns;
}

static void metadata_add(struct grpc_call *call, struct slice name, struct slice value)
{
    if (!grpc_metadata_is_binary(name)) {
        field_add(call, name, keep(call, value));
        return;
    }
    struct slice bytes;
    if (grpc_metadata_decode(value, &call->arena, &bytes) != ERR_OK) {
        call->head_error = arena_printf(
            &call->arena,
            "malformed binary metadata %s in header \"%.*s\": illegal base64 data at input byte 0",
            quoted(call, value), (int)name.len, (const char *)name.data);
        return;
    }
    field_add(call, name, bytes);
}

static void on_content_type(struct grpc_call *call, struct slice value)
{
    struct slice subtype;
    if (grpc_content_type(value, &subtype)) {
        call->is_grpc = true;
        call->subtype = keep(call, subtype);
    } else {
        call->bad_type = keep(call, value);
    }
}

/* A refused call lives until its status has left, so it must not keep the field. */
static bool admit_field(struct grpc_call *call, size_t len)
{
    EMPTY_ERRBUF(why);
    call->head_len += len;
    if (call->head_refusal == NULL &&
        !admission_admits_head(call->server->options.admission, call->head_len, &why)) {
        call->head_refusal = arena_printf(&call->arena, "%s", why.text);
    }
    return call->head_refusal == NULL;
}

static void on_field(void *stream, struct slice name, struct slice value)
{
    struct grpc_call *call = stream;
    if (call->stage != CALL_HEADERS) {
        return; /* trailers: nothing in them matters */
    }
    if (!admit_field(call, name.len + value.len)) {
        call->is_grpc |= slice_eq_str(name, "content-type") && grpc_content_type(value, &value);
        return;
    }
    if (name.data[0] == ':') {
        if (slice_eq_str(name, ":path")) {
            call->path = keep(call, value);
        } else if (slice_eq_str(name, ":method")) {
            if (!slice_eq_str(value, "POST")) {
                call->bad_method = keep(call, value);
            }
        } else if (slice_eq_str(name, ":authority")) {
            field_add(call, name, keep(call, value));
        }
    } else if (slice_eq_str(name, "content-type")) {
        on_content_type(call, value);
    } else if (slice_eq_str(name, "grpc-timeout")) {
        call->timeout = keep(call, value);
        timeout_set(call, value);
    } else if (slice_eq_str(name, "grpc-encoding")) {
        call->encoding = keep(call, value);
    } else if (slice_eq_str(name, "user-agent") || !grpc_metadata_is_reserved(name)) {
        if (http__is_password(name, value)) {
            grpc_call__has_secret(call);
        }
        metadata_add(call, name, value);
    }
}

/* ---- refusals --------------------------------------------------------------------------- */

__attribute__((format(printf, 4, 5))) static void refuse(struct grpc_call *call,
                                                         unsigned http_status,
                                                         enum grpc_status status,
                                                         const char *format, ...)
{
    struct buf text = {0};
    va_list args;
    va_start(args, format);
    char line[512];
    int len = vsnprintf(line, sizeof(line), format, args);
    va_end(args);
    ASSERT(len >= 0);
    if ((size_t)len < sizeof(line)) {
        buf_append_str(&text, line);
    } else {
        va_start(args, format);
        vsnprintf((char *)buf_extend(&text, (size_t)len + 1), (size_t)len + 1, format, args);
        va_end(args);
    }
    if (http_status == 0) {
        grpc_call__abort(call, status, buf_cstr(&text));
    } else {
        grpc_call__refuse(call, http_status, status, buf_cstr(&text));
    }
    buf_fini(&text);
}

/* The path has no method: says which part of it is unknown. */
static void refuse_path(struct grpc_call *call)
{
    struct slice path = call->path;
    size_t slash = path.len;
    if (call->server->options.unavailable != NULL) {
        refuse(call, 200, GRPC_UNAVAILABLE, "%s", call->server->options.unavailable);
        return;
    }
    while (slash > 1 && path.data[slash - 1] != '/') {
        slash--;
    }
    if (path.len == 0 || path.data[0] != '/' || slash <= 1) {
        refuse(call, 200, GRPC_UNIMPLEMENTED, "malformed method name: %s", quoted(call, path));
        return;
    }
    struct slice service = slice_of(path.data + 1, slash - 2);
    struct slice method = slice_skip(path, slash);
    for (size_t i = 0; i < call->server->service_count; i++) {
        if (slice_eq_str(service, call->server->services[i]->name)) {
            refuse(call, 200, GRPC_UNIMPLEMENTED, "unknown method %.*s for service %.*s",
                   (int)method.len, (const char *)method.data, (int)service.len,
                   (const char *)service.data);
            return;
        }
    }
    refuse(call, 200, GRPC_UNIMPLEMENTED, "unknown service %.*s", (int)service.len,
           (const char *)service.data);
}

static bool is_expired(const struct grpc_call *call)
{
    return call->deadline != UINT64_MAX && env_now_mono(call->server->env) >= call->deadline;
}

static void handler_take(struct grpc_call *call)
{
    ASSERT(!call->has_handler);
    call->has_handler = true;
    outq_owner_ref(&call->owner);
}

static bool is_streaming_in(const struct grpc_call *call)
{
    return call->method->kind == GRPC_CLIENT_STREAM || call->method->kind == GRPC_BIDI;
}

static bool encoding_check(struct grpc_call *call)
{
    if (call->encoding.len == 0 || slice_eq_str(call->encoding, "identity")) {
        return true;
    }
    if (slice_eq_str(call->encoding, "gzip")) {
        call->is_gzip = true;
        return true;
    }
    refuse(call, 200, GRPC_UNIMPLEMENTED,
           "grpc: Decompressor is not installed for grpc-encoding %s",
           quoted(call, call->encoding));
    return false;
}

void grpc_call__begin(struct grpc_call *call)
{
    call->stage = CALL_OPEN;
    if (call->method->handler->has_secret) {
        grpc_call__has_secret(call);
    }
    if (call->deadline != UINT64_MAX) {
        timer_start(call->server->loop, &call->timer, call->deadline);
    }
    if (is_streaming_in(call)) {
        handler_take(call);
        if (call->method->handler->start != NULL) {
            call->method->handler->start(call);
        }
    } else if (call->conn != NULL && call->server->memory.has_limit) {
        /* A call that waits for its only message holds memory before the first byte arrives. */
        intake_await(&call->intake, 1);
    }
}

/* The header block is whole: refuses, or opens. */
static void on_headers(void *stream, bool is_trailers)
{
    struct grpc_call *call = stream;
    if (is_trailers || call->stage != CALL_HEADERS) {
        return;
    }
    if (call->head_refusal != NULL) {
        refuse(call, call->is_grpc ? 200 : 429, GRPC_RESOURCE_EXHAUSTED, "%s", call->head_refusal);
        return;
    }
    if (http__web_is_here(call->conn) && (!call->is_grpc || call->server->options.grpc_off)) {
        http__web_open(call);
        return;
    }
    if (!call->is_grpc) {
        refuse(call, 415, GRPC_INVALID_ARGUMENT, "invalid gRPC request content-type %s",
               quoted(call, call->bad_type));
        return;
    }
    if (call->head_error != NULL) {
        refuse(call, 400, GRPC_INTERNAL, "%s", call->head_error);
        return;
    }
    if (call->bad_method.len > 0) {
        refuse(call, 405, GRPC_INTERNAL,
               "Received a HEADERS frame with :method %s which should be POST",
               quoted(call, call->bad_method));
        return;
    }
    if (is_expired(call)) {
        grpc_call__reset(call, H2_CANCEL, GRPC_DEADLINE_EXCEEDED);
        return;
    }
    call->method = http__method_find(call->server, call->path);
    if (call->method == NULL) {
        refuse_path(call);
        return;
    }
    if (encoding_check(call)) {
        grpc_call__begin(call);
    }
}

/* ---- messages --------------------------------------------------------------------------- */

/* False: refused. */
static bool inflate_message(struct grpc_call *call, struct grpc_frame *frame)
{
    uint32_t limit = call->server->options.grpc_message_max;
    if (!call->is_gzip) {
        refuse(call, 0, GRPC_INTERNAL, "grpc: compressed flag set with identity or empty encoding");
        return false;
    }
    buf_reset(&call->inflated);
    enum err err = gzip_decode(frame->data, limit, &call->inflated);
    if (err == ERR_TOO_LARGE) {
        refuse(call, 0, GRPC_RESOURCE_EXHAUSTED,
               "grpc: received message after decompression larger than max %u", limit);
        return false;
    }
    if (err != ERR_OK) {
        refuse(call, 0, GRPC_INTERNAL, "grpc: failed to decompress the message: %s",
               err == ERR_EOF ? "unexpected EOF" : "gzip: invalid header");
        return false;
    }
    frame->data = buf_slice(&call->inflated);
    return true;
}

bool grpc_call_admit_more(struct grpc_call *call, uint64_t bytes, struct errbuf *why)
{
    ASSERT(call->has_message && !is_streaming_in(call));
    return intake_hold(&call->intake, call->admission, call->intake.held + bytes, why);
}

bool grpc_call_admit_decoded(struct grpc_call *call, uint64_t bytes, struct errbuf *why)
{
    if (bytes <= ADMISSION_ALWAYS_MAX) {
        return true;
    }
    bool may_use_reserve =
        call->has_message && call->admission == ADMISSION_VITAL && call->server->memory.has_limit;
    return may_use_reserve ? grpc_call_admit_more(call, bytes, why)
                           : admission_may_keep(call->server->options.admission, bytes, why);
}

/* Counts `bytes` for the call's requests. `message` is its only one, if that is complete. False: refused. */
static bool admit(struct grpc_call *call, const struct slice *message, uint64_t bytes)
{
    EMPTY_ERRBUF(why);
    const struct http_options *options = &call->server->options;
    call->admission = options->admission_of == NULL ? ADMISSION_VITAL
                                                    : options->admission_of(call->method, message);
    if (message != NULL && call->intake.held > 0) { /* Its parts may have had another class. */
        intake_release(&call->intake);
    }
    if (intake_hold(&call->intake, call->admission, bytes, &why)) {
        return true;
    }
    refuse(call, 0, GRPC_RESOURCE_EXHAUSTED, "%s", why.text);
    return false;
}

static bool lies_in(struct slice part, const struct buf *buf)
{
    return buf->data != NULL && part.data >= buf->data && part.data <= buf->data + buf->cap;
}

static bool may_run(const struct http_conn *conn)
{
    return conn->running_count < conn->server->options.running_max + conn->running_extra &&
           conn->queued < CONN_QUEUED_MAX;
}

/* Hands a unary call's one message to its handler. */
static void message_run(struct grpc_call *call, struct slice message)
{
    if (call->is_web) {
        http__web_run(call);
        return;
    }
    if (is_expired(call)) {
        grpc_call__reset(call, H2_CANCEL, GRPC_DEADLINE_EXCEEDED);
        return;
    }
    if (call->method->kind == GRPC_UNARY) {
        grpc_call__run_begin(call);
    }
    handler_take(call);
    call->method->handler->message(call, message);
}

static void wait_arm(struct http_conn *conn)
{
    if (!list_empty(&conn->waiting) && !list_empty(&conn->running) &&
        !timer_running(&conn->wait_timer)) {
        struct grpc_call *first = CONTAINER_OF(conn->running.next, struct grpc_call, run_link);
        timer_start(conn->server->loop, &conn->wait_timer, first->ran_at + CALL_PATIENCE_NS);
    }
}

void grpc_call__on_wait_task(struct task *task)
{
    struct http_conn *conn = CONTAINER_OF(task, struct http_conn, wait_task);
    while (!conn->stream.is_dead && may_run(conn) && !list_empty(&conn->waiting)) {
        struct grpc_call *call =
            CONTAINER_OF(list_pop(&conn->waiting), struct grpc_call, wait_link);
        message_run(call, call->sole_message);
    }
    if (!conn->stream.is_dead) {
        wait_arm(conn);
    }
}

/* Calls that have run for CALL_PATIENCE_NS no longer count against the limit of calls at once. The
 * timer is set anew for the rest. */
void grpc_call__on_wait_timer(struct timer *timer)
{
    struct http_conn *conn = CONTAINER_OF(timer, struct http_conn, wait_timer);
    mono_ns now = loop_now(conn->server->loop);
    while (!list_empty(&conn->running)) {
        struct grpc_call *call = CONTAINER_OF(conn->running.next, struct grpc_call, run_link);
        if (call->ran_at + CALL_PATIENCE_NS > now) {
            break;
        }
        grpc_call__run_end(call);
    }
    wait_arm(conn);
}

void grpc_call__wake(struct http_conn *conn)
{
    if (!list_empty(&conn->waiting) && may_run(conn)) {
        loop_task_add(conn->server->loop, LOOP_INPUT, &conn->wait_task);
    }
}

void grpc_call__run_in_turn(struct grpc_call *call, struct slice message)
{
    call->sole_message = message;
    struct http_conn *conn = call->conn;
    if (conn == NULL || (may_run(conn) && list_empty(&conn->waiting))) {
        message_run(call, message);
    } else {
        list_add_tail(&conn->waiting, &call->wait_link);
        wait_arm(conn);
    }
}

static void on_message(struct grpc_call *call, struct grpc_frame frame)
{
    intake_await(&call->intake, 0);
    if (frame.compressed && !inflate_message(call, &frame)) {
        return;
    }
    call->server->message_bytes_in += frame.data.len;
    if (call->conn != NULL) {
        usage_count_request(call->usage);
        call->message_len = frame.data.len;
    }
    if (is_streaming_in(call)) {
        if (call->has_handler && !call->is_canceled) {
            call->method->handler->message(call, frame.data);
        }
        return;
    }
    if (!admit(call, &frame.data, frame.data.len)) {
        return;
    }
    /* One message, which must live as long as the call. */
    struct slice message = frame.data;
    if (!lies_in(message, &call->deframer.partial) && !lies_in(message, &call->inflated)) {
        message = keep(call, message);
    }
    call->has_message = true;
    grpc_call__run_in_turn(call, message);
}

static bool takes_input(const struct grpc_call *call)
{
    return call->stage == CALL_OPEN && !(call->has_message && !is_streaming_in(call)) &&
           !call->is_finished;
}

/* Hands over whole messages until the input, the pause or the call ends; returns the rest. */
static struct slice deliver(struct grpc_call *call, struct slice in)
{
    while (takes_input(call) && !call->is_paused) {
        struct grpc_frame frame;
        enum err err = grpc_deframer_next(&call->deframer, &in, &frame);
        if (err == ERR_AGAIN) {
            break;
        }
        if (err == ERR_TOO_LARGE) {
            refuse(call, 0, GRPC_RESOURCE_EXHAUSTED,
                   "grpc: received message larger than max (%u vs. %u)", call->deframer.len,
                   call->deframer.limit);
            break;
        }
        if (err != ERR_OK) {
            refuse(call, 0, GRPC_INTERNAL, "grpc: received unexpected payload format %u",
                   call->deframer.prefix[0]);
            break;
        }
        on_message(call, frame);
        if (frame.compressed && !call->has_message) {
            buf_fini(&call->inflated); /* It was refused or consumed, and nothing counts it. */
        }
    }
    return takes_input(call) ? in : SLICE_EMPTY;
}

/* The client has finished, and all it sent has been handed over. */
static void half_close(struct grpc_call *call)
{
    bool is_between = grpc_deframer_between(&call->deframer);
    if (is_streaming_in(call)) {
        if (!is_between) {
            refuse(call, 0, GRPC_INTERNAL, "unexpected EOF");
        } else if (call->has_handler && !call->is_canceled && !call->half_close_told) {
            call->half_close_told = true;
            if (call->method->handler->half_close != NULL) {
                call->method->handler->half_close(call);
            }
        }
        return;
    }
    enum grpc_status status =
        !is_between && call->method->kind == GRPC_SERVER_STREAM ? GRPC_INTERNAL : GRPC_UNKNOWN;
    refuse(call, 0, status, "%s", is_between ? "EOF" : "unexpected EOF");
}

/* A local call has no connection that others share: the limit is its own. */
static void held_update(struct grpc_call *call)
{
    size_t partial = call->deframer.delivered ? 0 : call->deframer.partial.len;
    uint64_t held = takes_input(call) ? partial + call->paused.len : 0;
    grpc_call__hold(call, held);
    intake_await(&call->intake, takes_input(call) && !is_streaming_in(call) ? held + 1 : held);
    bool is_too_much =
        call->conn == NULL ? held > CONN_HELD_FREE : grpc_call__holds_too_much(call->conn);
    if (is_too_much && takes_input(call)) {
        refuse(call, 0, GRPC_RESOURCE_EXHAUSTED,
               "grpc: too many partly received messages on this connection");
        grpc_call__hold(call, 0);
        grpc_deframer_reset(&call->deframer, 0);
    }
    if (takes_input(call) && held != call->intake.held && !admit(call, NULL, held)) {
        grpc_call__hold(call, 0);
        grpc_deframer_reset(&call->deframer, 0);
    }
}

void grpc_call__on_stall(struct intake *intake)
{
    struct grpc_call *call = CONTAINER_OF(intake, struct grpc_call, intake);
    if (call->is_web) {
        http__web_stalled(call);
    } else if (call->conn == NULL || call->conn->stream.is_dead || !takes_input(call)) {
        return;
    } else if (call->is_paused) {
        /* Only unread output is the client's fault. A status would queue behind it, and clientv3 resumes after this code. */
        if (grpc_call_queued(call) > 0 && call->paused.len - call->paused_at >= STALLED_INPUT_MIN) {
            grpc_call__note_failure(call, GRPC_INTERNAL, INTAKE_STALLED_TEXT);
            grpc_call__reset(call, H2_INTERNAL_ERROR, GRPC_INTERNAL);
        } else {
            held_update(call);
        }
    } else {
        grpc_call__hold(call, 0);
        grpc_deframer_reset(&call->deframer, 0);
        (void)admit(call, NULL, 0);
        refuse(call, 0, GRPC_RESOURCE_EXHAUSTED, INTAKE_STALLED_TEXT);
    }
}

/* An idle stream must not keep the memory of its largest message. */
static void free_large_buffer(struct grpc_call *call)
{
    if (call->deframer.partial.len == 0 && call->deframer.partial.cap > ADMISSION_REQUEST_BULK) {
        buf_fini(&call->deframer.partial);
    }
}

static bool on_data(void *stream, struct slice bytes)
{
    struct grpc_call *call = stream;
    if (call->is_web) {
        return http__web_data(call, bytes);
    }
    if (!takes_input(call)) {
        return true;
    }
    bool was_paused = call->is_paused;
    struct slice rest = deliver(call, bytes);
    buf_append_slice(&call->paused, rest);
    if (is_streaming_in(call)) {
        free_large_buffer(call);
    }
    held_update(call);
    if (was_paused && takes_input(call)) {
        call->unconsumed += bytes.len;
        return false;
    }
    return true;
}

static void on_end(void *stream)
{
    struct grpc_call *call = stream;
    if (call->is_web) {
        http__web_end(call);
        return;
    }
    call->is_half_closed = true;
    if (takes_input(call) && call->paused.len == 0 && !call->is_paused) {
        half_close(call);
    }
}

static void resume_input(struct grpc_call *call)
{
    struct buf paused = call->paused;
    struct slice rest = slice_skip(buf_slice(&paused), call->paused_at);
    call->paused = (struct buf){0};
    call->paused_at = 0;
    rest = deliver(call, rest);
    if (rest.len > 0 && call->paused.len == 0) {
        /* Copying the rest after each message would take quadratic time. */
        buf_fini(&call->paused);
        call->paused = paused;
        call->paused_at = paused.len - rest.len;
    } else {
        buf_append_slice(&call->paused, rest);
        buf_fini(&paused);
    }
    held_update(call);
    if (call->is_paused) {
        return;
    }
    if (call->conn != NULL && call->unconsumed > 0) {
        h2_consume(call->conn->h2, call->id, call->unconsumed);
        call->unconsumed = 0;
        stream_touch(&call->conn->stream);
    }
    if (call->is_half_closed && takes_input(call)) {
        half_close(call);
    }
}

void grpc_call__resume_input(struct grpc_call *call)
{
    outq_owner_ref(&call->owner); /* what is handed over may end it */
    resume_input(call);
    outq_owner_unref(&call->owner);
}

void grpc_call__input(struct grpc_call *call, struct slice bytes)
{
    on_data(call, bytes);
}

void grpc_call__input_end(struct grpc_call *call)
{
    on_end(call);
}

/* ---- the session's events --------------------------------------------------------------- */

static void *on_open(void *ctx, int32_t id)
{
    struct http_conn *conn = ctx;
    if (conn->call_count >= conn->server->options.streams_max ||
        conn->call_count >= CALLS_PER_CONN_MAX) {
        return NULL;
    }
    bool is_free = conn->call_count < CALLS_PER_CONN_FREE &&
                   (conn->call_count < CALLS_PER_CONN_FREE_MIN ||
                    conn->call_count * conn->server->group.count < CALLS_FREE);
    if (!is_free && !admission_has_memory(conn->server->options.admission, ADMISSION_WRITE, NULL)) {
        return NULL;
    }
    return grpc_call__open(conn, id);
}

static void on_closed(void *stream, uint32_t)
{
    grpc_call__gone(stream, GRPC_CANCELED);
}

/* The keepalive enforcement of grpc-go: a ping is a strike when it comes sooner than allowed after
 * the last one; without a stream, two hours are the least. Sending forgives. Two strikes pass.
 * Compatibility: etcd's ports that serve other HTTP/2 requests as well (TLS) are Go's HTTP server,
 * which enforces nothing, so clients with PermitWithoutStream work there. */
#define PING_STRIKES_MAX 2
#define PING_IDLE_NS (7200 * NS_PER_SEC)

static void on_ping(void *ctx, bool is_ack)
{
    struct http_conn *conn = ctx;
    if (is_ack) {
        conn->keepalive_out = false;
        return;
    }
    if (http__web_is_here(conn)) {
        return;
    }
    mono_ns now = loop_now(conn->server->loop);
    mono_ns last = conn->ping_at;
    conn->ping_at = now;
    if (conn->has_sent) {
        conn->has_sent = false;
        conn->ping_strikes = 0;
        return;
    }
    uint64_t least = conn->call_count == 0 ? PING_IDLE_NS : conn->server->options.ping_min_ns;
    if (last != 0 && now - last < least) {
        conn->ping_strikes++;
    }
    if (conn->ping_strikes > PING_STRIKES_MAX) {
        h2_terminate(conn->h2, H2_ENHANCE_YOUR_CALM, "too_many_pings");
    }
}

/* A client that leaves (GOAWAY) ends its streams itself. */
const struct h2_handler http__h2_handler = {
    .open = on_open,
    .field = on_field,
    .headers = on_headers,
    .data = on_data,
    .end = on_end,
    .closed = on_closed,
    .pull = grpc_call__pull,
    .write = grpc_call__write,
    .ping = on_ping,
};

/* An application's own user agent precedes that of grpc-go. */
bool grpc_call_is_clientv3(const struct grpc_call *call)
{
    struct slice value;
    if (grpc_call_metadata(call, "client-api-version", 0, &value) &&
        grpc_call_metadata(call, "user-agent", 0, &value)) {
        size_t last = value.len;
        while (last > 0 && value.data[last - 1] != ' ') {
            last--;
        }
        if (last < value.len &&
            slice_starts(slice_of(value.data + last, value.len - last), SLICE("grpc-go/"))) {
            return true;
        }
    }
    return false;
}
