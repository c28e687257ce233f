/* Registers the gRPC proxy's services, and forwards the calls that need no handler of their own.
 *
 * A unary call goes through the proxy's client, which waits for a connection, finds a member with a leader, and
 * retries when that is safe. So the proxy's clients do not notice the failure of a member. A response stream is
 * bound to one member, and ends with it. Deadlines and cancellations propagate to the cluster, and errors are
 * returned unchanged. */
#include "proxy/grpc_proxy.h"

#include "client/client_stream.h"
#include "codec/proto/methods.h"
#include "codec/proto/pbwire.h"
#include "proxy/large_response.h"
#include "proxy/leasing.h"
#include "proxy/pacing.h"

/* The proxy serves the methods of codec/proto/methods.def. It forwards those without a row here unchanged. */
static const struct {
    enum rewrite_kind rewrite; /* where the messages have keys, for --namespace (rewrite.h) */
    const struct grpc_handler *handler; /* NULL: the call is forwarded. */
} method_overrides[METHOD_COUNT] = {
    [METHOD_RANGE] = {.rewrite = REWRITE_RANGE},
    [METHOD_PUT] = {.rewrite = REWRITE_PUT},
    [METHOD_DELETE] = {.rewrite = REWRITE_DELETE},
    [METHOD_TXN] = {.rewrite = REWRITE_TXN},
    [METHOD_LEASE_TIME_TO_LIVE] = {.rewrite = REWRITE_LEASE},
    [METHOD_WATCH] = {.handler = &proxy__watch_handler},
    [METHOD_LEASE_KEEP_ALIVE] = {.handler = &proxy__renewal_handler},
    [METHOD_MEMBER_LIST] = {.handler = &proxy__member_list_handler},
};

/* One method as registered with the server. A handler finds it through its call: see binding_of(). */
struct binding {
    const struct method *method;
    enum rewrite_kind rewrite;
    struct rpc_counters *counters;
    struct grpc_method registered; /* Its tag is the binding. */
    struct grpc_service service;
};

/* ---- for all handlers ------------------------------------------------------------------------- */

static const struct binding *binding_of(const struct grpc_call *call)
{
    return grpc_call_method(call)->tag;
}

struct grpc_proxy *proxy__of(const struct grpc_call *call)
{
    return grpc_call_server_ctx(call);
}

void proxy__started(struct grpc_call *call)
{
    rpc_counters_started(binding_of(call)->counters);
}

void proxy__received(struct grpc_call *call)
{
    rpc_counters_received(binding_of(call)->counters);
}

void proxy__sent(struct grpc_call *call)
{
    rpc_counters_sent(binding_of(call)->counters);
}

/* Logs a call, with --experimental-enable-grpc-logging and at debug level. Without the messages:
 * they may hold passwords and secrets. */
static void log_call(struct grpc_call *call, enum grpc_status status)
{
    const struct grpc_proxy *proxy = proxy__of(call);
    LOG_AT(proxy->log, proxy->logs_calls ? LOG_LEVEL_INFO : LOG_LEVEL_DEBUG, "finished a call",
           log_str("method", binding_of(call)->method->spec.grpc_path),
           log_str("remote", grpc_call_peer(call)), log_str("code", grpc_status_name(status)),
           log_duration("took", (int64_t)(loop_now(proxy->loop) - grpc_call_started(call))));
}

void proxy__finish(struct grpc_call *call, uint32_t status, const char *message)
{
    enum grpc_status known = status < GRPC_STATUS_COUNT ? (enum grpc_status)status : GRPC_UNKNOWN;
    log_call(call, known);
    rpc_counters_handled(binding_of(call)->counters, known,
                         loop_now(proxy__of(call)->loop) - grpc_call_started(call));
    grpc_call_finish(call, known, message);
}

void proxy__reply(struct grpc_call *call, struct slice message)
{
    proxy__sent(call);
    grpc_call_send_copy(call, message);
    proxy__finish(call, GRPC_OK, NULL);
}

size_t proxy__metadata(const struct grpc_call *call,
                       struct grpc_metadata out[CLIENT_METADATA_OWN_MAX])
{
    static const char *const names[] = {"token", "authorization", "hasleader"};
    size_t count = 0;
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        struct slice value;
        if (grpc_call_metadata(call, names[i], 0, &value)) {
            out[count++] = (struct grpc_metadata){slice_str(names[i]), value};
        }
    }
    return count;
}

/* Counts the call and rewrites its request for the cluster. Returns false after failing the call for a malformed
 * request. */
static bool begin_call(struct grpc_call *call, struct slice message, struct slice *out)
{
    struct errbuf why;
    proxy__started(call);
    proxy__received(call);
    if (rewrite_request(grpc_call_arena(call), &proxy__of(call)->rewriting,
                        binding_of(call)->rewrite, message, out, &why) == ERR_OK) {
        return true;
    }
    proxy__finish(
        call, GRPC_INTERNAL,
        arena_printf(grpc_call_arena(call), "grpc: error unmarshalling request: %s", why.text));
    return false;
}

/* ---- unary calls ------------------------------------------------------------------------------ */

/* A forwarded unary call. It lives in the call's arena. */
struct unary {
    struct client_call upstream;
    struct grpc_call *call;
    struct grpc_metadata metadata[CLIENT_METADATA_OWN_MAX];
    uint64_t ticket;              /* for range_cache_fill(); 0: do not cache the response */
    struct leased_call *leased;   /* NULL: the leasing cache is not involved */
    struct large_response *large; /* NULL: the response arrives whole, whatever its size. */
};

/* The keys of a RangeRequest, PutRequest or DeleteRangeRequest, which use the same field numbers for them. */
struct key_range {
    struct slice from;
    struct slice end;
    bool is_serializable; /* RangeRequest only */
};

static struct key_range request_keys(struct slice message, enum rewrite_kind kind)
{
    struct pbwire_iter fields = pbwire_iter_init(message);
    struct pbwire_field field;
    struct key_range keys = {0};
    while (pbwire_next(&fields, &field)) {
        if (field.number == 1 && field.type == PBWIRE_BYTES) {
            keys.from = field.bytes;
        } else if (field.number == 2 && field.type == PBWIRE_BYTES && kind != REWRITE_PUT) {
            keys.end = field.bytes;
        } else if (field.number == 7 && kind == REWRITE_RANGE) {
            keys.is_serializable = field.value != 0;
        }
    }
    return keys;
}

/* Invalidates the cache entries that the call may change: the keys of a Put or DeleteRange, and all entries for any
 * other write. It runs both before and after the call. */
static void invalidate_cache(const struct unary *unary)
{
    const struct binding *binding = binding_of(unary->call);
    struct range_cache *cache = proxy__of(unary->call)->cache;
    if (binding->rewrite == REWRITE_PUT || binding->rewrite == REWRITE_DELETE) {
        struct key_range keys = request_keys(unary->upstream.request, binding->rewrite);
        range_cache_forget(cache, keys.from, keys.end);
    } else if (!binding->method->is_repeatable || binding->method->id == METHOD_LEASE_REVOKE) {
        range_cache_forget_all(cache);
    }
}

static void rewrite_and_reply(struct grpc_call *call, struct slice reply)
{
    struct errbuf why;
    if (rewrite_reply(grpc_call_arena(call), proxy__of(call)->rewriting.prefix,
                      binding_of(call)->rewrite, reply, &reply, &why) == ERR_OK) {
        proxy__reply(call, reply);
    } else {
        proxy__finish(call, GRPC_INTERNAL, why.text);
    }
}

/* Serves a read without a token from the range cache or the leasing cache. Returns false on a miss. */
static bool reply_from_cache(struct unary *unary)
{
    struct grpc_call *call = unary->call;
    struct slice request = unary->upstream.request;
    struct slice reply;
    if (binding_of(call)->rewrite != REWRITE_RANGE || grpc_call_token(call).len > 0) {
        return false;
    }
    struct grpc_proxy *proxy = proxy__of(call);
    struct key_range keys = request_keys(request, REWRITE_RANGE);
    bool is_cached =
        keys.is_serializable
            ? range_cache_find(proxy->cache, request, keys.from, keys.end, &reply, &unary->ticket)
            : proxy->leasing != NULL && leasing_find(proxy->leasing, request, &reply);
    if (!is_cached) {
        return false;
    }
    rewrite_and_reply(call, reply);
    return true;
}

static void unary_done(struct client_call *upstream, const struct client_result *result,
                       struct slice reply)
{
    const struct unary *unary = upstream->ctx;
    struct grpc_call *call = unary->call;
    invalidate_cache(unary);
    if (unary->large != NULL && large_response_finish(unary->large, result, reply)) {
        return;
    }
    if (result->status != GRPC_OK) {
        proxy__finish(call, result->status, result->message);
        return;
    }
    if (binding_of(call)->method->id == METHOD_AUTHENTICATE) {
        logins_record(proxy__of(call)->logins, upstream->request, reply);
    }
    range_cache_fill(proxy__of(call)->cache, upstream->request, unary->ticket, reply);
    rewrite_and_reply(call, reply);
}

/* Sends the call to the cluster. A KV call goes through the leasing cache if that takes it, and is otherwise
 * prepared for a response too large to buffer. */
static void start_unary(struct unary *unary)
{
    struct grpc_proxy *proxy = proxy__of(unary->call);
    enum rewrite_kind rewrite = binding_of(unary->call)->rewrite;
    bool is_kv = rewrite != REWRITE_NONE && rewrite != REWRITE_LEASE;
    if (proxy->leasing != NULL && is_kv) {
        unary->leased = leasing_call_start(proxy->leasing, &unary->upstream, rewrite,
                                           grpc_call_token(unary->call).len > 0);
    }
    if (unary->leased == NULL) {
        unary->large = is_kv ? large_response_expect(unary->call, &unary->upstream, rewrite) : NULL;
        client_call_start(proxy->client, &unary->upstream);
    }
}

static void unary_message(struct grpc_call *call, struct slice message)
{
    struct slice request;
    if (!begin_call(call, message, &request)) {
        return;
    }
    struct unary *unary = ARENA_NEW(grpc_call_arena(call), struct unary);
    unary->call = call;
    unary->upstream = (struct client_call){
        .path = binding_of(call)->method->spec.grpc_path,
        .request = request,
        .deadline = grpc_call_deadline(call),
        .is_repeatable = binding_of(call)->method->is_repeatable,
        .metadata = unary->metadata,
        .metadata_count = proxy__metadata(call, unary->metadata),
        .done = unary_done,
        .ctx = unary,
    };
    if (reply_from_cache(unary)) {
        return;
    }
    invalidate_cache(unary);
    grpc_call_set_data(call, unary);
    start_unary(unary);
}

static void unary_cancel(struct grpc_call *call, enum grpc_status)
{
    struct unary *unary = grpc_call_data(call);
    if (unary->leased != NULL) {
        leasing_call_abort(unary->leased);
    } else {
        client_call_abort(&unary->upstream);
    }
}

static const struct grpc_handler unary_handler = {
    .message = unary_message,
    .cancel = unary_cancel,
};

/* ---- response streams ------------------------------------------------------------------------ */

/* A forwarded server-streaming call. It lives in the call's arena. The member's stream is paused while the client
 * does not read, and its HTTP/2 window comes from a budget that all responses share (pacing.h). */
struct forwarded_stream {
    struct client_stream upstream;
    struct pace pace;    /* this stream's share of that budget */
    uint64_t sent_bytes; /* queued for the client so far, whether or not it has read them */
    struct grpc_call *call;
    struct grpc_metadata metadata[CLIENT_METADATA_OWN_MAX];
};

static void forwarded_stream_finish(struct forwarded_stream *forwarded, uint32_t status,
                                    const char *message)
{
    client_stream_cancel(&forwarded->upstream);
    pace_fini(&forwarded->pace);
    proxy__finish(forwarded->call, status, message);
}

static void abort_stalled_stream(struct pace *pace)
{
    forwarded_stream_finish(CONTAINER_OF(pace, struct forwarded_stream, pace), GRPC_UNAVAILABLE,
                            PACING_ABORTED);
}

static void on_upstream_opened(struct client_stream *upstream)
{
    struct forwarded_stream *forwarded = upstream->ctx;
    pace_widen(&forwarded->pace, PACING_FREE_WINDOW);
    grpc_stream_set_window(upstream->stream, forwarded->pace.window);
}

/* Passes a response on to the client, and pauses the member's stream if the client's queue is full. */
static void on_upstream_message(struct client_stream *upstream, struct slice message)
{
    struct forwarded_stream *forwarded = upstream->ctx;
    struct grpc_call *call = forwarded->call;
    uint64_t queued = grpc_call_queued(call);
    bool is_endless = grpc_call_method(call)->is_endless;
    /* Widen the member's window in proportion to what the client has read. Not for an endless stream (Observe): a
     * window never shrinks, so the stream would keep its share of the budget forever. */
    if (!is_endless && forwarded->sent_bytes > queued &&
        pace_widen_for_reader(&forwarded->pace, forwarded->sent_bytes - queued, UINT64_MAX)) {
        grpc_stream_set_window(upstream->stream, forwarded->pace.window);
    }
    forwarded->sent_bytes += message.len;
    proxy__sent(call);
    grpc_call_send_copy(call, message);
    if (!grpc_call_writable(call)) {
        /* Record how much of the member's send queue the paused stream occupies. For an endless stream a member
         * counts only the first response, which has already arrived. */
        pace_wait(&forwarded->pace, is_endless ? 0 : GRPC_SEND_HIGH + message.len);
        client_stream_pause(upstream, true);
    }
}

static void on_upstream_end(struct client_stream *upstream, const struct client_result *result)
{
    forwarded_stream_finish(upstream->ctx, result->status, result->message);
}

static const struct client_stream_handler upstream_handler = {
    .opened = on_upstream_opened,
    .message = on_upstream_message,
    .end = on_upstream_end,
};

static void on_client_request(struct grpc_call *call, struct slice message)
{
    struct slice request;
    if (!begin_call(call, message, &request)) {
        return;
    }
    struct forwarded_stream *forwarded = ARENA_NEW(grpc_call_arena(call), struct forwarded_stream);
    forwarded->call = call;
    pace_init(&forwarded->pace, proxy__of(call)->pacing, abort_stalled_stream);
    forwarded->upstream = (struct client_stream){
        .path = binding_of(call)->method->spec.grpc_path,
        .handler = &upstream_handler,
        .deadline = grpc_call_deadline(call),
        .metadata = forwarded->metadata,
        .metadata_count = proxy__metadata(call, forwarded->metadata),
        .ctx = forwarded,
    };
    grpc_call_set_data(call, forwarded);
    client_stream_open(proxy__of(call)->client, &forwarded->upstream);
    client_stream_send(&forwarded->upstream, request);
    client_stream_close_send(&forwarded->upstream);
}

static void on_client_cancel(struct grpc_call *call, enum grpc_status why)
{
    forwarded_stream_finish(grpc_call_data(call), why, NULL);
}

static void on_client_writable(struct grpc_call *call)
{
    struct forwarded_stream *forwarded = grpc_call_data(call);
    pace_resume(&forwarded->pace);
    client_stream_pause(&forwarded->upstream, false);
}

static const struct grpc_handler stream_handler = {
    .message = on_client_request,
    .cancel = on_client_cancel,
    .writable = on_client_writable,
};

/* ---- registration ------------------------------------------------------------------------------ */

/* Registers a method with its handler from `method_overrides`, or else with a forwarding handler. A method whose
 * keys the proxy cannot rewrite is not served. */
static void add_method(struct grpc_proxy *proxy, struct http_server *server,
                       const struct method *method)
{
    static const char *const kinds[] = {
        [GRPC_UNARY] = "unary",
        [GRPC_SERVER_STREAM] = "server_stream",
        [GRPC_CLIENT_STREAM] = "client_stream",
        [GRPC_BIDI] = "bidi_stream",
    };
    const struct method_spec *spec = &method->spec;
    const struct grpc_handler *handler = method_overrides[method->id].handler;
    enum rewrite_kind rewrite = method_overrides[method->id].rewrite;
    if (method->id == METHOD_MEMBER_LIST && proxy->registry == nullptr) {
        handler = nullptr; /* A proxy that advertises no URL lists the cluster's members. */
    }
    if (handler == NULL && method->has_keys && rewrite == REWRITE_NONE) {
        return; /* Forwarding the call would let a client leave its namespace. */
    }
    if (handler == NULL) {
        /* A stream of requests needs a handler of its own. */
        ASSERT(spec->kind == GRPC_UNARY || spec->kind == GRPC_SERVER_STREAM);
        handler = spec->kind == GRPC_UNARY ? &unary_handler : &stream_handler;
    }
    struct binding *binding = ARENA_NEW(&proxy->arena, struct binding);
    *binding = (struct binding){
        .method = method,
        .rewrite = rewrite,
        .counters =
            rpc_metrics_method(proxy->rpc_metrics, spec->service, spec->name, kinds[spec->kind]),
        .registered = {.name = spec->name,
                       .kind = spec->kind,
                       .handler = handler,
                       .tag = binding,
                       .is_write = method_is_write(method),
                       .is_endless = method->id == METHOD_OBSERVE},
        .service = {.name = spec->service, .methods = &binding->registered, .method_count = 1},
    };
    http_server_service(server, &binding->service);
}

void proxy__add_services(struct grpc_proxy *proxy, struct http_server *server)
{
    for (enum method_id id = METHOD_FIRST; id < METHOD_COUNT; id++) {
        add_method(proxy, server, method_get(id));
    }
}
