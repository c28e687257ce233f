/* An HTTP/1.1 client. A request may have a body, and the response is delivered as it arrives.
 *
 * By default each request has its own connection, which closes with it, because most callers hold a stream open for
 * days or send a request only every few seconds. A caller with frequent requests sets `keep_alive` to reuse the
 * connections of earlier calls to the same URL. The size of a response body is not limited here; callers must limit
 * it.
 *
 * Ownership: the calls of one loop share the client. Except for `handler`, the options are not used after
 *            http_call_start() returns.
 * Threads:   loop thread only. Callbacks run while input is read, or from a timer, but never inside a function of
 *            this header. They may start and cancel any call. */
#ifndef NET_HTTP_CLIENT_H
#define NET_HTTP_CLIENT_H

#include "env/loop.h"
#include "net/server/http.h"
#include "net/tls/tls.h"

/* The limits on a response header: its bytes and its number of fields. */
#define HTTP_CLIENT_HEAD_MAX ((size_t)64 * 1024)
#define HTTP_CLIENT_FIELDS_MAX 100

struct http_client;
struct http_client *http_client_new(struct env *env, struct loop *loop);
/* Sets the source IP address of connections. Borrowed; NULL: the system chooses. */
void http_client_use_source(struct http_client *client, const char *address);
/* Sets the TLS configuration for https and unixs URLs, which fail without one. Borrowed; may be NULL. */
void http_client_use_tls(struct http_client *client, struct tls *tls);
/* Sends all later calls through this proxy, instead of the one that the environment selects
 * (net/client/http_proxy.h). The URL is copied. */
void http_client_use_proxy(struct http_client *client, const char *url);
/* Sets how many idle connections are kept for calls with `keep_alive`. The default is 64. */
void http_client_keep_idle(struct http_client *client, size_t max);
/* Closes the idle connections to this URL. */
void http_client_close_idle(struct http_client *client, const char *url);
/* No call may be left. Safe on NULL. */
void http_client_free(struct http_client **client);
struct loop *http_client_loop(const struct http_client *client);

struct http_call;
struct http_call_handler {
    /* For a streamed request body: the caller may call http_call_write() or http_call_write_end() once, now or
     * later. Called in the output phase. NULL: the body is in the options. */
    void (*room)(struct http_call *call, void *ctx);
    /* The response header has arrived. May be NULL. */
    void (*head)(struct http_call *call, unsigned status, void *ctx);
    void (*body)(struct http_call *call, struct slice bytes, void *ctx);
    /* The last callback, called once; the call is invalid after it returns. ERR_OK means that the response is
     * complete, whatever its status. Otherwise `why` is Go's error message, such as "dial tcp 10.0.0.1:2380: i/o
     * timeout" or "EOF". ERR_EOF and ERR_CLOSED mean that the server closed the connection. */
    void (*end)(struct http_call *call, enum err err, const char *why, void *ctx);
};

struct http_call_options {
    const char *url; /* http://host:port or unix://path; an HTTP path in it is ignored */
    const char *method;
    const char *path; /* "/raft" */
    const char *host; /* the Host header; NULL: the URL's host */
    const struct http_field *fields;
    size_t field_count;
    struct slice body; /* {NULL, 0}: there is none, or it is streamed with handler->room() */
    /* Keep-alive: reuses an idle connection, and keeps it for a later call with `keep_alive`. A reused connection may
     * turn out to be broken: see http_call_is_reused(). */
    bool keep_alive;
    uint64_t connect_ns; /* for TCP, without the TLS handshake; 0: no limit but the system's */
    uint64_t silence_ns; /* once connected, the longest time without traffic; 0: no limit */
    /* The limit on a request that makes no progress, or that the server's host does not
     * acknowledge on a reused connection; 0: none. */
    uint64_t write_ns;
    uint64_t total_ns; /* for the whole call; 0: no limit */
    const struct http_call_handler *handler;
    void *ctx;
};

struct http_call *http_call_start(struct http_client *client,
                                  const struct http_call_options *options);
/* Call one of these once after each room(), to send a copy of the next piece of the body or to end it. The server
 * may respond before the body ends. */
void http_call_write(struct http_call *call, struct slice bytes);
void http_call_write_end(struct http_call *call);
/* Cancels the call without end(), and sets *call to NULL. Safe on NULL, and from end() itself. */
void http_call_cancel(struct http_call **call);

/* While a call is paused, the response is not read, and silence_ns does not apply. */
void http_call_pause(struct http_call *call, bool paused);

/* Returns true if the call has taken the connection of an earlier one. */
bool http_call_is_reused(const struct http_call *call);
/* Returns false if no byte of the request can have reached the server. */
bool http_call_was_sent(const struct http_call *call);

/* Looks up a response header field, ignoring case. Valid from head() on. */
bool http_call_field(const struct http_call *call, const char *name, struct slice *out);
/* Gets the response header field at `index`, counted from 0. Returns false if there are fewer. */
bool http_call_field_at(const struct http_call *call, size_t index, struct http_field *out);
/* Returns tls_peer_expiry() of the connection, from head() on. */
int64_t http_call_certificate_expiry(const struct http_call *call);

#endif
