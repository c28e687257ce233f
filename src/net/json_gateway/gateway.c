/* From a request to its answer:
 *
 *   gateway_serve -> gateway__open    the path's method, its metadata, grpc_local_start()
 *                 -> gateway__input   JSON values in, messages to the call
 *   on_message                        messages of the answer, to JSON, to the carrier
 *   on_piece                          the same for a large reply, a little of it at a time
 *   on_end                            noted; finish() when no function of grpc_local.h is active */
#include "net/json_gateway/gateway_priv.h"

#include "base/mem.h"
#include "base/text/json_writer.h"
#include "base/text/utf8.h"
#include "codec/proto/status.h"

#include <ctype.h>
#include <strings.h>

#define JSON_TYPE "application/json"
/* Metadata fields of one request. */
#define METADATA_MAX 64
/* A longer one is read on the pool: 5 ns a byte, at the worst. */
#define INLINE_MAX ((size_t)32 * 1024)
#define IDLE_INPUT_MAX ((size_t)4096)
/* A client may well say "{}{}{}…". */
#define VALUES_PER_TURN 256

/* ---- errors --------------------------------------------------------------------------------- */

/* The refusal for a client that expects to be the user of its certificate. etcd refuses all of its
 * requests so, also those with a token and the login that gives one. */
#define NAME_IGNORED                                                                               \
    "CommonName of client sending a request against gateway will be ignored and not used as "      \
    "expected"

/* {"code":5,"message":"…"}: a google.rpc.Status. */
static void error_json(const struct gateway_host *host, enum grpc_status status, const char *text,
                       struct buf *out)
{
    struct json_writer json = json_begin_object(out, JSON_ESCAPE_PROTO);
    if (host->says_error_twice) {
        json_put_str(&json, "error", text);
    }
    json_put_i64(&json, "code", status);
    json_put_str(&json, "message", text);
    const char *type = host->error_type == NULL ? NULL : host->error_type(text);
    if (type != NULL) {
        json_put_str(&json, "type", type);
    }
    json_end(&json);
}

static void reply_json(const struct gateway_host *host, struct http_request *request,
                       unsigned status, struct slice json)
{
    const struct http_field field = {SLICE("Content-Type"), SLICE(JSON_TYPE)};
    host->reply(host->ctx, request, status, &field, 1, json);
}

void gateway_refuse(const struct gateway_host *host, struct http_request *request,
                    enum grpc_status status, const char *text)
{
    struct buf body = {0};
    error_json(host, status, text, &body);
    reply_json(host, request, grpc_status_http(status), buf_slice(&body));
    buf_fini(&body);
}

/* ---- the answer as HTTP/1 ------------------------------------------------------------------- */

static void http_begin(struct gateway *gateway, unsigned status)
{
    const struct http_field fields[] = {
        {SLICE("Content-Type"), SLICE(JSON_TYPE)},
        {SLICE("Grpc-Metadata-Content-Type"), SLICE("application/grpc")},
    };
    const struct gateway_host *host = gateway->host;
    gateway->has_begun = true;
    host->reply_begin(host->ctx, gateway->request, status, fields, ARRAY_LEN(fields),
                      gateway__event, gateway);
}

static void http_line(struct gateway *gateway, struct slice json)
{
    if (!gateway->has_begun) {
        http_begin(gateway, 200);
    }
    http_reply_write(gateway->request, json); /* one chunk: some clients take each for a message */
}

/* The gateway lies in the request's arena and may go with the reply: its buffers are taken out. */
static void http_end(struct gateway *gateway, enum grpc_status status, struct slice error)
{
    struct http_request *request = gateway->request;
    const struct gateway_host *host = gateway->host;
    struct buf line = gateway->line;
    bool is_unary = gateway->row->kind == GRPC_UNARY;
    if (is_unary && gateway->has_begun) { /* a large reply */
        gateway__free(gateway);
        if (status == GRPC_OK) {
            http_reply_end(request);
        } else {
            http_reply_abort(request);
        }
        return;
    }
    if (is_unary && status == GRPC_OK) {
        const struct http_field fields[] = {
            {SLICE("Content-Type"), SLICE(JSON_TYPE)},
            {SLICE("Grpc-Metadata-Content-Type"), SLICE("application/grpc")},
        };
        buf_init(&gateway->line);
        gateway__free(gateway);
        host->reply(host->ctx, request, 200, fields, ARRAY_LEN(fields), buf_slice(&line));
        buf_fini(&line);
        return;
    }
    if (is_unary || !gateway->has_begun) {
        /* A stream that never began still answers as one; an empty one has an empty body. */
        bool is_without_user =
            strcmp(buf_cstr(&gateway->error), status_text(STATUS_USER_EMPTY)) == 0;
        gateway__free(gateway);
        if (is_without_user && host->has_cert_users && http_common_name(request).len > 0) {
            http_reply_error(request, 400, NAME_IGNORED);
            return;
        }
        reply_json(host, request, grpc_status_http(status), error);
        return;
    }
    if (error.len > 0) {
        http_line(gateway, error);
    }
    gateway__free(gateway);
    http_reply_end(request);
}

static void http_piece(struct gateway *gateway, struct slice json, bool)
{
    http_reply_mark_finite(gateway->request);
    if (json.len > 0) {
        http_line(gateway, json);
    }
}

static const struct gateway_carrier http_carrier = {
    .line = http_line, .piece = http_piece, .end = http_end};

/* ---- the call ------------------------------------------------------------------------------- */

void gateway__free(struct gateway *gateway)
{
    ASSERT(gateway->decode == NULL);
    loop_task_remove(&gateway->more);
    intake_release(&gateway->intake);
    buf_fini(&gateway->error);
    buf_fini(&gateway->line);
    buf_fini(&gateway->input);
    pbjson_pieces_fini(&gateway->pieces);
}

/* Returns true if there is memory to convert `len` bytes of the response. Otherwise the call fails in the next
 * iteration, because its handler is still running. */
static bool admit_output(struct gateway *gateway, size_t len)
{
    enum { JSON_COST = 6 }; /* two plain copies, and three in base64 */
    struct errbuf why;
    if (gateway->lacks_memory) {
        return false;
    }
    if (!admission_may_take(gateway->host->admission, (uint64_t)len * JSON_COST, &why)) {
        gateway->lacks_memory = true;
        buf_append_str(&gateway->error, why.text);
        loop_task_add(gateway->host->loop, LOOP_INPUT, &gateway->more);
    }
    return !gateway->lacks_memory;
}

/* A message of the answer as JSON; a stream's stands inside {"result":…}. */
static void on_message(void *ctx, struct slice message)
{
    struct gateway *gateway = ctx;
    bool is_stream = gateway->row->kind != GRPC_UNARY;
    struct arena arena;
    void *decoded = NULL;
    if (is_stream && !admit_output(gateway, message.len)) {
        return;
    }
    arena_init(&arena);
    enum err err =
        pb_decode_limits(&arena, gateway->row->response, message, PB_LIMITS_NONE, &decoded, NULL);
    ASSERT(err == ERR_OK); /* the handler's own, or checked by it */
    buf_reset(&gateway->line);
    if (is_stream) {
        struct json_writer json = json_begin_object(&gateway->line, JSON_ESCAPE_PROTO);
        pbjson_encode(decoded, PBJSON_PROTO, json_slot(&json, "result"));
        json_end_line(&json);
    } else {
        pbjson_encode(decoded, PBJSON_PROTO, &gateway->line);
    }
    arena_fini(&arena);
    if (is_stream) {
        struct buf line = gateway->line; /* An idle stream keeps no buffer. */
        gateway->line = (struct buf){0};
        gateway->carrier->line(gateway, buf_slice(&line));
        buf_fini(&line);
    }
}

static void finish(struct gateway *gateway)
{
    struct buf error = {0};
    bool is_stream = gateway->row->kind != GRPC_UNARY && !gateway->is_unread;
    if (gateway->status != GRPC_OK && is_stream) {
        struct json_writer json = json_begin_object(&error, JSON_ESCAPE_PROTO);
        error_json(gateway->host, gateway->status, buf_cstr(&gateway->error),
                   json_slot(&json, "error"));
        json_end_line(&json);
    } else if (gateway->status != GRPC_OK) {
        error_json(gateway->host, gateway->status, buf_cstr(&gateway->error), &error);
    }
    gateway->carrier->end(gateway, gateway->status, buf_slice(&error));
    buf_fini(&error);
}

/* Not for the client to see: the end waits until no function of grpc_local.h is active, and until
 * the pool has given back what it reads. */
static void settle(struct gateway *gateway)
{
    if (gateway->has_ended && !gateway->is_busy && gateway->decode == NULL) {
        finish(gateway);
    }
}

static void on_end(void *ctx, enum grpc_status status, const char *text)
{
    struct gateway *gateway = ctx;
    gateway->call = NULL;
    gateway->has_ended = true;
    gateway->status = gateway->lacks_memory ? GRPC_RESOURCE_EXHAUSTED : status;
    buf_append_str(&gateway->error, gateway->lacks_memory ? "" : text);
    settle(gateway);
}

static bool is_writable(void *ctx)
{
    struct gateway *gateway = ctx;
    return !gateway->lacks_memory && http_reply_writable(gateway->request);
}

static bool take_reserve(void *ctx, uint64_t responses)
{
    struct gateway *gateway = ctx;
    return !gateway->lacks_memory && http_reply_take_reserve(gateway->request, responses);
}

/* A large reply, as it is made. */
static void on_piece(void *ctx, struct slice bytes, bool is_last)
{
    struct gateway *gateway = ctx;
    /* The first piece always leaves: an error status would claim that an applied write was rejected. */
    if (gateway->has_begun && !grpc_call_sends_report(gateway->call) &&
        !admit_output(gateway, gateway->pieces.rest.len + bytes.len)) {
        return;
    }
    buf_reset(&gateway->line);
    pbjson_pieces_add(&gateway->pieces, bytes, is_last, &gateway->line);
    gateway->carrier->piece(gateway, buf_slice(&gateway->line), is_last);
}

static const struct grpc_local_sink sink = {
    .message = on_message,
    .end = on_end,
    .writable = is_writable,
    .take_reserve = take_reserve,
    .piece = on_piece,
};

/* Whether a field's name starts so, in any letter case. */
static bool has_prefix(struct slice name, const char *prefix)
{
    size_t len = strlen(prefix);
    return name.len > len && strncasecmp((const char *)name.data, prefix, len) == 0;
}

static struct slice lower(struct arena *arena, struct slice name)
{
    uint8_t *copy = arena_dup(arena, name.data, name.len);
    for (size_t i = 0; i < name.len; i++) {
        copy[i] = (uint8_t)tolower(copy[i]);
    }
    return slice_of(copy, name.len);
}

/* The call's metadata: the token, and the headers with the prefix Grpc-Metadata-. */
static size_t metadata_of(struct http_request *request, struct grpc_local_field *out)
{
    static const char prefix[] = "Grpc-Metadata-";
    struct slice name;
    struct slice value;
    size_t count = 0;
    if ((gateway_is_upgrade(request) && gateway__websocket_token(request, &value)) ||
        http_header(request, "Authorization", &value)) {
        out[count++] = (struct grpc_local_field){SLICE("authorization"), value};
    }
    for (size_t i = 0; count < METADATA_MAX && http_field_at(request, i, &name, &value); i++) {
        if (has_prefix(name, prefix)) {
            out[count++] = (struct grpc_local_field){
                lower(http_arena(request), slice_skip(name, sizeof(prefix) - 1)), value};
        }
    }
    return count;
}

bool gateway__open(struct gateway *gateway)
{
    struct http_request *request = gateway->request;
    struct grpc_local_field metadata[METADATA_MAX];
    struct grpc_local_options options = {
        .path = gateway->row->grpc_path,
        .metadata = metadata,
        .metadata_count = metadata_of(request, metadata),
        .origin = http_request_origin(request),
        .deadline = UINT64_MAX,
        .sink = &sink,
        .ctx = gateway,
    };
    struct slice timeout;
    struct errbuf why;
    uint64_t ns;
    if (http_header(request, "Grpc-Timeout", &timeout)) {
        if (grpc_timeout_parse(timeout, &ns, &why) != ERR_OK) {
            gateway->status = GRPC_INVALID_ARGUMENT;
            buf_printf(&gateway->error, "invalid grpc-timeout: %.*s", (int)timeout.len,
                       (const char *)timeout.data);
            finish(gateway);
            return false;
        }
        options.deadline = loop_now(gateway->host->loop) + ns;
    }
    gateway->is_busy = true;
    gateway->call = grpc_local_start(http_request_server(request), &options);
    gateway->is_busy = false;
    if (gateway->has_ended) {
        gateway->call = NULL;
        finish(gateway);
        return false;
    }
    ASSERT(gateway->call != NULL); /* every path of the table has a method */
    return true;
}

/* ---- input ---------------------------------------------------------------------------------- */

void gateway__fail(struct gateway *gateway, enum grpc_status status, const char *text)
{
    if (gateway->call != NULL) {
        grpc_local_cancel(gateway->call, GRPC_CANCELED);
        gateway->call = NULL;
    }
    gateway->has_input_ended = true;
    if (!gateway->has_ended) {
        gateway->has_ended = true;
        gateway->status = status;
        buf_append_str(&gateway->error, text);
    }
    settle(gateway);
}

/* The input makes no sense: before the first message that is the answer, and no line of a stream;
 * later only the end of what the client says, as in etcd. */
static void bad_input(struct gateway *gateway, const struct errbuf *why)
{
    gateway->has_input_ended = true;
    if (gateway->input_count == 0) {
        gateway->is_unread = true;
        gateway__fail(gateway, GRPC_INVALID_ARGUMENT, why->text);
    }
}

/* JSON to protobuf. Pure: on the loop for a small value, on the pool for a large one. */
static FALLIBLE translate(const struct method_spec *row, struct slice text, struct arena *arena,
                          struct slice *out, struct errbuf *why)
{
    struct slice value = SLICE("{}");
    void *message = NULL;
    enum err err = gojson_next(&text, &value, why);
    if (err != ERR_OK && err != ERR_EOF) { /* an empty body is an empty message */
        return err;
    }
    TRY(pbjson_decode(arena, row->request, value, &message, why));
    *out = pb_encode_arena(message, arena);
    return ERR_OK;
}

static void translated(struct gateway *gateway, enum err err, struct slice message,
                       const struct errbuf *why)
{
    if (gateway->call == NULL) {
        return;
    }
    if (err != ERR_OK) {
        bad_input(gateway, why);
        return;
    }
    gateway->input_count++;
    intake_await(&gateway->intake, 0);
    grpc_local_send(gateway->call, message);
}

struct decode {
    struct job job;
    struct gateway *gateway;
    struct buf text;
    struct buf message;
    struct errbuf why;
    enum err err;
};

static bool pump(struct gateway *gateway);

static void decode_run(struct job *job)
{
    struct decode *decode = CONTAINER_OF(job, struct decode, job);
    struct slice message = SLICE_EMPTY;
    struct arena arena; /* Many results can wait for the loop, so they keep nothing else. */
    arena_init(&arena);
    decode->err =
        translate(decode->gateway->row, buf_slice(&decode->text), &arena, &message, &decode->why);
    buf_append_slice(&decode->message, message);
    arena_fini(&arena);
}

static void decode_done(struct job *job)
{
    struct decode *decode = CONTAINER_OF(job, struct decode, job);
    struct gateway *gateway = decode->gateway;
    gateway->decode = NULL;
    gateway->is_busy = true;
    translated(gateway, decode->err, buf_slice(&decode->message), &decode->why);
    gateway->is_busy = false;
    buf_fini(&decode->text);
    buf_fini(&decode->message);
    mem_free(decode);
    pump(gateway);
}

/* One value, or a whole body that is to be one, to the call. Takes the text. */
static void send_text(struct gateway *gateway, struct buf *text)
{
    struct executor *pool = gateway->host->pool;
    struct decode *decode = NEW(struct decode);
    decode->job = (struct job){.run = decode_run, .done = decode_done};
    decode->gateway = gateway;
    decode->text = *text;
    *text = (struct buf){0};
    gateway->decode = decode;
    executor_submit(pool, &decode->job);
}

static void send_value(struct gateway *gateway, struct slice value)
{
    struct arena arena;
    struct slice message = SLICE_EMPTY;
    struct errbuf why = {{0}};
    if (value.len > INLINE_MAX) {
        gateway__admit(gateway);
        if (gateway->call != NULL) {
            struct buf text = {0};
            buf_append_slice(&text, value);
            send_text(gateway, &text);
        }
        return;
    }
    arena_init(&arena);
    enum err err = translate(gateway->row, value, &arena, &message, &why);
    translated(gateway, err, message, &why);
    arena_fini(&arena);
}

/* The next value of the input, if it is whole. */
static bool take_value(struct gateway *gateway)
{
    bool takes_one = gateway->row->kind != GRPC_BIDI;
    struct errbuf why = {{0}};
    struct slice value = SLICE_EMPTY;
    struct slice text = slice_skip(buf_slice(&gateway->input), gateway->input_at);
    if (takes_one && gateway->is_last && text.len > INLINE_MAX) {
        gateway->has_input_ended = true;
        send_text(gateway, &gateway->input);
        return false;
    }
    enum err err = gojson_continue(&gateway->scan, &text, gateway->is_last, &value, &why);
    if (err == ERR_EOF && takes_one && gateway->is_last) {
        err = ERR_OK; /* with nothing */
    } else if (err == ERR_EOF) {
        gojson_init(&gateway->scan);
        gateway->input_at = gateway->input.len; /* blanks */
        return false;
    }
    if (err == ERR_AGAIN && !gateway->is_last) {
        return false;
    }
    gateway->input_at = gateway->input.len - text.len;
    if (err != ERR_OK) {
        bad_input(gateway, &why);
        return false;
    }
    gateway->has_input_ended = takes_one;
    send_value(gateway, value);
    return true;
}

void gateway__admit(struct gateway *gateway)
{
    struct errbuf why;
    uint64_t unfinished = gateway->carried + gateway->input.len;
    uint64_t bytes = unfinished + (gateway->decode == NULL ? 0 : gateway->decode->text.len);
    if (gateway->is_last && gateway->intake.held == 0) {
        return; /* The connection counts a body that came whole. */
    }
    if (intake_hold(&gateway->intake, ADMISSION_VITAL, bytes, &why)) {
        intake_await(&gateway->intake, gateway->decode == NULL ? unfinished : 0);
    } else {
        gateway__fail(gateway, GRPC_RESOURCE_EXHAUSTED, why.text);
    }
}

static void gateway_on_stall(struct intake *intake)
{
    gateway__fail(CONTAINER_OF(intake, struct gateway, intake), GRPC_RESOURCE_EXHAUSTED,
                  INTAKE_STALLED_TEXT);
}

/* Sends what can be sent in this turn. While something must wait, so does what the client still
 * says. False: the gateway is gone. */
static bool pump(struct gateway *gateway)
{
    unsigned left = VALUES_PER_TURN;
    gateway->is_busy = true;
    while (gateway->call != NULL && !gateway->has_input_ended && gateway->decode == NULL &&
           left > 0 && take_value(gateway)) {
        left--;
    }
    gateway->is_waiting = left == 0 && gateway->call != NULL;
    if (gateway->has_input_ended) {
        buf_reset(&gateway->input); /* nobody will look at it */
    } else {
        buf_consume(&gateway->input, gateway->input_at);
    }
    if (gateway->input_at > 0 && gateway->input.cap > 2 * gateway->input.len + IDLE_INPUT_MAX) {
        struct buf rest = {0}; /* An idle stream must not keep the memory of its largest value. */
        buf_append_slice(&rest, buf_slice(&gateway->input));
        buf_fini(&gateway->input);
        gateway->input = rest;
    }
    gateway->input_at = 0;
    gateway__admit(gateway);
    bool is_held = gateway->is_waiting || gateway->decode != NULL;
    if (gateway->is_waiting) {
        loop_task_add(gateway->host->loop, LOOP_INPUT, &gateway->more);
    } else if (!is_held && gateway->input.len > gateway->host->body_max) {
        gateway__fail(gateway, GRPC_RESOURCE_EXHAUSTED,
                      "a JSON message in the request exceeds the size limit");
    }
    if (gateway->call != NULL && !is_held && !gateway->is_closed &&
        (gateway->is_last || gateway->has_input_ended)) {
        gateway->is_closed = true;
        grpc_local_close_send(gateway->call);
    }
    gateway->is_busy = false;
    if (gateway->has_ended) {
        bool is_kept = gateway->decode != NULL;
        settle(gateway);
        return is_kept;
    }
    http_input_pause(gateway->request, is_held);
    return true;
}

static void on_more(struct task *task)
{
    struct gateway *gateway = CONTAINER_OF(task, struct gateway, more);
    gateway->is_waiting = false;
    if (gateway->lacks_memory) {
        gateway__fail(gateway, GRPC_RESOURCE_EXHAUSTED, "");
    } else {
        pump(gateway);
    }
}

bool gateway__input(struct gateway *gateway, struct slice text, bool is_last)
{
    gateway->is_last = is_last;
    if (!gateway->has_input_ended) {
        buf_append_slice(&gateway->input, text);
    }
    return gateway->is_waiting || gateway->decode != NULL || pump(gateway);
}

static void on_body(struct http_request *, struct slice bytes, bool is_last, void *ctx)
{
    gateway__input(ctx, bytes, is_last);
}

void gateway__init(struct gateway *gateway, const struct gateway_host *host,
                   struct http_request *request, const struct method_spec *row,
                   const struct gateway_carrier *carrier)
{
    *gateway = (struct gateway){.request = request, .host = host, .row = row, .carrier = carrier};
    gojson_init(&gateway->scan);
    task_init(&gateway->more, on_more);
    intake_init(&gateway->intake, host->admission, gateway_on_stall);
    pbjson_pieces_init(&gateway->pieces, row->response);
}

void gateway__event(struct http_request *, bool gone, void *ctx)
{
    struct gateway *gateway = ctx;
    if (gone) {
        gateway__fail(gateway, GRPC_CANCELED, "context canceled");
    } else if (gateway->call != NULL) {
        gateway->is_busy = true;
        grpc_local_writable(gateway->call);
        gateway->is_busy = false;
        settle(gateway);
    }
}

/* ---- requests ------------------------------------------------------------------------------- */

bool gateway_is_at(const struct method_spec *row, struct slice path)
{
    return (row->http_path != NULL && slice_eq_str(path, row->http_path)) ||
           (row->http_alias != NULL && slice_eq_str(path, row->http_alias));
}

void gateway_serve(const struct gateway_host *host, struct http_request *request,
                   const struct method_spec *row)
{
    bool is_upgrade = gateway_is_upgrade(request);
    if (row == NULL) {
        gateway_refuse(host, request, GRPC_NOT_FOUND, "Not Found");
        return;
    }
    if (!is_upgrade && !slice_eq_str(http_method(request), "POST")) {
        gateway_refuse(host, request, GRPC_UNIMPLEMENTED, "Method Not Allowed");
        return;
    }
    if (is_upgrade) {
        gateway__upgrade(host, request, row);
        return;
    }
    struct gateway *gateway = ARENA_NEW(http_arena(request), struct gateway);
    gateway__init(gateway, host, request, row, &http_carrier);
    http_on_gone(request, gateway__event, gateway);
    http_on_body(request, on_body, gateway);
    if (gateway__open(gateway)) {
        gateway__input(gateway, http_body(request), !http_body_is_open(request));
    }
}
