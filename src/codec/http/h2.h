/* HTTP/2 sessions over nghttp2: bytes in, events out; commands in, bytes out. The door to nghttp2.
 *
 * Both roles. It knows headers, data, flow control and floods; it knows no gRPC, socket or clock
 * (the time is an argument). Bodies are pulled when the peer's window is open, and move to the
 * output by reference.
 *
 * Events come from inside h2_recv() and h2_send(); commands may be given from inside them, but
 * h2_recv(), h2_send() and h2_free() may not.
 *
 * Ownership: a stream is the owner's `void *`, from open() or h2_request() until closed(), which
 * comes exactly once for each, unless h2_free() comes first: it calls nothing.
 * Threads: one at a time.
 * Failure: what a peer does wrong is answered by nghttp2 or by the budgets here with RST_STREAM or
 * GOAWAY; when the session is over h2_recv() says ERR_CLOSED and h2_is_done() is true. */
#ifndef CODEC_H2_H
#define CODEC_H2_H

#include "base/slab.h"
#include "codec/http/outq.h"

/* RFC 9113 section 7. */
enum h2_code {
    H2_NO_ERROR = 0x0,
    H2_PROTOCOL_ERROR = 0x1,
    H2_INTERNAL_ERROR = 0x2,
    H2_FLOW_CONTROL_ERROR = 0x3,
    H2_STREAM_CLOSED = 0x5,
    H2_FRAME_SIZE_ERROR = 0x6,
    H2_REFUSED_STREAM = 0x7,
    H2_CANCEL = 0x8,
    H2_ENHANCE_YOUR_CALM = 0xb,
};

#define H2_PREFACE "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
#define H2_PREFACE_LEN 24

struct h2;

struct h2_field {
    struct slice name;
    struct slice value;
    bool is_static;  /* both live for ever: not copied */
    bool is_passing; /* another value each time: not worth a place in the peer's table (RFC 7541) */
};

enum h2_pull {
    H2_PULL_MORE,     /* these bytes, and ask again */
    H2_PULL_WAIT,     /* nothing now: h2_resume() when there is */
    H2_PULL_END,      /* these bytes are the last, END_STREAM with them */
    H2_PULL_TRAILERS, /* these bytes are the last; h2_trailers() was called from inside pull() */
    H2_PULL_USUAL,    /* these bytes are the last, the usual trailers follow (h2_options.usual) */
    H2_PULL_FAIL,     /* reset the stream with INTERNAL_ERROR */
};

struct h2_handler {
    /* Server: the peer opens a stream. NULL refuses it (REFUSED_STREAM). */
    void *(*open)(void *ctx, int32_t id);
    /* One field of a header block; borrowed until it returns. */
    void (*field)(void *stream, struct slice name, struct slice value);
    /* The block is whole. A client sees status 1xx blocks too. */
    void (*headers)(void *stream, bool is_trailers);
    /* True: done with the bytes, the window opens again. False: kept; h2_consume() later. */
    bool (*data)(void *stream, struct slice bytes);
    /* END_STREAM: the peer sends no more on this stream. */
    void (*end)(void *stream);
    /* The stream is gone: H2_NO_ERROR after an orderly end. No command for it any more. */
    void (*closed)(void *stream, uint32_t code);
    /* How many bytes, at most `max`, may be taken for the next DATA frame, and what follows. */
    enum h2_pull (*pull)(void *stream, size_t max, size_t *len_out);
    /* Appends exactly the `len` bytes that pull() promised, maybe some time ago: a body must not
     * shrink before closed(). */
    void (*write)(void *stream, struct outq *out, size_t len);
    /* A PING arrived (is_ack: the answer to h2_ping()). May be NULL. */
    void (*ping)(void *ctx, bool is_ack);
    /* Client: the server will accept no stream over last_id. May be NULL. */
    void (*goaway)(void *ctx, int32_t last_id, uint32_t code, struct slice debug);
};

/* How most answers of a server begin and end: cheaper than others. The header blocks go out as they
 * are, so they are made of representations that leave HPACK's dynamic table alone and do not refer
 * to it (RFC 7541 sections 6.1 with the static table, and 6.2.2). All of it is static. */
struct h2_usual {
    struct slice head;
    struct slice trailers;
    /* The same, for trailers that leave apart from the last bytes. */
    const struct h2_field *fields;
    size_t field_count;
};

#define H2_LONG_HEAD ((uint32_t)16 * 1024)
#define H2_LONG_HEADS_MAX ((uint64_t)4 * 1024 * 1024)

/* A value for h2_options.window_max. It allows at least 16 MiB per round trip, which is the largest
 * window of grpc-go and fills 1 Gbit/s at a round trip of 100 ms. */
#define H2_WINDOW_MAX ((uint32_t)32 * 1024 * 1024)

struct h2_options {
    bool is_client;
    /* A client that examines this very member, and wants a response even before it has rejoined its cluster. */
    bool is_inspector;
    uint32_t streams_max;       /* 2^32-1: not announced */
    uint32_t stream_window;     /* bytes the peer may send ahead on one stream */
    uint32_t connection_window; /* on all together; at least 65535 */
    /* Each of these windows doubles, up to this size, whenever it has been used once in full.
     * The window of a stream whose owner falls behind does not grow. 0: the windows are fixed.
     * nghttp2 reopens a window when half is consumed, so a round trip carries at least that half. */
    uint32_t window_max;
    uint32_t header_bytes_max; /* names, values and 32 a field (RFC 9113 section 6.5.2); beyond
                                   H2_LONG_HEAD only as long as all streams have H2_LONG_HEADS_MAX */
    uint32_t header_count_max;
    /* Memory of sessions and streams, shared by all sessions of an owner; outlives them. NULL: the
     * heap. A request costs nghttp2 eight allocations. */
    struct slab_pool *memory;
    int32_t first_id; /* client: of its first stream, odd; 0: 1. For tests of running out of ids */
    struct h2_usual usual; /* server; empty: no h2_respond_usual(), no H2_PULL_USUAL */
    /* The answer to a PING waits for other output, or for h2_pong(). grpc-go and others ask for one
     * with each reply that they get (bandwidth estimation): a write of its own for each would take
     * as much of the processor as the replies. */
    bool holds_pongs;
};

/* Budgets against floods: tokens refill evenly; without one left the session ends with
 * GOAWAY(ENHANCE_YOUR_CALM).
 *
 * Resets: a server's stream that its client resets costs one when nothing was answered and it was
 * open for less than H2_RESET_AGE_NS, as in Rapid Reset (CVE-2023-44487); others end as ordinary
 * calls do: a watch, a renewal, a deadline. A stream that we reset for what the peer did costs one
 * too (CVE-2025-8671). Our CANCEL is free: it is how gRPC ends a call at its deadline.
 *
 * Control frames are empty DATA and all others but HEADERS and CONTINUATION, unknown types too.
 * WINDOW_UPDATEs and PINGs cost only when there are more of them than the DATA frames sent explain, and one empty
 * DATA frame may end each stream. */
#define H2_RESETS_BURST 2000
#define H2_RESETS_PER_SEC 5000
#define H2_RESET_AGE_NS ((uint64_t)10 * 1000 * 1000)
#define H2_CONTROL_BURST 4000
#define H2_CONTROL_PER_SEC 1000

struct h2 *h2_new(const struct h2_options *options, const struct h2_handler *handler, void *ctx);
void h2_free(struct h2 **h2);

/* Takes all of `in`. ERR_CLOSED: the session is over; send what h2_send() gives, then close. */
FALLIBLE h2_recv(struct h2 *h2, struct slice in, uint64_t now_ns);
/* Appends output until there is no more or `out` holds `limit` bytes. True when it stopped because
 * of the limit. */
bool h2_send(struct h2 *h2, struct outq *out, size_t limit);
/* Nothing more will be read or written. */
bool h2_is_done(const struct h2 *h2);
/* A header block has begun and not ended, or a client's preface has: the peer owes the rest. */
bool h2_is_owed(const struct h2 *h2);

/* Server: answers. With has_body the stream is pulled; without, this ends it. */
void h2_respond(struct h2 *h2, int32_t id, const struct h2_field *fields, size_t count,
                bool has_body);
/* The same with the usual fields and a body. */
void h2_respond_usual(struct h2 *h2, int32_t id);
/* Client: opens a stream; the body is pulled when has_body. 0: no more ids on this connection. */
int32_t h2_request(struct h2 *h2, const struct h2_field *fields, size_t count, bool has_body,
                   void *stream);
void h2_trailers(struct h2 *h2, int32_t id, const struct h2_field *fields, size_t count);
void h2_resume(struct h2 *h2, int32_t id); /* pull() may have something again */
/* A server must not pass H2_REFUSED_STREAM, which claims that the request was not processed. */
void h2_reset(struct h2 *h2, int32_t id, enum h2_code code);
/* Server: abandons the response to a request that only reads. The code is REFUSED_STREAM, the only one after which
 * gRPC clients retry. */
void h2_abandon_read(struct h2 *h2, int32_t id);
void h2_consume(struct h2 *h2, int32_t id, size_t len); /* bytes that data() kept */
/* Widens the receive window of a stream whose headers have been sent to at least `size`. A fixed
 * window does not grow with h2_options.window_max. */
void h2_widen(struct h2 *h2, int32_t id, uint32_t size, bool is_fixed);
/* Lower goes first (RFC 9218): 0 to 7, 3 is the default. */
void h2_urgency(struct h2 *h2, int32_t id, uint32_t urgency);
void h2_ping(struct h2 *h2);
bool h2_owes_pong(const struct h2 *h2); /* the answer to a PING waits */
void h2_pong(struct h2 *h2);            /* until now */
/* Returns the peer's SETTINGS_MAX_CONCURRENT_STREAMS. */
uint32_t h2_peer_streams_max(struct h2 *h2);
/* Server: begins a graceful shutdown (RFC 9113 section 6.8). A GOAWAY with the largest ID leaves, and then a PING. Its
 * acknowledgment shows that no more requests are in flight, and the final GOAWAY follows. Open streams continue.
 *
 * Clients silently repeat a request above the last ID of a GOAWAY, so open() never accepts such a stream. */
void h2_shutdown(struct h2 *h2);
/* Returns true from h2_shutdown() until the final GOAWAY has left. */
bool h2_is_draining(const struct h2 *h2);
/* GOAWAY and the end. `debug` must outlive the session. */
void h2_terminate(struct h2 *h2, enum h2_code code, const char *debug);
/* Returns the text of h2_terminate() once, and otherwise NULL. */
const char *h2_take_violation(struct h2 *h2);

#endif
