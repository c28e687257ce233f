/* Outbound connections through an HTTP proxy, selected as Go's net/http and grpc-go select it.
 *
 * HTTPS_PROXY applies to https URLs and to all gRPC, with or without TLS; those connections are
 * CONNECT tunnels. HTTP_PROXY applies to http URLs, whose requests name the whole URL. NO_PROXY
 * lists exceptions. Loopback addresses, "localhost" and Unix sockets never use a proxy.
 *
 * Threads: loop thread only. */
#ifndef NET_HTTP_PROXY_H
#define NET_HTTP_PROXY_H

#include "base/mem.h"
#include "net/tls/tls.h"

enum http_proxy_traffic {
    HTTP_PROXY_FOR_HTTP,
    HTTP_PROXY_FOR_HTTPS,
    HTTP_PROXY_FOR_GRPC,
};

/* The strings live in the arena that was passed to the function that filled the struct. */
struct http_proxy {
    const char *host; /* NULL means a direct connection. */
    const char *port;
    const char *authorization; /* This is the value of Proxy-Authorization, or NULL. */
};

/* Parses "[http://][user:password@]host[:port]". Error messages never quote the URL, which may hold
 * a password.
 *
 * ERR_INVALID       the URL is malformed
 * ERR_UNSUPPORTED   the scheme is not http */
FALLIBLE http_proxy_parse(struct arena *arena, const char *url, enum http_proxy_traffic traffic,
                          struct http_proxy *out, struct errbuf *why);

/* Selects the proxy for a destination from the environment variables. `host` and `port` are those
 * of net_connect(), and the errors are those of http_proxy_parse(). */
FALLIBLE http_proxy_select(const struct env *env, struct arena *arena,
                           enum http_proxy_traffic traffic, const char *host, const char *port,
                           struct http_proxy *out, struct errbuf *why);

/* Works like tls_connect(), or like net_connect() if `tls` is NULL, through a CONNECT tunnel if
 * `proxy` has a host. The proxy resolves `host`. The strings are copied. */
struct dial *http_proxy_connect(struct net *net, const struct http_proxy *proxy, struct tls *tls,
                                const char *host, const char *port, const char *name,
                                connect_fn *fn, void *ctx);

#endif
