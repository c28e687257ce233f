/* Implements http_server_hold(): connections are accepted, but the server sends nothing on them until it is
 * released, unless their first request is exempt.
 *
 * A gRPC client uses a connection only after the server's SETTINGS, so it stays with its other endpoints. */
#include "net/server/http_priv.h"

#include "codec/http/h2_peek.h"

/* Held input may exceed the largest body by this much, for headers and framing. */
#define HELD_HEAD_MAX ((size_t)1024 * 1024)
/* Bounds the work for a client that sends single bytes. */
#define EXAMINED_BYTES_MAX ((size_t)4096)

/* What a held connection is allowed to do, judged by its first bytes. */
enum passage { PASSAGE_NONE, PASSAGE_ONE_REQUEST, PASSAGE_ALL };

static enum passage passage_of(const struct http_server *server, struct slice input)
{
    input.len = MIN(input.len, EXAMINED_BYTES_MAX);
    if (!slice_starts(input, SLICE(H2_PREFACE))) {
        size_t method_len = 0;
        while (method_len < input.len && input.data[method_len++] != ' ') {
        }
        return server->is_exempt(slice_skip(input, method_len)) ? PASSAGE_ONE_REQUEST
                                                                : PASSAGE_NONE;
    }
    struct buf path = {0};
    enum h2_opening opening = h2_peek(slice_skip(input, H2_PREFACE_LEN), &path);
    bool is_exempt = opening == H2_OPENING_REQUEST && server->is_exempt(buf_slice(&path));
    buf_fini(&path);
    if (opening == H2_OPENING_INSPECTOR) {
        return PASSAGE_ALL;
    }
    return is_exempt ? PASSAGE_ONE_REQUEST : PASSAGE_NONE;
}

/* The held input may contain a password. */
static void let_in(struct http_conn *conn)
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

/* Reading never pauses, because that would hide the close of a client that gives up, and its requests would run long
 * after it has left. A connection that sends too much is closed instead. */
static void admit_held(struct http_conn *conn)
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
    http__h1_guard(conn, true);
    buf_append_slice(&conn->pending, bytes);
    enum passage passage = passage_of(conn->server, buf_slice(&conn->pending));
    if (passage == PASSAGE_NONE) {
        admit_held(conn);
        return;
    }
    /* A connection pool would reuse the connection of a probe for other requests. */
    bool is_h2 = slice_starts(buf_slice(&conn->pending), SLICE(H2_PREFACE));
    conn->is_stopping = passage == PASSAGE_ONE_REQUEST && !is_h2;
    let_in(conn);
    if (passage == PASSAGE_ONE_REQUEST && conn->kind == CONN_H2) {
        conn->is_stopping = true;
        http__h2_stop(conn);
    }
}

void http_server_hold(struct http_server *server, bool (*is_exempt)(struct slice target))
{
    ASSERT(is_exempt != NULL && list_empty(&server->conns));
    server->is_exempt = is_exempt;
}

void http_server_repel(struct http_server *server, bool (*is_exempt)(struct slice target))
{
    bool was_open = server->is_exempt == NULL;
    ASSERT(is_exempt != NULL);
    server->is_exempt = is_exempt;
    LIST_FOR_EACH (&server->conns, node) {
        struct http_conn *conn = CONTAINER_OF(node, struct http_conn, link);
        if (was_open || (conn->is_held && conn->is_repelled)) {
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
            let_in(conn);
        }
    }
}
