/* Writes through the leasing cache (leasing.h), which apply only if no other proxy owns their keys.
 *
 * Each attempt wraps the client's operation in a transaction. Its condition is that no ownership key of the written
 * keys was created after the revision up to which they are known to be ours, or 0 if none is.
 *
 * If the condition fails, the response lists the ownership keys. If all are ours, the write is retried immediately
 * with the revision of that response. Otherwise the others are revoked, and the write is retried with a backoff until
 * they are deleted or the client cancels it. */
#include "proxy/leasing_priv.h"

#include "codec/proto/status.h"

#include <stdlib.h>

#define REVOKE "REVOKE"
#define PAUSE_MIN_NS (2 * NS_PER_MS)
#define PAUSE_MAX_NS (200 * NS_PER_MS)
#define REVOKE_BATCH_MAX 64 /* per transaction; servers allow 128 operations by default */

struct leased_write {
    enum rewrite_kind kind;
    const void *message;        /* the client's request */
    struct owned_range *ranges; /* the keys that the request may write, in either branch */
    size_t count;
    size_t capacity;
    bool has_token; /* The client has an auth token, so nothing is read back for the cache. */
    /* The write touches ownership keys themselves. Every ownership key in the namespace is then revoked first,
     * including this proxy's. */
    bool touches_ownership_keys;
    struct arena arena; /* holds this struct and its arrays */
    struct owned_write in_flight;
    struct slice *read_back; /* owned keys that the transaction reads back for the cache */
    size_t read_back_count;
    /* All ownership keys of the ranges were ours at this revision; 0: not checked yet. */
    int64_t ours_up_to;
    uint64_t pause_ns; /* the next backoff */
};

static void start_attempt(struct leased_call *leased);

/* ---- which keys ------------------------------------------------------------------------------- */

static void add_range(struct leased_write *write, ProtobufCBinaryData from, ProtobufCBinaryData end)
{
    if (write->count == write->capacity) {
        size_t capacity = write->capacity * 2 + 4;
        struct owned_range *ranges = arena_alloc(&write->arena, capacity * sizeof(*ranges));
        for (size_t i = 0; i < write->count; i++) {
            ranges[i] = write->ranges[i];
        }
        write->ranges = ranges;
        write->capacity = capacity;
    }
    write->ranges[write->count++] = (struct owned_range){pb_bytes(from), pb_bytes(end)};
}

/* Adds the ranges that the operations may write. The recursion is bounded by the depth limit of pb_decode(). */
static void add_operations(struct leased_write *write, Etcdserverpb__RequestOp *const *ops,
                           size_t count)
{
    static const ProtobufCBinaryData none = {0};
    for (size_t i = 0; i < count; i++) {
        switch (ops[i]->request_case) {
        case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT:
            add_range(write, ops[i]->request_put->key, none);
            break;
        case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE:
            add_range(write, ops[i]->request_delete_range->key,
                      ops[i]->request_delete_range->range_end);
            break;
        case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN:
            add_operations(write, ops[i]->request_txn->success, ops[i]->request_txn->n_success);
            add_operations(write, ops[i]->request_txn->failure, ops[i]->request_txn->n_failure);
            break;
        case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE:
        case ETCDSERVERPB__REQUEST_OP__REQUEST__NOT_SET:
        case _ETCDSERVERPB__REQUEST_OP__REQUEST__CASE_IS_INT_SIZE:
            break;
        }
    }
}

static FALLIBLE decode_written_ranges(struct leased_write *write, struct slice request)
{
    static const ProtobufCBinaryData none = {0};
    if (write->kind == REWRITE_PUT) {
        Etcdserverpb__PutRequest *put = NULL;
        TRY(pb_decode(&write->arena, &etcdserverpb__put_request__descriptor, request, &put, NULL));
        add_range(write, put->key, none);
        write->message = put;
    } else if (write->kind == REWRITE_DELETE) {
        Etcdserverpb__DeleteRangeRequest *range = NULL;
        TRY(pb_decode(&write->arena, &etcdserverpb__delete_range_request__descriptor, request,
                      &range, NULL));
        add_range(write, range->key, range->range_end);
        write->message = range;
    } else {
        Etcdserverpb__TxnRequest *txn = NULL;
        TRY(pb_decode(&write->arena, &etcdserverpb__txn_request__descriptor, request, &txn, NULL));
        add_operations(write, txn->success, txn->n_success);
        add_operations(write, txn->failure, txn->n_failure);
        write->message = txn;
    }
    return ERR_OK;
}

static bool overlaps(const struct owned_range *a, const struct owned_range *b)
{
    return owned_range_has(a, b->from) || owned_range_has(b, a->from);
}

static int compare_ranges(const void *a, const void *b)
{
    const struct owned_range *left = a;
    const struct owned_range *right = b;
    int order = slice_cmp(left->from, right->from);
    return order != 0 ? order : slice_cmp(left->end, right->end);
}

/* Sorts and deduplicates the ranges: both branches of a transaction often write the same keys. */
static void sort_ranges(struct leased_write *write)
{
    size_t count = 1;
    qsort(write->ranges, write->count, sizeof(*write->ranges), compare_ranges);
    for (size_t i = 1; i < write->count; i++) {
        if (compare_ranges(&write->ranges[count - 1], &write->ranges[i]) != 0) {
            write->ranges[count++] = write->ranges[i];
        }
    }
    write->count = count;
}

/* Merges all ranges into one, for a transaction that would otherwise have too many comparisons. */
static void merge_ranges(struct leased_write *write)
{
    struct owned_range *merged = &write->ranges[0];
    for (size_t i = 0; i < write->count; i++) {
        struct slice end = write->ranges[i].end;
        if (end.len == 0) { /* a single key: the range ends at its successor */
            struct slice key = write->ranges[i].from;
            uint8_t *next = arena_zalloc(&write->arena, key.len + 1);
            memcpy(next, key.data, key.len);
            end = slice_of(next, key.len + 1);
        }
        bool is_endless = end.len == 1 && end.data[0] == 0;
        merged->end = i == 0 || is_endless || slice_cmp(merged->end, end) < 0 ? end : merged->end;
        if (is_endless) {
            break;
        }
    }
    write->count = 1;
}

/* Sorts the ranges. If one includes ownership keys, replaces them all with the whole namespace. */
static void normalize_ranges(const struct leasing *leasing, struct leased_write *write)
{
    for (size_t i = 0; i < write->count; i++) {
        write->touches_ownership_keys =
            write->touches_ownership_keys || overlaps(&write->ranges[i], &leasing->ownership);
    }
    sort_ranges(write);
    if (write->touches_ownership_keys) {
        bool has_namespace = leasing->namespace_prefix.len > 0;
        write->count = 1;
        write->ranges[0].from = has_namespace ? leasing->namespace_prefix : SLICE("\0");
        write->ranges[0].end = has_namespace
                                   ? client_prefix_end(&write->arena, leasing->namespace_prefix)
                                   : SLICE("\0");
    }
}

/* ---- an attempt ------------------------------------------------------------------------------- */

static void write_free(struct leased_write *write)
{
    struct arena arena = write->arena; /* it holds the write, too */
    arena_fini(&arena);
}

static void end_write(struct leased_call *leased, const struct client_result *result)
{
    write_free(leased->write);
    leasing__call_end(leased, result, SLICE_EMPTY);
}

/* Returns the client's transaction if it has no comparisons, or else NULL. Its operations are then inlined,
 * because a nested transaction has a lower limit on operations. */
static const Etcdserverpb__TxnRequest *unconditional_txn(const struct leased_write *write)
{
    const Etcdserverpb__TxnRequest *txn = write->kind == REWRITE_TXN ? write->message : NULL;
    return txn != NULL && txn->n_compare == 0 ? txn : NULL;
}

/* Returns how many operations of the wrapping transaction are the client's. */
static size_t client_op_count(const struct leased_write *write)
{
    const Etcdserverpb__TxnRequest *txn = unconditional_txn(write);
    return txn == NULL ? 1 : txn->n_success;
}

/* Appends the client's operations to the success branch of the wrapping transaction `out`. */
static void add_client_ops(const struct leased_write *write, struct arena *arena,
                           Etcdserverpb__TxnRequest *out)
{
    const Etcdserverpb__TxnRequest *txn = unconditional_txn(write);
    void *message = (void *)(uintptr_t)write->message;
    for (size_t i = 0; txn != NULL && i < txn->n_success; i++) {
        out->success[out->n_success++] = txn->success[i];
    }
    if (txn != NULL) {
        return;
    }
    Etcdserverpb__RequestOp *op = pb_new(arena, &etcdserverpb__request_op__descriptor);
    out->success[out->n_success++] = op;
    if (write->kind == REWRITE_PUT) {
        op->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
        op->request_put = message;
    } else if (write->kind == REWRITE_DELETE) {
        op->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE;
        op->request_delete_range = message;
    } else {
        op->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN;
        op->request_txn = message;
    }
}

/* Returns the response to the client's operation, with the transaction's header, or NULL if it has the wrong
 * type. */
static void *client_response(const struct leased_write *write, struct arena *arena,
                             const Etcdserverpb__TxnResponse *txn)
{
    if (unconditional_txn(write) != NULL && txn->n_responses >= client_op_count(write)) {
        Etcdserverpb__TxnResponse *response =
            pb_new(arena, &etcdserverpb__txn_response__descriptor);
        response->header = txn->header;
        response->succeeded = true;
        response->responses = txn->responses;
        response->n_responses = client_op_count(write);
        return response;
    }
    static const Etcdserverpb__ResponseOp__ResponseCase cases[] = {
        [REWRITE_PUT] = ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_PUT,
        [REWRITE_DELETE] = ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_DELETE_RANGE,
        [REWRITE_TXN] = ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_TXN,
    };
    if (txn->n_responses == 0 || txn->responses[0]->response_case != cases[write->kind]) {
        return NULL;
    }
    Etcdserverpb__ResponseOp *op = txn->responses[0];
    if (write->kind == REWRITE_PUT) {
        op->response_put->header = txn->header;
        return op->response_put;
    }
    if (write->kind == REWRITE_DELETE) {
        op->response_delete_range->header = txn->header;
        return op->response_delete_range;
    }
    op->response_txn->header = txn->header;
    return op->response_txn;
}

/* Returns true if a write without a usable response may have been applied, or may be applied later. GRPC_OK then
 * means a malformed response. */
static bool is_outcome_unknown(const struct client_result *result)
{
    switch (result->status) {
    case GRPC_OK:
    case GRPC_CANCELED:
    case GRPC_UNKNOWN:
    case GRPC_DEADLINE_EXCEEDED:
    case GRPC_ABORTED:
    case GRPC_INTERNAL:
    case GRPC_UNAVAILABLE:
    case GRPC_DATA_LOSS:
        return true;
    default:
        return false;
    }
}

/* Releases the keys of a write with an unknown outcome. For a range, it releases all keys by resetting the session. */
static void release_keys(struct leasing *leasing, const struct leased_write *write)
{
    for (size_t i = 0; i < write->count; i++) {
        const struct owned_range *range = &write->ranges[i];
        if (range->end.len > 0) {
            leasing__reset(leasing, "a multi-key write received no response");
            return;
        }
        const struct owned_key *owned = owned_keys_find(&leasing->keys, range->from);
        if (owned != NULL && (owned->state == OWNED_HELD || owned->state == OWNED_ACQUIRING)) {
            leasing__release(leasing, range->from);
        }
    }
}

/* Caches the new values that the transaction has read after the client's operations. */
static void cache_read_back_values(struct leasing *leasing, const struct leased_write *write,
                                   const Etcdserverpb__TxnResponse *txn)
{
    for (size_t i = 0; i < write->read_back_count; i++) {
        struct owned_key *owned = owned_keys_find(&leasing->keys, write->read_back[i]);
        Etcdserverpb__RangeResponse *range =
            leasing__range_response(txn, client_op_count(write) + i);
        if (owned != NULL && range != NULL) {
            leasing__cache_value(leasing, owned, write->in_flight.begin_generation, txn->header,
                                 range);
        }
    }
}

static void on_backoff_end(struct timer *timer)
{
    start_attempt(CONTAINER_OF(timer, struct leased_call, timer));
}

static void retry_after_backoff(struct leased_call *leased)
{
    struct loop *loop = leased->leasing->proxy->loop;
    struct leased_write *write = leased->write;
    timer_start(loop, &leased->timer, loop_now(loop) + write->pause_ns);
    write->pause_ns = MIN(write->pause_ns * 2, PAUSE_MAX_NS);
}

static void on_revoked(struct client_call *step, const struct client_result *result, struct slice)
{
    struct leased_call *leased = step->ctx;
    if (result->status != GRPC_OK) {
        end_write(leased, result);
        return;
    }
    retry_after_backoff(leased); /* whether the keys were revoked or already deleted */
}

/* Revokes ownership keys in one transaction, on condition that each still has its create revision. */
static void revoke(struct leased_call *leased, Mvccpb__KeyValue *const *kvs, size_t count)
{
    struct arena *arena = &leased->arena;
    Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    txn.compare = arena_alloc(arena, count * sizeof(*txn.compare));
    txn.success = arena_alloc(arena, count * sizeof(*txn.success));
    for (size_t i = 0; i < count; i++) {
        struct owned_range key = {.from = pb_bytes(kvs[i]->key)};
        txn.compare[i] = leasing__compare_create_revision(
            arena, key, ETCDSERVERPB__COMPARE__COMPARE_RESULT__EQUAL, kvs[i]->create_revision);
        txn.success[i] = leasing__put_op(arena, key.from, REVOKE, 0);
    }
    txn.n_compare = count;
    txn.n_success = count;
    leased->write->pause_ns = PAUSE_MIN_NS;
    leasing__start_step(leased, METHOD_TXN, pb_encode_arena(&txn, arena), on_revoked);
}

/* Returns true if the ownership key `kv` need not be revoked: it has our lease, and we hold or are acquiring its
 * key. */
static bool is_ours(const struct leased_call *leased, const Mvccpb__KeyValue *kv)
{
    const struct leasing *leasing = leased->leasing;
    if (leased->write->touches_ownership_keys || kv->lease == 0 ||
        kv->lease != leasing__lease(leasing)) {
        return false;
    }
    struct slice rest = slice_skip(pb_bytes(kv->key), leasing->ownership.from.len);
    struct buf key = {0};
    buf_append_slice(&key, leasing->namespace_prefix);
    buf_append_slice(&key, rest);
    const struct owned_key *owned = owned_keys_find(&leasing->keys, buf_slice(&key));
    buf_fini(&key);
    return owned != NULL && (owned->state == OWNED_HELD || owned->state == OWNED_ACQUIRING);
}

/* Examines the ownership keys that the failure branch has read. Revokes those of other proxies, waits if all of
 * these are already revoked, and retries immediately if there are none. */
static void on_condition_failed(struct leased_call *leased, const Etcdserverpb__TxnResponse *txn)
{
    Mvccpb__KeyValue *kvs[REVOKE_BATCH_MAX];
    size_t count = 0;
    bool has_others = false;
    for (size_t i = 0; i < txn->n_responses; i++) {
        const Etcdserverpb__RangeResponse *range = leasing__range_response(txn, i);
        for (size_t j = 0; range != NULL && j < range->n_kvs; j++) {
            Mvccpb__KeyValue *kv = range->kvs[j];
            bool is_other = !is_ours(leased, kv);
            has_others = has_others || is_other;
            if (is_other && count < REVOKE_BATCH_MAX &&
                !slice_eq_str(pb_bytes(kv->value), REVOKE)) {
                kvs[count++] = kv;
            }
        }
    }
    if (count > 0) {
        revoke(leased, kvs, count);
    } else if (has_others) {
        retry_after_backoff(leased);
    } else {
        leased->write->ours_up_to = txn->header->revision;
        start_attempt(leased);
    }
}

/* Handles the response to an attempt: replies to the client on success, retries after a failed condition or with
 * fewer comparisons, and otherwise returns the error. */
static void on_written(struct client_call *step, const struct client_result *result,
                       struct slice reply)
{
    static const struct client_result malformed = {
        .status = GRPC_INTERNAL,
        .message = "the cluster's response to a transaction is malformed",
        .error = ""};
    struct leased_call *leased = step->ctx;
    struct leasing *leasing = leased->leasing;
    struct leased_write *write = leased->write;
    const Etcdserverpb__TxnResponse *txn = leasing__txn_reply(leased, result, reply);
    void *message =
        txn != NULL && txn->succeeded ? client_response(write, &leased->arena, txn) : NULL;
    owned_keys_write_done(&write->in_flight);
    if (message != NULL) {
        cache_read_back_values(leasing, write, txn);
    }
    owned_keys_write_end(&leasing->keys, &write->in_flight);
    if (message != NULL) {
        write_free(write);
        leasing__call_reply(leased, message);
    } else if (txn != NULL && !txn->succeeded) {
        on_condition_failed(leased, txn);
    } else if (write->count > 1 && status_is(result->message, STATUS_TOO_MANY_OPS)) {
        merge_ranges(write);
        start_attempt(leased);
    } else {
        if (step->was_sent && is_outcome_unknown(result)) {
            release_keys(leasing, write);
        }
        end_write(leased, result->status == GRPC_OK ? &malformed : result);
    }
}

/* Returns the revision after which any ownership key created in the range would be another proxy's. */
static int64_t ours_up_to_revision(const struct leased_call *leased,
                                   const struct owned_range *range, const struct owned_key *owned)
{
    const struct leased_write *write = leased->write;
    bool is_held = range->end.len == 0 && owned != NULL && owned->state == OWNED_HELD;
    return write->ours_up_to != 0 ? write->ours_up_to : is_held ? owned->ownership_revision : 0;
}

/* Sends this transaction, with one comparison and one read of ownership keys per written range:
 *   if    create_revision(ownership keys) <= ours_up_to_revision()
 *   then  the client's operations, and a read of each written key that we hold
 *   else  read the ownership keys */
static void start_attempt(struct leased_call *leased)
{
    struct leasing *leasing = leased->leasing;
    struct leased_write *write = leased->write;
    struct arena *arena = &leased->arena;
    size_t count = write->count;
    Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    arena_reset(arena);
    txn.compare = arena_alloc(arena, count * sizeof(*txn.compare));
    txn.success = arena_alloc(arena, (count + client_op_count(write)) * sizeof(*txn.success));
    txn.failure = arena_alloc(arena, count * sizeof(*txn.failure));
    add_client_ops(write, arena, &txn);
    write->read_back_count = 0;
    for (size_t i = 0; i < count; i++) {
        const struct owned_range *range = &write->ranges[i];
        struct owned_range ownership = leasing__ownership_range(leasing, arena, *range);
        const struct owned_key *owned =
            range->end.len > 0 ? NULL : owned_keys_find(&leasing->keys, range->from);
        txn.compare[txn.n_compare++] = leasing__compare_create_revision(
            arena, ownership, ETCDSERVERPB__COMPARE__COMPARE_RESULT__LESS,
            ours_up_to_revision(leased, range, owned) + 1);
        txn.failure[txn.n_failure++] = leasing__range_op(arena, ownership);
        if (owned != NULL && owned->state == OWNED_HELD && !write->has_token) {
            txn.success[txn.n_success++] = leasing__range_op(arena, *range);
            write->read_back[write->read_back_count++] = range->from;
        }
    }
    write->in_flight.ranges = write->ranges;
    write->in_flight.count = count;
    owned_keys_write_begin(&leasing->keys, &write->in_flight);
    leasing__start_step(leased, METHOD_TXN, pb_encode_arena(&txn, arena), on_written);
}

struct leased_call *leasing__write_start(struct leasing *leasing, struct client_call *call,
                                         enum rewrite_kind kind, bool has_token)
{
    struct arena arena;
    arena_init(&arena);
    struct leased_write *write = ARENA_NEW(&arena, struct leased_write);
    write->arena = arena;
    write->kind = kind;
    write->has_token = has_token;
    write->pause_ns = PAUSE_MIN_NS;
    if (decode_written_ranges(write, call->request) != ERR_OK || write->count == 0) {
        write_free(write);
        return NULL;
    }
    normalize_ranges(leasing, write);
    write->read_back = arena_alloc(&write->arena, write->count * sizeof(*write->read_back));
    struct leased_call *leased = leasing__call_new(leasing, call);
    leased->write = write;
    timer_init(&leased->timer, on_backoff_end);
    start_attempt(leased);
    return leased;
}
