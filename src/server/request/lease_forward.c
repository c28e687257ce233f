/* Renewals, and questions about what is left of a lease, at a member that does not lead. The time of
 * leases is known to the leader alone, so it is asked at its peer port, as etcd's members ask each
 * other: POST /leases and POST /leases/internal (api/etcdhttp/peer_lease.c answers there).
 *
 * Upstream's protocol takes one lease per HTTP/1.1 request, so throughput is the number of
 * connections per round trip. That window grows while requests queue, and so adapts to any round
 * trip without a storm of TLS handshakes at the leader.
 *
 * Meanwhile the request stays in AWAITS_LEASE. What fails, or was sent to a member that leads no more, is
 * asked again at a later tick, until the request times out. A renewal done twice is done once. */
#include "server/request/requests_priv.h"

#include "base/budget.h"
#include "base/knob.h"
#include "base/planted.h"
#include "codec/proto/pb.h"

#include "lease.pb-c.h"

/* Largest answer of the leader, which may list all keys of a lease. */
#define ANSWER_MAX ((size_t)512 * 1024 * 1024)
/* Requests in flight; further ones queue. The maximum allows 20,000 renewals per second at a round
 * trip of 100 ms. */
#define WINDOW_MIN KNOB(lease_forwards, 32)
#define WINDOW_MAX PEERS_KEPT_CONNECTIONS_MAX
/* The window grows by one connection for each such time that requests queue. */
#define GROW_NS (2 * NS_PER_MS)
/* Spare connections have been closed by then (net/client/http_client.c), so the window starts over. */
#define SHRINK_NS (30 * NS_PER_SEC)

struct lease_question {
    struct list link; /* server->requests->lease_questions, until it is asked */
    struct server *server;
    struct server_request *request;
    struct peer_call *call; /* NULL: failed, to be asked again */
    raft_id leader;         /* who was asked */
};

static void ask(struct lease_question *question);

/* Call it while requests are queued. */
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

static void ask_next(struct server *server)
{
    const struct lease_window *window = &server->requests->lease_window;
    struct list *queue = &server->requests->lease_questions;
    if (!list_empty(queue)) {
        resize_window(server);
    }
    while (window->in_flight < WINDOW_MIN + window->extra && !list_empty(queue)) {
        ask(CONTAINER_OF(queue->next, struct lease_question, link));
    }
}

static void on_renewed(struct lease_question *question, struct slice body)
{
    struct server_request *request = question->request;
    const Etcdserverpb__LeaseKeepAliveRequest *asked = request->message;
    void *decoded = NULL;
    if (pb_decode(request->arena, &etcdserverpb__lease_keep_alive_response__descriptor, body,
                  &decoded, NULL) != ERR_OK) {
        return;
    }
    const Etcdserverpb__LeaseKeepAliveResponse *answer = decoded;
    if (answer->id == asked->id) {
        server__reply_renewed(question->server, request, answer->ttl);
    }
}

static void on_time(struct lease_question *question, struct slice body)
{
    struct server_request *request = question->request;
    const Etcdserverpb__LeaseTimeToLiveRequest *asked = request->message;
    void *decoded = NULL;
    if (asked->keys && body.len > question->server->memory.share &&
        server__lacks_memory(question->server, request, body.len)) {
        server__finish(question->server, request, STATUS_MEMORY_SHORT);
        return;
    }
    if (pb_decode_limits(request->arena, &leasepb__lease_internal_response__descriptor, body,
                         PB_LIMITS_NONE, &decoded, NULL) != ERR_OK) {
        return;
    }
    const Leasepb__LeaseInternalResponse *outer = decoded;
    const Etcdserverpb__LeaseTimeToLiveResponse *answer = outer->leasetimetoliveresponse;
    if (answer == NULL || answer->id != asked->id) {
        return;
    }
    struct buf fields = {0};
    reply_put_uint(&fields, 3, (uint64_t)answer->ttl);
    reply_put_uint(&fields, 4, (uint64_t)answer->grantedttl);
    for (size_t i = 0; i < answer->n_keys; i++) {
        /* The request was authorized by this member's keys of the lease, which may be fewer. */
        struct slice key = pb_bytes(answer->keys[i]);
        enum status status = permit_keys_still(question->server->machine, &request->who, AUTH_READ,
                                               key, SLICE_EMPTY);
        if (status != STATUS_OK && !request->who.is_member) {
            buf_fini(&fields);
            server__finish(question->server, request, status);
            return;
        }
        reply_put_bytes(&fields, 5, key);
    }
    server__reply_lease_time(question->server, request, buf_slice(&fields));
    buf_fini(&fields);
}

static void on_answer(void *ctx, const struct peer_response *answer)
{
    struct lease_question *question = ctx;
    struct server *server = question->server;
    struct server_request *request = question->request;
    ASSERT(request->state == REQUEST_AWAITS_LEASE);
    ASSERT(server->requests->lease_window.in_flight > 0);
    question->call = NULL;
    server->requests->lease_window.in_flight--;
    if (answer->status == 404) {
        server__reply_no_lease(server, request);
    } else if (answer->status == 429 && request->kind == REQUEST_LEASE_TIME_TO_LIVE) {
        server__finish(server, request,
                       STATUS_MEMORY_SHORT); /* A repetition would add to the load. */
    } else if (answer->status != 200) {
        LOG_DEBUG(&server->log, "the leader did not respond to a forwarded lease request",
                  log_hex("leader-member-id", question->leader), log_u64("status", answer->status),
                  log_error(answer->why));
    } else if (request->kind == REQUEST_LEASE_RENEW) {
        on_renewed(question, answer->body);
    } else {
        on_time(question, answer->body);
    }
    ask_next(server);
    server__kick(server); /* done() is called at the end of a turn */
}

static struct slice encode_question(struct server_request *request)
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

static void ask(struct lease_question *question)
{
    struct server *server = question->server;
    struct server_request *request = question->request;
    ASSERT(question->call == NULL);
    ASSERT(question->leader != RAFT_NONE);
    mono_ns until = request->started + (mono_ns)config_request_timeout_ns(server->config);
    mono_ns now = loop_now(server->loop);
    struct peer_request what = {
        .method = "POST",
        .path = request->kind == REQUEST_LEASE_RENEW ? "/leases" : "/leases/internal",
        .content_type = "application/protobuf",
        .body = encode_question(request),
        .timeout_ns = until > now ? until - now : 0,
        .response_max = ANSWER_MAX,
        .is_frequent = true,
    };
    list_del(&question->link);
    server->requests->lease_window.in_flight++;
    question->call = peers_call(server->peers, question->leader, &what, on_answer, question);
}

void server__ask_leader(struct server *server, struct server_request *request)
{
    struct lease_question *question = request->question;
    ASSERT(request->state == REQUEST_AWAITS_LEASE);
    bool is_under_way =
        question != NULL && (question->call != NULL || !list_empty(&question->link));
    if (is_under_way && question->leader == server->leader) {
        ask_next(server); /* in the place of those that were dropped */
        return;
    }
    server__drop_question(request);
    if (server->leader == RAFT_NONE || server->is_leader) {
        return;
    }
    if (question == NULL) {
        question = ARENA_NEW(request->arena, struct lease_question);
        request->question = question;
    }
    *question =
        (struct lease_question){.server = server, .request = request, .leader = server->leader};
    if (list_empty(&server->requests->lease_questions)) {
        server->requests->lease_window.grown_at = loop_now(server->loop);
    }
    list_add_tail(&server->requests->lease_questions, &question->link);
    ask_next(server);
}

void server__drop_question(struct server_request *request)
{
    struct lease_question *question = request->question;
    if (question == NULL) {
        return;
    }
    list_del(&question->link);
    if (question->call != NULL) {
        ASSERT(question->server->requests->lease_window.in_flight > 0);
        peer_call_cancel(&question->call);
        question->server->requests->lease_window.in_flight--;
    }
}
