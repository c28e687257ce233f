/* Plans undelete and revert for a key or a prefix, by merging two streams in key order: the old
 * values, and the target's current keys.
 *
 * With a revision, the old values are the source's keys at that revision. Without one, they are the
 * previous values of the deletions in the source's history, sorted; the last one of each key counts.
 * A backup may end before a deletion, so its newest keys count as deleted after its other deletions,
 * and those in the target's own history after all of them.
 *
 * The steps (undo_priv.h) run from the bottom of this file to the top. With a revision, planning starts at 4.
 *
 * 1. history_step waits while the change feed passes the source's deletions to a sorter.
 * 2. backup_keys_step, only with a backup, adds its newest keys and starts the feed of the target's history.
 * 3. sort_step waits for that feed, and sorts the deletions by key.
 * 4. merge_step plans one key per call. If a value to undelete is a Kubernetes object with a deletionTimestamp,
 *    search_step looks for its last intact version, the one without, by reading the key at earlier revisions.
 * 5. deletions_step lists the deletions of a prefix's missing keys. If there are several, the user has to choose.
 * 6. finish_plan adds the final remarks, and has the quotas checked. */
#include "programs/undo/undo_priv.h"

#include "programs/spool/sorter.h"
#include "programs/undo/kube_object.h"
#include "state/rule.h"

#include <inttypes.h>
#include <stdio.h>

/* The search for the version before a Kubernetes deletion steps back this many versions, which
 * usually suffices, and then bisects. */
#define LINEAR_PROBES 3
#define LEASE_TEXT_MAX 32

struct key_planner {
    /* The deleted values, sorted by key; NULL if the request has a revision. An entry's number is the revision of
     * the deletion. Its value is a byte for is_from_target, then the encoded row. */
    struct sorter *deletions;
    struct spool_entry next_deletion; /* the sorter's next entry */
    bool has_next_deletion;
    /* The old value that is being merged. The row points into the buffers. */
    bool has_old;
    struct kv_row old;
    int64_t deleted_at;  /* 0: the source has no deletion */
    bool is_from_target; /* The deletion is from the history that follows a backup. */
    struct buf key;
    struct buf value;
    uint64_t old_count;     /* the old values that were read */
    uint64_t current_count; /* the target's keys that were read */
    int64_t last_deletion;  /* of the keys that the target lacks */
    /* For a prefix without a revision: an entry for each of those keys. Its key is the deletion's revision as be64
     * and a byte for its source, and its number is the key's lease. */
    struct sorter *missing;
    /* the revisions that neither the backup nor the target's history covers */
    struct undo_hole hole;
    /* The search for the last intact version. The revisions in [low, high) are still to be examined. */
    struct cursor probe;
    int64_t low;
    int64_t high;
    unsigned probe_count;
    bool has_intact_version; /* `old` holds the latest intact version found so far. */
    bool has_skipped_lease;
    bool has_skipped_rule;
};

static bool merge_step(struct undo *undo);

static void set_old(struct key_planner *keys, const struct kv_row *row)
{
    buf_reset(&keys->key);
    buf_reset(&keys->value);
    buf_append_slice(&keys->key, row->key);
    buf_append_slice(&keys->value, row->value);
    keys->old = *row;
    keys->old.key = buf_slice(&keys->key);
    keys->old.value = buf_slice(&keys->value);
    keys->has_old = true;
}

/* Returns true if restoring a key could take it from the process that owns it, or make the key of a
 * former owner permanent. Either row is NULL if the key is absent. */
static bool has_other_lease(const struct undo *undo, const struct kv_row *old,
                            const struct kv_row *current)
{
    return !undo->request.includes_leased &&
           (old == NULL ? 0 : old->lease) != (current == NULL ? 0 : current->lease);
}

static const char *describe_lease(const struct kv_row *row, char text[static LEASE_TEXT_MAX])
{
    if (row == NULL || row->lease == 0) {
        return row == NULL ? "absent" : "without a lease";
    }
    snprintf(text, LEASE_TEXT_MAX, "on lease %016" PRIx64, (uint64_t)row->lease);
    return text;
}

/* Skips a key whose lease differs, with a remark. If the request names only this key, fails the undo instead. */
static bool skip_leased(struct undo *undo, struct slice key, const struct kv_row *old,
                        const struct kv_row *current)
{
    char then[LEASE_TEXT_MAX];
    char now[LEASE_TEXT_MAX];
    if (!undo->request.is_prefix && current == NULL) {
        return undo__fail(undo,
                          "%s was %s, so it may be a lock that was released. To restore it "
                          "anyway, %s",
                          undo__show(key).text, describe_lease(old, then),
                          undo->options.wording->include_leased);
    }
    if (!undo->request.is_prefix) {
        return undo__fail(undo,
                          "%s was %s and is now %s, so it may belong to another process. To revert "
                          "it anyway, %s",
                          undo__show(key).text, describe_lease(old, then),
                          describe_lease(current, now), undo->options.wording->include_leased);
    }
    undo__remark(undo, TOPIC_OTHER_LEASE, "%s is skipped: it was %s and is now %s.",
                 undo__show(key).text, describe_lease(old, then), describe_lease(current, now));
    undo->summary.skipped++;
    undo->keys->has_skipped_lease = true;
    return true;
}

static bool add_create(struct undo *undo)
{
    struct plan_change change = undo__change(undo, &undo->keys->old, NULL);
    undo->keys->has_old = false;
    return undo__add(undo, &change);
}

/* ---- the version before a Kubernetes deletion ------------------------------------------------- */

/* Restores the intact version that the search found, or reports that there is none, and returns to the merge. */
static bool end_search(struct undo *undo)
{
    struct key_planner *keys = undo->keys;
    struct undo_text key = undo__show(keys->old.key);
    if (!undo__look_up_lease(undo, &keys->old)) {
        return false;
    }
    undo->step = merge_step;
    if (keys->has_intact_version && has_other_lease(undo, &keys->old, NULL)) {
        keys->has_old = false;
        return skip_leased(undo, keys->old.key, &keys->old, NULL);
    }
    if (keys->has_intact_version) {
        bool is_namespace = strstr(key.text, "/namespaces/") != NULL;
        undo__remark(
            undo, TOPIC_TERMINATING,
            "%s was last stored with a deletionTimestamp, so Kubernetes would delete it "
            "again. Its earlier value from revision %" PRId64 " is restored instead.%s%s%s",
            key.text, keys->old.mod_revision, is_namespace ? " To restore its objects too, " : "",
            is_namespace ? undo->options.wording->use_namespace : "", is_namespace ? "." : "");
        return add_create(undo);
    }
    const char *reason = arena_printf(&undo->keys->probe.arena,
                                      "%s has a deletionTimestamp in every retained version, so "
                                      "Kubernetes would delete it again%s",
                                      key.text, undo__backup_hint(undo));
    if (!undo->request.is_prefix) {
        return undo__fail(undo, "%s", reason);
    }
    undo__remark(undo, TOPIC_LOST, "%s.", reason);
    undo->summary.skipped++;
    keys->has_old = false;
    return true;
}

static bool search_step(struct undo *undo);

/* Chooses where to read the key at `revision`. The target is used if it still has that revision of a key that it
 * deleted. It is also used for a revision in the hole if the deletion came after the hole: the backup would return
 * an outdated version, and no omission would be reported. */
static const struct store_client *store_for_revision(const struct undo *undo, int64_t revision)
{
    const struct key_planner *keys = undo->keys;
    bool is_retained = keys->is_from_target && revision >= change_feed_compacted(undo->feed);
    bool is_in_hole = revision > keys->hole.from && revision < keys->hole.until &&
                      keys->deleted_at > keys->hole.until;
    return is_retained || is_in_hole ? &undo->options.target : &undo->options.source;
}

/* Starts reading the key at the next revision to examine, or ends the search. */
static bool start_probe(struct undo *undo)
{
    struct key_planner *keys = undo->keys;
    if (keys->low >= keys->high) {
        undo->step = end_search;
        return true;
    }
    int64_t revision = keys->probe_count++ < LINEAR_PROBES
                           ? keys->high - 1
                           : keys->low + (keys->high - keys->low) / 2;
    cursor_open(&keys->probe, store_for_revision(undo, revision),
                &(struct cursor_range){.key = keys->old.key, .revision = revision});
    undo->step = search_step;
    return true;
}

/* Narrows [low, high) by the version that was read. Kubernetes never removes a deletionTimestamp, so the versions
 * that have one are the last ones. A compacted revision or an absent key raises `low`. */
static bool search_step(struct undo *undo)
{
    struct key_planner *keys = undo->keys;
    const struct kv_row *row = NULL;
    enum cursor_state state = cursor_peek(&keys->probe, &row);
    if (state == CURSOR_WAIT) {
        return false;
    }
    if (state == CURSOR_FAILED && !cursor_is_compacted(&keys->probe)) {
        return undo__fail(undo, "%s", keys->probe.error.text);
    }
    if (row != NULL && kube_object_is_terminating(row->value)) {
        keys->high = MIN(row->mod_revision, keys->probe.pager.revision);
        return start_probe(undo);
    }
    keys->low = keys->probe.pager.revision + 1;
    if (row != NULL) {
        set_old(keys, row);
        keys->has_intact_version = true;
    }
    return start_probe(undo);
}

/* ---- the merge -------------------------------------------------------------------------------- */

static bool read_next_deletion(struct undo *undo)
{
    struct errbuf why;
    enum err err = sorter_next(undo->keys->deletions, &undo->keys->next_deletion, &why);
    undo->keys->has_next_deletion = err == ERR_OK;
    return err == ERR_OK || err == ERR_EOF || undo__fail_spool(undo, err, &why);
}

/* Loads the next old value, if there is one: from the cursor if the request has a revision, or else the last sorted
 * deletion of the next key. Returns false to wait, or after a failure. */
static bool load_old(struct undo *undo)
{
    struct key_planner *keys = undo->keys;
    const struct kv_row *row = NULL;
    if (keys->deletions == NULL) {
        if (!undo__peek(undo, &undo->old, &row)) {
            return false;
        }
        if (row != NULL) {
            set_old(keys, row);
            cursor_next(&undo->old);
        }
    }
    while (keys->has_next_deletion &&
           (!keys->has_old || slice_eq(keys->next_deletion.key, keys->old.key))) {
        struct kv_row deleted;
        if (keys->next_deletion.value.len == 0 ||
            kv_row_decode(slice_skip(keys->next_deletion.value, 1), &deleted) != ERR_OK) {
            return undo__fail(undo, "the temporary file that lists the keys to restore is corrupt; "
                                    "run the command again");
        }
        deleted.key = keys->next_deletion.key;
        set_old(keys, &deleted);
        keys->deleted_at = keys->next_deletion.number;
        keys->is_from_target = keys->next_deletion.value.data[0] != 0;
        if (!read_next_deletion(undo)) {
            return false;
        }
    }
    keys->old_count += keys->has_old;
    return true;
}

static bool fail_without_old_values(struct undo *undo)
{
    const struct undo_request *request = &undo->request;
    struct undo_text key = undo__show(request->key);
    if (request->revision != 0 && request->is_prefix) {
        return undo__fail(undo, "no key with the prefix %s existed at revision %" PRId64, key.text,
                          request->revision);
    }
    if (request->revision != 0) {
        return undo__fail(undo, "%s did not exist at revision %" PRId64, key.text,
                          request->revision);
    }
    if (undo__reads_backup(undo)) {
        return undo__fail(undo, "the backup has no key %s%s",
                          request->is_prefix ? "with the prefix " : "", key.text);
    }
    return undo__fail(undo,
                      request->is_prefix
                          ? "the history has no deleted key with the prefix %s. If the deletion "
                            "has been compacted, %s"
                          : "%s has no history: it never existed, or its deletion has been "
                            "compacted. In that case, %s",
                      key.text, undo->options.wording->use_backup);
}

/* Reports the revisions that neither the backup nor the history covers. For one key, a deletion after that hole has
 * the last value; for a prefix, the hole may hide any number of other keys. */
static void report_hole(struct undo *undo)
{
    const struct key_planner *keys = undo->keys;
    const struct undo_wording *wording = undo->options.wording;
    const struct undo_hole *hole = &keys->hole;
    bool has_exact_deletion = keys->last_deletion > hole->until;
    const char *example = "";
    if (hole->until == 0 || (!undo->request.is_prefix && has_exact_deletion)) {
        return;
    }
    if (has_exact_deletion) {
        bool is_in_target = keys->last_deletion > change_feed_compacted(undo->feed);
        example =
            arena_printf(&undo->arena, ": %s%" PRId64 "%s undoes the last deletion",
                         wording->revision, keys->last_deletion - 1,
                         undo__reads_backup(undo) && is_in_target ? " without the backup" : "");
    } else if (hole->from > 0) {
        example = arena_printf(&undo->arena, ": %s%" PRId64 " is the last one before that period",
                               wording->revision, hole->from);
    }
    if (undo__reads_backup(undo)) {
        undo__remark(undo, TOPIC_OMISSION,
                     "The backup lacks changes between revisions %" PRId64 " and %" PRId64
                     ", so %s. To restore a known state, %s%s.",
                     hole->from, hole->until,
                     undo->request.is_prefix ? "keys may be missing or outdated"
                                             : "the value may be outdated",
                     wording->select_state, example);
        return;
    }
    undo__remark(undo, TOPIC_OMISSION,
                 "The history up to revision %" PRId64 " is compacted, so keys that were deleted "
                 "until then are missing. For those, %s. For a complete result without them, %s%s.",
                 hole->until, wording->use_backup, wording->select_state, example);
}

/* Fails if there is nothing to restore, adds the final remarks, and continues with the quota check. */
static bool finish_plan(struct undo *undo)
{
    const struct key_planner *keys = undo->keys;
    const struct undo_request *request = &undo->request;
    const struct undo_wording *wording = undo->options.wording;
    if (request->operation == UNDO_UNDELETE && !request->is_prefix && keys->current_count > 0) {
        return undo__fail(undo, "%s is not deleted", undo__show(request->key).text);
    }
    if (keys->old_count == 0) {
        return fail_without_old_values(undo);
    }
    if (keys->has_skipped_lease) {
        undo__remark(undo, TOPIC_NOTE,
                     "Keys with leases are usually locks or registrations of running processes. To "
                     "change the skipped ones too, %s.",
                     wording->include_leased);
    }
    report_hole(undo);
    return undo__check_quotas(undo);
}

static bool deletions_step(struct undo *undo)
{
    struct deletions *deletions = &undo->summary.deletions;
    struct spool_entry entry;
    struct errbuf why;
    enum err err = sorter_next(undo->keys->missing, &entry, &why);
    if (err == ERR_OK) {
        deletions_add(deletions, (int64_t)get_be64(entry.key.data), entry.key.data[8],
                      entry.number != 0);
        return true;
    }
    if (err != ERR_EOF) {
        return undo__fail_spool(undo, err, &why);
    }
    if (deletions->count <= 1) {
        return finish_plan(undo);
    }
    const struct undo_hole *hole = &undo->keys->hole;
    return undo__fail(
        undo,
        "the keys were deleted at different revisions, so nothing was changed. Choose "
        "from which deletion on to undo: the missing keys that existed just before it come back as "
        "they were then%s",
        hole->until == 0 ? ""
        : undo__reads_backup(undo)
            ? arena_printf(&undo->arena,
                           ". The backup lacks changes between revisions %" PRId64 " and %" PRId64,
                           hole->from, hole->until)
            : arena_printf(&undo->arena,
                           ". Those up to revision %" PRId64 " are compacted: for them, %s",
                           hole->until, undo->options.wording->use_backup));
}

static bool end_merge(struct undo *undo)
{
    struct errbuf why;
    if (undo->keys->missing == NULL) {
        return finish_plan(undo);
    }
    undo->step = deletions_step;
    enum err err = sorter_finish(undo->keys->missing, &why);
    return err == ERR_OK || undo__fail_spool(undo, err, &why);
}

/* Records the deletion of keys->old, which the target lacks. Returns false on failure. */
static bool note_missing(struct undo *undo)
{
    struct key_planner *keys = undo->keys;
    int64_t revision = keys->deleted_at;
    uint8_t order[9];
    struct errbuf why;
    keys->last_deletion = MAX(revision, keys->last_deletion);
    order[8] = keys->is_from_target || !undo__reads_backup(undo) ? DELETION_IN_CLUSTER
                                                                 : DELETION_IN_BACKUP;
    if (revision == 0) {
        /* A key that was deleted during a gap is still among the backup's newest ones. */
        bool predates_gap = keys->old.mod_revision < undo->options.gaps_until;
        revision = (predates_gap ? undo->options.gaps_from : undo->backup_end) + 1;
        order[8] = DELETION_UNRECORDED;
    }
    put_be64(order, (uint64_t)revision);
    const struct spool_entry entry = {.key = slice_of(order, sizeof(order)),
                                      .number = keys->old.lease};
    enum err err = keys->missing == NULL ? ERR_OK : sorter_add(keys->missing, &entry, &why);
    return err == ERR_OK || undo__fail_spool(undo, err, &why);
}

/* Plans the undelete of keys->old. `current` is the same key in the target, or NULL. */
static bool plan_undelete(struct undo *undo, const struct kv_row *current)
{
    struct key_planner *keys = undo->keys;
    if (current != NULL) {
        keys->has_old = false;
        undo->summary.unchanged++;
        return true;
    }
    if (!note_missing(undo)) {
        return false;
    }
    if (has_other_lease(undo, &keys->old, NULL)) {
        keys->has_old = false;
        return skip_leased(undo, keys->old.key, &keys->old, NULL);
    }
    if (!kube_object_is_terminating(keys->old.value)) {
        return add_create(undo);
    }
    keys->low = keys->old.create_revision;
    keys->high = keys->old.mod_revision;
    keys->probe_count = 0;
    keys->has_intact_version = false;
    return start_probe(undo);
}

/* Plans the revert to keys->old. `current` is the same key in the target, or NULL. */
static bool plan_revert(struct undo *undo, const struct kv_row *current)
{
    struct key_planner *keys = undo->keys;
    struct plan_change change = undo__change(undo, &keys->old, current);
    keys->has_old = false;
    /* A single key is written even if it has the value, as a put would do. */
    bool is_unchanged = undo->request.is_prefix && current != NULL &&
                        slice_eq(current->value, change.value) && change.lease == 0;
    if (has_other_lease(undo, &keys->old, current) && !is_unchanged) {
        return skip_leased(undo, change.key, &keys->old, current);
    }
    if (current != NULL && current->lease != 0 && keys->old.lease == 0) {
        undo__remark(
            undo, TOPIC_NEW_LEASE,
            "%s is reverted to a value that had no lease, but stays attached to its current "
            "lease %016" PRIx64 ". To keep the key from expiring, put it again without --lease.",
            undo__show(change.key).text, (uint64_t)current->lease);
    }
    if (is_unchanged) {
        undo->summary.unchanged++;
        return true;
    }
    if (kube_object_is_terminating(change.value)) {
        undo__remark(undo, TOPIC_TERMINATING,
                     "%s has a deletionTimestamp at this revision, so Kubernetes will delete it "
                     "again. Choose an earlier revision, or use `undelete`.",
                     undo__show(change.key).text);
    }
    return undo__add(undo, &change);
}

/* Returns true, with one note, for a key that stores a limit or a quota (state/rule.h). Those are settings of the
 * live cluster, so only a request that names their prefix changes them. */
static bool skip_if_limit_or_quota(struct undo *undo, struct slice key)
{
    if (!rule_is_key(key) || rule_is_key(undo->request.key)) {
        return false;
    }
    if (!undo->keys->has_skipped_rule) {
        undo->keys->has_skipped_rule = true;
        undo__remark(undo, TOPIC_NOTE,
                     "The limits and quotas under " RULE_PREFIX
                     " are left unchanged. To include them, name that prefix.");
    }
    return true;
}

static bool merge_step(struct undo *undo)
{
    struct key_planner *keys = undo->keys;
    const struct kv_row *current = NULL;
    bool is_revert = undo->request.operation == UNDO_REVERT;
    if ((!keys->has_old && !load_old(undo)) || !undo__peek(undo, &undo->current, &current)) {
        return false;
    }
    if (keys->has_old && !undo__look_up_lease(undo, &keys->old)) {
        return false;
    }
    if (keys->has_old && skip_if_limit_or_quota(undo, keys->old.key)) {
        keys->has_old = false;
        keys->old_count--;
        return true;
    }
    if (current != NULL && skip_if_limit_or_quota(undo, current->key)) {
        cursor_next(&undo->current);
        return true;
    }
    /* Negative: the key has only an old value. Zero: it also exists in the target. Positive: it exists only in the
     * target, or both streams have ended. */
    int order = !keys->has_old ? 1 : current == NULL ? -1 : slice_cmp(keys->old.key, current->key);
    if (order >= 0 && current != NULL) {
        keys->current_count++;
        cursor_next(&undo->current);
    }
    if (order <= 0) {
        return (is_revert ? plan_revert : plan_undelete)(undo, order == 0 ? current : NULL);
    }
    /* After the last old value, only a revert continues, to delete newer keys. If it had no old value at all, it
     * fails instead of deleting everything. */
    if (!keys->has_old && (current == NULL || !is_revert || keys->old_count == 0)) {
        return end_merge(undo);
    }
    if (is_revert && has_other_lease(undo, NULL, current)) {
        return skip_leased(undo, current->key, NULL, current);
    }
    if (!is_revert) {
        return true;
    }
    struct plan_change change = plan_delete(current);
    return undo__add(undo, &change);
}

static bool start_merge(struct undo *undo)
{
    const struct undo_request *request = &undo->request;
    /* Read the target at the feed's last revision. Later, a key could be absent because of a deletion that the feed
     * has not seen. */
    int64_t revision = undo->feed == NULL ? 0 : change_feed_newest(undo->feed);
    cursor_open(&undo->current, &undo->options.target,
                &(struct cursor_range){.key = request->key,
                                       .is_prefix = request->is_prefix,
                                       .revision = revision,
                                       .keys_only = request->operation == UNDO_UNDELETE});
    undo->step = merge_step;
    return true;
}

/* ---- deletions in the history ----------------------------------------------------------------- */

/* Adds a deleted value to the sorter. `revision` is that of the deletion, or 0 for one of the backup's newest keys. */
static bool add_deletion(struct undo *undo, struct kv_row row, int64_t revision)
{
    struct errbuf why;
    struct spool_entry entry = {.key = row.key, .number = revision};
    row.key = SLICE_EMPTY;
    buf_reset(&undo->scratch);
    buf_append_byte(&undo->scratch, undo->backup_end != 0);
    kv_row_encode(&row, &undo->scratch);
    entry.value = buf_slice(&undo->scratch);
    enum err err = sorter_add(undo->keys->deletions, &entry, &why);
    return err == ERR_OK || undo__fail_spool(undo, err, &why);
}

static bool keys_on_change(void *ctx, const Mvccpb__Event *event)
{
    struct undo *undo = ctx;
    if (event->type != MVCCPB__EVENT__EVENT_TYPE__DELETE) {
        return true;
    }
    if (event->prev_kv == NULL) {
        /* The deleted value is missing. Ignore that in a backup, which lacks it only at its beginning or after a gap
         * (see report_hole()). In a cluster, fail: a compaction has overtaken the feed. */
        return (undo__reads_backup(undo) && undo->backup_end == 0) ||
               undo__fail(
                   undo,
                   "cannot restore %s: its last value was compacted while the history was read%s",
                   undo__show(pb_bytes(event->kv->key)).text, undo__backup_hint(undo));
    }
    return add_deletion(undo, plan_row_of(event->prev_kv), event->kv->mod_revision);
}

static bool sort_step(struct undo *undo)
{
    struct errbuf why;
    if (!undo->is_feed_over) {
        return false;
    }
    undo->keys->hole = undo__hole(undo);
    enum err err = sorter_finish(undo->keys->deletions, &why);
    return err != ERR_OK ? undo__fail_spool(undo, err, &why)
                         : read_next_deletion(undo) && start_merge(undo);
}

static bool backup_keys_step(struct undo *undo)
{
    const struct kv_row *row = NULL;
    if (!undo__peek(undo, &undo->old, &row)) {
        return false;
    }
    if (row == NULL) {
        undo->step = sort_step;
        return undo__continue_feed(undo, undo->request.key, undo->request.is_prefix,
                                   keys_on_change);
    }
    cursor_next(&undo->old);
    return add_deletion(undo, *row, 0);
}

static bool history_step(struct undo *undo)
{
    if (!undo->is_feed_over) {
        return false;
    }
    undo->step = undo__reads_backup(undo) ? backup_keys_step : sort_step;
    return true;
}

bool undo__plan_keys(struct undo *undo)
{
    const struct undo_request *request = &undo->request;
    undo->keys = NEW(struct key_planner);
    cursor_init(&undo->keys->probe, undo__resume, undo);
    cursor_open(&undo->old, &undo->options.source,
                &(struct cursor_range){.key = request->key,
                                       .is_prefix = request->is_prefix,
                                       .revision = request->revision});
    if (request->revision != 0) {
        return start_merge(undo);
    }
    undo->keys->deletions = sorter_new(&undo->options.spool);
    undo->keys->missing = request->is_prefix ? sorter_new(&undo->options.spool) : NULL;
    undo__start_feed(undo, request->key, request->is_prefix, keys_on_change);
    undo->step = history_step;
    return true;
}

void undo__free_keys(struct undo *undo)
{
    struct key_planner *keys = undo->keys;
    if (keys != NULL) {
        sorter_free(&keys->deletions);
        sorter_free(&keys->missing);
        cursor_fini(&keys->probe);
        buf_fini(&keys->key);
        buf_fini(&keys->value);
        mem_free(keys);
        undo->keys = NULL;
    }
}
