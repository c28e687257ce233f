/* A request of HTTP that is no gRPC call. http_request.c has what its handler sees; how it came and how
 * the answer leaves is a wire's. */
#ifndef NET_HTTP_REQUEST_PRIV_H
#define NET_HTTP_REQUEST_PRIV_H

#include "net/server/http_priv.h"

/* A body in pieces: http_reply_writable() is false from so many unsent bytes on, and there is room again
 * from HTTP_OUT_LOW on. */
#define HTTP_OUT_HIGH ((size_t)256 * 1024)
#define HTTP_OUT_LOW ((size_t)64 * 1024)

/* The head of an answer. */
struct http_response_head {
    unsigned status;
    const struct http1_field *fields; /* sorted by name, as Go writes them */
    size_t field_count;
    bool has_body; /* statuses that have none: 1xx, 204, 304 */
    bool is_whole; /* all of it follows at once, body_len bytes; else pieces */
    uint64_t body_len;
};

/* Only end() comes when http__can_write() is false. */
struct http_wire {
    void (*head)(struct http_request *request, const struct http_response_head *answer);
    void (*body)(struct http_request *request, struct slice bytes); /* at least one; copied */
    /* Frees the request. Not whole: the client must see that the body was cut. */
    void (*end)(struct http_request *request, bool is_whole);
    bool (*is_writable)(struct http_request *request); /* false: on_event says when it is */
    struct send_reserve *(*reserve)(struct http_request *request);
    bool (*is_stuck)(const struct http_request *request, uint64_t ns);
    void (*resume)(struct http_request *request); /* its input is not paused any more */
};

struct http_request {
    struct http_server *server;
    struct http_conn *conn; /* NULL once the connection, or the stream, is gone */
    const struct http_wire *wire;
    struct arena arena;
    struct slice method;
    struct slice target;
    struct slice body;
    const struct http1_field *fields;
    size_t field_count;
    struct http_origin *origin;
    mono_ns started; /* when its head was here */
    http_event_fn *on_event;
    void *event_ctx;
    http_body_fn *on_body;
    void *body_ctx;
    bool is_open;         /* the body is not whole yet */
    bool is_input_paused; /* it waits */
    bool is_gone;
    bool gone_told;
    bool has_begun;  /* http_reply_begin() */
    bool is_finite;  /* http_reply_mark_finite() */
    bool is_head;    /* the answer has no body */
    bool is_secure;  /* over TLS */
    bool has_secret; /* mem_secret_begin(), until it is freed */

    /* HTTP/1 */
    http_input_fn *on_input; /* upgraded: the connection is this request's */
    bool is_chunked;         /* else until close */
    bool wants_writable;
    bool keep_alive;
    bool is_old; /* HTTP/1.0 */

    /* HTTP/2 */
    struct grpc_call *call; /* the stream; lives as long as this */
    struct buf held;        /* of the body: all so far, or what came while the input was paused */
    const char *refusal;    /* of its body: why the handler never gets it; or NULL */
    mono_ns moved_at;       /* when a byte of the answer last left */
};

struct http_request *http__request_new(struct http_conn *conn, const struct http_wire *wire);
void http__request_free(struct http_request *request);
/* When the head is here: whether a password is in the request. */
bool http__request_has_secret(struct http_request *request);
/* The client has left: its handler hears of it, once. */
void http__request_gone(struct http_request *request);
bool http__can_write(const struct http_request *request);
/* The body that goes with 429, as the gateway words a gRPC status. */
void http__busy_text(struct buf *out, const char *why);

#endif
