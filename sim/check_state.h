/* Checks that the replicated state is a function of the applied index: it is the same on every member,
 * and the same in a replay as in the original run, whatever their flags are.
 *
 * It keeps one hash for each index and part of the state, from the first member seen there. */
#ifndef SIM_CHECK_STATE_H
#define SIM_CHECK_STATE_H

#include "history.h"

struct check_state;
struct machine;

/* Each includes those before it. */
enum check_state_depth {
    CHECK_STATE_MEMBERSHIP, /* members, removed members, cluster version, Raft configuration */
    CHECK_STATE_MEMORY,     /* revisions, leases, alarms, users and roles */
    CHECK_STATE_DATABASE,   /* rows of keys and leases; reads the disk, which must be healthy */
};

struct check_state *check_state_new(struct verdict *verdict);
void check_state_free(struct check_state **check);

/* Compares the state of `machine` with what was seen at its applied index. `name` must outlive the
 * check. Call it between sim_enter() and sim_leave() of the member's host. */
void check_state_look(struct check_state *check, const char *name, struct machine *machine,
                      enum check_state_depth depth);

#endif
