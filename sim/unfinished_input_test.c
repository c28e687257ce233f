/* Unfinished messages count against the server-wide limits on every transport, and cannot keep others out for long. */
#include "fuzz/testbed.h"

#include "codec/http/h2.h"
#include "net/server/admission.h"
#include "net/server/http.h"
#include "unit.h"

#include <stdlib.h>

#define MESSAGE_LEN ((size_t)160000)
#define FRAME_LEN ((size_t)16000)
#define UPGRADE                                                                                    \
    "GET /v3/watch HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"           \
    "Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n"
/* SETTINGS, and the HEADERS of a Watch on stream 1. */
#define GRPC_WATCH                                                                                 \
    H2_PREFACE                                                                                     \
    "\0\0\0\4\0\0\0\0\0"                                                                           \
    "\0\0\63\1\4\0\0\0\1\203\206\1\1a\4\31/etcdserverpb.Watch/Watch\17\20\20application/grpc"

/* The same for POST /, and the first 10 bytes of its body. */
#define WEB_POST                                                                                   \
    H2_PREFACE "\0\0\0\4\0\0\0\0\0"                                                                \
               "\0\0\6\1\4\0\0\0\1\203\206\204\1\1a"                                               \
               "\0\0\12\0\0\0\0\0\1unfinished"

/* A message is its start, frames of FRAME_LEN blanks, and its end. */
struct transport {
    struct slice start;
    struct slice frame;
    struct slice end;
};

static struct transport transport_at(size_t index)
{
    const struct transport transports[] = {
        /* The fragments of a WebSocket message. */
        {SLICE(UPGRADE "\x01\x80\0\0\0\0"), SLICE("\x00\xfe\x3e\x80\0\0\0\0"),
         SLICE("\x80\x82\0\0\0\0{}")},
        /* A JSON value in several WebSocket messages. */
        {SLICE(UPGRADE "\x81\x81\0\0\0\0{"), SLICE("\x81\xfe\x3e\x80\0\0\0\0"),
         SLICE("\x81\x81\0\0\0\0}")},
        /* The second value of a streamed HTTP body. */
        {SLICE("POST /v3/watch HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n"
               "22\r\n{\"create_request\":{\"key\":\"abcd\"}}{"),
         SLICE("\r\n3e80\r\n"), SLICE("\r\n1\r\n}")},
        /* A gRPC message of 5 * MESSAGE_LEN bytes. */
        {SLICE(GRPC_WATCH "\0\0\5\0\0\0\0\0\1\0\0\x0c\x35\0"), SLICE("\0\x3e\x80\0\0\0\0\0\1"),
         SLICE("\0\0\0\0\0\0\0\0\1")},
    };
    return index < ARRAY_LEN(transports) ? transports[index] : (struct transport){0};
}

static void discard_input(struct sock *sock, void *ctx)
{
    uint8_t bytes[4096];
    enum err err = sock_read(sock, bytes, sizeof(bytes), &(size_t){0});
    sock_want_read(sock, err == ERR_OK || err == ERR_AGAIN);
}

static void keep_sock(struct sock *sock, const struct errbuf *why, void *ctx)
{
    static const struct sock_handler handler = {.readable = discard_input};
    sock_set_handler(sock, &handler, NULL);
    *(struct sock **)ctx = sock;
}

static void send_bytes(struct testbed *bed, struct sock *sock, struct slice bytes)
{
    size_t len = 0;
    sim_enter(bed->client);
    enum err err = sock_writev(sock, &(struct iov){.data = bytes.data, .len = bytes.len}, 1, &len);
    sim_leave(bed->client);
    assert_true(err == ERR_CLOSED || len == bytes.len);
    testbed_run(bed, 5 * NS_PER_MS, NULL);
}

static void send_frames(struct testbed *bed, struct sock *sock, size_t transport, size_t len)
{
    static uint8_t blanks[FRAME_LEN];
    memset(blanks, ' ', sizeof(blanks));
    for (size_t sent = 0; sent < len; sent += FRAME_LEN) {
        send_bytes(bed, sock, transport_at(transport).frame);
        send_bytes(bed, sock, slice_of(blanks, sizeof(blanks)));
    }
}

static struct sock *open_connection(struct testbed *bed)
{
    struct sock *sock = NULL;
    sim_enter(bed->client);
    net_connect(sim_host_env(bed->client)->net, "10.0.0.1", "2379", keep_sock, &sock);
    sim_leave(bed->client);
    testbed_run(bed, 20 * NS_PER_MS, NULL);
    return sock;
}

static struct sock *begin_message(struct testbed *bed, size_t transport, size_t len)
{
    struct sock *sock = open_connection(bed);
    send_bytes(bed, sock, transport_at(transport).start);
    send_frames(bed, sock, transport, len);
    return sock;
}

/* In units of MESSAGE_LEN, rounded down. */
static uint64_t in_flight(struct testbed *bed)
{
    static const char name[] = "\netcdc_server_request_bytes_in_flight ";
    const struct buf *body =
        &testbed_http(bed, 0, "2379", SLICE("GET /metrics"), SLICE_EMPTY)->body;
    const char *line = memmem(body->data, body->len, name, strlen(name));
    assert_non_null(line);
    return (uint64_t)strtod(line + strlen(name), NULL) / MESSAGE_LEN;
}

TEST(unfinished_input, a_message_is_counted_and_is_dropped_only_if_it_stalls_under_pressure)
{
    for (size_t transport = 0; transport_at(transport).start.len > 0; transport++) {
        struct testbed *bed = testbed_new();
        testbed_flag(bed, "max-request-bytes=600000+max-request-bytes-in-flight=1200000");
        testbed_start(bed, 0);
        struct sock *slow = begin_message(bed, transport, MESSAGE_LEN);
        testbed_run(bed, 65 * NS_PER_SEC, NULL);
        assert_int_equal(in_flight(bed), 1);

        (void)begin_message(bed, transport, 4 * MESSAGE_LEN);
        (void)begin_message(bed, transport, 2 * MESSAGE_LEN); /* exceeds 80 % of the limit */
        assert_int_equal(in_flight(bed), 5);

        for (int i = 0; i < 4; i++) {
            send_frames(bed, slow, transport, FRAME_LEN);
            testbed_run(bed, 10 * NS_PER_SEC, NULL);
        }
        assert_int_equal(in_flight(bed), 1);
        testbed_free(&bed);
    }
}

TEST(unfinished_input, a_stream_keeps_no_memory_of_a_finished_message)
{
    struct testbed *bed = testbed_new();
    testbed_start(bed, 0);
    for (size_t transport = 0; transport_at(transport).start.len > 0; transport++) {
        size_t before = sim_host_heap_bytes(testbed_host(bed, 0));
        struct sock *sock = begin_message(bed, transport, 5 * MESSAGE_LEN);
        send_bytes(bed, sock, transport_at(transport).end);
        assert_true(sim_host_heap_bytes(testbed_host(bed, 0)) < before + 5 * MESSAGE_LEN);
        assert_int_equal(in_flight(bed), 0);
    }
    testbed_free(&bed);
}

static void count_request(struct http_request *request, void *ctx)
{
    ++*(unsigned *)ctx;
    http_reply(request, 200, NULL, 0, SLICE_EMPTY);
}

static bool admits(struct testbed *bed, struct admission *admission, uint64_t bytes)
{
    struct errbuf why;
    sim_enter(bed->client);
    bool is_admitted = admission_hold(admission, ADMISSION_WRITE, 0, bytes, &why);
    admission_release(admission, is_admitted ? bytes : 0);
    sim_leave(bed->client);
    return is_admitted;
}

/* A member serves such requests only over TLS, which the testbed lacks, so this test has a server of its own. */
TEST(unfinished_input, an_http_2_body_that_is_not_grpc_is_counted_and_is_dropped_if_it_stalls)
{
    struct testbed *bed = testbed_new();
    struct loop *loop = sim_host_loop(bed->client);
    const struct slice end = SLICE("\0\0\0\0\1\0\0\0\1");
    unsigned served = 0;
    sim_enter(bed->client);
    struct admission *admission =
        admission_new(&(struct admission_options){.loop = loop, .requests_max = 30});
    const struct http_options options = {
        .has_plain_web = true, .admission = admission, .on_request = count_request, .ctx = &served};
    struct http_server *server = http_server_new(sim_host_env(bed->client), loop, &options);
    assert_int_equal(http_server_listen(server, "10.0.0.1", "2379", NULL, NULL), ERR_OK);
    sim_leave(bed->client);

    struct sock *first = open_connection(bed);
    send_bytes(bed, first, SLICE(WEB_POST));
    testbed_run(bed, 65 * NS_PER_SEC, NULL);
    assert_true(admits(bed, admission, 20));
    assert_false(admits(bed, admission, 21));

    struct sock *second = open_connection(bed);
    send_bytes(bed, second, SLICE(WEB_POST)); /* exceeds half of the limit */
    assert_false(admits(bed, admission, 11));
    testbed_run(bed, 35 * NS_PER_SEC, NULL);
    assert_true(admits(bed, admission, 20));

    send_bytes(bed, first, end);
    assert_int_equal(served, 0);
    send_bytes(bed, second, end);
    assert_int_equal(served, 1);
    testbed_free(&bed);
}

static uint64_t in_flight_after(struct testbed *bed, uint64_t seconds)
{
    testbed_run(bed, seconds * NS_PER_SEC, NULL);
    return in_flight(bed);
}

TEST(unfinished_input, a_unary_http_body_that_trickles_is_dropped_under_pressure)
{
    struct testbed *bed = testbed_new();
    testbed_flag(bed, "max-request-bytes=600000+max-request-bytes-in-flight=1200000");
    testbed_start(bed, 0);
    struct sock *sock = open_connection(bed);
    send_bytes(bed, sock,
               SLICE("POST /v3/kv/put HTTP/1.1\r\nHost: a\r\nContent-Length: 900000\r\n\r\n"));
    send_frames(bed, sock, 0, 4 * MESSAGE_LEN); /* as mere bytes of the body */
    for (int i = 0; i < 4; i++) {
        send_bytes(bed, sock, SLICE(" "));
        assert_int_equal(in_flight_after(bed, 9), i < 3 ? 4 : 0);
    }
    testbed_free(&bed);
}

TEST(unfinished_input, requests_behind_unread_responses_are_dropped_under_pressure)
{
    static const char create[] = "\0\0\0\0\5\x0a\3\x0a\1k";
    struct testbed *bed = testbed_new();
    struct buf frame = {0};
    testbed_flag(bed, "max-request-bytes=300000+max-request-bytes-in-flight=600000");
    testbed_start(bed, 0);
    buf_append_slice(&frame, SLICE("\0\x3e\x80\0\0\0\0\0\1"));
    for (size_t len = 0; len < FRAME_LEN; len += sizeof(create) - 1) {
        buf_append(&frame, create, sizeof(create) - 1);
    }
    /* The client acknowledges the server's settings, and closes the stream's window. */
    for (int streams = 0; in_flight(bed) < 2; streams++) {
        assert_true(streams < 20);
        struct sock *sock = open_connection(bed);
        send_bytes(bed, sock, SLICE(GRPC_WATCH "\0\0\0\4\1\0\0\0\0\0\0\6\4\0\0\0\0\0\0\4\0\0\0\0"));
        for (int i = 0; i < 8; i++) {
            send_bytes(bed, sock, buf_slice(&frame));
        }
    }
    assert_int_equal(in_flight_after(bed, 20), 2);
    assert_int_equal(in_flight_after(bed, 15), 1);
    buf_fini(&frame);
    testbed_free(&bed);
}
