/* What the clients of a server do: one struct http_use for each connection.
 *
 * The server counts requests and bytes since the connection was opened. The handler of a request may add
 * its kind and the user. http_use_next() ends an interval for one connection: `recent` then has what
 * belongs to it.
 *
 * Ownership: the connection's; it is gone when the connection is.
 * Threads:   loop thread only. */
#ifndef NET_HTTP_USE_H
#define NET_HTTP_USE_H

#include "base/bytes.h"

struct grpc_call;
struct http_server;

struct http_counts {
    uint64_t requests; /* messages of gRPC calls, and HTTP requests */
    uint64_t reads;    /* of them, as far as they were told apart */
    uint64_t writes;
    uint64_t bytes_in; /* without those of TLS */
    uint64_t bytes_out;
};

struct http_use {
    const char *peer;          /* "127.0.0.1:41234" */
    struct http_counts all;    /* its bytes are up to date in http_server_each_use() only */
    struct http_counts before; /* `all` when the present interval began */
    struct http_counts recent; /* the interval before that one */
    uint64_t watches;          /* set by the API when it is asked */
    struct buf user;           /* who last showed a token; empty: nobody */
};

void http_use_next(struct http_use *use);

typedef void http_use_fn(void *ctx, struct http_use *use);
void http_server_each_use(const struct http_server *server, http_use_fn *fn, void *ctx);
/* Appends the common name in the client's certificate. False: there is none. */
bool http_use_common_name(const struct http_use *use, struct buf *out);

/* NULL: the call comes from the JSON gateway, or its stream is gone. */
struct http_use *grpc_call_use(const struct grpc_call *call);

#endif
