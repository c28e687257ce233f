/* Keeps a client's endpoints those of the cluster: asks for the members every so often.
 *
 * The endpoints become the client URLs of all members that have started and vote, or those of the read replicas if
 * one has responded. A question that fails within 5 s is logged, and changes nothing.
 *
 * Threads: loop thread only.
 * Source:  clientv3, AutoSyncInterval. */
#ifndef CLIENT_AUTO_SYNC_H
#define CLIENT_AUTO_SYNC_H

#include "client/client.h"

struct client_auto_sync;

/* The first time after one interval. The client is borrowed. */
struct client_auto_sync *client_auto_sync_new(struct client *client, uint64_t interval_ns);
/* Before the client is freed. NULLs; safe on NULL. */
void client_auto_sync_free(struct client_auto_sync **sync);

#endif
