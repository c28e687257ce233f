/* Shared inside apply_*.c only. */
#ifndef MACHINE_APPLY_PRIV_H
#define MACHINE_APPLY_PRIV_H

#include "machine/apply.h"

#include "codec/proto/pb.h"

/* Maximum nesting of transactions in an entry, which is the limit of Go's protobuf decoder. */
#define TXN_DEPTH_MAX 10000

/* What deleting a key costs, in units of machine/range.h. */
#define APPLY_DELETE_UNITS 10

struct apply {
    struct apply_options options;
    uint64_t term;
    dialect_flags dialect; /* of the entry being applied */
    struct buf scratch;    /* reused for the response being built */
    /* Reused array for the operations of a small request (txn_exec.c); NULL while a request has borrowed it. */
    struct txn_exec_op *ops;
    uint64_t cost_max; /* for apply_take_cost() */
};

/* Fast path for a Range of one key at the current revision. apply__range_one() returns the row, which is empty if the
 * key does not exist, or false for any other Range or a long row. The other two functions measure and write the fields
 * of the RangeResponse after its header. */
bool apply__range_one(struct apply *apply, const Etcdserverpb__RangeRequest *request,
                      struct slice *raw_out);
size_t apply__range_one_len(struct slice raw);
uint8_t *apply__range_one_write(struct slice raw, uint8_t *at);
/* Performs the put inside a write transaction of the store. Appends the response's fields after the header to `out`,
 * unless it is NULL. */
enum status apply__put_body(struct apply *apply, const Etcdserverpb__PutRequest *request,
                            struct buf *out, int64_t *revision_out);
/* Checks that the key is not empty, that the lease exists, and that the key exists if ignore_value or ignore_lease is
 * set. */
enum status apply__put_check(struct apply *apply, const Etcdserverpb__PutRequest *request);
/* Checks a put that is in no Txn, and records its cost if it passes. */
enum status apply__admit_put(struct apply *apply, const Etcdserverpb__PutRequest *request);

/* The cost of a Txn in the dialect of the entry being applied. */
uint64_t apply__cost_entry(const struct apply *apply, const Etcdserverpb__TxnRequest *request);
/* Records the cost of a write for apply_take_cost(). */
void apply__record_cost(struct apply *apply, uint64_t cost);

/* Returns the error with which an active alarm rejects an entry, or STATUS_OK. CORRUPT rejects every change of keys or
 * leases, and NOSPACE every entry with a cost. */
enum status apply__check_alarms(const struct apply *apply, uint64_t cost);

/* Returns a response in the arena: a header with `revision`, then `body`. If `body` is in apply->scratch, it is invalid
 * afterwards. */
struct slice apply__reply(struct apply *apply, int64_t revision, struct slice body,
                          struct arena *arena);

#endif
