/* Writes requests in protobuf's compact text format. The append_...() helpers write `name:value `, and omit a zero
 * or empty field. */
#include "machine/request_text.h"

#include "base/text/gotext.h"
#include "codec/proto/pb.h"

#include "rpc.pb-c.h"

static void append_bytes(struct buf *out, const char *name, ProtobufCBinaryData bytes)
{
    if (bytes.len > 0) {
        struct slice text = pb_bytes(bytes);
        buf_append_str(out, name);
        buf_append_byte(out, ':');
        go_quote(slice_of(text.data, MIN(text.len, REQUEST_TEXT_MAX)), out);
        buf_append_byte(out, ' ');
    }
}

static void append_int(struct buf *out, const char *name, int64_t number)
{
    if (number != 0) {
        buf_append_str(out, name);
        buf_append_byte(out, ':');
        buf_append_i64(out, number);
        buf_append_byte(out, ' ');
    }
}

static void append_bool(struct buf *out, const char *name, bool value)
{
    if (value) {
        buf_printf(out, "%s:true ", name);
    }
}

static void append_enum(struct buf *out, const char *name, const ProtobufCEnumDescriptor *type,
                        int number)
{
    const ProtobufCEnumValue *value = protobuf_c_enum_descriptor_get_value(type, number);
    if (number != 0 && value != NULL) {
        buf_printf(out, "%s:%s ", name, value->name);
    } else {
        append_int(out, name, number);
    }
}

static void range_text(const Etcdserverpb__RangeRequest *range, struct buf *out)
{
    append_bytes(out, "key", range->key);
    append_bytes(out, "range_end", range->range_end);
    append_int(out, "limit", range->limit);
    append_int(out, "revision", range->revision);
    append_enum(out, "sort_order", &etcdserverpb__range_request__sort_order__descriptor,
                (int)range->sort_order);
    append_enum(out, "sort_target", &etcdserverpb__range_request__sort_target__descriptor,
                (int)range->sort_target);
    append_bool(out, "serializable", range->serializable);
    append_bool(out, "keys_only", range->keys_only);
    append_bool(out, "count_only", range->count_only);
    append_int(out, "min_mod_revision", range->min_mod_revision);
    append_int(out, "max_mod_revision", range->max_mod_revision);
    append_int(out, "min_create_revision", range->min_create_revision);
    append_int(out, "max_create_revision", range->max_create_revision);
}

static void put_text(const Etcdserverpb__PutRequest *put, struct buf *out)
{
    append_bytes(out, "key", put->key);
    append_int(out, "value_size", (int64_t)put->value.len);
    append_int(out, "lease", put->lease);
    append_bool(out, "prev_kv", put->prev_kv);
    append_bool(out, "ignore_value", put->ignore_value);
    append_bool(out, "ignore_lease", put->ignore_lease);
}

static void delete_text(const Etcdserverpb__DeleteRangeRequest *delete, struct buf *out)
{
    append_bytes(out, "key", delete->key);
    append_bytes(out, "range_end", delete->range_end);
    append_bool(out, "prev_kv", delete->prev_kv);
}

/* Nested transactions are named, but their contents are omitted. */
static void ops_text(const char *name, Etcdserverpb__RequestOp **ops, size_t count, struct buf *out)
{
    for (size_t i = 0; i < count && out->len < REQUEST_TEXT_MAX; i++) {
        buf_printf(out, "%s:<", name);
        switch (ops[i]->request_case) {
        case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE:
            buf_append_str(out, "request_range:<");
            range_text(ops[i]->request_range, out);
            break;
        case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT:
            buf_append_str(out, "request_put:<");
            put_text(ops[i]->request_put, out);
            break;
        case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE:
            buf_append_str(out, "request_delete_range:<");
            delete_text(ops[i]->request_delete_range, out);
            break;
        case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN:
            buf_append_str(out, "request_txn:<");
            break;
        case ETCDSERVERPB__REQUEST_OP__REQUEST__NOT_SET:
        case _ETCDSERVERPB__REQUEST_OP__REQUEST__CASE_IS_INT_SIZE:
            buf_append_byte(out, '<');
            break;
        }
        buf_append_str(out, "> > ");
    }
}

static void txn_text(const Etcdserverpb__TxnRequest *txn, struct buf *out)
{
    for (size_t i = 0; i < txn->n_compare && out->len < REQUEST_TEXT_MAX; i++) {
        const Etcdserverpb__Compare *compare = txn->compare[i];
        buf_append_str(out, "compare:<");
        append_enum(out, "result", &etcdserverpb__compare__compare_result__descriptor,
                    (int)compare->result);
        append_enum(out, "target", &etcdserverpb__compare__compare_target__descriptor,
                    (int)compare->target);
        append_bytes(out, "key", compare->key);
        append_bytes(out, "range_end", compare->range_end);
        buf_append_str(out, "> ");
    }
    ops_text("success", txn->success, txn->n_success, out);
    ops_text("failure", txn->failure, txn->n_failure, out);
}

void request_text__range(const void *message, struct buf *out)
{
    range_text(message, out);
}

void request_text__txn_read(const void *message, struct buf *out)
{
    txn_text(message, out);
}

void request_text__put(const void *message, struct buf *out)
{
    buf_append_str(out, "put:<");
    put_text(message, out);
    buf_append_byte(out, '>');
}

void request_text__delete(const void *message, struct buf *out)
{
    buf_append_str(out, "delete_range:<");
    delete_text(message, out);
    buf_append_byte(out, '>');
}

void request_text__txn(const void *message, struct buf *out)
{
    buf_append_str(out, "txn:<");
    txn_text(message, out);
    buf_append_byte(out, '>');
}

void request_text__compact(const void *message, struct buf *out)
{
    const Etcdserverpb__CompactionRequest *compact = message;
    buf_append_str(out, "compaction:<");
    append_int(out, "revision", compact->revision);
    append_bool(out, "physical", compact->physical);
    buf_append_byte(out, '>');
}

void request_text__lease_grant(const void *message, struct buf *out)
{
    const Etcdserverpb__LeaseGrantRequest *grant = message;
    buf_append_str(out, "lease_grant:<");
    append_int(out, "ttl", grant->ttl);
    append_int(out, "id", grant->id);
    buf_append_byte(out, '>');
}

void request_text__lease_revoke(const void *message, struct buf *out)
{
    const Etcdserverpb__LeaseRevokeRequest *revoke = message;
    buf_append_str(out, "lease_revoke:<");
    append_int(out, "id", revoke->id);
    buf_append_byte(out, '>');
}

void request_text(enum request_kind kind, const void *message, struct buf *out)
{
    size_t start = out->len;
    const struct request_type *type = request_type(kind);
    if (type->text != NULL) {
        type->text(message, out);
    } else {
        buf_append_str(out, type->name);
    }
    if (out->len - start > REQUEST_TEXT_MAX) {
        out->len = start + REQUEST_TEXT_MAX;
        buf_append_str(out, "...");
    }
}
