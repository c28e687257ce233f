/* Detects a gRPC proxy with --namespace, behind which key names differ from those in a snapshot or a backup.
 *
 * The probe is a read-only transaction that compares the empty key. A member rejects that before it checks
 * permissions. Such a proxy, ours or upstream's, adds its prefix first, which makes the key valid.
 *
 * Threads: loop thread only. */
#ifndef CLIENT_NAMESPACE_PROBE_H
#define CLIENT_NAMESPACE_PROBE_H

#include "codec/pb.h"

#include "rpc.pb-c.h"

/* Returns the request, which lives in the arena and may be retried. */
Etcdserverpb__TxnRequest *namespace_probe_request(struct arena *arena);
/* Returns true if the probe's gRPC status shows a namespace. */
bool namespace_probe_found(uint32_t status);

#endif
