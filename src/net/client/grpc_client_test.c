/* How a client connection ends its life: draining, running out of stream ids, keepalive. */
#include "net/server/http_fixture.h"

#include "unit.h"

#include <stdio.h>

struct response {
    bool is_done;
    uint32_t status;
    bool is_unseen;
};

static void on_response(const struct grpc_result *result, struct slice reply, void *ctx)
{
    struct response *response = ctx;
    (void)reply;
    assert_false(response->is_done);
    *response =
        (struct response){.is_done = true, .status = result->status, .is_unseen = result->unseen};
}

/* The notifications that the owner of a connection receives, in this order. */
struct owner {
    bool is_up;
    bool is_draining;
    enum grpc_drain drain_why;
    bool is_lost;
    char why[256];
};

static void on_state(struct grpc_conn *conn, const char *why, void *ctx)
{
    struct owner *owner = ctx;
    (void)conn;
    assert_false(owner->is_lost);
    owner->is_up = owner->is_up || why == NULL;
    owner->is_lost = why != NULL;
    snprintf(owner->why, sizeof(owner->why), "%s", why == NULL ? "" : why);
}

static void on_draining(struct grpc_conn *conn, enum grpc_drain why, void *ctx)
{
    struct owner *owner = ctx;
    (void)conn;
    assert_true(owner->is_up);
    assert_false(owner->is_draining);
    assert_false(owner->is_lost);
    owner->is_draining = true;
    owner->drain_why = why;
}

static void dial_with(struct world *world, struct owner *owner, struct grpc_conn_options options)
{
    options.host = "127.0.0.1";
    options.port = options.port == NULL ? world->port : options.port;
    options.on_state = on_state;
    options.on_draining = on_draining;
    options.ctx = owner;
    world->conn = grpc_conn_open(world->env, world->loop, &options);
}

static void connect_with(struct world *world, struct owner *owner, struct grpc_conn_options options)
{
    dial_with(world, owner, options);
    turn_until(world, &owner->is_up);
}

static void send_request(struct world *world, const char *path, struct response *response)
{
    grpc_unary(world->conn, path, SLICE("x"), NULL, 0, UINT64_MAX, on_response, response);
}

/* A call in flight completes, a new one is refused as unseen, and then the connection is lost. */
static void check_draining(struct world *world, struct owner *owner, struct response *running)
{
    struct response refused = {0};
    turn_until(world, &owner->is_draining);
    assert_int_equal(owner->drain_why, GRPC_DRAIN_USUAL);
    send_request(world, "/test.T/Echo", &refused);
    turn_until(world, &refused.is_done);
    assert_int_equal(refused.status, GRPC_UNAVAILABLE);
    assert_true(refused.is_unseen);
    turn_some(world, 20);
    assert_false(owner->is_lost);
    assert_false(running->is_done);
    grpc_call_reply(world->held, SLICE("late"));
    turn_until(world, &running->is_done);
    assert_int_equal(running->status, GRPC_OK);
    turn_until(world, &owner->is_lost);
}

static void on_stopped(void *ctx)
{
    ((struct world *)ctx)->stopped = true;
}

TEST(grpc_client, behind_a_goaway_running_calls_are_answered_and_new_ones_refused)
{
    struct world *world = world_new(NULL);
    struct owner owner = {0};
    struct response running = {0};
    connect_with(world, &owner, (struct grpc_conn_options){0});
    send_request(world, "/test.T/Hold", &running);
    while (world->held == NULL) {
        loop_turn(world->loop, false);
    }
    http_server_stop(world->server, env_now_mono(world->env) + 20 * NS_PER_SEC, on_stopped, world);
    check_draining(world, &owner, &running);
    world_free(world);
}

TEST(grpc_client, without_stream_ids_a_connection_drains)
{
    struct world *world = world_new(NULL);
    struct owner owner = {0};
    struct response running = {0};
    struct response last = {0};
    struct response further = {0};
    connect_with(world, &owner, (struct grpc_conn_options){.first_stream_id = INT32_MAX - 2});
    send_request(world, "/test.T/Hold", &running);
    send_request(world, "/test.T/Echo", &last);
    turn_until(world, &last.is_done);
    assert_int_equal(last.status, GRPC_OK);
    assert_false(owner.is_draining);
    send_request(world, "/test.T/Echo", &further);
    turn_until(world, &further.is_done);
    assert_int_equal(further.status, GRPC_UNAVAILABLE);
    assert_true(further.is_unseen);
    check_draining(world, &owner, &running);
    world_free(world);
}

/* ---- keepalive -------------------------------------------------------------------------- */

/* A peer that accepts connections, sends its settings, and never responds. */
struct mute {
    struct listener *listener;
    struct sock *sock;
    bool is_no_server; /* no settings either, and the connection ends */
    char port[8];
};

static void on_accept(struct sock *sock, const struct sock_addr *peer, void *ctx)
{
    struct mute *mute = ctx;
    struct iov settings = {.data = "\0\0\0\4\0\0\0\0", .len = 9};
    size_t len;
    (void)peer;
    mute->sock = sock;
    if (mute->is_no_server) {
        sock_shutdown(sock);
    } else {
        assert_int_equal(sock_writev(sock, &settings, 1, &len), ERR_OK);
    }
}

static void mute_open(struct world *world, struct mute *mute)
{
    struct errbuf why;
    struct sock_addr addr;
    *mute = (struct mute){0};
    assert_int_equal(
        net_listen(world->env->net, "127.0.0.1", "0", NULL, on_accept, mute, &mute->listener, &why),
        ERR_OK);
    listener_addr(mute->listener, &addr);
    snprintf(mute->port, sizeof(mute->port), "%.7s", strrchr(addr.text, ':') + 1);
}

static void mute_close(struct mute *mute)
{
    sock_close(&mute->sock);
    listener_close(&mute->listener);
}

TEST(grpc_client, a_silent_connection_is_pinged_only_while_calls_are_open)
{
    struct world *world = world_new(NULL);
    struct owner owner = {0};
    struct response response = {0};
    struct mute mute;
    mute_open(world, &mute);
    struct grpc_conn_options options = {
        .port = mute.port, .keepalive_ns = 20 * NS_PER_MS, .keepalive_timeout_ns = 20 * NS_PER_MS};
    connect_with(world, &owner, options);
    turn_some(world, 150); /* a PING would have timed out */
    assert_false(owner.is_lost);
    mono_ns before = loop_now(world->loop); /* timers count from this clock */
    send_request(world, "/test.T/Echo", &response);
    turn_until(world, &response.is_done);
    assert_true(env_now_mono(world->env) - before >= 40 * NS_PER_MS);
    assert_int_equal(response.status, GRPC_UNAVAILABLE);
    turn_until(world, &owner.is_lost);
    assert_string_equal(owner.why, "keepalive ping failed to receive ACK within timeout");
    mute_close(&mute);
    world_free(world);
}

/* A server that expects TLS ends a plain connection like this. */
TEST(grpc_client, a_peer_that_ends_without_a_word_was_never_connected)
{
    struct world *world = world_new(NULL);
    struct owner owner = {0};
    struct mute mute;
    mute_open(world, &mute);
    mute.is_no_server = true;
    dial_with(world, &owner, (struct grpc_conn_options){.port = mute.port});
    turn_until(world, &owner.is_lost);
    assert_false(owner.is_up);
    assert_string_equal(owner.why,
                        "connection error: desc = \"error reading server preface: EOF\"");
    mute_close(&mute);
    world_free(world);
}

static void mute_send(struct mute *mute, uint8_t type, uint8_t flags, struct slice payload)
{
    const uint8_t head[] = {0, 0, (uint8_t)payload.len, type, flags, 0, 0, 0, 1};
    struct iov frame[] = {{.data = head, .len = sizeof(head)},
                          {.data = payload.data, .len = payload.len}};
    size_t len;
    assert_int_equal(sock_writev(mute->sock, frame, ARRAY_LEN(frame), &len), ERR_OK);
    assert_int_equal(len, sizeof(head) + payload.len);
}

TEST(grpc_client, a_call_that_ends_inside_a_message_fails_despite_status_ok)
{
    enum { DATA = 0, HEADERS = 1, END_STREAM = 1, END_HEADERS = 4, MESSAGE_LEN = 7 };
    const struct slice messages = SLICE("\0\0\0\0\2ab\0\0\0\0\2cd");
    for (size_t len = MESSAGE_LEN; len <= messages.len; len++) {
        struct world *world = world_new(NULL);
        struct owner owner = {0};
        struct response response = {0};
        struct mute mute;
        mute_open(world, &mute);
        connect_with(world, &owner, (struct grpc_conn_options){.port = mute.port});
        send_request(world, "/test.T/Echo", &response);
        turn_some(world, 5);
        mute_send(&mute, HEADERS, END_HEADERS, SLICE("\210\0\14content-type\20application/grpc"));
        mute_send(&mute, DATA, 0, slice_of(messages.data, len));
        mute_send(&mute, HEADERS, END_HEADERS | END_STREAM, SLICE("\0\13grpc-status\0010"));
        turn_until(world, &response.is_done);
        assert_int_equal(response.status, len % MESSAGE_LEN == 0 ? GRPC_OK : GRPC_INTERNAL);
        mute_close(&mute);
        world_free(world);
    }
}

/* A server that requires a longer ping interval than ours reports that in its GOAWAY. */
TEST(grpc_client, an_answered_ping_keeps_a_quiet_call_alive_unless_it_comes_too_often)
{
    static const uint64_t ping_min_ns[] = {1, 5 * NS_PER_SEC};
    for (size_t i = 0; i < ARRAY_LEN(ping_min_ns); i++) {
        struct http_options server = {.ping_min_ns = ping_min_ns[i]};
        struct world *world = world_new(&server);
        struct owner owner = {0};
        struct response response = {0};
        struct grpc_conn_options options = {.keepalive_ns = 10 * NS_PER_MS,
                                            .keepalive_timeout_ns = 5 * NS_PER_SEC};
        connect_with(world, &owner, options);
        send_request(world, "/test.T/Hold", &response);
        turn_some(world, 500); /* a PING is acknowledged within 50 ms */
        assert_int_equal(owner.is_draining, i == 1);
        assert_int_equal(response.is_done, i == 1);
        if (i == 1) {
            assert_int_equal(owner.drain_why, GRPC_DRAIN_TOO_MANY_PINGS);
            assert_int_equal(response.status, GRPC_UNAVAILABLE);
            grpc_call_finish(world->held, GRPC_UNAVAILABLE, NULL);
        } else {
            grpc_call_reply(world->held, SLICE("x"));
            turn_until(world, &response.is_done);
        }
        world_free(world);
    }
}
