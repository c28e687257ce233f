/* Keeps clients away from a server that cannot serve them. Between http_server_hold() or http_server_repel() and
 * http_server_release(), `server->is_exempt` is set and new connections are held: they are accepted and their input
 * is buffered in `pending`, but the server sends nothing. A gRPC client uses a connection only after the server's
 * SETTINGS, so it stays with its other endpoints.
 *
 * The first bytes of a held connection can exempt it:
 *
 *   EXEMPT_ONE_REQUEST   is_exempt() accepts its first request; the connection is served, and then closed
 *   EXEMPT_CONNECTION    an HTTP/2 client declares itself an inspector (h2_options.is_inspector), and is served */
#include "net/server/http_priv.h"

#include "codec/http/h2_peek.h"

/* Held input may exceed the largest body by this much, for headers and framing. */
#define HELD_HEAD_MAX ((size_t)1024 * 1024)
/* Only this much input is examined for an exemption, which bounds the work for a client that sends single bytes. */
#define EXAMINED_BYTES_MAX ((size_t)4096)

/* What a held connection is allowed to do, judged by its first bytes. */
enum exemption { EXEMPT_NONE, EXEMPT_ONE_REQUEST, EXEMPT_CONNECTION };

static enum exemption exemption_of(const struct http_server *server, struct slice input)
{
    input.len = MIN(input.len, EXAMINED_BYTES_MAX);
    if (!slice_starts(input, SLICE(H2_PREFACE))) {
        /* HTTP/1: the request target follows the method and a space. */
        size_t method_len = 0;
        while (method_len < input.len && input.data[method_len++] != ' ') {
        }
        return server->is_exempt(slice_skip(input, method_len)) ? EXEMPT_ONE_REQUEST : EXEMPT_NONE;
    }
    struct buf path = {0};
    enum h2_opening opening = h2_peek(slice_skip(input, H2_PREFACE_LEN), &path);
    bool is_exempt = opening == H2_OPENING_REQUEST && server->is_exempt(buf_slice(&path));
    buf_fini(&path);
    if (opening == H2_OPENING_INSPECTOR) {
        return EXEMPT_CONNECTION;
    }
    return is_exempt ? EXEMPT_ONE_REQUEST : EXEMPT_NONE;
}

/* Ends the hold, and processes the buffered input. Memory freed meanwhile is cleared, because the input may contain
 * a password. */
static void release_conn(struct http_conn *conn)
{
    struct buf input = conn->pending;
    conn->pending = (struct buf){0};
    conn->is_held = false;
    mem_secret_begin();
    http__h1_guard(conn, false);
    intake_release(&conn->intake);
    http__conn_begin(conn, buf_slice(&input));
    buf_fini(&input);
    mem_secret_end();
}

/* Counts the buffered input against the limits, and closes the connection if it is too much. Pausing reads instead
 * would hide the close of a client that gives up, and its requests would run long after it has left. */
static void limit_held_input(struct http_conn *conn)
{
    const struct http_options *options = &conn->server->options;
    size_t len = conn->pending.len;
    if (len > options->http_body_max + HELD_HEAD_MAX ||
        !intake_hold(&conn->intake, ADMISSION_VITAL, len, NULL)) {
        stream_kill(&conn->stream);
    }
}

void http__held_input(struct http_conn *conn, struct slice bytes)
{
    ASSERT(conn->is_held && conn->kind == CONN_UNKNOWN);
    http__h1_guard(conn, true); /* Clears freed memory while the input is held. */
    buf_append_slice(&conn->pending, bytes);
    enum exemption exemption = exemption_of(conn->server, buf_slice(&conn->pending));
    if (exemption == EXEMPT_NONE) {
        limit_held_input(conn);
        return;
    }
    /* Close after the one request, or a connection pool would reuse it. HTTP/2 can be stopped only once it has
     * begun. */
    bool is_h2 = slice_starts(buf_slice(&conn->pending), SLICE(H2_PREFACE));
    conn->is_stopping = exemption == EXEMPT_ONE_REQUEST && !is_h2;
    release_conn(conn);
    if (exemption == EXEMPT_ONE_REQUEST && conn->kind == CONN_H2) {
        conn->is_stopping = true;
        http__h2_stop(conn);
    }
}

void http_server_hold(struct http_server *server, bool (*is_exempt)(struct slice target))
{
    ASSERT(is_exempt != NULL && list_empty(&server->conns));
    server->is_exempt = is_exempt;
}

/* Holds new connections, and closes existing ones so that their clients move elsewhere. If the server was serving,
 * all are closed. Each later call closes the held connections that already had input at the previous call. */
void http_server_repel(struct http_server *server, bool (*is_exempt)(struct slice target))
{
    bool was_serving = server->is_exempt == NULL;
    ASSERT(is_exempt != NULL);
    server->is_exempt = is_exempt;
    LIST_FOR_EACH (&server->conns, node) {
        struct http_conn *conn = CONTAINER_OF(node, struct http_conn, link);
        if (was_serving || (conn->is_held && conn->is_repelled)) {
            stream_kill(&conn->stream);
        } else {
            conn->is_repelled = conn->pending.len > 0;
        }
    }
}

void http_server_release(struct http_server *server)
{
    server->is_exempt = NULL;
    LIST_FOR_EACH (&server->conns, node) {
        struct http_conn *conn = CONTAINER_OF(node, struct http_conn, link);
        if (conn->is_held && !conn->stream.is_dead) {
            release_conn(conn);
        }
    }
}
