/* `snapshot restore`, for etcdutl and, as in upstream until 3.5, for etcdctl. The source is one of:
 *
 *   a snapshot file     restore_file()
 *   a backup directory  restore_folder(): a snapshot and change files, up to a restore point (restore_point.h)
 *   standard input      restore_stdin(): the concatenated files of such a directory
 *
 * The "bump" is the amount that a restore adds to the revision. All members must restore the same data at the same
 * revision. So with --from, the first host prints a restore ID that records its choices, and the other hosts pass
 * that as --restore-id (options->repeats_id). */
#include "programs/etcdutl/utl_priv.h"

#include "backup/split.h"
#include "cli/command_repeat.h"
#include "env/posix/posix_process.h"
#include "offline/restore.h"
#include "programs/common/input/time_text.h"
#include "programs/common/outcome.h"
#include "programs/common/output/progress.h"
#include "programs/common/restore_point.h"
#include "programs/common/scratch.h"

#include <inttypes.h>

/* A note lists at most this many leases. */
#define LEASES_SHOWN 10

const char utl__restore_long[] =
    "The restored cluster starts at a higher revision, with its history compacted, so that "
    "clients\n"
    "that watch or cache notice the restore. It also gets new IDs, which keep old machines out.\n"
    "\n"
    "For a file given as the argument, the revision rises by 1000000000, so hosts that restore "
    "the\n"
    "same file agree. If the cluster was restored after the file was saved, use --from, which "
    "also\n"
    "rises above that restore. Restore one member first then: it prints the arguments for the "
    "others.\n"
    "\n"
    "From a backup directory, the command restores exactly the keys of the wanted revision or "
    "time,\n"
    "or fails and prints the command for the nearest state. Users and roles are those of the last\n"
    "snapshot before it, and alarms are cleared. A lease whose TTL was not recorded gets one "
    "hour.\n"
    "Keys of the v2 API are not restored.";

const struct pflag_spec utl__restore_flags[UTL_RESTORE_FLAGS] = {
    {"data-dir", 0, PFLAG_STRING, "", "data directory to create (default: <name>.etcd)", NULL},
    {"wal-dir", 0, PFLAG_STRING, "", "separate directory for the WAL", NULL},
    {"initial-cluster", 0, PFLAG_STRING, "default=http://localhost:2380",
     "members of the restored cluster: name=peer-url,name=peer-url", NULL},
    {"initial-cluster-token", 0, PFLAG_STRING, "etcd-cluster",
     "token that makes the IDs of the restored cluster and its members unique", NULL},
    {"initial-advertise-peer-urls", 0, PFLAG_STRING, "http://localhost:2380",
     "comma-separated peer URLs of the restored member", NULL},
    {"name", 0, PFLAG_STRING, "default", "the name of this member", NULL},
    {"skip-hash-check", 0, PFLAG_BOOL, "false",
     "skip the integrity check; required for a file copied from a data directory", NULL},
    {"initial-memory-map-size", 0, PFLAG_UINT64, "0",
     "has no effect: a restore needs no memory map", NULL},
    {"bump-revision", 0, PFLAG_UINT64, "1000000000",
     "amount to add to the latest revision; with --from, the default depends on the clock. 0 keeps "
     "the revision and the history, for a copy that serves no clients",
     NULL},
    {"mark-compacted", 0, PFLAG_BOOL, "false",
     "mark the bumped revision as compacted (required with --bump-revision, and implied without "
     "it)",
     NULL},
    {"from", 0, PFLAG_NONEMPTY, "",
     "restore this continuous backup directory or snapshot file at a new revision; '-' reads the "
     "concatenated backup files from standard input",
     NULL},
    {"timeline", 0, PFLAG_NONEMPTY, "",
     "with --from: ID of the timeline to restore. Each restore of the cluster starts a new "
     "timeline in the backup; etcdctl backup list shows them (default: the one that covers the "
     "time or revision, or else the newest; required if that is ambiguous or began with an empty "
     "or unrelated cluster)",
     NULL},
    {"to-revision", 0, PFLAG_INT64, "0", "with --from: the revision to restore (0: the newest)",
     NULL},
    {"to-time", 0, PFLAG_TIME, "",
     "with --from: the point in time to restore, such as '2026-12-23 10:41' or '2 hours ago'",
     NULL},
    {"restore-id", 0, PFLAG_NONEMPTY, "",
     "with --from: the value that the restore of the first member printed. The restore then gives "
     "the same data and cluster ID, or fails",
     NULL},
    {"accept-older-users", 0, PFLAG_BOOL, "false",
     "with --from: if a snapshot is missing or corrupt, accept the users and roles of an older one",
     NULL},
};

void utl__show_progress(void *ctx, uint64_t done, uint64_t total)
{
    if (done < total) {
        progress_show(ctx, done, total);
    } else {
        progress_end(ctx);
    }
}

static int end_progress_and_fail(const struct restore_options *options, struct ctl *ctl,
                                 const struct errbuf *why)
{
    progress_end(options->ctx);
    return ctl__fail(ctl, CTL_ERROR, "%s", why->text);
}

static void print_arguments_for_other_members(struct ctl *ctl,
                                              const struct restore_options *options)
{
    char timeline[BACKUP_TIMELINE_LEN + 1];
    struct buf *out = &ctl->out;
    uint64_t bump = options->report->revision_bump;
    buf_append_str(out, "Restore the other members with these arguments:\n");
    if (options->chain != NULL) {
        buf_printf(out, "--timeline=%s --to-revision=%" PRId64 " ",
                   backup_timeline_text(options->folder->timeline, timeline), options->revision);
    }
    buf_printf(out, "--bump-revision=%" PRIu64 "%s --initial-cluster=", bump,
               bump > 0 ? " --mark-compacted" : "");
    command_quote(slice_str(options->initial_cluster), out);
    buf_append_str(out, " --initial-cluster-token=");
    command_quote(slice_str(options->initial_cluster_token), out);
    buf_append_str(out, " --restore-id=");
    restore_id_print(options->id, out);
    buf_append_byte(out, '\n');
}

static void show_revision(struct ctl *ctl, const struct restore_report *report, struct buf *out)
{
    if (report->new_revision != 0) {
        buf_printf(out, "The cluster will start at revision %" PRId64 ".\n", report->new_revision);
    } else {
        outcome_note(ctl,
                     "the cluster keeps revision %" PRId64 " and its history, so clients that "
                     "watch or cache will not notice the restore; restart them.",
                     report->revision);
    }
}

/* Reports a restore with --from. `when` introduces the time `ms`, unless that is 0. */
static void show_restored(struct ctl *ctl, const struct restore_options *options, const char *when,
                          int64_t ms)
{
    const struct restore_report *report = options->report;
    outcome_count(ctl, "revision", (uint64_t)report->revision);
    outcome_count(ctl, "new_revision",
                  (uint64_t)(report->new_revision != 0 ? report->new_revision : report->revision));
    show_revision(ctl, report, &ctl->out);
    buf_printf(&ctl->out, "Restored revision %" PRId64, report->revision);
    if (ms != 0) {
        buf_append_str(&ctl->out, when);
        time_text_print(ms, &ctl->out);
    }
    buf_append_str(&ctl->out, ".\n");
    if (report->member_count > 1 && !options->repeats_id) {
        print_arguments_for_other_members(ctl, options);
    }
}

static void note_guessed_leases(struct ctl *ctl, const struct buf *leases)
{
    size_t count = leases->len / sizeof(int64_t);
    if (count == 0) {
        return;
    }
    struct buf ids = {0};
    for (size_t i = 0; i < count && i < LEASES_SHOWN; i++) {
        uint64_t id;
        memcpy(&id, leases->data + i * sizeof(id), sizeof(id));
        buf_printf(&ids, " %016" PRIx64, id);
    }
    outcome_note(ctl,
                 "the TTL of %zu leases was not recorded. Their keys expire after one hour, unless "
                 "you run `etcdctl lease revoke`:%s%s",
                 count, buf_cstr(&ids), count > LEASES_SHOWN ? " ..." : "");
    buf_fini(&ids);
}

/* Returns the revision that the bump is added to, normally the restored one. Clients may have seen any revision in
 * the backup. So if the backup has a higher revision, that is used instead when it is in another timeline, or when
 * the bump alone would not exceed it. */
static int64_t bump_base(const struct restore_point *point, uint64_t bump)
{
    const struct backup_folder *folder = &point->folder;
    struct backup_file highest = {.timeline = point->status.timeline,
                                  .last = point->status.covered.revision};
    for (size_t i = 0; i < folder->all_count; i++) {
        highest = folder->all[i].last > highest.last ? folder->all[i] : highest;
    }
    bool needs_highest =
        highest.last > point->revision && (highest.timeline != folder->timeline ||
                                           (uint64_t)(highest.last - point->revision) >= bump);
    return needs_highest ? highest.last : point->revision;
}

static struct restore_id new_restore_id(const struct restore_point *point,
                                        const struct restore_options *options)
{
    int64_t base = options->mark_compacted ? bump_base(point, options->revision_bump) : 0;
    const struct backup_folder *folder = &point->folder;
    ASSERT(folder->all_count > 0);
    return (struct restore_id){.snapshot_revision = point->chain.snapshot->last,
                               .snapshot_s = point->chain.snapshot->ms / 1000,
                               .bump_base = MAX(base, options->bump_base),
                               .generation = folder->all[folder->all_count - 1].timeline};
}

/* Selects the snapshot that the first host has restored, because snapshots differ in users, roles and leases. If that
 * snapshot is missing here, the chain is kept, since another snapshot may give the same state. */
static void use_snapshot_of(const struct restore_id *id, struct restore_point *point)
{
    struct backup_folder *folder = &point->folder;
    for (size_t i = 0; i < folder->count && id->snapshot_revision <= point->revision; i++) {
        const struct backup_file *file = &folder->files[i];
        struct backup_chain chain;
        if (file->is_snapshot && file->last == id->snapshot_revision &&
            file->ms / 1000 == id->snapshot_s) {
            backup_chain_from(folder, file->last, point->revision, &chain);
            chain.snapshot = file;
            point->chain = chain.last >= point->revision ? chain : point->chain;
        }
    }
}

static FALLIBLE restore_to_point(struct ctl *ctl, struct restore_point *point,
                                 const struct restore_options *base_options, struct errbuf *why)
{
    struct restore_options options = *base_options;
    struct backup_findings findings = {0};
    struct timeline times = {.discarded_from_ms = point->ms};
    struct restore_report report = {0};
    struct restore_id id =
        base_options->repeats_id ? *base_options->id : new_restore_id(point, base_options);
    if (base_options->repeats_id) {
        use_snapshot_of(&id, point);
    }
    /* Take the compaction revision from the status file, because a compaction after the last write is in no change
     * file. */
    if (point->status.timeline == point->folder.timeline &&
        point->status.covered.revision == point->revision) {
        findings.compact_revision = point->status.covered.compact_revision;
    }
    options.folder = &point->folder;
    options.chain = &point->chain;
    options.revision = point->revision;
    options.needs_users = point->request->needs_users;
    options.users_ms = point->ms;
    options.bump_base = id.bump_base;
    options.id = &id;
    options.findings = &findings;
    options.report = &report;
    options.snapshot_path = backup_folder_path(&point->folder, point->chain.snapshot);
    options.times = &times;
    enum err err = restore_run(&options, why);
    progress_end(options.ctx);
    if (err == ERR_OK) {
        note_guessed_leases(ctl, &findings.default_ttl_leases);
        if (report.alarms.len > 0) {
            outcome_note(ctl, "the snapshot had active alarms, which were cleared: %s.",
                         buf_cstr(&report.alarms));
        }
        if (point->status.has_v2_keys) {
            outcome_note(ctl, BACKUP_V2_WARNING ".");
        }
        bool is_current = point->current_ms != 0;
        show_restored(ctl, &options, is_current ? ", current at " : ", written by ",
                      is_current ? point->current_ms : findings.written_ms);
    } else if (findings.lacks_users) {
        restore_point_offer_older_users(ctl, why);
    }
    buf_fini(&report.alarms);
    buf_fini(&findings.default_ttl_leases);
    timeline_fini(&times);
    return err;
}

/* Points out older timelines if the newest was chosen by default, because it may stem from a restore to the wrong
 * point. */
static void mention_older_timelines(struct ctl *ctl, const struct restore_point_request *request,
                                    const struct backup_folder *folder)
{
    if (request->timeline[0] == '\0' && request->revision == 0 && request->time[0] == '\0' &&
        folder->count < folder->all_count) {
        buf_append_str(&ctl->err, "Restoring the newest timeline, which began at ");
        time_text_print(backup_timeline_ms(folder->timeline), &ctl->err);
        buf_append_str(
            &ctl->err,
            ". Earlier data may exist only in older timelines; see `etcdctl backup list`.\n");
    }
}

/* Returns the restore point request that the flags describe. */
struct restore_point_request utl__restore_wish(const struct pflag_set *flags, const char *directory)
{
    return (struct restore_point_request){.use = RESTORE_POINT_RESTORE,
                                          .directory = directory,
                                          .timeline = pflag_str(flags, "timeline"),
                                          .revision = pflag_i64(flags, "to-revision"),
                                          .time = pflag_str(flags, "to-time"),
                                          .needs_users = !pflag_bool(flags, "accept-older-users")};
}

/* Restores from a backup directory. The outer loop starts over if a running backup service has removed a file, and
 * the inner loop works around corrupt files. */
static int restore_folder(struct ctl *ctl, const struct command_call *call, const char *dir,
                          const struct restore_options *options)
{
    struct restore_point_request request = utl__restore_wish(call->flags, dir);
    /* With --restore-id, the users must be those that the first host has restored. */
    request.needs_users &= !options->repeats_id;
    struct errbuf why = {{0}};
    struct restore_point point;
    enum err err = ERR_OK;
    bool is_outdated = true;
    for (int i = 0; i < BACKUP_READ_TRIES && is_outdated; i++) {
        err = restore_point_open(ctl, &request, &point, &why);
        if (err != ERR_OK) {
            break;
        }
        mention_older_timelines(ctl, &request, &point.folder);
        ctl__flush(ctl);
        do {
            err = restore_to_point(ctl, &point, options, &why);
        } while (err != ERR_OK && restore_point_avoid_unreadable(ctl, &point, &why));
        is_outdated = restore_point_is_outdated(&point, err);
        restore_point_fini(&point);
    }
    return err == ERR_OK ? CTL_OK : end_progress_and_fail(options, ctl, &why);
}

static enum err read_stdin(void *ctx, void *data, size_t len, size_t *n_out, struct errbuf *)
{
    const struct terminal *terminal = ctx;
    *n_out = terminal->read(terminal->ctx, data, len);
    return ERR_OK;
}

/* Restores from standard input. It is first split into a temporary backup directory next to the new data directory,
 * whose disk should have enough free space. */
static int restore_stdin(struct ctl *ctl, const struct command_call *call,
                         const struct restore_options *options)
{
    /* The union removes `const`, for the callback's context. */
    union {
        const struct terminal *in;
        void *out;
    } terminal = {ctl->terminal};
    const struct changefile_source source = {
        .read = read_stdin, .ctx = terminal.out, .name = "standard input"};
    struct errbuf why = {{0}};
    const char *dir = NULL;
    int64_t now_ms = env_now_wall(ctl->env) / (int64_t)NS_PER_MS;
    if (scratch_make_beside(ctl, options->data_dir, &dir, &why) != ERR_OK) {
        return end_progress_and_fail(options, ctl, &why);
    }
    int code = backup_split(&source, ctl->env->disk, dir, now_ms, &why) == ERR_OK
                   ? restore_folder(ctl, call, dir, options)
                   : end_progress_and_fail(options, ctl, &why);
    scratch_remove(ctl, dir);
    return code;
}

static int restore_file(struct ctl *ctl, const char *path,
                        const struct restore_options *base_options)
{
    struct errbuf why = {{0}};
    struct restore_report report = {0};
    struct restore_options options = *base_options;
    options.snapshot_path = path;
    options.report = &report;
    int code =
        restore_run(&options, &why) == ERR_OK ? CTL_OK : end_progress_and_fail(&options, ctl, &why);
    if (code == CTL_OK && report.alarms.len > 0 && options.clears_alarms) {
        outcome_note(ctl, "the data had active alarms, which were cleared: %s.",
                     buf_cstr(&report.alarms));
    } else if (code == CTL_OK && report.alarms.len > 0) {
        outcome_note(ctl,
                     "the snapshot has active alarms: %s. The restored cluster rejects "
                     "writes until you run `etcdctl alarm disarm`.",
                     buf_cstr(&report.alarms));
    }
    if (code == CTL_OK && options.id != NULL) {
        show_restored(ctl, &options, "", 0);
    } else if (code == CTL_OK) {
        show_revision(ctl, &report, &ctl->err); /* Upstream prints nothing on standard output. */
    }
    buf_fini(&report.alarms);
    return code;
}

static bool is_from_file(struct ctl *ctl, const char *from)
{
    struct file_info info;
    return strcmp(from, "-") != 0 && disk_stat(ctl->env->disk, from, &info, NULL) == ERR_OK &&
           !info.is_dir;
}

int utl__restore_from(struct ctl *ctl, const struct command_call *call, const char *source,
                      const struct restore_options *options)
{
    return is_from_file(ctl, source)  ? restore_file(ctl, source, options)
           : strcmp(source, "-") == 0 ? restore_stdin(ctl, call, options)
                                      : restore_folder(ctl, call, source, options);
}

/* Returns true if the flags leave the bump to the command. --mark-compacted=false turns it off, as --bump-revision=0
 * does. */
static bool bumps_by_default(const struct pflag_set *flags)
{
    return !pflag_changed(flags, "bump-revision") && !pflag_changed(flags, "restore-id") &&
           (!pflag_changed(flags, "mark-compacted") || pflag_bool(flags, "mark-compacted"));
}

static uint64_t given_bump(const struct pflag_set *flags)
{
    return pflag_changed(flags, "bump-revision") ? pflag_u64(flags, "bump-revision") : 0;
}

static int check_flags(struct ctl *ctl, const struct pflag_set *flags)
{
    const char *from = pflag_str(flags, "from");
    bool has_from = from[0] != '\0';
    bool has_folder = has_from && !is_from_file(ctl, from);
    bool has_revision = pflag_i64(flags, "to-revision") != 0;
    bool has_time = pflag_str(flags, "to-time")[0] != '\0';
    bool has_timeline = pflag_changed(flags, "timeline");
    if (has_from && pflag_narg(flags) != 0) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "give either a file or --from, not both");
    }
    if (!has_from && pflag_narg(flags) != 1) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "snapshot restore requires exactly one argument");
    }
    if (!has_folder && (has_revision || has_time || has_timeline)) {
        return ctl__fail(
            ctl, CTL_BAD_ARGS,
            "--to-revision, --to-time and --timeline need --from with a backup directory");
    }
    if (pflag_changed(flags, "restore-id") &&
        (!has_from || (has_folder && (!has_revision || !has_timeline)))) {
        return ctl__fail(ctl, CTL_BAD_ARGS,
                         "--restore-id needs --from, and the arguments that were printed with it");
    }
    if ((has_revision && has_time) || pflag_i64(flags, "to-revision") < 0) {
        return ctl__fail(ctl, CTL_BAD_ARGS,
                         "specify either a positive --to-revision or a --to-time, not both");
    }
    if (!bumps_by_default(flags) &&
        (given_bump(flags) > 0) != pflag_bool(flags, "mark-compacted")) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "--mark-compacted required if --revision-bump > 0");
    }
    return CTL_OK;
}

int utl__restore(struct ctl *ctl, const struct command_call *call)
{
    struct progress progress = {.ctl = ctl};
    const struct pflag_set *flags = call->flags;
    const char *data_dir = pflag_str(flags, "data-dir");
    const char *wal_dir = pflag_str(flags, "wal-dir");
    const char *from = pflag_str(flags, "from");
    if (from[0] != '\0') {
        outcome_report_prose(ctl);
    }
    int code = check_flags(ctl, flags);
    if (code != CTL_OK) {
        return code;
    }
    struct restore_id id = {0};
    bool repeats_id = pflag_changed(flags, "restore-id");
    if (repeats_id && !restore_id_parse(slice_str(pflag_str(flags, "restore-id")), &id)) {
        return ctl__fail(
            ctl, CTL_BAD_ARGS,
            "invalid --restore-id; copy it from the output of the first member's restore");
    }
    const struct restore_options options = {
        .id = from[0] != '\0' ? &id : NULL,
        .repeats_id = repeats_id,
        .on_temporary = posix_unlink_on_signal,
        .env = ctl->env,
        .log = &ctl->log,
        .data_dir = data_dir[0] != '\0'
                        ? data_dir
                        : arena_printf(&ctl->arena, "%s.etcd", pflag_str(flags, "name")),
        .wal_dir = wal_dir[0] == '\0' ? NULL : wal_dir,
        .name = pflag_str(flags, "name"),
        .peer_urls = pflag_str(flags, "initial-advertise-peer-urls"),
        .initial_cluster = pflag_str(flags, "initial-cluster"),
        .initial_cluster_token = pflag_str(flags, "initial-cluster-token"),
        .has_own_token = pflag_changed(flags, "initial-cluster-token"),
        .skip_hash_check = pflag_bool(flags, "skip-hash-check"),
        /* The default bump is a constant for a file argument. With --from it is derived from the clock
         * (chooses_revision). */
        .revision_bump =
            bumps_by_default(flags) && from[0] == '\0' ? RESTORE_UNSEEN_WRITES : given_bump(flags),
        .chooses_revision = bumps_by_default(flags) && from[0] != '\0',
        .mark_compacted = bumps_by_default(flags) || pflag_bool(flags, "mark-compacted"),
        .progress = utl__show_progress,
        .ctx = &progress,
    };
    return from[0] == '\0' ? restore_file(ctl, pflag_arg(flags, 0), &options)
                           : utl__restore_from(ctl, call, from, &options);
}
