/* The internals of a gRPC client connection, shared by grpc_client.c (connections and input) and grpc_client_call.c
 * (the caller's operations on calls).
 *
 * A stream has up to three holders: the HTTP/2 session (from h2_request() to closed()), its owner (until
 * grpc_stream_free() or, for a unary call, until done() has been called), and the list of ended streams whose end
 * has not been reported yet. It is freed when none is left.
 *
 * The end of a call is reported from a task in the step phase, so that no callback runs inside a function that the
 * owner has called. Messages are delivered while input is read. */
#ifndef NET_GRPC_CLIENT_PRIV_H
#define NET_GRPC_CLIENT_PRIV_H

#include "codec/http/h2.h"
#include "net/client/grpc_client.h"
#include "net/stream.h"

enum conn_state {
    CONN_DIALING,
    CONN_UP,
    CONN_LOST,
};

struct grpc_conn {
    struct stream stream;
    struct stream_group group;
    struct env *env;
    struct loop *loop;
    enum conn_state state;
    bool has_stream; /* stream_init() was called, dispose() not yet */
    struct dial *dial;
    struct h2 *h2;
    struct list streams; /* all that have not ended */
    struct list ended;
    struct list lingering; /* reported as ended, but still in the HTTP/2 session */
    struct list notify;
    struct task end_task;
    struct timer timer; /* connect timeout, then keepalive while calls are open */
    struct grpc_conn_options options;
    char *authority;
    char *user_agent;
    mono_ns heard_at; /* the last input, or the first call after an idle period */
    mono_ns ping_at;
    bool ping_out;
    bool is_ready; /* on_state() has reported the connection as up */
    bool is_http1;
    uint64_t received_bytes;
    uint64_t backlog_bytes; /* the sum over `streams` */
    uint32_t lasting_count; /* the long-lived calls among `streams` */
    bool is_silent;         /* a call has timed out without any input since it began */
    /* while is_silent: closes the connection unless a ping is acknowledged */
    struct timer silence;
    bool is_draining;
    bool is_draining_reported;
    enum grpc_drain drain_why;
    int32_t last_id; /* the last stream ID in the server's GOAWAY */
    char *lost_why;  /* why the connection was lost */
    bool is_loss_reported;
};

struct grpc_stream {
    struct grpc_conn *conn; /* NULL once the connection is closed */
    struct list link;       /* conn->streams, ended or lingering */
    struct list notify_link;
    int32_t id; /* 0: not in the HTTP/2 session */
    struct timer timer;
    mono_ns deadline;
    uint64_t received_before; /* conn->received_bytes when it began */
    uint32_t backlog_bytes;
    bool is_lasting;

    /* The callbacks of the caller. */
    struct grpc_stream_handler handler;
    grpc_unary_fn *unary;
    void *ctx;
    bool is_orphan; /* freed by its owner: no callback runs */
    bool is_ended;
    bool is_end_reported;
    bool is_in_callback; /* a callback is running, so the stream must not be freed yet */

    /* Request. */
    struct arena arena; /* of the header fields */
    struct h2_field *fields;
    size_t field_count;
    struct outq body;
    bool is_half_closed;
    bool wants_writable;

    /* Response. */
    struct grpc_deframer deframer;
    uint32_t window; /* 0: automatic */
    struct grpc_sink *sink;
    uint32_t sink_left; /* The bytes of the message that the sink has yet to receive. */
    struct buf reply;   /* unary */
    struct buf inflated;
    struct buf paused; /* input that arrived during a pause */
    size_t paused_at;  /* The bytes of `paused` before this offset have been delivered. */
    size_t unconsumed; /* buffered bytes not yet returned to the flow-control window */
    bool is_paused;
    bool has_reply;
    bool has_head; /* The final response header has arrived. */
    bool is_grpc;  /* Its content type is gRPC's; otherwise `reply` collects an error page. */
    const char *content_type; /* Any other content type is kept in `arena`. */
    bool has_status;
    bool has_end; /* END_STREAM has arrived */
    unsigned http_status;
    uint32_t status;
    struct buf message;
    bool unseen; /* the server cannot have processed the request */
};

/* Frees the stream if it has no holder left. */
void grpc__stream_release(struct grpc_stream *stream);

/* Ends the call. Its owner is notified in the step phase. */
__attribute__((format(printf, 3, 4))) void
grpc__stream_end(struct grpc_stream *stream, uint32_t status, const char *format, ...);

/* Delivers the messages in `in`. Returns the remaining bytes if the owner pauses the stream. */
struct slice grpc__stream_deliver(struct grpc_stream *stream, struct slice in);
/* Cancels the call at the server, unless its HTTP/2 stream has closed: a paused call can outlast that. */
void grpc__stream_reset(struct grpc_stream *stream);

/* Ends the call with the server's status, once the whole response has been delivered. */
void grpc__stream_complete(struct grpc_stream *stream);

/* Submits the request to the HTTP/2 session. The connection must be up. */
void grpc__stream_submit(struct grpc_stream *stream);

/* Accepts no new calls on the connection, and closes it after the last one. */
void grpc__conn_drain(struct grpc_conn *conn, enum grpc_drain why);

/* Closes the connection unless the server soon acknowledges a ping. */
void grpc__conn_suspect(struct grpc_conn *conn);

/* Starts the keepalive pings, for the first call after an idle period. */
void grpc__keepalive_wake(struct grpc_conn *conn);

#endif
