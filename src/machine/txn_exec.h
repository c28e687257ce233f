/* Work: a request that may be large, applied in steps: a Txn, one that only reads, a DeleteRange, a
 * LeaseRevoke.
 *
 *   open -> step … step -> end
 *
 * A request is first made a list of its operations, in the order in which they are done: of a Txn
 * those on the path that its compares choose, nested ones included; a DeleteRange is a list of one.
 * Then the list is walked: checked, done, and the reply laid out. Every walk can be left after any
 * step and taken up in a later turn of the loop.
 *
 * What writes is one transaction of the store (state/mvcc/mvcc.h): suspended between two steps, so that
 * nobody sees any of it, and ended by txn_exec_end(). Nothing else is applied meanwhile; that is
 * for the caller to see to. What only reads is as of the revision at which it was opened, whatever
 * is written or compacted between its steps.
 *
 * Small answers of a Txn are copied while they are at hand; the rows of a large Range, or of a
 * write with prev_kv, are not: the Range is left open, as of its place in the transaction,
 * and is a piece of the reply (machine/reply_stream.h). So a reply takes the memory of what is
 * small in it. After 64 KiB of copies, a Range is left open whenever that takes less memory.
 *
 * Work is counted in units (machine/range.h).
 *
 * Ownership: request and arena stay until the reply's pieces are closed, or txn_exec_close().
 * Threads:   loop thread only. */
#ifndef MACHINE_TXN_EXEC_H
#define MACHINE_TXN_EXEC_H

#include "machine/apply.h"
#include "machine/reply_stream.h"

enum txn_exec_kind {
    TXN_EXEC_TXN,
    TXN_EXEC_TXN_READ,
    TXN_EXEC_PUT, /* slower than apply_put(), but it need not copy the prev_kv */
    TXN_EXEC_DELETE,
    TXN_EXEC_REVOKE,
};

enum txn_exec_stage {
    TXN_EXEC_CHOOSE, /* compares, and the list of what is to be done */
    TXN_EXEC_CHECK_PUTS,
    TXN_EXEC_CHECK_RANGES,
    TXN_EXEC_BEGIN,
    TXN_EXEC_DO,
    TXN_EXEC_MEASURE, /* how long each part of the reply is, from the inside out */
    TXN_EXEC_LAY_OUT,
    TXN_EXEC_END,
};

/* An operation. The numbers are the fields of ResponseOp. */
enum txn_exec_op_kind {
    TXN_EXEC_OP_NONE, /* one without a request */
    TXN_EXEC_OP_RANGE,
    TXN_EXEC_OP_PUT,
    TXN_EXEC_OP_DELETE,
    TXN_EXEC_OP_TXN,
    TXN_EXEC_OP_REVOKE, /* of no transaction */
};

struct txn_exec_op {
    enum txn_exec_op_kind kind;
    uint32_t parent; /* the transaction that it is in; the first's is itself */
    uint32_t depth;  /* of a transaction: how many it is in, and itself */
    uint32_t next;   /* of a transaction: which of its operations is listed next */
    bool succeeded;
    const void *request;
    int64_t revision; /* in its header */
    uint64_t deleted;
    uint64_t len; /* of its response, without tag and length */
    /* What follows the fields made of the above: */
    struct range *rows; /* rows still to be read; or */
    uint8_t *body;      /* bytes; NULL: in exec->out at body_at */
    size_t body_at;
    size_t body_len;
};

/* Further leases of one Txn are left out of its summary. */
#define TXN_SUMMARY_LEASES_MAX 128

/* What a write did, for the audit log. */
struct txn_summary {
    uint64_t deleted; /* keys */
    bool is_expiry;   /* a LeaseRevoke of a lease that this member, as leader, found expired */
    bool *succeeded;  /* the branch of each Txn that ran, in preorder */
    size_t txn_count; /* 0: the request is no Txn */
    lease_id *leases; /* to which a Txn attached keys, each once */
    size_t lease_count;
};

/* Embed; all is private. */
struct txn_exec {
    struct apply *apply;
    enum txn_exec_kind kind;
    enum txn_exec_stage stage;
    enum status status;
    bool wants_reply;
    bool is_trial;
    bool is_reply_dropped;
    bool is_begun;     /* its transaction of the store is */
    bool is_suspended; /* between two steps */
    bool is_decided;   /* the compares of the transaction under way are */
    bool is_anchored;
    bool is_comparing; /* `compared` is open */
    bool has_compared; /* a key of it */
    bool is_ranging;   /* `rows` is open */
    bool is_deleting;  /* `keys` is begun */
    bool deletes_tail; /* an operation listed so far deletes every key from `deleted_from` on */
    struct slice deleted_from;
    struct arena *arena;
    const void *request;
    lease_id lease;             /* to be revoked */
    uint64_t cost;              /* of the quota */
    uint64_t operations_before; /* mvcc_operations() when it was opened */
    uint64_t term;              /* of the response: a read can outlast the term of its revision */

    struct txn_exec_op *ops;  /* in preorder */
    struct txn_exec_op *lent; /* the apply's room for few of them */
    size_t count;
    size_t cap;
    size_t at;           /* the one under way */
    size_t compare;      /* of its compares */
    size_t kept;         /* operations with rows */
    uint64_t kept_bytes; /* the memory of those */
    size_t copied;       /* bytes of the rows of the others */

    struct buf out;     /* small answers */
    struct range *rows; /* of the operation under way; or to be used again */
    struct reply_stream *stream;
    uint8_t
        *text; /* what is made of the reply: up to text_end, not yet in a piece: from text_from */
    uint8_t *text_from;
    uint8_t *text_end;

    struct mvcc_read *compared; /* of a range that is compared */
    struct mvcc_read *anchor;   /* a read that is opened only to be one at that revision */
    struct mvcc_delete keys;    /* set when it is used */
};

/* A status other than OK has begun nothing: no txn_exec_close(). Without wants_reply nobody reads
 * it. */
enum status txn_exec_open(struct txn_exec *exec, struct apply *apply, enum txn_exec_kind kind,
                          const void *request, struct arena *arena, bool wants_reply);
/* Opens a read that only finds the status with which a writing Txn would be refused now. */
enum status txn_exec_open_trial(struct txn_exec *exec, struct apply *apply,
                                const Etcdserverpb__TxnRequest *request, struct arena *arena);
/* For when memory is short: from now on, rows are left open whenever that takes less memory than a copy. */
void txn_exec_avoid_copies(struct txn_exec *exec);
/* Returns the memory that the Ranges hold which were left open. */
uint64_t txn_exec_kept_bytes(const struct txn_exec *exec);
/* Between two steps: frees it, and continues the writes without a reply. Does nothing once all operations are done. */
void txn_exec_drop_reply(struct txn_exec *exec);
bool txn_exec_is_reply_dropped(const struct txn_exec *exec);
/* True when all is done but the end. */
bool txn_exec_step(struct txn_exec *exec, uint64_t *budget);
/* Between the last step and txn_exec_end(). The result is in the request's arena; NULL if the
 * request failed or is a Put. */
const struct txn_summary *txn_exec_summarize(const struct txn_exec *exec);
/* Makes what was written readable. STATUS_OK: the reply is *pieces_out, to be closed, or, with
 * that NULL, *reply_out. Any other status has changed nothing. The reply is empty if a Range has failed
 * under DIALECT_UNCHECKED_READS. */
enum status txn_exec_end(struct txn_exec *exec, struct slice *reply_out,
                         struct reply_stream **pieces_out);
/* Gives up what only reads, between two steps. */
void txn_exec_close(struct txn_exec *exec);

/* Predicts the compares of `txn` from the current state, without waiting for the disk. A compare of a range, or
 * of a large or cold value, is not known. */
enum compare_guess { COMPARE_FAILS, COMPARE_HOLDS, COMPARE_NOT_KNOWN };
enum compare_guess txn_exec_predict(struct mvcc *mvcc, const Etcdserverpb__TxnRequest *txn);

#endif
