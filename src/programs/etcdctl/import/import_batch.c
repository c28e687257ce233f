/* Batches of keys, and their adaptation to the server's limits. No API reports --max-txn-ops or
 * --max-request-bytes, so import halves a transaction that the server rejects. */
#include "programs/etcdctl/import/import_priv.h"

#include "codec/proto/pb.h"
#include "programs/common/output/readable.h"

#define KEY_COLUMNS 100

bool import__batch_fits(const struct import_batch *batch, const struct spool_entry *entry)
{
    return batch->count == 0 ||
           (batch->count < IMPORT_BATCH_KEYS &&
            batch->bytes + entry->key.len + entry->value.len <= IMPORT_BATCH_BYTES);
}

void import__batch_add(struct import_batch *batch, const struct spool_entry *entry)
{
    ASSERT(import__batch_fits(batch, entry));
    struct spool_entry *copy = &batch->entries[batch->count++];
    *copy = *entry;
    copy->key.data = arena_dup(&batch->arena, entry->key.data, entry->key.len);
    copy->value.data = arena_dup(&batch->arena, entry->value.data, entry->value.len);
    batch->bytes += entry->key.len + entry->value.len;
}

void import__batch_reset(struct import_batch *batch)
{
    arena_reset(&batch->arena);
    batch->count = 0;
    batch->bytes = 0;
}

bool import__is_too_large(const struct ctl_rpc *rpc)
{
    return strstr(rpc->error, "request is too large") != NULL ||
           strstr(rpc->error, "larger than max") != NULL;
}

bool import__is_over_quota(const struct ctl_rpc *rpc)
{
    return strstr(rpc->error, "etcdserver: quota exceeded") != NULL;
}

size_t import__retry_count(struct import *import, const struct ctl_rpc *rpc, size_t count)
{
    /* The limit on operations is remembered for later transactions; that on bytes depends on the values. */
    if (count > 1 && strstr(rpc->error, "too many operations in txn request") != NULL) {
        import->txn_keys_max = count / 2;
        return count / 2;
    }
    return import__is_too_large(rpc) ? count / 2 : 0;
}

/* Reads the keys of `entries` in one transaction, with a Range operation for each. */
static bool send_key_reads(struct ctl *ctl, const struct spool_entry *entries, size_t count,
                           struct arena *arena, struct ctl_rpc *rpc)
{
    Etcdserverpb__TxnRequest *txn = pb_new(arena, &etcdserverpb__txn_request__descriptor);
    txn->n_success = count;
    txn->success = arena_alloc(arena, count * sizeof(Etcdserverpb__RequestOp *));
    for (size_t i = 0; i < count; i++) {
        Etcdserverpb__RequestOp *op = pb_new(arena, &etcdserverpb__request_op__descriptor);
        op->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE;
        op->request_range = pb_new(arena, &etcdserverpb__range_request__descriptor);
        op->request_range->key = pb_binary(entries[i].key);
        txn->success[i] = op;
    }
    *rpc = (struct ctl_rpc){.method = METHOD_TXN,
                            .request = txn,
                            .is_idempotent = true,
                            .deadline = ctl__deadline(ctl),
                            .arena = arena};
    return ctl__call(ctl, ctl->client, rpc);
}

static int visit_read_results(struct ctl *ctl, const Etcdserverpb__TxnResponse *reply,
                              const struct spool_entry *entries, size_t count,
                              import_visit_fn *visit, void *ctx)
{
    int code = CTL_OK;
    for (size_t i = 0; i < count && code == CTL_OK; i++) {
        if (i >= reply->n_responses || reply->responses[i]->response_case !=
                                           ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_RANGE) {
            return ctl__fail(ctl, CTL_ERROR,
                             "invalid transaction response from the server: the result of a key "
                             "read is missing");
        }
        const Etcdserverpb__RangeResponse *range = reply->responses[i]->response_range;
        code = visit(ctx, &entries[i], range->n_kvs == 0 ? NULL : range->kvs[0]);
    }
    return code;
}

int import__look_up(struct import *import, const struct spool_entry *entries, size_t count,
                    import_visit_fn *visit, void *ctx)
{
    struct ctl *ctl = import->ctl;
    struct arena arena;
    size_t txn_size = import->txn_keys_max;
    int code = CTL_OK;
    arena_init(&arena);
    while (count > 0 && code == CTL_OK) {
        struct ctl_rpc rpc;
        txn_size = MIN(txn_size, count);
        arena_reset(&arena);
        if (send_key_reads(ctl, entries, txn_size, &arena, &rpc)) {
            code = visit_read_results(ctl, rpc.reply, entries, txn_size, visit, ctx);
            entries += txn_size;
            count -= txn_size;
        } else {
            txn_size = import__retry_count(import, &rpc, txn_size);
            code = txn_size > 0 ? CTL_OK : ctl__fail_text(ctl, CTL_ERROR, slice_str(rpc.error));
        }
    }
    arena_fini(&arena);
    return code;
}

const char *import__show_key(struct import *import, struct slice key)
{
    struct buf text = {0};
    readable_line(key, KEY_COLUMNS, &text);
    const char *copy = arena_printf(&import->ctl->arena, "%s", buf_cstr(&text));
    buf_fini(&text);
    return copy;
}

int import__spool_failed(struct import *import, const struct errbuf *why)
{
    return ctl__fail(import->ctl, CTL_IO,
                     "cannot buffer the import data in a temporary file: %s. Set TMPDIR to a "
                     "directory with free space",
                     why->text);
}
