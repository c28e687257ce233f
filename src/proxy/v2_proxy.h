/* The v2 proxy (`etcd --proxy on`): forwards HTTP requests to a member, including long polls and streams.
 *
 * It forwards every path that members serve over HTTP/1.1; for gRPC there is `etcd grpc-proxy`. It serves two
 * paths itself: /metrics, and /v2/config/local/proxy, which lists the members that it uses.
 *
 * A member that is unreachable, or disconnects before responding, is excluded for a while (proxy/v2_members.h),
 * and the next one is tried. A write that may have reached the member gets status 502 instead, because it may
 * have been applied.
 *
 * Ownership: the proxy takes the listeners in the options, and borrows everything else.
 *
 * Threads: loop thread only.
 *
 * Source: etcd 3.4, proxy/httpproxy, with the same responses and metrics. */
#ifndef PROXY_V2_PROXY_H
#define PROXY_V2_PROXY_H

#include "proxy/v2_members.h"

struct v2_proxy_options {
    struct v2_members_options members; /* without `found` */
    struct tls *tls;                   /* to client URLs; may be NULL */
    struct listener **listeners;       /* bound, without a handler */
    size_t listener_count;
    const char *const *cors; /* allowed origins; "*": all */
    size_t cors_count;
    bool is_readonly;            /* only GET is forwarded */
    uint64_t connect_ns;         /* For all three timeouts, 0 means no limit. */
    uint64_t write_ns;           /* for sending the next byte of a request */
    uint64_t read_ns;            /* for receiving the next byte of a response */
    void (*on_ready)(void *ctx); /* called when the proxy begins to serve clients */
    void *ctx;
};

struct v2_proxy;
/* Errors as v2_members_open(); the listeners are then still the caller's. */
FALLIBLE v2_proxy_start(const struct v2_proxy_options *options, struct v2_proxy **out,
                        struct errbuf *why);
/* Lets requests in progress finish until the deadline, and then calls done() from the loop. Call it only once. */
void v2_proxy_stop(struct v2_proxy *proxy, mono_ns deadline, void (*done)(void *ctx), void *ctx);
/* Call it after done(). Sets the pointer to NULL, and accepts NULL. */
void v2_proxy_free(struct v2_proxy **proxy);

#endif
