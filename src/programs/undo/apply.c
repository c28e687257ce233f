/* Writes a plan to the target cluster.
 *
 * The plan is read in batches of up to BATCH_KEYS_MAX changes, and each batch is sent as one or more transactions.
 * Every change has a guard: a comparison of the key's mod_revision. There are up to four passes over the plan:
 *
 * 1. CHECK sends each batch as deletions with guards that cannot hold. The server checks permissions regardless, so
 *    a missing permission is found before the first write. Puts would be subject to quotas too.
 * 2. PROBE sends the largest Put with such a guard, to detect a low request limit or a full database.
 * 3. WRITE sends the batches with their real guards, and stops at the first conflict. In a Kubernetes namespace,
 *    controllers are expected to interfere, so the action for a conflicting object is chosen again instead. Other
 *    plans free space before they use it, so that a quota that admits the result admits every batch.
 * 4. VERIFY, for a namespace, reads the objects after the controllers have had time to react.
 *
 * No API reports --max-txn-ops or --max-request-bytes, so a transaction that exceeds either is halved. A guard makes
 * a transaction larger than the Put that stored the value, so even one change may be too large. Such a change is
 * skipped, because without a guard it could overwrite a concurrent write. */
#include "programs/undo/undo_priv.h"

#include "programs/undo/object_graph.h"

#include <inttypes.h>

/* A guard that cannot hold: revision 1 is the empty store. Its encoding is no longer than that of a real guard. */
#define IMPOSSIBLE_REVISION 1
/* A batch may be retried this often, plus once per change, before the undo fails. */
#define CONFLICTS_MAX 20

/* The pause after a terminating Namespace is removed, in which the namespace controller finishes deleting. */
#define STOP_DELETION_PAUSE_NS (5 * NS_PER_SEC)
/* The pause between writing owners and their dependents. Kubernetes' garbage collector remembers deleted owners by
 * UID. If it sees a Pod before its ReplicaSet, it examines the ReplicaSet, takes the Deployment for deleted, and
 * deletes both. It does not examine an object that it has seen being created. */
#define OWNER_PAUSE_NS NS_PER_SEC
#define VERIFY_PAUSE_NS (2 * NS_PER_SEC)

enum pass { PASS_CHECK, PASS_PROBE, PASS_WRITE, PASS_VERIFY };

struct applier {
    enum pass pass;
    struct spool_reader reader;
    /* If set, the plan is read twice: first for the changes that do not increase usage, then for those that do. */
    bool defers_growth;
    bool is_rereading;       /* The second of those readings is in progress. */
    struct undo_change next; /* was read but did not fit into the batch; points into the reader */
    bool has_next;
    struct arena arena; /* of the batch */
    struct undo_change batch[BATCH_KEYS_MAX];
    /* The change is counted in outcome.pending: it was not UNDO_KEEP in the plan. */
    bool is_pending[BATCH_KEYS_MAX];
    size_t count;           /* of changes in the batch */
    size_t first;           /* The changes before this index are complete. */
    size_t txn_len;         /* the number of changes in the current transaction */
    size_t txn_len_max;     /* what --max-txn-ops allows */
    size_t too_large_bytes; /* of the smallest change that was too large; SIZE_MAX: none was */
    unsigned conflicts;     /* failed guard checks of this batch */
    int written_stage;      /* the stage of the last write; -1 if no pause is owed for it */
    mono_ns pause_end;      /* No transaction is sent before this time. */
    struct client_rpc *rpc;
    uint64_t deleted_again; /* objects that VERIFY found missing or terminating */
};

static bool is_namespace(const struct undo *undo)
{
    return undo->request.operation == UNDO_NAMESPACE;
}

static size_t bytes_of(const struct undo_change *change)
{
    return change->key.len + change->value.len;
}

/* ---- transactions ----------------------------------------------------------------------------- */

static Etcdserverpb__Compare *new_guard(struct arena *arena, struct slice key, int64_t revision)
{
    Etcdserverpb__Compare *compare = pb_new(arena, &etcdserverpb__compare__descriptor);
    compare->key = pb_binary(key);
    compare->target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__MOD;
    compare->target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_MOD_REVISION;
    compare->mod_revision = revision;
    return compare;
}

static Etcdserverpb__RequestOp *new_read(struct arena *arena, struct slice key, bool keys_only)
{
    Etcdserverpb__RequestOp *op = pb_new(arena, &etcdserverpb__request_op__descriptor);
    op->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE;
    op->request_range = pb_new(arena, &etcdserverpb__range_request__descriptor);
    op->request_range->key = pb_binary(key);
    op->request_range->keys_only = keys_only;
    return op;
}

static Etcdserverpb__RequestOp *new_write(struct arena *arena, const struct undo_change *change,
                                          enum pass pass)
{
    Etcdserverpb__RequestOp *op = pb_new(arena, &etcdserverpb__request_op__descriptor);
    if (change->action == UNDO_DELETE || pass == PASS_CHECK) {
        op->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE;
        op->request_delete_range = pb_new(arena, &etcdserverpb__delete_range_request__descriptor);
        op->request_delete_range->key = pb_binary(change->key);
        return op;
    }
    op->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
    op->request_put = pb_new(arena, &etcdserverpb__put_request__descriptor);
    op->request_put->key = pb_binary(change->key);
    op->request_put->value = pb_binary(change->value);
    op->request_put->ignore_lease = change->action == UNDO_UPDATE;
    return op;
}

/* Builds the transaction for the next txn_len changes of the batch. Its failure branch reads every key, which
 * identifies a conflict. Outside the WRITE pass the guards always fail. */
static Etcdserverpb__TxnRequest *new_txn(const struct undo *undo, struct arena *arena)
{
    const struct applier *applier = undo->applier;
    enum pass pass = applier->pass;
    Etcdserverpb__TxnRequest *txn = pb_new(arena, &etcdserverpb__txn_request__descriptor);
    txn->compare = arena_alloc(arena, applier->txn_len * sizeof(Etcdserverpb__Compare *));
    txn->success = arena_alloc(arena, applier->txn_len * sizeof(Etcdserverpb__RequestOp *));
    txn->failure = arena_alloc(arena, applier->txn_len * sizeof(Etcdserverpb__RequestOp *));
    for (size_t i = applier->first; i < applier->first + applier->txn_len; i++) {
        const struct undo_change *change = &applier->batch[i];
        txn->compare[txn->n_compare++] =
            new_guard(arena, change->key,
                      pass == PASS_WRITE ? change->current_revision : IMPOSSIBLE_REVISION);
        txn->failure[txn->n_failure++] =
            new_read(arena, change->key, pass == PASS_CHECK || !is_namespace(undo));
        if (pass != PASS_VERIFY && change->action != UNDO_KEEP) {
            txn->success[txn->n_success++] = new_write(arena, change, pass);
        }
    }
    return txn;
}

/* ---- responses -------------------------------------------------------------------------------- */

/* Moves past the changes of the current transaction, and in the WRITE pass counts them as applied. */
static void advance_past_txn(struct undo *undo)
{
    struct applier *applier = undo->applier;
    for (size_t i = applier->first; i < applier->first + applier->txn_len; i++) {
        const struct undo_change *change = &applier->batch[i];
        if (applier->pass == PASS_WRITE) {
            undo__count(&undo->outcome.applied, change->action);
            undo->outcome.pending -= applier->is_pending[i];
            applier->written_stage =
                change->action == UNDO_KEEP ? applier->written_stage : change->stage;
        }
    }
    applier->first += applier->txn_len;
}

/* Adapts a change to a key that is not as planned. Returns false after failing the undo. */
static bool resolve_conflict(struct undo *undo, struct undo_change *change,
                             const struct kv_row *current)
{
    if (change->action == UNDO_DELETE && current == NULL) {
        /* Leases expire during a long revert, and the key's absence is what the plan wants. */
        change->action = UNDO_KEEP;
        change->current_revision = 0;
        return true;
    }
    if (is_namespace(undo) && change->stage != STAGE_STOP_DELETION) {
        bool was_create = change->action == UNDO_CREATE;
        undo__decide_object(undo, change, current);
        if (was_create && change->action == UNDO_KEEP) {
            undo__remark(
                undo, TOPIC_RECREATED,
                "%s was recreated by another client during the restore, so it is left unchanged.",
                undo__show(change->key).text);
        }
        return true;
    }
    if (is_namespace(undo) && change->action == UNDO_DELETE &&
        current->create_revision == change->create_revision) {
        change->current_revision = current->mod_revision; /* Its status changes all the time. */
        return true;
    }
    return undo__fail(undo, "%s was modified concurrently by another client and was not restored",
                      undo__show(change->key).text);
}

/* Reports a restored object that is missing or terminating again. Changes that were too large were never written. */
static void verify_object(struct undo *undo, const struct undo_change *change,
                          const struct kv_row *current)
{
    if (change->action == UNDO_DELETE || bytes_of(change) >= undo->applier->too_large_bytes ||
        (current != NULL && !kube_object_is_terminating(current->value))) {
        return;
    }
    undo->applier->deleted_again++;
    undo__remark(undo, TOPIC_DELETED_AGAIN,
                 "%s was restored, but another client has already deleted it again.",
                 undo__show(change->key).text);
}

/* Handles the reads of a transaction's failure branch. VERIFY checks the objects and moves on. WRITE resolves the
 * conflicts, and the same changes are then sent again. */
static void handle_failure_branch(struct undo *undo, const Etcdserverpb__TxnResponse *reply)
{
    struct applier *applier = undo->applier;
    for (size_t i = 0; i < applier->txn_len; i++) {
        struct undo_change *change = &applier->batch[applier->first + i];
        if (i >= reply->n_responses || reply->responses[i]->response_case !=
                                           ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_RANGE) {
            undo__fail(undo, "invalid transaction response from the server: the result of a key "
                             "read is missing");
            return;
        }
        const Etcdserverpb__RangeResponse *range = reply->responses[i]->response_range;
        struct kv_row row = {0};
        const struct kv_row *current = NULL;
        if (range->n_kvs > 0) {
            row = cursor_row_of(range->kvs[0]);
            current = &row;
        }
        if (applier->pass == PASS_VERIFY) {
            verify_object(undo, change, current);
        } else if (row.mod_revision != change->current_revision &&
                   !resolve_conflict(undo, change, current)) {
            return;
        }
    }
    if (applier->pass == PASS_VERIFY) {
        advance_past_txn(undo);
    } else if (++applier->conflicts > CONFLICTS_MAX + applier->count) {
        undo__fail(undo,
                   "cannot restore %s: the write repeatedly conflicts with writes of other clients",
                   undo__show(applier->batch[applier->first].key).text);
    }
}

/* Skips a change that alone exceeds the request limit. PROBE reports it only if that prevents the restore; otherwise
 * WRITE does. */
static void skip_too_large(struct undo *undo, const char *error)
{
    struct applier *applier = undo->applier;
    const struct undo_change *change = &applier->batch[applier->first];
    bool should_report = applier->pass == PASS_WRITE ||
                         (applier->pass == PASS_PROBE && !undo->request.accepts_partial);
    if (should_report && applier->is_pending[applier->first]) {
        size_t bytes = bytes_of(change);
        applier->too_large_bytes = MIN(bytes, applier->too_large_bytes);
        undo->outcome.too_large++;
        undo__remark(undo, TOPIC_TOO_LARGE,
                     "cannot write %s (%zu bytes, from revision %" PRId64 "): %s.",
                     undo__show(change->key).text, change->value.len, change->from_revision, error);
    }
    applier->first++;
}

/* Handles a failed request: halves the transaction, skips an oversized change, or fails the undo. */
static void handle_error(struct undo *undo, const struct client_result *result)
{
    struct applier *applier = undo->applier;
    bool is_too_many = strstr(result->error, "too many operations in txn request") != NULL;
    bool is_too_large = strstr(result->error, "request is too large") != NULL ||
                        strstr(result->error, "larger than max") != NULL;
    if ((is_too_many || is_too_large) && applier->txn_len > 1) {
        applier->txn_len /= 2;
        applier->txn_len_max = is_too_many ? applier->txn_len : applier->txn_len_max;
        return;
    }
    if (is_too_large) {
        skip_too_large(undo, result->error);
        return;
    }
    bool is_over_quota = strstr(result->error, "etcdserver: quota exceeded: ") != NULL;
    if (is_over_quota && applier->pass == PASS_PROBE) {
        advance_past_txn(undo); /* The deletions have not freed their space yet. */
        return;
    }
    undo->outcome.is_over_quota = is_over_quota;
    /* The outcome of the write is unknown, unless the error proves that it was rejected. RESOURCE_EXHAUSTED alone is
     * no proof: upstream applies the write that fills its database. */
    bool is_rejected = is_over_quota || result->type == STATUS_LIMIT_EXCEEDED ||
                       result->status == GRPC_INVALID_ARGUMENT ||
                       result->status == GRPC_PERMISSION_DENIED ||
                       result->status == GRPC_UNAUTHENTICATED;
    for (size_t i = 0; i < applier->txn_len && applier->pass == PASS_WRITE && !is_rejected; i++) {
        undo->outcome.unknown += applier->is_pending[applier->first + i];
        undo->outcome.pending -= applier->is_pending[applier->first + i];
    }
    undo__fail(undo, "%s%s", applier->pass == PASS_VERIFY ? "cannot verify the result: " : "",
               result->error);
}

static void applier_on_reply(void *ctx, const struct client_result *result, void *reply)
{
    struct undo *undo = ctx;
    const Etcdserverpb__TxnResponse *response = reply;
    undo->applier->rpc = NULL;
    if (response == NULL) {
        handle_error(undo, result);
    } else if (response->succeeded || undo->applier->pass < PASS_WRITE) {
        advance_past_txn(undo);
    } else {
        handle_failure_branch(undo, response);
    }
    undo__resume(undo);
}

/* ---- batches ---------------------------------------------------------------------------------- */

static void pause_for(struct undo *undo, uint64_t ns)
{
    undo->applier->pause_end = env_now_mono(undo->options.target.env) + ns;
}

static void rewind_plan(struct undo *undo)
{
    bool is_probe = undo->applier->pass == PASS_PROBE;
    spool_reader_fini(&undo->applier->reader);
    spool_reader_init(&undo->applier->reader, &undo->plan, is_probe ? undo->largest_start : 0,
                      is_probe ? undo->largest_end : spool_end(&undo->plan));
}

/* Reads applier->next. Returns ERR_EOF at the end of the pass. */
static FALLIBLE read_change(struct undo *undo, struct errbuf *why)
{
    struct applier *applier = undo->applier;
    struct spool_entry entry;
    for (;;) {
        enum err err = spool_read(&applier->reader, &entry, why);
        if (err == ERR_EOF && applier->defers_growth && !applier->is_rereading) {
            applier->is_rereading = true;
            rewind_plan(undo);
            continue;
        }
        TRY(err);
        applier->next = undo__decode(&entry);
        if (!applier->defers_growth || (applier->next.growth > 0) == applier->is_rereading) {
            return ERR_OK;
        }
    }
}

/* Reads the next batch, which is empty at the end of the plan. Returns false on failure. */
static bool load_batch(struct undo *undo)
{
    struct applier *applier = undo->applier;
    size_t bytes = 0;
    arena_reset(&applier->arena);
    applier->count = applier->first = applier->conflicts = 0;
    while (applier->count < BATCH_KEYS_MAX) {
        if (!applier->has_next) {
            struct errbuf why;
            enum err err = read_change(undo, &why);
            if (err != ERR_OK) {
                return err == ERR_EOF || undo__fail_spool(undo, err, &why);
            }
            applier->has_next = true;
        }
        struct undo_change change = applier->next;
        bytes += bytes_of(&change);
        if (applier->count > 0 &&
            (bytes > BATCH_BYTES_MAX || change.stage != applier->batch[0].stage)) {
            break;
        }
        change.key.data = arena_dup(&applier->arena, change.key.data, change.key.len);
        change.value.data = arena_dup(&applier->arena, change.value.data, change.value.len);
        applier->is_pending[applier->count] = change.action != UNDO_KEEP;
        applier->batch[applier->count++] = change;
        applier->has_next = false;
    }
    return true;
}

static void start_pass(struct undo *undo, enum pass pass)
{
    struct applier *applier = undo->applier;
    applier->pass = pass;
    applier->defers_growth = pass == PASS_WRITE && !is_namespace(undo);
    rewind_plan(undo);
}

/* Starts the next pass, or ends the undo with its result. */
static bool end_pass(struct undo *undo)
{
    struct applier *applier = undo->applier;
    if (applier->pass < PASS_WRITE && undo->outcome.too_large == 0) {
        start_pass(undo, applier->pass == PASS_CHECK ? PASS_PROBE : PASS_WRITE);
        return true;
    }
    if (applier->pass == PASS_WRITE && is_namespace(undo) && undo->plan.count > 0) {
        start_pass(undo, PASS_VERIFY);
        pause_for(undo, VERIFY_PAUSE_NS);
        return true;
    }
    if (applier->deleted_again > 0) {
        return undo__fail(undo, "Kubernetes deleted %" PRIu64 " of the restored objects again",
                          applier->deleted_again);
    }
    if (undo->outcome.too_large > 0 && (undo_is_refused(undo) || undo->plan.count == 1)) {
        return undo__fail(undo,
                          "a value cannot be written with a guard against concurrent writes, which "
                          "exceeds the request limit. Raise --max-request-bytes on the server and "
                          "on etcdctl, or read the old value with `etcdctl get` and put it");
    }
    return undo__finish(undo);
}

/* Sets a pause if the new batch begins another stage (object_graph.h), so that Kubernetes' controllers see the
 * previous stage first. The direct dependents of unowned objects need no pause. */
static void pause_between_stages(struct undo *undo)
{
    struct applier *applier = undo->applier;
    int stage = applier->batch[0].stage;
    if (applier->pass != PASS_WRITE || applier->written_stage < 0 ||
        applier->written_stage == stage) {
        return;
    }
    if (applier->written_stage == STAGE_STOP_DELETION) {
        pause_for(undo, STOP_DELETION_PAUSE_NS);
    } else if (stage > STAGE_UNOWNED + 1) {
        pause_for(undo, OWNER_PAUSE_NS);
    }
    applier->written_stage = -1;
}

/* Sends the next transaction, after loading a batch or waiting out a pause if necessary. */
static bool apply_step(struct undo *undo)
{
    struct applier *applier = undo->applier;
    const struct undo_store *target = &undo->options.target;
    if (applier->rpc != NULL) {
        return false;
    }
    if (applier->first == applier->count) {
        if (!load_batch(undo)) {
            return false;
        }
        if (applier->count == 0) {
            return end_pass(undo);
        }
        applier->txn_len = applier->txn_len_max;
        pause_between_stages(undo);
    }
    if (undo->is_interrupted) {
        undo->outcome.was_interrupted = true;
        return undo__fail(undo, "the restore was interrupted");
    }
    if (env_now_mono(target->env) < applier->pause_end) {
        timer_start(target->loop, &undo->timer, applier->pause_end);
        return false;
    }
    struct arena arena;
    size_t remaining = applier->count - applier->first;
    applier->txn_len = MIN(applier->txn_len, remaining);
    arena_init(&arena);
    const Etcdserverpb__TxnRequest *txn = new_txn(undo, &arena);
    mono_ns deadline = undo_store_deadline(target);
    applier->rpc =
        applier->pass == PASS_WRITE
            ? client_rpc_start(target->client, METHOD_TXN, txn, deadline, applier_on_reply, undo)
            : client_rpc_start_idempotent_txn(target->client, txn, deadline, applier_on_reply,
                                              undo);
    arena_fini(&arena);
    return false;
}

bool undo__apply(struct undo *undo)
{
    struct applier *applier = NEW(struct applier);
    undo->applier = applier;
    arena_init(&applier->arena);
    applier->txn_len_max = BATCH_KEYS_MAX;
    applier->written_stage = -1;
    applier->too_large_bytes = SIZE_MAX;
    if (undo_is_refused(undo)) {
        return undo__fail(undo, "the result would be incomplete; nothing was changed");
    }
    /* A plan of one change skips CHECK and PROBE, because it cannot fail halfway. */
    start_pass(undo, undo->plan.count > 1 ? PASS_CHECK : PASS_WRITE);
    undo->step = apply_step;
    return true;
}

bool undo__is_writing(const struct undo *undo)
{
    return undo->applier != NULL && undo->applier->rpc != NULL;
}

void undo__free_applier(struct undo *undo)
{
    struct applier *applier = undo->applier;
    if (applier != NULL) {
        client_rpc_abort(&applier->rpc);
        spool_reader_fini(&applier->reader);
        arena_fini(&applier->arena);
        mem_free(applier);
        undo->applier = NULL;
    }
}
