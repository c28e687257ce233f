/* A pass reads the plan in batches, and sends each batch as one or more transactions:
 *
 *     pass          changes           transaction
 *     READ          all               reads the keys
 *     PERMISSIONS   all               deletes them, with guards that cannot hold. The server checks permissions
 *                                     regardless; puts would be subject to quotas too. A key with a lease gets an
 *                                     empty put, because that needs permission for the lease's other keys as well.
 *     LARGEST       the largest put   the put with such a guard, to detect a low request limit or a full database
 *     WRITE         part by part      the changes with their guards. If one fails, the keys are read to find the
 *                                     conflict, and the transaction is sent again.
 *
 * No API reports --max-txn-ops or --max-request-bytes, so a transaction that exceeds either is halved. A guard makes
 * a transaction larger than the Put that stored the value, so even one change may be too large. It is never sent
 * without its guard, because it could overwrite a concurrent write. */
#include "programs/apply/applier.h"

#include "client/client_rpc.h"
#include "programs/apply/quota_forecast.h"

/* A guard that cannot hold: revision 1 is the empty store. Its encoding is no longer than that of a real guard. */
constexpr int64_t IMPOSSIBLE_REVISION = 1;
/* A batch may be retried this often, plus once per change, before the write fails. */
constexpr size_t CONFLICTS_MAX = 20;

enum pass : uint8_t { PASS_READ, PASS_PERMISSIONS, PASS_LARGEST, PASS_WRITE };

struct item {
    struct plan_change change;
    bool is_pending; /* It is counted in outcome.pending: it was not PLAN_KEEP in the plan. */
};

/* The state of one pass. Unless it goes by parts, all changes count as the first part. */
struct position {
    enum pass pass;
    bool is_by_parts;
    bool deletes_first;
    uint64_t total[PLAN_PART_COUNT];
    uint64_t loaded[PLAN_PART_COUNT]; /* from the reader */
    uint64_t done[PLAN_PART_COUNT];
    enum plan_part reading;  /* the part at which the reader is; PLAN_PART_COUNT: none */
    struct plan_change next; /* was loaded but did not fit into the batch; points into the reader */
    bool has_next;
    size_t count;      /* of changes in the batch */
    size_t first;      /* The changes before this index are done. */
    size_t txn_len;    /* the number of changes in the current transaction */
    size_t conflicts;  /* failed guards in this batch */
    bool is_resolving; /* The current transaction reads the keys after a failed guard. */
    bool owes_pause;   /* The next stage must wait for `written_stage`. */
    uint8_t written_stage;
};

struct applier {
    struct applier_options options;
    struct applier_outcome outcome;
    const struct plan *plan;
    applier_key_fn *visit;
    applier_done_fn *done; /* NULL: no operation is in progress */
    bool is_over;          /* The timer calls done(). */
    bool is_interrupted;
    bool has_all_permissions; /* false: not known */
    size_t txn_len_max;       /* what --max-txn-ops allows */
    mono_ns pause_end;        /* No transaction is sent before this time. */
    struct timer timer;
    struct client_rpc *rpc;
    struct position at;
    struct spool_reader reader;
    struct arena arena; /* of the batch, the rules and the error */
    struct arena txn_arena;
    void *rules; /* a RulesResponse, while the quotas are read */
    struct item batch[PLAN_TXN_KEYS_MAX];
};

/* Ends the operation, with a copy of the error unless that is NULL. */
static void finish(struct applier *applier, const char *error)
{
    if (error != nullptr) {
        applier->outcome.error = arena_printf(&applier->arena, "%s", error);
        if (applier->at.pass == PASS_WRITE && applier->at.first < applier->at.count) {
            applier->outcome.stopped_at = &applier->batch[applier->at.first].change;
        }
    }
    applier->is_over = true;
    timer_start(applier->options.store.loop, &applier->timer, 0);
}

/* ---- batches ---------------------------------------------------------------------------------- */

static void start_pass(struct applier *applier, enum pass pass)
{
    const struct plan *plan = applier->plan;
    struct position *at = &applier->at;
    *at = (struct position){.pass = pass,
                            .is_by_parts = pass == PASS_WRITE && !plan->is_staged,
                            .reading = PLAN_PART_COUNT};
    if (at->is_by_parts) {
        memcpy(at->total, plan->part_counts, sizeof(at->total));
    } else if (pass == PASS_LARGEST) {
        at->total[0] = plan->largest_bytes > 0;
    } else if (pass != PASS_PERMISSIONS || !applier->has_all_permissions) {
        at->total[0] = plan->spool.count;
    }
}

static enum plan_part part_of(const struct position *at, const struct plan_change *change)
{
    return at->is_by_parts ? change->part : PLAN_PART_SHRINK;
}

/* Reads at.next. Returns ERR_EOF at the end of the pass. */
static FALLIBLE load_next(struct applier *applier, struct errbuf *why)
{
    static const enum plan_part orders[2][PLAN_PART_COUNT] = {
        {PLAN_PART_SHRINK, PLAN_PART_GROW, PLAN_PART_DELETE},
        {PLAN_PART_SHRINK, PLAN_PART_DELETE, PLAN_PART_GROW}};
    struct position *at = &applier->at;
    const enum plan_part *part = orders[at->deletes_first];
    while (at->loaded[*part] == at->total[*part]) {
        if (++part == orders[at->deletes_first] + PLAN_PART_COUNT) {
            return ERR_EOF;
        }
    }
    uint64_t wanted = 1;
    if (at->reading != *part) {
        const struct plan *plan = applier->plan;
        spool_reader_fini(&applier->reader);
        spool_reader_init(&applier->reader, &plan->spool,
                          at->pass == PASS_LARGEST ? plan->largest_offset : 0,
                          spool_end(&plan->spool));
        at->reading = *part;
        wanted += at->loaded[*part];
    }
    while (wanted > 0) {
        TRY(plan_read(&applier->reader, &at->next, why));
        wanted -= part_of(at, &at->next) == *part;
    }
    at->loaded[*part]++;
    at->has_next = true;
    return ERR_OK;
}

/* Reads the next batch, which is empty at the end of the pass. */
static FALLIBLE load_batch(struct applier *applier, struct errbuf *why)
{
    struct position *at = &applier->at;
    size_t bytes = 0;
    arena_reset(&applier->arena);
    at->count = at->first = at->conflicts = 0;
    at->txn_len = applier->txn_len_max;
    while (at->count < PLAN_TXN_KEYS_MAX) {
        enum err err = at->has_next ? ERR_OK : load_next(applier, why);
        if (err != ERR_OK) {
            return err == ERR_EOF ? ERR_OK : err;
        }
        struct plan_change change = at->next;
        bytes += change.key.len + change.value.len;
        if (at->count > 0 &&
            (bytes > PLAN_TXN_BYTES_MAX || change.stage != applier->batch[0].change.stage)) {
            break;
        }
        change.key.data = arena_dup(&applier->arena, change.key.data, change.key.len);
        change.value.data = arena_dup(&applier->arena, change.value.data, change.value.len);
        applier->batch[at->count++] = (struct item){change, change.action != PLAN_KEEP};
        at->has_next = false;
    }
    return ERR_OK;
}

/* Moves past `count` changes of the batch, and counts them if they were written. */
static void advance(struct applier *applier, size_t count, bool is_written)
{
    struct position *at = &applier->at;
    for (; count > 0; count--) {
        const struct item *item = &applier->batch[at->first++];
        at->done[part_of(at, &item->change)]++;
        if (is_written) {
            plan_count(&applier->outcome.applied, item->change.action);
            applier->outcome.skipped += item->change.action == PLAN_SKIP;
            applier->outcome.pending -= item->is_pending;
            at->owes_pause |= item->change.action <= PLAN_DELETE;
            at->written_stage = item->change.stage;
        }
    }
}

/* ---- transactions ----------------------------------------------------------------------------- */

static bool is_reading(const struct position *at)
{
    return at->pass == PASS_READ || at->is_resolving;
}

static Etcdserverpb__Compare *new_guard(struct arena *arena, struct slice key, int64_t revision)
{
    Etcdserverpb__Compare *compare = pb_new(arena, &etcdserverpb__compare__descriptor);
    compare->key = pb_binary(key);
    compare->target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__MOD;
    compare->target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_MOD_REVISION;
    compare->mod_revision = revision;
    return compare;
}

static Etcdserverpb__RequestOp *new_op(struct arena *arena, const struct position *at,
                                       const struct plan_change *change)
{
    Etcdserverpb__RequestOp *op = pb_new(arena, &etcdserverpb__request_op__descriptor);
    if (is_reading(at)) {
        op->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE;
        op->request_range = pb_new(arena, &etcdserverpb__range_request__descriptor);
        op->request_range->key = pb_binary(change->key);
    } else if (change->action == PLAN_DELETE ||
               (at->pass == PASS_PERMISSIONS && change->lease == 0)) {
        op->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE;
        op->request_delete_range = pb_new(arena, &etcdserverpb__delete_range_request__descriptor);
        op->request_delete_range->key = pb_binary(change->key);
    } else {
        op->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
        op->request_put = pb_new(arena, &etcdserverpb__put_request__descriptor);
        op->request_put->key = pb_binary(change->key);
        op->request_put->value =
            pb_binary(at->pass == PASS_PERMISSIONS ? SLICE_EMPTY : change->value);
        op->request_put->lease = change->lease;
        op->request_put->ignore_lease = change->action == PLAN_UPDATE && change->lease == 0;
    }
    return op;
}

static void applier_on_txn(void *ctx, const struct client_result *result, void *reply);

static void send_txn(struct applier *applier)
{
    struct position *at = &applier->at;
    struct arena *arena = &applier->txn_arena;
    Etcdserverpb__Compare *guards[PLAN_TXN_KEYS_MAX];
    Etcdserverpb__RequestOp *ops[PLAN_TXN_KEYS_MAX];
    Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    bool is_write = at->pass == PASS_WRITE && !at->is_resolving;
    txn.compare = guards;
    txn.success = ops;
    at->txn_len = MIN(at->txn_len, at->count - at->first);
    for (size_t i = at->first; i < at->first + at->txn_len; i++) {
        const struct plan_change *change = &applier->batch[i].change;
        if (!is_reading(at) && change->action != PLAN_SKIP) {
            guards[txn.n_compare++] =
                new_guard(arena, change->key, is_write ? change->guard : IMPOSSIBLE_REVISION);
        }
        if (is_reading(at) || change->action <= PLAN_DELETE) {
            ops[txn.n_success++] = new_op(arena, at, change);
        }
    }
    struct client *client = applier->options.store.client;
    mono_ns deadline = store_client_deadline(&applier->options.store);
    applier->rpc =
        is_write ? client_rpc_start(client, METHOD_TXN, &txn, deadline, applier_on_txn, applier)
                 : client_rpc_start_idempotent_txn(client, &txn, deadline, applier_on_txn, applier);
    arena_reset(arena);
}

/* Sends the next transaction, after loading a batch or waiting out a pause if necessary. */
static void step(struct applier *applier)
{
    const struct applier_options *options = &applier->options;
    struct position *at = &applier->at;
    while (at->first == at->count) {
        struct errbuf why;
        if (load_batch(applier, &why) != ERR_OK) {
            finish(applier, why.text);
            return;
        }
        if (at->count == 0 && (at->pass == PASS_READ || at->pass == PASS_WRITE)) {
            ASSERT(memcmp(at->done, at->total, sizeof(at->done)) == 0);
            finish(applier, nullptr);
            return;
        }
        if (at->count == 0) {
            start_pass(applier, at->pass == PASS_PERMISSIONS ? PASS_LARGEST : PASS_WRITE);
        }
    }
    uint8_t stage = applier->batch[at->first].change.stage;
    if (at->owes_pause && stage != at->written_stage) {
        at->owes_pause = false;
        applier->pause_end =
            env_now_mono(options->store.env) + options->stage_pause_ns(at->written_stage, stage);
    }
    if (applier->is_interrupted) {
        applier->outcome.was_interrupted = true;
        finish(applier, "the command was interrupted");
    } else if (env_now_mono(options->store.env) < applier->pause_end) {
        timer_start(options->store.loop, &applier->timer, applier->pause_end);
    } else {
        send_txn(applier);
    }
}

/* ---- responses -------------------------------------------------------------------------------- */

/* Each function of this section returns the error that ends the operation, or NULL. */

static const char *resolve(struct applier *applier, struct plan_change *change,
                           const struct kv_row *current)
{
    if (change->action == PLAN_SKIP ||
        change->guard == (current == nullptr ? 0 : current->mod_revision)) {
        return nullptr;
    }
    if (change->action == PLAN_DELETE && current == nullptr) {
        change->action = PLAN_KEEP; /* Leases expire while a long plan is applied. */
        change->guard = 0;
        return nullptr;
    }
    return applier->options.on_conflict(applier->options.ctx, change, current);
}

static const char *handle_reads(struct applier *applier, const Etcdserverpb__TxnResponse *reply)
{
    struct position *at = &applier->at;
    for (size_t i = 0; i < at->txn_len; i++) {
        if (i >= reply->n_responses || reply->responses[i]->response_case !=
                                           ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_RANGE) {
            return "invalid transaction response from the server: the result of a key read is "
                   "missing";
        }
        const Etcdserverpb__RangeResponse *range = reply->responses[i]->response_range;
        struct plan_change *change = &applier->batch[at->first + i].change;
        struct kv_row row;
        const struct kv_row *current = nullptr;
        if (range->n_kvs > 0) {
            row = plan_row_of(range->kvs[0]);
            current = &row;
        }
        const char *error = at->is_resolving
                                ? resolve(applier, change, current)
                                : applier->visit(applier->options.ctx, change, current);
        if (error != nullptr) {
            return error;
        }
    }
    advance(applier, at->is_resolving ? 0 : at->txn_len, false);
    at->is_resolving = false;
    return nullptr;
}

static const char *handle_response(struct applier *applier, const Etcdserverpb__TxnResponse *reply)
{
    struct position *at = &applier->at;
    applier->outcome.revision = reply->header == nullptr ? 0 : reply->header->revision;
    if (is_reading(at)) {
        return handle_reads(applier, reply);
    }
    if (reply->succeeded || at->pass != PASS_WRITE) {
        advance(applier, at->txn_len, at->pass == PASS_WRITE);
        return nullptr;
    }
    at->is_resolving = true;
    return ++at->conflicts > CONFLICTS_MAX + at->count
               ? "the writes repeatedly conflict with those of other clients"
               : nullptr;
}

/* After a rejection by a quota, starts over with the deletions that are left, and returns true. That cannot help if
 * the transaction had all of them, because a member has counted those. */
static bool switch_to_deletions(struct applier *applier)
{
    struct position *at = &applier->at;
    uint64_t left = at->total[PLAN_PART_DELETE] - at->done[PLAN_PART_DELETE];
    for (size_t i = at->first; i < at->first + at->txn_len; i++) {
        left -= part_of(at, &applier->batch[i].change) == PLAN_PART_DELETE;
    }
    if (at->deletes_first || left == 0) {
        return false;
    }
    memcpy(at->loaded, at->done, sizeof(at->loaded));
    at->deletes_first = true;
    at->reading = PLAN_PART_COUNT;
    at->has_next = false;
    at->count = at->first;
    return true;
}

static const char *handle_error(struct applier *applier, const struct client_result *result)
{
    struct applier_outcome *outcome = &applier->outcome;
    struct position *at = &applier->at;
    bool is_too_many = result->type == STATUS_TOO_MANY_OPS;
    bool is_too_large =
        result->type == STATUS_REQUEST_TOO_LARGE || status_is_grpc_limit(result->type);
    bool is_over_quota = result->type == STATUS_QUOTA_EXCEEDED;
    if ((is_too_many || is_too_large) && at->txn_len > 1) {
        /* The limit on operations is remembered for later batches; that on bytes depends on the values. */
        at->txn_len /= 2;
        applier->txn_len_max = is_too_many ? at->txn_len : applier->txn_len_max;
        return nullptr;
    }
    if (is_reading(at)) {
        return result->error;
    }
    if (is_too_large) {
        const char *error =
            applier->options.on_too_large(applier->options.ctx, &applier->batch[at->first].change,
                                          result->error, at->pass != PASS_WRITE);
        outcome->too_large += error != nullptr || at->pass == PASS_WRITE;
        advance(applier, error == nullptr, false);
        return error;
    }
    if (is_over_quota && at->pass != PASS_WRITE) {
        advance(applier, at->txn_len, false); /* Other changes may free the space. */
        return nullptr;
    }
    if (is_over_quota && switch_to_deletions(applier)) {
        return nullptr;
    }
    outcome->is_over_quota = is_over_quota;
    if (at->pass == PASS_WRITE && !client_result_is_rejection(result)) {
        for (size_t i = at->first; i < at->first + at->txn_len; i++) {
            const struct item *item = &applier->batch[i];
            outcome->unknown += item->change.action <= PLAN_DELETE;
            outcome->pending -= item->is_pending && item->change.action <= PLAN_DELETE;
        }
    }
    return result->error;
}

static void applier_on_txn(void *ctx, const struct client_result *result, void *reply)
{
    struct applier *applier = ctx;
    applier->rpc = nullptr;
    const char *error =
        reply == nullptr ? handle_error(applier, result) : handle_response(applier, reply);
    if (error == nullptr) {
        step(applier);
    } else {
        finish(applier, error);
    }
}

/* ---- quotas ----------------------------------------------------------------------------------- */

static void applier_on_quotas(void *ctx, const struct client_result *result, void *reply)
{
    struct applier *applier = ctx;
    struct errbuf why;
    applier->rpc = nullptr;
    if (reply == nullptr) {
        finish(applier, result->error);
        return;
    }
    enum err err =
        quota_forecast(applier->plan, applier->options.prefix, applier->rules, reply, &why);
    finish(applier, err == ERR_OK ? nullptr : why.text);
}

/* Success also proves that the user may write any key, because etcd.c serves this method only to such users. */
static void applier_on_rules(void *ctx, const struct client_result *, void *reply)
{
    struct applier *applier = ctx;
    const Etcdcpb__RulesResponse *rules = reply;
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    struct errbuf why;
    applier->rpc = nullptr;
    applier->has_all_permissions = rules != nullptr;
    if (rules == nullptr || rules->n_rules == 0) {
        finish(applier, nullptr);
    } else if (client_rpc_decode(&applier->arena, METHOD_RULES,
                                 pb_encode_arena(rules, &applier->arena), &applier->rules,
                                 &why) != ERR_OK) {
        finish(applier, why.text);
    } else {
        range.key = pb_binary(SLICE(RULE_PREFIX "quota/"));
        range.range_end = pb_binary(client_prefix_end(&applier->arena, pb_bytes(range.key)));
        applier->rpc = client_rpc_start(applier->options.store.client, METHOD_RANGE, &range,
                                        store_client_deadline(&applier->options.store),
                                        applier_on_quotas, applier);
    }
}

/* ---- the interface ---------------------------------------------------------------------------- */

static void applier_on_timer(struct timer *timer)
{
    struct applier *applier = CONTAINER_OF(timer, struct applier, timer);
    if (!applier->is_over) {
        step(applier);
        return;
    }
    applier_done_fn *done = applier->done;
    applier->done = nullptr;
    done(applier->options.ctx);
}

struct applier *applier_new(const struct applier_options *options)
{
    struct applier *applier = NEW(struct applier);
    applier->options = *options;
    applier->txn_len_max = PLAN_TXN_KEYS_MAX;
    timer_init(&applier->timer, applier_on_timer);
    arena_init(&applier->arena);
    arena_init(&applier->txn_arena);
    return applier;
}

void applier_free(struct applier **applier)
{
    struct applier *old = *applier;
    if (old != nullptr) {
        timer_stop(old->options.store.loop, &old->timer);
        client_rpc_abort(&old->rpc);
        spool_reader_fini(&old->reader);
        arena_fini(&old->arena);
        arena_fini(&old->txn_arena);
        mem_free(old);
        *applier = nullptr;
    }
}

static void begin(struct applier *applier, const struct plan *plan, applier_done_fn *done)
{
    ASSERT(applier->done == nullptr);
    ASSERT(applier->outcome.error == nullptr);
    applier->plan = plan;
    applier->done = done;
    applier->is_over = false;
}

void applier_read(struct applier *applier, const struct plan *plan, uint64_t delay_ns,
                  applier_key_fn *visit, applier_done_fn *done)
{
    begin(applier, plan, done);
    applier->visit = visit;
    applier->pause_end = env_now_mono(applier->options.store.env) + delay_ns;
    start_pass(applier, PASS_READ);
    step(applier);
}

void applier_check_quotas(struct applier *applier, const struct plan *plan, applier_done_fn *done)
{
    static const Etcdcpb__RulesRequest request = ETCDCPB__RULES_REQUEST__INIT;
    begin(applier, plan, done);
    if (plan->spool.count == 0) {
        finish(applier, nullptr);
        return;
    }
    applier->rpc =
        client_rpc_start(applier->options.store.client, METHOD_RULES, &request,
                         store_client_deadline(&applier->options.store), applier_on_rules, applier);
}

void applier_write(struct applier *applier, const struct plan *plan, applier_done_fn *done)
{
    begin(applier, plan, done);
    applier->outcome.pending = plan_counts_total(&plan->counts);
    /* A plan of one change needs no probes, because it cannot fail halfway. */
    start_pass(applier, plan->spool.count > 1 ? PASS_PERMISSIONS : PASS_WRITE);
    step(applier);
}

void applier_interrupt(struct applier *applier)
{
    applier->is_interrupted = true;
    if (timer_running(&applier->timer)) {
        timer_start(applier->options.store.loop, &applier->timer, 0); /* This cuts a pause short. */
    }
}

const struct applier_outcome *applier_outcome(const struct applier *applier)
{
    return &applier->outcome;
}
