/* Any bytes as an HTTP proxy's response to CONNECT, in two pieces.
 *
 * Properties: the dial ends once, with a socket or a reason; only status 200 opens the tunnel; its owner reads exactly
 * the bytes after the first empty line. */
#include "net/client/http_proxy.h"

#include "net/net_fixture.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

struct outcome {
    unsigned ends;
    struct sock *sock;
    struct buf tunneled;
};

static void read_tunneled(struct sock *sock, void *ctx)
{
    struct outcome *outcome = ctx;
    uint8_t bytes[256];
    size_t len = 0;
    while (sock_read(sock, bytes, sizeof(bytes), &len) == ERR_OK) {
        buf_append(&outcome->tunneled, bytes, len);
    }
}

static void on_dialed(struct sock *sock, const struct errbuf *why, void *ctx)
{
    static const struct sock_handler handler = {.readable = read_tunneled};
    struct outcome *outcome = ctx;
    outcome->ends++;
    outcome->sock = sock;
    if (sock != NULL) {
        sock_set_handler(sock, &handler, outcome);
    } else {
        ASSERT(why->text[0] != 0);
    }
}

static void check_tunnel(struct slice response, struct slice tunneled)
{
    struct slice line;
    response = slice_split(response, '\n', &line);
    ASSERT(memmem(line.data, line.len, " 200", 4) != NULL);
    while (line.len > 0 && !slice_eq_str(line, "\r")) {
        response = slice_split(response, '\n', &line);
    }
    ASSERT(slice_eq(response, tunneled));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct http_proxy proxy = {.host = "proxy", .port = "1", .authorization = "Basic dTpw"};
    struct env *env = fake_env_new();
    struct loop *loop = loop_new(env);
    struct outcome outcome = {0};
    http_proxy_connect(env->net, &proxy, NULL, "member", "2379", NULL, on_dialed, &outcome);
    struct fake_sock *sock = fake_accept(env);
    fake_sock_send(sock, slice_of(data, size / 2));
    loop_turn(loop, false);
    fake_sock_send(sock, slice_skip(slice_of(data, size), size / 2));
    fake_sock_end(sock);
    loop_turn(loop, false);
    ASSERT(outcome.ends == 1);
    if (outcome.sock != NULL) {
        read_tunneled(outcome.sock, &outcome);
        check_tunnel(slice_of(data, size), buf_slice(&outcome.tunneled));
        sock_close(&outcome.sock);
    }
    buf_fini(&outcome.tunneled);
    fake_sock_free(&sock);
    loop_free(&loop);
    fake_env_free(&env);
    return 0;
}
