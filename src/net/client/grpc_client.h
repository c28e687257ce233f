/* A gRPC client connection: HTTP/2 over one socket, any number of calls at once.
 *
 * One address, one connection: which endpoint to use, when to try another and what to retry is the
 * caller's (src/client). A connection that is lost fails its calls with GRPC_UNAVAILABLE and stays
 * lost: make a new one. HTTPS_PROXY applies as net/client/http_proxy.h describes.
 *
 * Ownership: a call belongs to the caller from its start until its done() (unary) or
 * grpc_stream_free(). Callbacks come from the loop, never from inside a function of this header.
 * Threads: loop thread only. */
#ifndef NET_GRPC_CLIENT_H
#define NET_GRPC_CLIENT_H

#include "codec/proto/grpc.h"
#include "env/loop.h"

struct grpc_conn;
struct grpc_stream;

enum grpc_drain {
    GRPC_DRAIN_USUAL,
    GRPC_DRAIN_TOO_MANY_PINGS, /* ping less often (gRFC A8) */
    GRPC_DRAIN_FULL, /* Lasting calls occupy most of the streams or memory that the server allows. */
};

struct tls;

struct grpc_conn_options {
    struct tls *tls;  /* NULL: cleartext; borrowed until the connection is closed */
    const char *host; /* as net_connect() */
    const char *port;
    const char *authority;       /* ":authority"; NULL: host:port */
    const char *user_agent;      /* NULL: "grpc-c-etcd/1.0" */
    uint32_t message_max;        /* largest reply accepted; 0: 2147483647 */
    uint64_t connect_timeout_ns; /* 0: 20 s */
    /* Calls could go to another server, so they had better not wait for one that hangs: the connection
     * is lost when the server does not answer a ping after a call has timed out in silence. */
    bool is_one_of_several;
    /* Ping after so long without input while calls are open; 0: never. Without calls nothing is
     * sent: grpc-go's servers count such pings as abuse, and end the connection. */
    uint64_t keepalive_ns;
    uint64_t keepalive_timeout_ns; /* 0: 20 s */
    /* The smallest window that grpc_stream_set_window() can set; 0: 4 MiB. Other calls still get
     * 4 MiB, at the cost of one frame. */
    uint32_t first_window;
    bool is_inspector;       /* as in h2_options */
    int32_t first_stream_id; /* 0: 1; for tests */
    /* Told once when the connection stands (why NULL), and once when it is lost (a sentence). May
     * be NULL. It stands when the server has sent something: the kernel connects a hanging process,
     * too, and one that expects TLS. Calls that are started earlier leave as soon as they can. */
    void (*on_state)(struct grpc_conn *conn, const char *why, void *ctx);
    /* Told at most once, while it stands: it takes no further calls, because the server has sent
     * GOAWAY or there are no streams left. Those that run go on; it is lost behind the last one.
     * May be NULL. */
    void (*on_draining)(struct grpc_conn *conn, enum grpc_drain why, void *ctx);
    void *ctx;
};

/* Starts connecting. The strings of options are copied. */
struct grpc_conn *grpc_conn_open(struct env *env, struct loop *loop,
                                 const struct grpc_conn_options *options);
/* Ends every call with GRPC_CANCELED (no callback) and closes. Streams must still be freed by their
 * owners. *conn becomes NULL; NULL is fine. Not from inside a callback of this connection. */
void grpc_conn_close(struct grpc_conn **conn);
/* Lets the connection take no further calls, as if the server had sent GOAWAY: on_draining() comes,
 * and it is lost behind the last call. Only while it stands, and not from inside a callback of this
 * connection. */
void grpc_conn_drain(struct grpc_conn *conn);
bool grpc_conn_is_lost(const struct grpc_conn *conn);
bool grpc_conn_is_draining(const struct grpc_conn *conn); /* also before on_draining() */
uint64_t grpc_conn_received_bytes(const struct grpc_conn *conn);
bool grpc_conn_is_resolving(const struct grpc_conn *conn); /* waits for the DNS; safe on NULL */
/* Returns true if the host has accepted the connection, and it is not lost. */
bool grpc_conn_is_accepted(const struct grpc_conn *conn);
/* Returns true if the server has responded in HTTP/1. Safe on NULL. */
bool grpc_conn_is_http1(const struct grpc_conn *conn);
/* A call has timed out in silence, and the answer to the ping has not come: see above. */
bool grpc_conn_is_silent(const struct grpc_conn *conn);

struct grpc_metadata {
    struct slice name;  /* lower case */
    struct slice value; /* "-bin": raw bytes */
};

/* How a call ended. `message` is decoded text, borrowed until the callback returns. */
struct grpc_result {
    uint32_t status; /* an enum grpc_status, or what else the server sent */
    const char *message;
    /* True when the server cannot have seen the call (refused, connection lost before it left, or
     * over its last stream): safe to send elsewhere. */
    bool unseen;
};

/* ---- unary ------------------------------------------------------------------------------- */

/* Exactly once. `reply` is empty unless status is GRPC_OK; borrowed until the callback returns.
 * The call frees itself afterwards. */
typedef void grpc_unary_fn(const struct grpc_result *result, struct slice reply, void *ctx);

/* `path` "/etcdserverpb.KV/Range". `request` and metadata are copied. deadline: monotonic,
 * UINT64_MAX for none. The returned stream is only good for grpc_stream_cancel() before the
 * callback. */
struct grpc_stream *grpc_unary(struct grpc_conn *conn, const char *path, struct slice request,
                               const struct grpc_metadata *metadata, size_t metadata_count,
                               mono_ns deadline, grpc_unary_fn *done, void *ctx);

/* ---- streams ------------------------------------------------------------------------------ */

struct grpc_stream_handler {
    /* One message; the slice is borrowed until it returns. */
    void (*message)(struct grpc_stream *stream, struct slice message, void *ctx);
    /* Exactly once, nothing follows: the stream is then only good for grpc_stream_free(), which is
     * allowed inside. */
    void (*end)(struct grpc_stream *stream, const struct grpc_result *result, void *ctx);
    /* May be NULL: room again after grpc_stream_writable() was false. */
    void (*writable)(struct grpc_stream *stream, void *ctx);
};

struct grpc_stream *grpc_stream_open(struct grpc_conn *conn, const char *path,
                                     const struct grpc_metadata *metadata, size_t metadata_count,
                                     mono_ns deadline, const struct grpc_stream_handler *handler,
                                     void *ctx);
void grpc_stream_send(struct grpc_stream *stream, struct slice message); /* copied */
void grpc_stream_close_send(struct grpc_stream *stream);                 /* half-close */
bool grpc_stream_writable(struct grpc_stream *stream);
bool grpc_stream_is_draining(const struct grpc_stream *stream); /* its connection */
/* While paused no message() comes, and the server runs into our window. */
void grpc_stream_pause(struct grpc_stream *stream, bool paused);
/* Declares that a call of either kind may stay open indefinitely. Calls beyond the server's limit of concurrent streams
 * are queued, and would wait forever behind such calls, so the connection drains before they reach the limit. */
void grpc_stream_set_lasting(struct grpc_stream *stream);
/* Declares, once, that the server may have to hold `bytes` unread bytes of this call indefinitely. The connection drains
 * before the server would stop starting calls on it. */
void grpc_stream_set_backlog(struct grpc_stream *stream, uint32_t bytes);
/* Resets it; the end (GRPC_CANCELED) comes from the loop. */
void grpc_stream_cancel(struct grpc_stream *stream);
/* Cancels when it has not ended; no callback comes any more. NULLs; NULL is fine. */
void grpc_stream_free(struct grpc_stream **stream);

/* ---- backpressure ------------------------------------------------------------------------- */

/* Receives a unary response in pieces if it does not fit into the connection's first_window. The
 * call's `reply` is then empty. */
struct grpc_sink {
    uint32_t window; /* at the start of the call */
    void (*begin)(struct grpc_sink *sink, uint32_t len);
    /* The bytes are borrowed. They occupy the window until grpc_stream_consume(). */
    void (*piece)(struct grpc_sink *sink, struct slice bytes);
};

/* Must be called before the loop turns. The sink is borrowed until the call is done. */
void grpc_stream_set_sink(struct grpc_stream *stream, struct grpc_sink *sink);
/* Sets how many bytes the server may send ahead, and stops the automatic growth. A window cannot
 * shrink once the request has been sent. */
void grpc_stream_set_window(struct grpc_stream *stream, uint32_t window);
void grpc_stream_consume(struct grpc_stream *stream, size_t len);

#endif
