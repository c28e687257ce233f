/* Judges a write by how much it can grow each prefix that has a quota.
 *
 * A write is rejected if it grows the bytes or the keys of a prefix, and the usage, the growth of this member's writes
 * in flight and its own growth together exceed that bound. Three estimates are tried, each closer than the last:
 *
 *   1. gross      the growth of every put in every branch; this decides nearly all writes in one pass
 *   2. worst      the branch that grows most, less what it shrinks and deletes
 *   3. predicted  the branch that the compares choose in this member's current state
 *
 * The last two could be used to grow without bound, so each has a guard. A deleted range pays for the puts of only
 * one write in flight (struct claim). After a prediction has let the usage grow, none is trusted until the usage is
 * within the quota again. */
#include "api/limits/limits_priv.h"

#include "codec/proto/pb.h"
#include "codec/proto/pbwire.h"

#include <inttypes.h>

/* A further delete pays for nothing, which can reject a Txn only while its prefix is full. */
#define CLAIMS_MAX 1024
/* This bounds the operations and claims that the closer estimates of one request look at, to about a millisecond.
 * Beyond it the gross estimate decides. */
#define ESTIMATE_STEPS_MAX 100000

struct claim {
    struct list link;
    struct claim *next; /* of the same reservation, the newest first */
    struct key_range keys;
    unsigned hidden; /* It is above 0 while the other branch of its Txn is estimated. */
};

struct judge {
    struct machine *machine;
    const struct server_request *request;
    const struct rule_list *quotas;
    struct loaded_rule *touched;
    /* The write will fail for lack of a permission. It must neither learn a tenant's usage nor reserve its space. */
    bool is_denied;
    struct reservation *reservation; /* of the quota that is being estimated */
    uint64_t steps;
};

/* ---- the table ------------------------------------------------------------------------------- */

void quotas__init(struct loaded_rule *rule)
{
    struct quota *quota = &rule->quota;
    struct buf *end = &quota->range_end;
    buf_append_slice(end, rule->rule.subject);
    while (end->len > 0 && end->data[end->len - 1] == 0xff) {
        end->len--;
    }
    if (end->len > 0) {
        end->data[end->len - 1]++;
    }
    quota->range.kind = end->len > 0 ? KEY_SPAN : KEY_FROM;
    quota->range.from = rule->rule.subject;
    quota->range.end = buf_slice(end);
    list_init(&quota->claims);
}

void quotas__fini(struct loaded_rule *rule)
{
    ASSERT(rule->quota.claim_count == 0);
    buf_fini(&rule->quota.range_end);
}

/* Returns the nearest of `rule` and its ancestors that covers `key`. */
static struct loaded_rule *covering(struct loaded_rule *rule, struct slice key)
{
    while (rule != NULL && !slice_starts(key, rule->rule.subject)) {
        rule = rule->quota.parent;
    }
    return rule;
}

/* In key order, every prefix of a key is an ancestor of the last quota that is not above that key. */
void quotas__link(const struct rule_list *quotas)
{
    for (size_t i = 0; i < quotas->count; i++) {
        struct loaded_rule *rule = quotas->items[i];
        rule->quota.parent = i == 0 ? NULL : covering(quotas->items[i - 1], rule->rule.subject);
    }
}

/* The keys of the rules count against no quota, so that a full one can be changed. */
struct key_count quotas__usage(const struct loaded_rule *rule)
{
    const struct mvcc *store = rule->state->machine->mvcc;
    struct key_count usage = mvcc_count(store, &rule->quota.range, 0);
    if (rule_is_key(rule->rule.subject)) {
        return (struct key_count){0};
    }
    if (slice_starts(SLICE(RULE_PREFIX), rule->rule.subject)) {
        const struct key_range rules = key_range_of(SLICE(RULE_PREFIX), SLICE(RULE_PREFIX_END));
        struct key_count own = mvcc_count(store, &rules, 0);
        usage.keys -= own.keys;
        usage.wire_bytes -= own.wire_bytes;
    }
    return usage;
}

/* ---- growth ---------------------------------------------------------------------------------- */

static struct growth growth_sum(struct growth a, struct growth b)
{
    return (struct growth){.bytes = a.bytes + b.bytes, .keys = a.keys + b.keys};
}

static struct growth growth_max(struct growth a, struct growth b)
{
    return (struct growth){.bytes = a.bytes > b.bytes ? a.bytes : b.bytes,
                           .keys = a.keys > b.keys ? a.keys : b.keys};
}

static struct growth growth_positive(struct growth growth)
{
    const struct growth none = {0};
    return growth_max(growth, none);
}

static int64_t stored_size(const struct kv_row *row)
{
    return (int64_t)keyindex_wire_len((uint32_t)kv_row_size(row));
}

/* An existing key is sized with its old metadata. Otherwise a value of the same length would count as growth
 * whenever a revision or a version needs one more byte. */
static struct growth put_growth(const struct machine *machine, const Etcdserverpb__PutRequest *put)
{
    struct kv_row row = {.key = pb_bytes(put->key), .value = pb_bytes(put->value)};
    struct key_version old;
    if (!mvcc_peek_version(machine->mvcc, row.key, &old)) {
        row.create_revision = row.mod_revision = mvcc_revision(machine->mvcc) + 1;
        row.version = 1;
        row.lease = put->lease;
        return (struct growth){.bytes = stored_size(&row), .keys = 1};
    }
    if (put->ignore_value) {
        return (struct growth){0};
    }
    row.create_revision = old.create;
    row.mod_revision = old.mod.main;
    row.version = old.version;
    (void)lessor_lease_of(machine->lessor, row.key, &row.lease);
    return (struct growth){.bytes = stored_size(&row) - (int64_t)keyindex_wire_len(old.row_len)};
}

static void add_gross_growth(void *ctx, const struct key_op *op)
{
    struct judge *judge = ctx;
    if (op->kind != KEY_OP_PUT || rule_is_key(op->keys.from)) {
        return;
    }
    struct loaded_rule *rule = covering(rules__floor(judge->quotas, op->keys.from), op->keys.from);
    if (rule == NULL) {
        return;
    }
    judge->is_denied |= !shape__may_write(judge->machine, judge->request, op->keys.from);
    struct growth growth = growth_positive(put_growth(judge->machine, op->message));
    for (; rule != NULL && growth.bytes > 0; rule = rule->quota.parent) {
        struct quota *quota = &rule->quota;
        if (!quota->is_touched) {
            quota->is_touched = true;
            quota->gross = (struct growth){0};
            quota->next_touched = judge->touched;
            judge->touched = rule;
        }
        quota->gross = growth_sum(quota->gross, growth);
    }
}

/* ---- the closer estimates -------------------------------------------------------------------- */

static bool ranges_overlap(const struct key_range *a, const struct key_range *b)
{
    return key_range_has(a, b->from) || key_range_has(b, a->from);
}

static bool claim(struct judge *judge, const struct key_range *keys)
{
    struct reservation *reservation = judge->reservation;
    struct quota *quota = &reservation->rule->quota;
    judge->steps += quota->claim_count;
    LIST_FOR_EACH (&quota->claims, link) {
        const struct claim *other = CONTAINER_OF(link, struct claim, link);
        if (other->hidden == 0 && ranges_overlap(&other->keys, keys)) {
            return false;
        }
    }
    if (quota->claim_count == CLAIMS_MAX) {
        return false;
    }
    struct claim *added = ARENA_NEW(judge->request->arena, struct claim);
    added->keys = *keys;
    added->next = reservation->claims;
    reservation->claims = added;
    list_add_tail(&quota->claims, &added->link);
    quota->claim_count++;
    return true;
}

static void drop_claims(struct reservation *reservation)
{
    for (; reservation->claims != NULL; reservation->claims = reservation->claims->next) {
        list_del(&reservation->claims->link);
        reservation->rule->quota.claim_count--;
    }
}

/* A delete without an end pays for nothing: it alone may cover a key that the same Txn puts (api/v3rpc/check.c). */
static struct growth delete_growth(struct judge *judge, const Etcdserverpb__DeleteRangeRequest *del)
{
    const struct key_range *prefix = &judge->reservation->rule->quota.range;
    struct key_range keys = key_range_of(pb_bytes(del->key), pb_bytes(del->range_end));
    if (keys.kind == KEY_FROM || rule_is_key(keys.from) || !ranges_overlap(&keys, prefix)) {
        return (struct growth){0};
    }
    if (keys.kind == KEY_SPAN && slice_cmp(keys.from, prefix->from) < 0) {
        keys.from = prefix->from;
    }
    if (keys.kind == KEY_SPAN && prefix->kind == KEY_SPAN && slice_cmp(keys.end, prefix->end) > 0) {
        keys.end = prefix->end;
    }
    struct key_count count = mvcc_count(judge->machine->mvcc, &keys, 0);
    if (count.keys == 0 || !claim(judge, &keys)) {
        return (struct growth){0};
    }
    return (struct growth){.bytes = -(int64_t)count.wire_bytes, .keys = -(int64_t)count.keys};
}

static struct growth txn_growth(struct judge *judge, const Etcdserverpb__TxnRequest *txn);

static struct growth branch_growth(struct judge *judge, Etcdserverpb__RequestOp *const *ops,
                                   size_t count)
{
    struct slice prefix = judge->reservation->rule->rule.subject;
    struct growth sum = {0};
    for (size_t i = 0; i < count && judge->steps++ < ESTIMATE_STEPS_MAX; i++) {
        const Etcdserverpb__RequestOp *op = ops[i];
        if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN) {
            sum = growth_sum(sum, txn_growth(judge, op->request_txn));
        } else if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE) {
            sum = growth_sum(sum, delete_growth(judge, op->request_delete_range));
        } else if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT &&
                   slice_starts(pb_bytes(op->request_put->key), prefix) &&
                   !rule_is_key(pb_bytes(op->request_put->key))) {
            sum = growth_sum(sum, put_growth(judge->machine, op->request_put));
        }
    }
    return sum;
}

static struct growth txn_growth(struct judge *judge, const Etcdserverpb__TxnRequest *txn)
{
    struct reservation *reservation = judge->reservation;
    enum compare_guess guess = txn->n_compare == 0 ? COMPARE_HOLDS : COMPARE_NOT_KNOWN;
    if (reservation->is_predicted) {
        judge->steps += txn->n_compare;
        guess = txn_exec_predict(judge->machine->mvcc, txn);
    }
    if (guess == COMPARE_FAILS) {
        return branch_growth(judge, txn->failure, txn->n_failure);
    }
    const struct claim *earlier = reservation->claims;
    struct growth success = branch_growth(judge, txn->success, txn->n_success);
    if (guess == COMPARE_HOLDS) {
        return success;
    }
    struct claim *newest = reservation->claims;
    for (struct claim *each = newest; each != earlier; each = each->next) {
        each->hidden++;
    }
    struct growth failure = branch_growth(judge, txn->failure, txn->n_failure);
    for (struct claim *each = newest; each != earlier; each = each->next) {
        each->hidden--;
    }
    return growth_max(success, failure);
}

/* ---- admission ------------------------------------------------------------------------------- */

static bool exceeds(const struct rule *rule, enum rule_bound bound, uint64_t used, int64_t more)
{
    return rule_has(rule, bound) && used + (uint64_t)more > rule->max[bound];
}

/* Returns the bound that the reservation would exceed, or RULE_BOUND_COUNT. */
static enum rule_bound exceeded_bound(const struct reservation *reservation)
{
    const struct rule *rule = &reservation->rule->rule;
    struct growth own = reservation->growth;
    struct growth all = growth_sum(own, reservation->rule->quota.in_flight);
    if (own.keys > 0 && exceeds(rule, RULE_MAX_KEYS, reservation->usage.keys, all.keys)) {
        return RULE_MAX_KEYS;
    }
    if (own.bytes > 0 && exceeds(rule, RULE_MAX_BYTES, reservation->usage.wire_bytes, all.bytes)) {
        return RULE_MAX_BYTES;
    }
    return RULE_BOUND_COUNT;
}

static void estimate_closer(struct judge *judge, struct reservation *reservation, bool is_predicted)
{
    drop_claims(reservation);
    judge->reservation = reservation;
    reservation->is_predicted = is_predicted;
    struct growth growth = growth_positive(txn_growth(judge, judge->request->message));
    reservation->growth =
        judge->steps < ESTIMATE_STEPS_MAX ? growth : reservation->rule->quota.gross;
}

/* Fills in the reservation, and returns the bound that it exceeds or RULE_BOUND_COUNT. */
static enum rule_bound estimate(struct judge *judge, struct reservation *reservation)
{
    const struct rule *rule = &reservation->rule->rule;
    struct quota *quota = &reservation->rule->quota;
    bool is_txn = judge->request->kind == REQUEST_TXN;
    reservation->usage = quotas__usage(reservation->rule);
    reservation->revision = mvcc_revision(judge->machine->mvcc);
    reservation->growth = quota->gross;
    if (!exceeds(rule, RULE_MAX_KEYS, reservation->usage.keys, 0) &&
        !exceeds(rule, RULE_MAX_BYTES, reservation->usage.wire_bytes, 0)) {
        quota->has_mispredicted = false;
    }
    if (is_txn && exceeded_bound(reservation) != RULE_BOUND_COUNT) {
        estimate_closer(judge, reservation, false);
    }
    if (is_txn && exceeded_bound(reservation) != RULE_BOUND_COUNT && !quota->has_mispredicted) {
        estimate_closer(judge, reservation, true);
    }
    return exceeded_bound(reservation);
}

static void explain(struct reservation *reservation, enum rule_bound bound, struct errbuf *why)
{
    struct loaded_rule *rule = reservation->rule;
    bool is_keys = bound == RULE_MAX_KEYS;
    (void)errf(why, ERR_NOSPACE,
               "etcdserver: quota exceeded: %s=%" PRIu64 " (%s): %" PRIu64 " used, %" PRId64
               " in flight, %" PRId64 " requested",
               rule_bound_flag(bound), rule->rule.max[bound], buf_cstr(&rule->name),
               is_keys ? reservation->usage.keys : reservation->usage.wire_bytes,
               is_keys ? rule->quota.in_flight.keys : rule->quota.in_flight.bytes,
               is_keys ? reservation->growth.keys : reservation->growth.bytes);
}

/* Returns false if the quota rejects. It adds to *list in either case. */
static bool reserve(struct judge *judge, const struct caller *caller, struct loaded_rule *rule,
                    struct reservation **list, struct errbuf *why)
{
    struct reservation *reservation = ARENA_NEW(judge->request->arena, struct reservation);
    reservation->rule = rules__ref(rule);
    reservation->next = *list;
    *list = reservation;
    enum rule_bound bound = estimate(judge, reservation);
    bool is_exceeded = bound != RULE_BOUND_COUNT;
    if (is_exceeded) {
        rules__count_excess(rule, bound, caller);
        explain(reservation, bound, why);
        reservation->is_predicted = false;
    }
    rule->quota.in_flight = growth_sum(rule->quota.in_flight, reservation->growth);
    return !is_exceeded || rule->rule.is_report_only;
}

bool quotas__admit(struct limit_state *state, const struct caller *caller,
                   const struct server_request *request, struct reservation **out,
                   struct errbuf *why)
{
    struct judge judge = {
        .machine = state->machine, .request = request, .quotas = &state->of[RULE_QUOTA]};
    bool is_admitted = true;
    *out = NULL;
    if (judge.quotas->count > 0 && request_is_write(request->kind)) {
        shape__each_op(request, add_gross_growth, &judge);
    }
    for (struct loaded_rule *rule = judge.touched; rule != NULL; rule = rule->quota.next_touched) {
        rule->quota.is_touched = false;
        is_admitted = is_admitted && (judge.is_denied || reserve(&judge, caller, rule, out, why));
    }
    if (!is_admitted) {
        quotas__release(*out, true);
        *out = NULL;
    }
    return is_admitted;
}

/* Without another write in between the prediction was right, although longer metadata may have added bytes. */
static bool has_grown_beyond(const struct reservation *reservation)
{
    if (mvcc_revision(reservation->rule->state->machine->mvcc) <= reservation->revision + 1) {
        return false;
    }
    struct key_count now = quotas__usage(reservation->rule);
    return (int64_t)(now.keys - reservation->usage.keys) > reservation->growth.keys ||
           (int64_t)(now.wire_bytes - reservation->usage.wire_bytes) > reservation->growth.bytes;
}

void quotas__release(struct reservation *reservations, bool has_succeeded)
{
    for (struct reservation *each = reservations; each != NULL; each = each->next) {
        struct quota *quota = &each->rule->quota;
        /* A write that was canceled or has timed out may still be applied. */
        if (each->is_predicted && (!has_succeeded || has_grown_beyond(each))) {
            quota->has_mispredicted = true;
        }
        quota->in_flight.bytes -= each->growth.bytes;
        quota->in_flight.keys -= each->growth.keys;
        ASSERT(quota->in_flight.bytes >= 0);
        ASSERT(quota->in_flight.keys >= 0);
        drop_claims(each);
        rules__unref(&each->rule);
    }
}
