/* Calls: life, cancellation, header blocks, and what a connection asks of them. What they send is
 * grpc_send.c's. */
#include "base/mem.h"
#include "base/text/log_recent.h"
#include "codec/gzip.h"
#include "codec/proto/status.h"
#include "net/server/grpc_call_priv.h"

#include <stdio.h>

/* The limit in place of GRPC_SEND_HIGH while memory is short: ten thousand watchers that do not
 * read then hold 40 MiB, not 2.5 GiB. */
#define SEND_HIGH_WHEN_SHORT ((size_t)4096)
/* Memory that a spare call may keep. */
#define KEEP_MAX ((size_t)16 * 1024)
/* About the most that it holds with its arena. */
#define SPARE_BYTES (4 * KEEP_MAX)
/* A write that has timed out ends this long after its deadline. A client's own timer fires first, so it reports
 * its usual deadline error. Only a client without such a timer, or with a slower clock, sees the status. */
#define WRITE_GRACE_NS NS_PER_SEC

/* ---- life ------------------------------------------------------------------------------------ */

static void call_recycle(struct outq_owner *owner)
{
    struct grpc_call *call = CONTAINER_OF(owner, struct grpc_call, owner);
    struct http_server *server = call->server;
    ASSERT(!call->has_handler && call->id == 0 && call->held == 0 && !call->has_source);
    ASSERT(call->packer == NULL && call->request == NULL);
    ASSERT(list_empty(&call->run_link) && list_empty(&call->wait_link));
    ASSERT(!timer_running(&call->timer));
    server->calls_live--;
    server->report_bytes -= call->report_bytes;
    intake_release(&call->intake);
    if (call->field_cap > CALL_FIELDS_INLINE) {
        mem_free(call->fields);
    }
    usage_unref(&call->usage);
    http_origin_unref(&call->origin);
    outq_clear(&call->body);
    list_add_head(&server->spare_calls, &call->link);
    server->spare_count++;
    arena_reset(&call->arena);
    grpc_deframer_reset(&call->deframer, KEEP_MAX);
    buf_fini(&call->inflated);
    buf_fini(&call->paused);
    if (call->has_secret) {
        arena_fini(&call->arena);
        grpc_deframer_reset(&call->deframer, 0);
        call->server->group.slabs.secret_count--;
        mem_secret_end();
    }
    if (server->spare_count > CALLS_SPARE_MAX ||
        server->spare_count * SPARE_BYTES > server->memory.share) {
        server->spare_count--;
        list_del(&call->link);
        arena_fini(&call->arena);
        grpc_deframer_fini(&call->deframer);
        outq_fini(&call->body);
        mem_free(call);
    }
    http__stop_check(server);
}

void grpc_call__free_spare(struct http_server *server)
{
    for (struct list *node = list_pop(&server->spare_calls); node != NULL;
         node = list_pop(&server->spare_calls)) {
        struct grpc_call *call = CONTAINER_OF(node, struct grpc_call, link);
        arena_fini(&call->arena);
        grpc_deframer_fini(&call->deframer);
        outq_fini(&call->body);
        mem_free(call);
    }
    server->spare_count = 0;
}

/* A write that its handler has received may take effect, so the call must not end as CANCELED or
 * DEADLINE_EXCEEDED: clientv3 sends any such call again while its context is alive. */
static void time_out_write(struct grpc_call *call)
{
    struct loop *loop = call->server->loop;
    call->has_timed_out = true;
    timer_start(loop, &call->timer, loop_now(loop) + WRITE_GRACE_NS);
    grpc_call__cancel(call, GRPC_DEADLINE_EXCEEDED);
}

/* A reset between the parts of a message makes grpc-go 1.64 report an internal error, so a call that
 * has sent something ends behind its last whole message. */
static void on_deadline(struct timer *timer)
{
    struct grpc_call *call = CONTAINER_OF(timer, struct grpc_call, timer);
    if (grpc_call__is_local(call) || call->headers_sent) {
        grpc_call__abort(call, GRPC_DEADLINE_EXCEEDED, "context deadline exceeded");
    } else if (call->has_timed_out) {
        grpc_call__abort(call, GRPC_UNAVAILABLE, status_text(STATUS_TIMEOUT));
    } else if (call->has_handler && call->method->is_write) {
        time_out_write(call);
    } else {
        grpc_call__reset(call, H2_CANCEL, GRPC_DEADLINE_EXCEEDED);
    }
}

/* What a reused call keeps: its arena, its buffers, its queue's ring. All else starts anew. */
static struct grpc_call *call_take(struct http_server *server)
{
    struct list *node = list_pop(&server->spare_calls);
    if (node == NULL) {
        struct grpc_call *call = NEW(struct grpc_call);
        arena_init(&call->arena);
        grpc_deframer_init(&call->deframer, server->options.grpc_message_max);
        outq_init(&call->body, &server->group.pool);
        return call;
    }
    server->spare_count--;
    struct grpc_call *call = CONTAINER_OF(node, struct grpc_call, link);
    struct arena arena = call->arena;
    struct grpc_deframer deframer = call->deframer;
    struct outq body = call->body;
    memset(call, 0, offsetof(struct grpc_call, fields_inline));
    call->arena = arena;
    call->deframer = deframer;
    call->body = body;
    return call;
}

static uint64_t call_queued(struct send_reserve *reserve)
{
    return CONTAINER_OF(reserve, struct grpc_call, reserve)->body.len;
}

static mono_ns call_moved_at(struct send_reserve *reserve)
{
    return CONTAINER_OF(reserve, struct grpc_call, reserve)->written_at;
}

/* The body is freed now, because the reset cannot leave while the connection is stalled. Clients resume a watch after
 * INTERNAL_ERROR, and not after CANCEL. */
static void call_discard(struct send_reserve *reserve)
{
    struct grpc_call *call = CONTAINER_OF(reserve, struct grpc_call, reserve);
    struct outq promised;
    outq_init(&promised, call->body.pool);
    outq_move(&promised, &call->body, call->pulled_len, NULL);
    outq_clear(&call->body);
    outq_move(&call->body, &promised, call->pulled_len, NULL);
    outq_fini(&promised);
    grpc_call__queued_update(call);
    grpc_call__note_failure(
        call, GRPC_INTERNAL,
        "the client does not read its stream, and other streams need the memory");
    grpc_call__reset(call, H2_INTERNAL_ERROR, GRPC_INTERNAL);
}

static const struct reserve_queue call_queue = {
    .len = call_queued, .moved_at = call_moved_at, .discard = call_discard};

struct grpc_call *grpc_call__new(struct http_server *server, struct http_origin *origin)
{
    struct grpc_call *call = call_take(server);
    call->owner = (struct outq_owner){.refs = 1, .release = call_recycle};
    call->server = server;
    call->origin = http_origin_ref(origin);
    call->usage = usage_ref(usage_meter_latest(&origin->meter));
    call->stage = CALL_HEADERS;
    call->fields = call->fields_inline;
    call->field_cap = CALL_FIELDS_INLINE;
    call->deadline = UINT64_MAX;
    call->urgency = 3;
    call->started = loop_now(server->loop);
    timer_init(&call->timer, on_deadline);
    intake_init(&call->intake, server->options.admission, grpc_call__on_stall);
    send_reserve_init(&call->reserve, &call_queue);
    list_init(&call->notify_link);
    list_init(&call->wait_link);
    list_init(&call->run_link);
    list_init(&call->held_link);
    list_init(&call->source_link);
    list_init(&call->link);
    server->calls_live++;
    return call;
}

struct grpc_call *grpc_call__open(struct http_conn *conn, int32_t id)
{
    struct grpc_call *call = grpc_call__new(conn->server, conn->origin);
    call->conn = conn;
    call->id = id;
    list_add_tail(&conn->calls, &call->link);
    conn->call_count++;
    return call;
}

void grpc_call__has_secret(struct grpc_call *call)
{
    if (!call->has_secret) {
        call->has_secret = true;
        call->server->group.slabs.secret_count++;
        mem_secret_begin();
    }
}

void grpc_call__source_close(struct grpc_call *call)
{
    if (call->has_source) {
        call->has_source = false;
        call->source_left = 0;
        call->source.close(call->source.ctx);
        call->server->packer_count -= call->packer != NULL;
        gzip_writer_free(&call->packer);
        buf_fini(&call->packed);
        grpc_call__queued_update(call);
    }
}

void grpc_call__hold(struct grpc_call *call, uint64_t held)
{
    struct http_conn *conn = call->conn;
    if (conn == NULL || held == call->held) {
        return;
    }
    ASSERT(conn->held >= call->held);
    if (list_empty(&call->held_link)) {
        ASSERT(conn->stalled >= call->held);
        conn->stalled -= call->held;
    }
    list_del(&call->held_link);
    conn->held += held - call->held;
    call->held = held;
    call->held_at = conn->stream.bytes_in;
    if (held > 0) {
        list_add_tail(&conn->receiving, &call->held_link);
    }
}

bool grpc_call__holds_too_much(struct http_conn *conn)
{
    if (conn->held <= CONN_HELD_FREE) {
        return false;
    }
    LIST_FOR_EACH (&conn->receiving, node) {
        struct grpc_call *call = CONTAINER_OF(node, struct grpc_call, held_link);
        if (conn->stream.bytes_in - call->held_at < CONN_STALL_BYTES) {
            break;
        }
        list_del(node);
        conn->stalled += call->held;
    }
    return conn->held > CONN_HELD_MAX || conn->stalled > CONN_STALLED_MAX;
}

/* A response that is produced piece by piece has no bytes yet, but holds about this much memory. */
#define SOURCE_STATE_BYTES 8192

/* Returns what the call's output counts for in conn->queued. A bidirectional stream does not count:
 * it has its own backpressure, and holding back other calls would not shorten its queue. The same
 * holds for an endless stream after its first response. */
static uint64_t queued_share(const struct grpc_call *call)
{
    if (call->method != NULL && call->method->kind == GRPC_BIDI) {
        return 0;
    }
    uint64_t bytes =
        call->body.len + (call->has_source ? SOURCE_STATE_BYTES + call->source.held_bytes : 0);
    if (call->method != NULL && call->method->is_endless) {
        bytes = call->first_len > call->written_len ? call->first_len - call->written_len : 0;
    }
    return bytes < CALL_QUEUED_MAX ? bytes : CALL_QUEUED_MAX;
}

/* Call it after the body has grown or shrunk. */
void grpc_call__queued_update(struct grpc_call *call)
{
    if (call->conn != NULL) {
        ASSERT(call->conn->queued >= call->queued);
        if (call->first_len == 0) {
            call->first_len = call->body.len;
        }
        uint64_t share = queued_share(call);
        call->conn->queued += share - call->queued;
        call->queued = share;
        send_reserve_update(&call->reserve);
        grpc_call__wake(call->conn);
    }
}

void grpc_call__run_begin(struct grpc_call *call)
{
    struct http_conn *conn = call->conn;
    if (conn != NULL) {
        call->ran_at = loop_now(call->server->loop);
        list_add_tail(&conn->running, &call->run_link);
        conn->running_count++;
    }
}

void grpc_call__run_end(struct grpc_call *call)
{
    struct http_conn *conn = call->conn;
    if (conn != NULL && !list_empty(&call->run_link)) {
        ASSERT(conn->running_count > 0);
        list_del(&call->run_link);
        conn->running_count--;
        grpc_call__wake(conn);
    }
}

void grpc_call__cancel(struct grpc_call *call, enum grpc_status why)
{
    if (call->is_web) {
        http__web_gone(call);
    } else if (call->has_handler && !call->is_canceled) {
        call->is_canceled = true;
        if (call->method->handler->cancel != NULL) {
            call->method->handler->cancel(call, why);
        }
    }
}

/* The stream is gone: nothing can be sent or received any more. */
void grpc_call__gone(struct grpc_call *call, enum grpc_status why)
{
    struct http_conn *conn = call->conn;
    ASSERT(conn != NULL && call->stage != CALL_CLOSED);
    timer_stop(call->server->loop, &call->timer);
    grpc_call__hold(call, 0);
    outq_clear(&call->body);
    send_reserve_fini(&call->reserve);
    grpc_call__queued_update(call);
    conn->queued -= call->queued; /* its source may outlive the stream */
    call->queued = 0;
    grpc_call__run_end(call);
    list_del(&call->wait_link);
    call->stage = CALL_CLOSED;
    call->id = 0;
    call->conn = NULL;
    list_del(&call->link);
    list_del(&call->notify_link);
    list_del(&call->source_link);
    ASSERT(conn->call_count > 0);
    conn->call_count--;
    grpc_call__source_close(call);
    grpc_call__cancel(call, why);
    outq_owner_unref(&call->owner);
}

void grpc_call__gone_all(struct http_conn *conn, enum grpc_status why)
{
    while (!list_empty(&conn->calls)) {
        grpc_call__gone(CONTAINER_OF(conn->calls.next, struct grpc_call, link), why);
    }
}

void grpc_call__reset(struct grpc_call *call, enum h2_code code, enum grpc_status why)
{
    struct http_conn *conn = call->conn;
    if (conn == NULL) {
        return;
    }
    h2_reset(conn->h2, call->id, code);
    stream_touch(&conn->stream);
    timer_stop(call->server->loop, &call->timer);
    list_del(&call->wait_link);
    call->stage = CALL_REFUSED;
    grpc_call__cancel(call, why);
}

void grpc_call__cancel_all(struct http_conn *conn, enum grpc_status why)
{
    LIST_FOR_EACH (&conn->calls, node) {
        grpc_call__cancel(CONTAINER_OF(node, struct grpc_call, link), why);
    }
}

/* ---- header blocks -------------------------------------------------------------------------- */

#define FIELD(literal_name, slice_value, is_fixed)                                                 \
    ((struct h2_field){                                                                            \
        .name = SLICE(literal_name), .value = (slice_value), .is_static = (is_fixed)})

static struct h2_field content_type_field(struct grpc_call *call)
{
    if (call->subtype.len == 0) {
        return FIELD("content-type", SLICE("application/grpc"), true);
    }
    char *text = arena_printf(&call->arena, "application/grpc+%.*s", (int)call->subtype.len,
                              (const char *)call->subtype.data);
    return FIELD("content-type", slice_str(text), false);
}

static const char *const status_digits[GRPC_STATUS_COUNT] = {
    "0", "1", "2", "3", "4", "5", "6", "7", "8", "9", "10", "11", "12", "13", "14", "15", "16"};

static size_t status_fields(const struct grpc_call *call, struct h2_field *out)
{
    out[0] = FIELD("grpc-status", slice_str(status_digits[call->status]), true);
    out[1] = FIELD("grpc-message", call->message, call->message.len == 0);
    if (call->reason == NULL) {
        return 2;
    }
    out[2] = FIELD("etcdc-reason", slice_str(call->reason), true);
    return 3;
}

void grpc_call_set_reason(struct grpc_call *call, const char *reason)
{
    call->reason = reason;
}

/* A header block has a limit (nghttp2: 64 KiB): a longer text is cut, between escapes. */
#define MESSAGE_MAX ((size_t)16 * 1024)

static size_t message_cut(const struct buf *text)
{
    size_t len = text->len < MESSAGE_MAX ? text->len : MESSAGE_MAX;
    for (size_t back = 1; len < text->len && back <= 2; back++) {
        if (text->data[len - back] == '%') {
            return len - back;
        }
    }
    return len;
}

#define NOTED_USER_MAX 100

void grpc_call_note_failure(const struct grpc_call *call, const char *operation, const char *error)
{
    struct slice user = call->usage == NULL ? SLICE_EMPTY : call->usage->key.user;
    struct buf client = {0};
    buf_append_str(&client, call->origin == NULL ? "" : call->origin->address);
    if (user.len > 0 && call->origin != NULL) {
        buf_printf(&client, " (%s %.*s)",
                   slice_eq(user, call->origin->common_name) ? "certificate name" : "user",
                   (int)(user.len < NOTED_USER_MAX ? user.len : NOTED_USER_MAX), user.data);
    }
    log_note_failure(call->server->options.log, operation, error, buf_cstr(&client));
    buf_fini(&client);
}

void grpc_call__note_failure(struct grpc_call *call, enum grpc_status status, const char *message)
{
    const char *operation =
        arena_printf(&call->arena, "%s (%s)", call->method == NULL ? "gRPC" : call->method->name,
                     grpc_status_name(status));
    grpc_call_note_failure(call, operation, message == NULL ? "" : message);
}

static void message_set(struct grpc_call *call, enum grpc_status status, const char *message)
{
    ASSERT(status < GRPC_STATUS_COUNT);
    if (status != GRPC_OK) {
        grpc_call__note_failure(call, status, message);
    }
    call->status = status;
    call->message = SLICE("");
    if (message != NULL && message[0] != 0) {
        struct buf text = {0};
        grpc_message_encode(slice_str(message), &text);
        size_t len = message_cut(&text);
        call->message = slice_of(arena_dup(&call->arena, text.data, len), len);
        buf_fini(&text);
    }
}

static const struct h2_field usual_trailers[] = {
    {.name = SLICE("grpc-status"), .value = SLICE("0"), .is_static = true},
    {.name = SLICE("grpc-message"), .value = SLICE(""), .is_static = true},
};
/* The usual answer's fields, encoded by RFC 7541, in octal: \210 is ":status: 200" of the static
 * table, \17\20 its name "content-type", \0 a name that follows. Strings have their length before
 * them. */
const struct h2_usual grpc_call__usual = {
    .head = SLICE("\210\17\20\20application/grpc"),
    .trailers = SLICE("\0\13grpc-status\0010\0\14grpc-message\0"),
    .fields = usual_trailers,
    .field_count = ARRAY_LEN(usual_trailers),
};

void grpc_call__send_headers(struct grpc_call *call)
{
    struct h2_field fields[4];
    size_t count = 0;
    call->headers_sent = true;
    call->conn->has_sent = true;
    if (call->subtype.len == 0 && !call->is_gzip) {
        h2_respond_usual(call->conn->h2, call->id);
        return;
    }
    fields[count++] = FIELD(":status", SLICE("200"), true);
    fields[count++] = content_type_field(call);
    if (call->is_gzip) {
        fields[count++] = FIELD("grpc-encoding", SLICE("gzip"), true);
    }
    h2_respond(call->conn->h2, call->id, fields, count, true);
}

static void send_trailers_only(struct grpc_call *call, unsigned http_status)
{
    struct h2_field fields[5];
    char status[8];
    size_t count = 0;
    snprintf(status, sizeof(status), "%u", http_status % 1000);
    fields[count++] = FIELD(":status", slice_str(status), false);
    fields[count++] = content_type_field(call);
    count += status_fields(call, fields + count);
    call->headers_sent = true;
    call->conn->has_sent = true;
    h2_respond(call->conn->h2, call->id, fields, count, false);
}

/* ---- the end ---------------------------------------------------------------------------- */

static void end_stream(struct grpc_call *call)
{
    if (!call->headers_sent) {
        send_trailers_only(call, 200);
    } else {
        h2_resume(call->conn->h2, call->id);
    }
    stream_touch(&call->conn->stream);
}

/* Adapts the limit on running calls to the size of a response: see RUNNING_FACTOR_MAX. */
static void adapt_running_limit(struct http_conn *conn, uint64_t response_bytes)
{
    size_t extra_max = (RUNNING_FACTOR_MAX - 1) * conn->server->options.running_max;
    if (response_bytes > RESPONSE_SMALL) {
        uint64_t weight = response_bytes / RESPONSE_SMALL;
        conn->running_extra -= weight < conn->running_extra ? (size_t)weight : conn->running_extra;
    } else if (conn->running_extra < extra_max && !list_empty(&conn->waiting)) {
        conn->running_extra++;
        grpc_call__wake(conn);
    }
}

/* A proxy gets these statuses from its own timer, or from a member. */
static bool invites_repetition(const struct grpc_call *call, enum grpc_status status)
{
    return (status == GRPC_CANCELED || status == GRPC_DEADLINE_EXCEEDED) && call->method != NULL &&
           call->method->is_write;
}

void grpc_call_finish(struct grpc_call *call, enum grpc_status status, const char *message)
{
    ASSERT(call->has_handler);
    call->has_handler = false;
    grpc_call__run_end(call);
    if (grpc_call__is_local(call)) {
        grpc_call__local_finish(call, status, message);
    } else if (!call->is_canceled && call->conn != NULL && invites_repetition(call, status)) {
        time_out_write(call);
    } else if (!call->is_canceled && call->conn != NULL) {
        /* As in Go's server the deadline is the handler's: a reply is sent to its end. */
        timer_stop(call->server->loop, &call->timer);
        message_set(call, status, message);
        call->is_finished = true;
        end_stream(call);
        if (status == GRPC_OK && call->method != NULL && call->method->kind == GRPC_UNARY) {
            adapt_running_limit(call->conn, grpc_call_queued(call));
        }
    }
    outq_owner_unref(&call->owner);
}

void grpc_call_reply(struct grpc_call *call, struct slice message)
{
    struct grpc_chunk chunk = {.bytes = message};
    grpc_call_send_chunks(call, &chunk, 1);
    grpc_call_finish(call, GRPC_OK, NULL);
}

void grpc_call__refuse(struct grpc_call *call, unsigned http_status, enum grpc_status status,
                       const char *message)
{
    ASSERT(!call->has_handler && !call->headers_sent);
    if (grpc_call__is_local(call)) {
        grpc_call__local_end(call, status, message);
        return;
    }
    call->stage = CALL_REFUSED;
    timer_stop(call->server->loop, &call->timer);
    message_set(call, status, message);
    call->is_finished = true;
    send_trailers_only(call, http_status);
    stream_touch(&call->conn->stream);
}

void grpc_call__abort(struct grpc_call *call, enum grpc_status status, const char *message)
{
    if (grpc_call__is_local(call)) {
        outq_owner_ref(&call->owner); /* to be still there for its handler */
        grpc_call__local_end(call, status, message);
        grpc_call__cancel(call, status);
        outq_owner_unref(&call->owner);
        return;
    }
    ASSERT(call->conn != NULL);
    if (!call->has_handler && !call->headers_sent) {
        grpc_call__refuse(call, 200, status, message);
        return;
    }
    if (!call->is_finished) {
        timer_stop(call->server->loop, &call->timer);
        message_set(call, status, message);
        call->is_finished = true;
        end_stream(call);
    }
    call->stage = CALL_REFUSED;
    grpc_call__cancel(call, status);
}

/* ---- what the connection asks for ------------------------------------------------------- */

enum h2_pull grpc_call__pull(void *stream, size_t max, size_t *len_out)
{
    struct grpc_call *call = stream;
    if (call->has_source && !grpc_call__source_fill(call, max)) {
        if (call->source.is_repeatable) {
            h2_abandon_read(call->conn->h2, call->id);
        }
        return H2_PULL_FAIL;
    }
    size_t len = call->body.len < max ? (size_t)call->body.len : max;
    bool is_last = !call->has_source && len == call->body.len && call->is_finished;
    *len_out = len;
    call->pulled_len = len;
    if (is_last && call->is_web) {
        return H2_PULL_END;
    }
    if (is_last && call->status == GRPC_OK && call->message.len == 0) {
        return H2_PULL_USUAL;
    }
    if (is_last) {
        struct h2_field fields[3];
        size_t count = status_fields(call, fields);
        h2_trailers(call->conn->h2, call->id, fields, count);
        return H2_PULL_TRAILERS;
    }
    call->is_asleep = len == 0;
    return len == 0 ? H2_PULL_WAIT : H2_PULL_MORE;
}

void grpc_call__write(void *stream, struct outq *out, size_t len)
{
    struct grpc_call *call = stream;
    outq_move(out, &call->body, len, &call->owner);
    call->written_len += len;
    call->written_at = loop_now(call->server->loop);
    call->pulled_len = 0;
    if (call->request != NULL) {
        http__web_moved(call);
    }
    grpc_call__queued_update(call);
    call->conn->has_sent = true;
    if (call->wants_writable && grpc_call_queued(call) <= GRPC_SEND_LOW &&
        list_empty(&call->notify_link)) {
        list_add_tail(&call->conn->notify, &call->notify_link);
    }
}

void grpc_call__notify(struct http_conn *conn)
{
    for (struct list *node = list_pop(&conn->notify); node != NULL;
         node = list_pop(&conn->notify)) {
        struct grpc_call *call = CONTAINER_OF(node, struct grpc_call, notify_link);
        if (call->is_web) {
            http__web_notify(call);
            continue;
        }
        call->wants_writable = false;
        if (call->has_handler && !call->is_canceled && call->method->handler->writable != NULL) {
            call->method->handler->writable(call);
        }
    }
}

/* ---- observers -------------------------------------------------------------------------- */

const struct grpc_method *grpc_call_method(const struct grpc_call *call)
{
    return call->method;
}

void *grpc_call_server_ctx(const struct grpc_call *call)
{
    return call->server->options.grpc_ctx;
}

bool grpc_call_metadata(const struct grpc_call *call, const char *name, size_t index,
                        struct slice *out)
{
    for (size_t i = 0; i < call->field_count; i++) {
        if (slice_eq_str(call->fields[i].name, name)) {
            if (index == 0) {
                *out = call->fields[i].value;
                return true;
            }
            index--;
        }
    }
    return false;
}

struct slice grpc_call_request(const struct grpc_call *call)
{
    return call->has_message ? call->sole_message : SLICE_EMPTY;
}

uint16_t grpc_call_attempt(const struct grpc_call *call)
{
    return call->attempt;
}

void grpc_call_set_attempt(struct grpc_call *call, uint16_t attempt)
{
    call->attempt = attempt;
}

mono_ns grpc_call_started(const struct grpc_call *call)
{
    return call->started;
}

mono_ns grpc_call_deadline(const struct grpc_call *call)
{
    return call->deadline;
}

const char *grpc_call_peer(const struct grpc_call *call)
{
    return call->origin->address;
}

struct http_origin *grpc_call_origin(const struct grpc_call *call)
{
    return call->origin;
}

void grpc_call_local_addr(const struct grpc_call *call, struct sock_addr *out)
{
    out->text[0] = '\0';
    if (call->conn != NULL && !call->conn->stream.is_dead) {
        sock_local_addr(call->conn->stream.sock, out);
    }
}

struct usage *grpc_call_usage(const struct grpc_call *call)
{
    return call->usage;
}

void grpc_call_identify(struct grpc_call *call, struct slice user)
{
    struct usage *usage = usage_meter_identify(&call->origin->meter, user);
    if (user.len > 0 && usage != call->usage) {
        usage_move_request(call->usage, usage, call->message_len);
        usage_unref(&call->usage);
        call->usage = usage_ref(usage);
    }
}

struct slice grpc_strip_bearer(struct slice value)
{
    return slice_starts(value, SLICE("Bearer ")) ? slice_skip(value, strlen("Bearer ")) : value;
}

struct slice grpc_call_token(const struct grpc_call *call)
{
    struct slice token = SLICE_EMPTY;
    bool has_token = grpc_call_metadata(call, "token", 0, &token) ||
                     grpc_call_metadata(call, "authorization", 0, &token);
    return has_token ? grpc_strip_bearer(token) : SLICE_EMPTY;
}

/* Cached, because a stream asks for each of its requests, and the arena lives as long as the stream. */
struct slice grpc_call_common_name(struct grpc_call *call)
{
    return call->is_relayed ? SLICE_EMPTY : call->origin->common_name;
}

struct slice grpc_call_client_name(struct grpc_call *call)
{
    return call->origin->common_name;
}

struct arena *grpc_call_arena(struct grpc_call *call)
{
    return &call->arena;
}

bool grpc_call_canceled(const struct grpc_call *call)
{
    return call->is_canceled;
}

void grpc_call_set_data(struct grpc_call *call, void *data)
{
    call->data = data;
}

void *grpc_call_data(const struct grpc_call *call)
{
    return call->data;
}

void grpc_call_set_trace(struct grpc_call *call, const void *trace)
{
    call->trace = trace;
}

const void *grpc_call_trace(const struct grpc_call *call)
{
    return call->trace;
}

uint64_t grpc_call_queued(const struct grpc_call *call)
{
    return call->body.len + call->source_left;
}

bool grpc_call_compresses(const struct grpc_call *call)
{
    return call->is_gzip;
}

bool grpc_call_writable(struct grpc_call *call)
{
    if (grpc_call__is_local(call)) {
        call->wants_writable = call->has_source || !call->sink->writable(call->sink_ctx);
        return !call->wants_writable;
    }
    if (call->is_canceled || call->conn == NULL) {
        return true; /* whatever is sent disappears */
    }
    size_t high =
        admission_is_short(call->server->options.admission) ? SEND_HIGH_WHEN_SHORT : GRPC_SEND_HIGH;
    bool writable = !call->has_source && grpc_call_queued(call) < high;
    if (!writable) {
        call->wants_writable = true;
    }
    return writable;
}

bool grpc_call_take_reserve(struct grpc_call *call, uint64_t responses)
{
    if (grpc_call__is_local(call)) {
        return call->sink->take_reserve != NULL &&
               call->sink->take_reserve(call->sink_ctx, responses);
    }
    return call->conn != NULL &&
           send_reserve_take(&call->reserve, call->server->options.reserves, responses);
}

void grpc_call_urgency(struct grpc_call *call, unsigned urgency)
{
    ASSERT(urgency <= 7);
    call->urgency = (uint8_t)urgency;
    if (call->conn != NULL) {
        call->is_fair = true;
        h2_urgency(call->conn->h2, call->id, urgency);
    }
}

void grpc_call_pause(struct grpc_call *call, bool paused)
{
    if (call->is_paused != paused) {
        call->is_paused = paused;
        if (!paused && (call->conn != NULL || grpc_call__is_local(call))) {
            grpc_call__resume_input(call);
        }
    }
}
