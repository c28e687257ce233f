#include "api/v3rpc/rpc_stream.h"

/* ---- freeing --------------------------------------------------------------------------------- */

static void free_ended_streams(struct task *task)
{
    struct rpc_ended_streams *ended = CONTAINER_OF(task, struct rpc_ended_streams, free);
    while (!list_empty(&ended->list)) {
        struct rpc_stream *stream = CONTAINER_OF(list_pop(&ended->list), struct rpc_stream, link);
        ASSERT(!rpc_stream_is_open(stream));
        ASSERT(stream->pending_requests == 0);
        stream->type->destroy(stream);
    }
}

static void free_when_idle(struct rpc_stream *stream)
{
    struct api *api = stream->api;
    if (stream->pending_requests == 0) {
        list_add_tail(&api->ended_streams.list, &stream->link);
        loop_task_add(api->options.loop, LOOP_CLOSE, &api->ended_streams.free);
    }
}

void rpc_streams_init(struct api *api)
{
    list_init(&api->ended_streams.list);
    task_init(&api->ended_streams.free, free_ended_streams);
}

void rpc_streams_fini(struct api *api)
{
    loop_task_remove(&api->ended_streams.free);
    free_ended_streams(&api->ended_streams.free);
}

bool rpc_stream_request_end(struct rpc_stream *stream)
{
    ASSERT(stream->pending_requests > 0);
    stream->pending_requests--;
    if (!rpc_stream_is_open(stream)) {
        free_when_idle(stream);
    }
    return rpc_stream_is_open(stream);
}

/* ---- ending ---------------------------------------------------------------------------------- */

void rpc_stream_detach(struct rpc_stream *stream)
{
    ASSERT(rpc_stream_is_open(stream));
    stream->call = nullptr;
    watch_stream_close(&stream->watchers);
    rpc__forget_token(&stream->token_wait);
    rpc__lasting_end(&stream->lasting);
    rpc__guard_end(&stream->guard);
    limit_stream_end(&stream->limit);
    limit_waiter_cancel(&stream->waiter);
    free_when_idle(stream);
    stream->type->end(stream);
}

void rpc_stream_end(struct rpc_stream *stream, enum grpc_status code, const char *text)
{
    struct grpc_call *call = stream->call;
    rpc_stream_detach(stream);
    rpc__finish(call, code, text);
}

void rpc_stream_fail(struct rpc_stream *stream, enum status status)
{
    const struct status_row *row = status_row(status);
    rpc_stream_end(stream, row->code, row->text);
}

/* ---- shutdown, tokens and permissions -------------------------------------------------------- */

static void stream_on_stop(struct rpc_lasting *lasting, enum status why)
{
    rpc_stream_fail(CONTAINER_OF(lasting, struct rpc_stream, lasting), why);
}

void rpc_stream_begin(struct rpc_stream *stream, struct grpc_call *call,
                      const struct rpc_stream_type *type)
{
    ASSERT(stream->type == nullptr);
    stream->type = type;
    stream->call = call;
    stream->api = rpc__api(call);
    rpc__lasting_begin(call, &stream->lasting, stream_on_stop);
    grpc_call_set_data(call, stream);
}

static void stream_on_token(struct grpc_call *call, enum status status)
{
    struct rpc_stream *stream = grpc_call_data(call);
    stream->token_wait = nullptr;
    if (status == STATUS_OK) {
        grpc_call_pause(call, false);
    } else {
        rpc_stream_fail(stream, status);
    }
}

void rpc_stream_await_token(struct rpc_stream *stream)
{
    stream->token_wait = rpc__await_token(stream->call, stream_on_token);
    grpc_call_pause(stream->call, stream->token_wait != nullptr);
}

static void stream_on_revoked(struct rpc_guard *guard)
{
    struct rpc_stream *stream = CONTAINER_OF(guard, struct rpc_stream, guard);
    if (stream->type->revoked != nullptr) {
        stream->type->revoked(stream);
    } else {
        rpc_stream_fail(stream, guard->status);
    }
}

void rpc_stream_require(struct rpc_stream *stream, const struct identity *who,
                        const struct rpc_need *need)
{
    ASSERT(rpc_stream_is_open(stream));
    rpc__guard_begin(stream->api, &stream->guard, who, need, stream_on_revoked);
}

/* ---- watchers and their limits --------------------------------------------------------------- */

void rpc_stream_resume_watchers(struct rpc_stream *stream)
{
    if (stream->watchers != nullptr) {
        watch_stream_writable(stream->watchers);
    }
}

static void stream_on_unthrottled(struct limit_stream *limit)
{
    rpc_stream_resume_watchers(CONTAINER_OF(limit, struct rpc_stream, limit));
}

bool rpc_stream_admit_watcher(struct rpc_stream *stream, const struct caller *caller,
                              struct errbuf *why)
{
    ASSERT(rpc_stream_is_open(stream));
    return limit_stream_admit(&stream->limit, &stream->api->limits, caller, stream_on_unthrottled,
                              why);
}

bool rpc_stream_has_reserve(void *ctx)
{
    struct rpc_stream *stream = ctx;
    return limit_stream_may_send(&stream->limit) &&
           grpc_call_take_reserve(stream->call, stream->responses);
}
