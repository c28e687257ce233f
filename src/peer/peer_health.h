/* What this member knows about its link to a peer, for `etcdctl diagnose`.
 *
 * Threads: loop thread only. */
#ifndef PEER_PEER_HEALTH_H
#define PEER_PEER_HEALTH_H

#include "env/sock_loss.h"
#include "peer/peers.h"

struct peer_error {
    char text[256]; /* It is printable ASCII, and empty if there was no error. */
    mono_ns at;
};

/* The fields are those of etcdcpb.PeerLink. */
struct peer_link_health {
    struct peer_error outbound;
    struct peer_error inbound;
    bool is_outbound_failing;
    bool is_inbound_open;
    uint32_t restarts;
    struct sock_loss loss;
};

/* Returns false if this member does not dial that peer. */
bool peers_health(const struct peers *peers, raft_id id, struct peer_link_health *out);

#endif
