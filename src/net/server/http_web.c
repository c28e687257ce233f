/* Plain HTTP requests ("web" requests), as opposed to gRPC calls, on HTTP/2 streams. Browsers and curl send them
 * over TLS.
 *
 * Each stream is still a grpc_call, so the same queues and limits apply: streams per connection, bytes of
 * unfinished bodies, concurrent requests, and queued response bytes. call->request exists from the end of the
 * header block until the response is complete. Its body is handled in one of three ways:
 *
 *   buffered   has_handler is false   The body collects in request->held. The handler runs after its end.
 *   streamed   has_handler is true    options->is_early() chose to run the handler right after the header. It gets the
 *                                     body in pieces, and `held` has only what arrives while its input is paused.
 *   refused    `refusal` is set       The body is discarded, and the error is sent after its end.
 *
 * request->refusal is NULL if the request is not refused, "" for a plain 413, and otherwise the JSON body of a 429.
 *
 * Buffered bytes are counted twice: by grpc_call__hold() for the connection's limit, and by intake_hold() for the
 * server's. call->owner is the call's reference count, of which the handler holds one. */
#include "base/mem.h"
#include "base/uninitialized.h"
#include "net/server/grpc_call_priv.h"
#include "net/server/http_request_priv.h"

#define RESPONSE_FIELDS_MAX 67 /* the handler's, and :status, content-length, date */

static const struct http_wire wire;

/* Returns true if this connection serves plain HTTP requests over HTTP/2. */
bool http__web_is_here(const struct http_conn *conn)
{
    const struct http_options *options = &conn->server->options;
    return options->on_request != NULL && (conn->is_secure || options->has_plain_web);
}

/* ---- responses ------------------------------------------------------------------------------- */

static struct slice to_lowercase(struct arena *arena, struct slice name)
{
    uint8_t *out = arena_dup(arena, name.data, name.len);
    for (size_t i = 0; i < name.len; i++) {
        out[i] |= out[i] >= 'A' && out[i] <= 'Z' ? 0x20 : 0;
    }
    return slice_of(out, name.len);
}

/* Replaces line breaks and NUL bytes with spaces, as over HTTP/1. */
static struct slice without_line_breaks(struct arena *arena, struct slice value)
{
    uint8_t *out = arena_dup(arena, value.data, value.len);
    for (size_t i = 0; i < value.len; i++) {
        out[i] = out[i] == '\r' || out[i] == '\n' || out[i] == 0 ? ' ' : out[i];
    }
    return slice_of(out, value.len);
}

static void wire_head(struct http_request *request, const struct http_response_head *response)
{
    struct grpc_call *call = request->call;
    struct arena *arena = &call->arena;
    UNINITIALIZED struct h2_field fields[RESPONSE_FIELDS_MAX];
    size_t count = 0;
    char *date = arena_alloc(arena, HTTP1_DATE_TEXT);
    ASSERT(response->field_count + 3 <= RESPONSE_FIELDS_MAX);
    fields[count++] = (struct h2_field){
        .name = SLICE(":status"), .value = slice_str(arena_printf(arena, "%u", response->status))};
    for (size_t i = 0; i < response->field_count; i++) {
        fields[count++] =
            (struct h2_field){.name = to_lowercase(arena, response->fields[i].name),
                              .value = without_line_breaks(arena, response->fields[i].value)};
    }
    if (response->has_body && response->has_known_length) {
        char *text = arena_printf(arena, "%llu", (unsigned long long)response->body_len);
        /* `is_passing` keeps the field out of the HPACK table, because its value rarely repeats. */
        fields[count++] = (struct h2_field){
            .name = SLICE("content-length"), .value = slice_str(text), .is_passing = true};
    }
    http1_date(env_now_wall(request->server->env) / (int64_t)NS_PER_SEC, date);
    fields[count++] = (struct h2_field){.name = SLICE("date"), .value = slice_str(date)};
    bool has_body = response->has_body && !request->is_head &&
                    !(response->has_known_length && response->body_len == 0);
    call->headers_sent = true;
    call->conn->has_sent = true;
    h2_respond(call->conn->h2, call->id, fields, count, has_body);
    stream_touch(&call->conn->stream);
}

static void wire_body(struct http_request *request, struct slice bytes)
{
    struct grpc_call *call = request->call;
    if (call->body.len == 0) {
        request->moved_at = loop_now(call->server->loop);
    }
    outq_append(&call->body, bytes.data, bytes.len);
    grpc_call__queued_update(call);
    h2_resume(call->conn->h2, call->id);
    stream_touch(&call->conn->stream);
}

/* Ends the response, or resets the stream if it is incomplete. Frees the request, and drops the handler's
 * reference. */
static void wire_end(struct http_request *request, bool is_complete)
{
    struct grpc_call *call = request->call;
    bool can_write = http__can_write(request);
    ASSERT(call->request == request && call->has_handler);
    call->request = NULL;
    call->has_handler = false;
    buf_fini(&request->held);
    http__request_free(request);
    grpc_call__run_end(call);
    if (can_write) {
        grpc_call__hold(call, 0);
        call->is_finished = true;
        if (is_complete) {
            h2_resume(call->conn->h2, call->id);
        } else {
            h2_reset(call->conn->h2, call->id, H2_INTERNAL_ERROR);
        }
        stream_touch(&call->conn->stream);
    }
    outq_owner_unref(&call->owner);
}

static bool wire_is_writable(struct http_request *request)
{
    return grpc_call_writable(request->call);
}

static struct send_reserve *wire_reserve(struct http_request *request)
{
    return &request->call->reserve;
}

static bool wire_is_stuck(const struct http_request *request, uint64_t ns)
{
    return request->call->body.len > 0 && loop_now(request->server->loop) >= request->moved_at + ns;
}

/* Input that arrived during the pause is delivered in the output phase. */
static void wire_resume(struct http_request *request)
{
    struct grpc_call *call = request->call;
    if (list_empty(&call->notify_link)) {
        list_add_tail(&call->conn->notify, &call->notify_link);
    }
    stream_touch(&call->conn->stream);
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

/* Applies grpc_call_admit_report(), the limit on unread responses for operators, over HTTP/2. HTTP/1 always passes. */
bool http_admit_report(struct http_request *request, uint64_t len, struct errbuf *why)
{
    return request->wire != &wire || grpc_call_admit_report(request->call, len, why);
}

/* ---- requests ---------------------------------------------------------------------------- */

/* Transfers ownership of the request to the handler. */
static struct http_request *give_to_handler(struct grpc_call *call)
{
    ASSERT(!call->has_handler);
    call->has_handler = true;
    outq_owner_ref(&call->owner);
    return call->request;
}

void http__web_run(struct grpc_call *call)
{
    const struct http_options *options = &call->server->options;
    grpc_call__run_begin(call);
    usage_count_request(call->usage);
    options->on_request(give_to_handler(call), options->ctx);
}

static void send_refusal(struct grpc_call *call)
{
    struct http_field type = {SLICE("Content-Type"), SLICE("application/json")};
    struct http_request *request = give_to_handler(call);
    if (request->refusal[0] == 0) {
        http_reply_error(request, 413, "Request Entity Too Large");
    } else {
        http_reply(request, 429, &type, 1, slice_str(request->refusal));
    }
}

/* Refuses a request with 429 and `json`, or with 413 if that is "". The body is discarded, and the response waits
 * for its end, because curl up to 7.88 loses an earlier one. */
static void refuse(struct grpc_call *call, const char *json)
{
    struct http_request *request = call->request;
    request->refusal = arena_strndup(&request->arena, json, strlen(json));
    buf_fini(&request->held);
    grpc_call__hold(call, 0);
    intake_release(&call->intake);
}

static void refuse_large(struct grpc_call *call)
{
    const char *json = call->server->options.body_refusal;
    refuse(call, json == NULL ? "" : json);
}

static void refuse_busy(struct grpc_call *call, const char *why)
{
    struct buf json = {0};
    http__busy_text(&json, why);
    refuse(call, buf_cstr(&json));
    buf_fini(&json);
}

/* Sets the request's header fields as HTTP/1 would have them. The gRPC parser has extracted Content-Type (into
 * `bad_type`, since it is not gRPC's) and Grpc-Timeout, so they are added back. */
static void fields_set(struct http_request *request, struct grpc_call *call)
{
    struct http1_field *fields =
        arena_alloc(&call->arena, (call->field_count + 2) * sizeof(*fields));
    size_t count = 0;
    for (size_t i = 0; i < call->field_count; i++) {
        bool is_host = slice_eq_str(call->fields[i].name, ":authority");
        fields[count++] = (struct http1_field){
            .name = is_host ? SLICE("Host") : call->fields[i].name, .value = call->fields[i].value};
    }
    if (call->bad_type.len > 0) {
        fields[count++] =
            (struct http1_field){.name = SLICE("Content-Type"), .value = call->bad_type};
    }
    if (call->timeout.len > 0) {
        fields[count++] =
            (struct http1_field){.name = SLICE("Grpc-Timeout"), .value = call->timeout};
    }
    request->fields = fields;
    request->field_count = count;
}

static uint64_t content_length(const struct http_request *request)
{
    struct slice text;
    uint64_t len = 0;
    return http_header(request, "Content-Length", &text) && slice_to_u64(text, &len) == ERR_OK ? len
                                                                                               : 0;
}

/* Creates the request once its header block is complete. call->bad_method is the method unless that is POST. */
void http__web_open(struct grpc_call *call)
{
    const struct http_options *options = &call->server->options;
    struct http_request *request = http__request_new(call->conn, &wire);
    request->call = call;
    request->method = call->bad_method.len > 0 ? call->bad_method : SLICE("POST");
    request->target = call->path;
    request->is_head = slice_eq_str(request->method, "HEAD");
    fields_set(request, call);
    if (http__request_has_secret(request)) {
        grpc_call__has_secret(call);
    }
    call->request = request;
    call->is_web = true;
    call->stage = CALL_OPEN;
    call->deadline = UINT64_MAX; /* the handler reads Grpc-Timeout itself */
    uint64_t max = options->http_body_max;
    bool is_early = options->is_early != NULL && options->is_early(request, options->ctx);
    max = is_early && options->early_body_max > max ? options->early_body_max : max;
    if (content_length(request) > max) {
        refuse_large(call);
    } else if (is_early) {
        request->is_open = true;
        http__web_run(call);
    }
}

/* ---- bodies ------------------------------------------------------------------------------ */

/* Passes a piece of the body to the request's handler. */
static void deliver_body(struct grpc_call *call, struct slice bytes, bool is_last)
{
    struct http_request *request = call->request;
    request->is_open = !is_last;
    if (request->on_body != NULL && (bytes.len > 0 || is_last)) {
        request->on_body(request, bytes, is_last, request->body_ctx);
    }
}

/* Appends to a buffered body, and refuses the request if that exceeds a limit. */
static void buffer_body(struct grpc_call *call, struct slice bytes)
{
    struct http_request *request = call->request;
    const struct http_options *options = &call->server->options;
    struct errbuf why;
    if (request->held.len + bytes.len > options->http_body_max) {
        refuse_large(call);
        return;
    }
    buf_append_slice(&request->held, bytes);
    grpc_call__hold(call, request->held.len);
    if (grpc_call__holds_too_much(call->conn)) {
        refuse_busy(call, "too many unfinished requests on this connection");
        return;
    }
    if (!intake_hold(&call->intake, ADMISSION_VITAL, request->held.len, &why)) {
        refuse_busy(call, why.text);
        return;
    }
    intake_await(&call->intake, request->held.len); /* Watches for a stall. */
}

/* Refuses a request whose body has stalled while the server is under load (net/server/intake.h). */
void http__web_stalled(struct grpc_call *call)
{
    if (call->request != NULL && call->request->refusal == NULL && !call->is_half_closed) {
        refuse_busy(call, INTAKE_STALLED_TEXT);
    }
}

/* Takes bytes of the body. Returns false if they are kept for a paused handler: they then occupy the flow-control
 * window until resume_input(). */
bool http__web_data(struct grpc_call *call, struct slice bytes)
{
    struct http_request *request = call->request;
    if (request == NULL || request->is_gone) {
        return true;
    }
    if (!call->has_handler) {
        if (request->refusal == NULL) {
            buffer_body(call, bytes);
        }
        return true;
    }
    if (!request->is_input_paused && request->held.len == 0) {
        deliver_body(call, bytes, false);
        return true;
    }
    buf_append_slice(&request->held, bytes); /* at most the stream's window */
    call->unconsumed += bytes.len;
    return false;
}

/* Handles the end of the request body. */
void http__web_end(struct grpc_call *call)
{
    struct http_request *request = call->request;
    call->is_half_closed = true;
    if (request == NULL || request->is_gone) {
        return;
    }
    if (request->refusal != NULL) {
        send_refusal(call);
    } else if (!call->has_handler) {
        request->body = buf_slice(&request->held);
        grpc_call__hold(call, 0);
        grpc_call__run_in_turn(call, SLICE_EMPTY); /* Leads to http__web_run(), now or later. */
    } else if (!request->is_input_paused && request->held.len == 0) {
        deliver_body(call, SLICE_EMPTY, true);
    }
}

/* Delivers the input that arrived during a pause, and reopens the flow-control window for it. */
static void resume_input(struct grpc_call *call)
{
    struct http_request *request = call->request;
    struct buf held = request->held;
    size_t unconsumed = call->unconsumed;
    request->held = (struct buf){0};
    call->unconsumed = 0;
    if (unconsumed > 0) {
        h2_consume(call->conn->h2, call->id, unconsumed);
    }
    deliver_body(call, buf_slice(&held), call->is_half_closed);
    buf_fini(&held);
}

/* Delivers input after a pause has ended, and notifies a handler that waits to write once the queue has drained. */
void http__web_notify(struct grpc_call *call)
{
    struct http_request *request = call->request;
    outq_owner_ref(&call->owner); /* its handler may end it */
    if (request != NULL && !request->is_gone && request->is_open && !request->is_input_paused &&
        (request->held.len > 0 || call->is_half_closed)) {
        resume_input(call);
    }
    if (call->request != NULL && call->wants_writable && grpc_call_queued(call) <= GRPC_SEND_LOW) {
        call->wants_writable = false;
        if (request->on_event != NULL) {
            request->on_event(request, false, request->event_ctx);
        }
    }
    outq_owner_unref(&call->owner);
}

/* Records that a part of the response has been sent. */
void http__web_moved(struct grpc_call *call)
{
    call->request->moved_at = loop_now(call->server->loop);
}

/* Handles a closed stream or connection: notifies the handler, or frees the request if it has none. */
void http__web_gone(struct grpc_call *call)
{
    struct http_request *request = call->request;
    if (request == NULL) {
        return;
    }
    request->conn = NULL;
    if (call->has_handler) {
        call->is_canceled = true;
        http__request_gone(request);
    } else {
        call->request = NULL;
        buf_fini(&request->held);
        http__request_free(request);
    }
}
