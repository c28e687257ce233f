/* Builds the reply from the list of operations in two passes. The first measures them backwards, so that a transaction
 * is measured after its contents. The second writes the bytes forwards, each once.
 *
 * Each operation is encoded as follows. ops[0], the request itself, has no wrappers:
 *
 *   TxnResponse.responses { ResponseOp.<kind> { header, `succeeded` or `deleted`, body } }
 *
 * A Txn's body is the operations that follow it in the list. Another body is either copied bytes or an open Range
 * (op->rows). Without open Ranges, the reply is the one buffer exec->text. With them it is a reply_stream, in which
 * parts of that buffer alternate with the Ranges. */
#include "machine/txn_exec_priv.h"

#include "codec/proto/pbwire.h"

/* rpc.proto */
enum {
    HEADER = 1,
    TXN_SUCCEEDED = 2,
    TXN_RESPONSES = 3,
    DELETED = 2,
};

/* Work units of measuring or laying out one operation. */
#define OP_UNITS ((uint64_t)1)

/* ---- lengths --------------------------------------------------------------------------------- */

/* As upstream, the outermost response has a full header, an operation in a Txn only a revision, and a nested Txn an
 * empty header. */
static struct reply_header header_of(const struct txn_exec *exec, size_t at)
{
    if (at > 0) {
        return (struct reply_header){.revision = exec->ops[at].revision};
    }
    struct reply_header header = apply_header(exec->apply);
    header.revision = exec->ops[0].revision;
    header.raft_term = exec->term;
    return header;
}

static size_t header_len(const struct txn_exec *exec, size_t at)
{
    struct reply_header header = header_of(exec, at);
    return pbwire_bytes_size(HEADER, reply_header_len(&header));
}

static uint64_t body_len(const struct txn_exec_op *op)
{
    return op->rows != NULL ? range_len(op->rows) : op->body_len;
}

/* Returns the length of the scalar field after the header: `succeeded` of a Txn, or `deleted` of a DeleteRange. */
static size_t scalar_field_len(const struct txn_exec_op *op)
{
    if (op->kind == TXN_EXEC_OP_TXN) {
        return op->succeeded ? pbwire_uint_size(TXN_SUCCEEDED, 1) : 0;
    }
    return op->deleted > 0 ? pbwire_uint_size(DELETED, op->deleted) : 0;
}

/* Returns the length of a response as a field of a ResponseOp. */
static uint64_t inner_len(const struct txn_exec_op *op)
{
    return op->kind == TXN_EXEC_OP_NONE ? 0 : pbwire_bytes_size(op->kind, op->len);
}

/* Measures the reply from the last operation to the first. */
bool txn_exec__measure(struct txn_exec *exec, uint64_t *budget)
{
    while (exec->at > 0) {
        size_t at = exec->at - 1;
        struct txn_exec_op *op = &exec->ops[at];
        if (*budget == 0) {
            return false;
        }
        if (op->kind != TXN_EXEC_OP_NONE) {
            op->len += header_len(exec, at) + scalar_field_len(op) + body_len(op);
        }
        if (at > 0) {
            exec->ops[op->parent].len += pbwire_bytes_size(TXN_RESPONSES, inner_len(op));
        }
        exec->at--;
        budget_spend(budget, OP_UNITS);
    }
    return true;
}

/* ---- bytes ----------------------------------------------------------------------------------- */

/* Returns the total encoded length of the open Ranges. */
static uint64_t open_ranges_len(const struct txn_exec *exec)
{
    uint64_t len = 0;
    for (size_t i = 0, remaining = exec->open_range_count; remaining > 0; i++) {
        if (exec->ops[i].rows != NULL) {
            len += range_len(exec->ops[i].rows);
            remaining--;
        }
    }
    return len;
}

/* Allocates exec->text for everything but the open Ranges, and the stream if there are any. */
static void allocate_reply(struct txn_exec *exec)
{
    uint64_t len = exec->ops[0].len;
    if (exec->open_range_count > 0) {
        size_t cap = 2 * exec->open_range_count + 1;
        exec->stream = ARENA_NEW(exec->arena, struct reply_stream);
        reply_stream_init(exec->stream, arena_alloc(exec->arena, cap * sizeof(struct reply_part)),
                          cap);
        len -= open_ranges_len(exec);
    }
    exec->text = arena_alloc(exec->arena, (size_t)len);
    exec->text_from = exec->text_end = exec->text;
}

/* Adds the bytes written since the last piece to the stream, as a new piece. */
static void text_flush(struct txn_exec *exec)
{
    size_t len = (size_t)(exec->text_end - exec->text_from);
    if (len > 0) {
        reply_stream_add_bytes(exec->stream, slice_of(exec->text_from, len));
        exec->text_from = exec->text_end;
    }
}

static uint8_t *put_scalar_field(const struct txn_exec_op *op, uint8_t *at)
{
    if (op->kind == TXN_EXEC_OP_TXN) {
        return op->succeeded ? pbwire_put_uint(at, TXN_SUCCEEDED, 1) : at;
    }
    return op->deleted > 0 ? pbwire_put_uint(at, DELETED, op->deleted) : at;
}

/* Appends ops[i] to the reply. */
static void write_op(struct txn_exec *exec, size_t i)
{
    const struct txn_exec_op *op = &exec->ops[i];
    uint8_t *at = exec->text_end;
    if (i > 0) {
        at = pbwire_put_head(at, TXN_RESPONSES, inner_len(op));
    }
    if (i > 0 && op->kind != TXN_EXEC_OP_NONE) {
        at = pbwire_put_head(at, op->kind, op->len);
    }
    if (op->kind != TXN_EXEC_OP_NONE) {
        struct reply_header header = header_of(exec, i);
        at = reply_write_header(at, HEADER, &header, reply_header_len(&header));
        at = put_scalar_field(op, at);
    }
    if (op->rows == NULL && op->body_len > 0) {
        memcpy(at, op->body != NULL ? op->body : exec->out.data + op->body_at, op->body_len);
        at += op->body_len;
    }
    exec->text_end = at;
    if (op->rows != NULL) {
        text_flush(exec);
        reply_stream_add_range(exec->stream, op->rows);
    }
}

bool txn_exec__lay_out(struct txn_exec *exec, uint64_t *budget)
{
    if (exec->at == 0) {
        allocate_reply(exec);
    }
    for (; exec->at < exec->count; exec->at++) {
        if (*budget == 0) {
            return false;
        }
        write_op(exec, exec->at);
        budget_spend(budget, OP_UNITS + exec->ops[exec->at].body_len / RANGE_UNIT_BYTES);
    }
    if (exec->stream != NULL) {
        text_flush(exec);
        ASSERT(reply_stream_len(exec->stream) == exec->ops[0].len);
    } else {
        ASSERT((uint64_t)(exec->text_end - exec->text) == exec->ops[0].len);
    }
    return true;
}
