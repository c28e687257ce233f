/* A client host and a server host with a simulated link between them, for tests.
 *
 * Time is simulated, so a test may assert how long something takes.
 *
 * Threads: one. */
#ifndef NET_LINK_FIXTURE_H
#define NET_LINK_FIXTURE_H

#include "env/loop.h"
#include "sim/env/sim_net.h"

struct link_host {
    struct env *env;
    struct loop *loop;
};

struct link_world {
    struct sim_net *net;
    struct link_host client;
    struct link_host server;
};

/* `link` applies to each direction. */
void link_world_init(struct link_world *world, struct sim_link link);
void link_world_fini(struct link_world *world);
mono_ns link_world_now(const struct link_world *world);
/* Runs both event loops until *done or for `limit_ns`, and returns *done. `done` may be NULL. */
bool link_world_run(struct link_world *world, const bool *done, uint64_t limit_ns);

#endif
