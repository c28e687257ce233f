/* Adds and removes the --namespace prefix (rewrite.h).
 *
 * Nested transactions are walked recursively: pb_decode() bounds their depth. */
#include "proxy/rewrite.h"

#include "client/client_rpc.h"
#include "codec/proto/pbwire.h"
#include "rpc.pb-c.h"

static ProtobufCBinaryData with_prefix(struct arena *arena, struct slice prefix,
                                       ProtobufCBinaryData key)
{
    uint8_t *bytes = arena_alloc(arena, prefix.len + key.len);
    memcpy(bytes, prefix.data, prefix.len);
    if (key.len > 0) {
        memcpy(bytes + prefix.len, key.data, key.len);
    }
    return (ProtobufCBinaryData){.len = prefix.len + key.len, .data = bytes};
}

/* Adds the prefix to both ends of a range. Unlike rewrite_range(), it also prefixes an empty key: in a transaction
 * that means the prefix itself, as in upstream's proxy. client/namespace_probe.h relies on that. */
static void prefix_range(struct arena *arena, struct slice prefix, ProtobufCBinaryData *key,
                         ProtobufCBinaryData *range_end)
{
    if (prefix.len == 0) {
        return;
    }
    *key = with_prefix(arena, prefix, *key);
    if (range_end->len == 1 && range_end->data[0] == 0) {
        *range_end = pb_binary(client_prefix_end(arena, prefix)); /* to the end of the namespace */
    } else if (range_end->len > 0) {
        *range_end = with_prefix(arena, prefix, *range_end);
    }
}

void rewrite_range(struct arena *arena, struct slice prefix, ProtobufCBinaryData *key,
                   ProtobufCBinaryData *range_end)
{
    if (key->len > 0) {
        prefix_range(arena, prefix, key, range_end);
    }
}

void rewrite_strip(struct slice prefix, ProtobufCBinaryData *key)
{
    if (key->len >= prefix.len) {
        key->data += prefix.len;
        key->len -= prefix.len;
    }
}

/* ---- requests -------------------------------------------------------------------------------- */

/* With --experimental-serializable-ordering, makes a read linearizable. */
static void apply_ordering(const struct rewriting *how, Etcdserverpb__RangeRequest *range)
{
    range->serializable = range->serializable && !how->is_ordered;
}

static void rewrite_txn_request(struct arena *arena, const struct rewriting *how,
                                Etcdserverpb__TxnRequest *txn);

static void rewrite_op(struct arena *arena, const struct rewriting *how,
                       Etcdserverpb__RequestOp *op)
{
    ProtobufCBinaryData none = {0};
    switch (op->request_case) {
    case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE:
        prefix_range(arena, how->prefix, &op->request_range->key, &op->request_range->range_end);
        apply_ordering(how, op->request_range);
        break;
    case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT:
        prefix_range(arena, how->prefix, &op->request_put->key, &none);
        break;
    case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE:
        prefix_range(arena, how->prefix, &op->request_delete_range->key,
                     &op->request_delete_range->range_end);
        break;
    case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN:
        rewrite_txn_request(arena, how, op->request_txn);
        break;
    case ETCDSERVERPB__REQUEST_OP__REQUEST__NOT_SET:
    case _ETCDSERVERPB__REQUEST_OP__REQUEST__CASE_IS_INT_SIZE:
        break;
    }
}

static void rewrite_txn_request(struct arena *arena, const struct rewriting *how,
                                Etcdserverpb__TxnRequest *txn)
{
    for (size_t i = 0; i < txn->n_compare; i++) {
        prefix_range(arena, how->prefix, &txn->compare[i]->key, &txn->compare[i]->range_end);
    }
    for (size_t i = 0; i < txn->n_success; i++) {
        rewrite_op(arena, how, txn->success[i]);
    }
    for (size_t i = 0; i < txn->n_failure; i++) {
        rewrite_op(arena, how, txn->failure[i]);
    }
}

FALLIBLE rewrite_request(struct arena *arena, const struct rewriting *how, enum rewrite_kind kind,
                         struct slice in, struct slice *out, struct errbuf *why)
{
    static const ProtobufCMessageDescriptor *const types[] = {
        [REWRITE_RANGE] = &etcdserverpb__range_request__descriptor,
        [REWRITE_PUT] = &etcdserverpb__put_request__descriptor,
        [REWRITE_DELETE] = &etcdserverpb__delete_range_request__descriptor,
        [REWRITE_TXN] = &etcdserverpb__txn_request__descriptor,
    };
    void *message = NULL;
    if ((how->prefix.len == 0 && !how->is_ordered) || kind == REWRITE_NONE ||
        kind == REWRITE_LEASE) {
        *out = in;
        return ERR_OK;
    }
    TRY(pb_decode(arena, types[kind], in, &message, why));
    if (kind == REWRITE_RANGE) {
        Etcdserverpb__RangeRequest *range = message;
        rewrite_range(arena, how->prefix, &range->key, &range->range_end);
        apply_ordering(how, range);
    } else if (kind == REWRITE_PUT) {
        Etcdserverpb__PutRequest *put = message;
        ProtobufCBinaryData none = {0};
        rewrite_range(arena, how->prefix, &put->key, &none);
    } else if (kind == REWRITE_DELETE) {
        Etcdserverpb__DeleteRangeRequest *range = message;
        rewrite_range(arena, how->prefix, &range->key, &range->range_end);
    } else {
        rewrite_txn_request(arena, how, message);
    }
    *out = pb_encode_arena(message, arena);
    return ERR_OK;
}

/* ---- replies --------------------------------------------------------------------------------- */

static void strip_kvs(struct slice prefix, Mvccpb__KeyValue **kvs, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        rewrite_strip(prefix, &kvs[i]->key);
    }
}

static void strip_txn_reply(struct slice prefix, Etcdserverpb__TxnResponse *txn)
{
    for (size_t i = 0; i < txn->n_responses; i++) {
        Etcdserverpb__ResponseOp *op = txn->responses[i];
        switch (op->response_case) {
        case ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_RANGE:
            strip_kvs(prefix, op->response_range->kvs, op->response_range->n_kvs);
            break;
        case ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_PUT:
            strip_kvs(prefix, &op->response_put->prev_kv, op->response_put->prev_kv != NULL);
            break;
        case ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_DELETE_RANGE:
            strip_kvs(prefix, op->response_delete_range->prev_kvs,
                      op->response_delete_range->n_prev_kvs);
            break;
        case ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_TXN:
            strip_txn_reply(prefix, op->response_txn);
            break;
        case ETCDSERVERPB__RESPONSE_OP__RESPONSE__NOT_SET:
        case _ETCDSERVERPB__RESPONSE_OP__RESPONSE__CASE_IS_INT_SIZE:
            break;
        }
    }
}

static void strip_lease_reply(struct slice prefix, Etcdserverpb__LeaseTimeToLiveResponse *lease)
{
    size_t count = 0;
    for (size_t i = 0; i < lease->n_keys; i++) {
        if (slice_starts(pb_bytes(lease->keys[i]), prefix)) {
            lease->keys[count] = lease->keys[i];
            rewrite_strip(prefix, &lease->keys[count++]);
        }
    }
    lease->n_keys = count; /* Keys outside the namespace are hidden. */
}

const ProtobufCMessageDescriptor *rewrite_reply_type(enum rewrite_kind kind)
{
    static const ProtobufCMessageDescriptor *const types[] = {
        [REWRITE_RANGE] = &etcdserverpb__range_response__descriptor,
        [REWRITE_PUT] = &etcdserverpb__put_response__descriptor,
        [REWRITE_DELETE] = &etcdserverpb__delete_range_response__descriptor,
        [REWRITE_TXN] = &etcdserverpb__txn_response__descriptor,
        [REWRITE_LEASE] = &etcdserverpb__lease_time_to_live_response__descriptor,
    };
    return types[kind];
}

/* Strips the keys of a RangeResponse while copying it in one pass, because decoding it into structures would cost
 * more than forwarding it. The output fits in in.len bytes: key-value pairs only shrink, and other fields are
 * copied. */
static FALLIBLE strip_range_reply(struct arena *arena, struct slice prefix, struct slice in,
                                  struct slice *out, struct errbuf *why)
{
    enum { KVS_FIELD = 2 };
    uint8_t *start = arena_alloc(arena, in.len);
    uint8_t *at = start;
    struct pbwire_iter it = pbwire_iter_init(in);
    struct pbwire_field field;
    for (const uint8_t *raw = it.next; pbwire_next(&it, &field); raw = it.next) {
        struct kv_row row;
        if (field.number != KVS_FIELD) {
            memcpy(at, raw, (size_t)(it.next - raw));
            at += it.next - raw;
            continue;
        }
        if (field.type != PBWIRE_BYTES || kv_row_decode(field.bytes, &row) != ERR_OK) {
            return errf(why, ERR_CORRUPT, "proto: RangeResponse has a malformed key-value pair");
        }
        row.key = row.key.len >= prefix.len ? slice_skip(row.key, prefix.len) : row.key;
        size_t len = kv_row_size(&row);
        ASSERT(len <= field.bytes.len);
        at = kv_row_put(pbwire_put_head(at, KVS_FIELD, len), &row);
    }
    *out = slice_of(start, (size_t)(at - start));
    return it.err == ERR_OK ? ERR_OK : errf(why, ERR_CORRUPT, "proto: RangeResponse is malformed");
}

FALLIBLE rewrite_reply(struct arena *arena, struct slice prefix, enum rewrite_kind kind,
                       struct slice in, struct slice *out, struct errbuf *why)
{
    void *message = NULL;
    if (prefix.len == 0 || kind == REWRITE_NONE) {
        *out = in;
        return ERR_OK;
    }
    if (kind == REWRITE_RANGE) {
        return strip_range_reply(arena, prefix, in, out, why);
    }
    TRY(pb_decode_limits(arena, rewrite_reply_type(kind), in, CLIENT_REPLY_LIMITS, &message, why));
    if (kind == REWRITE_PUT) {
        Etcdserverpb__PutResponse *put = message;
        strip_kvs(prefix, &put->prev_kv, put->prev_kv != NULL);
    } else if (kind == REWRITE_DELETE) {
        Etcdserverpb__DeleteRangeResponse *deleted = message;
        strip_kvs(prefix, deleted->prev_kvs, deleted->n_prev_kvs);
    } else if (kind == REWRITE_LEASE) {
        strip_lease_reply(prefix, message);
    } else {
        strip_txn_reply(prefix, message);
    }
    *out = pb_encode_arena(message, arena);
    return ERR_OK;
}
