/* Where requests come from: the address and the certificate of one connection.
 *
 * Ownership: reference-counted. The connection, each of its requests and each call that the JSON
 *            gateway makes for them hold a reference, so it outlives a closed connection.
 * Threads:   loop thread only. */
#ifndef NET_HTTP_ORIGIN_H
#define NET_HTTP_ORIGIN_H

#include "base/coll.h"
#include "net/usage.h"

/* Embed it; list_del() of `link` cancels it. */
struct http_close_hook {
    struct list link;
    void (*closed)(struct http_close_hook *hook);
};

struct http_origin {
    size_t refs;
    uint64_t connection;      /* a connection ID, unique even among those of one Unix socket */
    const char *address;      /* "127.0.0.1:41234", "[::1]:41234" or the path of a Unix socket */
    struct slice host;        /* "127.0.0.1", "::1" or that path */
    struct slice common_name; /* of the client's certificate; empty without one */
    uint64_t client;          /* http_origin_client_of() the common name, else a hash of the host */
    bool is_anonymous;        /* It uses TLS without a client certificate. */
    bool is_closed;
    bool has_tried_login;
    struct list close_hooks;
    struct usage_meter meter;
};

/* Copies the strings. `serial` numbers the connections of one listener. */
struct http_origin *http_origin_new(const char *address, struct slice common_name, uint64_t serial);
/* Identifies the client with this name. A user who is named like a host differs from that host. */
uint64_t http_origin_client_of(struct slice name);
struct http_origin *http_origin_ref(struct http_origin *origin);
/* Registers closed(), which is called once when the connection closes. The connection must be open. */
void http_origin_on_close(struct http_origin *origin, struct http_close_hook *hook,
                          void (*closed)(struct http_close_hook *hook));
/* The connection calls this when it closes. */
void http_origin_close(struct http_origin *origin);
/* Sets the pointer to NULL; safe on NULL. */
void http_origin_unref(struct http_origin **origin);

#endif
