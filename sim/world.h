/* The simulation of one seed: a cluster, its clients, and the faults injected into them. It has three phases:
 *
 *   faults   members are killed, links cut, disks slow, ...; every response must be correct
 *   healing  all faults end; every client must get a response soon
 *   rest     clients stop; all members must reach the same state, which includes every write
 *
 * Every tenth seed is slow but healthy instead (slow.c): nothing fails, and the cluster must serve a load that fits its
 * hardware. That needs a build with knobs (base/knob.h).
 *
 * Everything is drawn from the seed: the size of the cluster, its flags, what clients do, which faults occur and when.
 * The same seed and the same program give the same digest. */
#ifndef SIM_WORLD_H
#define SIM_WORLD_H

#include "history.h"

struct world_result {
    struct verdict verdict;
    uint64_t digest; /* of all that has happened */
    char options[600];
    /* Counts that show that a seed does something. */
    int64_t revisions;
    size_t leaders;
    uint64_t responses;
    uint64_t errors;
    uint64_t events; /* delivered to watches */
    uint64_t turns;
    double seconds; /* simulated */
};

struct world_wish {
    bool trace;         /* prints what happens to standard output */
    const char *faults; /* "kill,cut": these alone, to find out what matters; NULL: as drawn */
    bool is_healthy;    /* whatever the seed */
    bool
        is_placement; /* a short run with leader priorities and a read replica, whatever the seed */
};
void world_run(uint64_t seed, const struct world_wish *wish, struct world_result *out);

#endif
