/* The part of guard.c that server_peers.c and divergence.c use. duty.h declares the rest. */
#ifndef SERVER_DUTY_GUARD_H
#define SERVER_DUTY_GUARD_H

#include "server/server_priv.h"

/* Returns true if `message` comes from another leader of this leader's own term; the caller must then drop it.
 * It may exit the process. */
bool guard_detects_rival(struct server *server, const struct raft_message *message);

/* Call it when a leader's history conflicts with this member's (forks.h). It may exit the process. */
void guard_on_other_history(struct server *server, const struct raft_message *message);

/* Marks the data directory as diverged, stops serving, and exits the process shortly afterwards. `evidence` is one
 * line for the operator. */
void guard_stop_diverged(struct server *server, raft_id leader, raft_term term,
                         const char *evidence);

#endif
