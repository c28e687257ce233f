/* A graceful shutdown in every order of events, as a client sees it on the wire. */
#include "codec/http/h2.h"

#include "unit.h"

enum { HEADERS = 1, PING = 6, GOAWAY = 7, FRAME_HEAD = 9, PING_BYTES = 8 };
enum event { REQUEST, ACKNOWLEDGE, SEND_NOTHING, SEND_FRAME, SEND_ALL, TERMINATE, EVENT_COUNT };

struct exchange {
    struct h2 *server;
    struct outq out;
    int32_t sent_id;
    int32_t accepted_id;
    int32_t last_id; /* of the last GOAWAY */
    unsigned goaways;
    uint8_t pings[2][PING_BYTES]; /* a keepalive, and that of the shutdown */
    unsigned ping_count;
    unsigned ack_count;
    bool is_terminated;
    bool may_refuse; /* The server has had a chance to queue its final GOAWAY. */
};

static void *on_open(void *ctx, int32_t id)
{
    struct exchange *exchange = ctx;
    exchange->accepted_id = id;
    return exchange;
}

static void on_field(void *stream, struct slice name, struct slice value)
{
}

static void on_headers(void *stream, bool is_trailers)
{
}

static void on_closed(void *stream, uint32_t code)
{
}

static void feed(struct exchange *exchange, struct slice bytes)
{
    enum err err = h2_recv(exchange->server, bytes, 0);
    assert_int_equal(err, exchange->is_terminated ? ERR_CLOSED : ERR_OK);
}

static void feed_frame(struct exchange *exchange, uint8_t type, uint8_t flags, int32_t id,
                       struct slice body)
{
    uint8_t head[FRAME_HEAD] = {0, 0, (uint8_t)body.len, type, flags};
    put_be32(head + 5, (uint32_t)id);
    feed(exchange, slice_of(head, sizeof(head)));
    feed(exchange, body);
}

static void read_frames(struct exchange *exchange, size_t limit)
{
    struct buf bytes = {0};
    h2_send(exchange->server, &exchange->out, limit);
    exchange->may_refuse |= exchange->ack_count == 2;
    while (exchange->out.len > 0) {
        struct slice piece = outq_piece(&exchange->out, 0);
        buf_append_slice(&bytes, piece);
        outq_consume(&exchange->out, piece.len);
    }
    for (size_t at = 0; at < bytes.len; at += (size_t)FRAME_HEAD + bytes.data[at + 2]) {
        const uint8_t *body = bytes.data + at + FRAME_HEAD;
        if (bytes.data[at + 3] == PING) {
            assert_true(exchange->ping_count < 2);
            assert_true(exchange->goaways >= exchange->ping_count);
            memcpy(exchange->pings[exchange->ping_count++], body, PING_BYTES);
        } else if (bytes.data[at + 3] == GOAWAY) {
            assert_true((int32_t)get_be32(body) <= exchange->last_id);
            exchange->last_id = (int32_t)get_be32(body);
            exchange->goaways++;
        }
    }
    buf_fini(&bytes);
}

static void play(struct exchange *exchange, enum event event)
{
    if (event == REQUEST) {
        exchange->sent_id += 2;
        feed_frame(exchange, HEADERS, 4, exchange->sent_id, SLICE("\x83\x86\x84\x01\x01h"));
        assert_true(exchange->may_refuse || exchange->accepted_id == exchange->sent_id);
    } else if (event == TERMINATE) {
        h2_terminate(exchange->server, H2_ENHANCE_YOUR_CALM, "");
        exchange->is_terminated = exchange->may_refuse = true;
    } else if (event != ACKNOWLEDGE) {
        read_frames(exchange, event == SEND_ALL ? SIZE_MAX : event == SEND_FRAME);
    } else if (exchange->ack_count < exchange->ping_count) {
        feed_frame(exchange, PING, 1, 0,
                   slice_of(exchange->pings[exchange->ack_count++], PING_BYTES));
    }
    assert_true(exchange->accepted_id <= exchange->last_id);
}

TEST(h2_shutdown, no_accepted_request_is_called_unprocessed)
{
    enum { STEPS = 6, ORDERS = 6 * 6 * 6 * 6 * 6 * 6 };
    static const struct h2_handler handler = {
        .open = on_open, .field = on_field, .headers = on_headers, .closed = on_closed};
    static const struct h2_options options = {.streams_max = UINT32_MAX,
                                              .stream_window = 65535,
                                              .connection_window = 65535,
                                              .header_bytes_max = 4096,
                                              .header_count_max = 32};
    for (unsigned order = 0; order < ORDERS; order++) {
        struct exchange exchange = {.sent_id = -1, .last_id = INT32_MAX};
        exchange.server = h2_new(&options, &handler, &exchange);
        outq_init(&exchange.out, NULL);
        feed(&exchange, SLICE("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0"));
        play(&exchange, REQUEST);
        h2_ping(exchange.server);
        play(&exchange, SEND_ALL);
        h2_shutdown(exchange.server);
        for (unsigned step = 0, rest = order; step < STEPS; step++, rest /= EVENT_COUNT) {
            play(&exchange, (enum event)(rest % EVENT_COUNT));
            if (h2_is_draining(exchange.server)) {
                h2_shutdown(exchange.server); /* A repetition changes nothing. */
            }
        }
        play(&exchange, SEND_ALL);
        if (!exchange.is_terminated) {
            assert_int_equal(exchange.goaways, exchange.ack_count == 2 ? 2 : 1);
            assert_int_equal(h2_is_draining(exchange.server), exchange.ack_count < 2);
        }
        h2_free(&exchange.server);
        outq_fini(&exchange.out);
    }
}
