/* The leader's tasks for leases: expiry, checkpoints, and the requests that only it can serve.
 *
 * Threads: loop thread only. */
#ifndef SERVER_BACKGROUND_LEASES_H
#define SERVER_BACKGROUND_LEASES_H

#include "server/server_priv.h"

/* Handles a read index response. Returns false if another module requested it. */
bool lease_desk_read_index(struct server *server, struct slice context);
/* Chooses an id for a grant without one, and raises its TTL to this member's minimum. */
void lease_desk_complete_grant(struct server *server, struct server_request *request);
/* Serves REQUEST_LEASE_LIST, _RENEW and _TIME_TO_LIVE: finishes the request, or makes it wait. */
void lease_desk_run(struct server *server, struct server_request *request);

#endif
