/* The transactions of locks and elections. Source: clientv3/concurrency, whose keys they must agree with. */
#include "client/lock/contender_priv.h"

#include "codec/proto/pb.h"

#define OPS_MAX 2

static Etcdserverpb__TxnRequest *txn_new(struct arena *arena)
{
    Etcdserverpb__TxnRequest *txn = pb_new(arena, &etcdserverpb__txn_request__descriptor);
    txn->compare = arena_alloc(arena, sizeof(Etcdserverpb__Compare *));
    txn->success = arena_alloc(arena, OPS_MAX * sizeof(Etcdserverpb__RequestOp *));
    txn->failure = arena_alloc(arena, OPS_MAX * sizeof(Etcdserverpb__RequestOp *));
    return txn;
}

static Etcdserverpb__TxnRequest *txn_if_created(struct arena *arena, const struct lock_key *key,
                                                int64_t create_revision)
{
    Etcdserverpb__TxnRequest *txn = txn_new(arena);
    Etcdserverpb__Compare *compare = pb_new(arena, &etcdserverpb__compare__descriptor);
    compare->result = ETCDSERVERPB__COMPARE__COMPARE_RESULT__EQUAL;
    compare->target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__CREATE;
    compare->key = pb_binary(buf_slice(&key->name));
    compare->target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_CREATE_REVISION;
    compare->create_revision = create_revision;
    txn->compare[txn->n_compare++] = compare;
    return txn;
}

static Etcdserverpb__RequestOp *get_op(struct arena *arena, struct slice key)
{
    Etcdserverpb__RequestOp *op = pb_new(arena, &etcdserverpb__request_op__descriptor);
    op->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE;
    op->request_range = pb_new(arena, &etcdserverpb__range_request__descriptor);
    op->request_range->key = pb_binary(key);
    return op;
}

/* Reads the first key under the lock's prefix, sorted by create revision in `order`. */
static Etcdserverpb__RequestOp *first_op(struct arena *arena, const struct lock_key *key,
                                         Etcdserverpb__RangeRequest__SortOrder order)
{
    struct slice prefix = slice_of(key->name.data, key->prefix_len);
    Etcdserverpb__RequestOp *op = get_op(arena, prefix);
    op->request_range->range_end = pb_binary(client_prefix_end(arena, prefix));
    op->request_range->sort_target = ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__CREATE;
    op->request_range->sort_order = order;
    op->request_range->limit = 1;
    return op;
}

Etcdserverpb__TxnRequest *lock_request_enter(struct arena *arena, const struct lock_key *key,
                                             struct slice value)
{
    Etcdserverpb__TxnRequest *txn = lock_request_propose(arena, key, 0, value);
    Etcdserverpb__RequestOp *oldest =
        first_op(arena, key, ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__ASCEND);
    txn->success[txn->n_success++] = oldest;
    txn->failure[txn->n_failure++] = get_op(arena, buf_slice(&key->name));
    txn->failure[txn->n_failure++] = oldest;
    return txn;
}

Etcdserverpb__TxnRequest *lock_request_look(struct arena *arena, const struct lock_key *key)
{
    Etcdserverpb__TxnRequest *txn = txn_if_created(arena, key, key->revision);
    Etcdserverpb__RequestOp *op =
        first_op(arena, key, ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__DESCEND);
    op->request_range->max_create_revision = key->revision - 1;
    txn->success[txn->n_success++] = op;
    return txn;
}

Etcdserverpb__TxnRequest *lock_request_delete(struct arena *arena, const struct lock_key *key)
{
    ASSERT(key->revision != 0);
    Etcdserverpb__TxnRequest *txn = txn_if_created(arena, key, key->revision);
    Etcdserverpb__RequestOp *op = pb_new(arena, &etcdserverpb__request_op__descriptor);
    op->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE;
    op->request_delete_range = pb_new(arena, &etcdserverpb__delete_range_request__descriptor);
    op->request_delete_range->key = pb_binary(buf_slice(&key->name));
    txn->success[txn->n_success++] = op;
    return txn;
}

Etcdserverpb__TxnRequest *lock_request_read(struct arena *arena, const struct lock_key *key)
{
    Etcdserverpb__TxnRequest *txn = txn_new(arena);
    txn->success[txn->n_success++] = get_op(arena, buf_slice(&key->name));
    return txn;
}

Etcdserverpb__TxnRequest *lock_request_propose(struct arena *arena, const struct lock_key *key,
                                               int64_t create_revision, struct slice value)
{
    Etcdserverpb__TxnRequest *txn = txn_if_created(arena, key, create_revision);
    Etcdserverpb__RequestOp *op = pb_new(arena, &etcdserverpb__request_op__descriptor);
    op->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
    op->request_put = pb_new(arena, &etcdserverpb__put_request__descriptor);
    op->request_put->key = pb_binary(buf_slice(&key->name));
    op->request_put->value = pb_binary(value);
    op->request_put->lease = key->lease;
    txn->success[txn->n_success++] = op;
    return txn;
}

Etcdserverpb__TxnRequest *lock_request_replace(struct arena *arena, const struct lock_key *key,
                                               int64_t mod_revision, struct slice value)
{
    Etcdserverpb__TxnRequest *txn = lock_request_propose(arena, key, 0, value);
    txn->compare[0]->target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__MOD;
    txn->compare[0]->target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_MOD_REVISION;
    txn->compare[0]->mod_revision = mod_revision;
    return txn;
}

const Etcdserverpb__RangeResponse *lock_response_range(const Etcdserverpb__TxnResponse *txn,
                                                       size_t index)
{
    if (txn == NULL || txn->header == NULL || index >= txn->n_responses ||
        txn->responses[index]->response_case !=
            ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_RANGE) {
        return NULL;
    }
    return txn->responses[index]->response_range;
}
