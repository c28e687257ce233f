/* Replaces the transport of peer/peers.h at link time. It records the member's messages and requests, and reports the
 * connections that a test has set. */
#ifndef SIM_SCRIPTED_FAKE_PEERS_H
#define SIM_SCRIPTED_FAKE_PEERS_H

#include "peer/extensions.h"
#include "peer/peers.h"

/* A cluster of N voters has the first N. The others are strangers until a test adds them. */
enum who { SELF, ANN, BOB, CAT, DAN, EVE, PEER_COUNT };

/* An outgoing message, which owns its entries and its context. */
struct sent {
    struct list link;
    struct raft_message message;
    struct peer_extensions extensions;
    struct term_history history;
    uint8_t context[64];
};

struct fake_peer {
    raft_id id;
    enum peer_family family;
    uint32_t minor;       /* of its version; 0 means 7 */
    mono_ns connected_at; /* 0: it is not connected. */
    unsigned counts[RAFT_MSG_COUNT];
    struct sent *last[RAFT_MSG_COUNT];
    bool is_silent;                    /* It sends only the messages that a test scripts. */
    struct peer_extensions extensions; /* of its messages */
};

/* An HTTP request to a peer. It fails at its timeout. */
struct peer_call {
    struct list link;
    struct timer timer;
    raft_id to;
    char path[64];
    struct buf body;
    peer_done_fn *done;
    void *ctx;
};

struct peers {
    struct peers_options options;
    struct fake_peer of[PEER_COUNT];
    struct list outbox;
    struct list calls;
};

extern struct peers fake;

enum who fake_who(raft_id id);
/* Returns the oldest outgoing message, or NULL. It becomes the `last` of its recipient. */
const struct sent *fake_take(void);
/* Returns the oldest open request whose path begins with `prefix`, or NULL. A `prefix` that ends
 * with '$' is the whole path. */
struct peer_call *fake_call(enum who to, const char *prefix);
size_t fake_call_count(enum who to, const char *prefix);
/* Completes and frees the request. */
void fake_respond(struct peer_call *call, const struct peer_response *response);

#endif
