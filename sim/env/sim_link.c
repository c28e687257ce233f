/* The settings and counters of the simulated links. */
#include "sim/env/sim_net_priv.h"

void sim_net_delay(struct sim_net *net, uint64_t ns)
{
    for (unsigned from = 0; from < SIM_NET_PLACES; from++) {
        for (unsigned to = 0; to < SIM_NET_PLACES; to++) {
            net->links[from][to] = (struct sim_link){.delay_ns = ns};
        }
        net->uplinks[from].bytes_per_second = 0;
    }
}

void sim_net_seed(struct sim_net *net, uint64_t seed)
{
    struct sim_rng seeds;
    sim_rng_init(&seeds, seed);
    for (unsigned from = 0; from < SIM_NET_PLACES; from++) {
        for (unsigned to = 0; to < SIM_NET_PLACES; to++) {
            sim_rng_init(&net->traffic[from][to].rng, sim_rng_u64(&seeds));
        }
    }
}

struct sim_link *sim_net_link(struct sim_net *net, unsigned from, unsigned to)
{
    ASSERT(from < SIM_NET_PLACES && to < SIM_NET_PLACES);
    LIST_FOR_EACH (&net->hosts, node) {
        CONTAINER_OF(node, struct net_host, link)->has_changed = true;
    }
    return &net->links[from][to];
}

void sim_net_uplink(struct sim_net *net, unsigned from, uint64_t bytes_per_second)
{
    ASSERT(from < SIM_NET_PLACES);
    net->uplinks[from].bytes_per_second = bytes_per_second;
}

uint64_t sim_net_sent_bytes(const struct sim_net *net, unsigned from, unsigned to)
{
    ASSERT(from < SIM_NET_PLACES && to < SIM_NET_PLACES);
    return net->traffic[from][to].sent_bytes;
}
