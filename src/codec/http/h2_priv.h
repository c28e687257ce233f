/* The internals of an HTTP/2 session, shared by h2.c (input and output) and h2_command.c (the owner's operations). */
#ifndef CODEC_H2_PRIV_H
#define CODEC_H2_PRIV_H

#include "base/coll.h"
#include "codec/http/h2.h"
#include "codec/http/h2_fields.h"
#include "codec/http/h2_guard.h"
#include "codec/http/h2_long.h"
#include "codec/http/h2_mem.h"

/* A receive window that grows: see h2_options.window_max. */
struct h2_window {
    uint32_t size;
    bool is_fixed;
    uint64_t received; /* Bytes since the window last grew, or since its reader fell behind. */
};

/* nghttp2's user data of a stream, from open() or h2_request() until closed(). */
struct h2_stream {
    struct list link; /* h2->streams */
    void *owner;
    struct h2_window window;
    uint64_t kept;        /* Bytes that data() has kept and h2_consume() has not released. */
    uint64_t length_left; /* content-length not yet received, or H2_LENGTH_NONE */
    uint32_t long_head;   /* size of the stream's header block, if it is a long one */
    uint64_t opened_at;   /* server: h2->now_ns when the request arrived */
    bool has_responded;   /* server: a header block has been sent */
    bool is_malformed;    /* reset as malformed; further input is not reported */
    bool is_read_only;    /* see h2_abandon_read() */
    bool head_is_usual;   /* the next header block is options.usual.head; nghttp2's is empty */
    bool end_is_usual;    /* options.usual.trailers follows the last DATA frame */
};

/* The steps of h2_shutdown(). */
enum h2_drain {
    H2_DRAIN_NONE,
    H2_DRAIN_NOTICE, /* The first GOAWAY is queued. nghttp2 would let a PING overtake it. */
    H2_DRAIN_PING,   /* The PING is not acknowledged yet. */
    H2_DRAIN_ACKED,  /* h2_send() queues the final GOAWAY, which then covers all input so far. */
    H2_DRAIN_FINAL,  /* The final GOAWAY is queued. */
};

struct h2 {
    nghttp2_session *session;
    struct h2_handler handler;
    void *ctx;
    struct h2_options options;
    struct h2_window window; /* The window of the connection. */
    struct outq *out;        /* while h2_send() runs */
    size_t out_limit;
    uint64_t now_ns;
    size_t resets_due; /* stream resets that the peer provoked, not sent yet */
    struct h2_guard guard;
    uint8_t rest[GUARD_HEAD_MAX]; /* an incomplete frame head at the end of the last input */
    size_t rest_len;
    struct h2_long long_blocks;
    struct list streams;
    enum h2_drain drain;
    int32_t accepted_id;  /* the highest stream that open() has accepted */
    int32_t goaway_id;    /* the lowest last ID of a queued or sent GOAWAY; INT32_MAX at first */
    uint32_t block_bytes; /* size of the header block being received */
    uint32_t block_count;
    uint64_t long_heads;            /* sum of long_head over all streams */
    struct h2_stream *block_stream; /* the stream of the block being received, or NULL */
    struct h2_fields fields;        /* the fields of that block; server only */
    uint8_t ping[8];                /* the payload of the last PING, until it is acknowledged */
    bool owes_pong;                 /* that acknowledgment has not been sent */
    /* The next header block must start with a table size update (RFC 7541 section 4.2). */
    bool owes_table_size;
    bool has_new_window;   /* SETTINGS_INITIAL_WINDOW_SIZE came, and nothing has been sent since */
    const char *violation; /* for h2_take_violation() */
    bool is_over;          /* terminated by us or by a fatal error: input is ignored */
};

static inline struct h2_stream *h2__stream_of(struct h2 *h2, int32_t id)
{
    return id == 0 ? NULL : nghttp2_session_get_stream_user_data(h2->session, id);
}

struct h2_stream *h2__stream_new(struct h2 *h2, void *owner);
void h2__stream_free(struct h2 *h2, struct h2_stream *stream);
void h2__goaway(struct h2 *h2, enum h2_code code, struct slice debug);
/* Reads the body of any stream: pull() and write() of its owner. */
extern const nghttp2_data_provider h2__provider;

#endif
