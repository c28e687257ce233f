/* Any bytes as each kind of request and response that passes a gRPC proxy with --namespace. The first byte is the length
 * of the prefix, less 1.
 *
 * Properties: no key of a rewritten Txn is outside the namespace; a response that is stripped in pieces keeps its
 * length, does not depend on how it is cut, and means the same as one that is stripped as a whole. */
#include "proxy/key_stripper.h"

#include "rpc.pb-c.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_txn(const Etcdserverpb__TxnRequest *txn, struct slice prefix)
{
    for (size_t i = 0; i < txn->n_compare; i++) {
        ASSERT(slice_starts(pb_bytes(txn->compare[i]->key), prefix));
    }
    for (size_t i = 0; i < txn->n_success + txn->n_failure; i++) {
        const Etcdserverpb__RequestOp *op =
            i < txn->n_success ? txn->success[i] : txn->failure[i - txn->n_success];
        if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE) {
            ASSERT(slice_starts(pb_bytes(op->request_range->key), prefix));
        } else if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT) {
            ASSERT(slice_starts(pb_bytes(op->request_put->key), prefix));
        } else if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE) {
            ASSERT(slice_starts(pb_bytes(op->request_delete_range->key), prefix));
        } else if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN) {
            check_txn(op->request_txn, prefix);
        }
    }
}

static void check_request(struct arena *arena, struct slice prefix, enum rewrite_kind kind,
                          struct slice input)
{
    const struct rewriting how = {.prefix = prefix, .is_ordered = true};
    Etcdserverpb__TxnRequest *txn = NULL;
    struct slice output;
    if (rewrite_request(arena, &how, kind, input, &output, NULL) == ERR_OK && kind == REWRITE_TXN) {
        ASSERT(pb_decode(arena, &etcdserverpb__txn_request__descriptor, output, &txn, NULL) ==
               ERR_OK);
        check_txn(txn, prefix);
    }
}

static FALLIBLE strip(struct arena *arena, size_t prefix_len, enum rewrite_kind kind,
                      struct slice input, size_t step, struct buf *out)
{
    struct key_stripper stripper;
    struct outq_pool pool = {0};
    struct outq queue;
    enum err err = ERR_OK;
    outq_init(&queue, &pool);
    key_stripper_init(&stripper, arena, prefix_len, kind, input.len);
    for (; input.len > 0 && err == ERR_OK; input = slice_skip(input, step)) {
        err = key_stripper_feed(&stripper, slice_of(input.data, step), &queue);
    }
    for (size_t i = 0; i < queue.count; i++) {
        buf_append_slice(out, outq_piece(&queue, i));
    }
    outq_fini(&queue);
    outq_pool_fini(&pool);
    return err;
}

/* Returns the encoding that a member would send, or an empty slice if `input` is malformed. */
static struct slice canonical(struct arena *arena, enum rewrite_kind kind, struct slice input)
{
    void *message = NULL;
    enum err err = pb_decode(arena, rewrite_reply_type(kind), input, &message, NULL);
    return err == ERR_OK ? pb_encode_arena(message, arena) : SLICE_EMPTY;
}

static void check_response(struct arena *arena, struct slice prefix, enum rewrite_kind kind,
                           struct slice input)
{
    struct buf whole = {0};
    struct buf trickled = {0};
    struct slice expected = SLICE_EMPTY;
    bool is_valid = rewrite_reply(arena, prefix, kind, input, &expected, NULL) == ERR_OK;
    if (kind == REWRITE_NONE || kind == REWRITE_LEASE) {
        return; /* These are never passed on in pieces. */
    }
    enum err err = strip(arena, prefix.len, kind, input, input.len, &whole);
    ASSERT(strip(arena, prefix.len, kind, input, 1, &trickled) == err);
    ASSERT(slice_eq(buf_slice(&whole), buf_slice(&trickled)));
    ASSERT(err != ERR_OK || whole.len == input.len);
    if (is_valid && slice_eq(canonical(arena, kind, input), input)) {
        ASSERT(err == ERR_OK);
        ASSERT(slice_eq(canonical(arena, kind, buf_slice(&whole)), expected));
    }
    buf_fini(&whole);
    buf_fini(&trickled);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint8_t letters[UINT8_MAX + 1];
    struct arena arena;
    if (size == 0) {
        return 0;
    }
    memset(letters, 'p', sizeof(letters));
    struct slice prefix = slice_of(letters, (size_t)data[0] + 1);
    arena_init(&arena);
    for (enum rewrite_kind kind = REWRITE_NONE; kind <= REWRITE_LEASE; kind++) {
        check_request(&arena, prefix, kind, slice_of(data + 1, size - 1));
        check_response(&arena, prefix, kind, slice_of(data + 1, size - 1));
    }
    arena_fini(&arena);
    return 0;
}
