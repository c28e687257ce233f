/* Forwards lease renewals and TimeToLive requests from a follower to the leader, which alone knows the remaining
 * time of a lease. As in upstream etcd, they go to its peer port: POST /leases and POST /leases/internal (served by
 * api/etcdhttp/peer_lease.c).
 *
 * Upstream's protocol takes one lease per HTTP/1.1 request, so each call in flight needs a connection. The window is
 * the number of calls that may be in flight: WINDOW_MIN plus lease_window.extra. It grows gradually while requests
 * queue, and so adapts to any round trip without a storm of TLS handshakes at the leader.
 *
 * Meanwhile the request stays in AWAITS_LEASE, and request->question points to its struct lease_forward. That is
 * queued (`link`), in flight (`call`), or neither after a failure. A call that has failed, got an invalid response
 * or went to a former leader is retried at a later tick, until the request times out. Repeating a renewal is
 * harmless. */
#include "server/request/requests_priv.h"

#include "base/budget.h"
#include "base/knob.h"
#include "base/planted.h"
#include "codec/proto/pb.h"

#include "lease.pb-c.h"

/* The maximum size of the leader's response, which may list all keys of a lease. */
#define RESPONSE_MAX ((size_t)512 * 1024 * 1024)
/* Requests in flight; further ones queue. The maximum allows 20,000 renewals per second at a round
 * trip of 100 ms. */
#define WINDOW_MIN KNOB(lease_forwards, 32)
#define WINDOW_MAX PEERS_KEPT_CONNECTIONS_MAX
/* While requests queue, the window grows by one connection per this interval. */
#define GROW_NS (2 * NS_PER_MS)
/* After this long at low use, spare connections have been closed (net/client/http_client.c), so the window starts
 * over. */
#define SHRINK_NS (30 * NS_PER_SEC)

struct lease_forward {
    struct list link; /* in server->requests->lease_forward_queue until it is sent */
    struct server *server;
    struct server_request *request;
    struct peer_call *call; /* NULL while queued, or after a failure that is to be retried */
    raft_id leader;         /* the recipient */
};

static void send_forward(struct lease_forward *forward);

/* Resets the window for a new leader or after low use, and grows it by the time for which requests have queued. Call
 * it only while some are queued. */
static void resize_window(struct server *server)
{
    struct lease_window *window = &server->requests->lease_window;
    mono_ns now = loop_now(server->loop);
    if (window->leader != server->leader || now - window->needed_at >= SHRINK_NS) {
        window->leader = server->leader;
        window->extra = 0;
    }
    size_t size = WINDOW_MIN + window->extra;
    if (window->in_flight > size / 2) {
        window->needed_at = now;
    }
    uint64_t steps = (now - window->grown_at) / GROW_NS;
    window->grown_at += steps * GROW_NS;
    if (steps > 0 && !net_is_crowded(server->options.env->net) && !PLANTED(lease_window_fixed)) {
        window->extra += (size_t)MIN(steps, WINDOW_MAX - size);
    }
}

static void send_queued(struct server *server)
{
    const struct lease_window *window = &server->requests->lease_window;
    struct list *queue = &server->requests->lease_forward_queue;
    if (!list_empty(queue)) {
        resize_window(server);
    }
    while (window->in_flight < WINDOW_MIN + window->extra && !list_empty(queue)) {
        send_forward(CONTAINER_OF(queue->next, struct lease_forward, link));
    }
}

static void on_renewed(struct lease_forward *forward, struct slice body)
{
    struct server_request *request = forward->request;
    const Etcdserverpb__LeaseKeepAliveRequest *message = request->message;
    void *decoded = NULL;
    if (pb_decode(request->arena, &etcdserverpb__lease_keep_alive_response__descriptor, body,
                  &decoded, NULL) != ERR_OK) {
        return;
    }
    const Etcdserverpb__LeaseKeepAliveResponse *response = decoded;
    if (response->id == message->id) {
        server__reply_renewed(forward->server, request, response->ttl);
    }
}

static void on_time_to_live(struct lease_forward *forward, struct slice body)
{
    struct server_request *request = forward->request;
    const Etcdserverpb__LeaseTimeToLiveRequest *message = request->message;
    void *decoded = NULL;
    if (message->keys && body.len > forward->server->memory.share &&
        server__lacks_memory(forward->server, request, body.len)) {
        server__finish(forward->server, request, STATUS_MEMORY_SHORT);
        return;
    }
    if (pb_decode_limits(request->arena, &leasepb__lease_internal_response__descriptor, body,
                         PB_LIMITS_NONE, &decoded, NULL) != ERR_OK) {
        return;
    }
    const Leasepb__LeaseInternalResponse *outer = decoded;
    const Etcdserverpb__LeaseTimeToLiveResponse *response = outer->leasetimetoliveresponse;
    if (response == NULL || response->id != message->id) {
        return;
    }
    /* The fields of a LeaseTimeToLiveResponse: 3 is TTL, 4 grantedTTL, and 5 keys. */
    struct buf fields = {0};
    reply_put_uint(&fields, 3, (uint64_t)response->ttl);
    reply_put_uint(&fields, 4, (uint64_t)response->grantedttl);
    for (size_t i = 0; i < response->n_keys; i++) {
        /* Check each key again: the request was authorized against this member's keys of the lease, which may be
         * fewer than the leader's. */
        struct slice key = pb_bytes(response->keys[i]);
        enum status status = permit_keys_recheck(forward->server->machine, &request->who, AUTH_READ,
                                                 key, SLICE_EMPTY);
        if (status != STATUS_OK && !request->who.is_member) {
            buf_fini(&fields);
            server__finish(forward->server, request, status);
            return;
        }
        reply_put_bytes(&fields, 5, key);
    }
    server__reply_lease_time(forward->server, request, buf_slice(&fields));
    buf_fini(&fields);
}

static void on_forward_response(void *ctx, const struct peer_response *response)
{
    struct lease_forward *forward = ctx;
    struct server *server = forward->server;
    struct server_request *request = forward->request;
    ASSERT(request->state == REQUEST_AWAITS_LEASE);
    ASSERT(server->requests->lease_window.in_flight > 0);
    forward->call = NULL;
    server->requests->lease_window.in_flight--;
    if (response->status == 404) {
        server__reply_no_lease(server, request);
    } else if (response->status == 429 && request->kind == REQUEST_LEASE_TIME_TO_LIVE) {
        server__finish(server, request, STATUS_MEMORY_SHORT); /* A retry would add to the load. */
    } else if (response->status != 200) {
        LOG_DEBUG(&server->log, "the leader did not respond to a forwarded lease request",
                  log_hex("leader-member-id", forward->leader), log_u64("status", response->status),
                  log_error(response->why));
    } else if (request->kind == REQUEST_LEASE_RENEW) {
        on_renewed(forward, response->body);
    } else {
        on_time_to_live(forward, response->body);
    }
    send_queued(server);
    server__kick(server); /* done() is called at the end of a turn */
}

static struct slice encode_forward(struct server_request *request)
{
    if (request->kind == REQUEST_LEASE_RENEW) {
        return pb_encode_arena(request->message, request->arena);
    }
    Etcdserverpb__LeaseTimeToLiveRequest inner =
        *(const Etcdserverpb__LeaseTimeToLiveRequest *)request->message;
    Leasepb__LeaseInternalRequest outer = LEASEPB__LEASE_INTERNAL_REQUEST__INIT;
    outer.leasetimetoliverequest = &inner;
    return pb_encode_arena(&outer, request->arena);
}

static void send_forward(struct lease_forward *forward)
{
    struct server *server = forward->server;
    struct server_request *request = forward->request;
    ASSERT(forward->call == NULL);
    ASSERT(forward->leader != RAFT_NONE);
    mono_ns until = request->started + (mono_ns)config_request_timeout_ns(server->config);
    mono_ns now = loop_now(server->loop);
    struct peer_request call = {
        .method = "POST",
        .path = request->kind == REQUEST_LEASE_RENEW ? "/leases" : "/leases/internal",
        .content_type = "application/protobuf",
        .body = encode_forward(request),
        .timeout_ns = until > now ? until - now : 0,
        .response_max = RESPONSE_MAX,
        .is_frequent = true,
    };
    list_del(&forward->link);
    server->requests->lease_window.in_flight++;
    forward->call = peers_call(server->peers, forward->leader, &call, on_forward_response, forward);
}

void server__forward_lease(struct server *server, struct server_request *request)
{
    struct lease_forward *forward = request->question;
    ASSERT(request->state == REQUEST_AWAITS_LEASE);
    bool is_pending = forward != NULL && (forward->call != NULL || !list_empty(&forward->link));
    if (is_pending && forward->leader == server->leader) {
        send_queued(server); /* Canceled calls may have left room in the window. */
        return;
    }
    server__cancel_lease_forward(request);
    if (server->leader == RAFT_NONE || server->is_leader) {
        return;
    }
    if (forward == NULL) {
        forward = ARENA_NEW(request->arena, struct lease_forward);
        request->question = forward;
    }
    *forward =
        (struct lease_forward){.server = server, .request = request, .leader = server->leader};
    if (list_empty(&server->requests->lease_forward_queue)) {
        server->requests->lease_window.grown_at = loop_now(server->loop);
    }
    list_add_tail(&server->requests->lease_forward_queue, &forward->link);
    send_queued(server);
}

void server__cancel_lease_forward(struct server_request *request)
{
    struct lease_forward *forward = request->question;
    if (forward == NULL) {
        return;
    }
    list_del(&forward->link);
    if (forward->call != NULL) {
        ASSERT(forward->server->requests->lease_window.in_flight > 0);
        peer_call_cancel(&forward->call);
        forward->server->requests->lease_window.in_flight--;
    }
}
