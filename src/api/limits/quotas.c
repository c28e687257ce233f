/* Admits or rejects a write by how much it can grow each key prefix that has a quota.
 *
 * Guarantee: the writes of this member never raise the usage above the larger of the quota and the usage before,
 * whichever of them are applied, in any order, with any outcome of their compares, and concurrently with any
 * deletes.
 *
 * An admitted write holds a "reservation" in each quota that its puts fall under, until its outcome is known. The
 * "ceiling" of a quota is its usage plus what each reserved put would add to the current state. No applied write
 * raises the ceiling, and the usage stays below it. A write is admitted if:
 *
 *   1. none of its puts adds anything; or
 *   2. the ceiling plus what its puts add is within the quota; or
 *   3. it is a Txn, and 1 or 2 holds for its net growth (puts less deletes), on the branch that grows most.
 *
 * For 3 the Txn takes a "claim" on each key or range whose present size it subtracts, so that no two writes count on
 * the same freed space. A claim fails if it overlaps another claim or a put in flight. While the claim lasts,
 * another write's put into that range counts with its whole size.
 *
 * The growth of a put has two measures: its "full" size, as if the key were new, and what it "adds", which is the
 * full size less the key's present size, and at least 0. Keys are counted exactly. Bytes miss the metadata that an
 * overwrite lengthens implicitly (sized_put()).
 *
 * The entry point is quotas__admit(), at the end of this file. */
#include "api/limits/limits_priv.h"

#include "codec/proto/pb.h"
#include "codec/proto/pbwire.h"

#include <inttypes.h>

/* The maximum number of claims per quota. Further keys or ranges are not subtracted from a Txn's growth, which can
 * reject it only while its prefix is full. */
#define CLAIMS_MAX 1024
/* Bounds the operations, claims and puts that one request examines, to about a millisecond. Beyond it nothing more
 * can be claimed, and every key counts as claimed by another write. */
#define STEPS_MAX 100000
/* With more puts in flight, the ceiling includes their whole size, because looking them up would take too long. */
#define LOOKUPS_MAX 8192

struct put {
    struct slice key;
    int64_t size; /* of the key-value pair that it stores, as the usage counts it */
};

struct claim {
    struct list link;
    struct claim *next; /* of the same reservation, the newest first */
    struct key_range keys;
    unsigned
        hide_count; /* Above 0, it is ignored: the other branch of its Txn is being estimated. */
};

/* What one write holds in one quota. struct quota has the sums of `full` and `pending` over its reservations. */
struct reservation {
    struct list link;
    struct reservation *next; /* of the same write */
    const struct quota_write *write;
    struct loaded_rule *rule; /* holds a reference */
    struct growth full;       /* the full sizes of the write's puts under this quota */
    struct growth pending;    /* what those puts add, as last measured */
    struct claim *claims;
};

/* The puts and reservations of one write. It may outlive its request, so it has copies of the keys. */
struct quota_write {
    struct list link;   /* in limit_state.abandoned or .covered, once it is abandoned */
    struct arena arena; /* holds everything that it points to */
    struct put *puts;   /* those under any quota */
    size_t put_count;
    struct reservation *reservations;
    struct share_write share;
    struct pace_slot slot; /* taken over from the request when it is abandoned */
};

/* The state of quotas__admit() for one request. */
struct quota_check {
    const struct limit_state *state;
    struct machine *machine;
    const struct server_request *request;
    struct loaded_rule *touched; /* the quotas of its puts, linked by quota.next_touched */
    /* The write will fail for lack of a permission. It must neither learn a tenant's usage nor reserve its space. */
    bool is_denied;
    size_t put_count;
    struct quota_write *write;
    struct reservation *reservation; /* of the quota that is being judged */
    uint64_t steps;                  /* work done so far; see STEPS_MAX */
};

/* ---- the table ------------------------------------------------------------------------------- */

void quotas__init(struct loaded_rule *rule)
{
    struct quota *quota = &rule->quota;
    struct buf *end = &quota->range_end;
    /* Compute the range end of the prefix, as clientv3.GetPrefixRangeEnd does. */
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
    list_init(&quota->reservations);
    list_init(&quota->claims);
}

void quotas__fini(struct loaded_rule *rule)
{
    ASSERT(rule->quota.put_count == 0);
    ASSERT(rule->quota.claim_count == 0);
    buf_fini(&rule->quota.range_end);
}

/* Returns the nearest of `rule` and its ancestors that covers `key`. */
static struct loaded_rule *nearest_covering(struct loaded_rule *rule, struct slice key)
{
    while (rule != NULL && !slice_starts(key, rule->rule.subject)) {
        rule = rule->quota.parent;
    }
    return rule;
}

struct loaded_rule *quotas__narrowest(const struct limit_state *state, struct slice key)
{
    return rule_is_key(key) ? NULL
                            : nearest_covering(rules__floor(&state->of[RULE_QUOTA], key), key);
}

/* Sets each quota's parent, searching from the previous quota. In key order, every prefix of a key is an ancestor of
 * the last quota that is not above that key. */
void quotas__link(const struct rule_list *quotas)
{
    for (size_t i = 0; i < quotas->count; i++) {
        struct loaded_rule *rule = quotas->items[i];
        rule->quota.parent =
            i == 0 ? NULL : nearest_covering(quotas->items[i - 1], rule->rule.subject);
    }
}

/* Returns the keys and bytes under the prefix. The keys of the rules count against no quota, so that a full one can
 * be changed. */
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

static struct growth growth_sub(struct growth a, struct growth b)
{
    return (struct growth){.bytes = a.bytes - b.bytes, .keys = a.keys - b.keys};
}

static struct growth growth_max(struct growth a, struct growth b)
{
    return (struct growth){.bytes = MAX(a.bytes, b.bytes), .keys = MAX(a.keys, b.keys)};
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

static struct growth present_size(const struct machine *machine, struct slice key)
{
    struct key_version old;
    if (!mvcc_peek_version(machine->mvcc, key, &old)) {
        return (struct growth){0};
    }
    return (struct growth){.bytes = (int64_t)keyindex_wire_len(old.row_len), .keys = 1};
}

/* Returns the key of a put, and the size that it will have in the store. An existing key is sized with its old
 * revisions and version. Otherwise a value of the same length would count as growth whenever one of them needs
 * another byte. */
static struct put sized_put(const struct machine *machine, const Etcdserverpb__PutRequest *put)
{
    struct kv_row row = {.key = pb_bytes(put->key), .value = pb_bytes(put->value)};
    struct key_version old;
    if (!mvcc_peek_version(machine->mvcc, row.key, &old)) {
        row.create_revision = row.mod_revision = mvcc_revision(machine->mvcc) + 1;
        row.version = 1;
        row.lease = put->lease;
        return (struct put){.key = row.key, .size = stored_size(&row)};
    }
    row.create_revision = old.create;
    row.mod_revision = old.mod.main;
    row.version = old.version;
    (void)lessor_lease_of(machine->lessor, row.key, &row.lease);
    /* With ignore_value, the old value stays. Its length is the old row less everything else in it. */
    int64_t kept_value_len =
        put->ignore_value ? (int64_t)old.row_len - (int64_t)kv_row_size(&row) : 0;
    row.lease = put->ignore_lease ? row.lease : put->lease;
    int64_t row_len = (int64_t)kv_row_size(&row) + MAX(kept_value_len, 0);
    return (struct put){.key = row.key, .size = (int64_t)keyindex_wire_len((uint32_t)row_len)};
}

static struct growth full_size(const struct put *put)
{
    return (struct growth){.bytes = put->size, .keys = 1};
}

static struct growth added_by(const struct machine *machine, const struct put *put)
{
    return growth_positive(growth_sub(full_size(put), present_size(machine, put->key)));
}

/* ---- claims ---------------------------------------------------------------------------------- */

static bool ranges_overlap(const struct key_range *a, const struct key_range *b)
{
    return key_range_has(a, b->from) || key_range_has(b, a->from);
}

/* Counts work against STEPS_MAX. Returns false once that is exceeded. */
static bool take_steps(struct quota_check *check, uint64_t steps)
{
    check->steps += steps;
    return check->steps <= STEPS_MAX;
}

/* Returns true if `keys` overlaps a claim, or if too few steps are left to find out. */
static bool is_claimed(struct quota_check *check, const struct quota *quota,
                       const struct key_range *keys)
{
    if (quota->claim_count > 0 && !take_steps(check, quota->claim_count)) {
        return true;
    }
    LIST_FOR_EACH (&quota->claims, link) {
        const struct claim *other = CONTAINER_OF(link, struct claim, link);
        if (other->hide_count == 0 && ranges_overlap(&other->keys, keys)) {
            return true;
        }
    }
    return false;
}

static bool has_put_in_flight(const struct quota *quota, const struct key_range *keys)
{
    LIST_FOR_EACH (&quota->reservations, link) {
        const struct quota_write *write = CONTAINER_OF(link, struct reservation, link)->write;
        for (size_t i = 0; i < write->put_count; i++) {
            if (key_range_has(keys, write->puts[i].key)) {
                return true;
            }
        }
    }
    return false;
}

static struct slice copy_key(struct quota_write *write, struct slice key)
{
    return key.len == 0 ? SLICE_EMPTY
                        : slice_of(arena_dup(&write->arena, key.data, key.len), key.len);
}

/* Claims `keys` for the write and returns their present size. Returns zero if they are empty or cannot be claimed. */
static struct growth claim(struct quota_check *check, const struct key_range *keys)
{
    const size_t bytes_per_step = 64;
    struct reservation *reservation = check->reservation;
    struct quota *quota = &reservation->rule->quota;
    struct key_count count = mvcc_count(check->machine->mvcc, keys, 0);
    if (count.keys == 0 || quota->claim_count == CLAIMS_MAX ||
        !take_steps(check, quota->put_count + (keys->from.len + keys->end.len) / bytes_per_step) ||
        is_claimed(check, quota, keys) || has_put_in_flight(quota, keys)) {
        return (struct growth){0};
    }
    struct claim *added = ARENA_NEW(&check->write->arena, struct claim);
    added->keys = *keys;
    added->keys.from = copy_key(check->write, keys->from);
    added->keys.end = copy_key(check->write, keys->end);
    added->next = reservation->claims;
    reservation->claims = added;
    list_add_tail(&quota->claims, &added->link);
    quota->claim_count++;
    return (struct growth){.bytes = (int64_t)count.wire_bytes, .keys = (int64_t)count.keys};
}

/* ---- the net growth of a Txn ----------------------------------------------------------------- */

/* Returns the net growth of a put: its full size, less the key's present size if the key can be claimed. */
static struct growth put_growth(struct quota_check *check, const Etcdserverpb__PutRequest *request)
{
    const struct put put = sized_put(check->machine, request);
    const struct key_range keys = key_range_of(put.key, SLICE_EMPTY);
    return growth_sub(full_size(&put), claim(check, &keys));
}

/* Returns the negative growth of a delete: the size of its keys under the prefix, if they can be claimed. */
static struct growth delete_growth(struct quota_check *check,
                                   const Etcdserverpb__DeleteRangeRequest *del)
{
    const struct growth none = {0};
    const struct key_range rules = key_range_of(SLICE(RULE_PREFIX), SLICE(RULE_PREFIX_END));
    const struct key_range *prefix = &check->reservation->rule->quota.range;
    struct key_range keys = key_range_of(pb_bytes(del->key), pb_bytes(del->range_end));
    if (ranges_overlap(&keys, &rules) || !ranges_overlap(&keys, prefix)) {
        return none;
    }
    /* Clip the deleted range to the quota's prefix. */
    if (keys.kind != KEY_ONE && slice_cmp(keys.from, prefix->from) < 0) {
        keys.from = prefix->from;
    }
    if (keys.kind != KEY_ONE && prefix->kind == KEY_SPAN &&
        (keys.kind == KEY_FROM || slice_cmp(keys.end, prefix->end) > 0)) {
        keys.kind = KEY_SPAN;
        keys.end = prefix->end;
    }
    return growth_sub(none, claim(check, &keys));
}

static struct growth txn_growth(struct quota_check *check, const Etcdserverpb__TxnRequest *txn);

static struct growth branch_growth(struct quota_check *check, Etcdserverpb__RequestOp *const *ops,
                                   size_t count)
{
    struct slice prefix = check->reservation->rule->rule.subject;
    struct growth sum = {0};
    for (size_t i = 0; i < count && take_steps(check, 1); i++) {
        const Etcdserverpb__RequestOp *op = ops[i];
        if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN) {
            sum = growth_sum(sum, txn_growth(check, op->request_txn));
        } else if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE) {
            sum = growth_sum(sum, delete_growth(check, op->request_delete_range));
        } else if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT &&
                   slice_starts(pb_bytes(op->request_put->key), prefix) &&
                   !rule_is_key(pb_bytes(op->request_put->key))) {
            sum = growth_sum(sum, put_growth(check, op->request_put));
        }
    }
    return sum;
}

/* Returns the net growth of the branch that grows most. */
static struct growth txn_growth(struct quota_check *check, const Etcdserverpb__TxnRequest *txn)
{
    struct reservation *reservation = check->reservation;
    const struct claim *earlier = reservation->claims;
    struct growth success = branch_growth(check, txn->success, txn->n_success);
    if (txn->n_compare == 0) {
        return success;
    }
    /* Only one branch runs, so both may claim the same keys. Hide the claims of the success branch meanwhile. */
    struct claim *newest = reservation->claims;
    for (struct claim *each = newest; each != earlier; each = each->next) {
        each->hide_count++;
    }
    struct growth failure = branch_growth(check, txn->failure, txn->n_failure);
    for (struct claim *each = newest; each != earlier; each = each->next) {
        each->hide_count--;
    }
    return growth_max(success, failure);
}

/* ---- writes in flight ------------------------------------------------------------------------ */

/* Sets the reservation's growths from the current state. */
static void measure_reservation(struct reservation *reservation)
{
    const struct loaded_rule *rule = reservation->rule;
    const struct quota_write *write = reservation->write;
    reservation->full = reservation->pending = (struct growth){0};
    for (size_t i = 0; i < write->put_count; i++) {
        const struct put *put = &write->puts[i];
        if (slice_starts(put->key, rule->rule.subject)) {
            reservation->full = growth_sum(reservation->full, full_size(put));
            reservation->pending =
                growth_sum(reservation->pending, added_by(rule->state->machine, put));
        }
    }
}

/* Returns the most that the writes in flight add. The result is cached until the revision or the usage changes; a
 * large Txn changes the usage first. */
static struct growth pending_growth(struct loaded_rule *rule, struct key_count usage)
{
    struct quota *quota = &rule->quota;
    int64_t revision = mvcc_revision(rule->state->machine->mvcc);
    if (quota->put_count > LOOKUPS_MAX) {
        return quota->full;
    }
    if (revision != quota->pending_revision || usage.keys != quota->pending_usage.keys ||
        usage.wire_bytes != quota->pending_usage.wire_bytes) {
        quota->pending_revision = revision;
        quota->pending_usage = usage;
        quota->pending = (struct growth){0};
        LIST_FOR_EACH (&quota->reservations, link) {
            struct reservation *each = CONTAINER_OF(link, struct reservation, link);
            measure_reservation(each);
            quota->pending = growth_sum(quota->pending, each->pending);
        }
    }
    return quota->pending;
}

/* Adds the reservation to its quota's list and sums. */
static void add_reservation(struct reservation *reservation)
{
    struct quota *quota = &reservation->rule->quota;
    measure_reservation(reservation);
    list_add_tail(&quota->reservations, &reservation->link);
    quota->put_count += reservation->write->put_count;
    quota->full = growth_sum(quota->full, reservation->full);
    quota->pending = growth_sum(quota->pending, reservation->pending);
}

/* Releases all reservations, claims and shares of the write, and frees it. */
static void write_free(struct quota_write *write)
{
    for (struct reservation *each = write->reservations; each != NULL; each = each->next) {
        struct quota *quota = &each->rule->quota;
        list_del(&each->link);
        quota->put_count -= write->put_count;
        quota->full = growth_sub(quota->full, each->full);
        quota->pending = growth_sub(quota->pending, each->pending);
        ASSERT(quota->pending.bytes >= 0);
        ASSERT(quota->pending.keys >= 0);
        for (; each->claims != NULL; each->claims = each->claims->next) {
            list_del(&each->claims->link);
            quota->claim_count--;
        }
        rules__unref(&each->rule);
    }
    shares__release(&write->share);
    arena_fini(&write->arena);
    mem_free(write);
}

/* ---- abandoned writes ------------------------------------------------------------------------ */

/* A write is "abandoned" if it is canceled or times out after Raft has accepted it. It may still be applied, without
 * any notification, so it keeps its reservations. But this member's proposals keep their order
 * (server/forwarding.h). So once a later proposal, the barrier, has been applied, the write has been applied or is
 * lost. The barrier is a request to list the alarms, which upstream etcd also sends through the Raft log. Submitting
 * it moves the writes from the list `abandoned` to `covered`, and its success frees those. */

static void free_writes(struct limit_state *state, struct list *writes)
{
    for (struct list *link = list_pop(writes); link != NULL; link = list_pop(writes)) {
        struct quota_write *write = CONTAINER_OF(link, struct quota_write, link);
        pacing__release(state, &write->slot);
        write_free(write);
    }
}

static void submit_barrier(struct limit_state *state);

/* Frees the covered writes on success. After success or a timeout, submits another barrier if writes remain. After
 * any other error, the next write under a quota does that, because retrying here could spin. */
static void barrier_done(struct server_request *request)
{
    struct limit_state *state = CONTAINER_OF(request, struct limit_state, barrier);
    state->is_barrier_in_flight = false;
    if (request->status == STATUS_OK) {
        free_writes(state, &state->covered);
    }
    if (request->status == STATUS_OK || request->status == STATUS_TIMEOUT ||
        request->status == STATUS_TIMEOUT_LEADER_FAILED ||
        request->status == STATUS_TIMEOUT_CONNECTION_LOST ||
        request->status == STATUS_TIMEOUT_TRANSFER) {
        submit_barrier(state);
    }
}

/* Does nothing if a barrier is in flight, or no write needs one. */
static void submit_barrier(struct limit_state *state)
{
    static const Etcdserverpb__AlarmRequest list_alarms = ETCDSERVERPB__ALARM_REQUEST__INIT;
    if (state->is_barrier_in_flight ||
        (list_empty(&state->abandoned) && list_empty(&state->covered))) {
        return;
    }
    while (!list_empty(&state->abandoned)) {
        list_add_tail(&state->covered, list_pop(&state->abandoned));
    }
    arena_reset(&state->barrier_arena);
    state->is_barrier_in_flight = true;
    state->barrier = (struct server_request){
        .kind = REQUEST_ALARM,
        .who = server_own_identity(state->server),
        .message = &list_alarms,
        .encoded = pb_encode_arena(&list_alarms, &state->barrier_arena),
        .arena = &state->barrier_arena,
        .started = loop_now(state->loop),
        .done = barrier_done,
    };
    server_submit(state->server, &state->barrier);
}

void quotas__complete(struct limit_state *state, struct quota_write *write, struct pace_slot *slot,
                      const struct server_request *request)
{
    /* The outcome is known if the write succeeded, never reached Raft, or was applied (began_at) and failed. */
    if (request->status == STATUS_OK || !request->is_in_raft || request->began_at != 0) {
        pacing__release(state, slot);
        write_free(write);
        return;
    }
    write->slot = *slot;
    *slot = (struct pace_slot){0};
    list_add_tail(&state->abandoned, &write->link);
    if (request->status != STATUS_STOPPED) {
        submit_barrier(state);
    }
}

void quotas__open(struct limit_state *state)
{
    list_init(&state->abandoned);
    list_init(&state->covered);
    arena_init(&state->barrier_arena);
}

void quotas__retry_barrier(struct limit_state *state)
{
    submit_barrier(state);
}

void quotas__close(struct limit_state *state)
{
    ASSERT(!state->is_barrier_in_flight);
    free_writes(state, &state->abandoned);
    free_writes(state, &state->covered);
    arena_fini(&state->barrier_arena);
}

/* ---- admission ------------------------------------------------------------------------------- */

/* Returns the narrowest quota of a put, or NULL. */
static struct loaded_rule *quota_of(const struct quota_check *check, const struct key_op *op)
{
    return op->kind == KEY_OP_PUT ? quotas__narrowest(check->state, op->keys.from) : NULL;
}

static void count_put(void *ctx, const struct key_op *op)
{
    struct quota_check *check = ctx;
    if (quota_of(check, op) != NULL) {
        check->put_count++;
        check->is_denied |= !shape__may_write(check->machine, check->request, op->keys.from);
    }
}

/* Records a put in the write, and adds its growth to `gross` of its quota and of all enclosing quotas. */
static void record_put(void *ctx, const struct key_op *op)
{
    struct quota_check *check = ctx;
    struct loaded_rule *rule = quota_of(check, op);
    if (rule == NULL) {
        return;
    }
    struct put *put = &check->write->puts[check->write->put_count++];
    *put = sized_put(check->machine, op->message);
    put->key = copy_key(check->write, put->key);
    shares__add_put(&check->write->share, &check->write->arena, rule, put->key.len,
                    (uint64_t)put->size);
    struct growth added = added_by(check->machine, put);
    for (; rule != NULL; rule = rule->quota.parent) {
        struct quota *quota = &rule->quota;
        if (!quota->is_touched) {
            quota->is_touched = true;
            quota->gross = (struct growth){0};
            quota->next_touched = check->touched;
            check->touched = rule;
        }
        quota->gross =
            growth_sum(quota->gross, is_claimed(check, quota, &op->keys) ? full_size(put) : added);
    }
}

/* The usage of a prefix, and what the other writes in flight and this write (`own`) can add to it. */
struct forecast {
    struct key_count usage;
    struct growth in_flight;
    struct growth own;
};

static bool exceeds(const struct rule *rule, enum rule_bound bound, uint64_t used, int64_t more)
{
    return rule_has(rule, bound) && used + (uint64_t)more > rule->max[bound];
}

/* Returns the bound that the write would exceed, or RULE_BOUND_COUNT. */
static enum rule_bound exceeded_bound(const struct rule *rule, const struct forecast *forecast)
{
    struct growth all = growth_sum(forecast->own, forecast->in_flight);
    if (forecast->own.keys > 0 && exceeds(rule, RULE_MAX_KEYS, forecast->usage.keys, all.keys)) {
        return RULE_MAX_KEYS;
    }
    if (forecast->own.bytes > 0 &&
        exceeds(rule, RULE_MAX_BYTES, forecast->usage.wire_bytes, all.bytes)) {
        return RULE_MAX_BYTES;
    }
    return RULE_BOUND_COUNT;
}

/* Estimates the growth of a prefix in up to three steps. Each is more precise and more expensive than the previous
 * one, and runs only if that one exceeds the quota: the writes in flight at their full size; at what they add; and a
 * Txn at its net growth. */
static struct forecast estimate(struct quota_check *check, struct loaded_rule *rule)
{
    struct forecast forecast = {
        .usage = quotas__usage(rule), .in_flight = rule->quota.full, .own = rule->quota.gross};
    if (exceeded_bound(&rule->rule, &forecast) != RULE_BOUND_COUNT) {
        forecast.in_flight = pending_growth(rule, forecast.usage);
    }
    if (exceeded_bound(&rule->rule, &forecast) != RULE_BOUND_COUNT &&
        check->request->kind == REQUEST_TXN) {
        struct growth net = growth_positive(txn_growth(check, check->request->message));
        forecast.own = check->steps <= STEPS_MAX ? net : forecast.own;
    }
    return forecast;
}

static void format_quota_error(struct loaded_rule *rule, const struct forecast *forecast,
                               enum rule_bound bound, struct errbuf *why)
{
    bool is_keys = bound == RULE_MAX_KEYS;
    (void)errf(why, ERR_NOSPACE,
               "etcdserver: quota exceeded: %s=%" PRIu64 " (%s): %" PRIu64 " used, %" PRId64
               " in flight, %" PRId64 " requested",
               rule_bound_flag(bound), rule->rule.max[bound], buf_cstr(&rule->name),
               is_keys ? forecast->usage.keys : forecast->usage.wire_bytes,
               is_keys ? forecast->in_flight.keys : forecast->in_flight.bytes,
               is_keys ? forecast->own.keys : forecast->own.bytes);
}

/* Checks the write against one quota. Returns false if the quota rejects. The write gets a reservation in either
 * case. */
static bool reserve(struct quota_check *check, const struct caller *caller,
                    struct loaded_rule *rule, struct errbuf *why)
{
    struct reservation *reservation = ARENA_NEW(&check->write->arena, struct reservation);
    reservation->rule = rules__ref(rule);
    reservation->write = check->write;
    reservation->next = check->write->reservations;
    check->write->reservations = check->reservation = reservation;
    const struct forecast forecast = estimate(check, rule);
    enum rule_bound bound = exceeded_bound(&rule->rule, &forecast);
    if (bound != RULE_BOUND_COUNT) {
        rules__count_exceeded(rule, bound, caller);
        format_quota_error(rule, &forecast, bound, why);
    }
    add_reservation(reservation);
    return bound == RULE_BOUND_COUNT || rule->rule.is_report_only;
}

bool quotas__admit(struct limit_state *state, const struct caller *caller,
                   const struct server_request *request, struct quota_write **out,
                   struct errbuf *why)
{
    struct quota_check check = {.state = state, .machine = state->machine, .request = request};
    bool is_admitted = true;
    *out = NULL;
    if (state->of[RULE_QUOTA].count > 0 && request_is_write(request->kind)) {
        shape__each_op(request, count_put, &check);
    }
    /* Quotas never block the Txn through which kube-apiserver compacts. */
    if (check.put_count == 0 || check.is_denied || shape__is_compaction(state->machine, request)) {
        return true;
    }
    submit_barrier(state);
    struct quota_write *write = check.write = NEW(struct quota_write);
    arena_init(&write->arena);
    write->puts = arena_alloc(&write->arena, check.put_count * sizeof(*write->puts));
    shape__each_op(request, record_put, &check);
    for (struct loaded_rule *rule = check.touched; rule != NULL; rule = rule->quota.next_touched) {
        rule->quota.is_touched = false;
        is_admitted = is_admitted && reserve(&check, caller, rule, why);
    }
    if (!is_admitted || !shares__admit(state, caller, &write->share, why)) {
        write_free(write);
        return false;
    }
    *out = write;
    return true;
}
