/* Asks all endpoints for their revision timestamps (the "points" of time_point.h) concurrently. The poll ends when
 * all have responded or failed, or GRACE_NS after the responses have become sufficient. */
#include "programs/undo/time_poll.h"

/* Once the responses are sufficient, the other endpoints get this long, so that one that is down does not cost the
 * whole timeout. Leaving out a slower one cannot make the result less exact than documented. */
#define GRACE_NS (500 * NS_PER_MS)

struct poll_call {
    struct time_poll *poll;
    struct client_rpc *rpc;
};

struct time_poll {
    struct env *env;
    int64_t started_ms;
    struct loop *loop;
    struct arena arena;
    struct time_poll_result result;
    struct poll_call *calls;
    size_t pending_calls; /* the number of calls in flight */
    int64_t time_ms;      /* of the request; 0: the request is by revision */
    bool has_reply;
    struct timer end_timer;
    void (*done)(void *ctx);
    void *ctx;
};

static void abort_calls(struct time_poll *poll)
{
    for (size_t i = 0; i < poll->result.count; i++) {
        client_rpc_abort(&poll->calls[i].rpc);
    }
}

static void time_poll_on_end(struct timer *timer)
{
    struct time_poll *poll = CONTAINER_OF(timer, struct time_poll, end_timer);
    abort_calls(poll);
    if (poll->has_reply) {
        poll->result.error = NULL;
        poll->result.is_unsupported = false;
    }
    poll->done(poll->ctx);
}

/* Returns true if the responses so far decide the result. For a request by revision, one response is enough. For a
 * request by time, they must give a verified revision, or prove a conflict or a discarded period. */
static bool is_sufficient(const struct time_poll *poll)
{
    const struct time_poll_result *result = &poll->result;
    if (poll->time_ms == 0) {
        return poll->has_reply || result->is_unsupported;
    }
    if (!poll->has_reply) {
        return false;
    }
    struct time_point found = time_point_find(result->replies, result->count, poll->time_ms);
    return found.result <= TIME_POINT_DISCARDED ||
           (found.result == TIME_POINT_FOUND && found.is_verified);
}

/* Warns if a member's clock differs from this host's. The member itself notices a wrong clock only when it is
 * corrected. */
static void compare_clocks(struct time_poll *poll, size_t index)
{
    int64_t ours = env_now_wall(poll->env) / (int64_t)NS_PER_MS;
    int64_t theirs = poll->result.replies[index]->now;
    if (theirs < poll->started_ms - TIMELINE_WINDOW_MS || theirs > ours + TIMELINE_WINDOW_MS) {
        poll->result.clock_warning =
            arena_printf(&poll->arena,
                         "The clock of %s differs from this host's by %+" PRId64
                         " seconds, so its times may be wrong.",
                         poll->result.endpoints[index], theirs / 1000 - ours / 1000);
    }
}

/* Stores a copy of one endpoint's response, or its error, and schedules the end of the poll. */
static void time_poll_on_reply(void *ctx, const struct client_result *result, void *reply)
{
    struct poll_call *call = ctx;
    struct time_poll *poll = call->poll;
    void *copy = NULL;
    call->rpc = NULL;
    if (reply == NULL) {
        poll->result.error = arena_printf(&poll->arena, "%s", result->error);
        poll->result.is_unsupported |= result->status == GRPC_UNIMPLEMENTED;
    } else if (time_point_is_valid(reply) &&
               client_rpc_decode(&poll->arena, METHOD_POINTS, pb_encode_arena(reply, &poll->arena),
                                 &copy, NULL) == ERR_OK) {
        poll->result.replies[call - poll->calls] = copy;
        poll->has_reply = true;
        compare_clocks(poll, (size_t)(call - poll->calls));
    } else {
        poll->result.error = "the server returned a malformed list of revision timestamps";
    }
    if (--poll->pending_calls == 0) {
        timer_start(poll->loop, &poll->end_timer, 0);
    } else if (!timer_running(&poll->end_timer) && is_sufficient(poll)) {
        timer_start(poll->loop, &poll->end_timer, loop_now(poll->loop) + GRACE_NS);
    }
}

struct time_poll *time_poll_start(struct env *env, const struct store_client *store,
                                  const Etcdcpb__PointsRequest *request, const char *only,
                                  void (*done)(void *ctx), void *ctx)
{
    struct time_poll *poll = NEW(struct time_poll);
    struct time_poll_result *result = &poll->result;
    size_t count = only != NULL ? 1 : client_endpoint_count(store->client);
    ASSERT(count > 0);
    *poll = (struct time_poll){.env = env,
                               .started_ms = env_now_wall(env) / (int64_t)NS_PER_MS,
                               .loop = store->loop,
                               .pending_calls = count,
                               .time_ms = request->time,
                               .done = done,
                               .ctx = ctx};
    arena_init(&poll->arena);
    timer_init(&poll->end_timer, time_poll_on_end);
    result->count = count;
    result->endpoints = arena_zalloc(&poll->arena, count * sizeof(const char *));
    result->replies = arena_zalloc(&poll->arena, count * sizeof(Etcdcpb__PointsResponse *));
    poll->calls = arena_zalloc(&poll->arena, count * sizeof(poll->calls[0]));
    for (size_t i = 0; i < count; i++) {
        const char *endpoint = only != NULL ? only : client_endpoint_text(store->client, i);
        struct buf encoded = {0};
        pb_encode(request, &encoded);
        result->endpoints[i] = arena_printf(&poll->arena, "%s", endpoint);
        poll->calls[i].poll = poll;
        poll->calls[i].rpc = client_rpc_start_encoded(
            store->client, client_endpoint(store->client, slice_str(endpoint)), METHOD_POINTS,
            &encoded, store_client_deadline(store), time_poll_on_reply, &poll->calls[i]);
    }
    return poll;
}

void time_poll_free(struct time_poll **poll)
{
    if (*poll != NULL) {
        abort_calls(*poll);
        timer_stop((*poll)->loop, &(*poll)->end_timer);
        arena_fini(&(*poll)->arena);
        mem_free(*poll);
        *poll = NULL;
    }
}

const struct time_poll_result *time_poll_result(const struct time_poll *poll)
{
    return &poll->result;
}
