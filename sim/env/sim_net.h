/* Simulated sockets: a network of hosts, each the `net` of one simulated env (sim/env/sim.h).
 *
 * Bytes arrive after a delay, in order, and at most SIM_NET_WINDOW of them wait at the receiver:
 * behind that a socket is full. As with TCP, connections to a bound address succeed before anybody
 * accepts them, and a host that dies resets its connections. Addresses are "host:port" as text;
 * "localhost" is 127.0.0.1, port "0" a free one. Events of one moment come in the order in which
 * the sockets were made: the same calls give the same outcome.
 *
 *     struct sim_net *net = sim_net_new();
 *     sim_net_join(net, env_a);                // now env_a->net is there
 *     sim_net_join(net, env_b);
 *     ...
 *     sim_net_leave(env_a);                    // in the middle of whatever
 *     sim_net_free(&net);
 *
 * What it keeps belongs to no memory scope (base/mem_scope.h), so that a host can be dropped.
 * The clocks of all hosts count from the same start; whoever turns them keeps them together.
 *
 * Threads: one. */
#ifndef ENV_SIM_NET_H
#define ENV_SIM_NET_H

#include "env/env.h"

#define SIM_NET_WINDOW ((size_t)256 * 1024)

struct sim_net;
struct sim_net *sim_net_new(void);
void sim_net_free(struct sim_net **net); /* every host has left */

/* How long bytes, connections and ends are on their way, from now on; at first 50 us. All links
 * are whole again. */
void sim_net_delay(struct sim_net *net, uint64_t ns);

/* Hosts have places, at first all the same one, and a link leads from each place to each. */
#define SIM_NET_PLACES 16
struct sim_link {
    uint64_t delay_ns;
    uint64_t jitter_ns; /* up to so much more */
    /* Bandwidth; 0: unlimited. All connections share it through one FIFO queue, as behind a router,
     * and the delay starts when a segment has left that queue. */
    uint64_t bytes_per_second;
    size_t window_bytes; /* of each connection; 0: SIM_NET_WINDOW */
    bool is_refusing;    /* new connections in this direction are refused */
    bool is_cut;         /* what is on its way arrives when the link is mended, as with TCP, unless
                           the sender has lost power meanwhile */
};
/* Seeds the generators of the links; at first with 0. Each link has its own, so that the traffic of one does
 * not change the jitter of another. */
void sim_net_seed(struct sim_net *net, uint64_t seed);
/* Yours to change until a host turns. */
struct sim_link *sim_net_link(struct sim_net *net, unsigned from, unsigned to);
/* Limits the bandwidth that all links from one place share, as a host's network interface does; 0:
 * unlimited. A segment passes this FIFO queue first, and then that of its link. */
void sim_net_uplink(struct sim_net *net, unsigned from, uint64_t bytes_per_second);
/* Payload bytes that were written to this link since the network was made. */
uint64_t sim_net_sent_bytes(const struct sim_net *net, unsigned from, unsigned to);
/* Resets every connection between two places. */
void sim_net_break(struct sim_net *net, unsigned a, unsigned b);
/* Resets only the ends at `seeing`, as a firewall can. The other ends learn it when they send. */
void sim_net_break_one_side(struct sim_net *net, unsigned seeing, unsigned other);

/* Returns the address that `name` has for the host at `place`, or `name` itself. */
typedef const char *sim_names_fn(void *ctx, unsigned place, const char *name);
/* Resolves the host of every later connection. Without this, a name cannot be dialed. */
void sim_net_names(struct sim_net *net, sim_names_fn *resolve, void *ctx);

void sim_net_join(struct sim_net *net, struct env *env);
/* Gives the host a place in the network. Call it before the host has a socket. */
void sim_net_place(struct env *env, unsigned place);
/* Sets the source address of the host's connections, without a port; the default is 127.0.0.1. The host can still
 * listen on any address. */
void sim_net_address(struct env *env, const char *address);
/* Its listeners, sockets and dials are gone; the other ends learn it as a reset. */
void sim_net_leave(struct env *env);
/* The same without a word to the other ends, as when power fails: they learn it when they send
 * something, or the kernel does to probe the connection, after the place has a host again. */
void sim_net_vanish(struct env *env);

/* For sim_env.c: the next event of this host, and calling the handlers of what is due. */
mono_ns sim_net_due(const struct net *host); /* in true time */
void sim_net_poll(struct net *host);

#endif
