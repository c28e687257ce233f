/* Workers that read and write a few keys, by all kinds of requests, one after the other. */
#include "clients_priv.h"

#include <stdio.h>

struct request_worker {
    Etcdserverpb__TxnRequest *txn; /* the request under way, as a transaction */
    enum method_id method;
    struct check_request check;
    int64_t compacts; /* the revision of a compaction under way */
};

/* ---- making requests ------------------------------------------------------------------------- */

static struct world *world_of(const struct worker *worker)
{
    return worker->clients->world;
}

static ProtobufCBinaryData text(struct worker *worker, const char *format, unsigned a, unsigned b)
{
    char buffer[40];
    int len = snprintf(buffer, sizeof(buffer), format, a, b);
    return pb_binary(slice_of(arena_dup(&worker->arena, buffer, (size_t)len), (size_t)len));
}

static ProtobufCBinaryData key_number(struct worker *worker, unsigned number)
{
    return text(worker, "k%u", number % world_of(worker)->options.keys, 0);
}

static void *message(struct worker *worker, const ProtobufCMessageDescriptor *type)
{
    return pb_new(&worker->arena, type);
}

/* One key, some, or all. */
static void choose_range(struct worker *worker, unsigned number, ProtobufCBinaryData *key,
                         ProtobufCBinaryData *end)
{
    *key = key_number(worker, number);
    if (worker_chance(worker, 20)) {
        *end = pb_binary(SLICE("l"));
    } else if (worker_chance(worker, 10)) {
        *end = pb_binary(SLICE("\0"));
    }
}

/* The revision of a read of the past: most often one that can still be read. */
static int64_t choose_revision(struct worker *worker)
{
    const struct world *world = world_of(worker);
    int64_t newest = history_revision(world->history);
    int64_t oldest = world->compact_requested > 3 ? world->compact_requested - 2 : 1;
    return newest <= oldest ? newest
                            : oldest + (int64_t)worker_below(worker, (uint64_t)(newest - oldest));
}

static Etcdserverpb__RequestOp *make_range(struct worker *worker, unsigned number)
{
    Etcdserverpb__RequestOp *op = message(worker, &etcdserverpb__request_op__descriptor);
    Etcdserverpb__RangeRequest *range = message(worker, &etcdserverpb__range_request__descriptor);
    choose_range(worker, number, &range->key, &range->range_end);
    range->limit = worker_chance(worker, 20) ? (int64_t)worker_below(worker, 4) : 0;
    range->count_only = worker_chance(worker, 10);
    range->revision = worker_chance(worker, 15) ? choose_revision(worker) : 0;
    op->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE;
    op->request_range = range;
    return op;
}

/* Some are long, so that a write of the log takes several sectors and may be torn, or fills a tiny segment. */
static ProtobufCBinaryData new_value(struct worker *worker)
{
    ProtobufCBinaryData value = text(worker, "w%u-%u", worker->number, worker->record->values++);
    if (!worker_chance(worker, world_of(worker)->options.tiny_segment_bytes != 0 ? 40 : 10)) {
        return value;
    }
    size_t len = value.len + 1 + worker_below(worker, 3000);
    char *bytes = arena_alloc(&worker->arena, len);
    memset(bytes, '.', len);
    memcpy(bytes, value.data, value.len);
    return pb_binary(slice_of(bytes, len));
}

static Etcdserverpb__RequestOp *make_put(struct worker *worker, unsigned number)
{
    Etcdserverpb__RequestOp *op = message(worker, &etcdserverpb__request_op__descriptor);
    Etcdserverpb__PutRequest *put = message(worker, &etcdserverpb__put_request__descriptor);
    put->key = key_number(worker, number);
    put->value = new_value(worker);
    put->prev_kv = worker_chance(worker, 30);
    op->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
    op->request_put = put;
    return op;
}

static Etcdserverpb__RequestOp *make_delete(struct worker *worker, unsigned number, bool is_alone)
{
    Etcdserverpb__RequestOp *op = message(worker, &etcdserverpb__request_op__descriptor);
    Etcdserverpb__DeleteRangeRequest *range =
        message(worker, &etcdserverpb__delete_range_request__descriptor);
    range->key = key_number(worker, number);
    if (is_alone && worker_chance(worker, 20)) {
        range->range_end = pb_binary(SLICE("k3"));
    }
    range->prev_kv = worker_chance(worker, 30);
    op->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE;
    op->request_delete_range = range;
    return op;
}

/* The operations of one branch change different keys, as etcd requires. */
static size_t make_branch(struct worker *worker, Etcdserverpb__RequestOp ***out)
{
    unsigned keys = world_of(worker)->options.keys;
    size_t count = worker_below(worker, keys < 3 ? keys + 1 : 4);
    unsigned first = (unsigned)worker_below(worker, keys);
    *out = arena_alloc(&worker->arena, sizeof(**out) * 4);
    for (unsigned i = 0; i < count; i++) {
        unsigned kind = (unsigned)worker_below(worker, 10);
        (*out)[i] = kind < 5   ? make_put(worker, first + i)
                    : kind < 7 ? make_delete(worker, first + i, false)
                               : make_range(worker, first + i);
    }
    return count;
}

/* Mostly of what is true, or was until a moment ago. */
static Etcdserverpb__Compare *make_compare(struct worker *worker)
{
    Etcdserverpb__Compare *compare = message(worker, &etcdserverpb__compare__descriptor);
    const struct history *history = world_of(worker)->history;
    compare->key = key_number(worker, (unsigned)worker_below(worker, 100));
    const struct history_change *change =
        history_get(history, pb_bytes(compare->key), history_revision(history), HISTORY_WHOLE);
    compare->result = (Etcdserverpb__Compare__CompareResult)worker_below(worker, 4);
    switch (worker_below(worker, 4)) {
    case 0:
        compare->target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__MOD;
        compare->target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_MOD_REVISION;
        compare->mod_revision = change == NULL ? 0 : change->revision;
        break;
    case 1:
        compare->target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__CREATE;
        compare->target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_CREATE_REVISION;
        compare->create_revision = change == NULL ? 0 : change->create;
        break;
    case 2:
        compare->target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__VERSION;
        compare->target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_VERSION;
        compare->version = change == NULL ? 0 : change->version;
        break;
    default:
        compare->target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__VALUE;
        compare->target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_VALUE;
        compare->value = pb_binary(change == NULL ? SLICE("") : change->value);
        break;
    }
    return compare;
}

static Etcdserverpb__TxnRequest *make_txn(struct worker *worker)
{
    Etcdserverpb__TxnRequest *txn = message(worker, &etcdserverpb__txn_request__descriptor);
    txn->n_compare = worker_below(worker, 3);
    txn->compare = arena_alloc(&worker->arena, sizeof(*txn->compare) * 2);
    for (size_t i = 0; i < txn->n_compare; i++) {
        txn->compare[i] = make_compare(worker);
    }
    txn->n_success = make_branch(worker, &txn->success);
    txn->n_failure = make_branch(worker, &txn->failure);
    return txn;
}

/* A transaction of one operation, sent as that. */
static const void *make_single(struct worker *worker, struct request_worker *self)
{
    unsigned number = (unsigned)worker_below(worker, 100);
    unsigned kind = (unsigned)worker_below(worker, 100);
    Etcdserverpb__RequestOp *op = kind < 45   ? make_put(worker, number)
                                  : kind < 60 ? make_delete(worker, number, true)
                                              : make_range(worker, number);
    self->txn = message(worker, &etcdserverpb__txn_request__descriptor);
    self->txn->n_success = 1;
    self->txn->success = arena_dup(&worker->arena, &op, sizeof(op));
    if (kind < 45) {
        self->method = METHOD_PUT;
        return op->request_put;
    }
    if (kind < 60) {
        self->method = METHOD_DELETE;
        return op->request_delete_range;
    }
    self->method = METHOD_RANGE;
    op->request_range->serializable = worker_chance(worker, 30);
    self->check.is_serializable = op->request_range->serializable;
    return op->request_range;
}

/* ---- responses ------------------------------------------------------------------------------- */

/* Presents the response to a single operation as that of a transaction. */
static const Etcdserverpb__TxnResponse *as_txn(struct worker *worker, enum method_id method,
                                               void *reply)
{
    if (method == METHOD_TXN) {
        return reply;
    }
    Etcdserverpb__TxnResponse *txn = message(worker, &etcdserverpb__txn_response__descriptor);
    Etcdserverpb__ResponseOp *op = message(worker, &etcdserverpb__response_op__descriptor);
    if (method == METHOD_PUT) {
        op->response_case = ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_PUT;
        op->response_put = reply;
        txn->header = op->response_put->header;
    } else if (method == METHOD_DELETE) {
        op->response_case = ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_DELETE_RANGE;
        op->response_delete_range = reply;
        txn->header = op->response_delete_range->header;
    } else {
        op->response_case = ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_RANGE;
        op->response_range = reply;
        txn->header = op->response_range->header;
    }
    txn->succeeded = true;
    txn->n_responses = 1;
    txn->responses = arena_dup(&worker->arena, &op, sizeof(op));
    return txn;
}

static bool reads_before(const Etcdserverpb__TxnRequest *txn, int64_t revision)
{
    for (size_t branch = 0; branch < 2; branch++) {
        size_t count = branch == 0 ? txn->n_success : txn->n_failure;
        Etcdserverpb__RequestOp **ops = branch == 0 ? txn->success : txn->failure;
        for (size_t i = 0; i < count; i++) {
            if (ops[i]->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE &&
                ops[i]->request_range->revision > 0 && ops[i]->request_range->revision < revision) {
                return true;
            }
        }
    }
    return false;
}

/* Nothing of it may ever happen. */
static void was_refused(struct worker *worker, const Etcdserverpb__TxnRequest *txn)
{
    struct mem_scope *scope = mem_scope_enter(NULL);
    for (size_t i = 0; i < txn->n_success + txn->n_failure; i++) {
        const Etcdserverpb__RequestOp *op =
            i < txn->n_success ? txn->success[i] : txn->failure[i - txn->n_success];
        if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT) {
            char value[40];
            snprintf(value, sizeof(value), "%.*s", (int)op->request_put->value.len,
                     (const char *)op->request_put->value.data);
            check_once_refused(world_of(worker)->once, value);
        }
    }
    mem_scope_enter(scope);
}

static void next_request(struct worker *worker);

static void go_on(struct worker *worker)
{
    arena_reset(&worker->arena);
    if (world_of(worker)->phase == PHASE_REST) {
        worker->is_done = true;
        return;
    }
    worker_pause(worker, world_of(worker)->options.think_ns, next_request);
}

static void on_reply(void *ctx, const struct client_result *result, void *reply)
{
    struct worker *worker = ctx;
    struct request_worker *self = worker->as.request;
    struct world *world = world_of(worker);
    if (result->status == GRPC_OUT_OF_RANGE) {
        /* Compacted, or with a serializable read of a member that is late, not there yet. */
        if (!reads_before(self->txn, world->compact_requested) && !self->check.is_serializable) {
            verdict_fail(world->verdict, "%s: %s", worker->name, result->error);
        }
        was_refused(worker, self->txn);
    } else if (worker_check_result(worker, result)) {
        const Etcdserverpb__TxnResponse *txn = as_txn(worker, self->method, reply);
        world_note(world, (uint64_t)txn->header->revision);
        SAY(world, worker->name, "answered at revision %lld", (long long)txn->header->revision);
        check_reply(world->history, world->verdict, &self->check, txn);
    }
    go_on(worker);
}

static void on_compacted(void *ctx, const struct client_result *result, void *)
{
    struct worker *worker = ctx;
    struct world *world = world_of(worker);
    if (result->status == GRPC_OUT_OF_RANGE) {
        if (worker->as.request->compacts > world->compact_requested) {
            verdict_fail(world->verdict, "%s: %s", worker->name, result->error);
        }
    } else if (worker_check_result(worker, result) &&
               worker->as.request->compacts > world->compacted) {
        world->compacted = worker->as.request->compacts;
    }
    go_on(worker);
}

/* Compaction at the revision of a delete is where etcd went wrong more than once. */
static int64_t last_delete(const struct history *history, int64_t revision)
{
    for (int64_t at = revision; at > 1; at--) {
        size_t count = 0;
        const struct history_change *changes = history_at(history, at, &count);
        if (count > 0 && changes[0].is_delete) {
            return at;
        }
    }
    return revision;
}

static void compact(struct worker *worker)
{
    struct world *world = world_of(worker);
    Etcdserverpb__CompactionRequest request = ETCDSERVERPB__COMPACTION_REQUEST__INIT;
    int64_t newest = history_revision(world->history);
    int64_t back = (int64_t)worker_below(worker, 40);
    request.revision = newest > back ? newest - back : 1;
    if (worker_chance(worker, 50)) {
        request.revision = last_delete(world->history, request.revision);
    }
    request.physical = worker_chance(worker, 30);
    worker->as.request->compacts = request.revision;
    if (request.revision > world->compact_requested) {
        world->compact_requested = request.revision;
    }
    SAY(world, worker->name, "compact %lld", (long long)request.revision);
    worker_start_rpc(worker, METHOD_COMPACT, &request, on_compacted);
}

/* ---- requests -------------------------------------------------------------------------------- */

static void say_request(const struct worker *worker, const Etcdserverpb__TxnRequest *txn)
{
    char line[400] = "";
    size_t len = 0;
    for (size_t i = 0; i < txn->n_success + txn->n_failure && len < sizeof(line) - 100; i++) {
        const Etcdserverpb__RequestOp *op =
            i < txn->n_success ? txn->success[i] : txn->failure[i - txn->n_success];
        const char *before = i == txn->n_success ? "; else" : "";
        if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT) {
            len += (size_t)snprintf(
                line + len, sizeof(line) - len, "%s put %.*s=%.*s", before,
                (int)op->request_put->key.len, op->request_put->key.data,
                op->request_put->value.len > 12 ? 12 : (int)op->request_put->value.len,
                op->request_put->value.data);
        } else if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE) {
            len += (size_t)snprintf(line + len, sizeof(line) - len, "%s delete %.*s", before,
                                    (int)op->request_delete_range->key.len,
                                    op->request_delete_range->key.data);
        } else {
            len += (size_t)snprintf(line + len, sizeof(line) - len, "%s get %.*s at %lld%s", before,
                                    (int)op->request_range->key.len, op->request_range->key.data,
                                    (long long)op->request_range->revision,
                                    op->request_range->serializable ? " serializable" : "");
        }
    }
    SAY(world_of(worker), worker->name, "%zu compares:%s", txn->n_compare, line);
}

static void next_request(struct worker *worker)
{
    struct request_worker *self = worker->as.request;
    struct world *world = world_of(worker);
    if (worker_chance(worker, 1)) {
        compact(worker);
        return;
    }
    self->check = (struct check_request){
        .who = worker->name,
        .floor = history_revision(world->history),
        .compacted = world->compacted,
    };
    const void *request = NULL;
    if (worker_chance(worker, 25)) {
        request = self->txn = make_txn(worker);
        self->method = METHOD_TXN;
        /* Compatibility: to etcd a transaction without operations is a serializable read. */
        self->check.is_serializable = self->txn->n_success + self->txn->n_failure == 0;
    } else {
        request = make_single(worker, self);
    }
    self->check.request = self->txn;
    if (world->trace) {
        say_request(worker, self->txn);
    }
    worker_start_rpc(worker, self->method, request, on_reply);
}

void request_worker_start(struct worker *worker)
{
    worker->as.request = NEW(struct request_worker);
    go_on(worker);
}
