/* Two streams on loopback, with and without TLS, whose sockets move to I/O threads and back. */
#include "net/stream.h"

#include "base/mem.h"
#include "base/metrics.h"
#include "env/posix/posix.h"
#include "env/posix/posix_offload.h"
#include "net/net_fixture.h"
#include "net/tls/tls.h"

#include "unit.h"

#include <stdlib.h>

#define MUCH ((size_t)6 << 20)
#define PATTERN_LEN ((size_t)65521)

/* An end sends `to_send` bytes of the pattern, and checks those that it receives. */
struct end {
    struct stream stream;
    size_t to_send;
    size_t sent;
    size_t received;
    enum err lost;
    bool is_open;
};

struct world {
    struct env *env;
    struct loop *loop;
    struct metrics *metrics;
    struct stream_group group;
    struct tls *tls[2];
    struct end client;
    struct end server;
};

static uint8_t pattern[2 * PATTERN_LEN];

#define TURN_UNTIL(w, condition)                                                                   \
    for (mono_ns give_up = env_now_mono((w)->env) + 60 * NS_PER_SEC; !(condition);) {              \
        assert_true(env_now_mono((w)->env) < give_up);                                             \
        turn(w);                                                                                   \
    }

static void do_nothing(struct timer *)
{
}

/* The timer bounds the wait, because some conditions come true without an event. */
static void turn(struct world *w)
{
    struct timer timer;
    timer_init(&timer, do_nothing);
    timer_start(w->loop, &timer, loop_now(w->loop) + 20 * NS_PER_MS);
    loop_turn(w->loop, true);
    timer_stop(w->loop, &timer);
}

static void end_input(struct stream *stream, struct slice bytes)
{
    struct end *end = CONTAINER_OF(stream, struct end, stream);
    assert_false(stream->is_paused);
    for (size_t i = 0; i < bytes.len; i += PATTERN_LEN) {
        size_t len = bytes.len - i < PATTERN_LEN ? bytes.len - i : PATTERN_LEN;
        assert_true(memcmp(bytes.data + i, pattern + (end->received + i) % PATTERN_LEN, len) == 0);
    }
    end->received += bytes.len;
}

/* Small pieces are copied and large ones referenced, as in a gRPC response. */
static bool end_fill(struct stream *stream)
{
    struct end *end = CONTAINER_OF(stream, struct end, stream);
    while (end->sent < end->to_send && stream->out.len < STREAM_OUT_MAX) {
        size_t len = 1 + end->sent * 7 % 5000;
        len = len < end->to_send - end->sent ? len : end->to_send - end->sent;
        struct slice piece = slice_of(pattern + end->sent % PATTERN_LEN, len);
        if (len <= OUTQ_COPY_MAX) {
            outq_append(&stream->out, piece.data, piece.len);
        } else {
            outq_append_ref(&stream->out, piece, NULL);
        }
        end->sent += len;
    }
    return end->sent < end->to_send;
}

static void end_lost(struct stream *stream, enum err why)
{
    CONTAINER_OF(stream, struct end, stream)->lost = why;
    if (why != ERR_EOF) {
        stream_kill(stream);
    }
}

static void end_dispose(struct stream *stream)
{
    CONTAINER_OF(stream, struct end, stream)->is_open = false;
}

static void end_open(struct world *w, struct end *end, struct sock *sock)
{
    static const struct stream_handler handler = {end_input, end_fill, end_lost, end_dispose};
    assert_non_null(sock);
    stream_init(&end->stream, &w->group, sock, &handler);
    end->is_open = true;
}

static void on_accept(struct sock *sock, const struct sock_addr *, void *ctx)
{
    struct world *w = ctx;
    end_open(w, &w->server, sock);
}

static void on_connect(struct sock *sock, const struct errbuf *, void *ctx)
{
    struct world *w = ctx;
    end_open(w, &w->client, sock);
}

static void make_tls(struct world *w)
{
    const char *dir = test_dir();
    const char *host = "127.0.0.1";
    const struct tls_names hosts = {.items = &host, .count = 1};
    char *cert = mem_printf("%s/cert.pem", dir);
    char *key = mem_printf("%s/key.pem", dir);
    const struct tls_options server = {.is_server = true, .cert_file = cert, .key_file = key};
    const struct tls_options client = {.ca_file = cert};
    struct errbuf why;
    assert_int_equal(tls_self_signed(w->env->disk, dir, &hosts, 1, env_now_wall(w->env), &why),
                     ERR_OK);
    assert_int_equal(tls_new(w->env, w->loop, &server, &w->tls[0], &why), ERR_OK);
    assert_int_equal(tls_new(w->env, w->loop, &client, &w->tls[1], &why), ERR_OK);
    mem_free(cert);
    mem_free(key);
}

static void world_init(struct world *w, bool is_secure, bool is_forced)
{
    const struct offload_options options = {.threads = 2, .is_forced = is_forced};
    struct listener *listener;
    struct sock_addr addr;
    struct errbuf why;
    for (size_t i = 0; i < sizeof(pattern); i++) {
        pattern[i] = (uint8_t)(i % PATTERN_LEN * 2654435761U >> 13);
    }
    *w = (struct world){.env = posix_env_new(), .metrics = metrics_new()};
    w->loop = loop_new(w->env);
    assert_int_equal(posix_offload_open(w->env, &options, &why), ERR_OK);
    posix_offload_metrics(w->env, w->metrics);
    stream_group_init(&w->group, w->loop);
    assert_int_equal(net_listen(w->env->net, "127.0.0.1", "0", NULL, NULL, NULL, &listener, &why),
                     ERR_OK);
    listener_addr(listener, &addr);
    const char *port = strrchr(addr.text, ':') + 1;
    if (is_secure) {
        make_tls(w);
        listener = tls_mixed_listener(w->tls[0], w->loop, listener);
        tls_connect(w->tls[1], w->env->net, "127.0.0.1", port, NULL, on_connect, w);
    } else {
        net_connect(w->env->net, "127.0.0.1", port, on_connect, w);
    }
    listener_accept(listener, on_accept, w);
    TURN_UNTIL(w, w->client.is_open && w->server.is_open);
    listener_close(&listener);
}

static void world_fini(struct world *w)
{
    stream_kill(&w->client.stream);
    stream_kill(&w->server.stream);
    stream_group_bury(&w->group);
    stream_group_fini(&w->group);
    tls_destroy(&w->tls[0]);
    tls_destroy(&w->tls[1]);
    metrics_free(&w->metrics);
    loop_free(&w->loop);
    posix_env_free(&w->env);
}

static size_t metric(struct world *w, const char *name)
{
    struct buf text = {0};
    char *line = mem_printf("\n%s ", name);
    metrics_write(w->metrics, &text);
    size_t value = (size_t)strtod(strstr(buf_cstr(&text), line) + strlen(line), NULL);
    mem_free(line);
    buf_fini(&text);
    return value;
}

static void send_more(struct end *end, size_t len)
{
    end->to_send += len;
    stream_touch(&end->stream);
}

TEST(stream, both_directions_arrive_intact_across_offload_and_recall)
{
    for (int is_secure = 0; is_secure < 2; is_secure++) {
        struct world w;
        world_init(&w, is_secure, true);
        /* As in every real client: two ends that both stop reading while blocked can deadlock. */
        w.client.stream.reads_always = true;
        for (size_t round = 1; round <= 2; round++) {
            send_more(&w.client, MUCH);
            send_more(&w.server, MUCH);
            TURN_UNTIL(&w, w.client.received == round * MUCH && w.server.received == round * MUCH);
            TURN_UNTIL(&w, metric(&w, "etcdc_io_connections") == 0);
            assert_int_equal(w.group.bytes_out, round * 2 * MUCH);
        }
        assert_true(metric(&w, "etcdc_io_sent_bytes_total") > 0);
        assert_true(metric(&w, "etcdc_io_received_bytes_total") > 0);
        world_fini(&w);
    }
}

TEST(stream, bulk_traffic_is_offloaded_without_force)
{
    struct world w;
    world_init(&w, false, false);
    send_more(&w.client, SIZE_MAX);
    TURN_UNTIL(&w, w.client.stream.offload != NULL && w.server.stream.offload != NULL);
    w.client.to_send = w.client.sent;
    TURN_UNTIL(&w, w.server.received == w.client.sent);
    TURN_UNTIL(&w, w.client.stream.offload == NULL && w.server.stream.offload == NULL);
    world_fini(&w);
}

TEST(stream, a_paused_receiver_bounds_both_queues_and_loses_nothing)
{
    for (int is_secure = 0; is_secure < 2; is_secure++) {
        struct world w;
        world_init(&w, is_secure, true);
        send_more(&w.client, SIZE_MAX);
        TURN_UNTIL(&w, w.server.received > 0);
        stream_pause(&w.server.stream, true);
        TURN_UNTIL(&w, w.client.stream.is_blocked &&
                           loop_now(w.loop) - w.client.stream.sent_at > 300 * NS_PER_MS);
        assert_true(timer_running(&w.client.stream.timer));
        assert_true(w.client.sent - w.client.stream.bytes_out <= 2 * (STREAM_OUT_MAX + 5000));
        assert_true(metric(&w, "etcdc_io_received_bytes_total") <=
                    w.server.received + STREAM_OUT_MAX);
        w.client.to_send = w.client.sent + MUCH;
        stream_pause(&w.server.stream, false);
        TURN_UNTIL(&w, w.server.received == w.client.to_send);
        world_fini(&w);
    }
}

TEST(stream, more_pieces_than_one_system_call_takes_all_leave)
{
    const size_t count = 3 * OFFLOAD_IOV_MAX;
    struct world w;
    world_init(&w, false, true);
    for (size_t i = 0; i < count; i++) {
        outq_append_ref(&w.client.stream.out, slice_of(pattern + i, 1), NULL);
    }
    stream_touch(&w.client.stream);
    TURN_UNTIL(&w, w.server.received == count);
    assert_int_equal(w.client.stream.drained_at, 0); /* The socket was never full. */
    world_fini(&w);
}

TEST(stream, fin_follows_the_last_byte)
{
    for (int i = 0; i < 4; i++) {
        struct world w;
        size_t len = i < 2 ? 1 : MUCH;
        world_init(&w, i % 2, true);
        send_more(&w.server, 1);
        send_more(&w.client, len);
        TURN_UNTIL(&w, w.client.sent == len && w.client.received == 1);
        stream_finish(&w.client.stream);
        TURN_UNTIL(&w, w.server.lost != ERR_OK);
        assert_int_equal(w.server.lost, ERR_EOF);
        assert_int_equal(w.server.received, len);
        world_fini(&w);
    }
}

TEST(stream, a_write_precedes_the_kill_that_follows_it)
{
    for (int is_secure = 0; is_secure < 2; is_secure++) {
        struct world w;
        world_init(&w, is_secure, true);
        w.server.to_send = 100;
        stream_flush(&w.server.stream); /* No thread is woken before the next poll. */
        assert_non_null(w.server.stream.offload);
        stream_kill(&w.server.stream);
        TURN_UNTIL(&w, w.client.lost != ERR_OK);
        assert_int_equal(w.client.received, 100);
        world_fini(&w);
    }
}

TEST(stream, a_reset_ends_a_blocked_sender)
{
    for (int is_secure = 0; is_secure < 2; is_secure++) {
        struct world w;
        world_init(&w, is_secure, true);
        stream_pause(&w.server.stream, true);
        stream_pause(&w.client.stream, true);
        send_more(&w.client, SIZE_MAX);
        TURN_UNTIL(&w, w.client.stream.is_blocked);
        stream_kill(&w.server.stream);
        TURN_UNTIL(&w, !w.client.is_open);
        assert_int_equal(w.client.lost, ERR_CLOSED);
        world_fini(&w);
    }
}

TEST(stream, a_finishing_stream_sends_everything_to_a_peer_that_has_stopped_sending)
{
    for (int is_forced = 0; is_forced < 2; is_forced++) {
        struct world w;
        world_init(&w, false, is_forced);
        stream_pause(&w.client.stream, true);
        send_more(&w.server, SIZE_MAX);
        TURN_UNTIL(&w, w.server.stream.is_blocked);
        w.server.to_send = w.server.sent + MUCH;
        stream_finish(&w.server.stream);
        sock_shutdown(w.client.stream.sock);
        stream_pause(&w.client.stream, false);
        TURN_UNTIL(&w, w.client.lost != ERR_OK && !w.server.is_open);
        assert_int_equal(w.client.lost, ERR_EOF);
        assert_int_equal(w.client.received, w.server.to_send);
        world_fini(&w);
    }
}

/* Input that reaches a closed socket causes a reset, which discards the output still in the kernel. */
TEST(stream, a_finishing_stream_sends_everything_to_a_slow_peer_that_keeps_sending)
{
    for (int i = 0; i < 4; i++) {
        struct world w;
        world_init(&w, i % 2, i / 2);
        stream_pause(&w.client.stream, true);
        send_more(&w.server, SIZE_MAX);
        TURN_UNTIL(&w, w.server.stream.is_blocked);
        w.server.to_send = w.server.sent;
        stream_finish(&w.server.stream);
        while (
            !w.server.stream.is_shut) { /* The client reads just enough to let the last write in. */
            size_t had = w.client.received;
            stream_pause(&w.client.stream, false);
            TURN_UNTIL(&w, w.client.received > had);
            stream_pause(&w.client.stream, true);
            turn(&w);
        }
        mono_ns later = env_now_mono(w.env) + STREAM_LINGER_NS * 5 / 4;
        TURN_UNTIL(&w, env_now_mono(w.env) > later);
        send_more(&w.client, 1);
        TURN_UNTIL(&w, w.client.stream.bytes_out == 1);
        stream_pause(&w.client.stream, false);
        TURN_UNTIL(&w, w.client.lost != ERR_OK && !w.server.is_open);
        assert_int_equal(w.client.received, w.server.to_send);
        assert_int_equal(w.client.lost, ERR_EOF);
        world_fini(&w);
    }
}

static void pass_seconds(struct world *w, unsigned seconds)
{
    for (unsigned i = 0; i < seconds; i++) {
        fake_env_advance(w->env, NS_PER_SEC);
        loop_turn(w->loop, false);
    }
}

/* In the first round the socket is full, and in the second all output is in the kernel, with FIN behind it. */
TEST(stream, a_peer_has_stalled_only_when_the_kernel_queue_stops_moving)
{
    for (int is_shut = 0; is_shut < 2; is_shut++) {
        struct world w = {.env = fake_env_new()};
        struct listener *listener;
        struct errbuf why;
        w.loop = loop_new(w.env);
        stream_group_init(&w.group, w.loop);
        assert_int_equal(net_listen(w.env->net, "", "1", NULL, on_accept, &w, &listener, &why),
                         ERR_OK);
        struct fake_sock *peer = fake_connect(w.env);
        pass_seconds(&w, 1);
        fake_sock_room(peer, is_shut ? SIZE_MAX : 0);
        send_more(&w.server, 100);
        if (is_shut) {
            stream_finish(&w.server.stream);
        }
        for (size_t unsent = 10; unsent > 0; unsent--) {
            fake_sock_unsent(peer, unsent);
            pass_seconds(&w, 100);
            assert_true(w.server.is_open);
        }
        pass_seconds(&w, 32);
        assert_false(w.server.is_open);
        assert_int_equal(w.server.lost, is_shut ? ERR_OK : ERR_TIMEOUT);
        fake_sock_free(&peer);
        listener_close(&listener);
        stream_group_fini(&w.group);
        loop_free(&w.loop);
        fake_env_free(&w.env);
    }
}
