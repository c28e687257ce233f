/* Keeps the key of a lock or a candidacy in the cluster exactly while a contender uses it.
 *
 * Contenders only change their state. key_step() compares that with what is known of the cluster, and sends one request
 * at a time:
 *
 *   ENTER    A new user: create the key unless it exists. The oldest key holds the lock, so a free lock costs one
 *            request.
 *   REPLACE  The key of a candidate has another value: change it, and ENTER again. A key that the Lock or Election service
 *            may have created is put again too, so that a canceled call there does not delete it (api/v3rpc/contend.h).
 *   LOOK     Waiting users: find the predecessor, and watch it and the key until one is deleted.
 *   DELETE   No users.
 *   READ     The key is in doubt, after a failed write or a possible restore.
 *
 * A stalled member may apply an attempt at any later time. DELETE and REPLACE compare a revision, and then have no effect.
 * ENTER cannot: the store looks the same before a lock and after its release. So a key whose ENTER had a stray attempt
 * is watched for the rest of the session, and deleted if it appears without a user. */
#include "client/lock/contender_priv.h"

#include "base/digest.h"
#include "base/mem.h"
#include "base/planted.h"
#include "codec/proto/pb.h"

/* A session remembers at most this many released keys. An older one that a restore brings back stays until the
 * session ends. */
#define IDLE_KEYS_MAX 64
#define POLL_NS (500 * NS_PER_MS)         /* if the server does not allow a watch */
#define CLEANUP_RETRY_NS (5 * NS_PER_SEC) /* after a refusal, since permissions can change */
#define BAD_RESPONSE                                                                               \
    "rpc error: code = Internal desc = the server's response does not match the request"

/* Sets of contender states. */
enum {
    BLOCKED = 1 << CONTENDER_BLOCKED,
    ENTERING = 1 << CONTENDER_ENTERING,
    WAITING = 1 << CONTENDER_WAITING,
    HOLDING = 1 << CONTENDER_HOLDING,
    LEAVING = 1 << CONTENDER_LEAVING,
    USERS = ENTERING | WAITING | HOLDING,
};

static struct client_contender *contender_in(struct list *node, unsigned states)
{
    struct client_contender *contender = CONTAINER_OF(node, struct client_contender, link);
    return (states & 1U << contender->state) != 0 ? contender : NULL;
}

static struct client_contender *first_in(struct lock_key *key, unsigned states)
{
    LIST_FOR_EACH (&key->contenders, node) {
        if (contender_in(node, states) != NULL) {
            return contender_in(node, states);
        }
    }
    return NULL;
}

static void fail_all(struct lock_key *key, unsigned states, const char *error)
{
    LIST_FOR_EACH (&key->contenders, node) {
        if (contender_in(node, states) != NULL) {
            contender_fail(contender_in(node, states), error);
        }
    }
}

static void report_all(struct lock_key *key, unsigned states, enum contender_state next,
                       const char *error)
{
    LIST_FOR_EACH (&key->contenders, node) {
        if (contender_in(node, states) != NULL) {
            contender_report(contender_in(node, states), next, error);
        }
    }
}

static void step_after(struct lock_key *key, uint64_t ns)
{
    timer_start(key->client->loop, &key->step, loop_now(key->client->loop) + ns);
}

/* ---- watches ----------------------------------------------------------------------------- */

static void stop_watching(struct lock_key *key)
{
    client_watch_free(&key->own_watch);
    client_watch_free(&key->other_watch);
}

/* An event only triggers a request, which reads the current state. */
static void key_on_update(struct client_watch *watch, const struct client_watch_update *update,
                          void *ctx)
{
    struct lock_key *key = ctx;
    if (update->response->n_events == 0 && !update->is_end) {
        return;
    }
    if (watch == key->other_watch && PLANTED(lock_unasked)) {
        report_all(key, WAITING, CONTENDER_HOLDING, "");
    }
    key->needs_read = key->needs_read || key->revision == 0;
    stop_watching(key);
    step_after(key, update->is_end && update->response->compact_revision == 0 ? POLL_NS : 0);
}

static struct client_watch *await_change(struct lock_key *key, struct slice name, bool is_deletion)
{
    struct client *client = key->client;
    struct client_watch_options options = {
        .key = name, .start_revision = client__behind(key->known_at), .no_put = is_deletion};
    if (client->lock_watcher == NULL) {
        client->lock_watcher = client_watcher_new(client, true);
    }
    return client_watch_start(client->lock_watcher, &options, key_on_update, key);
}

/* ---- requests ---------------------------------------------------------------------------- */

static void send_request(struct lock_key *key, const Etcdserverpb__TxnRequest *txn,
                         client_rpc_fn *done)
{
    ASSERT(key->rpc == NULL);
    stop_watching(key);
    key->rpc = client_rpc_start_idempotent_txn(key->client, txn, UINT64_MAX, done, key);
    client_rpc_persist(key->rpc, !key->is_entering);
}

static struct lock_key *request_ended(void *ctx)
{
    struct lock_key *key = ctx;
    key->rpc = NULL;
    key->is_entering = false;
    key->is_looking = false;
    step_after(key, 0);
    return key;
}

static const char *error_of(const struct client_result *result)
{
    return result->status == GRPC_OK ? BAD_RESPONSE : result->error;
}

/* Records the key's create revision (0: none). Its users have lost their place if that has changed. */
static void learn(struct lock_key *key, int64_t revision, const Etcdserverpb__TxnResponse *txn)
{
    int64_t former = key->revision;
    key->revision = MAX(revision, 0);
    key->known_at = txn->header->revision;
    if (key->revision == former) {
        return;
    }
    fail_all(key, WAITING, NULL);
    LIST_FOR_EACH (&key->contenders, node) {
        if (contender_in(node, HOLDING) != NULL) {
            contender_evict(contender_in(node, HOLDING));
        }
    }
}

/* Returns the contender that the request was for, if it still enters. */
static struct client_contender *entrant_of(const struct lock_key *key)
{
    return key->entrant != NULL && key->entrant->state == CONTENDER_ENTERING ? key->entrant : NULL;
}

static void on_replaced(void *ctx, const struct client_result *result, void *reply)
{
    struct lock_key *key = request_ended(ctx);
    if (reply == NULL && entrant_of(key) != NULL) {
        contender_fail(key->entrant, result->error);
    }
}

static void replace_value(struct lock_key *key, int64_t mod_revision)
{
    struct arena arena;
    arena_init(&arena);
    send_request(key,
                 lock_request_replace(&arena, key, mod_revision, buf_slice(&key->entrant->value)),
                 on_replaced);
    arena_fini(&arena);
}

static bool needs_replacing(const struct lock_key *key, const Mvccpb__KeyValue *kv)
{
    return (kv->mod_revision == kv->create_revision && kv->create_revision != key->created) ||
           (key->entrant->is_election &&
            !slice_eq(pb_bytes(kv->value), buf_slice(&key->entrant->value)));
}

static void on_entered(void *ctx, const struct client_result *result, void *reply)
{
    struct lock_key *key = request_ended(ctx);
    const Etcdserverpb__TxnResponse *txn = reply;
    const Etcdserverpb__RangeResponse *ours = lock_response_range(txn, 0);
    const Etcdserverpb__RangeResponse *oldest = lock_response_range(txn, 1);
    key->has_strays |= result->has_stray_attempt && !PLANTED(stray_key_stays);
    if (oldest == NULL || (!txn->succeeded && (ours == NULL || ours->n_kvs != 1))) {
        /* Upstream can apply a write and then report that the database is full. */
        key->needs_read |= key->has_strays || result->failure != CLIENT_FAILURE_DEFINITE;
        if (entrant_of(key) != NULL) {
            contender_fail(key->entrant, error_of(result));
        }
        return;
    }
    learn(key, txn->succeeded ? txn->header->revision : ours->kvs[0]->create_revision, txn);
    key->created = txn->succeeded ? key->revision : key->created;
    struct client_contender *entrant = entrant_of(key);
    if (entrant == NULL) {
        return;
    }
    if (!txn->succeeded && needs_replacing(key, ours->kvs[0])) {
        replace_value(key, ours->kvs[0]->mod_revision);
    } else if (oldest->n_kvs == 0 || oldest->kvs[0]->create_revision == key->revision) {
        contender_report(entrant, CONTENDER_HOLDING, "");
    } else if (entrant->is_try) {
        contender_fail(entrant, CLIENT_LOCKED);
    } else {
        entrant->state = CONTENDER_WAITING;
    }
}

static void on_looked(void *ctx, const struct client_result *result, void *reply)
{
    struct lock_key *key = request_ended(ctx);
    const Etcdserverpb__TxnResponse *txn = reply;
    const Etcdserverpb__RangeResponse *range = lock_response_range(txn, 0);
    if (txn != NULL && !txn->succeeded) {
        key->needs_read = true;
        fail_all(key, WAITING, NULL);
        return;
    }
    if (range == NULL) {
        fail_all(key, WAITING, error_of(result));
        return;
    }
    key->known_at = txn->header->revision;
    if (range->n_kvs == 0) {
        report_all(key, WAITING, CONTENDER_HOLDING, "");
    } else {
        key->other_watch = await_change(key, pb_bytes(range->kvs[0]->key), true);
        key->own_watch = await_change(key, buf_slice(&key->name), true);
    }
}

/* Without a session, the key is left to the expiry of its lease. */
static void cleanup_failed(struct lock_key *key, const struct client_result *result)
{
    key->needs_read = key->session != NULL;
    fail_all(key, ENTERING | WAITING, error_of(result));
    report_all(key, BLOCKED | LEAVING, CONTENDER_GONE, error_of(result));
    if (key->session == NULL) {
        key->revision = 0;
    } else {
        step_after(key, CLEANUP_RETRY_NS);
    }
}

static void on_deleted(void *ctx, const struct client_result *result, void *reply)
{
    struct lock_key *key = request_ended(ctx);
    const Etcdserverpb__TxnResponse *txn = reply;
    if (txn == NULL || txn->header == NULL) {
        cleanup_failed(key, result);
    } else {
        key->needs_read |= !txn->succeeded;
        learn(key, 0, txn);
    }
}

static void on_read(void *ctx, const struct client_result *result, void *reply)
{
    struct lock_key *key = request_ended(ctx);
    const Etcdserverpb__RangeResponse *range = lock_response_range(reply, 0);
    if (range == NULL) {
        cleanup_failed(key, result);
    } else {
        learn(key, range->n_kvs == 0 ? 0 : range->kvs[0]->create_revision, reply);
    }
}

/* ---- steps ------------------------------------------------------------------------------- */

static void leave_idle_list(struct lock_key *key)
{
    if (key->session != NULL && !list_empty(&key->idle_link)) {
        list_del(&key->idle_link);
        key->session->idle_count--;
    }
}

static void key_free(struct lock_key *key)
{
    client_rpc_forget(&key->rpc);
    stop_watching(key);
    timer_stop(key->client->loop, &key->step);
    leave_idle_list(key);
    list_del(&key->session_link);
    list_del(&key->link);
    map_remove(&key->client->lock_key_names, &key->node);
    buf_fini(&key->name);
    mem_free(key);
}

/* Handles a key that does not exist and has no users: watches it for stray writes, remembers it, or frees it. */
static void key_rest(struct lock_key *key)
{
    struct client_session *session = key->session;
    if (session != NULL && key->has_strays) {
        if (key->own_watch == NULL) {
            key->own_watch = await_change(key, buf_slice(&key->name), false);
        }
    } else if (!list_empty(&key->contenders)) {
        stop_watching(key);
    } else if (session == NULL) {
        key_free(key);
    } else {
        list_add_tail(&session->idle_keys, &key->idle_link);
        if (++session->idle_count > IDLE_KEYS_MAX) {
            key_free(CONTAINER_OF(session->idle_keys.next, struct lock_key, idle_link));
        }
    }
}

/* The contenders of one owner share the key. The next owner gets a new one, and so a higher fencing token and a place
 * after other clients. */
static void admit(struct lock_key *key)
{
    const struct client_contender *first = first_in(key, USERS);
    if (first == NULL && (key->rpc != NULL || key->revision != 0 || key->needs_read)) {
        return;
    }
    report_all(key, LEAVING, CONTENDER_GONE, "");
    LIST_FOR_EACH (&key->contenders, node) {
        struct client_contender *blocked = contender_in(node, BLOCKED);
        if (blocked != NULL && (first == NULL || first->owner == blocked->owner)) {
            blocked->state = CONTENDER_ENTERING;
            first = blocked;
        } else if (blocked != NULL && blocked->is_try) {
            contender_report(blocked, CONTENDER_GONE, CLIENT_LOCKED);
        }
    }
}

/* An ENTER that was sent is awaited, because the deletion needs its revision. */
static void cancel_unwanted(struct lock_key *key)
{
    if (key->is_looking && first_in(key, WAITING) == NULL) {
        client_rpc_abort(&key->rpc);
        key->is_looking = false;
    } else if (key->is_entering && entrant_of(key) == NULL) {
        key->is_entering = !client_rpc_cancel_unsent(&key->rpc);
    }
}

static void key_step(struct timer *timer)
{
    struct lock_key *key = CONTAINER_OF(timer, struct lock_key, step);
    bool is_released = PLANTED(inner_release) && first_in(key, LEAVING) != NULL;
    cancel_unwanted(key);
    admit(key);
    if (key->rpc != NULL) {
        return;
    }
    struct arena arena;
    arena_init(&arena);
    bool has_users = first_in(key, USERS) != NULL;
    key->entrant = first_in(key, ENTERING);
    if ((!has_users || is_released) && key->revision != 0) {
        send_request(key, lock_request_delete(&arena, key), on_deleted);
    } else if (key->needs_read) {
        key->needs_read = false;
        send_request(key, lock_request_read(&arena, key), on_read);
    } else if (key->entrant != NULL) {
        key->is_entering = true;
        send_request(key, lock_request_enter(&arena, key, buf_slice(&key->entrant->value)),
                     on_entered);
    } else if (first_in(key, WAITING) != NULL && key->other_watch == NULL) {
        key->is_looking = true;
        send_request(key, lock_request_look(&arena, key), on_looked);
    } else if (!has_users) {
        key_rest(key);
    }
    arena_fini(&arena);
}

/* ---- for contenders and sessions --------------------------------------------------------- */

static bool key_eq(const struct map_node *node, const void *name)
{
    return slice_eq(buf_slice(&CONTAINER_OF_CONST(node, struct lock_key, node)->name),
                    buf_slice(name));
}

struct lock_key *lock_key_get(struct client *client, struct slice name, int64_t lease)
{
    struct buf whole = {0};
    buf_append_slice(&whole, name);
    buf_printf(&whole, "/%llx", (unsigned long long)lease);
    uint64_t hash = hash64((uint64_t)lease, name);
    struct map_node *node = map_find(&client->lock_key_names, hash, key_eq, &whole);
    if (node != NULL) {
        buf_fini(&whole);
        return CONTAINER_OF(node, struct lock_key, node);
    }
    struct lock_key *key = NEW(struct lock_key);
    key->client = client;
    key->name = whole;
    key->prefix_len = name.len + 1;
    key->lease = lease;
    list_init(&key->contenders);
    list_init(&key->session_link);
    list_init(&key->idle_link);
    timer_init(&key->step, key_step);
    list_add_tail(&client->lock_keys, &key->link);
    map_insert(&client->lock_key_names, &key->node, hash);
    struct client_session *session = client__session_find(client, lease);
    if (session != NULL && session->keep != NULL) {
        key->session = session;
        list_add_tail(&session->lock_keys, &key->session_link);
    }
    return key;
}

void lock_key_wake(struct lock_key *key)
{
    leave_idle_list(key);
    step_after(key, 0);
}

void lock_keys_verify(struct client_session *session, bool was_interrupted)
{
    const struct list *oldest = session->idle_keys.next;
    LIST_FOR_EACH (&session->lock_keys, node) {
        struct lock_key *key = CONTAINER_OF(node, struct lock_key, session_link);
        if (was_interrupted || &key->idle_link == oldest || first_in(key, HOLDING) != NULL) {
            key->needs_read |= !PLANTED(restore_unnoticed);
            lock_key_wake(key);
        }
    }
}

void lock_keys_detach(struct client_session *session)
{
    LIST_FOR_EACH (&session->lock_keys, node) {
        struct lock_key *key = CONTAINER_OF(node, struct lock_key, session_link);
        fail_all(key, BLOCKED | ENTERING | WAITING, NULL);
        lock_key_wake(key);
        list_del(node);
        key->session = NULL;
    }
}

void client__lock_keys_free(struct client *client)
{
    LIST_FOR_EACH (&client->lock_keys, node) {
        key_free(CONTAINER_OF(node, struct lock_key, link));
    }
    client_watcher_free(&client->lock_watcher);
    map_fini(&client->lock_key_names);
}
