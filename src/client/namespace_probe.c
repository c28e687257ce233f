#include "client/namespace_probe.h"

#include "client/client.h"

Etcdserverpb__TxnRequest *namespace_probe_request(struct arena *arena)
{
    Etcdserverpb__TxnRequest *txn = pb_new(arena, &etcdserverpb__txn_request__descriptor);
    Etcdserverpb__Compare *compare = pb_new(arena, &etcdserverpb__compare__descriptor);
    compare->target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_VERSION;
    txn->compare = arena_dup(arena, &compare, sizeof(compare));
    txn->n_compare = 1;
    return txn;
}

/* Upstream's proxy keeps the text of a member's error, but not always its status. */
enum namespace_verdict namespace_probe_judge(uint32_t status, const char *error)
{
    if (status == GRPC_OK || strstr(error, "etcdserver: permission denied") != NULL) {
        return NAMESPACE_PRESENT;
    }
    return strstr(error, "etcdserver: key is not provided") != NULL ? NAMESPACE_ABSENT
                                                                    : NAMESPACE_UNKNOWN;
}
