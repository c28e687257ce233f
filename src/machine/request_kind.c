/* Builds the table of request types from requests.def, and defines the macro and the cost functions that its rows
 * use. `cost` is in bytes of quota, and `work` in units of the event loop's budget. */
#include "machine/apply_v2.h"
#include "machine/machine_priv.h"
#include "machine/request_text.h"

#include "rpc.pb-c.h"

/* For a row of requests.def: the request goes through the Raft log, in this field of InternalRaftRequest. */
#define BY_LOG(number, member)                                                                     \
    .way = REQUEST_BY_LOG, .field = (number),                                                      \
    .offset = offsetof(Etcdserverpb__InternalRaftRequest, member)

/* ---- what a request costs -------------------------------------------------------------------- */

static uint64_t cost_put(const void *message)
{
    return apply_cost_put(message);
}

static uint64_t cost_txn(const void *message)
{
    return apply_cost_txn(message);
}

static uint64_t cost_lease(const void *)
{
    return APPLY_COST_LEASE;
}

/* With a million leases, cache misses make a grant take 3 us, including the proposal of the next one in the same
 * turn. */
static uint64_t work_grant(const void *)
{
    enum { GRANT_UNITS = 40 };
    return GRANT_UNITS;
}

static uint64_t work_checkpoint(const void *message)
{
    enum { CHECKPOINT_UNITS = 15 };
    const Etcdserverpb__LeaseCheckpointRequest *request = message;
    return CHECKPOINT_UNITS * request->n_checkpoints;
}

/* ---- the table ------------------------------------------------------------------------------- */

static const struct request_type types[REQUEST_KIND_COUNT] = {
#define ROW(kind, handler, ...) [kind] = {__VA_ARGS__},
#include "machine/requests.def"
#undef ROW
};

const struct request_type *request_type(enum request_kind kind)
{
    ASSERT((unsigned)kind < REQUEST_KIND_COUNT);
    return &types[kind];
}
