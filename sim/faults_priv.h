/* Shared by faults*.c: who is hit, and the simplest things that happen to members and links. */
#ifndef SIM_FAULTS_PRIV_H
#define SIM_FAULTS_PRIV_H

#include "world_priv.h"

static inline uint64_t below(struct world *world, uint64_t limit)
{
    return sim_rng_below(sim_rng(world->sim), limit);
}

static inline bool chance(struct world *world, unsigned percent)
{
    return sim_rng_chance(sim_rng(world->sim), percent);
}

/* Up to `max`, and often much less. */
static inline uint64_t some_ns(struct world *world, uint64_t max)
{
    return below(world, 1 + below(world, max));
}

static inline const char *name_of(const struct world_member *member)
{
    return sim_host_name(member->member.host);
}

static inline uint64_t election_ns(const struct world *world)
{
    return world->options.election_ms * NS_PER_MS;
}

/* faults.c */
struct world_member *faults__any_member(struct world *world);
/* A leader by its own account, half of the time: those are worth hitting. */
struct world_member *faults__some_member(struct world *world);
struct sim_link *faults__link(struct world *world, const struct sim_host *from,
                              const struct sim_host *to);
void faults__mend_links(struct world *world);
void faults__kill(struct world *world, struct world_member *member, enum sim_death death);

/* faults_election.c: mishaps in several acts, which end when they return. */
void faults__bounce(struct world *world);
void faults__restart_bridge(struct world *world);
void faults__hang_next_leader(struct world *world);
void faults__forget_campaign(struct world *world);
void faults__late_leader(struct world *world);
void faults__lonely_leaders(struct world *world);
void faults__outgrown(struct world *world);

#endif
