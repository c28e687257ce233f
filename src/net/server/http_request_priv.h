/* An HTTP request that is not a gRPC call. http_request.c implements the handler's interface. A "wire" (struct
 * http_wire) implements the protocol, HTTP/1 or HTTP/2, over which the response is sent. */
#ifndef NET_HTTP_REQUEST_PRIV_H
#define NET_HTTP_REQUEST_PRIV_H

#include "net/server/http_priv.h"

/* Watermarks of a streamed response: http_reply_writable() becomes false at HTTP_OUT_HIGH unsent bytes, and true
 * again at HTTP_OUT_LOW. */
#define HTTP_OUT_HIGH ((size_t)256 * 1024)
#define HTTP_OUT_LOW ((size_t)64 * 1024)

/* The status and header of a response. */
struct http_response_head {
    unsigned status;
    const struct http1_field *fields; /* sorted by name, as Go writes them */
    size_t field_count;
    bool has_body;         /* false for the statuses 1xx, 204 and 304 */
    bool has_known_length; /* body_len bytes follow in one piece; else the body is streamed */
    uint64_t body_len;
};

/* The operations of one protocol. While http__can_write() is false, head() and body() are not called. */
struct http_wire {
    void (*head)(struct http_request *request, const struct http_response_head *response);
    void (*body)(struct http_request *request, struct slice bytes); /* not empty; copied */
    /* Frees the request. Unless `is_complete`, the client must see that the body was truncated. */
    void (*end)(struct http_request *request, bool is_complete);
    /* after false, on_event reports when it is writable */
    bool (*is_writable)(struct http_request *request);
    struct send_reserve *(*reserve)(struct http_request *request);
    bool (*is_stuck)(const struct http_request *request, uint64_t ns);
    void (*resume)(struct http_request *request); /* its input is no longer paused */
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
    mono_ns started; /* when its header had arrived */
    http_event_fn *on_event;
    void *event_ctx;
    http_body_fn *on_body;
    void *body_ctx;
    bool is_open;         /* the request body is not complete yet */
    bool is_input_paused; /* see http_input_pause() */
    bool is_gone;
    bool is_gone_reported;
    bool has_begun;  /* http_reply_begin() */
    bool is_finite;  /* http_reply_mark_finite() */
    bool is_head;    /* the response has no body */
    bool is_secure;  /* over TLS */
    bool has_secret; /* mem_secret_begin(), until it is freed */

    /* HTTP/1 */
    http_input_fn *on_input; /* after an upgrade, receives the connection's input */
    bool is_chunked;         /* otherwise the body ends when the connection closes */
    bool wants_writable;
    bool keep_alive;
    bool is_old; /* HTTP/1.0 */

    /* HTTP/2 */
    struct grpc_call *call; /* the stream; lives as long as this */
    struct buf held;        /* the body so far, or what arrived while the input was paused */
    const char *refusal;    /* the error body if the request is refused ("": 413), or NULL */
    mono_ns moved_at;       /* when a byte of the response was last sent */
};

struct http_request *http__request_new(struct http_conn *conn, const struct http_wire *wire);
void http__request_free(struct http_request *request);
/* Returns true if the request may contain a password. Call it once the header has arrived. */
bool http__request_has_secret(struct http_request *request);
/* Notifies the handler, once, that the client has disconnected. */
void http__request_gone(struct http_request *request);
bool http__can_write(const struct http_request *request);
/* Appends the body of a 429 response: a gRPC status in the JSON gateway's format. */
void http__busy_text(struct buf *out, const char *why);

#endif
