/* Periodically updates a client's endpoints from the cluster's member list.
 *
 * The endpoints become the client URLs of all started voters, or those of the read replicas if a replica has
 * responded. A request that fails or takes more than 5 s is logged, and changes nothing.
 *
 * Threads: loop thread only.
 *
 * Source: clientv3, AutoSyncInterval. */
#ifndef CLIENT_AUTO_SYNC_H
#define CLIENT_AUTO_SYNC_H

#include "client/client.h"

struct client_auto_sync;

/* The first update follows after one interval. The client is borrowed. */
struct client_auto_sync *client_auto_sync_new(struct client *client, uint64_t interval_ns);
/* Must be called before the client is freed. Sets the pointer to NULL, and accepts NULL. */
void client_auto_sync_free(struct client_auto_sync **sync);

#endif
