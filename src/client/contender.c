/* Steps of a contest, each one call or watch:
 *
 *   ENTER    txn: put our key unless it is there; also ask for the lowest of the prefix
 *   SETTLE   (election, key was there with another value) put the new value
 *   LOOK     txn: while our key is there, who of the prefix was created last before us? Nobody: we
 *            have the name
 *   WAIT     watch that one's key and our own until one is deleted; that one's: LOOK again. Ours
 *            goes with its lease
 *
 * A name that nobody has costs one call: ENTER. Only one operation is under way at a time; `rpc` is
 * its call.
 *
 * Leaving deletes our key, and goes on until the server has answered, even when nobody waits for it
 * any more and the owner has freed the contender: else the name would stay taken until the lease
 * ends. It needs the create revision, so that a deletion that is applied late never hits a key that
 * was put later; while ENTER may be with the server, its answer is waited for, or it is sent again.
 * Whoever contends with the same key meanwhile is blocked until it is gone.
 *
 *   BLOCKED -> ENTERING -> CONTENDING -> HOLDING -> LEAVING -> GONE
 *
 * and from each state to LEAVING. */
#include "client/contender.h"

#include "base/mem.h"
#include "base/planted.h"
#include "client/client_priv.h"
#include "client/client_rpc.h"
#include "codec/proto/pb.h"

#define FAIL_TIMEOUT_NS (2 * NS_PER_SEC) /* a failure waits so long for the deletion of our key */
#define RETRY_NS (500 * NS_PER_MS)

enum contender_state {
    CONTENDER_BLOCKED,
    CONTENDER_ENTERING,
    CONTENDER_CONTENDING,
    CONTENDER_HOLDING,
    CONTENDER_LEAVING,
    CONTENDER_GONE,
};

struct client_contender {
    struct client_contender_options options;
    struct list link; /* client->contenders */
    enum contender_state state;
    struct buf prefix; /* "<name>/" */
    struct buf key;
    struct buf value;
    int64_t revision;        /* create revision of our key */
    int64_t header_revision; /* of the answer that gave us the name */
    struct client_rpc *rpc;
    struct client_watch *other_watch; /* in WAIT: of the one before us */
    struct client_watch *own_watch;
    client_contender_fn *done;
    void *ctx;
    struct timer retry;    /* the next step of leaving */
    struct timer deadline; /* of who waits for the end of leaving */
    bool may_have_entered; /* ENTER was sent */
    bool has_held;         /* it had the name */
    bool is_orphan;        /* freed by its owner while leaving: frees itself */
    char error[512];       /* why it leaves, when that is a failure */
};

static void look(struct client_contender *contender);
static void enter(struct client_contender *contender);
static void leave_step(struct client_contender *contender);

static void finish(struct client_contender *contender, const char *error)
{
    client_contender_fn *done = contender->done;
    contender->done = NULL;
    if (done != NULL) {
        done(contender, error, contender->ctx);
    }
}

static void hold(struct client_contender *contender, int64_t header_revision)
{
    contender->state = CONTENDER_HOLDING;
    contender->has_held = true;
    contender->header_revision = header_revision;
    finish(contender, "");
}

static void stop(struct client_contender *contender)
{
    struct loop *loop = contender->options.client->loop;
    client_rpc_forget(&contender->rpc);
    client_watch_free(&contender->other_watch);
    client_watch_free(&contender->own_watch);
    timer_stop(loop, &contender->retry);
    timer_stop(loop, &contender->deadline);
}

static void contender_delete(struct client_contender *contender)
{
    stop(contender);
    list_del(&contender->link);
    buf_fini(&contender->prefix);
    buf_fini(&contender->key);
    buf_fini(&contender->value);
    mem_free(contender);
}

/* Might this failure pass? Then it is not known either whether the request was done. */
static bool is_passing(uint32_t status)
{
    return status == GRPC_UNAVAILABLE || status == GRPC_DEADLINE_EXCEEDED ||
           status == GRPC_CANCELED || status == GRPC_RESOURCE_EXHAUSTED || status == GRPC_ABORTED;
}

/* ---- requests ---------------------------------------------------------------------------- */

/* A transaction guarded by the create revision of our key, with one operation for each case. */
struct guarded {
    Etcdserverpb__TxnRequest txn;
    Etcdserverpb__Compare compare;
    Etcdserverpb__Compare *compares[1];
    Etcdserverpb__RequestOp ops[4];
    Etcdserverpb__RequestOp *success[2];
    Etcdserverpb__RequestOp *failure[2];
    Etcdserverpb__PutRequest put;
    Etcdserverpb__RangeRequest get;
    Etcdserverpb__RangeRequest owner;
    Etcdserverpb__DeleteRangeRequest del;
};

static void guarded_init(struct guarded *g, const struct client_contender *contender,
                         int64_t create_revision)
{
    etcdserverpb__txn_request__init(&g->txn);
    etcdserverpb__compare__init(&g->compare);
    etcdserverpb__put_request__init(&g->put);
    etcdserverpb__range_request__init(&g->get);
    etcdserverpb__range_request__init(&g->owner);
    etcdserverpb__delete_range_request__init(&g->del);
    for (size_t i = 0; i < ARRAY_LEN(g->ops); i++) {
        etcdserverpb__request_op__init(&g->ops[i]);
    }
    g->compare.result = ETCDSERVERPB__COMPARE__COMPARE_RESULT__EQUAL;
    g->compare.target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__CREATE;
    g->compare.key = pb_binary(buf_slice(&contender->key));
    g->compare.target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_CREATE_REVISION;
    g->compare.create_revision = create_revision;
    g->compares[0] = &g->compare;
    g->txn.compare = g->compares;
    g->txn.n_compare = 1;
    g->txn.success = g->success;
    g->txn.failure = g->failure;
}

static Etcdserverpb__RequestOp *put_op(struct guarded *g, size_t slot,
                                       const struct client_contender *contender)
{
    g->put.key = pb_binary(buf_slice(&contender->key));
    g->put.value = pb_binary(buf_slice(&contender->value));
    g->put.lease = contender->options.lease;
    g->ops[slot].request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
    g->ops[slot].request_put = &g->put;
    return &g->ops[slot];
}

static Etcdserverpb__RequestOp *range_op(struct guarded *g, size_t slot,
                                         Etcdserverpb__RangeRequest *range)
{
    g->ops[slot].request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE;
    g->ops[slot].request_range = range;
    return &g->ops[slot];
}

/* The end of the range of a prefix that ends with '/': the next character. */
static void range_prefix(Etcdserverpb__RangeRequest *range, const struct buf *prefix,
                         struct buf *end)
{
    ASSERT(prefix->len > 0);
    ASSERT(prefix->data[prefix->len - 1] == '/');
    buf_append_slice(end, buf_slice(prefix));
    end->data[end->len - 1]++;
    range->key = pb_binary(buf_slice(prefix));
    range->range_end = pb_binary(buf_slice(end));
    range->sort_target = ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__CREATE;
    range->limit = 1;
}

/* ---- leaving ----------------------------------------------------------------------------- */

static bool has_same_key(const struct client_contender *a, const struct client_contender *b)
{
    return a != b && slice_eq(buf_slice(&a->key), buf_slice(&b->key));
}

/* Is one of the same key still leaving? */
static bool is_blocked(const struct client_contender *contender)
{
    LIST_FOR_EACH (&contender->options.client->contenders, node) {
        struct client_contender *other = CONTAINER_OF(node, struct client_contender, link);
        if (has_same_key(contender, other) && other->state == CONTENDER_LEAVING) {
            return true;
        }
    }
    return false;
}

/* The same session may claim a name twice. One that gives up leaves the other its key. */
static bool is_shared(const struct client_contender *contender)
{
    LIST_FOR_EACH (&contender->options.client->contenders, node) {
        struct client_contender *other = CONTAINER_OF(node, struct client_contender, link);
        if (has_same_key(contender, other) && other->revision == contender->revision &&
            (other->state == CONTENDER_CONTENDING || other->state == CONTENDER_HOLDING)) {
            return true;
        }
    }
    return false;
}

/* Ends the claim: its key is gone, or nothing can be done about it. */
static void gone(struct client_contender *contender, const char *error)
{
    struct client *client = contender->options.client;
    contender->state = CONTENDER_GONE;
    stop(contender);
    LIST_FOR_EACH (&client->contenders, node) {
        struct client_contender *other = CONTAINER_OF(node, struct client_contender, link);
        if (other->state == CONTENDER_BLOCKED && !is_blocked(other)) {
            enter(other);
        }
    }
    if (contender->is_orphan) {
        contender_delete(contender);
    } else {
        finish(contender, contender->error[0] == 0 ? error : contender->error);
    }
}

static void leave_later(struct client_contender *contender, uint64_t pause_ns)
{
    struct loop *loop = contender->options.client->loop;
    timer_start(loop, &contender->retry, loop_now(loop) + pause_ns);
}

static void removed(void *ctx, const struct client_result *result, void *reply)
{
    struct client_contender *contender = ctx;
    contender->rpc = NULL;
    if (reply == NULL && is_passing(result->status)) {
        leave_later(contender, RETRY_NS);
    } else {
        gone(contender, reply == NULL ? result->error : "");
    }
}

static void delete_ours(struct client_contender *contender)
{
    struct guarded g;
    guarded_init(&g, contender, contender->revision);
    g.del.key = pb_binary(buf_slice(&contender->key));
    g.ops[0].request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE;
    g.ops[0].request_delete_range = &g.del;
    g.success[0] = &g.ops[0];
    g.txn.n_success = 1;
    contender->rpc = client_rpc_start_idempotent_txn(contender->options.client, &g.txn, UINT64_MAX,
                                                     removed, contender);
}

static void leave_step(struct client_contender *contender)
{
    if (contender->revision == 0 && contender->may_have_entered) {
        enter(contender);
    } else if (contender->revision == 0 || (!contender->has_held && is_shared(contender))) {
        gone(contender, "");
    } else {
        delete_ours(contender);
    }
}

static void on_retry(struct timer *timer)
{
    leave_step(CONTAINER_OF(timer, struct client_contender, retry));
}

static void on_deadline(struct timer *timer)
{
    struct client_contender *contender = CONTAINER_OF(timer, struct client_contender, deadline);
    finish(contender, contender->error[0] == 0 ? "context deadline exceeded" : contender->error);
}

static void set_error(struct client_contender *contender, const char *error)
{
    struct errbuf kept = {{0}};
    errf(&kept, ERR_INVALID, "%s", error);
    memcpy(contender->error, kept.text, sizeof(contender->error));
}

/* Told when our key has been deleted, or after a while. */
static void fail(struct client_contender *contender, const char *error)
{
    struct loop *loop = contender->options.client->loop;
    set_error(contender, error);
    contender->state = CONTENDER_LEAVING;
    timer_start(loop, &contender->deadline, loop_now(loop) + FAIL_TIMEOUT_NS);
    leave_step(contender);
}

/* Our key has gone, and not by us: its lease has ended, say. */
static void fail_expired(struct client_contender *contender)
{
    set_error(contender,
              contender->options.is_election ? CLIENT_ELECTION_EXPIRED : CLIENT_SESSION_EXPIRED);
    gone(contender, "");
}

/* ---- waiting for those before us ---------------------------------------------------------- */

/* The pairs of the index-th answer. False: the server has answered something else. */
static bool answered(const Etcdserverpb__TxnResponse *txn, size_t index,
                     const Etcdserverpb__RangeResponse **out)
{
    if (index >= txn->n_responses || txn->responses[index]->response_case !=
                                         ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_RANGE) {
        return false;
    }
    *out = txn->responses[index]->response_range;
    return *out != NULL;
}

#define BAD_ANSWER                                                                                 \
    "rpc error: code = Internal desc = the server's response does not match the request"

static void on_update(struct client_watch *watch, const struct client_watch_update *update,
                      void *ctx)
{
    struct client_contender *contender = ctx;
    bool is_ours = watch == contender->own_watch;
    bool is_gone = false;
    for (size_t i = 0; i < update->response->n_events; i++) {
        is_gone = is_gone || update->response->events[i]->type == MVCCPB__EVENT__EVENT_TYPE__DELETE;
    }
    if (!is_gone && !update->is_end) {
        return;
    }
    client_watch_free(&contender->other_watch);
    client_watch_free(&contender->own_watch);
    if (is_gone && is_ours) {
        fail_expired(contender);
    } else if (is_gone && PLANTED(lock_unasked)) {
        hold(contender, update->response->header->revision);
    } else if (is_gone || update->response->compact_revision != 0) {
        look(contender); /* compacted: what happened to the keys can be asked for */
    } else {
        fail(contender, update->error);
    }
}

static struct client_watch *await_delete(struct client_contender *contender, struct slice key,
                                         int64_t revision)
{
    struct client_watch_options options = {
        .key = key, .start_revision = client__behind(revision), .no_put = true};
    return client_watch_start(contender->options.watcher, &options, on_update, contender);
}

static void looked(void *ctx, const struct client_result *result, void *reply)
{
    struct client_contender *contender = ctx;
    const Etcdserverpb__TxnResponse *txn = reply;
    const Etcdserverpb__RangeResponse *range = NULL;
    contender->rpc = NULL;
    if (txn == NULL) {
        fail(contender, result->error);
    } else if (!txn->succeeded) {
        fail_expired(contender);
    } else if (txn->header == NULL || !answered(txn, 0, &range)) {
        fail(contender, BAD_ANSWER);
    } else if (range->n_kvs == 0) {
        hold(contender, txn->header->revision);
    } else {
        int64_t revision = txn->header->revision;
        contender->other_watch = await_delete(contender, pb_bytes(range->kvs[0]->key), revision);
        contender->own_watch = await_delete(contender, buf_slice(&contender->key), revision);
    }
}

static void look(struct client_contender *contender)
{
    struct guarded g;
    struct buf end = {0};
    guarded_init(&g, contender, contender->revision);
    range_prefix(&g.owner, &contender->prefix, &end);
    g.owner.sort_order = ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__DESCEND;
    g.owner.max_create_revision = contender->revision - 1;
    g.success[0] = range_op(&g, 0, &g.owner);
    g.txn.n_success = 1;
    contender->rpc = client_rpc_start_idempotent_txn(contender->options.client, &g.txn, UINT64_MAX,
                                                     looked, contender);
    buf_fini(&end);
}

/* ---- entering ---------------------------------------------------------------------------- */

static void settled(void *ctx, const struct client_result *result, void *reply)
{
    struct client_contender *contender = ctx;
    const Etcdserverpb__TxnResponse *txn = reply;
    contender->rpc = NULL;
    if (txn == NULL) {
        fail(contender, result->error);
    } else if (!txn->succeeded) {
        fail(contender, CLIENT_NOT_LEADER);
    } else {
        look(contender);
    }
}

static void propose(struct client_contender *contender, mono_ns deadline, client_rpc_fn *done)
{
    struct guarded g;
    guarded_init(&g, contender, contender->revision);
    g.success[0] = put_op(&g, 0, contender);
    g.txn.n_success = 1;
    contender->rpc =
        client_rpc_start(contender->options.client, METHOD_TXN, &g.txn, deadline, done, contender);
}

static void enter_failed(struct client_contender *contender, const struct client_result *result)
{
    contender->may_have_entered = is_passing(result->status);
    if (contender->state != CONTENDER_LEAVING) {
        fail(contender, result->error);
    } else if (contender->may_have_entered) {
        leave_later(contender, RETRY_NS);
    } else {
        gone(contender, ""); /* refused: there is no key */
    }
}

static void entered(void *ctx, const struct client_result *result, void *reply)
{
    struct client_contender *contender = ctx;
    const Etcdserverpb__TxnResponse *txn = reply;
    const Etcdserverpb__RangeResponse *ours = NULL;
    const Etcdserverpb__RangeResponse *owner = NULL;
    contender->rpc = NULL;
    if (txn == NULL) {
        enter_failed(contender, result);
        return;
    }
    bool is_good = txn->header != NULL && answered(txn, 1, &owner) &&
                   (txn->succeeded || (answered(txn, 0, &ours) && ours->n_kvs == 1));
    if (!is_good) {
        set_error(contender, BAD_ANSWER);
        gone(contender, "");
        return;
    }
    contender->revision = txn->succeeded ? txn->header->revision : ours->kvs[0]->create_revision;
    if (contender->state == CONTENDER_LEAVING) {
        leave_step(contender);
        return;
    }
    contender->state = CONTENDER_CONTENDING;
    bool has_other_value = !txn->succeeded && contender->options.is_election &&
                           !slice_eq(pb_bytes(ours->kvs[0]->value), buf_slice(&contender->value));
    if (has_other_value) {
        propose(contender, UINT64_MAX, settled);
    } else if (owner->n_kvs == 0 || owner->kvs[0]->create_revision == contender->revision) {
        hold(contender, txn->header->revision);
    } else if (contender->options.is_try) {
        fail(contender, CLIENT_LOCKED);
    } else {
        look(contender);
    }
}

/* May be sent twice: the second time our key is there. */
static void enter(struct client_contender *contender)
{
    struct guarded g;
    struct buf end = {0};
    guarded_init(&g, contender, 0);
    g.get.key = pb_binary(buf_slice(&contender->key));
    range_prefix(&g.owner, &contender->prefix, &end);
    g.owner.sort_order = ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__ASCEND;
    g.success[0] = put_op(&g, 0, contender);
    g.success[1] = range_op(&g, 1, &g.owner);
    g.failure[0] = range_op(&g, 2, &g.get);
    g.failure[1] = range_op(&g, 3, &g.owner);
    g.txn.n_success = 2;
    g.txn.n_failure = 2;
    if (contender->state == CONTENDER_BLOCKED) {
        contender->state = CONTENDER_ENTERING;
    }
    contender->rpc = client_rpc_start_idempotent_txn(contender->options.client, &g.txn, UINT64_MAX,
                                                     entered, contender);
    buf_fini(&end);
}

struct client_contender *client_contender_start(const struct client_contender_options *options,
                                                client_contender_fn *done, void *ctx)
{
    struct client_contender *contender = NEW(struct client_contender);
    contender->options = *options;
    contender->done = done;
    contender->ctx = ctx;
    buf_append_slice(&contender->prefix, options->name);
    buf_append_byte(&contender->prefix, '/');
    buf_append_slice(&contender->key, buf_slice(&contender->prefix));
    buf_printf(&contender->key, "%llx", (unsigned long long)options->lease);
    buf_append_slice(&contender->value, options->value);
    contender->options.name = SLICE_EMPTY;
    contender->options.value = SLICE_EMPTY;
    timer_init(&contender->retry, on_retry);
    timer_init(&contender->deadline, on_deadline);
    list_init(&contender->link);
    list_add_tail(&options->client->contenders, &contender->link);
    if (!is_blocked(contender)) {
        enter(contender);
    }
    return contender;
}

/* ---- what else it does -------------------------------------------------------------------- */

void client_contender_leave(struct client_contender *contender, mono_ns deadline,
                            client_contender_fn *done, void *ctx)
{
    struct loop *loop = contender->options.client->loop;
    bool is_entering = contender->rpc != NULL && contender->revision == 0;
    contender->done = done;
    contender->ctx = ctx;
    contender->error[0] = 0;
    if (contender->state != CONTENDER_LEAVING) {
        contender->state = CONTENDER_LEAVING;
        contender->may_have_entered = is_entering && !client_rpc_cancel_unsent(&contender->rpc);
        if (!contender->may_have_entered) {
            stop(contender);
            leave_later(contender, 0);
        }
    }
    timer_start(loop, &contender->deadline, deadline);
}

static void proposed(void *ctx, const struct client_result *result, void *reply)
{
    struct client_contender *contender = ctx;
    const Etcdserverpb__TxnResponse *txn = reply;
    contender->rpc = NULL;
    finish(contender, txn == NULL ? result->error : txn->succeeded ? "" : CLIENT_NOT_LEADER);
}

void client_contender_propose(struct client_contender *contender, struct slice value,
                              mono_ns deadline, client_contender_fn *done, void *ctx)
{
    ASSERT(contender->done == NULL);
    contender->done = done;
    contender->ctx = ctx;
    buf_reset(&contender->value);
    buf_append_slice(&contender->value, value);
    propose(contender, deadline, proposed);
}

void client_contender_forget(struct client_contender *contender)
{
    client_rpc_forget(&contender->rpc);
    contender->done = NULL;
}

void client_contender_free(struct client_contender **out)
{
    struct client_contender *contender = *out;
    if (contender == NULL) {
        return;
    }
    *out = NULL;
    if (contender->state == CONTENDER_LEAVING) {
        contender->is_orphan = true;
        contender->done = NULL;
        timer_stop(contender->options.client->loop, &contender->deadline);
    } else {
        contender_delete(contender);
    }
}

void client__contenders_free(struct client *client)
{
    LIST_FOR_EACH (&client->contenders, node) {
        struct client_contender *contender = CONTAINER_OF(node, struct client_contender, link);
        if (contender->is_orphan) {
            contender_delete(contender);
        }
    }
}

struct slice client_contender_key(const struct client_contender *contender)
{
    return buf_slice(&contender->key);
}

int64_t client_contender_revision(const struct client_contender *contender)
{
    return contender->revision;
}

int64_t client_contender_header_revision(const struct client_contender *contender)
{
    return contender->header_revision;
}
