/* The part of guard.c that sees Raft messages before Raft does. duty.h declares the rest. */
#ifndef SERVER_DUTY_GUARD_H
#define SERVER_DUTY_GUARD_H

#include "server/server_priv.h"

/* Returns true if `message` comes from another leader of this leader's own term; the caller must then drop it.
 * It may exit the process. */
bool guard_detects_rival(struct server *server, const struct raft_message *message);

#endif
