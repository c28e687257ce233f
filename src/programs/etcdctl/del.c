/* The command `etcdctl del`. */
#include "programs/etcdctl/commands.h"

#include "codec/proto/pb.h"
#include "programs/etcdctl/rules.h"

#define WARNING_DELAY_NS (2 * NS_PER_SEC)

/* Adds a copy of `whole` that deletes only [from, end) to the transaction, unless that range is empty. */
static void add_delete_op(struct arena *arena, Etcdserverpb__TxnRequest *txn,
                          const Etcdserverpb__DeleteRangeRequest *whole, struct slice from,
                          struct slice end)
{
    if (slice_cmp(from, end) < 0 || slice_eq(end, SLICE("\0"))) {
        Etcdserverpb__RequestOp *op = pb_new(arena, &etcdserverpb__request_op__descriptor);
        op->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE;
        op->request_delete_range = arena_dup(arena, whole, sizeof(*whole));
        op->request_delete_range->key = pb_binary(from);
        op->request_delete_range->range_end = pb_binary(end);
        txn->success[txn->n_success++] = op;
    }
}

/* Prints the deletions of a transaction as a single DeleteRange response. */
static int print_merged_responses(struct ctl *ctl, const Etcdserverpb__TxnResponse *reply)
{
    Etcdserverpb__DeleteRangeResponse sum = ETCDSERVERPB__DELETE_RANGE_RESPONSE__INIT;
    struct buf previous = {0};
    for (size_t i = 0; i < reply->n_responses; i++) {
        const Etcdserverpb__ResponseOp *op = reply->responses[i];
        if (op->response_case == ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_DELETE_RANGE) {
            const Etcdserverpb__DeleteRangeResponse *part = op->response_delete_range;
            sum.deleted += part->deleted;
            sum.n_prev_kvs += part->n_prev_kvs;
            buf_append(&previous, (const void *)part->prev_kvs, part->n_prev_kvs * sizeof(void *));
        }
    }
    sum.header = reply->header;
    sum.prev_kvs = (Mvccpb__KeyValue **)(void *)previous.data;
    int code = ctl__shown(ctl, print_del(&ctl->printer, &sum));
    buf_fini(&previous);
    return code;
}

/* Deletes the keys of the range before and after RULE_PREFIX, in one transaction. Rules (limits and quotas) are
 * stored under that prefix, and a member rejects the deletion of a range that includes them. */
static int delete_around_rules(struct ctl *ctl, const Etcdserverpb__DeleteRangeRequest *del)
{
    Etcdserverpb__RequestOp *parts[2];
    Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    struct ctl_rpc rpc = {.method = METHOD_TXN, .request = &txn};
    bool has_warned = false;
    txn.success = parts;
    add_delete_op(&ctl->arena, &txn, del, pb_bytes(del->key), SLICE(RULE_PREFIX));
    add_delete_op(&ctl->arena, &txn, del, SLICE(RULE_PREFIX_END), pb_bytes(del->range_end));
    /* Called only for its note that the rules are skipped. */
    (void)ctl__skips_rule(ctl, SLICE(RULE_PREFIX), &has_warned);
    int code = ctl__request(ctl, &rpc);
    return code == CTL_OK ? print_merged_responses(ctl, rpc.reply) : code;
}

/* Returns true if the range includes the keys of limits and quotas. Through a proxy with --namespace, the member may
 * see a different range than the client. */
static bool overlaps_rules(const Etcdserverpb__DeleteRangeRequest *del)
{
    struct slice end = pb_bytes(del->range_end);
    return slice_cmp(pb_bytes(del->key), SLICE(RULE_PREFIX_END)) < 0 &&
           (slice_cmp(end, SLICE(RULE_PREFIX)) > 0 || slice_eq(end, SLICE("\0")));
}

static int del_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    struct buf why = {0};
    Etcdserverpb__DeleteRangeRequest *del = NULL;
    int code = kv_op_del(&ctl->arena, call->flags, &del, &ctl->err, &why);
    if (code != CTL_OK) {
        return ctl__fail_buf(ctl, code, &why);
    }
    /* Parsing the arguments has produced a warning: give the user time to interrupt. */
    if (ctl->err.len > 0) {
        ctl__sleep(ctl, WARNING_DELAY_NS);
    }
    code = ctl__setup(ctl, call);
    if (overlaps_rules(del)) {
        ctl->options.log = NULL; /* The client would log the expected rejection as a failure. */
    }
    code = code == CTL_OK ? ctl__connect(ctl) : code;
    if (code != CTL_OK) {
        return code;
    }
    struct ctl_rpc rpc = {.method = METHOD_DELETE, .request = del, .deadline = ctl__deadline(ctl)};
    if (ctl__call(ctl, ctl->client, &rpc)) {
        return ctl__shown(ctl, print_del(&ctl->printer, rpc.reply));
    }
    if (rpc.type == STATUS_DELETES_RULES && overlaps_rules(del)) {
        return delete_around_rules(ctl, del);
    }
    return ctl__fail_text(ctl, CTL_ERROR, slice_str(rpc.error));
}

const struct command ctl__del_command = {
    .name = "del",
    .group = GROUP_KEYS,
    .use = "del [options] <key> [range_end]",
    .summary = "Deletes a key or a range of keys [key, range_end)",
    .example = "etcdctl del greeting\n"
               "etcdctl del config/ --prefix\n"
               "etcdctl del a n --range",
    FLAGS(kv_del_flags),
    .run = del_run,
};
