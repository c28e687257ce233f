/* Executes one struct etcd_op: etcd_do() blocks until the response arrives, and etcd_do_async() passes it to a
 * callback. */
#include "etcdclient/etcdclient_priv.h"

#include "codec/proto/pb.h"

struct op_call {
    struct etcd__call call;
    enum etcd_op_kind kind;
    enum method_id method;
    bool is_valid;       /* the op could be converted to a request */
    struct buf request;  /* encoded */
    int64_t lease;       /* for ETCD_LEASE_RENEW */
    struct buf endpoint; /* the endpoint that must serve it; empty: any */
    struct client_rpc *rpc;
    struct client_keep *keep; /* for ETCD_LEASE_RENEW */
    struct timer timer;       /* the deadline of that renewal */
    etcd_done_fn *done;       /* the callback of etcd_do_async() */
    void *ctx;
};

static void op_on_response(void *ctx, const struct client_result *result, void *reply)
{
    struct op_call *op = ctx;
    op->rpc = NULL;
    if (reply != NULL) {
        op->call.result = etcd__result_new(op->kind, reply);
    }
    etcd__finish(&op->call, (int)result->status, result->error);
}

/* ---- one renewal of a lease ---------------------------------------------------------------- */

static void renewal_finish(struct op_call *op, int code, const char *text)
{
    timer_stop(op->call.client->loop, &op->timer);
    client_keep_free(&op->keep);
    etcd__finish(&op->call, code, text);
}

static void on_renewed(struct client_keep *keep, int64_t ttl_s, const char *error, void *ctx)
{
    struct op_call *op = ctx;
    Etcdserverpb__LeaseKeepAliveResponse reply = ETCDSERVERPB__LEASE_KEEP_ALIVE_RESPONSE__INIT;
    if (ttl_s == 0) { /* The keep-alive has failed. */
        bool is_expired = etcd__code_of(error) == ETCD_SESSION_LOST;
        renewal_finish(op, is_expired ? ETCD_NOT_FOUND : etcd__code_of(error), error);
        return;
    }
    reply.header = client_keep_header(keep);
    reply.id = op->lease;
    reply.ttl = ttl_s;
    op->call.result = etcd__result_new(ETCD_LEASE_RENEW, &reply);
    renewal_finish(op, ETCD_OK, "");
}

static void renewal_timed_out(struct timer *timer)
{
    renewal_finish(CONTAINER_OF(timer, struct op_call, timer), ETCD_DEADLINE_EXCEEDED,
                   "context deadline exceeded");
}

/* LeaseKeepAlive is not a unary call. So ETCD_LEASE_RENEW starts a keep-alive (client/keeper.h), and stops it after
 * the first response. */
static void start_renewal(struct op_call *op, mono_ns deadline)
{
    timer_init(&op->timer, renewal_timed_out);
    timer_start(op->call.client->loop, &op->timer, deadline);
    /* With the maximum TTL the lease never expires locally, so only the server can report it as lost. */
    op->keep = client_keep_start(op->call.client->keeper, op->lease, INT32_MAX, on_renewed, op);
}

/* ---- all operations -------------------------------------------------------------------------- */

/* Runs on the loop: reports the errors that op_init() has found, or sends the request. */
static void op_start(struct etcd__call *call)
{
    struct op_call *op = CONTAINER_OF(call, struct op_call, call);
    struct etcd_client *client = call->client;
    const struct remote *remote = client_endpoint(client->client, buf_slice(&op->endpoint));
    mono_ns deadline = etcd__deadline(client, call->timeout_ms);
    if (client->config.requests_max != 0 && !op->call.is_counted) {
        etcd__finish(call, ETCD_RESOURCE_EXHAUSTED, "too many requests are in flight");
    } else if (!op->is_valid) {
        etcd__finish(call, ETCD_INVALID_ARGUMENT, "invalid request or transaction");
    } else if (op->endpoint.len > 0 && remote == NULL) {
        etcd__finish(call, ETCD_INVALID_ARGUMENT,
                     "the endpoint is not one of the client's endpoints");
    } else if (op->kind == ETCD_LEASE_RENEW) {
        start_renewal(op, deadline);
    } else {
        op->rpc = client_rpc_start_encoded(client->client, remote, op->method, &op->request,
                                           deadline, op_on_response, op);
    }
}

/* Stops the operation. A request that has not been sent yet is dropped. */
static void op_abandon(struct etcd__call *call)
{
    struct op_call *op = CONTAINER_OF(call, struct op_call, call);
    if (op->keep != NULL) {
        timer_stop(call->client->loop, &op->timer);
        client_keep_free(&op->keep);
    }
    client_rpc_abort(&op->rpc);
}

/* Returns true for the maintenance ops, whose `key` names the endpoint that must serve them. */
static bool is_for_one_endpoint(const struct etcd_op *public_op)
{
    return public_op->kind == ETCD_STATUS || public_op->kind == ETCD_HASH ||
           public_op->kind == ETCD_DEFRAGMENT || public_op->kind == ETCD_MOVE_LEADER;
}

/* Counts a request against max-requests. Returns false if it is not counted: the limit is reached, or there is none. */
static bool reserve_request_slot(struct etcd_client *client)
{
    if (client->config.requests_max == 0) {
        return false;
    }
    if (atomic_fetch_add(&client->requests, 1) >= client->config.requests_max) {
        atomic_fetch_sub(&client->requests, 1);
        return false;
    }
    return true;
}

/* Encodes the request on the caller's thread, so that `public_op` need not outlive this function. Over the request
 * limit it encodes nothing, and op_start() fails the call. */
static void op_init(struct op_call *op, struct etcd_client *client, const struct etcd_op *public_op,
                    const struct etcd_limits *limits)
{
    memset(op, 0, sizeof(*op));
    etcd__call_init(&op->call, client, op_start, limits, client->config.timeout_ms);
    op->call.abandon = op_abandon;
    op->kind = public_op->kind;
    op->lease = public_op->lease;
    op->call.is_counted = reserve_request_slot(client);
    if (op->call.is_counted || client->config.requests_max == 0) {
        struct arena arena;
        arena_init(&arena);
        const void *request = etcd__request(&arena, public_op, &op->method);
        op->is_valid = request != NULL;
        if (op->is_valid) {
            pb_encode(request, &op->request);
        }
        arena_fini(&arena);
    }
    if (is_for_one_endpoint(public_op)) {
        buf_append_slice(&op->endpoint, etcd__slice(public_op->key));
    }
}

static void op_fini(struct op_call *op)
{
    etcd__uncount(&op->call);
    etcd_result_free(&op->call.result);
    buf_fini(&op->endpoint);
    buf_fini(&op->request);
}

int etcd_do_with(struct etcd_client *client, const struct etcd_op *public_op,
                 const struct etcd_limits *limits, struct etcd_result **out,
                 struct etcd_error *error)
{
    struct op_call op;
    int code = etcd__may_wait(client, error);
    if (code != ETCD_OK) {
        return code;
    }
    if (public_op == NULL) {
        return etcd__error(error, ETCD_INVALID_ARGUMENT,
                           "libetcdclient was called with a NULL request pointer");
    }
    op_init(&op, client, public_op, limits);
    code = etcd__call_wait(&op.call, error);
    if (code == ETCD_OK && out != NULL) {
        *out = op.call.result;
        op.call.result = NULL;
    }
    op_fini(&op);
    return code;
}

int etcd_do(struct etcd_client *client, const struct etcd_op *public_op, struct etcd_result **out,
            struct etcd_error *error)
{
    return etcd_do_with(client, public_op, NULL, out, error);
}

static void op_done(struct etcd__call *call)
{
    struct op_call *op = CONTAINER_OF(call, struct op_call, call);
    if (op->done != NULL) {
        op->done(op->ctx, &call->error, call->result);
    }
    op_fini(op);
    mem_free(op);
}

void etcd_do_async_with(struct etcd_client *client, const struct etcd_op *public_op,
                        const struct etcd_limits *limits, etcd_done_fn *done, void *ctx)
{
    struct op_call *op = mem_alloc(sizeof(*op));
    op_init(op, client, public_op, limits);
    op->done = done;
    op->ctx = ctx;
    etcd__call_post(&op->call, op_done);
}

void etcd_do_async(struct etcd_client *client, const struct etcd_op *public_op, etcd_done_fn *done,
                   void *ctx)
{
    etcd_do_async_with(client, public_op, NULL, done, ctx);
}
