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
    enum rewrite_kind keys;
    const struct grpc_handler *handler; /* NULL: the call is forwarded. */
} treatments[METHOD_COUNT] = {
    [METHOD_RANGE] = {.keys = REWRITE_RANGE},
    [METHOD_PUT] = {.keys = REWRITE_PUT},
    [METHOD_DELETE] = {.keys = REWRITE_DELETE},
    [METHOD_TXN] = {.keys = REWRITE_TXN},
    [METHOD_LEASE_TIME_TO_LIVE] = {.keys = REWRITE_LEASE},
    [METHOD_WATCH] = {.handler = &proxy__watch_handler},
    [METHOD_LEASE_KEEP_ALIVE] = {.handler = &proxy__renewal_handler},
    [METHOD_MEMBER_LIST] = {.handler = &proxy__member_list_handler},
};

struct binding {
    const struct method *method;
    enum rewrite_kind keys;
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
static bool prepare(struct grpc_call *call, struct slice message, struct slice *out)
{
    struct errbuf why;
    proxy__started(call);
    proxy__received(call);
    if (rewrite_request(grpc_call_arena(call), &proxy__of(call)->rewriting, binding_of(call)->keys,
                        message, out, &why) == ERR_OK) {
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
struct keys {
    struct slice from;
    struct slice end;
    bool is_serializable; /* RangeRequest only */
};

static struct keys keys_of(struct slice message, enum rewrite_kind kind)
{
    struct pbwire_iter fields = pbwire_iter_init(message);
    struct pbwire_field field;
    struct keys keys = {0};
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

/* Invalidates the cache entries that the call may change. It runs both before and after the call. */
static void forget_changed(const struct unary *unary)
{
    const struct binding *binding = binding_of(unary->call);
    struct range_cache *cache = proxy__of(unary->call)->cache;
    if (binding->keys == REWRITE_PUT || binding->keys == REWRITE_DELETE) {
        struct keys keys = keys_of(unary->upstream.request, binding->keys);
        range_cache_forget(cache, keys.from, keys.end);
    } else if (!binding->method->is_repeatable || binding->method->id == METHOD_LEASE_REVOKE) {
        range_cache_forget_all(cache);
    }
}

static void reply_with(struct grpc_call *call, struct slice reply)
{
    struct errbuf why;
    if (rewrite_reply(grpc_call_arena(call), proxy__of(call)->rewriting.prefix,
                      binding_of(call)->keys, reply, &reply, &why) == ERR_OK) {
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
    if (binding_of(call)->keys != REWRITE_RANGE || grpc_call_token(call).len > 0) {
        return false;
    }
    struct grpc_proxy *proxy = proxy__of(call);
    struct keys keys = keys_of(request, REWRITE_RANGE);
    bool is_known =
        keys.is_serializable
            ? range_cache_find(proxy->cache, request, keys.from, keys.end, &reply, &unary->ticket)
            : proxy->leasing != NULL && leasing_find(proxy->leasing, request, &reply);
    if (!is_known) {
        return false;
    }
    reply_with(call, reply);
    return true;
}

static void unary_done(struct client_call *upstream, const struct client_result *result,
                       struct slice reply)
{
    const struct unary *unary = upstream->ctx;
    struct grpc_call *call = unary->call;
    forget_changed(unary);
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
    reply_with(call, reply);
}

static void start_unary(struct unary *unary)
{
    struct grpc_proxy *proxy = proxy__of(unary->call);
    enum rewrite_kind keys = binding_of(unary->call)->keys;
    bool is_kv = keys != REWRITE_NONE && keys != REWRITE_LEASE;
    if (proxy->leasing != NULL && is_kv) {
        unary->leased = leasing_call_start(proxy->leasing, &unary->upstream, keys,
                                           grpc_call_token(unary->call).len > 0);
    }
    if (unary->leased == NULL) {
        unary->large = is_kv ? large_response_expect(unary->call, &unary->upstream, keys) : NULL;
        client_call_start(proxy->client, &unary->upstream);
    }
}

static void unary_message(struct grpc_call *call, struct slice message)
{
    struct slice request;
    if (!prepare(call, message, &request)) {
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
    forget_changed(unary);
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

/* A forwarded server-streaming call. It lives in the call's arena. */
struct replies {
    struct client_stream upstream;
    struct pace pace;
    uint64_t sent_bytes;
    struct grpc_call *call;
    struct grpc_metadata metadata[CLIENT_METADATA_OWN_MAX];
};

static void replies_finish(struct replies *replies, uint32_t status, const char *message)
{
    client_stream_cancel(&replies->upstream);
    pace_fini(&replies->pace);
    proxy__finish(replies->call, status, message);
}

static void replies_abort(struct pace *pace)
{
    replies_finish(CONTAINER_OF(pace, struct replies, pace), GRPC_UNAVAILABLE, PACING_ABORTED);
}

static void replies_opened(struct client_stream *upstream)
{
    struct replies *replies = upstream->ctx;
    pace_widen(&replies->pace, PACING_FREE_WINDOW);
    grpc_stream_set_window(upstream->stream, replies->pace.window);
}

static void replies_message(struct client_stream *upstream, struct slice message)
{
    struct replies *replies = upstream->ctx;
    struct grpc_call *call = replies->call;
    uint64_t queued = grpc_call_queued(call);
    bool is_endless = grpc_call_method(call)->is_endless;
    /* A window never shrinks, so an endless stream would keep its share of the budget. */
    if (!is_endless && replies->sent_bytes > queued &&
        pace_follow(&replies->pace, replies->sent_bytes - queued, UINT64_MAX)) {
        grpc_stream_set_window(upstream->stream, replies->pace.window);
    }
    replies->sent_bytes += message.len;
    proxy__sent(call);
    grpc_call_send_copy(call, message);
    if (!grpc_call_writable(call)) {
        /* A member counts only the first response of an endless stream, and that has arrived. */
        pace_wait(&replies->pace, is_endless ? 0 : GRPC_SEND_HIGH + message.len);
        client_stream_pause(upstream, true);
    }
}

static void replies_end(struct client_stream *upstream, const struct client_result *result)
{
    replies_finish(upstream->ctx, result->status, result->message);
}

static const struct client_stream_handler replies_events = {
    .opened = replies_opened,
    .message = replies_message,
    .end = replies_end,
};

static void stream_message(struct grpc_call *call, struct slice message)
{
    struct slice request;
    if (!prepare(call, message, &request)) {
        return;
    }
    struct replies *replies = ARENA_NEW(grpc_call_arena(call), struct replies);
    replies->call = call;
    pace_init(&replies->pace, proxy__of(call)->pacing, replies_abort);
    replies->upstream = (struct client_stream){
        .path = binding_of(call)->method->spec.grpc_path,
        .handler = &replies_events,
        .deadline = grpc_call_deadline(call),
        .metadata = replies->metadata,
        .metadata_count = proxy__metadata(call, replies->metadata),
        .ctx = replies,
    };
    grpc_call_set_data(call, replies);
    client_stream_open(proxy__of(call)->client, &replies->upstream);
    client_stream_send(&replies->upstream, request);
    client_stream_close_send(&replies->upstream);
}

static void stream_cancel(struct grpc_call *call, enum grpc_status why)
{
    replies_finish(grpc_call_data(call), why, NULL);
}

static void stream_writable(struct grpc_call *call)
{
    struct replies *replies = grpc_call_data(call);
    pace_resume(&replies->pace);
    client_stream_pause(&replies->upstream, false);
}

static const struct grpc_handler stream_handler = {
    .message = stream_message,
    .cancel = stream_cancel,
    .writable = stream_writable,
};

/* ---- registration ------------------------------------------------------------------------------ */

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
    const struct grpc_handler *handler = treatments[method->id].handler;
    enum rewrite_kind keys = treatments[method->id].keys;
    if (method->id == METHOD_MEMBER_LIST && proxy->registry == nullptr) {
        handler = nullptr; /* A proxy that advertises no URL lists the cluster's members. */
    }
    if (handler == NULL && method->has_keys && keys == REWRITE_NONE) {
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
        .keys = keys,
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
