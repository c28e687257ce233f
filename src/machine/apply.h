/* Applies committed requests to the state and builds their responses.
 *
 * The same entries in the same order must give every member the same state, so nothing here depends on a clock, a
 * random number or a setting that may differ between members. The proposer validates requests (api/v3rpc/check.h), but
 * an entry may come from any member, so invalid input is rejected again here, and never asserted.
 *
 * Responses are encoded immediately, while the store's rows are valid, into the given arena. Requests that may be large
 * (Txn, DeleteRange, LeaseRevoke) are in machine/txn_exec.h.
 *
 * Threads: loop thread only. */
#ifndef MACHINE_APPLY_H
#define MACHINE_APPLY_H

#include "base/mem.h"
#include "codec/proto/status.h"
#include "machine/alarm.h"
#include "machine/range.h"
#include "machine/reply.h"
#include "state/dialect.h"
#include "state/mvcc/mvcc.h"

#include "raft_internal.pb-c.h"
#include "rpc.pb-c.h"

struct apply_options {
    struct mvcc *mvcc;
    struct backend *backend;
    struct alarms *alarms;
    uint64_t cluster_id;
    uint64_t member_id;
    /* The caller must forward the store's mvcc_hooks.attach to lessor_attach() of this lessor. */
    struct lessor *lessor;
};

struct apply;

struct apply *apply_new(const struct apply_options *options);
void apply_free(struct apply **apply);

/* The term that reply headers carry from now on. */
void apply_set_term(struct apply *apply, uint64_t term);
/* Sets the dialect of the next entry. */
void apply_set_dialect(struct apply *apply, dialect_flags dialect);
/* A header with the current revision, for replies made elsewhere. */
struct reply_header apply_header(const struct apply *apply);

/* Reads fail with STATUS_COMPACTED or STATUS_FUTURE_REVISION. As upstream, they are served under every alarm, so that
 * an operator can save what is still readable from a corrupt member. */

/* Fast path for the most common Range: one key at the current revision. Returns false, and does nothing, for any other
 * Range or a large response. */
bool apply_range_one(struct apply *apply, const Etcdserverpb__RangeRequest *request,
                     struct arena *arena, struct slice *reply_out);
/* Opens a Range that may be large. The caller measures and encodes it in steps (machine/range.h). On an error there is
 * nothing to close. */
enum status apply_range_open(struct apply *apply, const Etcdserverpb__RangeRequest *request,
                             struct range *range);
/* Each of the following writes applies one request, between backend_begin() and backend_end(). On an error nothing has
 * changed. A write that exceeds the quota is still applied, because database sizes differ between members; only the
 * proposer may reject it. (Upstream stores such a write but returns an error; here the client sees success.) */
enum status apply_put(struct apply *apply, const Etcdserverpb__PutRequest *request,
                      struct arena *arena, struct slice *reply_out);

enum status apply_compact(struct apply *apply, const Etcdserverpb__CompactionRequest *request,
                          struct arena *arena, struct slice *reply_out);
enum status apply_alarm(struct apply *apply, const Etcdserverpb__AlarmRequest *request,
                        struct arena *arena, struct slice *reply_out);

/* The id was chosen by the proposer. */
enum status apply_lease_grant(struct apply *apply, const Etcdserverpb__LeaseGrantRequest *request,
                              struct arena *arena, struct slice *reply_out);
/* Always stores the remaining TTLs, as upstream does from 3.6 on. The gate LeaseCheckpoint only
 * decides whether a leader proposes checkpoints. A single member proposes them without the gate, and so `is_alone`
 * hides them from upstream (lessor_checkpoint()). There is no response. */
void apply_lease_checkpoint(struct apply *apply,
                            const Etcdserverpb__LeaseCheckpointRequest *request, bool is_alone);

/* Return the quota cost of a write in bytes. A write with cost 0 is allowed even when the quota is exceeded. */
uint64_t apply_cost_put(const Etcdserverpb__PutRequest *request);
uint64_t apply_cost_txn(const Etcdserverpb__TxnRequest *request);
#define APPLY_COST_LEASE 64
/* Returns the cost of the largest write that was applied since the last call, or 0. The server
 * compares it with its quota, which no entry's outcome may depend on. */
uint64_t apply_take_cost(struct apply *apply);

#endif
