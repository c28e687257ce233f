#include "codec/http/ws.h"

#include "base/digest.h"
#include "base/mem.h"

#include <wslay/wslay.h>

struct ws {
    wslay_event_context_ptr context;
    ws_message_fn *on_message;
    void *ctx;
    struct slice in; /* what ws_recv() was given and wslay has not read yet */
    /* wslay's own buffer cannot be measured, and takes three allocations for a fragment of one byte. */
    struct buf message;
    size_t message_max;
    bool takes_frame; /* The frame that is being read belongs to `message`. */
    struct buf out;
    bool is_in_parts; /* a message is begun and not ended */
};

static ssize_t on_recv(wslay_event_context_ptr context, uint8_t *to, size_t len, int,
                       void *user_data)
{
    struct ws *ws = user_data;
    size_t take = ws->in.len < len ? ws->in.len : len;
    if (take == 0) {
        wslay_event_set_error(context, WSLAY_ERR_WOULDBLOCK);
        return -1;
    }
    memcpy(to, ws->in.data, take);
    ws->in = slice_skip(ws->in, take);
    return (ssize_t)take;
}

static ssize_t on_send(wslay_event_context_ptr, const uint8_t *data, size_t len, int,
                       void *user_data)
{
    struct ws *ws = user_data;
    buf_append(&ws->out, data, len);
    return (ssize_t)len;
}

static void on_frame_start(wslay_event_context_ptr context,
                           const struct wslay_event_on_frame_recv_start_arg *arg, void *user_data)
{
    struct ws *ws = user_data;
    ws->takes_frame = !wslay_is_ctrl_frame(arg->opcode);
    if (ws->takes_frame && arg->payload_length > ws->message_max - ws->message.len) {
        ws->takes_frame = false;
        ws_send_close(ws, WSLAY_CODE_MESSAGE_TOO_BIG);
        wslay_event_shutdown_read(context);
    }
}

static void on_frame_chunk(wslay_event_context_ptr,
                           const struct wslay_event_on_frame_recv_chunk_arg *arg, void *user_data)
{
    struct ws *ws = user_data;
    if (ws->takes_frame) {
        buf_append(&ws->message, arg->data, arg->data_length);
    }
}

static void on_msg(wslay_event_context_ptr, const struct wslay_event_on_msg_recv_arg *,
                   void *user_data)
{
    struct ws *ws = user_data;
    if (ws->takes_frame) {
        ws->on_message(ws->ctx, buf_slice(&ws->message));
        buf_fini(&ws->message);
    }
}

struct ws *ws_new(size_t message_max, ws_message_fn *on_message, void *ctx)
{
    static const struct wslay_event_callbacks callbacks = {
        .recv_callback = on_recv,
        .send_callback = on_send,
        .on_frame_recv_start_callback = on_frame_start,
        .on_frame_recv_chunk_callback = on_frame_chunk,
        .on_msg_recv_callback = on_msg,
    };
    struct ws *ws = NEW(struct ws);
    ws->on_message = on_message;
    ws->ctx = ctx;
    ws->message_max = message_max;
    if (wslay_event_context_server_init(&ws->context, &callbacks, ws) != 0) {
        fatal("out of memory while opening a WebSocket connection");
    }
    wslay_event_config_set_max_recv_msg_length(ws->context, message_max);
    wslay_event_config_set_no_buffering(ws->context, 1);
    return ws;
}

void ws_free(struct ws **ws)
{
    if (*ws != NULL) {
        wslay_event_context_free((*ws)->context);
        buf_fini(&(*ws)->message);
        buf_fini(&(*ws)->out);
        mem_free(*ws);
        *ws = NULL;
    }
}

FALLIBLE ws_recv(struct ws *ws, struct slice bytes)
{
    ws->in = bytes;
    while (ws->in.len > 0 && wslay_event_want_read(ws->context)) {
        if (wslay_event_recv(ws->context) != 0) {
            return ERR_CLOSED;
        }
    }
    ws->in = SLICE_EMPTY;
    bool is_over =
        wslay_event_get_close_received(ws->context) || !wslay_event_want_read(ws->context);
    return is_over ? ERR_CLOSED : ERR_OK;
}

size_t ws_unfinished_len(const struct ws *ws)
{
    return ws->message.len;
}

/* wslay lets control frames pass what was queued before them: nothing is left in its queues. */
static void pump(struct ws *ws)
{
    while (wslay_event_want_write(ws->context) && wslay_event_send(ws->context) == 0) {
    }
}

/* Both queueings fail only behind a close frame, where nothing may be sent any more. */
void ws_send_text(struct ws *ws, struct slice text)
{
    ASSERT(!ws->is_in_parts);
    struct wslay_event_msg message = {
        .opcode = WSLAY_TEXT_FRAME, .msg = text.data, .msg_length = text.len};
    int rv = wslay_event_queue_msg(ws->context, &message);
    (void)rv;
    pump(ws);
}

/* wslay asks for the rest of a message when it wants to write, and takes "not yet" for an error; a
 * frame of a server's is a head and the bytes. */
void ws_send_part(struct ws *ws, struct slice text, bool is_last)
{
    enum { FIN = 0x80, TEXT = 1, CONTINUATION = 0, LEN_16 = 126, LEN_64 = 127 };
    uint8_t head[10] = {(uint8_t)((is_last ? FIN : 0) | (ws->is_in_parts ? CONTINUATION : TEXT))};
    size_t head_len = 2;
    pump(ws);
    if (wslay_event_get_close_sent(ws->context)) {
        return; /* nothing may follow */
    }
    if (text.len < LEN_16) {
        head[1] = (uint8_t)text.len;
    } else if (text.len <= UINT16_MAX) {
        head[1] = LEN_16;
        head_len = 4;
        put_be64(head + 2, (uint64_t)text.len << 48);
    } else {
        head[1] = LEN_64;
        head_len = 10;
        put_be64(head + 2, text.len);
    }
    buf_append(&ws->out, head, head_len);
    buf_append_slice(&ws->out, text);
    ws->is_in_parts = !is_last;
}

void ws_send_close(struct ws *ws, uint16_t status)
{
    int rv = wslay_event_queue_close(ws->context, status, NULL, 0);
    (void)rv;
}

void ws_output(struct ws *ws, struct buf *out)
{
    pump(ws);
    if (out->cap == 0) {
        *out = ws->out;
        ws->out = (struct buf){0};
    }
    buf_append_slice(out, buf_slice(&ws->out));
    buf_fini(&ws->out); /* An idle connection must not keep the memory of its largest message. */
}

FALLIBLE ws_accept(struct slice key, struct buf *out)
{
    uint8_t digest[SHA1_LEN];
    struct buf text = {0};
    enum err err = base64_decode(key, &text);
    if (err == ERR_OK && text.len == 16) {
        buf_reset(&text);
        buf_append_slice(&text, key);
        buf_append_str(&text, "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"); /* RFC 6455 section 1.3 */
        sha1(buf_slice(&text), digest);
        base64_encode(slice_of(digest, sizeof(digest)), out);
    } else {
        err = ERR_INVALID;
    }
    buf_fini(&text);
    return err;
}
