/* Doing requests: waiting for the answer, or calling back with it. */
#include "etcdclient/etcdclient_priv.h"

#include "codec/proto/pb.h"

struct op_call {
    struct etcd__call call;
    enum etcd_op_kind kind;
    enum method_id method;
    bool is_good;        /* it is a request */
    struct buf request;  /* encoded */
    int64_t lease;       /* of a renewal */
    struct buf endpoint; /* the only one to ask; empty: any */
    struct client_rpc *rpc;
    struct client_keep *keep; /* of a renewal */
    struct timer timer;       /* of that: its deadline */
    etcd_done_fn *done;       /* of the async form */
    void *ctx;
};

static void op_answered(void *ctx, const struct client_result *result, void *reply)
{
    struct op_call *op = ctx;
    op->rpc = NULL;
    if (reply != NULL) {
        op->call.result = etcd__result_new(op->kind, reply);
    }
    etcd__finish(&op->call, (int)result->status, result->error);
}

/* ---- one renewal of a lease ---------------------------------------------------------------- */

static void renewal_over(struct op_call *op, int code, const char *text)
{
    timer_stop(op->call.client->loop, &op->timer);
    client_keep_free(&op->keep);
    etcd__finish(&op->call, code, text);
}

static void renewed(struct client_keep *keep, int64_t ttl_s, const char *error, void *ctx)
{
    struct op_call *op = ctx;
    Etcdserverpb__LeaseKeepAliveResponse reply = ETCDSERVERPB__LEASE_KEEP_ALIVE_RESPONSE__INIT;
    if (ttl_s == 0) {
        bool is_gone = etcd__code_of(error) == ETCD_SESSION_LOST;
        renewal_over(op, is_gone ? ETCD_NOT_FOUND : etcd__code_of(error), error);
        return;
    }
    reply.header = client_keep_header(keep);
    reply.id = op->lease;
    reply.ttl = ttl_s;
    op->call.result = etcd__result_new(ETCD_LEASE_RENEW, &reply);
    renewal_over(op, ETCD_OK, "");
}

static void renewal_timed_out(struct timer *timer)
{
    renewal_over(CONTAINER_OF(timer, struct op_call, timer), ETCD_DEADLINE_EXCEEDED,
                 "context deadline exceeded");
}

static void renew(struct op_call *op, mono_ns deadline)
{
    timer_init(&op->timer, renewal_timed_out);
    timer_start(op->call.client->loop, &op->timer, deadline);
    /* As if the lease had all the time in the world, so that only the server says that it is gone. */
    op->keep = client_keep_start(op->call.client->keeper, op->lease, INT32_MAX, renewed, op);
}

/* ---- all others -------------------------------------------------------------------------- */

static void op_start(struct etcd__call *call)
{
    struct op_call *op = CONTAINER_OF(call, struct op_call, call);
    struct etcd_client *client = call->client;
    const struct remote *remote = client_endpoint(client->client, buf_slice(&op->endpoint));
    mono_ns deadline = etcd__deadline(client, call->timeout_ms);
    if (client->config.requests_max != 0 && !op->call.is_counted) {
        etcd__finish(call, ETCD_RESOURCE_EXHAUSTED, "too many requests are in flight");
    } else if (!op->is_good) {
        etcd__finish(call, ETCD_INVALID_ARGUMENT, "invalid request or transaction");
    } else if (op->endpoint.len > 0 && remote == NULL) {
        etcd__finish(call, ETCD_INVALID_ARGUMENT,
                     "the endpoint is not one of the client's endpoints");
    } else if (op->kind == ETCD_LEASE_RENEW) {
        renew(op, deadline);
    } else {
        op->rpc = client_rpc_start_encoded(client->client, remote, op->method, &op->request,
                                           deadline, op_answered, op);
    }
}

/* What has not been sent yet will not be. */
static void op_abandon(struct etcd__call *call)
{
    struct op_call *op = CONTAINER_OF(call, struct op_call, call);
    if (op->keep != NULL) {
        timer_stop(call->client->loop, &op->timer);
        client_keep_free(&op->keep);
    }
    client_rpc_abort(&op->rpc);
}

static bool is_for_one_endpoint(const struct etcd_op *asked)
{
    return asked->kind == ETCD_STATUS || asked->kind == ETCD_HASH ||
           asked->kind == ETCD_DEFRAGMENT || asked->kind == ETCD_MOVE_LEADER;
}

static bool count(struct etcd_client *client)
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

static void op_init(struct op_call *op, struct etcd_client *client, const struct etcd_op *asked,
                    const struct etcd_limits *limits)
{
    memset(op, 0, sizeof(*op));
    etcd__call_init(&op->call, client, op_start, limits, client->config.timeout_ms);
    op->call.abandon = op_abandon;
    op->kind = asked->kind;
    op->lease = asked->lease;
    op->call.is_counted = count(client);
    if (op->call.is_counted || client->config.requests_max == 0) {
        struct arena arena;
        arena_init(&arena);
        const void *request = etcd__request(&arena, asked, &op->method);
        op->is_good = request != NULL;
        if (op->is_good) {
            pb_encode(request, &op->request);
        }
        arena_fini(&arena);
    }
    if (is_for_one_endpoint(asked)) {
        buf_append_slice(&op->endpoint, etcd__slice(asked->key));
    }
}

static void op_fini(struct op_call *op)
{
    etcd__uncount(&op->call);
    etcd_result_free(&op->call.result);
    buf_fini(&op->endpoint);
    buf_fini(&op->request);
}

int etcd_do_with(struct etcd_client *client, const struct etcd_op *asked,
                 const struct etcd_limits *limits, struct etcd_result **out,
                 struct etcd_error *error)
{
    struct op_call op;
    int code = etcd__may_wait(client, error);
    if (code != ETCD_OK) {
        return code;
    }
    if (asked == NULL) {
        return etcd__error(error, ETCD_INVALID_ARGUMENT,
                           "libetcdclient was called with a NULL request pointer");
    }
    op_init(&op, client, asked, limits);
    code = etcd__call_wait(&op.call, error);
    if (code == ETCD_OK && out != NULL) {
        *out = op.call.result;
        op.call.result = NULL;
    }
    op_fini(&op);
    return code;
}

int etcd_do(struct etcd_client *client, const struct etcd_op *asked, struct etcd_result **out,
            struct etcd_error *error)
{
    return etcd_do_with(client, asked, NULL, out, error);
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

void etcd_do_async_with(struct etcd_client *client, const struct etcd_op *asked,
                        const struct etcd_limits *limits, etcd_done_fn *done, void *ctx)
{
    struct op_call *op = mem_alloc(sizeof(*op));
    op_init(op, client, asked, limits);
    op->done = done;
    op->ctx = ctx;
    etcd__call_post(&op->call, op_done);
}

void etcd_do_async(struct etcd_client *client, const struct etcd_op *asked, etcd_done_fn *done,
                   void *ctx)
{
    etcd_do_async_with(client, asked, NULL, done, ctx);
}
