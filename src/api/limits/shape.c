/* Classifies a request for limits: the keys that it touches, whether it may change the keys that store the rules
 * (RULE_PREFIX), whether it is exempt from rate limits, and its cost (struct demand).
 *
 * The recursion into a Txn is bounded by the depth that the decoder accepts from clients. */
#include "api/limits/limits_priv.h"

#include "codec/proto/pb.h"

/* An exemption that depends on a key's name holds only up to this size, so that it moves no bulk data. */
#define EXEMPT_BYTES_MAX 1024
/* An exempt write without a key has only a few numbers. A longer one has unknown fields, which would reach the Raft
 * log. */
#define KEYLESS_BYTES_MAX 64

static const char rule_prefix[] = RULE_PREFIX;
static const char rule_prefix_end[] = RULE_PREFIX_END;

/* ---- operations ------------------------------------------------------------------------------ */

static void visit_range(const Etcdserverpb__RangeRequest *range, key_op_fn *each, void *ctx)
{
    const struct key_op op = {
        KEY_OP_RANGE, key_range_of(pb_bytes(range->key), pb_bytes(range->range_end)), range};
    each(ctx, &op);
}

static void visit_put(const Etcdserverpb__PutRequest *put, key_op_fn *each, void *ctx)
{
    const struct key_op op = {KEY_OP_PUT, key_range_of(pb_bytes(put->key), SLICE_EMPTY), put};
    each(ctx, &op);
}

static void visit_delete(const Etcdserverpb__DeleteRangeRequest *del, key_op_fn *each, void *ctx)
{
    const struct key_op op = {KEY_OP_DELETE,
                              key_range_of(pb_bytes(del->key), pb_bytes(del->range_end)), del};
    each(ctx, &op);
}

static void visit_txn(const Etcdserverpb__TxnRequest *txn, key_op_fn *each, void *ctx)
{
    for (size_t i = 0; i < txn->n_compare; i++) {
        const Etcdserverpb__Compare *compare = txn->compare[i];
        const struct key_op op = {
            KEY_OP_COMPARE, key_range_of(pb_bytes(compare->key), pb_bytes(compare->range_end)),
            compare};
        each(ctx, &op);
    }
    for (size_t i = 0; i < txn->n_success + txn->n_failure; i++) {
        const Etcdserverpb__RequestOp *op =
            i < txn->n_success ? txn->success[i] : txn->failure[i - txn->n_success];
        if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE) {
            visit_range(op->request_range, each, ctx);
        } else if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT) {
            visit_put(op->request_put, each, ctx);
        } else if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE) {
            visit_delete(op->request_delete_range, each, ctx);
        } else if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN) {
            visit_txn(op->request_txn, each, ctx);
        }
    }
}

static bool is_txn(const struct server_request *request)
{
    return request->kind == REQUEST_TXN || request->kind == REQUEST_TXN_READ;
}

void shape__each_op(const struct server_request *request, key_op_fn *each, void *ctx)
{
    if (request->kind == REQUEST_RANGE) {
        visit_range(request->message, each, ctx);
    } else if (request->kind == REQUEST_PUT) {
        visit_put(request->message, each, ctx);
    } else if (request->kind == REQUEST_DELETE_RANGE) {
        visit_delete(request->message, each, ctx);
    } else if (is_txn(request)) {
        visit_txn(request->message, each, ctx);
    }
}

/* ---- the keys of the rules ------------------------------------------------------------------- */

/* Returns true if the range lies entirely under RULE_PREFIX. */
static bool has_only_rules(const struct key_range *keys)
{
    return rule_is_key(keys->from) &&
           (keys->kind == KEY_ONE ||
            (keys->kind == KEY_SPAN && slice_cmp(keys->end, slice_str(rule_prefix_end)) <= 0));
}

/* Returns true if a range of several keys includes a stored rule. An invalid rule does not count, so it blocks no
 * delete. Keys beyond RULES_MAX are not parsed, and count as rules. */
static bool has_stored_rule(struct limit_state *state, const struct key_range *keys)
{
    struct key_range common = key_range_of(slice_str(rule_prefix), slice_str(rule_prefix_end));
    if (slice_cmp(keys->from, common.from) > 0) {
        common.from = keys->from;
    }
    if (keys->kind == KEY_SPAN && slice_cmp(keys->end, common.end) < 0) {
        common.end = keys->end;
    }
    if (keys->kind == KEY_ONE || mvcc_count(state->machine->mvcc, &common, 0).keys == 0) {
        return false;
    }
    (void)rules__refresh(state);
    for (size_t i = 0; i < state->all.count; i++) {
        const struct loaded_rule *rule = state->all.items[i];
        if (rule->error == NULL && key_range_has(keys, buf_slice(&rule->key))) {
            return true;
        }
    }
    return state->keys_over_max > 0;
}

struct rule_changes {
    struct limit_state *state;
    bool targets_rules;          /* An operation writes only under RULE_PREFIX. */
    bool deletes_rules_in_range; /* A wider delete includes a rule. */
};

static void note_rule_change(void *ctx, const struct key_op *op)
{
    struct rule_changes *changes = ctx;
    if (op->kind != KEY_OP_PUT && op->kind != KEY_OP_DELETE) {
        return;
    }
    if (has_only_rules(&op->keys)) {
        changes->targets_rules = true;
    } else if (!changes->deletes_rules_in_range && has_stored_rule(changes->state, &op->keys)) {
        changes->deletes_rules_in_range = true;
    }
}

enum status shape__guard_rules(struct limit_state *state, struct server_request *request)
{
    struct rule_changes changes = {.state = state};
    if (request_is_write(request->kind)) {
        shape__each_op(request, note_rule_change, &changes);
    }
    if (!changes.targets_rules && !changes.deletes_rules_in_range) {
        return STATUS_OK;
    }
    /* Only an administrator may write rules, and nobody may delete them as part of a wider range. For such a delete,
     * a user who may write the prefix gets STATUS_DELETES_RULES too, which explains the problem better than
     * "permission denied". */
    enum status status = permit_admin(state->machine, &request->who);
    if (status != STATUS_OK &&
        (changes.targets_rules ||
         !shape__may_write(state->machine, request, slice_str(rule_prefix)))) {
        return status == STATUS_USER_EMPTY ? status : STATUS_PERMISSION_DENIED;
    }
    return changes.deletes_rules_in_range ? STATUS_DELETES_RULES : STATUS_OK;
}

/* ---- exemptions ------------------------------------------------------------------------------ */

/* Health checks, compaction and administration. A new kind of request is limited unless it is listed here. */
static const bool is_exempt_kind[REQUEST_KIND_COUNT] = {
    [REQUEST_STATUS] = true,      [REQUEST_ALARM] = true,       [REQUEST_ALARM_LIST] = true,
    [REQUEST_AUTH_STATUS] = true, [REQUEST_MEMBER_LIST] = true, [REQUEST_COMPACT] = true,
    [REQUEST_DEFRAGMENT] = true,  [REQUEST_MOVE_LEADER] = true, [REQUEST_DOWNGRADE] = true,
    [REQUEST_LEASE_RENEW] = true,
};

/* A summary of the operations of one request. */
struct op_summary {
    size_t counts[KEY_OP_DELETE + 1];
    size_t total;
    size_t rule_op_count;       /* operations that stay under RULE_PREFIX */
    size_t compaction_op_count; /* operations on the key through which kube-apiserver compacts */
    bool returns_rows;
    struct key_range deleted; /* by the last delete */
};

static void summarize_op(void *ctx, const struct key_op *op)
{
    struct op_summary *summary = ctx;
    summary->counts[op->kind]++;
    summary->total++;
    summary->rule_op_count += has_only_rules(&op->keys);
    summary->compaction_op_count +=
        op->keys.kind == KEY_ONE && slice_eq(op->keys.from, SLICE("compact_rev_key"));
    if (op->kind == KEY_OP_RANGE) {
        summary->returns_rows = true;
    } else if (op->kind == KEY_OP_PUT) {
        summary->returns_rows |= ((const Etcdserverpb__PutRequest *)op->message)->prev_kv != 0;
    } else if (op->kind == KEY_OP_DELETE) {
        summary->returns_rows |=
            ((const Etcdserverpb__DeleteRangeRequest *)op->message)->prev_kv != 0;
        summary->deleted = op->keys;
    }
}

bool shape__may_write(struct machine *machine, const struct server_request *request,
                      struct slice key)
{
    return permit_keys_recheck(machine, &request->who, AUTH_WRITE, key, SLICE_EMPTY) == STATUS_OK;
}

/* The precondition of an exempt write to `key`. A write that will be denied still goes through the Raft log, and
 * could be repeated forever, so it is never exempt. */
static bool is_small_and_permitted(struct machine *machine, const struct server_request *request,
                                   struct slice key)
{
    return request->encoded.len <= 2 * key.len + EXEMPT_BYTES_MAX &&
           shape__may_write(machine, request, key);
}

static bool is_small_or_absent(const struct machine *machine, struct slice key)
{
    struct key_version version;
    return !mvcc_peek_version(machine->mvcc, key, &version) || version.row_len <= EXEMPT_BYTES_MAX;
}

/* Returns true for the read of a health check. `etcdctl endpoint health` reads "health", and kube-apiserver "<its
 * prefix>/health", which does not exist. */
static bool is_health_check(const struct machine *machine, const Etcdserverpb__RangeRequest *range)
{
    const struct slice suffix = SLICE("/health");
    struct slice key = pb_bytes(range->key);
    struct key_version version;
    if (range->range_end.len > 0 || range->revision > 0) {
        return false;
    }
    if (slice_eq(key, SLICE("health"))) {
        return is_small_or_absent(machine, key);
    }
    return key.len >= suffix.len && slice_eq(slice_skip(key, key.len - suffix.len), suffix) &&
           !mvcc_peek_version(machine->mvcc, key, &version);
}

/* Returns true for an unlock or a resignation: the delete of one key that has a lease, either plain or as a Txn with
 * one compare of that key, which is predicted to hold. The exemption is safe because each such delete needs a put
 * before it, which is limited. */
static bool is_lock_release(struct machine *machine, const struct server_request *request,
                            const struct op_summary *summary)
{
    lease_id lease = 0;
    if (summary->counts[KEY_OP_DELETE] != 1 || summary->deleted.kind != KEY_ONE ||
        summary->total != 1 + summary->counts[KEY_OP_COMPARE] ||
        !lessor_lease_of(machine->lessor, summary->deleted.from, &lease) || lease == 0 ||
        summary->returns_rows || !is_small_and_permitted(machine, request, summary->deleted.from)) {
        return false;
    }
    if (request->kind == REQUEST_DELETE_RANGE) {
        return true;
    }
    const Etcdserverpb__TxnRequest *txn = request->message;
    return txn->n_compare == 1 && slice_eq(pb_bytes(txn->compare[0]->key), summary->deleted.from) &&
           txn->n_success == 1 &&
           txn->success[0]->request_case ==
               ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE &&
           txn_exec_predict(machine->mvcc, txn) == COMPARE_HOLDS;
}

/* Returns true for kube-apiserver's small Txn on "compact_rev_key". */
static bool is_compaction(struct machine *machine, const struct server_request *request,
                          const struct op_summary *summary)
{
    return request->kind == REQUEST_TXN && summary->compaction_op_count == summary->total &&
           summary->counts[KEY_OP_PUT] == 1 &&
           is_small_and_permitted(machine, request, SLICE("compact_rev_key")) &&
           is_small_or_absent(machine, SLICE("compact_rev_key"));
}

bool shape__is_compaction(struct machine *machine, const struct server_request *request)
{
    struct op_summary summary = {0};
    shape__each_op(request, summarize_op, &summary);
    return is_compaction(machine, request, &summary);
}

static bool is_exempt(struct machine *machine, const struct server_request *request,
                      const struct op_summary *summary)
{
    enum request_kind kind = request->kind;
    if (is_exempt_kind[kind]) {
        return !request_is_write(kind) || request->encoded.len <= KEYLESS_BYTES_MAX;
    }
    /* Administration is exempt when a member or an administrator sends it: membership changes, auth management and
     * access to the rules. UserGet is included because `etcdctl limit set` looks up the user of a rule. */
    if (request_changes_members(kind) || kind == REQUEST_USER_GET ||
        request_type(kind)->right == RIGHT_ADMIN_TWICE ||
        (summary->total > 0 && summary->rule_op_count == summary->total)) {
        return request->who.is_member || permit_admin(machine, &request->who) == STATUS_OK;
    }
    /* Revoking an existing lease is exempt if the user may write its first key, or it has no keys. */
    if (kind == REQUEST_LEASE_REVOKE) {
        const Etcdserverpb__LeaseRevokeRequest *revoke = request->message;
        struct slice key;
        return lessor_has(machine->lessor, revoke->id) &&
               request->encoded.len <= KEYLESS_BYTES_MAX &&
               (!lessor_first_key(machine->lessor, revoke->id, &key) ||
                shape__may_write(machine, request, key));
    }
    if (kind == REQUEST_RANGE) {
        return is_health_check(machine, request->message);
    }
    return is_compaction(machine, request, summary) || is_lock_release(machine, request, summary);
}

/* ---- cost ------------------------------------------------------------------------------------ */

static uint64_t count_txn_ops(const Etcdserverpb__TxnRequest *txn);

static uint64_t count_branch_ops(Etcdserverpb__RequestOp *const *ops, size_t count)
{
    uint64_t sum = 0;
    for (size_t i = 0; i < count; i++) {
        bool is_nested = ops[i]->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN;
        sum += is_nested ? count_txn_ops(ops[i]->request_txn) : 1;
    }
    return sum;
}

/* Returns the operations of the longer branch, and at least 1. */
static uint64_t count_txn_ops(const Etcdserverpb__TxnRequest *txn)
{
    uint64_t success = count_branch_ops(txn->success, txn->n_success);
    uint64_t failure = count_branch_ops(txn->failure, txn->n_failure);
    uint64_t longer = MAX(success, failure);
    return longer > 0 ? longer : 1;
}

struct byte_estimate {
    const struct machine *machine;
    uint64_t bytes;
};

/* Adds the present size of the key of a put with ignore_value, which stores and sends the old value again. */
static void add_kept_value(void *ctx, const struct key_op *op)
{
    struct byte_estimate *byte_estimate = ctx;
    if (op->kind == KEY_OP_PUT && ((const Etcdserverpb__PutRequest *)op->message)->ignore_value) {
        byte_estimate->bytes += mvcc_count(byte_estimate->machine->mvcc, &op->keys, 0).wire_bytes;
    }
}

struct demand shape__demand(struct machine *machine, const struct server_request *request)
{
    struct op_summary summary = {0};
    shape__each_op(request, summarize_op, &summary);
    if (is_exempt(machine, request, &summary)) {
        /* An exempt request costs nothing. But an unlock must not overtake the delayed writes of the lock's holder. */
        bool is_unlock = request->kind == REQUEST_LEASE_REVOKE ||
                         (summary.counts[KEY_OP_DELETE] > 0 && summary.rule_op_count == 0);
        return (struct demand){.is_ordered = is_unlock};
    }
    bool writes = request_is_write(request->kind);
    if (request->kind == REQUEST_V2) { /* A quorum read goes through the log too. */
        writes = strcmp(((const Etcdserverpb__Request *)request->message)->method, "QGET") != 0;
        summary.returns_rows = true; /* Even a failed comparison returns the value. */
    }
    struct byte_estimate written = {.machine = machine, .bytes = request->encoded.len};
    shape__each_op(request, add_kept_value, &written);
    return (struct demand){
        .bounds = RULE_BIT(RULE_REQUESTS) | RULE_BIT(RULE_CONNECTIONS) |
                  (writes ? RULE_BIT(RULE_WRITE_BYTES) : 0) |
                  (!writes || summary.returns_rows ? RULE_BIT(RULE_READ_BYTES) : 0),
        .requests = is_txn(request) ? count_txn_ops(request->message) : 1,
        .write_bytes = writes ? written.bytes : 0,
        .is_ordered = writes,
    };
}

/* Returns the row length of one key at `revision`, or 0. */
static uint64_t size_at(struct mvcc *store, const struct key_range *key, int64_t revision)
{
    struct mvcc_read read;
    struct key_version version;
    if (mvcc_read_open(store, key, revision, &read) != ERR_OK) {
        return 0;
    }
    uint64_t size = mvcc_read_key(&read, &version, NULL) ? version.row_len : 0;
    mvcc_read_close(&read);
    return size;
}

/* Adds the bytes that one operation is expected to return. The key index has sums only for the current revision, so
 * a range at an old revision is estimated by its present size. */
static void estimate_op(void *ctx, const struct key_op *op)
{
    struct byte_estimate *byte_estimate = ctx;
    if ((op->kind == KEY_OP_PUT && ((const Etcdserverpb__PutRequest *)op->message)->prev_kv) ||
        (op->kind == KEY_OP_DELETE &&
         ((const Etcdserverpb__DeleteRangeRequest *)op->message)->prev_kv)) {
        byte_estimate->bytes += mvcc_count(byte_estimate->machine->mvcc, &op->keys, 0).wire_bytes;
    }
    if (op->kind != KEY_OP_RANGE) {
        return;
    }
    const Etcdserverpb__RangeRequest *range = op->message;
    if (range->count_only) {
        return;
    }
    if (range->revision > 0 && op->keys.kind == KEY_ONE && !range->keys_only) {
        byte_estimate->bytes += size_at(byte_estimate->machine->mvcc, &op->keys, range->revision);
        return;
    }
    struct key_count count = mvcc_count(byte_estimate->machine->mvcc, &op->keys,
                                        range->limit > 0 ? (uint64_t)range->limit : 0);
    byte_estimate->bytes += range->keys_only ? count.keys * op->keys.from.len : count.wire_bytes;
}

uint64_t shape__estimate_read(struct machine *machine, const struct server_request *request)
{
    struct byte_estimate byte_estimate = {.machine = machine};
    struct slice value;
    if ((request->kind == REQUEST_V2 || request->kind == REQUEST_V2_READ) &&
        v2store_value(machine->v2,
                      pb_bytes(((const Etcdserverpb__Request *)request->message)->path), &value)) {
        return value.len;
    }
    shape__each_op(request, estimate_op, &byte_estimate);
    return byte_estimate.bytes;
}
