/* The leasing cache's session, ownership keys and reads. leasing.h describes the protocol. The states of a key
 * (owned_keys.h) change as follows:
 *
 *   none, UNOWNED   -> ACQUIRING  a client reads the key (if UNOWNED, after REACQUIRE_DELAY_NS)
 *   ACQUIRING       -> HELD       the transaction has created the ownership key
 *   ACQUIRING, HELD -> UNOWNED    the transaction's condition failed, or the ownership key was deleted
 *   any             -> RELEASING  a writer revokes the key, it is evicted, or a request's outcome is unknown
 *   RELEASING       -> UNOWNED    the deletion of the ownership key has finished
 *
 * Cached values are served only while the session's lease is certainly valid and the ownership keys are watched. If
 * the session, a watch or a release fails, leasing__reset() drops all keys and opens a new session. */
#include "proxy/leasing_priv.h"

#include "codec/proto/pbwire.h"

#define TTL_S 3 /* Writers wait this long for a dead proxy; etcdctl times out after 5 s. */
#define RETRY_NS NS_PER_SEC /* between sessions */
/* The pause between sessions, if the last one was never established. */
#define FAILING_RETRY_NS (10 * NS_PER_SEC)
/* A key that was not acquired, or was released, is left alone for this long: one that others write constantly is
 * not worth owning. */
#define REACQUIRE_DELAY_NS (NS_PER_SEC / 2)
#define REVOKE "REVOKE"

int64_t leasing__lease(const struct leasing *leasing)
{
    return leasing->session == NULL ? 0 : client_session_lease(leasing->session);
}

/* Returns true if the session's lease is certainly still valid. It reads the clock again, because the process may
 * have been suspended during this event-loop iteration. */
static bool is_lease_valid(const struct leasing *leasing)
{
    return leasing->is_watching && leasing->session != NULL &&
           env_now_mono(leasing->proxy->env) < client_session_sure_until(leasing->session);
}

/* ---- ownership keys --------------------------------------------------------------------------- */

/* Returns the ownership key of `key`. As in upstream's proxy, the leasing prefix follows the namespace. */
static struct slice ownership_key(const struct leasing *leasing, struct arena *arena,
                                  struct slice key)
{
    struct slice prefix = leasing->ownership.from;
    struct slice rest = slice_skip(key, leasing->namespace_prefix.len);
    uint8_t *bytes = arena_alloc(arena, prefix.len + rest.len + 1);
    memcpy(bytes, prefix.data, prefix.len);
    if (rest.len > 0) {
        memcpy(bytes + prefix.len, rest.data, rest.len);
    }
    return slice_of(bytes, prefix.len + rest.len);
}

struct owned_range leasing__ownership_range(const struct leasing *leasing, struct arena *arena,
                                            struct owned_range keys)
{
    /* The range has no upper bound within the namespace if its end is "\0" or lies outside the namespace. */
    bool is_endless = (keys.end.len == 1 && keys.end.data[0] == 0) ||
                      !slice_starts(keys.end, leasing->namespace_prefix);
    struct owned_range range = {.from = ownership_key(leasing, arena, keys.from)};
    if (keys.end.len > 0) {
        range.end = is_endless ? leasing->ownership.end : ownership_key(leasing, arena, keys.end);
    }
    return range;
}

/* Returns the key that an ownership key stands for. */
static struct slice key_of_ownership_key(const struct leasing *leasing, struct arena *arena,
                                         struct slice ownership)
{
    struct slice rest = slice_skip(ownership, leasing->ownership.from.len);
    uint8_t *bytes = arena_alloc(arena, leasing->namespace_prefix.len + rest.len + 1);
    memcpy(bytes, leasing->namespace_prefix.data, leasing->namespace_prefix.len);
    memcpy(bytes + leasing->namespace_prefix.len, rest.data, rest.len);
    return slice_of(bytes, leasing->namespace_prefix.len + rest.len);
}

/* ---- parts of transactions -------------------------------------------------------------------- */

Etcdserverpb__Compare *leasing__compare_create_revision(struct arena *arena,
                                                        struct owned_range keys,
                                                        Etcdserverpb__Compare__CompareResult result,
                                                        int64_t revision)
{
    Etcdserverpb__Compare *compare = pb_new(arena, &etcdserverpb__compare__descriptor);
    compare->result = result;
    compare->target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__CREATE;
    compare->target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_CREATE_REVISION;
    compare->create_revision = revision;
    compare->key = pb_binary(keys.from);
    compare->range_end = pb_binary(keys.end);
    return compare;
}

static Etcdserverpb__Compare *compare_lease(struct arena *arena, struct slice key, int64_t lease)
{
    Etcdserverpb__Compare *compare = pb_new(arena, &etcdserverpb__compare__descriptor);
    compare->target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__LEASE;
    compare->target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_LEASE;
    compare->lease = lease;
    compare->key = pb_binary(key);
    return compare;
}

static Etcdserverpb__RequestOp *new_op(struct arena *arena,
                                       Etcdserverpb__RequestOp__RequestCase kind)
{
    Etcdserverpb__RequestOp *op = pb_new(arena, &etcdserverpb__request_op__descriptor);
    op->request_case = kind;
    return op;
}

Etcdserverpb__RequestOp *leasing__range_op(struct arena *arena, struct owned_range keys)
{
    Etcdserverpb__RequestOp *op = new_op(arena, ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE);
    op->request_range = pb_new(arena, &etcdserverpb__range_request__descriptor);
    op->request_range->key = pb_binary(keys.from);
    op->request_range->range_end = pb_binary(keys.end);
    return op;
}

/* With `lease` 0, the key keeps its current lease. */
Etcdserverpb__RequestOp *leasing__put_op(struct arena *arena, struct slice key, const char *value,
                                         int64_t lease)
{
    Etcdserverpb__RequestOp *op = new_op(arena, ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT);
    op->request_put = pb_new(arena, &etcdserverpb__put_request__descriptor);
    op->request_put->key = pb_binary(key);
    op->request_put->value = pb_binary(slice_str(value));
    op->request_put->lease = lease;
    op->request_put->ignore_lease = lease == 0;
    return op;
}

/* ---- releasing keys -------------------------------------------------------------------------------- */

/* An ownership key that is being deleted. */
struct release {
    struct leasing *leasing;
    uint64_t id; /* owned_key.id when the release began */
    struct buf key;
};

static void start_release(struct leasing *leasing, const struct owned_key *owned);

static void mark_unowned(struct leasing *leasing, struct owned_key *owned)
{
    owned_key_set(&leasing->keys, owned, OWNED_UNOWNED);
    owned->until = loop_now(leasing->proxy->loop) + REACQUIRE_DELAY_NS;
}

/* Completes a release, or repeats the deletion if leasing__release() was called again meanwhile. */
static void on_released(void *ctx, const struct client_result *result, void *reply)
{
    struct release *release = ctx;
    struct leasing *leasing = release->leasing;
    struct owned_key *owned = owned_keys_find(&leasing->keys, buf_slice(&release->key));
    if (owned == NULL || owned->id != release->id) {
        /* The key was owned by an earlier session. */
    } else if (reply == NULL) {
        leasing__reset(leasing, result->error);
    } else if (result->has_stray_attempt) {
        /* An earlier attempt may still be applied, and delete the ownership key after this lease has acquired the
         * key again. Only a new lease rules that out. */
        leasing__reset(leasing, "an attempt to release a key had an unknown outcome");
    } else if (owned->must_delete_again) {
        start_release(leasing, owned);
        owned->must_delete_again = false;
    } else {
        mark_unowned(leasing, owned);
    }
    buf_fini(&release->key);
    mem_free(release);
}

/* Deletes the key's ownership key if it has this session's lease, and retries across outages. */
static void start_release(struct leasing *leasing, const struct owned_key *owned)
{
    struct arena arena;
    struct release *release = NEW(struct release);
    Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    release->leasing = leasing;
    release->id = owned->id;
    buf_append_slice(&release->key, buf_slice(&owned->key));
    arena_init(&arena);
    struct slice key = ownership_key(leasing, &arena, buf_slice(&owned->key));
    Etcdserverpb__Compare *condition = compare_lease(&arena, key, leasing__lease(leasing));
    Etcdserverpb__RequestOp *delete =
        new_op(&arena, ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE);
    delete->request_delete_range = pb_new(&arena, &etcdserverpb__delete_range_request__descriptor);
    delete->request_delete_range->key = pb_binary(key);
    txn.n_compare = 1;
    txn.compare = &condition;
    txn.n_success = 1;
    txn.success = &delete;
    client_rpc_persist(client_rpc_start_idempotent_txn(leasing->proxy->client, &txn, UINT64_MAX,
                                                       on_released, release),
                       true);
    arena_fini(&arena);
}

void leasing__release(struct leasing *leasing, struct slice key)
{
    struct owned_key *owned = owned_keys_find(&leasing->keys, key);
    if (owned != NULL && owned->state == OWNED_RELEASING) {
        /* Delete once more afterwards: the ownership key may have been created after the pending deletion. */
        owned->must_delete_again = true;
        return;
    }
    if (owned == NULL) {
        owned = owned_keys_add(&leasing->keys, key);
    }
    owned_key_set(&leasing->keys, owned, OWNED_RELEASING);
    start_release(leasing, owned);
}

/* ---- the session ------------------------------------------------------------------------------ */

void leasing__reset(struct leasing *leasing, const char *why)
{
    struct grpc_proxy *proxy = leasing->proxy;
    uint64_t pause_ns = leasing->is_failing ? FAILING_RETRY_NS : RETRY_NS;
    if (!leasing->is_failing) {
        LOG_WARN(proxy->log,
                 "the proxy's read cache (--experimental-leasing-prefix) has failed; forwarding "
                 "all reads to the cluster until it recovers",
                 log_error(why));
    }
    leasing->is_failing = true;
    /* Revoke the lease, so that writers need not wait for its expiry. */
    if (leasing__lease(leasing) != 0) {
        Etcdserverpb__LeaseRevokeRequest revoke = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
        revoke.id = leasing__lease(leasing);
        (void)client_rpc_start(proxy->client, METHOD_LEASE_REVOKE, &revoke, UINT64_MAX, NULL, NULL);
    }
    leasing->is_watching = false;
    client_watch_free(&leasing->watch);
    client_session_free(&leasing->session);
    owned_keys_clear(&leasing->keys);
    timer_start(proxy->loop, &leasing->retry, loop_now(proxy->loop) + pause_ns);
}

/* Applies a change of an ownership key. A put with our lease releases the key, unless it is the put by which we
 * acquire it. A deletion ends our ownership, unless it predates the acquisition. */
static void on_ownership_event(struct leasing *leasing, struct arena *arena,
                               const Mvccpb__Event *event)
{
    const Mvccpb__KeyValue *kv = event->kv;
    struct slice key = key_of_ownership_key(leasing, arena, pb_bytes(kv->key));
    struct owned_key *owned = owned_keys_find(&leasing->keys, key);
    enum owned_state state = owned == NULL ? OWNED_UNOWNED : owned->state;
    if (event->type == MVCCPB__EVENT__EVENT_TYPE__PUT) {
        bool is_expected = (state == OWNED_ACQUIRING || state == OWNED_HELD) &&
                           !slice_eq_str(pb_bytes(kv->value), REVOKE);
        if (kv->lease == leasing__lease(leasing) && !is_expected) {
            leasing__release(leasing, key);
        }
    } else if (state == OWNED_ACQUIRING) {
        /* on_acquired() ignores an acquisition older than this */
        owned->ownership_revision = kv->mod_revision;
    } else if (state == OWNED_HELD && kv->mod_revision > owned->ownership_revision) {
        mark_unowned(leasing, owned);
    }
}

static void on_ownership_update(struct client_watch *, const struct client_watch_update *update,
                                void *ctx)
{
    struct leasing *leasing = ctx;
    struct arena arena;
    if (update->is_end) {
        leasing__reset(leasing, update->error);
        return;
    }
    leasing->is_watching = true; /* The first update confirms that the watch is established. */
    leasing->is_failing = false;
    arena_init(&arena);
    for (size_t i = 0; i < update->response->n_events; i++) {
        on_ownership_event(leasing, &arena, update->response->events[i]);
    }
    arena_fini(&arena);
}

static void on_session_ready(struct client_session *, const char *error, void *ctx)
{
    struct leasing *leasing = ctx;
    const struct client_watch_options options = {
        .key = leasing->ownership.from,
        .range_end = leasing->ownership.end,
        .created_notify = true,
    };
    if (error[0] != 0) {
        leasing__reset(leasing, error);
        return;
    }
    leasing->watch = client_watch_start(leasing->watcher, &options, on_ownership_update, leasing);
}

static void on_session_lost(struct client_session *, const char *error, void *ctx)
{
    leasing__reset(ctx, error);
}

static void open_session(struct timer *timer)
{
    struct leasing *leasing = CONTAINER_OF(timer, struct leasing, retry);
    const struct client_session_options options = {
        .client = leasing->proxy->client,
        .keeper = leasing->keeper,
        .ttl_s = TTL_S,
        .ready = on_session_ready,
        .lost = on_session_lost,
        .ctx = leasing,
    };
    leasing->session = client_session_open(&options);
}

struct leasing *leasing_new(struct grpc_proxy *proxy, struct slice prefix)
{
    struct leasing *leasing = NEW(struct leasing);
    struct arena *arena = &proxy->arena;
    leasing->proxy = proxy;
    leasing->namespace_prefix = proxy->rewriting.prefix;
    leasing->ownership.from = slice_str(arena_printf(
        arena, "%.*s%.*s", (int)leasing->namespace_prefix.len,
        (const char *)leasing->namespace_prefix.data, (int)prefix.len, (const char *)prefix.data));
    leasing->ownership.end = client_prefix_end(arena, leasing->ownership.from);
    owned_keys_init(&leasing->keys, env_random_u64(proxy->env));
    leasing->keeper = client_keeper_new(proxy->client);
    leasing->watcher = client_watcher_new(proxy->client, proxy->can_fail_over);
    leasing->hits = metrics_counter(proxy->metrics, "etcdc_grpc_proxy_owned_reads_total",
                                    "Linearizable reads served from the proxy's cache.", "");
    timer_init(&leasing->retry, open_session);
    open_session(&leasing->retry);
    return leasing;
}

/* ---- calls ------------------------------------------------------------------------------------ */

struct leased_call *leasing__call_new(struct leasing *leasing, struct client_call *call)
{
    struct leased_call *leased = NEW(struct leased_call);
    leased->leasing = leasing;
    leased->call = call;
    arena_init(&leased->arena);
    return leased;
}

void leasing__call_end(struct leased_call *leased, const struct client_result *result,
                       struct slice reply)
{
    leased->call->done(leased->call, result, reply);
    arena_fini(&leased->arena);
    mem_free(leased);
}

void leasing__call_reply(struct leased_call *leased, const void *message)
{
    static const struct client_result ok = {.status = GRPC_OK, .message = "", .error = ""};
    leasing__call_end(leased, &ok, pb_encode_arena(message, &leased->arena));
}

void leasing__start_step(struct leased_call *leased, enum method_id method, struct slice request,
                         client_done_fn *done)
{
    leased->step = (struct client_call){
        CLIENT_CALL_OF(method),
        .request = request,
        .deadline = leased->call->deadline,
        .metadata = leased->call->metadata,
        .metadata_count = leased->call->metadata_count,
        .done = done,
        .ctx = leased,
    };
    client_call_start(leased->leasing->proxy->client, &leased->step);
}

const Etcdserverpb__TxnResponse *leasing__txn_reply(struct leased_call *leased,
                                                    const struct client_result *result,
                                                    struct slice reply)
{
    Etcdserverpb__TxnResponse *txn = NULL;
    if (result->status != GRPC_OK ||
        pb_decode_limits(&leased->arena, &etcdserverpb__txn_response__descriptor, reply,
                         CLIENT_REPLY_LIMITS, &txn, NULL) != ERR_OK ||
        txn->header == NULL) {
        return NULL;
    }
    return txn;
}

Etcdserverpb__RangeResponse *leasing__range_response(const Etcdserverpb__TxnResponse *txn,
                                                     size_t index)
{
    bool is_read =
        index < txn->n_responses &&
        txn->responses[index]->response_case == ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_RANGE;
    return is_read ? txn->responses[index]->response_range : NULL;
}

/* ---- reads ------------------------------------------------------------------------------------ */

/* Returns the key of a RangeRequest for a single key without options, or else an empty slice. */
static struct slice plain_key(struct slice request)
{
    struct pbwire_iter fields = pbwire_iter_init(request);
    struct pbwire_field field;
    struct slice key = SLICE_EMPTY;
    while (pbwire_next(&fields, &field)) {
        if (field.number != 1 || field.type != PBWIRE_BYTES || key.len > 0) {
            return SLICE_EMPTY;
        }
        key = field.bytes;
    }
    return fields.err == ERR_OK ? key : SLICE_EMPTY;
}

bool leasing_find(struct leasing *leasing, struct slice request, struct slice *reply_out)
{
    struct slice key = plain_key(request);
    struct owned_key *owned = key.len == 0 ? NULL : owned_keys_find(&leasing->keys, key);
    if (owned == NULL || !owned->has_value || !is_lease_valid(leasing)) {
        return false;
    }
    *reply_out = buf_slice(&owned->value);
    owned_key_use(&leasing->keys, owned);
    metric_add(leasing->hits, 1);
    return true;
}

/* Drops the cached value of an owned key that was written since: by this proxy, or by a client that bypasses the
 * proxies. */
static void on_owned_key_update(struct client_watch *, const struct client_watch_update *update,
                                void *ctx)
{
    struct leasing *leasing = ctx;
    if (update->is_end) {
        leasing__reset(leasing, update->error);
        return;
    }
    for (size_t i = 0; i < update->response->n_events; i++) {
        const Mvccpb__KeyValue *kv = update->response->events[i]->kv;
        struct owned_key *owned = owned_keys_find(&leasing->keys, pb_bytes(kv->key));
        if (owned != NULL) {
            owned_key_note_change(&leasing->keys, owned, kv->mod_revision);
        }
    }
}

void leasing__cache_value(struct leasing *leasing, struct owned_key *owned, uint64_t generation,
                          const Etcdserverpb__ResponseHeader *header,
                          Etcdserverpb__RangeResponse *range)
{
    struct buf value = {0};
    if (header == NULL || (range->n_kvs > 0 && range->kvs[0]->lease != 0)) {
        return; /* A key with a lease may expire without a revocation of its ownership key. */
    }
    range->header = (Etcdserverpb__ResponseHeader *)(uintptr_t)header;
    pb_encode(range, &value);
    /* With the first cached value, start to watch the key for writes that bypass the proxies. */
    if (owned_key_fill(&leasing->keys, owned, generation, header->revision, buf_slice(&value)) &&
        owned->watch == NULL) {
        const struct client_watch_options options = {.key = buf_slice(&owned->key),
                                                     .start_revision = header->revision + 1,
                                                     .is_established = true};
        owned->watch = client_watch_start(leasing->watcher, &options, on_owned_key_update, leasing);
    }
    buf_fini(&value);
}

/* Returns the owned_key for which the read began, or NULL if that has been removed since. */
static struct owned_key *find_owned_key(const struct leased_call *leased)
{
    struct owned_key *owned = owned_keys_find(&leased->leasing->keys, leased->key);
    return owned != NULL && owned->id == leased->id ? owned : NULL;
}

/* Returns the response of a plain read to the client, and caches it if the key is held and unchanged. */
static void on_read(struct client_call *step, const struct client_result *result,
                    struct slice reply)
{
    struct leased_call *leased = step->ctx;
    struct owned_key *owned = find_owned_key(leased);
    Etcdserverpb__RangeResponse *range = NULL;
    if (result->status == GRPC_OK && owned != NULL &&
        pb_decode_limits(&leased->arena, &etcdserverpb__range_response__descriptor, reply,
                         CLIENT_REPLY_LIMITS, &range, NULL) == ERR_OK) {
        leasing__cache_value(leased->leasing, owned, leased->generation, range->header, range);
    }
    leasing__call_end(leased, result, reply);
}

/* Handles the response to acquire(): records whether the key is ours, and returns the value to the client. */
static void on_acquired(struct client_call *step, const struct client_result *result,
                        struct slice reply)
{
    struct leased_call *leased = step->ctx;
    struct leasing *leasing = leased->leasing;
    const Etcdserverpb__TxnResponse *txn = leasing__txn_reply(leased, result, reply);
    Etcdserverpb__RangeResponse *range = txn == NULL ? NULL : leasing__range_response(txn, 0);
    struct owned_key *owned = find_owned_key(leased);
    bool is_acquiring = owned != NULL && owned->state == OWNED_ACQUIRING;
    if (range == NULL) {
        if (is_acquiring) {
            leasing__release(leasing, leased->key);
        }
        /* A plain read may succeed where the transaction was rejected for lack of space or permission. */
        leasing__start_step(leased, METHOD_RANGE, leased->call->request, on_read);
        return;
    }
    /* The key is ours unless the watch has already reported a later deletion of its ownership key. */
    if (is_acquiring && txn->succeeded && txn->header->revision > owned->ownership_revision) {
        owned_key_set(&leasing->keys, owned, OWNED_HELD);
        owned->ownership_revision = txn->header->revision;
        leasing__cache_value(leasing, owned, leased->generation, txn->header, range);
    } else if (is_acquiring) {
        mark_unowned(leasing, owned);
    }
    range->header = txn->header;
    leasing__call_reply(leased, range);
}

/* Reads the key in a transaction that also creates its ownership key, if there is none and the key has no lease. */
static void acquire(struct leased_call *leased)
{
    struct leasing *leasing = leased->leasing;
    struct arena *arena = &leased->arena;
    struct owned_range key = {.from = leased->key};
    struct owned_range ownership = leasing__ownership_range(leasing, arena, key);
    Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    Etcdserverpb__RequestOp *read = leasing__range_op(arena, key);
    Etcdserverpb__Compare *conditions[] = {
        leasing__compare_create_revision(arena, ownership,
                                         ETCDSERVERPB__COMPARE__COMPARE_RESULT__EQUAL, 0),
        compare_lease(arena, leased->key, 0),
    };
    Etcdserverpb__RequestOp *read_and_own[] = {
        read, leasing__put_op(arena, ownership.from, "", leasing__lease(leasing))};
    txn.n_compare = ARRAY_LEN(conditions);
    txn.compare = conditions;
    txn.n_success = ARRAY_LEN(read_and_own);
    txn.success = read_and_own;
    txn.n_failure = 1;
    txn.failure = &read;
    leasing__start_step(leased, METHOD_TXN, pb_encode_arena(&txn, arena), on_acquired);
}

/* Returns true if another key can be added. In a full table, the least recently used key is evicted; if it is
 * held, its slot becomes free only after the release. */
static bool try_free_slot(struct leasing *leasing)
{
    struct owned_key *oldest = owned_keys_oldest(&leasing->keys);
    if (!owned_keys_is_full(&leasing->keys)) {
        return true;
    }
    if (oldest->state == OWNED_UNOWNED) {
        owned_keys_remove(&leasing->keys, oldest);
        return true;
    }
    owned_key_use(&leasing->keys, oldest);
    if (oldest->state == OWNED_HELD) {
        leasing__release(leasing, buf_slice(&oldest->key));
    }
    return false;
}

/* Starts a read that missed the cache: a plain read of a held key, or else an acquisition. Returns NULL if the read
 * is to bypass the cache. */
static struct leased_call *read_start(struct leasing *leasing, struct client_call *call)
{
    struct slice key = plain_key(call->request);
    if (key.len == 0 || owned_range_has(&leasing->ownership, key) || !is_lease_valid(leasing)) {
        return NULL;
    }
    struct owned_key *owned = owned_keys_find(&leasing->keys, key);
    bool is_unowned = owned != NULL && owned->state == OWNED_UNOWNED;
    /* Bypass the cache if a new key finds no slot, or if a known key is neither held nor due to be acquired again. */
    if (owned == NULL ? !try_free_slot(leasing)
                      : owned->state != OWNED_HELD &&
                            !(is_unowned && owned->until <= loop_now(leasing->proxy->loop))) {
        return NULL;
    }
    if (owned == NULL) {
        owned = owned_keys_add(&leasing->keys, key);
    } else if (is_unowned) {
        owned_key_set(&leasing->keys, owned, OWNED_ACQUIRING);
    }
    struct leased_call *leased = leasing__call_new(leasing, call);
    leased->key = key;
    leased->id = owned->id;
    leased->generation = owned->generation;
    if (owned->state == OWNED_HELD) {
        leasing__start_step(leased, METHOD_RANGE, call->request, on_read);
    } else {
        acquire(leased);
    }
    return leased;
}

struct leased_call *leasing_call_start(struct leasing *leasing, struct client_call *call,
                                       enum rewrite_kind kind, bool has_token)
{
    if (kind == REWRITE_RANGE) {
        return has_token ? NULL : read_start(leasing, call);
    }
    return leasing__write_start(leasing, call, kind, has_token);
}

void leasing_call_abort(struct leased_call *leased)
{
    struct loop *loop = leased->leasing->proxy->loop;
    leased->call->deadline = 0; /* An expired deadline makes every later step fail, too. */
    if (timer_running(&leased->timer)) {
        timer_start(loop, &leased->timer, loop_now(loop));
    } else {
        client_call_abort(&leased->step);
    }
}
