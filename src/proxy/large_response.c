/* Forwards a large KV response. The member's bytes arrive through a grpc_sink, wait in `queue`, and leave through a
 * grpc_source, from which the client's connection pulls them as it drains.
 *
 * response_on_begin() learns the length and chooses the mode:
 *   whole      The length fits the budget. The source starts in large_response_finish(), after the last byte.
 *              Until then, the call may be retried at another member.
 *   in pieces  The source starts immediately, and the member's HTTP/2 window is reopened only for what the client
 *              has read. There is no retry: after a failure, the source resets the client's stream. */
#include "proxy/large_response.h"

#include "proxy/key_stripper.h"
#include "proxy/pacing.h"

/* What a member charges to its connection's send queue for an unfinished response that it produces in pieces. */
#define MEMBER_QUEUE_BYTES 8192

struct large_response {
    struct grpc_sink sink;
    struct pace pace; /* this response's share of the budgets (pacing.h) */
    struct grpc_call *call;
    struct client_call *upstream; /* NULL once it is done. */
    enum rewrite_kind kind;
    struct key_stripper *stripper; /* NULL unless pieces with a namespace are forwarded. */
    struct outq queue;             /* received, and not yet read by the client */
    /* gets the response's size, to choose the window of the connection's next call */
    uint32_t *size_hint;
    uint32_t len;            /* 0: no large response has begun. */
    uint64_t received_bytes; /* from the member, in this attempt */
    uint64_t read_bytes;     /* by the client */
    uint64_t consumed_bytes; /* The member's window has been reopened for these. */
    bool is_in_pieces;
    bool has_source; /* The client's call reads from `queue`. */
    bool has_failed; /* The source reports an error once the queue is empty. */
};

static void release_memory(struct large_response *response)
{
    outq_fini(&response->queue);
    outq_init(&response->queue, &proxy__of(response->call)->blocks);
    pace_fini(&response->pace);
}

/* Discards the response, aborts the call to the member, and wakes the source so that it resets the client's stream. */
static void fail_response(struct pace *pace)
{
    struct large_response *response = CONTAINER_OF(pace, struct large_response, pace);
    response->has_failed = true;
    release_memory(response);
    if (response->upstream != NULL) {
        client_call_abort(response->upstream);
    }
    if (response->has_source) {
        grpc_call_source_ready(response->call);
    }
}

/* Restarts the stall clock of pacing.h while bytes wait for the client, and stops it when none do. */
static void update_stall_tracking(struct large_response *response)
{
    if (response->queue.len == 0) {
        pace_resume(&response->pace);
    } else {
        pace_wait(&response->pace, response->upstream != NULL ? MEMBER_QUEUE_BYTES : 0);
    }
}

/* Moves the first `len` bytes of the queue to `out`. */
static struct slice take_bytes(struct outq *queue, uint8_t *out, size_t len)
{
    for (size_t at = 0; at < len;) {
        struct slice piece = outq_piece(queue, 0);
        size_t part = MIN(piece.len, len - at);
        memcpy(out + at, piece.data, part);
        outq_consume(queue, part);
        at += part;
    }
    return slice_of(out, len);
}

/* ---- to the client --------------------------------------------------------------------------- */

/* Lets the member send as much more as the client has read, and widens the window for a client that keeps up. */
static void reopen_window(struct large_response *response)
{
    struct grpc_stream *stream = response->upstream->stream;
    /* The stripper's output may be ahead of its input by a prefix. */
    uint64_t done = MIN(response->read_bytes, response->received_bytes);
    grpc_stream_consume(stream, (size_t)(done - response->consumed_bytes));
    response->consumed_bytes = done;
    if (pace_widen_for_reader(&response->pace, done, (uint64_t)response->len + GRPC_PREFIX_LEN)) {
        grpc_stream_set_window(stream, response->pace.window);
    }
}

/* The source's callback: takes up to `want` bytes from the queue. */
static FALLIBLE response_next(void *ctx, size_t want, struct grpc_chunk *out)
{
    struct large_response *response = ctx;
    if (response->queue.len == 0) {
        return response->has_failed ? ERR_CLOSED : ERR_AGAIN;
    }
    size_t len = want < response->queue.len ? want : (size_t)response->queue.len;
    uint8_t *bytes = mem_alloc(len);
    *out = (struct grpc_chunk){take_bytes(&response->queue, bytes, len), mem_free, bytes};
    response->read_bytes += len;
    update_stall_tracking(response);
    if (response->upstream != NULL) {
        reopen_window(response);
    }
    return ERR_OK;
}

static bool response_awaits_data(void *ctx)
{
    const struct large_response *response = ctx;
    return response->queue.len == 0 && !response->has_failed;
}

static void response_close(void *ctx)
{
    struct large_response *response = ctx;
    response->has_source = false;
    *response->size_hint = (uint32_t)response->read_bytes;
    release_memory(response);
}

static void start_source(struct large_response *response, uint64_t len)
{
    const struct grpc_source source = {
        .len = len,
        .held_bytes = response->is_in_pieces ? PACING_FIRST_WINDOW : len,
        .is_repeatable = response->kind == REWRITE_RANGE,
        .next = response_next,
        .sleeps = response_awaits_data,
        .close = response_close,
        .ctx = response,
    };
    response->has_source = true;
    update_stall_tracking(response);
    proxy__sent(response->call);
    grpc_call_send_source(response->call, &source);
}

/* Strips the namespace from the keys of a response that is completely in the queue. */
static FALLIBLE rewrite_whole(struct large_response *response, struct errbuf *why)
{
    struct slice prefix = proxy__of(response->call)->rewriting.prefix;
    struct arena arena;
    if (prefix.len == 0) {
        return ERR_OK;
    }
    arena_init(&arena);
    struct slice message =
        take_bytes(&response->queue, arena_alloc(&arena, response->len), response->len);
    enum err err = rewrite_reply(&arena, prefix, response->kind, message, &message, why);
    if (err == ERR_OK) {
        outq_append(&response->queue, message.data, message.len);
    }
    arena_fini(&arena);
    return err;
}

/* ---- from the member ------------------------------------------------------------------------- */

/* Chooses between buffering and forwarding in pieces. It runs again for each retry of a buffered response. */
static void response_on_begin(struct grpc_sink *sink, uint32_t len)
{
    struct large_response *response = CONTAINER_OF(sink, struct large_response, sink);
    struct arena *arena = grpc_call_arena(response->call);
    size_t prefix_len = proxy__of(response->call)->rewriting.prefix.len;
    ASSERT(!response->is_in_pieces);
    outq_clear(&response->queue);
    response->len = len;
    response->received_bytes = 0;
    sink->window = PACING_FIRST_WINDOW; /* for a later attempt */
    if (pace_reserve_whole(&response->pace, len)) {
        grpc_stream_set_window(response->upstream->stream, len + GRPC_PREFIX_LEN);
        return;
    }
    response->is_in_pieces = true;
    response->upstream->is_final_attempt = true;
    /* The client may keep the call open indefinitely. */
    grpc_stream_set_lasting(response->upstream->stream);
    if (response->kind != REWRITE_RANGE) { /* A member holds other responses whole. */
        grpc_stream_set_backlog(response->upstream->stream, len);
    }
    if (prefix_len > 0) {
        response->stripper = ARENA_NEW(arena, struct key_stripper);
        key_stripper_init(response->stripper, arena, prefix_len, response->kind, len);
    }
    start_source(response, len);
}

static void response_on_piece(struct grpc_sink *sink, struct slice bytes)
{
    struct large_response *response = CONTAINER_OF(sink, struct large_response, sink);
    bool was_empty = response->queue.len == 0;
    response->received_bytes += bytes.len;
    if (response->stripper == NULL) {
        outq_append(&response->queue, bytes.data, bytes.len);
    } else if (key_stripper_feed(response->stripper, bytes, &response->queue) != ERR_OK) {
        fail_response(&response->pace);
        return;
    }
    if (response->has_source && was_empty) {
        update_stall_tracking(response);
        grpc_call_source_ready(response->call);
    }
}

struct large_response *large_response_expect(struct grpc_call *call, struct client_call *upstream,
                                             enum rewrite_kind kind)
{
    struct grpc_proxy *proxy = proxy__of(call);
    struct large_response *response = ARENA_NEW(grpc_call_arena(call), struct large_response);
    response->call = call;
    response->upstream = upstream;
    response->kind = kind;
    outq_init(&response->queue, &proxy->blocks);
    pace_init(&response->pace, proxy->pacing, fail_response);
    /* Start with a window 25% larger than the last response of this kind on this connection. A client that has just
     * read a large response, such as a page of a list, probably requests another, and then saves a round trip. */
    response->size_hint =
        pacing_size_hint(proxy->pacing, grpc_call_origin(call)->connection << 3 | kind);
    pace_widen(&response->pace, (uint64_t)*response->size_hint / 4 * 5);
    response->sink = (struct grpc_sink){
        .window = response->pace.window, .begin = response_on_begin, .piece = response_on_piece};
    upstream->sink = &response->sink;
    return response;
}

bool large_response_finish(struct large_response *response, const struct client_result *result,
                           struct slice reply)
{
    struct errbuf why;
    bool is_complete = response->len > 0 && response->received_bytes == response->len;
    response->upstream = NULL;
    if (response->is_in_pieces) {
        /* Fail if the member has stopped early, or the client has gone. */
        if (!is_complete || !response->has_source) {
            fail_response(&response->pace);
        }
        update_stall_tracking(response);
    } else if (result->status != GRPC_OK || reply.len > 0 || !is_complete) {
        /* The call failed, or its response was small and is in `reply`. */
        *response->size_hint = 0;
        release_memory(response);
        return false;
    } else if (rewrite_whole(response, &why) == ERR_OK) {
        start_source(response, response->queue.len);
    } else {
        release_memory(response);
        proxy__finish(response->call, GRPC_INTERNAL, why.text);
        return true;
    }
    proxy__finish(response->call, result->status, result->message);
    return true;
}
