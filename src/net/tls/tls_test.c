/* A TLS client and a TLS server on loopback, which send each other much, little, and nonsense. */
#include "net/tls/tls.h"

#include "base/mem.h"
#include "env/posix/posix.h"
#include "net/tls/tls_priv.h"

#include "unit.h"

#include <stdio.h>
#include <unistd.h>

#define MUCH ((size_t)3 << 20)

/* One end of a connection: writes `to_send` bytes of a pattern, and checks those that come. */
struct end {
    struct sock *sock;
    size_t to_send;
    size_t sent;
    size_t seen;
    size_t pieces; /* written at once */
    bool is_good;
    bool at_eof;
};

struct world {
    struct env *env;
    struct loop *loop;
    char dir[512];
    struct tls *server;
    struct tls *client;
    struct listener *listener;
    struct dial *dial;
    char port[8];
    struct end ends[2]; /* the client's, the server's */
    struct errbuf why;
    bool is_over; /* the dial */
};

static uint8_t pattern(size_t at)
{
    return (uint8_t)(at * 2654435761U >> 13);
}

static void on_readable(struct sock *sock, void *ctx)
{
    struct end *end = ctx;
    uint8_t bytes[3000];
    size_t len = 0;
    enum err err = sock_read(sock, bytes, sizeof(bytes), &len);
    for (size_t i = 0; i < len; i++) {
        end->is_good = end->is_good && bytes[i] == pattern(end->seen++);
    }
    if (err != ERR_OK && err != ERR_AGAIN) {
        end->at_eof = err == ERR_EOF;
        sock_want_read(sock, false);
    }
}

static void send_some(struct end *end)
{
    uint8_t bytes[70000];
    struct iov iov[3];
    enum err err = ERR_OK;
    while (end->sent < end->to_send && err == ERR_OK) {
        size_t len = 0;
        size_t count = 0;
        for (size_t i = 0; i < ARRAY_LEN(iov) && end->sent + len < end->to_send; i++) {
            size_t left = end->to_send - end->sent - len;
            size_t part = left < end->pieces ? left : end->pieces;
            iov[count++] = (struct iov){.data = bytes + len, .len = part};
            len += part;
        }
        for (size_t i = 0; i < len; i++) {
            bytes[i] = pattern(end->sent + i);
        }
        size_t done = 0;
        err = sock_writev(end->sock, iov, count, &done);
        end->sent += done;
    }
    assert_true(err == ERR_OK || err == ERR_AGAIN);
    sock_want_write(end->sock, end->sent < end->to_send);
}

static void on_writable(struct sock *, void *ctx)
{
    send_some(ctx);
}

static const struct sock_handler events = {.readable = on_readable, .writable = on_writable};

static void begin(struct end *end, struct sock *sock)
{
    end->sock = sock;
    end->is_good = true;
    sock_set_handler(sock, &events, end);
    send_some(end);
}

static void on_accept(struct sock *sock, const struct sock_addr *peer, void *ctx)
{
    struct world *w = ctx;
    assert_memory_equal(peer->text, "127.0.0.1:", 10);
    begin(&w->ends[1], sock);
}

static void on_connect(struct sock *sock, const struct errbuf *why, void *ctx)
{
    struct world *w = ctx;
    w->dial = NULL;
    w->is_over = true;
    w->why.text[0] = '\0';
    if (why != NULL) {
        w->why = *why;
    }
    if (sock != NULL) {
        begin(&w->ends[0], sock);
    }
}

static const char *path(struct world *w, const char *name)
{
    static char out[4][600];
    static size_t next;
    char *text = out[next++ % ARRAY_LEN(out)];
    snprintf(text, sizeof(out[0]), "%s/%s", w->dir, name);
    return text;
}

static void make_certificate(struct world *w, const char *host)
{
    const struct tls_names hosts = {.items = &host, .count = 1};
    unlink(path(w, "cert.pem"));
    assert_int_equal(
        tls_self_signed(w->env->disk, w->dir, &hosts, 1, env_now_wall(w->env), &w->why), ERR_OK);
}

static void world_init(struct world *w, const struct tls_options *server)
{
    struct tls_options options = *server;
    struct sock_addr addr;
    struct listener *listener;
    *w = (struct world){.ends = {{.pieces = 9}, {.pieces = 9}}};
    snprintf(w->dir, sizeof(w->dir), "%s", test_dir());
    w->env = posix_env_new();
    w->loop = loop_new(w->env);
    make_certificate(w, "127.0.0.1:2379");
    options.is_server = true;
    options.cert_file = path(w, "cert.pem");
    options.key_file = path(w, "key.pem");
    options.ca_file = options.wants_cert ? options.cert_file : NULL;
    assert_int_equal(tls_new(w->env, w->loop, &options, &w->server, &w->why), ERR_OK);
    assert_int_equal(
        net_listen(w->env->net, "127.0.0.1", "0", NULL, NULL, NULL, &listener, &w->why), ERR_OK);
    w->listener = tls_listener(w->server, listener);
    listener_accept(w->listener, on_accept, w);
    listener_addr(w->listener, &addr);
    snprintf(w->port, sizeof(w->port), "%s", strrchr(addr.text, ':') + 1);
}

static void client_init(struct world *w, const struct tls_options *client)
{
    struct tls_options options = *client;
    options.ca_file = options.trusts_any ? NULL : path(w, "cert.pem");
    assert_int_equal(tls_new(w->env, w->loop, &options, &w->client, &w->why), ERR_OK);
}

static void world_fini(struct world *w)
{
    for (size_t i = 0; i < 2; i++) {
        sock_close(&w->ends[i].sock);
    }
    net_connect_cancel(&w->dial);
    listener_close(&w->listener);
    tls_destroy(&w->server);
    tls_destroy(&w->client);
    loop_free(&w->loop);
    posix_env_free(&w->env);
}

static void connect_until_over(struct world *w, const char *name)
{
    w->is_over = false;
    w->dial = tls_connect(w->client, w->env->net, "127.0.0.1", w->port, name, on_connect, w);
    while (!w->is_over) {
        loop_turn(w->loop, true);
    }
}

TEST(tls, both_ends_read_what_the_other_wrote_whatever_its_size)
{
    static const size_t sizes[][2] = {{1, 0}, {0, 1}, {MUCH, 1}, {1, MUCH}, {MUCH, MUCH}};
    static const size_t pieces[] = {1400, 16384, 20000};
    for (size_t i = 0; i < ARRAY_LEN(sizes) * ARRAY_LEN(pieces); i++) {
        struct world w;
        world_init(&w, &(struct tls_options){0});
        client_init(&w, &(struct tls_options){0});
        for (size_t k = 0; k < 2; k++) {
            w.ends[k].to_send = sizes[i / ARRAY_LEN(pieces)][k];
            w.ends[k].pieces = pieces[i % ARRAY_LEN(pieces)];
        }
        connect_until_over(&w, NULL);
        assert_string_equal(w.why.text, "");
        while (w.ends[0].seen < w.ends[1].to_send || w.ends[1].seen < w.ends[0].to_send ||
               w.ends[1].sock == NULL) {
            loop_turn(w.loop, true);
        }
        assert_true(w.ends[0].is_good && w.ends[1].is_good);
        sock_shutdown(w.ends[0].sock);
        while (!w.ends[1].at_eof) {
            loop_turn(w.loop, true);
        }
        world_fini(&w);
    }
}

TEST(tls, a_server_with_another_name_or_authority_is_refused)
{
    struct world w;
    world_init(&w, &(struct tls_options){0});
    client_init(&w, &(struct tls_options){0});
    connect_until_over(&w, "etcd.example");
    assert_string_equal(w.why.text,
                        TLS_HANDSHAKE_FAILED "tls: failed to verify certificate: x509: certificate "
                                             "is not valid for the requested address");
    tls_destroy(&w.client);
    client_init(&w, &(struct tls_options){.trusts_any = true});
    connect_until_over(&w, "etcd.example");
    assert_string_equal(w.why.text, "");
    sock_close(&w.ends[0].sock);
    make_certificate(&w, "127.0.0.1"); /* which the next handshake shows */
    tls_destroy(&w.client);
    client_init(&w, &(struct tls_options){0});
    connect_until_over(&w, NULL);
    assert_string_equal(w.why.text, "");
    world_fini(&w);
}

TEST(tls, a_client_without_a_certificate_is_turned_away_where_one_is_wanted)
{
    struct world w;
    world_init(&w, &(struct tls_options){.wants_cert = true});
    client_init(&w, &(struct tls_options){.max_version = "TLS1.2"});
    connect_until_over(&w, NULL);
    assert_string_equal(w.why.text, TLS_HANDSHAKE_FAILED "remote error: tls: handshake failure");
    assert_null(w.ends[1].sock);
    tls_destroy(&w.client);
    client_init(&w, &(struct tls_options){.cert_file = path(&w, "cert.pem"),
                                          .key_file = path(&w, "key.pem")});
    connect_until_over(&w, NULL);
    while (w.ends[1].sock == NULL) {
        loop_turn(w.loop, true);
    }
    world_fini(&w);
}

TEST(tls, files_that_do_not_fit_together_are_named)
{
    struct world w;
    struct tls *tls;
    struct errbuf why;
    world_init(&w, &(struct tls_options){0});
    struct tls_options options = {
        .is_server = true, .cert_file = path(&w, "key.pem"), .key_file = path(&w, "key.pem")};
    assert_int_equal(tls_new(w.env, w.loop, &options, &tls, &why), ERR_INVALID);
    assert_non_null(strstr(why.text, "key.pem: tls: failed to find any PEM data in certificate"));
    options.cert_file = path(&w, "none.pem");
    assert_int_equal(tls_new(w.env, w.loop, &options, &tls, &why), ERR_NOT_FOUND);
    world_fini(&w);
}

/* Half-open ones cost no thread, and end with the listener. */
TEST(tls, silence_and_nonsense_hold_nobody_up)
{
    struct world w;
    struct end silent[20] = {{0}};
    world_init(&w, &(struct tls_options){0});
    client_init(&w, &(struct tls_options){0});
    for (size_t i = 0; i < ARRAY_LEN(silent); i++) {
        silent[i].pieces = 100;
        silent[i].to_send = i % 2 == 0 ? 0 : 100;
        w.is_over = false;
        w.dial = net_connect(w.env->net, "127.0.0.1", w.port, on_connect, &w);
        while (!w.is_over) {
            loop_turn(w.loop, true);
        }
        begin(&silent[i], w.ends[0].sock);
        w.ends[0].sock = NULL;
    }
    connect_until_over(&w, NULL);
    assert_string_equal(w.why.text, "");
    while (w.ends[1].sock == NULL || !silent[19].at_eof) {
        loop_turn(w.loop, true);
    }
    for (size_t i = 0; i < ARRAY_LEN(silent); i++) {
        sock_close(&silent[i].sock);
    }
    world_fini(&w);
}

/* The reference stands for a handshake on another thread, which posix_env_free() waits for. */
TEST(tls, a_handshake_that_outlasts_the_loop_leaves_no_timer)
{
    struct world w;
    world_init(&w, &(struct tls_options){0});
    struct tls *held = w.server;
    held->refs++;
    tls_refresh(held);
    assert_true(timer_running(&held->overdue));
    listener_close(&w.listener);
    tls_destroy(&w.server);
    assert_false(timer_running(&held->overdue));
    loop_free(&w.loop);
    tls__unref(held);
    posix_env_free(&w.env);
}
