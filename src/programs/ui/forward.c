/* Forwards the gRPC calls of the JSON gateway to the cluster.
 *
 * A unary call goes through the client, which waits for a connection and retries repeatable requests. A stream is
 * bound to one member and fails with it; the web UI then reopens it.
 *
 * The gateway trusts the messages that its handlers send. So each response of the cluster is first decoded here, and
 * a malformed one becomes an error that the web UI shows.
 *
 * Here `call` is the browser's side, and `upstream` the call or stream to the cluster. If the web UI was started on
 * a past revision (struct ui_fixed), Range calls are rewritten to read that revision. */
#include "programs/ui/ui_priv.h"

#include "client/cause.h"
#include "client/client_rpc.h"
#include "client/client_stream.h"
#include "codec/proto/pb.h"

#include "rpc.pb-c.h"

#define READ_ONLY                                                                                  \
    "the web UI is read-only: start `etcdctl ui --write` to change keys or the cluster"

static const struct method *method_of(const struct grpc_call *call)
{
    return grpc_call_method(call)->tag;
}

static struct ui *ui_of(const struct grpc_call *call)
{
    return grpc_call_server_ctx(call);
}

static bool is_valid_message(const ProtobufCMessageDescriptor *type, struct slice bytes)
{
    struct arena arena;
    void *decoded = NULL;
    arena_init(&arena);
    enum err err = pb_decode_limits(&arena, type, bytes, CLIENT_REPLY_LIMITS, &decoded, NULL);
    arena_fini(&arena);
    return err == ERR_OK;
}

#define BAD_REPLY "the server's response cannot be decoded as a message of this method"

/* Finishes the call with the cluster's status. Timeouts and oversized responses get advice added to the message. */
static void finish_with_result(struct grpc_call *call, const struct client_result *result)
{
    const char *text = result->message;
    struct buf cause = {0};
    enum grpc_status status = client_result_code(result);
    if (status == GRPC_DEADLINE_EXCEEDED && client_explain_timeout(ui_of(call)->client, &cause)) {
        status = GRPC_UNAVAILABLE;
        text = arena_printf(grpc_call_arena(call), UI_NO_MEMBER "%s", buf_cstr(&cause));
    } else if (result->type == STATUS_GRPC_RECEIVE_LIMIT) {
        text = arena_printf(
            grpc_call_arena(call),
            "%s: request fewer keys, or start etcdctl with a larger --max-recv-bytes", text);
    }
    grpc_call_finish(call, status, text);
    buf_fini(&cause);
}

/* Returns false, after failing the call, if too many calls are in flight. */
static bool admit_or_reject(struct grpc_call *call)
{
    const struct ui *ui = ui_of(call);
    struct http_stats stats;
    http_server_stats(ui->server, &stats);
    if (stats.calls > UI_CALLS_MAX) {
        grpc_call_finish(call, GRPC_RESOURCE_EXHAUSTED, "too many concurrent requests");
        return false;
    }
    return true;
}

/* ---- unary calls ------------------------------------------------------------------------------ */

/* A forwarded unary call, allocated in the call's arena. */
struct unary {
    struct client_call upstream;
    struct grpc_call *call;
};

/* Returns the fixed revision of the web UI for a Range call, and otherwise 0. */
static int64_t fixed_revision(const struct grpc_call *call)
{
    return method_of(call) == method_get(METHOD_RANGE) ? ui_of(call)->options.fixed.revision : 0;
}

/* Makes a Range request without a revision read the fixed one. */
static struct slice request_at_fixed_revision(struct grpc_call *call, struct slice message)
{
    struct arena *arena = grpc_call_arena(call);
    void *decoded = NULL;
    if (fixed_revision(call) == 0 ||
        pb_decode(arena, method_of(call)->spec.request, message, &decoded, NULL) != ERR_OK) {
        return message;
    }
    Etcdserverpb__RangeRequest *range = decoded;
    range->revision = range->revision > 0 ? range->revision : fixed_revision(call);
    return pb_encode_arena(range, arena);
}

/* Puts the fixed revision into the header of a Range response, where the server has its latest. */
static struct slice response_at_fixed_revision(struct grpc_call *call, struct slice reply)
{
    struct arena *arena = grpc_call_arena(call);
    void *decoded = NULL;
    if (fixed_revision(call) == 0 ||
        client_rpc_decode(arena, METHOD_RANGE, reply, &decoded, NULL) != ERR_OK) {
        return reply;
    }
    Etcdserverpb__RangeResponse *range = decoded;
    if (range->header != NULL) {
        range->header->revision = fixed_revision(call);
    }
    return pb_encode_arena(range, arena);
}

static void unary_done(struct client_call *upstream, const struct client_result *result,
                       struct slice reply)
{
    struct grpc_call *call = ((struct unary *)upstream->ctx)->call;
    if (result->status != GRPC_OK) {
        finish_with_result(call, result);
    } else if (is_valid_message(method_of(call)->spec.response, reply)) {
        grpc_call_send_copy(call, response_at_fixed_revision(call, reply));
        grpc_call_finish(call, GRPC_OK, NULL);
    } else {
        grpc_call_finish(call, GRPC_INTERNAL, BAD_REPLY);
    }
}

/* Returns the browser's deadline, limited by --command-timeout unless the method is long-running. */
static mono_ns deadline_of(const struct grpc_call *call)
{
    const struct ui *ui = ui_of(call);
    mono_ns timeout_deadline = method_of(call)->is_long_running || ui->options.timeout_ns == 0
                                   ? UINT64_MAX
                                   : loop_now(ui->options.loop) + ui->options.timeout_ns;
    mono_ns requested = grpc_call_deadline(call);
    return MIN(requested, timeout_deadline);
}

static void unary_message(struct grpc_call *call, struct slice message)
{
    struct ui *ui = ui_of(call);
    const struct method *method = method_of(call);
    if (!admit_or_reject(call)) {
        return;
    }
    if (!ui->options.may_write && method->access == METHOD_ACCESS_BY_MESSAGE &&
        !ui_message_reads(method, message)) {
        grpc_call_finish(call, GRPC_PERMISSION_DENIED, READ_ONLY);
        return;
    }
    struct unary *unary = ARENA_NEW(grpc_call_arena(call), struct unary);
    unary->call = call;
    unary->upstream = (struct client_call){
        .path = method->spec.grpc_path,
        .request = request_at_fixed_revision(call, message),
        .deadline = deadline_of(call),
        .is_repeatable = method->is_repeatable,
        .done = unary_done,
        .ctx = unary,
    };
    grpc_call_set_data(call, unary);
    client_call_start(ui->client, &unary->upstream);
}

static void unary_cancel(struct grpc_call *call, enum grpc_status)
{
    client_call_abort(&((struct unary *)grpc_call_data(call))->upstream);
}

static const struct grpc_handler unary_handler = {
    .message = unary_message,
    .cancel = unary_cancel,
};
static const struct grpc_handler password_handler = {
    .message = unary_message,
    .cancel = unary_cancel,
    .has_secret = true,
};

/* ---- streams: each direction pauses its sender while its receiver is not writable ------------- */

/* A forwarded stream, allocated in the call's arena. */
struct forwarded_stream {
    struct client_stream upstream;
    struct grpc_call *call;
};

static void upstream_message(struct client_stream *upstream, struct slice message)
{
    struct grpc_call *call = ((struct forwarded_stream *)upstream->ctx)->call;
    if (!is_valid_message(method_of(call)->spec.response, message)) {
        client_stream_cancel(upstream);
        grpc_call_finish(call, GRPC_INTERNAL, BAD_REPLY);
        return;
    }
    grpc_call_send_copy(call, message);
    if (!grpc_call_writable(call)) {
        client_stream_pause(upstream, true);
    }
}

static void upstream_end(struct client_stream *upstream, const struct client_result *result)
{
    finish_with_result(((struct forwarded_stream *)upstream->ctx)->call, result);
}

static void upstream_writable(struct client_stream *upstream)
{
    grpc_call_pause(((struct forwarded_stream *)upstream->ctx)->call, false);
}

static const struct client_stream_handler upstream_events = {
    .message = upstream_message,
    .end = upstream_end,
    .writable = upstream_writable,
};

/* Opens the stream to the cluster. Returns NULL if the call was rejected. */
static struct forwarded_stream *forwarded_stream_open(struct grpc_call *call)
{
    if (!admit_or_reject(call)) {
        return NULL;
    }
    struct forwarded_stream *stream = ARENA_NEW(grpc_call_arena(call), struct forwarded_stream);
    stream->call = call;
    stream->upstream = (struct client_stream){
        .path = method_of(call)->spec.grpc_path,
        .handler = &upstream_events,
        .deadline = grpc_call_deadline(call),
        .requires_leader = true,
        .ctx = stream,
    };
    grpc_call_set_data(call, stream);
    client_stream_open(ui_of(call)->client, &stream->upstream);
    return stream;
}

static void stream_start(struct grpc_call *call)
{
    forwarded_stream_open(call);
}

static void stream_message(struct grpc_call *call, struct slice message)
{
    struct client_stream *upstream = &((struct forwarded_stream *)grpc_call_data(call))->upstream;
    client_stream_send(upstream, message);
    if (!client_stream_writable(upstream)) {
        grpc_call_pause(call, true);
    }
}

static void stream_half_close(struct grpc_call *call)
{
    client_stream_close_send(&((struct forwarded_stream *)grpc_call_data(call))->upstream);
}

static void stream_cancel(struct grpc_call *call, enum grpc_status why)
{
    client_stream_cancel(&((struct forwarded_stream *)grpc_call_data(call))->upstream);
    grpc_call_finish(call, why, NULL);
}

static void stream_writable(struct grpc_call *call)
{
    client_stream_pause(&((struct forwarded_stream *)grpc_call_data(call))->upstream, false);
}

static const struct grpc_handler bidi_handler = {
    .start = stream_start,
    .message = stream_message,
    .half_close = stream_half_close,
    .cancel = stream_cancel,
    .writable = stream_writable,
};

/* Forwards the single request of a server-streaming call. */
static void server_stream_message(struct grpc_call *call, struct slice message)
{
    struct forwarded_stream *stream = forwarded_stream_open(call);
    if (stream != NULL) {
        client_stream_send(&stream->upstream, message);
        client_stream_close_send(&stream->upstream);
    }
}

static const struct grpc_handler server_stream_handler = {
    .message = server_stream_message,
    .cancel = stream_cancel,
    .writable = stream_writable,
};

/* ---- registration ------------------------------------------------------------------------------ */

struct ui_services {
    struct grpc_method methods[METHOD_COUNT];
    struct grpc_service services[METHOD_COUNT];
};

static const struct grpc_handler *handler_of(const struct method_spec *spec)
{
    return spec->kind == GRPC_BIDI            ? &bidi_handler
           : spec->kind == GRPC_SERVER_STREAM ? &server_stream_handler
           : pb_has_password(spec->request)   ? &password_handler
                                              : &unary_handler;
}

/* Registers each method that has a gateway path, as a service of its own. */
void ui__add_services(struct ui *ui)
{
    ui->services = ARENA_NEW(&ui->arena, struct ui_services);
    for (enum method_id i = METHOD_FIRST; i < METHOD_COUNT; i++) {
        const struct method *method = method_get(i);
        if (method->spec.http_path == NULL) {
            continue;
        }
        struct grpc_method *registered = &ui->services->methods[i];
        *registered = (struct grpc_method){
            .name = method->spec.name,
            .kind = method->spec.kind,
            .handler = handler_of(&method->spec),
            .tag = method,
        };
        ui->services->services[i] = (struct grpc_service){
            .name = method->spec.service, .methods = registered, .method_count = 1};
        http_server_service(ui->server, &ui->services->services[i]);
    }
}

/* Serves a POST to /v3/, unless it is a write and the web UI is read-only. */
void ui__call(struct ui *ui, struct http_request *request)
{
    const struct method *method = ui_method_at(http_path(request));
    if (method != NULL && method->access == METHOD_ACCESS_WRITE && !ui->options.may_write) {
        gateway_refuse(&ui->gateway, request, GRPC_PERMISSION_DENIED, READ_ONLY);
        return;
    }
    gateway_serve(&ui->gateway, request, method == NULL ? NULL : &method->spec);
}
