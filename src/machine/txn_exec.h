/* Executes in steps the requests that may be large: Txn (writing or read-only), DeleteRange and LeaseRevoke.
 *
 *   open -> step … step -> end
 *
 * A request is first flattened into a list of operations in execution order. For a Txn, those are the operations on the
 * path that its compares choose, including nested ones; a DeleteRange is a list of one. Further passes check the list,
 * execute it and lay out the reply. Every pass can pause after any step and resume in a later turn.
 *
 * A write is one transaction of the store (state/mvcc/mvcc.h). It is suspended and invisible between steps, and
 * committed by txn_exec_end(). The caller must apply nothing else meanwhile. A read sees the revision at which it was
 * opened, whatever is written or compacted between its steps.
 *
 * Small responses of a Txn are copied. The rows of a large Range, or of a write with prev_kv, are not: the Range stays
 * open on the state at its place in the transaction, as a piece of the reply (machine/reply_stream.h). After 64 KiB of
 * copies, a Range is left open whenever that takes less memory.
 *
 * Work is counted in units (machine/range.h).
 *
 * Ownership: request and arena are borrowed until the reply's pieces are closed, or txn_exec_close().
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
    TXN_EXEC_CHOOSE, /* evaluates the compares and lists the operations */
    TXN_EXEC_CHECK_PUTS,
    TXN_EXEC_CHECK_RANGES,
    TXN_EXEC_BEGIN,
    TXN_EXEC_DO,
    TXN_EXEC_MEASURE, /* computes the length of each part of the reply, innermost first */
    TXN_EXEC_LAY_OUT,
    TXN_EXEC_END,
};

/* An operation. The numbers are the fields of ResponseOp. */
enum txn_exec_op_kind {
    TXN_EXEC_OP_NONE, /* an empty RequestOp */
    TXN_EXEC_OP_RANGE,
    TXN_EXEC_OP_PUT,
    TXN_EXEC_OP_DELETE,
    TXN_EXEC_OP_TXN,
    TXN_EXEC_OP_REVOKE, /* never part of a Txn */
};

struct txn_exec_op {
    enum txn_exec_op_kind kind;
    uint32_t parent; /* index of the enclosing Txn; 0 for ops[0] */
    uint32_t depth;  /* of a Txn: its nesting depth, from 1 */
    uint32_t next;   /* of a Txn: the next operation of its branch to list */
    bool succeeded;
    const void *request;
    int64_t revision; /* for the header of its response */
    uint64_t deleted;
    uint64_t len; /* of its response, without tag and length */
    /* The body of the response, which follows the fields above, is either `rows` or bytes. */
    struct range *rows; /* an open Range whose rows are not read yet */
    uint8_t *body;      /* NULL if the bytes are in exec->out, at body_at */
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
    bool is_dry_run; /* opened by txn_exec_open_dry_run() */
    bool is_reply_dropped;
    bool is_begun;      /* the store's write transaction is open */
    bool is_suspended;  /* between two steps */
    bool is_decided;    /* the compares of the current Txn are evaluated */
    bool is_pinned;     /* `pinned_read` is open */
    bool is_comparing;  /* `compared` is open */
    bool has_compared;  /* `compared` has returned a key */
    bool is_range_open; /* `rows` is open */
    bool is_deleting;   /* the deletion `keys` is in progress */
    bool
        has_open_ended_delete; /* an operation listed so far deletes every key from `deleted_from` on */
    struct slice deleted_from;
    struct arena *arena;
    const void *request;
    lease_id lease;             /* to be revoked */
    uint64_t cost;              /* against the quota */
    uint64_t operations_before; /* mvcc_operations() when it was opened */
    uint64_t term;              /* of the response: a read can outlast the term of its revision */

    struct txn_exec_op *ops;          /* in preorder */
    struct txn_exec_op *borrowed_ops; /* a small array for `ops`, borrowed from struct apply */
    size_t count;
    size_t cap;
    size_t at;                 /* index of the current operation */
    size_t compare;            /* index of its current compare */
    size_t open_range_count;   /* operations whose Range is left open */
    uint64_t open_range_bytes; /* the memory of those Ranges */
    size_t copied;             /* bytes of rows copied for the other operations */

    struct buf out;     /* the bodies of small responses */
    struct range *rows; /* the current operation's Range, or a spare one */
    struct reply_stream *stream;
    uint8_t *text; /* the encoded reply, up to text_end; from text_from on, not yet in `stream` */
    uint8_t *text_from;
    uint8_t *text_end;

    struct mvcc_read *compared;    /* reads the keys of a range compare */
    struct mvcc_read *pinned_read; /* pins the revision of a read-only Txn if is_pinned */
    struct mvcc_delete keys;       /* set when it is used */
};

/* On an error nothing has begun, and txn_exec_close() must not be called. Without `wants_reply` no reply is built. */
enum status txn_exec_open(struct txn_exec *exec, struct apply *apply, enum txn_exec_kind kind,
                          const void *request, struct arena *arena, bool wants_reply);
/* Opens a read that only finds the status with which a writing Txn would be refused now. */
enum status txn_exec_open_dry_run(struct txn_exec *exec, struct apply *apply,
                                  const Etcdserverpb__TxnRequest *request, struct arena *arena);
/* For when memory is short: from now on, rows are left open whenever that takes less memory than a copy. */
void txn_exec_avoid_copies(struct txn_exec *exec);
/* Returns the memory that the Ranges hold which were left open. */
uint64_t txn_exec_kept_bytes(const struct txn_exec *exec);
/* Between two steps: frees the reply, and continues the writes without one. Does nothing once all operations are
 * done. */
void txn_exec_drop_reply(struct txn_exec *exec);
bool txn_exec_is_reply_dropped(const struct txn_exec *exec);
/* Returns true when only txn_exec_end() remains, or false if the budget is used up. */
bool txn_exec_step(struct txn_exec *exec, uint64_t *budget);
/* Between the last step and txn_exec_end(). The result is in the request's arena; NULL if the
 * request failed or is a Put. */
const struct txn_summary *txn_exec_summarize(const struct txn_exec *exec);
/* Makes the writes visible. On success the reply is *pieces_out, which the caller closes, or *reply_out if that is
 * NULL. On an error nothing has changed. The reply is empty if a Range has failed under DIALECT_UNCHECKED_READS. */
enum status txn_exec_end(struct txn_exec *exec, struct slice *reply_out,
                         struct reply_stream **pieces_out);
/* Abandons a read-only request between two steps. */
void txn_exec_close(struct txn_exec *exec);

/* Predicts the compares of `txn` from the current state, without waiting for the disk. A compare of a range, or
 * of a large or cold value, is not known. */
enum compare_guess { COMPARE_FAILS, COMPARE_HOLDS, COMPARE_NOT_KNOWN };
enum compare_guess txn_exec_predict(struct mvcc *mvcc, const Etcdserverpb__TxnRequest *txn);

#endif
