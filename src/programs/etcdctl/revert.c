/* The commands `etcdctl revert` and `etcdctl undelete`, which print and apply the plans of
 * programs/undo/undo.h. With --backup, ctl->client reads the backup and a second client writes the cluster.
 *
 * Both commands run the same steps:
 *
 *   1. read_request() turns the flags into a struct undo_request.
 *   2. make_plan() reads the old state from the cluster or a backup, and lists the changes.
 *   3. approve_and_apply_plan() prints them for --dry-run, or has the deletions approved and writes them.
 *
 * "Namespace" means a Kubernetes namespace, except in avoid_namespace_proxies(). */
#include "base/digest.h"
#include "base/text/json_writer.h"
#include "base/text/utf8.h"
#include "client/namespace_probe.h"
#include "programs/common/backup_read.h"
#include "programs/common/changes.h"
#include "programs/common/input/time_text.h"
#include "programs/common/outcome.h"
#include "programs/common/output/readable.h"
#include "programs/common/pager.h"
#include "programs/common/read_source.h"
#include "programs/common/restore_point.h"
#include "programs/common/revision_times.h"
#include "programs/common/scratch.h"
#include "programs/common/writes.h"
#include "programs/etcdctl/commands.h"
#include "programs/undo/undo.h"

#include <inttypes.h>

#define RESTORE_FLAGS                                                                              \
    OUTCOME_ACCEPT_FLAG,                                                                           \
        {"at",                                                                                     \
         0,                                                                                        \
         PFLAG_TIME,                                                                               \
         "",                                                                                       \
         "restore keys as they were at this time, such as '10 minutes ago' or 2026-12-23T10:00 "   \
         "(with upstream etcd, this requires --backup)",                                           \
         NULL},                                                                                    \
        {"backup",                                                                                 \
         0,                                                                                        \
         PFLAG_NONEMPTY,                                                                           \
         "",                                                                                       \
         "read old values from this continuous backup directory instead of the cluster",           \
         NULL},                                                                                    \
        {"dry-run", 0, PFLAG_BOOL, "false", "print the changes without applying them", NULL},      \
        {"include-leased",                                                                         \
         0,                                                                                        \
         PFLAG_BOOL,                                                                               \
         "false",                                                                                  \
         "also change keys whose lease is not the one they had then, such as locks",               \
         NULL},                                                                                    \
        {"other-cluster",                                                                          \
         0,                                                                                        \
         PFLAG_BOOL,                                                                               \
         "false",                                                                                  \
         "allow a backup of another cluster to change keys in this cluster",                       \
         NULL},                                                                                    \
        {"prefix", 0, PFLAG_BOOL, "false", "restore all keys with the given prefix", NULL},        \
        {"rev", 0, PFLAG_INT64, "0", "restore keys as they were at this revision", NULL},          \
        KV_TIMELINE_FLAG

static const struct pflag_spec revert_flags[] = {RESTORE_FLAGS, OUTCOME_MAX_DELETES_FLAG};

static const struct pflag_spec undelete_flags[] = {
    RESTORE_FLAGS,
    {"etcd-prefix", 0, PFLAG_STRING, UNDO_ETCD_PREFIX,
     "with --namespace: the --etcd-prefix of kube-apiserver", NULL},
    {"namespace", 0, PFLAG_NONEMPTY, "",
     "restore this Kubernetes namespace and its objects, as they were before its deletion", NULL},
};

static const char revert_long[] =
    "With --prefix, also deletes the keys that were created since, after a confirmation or within\n"
    "--max-deletes. Stops if a key is modified concurrently; running the command again finishes\n"
    "the work. A key whose lease is not the one it had then is skipped, unless you pass\n"
    "--include-leased: it then gets that lease back if the lease is still alive. Otherwise an\n"
    "existing key keeps its current lease, and a recreated key has none.";

static const char undelete_long[] =
    "Undoes one deletion. If the missing keys of a prefix were deleted at different revisions, it\n"
    "changes nothing, and lists the deletions. With --at or --rev, it restores the missing keys\n"
    "that existed then. If a compaction or a gap in the backup may hide keys or newer values, it\n"
    "changes nothing without --accept-partial. It overwrites no key, except that --namespace\n"
    "replaces objects that Kubernetes is still deleting. A key that had a lease is restored only\n"
    "with --include-leased, and gets the lease back if that is still alive.";

/* The flags and hints that the undo module names in its messages. */
static const struct undo_wording wording = {
    .use_backup = UNDO_BACKUP_HINT,
    .use_namespace = "use `undelete --namespace`",
    .include_leased = "use --include-leased",
    .select_state = "add --at or --rev",
    .revision = "--rev=",
    .etcd_prefix = "--etcd-prefix",
};

#define SPOOL_MEMORY_MAX ((size_t)8 * 1024 * 1024)

struct restore {
    struct ctl *ctl;
    const struct pflag_set *flags;
    struct undo_request request;
    struct client *cluster;      /* with --backup; otherwise ctl->client is the cluster's */
    struct backup_origin origin; /* with --backup */
    struct undo *undo;
    bool is_done;
};

static int read_request(struct restore *restore, const char *command)
{
    struct ctl *ctl = restore->ctl;
    const struct pflag_set *flags = restore->flags;
    struct undo_request *request = &restore->request;
    bool is_undelete = request->operation == UNDO_UNDELETE;
    request->is_prefix = pflag_bool(flags, "prefix");
    request->includes_leased = pflag_bool(flags, "include-leased");
    request->accepts_partial = pflag_bool(flags, "accept-partial");
    if (!is_undelete && pflag_i64(flags, "rev") <= 0 && !pflag_changed(flags, "at")) {
        return ctl__fail(ctl, CTL_BAD_ARGS,
                         "revert needs --rev or --at to select the revision or time to restore; "
                         "`etcdctl history` lists the changes");
    }
    if (is_undelete && pflag_changed(flags, "namespace")) {
        struct errbuf why;
        if (pflag_narg(flags) > 0 || request->is_prefix) {
            return ctl__fail(ctl, CTL_BAD_ARGS, "--namespace takes neither a key nor --prefix");
        }
        request->operation = UNDO_NAMESPACE;
        request->key = slice_str(pflag_str(flags, "namespace"));
        request->etcd_prefix =
            undo_etcd_prefix(&ctl->arena, slice_str(pflag_str(flags, "etcd-prefix")));
        if (undo_request_check(request, &why) != ERR_OK) {
            return ctl__fail(ctl, CTL_BAD_ARGS, "%s", why.text);
        }
    } else if (is_undelete && pflag_changed(flags, "etcd-prefix")) {
        return ctl__fail(
            ctl, CTL_BAD_ARGS,
            "--etcd-prefix applies only when restoring a Kubernetes namespace with --namespace");
    } else if (pflag_narg(flags) != 1 || (pflag_arg(flags, 0)[0] == 0 && !request->is_prefix)) {
        return ctl__fail(ctl, CTL_BAD_ARGS,
                         "%s needs exactly one key (or one prefix, with --prefix) as its argument",
                         command);
    } else {
        request->key = slice_str(pflag_arg(flags, 0));
    }
    if (pflag_changed(flags, "rev") && pflag_i64(flags, "rev") == 0) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "--rev must be positive");
    }
    if (pflag_bool(flags, "other-cluster") && !pflag_changed(flags, "backup")) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "--other-cluster needs --backup");
    }
    request->revision = pflag_i64(flags, "rev");
    return read_source_check(ctl, flags);
}

/* ---- planning --------------------------------------------------------------------------------- */

static void restore_on_done(void *ctx)
{
    ((struct restore *)ctx)->is_done = true;
}

static void print_undo_messages(struct restore *restore)
{
    struct undo_remark remark;
    while (undo_take_remark(restore->undo, &remark)) {
        if (remark.is_omission) {
            outcome_omit(restore->ctl, "%s", remark.text);
        } else {
            outcome_note(restore->ctl, "%s", remark.text);
        }
    }
    ctl__flush(restore->ctl);
}

/* Returns the command that restores the missing keys of the state before a deletion. */
static const char *command_to_undo(struct restore *restore, const struct deletion *row)
{
    static const char *const backup_flags[] = {"backup", "timeline", "other-cluster", NULL};
    struct ctl *ctl = restore->ctl;
    if (row->source == DELETION_IN_CLUSTER) {
        ctl__offer(ctl, backup_flags,
                   arena_printf(&ctl->arena, "--rev=%" PRId64, row->revision - 1));
    } else {
        restore_point_offer(ctl, RESTORE_POINT_UNDO, restore->origin.timeline,
                            backup_read_last_state(ctl, row->revision - 1));
    }
    const char *command = ctl->offer;
    ctl->offer = NULL;
    return command;
}

/* Prints a row of the list of deletions, and adds it to the JSON outcome. Upstream etcd has no times. */
static void print_deletion(struct restore *restore, const struct deletion *row,
                           struct revision_times *times)
{
    struct ctl *ctl = restore->ctl;
    struct json_writer *json = outcome_json(ctl);
    const char *command = command_to_undo(restore, row);
    const char *revisions = arena_printf(&ctl->arena, "%" PRId64, row->revision);
    struct buf time = {0};
    int64_t ms = 0;
    json_open_object(json, nullptr);
    if (row->source == DELETION_UNRECORDED) {
        json_put_i64(json, "after_revision", row->revision - 1);
        revisions = arena_printf(&ctl->arena, "after %" PRId64, row->revision - 1);
    } else {
        json_put_i64(json, "revision", row->revision);
    }
    if (row->last_revision != row->revision) {
        json_put_i64(json, "last_revision", row->last_revision);
        revisions = arena_printf(&ctl->arena, "%s to %" PRId64, revisions, row->last_revision);
    }
    if (row->source != DELETION_UNRECORDED && revision_times_of(times, row->revision, &ms)) {
        json_put_formatted(json, "time", time_text_print_utc, ms);
        time_text_print(ms, &time);
    }
    json_put_u64(json, "keys", row->keys);
    json_put_u64(json, "leased", row->leased);
    json_put_str(json, "command", command);
    json_close(json);
    buf_printf(&ctl->err, "%12s  %-*s  %6" PRIu64 "  %6" PRIu64 "  %s\n", revisions,
               TIME_TEXT_COLUMNS, time.len > 0 ? buf_cstr(&time) : "-", row->keys, row->leased,
               command);
    buf_fini(&time);
}

/* Lists the deletions from which the user has to choose. Each time comes from the history that has the deletion. */
static void print_deletions(struct restore *restore, const struct deletions *deletions)
{
    struct ctl *ctl = restore->ctl;
    struct client *source = ctl->client;
    struct revision_times backup_times = {0};
    struct revision_times cluster_times = {0};
    /* A failure is printed, and the list then lacks times. */
    if (restore->cluster != NULL) {
        (void)revision_times_load(ctl, &backup_times);
        ctl->client = restore->cluster;
    }
    (void)revision_times_load(ctl, &cluster_times);
    ctl->client = source;
    buf_printf(&ctl->err, "%12s  %-*s  %6s  %6s  COMMAND\n", "REVISION", TIME_TEXT_COLUMNS, "TIME",
               "KEYS", "LEASED");
    json_open_array(outcome_json(ctl), "deletions");
    for (size_t i = 0; i < deletions->count; i++) {
        const struct deletion *row = &deletions->rows[i];
        print_deletion(restore, row,
                       row->source == DELETION_IN_CLUSTER ? &cluster_times : &backup_times);
    }
    json_close(outcome_json(ctl));
    revision_times_warn(ctl, &cluster_times);
    revision_times_fini(&backup_times);
    revision_times_fini(&cluster_times);
}

/* Replaces restore->undo with a new plan for `request`, and waits until it is complete. */
static int run_planner(struct restore *restore, const struct undo_request *request)
{
    struct ctl *ctl = restore->ctl;
    const struct undo_options options = {
        .wording = &wording,
        .gaps_from = restore->origin.gaps_from,
        .gaps_until = restore->origin.gaps_until,
        .source = changes_store(ctl, ctl->client),
        .target = changes_store(ctl, restore->cluster != NULL ? restore->cluster : ctl->client),
        .spool = {.env = ctl->env, .dir = scratch_parent(ctl), .memory_max = SPOOL_MEMORY_MAX},
    };
    undo_free(&restore->undo);
    restore->undo = undo_new(&options, request);
    restore->is_done = false;
    undo_plan(restore->undo, restore_on_done, restore);
    ctl__wait(ctl, &restore->is_done);
    if (undo_summary(restore->undo)->deletions.count > 1) {
        print_deletions(restore, &undo_summary(restore->undo)->deletions);
    }
    if (undo_error(restore->undo) != NULL) {
        return ctl__fail_text(ctl, CTL_ERROR, slice_str(undo_error(restore->undo)));
    }
    print_undo_messages(restore);
    return CTL_OK;
}

/* Connects ctl->client to these keys of the backup: their whole history, unless a state has been selected. */
static int open_backup(struct restore *restore, struct slice key, bool is_prefix)
{
    struct ctl *ctl = restore->ctl;
    int64_t revision = restore->request.revision;
    backup_read_want(ctl, &(struct backup_read){
                              .flags = restore->flags,
                              .range = backup_read_range(ctl, key, is_prefix),
                              .revision = revision,
                              .origin = &restore->origin,
                              .time = pflag_str(restore->flags, "at"),
                              .with_history = revision == 0 && !pflag_changed(restore->flags, "at"),
                          });
    return ctl__connect(ctl);
}

static void close_backup(struct restore *restore)
{
    client_free(&restore->ctl->client);
    backup_read_end(restore->ctl);
}

/* Finds the revision before the namespace was deleted. The history of all Kubernetes objects can be many times larger
 * than one state, so only the history of the Namespace object is read. */
static int find_namespace_revision(struct restore *restore)
{
    struct undo_request request = restore->request;
    request.operation = UNDO_LOCATE;
    int code = open_backup(restore, undo_namespace_key(&restore->ctl->arena, &request), false);
    code = code == CTL_OK ? run_planner(restore, &request) : code;
    if (code == CTL_OK) {
        restore->request.revision = undo_summary(restore->undo)->revision;
    }
    close_backup(restore);
    /* If the revision is in the cluster's own history, continue as if --backup had not been given. */
    if (code == CTL_OK && undo_summary(restore->undo)->needs_no_backup) {
        restore->ctl->client = restore->cluster;
        restore->cluster = NULL;
    }
    return code;
}

/* Fails if the backup is from another cluster, unless --other-cluster allows that. */
static int check_backup_cluster_id(struct restore *restore)
{
    struct ctl *ctl = restore->ctl;
    const struct undo_summary *summary = undo_summary(restore->undo);
    uint64_t id = restore->origin.cluster_id;
    if (restore->cluster == NULL || id == summary->target_cluster_id ||
        pflag_bool(restore->flags, "other-cluster")) {
        return CTL_OK;
    }
    if (id == 0 || summary->target_cluster_id == 0) {
        outcome_note(ctl,
                     "The cluster IDs of the backup and the cluster were not compared, because "
                     "one is unknown.");
        return CTL_OK;
    }
    ctl__offer(ctl, (const char *const[]){"other-cluster", NULL}, "--other-cluster");
    return ctl__fail(ctl, CTL_ERROR,
                     "the backup is from cluster %" PRIx64 ", but this is cluster %" PRIx64
                     "; nothing was changed. A cluster that was restored from the backup has a new "
                     "ID too",
                     id, summary->target_cluster_id);
}

/* Rejects an --at time after the end of the backup, if the cluster has changed since then. */
static int check_time_within_backup(struct restore *restore)
{
    const struct undo_summary *summary = undo_summary(restore->undo);
    if (restore->origin.is_past_end && summary->target_revision != summary->revision) {
        return ctl__fail(
            restore->ctl, CTL_ERROR,
            "the --at time is after the end of the backup: the backup ends at revision %" PRId64
            ", and the cluster is at revision %" PRId64
            ". To restore the last state in the backup, use %s instead of --at",
            summary->revision, summary->target_revision,
            restore_point_offer(restore->ctl, RESTORE_POINT_UNDO, restore->origin.timeline,
                                summary->revision));
    }
    return CTL_OK;
}

/* Makes the client skip endpoints that are gRPC proxies with --namespace, and fails if there are no others. A backup
 * has full key names, which would overwrite and delete unrelated keys through such a proxy. */
static int avoid_namespace_proxies(struct ctl *ctl)
{
    /* An empty transaction waits for a usable endpoint, and needs no permission. */
    Etcdserverpb__TxnRequest request = ETCDSERVERPB__TXN_REQUEST__INIT;
    struct ctl_rpc rpc = {.method = METHOD_TXN,
                          .request = &request,
                          .is_idempotent = true,
                          .deadline = ctl__deadline(ctl)};
    client_avoid_namespaces(ctl->client, &ctl->log);
    ctl__call(ctl, ctl->client, &rpc);
    if (client_has_only_namespaces(ctl->client)) {
        return ctl__fail(ctl, CTL_ERROR,
                         "cannot restore from a backup through a gRPC proxy with --namespace: "
                         "connect to a member, and use the full key names");
    }
    return rpc.reply != NULL ? CTL_OK : ctl__fail_text(ctl, CTL_ERROR, slice_str(rpc.error));
}

static int make_plan(struct restore *restore)
{
    struct ctl *ctl = restore->ctl;
    struct undo_request *request = &restore->request;
    bool has_time = pflag_changed(restore->flags, "at");
    int code = CTL_OK;
    if (pflag_changed(restore->flags, "backup") || pflag_changed(restore->flags, "timeline")) {
        bool is_namespace = request->operation == UNDO_NAMESPACE;
        code = avoid_namespace_proxies(ctl);
        if (code != CTL_OK) {
            return code;
        }
        /* Set the cluster's client aside, so that ctl->client can be connected to the backup. */
        restore->cluster = ctl->client;
        ctl->client = NULL;
        if (is_namespace && request->revision == 0 && !has_time) {
            code = find_namespace_revision(restore);
        }
        if (code == CTL_OK && restore->cluster != NULL) {
            code = open_backup(restore, is_namespace ? request->etcd_prefix : request->key,
                               is_namespace || request->is_prefix);
        }
    }
    if (code == CTL_OK && has_time) {
        code = read_source_revision(ctl, restore->flags, &request->revision);
    }
    code = code == CTL_OK ? run_planner(restore, request) : code;
    if (restore->cluster != NULL) {
        close_backup(restore);
        if (code != CTL_OK && request->operation == UNDO_NAMESPACE &&
            restore->origin.before_gap != 0) {
            buf_printf(&ctl->err,
                       "If the namespace was deleted during the gap, --rev=%" PRId64
                       " selects the last state before it.\n",
                       restore->origin.before_gap);
        }
        code = code == CTL_OK ? check_time_within_backup(restore) : code;
    }
    return code;
}

/* ---- output ----------------------------------------------------------------------------------- */

static bool print_change(void *ctx, const struct plan_change *change)
{
    struct ctl *ctl = ctx;
    buf_printf(&ctl->out, "%c ", plan_action_mark(change->action));
    readable_line(change->key, SIZE_MAX, &ctl->out);
    if (change->action != PLAN_DELETE) {
        buf_printf(&ctl->out, "  (revision %" PRId64 "%s)", change->origin,
                   change->loses_lease ? ", without its lease" : "");
    }
    buf_append_byte(&ctl->out, '\n');
    ctl__flush(ctl);
    return true;
}

static bool append_change_json(void *ctx, const struct plan_change *change)
{
    struct json_writer *json = ctx;
    json_open_object(json, nullptr);
    json_put_str(json, "action", plan_action_name(change->action));
    if (utf8_valid(change->key)) {
        json_put_text(json, "key", change->key);
    } else {
        json_put_base64(json, "key_base64", change->key);
    }
    if (change->action != PLAN_DELETE) {
        json_put_i64(json, "revision", change->origin);
    }
    json_close(json);
    return true;
}

static const struct applier_outcome *outcome_of(const struct restore *restore)
{
    return applier_outcome(undo_applier(restore->undo));
}

/* Returns the keys that the plan has skipped. If applying has succeeded, it adds those whose values turned out to be
 * too large to write. */
static uint64_t count_skipped(const struct restore *restore)
{
    return undo_summary(restore->undo)->skipped +
           (undo_error(restore->undo) == NULL ? outcome_of(restore)->too_large : 0);
}

static void add_json_fields(struct restore *restore, bool is_dry_run)
{
    struct ctl *ctl = restore->ctl;
    const struct undo_summary *summary = undo_summary(restore->undo);
    json_put_bool(outcome_json(ctl), "dry_run", is_dry_run);
    if (summary->revision != 0) {
        outcome_count(ctl, "revision", (uint64_t)summary->revision);
    }
    writes_add_counts(ctl, is_dry_run ? &summary->plan->counts : &outcome_of(restore)->applied);
    outcome_count(ctl, "unchanged", summary->unchanged);
    outcome_count(ctl, "skipped", count_skipped(restore));
}

static void print_summary(struct restore *restore, const struct plan_counts *counts,
                          const char *note)
{
    struct ctl *ctl = restore->ctl;
    const struct undo_summary *summary = undo_summary(restore->undo);
    if (restore->request.operation == UNDO_NAMESPACE) {
        buf_printf(&ctl->out, "Namespace %s as of revision %" PRId64 ": ",
                   pflag_str(restore->flags, "namespace"), summary->revision);
    }
    writes_print_counts(counts, &ctl->out);
    buf_printf(&ctl->out, ", %" PRIu64 " unchanged", summary->unchanged);
    if (count_skipped(restore) > 0) {
        buf_printf(&ctl->out, ", %" PRIu64 " skipped", count_skipped(restore));
    }
    buf_printf(&ctl->out, "%s\n", note);
}

static int print_plan(struct restore *restore)
{
    struct ctl *ctl = restore->ctl;
    const struct plan *plan = undo_summary(restore->undo)->plan;
    struct errbuf why;
    enum err err;
    if (outcome_is_json(ctl)) {
        struct json_writer *json = outcome_json(ctl);
        json_open_array(json, "changes");
        err = plan_visit(plan, append_change_json, json, &why);
        json_close(json);
    } else if ((err = plan_visit(plan, print_change, ctl, &why)) == ERR_OK) {
        print_summary(restore, &plan->counts, " (dry run: nothing is written)");
    }
    if (err != ERR_OK) {
        return ctl__fail(ctl, CTL_IO,
                         "cannot read the temporary file that holds the planned changes: %s",
                         why.text);
    }
    return CTL_OK;
}

/* Prints how to finish after a failure. */
static void print_how_to_finish(struct restore *restore)
{
    struct buf *err = &restore->ctl->err;
    const struct undo_summary *summary = undo_summary(restore->undo);
    const struct applier_outcome *outcome = outcome_of(restore);
    /* Running the command again would not help if only oversized values are left, or if the plan has an omission
     * that the user has not accepted. */
    if (outcome->pending + outcome->unknown == outcome->too_large ||
        undo_is_refused(restore->undo)) {
        return;
    }
    buf_append_str(err, outcome->is_over_quota ? "Have the quota raised, and run the command again"
                                               : "Run the command again");
    if (pflag_changed(restore->flags, "at")) {
        /* A relative time would select another revision. */
        buf_printf(err, ", with --rev=%" PRId64, summary->revision);
        if (restore->cluster != NULL) {
            /* Another timeline may have a revision with the same number. */
            char id[BACKUP_TIMELINE_LEN + 1];
            buf_printf(err, " --timeline=%s", backup_timeline_text(restore->origin.timeline, id));
        }
        buf_append_str(err, " instead of --at,");
    }
    buf_append_str(err, " to apply the rest. With --dry-run, it lists the remaining changes.\n");
}

/* ---- applying --------------------------------------------------------------------------------- */

static int apply_plan(struct restore *restore)
{
    struct ctl *ctl = restore->ctl;
    const struct applier_outcome *outcome = outcome_of(restore);
    const struct plan *plan = undo_summary(restore->undo)->plan;
    bool is_single_key =
        restore->request.operation != UNDO_NAMESPACE && !restore->request.is_prefix;
    restore->is_done = false;
    undo_apply(restore->undo, restore_on_done, restore);
    writes_wait(ctl, undo_applier(restore->undo), plan, &restore->is_done);
    print_undo_messages(restore);
    if (undo_error(restore->undo) != NULL) {
        if (undo_is_refused(restore->undo) && !is_single_key) {
            ctl__offer(ctl, (const char *const[]){"accept-partial", NULL}, "--accept-partial");
        }
        int code = writes_fail(ctl, outcome, plan, undo_error(restore->undo));
        print_how_to_finish(restore);
        return code;
    }
    if (outcome_is_json(ctl)) {
        return CTL_OK;
    }
    if (is_single_key) {
        buf_append_str(&ctl->out, "OK\n");
    } else {
        print_summary(restore, &outcome->applied, "");
    }
    return CTL_OK;
}

static int approve_and_apply_plan(struct restore *restore)
{
    struct ctl *ctl = restore->ctl;
    bool is_dry_run = pflag_bool(restore->flags, "dry-run");
    /* Only the deletions of a revert need approval. A namespace's plan deletes only the Namespace object, which it
     * then restores. */
    uint64_t deletes = restore->request.operation == UNDO_REVERT
                           ? undo_summary(restore->undo)->plan->counts.deleted
                           : 0;
    int code = is_dry_run ? print_plan(restore) : CTL_OK;
    code = code == CTL_OK ? check_backup_cluster_id(restore) : code;
    if (code == CTL_OK) {
        code = is_dry_run ? outcome_approve_dry_run(ctl, deletes) : outcome_approve(ctl, deletes);
    }
    code = code == CTL_OK && !is_dry_run ? apply_plan(restore) : code;
    add_json_fields(restore, is_dry_run);
    return code;
}

static int restore_run(const struct command_call *call, enum undo_operation operation)
{
    struct restore restore = {
        .ctl = ctl_of(call), .flags = call->flags, .request = {.operation = operation}};
    int code = read_request(&restore, command_of(call->path)->name);
    code = code == CTL_OK ? pager_open(restore.ctl, call) : code;
    code = code == CTL_OK ? make_plan(&restore) : code;
    code = code == CTL_OK ? approve_and_apply_plan(&restore) : code;
    undo_free(&restore.undo);
    client_free(&restore.cluster);
    return code;
}

static int revert_run(const struct command_call *call)
{
    return restore_run(call, UNDO_REVERT);
}

static int undelete_run(const struct command_call *call)
{
    return restore_run(call, UNDO_UNDELETE);
}

const struct command ctl__revert_command = {
    .name = "revert",
    .group = GROUP_STORED,
    .is_extra = true,
    .use = "revert [options] <key> --rev=<revision> | --at=<time>",
    .summary = "Restores the values that a key or a prefix had at a revision or time",
    .example = "etcdctl history greeting\n"
               "etcdctl revert greeting --rev=1234\n"
               "etcdctl revert config/ --prefix --at '10 minutes ago' --dry-run",
    .long_text = revert_long,
    FLAGS(revert_flags),
    .run = revert_run,
};

const struct command ctl__undelete_command = {
    .name = "undelete",
    .group = GROUP_STORED,
    .is_extra = true,
    .use = "undelete [options] <key> | --namespace=<name>",
    .summary = "Restores a deleted key, prefix or Kubernetes namespace",
    .example = "etcdctl undelete greeting\n"
               "etcdctl undelete config/ --prefix --dry-run\n"
               "etcdctl undelete config/ --prefix --at '10 minutes ago'\n"
               "etcdctl undelete --namespace shop --backup /var/lib/etcd-backup",
    .long_text = undelete_long,
    FLAGS(undelete_flags),
    .run = undelete_run,
};
