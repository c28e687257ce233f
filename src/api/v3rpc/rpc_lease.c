/* etcdserverpb.Lease: single calls, and the stream of renewals.
 *
 * A stream carries renewals of any leases. They go to the server as they come, so that those of a
 * turn are done in one turn; their answers leave in the order of the questions, as etcd's do,
 * which takes one renewal after the other. One that waits (for a revoke that is on its way, or for
 * a leader) holds back those behind it.
 *
 * Back-pressure: renewals that wait, and answers that the client does not read, stop the
 * reading. */
#include "api/v3rpc/rpc_stream.h"

#include "rpc.pb-c.h"

/* A stream is not read while its pending renewals use more memory than this. A renewal uses about
 * 400 bytes, so the limit allows 100,000 per second when the leader is 100 ms from this member. */
#define STREAM_BYTES_MAX ((size_t)4 * 1024 * 1024)
/* While all streams together exceed ALL_BYTES_MAX, the limit of each is STREAM_BYTES_MIN. */
#define ALL_BYTES_MAX ((size_t)32 * 1024 * 1024)
#define STREAM_BYTES_MIN ((size_t)64 * 1024)
/* A batch takes no further renewals at this size. */
#define BATCH_BYTES ((size_t)48 * 1024)
/* Renewals are small and urgent: they go before bulk. */
#define URGENCY 1

/* Consecutive renewals share an arena, which is released when all of them have their response. */
struct batch {
    struct list link; /* stream->batches */
    struct arena arena;
    size_t pending;
};

struct stream {
    struct rpc_stream rpc;
    struct list batches;  /* The last batch takes new renewals. */
    size_t bytes;         /* The sum over `renewals`, which is included in api->renewal_bytes. */
    struct list renewals; /* in the order in which they came */
    bool is_half_closed;
    bool is_paused;
};

struct renewal {
    struct server_request request;
    struct stream *stream;
    struct batch *batch;
    struct list link;
    size_t bytes; /* The memory that the renewal used when it was submitted. */
    bool is_done;
};

static struct stream *stream_of(struct rpc_stream *rpc)
{
    return CONTAINER_OF(rpc, struct stream, rpc);
}

/* ---- memory ---------------------------------------------------------------------------------- */

static struct batch *batch_with_space(struct stream *stream)
{
    if (!list_empty(&stream->batches)) {
        struct batch *last = CONTAINER_OF(stream->batches.prev, struct batch, link);
        if (last->arena.used < BATCH_BYTES) {
            return last;
        }
    }
    struct batch *batch = NEW(struct batch);
    arena_init(&batch->arena);
    list_add_tail(&stream->batches, &batch->link);
    return batch;
}

static void batch_free(struct batch *batch)
{
    list_del(&batch->link);
    arena_fini(&batch->arena);
    mem_free(batch);
}

static void renewal_free(struct renewal *renewal)
{
    struct stream *stream = renewal->stream;
    struct batch *batch = renewal->batch;
    list_del(&renewal->link);
    stream->bytes -= renewal->bytes;
    stream->rpc.api->renewal_bytes -= renewal->bytes;
    if (--batch->pending > 0) {
        return;
    }
    if (list_empty(&stream->renewals)) {
        arena_reset(&batch->arena); /* The next renewal reuses the last batch. */
    } else {
        batch_free(batch);
    }
}

/* ---- the end --------------------------------------------------------------------------------- */

static void cancel_renewals(struct rpc_stream *rpc)
{
    LIST_FOR_EACH (&stream_of(rpc)->renewals, link) {
        struct renewal *renewal = CONTAINER_OF(link, struct renewal, link);
        if (!renewal->is_done) {
            server_cancel(rpc->api->server, &renewal->request, STATUS_CANCELED);
        }
    }
}

static void keep_alive_free(struct rpc_stream *rpc)
{
    struct stream *stream = stream_of(rpc);
    LIST_FOR_EACH (&stream->batches, link) {
        batch_free(CONTAINER_OF(link, struct batch, link));
    }
    rpc->api->renewal_bytes -= stream->bytes;
    mem_free(stream);
}

static const struct rpc_stream_type keep_alive_type = {.end = cancel_renewals,
                                                       .destroy = keep_alive_free};

/* ---- answers --------------------------------------------------------------------------------- */

static void control_reading(struct stream *stream)
{
    size_t limit =
        stream->rpc.api->renewal_bytes > ALL_BYTES_MAX ? STREAM_BYTES_MIN : STREAM_BYTES_MAX;
    bool is_full = stream->bytes > limit || !grpc_call_writable(stream->rpc.call);
    if (is_full != stream->is_paused) {
        stream->is_paused = is_full;
        grpc_call_pause(stream->rpc.call, is_full);
    }
}

/* Sends what is done, as far as nothing before it is not. */
static void answer(struct stream *stream)
{
    LIST_FOR_EACH (&stream->renewals, link) {
        struct renewal *renewal = CONTAINER_OF(link, struct renewal, link);
        if (!renewal->is_done) {
            break;
        }
        if (renewal->request.status != STATUS_OK) {
            rpc_stream_fail(&stream->rpc, renewal->request.status);
            return;
        }
        rpc_counters_sent(rpc__counters(stream->rpc.call));
        grpc_call_send_copy(stream->rpc.call, renewal->request.reply);
        renewal_free(renewal);
    }
    if (list_empty(&stream->renewals) && stream->is_half_closed) {
        rpc_stream_end(&stream->rpc, GRPC_OK, NULL);
        return;
    }
    control_reading(stream);
}

static void on_renewed(struct server_request *request)
{
    struct renewal *renewal = CONTAINER_OF(request, struct renewal, request);
    struct stream *stream = renewal->stream;
    renewal->is_done = true;
    if (!rpc_stream_request_end(&stream->rpc)) {
        return;
    }
    if (stream->rpc.api->options.tracer != NULL) {
        rpc__trace_renewal(stream->rpc.call, request);
    }
    answer(stream);
}

/* ---- events ---------------------------------------------------------------------------------- */

/* The leader renews leases for this member, whatever its disk does. */
static bool stream_may_move(struct rpc_lasting *lasting)
{
    return !server_may_reach_leader(lasting->api->server) &&
           rpc__may_refuse(CONTAINER_OF(lasting, struct rpc_stream, lasting)->call);
}

static bool renewal_may_refuse(const struct server_request *request)
{
    struct grpc_call *call = CONTAINER_OF_CONST(request, struct renewal, request)->stream->rpc.call;
    return call == NULL || rpc__may_refuse(call);
}

static void on_start(struct grpc_call *call)
{
    enum status status = rpc__start(call);
    if (status != STATUS_OK) {
        rpc__finish_status(call, status);
        return;
    }
    struct stream *stream = NEW(struct stream);
    rpc_stream_begin(&stream->rpc, call, &keep_alive_type);
    list_init(&stream->batches);
    list_init(&stream->renewals);
    stream->rpc.lasting.may_move = rpc__fails_over(call) ? stream_may_move : NULL;
    grpc_call_urgency(call, URGENCY);
    rpc_stream_await_token(&stream->rpc);
}

static void on_message(struct grpc_call *call, struct slice bytes)
{
    struct stream *stream = stream_of(grpc_call_data(call));
    struct batch *batch = batch_with_space(stream);
    struct arena *arena = &batch->arena;
    size_t used_before = arena->used;
    void *message = NULL;
    if (!rpc__decode(call, arena, &etcdserverpb__lease_keep_alive_request__descriptor, bytes,
                     &message)) {
        rpc_metrics_stream_failed(stream->rpc.api->rpc_metrics, RPC_STREAM_KEEPALIVE);
        rpc_stream_detach(&stream->rpc);
        return;
    }
    struct identity who;
    enum status status = rpc__who_in(call, arena, &who);
    if (status != STATUS_OK) {
        rpc_stream_fail(&stream->rpc, status);
        return;
    }
    struct renewal *renewal = ARENA_NEW(arena, struct renewal);
    renewal->batch = batch;
    renewal->stream = stream;
    renewal->request = (struct server_request){
        .kind = REQUEST_LEASE_RENEW,
        .who = who,
        .flow = {.connection =
                     grpc_call_origin(call)->connection}, /* for its lane, if it is costly */
        .is_serializable = true,
        .may_refuse = stream->rpc.lasting.may_move != NULL ? renewal_may_refuse : NULL,
        .message = message,
        .arena = arena,
        .started = loop_now(stream->rpc.api->options.loop),
        .done = on_renewed,
    };
    list_add_tail(&stream->renewals, &renewal->link);
    rpc_stream_request_begin(&stream->rpc);
    batch->pending++;
    server_submit(stream->rpc.api->server, &renewal->request);
    renewal->bytes = arena->used - used_before;
    stream->bytes += renewal->bytes;
    stream->rpc.api->renewal_bytes += renewal->bytes;
    control_reading(stream);
}

static void on_half_close(struct grpc_call *call)
{
    struct stream *stream = stream_of(grpc_call_data(call));
    stream->is_half_closed = true;
    answer(stream);
}

static void on_cancel(struct grpc_call *call, enum grpc_status why)
{
    enum status status = why == GRPC_UNAVAILABLE         ? STATUS_STOPPED
                         : why == GRPC_DEADLINE_EXCEEDED ? STATUS_DEADLINE_EXCEEDED
                                                         : STATUS_CANCELED;
    rpc_metrics_stream_ended(rpc__api(call)->rpc_metrics, RPC_STREAM_KEEPALIVE, why);
    rpc_stream_fail(grpc_call_data(call), status);
}

static void on_writable(struct grpc_call *call)
{
    control_reading(stream_of(grpc_call_data(call)));
}

const struct grpc_handler rpc__lease_keep_alive_handler = {
    .start = on_start,
    .message = on_message,
    .half_close = on_half_close,
    .cancel = on_cancel,
    .writable = on_writable,
};
