/* Plans the recovery of a Kubernetes namespace. The steps (undo_priv.h) run from the bottom of this file to the top:
 *
 * 1. current_namespace_step reads the Namespace object in the target.
 * 2. history_step finds, in the history of that key, the last revision before its deletion began.
 * 3. old_namespace_step, resource_step and object_step search the source at that revision, resource by resource, for
 *    keys of the form PREFIX/RESOURCE/NAMESPACE/NAME. Each becomes a node of the object graph, and is compared with
 *    the target.
 * 4. definition_step, service_step and volume_step check the target for what the objects refer to:
 *    CustomResourceDefinitions, Service addresses and PersistentVolumes.
 * 5. emit_step adds the objects to the plan, owners before dependents (programs/undo/object_graph.h).
 *
 * Values are restored byte for byte under their keys, so they keep their UIDs, and encrypted ones stay valid. An
 * object is "terminating" if it has a deletionTimestamp, and "opaque" if it cannot be decoded, as when it is
 * encrypted. An object that exists and is not terminating is never overwritten. */
#include "programs/undo/undo_priv.h"

#include "programs/undo/object_graph.h"

#include <inttypes.h>
#include <stdlib.h>

/* This is enough for about 200,000 objects, more than Kubernetes supports in a namespace. */
#define GRAPH_BYTES_MAX ((size_t)64 * 1024 * 1024)

/* What the history of the Namespace's key has shown so far. */
struct history {
    int64_t deletion;               /* the revision at which the last deletion began, or 0 */
    bool has_state_before_deletion; /* The version before that revision is retained. */
    bool is_opaque; /* That version cannot be read, so the deletion may have begun earlier. */
    bool is_last_terminating; /* The last version has a deletionTimestamp. */
    bool is_last_intact;      /* The last version has none, as far as it can be read. */
    bool is_last_opaque;      /* The last version cannot be read. */
};

/* An address that a Service of the namespace had. */
struct address {
    struct slice text;
    size_t node;
};

struct namespace_planner {
    struct slice key; /* of the Namespace */
    struct history history;
    struct history target_history; /* with a backup: the same from the target's own history */
    bool has_opaque;               /* An object that cannot be read is restored. */
    bool has_dependents;           /* An object with an owner is restored. */
    bool exists;                   /* The target has the Namespace, in `current_row`. */
    bool is_terminating;           /* That Namespace is terminating. */
    struct kv_row current_row;
    int64_t target_revision; /* at which the target is read */
    struct buf resource;     /* the key prefix of the current resource: "/registry/pods/" */
    size_t resource_first;   /* the index of that resource's first node in the graph */
    struct arena scratch;
    struct plan values; /* each node's change, between its `start` and `end` */
    struct object_graph graph;
    struct buf addresses; /* an array of struct address */
    size_t next;          /* the node that a step continues with */
};

static bool resource_step(struct undo *undo);

static struct undo_text name_of(const struct undo *undo)
{
    return undo__show(undo->request.key);
}

/* Opens the cursor on the target at the etcd prefix followed by `directory` and `name`. */
static void open_target(struct undo *undo, const char *directory, struct slice name, bool is_prefix)
{
    struct buf key = {0};
    buf_append_slice(&key, undo->request.etcd_prefix);
    buf_append_str(&key, directory);
    buf_append_slice(&key, name);
    cursor_open(&undo->current, &undo->options.target,
                &(struct cursor_range){.key = buf_slice(&key),
                                       .is_prefix = is_prefix,
                                       .revision = undo->namespace->target_revision});
    buf_fini(&key);
}

/* Sets the change's action and guard. An absent object is created. An existing one is overwritten only if it is the
 * same object and is terminating; otherwise it is kept. */
void undo__decide_object(const struct undo *undo, struct plan_change *change,
                         const struct kv_row *current)
{
    struct kube_object object;
    struct arena arena;
    change->guard = current == NULL ? 0 : current->mod_revision;
    change->action = current == NULL ? PLAN_CREATE : PLAN_KEEP;
    if (current == NULL || slice_eq(current->value, change->value)) {
        return;
    }
    arena_init(&arena);
    struct kube_object old;
    if (kube_object_read(&arena, current->value, &object)) {
        kube_object_read(&arena, change->value, &old);
        change->action =
            object.is_terminating && slice_eq(object.uid, old.uid) ? PLAN_UPDATE : PLAN_KEEP;
    } else if (undo->is_namespace_down && current->create_revision == change->create_revision) {
        /* An encrypted object that changed while its namespace was deleted is terminating too. */
        change->action = PLAN_UPDATE;
    }
    arena_fini(&arena);
}

/* ---- the plan --------------------------------------------------------------------------------- */

/* Warns about restored Service addresses. The API server keeps its allocations in keys of its own, which only it can
 * update safely. */
static void note_addresses(struct undo *undo)
{
    struct namespace_planner *planner = undo->namespace;
    if (planner->addresses.len > 0) {
        undo__remark(undo, TOPIC_NOTE,
                     "The API server learns of the node ports and cluster IPs of restored Services "
                     "only at its next repair run, by default within 3 minutes. Until then, do not "
                     "create Services: they could get the same ones.");
    }
}

/* Warns about a restored object with several owners. The garbage collector caches the UIDs of deleted owners, and no
 * write to etcd clears that cache, so it would delete the object as soon as any one owner goes. */
static void warn_of_several_owners(struct undo *undo, const struct object_node *node,
                                   const struct plan_change *change)
{
    undo->namespace->has_dependents |= node->owner_count > 0 && change->action != PLAN_KEEP;
    if (node->owner_count > 1 && change->action != PLAN_KEEP) {
        undo__remark(undo, TOPIC_OWNERS,
                     "%s has several owners, and Kubernetes remembers restored ones as deleted, so "
                     "it would delete the object when it loses any of them. To prevent that, "
                     "restart kube-controller-manager after the restore.",
                     undo__show(node->key).text);
    }
}

/* Adds the next node of the sorted graph to the plan. After the last one, adds the final notes and continues with
 * the quota check. */
static bool emit_step(struct undo *undo)
{
    struct namespace_planner *planner = undo->namespace;
    struct spool_reader reader;
    struct plan_change change;
    struct errbuf why;
    if (planner->next == object_graph_count(&planner->graph)) {
        if (plan_counts_total(&undo->plan.counts) > 0) {
            undo__remark(undo, TOPIC_NOTE,
                         "Not restored: Events, volume contents, external resources such as load "
                         "balancers, and cluster-scoped objects such as PersistentVolumes.");
            note_addresses(undo);
        }
        if (planner->has_opaque || planner->has_dependents) {
            undo__remark(undo, TOPIC_NOTE,
                         "Restart kube-controller-manager after the restore. It remembers the "
                         "restored owners as deleted, which endangers an object that gets a second "
                         "owner later, or an encrypted one that has several.");
        }
        return undo__check_quotas(undo);
    }
    const struct object_node *node = object_graph_at(&planner->graph, planner->next++);
    if (node->is_orphan) {
        undo__remark(
            undo, TOPIC_ORPHAN,
            "%s is skipped: its owner is not restored, so Kubernetes would delete it again.",
            undo__show(node->key).text);
    }
    if (node->is_skipped) {
        undo->summary.skipped++;
        return true;
    }
    spool_reader_init(&reader, &planner->values.spool, node->start, node->end);
    enum err err = plan_read(&reader, &change, &why);
    bool is_added = err == ERR_OK || undo__fail_spool(undo, err, &why);
    if (is_added) {
        change.stage = node->stage;
        warn_of_several_owners(undo, node, &change);
        undo->summary.unchanged += change.action == PLAN_KEEP;
        /* In a terminating namespace, plan even an intact object: the namespace controller may still delete it. */
        is_added =
            (change.action == PLAN_KEEP && !planner->is_terminating) || undo__add(undo, &change);
    }
    spool_reader_fini(&reader);
    return is_added;
}

/* Sorts the graph and, if the Namespace is terminating, first plans its removal. The namespace controller deletes
 * whatever appears in a terminating namespace, and an active one would let controllers replace the missing objects.
 * Without the Namespace, neither happens. */
static bool start_emitting(struct undo *undo)
{
    struct namespace_planner *planner = undo->namespace;
    object_graph_order(&planner->graph);
    planner->next = 0;
    undo->step = emit_step;
    struct plan_change removal = plan_delete(&planner->current_row);
    removal.stage = STAGE_STOP_DELETION;
    return !planner->is_terminating || undo__add(undo, &removal);
}

/* ---- what the objects refer to ---------------------------------------------------------------- */

static bool next_volume(struct undo *undo);

/* Reports whether the PersistentVolume of the current claim still exists and is still bound to that claim. */
static bool volume_step(struct undo *undo)
{
    struct namespace_planner *planner = undo->namespace;
    const struct kv_row *row = NULL;
    if (!undo__peek(undo, &undo->current, &row)) {
        return false;
    }
    const struct object_node *node = object_graph_at(&planner->graph, planner->next++);
    struct kube_object volume = {0};
    arena_reset(&planner->scratch);
    if (row != NULL) {
        kube_object_read(&planner->scratch, row->value, &volume);
    }
    bool is_taken = volume.claim.len > 0 && !slice_eq(volume.claim, node->uid);
    bool is_lost = row == NULL || volume.is_terminating || is_taken;
    undo__remark(undo, is_lost ? TOPIC_LOST_VOLUME : TOPIC_VOLUME,
                 "Restoring the claim %s does not restore the data of its PersistentVolume %s. The "
                 "volume %s.",
                 undo__show(node->key).text, undo__show(node->volume).text,
                 is_taken ? "is now bound to another claim"
                 : is_lost
                     ? "has been deleted: recover the volume and its contents separately"
                     : "still exists. If it was released, its reclaim policy decides whether its "
                       "contents remain");
    return next_volume(undo);
}

/* Starts reading the volume of the next claim to be restored. After the last claim, continues with emit_step. */
static bool next_volume(struct undo *undo)
{
    struct namespace_planner *planner = undo->namespace;
    for (; planner->next < object_graph_count(&planner->graph); planner->next++) {
        const struct object_node *node = object_graph_at(&planner->graph, planner->next);
        if (node->volume.len > 0 && !node->is_present && !node->is_skipped) {
            open_target(undo, "persistentvolumes/", node->volume, false);
            undo->step = volume_step;
            return true;
        }
    }
    return start_emitting(undo);
}

static int compare_addresses(const void *left, const void *right)
{
    return slice_cmp(((const struct address *)left)->text, ((const struct address *)right)->text);
}

/* Skips a Service whose address is now taken: two Services with one address would receive each other's traffic. */
static bool service_step(struct undo *undo)
{
    struct namespace_planner *planner = undo->namespace;
    const struct kv_row *row = NULL;
    struct kube_object other;
    if (!undo__peek(undo, &undo->current, &row)) {
        return false;
    }
    if (row == NULL) {
        return next_volume(undo);
    }
    cursor_next(&undo->current);
    arena_reset(&planner->scratch);
    kube_object_read(&planner->scratch, row->value, &other);
    for (size_t i = 0; i < other.addresses.count; i++) {
        const struct address wanted = {.text = other.addresses.items[i]};
        const struct address *taken =
            bsearch(&wanted, planner->addresses.data, planner->addresses.len / sizeof(wanted),
                    sizeof(wanted), compare_addresses);
        struct object_node *node =
            taken == NULL ? NULL : object_graph_at(&planner->graph, taken->node);
        if (node != NULL && !node->is_skipped) {
            node->is_skipped = true;
            undo__remark(undo, TOPIC_LOST,
                         "The Service %s cannot be restored: its %s is now used by the Service %s. "
                         "Create the Service again.",
                         undo__show(node->key).text, undo__show(wanted.text).text,
                         undo__show(row->key).text);
        }
    }
    return true;
}

/* Starts comparing the addresses of restored Services with those of all Services in the target. */
static bool start_service_check(struct undo *undo)
{
    struct buf *addresses = &undo->namespace->addresses;
    if (addresses->len == 0) {
        return next_volume(undo);
    }
    qsort(addresses->data, addresses->len / sizeof(struct address), sizeof(struct address),
          compare_addresses);
    open_target(undo, "services/specs/", SLICE_EMPTY, true);
    undo->step = service_step;
    return true;
}

/* ---- the objects ------------------------------------------------------------------------------ */

/* Marks the node as present, or as skipped if it was already terminating or another object has its name now. Also
 * collects the addresses of a Service to be restored. `current` is NULL for an absent key. */
static void classify_object(struct undo *undo, struct object_node *node,
                            const struct kube_object *object, const struct kv_row *old,
                            const struct kv_row *current)
{
    struct namespace_planner *planner = undo->namespace;
    struct kube_object now = {0};
    if (current != NULL) {
        kube_object_read(&planner->scratch, current->value, &now);
    }
    /* The object is present if it has the same UID. If no UID can be read, compare the creation or the bytes. */
    node->is_present = current != NULL && slice_eq(now.uid, object->uid) &&
                       (now.uid.len > 0 || current->create_revision == old->create_revision ||
                        slice_eq(current->value, old->value));
    if (object->is_terminating) {
        node->is_skipped = true;
        undo__remark(undo, TOPIC_TERMINATING,
                     "%s is not restored: it was already terminating when the deletion of the "
                     "namespace began.",
                     undo__show(node->key).text);
    } else if (current != NULL && !node->is_present) {
        node->is_skipped = true;
        undo__remark(undo, now.is_terminating ? TOPIC_LOST : TOPIC_RECREATED,
                     "%s is not restored, because a new object with the same name and another UID "
                     "exists. The new object is %s.",
                     undo__show(node->key).text,
                     now.is_terminating ? "being deleted: run the command again when it is gone"
                                        : "kept");
    }
    for (size_t i = 0; i < object->addresses.count && current == NULL && !node->is_skipped; i++) {
        struct address address = {
            .text = object_graph_copy(&planner->graph, object->addresses.items[i]),
            .node = object_graph_count(&planner->graph) - 1};
        buf_append(&planner->addresses, &address, sizeof(address));
    }
}

/* Adds an object to the graph, and its change to planner->values. */
static bool add_object(struct undo *undo, const struct kv_row *old, const struct kv_row *current)
{
    struct namespace_planner *planner = undo->namespace;
    struct kube_object object;
    struct errbuf why;
    if (planner->graph.bytes > GRAPH_BYTES_MAX) {
        return undo__fail(undo, "namespace %s has too many objects: more than %zu",
                          name_of(undo).text, object_graph_count(&planner->graph));
    }
    arena_reset(&planner->scratch);
    bool is_readable = kube_object_read(&planner->scratch, old->value, &object);
    struct object_node *node = object_graph_add(&planner->graph, old->key, &object,
                                                slice_eq(old->key, planner->key) ? STAGE_NAMESPACE
                                                : is_readable                    ? STAGE_UNOWNED
                                                                                 : STAGE_OPAQUE);
    if (old->lease != 0 && current == NULL && !undo->request.includes_leased) {
        node->is_skipped = true;
        undo__remark(undo, TOPIC_OTHER_LEASE, "%s is skipped: it had a lease. To restore it, %s.",
                     undo__show(old->key).text, undo->options.wording->include_leased);
    }
    classify_object(undo, node, &object, old, current);
    planner->has_opaque = planner->has_opaque || (!is_readable && current == NULL);
    struct plan_change change = undo__change(undo, old, current);
    undo__decide_object(undo, &change, current);
    node->create_revision = old->create_revision;
    node->start = spool_end(&planner->values.spool);
    enum err err = plan_add(&planner->values, &change, &why);
    node->end = spool_end(&planner->values.spool);
    return err == ERR_OK || undo__fail_spool(undo, err, &why);
}

/* Starts reading the source's first key at or after `from`, from which resource_step learns the next resource. */
static bool seek_resource(struct undo *undo, struct slice from)
{
    cursor_open(&undo->old, &undo->options.source,
                &(struct cursor_range){.key = undo->request.etcd_prefix,
                                       .is_prefix = true,
                                       .from = from,
                                       .revision = undo->summary.revision,
                                       .keys_only = true,
                                       .wants_one = true});
    undo->step = resource_step;
    return true;
}

static bool skip_resource(struct undo *undo)
{
    struct namespace_planner *planner = undo->namespace;
    arena_reset(&planner->scratch);
    return seek_resource(undo, client_prefix_end(&planner->scratch, buf_slice(&planner->resource)));
}

/* Returns the name of the CustomResourceDefinition of the current resource, or nothing for a
 * built-in one. It is valid until the scratch arena is reset. */
static struct slice definition_name(struct undo *undo)
{
    struct namespace_planner *planner = undo->namespace;
    struct slice group;
    struct slice plural;
    struct slice path = slice_skip(buf_slice(&planner->resource), undo->request.etcd_prefix.len);
    slice_split(slice_split(path, '/', &group), '/', &plural);
    if (memchr(group.data, '.', group.len) == NULL) {
        return SLICE_EMPTY;
    }
    return slice_str(arena_printf(&planner->scratch, "%.*s.%.*s", (int)plural.len,
                                  (const char *)plural.data, (int)group.len,
                                  (const char *)group.data));
}

static bool definition_step(struct undo *undo)
{
    const struct kv_row *row = NULL;
    if (!undo__peek(undo, &undo->current, &row)) {
        return false;
    }
    if (row == NULL) {
        undo__remark(
            undo, TOPIC_DEFINITION,
            "The CustomResourceDefinition %s does not exist. Its objects are restored, but "
            "stay invisible until it is created again.",
            undo__show(definition_name(undo)).text);
    }
    return skip_resource(undo);
}

/* Merges the current resource's objects in the source and the target, one key per call. After the last object of a
 * custom resource, checks that its definition exists. */
static bool object_step(struct undo *undo)
{
    struct namespace_planner *planner = undo->namespace;
    const struct kv_row *old = NULL;
    const struct kv_row *current = NULL;
    if (!undo__peek(undo, &undo->old, &old)) {
        return false;
    }
    if (old == NULL) {
        struct slice name = definition_name(undo);
        if (name.len == 0 || planner->resource_first == object_graph_count(&planner->graph)) {
            return skip_resource(undo);
        }
        open_target(undo, "apiextensions.k8s.io/customresourcedefinitions/", name, false);
        undo->step = definition_step;
        return true;
    }
    if (!undo__peek(undo, &undo->current, &current) || !undo__look_up_lease(undo, old)) {
        return false;
    }
    int order = current == NULL ? -1 : slice_cmp(old->key, current->key);
    if (order >= 0) {
        cursor_next(&undo->current);
    }
    if (order > 0) {
        return true;
    }
    cursor_next(&undo->old);
    return add_object(undo, old, order == 0 ? current : NULL);
}

/* Takes the resource from the key that seek_resource() found, and opens both cursors on the namespace's objects of
 * that resource. Skips Events, and keys that belong to no resource. */
static bool resource_step(struct undo *undo)
{
    struct namespace_planner *planner = undo->namespace;
    struct buf *resource = &planner->resource;
    const struct kv_row *row = NULL;
    if (!undo__peek(undo, &undo->old, &row)) {
        return false;
    }
    if (row == NULL) {
        return start_service_check(undo);
    }
    size_t prefix_len = undo->request.etcd_prefix.len;
    if (!slice_starts(row->key, undo->request.etcd_prefix)) {
        return undo__fail(undo, "the server returned a key outside the requested range");
    }
    struct slice path = slice_skip(row->key, prefix_len);
    size_t len = kube_resource_len(path);
    buf_reset(resource);
    buf_append(resource, row->key.data, len == 0 ? row->key.len : prefix_len + len);
    if (len == 0) {
        buf_append_byte(resource, 0);
        return seek_resource(undo, buf_slice(resource));
    }
    if (slice_starts(path, SLICE("events/"))) {
        return skip_resource(undo);
    }
    struct buf objects = {0};
    buf_append_slice(&objects, buf_slice(resource));
    buf_append_slice(&objects, undo->request.key);
    buf_append_byte(&objects, '/');
    struct cursor_range range = {
        .key = buf_slice(&objects), .is_prefix = true, .revision = undo->summary.revision};
    cursor_open(&undo->old, &undo->options.source, &range);
    range.revision = planner->target_revision;
    cursor_open(&undo->current, &undo->options.target, &range);
    buf_fini(&objects);
    planner->resource_first = object_graph_count(&planner->graph);
    undo->step = object_step;
    return true;
}

/* ---- the Namespace ---------------------------------------------------------------------------- */

/* Checks that the Namespace was intact at the chosen revision, and adds it to the graph. */
static bool old_namespace_step(struct undo *undo)
{
    struct namespace_planner *planner = undo->namespace;
    const struct kv_row *old = NULL;
    if (!undo__peek(undo, &undo->old, &old)) {
        return false;
    }
    if (old == NULL || kube_object_is_terminating(old->value)) {
        return undo__fail(undo, "namespace %s %s at revision %" PRId64, name_of(undo).text,
                          old == NULL ? "did not exist" : "was already terminating",
                          undo->summary.revision);
    }
    if (!undo__look_up_lease(undo, old)) {
        return false;
    }
    if (planner->is_terminating) {
        undo__remark(
            undo, TOPIC_NOTE,
            "Namespace %s is still terminating. To keep Kubernetes from deleting the restored "
            "objects, this command temporarily removes the Namespace object and restores it last.",
            name_of(undo).text);
    } else if (planner->exists) {
        undo__remark(undo, TOPIC_NOTE,
                     "Namespace %s exists. Its current objects are kept, and only missing ones are "
                     "restored.",
                     name_of(undo).text);
    }
    return add_object(undo, old, undo->is_namespace_down ? NULL : &planner->current_row) &&
           seek_resource(undo, SLICE_EMPTY);
}

static bool start_objects(struct undo *undo)
{
    if (undo->request.operation == UNDO_LOCATE) {
        return undo__finish(undo);
    }
    cursor_open(
        &undo->old, &undo->options.source,
        &(struct cursor_range){.key = undo->namespace->key, .revision = undo->summary.revision});
    undo->step = old_namespace_step;
    return true;
}

/* Updates the history summary with one version of the Namespace, from the source or, after a backup, the target. */
static bool namespace_on_change(void *ctx, const Mvccpb__Event *event)
{
    struct undo *undo = ctx;
    struct history *history =
        undo->backup_end == 0 ? &undo->namespace->history : &undo->namespace->target_history;
    struct kube_object object;
    bool is_put = event->type != MVCCPB__EVENT__EVENT_TYPE__DELETE;
    arena_reset(&undo->namespace->scratch);
    bool is_readable =
        kube_object_read(&undo->namespace->scratch, pb_bytes(event->kv->value), &object);
    /* A deletion begins with the first deletionTimestamp, or with the removal of a key that had none. */
    if ((!is_put || object.is_terminating) && !history->is_last_terminating) {
        history->deletion = event->kv->mod_revision;
        history->has_state_before_deletion = history->is_last_intact;
        history->is_opaque = history->is_last_opaque;
    }
    history->is_last_terminating = object.is_terminating;
    history->is_last_intact = is_put && !object.is_terminating;
    history->is_last_opaque = is_put && !is_readable;
    return true;
}

static bool fail_without_deletion(struct undo *undo)
{
    const struct undo_wording *wording = undo->options.wording;
    bool may_be_compacted = !undo__reads_backup(undo) && change_feed_compacted(undo->feed) > 0;
    const char *hint = may_be_compacted ? wording->use_backup : "";
    if (undo->namespace->history.is_last_intact) {
        return undo__fail(
            undo, "namespace %s is not deleted%s%s", name_of(undo).text,
            may_be_compacted ? ". If it was recreated and its deletion has been compacted, " : "",
            hint);
    }
    return undo__fail(undo, "namespace %s has no history under %s: check the name and %s%s%s",
                      name_of(undo).text, undo__show(undo->request.etcd_prefix).text,
                      wording->etcd_prefix,
                      may_be_compacted ? ". If its deletion has been compacted, " : "", hint);
}

/* Reports an omission if a hole in the backup may hide a later deletion, or a change before this deletion. */
static void report_hole(struct undo *undo)
{
    struct undo_hole hole = undo__hole(undo);
    if (undo__reads_backup(undo) && undo->summary.revision < hole.until) {
        undo__remark(undo, TOPIC_OMISSION,
                     "The backup lacks changes between revisions %" PRId64 " and %" PRId64
                     ", so namespace %s may have changed after "
                     "revision %" PRId64 ". To restore a known state, %s.",
                     hole.from, hole.until, name_of(undo).text, undo->summary.revision,
                     undo->options.wording->select_state);
    }
}

/* Prefers the target's own history to a backup that lacks the last deletion, or the state before it. */
static void choose_source(struct undo *undo)
{
    struct namespace_planner *planner = undo->namespace;
    const struct history *in_target = &planner->target_history;
    if (in_target->has_state_before_deletion && (in_target->deletion != planner->history.deletion ||
                                                 in_target->deletion <= undo->options.gaps_until)) {
        planner->history = *in_target;
        undo->options.source = undo->options.target;
        undo->summary.needs_no_backup = true;
    }
}

/* Waits for the history of the Namespace's key, and chooses the revision to restore. */
static bool history_step(struct undo *undo)
{
    struct namespace_planner *planner = undo->namespace;
    const struct history *history = &planner->history;
    if (!undo->is_feed_over ||
        undo__continue_feed(undo, planner->key, false, namespace_on_change)) {
        return false;
    }
    choose_source(undo);
    /* The namespace is intact at the end of the backup, but was deleted or recreated later. */
    if (undo__reads_backup(undo) && history->is_last_intact &&
        (undo->is_namespace_down || planner->current_row.create_revision > undo->backup_end)) {
        undo->summary.revision = undo->backup_end;
        report_hole(undo);
        return start_objects(undo);
    }
    if (history->deletion == 0) {
        return fail_without_deletion(undo);
    }
    if (!history->has_state_before_deletion) {
        return undo__fail(undo,
                          "cannot restore namespace %s, because its state before the deletion is "
                          "not available: it %s%s",
                          name_of(undo).text,
                          undo__reads_backup(undo) ? "is not in the backup" : "has been compacted",
                          undo__backup_hint(undo));
    }
    if (history->is_opaque) {
        return undo__fail(undo,
                          "cannot tell when the deletion of namespace %s began, because the "
                          "Namespace is encrypted or in an unknown format: %s. `etcdctl history "
                          "%s` lists its changes",
                          name_of(undo).text, undo->options.wording->select_state,
                          undo__show(planner->key).text);
    }
    undo->summary.revision = history->deletion - 1;
    report_hole(undo);
    return start_objects(undo);
}

static bool current_namespace_step(struct undo *undo)
{
    struct namespace_planner *planner = undo->namespace;
    const struct kv_row *row = NULL;
    if (!undo__peek(undo, &undo->current, &row)) {
        return false;
    }
    planner->target_revision = undo->current.pager.revision;
    planner->exists = row != NULL;
    if (row != NULL) {
        planner->current_row = *row;
        planner->current_row.key = planner->key;
        planner->current_row.value = object_graph_copy(&planner->graph, row->value);
        planner->is_terminating = kube_object_is_terminating(row->value);
    }
    undo->is_namespace_down = !planner->exists || planner->is_terminating;
    if (undo->request.revision != 0) {
        return start_objects(undo);
    }
    undo__start_feed(undo, planner->key, false, namespace_on_change);
    undo->step = history_step;
    return true;
}

bool undo__plan_namespace(struct undo *undo)
{
    struct namespace_planner *planner = NEW(struct namespace_planner);
    undo->namespace = planner;
    planner->key = undo_namespace_key(&undo->arena, &undo->request);
    arena_init(&planner->scratch);
    undo->plan.is_staged = true;
    plan_init(&planner->values, &undo->options.spool);
    object_graph_init(&planner->graph);
    cursor_open(&undo->current, &undo->options.target, &(struct cursor_range){.key = planner->key});
    undo->step = current_namespace_step;
    return true;
}

void undo__free_namespace(struct undo *undo)
{
    struct namespace_planner *planner = undo->namespace;
    if (planner != NULL) {
        buf_fini(&planner->resource);
        buf_fini(&planner->addresses);
        arena_fini(&planner->scratch);
        plan_fini(&planner->values);
        object_graph_fini(&planner->graph);
        mem_free(planner);
        undo->namespace = NULL;
    }
}
