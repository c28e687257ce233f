/* A summary of the releases that the other members run. Each peer is in one of these classes (`family` in
 * peer/peers.h):
 *
 *   PEER_ETCDC         runs etcd.c
 *   PEER_UPSTREAM      runs upstream etcd
 *   PEER_UNIDENTIFIED  has not shown its release yet
 *   PEER_REFUSED       runs an etcd.c that is too old to exchange messages with, and will return as another release
 *
 * The summary covers the members, the leader, and every peer to which this member is connected. A read replica that
 * is down or unidentified is assumed to run etcd.c, because only etcd.c can be one.
 *
 * Threads: loop thread only. */
#ifndef SERVER_CLUSTER_RELEASES_H
#define SERVER_CLUSTER_RELEASES_H

#include "peer/peers.h"

struct server;

struct cluster_releases {
    bool has_upstream;          /* Some peer is PEER_UPSTREAM. */
    struct peer_release oldest; /* among the upstream peers; zero if there is none */
    struct peer_release newest; /* likewise */
    bool has_refused;           /* Some peer is PEER_REFUSED. */
    bool has_unidentified; /* Some peer, not a replica, is PEER_UNIDENTIFIED or PEER_REFUSED. */
    /* has_upstream, has_unidentified, or a peer is disconnected and so may have been rolled back to upstream. */
    bool may_have_upstream;
    bool is_complete; /* This member has a current member list, and has identified all on it. */
};

struct cluster_releases cluster_releases_of(const struct server *server);

#endif
