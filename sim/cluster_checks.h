/* The safety checkers of cluster_fixture.h. After each turn of a member, they compare it with all members that have had
 * its cluster ID: Raft's invariants (check_raft.h) and the replicated state (check_state.h). */
#ifndef SIM_CLUSTER_CHECKS_H
#define SIM_CLUSTER_CHECKS_H

#include "cluster_fixture.h"

void cluster_checks_open(struct cluster *cluster);
/* Fails the test if a checker has objected. */
void cluster_checks_close(struct cluster *cluster);

#endif
