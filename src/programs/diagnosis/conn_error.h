/* Codes for the errors of connections. Rules decide by these and by gRPC status codes, and only quote the text.
 *
 * Members report such an error in the words of Go's network library, so this module is the one place that reads
 * them. A fault has the same code with and without TLS, and no host name or path can change it.
 *
 * Threads: pure functions. */
#ifndef DIAGNOSIS_CONN_ERROR_H
#define DIAGNOSIS_CONN_ERROR_H

#include <stdbool.h>

/* A lower code is the more specific cause. */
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
};

/* Returns the lowest code among the errors in `text`. */
enum conn_error conn_error_of(const char *text);
bool conn_error_is_timeout(enum conn_error code);
/* Returns what the error means between peers, as the summary of a finding. */
const char *conn_error_summary(enum conn_error code);

#endif
