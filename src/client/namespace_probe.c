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

bool namespace_probe_found(uint32_t status)
{
    return status == GRPC_OK || status == GRPC_PERMISSION_DENIED;
}
