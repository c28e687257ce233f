/* codec/http/ws.h without wslay, of which Debian has no static library: no connection is taken for a
 * WebSocket, so the rest is never called. */
#include "codec/http/ws.h"

FALLIBLE ws_accept(struct slice key, struct buf *out)
{
    UNUSED(key);
    UNUSED(out);
    return ERR_UNSUPPORTED;
}

struct ws *ws_new(size_t message_max, ws_message_fn *on_message, void *ctx)
{
    UNUSED(message_max);
    UNUSED(on_message);
    UNUSED(ctx);
    UNREACHABLE();
}

void ws_free(struct ws **ws)
{
    UNUSED(ws);
}

FALLIBLE ws_recv(struct ws *ws, struct slice bytes)
{
    UNUSED(ws);
    UNUSED(bytes);
    UNREACHABLE();
}

size_t ws_unfinished_len(const struct ws *ws)
{
    UNUSED(ws);
    return 0;
}

void ws_send_text(struct ws *ws, struct slice text)
{
    UNUSED(ws);
    UNUSED(text);
}

void ws_send_part(struct ws *ws, struct slice text, bool is_last)
{
    UNUSED(ws);
    UNUSED(text);
    UNUSED(is_last);
}

void ws_send_close(struct ws *ws, uint16_t status)
{
    UNUSED(ws);
    UNUSED(status);
}

void ws_output(struct ws *ws, struct buf *out)
{
    UNUSED(ws);
    UNUSED(out);
}
