/* For tests: two members' connections, each with a peer port, on a simulated network. Nobody here
 * runs raft: messages are counted. */
#ifndef PEER_PEER_FIXTURE_H
#define PEER_PEER_FIXTURE_H

#include "peer/peers.h"

#define PEER_HOSTS 2

struct peer_host {
    struct disk *disk; /* outlives its programs */
    struct env *env;
    struct loop *loop;
    struct metrics *metrics;
    struct log_core *log;
    struct buf logged; /* its warnings */
    const char *name;  /* its address */
    struct http_server *server;
    struct peers *peers;
    bool is_paused;   /* its loop does not turn */
    bool is_upstream; /* It responds to every request with an empty stream of upstream 3.6.0. */
    bool is_outdated; /* The same, but as an etcd.c without a protocol number. */
    unsigned proxy_status; /* If not 0, a proxy responds to every request with this status. */

    size_t posts; /* requests of a pipeline */
    size_t message_count;
    size_t disorder; /* messages whose index is not above the one before */
    struct raft_message last;
    size_t unreachable;
    raft_index snapshot_index; /* of the last one received */
    raft_id removed_id;
    bool was_notified_of_removal;
};

struct peer_world {
    struct sim_net *net;
    struct peer_host hosts[PEER_HOSTS];
};

/* Ids 0xa1 and 0xa2, at http://10.0.0.1:2380 and http://10.0.0.2:2380, cluster 0xc1. */
struct peer_world *peer_world_new(void);
void peer_world_free(struct peer_world **world);
raft_id peer_world_id(unsigned host);
/* `host` learns of `peer`. */
void peer_world_add(struct peer_world *world, unsigned host, unsigned peer);
void peer_world_run(struct peer_world *world, uint64_t ns);
/* How many streams are open between the two. */
size_t peer_world_streams(const struct peer_world *world);
/* Every connection to its port is lost, in the middle of whatever. */
void peer_world_cut(struct peer_world *world, unsigned host);
/* Stops a host's member: its connections close, and it no longer responds. */
void peer_world_stop(struct peer_world *world, unsigned host);
void peer_world_boot(struct peer_world *world, unsigned host);

#endif
