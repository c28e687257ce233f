/* Explains why a client gets no service from its endpoints, and reports that to a user who is waiting.
 *
 * All evidence comes from the client's own connections, calls and stall checks: nothing is sent for an explanation.
 * client/conn_error.h classifies it.
 *
 * Threads: loop thread only. An observer must not call the client. */
#ifndef CLIENT_CAUSE_H
#define CLIENT_CAUSE_H

#include "client/conn_error.h"

struct client;
struct remote;

enum client_notice_kind {
    CLIENT_NOTICE_WAITING, /* No endpoint has been usable for two seconds, or the cause has changed. */
    CLIENT_NOTICE_RESUMED, /* That wait is over. The text is an endpoint that is usable. */
    CLIENT_NOTICE_FAILED, /* A call or a stream has failed. The text is empty if no endpoint is at fault. */
    CLIENT_NOTICE_SUCCEEDED, /* A call or a stream has its response. */
};

/* Everything is borrowed until notify() returns. */
struct client_notice {
    enum client_notice_kind kind;
    const char *endpoint; /* the client's first one, which distinguishes the clients of a program */
    const char *text;     /* one line per cause, without a final newline */
    const struct conn_settings *settings;
};

/* A client with an observer does not log the failed attempts that a notice or the call's error explains, unless its
 * log is at the debug level. */
struct client_observer {
    void (*notify)(struct client_observer *observer, const struct client_notice *notice);
};

/* Appends "ENDPOINT, ENDPOINT: cause; next step" for each cause, with the separator between them. Usable endpoints are
 * left out. */
void client_explain(const struct client *client, const char *separator, struct buf *out);
/* Appends the cause and the next step for one endpoint, or nothing if it is usable or NULL. */
void client_explain_endpoint(const struct remote *remote, struct buf *out);
/* For the message of a call that has timed out: if no endpoint is usable, appends ": ", the explanation and the
 * connection error, and returns true. */
bool client_explain_timeout(const struct client *client, struct buf *out);

#endif
