/* Shared by sim_net.c and sim_link.c. */
#ifndef ENV_SIM_NET_PRIV_H
#define ENV_SIM_NET_PRIV_H

#include "sim/env/sim.h"
#include "sim/env/sim_net.h"

struct net_host {
    struct net net;
    struct sim_net *world;
    struct env *env;
    unsigned place;
    char address[48];     /* that its connections come from */
    mono_ns due;          /* sim_net_due()'s, unless has_changed */
    bool has_changed;     /* something that it depends on */
    uint64_t close_count; /* of sockets, to notice that a handler has closed some */
    struct list link;
    struct list listeners;
    struct list socks;
    struct list dials;
};

struct link_traffic {
    mono_ns busy_until; /* when the link's queue will be empty */
    uint64_t sent_bytes;
    struct sim_rng rng; /* for jitter and keepalive probes */
};

struct uplink {
    uint64_t bytes_per_second; /* 0: unlimited */
    mono_ns busy_until;
};

struct sim_net {
    struct list hosts;
    struct sim_link links[SIM_NET_PLACES][SIM_NET_PLACES]; /* from, to */
    struct link_traffic traffic[SIM_NET_PLACES][SIM_NET_PLACES];
    struct uplink uplinks[SIM_NET_PLACES];
    uint64_t last_id;
    unsigned last_port;
    sim_names_fn *resolve; /* may be NULL */
    void *resolve_ctx;
};

#endif
