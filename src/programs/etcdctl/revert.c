/* The commands `etcdctl revert` and `etcdctl undelete`, which print and apply the plans of
 * programs/undo/undo.h. With --backup, ctl->client reads the backup and a second client writes the cluster. */
#include "client/namespace_probe.h"
#include "programs/common/backup_read.h"
#include "programs/common/changes.h"
#include "programs/common/output/progress.h"
#include "programs/common/output/readable.h"
#include "programs/common/pager.h"
#include "programs/common/read_source.h"
#include "programs/common/restore_point.h"
#include "programs/common/scratch.h"
#include "programs/etcdctl/commands.h"
#include "programs/undo/undo.h"

#include <inttypes.h>

#define RESTORE_FLAGS                                                                              \
    {"at",                                                                                         \
     0,                                                                                            \
     PFLAG_TIME,                                                                                   \
     "",                                                                                           \
     "restore keys as they were at this time, such as '10 minutes ago' or 2026-12-23T10:00 "       \
     "(with upstream etcd, this requires --backup)",                                               \
     NULL},                                                                                        \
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
         "allow a backup of another cluster to overwrite and delete keys in this cluster",         \
         NULL},                                                                                    \
        {"prefix", 0, PFLAG_BOOL, "false", "restore all keys with the given prefix", NULL},        \
        {"rev", 0, PFLAG_INT64, "0", "restore keys as they were at this revision", NULL},          \
        KV_TIMELINE_FLAG

static const struct pflag_spec revert_flags[] = {RESTORE_FLAGS};

static const struct pflag_spec undelete_flags[] = {
    RESTORE_FLAGS,
    {"etcd-prefix", 0, PFLAG_STRING, UNDO_ETCD_PREFIX,
     "with --namespace: the --etcd-prefix of kube-apiserver", NULL},
    {"namespace", 0, PFLAG_NONEMPTY, "",
     "restore this Kubernetes namespace and its objects, as they were before its deletion", NULL},
};

static const char revert_long[] =
    "With --prefix, also deletes the keys that were created since. Stops if a key is modified\n"
    "concurrently; running the command again finishes the work. A key whose lease is not the one "
    "it\n"
    "had then is skipped, unless you pass --include-leased: an existing key then keeps its "
    "current\n"
    "lease, and a recreated key has none.";

static const char undelete_long[] =
    "Restores deleted keys with their last values, or with --at or --rev the missing keys that\n"
    "existed then. After a compaction, it needs --backup. It overwrites no key, except that\n"
    "--namespace replaces objects that Kubernetes is still deleting. Restored keys have no lease,\n"
    "so --prefix skips keys that had one, unless you pass --include-leased.";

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

static void print_warnings(struct restore *restore)
{
    const char *text = NULL;
    while ((text = undo_take_warning(restore->undo)) != NULL) {
        buf_printf(&restore->ctl->err, "Warning: %s\n", text);
    }
    ctl__flush(restore->ctl);
}

static int plan(struct restore *restore, const struct undo_request *request)
{
    struct ctl *ctl = restore->ctl;
    const struct undo_options options = {
        .source = changes_store(ctl, ctl->client),
        .target = changes_store(ctl, restore->cluster != NULL ? restore->cluster : ctl->client),
        .spool = {.env = ctl->env, .dir = scratch_parent(ctl), .memory_max = SPOOL_MEMORY_MAX},
    };
    undo_free(&restore->undo);
    restore->undo = undo_new(&options, request);
    restore->is_done = false;
    undo_plan(restore->undo, restore_on_done, restore);
    ctl__wait(ctl, &restore->is_done);
    if (undo_error(restore->undo) != NULL) {
        return ctl__fail_text(ctl, CTL_ERROR, slice_str(undo_error(restore->undo)));
    }
    print_warnings(restore);
    return CTL_OK;
}

/* Serves these keys of the backup: their whole history, unless a state has been selected. */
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

/* The history of all Kubernetes objects can be many times larger than one state. This reads only the
 * history of the Namespace, so that one state of the others suffices. */
static int locate_in_backup(struct restore *restore)
{
    struct undo_request request = restore->request;
    request.operation = UNDO_LOCATE;
    int code = open_backup(restore, undo_namespace_key(&restore->ctl->arena, &request), false);
    code = code == CTL_OK ? plan(restore, &request) : code;
    if (code == CTL_OK) {
        restore->request.revision = undo_summary(restore->undo)->revision;
    }
    close_backup(restore);
    return code;
}

/* A restored cluster has a new ID too, so a different one cannot simply be an error. */
static int check_cluster(struct restore *restore)
{
    struct ctl *ctl = restore->ctl;
    const struct undo_summary *summary = undo_summary(restore->undo);
    uint64_t id = restore->origin.cluster_id;
    if (id == summary->target_cluster_id || pflag_bool(restore->flags, "other-cluster")) {
        return CTL_OK;
    }
    if (id == 0 || summary->target_cluster_id == 0) {
        buf_append_str(&ctl->err, "Warning: cannot check that the backup is from this cluster, "
                                  "because a cluster ID is unknown.\n");
        return CTL_OK;
    }
    bool is_destructive = summary->planned.updated + summary->planned.deleted > 0;
    const char *text = arena_printf(
        &ctl->arena, "the backup is from cluster %" PRIx64 ", but this is cluster %" PRIx64 "%s",
        id, summary->target_cluster_id,
        is_destructive ? ". To overwrite or delete keys anyway, for example on a cluster that was "
                         "restored from this backup, add --other-cluster"
                       : "");
    if (is_destructive && !pflag_bool(restore->flags, "dry-run")) {
        return ctl__fail(ctl, CTL_ERROR, "%s", text);
    }
    buf_printf(&ctl->err, "Warning: %s.\n", text);
    return CTL_OK;
}

/* The end of a backup is a gap too, if the cluster has changed since. */
static int check_backup(struct restore *restore)
{
    const struct undo_summary *summary = undo_summary(restore->undo);
    int code = check_cluster(restore);
    if (code == CTL_OK && restore->origin.is_past_end &&
        summary->target_revision != summary->revision) {
        return ctl__fail(
            restore->ctl, CTL_ERROR,
            "the --at time is after the end of the backup: the backup ends at revision %" PRId64
            ", and the cluster is at revision %" PRId64
            ". To restore the last state in the backup, use %s instead of --at",
            summary->revision, summary->target_revision,
            restore_point_offer(restore->ctl, RESTORE_POINT_UNDO, restore->origin.timeline,
                                summary->revision));
    }
    ctl__flush(restore->ctl);
    return code;
}

/* A backup has full key names. Behind a namespace, they would overwrite and delete unrelated keys. */
static int avoid_namespaces(struct ctl *ctl)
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
        code = avoid_namespaces(ctl);
        if (code != CTL_OK) {
            return code;
        }
        restore->cluster = ctl->client;
        ctl->client = NULL;
        if (is_namespace && request->revision == 0 && !has_time) {
            code = locate_in_backup(restore);
        }
        if (code == CTL_OK) {
            code = open_backup(restore, is_namespace ? request->etcd_prefix : request->key,
                               is_namespace || request->is_prefix);
        }
    }
    if (code == CTL_OK && has_time) {
        code = read_source_revision(ctl, restore->flags, &request->revision);
    }
    code = code == CTL_OK ? plan(restore, request) : code;
    if (restore->cluster != NULL) {
        close_backup(restore);
        if (code != CTL_OK && request->operation == UNDO_NAMESPACE &&
            restore->origin.before_gap != 0) {
            buf_printf(&ctl->err,
                       "If the namespace was deleted during the gap, --rev=%" PRId64
                       " selects the last state before it.\n",
                       restore->origin.before_gap);
        }
        code = code == CTL_OK ? check_backup(restore) : code;
    }
    return code;
}

/* ---- output ----------------------------------------------------------------------------------- */

static bool print_change(void *ctx, const struct undo_change *change)
{
    struct ctl *ctl = ctx;
    buf_append_str(&ctl->out, change->action == UNDO_CREATE   ? "+ "
                              : change->action == UNDO_UPDATE ? "~ "
                                                              : "- ");
    readable_line(change->key, SIZE_MAX, &ctl->out);
    if (change->action != UNDO_DELETE) {
        buf_printf(&ctl->out, "  (revision %" PRId64 "%s)", change->from_revision,
                   change->loses_lease ? ", without its lease" : "");
    }
    buf_append_byte(&ctl->out, '\n');
    ctl__flush(ctl);
    return true;
}

static void print_counts(const struct undo_counts *counts, struct buf *out)
{
    buf_printf(out, "%" PRIu64 " created, %" PRIu64 " updated, %" PRIu64 " deleted",
               counts->created, counts->updated, counts->deleted);
}

/* Prints the last line, and fails if the plan had to leave out keys. */
static int print_summary(struct restore *restore, const struct undo_counts *counts,
                         const char *note)
{
    struct ctl *ctl = restore->ctl;
    const struct undo_summary *summary = undo_summary(restore->undo);
    if (restore->request.operation == UNDO_NAMESPACE) {
        buf_printf(&ctl->out, "Namespace %s as of revision %" PRId64 ": ",
                   pflag_str(restore->flags, "namespace"), summary->revision);
    }
    print_counts(counts, &ctl->out);
    buf_printf(&ctl->out, ", %" PRIu64 " unchanged", summary->unchanged);
    if (summary->skipped > 0) {
        buf_printf(&ctl->out, ", %" PRIu64 " skipped", summary->skipped);
    }
    buf_printf(&ctl->out, "%s\n", note);
    if (summary->lost > 0) {
        return ctl__fail(
            ctl, CTL_ERROR,
            "%" PRIu64
            " of the selected keys cannot be restored; the preceding warnings give the reasons",
            summary->lost);
    }
    return CTL_OK;
}

static int print_plan(struct restore *restore)
{
    struct errbuf why;
    if (undo_visit(restore->undo, print_change, restore->ctl, &why) != ERR_OK) {
        return ctl__fail(restore->ctl, CTL_IO,
                         "cannot read the temporary file that holds the planned changes: %s",
                         why.text);
    }
    return print_summary(restore, &undo_summary(restore->undo)->planned,
                         " (dry run: nothing is written)");
}

static void print_remainder(struct restore *restore)
{
    struct buf *err = &restore->ctl->err;
    const struct undo_summary *summary = undo_summary(restore->undo);
    const struct undo_outcome *outcome = undo_outcome(restore->undo);
    uint64_t total = undo_counts_total(&summary->planned);
    buf_append_str(err, "Applied: ");
    print_counts(&outcome->applied, err);
    buf_append_str(err, ".\n");
    if (outcome->unknown > 0) {
        buf_printf(err,
                   "Outcome unknown: %" PRIu64 " of %" PRIu64 " changes, in one transaction.\n",
                   outcome->unknown, total);
    }
    buf_printf(err, "Not applied: %" PRIu64 " of %" PRIu64 " changes.\n", outcome->pending, total);
    if (outcome->too_large > 0 && outcome->too_large == outcome->pending + outcome->unknown) {
        return;
    }
    buf_append_str(err, "Run the command again");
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

static int apply(struct restore *restore)
{
    struct ctl *ctl = restore->ctl;
    const struct undo_outcome *outcome = undo_outcome(restore->undo);
    uint64_t total = undo_counts_total(&undo_summary(restore->undo)->planned);
    bool is_single = restore->request.operation != UNDO_NAMESPACE && !restore->request.is_prefix;
    const bool *is_interrupted = ctl__catch_interrupt(ctl);
    struct progress progress = {.ctl = ctl, .unit = "keys"};
    bool was_interrupted = false;
    restore->is_done = false;
    undo_apply(restore->undo, restore_on_done, restore);
    while (!restore->is_done) {
        loop_turn(ctl->loop, true);
        if (*is_interrupted && !was_interrupted) {
            was_interrupted = true;
            undo_interrupt(restore->undo);
        }
        if (!is_single) {
            progress_show(&progress, total - outcome->pending, total);
        }
    }
    progress_end(&progress);
    print_warnings(restore);
    if (undo_error(restore->undo) != NULL) {
        int code = ctl__fail_text(ctl, outcome->was_interrupted ? CTL_INTERRUPTED : CTL_ERROR,
                                  slice_str(undo_error(restore->undo)));
        if (!is_single) {
            print_remainder(restore);
        } else if (outcome->unknown > 0) {
            buf_append_str(&ctl->err, "The key may have been written.\n");
        }
        return code;
    }
    if (is_single) {
        buf_append_str(&ctl->out, "OK\n");
        return CTL_OK;
    }
    return print_summary(restore, &outcome->applied, "");
}

static int restore_run(const struct command_call *call, enum undo_operation operation)
{
    struct restore restore = {
        .ctl = ctl_of(call), .flags = call->flags, .request = {.operation = operation}};
    int code = read_request(&restore, command_of(call->path)->name);
    code = code == CTL_OK ? pager_open(restore.ctl, call) : code;
    code = code == CTL_OK ? make_plan(&restore) : code;
    if (code == CTL_OK) {
        code = pflag_bool(call->flags, "dry-run") ? print_plan(&restore) : apply(&restore);
    }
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
               "etcdctl undelete --namespace shop --backup /var/lib/etcd-backup",
    .long_text = undelete_long,
    FLAGS(undelete_flags),
    .run = undelete_run,
};
