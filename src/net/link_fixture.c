#include "net/link_fixture.h"

#include "sim/env/sim.h"

static void link_host_init(struct link_host *host, struct sim_net *net, unsigned place)
{
    host->env = sim_env_new(place + 1, NULL);
    sim_net_join(net, host->env);
    sim_net_place(host->env, place);
    host->loop = loop_new(host->env);
}

static void link_host_fini(struct link_host *host)
{
    loop_free(&host->loop);
    sim_net_leave(host->env);
    sim_env_free(&host->env);
}

static mono_ns earlier(mono_ns a, mono_ns b)
{
    return a < b ? a : b;
}

static mono_ns link_host_due(const struct link_host *host)
{
    return earlier(loop_due(host->loop), sim_env_due(host->env));
}

void link_world_init(struct link_world *world, struct sim_link link)
{
    world->net = sim_net_new();
    *sim_net_link(world->net, 0, 1) = link;
    *sim_net_link(world->net, 1, 0) = link;
    link_host_init(&world->client, world->net, 0);
    link_host_init(&world->server, world->net, 1);
}

void link_world_fini(struct link_world *world)
{
    link_host_fini(&world->client);
    link_host_fini(&world->server);
    sim_net_free(&world->net);
}

mono_ns link_world_now(const struct link_world *world)
{
    return sim_env_now(world->client.env);
}

bool link_world_run(struct link_world *world, const bool *done, uint64_t limit_ns)
{
    mono_ns end = link_world_now(world) + limit_ns;
    for (;;) {
        loop_turn(world->client.loop, false);
        loop_turn(world->server.loop, false);
        mono_ns now = link_world_now(world);
        bool is_done = done != NULL && *done;
        if (is_done || now >= end) {
            return is_done;
        }
        mono_ns due = earlier(link_host_due(&world->client), link_host_due(&world->server));
        uint64_t step_ns = due > now ? earlier(due, end) - now : 0;
        sim_env_advance(world->client.env, step_ns);
        sim_env_advance(world->server.env, step_ns);
    }
}
