/* GET /v2/keys/…?wait=true: the response header is sent immediately, and the body when an event occurs. With
 * stream=true all later events follow, one per line.
 *
 * The watch of a slow client ends when EVENTS_MAX events are queued for a full socket. Compatibility: upstream's
 * channel has the same capacity.
 *
 * The v2 store keeps too little history to slow a stream, so a stream that exceeds a limit on bytes read or on
 * memory ends too.
 *
 * The permission is checked again before each event; without it the response ends.
 *
 * v2__watch() first waits for the client's rate limits, and start_watch() then starts the watch. */
#include "api/v2http/v2_priv.h"
#include "api/v3rpc/rpc_priv.h"

#include <inttypes.h>

#define EVENTS_MAX 100

struct watch_call {
    const struct web *web;
    struct http_request *http;
    struct v2_access *access;
    struct v2_watcher watcher;
    struct rpc_lasting lasting; /* the hook that ends the call at shutdown */
    struct limit_stream limit;  /* counts the watcher and its bytes against the client's limits */
    struct limit_waiter waiter; /* the delay before the watch starts */
    struct slice path;          /* in the request's arena */
    uint64_t since;             /* waitIndex */
    unsigned queued_events;     /* events queued since the response was last writable */
};

static void unwatch(struct watch_call *call)
{
    v2store_unwatch(server_v2store(call->web->api->server), &call->watcher);
    rpc__lasting_end(&call->lasting);
    limit_stream_end(&call->limit);
}

static void end_watch(struct watch_call *call)
{
    unwatch(call);
    http_reply_end(call->http); /* frees the call */
}

static void on_event(struct v2_watcher *watcher, const struct v2_event *event)
{
    struct watch_call *call = CONTAINER_OF(watcher, struct watch_call, watcher);
    struct buf text = {0};
    call->queued_events = http_reply_writable(call->http) ? 0 : call->queued_events + 1;
    if (call->queued_events > EVENTS_MAX || !v2_access_still_allows(call->access)) {
        end_watch(call);
        return;
    }
    v2_event_write(event, SLICE(V2_KEYS), &text);
    buf_append_byte(&text, '\n');
    if (!admission_may_take(call->web->api->options.admission, text.len, NULL)) {
        buf_fini(&text);
        unwatch(call);
        /* Out of memory. Abort, because clients would mistake a clean end for a poll without events. */
        http_reply_abort(call->http);
        return;
    }
    http_reply_write(call->http, buf_slice(&text));
    limit_stream_charge(&call->limit, text.len);
    buf_fini(&text);
    if (!watcher->is_stream || !limit_stream_may_send(&call->limit)) {
        end_watch(call);
    }
}

static void on_writable_or_gone(struct http_request *, bool is_gone, void *ctx)
{
    struct watch_call *call = ctx;
    call->queued_events = 0;
    if (is_gone) {
        end_watch(call);
    }
}

static void on_stop(struct rpc_lasting *lasting, enum status)
{
    end_watch(CONTAINER_OF(lasting, struct watch_call, lasting));
}

/* Registers the watcher and sends the response header. Responds with 429 instead if there is a `rejection`, or the
 * client has too many watchers or connections. */
static void start_watch(struct limit_waiter *waiter, const struct errbuf *rejection)
{
    struct watch_call *call = CONTAINER_OF(waiter, struct watch_call, waiter);
    const struct web *web = call->web;
    struct http_request *request = call->http;
    struct server *server = web->api->server;
    struct arena *arena = http_arena(request);
    struct v2_outcome outcome = {0};
    const struct caller caller = v2_access_caller(call->access);
    struct errbuf why;
    rpc__lasting_end(&call->lasting);
    http_on_gone(request, NULL, NULL);
    if (rejection != NULL ||
        !limit_stream_admit(&call->limit, &web->api->limits, &caller, NULL, &why)) {
        limit_stream_end(&call->limit);
        v2__reply_limited(web, request, rejection != NULL ? rejection->text : why.text);
        return;
    }
    limit_stream_add_watcher(&call->limit);
    v2store_watch(server_v2store(server), call->path, call->since, &call->watcher, &outcome);
    if (outcome.error != V2_OK) {
        limit_stream_end(&call->limit);
        v2__reply_error(web, request, outcome.error, buf_cstr(&outcome.cause), outcome.index);
        v2_outcome_fini(&outcome);
        return;
    }
    const char *index = arena_printf(arena, "%" PRIu64, outcome.index);
    const char *raft_index = arena_printf(arena, "%" PRIu64, server_commit_index(server));
    const char *raft_term = arena_printf(arena, "%" PRIu64, server_header(server).raft_term);
    const struct http_field fields[] = {
        {SLICE("Content-Type"), SLICE("application/json")},
        {SLICE("X-Etcd-Cluster-Id"), v2__cluster_id(web, request)},
        {SLICE("X-Etcd-Index"), slice_str(index)},
        {SLICE("X-Raft-Index"), slice_str(raft_index)},
        {SLICE("X-Raft-Term"), slice_str(raft_term)},
    };
    api__lasting_begin(web->api, &call->lasting, on_stop);
    v2_outcome_fini(&outcome);
    web__reply_begin(web, request, 200, fields, ARRAY_LEN(fields), on_writable_or_gone, call);
}

/* Rejects a watch that is still delayed when its client disconnects or the server stops. */
static void cancel_delayed(struct watch_call *call)
{
    struct errbuf why;
    (void)errf(&why, ERR_AGAIN, "%s", status_row(STATUS_LIMIT_EXCEEDED)->text);
    limit_waiter_cancel(&call->waiter);
    start_watch(&call->waiter, &why);
}

static void delayed_on_http(struct http_request *, bool is_gone, void *ctx)
{
    if (is_gone) {
        cancel_delayed(ctx);
    }
}

static void delayed_on_stop(struct rpc_lasting *lasting, enum status)
{
    cancel_delayed(CONTAINER_OF(lasting, struct watch_call, lasting));
}

void v2__watch(struct v2_access *access, struct slice path, bool is_stream, uint64_t since)
{
    struct api *api = access->web->api;
    struct arena *arena = http_arena(access->http);
    struct watch_call *call = ARENA_NEW(arena, struct watch_call);
    const struct caller caller = v2_access_caller(access);
    struct errbuf why;
    *call = (struct watch_call){
        .web = access->web,
        .http = access->http,
        .access = access,
        .watcher = {.on_event = on_event,
                    .is_recursive = access->is_recursive,
                    .is_stream = is_stream},
        .waiter = {.done = start_watch},
        .path = slice_of(arena_dup(arena, path.data, path.len), path.len),
        .since = since,
    };
    /* The events of a v2 watch cannot be throttled, so the watch starts only when the client is within its limit on
     * bytes read. */
    enum limit_verdict verdict = limits_await_read(&api->limits, &caller, &call->waiter, &why);
    if (verdict == LIMIT_DELAYED) {
        api__lasting_begin(api, &call->lasting, delayed_on_stop);
        http_on_gone(call->http, delayed_on_http, call);
    } else {
        start_watch(&call->waiter, verdict == LIMIT_REJECTED ? &why : NULL);
    }
}
