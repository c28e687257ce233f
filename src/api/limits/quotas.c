/* Judges a write by how much it can grow each prefix that has a quota.
 *
 * Guarantee: the writes of this member never raise the usage above the larger of the quota and the usage before,
 * whichever of them are applied, in any order, with any outcome of their compares, and concurrently with any
 * deletes.
 *
 * Every put in flight is recorded with its size. The ceiling is the usage, plus what each of those puts would add to
 * the current state. No applied write raises the ceiling, and the usage stays below it. A write is admitted if:
 *
 *   1. none of its puts adds anything; or
 *   2. the ceiling is within the quota with what its puts add; or
 *   3. it is a Txn, and 1 or 2 holds for its net growth, on the branch that grows most.
 *
 * For 3 the Txn claims each key or range whose present size it subtracts. That fails if it overlaps another claim or
 * a put in flight. While the claim lasts, a put in it adds its whole size. So no space pays for two writes.
 *
 * Keys are counted exactly. Bytes miss the metadata that an overwrite lengthens implicitly (put_of()). */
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
    int64_t size;
};

struct claim {
    struct list link;
    struct claim *next; /* of the same reservation, the newest first */
    struct key_range keys;
    unsigned hidden; /* It is above 0 while the other branch of its Txn is estimated. */
};

/* A write's share in the fields of the same names in struct quota. */
struct reservation {
    struct list link;
    struct reservation *next; /* of the same write */
    const struct quota_write *write;
    struct loaded_rule *rule; /* holds a reference */
    struct growth full;
    struct growth pending;
    struct claim *claims;
};

/* The puts and reservations of one write. It may outlive its request, so it has copies of the keys. */
struct quota_write {
    struct list link;   /* once it is abandoned */
    struct arena arena; /* holds everything that it points to */
    struct put *puts;   /* those under any quota */
    size_t put_count;
    struct reservation *reservations;
    struct share_write share;
    struct pace_slot slot; /* once it is abandoned */
};

/* The state of quotas__admit() for one request. */
struct judge {
    const struct limit_state *state;
    struct machine *machine;
    const struct server_request *request;
    struct loaded_rule *touched;
    /* The write will fail for lack of a permission. It must neither learn a tenant's usage nor reserve its space. */
    bool is_denied;
    size_t put_count;
    struct quota_write *write;
    struct reservation *reservation; /* of the quota that is being judged */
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
static struct loaded_rule *covering(struct loaded_rule *rule, struct slice key)
{
    while (rule != NULL && !slice_starts(key, rule->rule.subject)) {
        rule = rule->quota.parent;
    }
    return rule;
}

struct loaded_rule *quotas__narrowest(const struct limit_state *state, struct slice key)
{
    return rule_is_key(key) ? NULL : covering(rules__floor(&state->of[RULE_QUOTA], key), key);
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

static struct growth growth_less(struct growth a, struct growth b)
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

/* An existing key is sized with its old revisions and version. Otherwise a value of the same length would count as
 * growth whenever one of them needs another byte. */
static struct put put_of(const struct machine *machine, const Etcdserverpb__PutRequest *put)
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
    int64_t kept = put->ignore_value ? (int64_t)old.row_len - (int64_t)kv_row_size(&row) : 0;
    row.lease = put->ignore_lease ? row.lease : put->lease;
    int64_t row_len = (int64_t)kv_row_size(&row) + MAX(kept, 0);
    return (struct put){.key = row.key, .size = (int64_t)keyindex_wire_len((uint32_t)row_len)};
}

static struct growth full_size(const struct put *put)
{
    return (struct growth){.bytes = put->size, .keys = 1};
}

static struct growth added_by(const struct machine *machine, const struct put *put)
{
    return growth_positive(growth_less(full_size(put), present_size(machine, put->key)));
}

/* ---- claims ---------------------------------------------------------------------------------- */

static bool ranges_overlap(const struct key_range *a, const struct key_range *b)
{
    return key_range_has(a, b->from) || key_range_has(b, a->from);
}

static bool take_steps(struct judge *judge, uint64_t steps)
{
    judge->steps += steps;
    return judge->steps <= STEPS_MAX;
}

static bool is_claimed(struct judge *judge, const struct quota *quota, const struct key_range *keys)
{
    if (quota->claim_count > 0 && !take_steps(judge, quota->claim_count)) {
        return true;
    }
    LIST_FOR_EACH (&quota->claims, link) {
        const struct claim *other = CONTAINER_OF(link, struct claim, link);
        if (other->hidden == 0 && ranges_overlap(&other->keys, keys)) {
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

static struct slice keep(struct quota_write *write, struct slice key)
{
    return key.len == 0 ? SLICE_EMPTY
                        : slice_of(arena_dup(&write->arena, key.data, key.len), key.len);
}

/* Returns the present size of `keys` if they could be claimed, else nothing. */
static struct growth claim(struct judge *judge, const struct key_range *keys)
{
    const size_t bytes_per_step = 64;
    struct reservation *reservation = judge->reservation;
    struct quota *quota = &reservation->rule->quota;
    struct key_count count = mvcc_count(judge->machine->mvcc, keys, 0);
    if (count.keys == 0 || quota->claim_count == CLAIMS_MAX ||
        !take_steps(judge, quota->put_count + (keys->from.len + keys->end.len) / bytes_per_step) ||
        is_claimed(judge, quota, keys) || has_put_in_flight(quota, keys)) {
        return (struct growth){0};
    }
    struct claim *added = ARENA_NEW(&judge->write->arena, struct claim);
    added->keys = *keys;
    added->keys.from = keep(judge->write, keys->from);
    added->keys.end = keep(judge->write, keys->end);
    added->next = reservation->claims;
    reservation->claims = added;
    list_add_tail(&quota->claims, &added->link);
    quota->claim_count++;
    return (struct growth){.bytes = (int64_t)count.wire_bytes, .keys = (int64_t)count.keys};
}

/* ---- the net growth of a Txn ----------------------------------------------------------------- */

static struct growth put_growth(struct judge *judge, const Etcdserverpb__PutRequest *request)
{
    const struct put put = put_of(judge->machine, request);
    const struct key_range keys = key_range_of(put.key, SLICE_EMPTY);
    return growth_less(full_size(&put), claim(judge, &keys));
}

static struct growth delete_growth(struct judge *judge, const Etcdserverpb__DeleteRangeRequest *del)
{
    const struct growth none = {0};
    const struct key_range rules = key_range_of(SLICE(RULE_PREFIX), SLICE(RULE_PREFIX_END));
    const struct key_range *prefix = &judge->reservation->rule->quota.range;
    struct key_range keys = key_range_of(pb_bytes(del->key), pb_bytes(del->range_end));
    if (ranges_overlap(&keys, &rules) || !ranges_overlap(&keys, prefix)) {
        return none;
    }
    if (keys.kind != KEY_ONE && slice_cmp(keys.from, prefix->from) < 0) {
        keys.from = prefix->from;
    }
    if (keys.kind != KEY_ONE && prefix->kind == KEY_SPAN &&
        (keys.kind == KEY_FROM || slice_cmp(keys.end, prefix->end) > 0)) {
        keys.kind = KEY_SPAN;
        keys.end = prefix->end;
    }
    return growth_less(none, claim(judge, &keys));
}

static struct growth txn_growth(struct judge *judge, const Etcdserverpb__TxnRequest *txn);

static struct growth branch_growth(struct judge *judge, Etcdserverpb__RequestOp *const *ops,
                                   size_t count)
{
    struct slice prefix = judge->reservation->rule->rule.subject;
    struct growth sum = {0};
    for (size_t i = 0; i < count && take_steps(judge, 1); i++) {
        const Etcdserverpb__RequestOp *op = ops[i];
        if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN) {
            sum = growth_sum(sum, txn_growth(judge, op->request_txn));
        } else if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE) {
            sum = growth_sum(sum, delete_growth(judge, op->request_delete_range));
        } else if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT &&
                   slice_starts(pb_bytes(op->request_put->key), prefix) &&
                   !rule_is_key(pb_bytes(op->request_put->key))) {
            sum = growth_sum(sum, put_growth(judge, op->request_put));
        }
    }
    return sum;
}

static struct growth txn_growth(struct judge *judge, const Etcdserverpb__TxnRequest *txn)
{
    struct reservation *reservation = judge->reservation;
    const struct claim *earlier = reservation->claims;
    struct growth success = branch_growth(judge, txn->success, txn->n_success);
    if (txn->n_compare == 0) {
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

/* ---- writes in flight ------------------------------------------------------------------------ */

/* Sets the reservation's growths from the current state. */
static void measure(struct reservation *reservation)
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

/* Returns the most that the writes in flight add. The usage is compared too, because a large Txn changes it
 * before it changes the revision. */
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
            measure(each);
            quota->pending = growth_sum(quota->pending, each->pending);
        }
    }
    return quota->pending;
}

static void hold(struct reservation *reservation)
{
    struct quota *quota = &reservation->rule->quota;
    measure(reservation);
    list_add_tail(&quota->reservations, &reservation->link);
    quota->put_count += reservation->write->put_count;
    quota->full = growth_sum(quota->full, reservation->full);
    quota->pending = growth_sum(quota->pending, reservation->pending);
}

static void write_free(struct quota_write *write)
{
    for (struct reservation *each = write->reservations; each != NULL; each = each->next) {
        struct quota *quota = &each->rule->quota;
        list_del(&each->link);
        quota->put_count -= write->put_count;
        quota->full = growth_less(quota->full, each->full);
        quota->pending = growth_less(quota->pending, each->pending);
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

/* A write that is canceled or times out after Raft has accepted it may still be applied, without any notification.
 * But this member's proposals keep their order (server/forwarding.h). So once a later proposal, the barrier, has
 * been applied, the write has been applied or is lost. The barrier is a request to list the alarms, which upstream
 * etcd also sends through the Raft log. */

static void free_writes(struct limit_state *state, struct list *writes)
{
    for (struct list *link = list_pop(writes); link != NULL; link = list_pop(writes)) {
        struct quota_write *write = CONTAINER_OF(link, struct quota_write, link);
        pacing__release(state, &write->slot);
        write_free(write);
    }
}

static void submit_barrier(struct limit_state *state);

/* If the barrier was rejected, the next write under a quota submits it again, because retrying here could spin. */
static void barrier_done(struct server_request *request)
{
    struct limit_state *state = CONTAINER_OF(request, struct limit_state, barrier);
    state->is_barrier_out = false;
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

static void submit_barrier(struct limit_state *state)
{
    static const Etcdserverpb__AlarmRequest list_alarms = ETCDSERVERPB__ALARM_REQUEST__INIT;
    if (state->is_barrier_out || (list_empty(&state->abandoned) && list_empty(&state->covered))) {
        return;
    }
    while (!list_empty(&state->abandoned)) {
        list_add_tail(&state->covered, list_pop(&state->abandoned));
    }
    arena_reset(&state->barrier_arena);
    state->is_barrier_out = true;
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
    ASSERT(!state->is_barrier_out);
    free_writes(state, &state->abandoned);
    free_writes(state, &state->covered);
    arena_fini(&state->barrier_arena);
}

/* ---- admission ------------------------------------------------------------------------------- */

/* Returns the narrowest quota of a put, or NULL. */
static struct loaded_rule *quota_of(const struct judge *judge, const struct key_op *op)
{
    return op->kind == KEY_OP_PUT ? quotas__narrowest(judge->state, op->keys.from) : NULL;
}

static void count_put(void *ctx, const struct key_op *op)
{
    struct judge *judge = ctx;
    if (quota_of(judge, op) != NULL) {
        judge->put_count++;
        judge->is_denied |= !shape__may_write(judge->machine, judge->request, op->keys.from);
    }
}

static void record_put(void *ctx, const struct key_op *op)
{
    struct judge *judge = ctx;
    struct loaded_rule *rule = quota_of(judge, op);
    if (rule == NULL) {
        return;
    }
    struct put *put = &judge->write->puts[judge->write->put_count++];
    *put = put_of(judge->machine, op->message);
    put->key = keep(judge->write, put->key);
    shares__add_put(&judge->write->share, &judge->write->arena, rule, put->key.len,
                    (uint64_t)put->size);
    struct growth added = added_by(judge->machine, put);
    for (; rule != NULL; rule = rule->quota.parent) {
        struct quota *quota = &rule->quota;
        if (!quota->is_touched) {
            quota->is_touched = true;
            quota->gross = (struct growth){0};
            quota->next_touched = judge->touched;
            judge->touched = rule;
        }
        quota->gross =
            growth_sum(quota->gross, is_claimed(judge, quota, &op->keys) ? full_size(put) : added);
    }
}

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
 * one, and runs only if that one exceeds the quota. */
static struct forecast estimate(struct judge *judge, struct loaded_rule *rule)
{
    struct forecast forecast = {
        .usage = quotas__usage(rule), .in_flight = rule->quota.full, .own = rule->quota.gross};
    if (exceeded_bound(&rule->rule, &forecast) != RULE_BOUND_COUNT) {
        forecast.in_flight = pending_growth(rule, forecast.usage);
    }
    if (exceeded_bound(&rule->rule, &forecast) != RULE_BOUND_COUNT &&
        judge->request->kind == REQUEST_TXN) {
        struct growth net = growth_positive(txn_growth(judge, judge->request->message));
        forecast.own = judge->steps <= STEPS_MAX ? net : forecast.own;
    }
    return forecast;
}

static void explain(struct loaded_rule *rule, const struct forecast *forecast,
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

/* Returns false if the quota rejects. The write gets a reservation in either case. */
static bool reserve(struct judge *judge, const struct caller *caller, struct loaded_rule *rule,
                    struct errbuf *why)
{
    struct reservation *reservation = ARENA_NEW(&judge->write->arena, struct reservation);
    reservation->rule = rules__ref(rule);
    reservation->write = judge->write;
    reservation->next = judge->write->reservations;
    judge->write->reservations = judge->reservation = reservation;
    const struct forecast forecast = estimate(judge, rule);
    enum rule_bound bound = exceeded_bound(&rule->rule, &forecast);
    if (bound != RULE_BOUND_COUNT) {
        rules__count_excess(rule, bound, caller);
        explain(rule, &forecast, bound, why);
    }
    hold(reservation);
    return bound == RULE_BOUND_COUNT || rule->rule.is_report_only;
}

bool quotas__admit(struct limit_state *state, const struct caller *caller,
                   const struct server_request *request, struct quota_write **out,
                   struct errbuf *why)
{
    struct judge judge = {.state = state, .machine = state->machine, .request = request};
    bool is_admitted = true;
    *out = NULL;
    if (state->of[RULE_QUOTA].count > 0 && request_is_write(request->kind)) {
        shape__each_op(request, count_put, &judge);
    }
    if (judge.put_count == 0 || judge.is_denied || shape__is_compaction(state->machine, request)) {
        return true;
    }
    submit_barrier(state);
    struct quota_write *write = judge.write = NEW(struct quota_write);
    arena_init(&write->arena);
    write->puts = arena_alloc(&write->arena, judge.put_count * sizeof(*write->puts));
    shape__each_op(request, record_put, &judge);
    for (struct loaded_rule *rule = judge.touched; rule != NULL; rule = rule->quota.next_touched) {
        rule->quota.is_touched = false;
        is_admitted = is_admitted && reserve(&judge, caller, rule, why);
    }
    if (!is_admitted || !shares__admit(state, caller, &write->share, why)) {
        write_free(write);
        return false;
    }
    *out = write;
    return true;
}
