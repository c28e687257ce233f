/* Keeps a client away from gRPC proxies with --namespace, behind which key names differ from those in a snapshot or
 * a backup.
 *
 * Each connection is probed before it carries anything else, because any endpoint may be such a proxy, or restart as
 * one. The probe is a read-only transaction that compares the empty key. A member rejects that before it checks
 * permissions. Such a proxy, ours or upstream's, adds its prefix first, which makes the key valid.
 *
 * Threads: loop thread only. */
#ifndef CLIENT_NAMESPACE_PROBE_H
#define CLIENT_NAMESPACE_PROBE_H

#include "client/client.h"

/* From now on, the client uses no endpoint with a namespace, and warns once about each in `log`, which is borrowed.
 * If all have one, calls fail with GRPC_FAILED_PRECONDITION. No call or stream may be in progress. */
void client_avoid_namespaces(struct client *client, const struct log *log);
/* Returns true if the last probe of every endpoint has found a namespace. */
bool client_has_only_namespaces(const struct client *client);

#endif
