/* CONNECT tunnels (RFC 9110 section 9.3.6). The result of a dial is the socket to the proxy.
 *
 * A tunnel connects to the proxy, sends CONNECT, reads the response header, and on status 200 passes the socket to
 * its caller. */
#include "net/client/http_proxy.h"

#include "base/text/gotext.h"

/* A longer response header fails the dial. Proxies send a few hundred bytes. */
#define RESPONSE_HEAD_MAX ((size_t)16 * 1024)

/* A `struct net` whose connect() opens a tunnel, so that tls_connect() can dial through the proxy. It exists only
 * during http_proxy_connect(). */
struct tunnel_route {
    struct net net;
    struct net *inner;
    const struct http_proxy *proxy;
};

struct tunnel {
    struct dial dial;
    struct dial *inner; /* This is NULL once the proxy has accepted the connection. */
    struct sock *sock;
    struct buf request;
    size_t sent;
    struct buf response;
    connect_fn *fn;
    void *ctx;
};

static void tunnel_bind(struct dial *dial, const char *address)
{
    net_connect_bind(CONTAINER_OF(dial, struct tunnel, dial)->inner, address);
}

static const char *tunnel_lookup(const struct dial *dial)
{
    return net_connect_lookup(CONTAINER_OF_CONST(dial, struct tunnel, dial)->inner);
}

static void tunnel_cancel(struct dial *dial)
{
    struct tunnel *tunnel = CONTAINER_OF(dial, struct tunnel, dial);
    net_connect_cancel(&tunnel->inner);
    if (tunnel->sock != NULL) {
        sock_close(&tunnel->sock);
    }
    buf_fini(&tunnel->request);
    buf_fini(&tunnel->response);
    mem_free(tunnel);
}

/* Frees the tunnel and reports the socket, or `failure` if that is not NULL. */
static void tunnel_finish(struct tunnel *tunnel, const char *failure)
{
    connect_fn *fn = tunnel->fn;
    void *ctx = tunnel->ctx;
    struct sock *sock = NULL;
    struct errbuf why = {""};
    if (failure == NULL) {
        sock = tunnel->sock;
        tunnel->sock = NULL;
    } else {
        errf(&why, ERR_IO, "proxyconnect tcp: %s", failure);
    }
    tunnel_cancel(&tunnel->dial);
    fn(sock, &why, ctx);
}

/* Finishes the tunnel, with success if the status line is "HTTP/1.x 200 ...". */
static void tunnel_check_response(struct tunnel *tunnel)
{
    struct slice line;
    struct slice version;
    struct slice status;
    struct buf failure = {0};
    slice_split(buf_slice(&tunnel->response), '\n', &line);
    line = go_trim_space(line);
    slice_split(slice_split(line, ' ', &version), ' ', &status);
    if (slice_starts(version, SLICE("HTTP/1.")) && slice_eq_str(status, "200")) {
        tunnel_finish(tunnel, NULL);
        return;
    }
    buf_append_str(&failure, "failed to do connect handshake, response: ");
    go_quote(line, &failure);
    tunnel_finish(tunnel, buf_cstr(&failure));
    buf_fini(&failure);
}

/* Reads single bytes, because whatever follows the header belongs to the socket's next owner. */
static void tunnel_on_readable(struct sock *sock, void *ctx)
{
    struct tunnel *tunnel = ctx;
    while (tunnel->response.len < RESPONSE_HEAD_MAX) {
        uint8_t byte = 0;
        size_t len = 0;
        enum err err = sock_read(sock, &byte, 1, &len);
        if (err == ERR_AGAIN) {
            return;
        }
        if (err != ERR_OK) {
            tunnel_finish(tunnel, "the proxy closed the connection without a complete response");
            return;
        }
        buf_append_byte(&tunnel->response, byte);
        const uint8_t *end = tunnel->response.data + tunnel->response.len;
        /* An empty line ends the header. */
        if (byte == '\n' && tunnel->response.len > 2 &&
            (end[-2] == '\n' || (end[-2] == '\r' && end[-3] == '\n'))) {
            sock_want_write(sock, false);
            tunnel_check_response(tunnel);
            return;
        }
    }
    tunnel_finish(tunnel, "the proxy's response header is too large");
}

static void tunnel_on_writable(struct sock *sock, void *ctx)
{
    struct tunnel *tunnel = ctx;
    struct iov rest = {tunnel->request.data + tunnel->sent, tunnel->request.len - tunnel->sent};
    size_t len = 0;
    enum err err = sock_writev(sock, &rest, 1, &len);
    if (err != ERR_OK && err != ERR_AGAIN) {
        tunnel_finish(tunnel, "connection reset by peer");
        return;
    }
    tunnel->sent += len;
    sock_want_write(sock, tunnel->sent < tunnel->request.len);
}

static void tunnel_on_connected(struct sock *sock, const struct errbuf *why, void *ctx)
{
    static const struct sock_handler handler = {.readable = tunnel_on_readable,
                                                .writable = tunnel_on_writable};
    struct tunnel *tunnel = ctx;
    tunnel->inner = NULL;
    if (sock == NULL) {
        tunnel_finish(tunnel, why->text);
        return;
    }
    tunnel->sock = sock;
    sock_set_handler(sock, &handler, tunnel);
    tunnel_on_writable(sock, tunnel);
}

static const struct net_ops tunnel_ops = {
    .connect_cancel = tunnel_cancel, .connect_bind = tunnel_bind, .connect_lookup = tunnel_lookup};
static struct net tunnel_net = {.ops = &tunnel_ops};

static struct dial *tunnel_connect(struct net *net, const char *host, const char *port,
                                   connect_fn *fn, void *ctx)
{
    const struct tunnel_route *route = CONTAINER_OF(net, struct tunnel_route, net);
    const struct http_proxy *proxy = route->proxy;
    struct tunnel *tunnel = NEW(struct tunnel);
    struct buf target = {0};
    bool is_ipv6 = strchr(host, ':') != NULL;
    char *address = mem_printf(is_ipv6 ? "[%s]:%s" : "%s:%s", host, port);
    /* Percent-encode spaces and control bytes: an endpoint can come from a member list, and must not add header
     * lines. */
    for (const char *at = address; *at != 0; at++) {
        uint8_t byte = (uint8_t)*at;
        buf_printf(&target, byte > ' ' && byte <= '~' ? "%c" : "%%%02X", byte);
    }
    const char *text = buf_cstr(&target);
    buf_printf(&tunnel->request, "CONNECT %s HTTP/1.1\r\nHost: %s\r\nUser-Agent: etcd.c\r\n", text,
               text);
    if (proxy->authorization != NULL) {
        buf_printf(&tunnel->request, "Proxy-Authorization: %s\r\n", proxy->authorization);
    }
    buf_append_str(&tunnel->request, "\r\n");
    buf_fini(&target);
    mem_free(address);
    tunnel->dial.net = &tunnel_net;
    tunnel->fn = fn;
    tunnel->ctx = ctx;
    tunnel->inner =
        net_connect(route->inner, proxy->host, proxy->port, tunnel_on_connected, tunnel);
    return &tunnel->dial;
}

struct dial *http_proxy_connect(struct net *net, const struct http_proxy *proxy, struct tls *tls,
                                const char *host, const char *port, const char *name,
                                connect_fn *fn, void *ctx)
{
    static const struct net_ops route_ops = {.connect = tunnel_connect};
    struct tunnel_route route = {.net = {.ops = &route_ops}, .inner = net, .proxy = proxy};
    struct net *via = proxy->host != NULL ? &route.net : net;
    return tls != NULL ? tls_connect(tls, via, host, port, name, fn, ctx)
                       : net_connect(via, host, port, fn, ctx);
}
