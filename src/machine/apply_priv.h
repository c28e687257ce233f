/* Shared inside apply_*.c only. */
#ifndef MACHINE_APPLY_PRIV_H
#define MACHINE_APPLY_PRIV_H

#include "machine/apply.h"

#include "codec/proto/pb.h"

/* Transactions inside transactions in an entry of the log: Go's decoder ends there. */
#define TXN_DEPTH_MAX 10000

/* What deleting a key costs, in units of machine/range.h. */
#define APPLY_DELETE_UNITS 10

struct apply {
    struct apply_options options;
    uint64_t term;
    dialect_flags dialect; /* of the entry being applied */
    struct buf scratch;    /* the reply being made: reused */
    /* Room for the list of operations of a small request (txn_exec.c); NULL while a request uses
     * it. */
    struct txn_exec_op *ops;
    uint64_t cost_max; /* for apply_take_cost() */
};

/* A Range of one key as it is now: its row, which is empty when it does not live, and what a
 * RangeResponse of it has behind its header. False: it is not such a Range, or the row is long. */
bool apply__range_one(struct apply *apply, const Etcdserverpb__RangeRequest *request,
                      struct slice *raw_out);
size_t apply__one_len(struct slice raw);
uint8_t *apply__one_put(struct slice raw, uint8_t *at);
/* Inside a write transaction of the store: does it, and appends the fields behind the header, unless
 * `out` is NULL. */
enum status apply__put_body(struct apply *apply, const Etcdserverpb__PutRequest *request,
                            struct buf *out, int64_t *revision_out);
/* Whether a put could be applied: its lease and, where it refers to it, its key exist. */
enum status apply__put_check(struct apply *apply, const Etcdserverpb__PutRequest *request);
/* Checks a put that is in no Txn, and charges its cost if it passes. */
enum status apply__admit_put(struct apply *apply, const Etcdserverpb__PutRequest *request);

/* The cost of a Txn in the dialect of the entry being applied. */
uint64_t apply__cost_entry(const struct apply *apply, const Etcdserverpb__TxnRequest *request);
/* Records the cost of a write for apply_take_cost(). */
void apply__charge(struct apply *apply, uint64_t cost);

/* What an active alarm forbids of entries: CORRUPT all that change the store or leases, NOSPACE
 * what costs space. */
enum status apply__alarm_refuses(const struct apply *apply, uint64_t cost);

/* Header with `revision`, then `body` (which may lie in apply->scratch, and is gone then), into the
 * arena. */
struct slice apply__reply(struct apply *apply, int64_t revision, struct slice body,
                          struct arena *arena);

#endif
