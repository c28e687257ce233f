#include "sim/env/sim_net.h"

#include "base/mem.h"
#include "sim/env/sim.h"

#include "unit.h"

#include <string.h>

/* Two hosts; `near` connects, `far` listens. */
struct world {
    struct sim_net *net;
    struct env *near_env;
    struct env *far_env;
    struct listener *listener;
    struct sock *near_end;
    struct sock *far_end;
    struct buf in[2]; /* near, far */
    enum err last[2];
    bool dial_done;
    char why[128];
};

static void read_all(struct sock *sock, struct buf *in, enum err *last)
{
    size_t got;
    while ((*last = sock_read(sock, buf_reserve(in, 4096), 4096, &got)) == ERR_OK) {
        in->len += got;
    }
    if (*last != ERR_AGAIN) {
        sock_want_read(sock, false);
    }
}

static void near_readable(struct sock *sock, void *ctx)
{
    struct world *w = ctx;
    read_all(sock, &w->in[0], &w->last[0]);
}

static void far_readable(struct sock *sock, void *ctx)
{
    struct world *w = ctx;
    read_all(sock, &w->in[1], &w->last[1]);
}

static const struct sock_handler near_handler = {.readable = near_readable};
static const struct sock_handler far_handler = {.readable = far_readable};

static void on_accept(struct sock *sock, const struct sock_addr *peer, void *ctx)
{
    struct world *w = ctx;
    assert_int_equal(strncmp(peer->text, "127.0.0.1:", 10), 0);
    w->far_end = sock;
    sock_set_handler(sock, &far_handler, w);
}

static void on_connect(struct sock *sock, const struct errbuf *why, void *ctx)
{
    struct world *w = ctx;
    w->dial_done = true;
    w->near_end = sock;
    if (sock == NULL) {
        snprintf(w->why, sizeof(w->why), "%.120s", why->text);
    } else {
        sock_set_handler(sock, &near_handler, w);
    }
}

/* Turns both hosts by one clock for 10 ms. */
static void run_world(struct world *w)
{
    for (unsigned i = 0; i < 100; i++) {
        sim_env_advance(w->near_env, 100 * NS_PER_US);
        sim_env_advance(w->far_env, 100 * NS_PER_US);
        env_poll(w->near_env, 0);
        if (w->far_env->net != NULL) {
            env_poll(w->far_env, 0);
        }
    }
}

static void world_init(struct world *w)
{
    *w = (struct world){.net = sim_net_new()};
    w->near_env = sim_env_new(1, NULL);
    w->far_env = sim_env_new(2, NULL);
    sim_net_join(w->net, w->near_env);
    sim_net_join(w->net, w->far_env);
}

static void world_fini(struct world *w)
{
    sim_net_leave(w->near_env);
    if (w->far_env->net != NULL) {
        sim_net_leave(w->far_env);
    }
    sim_env_free(&w->near_env);
    sim_env_free(&w->far_env);
    sim_net_free(&w->net);
    buf_fini(&w->in[0]);
    buf_fini(&w->in[1]);
}

static size_t send_to(struct sock *sock, const void *data, size_t len)
{
    struct iov iov = {.data = data, .len = len};
    size_t put = 0;
    return sock_writev(sock, &iov, 1, &put) == ERR_OK ? put : 0;
}

TEST(sim_net, who_connects_before_there_is_a_handler_waits)
{
    struct world w;
    world_init(&w);
    assert_int_equal(
        net_listen(w.far_env->net, "10.0.0.2", "80", NULL, NULL, NULL, &w.listener, NULL), ERR_OK);
    net_connect(w.near_env->net, "10.0.0.2", "80", on_connect, &w);
    assert_false(w.dial_done);
    run_world(&w);
    assert_non_null(w.near_end);
    assert_int_equal(send_to(w.near_end, "early", 5), 5);
    run_world(&w);
    assert_null(w.far_end);
    listener_accept(w.listener, on_accept, &w);
    run_world(&w);
    assert_memory_equal(w.in[1].data, "early", 5);
    assert_int_equal(send_to(w.far_end, "pong", 4), 4);
    sock_close(&w.far_end); /* what was sent before still arrives, and then the end */
    run_world(&w);
    assert_memory_equal(w.in[0].data, "pong", 4);
    assert_int_equal(w.last[0], ERR_EOF);
    world_fini(&w);
}

TEST(sim_net, a_host_that_dies_resets_and_its_port_refuses)
{
    struct world w;
    world_init(&w);
    assert_int_equal(net_listen(w.far_env->net, "", "80", NULL, on_accept, &w, &w.listener, NULL),
                     ERR_OK);
    net_connect(w.near_env->net, "localhost", "80", on_connect, &w);
    run_world(&w);
    assert_non_null(w.far_end);
    sim_net_leave(w.far_env);
    run_world(&w);
    assert_int_equal(w.last[0], ERR_CLOSED);
    assert_int_equal(send_to(w.near_end, "x", 1), 0);
    net_connect(w.near_env->net, "localhost", "80", on_connect, &w);
    sock_close(&w.near_end);
    run_world(&w);
    assert_null(w.near_end);
    assert_string_equal(w.why, "dial tcp 127.0.0.1:80: connect: connection refused");
    world_fini(&w);
}

TEST(sim_net, what_a_cut_link_holds_up_is_lost_when_its_sender_loses_power)
{
    struct world w;
    world_init(&w);
    sim_net_place(w.far_env, 1);
    assert_int_equal(net_listen(w.far_env->net, "", "80", NULL, on_accept, &w, &w.listener, NULL),
                     ERR_OK);
    net_connect(w.near_env->net, "", "80", on_connect, &w);
    run_world(&w);
    sim_net_link(w.net, 1, 0)->is_cut = true;
    assert_int_equal(send_to(w.far_end, "x", 1), 1);
    sim_net_vanish(w.far_env);
    sim_net_link(w.net, 1, 0)->is_cut = false;
    run_world(&w);
    assert_int_equal(w.in[0].len, 0);
    world_fini(&w);
}

TEST(sim_net, a_socket_takes_no_more_than_its_window)
{
    struct world w;
    uint8_t *bytes = mem_zalloc(2 * SIM_NET_WINDOW);
    world_init(&w);
    assert_int_equal(net_listen(w.far_env->net, "", "80", NULL, on_accept, &w, &w.listener, NULL),
                     ERR_OK);
    net_connect(w.near_env->net, "", "80", on_connect, &w);
    run_world(&w);
    assert_int_equal(send_to(w.near_end, bytes, 2 * SIM_NET_WINDOW), SIM_NET_WINDOW);
    assert_int_equal(send_to(w.near_end, bytes, 1), 0);
    run_world(&w);
    assert_int_equal(w.in[1].len, SIM_NET_WINDOW);
    assert_int_equal(send_to(w.near_end, bytes, 1), 1);
    mem_free(bytes);
    world_fini(&w);
}

TEST(sim_net, bytes_queue_on_a_link_with_a_bandwidth)
{
    enum { LEN = 100000 };
    struct world w;
    uint8_t *bytes = mem_alloc(LEN);
    for (size_t i = 0; i < LEN; i++) {
        bytes[i] = (uint8_t)(i % 251);
    }
    world_init(&w);
    sim_net_place(w.far_env, 1);
    assert_int_equal(net_listen(w.far_env->net, "", "80", NULL, on_accept, &w, &w.listener, NULL),
                     ERR_OK);
    net_connect(w.near_env->net, "", "80", on_connect, &w);
    run_world(&w);
    sim_net_link(w.net, 0, 1)->bytes_per_second = 4000000; /* 25 ms for all of it */
    assert_int_equal(send_to(w.near_end, bytes, LEN / 2), LEN / 2);
    assert_int_equal(send_to(w.near_end, bytes + LEN / 2, LEN / 2), LEN / 2);
    assert_int_equal(send_to(w.far_end, bytes, LEN), LEN);
    run_world(&w);
    assert_int_equal(w.in[0].len, LEN); /* the other direction has no limit */
    assert_in_range(w.in[1].len, 20000, 40000);
    run_world(&w);
    assert_in_range(w.in[1].len, 60000, 80000);
    run_world(&w);
    assert_int_equal(w.in[1].len, LEN);
    assert_memory_equal(w.in[1].data, bytes, LEN);
    assert_int_equal(sim_net_sent_bytes(w.net, 0, 1), LEN);
    mem_free(bytes);
    world_fini(&w);
}

TEST(sim_net, bytes_queue_on_the_uplink_of_their_sender)
{
    enum { LEN = 100000 };
    struct world w;
    uint8_t *bytes = mem_zalloc(LEN);
    world_init(&w);
    sim_net_place(w.far_env, 1);
    assert_int_equal(net_listen(w.far_env->net, "", "80", NULL, on_accept, &w, &w.listener, NULL),
                     ERR_OK);
    net_connect(w.near_env->net, "", "80", on_connect, &w);
    run_world(&w);
    sim_net_uplink(w.net, 0, 4000000); /* 25 ms for all of it */
    assert_int_equal(send_to(w.near_end, bytes, LEN), LEN);
    assert_int_equal(send_to(w.far_end, bytes, LEN), LEN);
    run_world(&w);
    assert_int_equal(w.in[0].len, LEN); /* the other place has no limit */
    assert_in_range(w.in[1].len, 20000, 40000);
    run_world(&w);
    run_world(&w);
    assert_int_equal(w.in[1].len, LEN);
    mem_free(bytes);
    world_fini(&w);
}
