/* A request becomes a list of operations, which is worked through in steps.
 *
 * A Txn:
 *
 *   TXN_EXEC_CHOOSE    every compare of it, nested ones included, is decided on the state before
 *                      it; the operations on the path chosen are listed in depth-first order
 *   TXN_EXEC_CHECK_*   the list is checked: leases and keys of puts, then revisions of ranges
 *   TXN_EXEC_DO        it is done in order in one write transaction of the store; ranges see the
 *                      writes before them
 *
 * A rejected Txn has thus changed nothing, and none of the walks recurses, however deeply a
 * request is nested. Other requests begin at TXN_EXEC_BEGIN with a list of one.
 *
 * Invariants:
 * 1. ops[0] has all others in it; an operation comes after the transaction that contains it, and
 *    before that transaction's next operation.
 * 2. Between two steps nothing is in progress that another write would disturb: iterators
 *    are paused, a transaction is suspended, and a read-only one is pinned to its revision by `pinned_read`.
 *
 * A read-only Txn reads the current state until its first pause, and then sets `is_pinned`. A dry run (`is_dry_run`)
 * is a writing Txn that is opened as a read, and ends after the checks. The function of a stage or an operation
 * returns false if the budget ran out, and is then called again. It reports an error in exec->status, and returns
 * true. */
#include "machine/txn_exec_priv.h"

#include "base/planted.h"
#include "codec/proto/pb.h"
#include "state/lease/lease.h"

typedef Etcdserverpb__TxnRequest TxnRequest;
typedef Etcdserverpb__RequestOp RequestOp;
typedef Etcdserverpb__RangeRequest RangeRequest;
typedef Etcdserverpb__PutRequest PutRequest;
typedef Etcdserverpb__DeleteRangeRequest DeleteRangeRequest;

/* Units of an operation, besides what is in range.h and APPLY_DELETE_UNITS. */
#define CHOOSE_UNITS ((uint64_t)1)
#define CHECK_UNITS ((uint64_t)1)
#define PUT_UNITS ((uint64_t)10)

/* A Range with more bytes is left open instead of copied. */
#define COPY_BYTES_MAX ((uint64_t)32 * 1024)
/* Once this many bytes are copied, small Ranges are left open too, so that many gets hold no more memory than one
 * Range. */
#define COPY_TOTAL_MAX ((size_t)64 * 1024)
/* Small responses share one buffer up to this size. Further ones are allocated separately, because growing a large
 * buffer is a long copy. */
#define OUT_MAX ((size_t)64 * 1024)
/* Lists of up to this many operations use memory that is kept for the next request. */
#define REUSED_OPS_COUNT ((size_t)32)

/* ---- the list -------------------------------------------------------------------------------- */

static RequestOp **branch_of(const TxnRequest *txn, bool succeeded, size_t *count_out)
{
    *count_out = succeeded ? txn->n_success : txn->n_failure;
    return succeeded ? txn->success : txn->failure;
}

static void ops_reserve(struct txn_exec *exec, size_t more)
{
    if (exec->cap - exec->count >= more) {
        return;
    }
    size_t cap = MAX(exec->count + more, 2 * exec->cap);
    struct txn_exec_op *grown = arena_alloc(exec->arena, cap * sizeof(exec->ops[0]));
    if (exec->count > 0) {
        memcpy(grown, exec->ops, exec->count * sizeof(exec->ops[0]));
    }
    exec->ops = grown;
    exec->cap = cap;
}

static struct txn_exec_op *op_add(struct txn_exec *exec, enum txn_exec_op_kind kind,
                                  const void *request)
{
    ops_reserve(exec, 1);
    ASSERT(exec->count < UINT32_MAX);
    struct txn_exec_op *op = &exec->ops[exec->count++];
    *op = (struct txn_exec_op){.kind = kind, .request = request, .parent = (uint32_t)exec->at};
    return op;
}

/* Appends an operation of the current transaction's branch to the list. */
static void op_add_from_request(struct txn_exec *exec, const RequestOp *op)
{
    switch (op->request_case) {
    case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE:
        op_add(exec, TXN_EXEC_OP_RANGE, op->request_range);
        return;
    case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT:
        op_add(exec, TXN_EXEC_OP_PUT, op->request_put);
        return;
    case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE:
        op_add(exec, TXN_EXEC_OP_DELETE, op->request_delete_range);
        return;
    case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN:
        op_add(exec, TXN_EXEC_OP_TXN, op->request_txn);
        return;
    case ETCDSERVERPB__REQUEST_OP__REQUEST__NOT_SET:
    case _ETCDSERVERPB__REQUEST_OP__REQUEST__CASE_IS_INT_SIZE:
        op_add(exec, TXN_EXEC_OP_NONE, NULL);
        return;
    }
    UNREACHABLE();
}

/* Evaluates the compares of the current transaction. Returns false if the budget is used up. */
static bool evaluate_compares(struct txn_exec *exec, uint64_t *budget)
{
    struct txn_exec_op *txn = &exec->ops[exec->at];
    size_t count;
    if (!txn_exec__compare(exec, txn->request, budget, &txn->succeeded)) {
        return false;
    }
    branch_of(txn->request, txn->succeeded, &count);
    ops_reserve(exec, count);
    exec->is_decided = true;
    return true;
}

/* Lists the operations of the current transaction's branch, up to the next nested transaction. Returns false if the
 * budget is used up. */
static bool list_branch(struct txn_exec *exec, uint64_t *budget)
{
    const struct txn_exec_op *txn = &exec->ops[exec->at];
    size_t count;
    RequestOp **ops = branch_of(txn->request, txn->succeeded, &count);
    while (exec->ops[exec->at].next < count) {
        if (*budget == 0) {
            return false;
        }
        budget_spend(budget, CHOOSE_UNITS);
        op_add_from_request(exec, ops[exec->ops[exec->at].next++]);
        struct txn_exec_op *added = &exec->ops[exec->count - 1]; /* the list may have moved */
        if (added->kind == TXN_EXEC_OP_TXN) {
            added->depth = exec->ops[exec->at].depth + 1;
            exec->at = exec->count - 1;
            exec->is_decided = false;
            return true;
        }
    }
    return true;
}

/* TXN_EXEC_CHOOSE: walks the tree of transactions depth first. exec->at is the current transaction: listing descends
 * into a nested one, and this loop returns to the parent when a branch is fully listed. */
static bool choose_ops(struct txn_exec *exec, uint64_t *budget)
{
    for (;;) {
        if (exec->ops[exec->at].depth > TXN_DEPTH_MAX) {
            exec->status = STATUS_TOO_MANY_OPS;
            return true;
        }
        if ((!exec->is_decided && !evaluate_compares(exec, budget)) || !list_branch(exec, budget)) {
            return false;
        }
        if (exec->is_decided && exec->at == 0) {
            return true;
        }
        if (exec->is_decided) {
            exec->at = exec->ops[exec->at].parent;
        }
    }
}

/* ---- checks ---------------------------------------------------------------------------------- */

/* Records the lowest key of the deletes with range_end "\0". Only such a delete can remove a key that a later operation
 * puts, because upstream's duplicate check takes that range_end literally. Any other delete and put of one key is
 * rejected as a duplicate (api/v3rpc/check.c). */
static void note_delete(struct txn_exec *exec, const DeleteRangeRequest *request)
{
    struct key_range keys = key_range_of(pb_bytes(request->key), pb_bytes(request->range_end));
    if (keys.kind == KEY_FROM &&
        (!exec->has_open_ended_delete || slice_cmp(keys.from, exec->deleted_from) < 0)) {
        exec->has_open_ended_delete = true;
        exec->deleted_from = keys.from;
    }
}

/* Checks a put of a Txn. Compatibility: upstream panics on a put with ignore_value or ignore_lease whose key the
 * same transaction has deleted. Here it is rejected as if the key had never existed. */
static enum status check_txn_put(struct txn_exec *exec, const PutRequest *put)
{
    if ((put->ignore_value || put->ignore_lease) && exec->has_open_ended_delete &&
        slice_cmp(pb_bytes(put->key), exec->deleted_from) >= 0) {
        return STATUS_KEY_NOT_FOUND;
    }
    /* A dry run that has paused skips the check, which would see a newer state than its compares did. */
    return exec->is_pinned ? STATUS_OK : apply__put_check(exec->apply, put);
}

static bool check_puts(struct txn_exec *exec, uint64_t *budget)
{
    for (; exec->at < exec->count; exec->at++) {
        const struct txn_exec_op *op = &exec->ops[exec->at];
        if (*budget == 0) {
            return false;
        }
        budget_spend(budget, CHECK_UNITS);
        if (op->kind == TXN_EXEC_OP_PUT) {
            exec->status = check_txn_put(exec, op->request);
            if (exec->status != STATUS_OK) {
                return true;
            }
        } else if (op->kind == TXN_EXEC_OP_DELETE) {
            note_delete(exec, op->request);
        }
    }
    return true;
}

/* Returns the revision that the request reads: the pinned one, or else the store's. */
static int64_t read_revision(const struct txn_exec *exec)
{
    return exec->is_pinned ? exec->pinned_read->at : mvcc_revision(exec->apply->options.mvcc);
}

static enum status check_range(const struct txn_exec *exec, const RangeRequest *range)
{
    if (range->revision == 0 || (PLANTED(followers_check_less) && !exec->wants_reply)) {
        return STATUS_OK;
    }
    if (range->revision > read_revision(exec)) {
        return STATUS_FUTURE_REVISION;
    }
    if (range->revision < mvcc_compact_revision(exec->apply->options.mvcc)) {
        return STATUS_COMPACTED;
    }
    return STATUS_OK;
}

static bool check_ranges(struct txn_exec *exec, uint64_t *budget)
{
    for (; exec->at < exec->count; exec->at++) {
        const struct txn_exec_op *op = &exec->ops[exec->at];
        if (*budget == 0) {
            return false;
        }
        budget_spend(budget, CHECK_UNITS);
        if (op->kind == TXN_EXEC_OP_RANGE) {
            exec->status = check_range(exec, op->request);
            /* In this dialect, an outermost Range at an unavailable revision does not fail a writing Txn. The writes
             * are applied, and no reply is built. */
            if (exec->status != STATUS_OK && exec->kind == TXN_EXEC_TXN && op->parent == 0 &&
                (exec->apply->dialect & DIALECT_UNCHECKED_READS) != 0) {
                exec->status = STATUS_OK;
                exec->wants_reply = false;
            }
            if (exec->status != STATUS_OK) {
                return true;
            }
        }
    }
    return true;
}

/* ---- ranges ---------------------------------------------------------------------------------- */

/* Allocates `len` bytes for the body of the operation's response: in exec->out, or in the arena once that is full. */
static uint8_t *body_alloc(struct txn_exec *exec, struct txn_exec_op *op, size_t len)
{
    op->body_len = len;
    exec->copied += len;
    if (exec->out.len + len > OUT_MAX) {
        op->body = arena_alloc(exec->arena, len);
        return op->body;
    }
    op->body_at = exec->out.len;
    return buf_extend(&exec->out, len);
}

/* Fast path for the most common Range in a transaction: one key at the current revision. */
static bool range_one(struct txn_exec *exec, struct txn_exec_op *op)
{
    struct slice raw;
    if (exec->is_pinned || exec->copied >= COPY_TOTAL_MAX ||
        !apply__range_one(exec->apply, op->request, &raw)) {
        return false;
    }
    apply__range_one_write(raw, body_alloc(exec, op, apply__range_one_len(raw)));
    op->revision = mvcc_revision(exec->apply->options.mvcc);
    return true;
}

static struct range *rows_get_or_alloc(struct txn_exec *exec)
{
    if (exec->rows == NULL) {
        exec->rows = arena_alloc(exec->arena, sizeof(*exec->rows));
    }
    return exec->rows;
}

/* Opens exec->rows for the request, on the pinned revision if there is one and the request names none. */
static enum status rows_open(struct txn_exec *exec, const RangeRequest *request)
{
    struct range *rows = rows_get_or_alloc(exec);
    enum status status = STATUS_OK;
    if (exec->is_pinned && request->revision <= 0) {
        range_open_beside(exec->pinned_read, request, NULL, rows);
    } else {
        status = range_open(exec->apply->options.mvcc, request, NULL, rows);
    }
    exec->is_range_open = status == STATUS_OK;
    return status;
}

/* Returns the length up to which a result is copied. Beyond COPY_TOTAL_MAX, that is the size of an open Range. */
static uint64_t copy_len_max(const struct txn_exec *exec)
{
    return exec->copied < COPY_TOTAL_MAX ? COPY_BYTES_MAX : sizeof(struct range);
}

void txn_exec_avoid_copies(struct txn_exec *exec)
{
    /* Makes the allowance for copies look used up. */
    exec->copied += COPY_TOTAL_MAX;
}

/* Copies the measured Range if it is small, and otherwise leaves it open as a piece of the reply. */
static void rows_end(struct txn_exec *exec, struct txn_exec_op *op, uint64_t *budget)
{
    struct range *rows = exec->rows;
    uint64_t len = range_len(rows);
    exec->is_range_open = false;
    if (range_rows(rows) <= TXN_EXEC_COPY_ROWS_MAX && len <= copy_len_max(exec)) {
        uint64_t all = UINT64_MAX;
        size_t filled = range_fill(rows, body_alloc(exec, op, (size_t)len), (size_t)len, &all);
        ASSERT(filled == len);
        budget_spend(budget, UINT64_MAX - all);
        range_close(rows);
        return;
    }
    range_pause(rows);
    op->rows = rows;
    exec->rows = NULL;
    exec->open_range_count++;
    exec->open_range_bytes += sizeof(*rows) + rows->sort.cap * sizeof(*rows->sort.refs);
}

static bool do_range(struct txn_exec *exec, struct txn_exec_op *op, uint64_t *budget)
{
    if (!exec->wants_reply) {
        return true;
    }
    if (!exec->is_range_open) {
        budget_spend(budget, RANGE_ROW_UNITS);
        if (range_one(exec, op)) {
            return true;
        }
        enum status status = rows_open(exec, op->request);
        if (status != STATUS_OK) { /* compacted since the check; possible only in a read */
            ASSERT(exec->kind == TXN_EXEC_TXN_READ);
            exec->status = status;
            return true;
        }
        op->revision = exec->is_pinned ? exec->pinned_read->at : exec->rows->revision;
    }
    if (!range_measure(exec->rows, budget)) {
        return false;
    }
    rows_end(exec, op, budget);
    return true;
}

/* ---- writes ---------------------------------------------------------------------------------- */

/* Captures the previous key-value pairs as a Range that is opened before the write. */
static void prev_kvs_open(struct txn_exec *exec, struct txn_exec_op *op, ProtobufCBinaryData key,
                          ProtobufCBinaryData range_end, uint64_t *budget)
{
    RangeRequest *range = pb_new(exec->arena, &etcdserverpb__range_request__descriptor);
    range->key = key;
    range->range_end = range_end;
    enum status status = rows_open(exec, range);
    ASSERT(status == STATUS_OK); /* the current revision is never compacted */
    bool is_measured = range_measure(exec->rows, budget);
    ASSERT(is_measured); /* by the index */
    range_encode_as_prev_kvs(exec->rows, op->kind == TXN_EXEC_OP_PUT);
    rows_end(exec, op, budget);
}

static bool do_put(struct txn_exec *exec, struct txn_exec_op *op, uint64_t *budget)
{
    const PutRequest *put = op->request;
    struct buf *out = &exec->out;
    size_t start = out->len;
    struct key_version previous;
    /* A previous row that is too large to copy is returned as an open Range. */
    if (put->prev_kv && exec->wants_reply &&
        mvcc_get_version(exec->apply->options.mvcc, pb_bytes(put->key), &previous) &&
        previous.row_len > copy_len_max(exec)) {
        prev_kvs_open(exec, op, put->key, (ProtobufCBinaryData){0}, budget);
        ASSERT(op->rows != NULL);
    }
    bool copies = exec->wants_reply && op->rows == NULL;
    /* The status is ignored. The put fails only in an entry that no proposer has checked, where an earlier operation
     * has deleted the key of ignore_value or ignore_lease. Every member then skips it, with an empty response. */
    enum status status = apply__put_body(exec->apply, put, copies ? out : NULL, &op->revision);
    (void)status;
    op->body_at = start;
    op->body_len = out->len - start;
    exec->copied += op->body_len;
    budget_spend(budget, PUT_UNITS + (put->value.len + op->body_len) / RANGE_UNIT_BYTES);
    /* Move the body to the arena if the shared buffer has become too large. */
    if (out->len > OUT_MAX && op->body_len > 0) {
        op->body = arena_dup(exec->arena, out->data + start, op->body_len);
        out->len = start;
    }
    return true;
}

static bool do_delete(struct txn_exec *exec, struct txn_exec_op *op, uint64_t *budget)
{
    const DeleteRangeRequest *request = op->request;
    struct mvcc *mvcc = exec->apply->options.mvcc;
    if (!exec->is_deleting) {
        struct key_range keys = key_range_of(pb_bytes(request->key), pb_bytes(request->range_end));
        if (request->prev_kv && exec->wants_reply) {
            prev_kvs_open(exec, op, request->key, request->range_end, budget);
        }
        mvcc_delete_begin(mvcc, &keys, &exec->keys);
        exec->is_deleting = true;
    }
    uint64_t keys = *budget / APPLY_DELETE_UNITS + 1;
    uint64_t keys_left = keys;
    bool is_done = mvcc_delete_step(mvcc, &exec->keys, &keys_left);
    budget_spend(budget, (keys - keys_left) * APPLY_DELETE_UNITS);
    if (is_done) {
        exec->is_deleting = false;
        op->deleted = exec->keys.count;
        op->revision = mvcc_revision(mvcc);
    }
    return is_done;
}

/* Deletes all keys of a lease in one revision. It does so in key order, so that all members assign the same sub
 * revisions. */
static bool do_revoke(struct txn_exec *exec, struct txn_exec_op *op, uint64_t *budget)
{
    struct lessor *lessor = exec->apply->options.lessor;
    struct mvcc *mvcc = exec->apply->options.mvcc;
    struct slice key;
    while (lessor_first_key(lessor, exec->lease, &key)) {
        if (*budget == 0) {
            return false;
        }
        buf_reset(&exec->out);
        buf_append_slice(&exec->out, key); /* detaching frees the lessor's bytes */
        struct key_range range = key_range_of(buf_slice(&exec->out), SLICE_EMPTY);
        mvcc_delete(mvcc, &range);
        lessor_attach(lessor, range.from, 0); /* usually done already by the store's hook */
        budget_spend(budget, APPLY_DELETE_UNITS);
    }
    op->revision = mvcc_revision(mvcc);
    return true;
}

static bool do_nothing(struct txn_exec *, struct txn_exec_op *, uint64_t *)
{
    return true;
}

/* TXN_EXEC_BEGIN: records the quota cost, and opens the store's write transaction unless the request only reads. */
static bool begin_write(struct txn_exec *exec, uint64_t *)
{
    if (exec->kind == TXN_EXEC_TXN) {
        apply__record_cost(exec->apply, exec->cost);
    }
    if (exec->kind != TXN_EXEC_TXN_READ) {
        /* Compatibility: etcd evaluates the compares in a separate transaction, which its metrics count. */
        mvcc_count_txn(exec->apply->options.mvcc, exec->operations_before);
        mvcc_begin(exec->apply->options.mvcc);
        exec->is_begun = true;
    }
    return true;
}

static bool do_all(struct txn_exec *exec, uint64_t *budget)
{
    static bool (*const handlers[])(struct txn_exec *exec, struct txn_exec_op *op,
                                    uint64_t *budget) = {
        [TXN_EXEC_OP_NONE] = do_nothing, [TXN_EXEC_OP_RANGE] = do_range,
        [TXN_EXEC_OP_PUT] = do_put,      [TXN_EXEC_OP_DELETE] = do_delete,
        [TXN_EXEC_OP_TXN] = do_nothing,  [TXN_EXEC_OP_REVOKE] = do_revoke,
    };
    for (; exec->at < exec->count && exec->status == STATUS_OK; exec->at++) {
        struct txn_exec_op *op = &exec->ops[exec->at];
        if (*budget == 0 || !handlers[op->kind](exec, op, budget)) {
            return false;
        }
    }
    return true;
}

/* ---- steps ----------------------------------------------------------------------------------- */

/* Advances to the next stage, skipping those that the request does not need. TXN_EXEC_MEASURE starts at the last
 * operation, all others at the first. */
static void stage_end(struct txn_exec *exec)
{
    exec->stage++;
    exec->at = 0;
    if (exec->status != STATUS_OK || (exec->stage == TXN_EXEC_MEASURE && !exec->wants_reply) ||
        (exec->stage == TXN_EXEC_BEGIN && exec->is_dry_run)) {
        exec->stage = TXN_EXEC_END;
        return;
    }
    if (exec->stage == TXN_EXEC_CHECK_PUTS && exec->kind == TXN_EXEC_TXN_READ &&
        !exec->is_dry_run) {
        exec->stage = TXN_EXEC_CHECK_RANGES;
    }
    if (exec->stage == TXN_EXEC_MEASURE) {
        if (exec->ops[0].kind == TXN_EXEC_OP_TXN) {
            exec->ops[0].revision = read_revision(exec); /* includes its own writes, if any */
        }
        exec->at = exec->count;
    }
}

/* Establishes invariant 2 before returning to the event loop. */
static void suspend(struct txn_exec *exec)
{
    struct mvcc *mvcc = exec->apply->options.mvcc;
    if (exec->is_comparing) {
        mvcc_read_pause(exec->compared);
    }
    if (exec->is_range_open) {
        range_pause(exec->rows);
    }
    if (exec->is_begun) {
        mvcc_suspend(mvcc, exec->is_deleting ? &exec->keys : NULL);
    }
    if (exec->kind == TXN_EXEC_TXN_READ && !exec->is_pinned) {
        struct key_range none = {.kind = KEY_ONE};
        exec->pinned_read = arena_alloc(exec->arena, sizeof(*exec->pinned_read));
        enum err err = mvcc_read_open(mvcc, &none, 0, exec->pinned_read);
        ASSERT(err == ERR_OK); /* the current revision is never compacted */
        exec->is_pinned = true;
    }
    exec->is_suspended = true;
}

bool txn_exec_step(struct txn_exec *exec, uint64_t *budget)
{
    static bool (*const stages[])(struct txn_exec *exec, uint64_t *budget) = {
        [TXN_EXEC_CHOOSE] = choose_ops,
        [TXN_EXEC_CHECK_PUTS] = check_puts,
        [TXN_EXEC_CHECK_RANGES] = check_ranges,
        [TXN_EXEC_BEGIN] = begin_write,
        [TXN_EXEC_DO] = do_all,
        [TXN_EXEC_MEASURE] = txn_exec__measure,
        [TXN_EXEC_LAY_OUT] = txn_exec__lay_out,
    };
    if (exec->is_suspended && exec->is_begun) {
        mvcc_resume(exec->apply->options.mvcc);
    }
    exec->is_suspended = false;
    while (exec->stage != TXN_EXEC_END) {
        if (!stages[exec->stage](exec, budget)) {
            suspend(exec);
            return false;
        }
        stage_end(exec);
    }
    return true;
}

/* ---- the summary ----------------------------------------------------------------------------- */

static void summary_add_lease(struct txn_summary *summary, lease_id lease)
{
    if (lease == 0 || summary->lease_count == TXN_SUMMARY_LEASES_MAX) {
        return;
    }
    for (size_t i = 0; i < summary->lease_count; i++) {
        if (summary->leases[i] == lease) {
            return;
        }
    }
    summary->leases[summary->lease_count++] = lease;
}

const struct txn_summary *txn_exec_summarize(const struct txn_exec *exec)
{
    ASSERT(exec->stage == TXN_EXEC_END);
    if (exec->status != STATUS_OK || exec->kind == TXN_EXEC_PUT) {
        return NULL;
    }
    struct txn_summary *summary = ARENA_NEW(exec->arena, struct txn_summary);
    if (exec->kind == TXN_EXEC_REVOKE) {
        struct lease_info lease;
        summary->deleted = mvcc_change_count(exec->apply->options.mvcc);
        summary->is_expiry =
            lessor_get(exec->apply->options.lessor, exec->lease, &lease) && lease.is_ending;
        return summary;
    }
    size_t leases_max = MIN(exec->count, TXN_SUMMARY_LEASES_MAX);
    summary->succeeded = arena_alloc(exec->arena, exec->count * sizeof(bool));
    summary->leases = arena_alloc(exec->arena, leases_max * sizeof(lease_id));
    for (size_t i = 0; i < exec->count; i++) {
        const struct txn_exec_op *op = &exec->ops[i];
        summary->deleted += op->deleted;
        if (op->kind == TXN_EXEC_OP_TXN) {
            summary->succeeded[summary->txn_count++] = op->succeeded;
        } else if (op->kind == TXN_EXEC_OP_PUT) {
            summary_add_lease(summary, ((const PutRequest *)op->request)->lease);
        }
    }
    return summary;
}

/* ---- life cycle ------------------------------------------------------------------------------ */

static enum txn_exec_op_kind first_kind(enum txn_exec_kind kind)
{
    switch (kind) {
    case TXN_EXEC_TXN:
    case TXN_EXEC_TXN_READ:
        return TXN_EXEC_OP_TXN;
    case TXN_EXEC_PUT:
        return TXN_EXEC_OP_PUT;
    case TXN_EXEC_DELETE:
        return TXN_EXEC_OP_DELETE;
    case TXN_EXEC_REVOKE:
        return TXN_EXEC_OP_REVOKE;
    }
    UNREACHABLE();
}

/* Runs the checks that precede execution, such as alarms, and returns the first error. */
static enum status admit(struct txn_exec *exec)
{
    struct apply *apply = exec->apply;
    switch (exec->kind) {
    case TXN_EXEC_TXN:
        exec->cost = apply__cost_entry(apply, exec->request);
        return apply__check_alarms(apply, exec->cost);
    case TXN_EXEC_TXN_READ:
        return STATUS_OK;
    case TXN_EXEC_PUT:
        return apply__admit_put(apply, exec->request);
    case TXN_EXEC_DELETE: {
        enum status status = apply__check_alarms(apply, 0);
        const DeleteRangeRequest *request = exec->request;
        return status == STATUS_OK && request->key.len == 0 ? STATUS_EMPTY_KEY : status;
    }
    case TXN_EXEC_REVOKE: {
        enum status status = apply__check_alarms(apply, 0);
        const Etcdserverpb__LeaseRevokeRequest *request = exec->request;
        exec->lease = request->id;
        return status == STATUS_OK && !lessor_has(apply->options.lessor, exec->lease)
                   ? STATUS_LEASE_NOT_FOUND
                   : status;
    }
    }
    UNREACHABLE();
}

/* Initializes all but the large field `keys`, which is set when it is used. */
static void txn_exec_init(struct txn_exec *exec, struct apply *apply, enum txn_exec_kind kind,
                          const void *request, struct arena *arena, bool wants_reply)
{
    memset(exec, 0, offsetof(struct txn_exec, keys));
    exec->apply = apply;
    exec->kind = kind;
    exec->request = request;
    exec->arena = arena;
    exec->wants_reply = wants_reply;
    exec->operations_before = mvcc_operations(apply->options.mvcc);
    exec->term = apply->term;
    exec->stage =
        kind == TXN_EXEC_TXN || kind == TXN_EXEC_TXN_READ ? TXN_EXEC_CHOOSE : TXN_EXEC_BEGIN;
}

/* Borrows the buffers of struct apply, so that a small request needs no allocation. */
static void borrow_buffers(struct txn_exec *exec)
{
    struct apply *apply = exec->apply;
    exec->out = apply->scratch;
    apply->scratch = (struct buf){0};
    buf_reset(&exec->out);
    exec->borrowed_ops = apply->ops != NULL
                             ? apply->ops
                             : mem_array(REUSED_OPS_COUNT, sizeof(exec->borrowed_ops[0]));
    apply->ops = NULL;
    exec->ops = exec->borrowed_ops;
    exec->cap = REUSED_OPS_COUNT;
}

enum status txn_exec_open(struct txn_exec *exec, struct apply *apply, enum txn_exec_kind kind,
                          const void *request, struct arena *arena, bool wants_reply)
{
    txn_exec_init(exec, apply, kind, request, arena, wants_reply);
    enum status status = admit(exec);
    if (status != STATUS_OK) {
        return status;
    }
    if (kind == TXN_EXEC_REVOKE) {
        lessor_revoke_begin(apply->options.lessor, exec->lease);
    }
    borrow_buffers(exec);
    op_add(exec, first_kind(kind), request)->depth = 1;
    return STATUS_OK;
}

enum status txn_exec_open_dry_run(struct txn_exec *exec, struct apply *apply,
                                  const TxnRequest *request, struct arena *arena)
{
    enum status status = apply__check_alarms(apply, apply_cost_txn(request));
    if (status == STATUS_OK) {
        status = txn_exec_open(exec, apply, TXN_EXEC_TXN_READ, request, arena, false);
        exec->is_dry_run = true;
    }
    return status;
}

/* Returns the borrowed buffers to struct apply. Frees them if it has others, or if they have grown large. */
static void return_buffers(struct txn_exec *exec)
{
    struct buf *scratch = &exec->apply->scratch;
    if (exec->apply->ops != NULL) {
        mem_free(exec->borrowed_ops);
    } else {
        exec->apply->ops = exec->borrowed_ops;
    }
    exec->borrowed_ops = NULL;
    if (scratch->data != NULL || exec->out.cap > 2 * OUT_MAX) {
        buf_fini(&exec->out);
    } else {
        *scratch = exec->out;
    }
    exec->out = (struct buf){0};
}

/* Closes the Ranges that were left open for the reply. */
static void close_open_ranges(struct txn_exec *exec)
{
    for (size_t i = 0; exec->open_range_count > 0; i++) {
        if (exec->ops[i].rows != NULL) {
            range_close(exec->ops[i].rows);
            exec->open_range_count--;
        }
    }
}

uint64_t txn_exec_kept_bytes(const struct txn_exec *exec)
{
    return exec->open_range_bytes;
}

void txn_exec_drop_reply(struct txn_exec *exec)
{
    ASSERT(exec->is_suspended);
    if (exec->stage != TXN_EXEC_DO) {
        return;
    }
    if (exec->is_range_open) {
        range_close(exec->rows);
        exec->is_range_open = false;
    }
    close_open_ranges(exec);
    exec->wants_reply = false;
    exec->is_reply_dropped = true;
}

bool txn_exec_is_reply_dropped(const struct txn_exec *exec)
{
    return exec->is_reply_dropped;
}

enum status txn_exec_end(struct txn_exec *exec, struct slice *reply_out,
                         struct reply_stream **pieces_out)
{
    enum status status = exec->status;
    ASSERT(exec->stage == TXN_EXEC_END);
    ASSERT(!exec->is_comparing);
    ASSERT(!exec->is_range_open);
    if (exec->is_begun) {
        mvcc_end(exec->apply->options.mvcc);
        exec->is_begun = false;
    }
    if (exec->kind == TXN_EXEC_TXN_READ) {
        mvcc_count_txn(exec->apply->options.mvcc, exec->operations_before);
    }
    if (exec->kind == TXN_EXEC_REVOKE) {
        lessor_revoke(exec->apply->options.lessor, exec->lease);
    }
    *reply_out = SLICE_EMPTY;
    *pieces_out = NULL;
    if (status == STATUS_OK) {
        *pieces_out = exec->stream;
        exec->open_range_count = 0; /* the stream now owns the Ranges */
    }
    if (exec->status == STATUS_OK && exec->wants_reply && exec->stream == NULL) {
        *reply_out = slice_of(exec->text, (size_t)(exec->text_end - exec->text));
    }
    txn_exec_close(exec);
    return status;
}

void txn_exec_close(struct txn_exec *exec)
{
    ASSERT(!exec->is_begun);
    if (exec->is_comparing) {
        mvcc_read_close(exec->compared);
        exec->is_comparing = false;
    }
    if (exec->is_range_open) {
        range_close(exec->rows);
        exec->is_range_open = false;
    }
    close_open_ranges(exec);
    if (exec->is_pinned) {
        mvcc_read_close(exec->pinned_read);
        exec->is_pinned = false;
    }
    return_buffers(exec);
}
