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

enum namespace_verdict {
    NAMESPACE_ABSENT,
    NAMESPACE_PRESENT,
    NAMESPACE_UNKNOWN, /* The request failed for another reason. */
};

/* Judges the outcome of the request. `error` is read only if the gRPC status is not OK. */
enum namespace_verdict namespace_probe_judge(uint32_t status, const char *error);

#endif
