/* gRPC calls as a server sees them: a table of services, and one `struct grpc_call` a request.
 *
 * Life of a call. The headers arrive, the path is looked up, the method's handler runs:
 *
 *   start    -> message … -> half_close -> (the handler) grpc_call_send … -> grpc_call_finish
 *                   \_ cancel may come at any time before grpc_call_finish
 *
 * Unary and server-streaming methods get exactly one message() (unless the call ends before) and
 * need nothing else. Everything wrong on the wire (unknown method, limits, encodings, content type,
 * missing message) is answered before a handler hears of it.
 *
 * Ownership: a call belongs to its handler from start() (or the first event) until the handler
 * calls grpc_call_finish(), exactly once, whatever else happened. cancel() only tells that nobody
 * waits any more: sends are dropped silently from then on, and the handler still finishes the call,
 * at once or when what it started has come back. Until then the arena and all in it stay.
 *
 * Deadline: when grpc-timeout passes before grpc_call_finish(), cancel(GRPC_DEADLINE_EXCEEDED) comes; a
 * request still queued then must be dropped instead of proposed. The stream is reset, or ends behind the
 * last message that the handler has sent. What a finished call has to send goes out whole. A write that
 * has reached its handler ends with GRPC_UNAVAILABLE instead, a second later, so that no client repeats it.
 *
 * Threads: loop thread only. Handlers run in the input phase; what they send leaves in the output
 * phase of the same turn, one write a connection. Nothing here calls a handler from inside a
 * grpc_call_* function. */
#ifndef NET_GRPC_SERVER_H
#define NET_GRPC_SERVER_H

#include "codec/proto/grpc.h"
#include "codec/proto/method_spec.h"
#include "env/env.h"
#include "net/server/http_origin.h"

struct grpc_call;

/* Members may be NULL where the kind does not need them. */
struct grpc_handler {
    /* Headers are here. Client-streaming and bidi only; may be NULL. */
    void (*start)(struct grpc_call *call);
    /* One complete, decompressed message. Unary and server-streaming: it stays valid until the
     * call is finished; streams: until the handler returns. */
    void (*message)(struct grpc_call *call, struct slice message);
    /* The client will send no more. Client-streaming and bidi only. */
    void (*half_close)(struct grpc_call *call);
    /* Reset by the client (GRPC_CANCELED), its connection gone (GRPC_CANCELED), deadline passed
     * (GRPC_DEADLINE_EXCEEDED), or the server stops and the grace is over (GRPC_UNAVAILABLE). At
     * most once; never after finish. */
    void (*cancel)(struct grpc_call *call, enum grpc_status why);
    /* What was sent has left to below GRPC_SEND_LOW bytes, after grpc_call_writable() was false. */
    void (*writable)(struct grpc_call *call);
    bool has_secret; /* its requests have a password in them (mem_secret_begin()) */
};

struct grpc_method {
    const char *name; /* "Range" */
    enum grpc_kind kind;
    const struct grpc_handler *handler;
    const void *tag; /* the registrant's: grpc_call_method(call)->tag */
    bool is_write;   /* A unary method that may change state; see "Deadline" above. */
    bool is_endless; /* A server stream of events, which only its client ends. */
};

/* Registered with http_server_service(); borrowed as long as the server lives. */
struct grpc_service {
    const char *name; /* "etcdserverpb.KV" */
    const struct grpc_method *methods;
    size_t method_count;
};

/* ---- what a call says about itself ------------------------------------------------------- */

const struct grpc_method *grpc_call_method(const struct grpc_call *call);
void *grpc_call_server_ctx(const struct grpc_call *call); /* http_options.grpc_ctx */
/* The value number `index` (0, 1, …) of a metadata name in lower case; "-bin" values are decoded.
 * False when there are fewer. */
bool grpc_call_metadata(const struct grpc_call *call, const char *name, size_t index,
                        struct slice *out);
/* The etcd auth token: metadata "token", else "authorization", without a "Bearer " prefix. Empty if
 * there is none. Valid as long as the call. */
struct slice grpc_call_token(const struct grpc_call *call);
/* Returns `value` without its "Bearer " prefix, if it has one. */
struct slice grpc_strip_bearer(struct slice value);
mono_ns grpc_call_started(const struct grpc_call *call);            /* loop time at its headers */
mono_ns grpc_call_deadline(const struct grpc_call *call);           /* UINT64_MAX: none */
const char *grpc_call_peer(const struct grpc_call *call);           /* "127.0.0.1:41234" */
struct http_origin *grpc_call_origin(const struct grpc_call *call); /* borrowed */
struct usage *grpc_call_usage(const struct grpc_call *call);        /* borrowed; may be NULL */
/* Returns the request message, or an empty slice for a stream of requests. */
struct slice grpc_call_request(const struct grpc_call *call);
/* The number of the client's attempt, counted from 1. It is 0 until the handler sets it. */
uint16_t grpc_call_attempt(const struct grpc_call *call);
void grpc_call_set_attempt(struct grpc_call *call, uint16_t attempt);
/* Calls log_note_failure() with the call's client and user. A call that ends with an error is noted without this. */
void grpc_call_note_failure(const struct grpc_call *call, const char *operation, const char *error);
/* Accounts for the call under this authenticated user from now on, unless it is empty. */
void grpc_call_identify(struct grpc_call *call, struct slice user);
/* Returns the address that the client connected to, or "" if the call has no connection (any more). */
void grpc_call_local_addr(const struct grpc_call *call, struct sock_addr *out);
/* The common name of the client's certificate; empty without one, and for calls that the HTTP gateway
 * makes. */
struct slice grpc_call_common_name(struct grpc_call *call);
/* The same, also for calls that the HTTP gateway makes: for logs, since such a call has no rights by it. */
struct slice grpc_call_client_name(struct grpc_call *call);
/* Freed with the call; reused by later calls. */
struct arena *grpc_call_arena(struct grpc_call *call);
bool grpc_call_canceled(const struct grpc_call *call);
/* A slot for the handler's own state. */
void grpc_call_set_data(struct grpc_call *call, void *data);
void *grpc_call_data(const struct grpc_call *call);
/* This second slot holds the tracing state, which is common to all handlers. It starts as NULL. */
void grpc_call_set_trace(struct grpc_call *call, const void *trace);
const void *grpc_call_trace(const struct grpc_call *call);

/* ---- answering ------------------------------------------------------------------------- */

/* A piece of a message. With release NULL the bytes must live as long as the call (its arena) or
 * forever; else release(ctx) is called once when they are no longer needed. */
struct grpc_chunk {
    struct slice bytes;
    void (*release)(void *ctx);
    void *ctx;
};

/* A message made while it is sent. `len` bytes in all, known up front; next() is asked when the
 * connection has room and gives 1 to `want` bytes at a time, so that the whole never is in memory.
 * close() is called exactly once: all given, failed, or the call is gone.
 *
 * To a client that takes gzip, a source of up to 1 MiB is sent compressed, and then all of the
 * compressed message is in memory; a larger one is sent as it is, because a message begins with
 * its length. */
struct grpc_source {
    uint64_t len;
    /* What the source buffers counts towards its connection's unsent responses. */
    uint64_t held_bytes;
    /* The call has had no effect, so a reset uses the code that gRPC clients report as UNAVAILABLE. */
    bool is_repeatable;
    /* ERR_AGAIN: enough for this turn of the loop; asked again in the next. Any other error resets
     * the stream (the message can no longer be completed). */
    enum err (*next)(void *ctx, size_t want, struct grpc_chunk *out);
    /* Asked after ERR_AGAIN. True: do not ask again before grpc_call_source_ready(). May be NULL. */
    bool (*sleeps)(void *ctx);
    void (*close)(void *ctx);
    void *ctx;
};
void grpc_call_source_ready(struct grpc_call *call);

/* Sends one message. Response headers go out with the first.
 * _copy: the bytes are copied; _chunks: taken as they are, in order; _source: pulled. A call with
 * a source under way takes no further message before it is drained (grpc_call_writable()). */
void grpc_call_send_copy(struct grpc_call *call, struct slice message);
/* The same for a message of `len` bytes, at most GRPC_ROOM_MAX, that is still to be written: to
 * where this points, before anything else happens. NULL: it has to be made elsewhere and sent as a
 * copy (compressed, or not over a connection), or goes nowhere. */
#define GRPC_ROOM_MAX ((size_t)4096)
uint8_t *grpc_call_send_room(struct grpc_call *call, size_t len);
void grpc_call_send_chunks(struct grpc_call *call, const struct grpc_chunk *chunks, size_t count);
void grpc_call_send_source(struct grpc_call *call, const struct grpc_source *source);
/* Sends the response headers now, before a first message (a stream that will be silent). */
void grpc_call_send_headers(struct grpc_call *call);

/* Adds the trailer "etcdc-reason" to an error whose message is prescribed. `reason` is static ASCII. */
void grpc_call_set_reason(struct grpc_call *call, const char *reason);
/* Ends the call: what was sent goes out first, then the trailers. `message` may be NULL. The call
 * must not be touched by the handler afterwards. */
void grpc_call_finish(struct grpc_call *call, enum grpc_status status, const char *message);
/* One message that lives in the call's arena, and GRPC_OK. */
void grpc_call_reply(struct grpc_call *call, struct slice message);

/* Returns true if the caller is upstream's Go client. */
bool grpc_call_is_clientv3(const struct grpc_call *call);

/* ---- back-pressure --------------------------------------------------------------------- */

#define GRPC_SEND_HIGH ((size_t)256 * 1024) /* above it a call is not writable */
#define GRPC_SEND_LOW ((size_t)64 * 1024)

/* Bytes sent by the handler that have not left the stream yet, sources included. */
uint64_t grpc_call_queued(const struct grpc_call *call);
/* Returns true if its messages are compressed, so that it cannot share their bytes with other calls. */
bool grpc_call_compresses(const struct grpc_call *call);
/* Counts a call's only request as `bytes` larger until the call is over. Returns false if a limit refuses that; the
 * call then has to fail. */
bool grpc_call_admit_more(struct grpc_call *call, uint64_t bytes, struct errbuf *why);
/* Decoding a request has taken `bytes`. Returns false if a limit refuses that; the call then has to fail. */
bool grpc_call_admit_decoded(struct grpc_call *call, uint64_t bytes, struct errbuf *why);
/* Counts a report of `len` bytes until the call is over. A report is the response to a read that operators need above
 * the memory limit too. Returns false if memory is short and many reports are unread; the call then has to fail. */
bool grpc_call_admit_report(struct grpc_call *call, uint64_t len, struct errbuf *why);
/* Like grpc_call_reply(), for an admitted report whose fields are in the order of their declaration. The JSON gateway gets a
 * long one in pieces, because converting it as a whole takes ten times its size. */
void grpc_call_reply_report(struct grpc_call *call, struct slice message);
/* Returns true if the call sends such pieces. They are not refused for lack of memory. */
bool grpc_call_sends_report(const struct grpc_call *call);
/* When false: writable() will be called. Sending nevertheless is allowed, and costs memory. */
bool grpc_call_writable(struct grpc_call *call);
/* Returns true if a call that is not writable may still queue another message (net/server/send_reserve.h). `responses`
 * is the number that upstream would have sent for the call's events so far. */
bool grpc_call_take_reserve(struct grpc_call *call, uint64_t responses);
/* RFC 9218: 0 goes first, 7 last, 3 is the default. For watches and keep-alives, whose small
 * messages must not wait behind bulk. */
void grpc_call_urgency(struct grpc_call *call, unsigned urgency);
/* Streams: while paused no message() comes, and the client runs into its window. */
void grpc_call_pause(struct grpc_call *call, bool paused);

#endif
