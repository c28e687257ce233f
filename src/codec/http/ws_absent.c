/* Implements codec/http/ws.h for builds without wslay, of which Debian has no static library. ws_accept() rejects
 * every upgrade, so the other functions never get a WebSocket. */
#include "codec/http/ws.h"

FALLIBLE ws_accept(struct slice, struct buf *)
{
    return ERR_UNSUPPORTED;
}

struct ws *ws_new(size_t, ws_message_fn *, void *)
{
    UNREACHABLE();
}

void ws_free(struct ws **)
{
}

FALLIBLE ws_recv(struct ws *, struct slice)
{
    UNREACHABLE();
}

size_t ws_unfinished_len(const struct ws *)
{
    return 0;
}

void ws_send_text(struct ws *, struct slice)
{
}

void ws_send_part(struct ws *, struct slice, bool)
{
}

void ws_send_close(struct ws *, uint16_t)
{
}

void ws_output(struct ws *, struct buf *)
{
}
