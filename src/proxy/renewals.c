/* etcdserverpb.Lease/LeaseKeepAlive in the proxy: the renewals of many clients share one stream to the cluster.
 * Renewals of a lease that arrive while one is in flight are combined into the next request. They cannot share
 * the one in flight, because a client counts the TTL from its own request.
 *
 * Each token has its own stream, so that the cluster sees who renews. A failed stream is reopened as
 * client/recovery.h specifies, and requests without a response are resent, since renewing twice is harmless.
 *
 *   renewal_client  one client's stream. It has a waiter for each of its pending requests.
 *   renewal         one request in flight to the cluster, for one lease. Its response goes to all its waiters.
 *   renewal_stream  the stream to the cluster that carries the renewals of all clients with the same token. */
#include "proxy/grpc_proxy.h"

#include "base/mem.h"
#include "client/client_stream.h"
#include "codec/proto/methods.h"
#include "codec/proto/pb.h"
#include "codec/proto/status.h"
#include "proxy/leader_watch.h"
#include "rpc.pb-c.h"

/* A stream without a response for this long moves to another member, even if its own is not stalled.
 * The usual limit of an attempt would outlast short leases. */
#define SILENCE_NS (2 * NS_PER_SEC)
/* A client is not read while its pending renewals use this much memory. The limit allows about
 * 16,000, or 160,000 per second at a round trip of 100 ms. */
#define WAITING_BYTES_MAX ((size_t)2 * 1024 * 1024)
#define WAITER_BYTES (sizeof(struct waiter) + sizeof(struct renewal))
#define URGENCY 1 /* RFC 9218: small and urgent, as at a member */

struct renewals {
    struct grpc_proxy *proxy;
    struct list streams;
    struct task close_unused_streams; /* closes the streams without clients */
};

/* A stream of renewals to the cluster, with one token. */
struct renewal_stream {
    struct list link;
    struct renewals *renewals;
    struct client_stream upstream;
    struct buf token;
    struct grpc_metadata token_metadata;
    struct list clients;
    struct list renewals_sent; /* the oldest first */
    struct map leases;         /* lease ID -> struct renewal */
    struct timer timer;        /* reopens the stream, or detects that it is silent */
    struct arena arena;
    struct client_recovery recovery; /* counts failures since the last response */
    bool is_established;             /* The cluster has responded at least once. */
};

/* The renewal of one lease, from the request to the response. */
struct renewal {
    struct list link;
    struct map_node node;
    int64_t lease;
    struct list waiting; /* the waiters that get the response to the request in flight */
    /* waiters that came after the request was sent, and need the next one */
    struct list next_waiters;
};

struct renewal_client {
    struct list link;
    struct renewal_stream *stream;
    struct grpc_call *call;
    /* ends the stream if it requires a leader and there is none */
    struct leader_dependent leader;
    struct list waiting;
    size_t waiting_count;
    /* The client sends no more; its stream ends after the last response. */
    bool is_half_closed;
    bool is_paused;
};

/* One request of a client. */
struct waiter {
    struct list link;        /* renewal->waiting or renewal->next_waiters */
    struct list client_link; /* client->waiting */
    struct renewal_client *client;
};

static uint64_t lease_hash(int64_t lease)
{
    return (uint64_t)lease * 0x9e3779b97f4a7c15u;
}

static bool lease_eq(const struct map_node *node, const void *key)
{
    return CONTAINER_OF_CONST(node, struct renewal, node)->lease == *(const int64_t *)key;
}

static struct renewal *find_renewal(const struct renewal_stream *stream, int64_t lease)
{
    struct map_node *node = map_find(&stream->leases, lease_hash(lease), lease_eq, &lease);
    return node == NULL ? NULL : CONTAINER_OF(node, struct renewal, node);
}

static void waiter_free(struct waiter *waiter)
{
    waiter->client->waiting_count--;
    list_del(&waiter->link);
    list_del(&waiter->client_link);
    mem_free(waiter);
}

/* ---- to the cluster -------------------------------------------------------------------------- */

static void send_request(struct renewal_stream *stream, int64_t lease)
{
    Etcdserverpb__LeaseKeepAliveRequest request = ETCDSERVERPB__LEASE_KEEP_ALIVE_REQUEST__INIT;
    struct buf message = {0};
    request.id = lease;
    pb_encode(&request, &message);
    client_stream_send(&stream->upstream, buf_slice(&message));
    buf_fini(&message);
}

static void restart_silence_timer(struct renewal_stream *stream)
{
    struct loop *loop = stream->renewals->proxy->loop;
    timer_start(loop, &stream->timer, loop_now(loop) + SILENCE_NS);
}

/* Moves the next waiters to `waiting`, before the renewal is sent again. If no client waits for it, frees it and
 * returns false. */
static bool renewal_restart_or_free(struct renewal_stream *stream, struct renewal *renewal)
{
    list_splice(&renewal->waiting, &renewal->next_waiters);
    if (!list_empty(&renewal->waiting)) {
        return true;
    }
    map_remove(&stream->leases, &renewal->node);
    list_del(&renewal->link);
    mem_free(renewal);
    return false;
}

/* Opens the stream to the cluster and sends all renewals that still have waiters, unless there are none. */
static void open_stream(struct renewal_stream *stream)
{
    LIST_FOR_EACH (&stream->renewals_sent, node) {
        renewal_restart_or_free(stream, CONTAINER_OF(node, struct renewal, link));
    }
    if (list_empty(&stream->renewals_sent)) {
        return;
    }
    client_stream_open(stream->renewals->proxy->client, &stream->upstream);
    LIST_FOR_EACH (&stream->renewals_sent, node) {
        send_request(stream, CONTAINER_OF(node, struct renewal, link)->lease);
    }
    restart_silence_timer(stream);
}

/* Reopens the stream: after the backoff if it is closed, or after SILENCE_NS if it is open with renewals in flight
 * and another member may be available. */
static void on_timer(struct timer *timer)
{
    struct renewal_stream *stream = CONTAINER_OF(timer, struct renewal_stream, timer);
    if (client_stream_is_open(&stream->upstream)) {
        if (list_empty(&stream->renewals_sent) || !stream->renewals->proxy->can_fail_over) {
            return;
        }
        client_stream_cancel(&stream->upstream);
    }
    open_stream(stream);
}

/* Registers a client's request, and sends a renewal unless one for this lease is already pending. */
static void add_waiter(struct renewal_client *client, int64_t lease)
{
    struct renewal_stream *stream = client->stream;
    struct renewal *renewal = find_renewal(stream, lease);
    struct waiter *waiter = NEW(struct waiter);
    bool is_new = renewal == NULL;
    if (is_new) {
        renewal = NEW(struct renewal);
        renewal->lease = lease;
        list_init(&renewal->link);
        list_init(&renewal->waiting);
        list_init(&renewal->next_waiters);
        map_insert(&stream->leases, &renewal->node, lease_hash(lease));
        list_add_tail(&stream->renewals_sent, &renewal->link);
    }
    waiter->client = client;
    list_init(&waiter->link);
    list_init(&waiter->client_link);
    list_add_tail(is_new ? &renewal->waiting : &renewal->next_waiters, &waiter->link);
    list_add_tail(&client->waiting, &waiter->client_link);
    client->waiting_count++;
    if (is_new && client_stream_is_open(&stream->upstream)) {
        send_request(stream, lease);
        if (stream->renewals_sent.next == &renewal->link) { /* the only renewal in flight */
            restart_silence_timer(stream);
        }
    } else if (is_new && !timer_running(&stream->timer)) { /* no backoff is in progress */
        open_stream(stream);
    }
}

/* ---- clients --------------------------------------------------------------------------------- */

static void renewal_client_free(struct renewal_client *client)
{
    struct renewals *renewals = client->stream->renewals;
    LIST_FOR_EACH (&client->waiting, node) {
        waiter_free(CONTAINER_OF(node, struct waiter, client_link));
    }
    leader_dependent_fini(&client->leader);
    list_del(&client->link);
    mem_free(client);
    loop_task_add(renewals->proxy->loop, LOOP_CLOSE, &renewals->close_unused_streams);
}

/* Pauses a client's input while it has too many pending renewals or unread responses. Call this last: resuming
 * may deliver messages that free the client. */
static void update_pause(struct renewal_client *client)
{
    bool is_full = client->waiting_count * WAITER_BYTES >= WAITING_BYTES_MAX ||
                   !grpc_call_writable(client->call);
    if (is_full != client->is_paused) {
        client->is_paused = is_full;
        grpc_call_pause(client->call, is_full);
    }
}

static void client_end(struct renewal_client *client, uint32_t status, const char *message)
{
    struct grpc_call *call = client->call;
    renewal_client_free(client);
    proxy__finish(call, status, message);
}

/* ---- from the cluster ------------------------------------------------------------------------ */

/* Ends the clients that wait for the oldest renewal. A member responds in order, so that is the one it has denied. */
static void end_denied_clients(struct renewal_stream *stream, const struct client_result *result)
{
    struct renewal *renewal = CONTAINER_OF(stream->renewals_sent.next, struct renewal, link);
    while (!list_empty(&renewal->waiting)) {
        client_end(CONTAINER_OF(renewal->waiting.next, struct waiter, link)->client, result->status,
                   result->message);
    }
}

/* Handles the end of the stream to the cluster. A denied renewal ends only its own clients, and a transient failure
 * none. Any other failure ends all, including a rejected token, which the proxy cannot replace. The timer then
 * reopens the stream for the remaining waiters. */
static void on_end(struct client_stream *upstream, const struct client_result *result)
{
    struct renewal_stream *stream = upstream->ctx;
    struct grpc_proxy *proxy = stream->renewals->proxy;
    uint64_t pause_ns = 0;
    if (result->status == GRPC_PERMISSION_DENIED && !list_empty(&stream->renewals_sent)) {
        end_denied_clients(stream, result);
    } else if (result->failure != CLIENT_FAILURE_TOKEN && /* Only the clients can log in. */
               client_recovery_count_failure(&stream->recovery, result->failure,
                                             stream->is_established)) {
        pause_ns = client_recovery_pause_ns(proxy->client, stream->recovery.failures);
    } else {
        LIST_FOR_EACH (&stream->clients, node) {
            client_end(CONTAINER_OF(node, struct renewal_client, link), result->status,
                       result->message);
        }
    }
    timer_start(proxy->loop, &stream->timer, loop_now(proxy->loop) + pause_ns);
}

/* Sends the cluster's response to the renewal's waiters, and renews again for those that came too late for it. */
static void respond_to_waiters(struct renewal_stream *stream, struct renewal *renewal,
                               struct slice message)
{
    struct list served;
    list_init(&served);
    list_splice(&served, &renewal->waiting);
    if (renewal_restart_or_free(stream, renewal)) {
        list_del(&renewal->link);
        list_add_tail(&stream->renewals_sent, &renewal->link);
        send_request(stream, renewal->lease);
    }
    /* Pop one waiter at a time: a resumed client may be ended by its next message, which frees its other
     * waiters. */
    for (struct list *node = list_pop(&served); node != NULL; node = list_pop(&served)) {
        struct waiter *waiter = CONTAINER_OF(node, struct waiter, link);
        struct renewal_client *client = waiter->client;
        proxy__sent(client->call);
        grpc_call_send_copy(client->call, message);
        waiter_free(waiter);
        if (client->waiting_count == 0 && client->is_half_closed) {
            client_end(client, GRPC_OK, NULL);
        } else {
            update_pause(client);
        }
    }
}

static void on_message(struct client_stream *upstream, struct slice message)
{
    struct renewal_stream *stream = upstream->ctx;
    Etcdserverpb__LeaseKeepAliveResponse *response = NULL;
    struct renewal *renewal = NULL;
    stream->recovery = (struct client_recovery){0};
    stream->is_established = true;
    if (pb_decode_limits(&stream->arena, &etcdserverpb__lease_keep_alive_response__descriptor,
                         message, PB_LIMITS_NONE, &response, NULL) == ERR_OK) {
        renewal = find_renewal(stream, response->id);
    }
    if (renewal != NULL) {
        respond_to_waiters(stream, renewal, message);
    }
    restart_silence_timer(stream);
    arena_reset(&stream->arena);
}

static const struct client_stream_handler upstream_events = {
    .message = on_message,
    .end = on_end,
};

static struct renewal_stream *stream_find_or_create(struct renewals *renewals, struct slice token)
{
    LIST_FOR_EACH (&renewals->streams, node) {
        struct renewal_stream *stream = CONTAINER_OF(node, struct renewal_stream, link);
        if (slice_eq(buf_slice(&stream->token), token)) {
            return stream;
        }
    }
    struct renewal_stream *stream = NEW(struct renewal_stream);
    stream->renewals = renewals;
    buf_append_slice(&stream->token, token);
    stream->token_metadata = (struct grpc_metadata){SLICE("token"), buf_slice(&stream->token)};
    stream->upstream = (struct client_stream){
        .path = method_path(METHOD_LEASE_KEEP_ALIVE),
        .handler = &upstream_events,
        .deadline = UINT64_MAX,
        .requires_leader = renewals->proxy->can_fail_over,
        .is_reopened = true,
        .metadata = &stream->token_metadata,
        .metadata_count = token.len > 0,
        .ctx = stream,
    };
    list_init(&stream->clients);
    list_init(&stream->renewals_sent);
    map_init(&stream->leases);
    arena_init(&stream->arena);
    timer_init(&stream->timer, on_timer);
    list_add_tail(&renewals->streams, &stream->link);
    return stream;
}

static void stream_free(struct renewal_stream *stream)
{
    client_stream_cancel(&stream->upstream);
    timer_stop(stream->renewals->proxy->loop, &stream->timer);
    LIST_FOR_EACH (&stream->renewals_sent, node) {
        mem_free(CONTAINER_OF(node, struct renewal, link));
    }
    list_del(&stream->link);
    map_fini(&stream->leases);
    arena_fini(&stream->arena);
    buf_fini(&stream->token);
    mem_free(stream);
}

static void close_unused_streams(struct task *task)
{
    struct renewals *renewals = CONTAINER_OF(task, struct renewals, close_unused_streams);
    LIST_FOR_EACH (&renewals->streams, node) {
        struct renewal_stream *stream = CONTAINER_OF(node, struct renewal_stream, link);
        if (list_empty(&stream->clients)) {
            stream_free(stream);
        }
    }
}

struct renewals *renewals_new(struct grpc_proxy *proxy)
{
    struct renewals *renewals = NEW(struct renewals);
    renewals->proxy = proxy;
    list_init(&renewals->streams);
    task_init(&renewals->close_unused_streams, close_unused_streams);
    return renewals;
}

/* ---- a client's stream ----------------------------------------------------------------------- */

static void renewal_client_on_leader_lost(struct leader_dependent *leader)
{
    client_end(CONTAINER_OF(leader, struct renewal_client, leader), GRPC_UNAVAILABLE,
               status_text(STATUS_NO_LEADER));
}

static void call_start(struct grpc_call *call)
{
    struct renewal_client *client = NEW(struct renewal_client);
    proxy__started(call);
    grpc_call_urgency(call, URGENCY);
    client->call = call;
    client->stream = stream_find_or_create(proxy__of(call)->renewals, grpc_call_token(call));
    list_init(&client->waiting);
    list_add_tail(&client->stream->clients, &client->link);
    grpc_call_set_data(call, client);
    leader_dependent_init(&client->leader, call, renewal_client_on_leader_lost);
}

static void call_message(struct grpc_call *call, struct slice bytes)
{
    struct renewal_client *client = grpc_call_data(call);
    Etcdserverpb__LeaseKeepAliveRequest *request = NULL;
    struct errbuf why;
    proxy__received(call);
    if (pb_decode(&client->stream->arena, &etcdserverpb__lease_keep_alive_request__descriptor,
                  bytes, &request, &why) != ERR_OK) {
        client_end(
            client, GRPC_INTERNAL,
            arena_printf(grpc_call_arena(call), "grpc: error unmarshalling request: %s", why.text));
        return;
    }
    add_waiter(client, request->id);
    arena_reset(&client->stream->arena);
    update_pause(client);
}

static void call_half_close(struct grpc_call *call)
{
    struct renewal_client *client = grpc_call_data(call);
    if (client->waiting_count == 0) {
        client_end(client, GRPC_OK, NULL);
    } else {
        client->is_half_closed = true;
    }
}

static void call_cancel(struct grpc_call *call, enum grpc_status why)
{
    client_end(grpc_call_data(call), why, NULL);
}

static void call_writable(struct grpc_call *call)
{
    update_pause(grpc_call_data(call));
}

const struct grpc_handler proxy__renewal_handler = {
    .start = call_start,
    .message = call_message,
    .half_close = call_half_close,
    .cancel = call_cancel,
    .writable = call_writable,
};
