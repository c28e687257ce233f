/* The JSON gateway: gRPC methods as POST with JSON, and over WebSocket.
 *
 * A request is read as JSON, called as any gRPC call of this server is (net/server/grpc_local.h), and its
 * messages are written as JSON: one for a unary method, one a line inside {"result":…} for a
 * stream. Streams take several values, one behind the other, as they come: they are sent while the
 * body is open, and answered meanwhile. Texts and statuses are those of
 * grpc-gateway v2, which etcd 3.6 has.
 *
 * Unlike etcd's, whose gateway is a client over a socket of its own: no certificate of the server's
 * can ever become a user (CVE-2018-16886), and an answer has no limit but the method's own.
 *
 * The methods' handlers are trusted: what they send must be a message of the method's type.
 *
 * Ownership: the host and the rows of methods outlive all requests.
 * Threads:   loop thread only. */
#ifndef NET_GATEWAY_H
#define NET_GATEWAY_H

#include "codec/proto/method_spec.h"
#include "net/server/http.h"

/* The listener that a gateway answers for. */
struct gateway_host {
    struct loop *loop;
    struct executor *pool;       /* reads large values */
    size_t body_max;             /* of one value */
    struct admission *admission; /* counts the input of streams; may be NULL */
    /* Errors have their text twice, in "error" and in "message", as grpc-gateway v1's. */
    bool says_error_twice;
    /* Returns the field "type" of an error, or NULL for none. May be NULL. */
    const char *(*error_type)(const char *text);
    bool has_cert_users; /* --client-cert-auth: over gRPC, a common name identifies a user. */
    /* http_reply() and http_reply_begin() with the fields that the listener owes beside these. */
    void (*reply)(void *ctx, struct http_request *request, unsigned status,
                  const struct http_field *fields, size_t count, struct slice body);
    void (*reply_begin)(void *ctx, struct http_request *request, unsigned status,
                        const struct http_field *fields, size_t count, http_event_fn *on_event,
                        void *event_ctx);
    void *ctx;
};

/* Answers the request by a call of the method. NULL: there is none at its path. */
void gateway_serve(const struct gateway_host *host, struct http_request *request,
                   const struct method_spec *row);
/* Answers with a status and its JSON, as a call that failed so. */
void gateway_refuse(const struct gateway_host *host, struct http_request *request,
                    enum grpc_status status, const char *text);

/* Whether the request asks for a WebSocket. */
bool gateway_is_upgrade(const struct http_request *request);
/* Whether the method is the one of this path, or has it as an alias. */
bool gateway_is_at(const struct method_spec *row, struct slice path);

#endif
