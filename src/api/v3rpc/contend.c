#include "api/v3rpc/contend.h"

#include "api/v3rpc/check.h"
#include "base/knob.h"
#include "base/planted.h"
#include "net/server/admission.h"

#include <inttypes.h>
#include <stdio.h>

/* Compatibility: of a lease that is made for a caller without one. */
#define SESSION_TTL_S 60
/* A contender holds about 24 copies of its name, because its first Txn has seven. Most come after the commit, when it
 * can no longer be refused, so the allocator counts them too late. Admission reserves twice the size of a request. */
#define NAME_COST 12
/* A reply that has one key and no value is at most so much longer than the key. */
#define REPLY_OVERHEAD 256
/* A call is rejected instead of its wait with this number. The simulator lowers it, because it has no memory limit. */
#define WAITS_MAX KNOB(lock_waits, UINT64_MAX)

/* ---- errands -------------------------------------------------------------------------------- */

void errand_init(struct errand *errand, struct grpc_call *call)
{
    *errand = (struct errand){.call = call, .api = rpc__api(call)};
}

static void on_done(struct server_request *request)
{
    struct errand *errand = CONTAINER_OF(request, struct errand, request);
    if (request->revision != 0) {
        rpc__audit(errand->call, request, GRPC_OK, NULL);
    }
    errand->is_out = false;
    errand->next(errand, request->status);
}

static bool errand_may_refuse(const struct server_request *request)
{
    return rpc__may_refuse(CONTAINER_OF_CONST(request, struct errand, request)->call);
}

static void submit(struct errand *errand, enum request_kind kind, const void *message,
                   errand_next_fn *next)
{
    struct arena *arena = grpc_call_arena(errand->call);
    struct identity who;
    enum status status = rpc__who(errand->call, &who);
    ASSERT(!errand->is_out);
    if (status != STATUS_OK && errand->is_cleaning) {
        who = errand->request.who; /* Its permissions are still checked. */
    } else if (status != STATUS_OK) {
        next(errand, status);
        return;
    }
    errand->is_out = true;
    errand->next = next;
    errand->request = (struct server_request){
        .kind = kind,
        .assured_len = errand->assured_len,
        .message = message,
        .encoded = request_is_write(kind) ? pb_encode_arena(message, arena) : SLICE_EMPTY,
        .arena = arena,
        .started = loop_now(errand->api->options.loop),
        .done = on_done,
        .who = who,
        /* The whole call is repeated, so nothing of it may have been written. */
        .may_refuse = !errand->is_prepaid && !errand->has_granted && rpc__fails_over(errand->call)
                          ? errand_may_refuse
                          : NULL,
        /* The status must not wait for a leader, because it is how clients learn that there is none. */
        .is_serializable = request_type(kind)->way == REQUEST_AT_ONCE,
    };
    struct caller caller = rpc__caller(errand->call, &who);
    caller.is_prepaid = errand->is_prepaid;
    caller.is_counted = errand->has_granted;
    errand->is_prepaid |= kind == REQUEST_TXN;
    api__submit(errand->api, &caller, &errand->request);
}

void errand_range(struct errand *errand, const Etcdserverpb__RangeRequest *range,
                  errand_next_fn *next)
{
    submit(errand, REQUEST_RANGE, range, next);
}

void errand_txn(struct errand *errand, const Etcdserverpb__TxnRequest *txn, errand_next_fn *next)
{
    enum status status = check_txn(txn, errand->api->config->max_txn_ops);
    if (status != STATUS_OK) {
        next(errand, status);
        return;
    }
    submit(errand, REQUEST_TXN, txn, next);
}

void errand_delete(struct errand *errand, struct slice key, errand_next_fn *next)
{
    Etcdserverpb__DeleteRangeRequest *request =
        pb_new(grpc_call_arena(errand->call), &etcdserverpb__delete_range_request__descriptor);
    request->key = pb_binary(key);
    enum status status = check_delete_range(request);
    if (status != STATUS_OK) {
        next(errand, status);
        return;
    }
    submit(errand, REQUEST_DELETE_RANGE, request, next);
}

void errand_status(struct errand *errand, errand_next_fn *next)
{
    static const Etcdserverpb__StatusRequest request = ETCDSERVERPB__STATUS_REQUEST__INIT;
    submit(errand, REQUEST_STATUS, &request, next);
}

void errand_catch_up(struct errand *errand, errand_next_fn *next)
{
    static const Etcdserverpb__AuthStatusRequest request = ETCDSERVERPB__AUTH_STATUS_REQUEST__INIT;
    submit(errand, REQUEST_AUTH_STATUS, &request, next);
}

void *errand_reply(struct errand *errand, const ProtobufCMessageDescriptor *type)
{
    void *reply = NULL;
    enum err err = pb_decode_limits(grpc_call_arena(errand->call), type, errand->request.reply,
                                    PB_LIMITS_NONE, &reply, NULL);
    ASSERT(err == ERR_OK); /* our own server's */
    return reply;
}

static bool is_rejection(enum status status)
{
    return status == STATUS_LIMIT_EXCEEDED || status == STATUS_MEMORY_SHORT;
}

void errand_fail(struct errand *errand, enum status status)
{
    struct grpc_call *call = errand->call;
    if (is_rejection(status)) {
        rpc__finish_request(&errand->request, call);
    } else if (status == STATUS_CANCELED || status == STATUS_DEADLINE_EXCEEDED ||
               status == STATUS_STOPPED || status == STATUS_NOT_SERVING) {
        rpc__finish_status(call, status); /* nobody reads it, or it is the truth about us */
    } else {
        rpc__finish(call, GRPC_UNKNOWN, status_row(status)->text);
    }
}

void errand_cancel(struct grpc_call *call, enum grpc_status why)
{
    struct errand *errand = grpc_call_data(call);
    ASSERT(errand->is_out); /* else it is finished */
    server_cancel(errand->api->server, &errand->request,
                  why == GRPC_DEADLINE_EXCEEDED ? STATUS_DEADLINE_EXCEEDED
                  : why == GRPC_UNAVAILABLE     ? STATUS_STOPPED
                                                : STATUS_CANCELED);
}

/* ---- messages ------------------------------------------------------------------------------- */

struct slice errand_prefix(struct arena *arena, struct slice name)
{
    uint8_t *prefix = arena_alloc(arena, name.len + 1);
    if (name.len > 0) {
        memcpy(prefix, name.data, name.len);
    }
    prefix[name.len] = '/';
    return slice_of(prefix, name.len + 1);
}

/* Keys that begin with `prefix`, which ends in a slash. */
static Etcdserverpb__RangeRequest *range_of(struct arena *arena, struct slice prefix)
{
    Etcdserverpb__RangeRequest *range = pb_new(arena, &etcdserverpb__range_request__descriptor);
    uint8_t *end = arena_dup(arena, prefix.data, prefix.len);
    ASSERT(prefix.len > 0 && end[prefix.len - 1] == '/');
    end[prefix.len - 1]++;
    range->key = pb_binary(prefix);
    range->range_end = pb_binary(slice_of(end, prefix.len));
    return range;
}

Etcdserverpb__RangeRequest *errand_first_create(struct arena *arena, struct slice prefix)
{
    Etcdserverpb__RangeRequest *range = range_of(arena, prefix);
    range->limit = 1;
    range->sort_target = ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__CREATE;
    range->sort_order = ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__ASCEND;
    return range;
}

/* A waiter keeps its replies, and memory limits cannot refuse those of a Txn. */
static Etcdserverpb__RangeRequest *without_values(Etcdserverpb__RangeRequest *range)
{
    range->keys_only = true;
    return range;
}

/* The youngest that is older than `rev`. */
static Etcdserverpb__RangeRequest *predecessor(struct arena *arena, struct slice prefix,
                                               int64_t rev)
{
    Etcdserverpb__RangeRequest *range = errand_first_create(arena, prefix);
    range->sort_order = ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__DESCEND;
    range->max_create_revision = rev - 1;
    return without_values(range);
}

static Etcdserverpb__RangeRequest *range_key(struct arena *arena, struct slice key)
{
    Etcdserverpb__RangeRequest *range = pb_new(arena, &etcdserverpb__range_request__descriptor);
    range->key = pb_binary(key);
    return range;
}

/* Room for the few operations that are needed. */
enum { OPS_MAX = 2 };

Etcdserverpb__TxnRequest *errand_guarded(struct arena *arena, struct slice key, int64_t rev)
{
    Etcdserverpb__TxnRequest *txn = pb_new(arena, &etcdserverpb__txn_request__descriptor);
    Etcdserverpb__Compare *compare = pb_new(arena, &etcdserverpb__compare__descriptor);
    compare->target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__CREATE;
    compare->result = ETCDSERVERPB__COMPARE__COMPARE_RESULT__EQUAL;
    compare->key = pb_binary(key);
    compare->target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_CREATE_REVISION;
    compare->create_revision = rev;
    txn->compare = arena_alloc(arena, OPS_MAX * sizeof(txn->compare[0]));
    txn->compare[0] = compare;
    txn->n_compare = 1;
    txn->success = arena_alloc(arena, OPS_MAX * sizeof(txn->success[0]));
    txn->failure = arena_alloc(arena, OPS_MAX * sizeof(txn->failure[0]));
    return txn;
}

static Etcdserverpb__RequestOp *add_op(struct arena *arena, Etcdserverpb__RequestOp **ops,
                                       size_t *count,
                                       Etcdserverpb__RequestOp__RequestCase request_case)
{
    Etcdserverpb__RequestOp *op = pb_new(arena, &etcdserverpb__request_op__descriptor);
    ASSERT(*count < OPS_MAX);
    op->request_case = request_case;
    ops[(*count)++] = op;
    return op;
}

void errand_add_put(struct arena *arena, Etcdserverpb__TxnRequest *txn, struct slice key,
                    struct slice value, int64_t lease)
{
    Etcdserverpb__PutRequest *put = pb_new(arena, &etcdserverpb__put_request__descriptor);
    put->key = pb_binary(key);
    put->value = pb_binary(value);
    put->lease = lease;
    add_op(arena, txn->success, &txn->n_success, ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT)
        ->request_put = put;
}

void errand_add_delete(struct arena *arena, Etcdserverpb__TxnRequest *txn, struct slice key)
{
    Etcdserverpb__DeleteRangeRequest *request =
        pb_new(arena, &etcdserverpb__delete_range_request__descriptor);
    request->key = pb_binary(key);
    add_op(arena, txn->success, &txn->n_success,
           ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE)
        ->request_delete_range = request;
}

static void add_range(struct arena *arena, Etcdserverpb__RequestOp **ops, size_t *count,
                      Etcdserverpb__RangeRequest *range)
{
    add_op(arena, ops, count, ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE)->request_range =
        range;
}

/* ---- the end -------------------------------------------------------------------------------- */

static struct contender *contender_of(struct errand *errand)
{
    return CONTAINER_OF(errand, struct contender, errand);
}

static struct arena *arena_of(struct contender *c)
{
    return grpc_call_arena(c->errand.call);
}

static void finish(struct contender *c)
{
    watch_stream_close(&c->stream);
    rpc__lasting_end(&c->lasting);
    rpc__guard_end(&c->guard);
    if (c->canceled != STATUS_OK) {
        rpc__finish_status(c->errand.call, c->canceled);
    } else {
        rpc__finish(c->errand.call, c->is_limited ? GRPC_RESOURCE_EXHAUSTED : GRPC_UNKNOWN,
                    c->failure);
    }
}

static void taken_away(struct errand *errand, enum status)
{
    /* if it could not be, the lease's end will */
    finish(contender_of(errand));
}

/* While the predecessor stands, no call can have won with the key, whoever has created or marked it. */
static void delete_if_waiting(struct contender *c)
{
    struct arena *arena = arena_of(c);
    if (c->predecessor == NULL) {
        finish(c);
        return;
    }
    Etcdserverpb__TxnRequest *txn = errand_guarded(arena, c->key, c->rev);
    txn->compare[txn->n_compare++] =
        errand_guarded(arena, pb_bytes(c->predecessor->key), c->predecessor->create_revision)
            ->compare[0];
    errand_add_delete(arena, txn, c->key);
    errand_txn(&c->errand, txn, taken_away);
}

static void deleted_if_unmarked(struct errand *errand, enum status status)
{
    const Etcdserverpb__TxnResponse *reply =
        status == STATUS_OK ? errand_reply(errand, &etcdserverpb__txn_response__descriptor) : NULL;
    if (reply == NULL || reply->succeeded) {
        finish(contender_of(errand));
    } else {
        delete_if_waiting(contender_of(errand));
    }
}

/* Deletes the key unless another call may have won with it. */
static void give_up(struct contender *c)
{
    struct arena *arena = arena_of(c);
    watch_stream_close(&c->stream);
    rpc__guard_end(&c->guard);
    c->errand.is_cleaning = true;
    if (c->is_limited && c->errand.has_granted) { /* Nobody else knows the lease. */
        Etcdserverpb__LeaseRevokeRequest *revoke =
            pb_new(arena, &etcdserverpb__lease_revoke_request__descriptor);
        revoke->id = c->lease;
        submit(&c->errand, REQUEST_LEASE_REVOKE, revoke, taken_away);
        return;
    }
    if (c->canceled == STATUS_STOPPED) {
        finish(c);
        return;
    }
    if (!c->is_ours) {
        delete_if_waiting(c);
        return;
    }
    Etcdserverpb__TxnRequest *txn = errand_guarded(arena, c->key, c->rev);
    if (!PLANTED(give_up_shared)) {
        txn->compare[0]->target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__MOD;
        txn->compare[0]->target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_MOD_REVISION;
        txn->compare[0]->mod_revision = c->rev;
    }
    errand_add_delete(arena, txn, c->key);
    c->is_ours = false;
    errand_txn(&c->errand, txn, deleted_if_unmarked);
}

/* What the server answers: false when it does not go on, and has been seen to. */
static bool goes_on(struct contender *c, enum status status)
{
    status = status == STATUS_OK ? c->guard.status : status;
    if (c->canceled == STATUS_OK && status == STATUS_OK) {
        return true;
    }
    if (c->canceled == STATUS_OK && (status == STATUS_STOPPED || status == STATUS_NOT_SERVING)) {
        c->canceled = status;
    }
    c->is_limited = is_rejection(status);
    c->failure = c->is_limited ? c->errand.request.text : status_row(status)->text;
    give_up(c);
    return false;
}

static void win(struct contender *c)
{
    rpc__lasting_end(&c->lasting);
    rpc__guard_end(&c->guard);
    c->won(c);
}

static void fail_expired(struct contender *c)
{
    c->failure = c->is_election ? ERRAND_NOT_LEADER : ERRAND_EXPIRED;
    finish(c);
}

static void enter(struct contender *c);

/* The key may have gone only because another call gave up. If the lease has ended, entering fails. */
static void on_key_gone(struct contender *c)
{
    c->is_ours = false;
    c->has_reentered = true;
    c->predecessor = NULL;
    enter(c);
}

static void marked(struct errand *errand, enum status status)
{
    struct contender *c = contender_of(errand);
    if (!goes_on(c, status)) {
        return;
    }
    const Etcdserverpb__TxnResponse *reply =
        errand_reply(errand, &etcdserverpb__txn_response__descriptor);
    if (reply->succeeded) {
        win(c);
    } else {
        on_key_gone(c);
    }
}

/* The key `kv` is the oldest. Wins as soon as no other call can delete it. */
static void take_turn(struct contender *c, const Mvccpb__KeyValue *kv)
{
    if (c->is_ours || kv->mod_revision != kv->create_revision) {
        win(c);
        return;
    }
    Etcdserverpb__TxnRequest *txn = errand_guarded(arena_of(c), c->key, c->rev);
    errand_add_put(arena_of(c), txn, c->key, c->value, c->lease);
    errand_txn(&c->errand, txn, marked);
}

/* ---- waiting -------------------------------------------------------------------------------- */

static void look(struct contender *c);

static void on_deleted(void *ctx, const struct watch_batch *batch)
{
    struct contender *c = ctx;
    struct watch_event_iter iter = watch_event_iter_init(batch->body);
    struct watch_event event;
    c->turn_rev = watch_event_next(&iter, &event) ? event.kv.mod : 0;
    watch_event_iter_fini(&iter);
    watch_stream_close(&c->stream);
    look(c);
}

/* Compaction went past the revision that it wanted: looking again is as good. */
static void on_watch_canceled(void *ctx, watch_id, int64_t, const char *)
{
    struct contender *c = ctx;
    c->turn_rev = 0;
    watch_stream_close(&c->stream);
    look(c);
}

static const struct watch_sink sink = {.events = on_deleted, .canceled = on_watch_canceled};

static void contender_revoked(struct rpc_guard *guard)
{
    struct contender *c = CONTAINER_OF(guard, struct contender, guard);
    if (!c->errand.is_out) { /* else goes_on() sees the status */
        c->failure = status_row(guard->status)->text;
        give_up(c);
    }
}

/* A waiter must be able to read the keys of all contenders, and to write its own. */
static void guard_waiter(struct contender *c)
{
    const struct rpc_need need = {
        .read_key = c->prefix,
        .read_end = pb_bytes(range_of(arena_of(c), c->prefix)->range_end),
        .write_key = c->key,
    };
    c->who = c->errand.request.who;
    rpc__guard_begin(c->errand.api, &c->guard, &c->who, &need, contender_revoked);
}

static void wait_for(struct contender *c, struct slice key, int64_t revision)
{
    watch_id id;
    const char *why = NULL;
    struct watch_request request = {
        .key = key,
        .start_revision = revision + 1,
        .flags = WATCH_NO_PUT,
    };
    if (!rpc__guard_has_begun(&c->guard)) {
        guard_waiter(c);
    }
    c->stream = watch_stream_open(server_watch_hub(c->errand.api->server), &sink, c);
    if (watch_create(c->stream, &request, &id, &why) != ERR_OK) {
        c->failure = why != NULL ? why : "lost watcher waiting for delete";
        give_up(c);
    }
}

static bool has_own_key(const struct contender *c, const Etcdserverpb__RangeResponse *reply)
{
    return reply->n_kvs > 0 && reply->kvs[0]->create_revision == c->rev;
}

static void recalled(struct errand *errand, enum status status)
{
    struct contender *c = contender_of(errand);
    if (!goes_on(c, status == STATUS_COMPACTED ? STATUS_OK : status)) {
        return;
    }
    if (status == STATUS_COMPACTED ||
        has_own_key(c, errand_reply(errand, &etcdserverpb__range_response__descriptor))) {
        fail_expired(c);
    } else {
        on_key_gone(c);
    }
}

/* Finds out whether the key, which is gone, was still there when its turn came. */
static void recall(struct contender *c)
{
    Etcdserverpb__RangeRequest *range = without_values(range_key(arena_of(c), c->key));
    if (c->predecessor == NULL) {
        on_key_gone(c);
    } else if (c->turn_rev == 0) {
        fail_expired(c);
    } else {
        range->revision = c->turn_rev - 1;
        errand_range(&c->errand, range, recalled);
    }
}

/* The own key still stands: it is our turn. */
static void checked(struct errand *errand, enum status status)
{
    struct contender *c = contender_of(errand);
    if (!goes_on(c, status)) {
        return;
    }
    const Etcdserverpb__RangeResponse *reply =
        errand_reply(errand, &etcdserverpb__range_response__descriptor);
    if (!has_own_key(c, reply)) {
        recall(c);
        return;
    }
    if (!c->is_election) {
        c->header = reply->header; /* compatibility: a lock's revision is that of its turn */
    }
    take_turn(c, reply->kvs[0]);
}

static void looked(struct errand *errand, enum status status)
{
    struct contender *c = contender_of(errand);
    if (!goes_on(c, status)) {
        return;
    }
    const Etcdserverpb__RangeResponse *reply =
        errand_reply(errand, &etcdserverpb__range_response__descriptor);
    struct errbuf why = {"etcdserver: too many requests"};
    if (reply->n_kvs == 0) {
        errand_range(errand, without_values(range_key(arena_of(c), c->key)), checked);
    } else if (++c->wait_count < WAITS_MAX &&
               admission_has_memory(errand->api->options.admission, ADMISSION_READ, &why)) {
        c->predecessor = reply->kvs[0];
        wait_for(c, pb_bytes(reply->kvs[0]->key), reply->header->revision);
    } else { /* The call keeps every reply, and there can be any number of predecessors. */
        c->is_limited = true;
        c->failure = arena_strndup(arena_of(c), why.text, strlen(why.text));
        give_up(c);
    }
}

static void look(struct contender *c)
{
    c->errand.assured_len = (uint32_t)c->key.len + REPLY_OVERHEAD;
    errand_range(&c->errand, predecessor(arena_of(c), c->prefix, c->rev), looked);
}

/* ---- entering ------------------------------------------------------------------------------- */

static void proclaimed(struct errand *errand, enum status status)
{
    struct contender *c = contender_of(errand);
    if (!goes_on(c, status)) {
        return;
    }
    const Etcdserverpb__TxnResponse *reply =
        errand_reply(errand, &etcdserverpb__txn_response__descriptor);
    if (!reply->succeeded) {
        on_key_gone(c);
        return;
    }
    look(c);
}

static void on_old_value(struct errand *errand, enum status status)
{
    struct contender *c = contender_of(errand);
    struct arena *arena = arena_of(c);
    if (!goes_on(c, status)) {
        return;
    }
    const Etcdserverpb__RangeResponse *reply =
        errand_reply(errand, &etcdserverpb__range_response__descriptor);
    if (reply->n_kvs == 0 || !slice_eq(pb_bytes(reply->kvs[0]->value), c->value)) {
        Etcdserverpb__TxnRequest *txn = errand_guarded(arena, c->key, c->rev);
        errand_add_put(arena, txn, c->key, c->value, c->lease);
        errand_txn(&c->errand, txn, proclaimed);
        return;
    }
    look(c);
}

/* The key was there: this lease contends already, perhaps with another value. */
static void came_back(struct contender *c, const Mvccpb__KeyValue *kv, bool is_alone)
{
    c->rev = kv->create_revision;
    if (c->is_election) {
        c->errand.assured_len = 0;
        errand_range(&c->errand, range_key(arena_of(c), c->key), on_old_value);
    } else if (is_alone) {
        take_turn(c, kv);
    } else {
        look(c);
    }
}

static void entered(struct errand *errand, enum status status)
{
    struct contender *c = contender_of(errand);
    if (status == STATUS_OK) {
        const Etcdserverpb__TxnResponse *reply =
            errand_reply(errand, &etcdserverpb__txn_response__descriptor);
        c->header = reply->header;
        c->rev = reply->header->revision;
        c->is_ours = reply->succeeded;
    } else if (status == STATUS_LEASE_NOT_FOUND && c->has_reentered) {
        fail_expired(c);
        return;
    }
    if (!goes_on(c, status)) {
        return;
    }
    const Etcdserverpb__TxnResponse *reply =
        errand_reply(errand, &etcdserverpb__txn_response__descriptor);
    bool is_alone = !c->is_election && reply->responses[1]->response_range->count == 1;
    if (!c->is_ours) {
        came_back(c, reply->responses[0]->response_range->kvs[0], is_alone);
    } else if (is_alone) {
        win(c); /* An uncontended lock takes one request. */
    } else {
        look(c);
    }
}

/* Go's %x of a signed number. */
static struct slice key_of(struct arena *arena, struct slice prefix, int64_t lease)
{
    char hex[24];
    uint64_t magnitude = lease < 0 ? 0 - (uint64_t)lease : (uint64_t)lease;
    int len = snprintf(hex, sizeof(hex), "%s%" PRIx64, lease < 0 ? "-" : "", magnitude);
    uint8_t *key = arena_alloc(arena, prefix.len + (size_t)len);
    memcpy(key, prefix.data, prefix.len);
    memcpy(key + prefix.len, hex, (size_t)len);
    return slice_of(key, prefix.len + (size_t)len);
}

static void enter(struct contender *c)
{
    struct arena *arena = arena_of(c);
    c->key = key_of(arena, c->prefix, c->lease);
    Etcdserverpb__TxnRequest *txn = errand_guarded(arena, c->key, 0);
    errand_add_put(arena, txn, c->key, c->value, c->lease);
    add_range(arena, txn->failure, &txn->n_failure, without_values(range_key(arena, c->key)));
    if (!c->is_election) {
        /* Another key under the prefix can have any length, and a write's reply cannot be refused. */
        Etcdserverpb__RangeRequest *contenders = range_of(arena, c->prefix);
        contenders->count_only = true;
        add_range(arena, txn->success, &txn->n_success, contenders);
        add_range(arena, txn->failure, &txn->n_failure, contenders);
    }
    errand_txn(&c->errand, txn, entered);
}

static void granted(struct errand *errand, enum status status)
{
    struct contender *c = contender_of(errand);
    if (!goes_on(c, status)) {
        return;
    }
    const Etcdserverpb__LeaseGrantResponse *reply =
        errand_reply(errand, &etcdserverpb__lease_grant_response__descriptor);
    c->lease = reply->id;
    errand->has_granted = true;
    enter(c);
}

/* A write that may take effect runs to its end, because its response may name a key to delete. So does that deletion. */
static void contender_abandon(struct contender *c, enum status why)
{
    struct errand *errand = &c->errand;
    c->canceled = why;
    if (!errand->is_out) {
        give_up(c);
    } else if (server_request_is_delayed(&errand->request) ||
               (errand->next != taken_away && errand->next != deleted_if_unmarked &&
                server_request_is_revocable(&errand->request))) {
        server_cancel(errand->api->server, &errand->request, why);
    }
}

static void on_stop(struct rpc_lasting *lasting, enum status why)
{
    contender_abandon(CONTAINER_OF(lasting, struct contender, lasting), why);
}

void contend(struct contender *c, struct grpc_call *call, struct slice name, int64_t lease)
{
    struct arena *arena = grpc_call_arena(call);
    struct errbuf why;
    if (!grpc_call_admit_more(call, NAME_COST * (uint64_t)name.len, &why)) {
        rpc__finish(call, GRPC_RESOURCE_EXHAUSTED, why.text);
        return;
    }
    errand_init(&c->errand, call);
    grpc_call_set_data(call, c);
    c->prefix = errand_prefix(arena, name);
    c->lease = lease;
    rpc__lasting_begin(c->errand.call, &c->lasting, on_stop);
    if (lease != 0) {
        enter(c);
        return;
    }
    Etcdserverpb__LeaseGrantRequest *grant =
        pb_new(arena, &etcdserverpb__lease_grant_request__descriptor);
    grant->ttl = SESSION_TTL_S;
    submit(&c->errand, REQUEST_LEASE_GRANT, grant, granted);
}

void contend_cancel(struct grpc_call *call, enum grpc_status why)
{
    struct contender *c = grpc_call_data(call);
    contender_abandon(c, rpc__cancel_status(why));
}
