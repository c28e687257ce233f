/* Access control for the web UI's server: only the browser that opened the printed address is served,
 * and no other origin in that browser.
 *
 * The printed address has a single-use token, which is exchanged for the session secret. The web UI
 * keeps the secret in localStorage and sends it in GUARD_SESSION_HEADER. A cookie would not do:
 * browsers send cookies to every port of a host (RFC 6265 section 8.5), whereas storage is scoped to
 * the origin, port included. A WebSocket cannot have that header, and names the secret as a
 * subprotocol instead.
 *
 * The UI's static files need no secret, because a browser cannot add a header when it loads them;
 * they contain nothing about the cluster. An address whose token is spent therefore still leads to
 * index.html, without the secret, and the browser that has the secret can open it again.
 * Every request must also pass these checks:
 *   Host            is the server's own, so that no other site's name leads here (DNS rebinding)
 *   Origin          is the server's own, or is absent
 *   Sec-Fetch-Site  names neither another site nor another port of this host, except with the unused token
 *
 * Ownership: strings of the guard live as long as it does.
 * Threads:   pure functions. */
#ifndef UI_GUARD_H
#define UI_GUARD_H

#include "base/bytes.h"

#define GUARD_SECRET_LEN ((size_t)32)
#define GUARD_SESSION_HEADER "X-Etcdctl-Session" /* page/session.js has the same name */

struct guard {
    char token[2 * GUARD_SECRET_LEN + 1];   /* in the address */
    char session[2 * GUARD_SECRET_LEN + 1]; /* in GUARD_SESSION_HEADER */
    bool is_token_used;
    char host[288]; /* "127.0.0.1" or "[::1]"; "" when any name may lead here */
    char port[8];
    bool is_secure; /* TLS */
};

/* The parts of a request that access control examines. An absent header is an empty slice. */
struct guard_request {
    struct slice host;
    struct slice origin;
    struct slice site;    /* Sec-Fetch-Site */
    struct slice session; /* GUARD_SESSION_HEADER */
    struct slice token;   /* in the address */
    bool is_entry_page;   /* GET / */
    bool is_static;       /* GET or HEAD of a file that is compiled into the binary */
};

enum guard_verdict {
    GUARD_SERVE,
    GUARD_BEGIN_SESSION, /* the token was good: respond with the session secret */
    GUARD_WRONG_HOST,
    GUARD_OTHER_SITE,
    GUARD_WRONG_TOKEN,
    GUARD_NO_SESSION,
};

/* `host` and `port` are what the server is bound to. `secrets` are 2 * GUARD_SECRET_LEN random
 * bytes. */
void guard_init(struct guard *guard, const char *host, const char *port, bool is_secure,
                const uint8_t *secrets);
enum guard_verdict guard_judge(struct guard *guard, const struct guard_request *request);

/* Returns true if a listener on `host` is reachable only from this machine. */
bool guard_is_loopback(const char *host);

#endif
