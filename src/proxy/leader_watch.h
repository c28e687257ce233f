/* Ends the streams that require a leader (the metadata "hasleader") when the cluster has none.
 *
 * It is for streams that the proxy serves itself: watches and lease renewals. They share the proxy's streams to the cluster
 * with clients that must outlast an outage, so no member ends them. A forwarded stream carries the metadata to its member.
 *
 * Ownership: a dependent is embedded in its stream. The watch lives as long as the process.
 * Threads:   loop thread only. */
#ifndef PROXY_LEADER_WATCH_H
#define PROXY_LEADER_WATCH_H

#include "proxy/grpc_proxy.h"

struct leader_dependent;
/* Ends the stream with GRPC_UNAVAILABLE and the text of STATUS_NO_LEADER. Called once, from the loop. */
typedef void leader_lost_fn(struct leader_dependent *dependent);

struct leader_dependent {
    struct list link;
    leader_lost_fn *lost;
};

struct leader_watch *leader_watch_new(struct loop *loop, struct client *client);
/* `lost` is never called unless the call requires a leader. */
void leader_dependent_init(struct leader_dependent *dependent, struct grpc_call *call,
                           leader_lost_fn *lost);
void leader_dependent_fini(struct leader_dependent *dependent);

#endif
