/* Converts the public struct etcd_op and struct etcd_txn to protobuf requests. */
#include "etcdclient/etcdclient_priv.h"

#include "codec/proto/pb.h"

/* ---- requests ---------------------------------------------------------------------------- */

static ProtobufCBinaryData dup_bytes(struct arena *arena, struct etcd_slice bytes)
{
    return pb_binary(
        slice_of(arena_dup(arena, bytes.data == NULL ? "" : bytes.data, bytes.len), bytes.len));
}

/* Sets a request's key and range_end from the op, applying ETCD_PREFIX and ETCD_FROM_KEY. */
static void copy_range(struct arena *arena, const struct etcd_op *op, ProtobufCBinaryData *key,
                       ProtobufCBinaryData *range_end)
{
    static const struct etcd_slice zero_byte = {"", 1}; /* "\0": the lowest key, or "no end" */
    bool is_open_range = (op->flags & (ETCD_PREFIX | ETCD_FROM_KEY)) != 0;
    *key = dup_bytes(arena, is_open_range && op->key.len == 0 ? zero_byte : op->key);
    *range_end = dup_bytes(arena, op->range_end);
    if ((op->flags & ETCD_FROM_KEY) != 0) {
        *range_end = dup_bytes(arena, zero_byte);
    } else if ((op->flags & ETCD_PREFIX) != 0) {
        *range_end = pb_binary(client_prefix_end(arena, etcd__slice(op->key)));
    }
}

static Etcdserverpb__RangeRequest *make_get(struct arena *arena, const struct etcd_op *op)
{
    Etcdserverpb__RangeRequest *get = pb_new(arena, &etcdserverpb__range_request__descriptor);
    copy_range(arena, op, &get->key, &get->range_end);
    get->limit = op->limit;
    get->revision = op->revision;
    get->serializable = (op->flags & ETCD_SERIALIZABLE) != 0;
    get->keys_only = (op->flags & ETCD_KEYS_ONLY) != 0;
    get->count_only = (op->flags & ETCD_COUNT_ONLY) != 0;
    get->max_create_revision = op->max_create_revision;
    if ((op->flags & ETCD_FILTERED) != 0 && op->filter != NULL) {
        get->min_mod_revision = op->filter->min_mod_revision;
        get->max_mod_revision = op->filter->max_mod_revision;
        get->min_create_revision = op->filter->min_create_revision;
        if (op->filter->max_create_revision != 0) {
            get->max_create_revision = op->filter->max_create_revision;
        }
    }
    get->sort_target = (Etcdserverpb__RangeRequest__SortTarget)op->sort_by;
    if ((op->flags & ETCD_DESCEND) != 0) {
        get->sort_order = ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__DESCEND;
    } else if (op->sort_by != ETCD_SORT_KEY) {
        get->sort_order = ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__ASCEND;
    }
    return get;
}

static Etcdserverpb__PutRequest *make_put(struct arena *arena, const struct etcd_op *op)
{
    Etcdserverpb__PutRequest *put = pb_new(arena, &etcdserverpb__put_request__descriptor);
    put->key = dup_bytes(arena, op->key);
    put->value = dup_bytes(arena, op->value);
    put->lease = op->lease;
    put->prev_kv = (op->flags & ETCD_PREV_KV) != 0;
    put->ignore_value = (op->flags & ETCD_IGNORE_VALUE) != 0;
    put->ignore_lease = (op->flags & ETCD_IGNORE_LEASE) != 0;
    return put;
}

static Etcdserverpb__DeleteRangeRequest *make_delete(struct arena *arena, const struct etcd_op *op)
{
    Etcdserverpb__DeleteRangeRequest *del =
        pb_new(arena, &etcdserverpb__delete_range_request__descriptor);
    copy_range(arena, op, &del->key, &del->range_end);
    del->prev_kv = (op->flags & ETCD_PREV_KV) != 0;
    return del;
}

/* ---- transactions ------------------------------------------------------------------------ */

/* A growable array of protobuf messages, in an arena. */
struct message_array {
    void **items;
    size_t count;
};

struct etcd_txn {
    struct arena arena;
    struct message_array compares;
    struct message_array success;
    struct message_array failure;
    bool is_invalid; /* an operation that is invalid in a transaction was added */
};

static void array_push(struct arena *arena, struct message_array *array, void *item)
{
    /* The capacity is implicit: the array is full when the count is 0 or a power of two. */
    if ((array->count & (array->count - 1)) == 0) {
        size_t cap = array->count == 0 ? 1 : array->count * 2;
        void **items = arena_alloc(arena, cap * sizeof(*items));
        if (array->count > 0) {
            memcpy((void *)items, (void *)array->items, array->count * sizeof(*items));
        }
        array->items = items;
    }
    array->items[array->count++] = item;
}

static void fill_txn_request(const struct etcd_txn *txn, Etcdserverpb__TxnRequest *out)
{
    out->compare = (Etcdserverpb__Compare **)(void *)txn->compares.items;
    out->n_compare = txn->compares.count;
    out->success = (Etcdserverpb__RequestOp **)(void *)txn->success.items;
    out->n_success = txn->success.count;
    out->failure = (Etcdserverpb__RequestOp **)(void *)txn->failure.items;
    out->n_failure = txn->failure.count;
}

struct etcd_txn *etcd_txn_new(void)
{
    struct etcd_txn *txn = NEW(struct etcd_txn);
    arena_init(&txn->arena);
    return txn;
}

void etcd_txn_if(struct etcd_txn *txn, const struct etcd_compare *compare)
{
    Etcdserverpb__Compare *message = pb_new(&txn->arena, &etcdserverpb__compare__descriptor);
    message->target = (Etcdserverpb__Compare__CompareTarget)compare->target;
    message->result = (Etcdserverpb__Compare__CompareResult)compare->relation;
    message->key = dup_bytes(&txn->arena, compare->key);
    message->range_end = dup_bytes(&txn->arena, compare->range_end);
    switch (compare->target) {
    case ETCD_VERSION:
        message->target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_VERSION;
        message->version = compare->number;
        break;
    case ETCD_CREATE:
        message->target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_CREATE_REVISION;
        message->create_revision = compare->number;
        break;
    case ETCD_MOD:
        message->target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_MOD_REVISION;
        message->mod_revision = compare->number;
        break;
    case ETCD_VALUE:
        message->target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_VALUE;
        message->value = dup_bytes(&txn->arena, compare->value);
        break;
    case ETCD_LEASE:
        message->target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_LEASE;
        message->lease = compare->number;
        break;
    }
    array_push(&txn->arena, &txn->compares, message);
}

static void add_op(struct etcd_txn *txn, struct message_array *list, const struct etcd_op *op)
{
    Etcdserverpb__RequestOp *message = pb_new(&txn->arena, &etcdserverpb__request_op__descriptor);
    if (op->kind == ETCD_GET) {
        message->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE;
        message->request_range = make_get(&txn->arena, op);
    } else if (op->kind == ETCD_PUT) {
        message->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
        message->request_put = make_put(&txn->arena, op);
    } else if (op->kind == ETCD_DELETE) {
        message->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE;
        message->request_delete_range = make_delete(&txn->arena, op);
    } else if (op->kind == ETCD_TXN && op->txn != NULL && op->txn != txn && !op->txn->is_invalid) {
        /* Deep-copy the nested transaction by encoding and decoding it, so that the caller may change or free it. */
        Etcdserverpb__TxnRequest inner = ETCDSERVERPB__TXN_REQUEST__INIT;
        fill_txn_request(op->txn, &inner);
        struct slice bytes = pb_encode_arena(&inner, &txn->arena);
        message->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN;
        enum err err = pb_decode_limits(&txn->arena, &etcdserverpb__txn_request__descriptor, bytes,
                                        PB_LIMITS_NONE, &message->request_txn, NULL);
        ASSERT(err == ERR_OK);
    } else {
        txn->is_invalid = true;
        return;
    }
    array_push(&txn->arena, list, message);
}

void etcd_txn_then(struct etcd_txn *txn, const struct etcd_op *op)
{
    add_op(txn, &txn->success, op);
}

void etcd_txn_else(struct etcd_txn *txn, const struct etcd_op *op)
{
    add_op(txn, &txn->failure, op);
}

void etcd_txn_free(struct etcd_txn **txn)
{
    if (*txn != NULL) {
        arena_fini(&(*txn)->arena);
        mem_free(*txn);
        *txn = NULL;
    }
}

/* ---- other requests, and dispatch by kind ---------------------------------------------------- */

static void *make_txn(struct arena *arena, const struct etcd_txn *txn)
{
    Etcdserverpb__TxnRequest *message = NULL;
    if (txn != NULL && !txn->is_invalid) {
        message = pb_new(arena, &etcdserverpb__txn_request__descriptor);
        fill_txn_request(txn, message);
    }
    return message;
}

static void *make_lease_grant(struct arena *arena, const struct etcd_op *op)
{
    Etcdserverpb__LeaseGrantRequest *request =
        pb_new(arena, &etcdserverpb__lease_grant_request__descriptor);
    request->id = op->lease;
    request->ttl = op->ttl_s;
    return request;
}

static void *make_lease_revoke(struct arena *arena, const struct etcd_op *op)
{
    Etcdserverpb__LeaseRevokeRequest *request =
        pb_new(arena, &etcdserverpb__lease_revoke_request__descriptor);
    request->id = op->lease;
    return request;
}

static void *make_lease_ttl(struct arena *arena, const struct etcd_op *op)
{
    Etcdserverpb__LeaseTimeToLiveRequest *request =
        pb_new(arena, &etcdserverpb__lease_time_to_live_request__descriptor);
    request->id = op->lease;
    request->keys = (op->flags & ETCD_ATTACHED_KEYS) != 0;
    return request;
}

static void *make_compact(struct arena *arena, const struct etcd_op *op)
{
    Etcdserverpb__CompactionRequest *request =
        pb_new(arena, &etcdserverpb__compaction_request__descriptor);
    request->revision = op->revision;
    request->physical = (op->flags & ETCD_PHYSICAL) != 0;
    return request;
}

/* Splits a comma-separated list. */
static char **split_commas(struct arena *arena, struct etcd_slice list, size_t *count_out)
{
    const char *at = arena_strndup(arena, list.data == NULL ? "" : list.data, list.len);
    size_t count = 0;
    char **items = arena_alloc(arena, (list.len + 1) * sizeof(*items));
    for (; *at != 0; at += strspn(at, ",")) {
        size_t len = strcspn(at, ",");
        items[count++] = arena_strndup(arena, at, len);
        at += len;
    }
    *count_out = count;
    return items;
}

static void *make_member_add(struct arena *arena, const struct etcd_op *op)
{
    Etcdserverpb__MemberAddRequest *request =
        pb_new(arena, &etcdserverpb__member_add_request__descriptor);
    request->peerurls = split_commas(arena, op->value, &request->n_peerurls);
    request->islearner = (op->flags & ETCD_LEARNER) != 0;
    return request;
}

static void *make_member_update(struct arena *arena, const struct etcd_op *op)
{
    Etcdserverpb__MemberUpdateRequest *request =
        pb_new(arena, &etcdserverpb__member_update_request__descriptor);
    request->id = op->member_id;
    request->peerurls = split_commas(arena, op->value, &request->n_peerurls);
    return request;
}

static void *make_member_remove(struct arena *arena, const struct etcd_op *op)
{
    Etcdserverpb__MemberRemoveRequest *request =
        pb_new(arena, &etcdserverpb__member_remove_request__descriptor);
    request->id = op->member_id;
    return request;
}

static void *make_member_promote(struct arena *arena, const struct etcd_op *op)
{
    Etcdserverpb__MemberPromoteRequest *request =
        pb_new(arena, &etcdserverpb__member_promote_request__descriptor);
    request->id = op->member_id;
    return request;
}

static void *make_member_list(struct arena *arena, const struct etcd_op *op)
{
    Etcdserverpb__MemberListRequest *request =
        pb_new(arena, &etcdserverpb__member_list_request__descriptor);
    request->linearizable = (op->flags & ETCD_SERIALIZABLE) == 0;
    return request;
}

static void *make_alarm(struct arena *arena, const struct etcd_op *op)
{
    Etcdserverpb__AlarmRequest *request = pb_new(arena, &etcdserverpb__alarm_request__descriptor);
    if (op->kind == ETCD_ALARM_DISARM) {
        request->action = ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__DEACTIVATE;
        request->memberid = op->member_id;
        request->alarm = (op->flags & ETCD_NOSPACE) != 0   ? ETCDSERVERPB__ALARM_TYPE__NOSPACE
                         : (op->flags & ETCD_CORRUPT) != 0 ? ETCDSERVERPB__ALARM_TYPE__CORRUPT
                                                           : ETCDSERVERPB__ALARM_TYPE__NONE;
    }
    return request;
}

static void *make_hash(struct arena *arena, const struct etcd_op *op)
{
    Etcdserverpb__HashKVRequest *request = pb_new(arena, &etcdserverpb__hash_kvrequest__descriptor);
    request->revision = op->revision;
    return request;
}

static void *make_move_leader(struct arena *arena, const struct etcd_op *op)
{
    Etcdserverpb__MoveLeaderRequest *request =
        pb_new(arena, &etcdserverpb__move_leader_request__descriptor);
    request->targetid = op->member_id;
    return request;
}

void *etcd__request(struct arena *arena, const struct etcd_op *op, enum method_id *method_out)
{
    switch (op->kind) {
    case ETCD_GET:
        *method_out = METHOD_RANGE;
        return make_get(arena, op);
    case ETCD_PUT:
        *method_out = METHOD_PUT;
        return make_put(arena, op);
    case ETCD_DELETE:
        *method_out = METHOD_DELETE;
        return make_delete(arena, op);
    case ETCD_TXN:
        *method_out = METHOD_TXN;
        return make_txn(arena, op->txn);
    case ETCD_COMPACT:
        *method_out = METHOD_COMPACT;
        return make_compact(arena, op);
    case ETCD_LEASE_GRANT:
        *method_out = METHOD_LEASE_GRANT;
        return make_lease_grant(arena, op);
    case ETCD_LEASE_REVOKE:
        *method_out = METHOD_LEASE_REVOKE;
        return make_lease_revoke(arena, op);
    case ETCD_LEASE_TTL:
        *method_out = METHOD_LEASE_TIME_TO_LIVE;
        return make_lease_ttl(arena, op);
    case ETCD_LEASE_RENEW: /* sent on the keep-alive stream; the message is only a placeholder */
        *method_out = METHOD_COUNT;
        return make_lease_revoke(arena, op);
    case ETCD_LEASE_LIST:
        *method_out = METHOD_LEASE_LIST;
        return pb_new(arena, &etcdserverpb__lease_leases_request__descriptor);
    case ETCD_MEMBER_LIST:
        *method_out = METHOD_MEMBER_LIST;
        return make_member_list(arena, op);
    case ETCD_MEMBER_ADD:
        *method_out = METHOD_MEMBER_ADD;
        return make_member_add(arena, op);
    case ETCD_MEMBER_REMOVE:
        *method_out = METHOD_MEMBER_REMOVE;
        return make_member_remove(arena, op);
    case ETCD_MEMBER_UPDATE:
        *method_out = METHOD_MEMBER_UPDATE;
        return make_member_update(arena, op);
    case ETCD_MEMBER_PROMOTE:
        *method_out = METHOD_MEMBER_PROMOTE;
        return make_member_promote(arena, op);
    case ETCD_ALARM_LIST:
        *method_out = METHOD_ALARM;
        return make_alarm(arena, op);
    case ETCD_ALARM_DISARM:
        *method_out = METHOD_ALARM;
        return make_alarm(arena, op);
    case ETCD_STATUS:
        *method_out = METHOD_STATUS;
        return pb_new(arena, &etcdserverpb__status_request__descriptor);
    case ETCD_HASH:
        *method_out = METHOD_HASH_KV;
        return make_hash(arena, op);
    case ETCD_DEFRAGMENT:
        *method_out = METHOD_DEFRAGMENT;
        return pb_new(arena, &etcdserverpb__defragment_request__descriptor);
    case ETCD_MOVE_LEADER:
        *method_out = METHOD_MOVE_LEADER;
        return make_move_leader(arena, op);
    case ETCD_AUTH_ENABLE:
    case ETCD_AUTH_DISABLE:
    case ETCD_USER_ADD:
    case ETCD_USER_DELETE:
    case ETCD_USER_PASSWORD:
    case ETCD_USER_GET:
    case ETCD_USER_LIST:
    case ETCD_USER_GRANT:
    case ETCD_USER_REVOKE:
    case ETCD_ROLE_ADD:
    case ETCD_ROLE_DELETE:
    case ETCD_ROLE_GET:
    case ETCD_ROLE_LIST:
    case ETCD_ROLE_GRANT:
    case ETCD_ROLE_REVOKE:
        return etcd__auth_request(arena, op, method_out);
    }
    return NULL;
}
