/* Passes the plan of an undo to the applier, and decides its conflicts.
 *
 * A key that another client has changed stops the undo. In a Kubernetes namespace, controllers are expected to
 * interfere, so the action for such an object is chosen again, and all objects are read once more after the
 * controllers have had time to react. */
#include "programs/undo/undo_priv.h"

#include "programs/undo/object_graph.h"

#include <inttypes.h>

/* The pause after a terminating Namespace is removed, in which the namespace controller finishes deleting. */
#define STOP_DELETION_PAUSE_NS (5 * NS_PER_SEC)
/* The pause between writing owners and their dependents. Kubernetes' garbage collector remembers deleted owners by
 * UID. If it sees a Pod before its ReplicaSet, it examines the ReplicaSet, takes the Deployment for deleted, and
 * deletes both. It does not examine an object that it has seen being created. */
#define OWNER_PAUSE_NS NS_PER_SEC
#define VERIFY_PAUSE_NS (2 * NS_PER_SEC)

/* Kubernetes' controllers must see the previous stage first (object_graph.h). The direct dependents of unowned
 * objects need no pause. */
static uint64_t stage_pause_ns(uint8_t written, uint8_t next)
{
    if (written == STAGE_STOP_DELETION) {
        return STOP_DELETION_PAUSE_NS;
    }
    return next > STAGE_UNOWNED + 1 ? OWNER_PAUSE_NS : 0;
}

static const char *undo_on_conflict(void *ctx, struct plan_change *change,
                                    const struct kv_row *current)
{
    struct undo *undo = ctx;
    bool is_namespace = undo->request.operation == UNDO_NAMESPACE;
    if (is_namespace && change->stage != STAGE_STOP_DELETION) {
        bool was_create = change->action == PLAN_CREATE;
        undo__decide_object(undo, change, current);
        if (was_create && change->action == PLAN_KEEP) {
            undo__remark(
                undo, TOPIC_RECREATED,
                "%s was recreated by another client during the restore, so it is left unchanged.",
                undo__show(change->key).text);
        }
        return NULL;
    }
    if (is_namespace && change->action == PLAN_DELETE &&
        current->create_revision == change->create_revision) {
        change->guard = current->mod_revision; /* Its status changes all the time. */
        return NULL;
    }
    return arena_printf(&undo->arena,
                        "%s was modified concurrently by another client and was not restored",
                        undo__show(change->key).text);
}

static const char *undo_on_too_large(void *ctx, const struct plan_change *change, const char *error,
                                     bool is_probe)
{
    struct undo *undo = ctx;
    bool may_omit = undo->request.accepts_partial &&
                    (undo->request.is_prefix || undo->request.operation == UNDO_NAMESPACE);
    if (!may_omit || !is_probe) {
        undo->too_large_bytes = MIN(change->key.len + change->value.len, undo->too_large_bytes);
        undo__remark(undo, TOPIC_TOO_LARGE,
                     "cannot write %s (%zu bytes, from revision %" PRId64 "): %s.",
                     undo__show(change->key).text, change->value.len, change->origin, error);
    }
    return may_omit ? NULL
                    : "a value cannot be written with a guard against concurrent writes, which "
                      "exceeds the request limit. Raise --max-request-bytes on the server and "
                      "on etcdctl, or read the old value with `etcdctl get` and put it";
}

/* Reports a restored object that is missing or terminating again. Changes that were too large were never written. */
static const char *verify_object(void *ctx, struct plan_change *change,
                                 const struct kv_row *current)
{
    struct undo *undo = ctx;
    if (change->action != PLAN_DELETE &&
        change->key.len + change->value.len < undo->too_large_bytes &&
        (current == NULL || kube_object_is_terminating(current->value))) {
        undo->deleted_again++;
        undo__remark(undo, TOPIC_DELETED_AGAIN,
                     "%s was restored, but another client has already deleted it again.",
                     undo__show(change->key).text);
    }
    return NULL;
}

static void undo_on_verified(void *ctx)
{
    struct undo *undo = ctx;
    const char *error = applier_outcome(undo->applier)->error;
    if (error != NULL) {
        undo__fail(undo, "cannot verify the result: %s", error);
    } else if (undo->deleted_again > 0) {
        undo__fail(undo, "Kubernetes deleted %" PRIu64 " of the restored objects again",
                   undo->deleted_again);
    } else {
        undo__finish(undo);
    }
}

static void undo_on_applier_done(void *ctx)
{
    struct undo *undo = ctx;
    undo->error = applier_outcome(undo->applier)->error;
    undo__finish(undo);
}

static void undo_on_namespace_written(void *ctx)
{
    struct undo *undo = ctx;
    if (applier_outcome(undo->applier)->error != NULL || undo->plan.spool.count == 0) {
        undo_on_applier_done(undo);
    } else {
        applier_read(undo->applier, &undo->plan, VERIFY_PAUSE_NS, verify_object, undo_on_verified);
    }
}

/* This step waits while the applier works. The applier's callback ends the work. */
static bool wait_step(struct undo *)
{
    return false;
}

bool undo__check_quotas(struct undo *undo)
{
    undo->step = wait_step;
    applier_check_quotas(undo->applier, &undo->plan, undo_on_applier_done);
    return false;
}

bool undo__apply(struct undo *undo)
{
    undo->step = wait_step;
    applier_write(undo->applier, &undo->plan,
                  undo->plan.is_staged ? undo_on_namespace_written : undo_on_applier_done);
    return false;
}

struct applier *undo__new_applier(struct undo *undo)
{
    const struct undo_request *request = &undo->request;
    return applier_new(&(struct applier_options){
        .store = undo->options.target,
        .prefix = request->operation == UNDO_NAMESPACE ? request->etcd_prefix : request->key,
        .on_conflict = undo_on_conflict,
        .on_too_large = undo_on_too_large,
        .stage_pause_ns = stage_pause_ns,
        .ctx = undo,
    });
}
