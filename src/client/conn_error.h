/* The one classifier of failures to reach or use a server, for etcdctl, its diagnosis, the web UI and the library.
 *
 * Members and clients report such an error in the words of Go's network library, so this module is the one place that
 * reads them. Callers decide by the codes, and only quote the text. No host name or path can change a code.
 *
 * Threads: pure functions. */
#ifndef CLIENT_CONN_ERROR_H
#define CLIENT_CONN_ERROR_H

#include "base/bytes.h"

/* Up to CONN_ERROR_UNKNOWN, the text of an error suffices, and a lower code is the more specific cause. */
enum conn_error {
    CONN_ERROR_PROXY,
    CONN_ERROR_NOT_TLS,
    /* This side rejects the other's certificate. */
    CONN_ERROR_EXPIRED,
    CONN_ERROR_WRONG_NAME,
    CONN_ERROR_UNTRUSTED,
    CONN_ERROR_WRONG_ORIGIN,
    /* The other side rejects this one's. */
    CONN_ERROR_OWN_EXPIRED,
    CONN_ERROR_OWN_REJECTED,
    CONN_ERROR_HANDSHAKE,
    CONN_ERROR_OTHER_CLUSTER,
    CONN_ERROR_OTHER_MEMBER,
    CONN_ERROR_LOOKUP,
    CONN_ERROR_REFUSED,
    CONN_ERROR_NO_ROUTE,
    CONN_ERROR_SILENT, /* The host has accepted the connection, but the process sends nothing. */
    CONN_ERROR_TIMEOUT,
    CONN_ERROR_UNKNOWN,
    /* Only a client has the evidence for the remaining codes. */
    CONN_ERROR_NEEDS_CERTIFICATE,
    CONN_ERROR_NOT_GRPC,
    CONN_ERROR_PEER_PORT,
    /* The server has closed the connection without an error message: in cleartext, in the TLS handshake, or
     * after it. */
    CONN_ERROR_CLOSED_CLEARTEXT,
    CONN_ERROR_CLOSED_HANDSHAKE,
    CONN_ERROR_CLOSED_TLS,
    /* The connection works. */
    CONN_ERROR_NO_QUORUM,
    CONN_ERROR_NEEDS_LOGIN,
    CONN_ERROR_SLOW,
    CONN_ERROR_NONE,
};

/* What a client knows about a connection that has failed. */
struct conn_evidence {
    const char *error;
    const char *port;
    bool uses_tls;
    bool has_certificate; /* The client has one to present. */
    bool is_http1;        /* The server has responded in HTTP/1. */
};

/* How the user of a program names the settings of a connection. */
struct conn_settings {
    const char *prefix; /* of cacert, cert, key and user */
    const char *endpoints;
};

/* Returns the lowest code among the errors in `text`, at most CONN_ERROR_UNKNOWN. A fault has the same code with and
 * without TLS. */
enum conn_error conn_error_of(const char *text);
/* Returns the cause of a client's failed connection. `previous` is that of the preceding attempt, or CONN_ERROR_NONE. */
enum conn_error conn_error_of_client(const struct conn_evidence *evidence,
                                     enum conn_error previous);
/* Returns CONN_ERROR_NOT_GRPC, CONN_ERROR_NO_QUORUM or CONN_ERROR_NEEDS_LOGIN if `text` contains such an error of a
 * call, or else CONN_ERROR_NONE. */
enum conn_error conn_error_of_response(const char *text);

bool conn_error_is_timeout(enum conn_error code);
/* Returns what a code of conn_error_of() means between peers, as the summary of a finding. */
const char *conn_error_summary(enum conn_error code);
/* Appends the cause and the next step for the user of a client, as part of one line. It quotes `error` if the code alone
 * says too little. `settings` may be NULL for etcdctl's flags. */
void conn_error_advise(enum conn_error code, const char *error,
                       const struct conn_settings *settings, struct buf *out);

#endif
