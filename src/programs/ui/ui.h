/* The server of `etcdctl ui`: an HTTP server, on loopback by default, that serves the web UI's files and
 * forwards its requests to a cluster with etcdctl's credentials.
 *
 *   browser ── http_server ── guard.c      access control
 *                        ├── page/         index.html and what it loads, in the binary
 *                        ├── net/gateway   POST /v3/…: JSON to gRPC calls inside the process
 *                        │     └── forward.c   these calls, to the cluster ───────┐
 *                        ├── decode.c      POST /ui/decode, /ui/diff              │
 *                        ├── members.c     GET /ui/members: status and findings ──┤ src/client ── cluster
 *                        ├── search.c      POST /ui/search: names and values ─────┤
 *                        └── scrape.c      GET /ui/metrics: a member's /metrics ──┘
 *
 * Without `may_write` no request that changes the cluster is forwarded (methods.h).
 *
 * Ownership: the options and what they point to outlive the ui.
 * Threads:   loop thread only. */
#ifndef UI_UI_H
#define UI_UI_H

#include "client/client.h"

struct ui;

/* A past state that the web UI shows instead of the current one. It excludes `may_write`. */
struct ui_fixed {
    int64_t revision;   /* 0: the web UI is live, and the other fields are unused */
    const char *at;     /* the time that selected the revision, or "" */
    const char *backup; /* the directory that `cluster` serves, or "" */
};

struct ui_options {
    struct env *env;
    struct loop *loop;
    struct client_options cluster; /* endpoints, certificates, user */
    uint64_t timeout_ns;           /* of a short call */
    const char *version;           /* of the program */
    const char *host;              /* to listen on */
    const char *port;              /* "0": the system chooses */
    const char *cert_file;         /* for the browser; "": without TLS */
    const char *key_file;
    const char *separator; /* of keys, for the tree */
    bool may_write;
    struct ui_fixed fixed;
};

/* Listens and starts connecting to the cluster.
 *
 * ERR_INVALID  the address is reachable from other hosts without TLS, or endpoints or certificates are invalid
 * other        listening has failed */
FALLIBLE ui_new(const struct ui_options *options, struct ui **out, struct errbuf *why);
/* Runs the loop until the requests in flight have ended, and frees the server. Sets *ui to NULL; safe on NULL. */
void ui_free(struct ui **ui);

/* Returns the URL to open. Its token is valid for one browser. */
const char *ui_address(const struct ui *ui);

#endif
