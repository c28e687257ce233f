/* The skeleton of a gRPC stream that stays open until its client leaves: Watch, Observe and LeaseKeepAlive.
 *
 * The skeleton ends the stream at a shutdown, without a leader, and when the user loses a permission. It also holds the
 * stream's watchers and its registration with the limits, and releases everything in one place.
 *
 *   open    `call` is set.
 *   ended   `call` is nullptr, and the call's arena is gone. Only the done() of submitted requests still comes.
 *   freed   in the close phase of the event loop, once no request is pending
 *
 * Any callback may end the stream, and so may grpc_call_pause(), which delivers messages. The stream's memory stays
 * valid until every caller has returned, so they need only test rpc_stream_is_open() before they use the call again.
 *
 * Threads: loop thread only. */
#ifndef API_V3RPC_RPC_STREAM_H
#define API_V3RPC_RPC_STREAM_H

#include "api/v3rpc/rpc_priv.h"

#include "state/watch/watch.h"

struct rpc_stream;

struct rpc_stream_type {
    /* Stops the stream's own timers and cancels its requests. It has ended. */
    void (*end)(struct rpc_stream *stream);
    /* Frees the structure that embeds the stream. */
    void (*destroy)(struct rpc_stream *stream);
    /* Called when the permission of rpc_stream_require() is lost. nullptr ends the stream with guard.status. */
    void (*revoked)(struct rpc_stream *stream);
};

/* Embed it, zeroed. It is the call's data, and the context of the watch sink. */
struct rpc_stream {
    const struct rpc_stream_type *type;
    struct grpc_call *call;
    struct api *api;
    struct watch_stream *watchers; /* may be nullptr */
    uint64_t responses;            /* with events; for grpc_call_take_reserve() */
    struct rpc_lasting lasting;
    struct rpc_guard guard;
    struct limit_stream limit;
    struct limit_waiter waiter;

    /* Private. */
    struct rpc_token_wait *token_wait;
    size_t pending_requests;
    struct list link; /* in api->ended_streams.list */
};

void rpc_stream_begin(struct rpc_stream *stream, struct grpc_call *call,
                      const struct rpc_stream_type *type);
/* Ends the stream, and finishes its call. `text` may be nullptr. */
void rpc_stream_end(struct rpc_stream *stream, enum grpc_status code, const char *text);
void rpc_stream_fail(struct rpc_stream *stream, enum status status);
/* Ends the stream after rpc__decode() has finished its call. */
void rpc_stream_detach(struct rpc_stream *stream);

static inline bool rpc_stream_is_open(const struct rpc_stream *stream)
{
    return stream->call != nullptr;
}

/* Pauses the client's messages until this member has applied the login that issued its token. */
void rpc_stream_await_token(struct rpc_stream *stream);
/* Begins the stream's guard; see rpc__guard_begin(). */
void rpc_stream_require(struct rpc_stream *stream, const struct identity *who,
                        const struct rpc_need *need);

/* Call it for each request that is submitted to the server, which borrows the stream's memory until its done(). */
static inline void rpc_stream_request_begin(struct rpc_stream *stream)
{
    ASSERT(rpc_stream_is_open(stream));
    stream->pending_requests++;
}
/* Call it in that done(). Returns false if the stream has ended. */
bool rpc_stream_request_end(struct rpc_stream *stream);

/* Returns true if the limits allow another watcher; see limit_stream_admit(). */
bool rpc_stream_admit_watcher(struct rpc_stream *stream, const struct caller *caller,
                              struct errbuf *why);
/* Resumes the delivery of events after the call's `writable` event. */
void rpc_stream_resume_watchers(struct rpc_stream *stream);

/* The callbacks `writable` and `has_reserve` of a watch sink. */
static inline bool rpc_stream_may_send(void *ctx)
{
    struct rpc_stream *stream = ctx;
    return grpc_call_writable(stream->call) && limit_stream_may_send(&stream->limit);
}
bool rpc_stream_has_reserve(void *ctx);

#endif
