/* Applies LeaseGrant and LeaseCheckpoint entries. LeaseRevoke is in txn_exec.c. */
#include "machine/apply_priv.h"

#include "state/lease/lease.h"

enum status apply_lease_grant(struct apply *apply, const Etcdserverpb__LeaseGrantRequest *request,
                              struct arena *arena, struct slice *reply_out)
{
    int64_t ttl = 0;
    enum status status = apply__check_alarms(apply, APPLY_COST_LEASE);
    if (status != STATUS_OK) {
        return status;
    }
    apply__record_cost(apply, APPLY_COST_LEASE);
    enum err err = lessor_grant(apply->options.lessor, request->id, request->ttl, &ttl);
    if (err != ERR_OK) {
        return err == ERR_EXISTS      ? STATUS_LEASE_EXISTS
               : err == ERR_TOO_LARGE ? STATUS_LEASE_TTL_TOO_LARGE
                                      : STATUS_LEASE_NOT_FOUND;
    }
    buf_reset(&apply->scratch);
    reply_put_uint(&apply->scratch, 2, (uint64_t)request->id);
    reply_put_uint(&apply->scratch, 3, (uint64_t)ttl);
    *reply_out =
        apply__reply(apply, mvcc_revision(apply->options.mvcc), buf_slice(&apply->scratch), arena);
    return STATUS_OK;
}

void apply_lease_checkpoint(struct apply *apply,
                            const Etcdserverpb__LeaseCheckpointRequest *request, bool is_alone)
{
    for (size_t i = 0; i < request->n_checkpoints; i++) {
        const Etcdserverpb__LeaseCheckpoint *checkpoint = request->checkpoints[i];
        lessor_checkpoint(apply->options.lessor, checkpoint->id, checkpoint->remaining_ttl,
                          is_alone);
    }
}
