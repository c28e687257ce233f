#include "programs/common/guarded.h"

#include "codec/proto/pb.h"

void guarded_init(struct guarded *guarded, struct ctl *ctl)
{
    *guarded = (struct guarded){.ctl = ctl};
    arena_init(&guarded->arena);
}

void guarded_fini(struct guarded *guarded)
{
    arena_fini(&guarded->arena);
}

/* Adds the comparison mod_revision == `read_revision`, and returns an empty operation to fill in. `key` must be in
 * the arena. */
static Etcdserverpb__RequestOp *add_guarded_op(struct guarded *guarded, ProtobufCBinaryData key,
                                               int64_t read_revision)
{
    struct arena *arena = &guarded->arena;
    Etcdserverpb__Compare *compare = pb_new(arena, &etcdserverpb__compare__descriptor);
    Etcdserverpb__RequestOp *op = pb_new(arena, &etcdserverpb__request_op__descriptor);
    ASSERT(guarded->count < GUARDED_KEYS_MAX);
    compare->key = key;
    compare->target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__MOD;
    compare->target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_MOD_REVISION;
    compare->mod_revision = read_revision;
    guarded->compares[guarded->count] = compare;
    guarded->ops[guarded->count] = op;
    guarded->count++;
    return op;
}

static ProtobufCBinaryData copy_to_arena(struct guarded *guarded, struct slice bytes)
{
    return pb_binary(slice_of(arena_dup(&guarded->arena, bytes.data, bytes.len), bytes.len));
}

void guarded_put(struct guarded *guarded, struct slice key, struct slice value,
                 int64_t read_revision)
{
    Etcdserverpb__PutRequest *put = pb_new(&guarded->arena, &etcdserverpb__put_request__descriptor);
    put->key = copy_to_arena(guarded, key);
    put->value = copy_to_arena(guarded, value);
    put->ignore_lease = read_revision != 0;
    Etcdserverpb__RequestOp *op = add_guarded_op(guarded, put->key, read_revision);
    op->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
    op->request_put = put;
}

void guarded_delete(struct guarded *guarded, struct slice key, int64_t read_revision)
{
    Etcdserverpb__DeleteRangeRequest *del =
        pb_new(&guarded->arena, &etcdserverpb__delete_range_request__descriptor);
    del->key = copy_to_arena(guarded, key);
    Etcdserverpb__RequestOp *op = add_guarded_op(guarded, del->key, read_revision);
    op->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE;
    op->request_delete_range = del;
}

bool guarded_send(struct guarded *guarded, struct ctl_rpc *rpc)
{
    Etcdserverpb__TxnRequest *txn = pb_new(&guarded->arena, &etcdserverpb__txn_request__descriptor);
    txn->n_compare = guarded->count;
    txn->compare = guarded->compares;
    txn->n_success = guarded->count;
    txn->success = guarded->ops;
    *rpc = (struct ctl_rpc){.method = METHOD_TXN,
                            .request = txn,
                            .deadline = ctl__deadline(guarded->ctl),
                            .arena = &guarded->arena};
    return ctl__call(guarded->ctl, guarded->ctl->client, rpc);
}

void guarded_reset(struct guarded *guarded)
{
    arena_reset(&guarded->arena);
    guarded->count = 0;
}
