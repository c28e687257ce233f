/* recover_sources_read() works in these steps:
 *
 * 1. Read this host's data. Its WAL may end with entries that are not known to be committed, so it has two
 *    revisions: `committed` <= `revision`.
 * 2. Read the backup at the restore point (timeline, revision or time) that the flags select.
 * 3. If the backup ends between the two local revisions, compare the rows, to learn whether those entries were
 *    committed.
 * 4. Mark a source that may belong to another cluster, and choose. */
#include "programs/etcdutl/recover_sources.h"

#include "backup/gzip/database.h"
#include "backup/snapshot.h"
#include "env/posix/posix_process.h"
#include "offline/restore.h"
#include "offline/snapshot_file.h"
#include "offline/stored_members.h"
#include "programs/common/restore_point.h"

/* The times of two sources come from different clocks, and are recorded at intervals. */
#define TIME_MARGIN_MS 60000

/* The state of the backup that the flags select. */
struct selection {
    const char *snapshot;
    struct member_set *members; /* of the snapshot */
    struct restore_point_request request;
    struct restore_point point;
    bool is_directory; /* `point` is open. */
};

bool recover_source_is_newer(const struct recover_source *source,
                             const struct recover_source *other)
{
    if (source->revision == 0) {
        return source->exists;
    }
    return source->committed > other->committed ||
           (source->committed == other->committed && source->auth_revision > other->auth_revision);
}

/* ---- this host ------------------------------------------------------------------------------- */

static void add_members(const struct member_set *members, struct member_set *out)
{
    for (size_t i = 0; i < member_set_count(members); i++) {
        enum err err = member_set_add(out, member_set_at(members, i));
        ASSERT(err == ERR_OK || err == ERR_EXISTS);
    }
}

/* Step 1. The database alone gives an estimate of the revision, which remains if the WAL is not read or cannot be
 * applied. */
static FALLIBLE read_local(struct recovery *recovery, bool reads_wal, struct recover_sources *out,
                           struct errbuf *why)
{
    struct disk *disk = recovery->ctl->env->disk;
    const char *path = config_backend_path(recovery->host.config);
    const struct member_replay *replay = &recovery->local;
    struct recover_source *local = &out->local;
    struct backup_snapshot_info info;
    struct file_info file;
    local->exists = disk_stat(disk, path, &file, why) != ERR_NOT_FOUND;
    if (!local->exists) {
        return ERR_OK;
    }
    TRY(stored_members_read(disk, path, out->members, why));
    TRY(backup_snapshot_read_info(disk, path, &info, why));
    local->revision = local->committed = info.revision;
    local->auth_revision = info.auth.revision;
    if (!reads_wal) {
        return ERR_OK;
    }
    TRY(recovery_replay(recovery, why));
    add_members(replay->members, out->members);
    local->revision = replay->revision;
    local->committed = replay->committed_revision;
    local->auth_revision = replay->committed_auth_revision;
    local->current_ms = replay->current_ms;
    local->has_v2_keys = replay->has_v2_keys;
    return ERR_OK;
}

/* ---- the backup ------------------------------------------------------------------------------ */

static bool has_restore_point_flag(const struct pflag_set *flags)
{
    return pflag_changed(flags, "timeline") || pflag_changed(flags, "to-revision") ||
           pflag_changed(flags, "to-time");
}

static FALLIBLE select_in_directory(struct recovery *recovery, struct selection *selection,
                                    struct recover_source *out, struct errbuf *why)
{
    const struct restore_point *point = &selection->point;
    selection->request = utl__restore_wish(recovery->flags, pflag_str(recovery->flags, "backup"));
    TRY(restore_point_open(recovery->ctl, &selection->request, &selection->point, why));
    const struct backup_chain *chain = &point->chain;
    const struct backup_file *last =
        chain->count == 0 ? chain->snapshot : chain->changes[chain->count - 1];
    selection->is_directory = true;
    selection->snapshot = backup_folder_path(&selection->point.folder, chain->snapshot);
    out->revision = point->revision;
    out->has_v2_keys = point->status.has_v2_keys;
    bool status_has_revision = point->status.timeline == point->folder.timeline &&
                               point->status.covered.revision == point->revision;
    /* Date the revision by the requested time, else by the backup service's status file, else by the last file. */
    out->current_ms = point->current_ms != 0          ? point->current_ms
                      : status_has_revision           ? point->status.covered.ms
                      : last->last == point->revision ? last->ms
                                                      : 0;
    return ERR_OK;
}

static FALLIBLE read_backup(struct recovery *recovery, struct selection *selection,
                            struct recover_source *out, struct errbuf *why)
{
    struct disk *disk = recovery->ctl->env->disk;
    const char *path = pflag_str(recovery->flags, "backup");
    struct backup_snapshot_info info;
    struct file_info file;
    TRY(backup_check_local(path, why));
    TRY(disk_stat(disk, path, &file, why));
    if (posix_is_stream(path)) {
        return errf(why, ERR_INVALID, "%s can be read only once; save it to a file first", path);
    }
    if (!file.is_dir && has_restore_point_flag(recovery->flags)) {
        return errf(why, ERR_INVALID,
                    "%s is a file, but --to-revision, --to-time and --timeline need a backup "
                    "directory",
                    path);
    }
    selection->snapshot = path;
    TRY(file.is_dir ? select_in_directory(recovery, selection, out, why)
                    : snapshot_file_check(disk, path, why));
    TRY(backup_snapshot_read_info(disk, selection->snapshot, &info, why));
    out->exists = true;
    out->committed = out->revision = file.is_dir ? out->revision : info.revision;
    out->auth_revision = info.auth.revision;
    return stored_members_read(disk, selection->snapshot, selection->members, why);
}

/* ---- entries that may not be committed ------------------------------------------------------- */

/* Returns ERR_OK if `backup` has rows after revision `after`, and `local` has all of them with equal values.
 * Otherwise returns ERR_NOT_FOUND or a read error. */
static FALLIBLE check_has_backup_rows(struct bolt_tx *backup, struct bolt_tx *local, int64_t after)
{
    struct slice name = slice_str(backend_bucket_name(BUCKET_KEY));
    uint8_t first[TOMBSTONE_LEN];
    struct bolt_bucket *backup_keys = NULL;
    struct bolt_bucket *local_keys = NULL;
    struct bolt_cursor cursor;
    struct bolt_item item;
    TRY(bolt_bucket(bolt_root(backup), name, &backup_keys));
    TRY(bolt_bucket(bolt_root(local), name, &local_keys));
    bolt_cursor_init(&cursor, backup_keys);
    TRY(bolt_cursor_seek(
        &cursor, revision_encode((struct revision){.main = after + 1}, false, first), &item));
    enum err err = ERR_OK;
    for (; err == ERR_OK; err = bolt_cursor_next(&cursor, &item)) {
        struct slice value;
        TRY(bolt_get(local_keys, item.key, &value));
        TRY(slice_eq(value, item.value) ? ERR_OK : ERR_NOT_FOUND);
    }
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

/* Restores the backup to a temporary data directory, only to read its rows. */
static FALLIBLE restore_trial(struct recovery *recovery, struct selection *selection,
                              const char *data_dir, struct errbuf *why)
{
    const struct log no_log = {0};
    struct backup_findings findings = {0};
    const struct restore_options options = {
        .env = recovery->ctl->env,
        .log = &no_log,
        .snapshot_path = selection->snapshot,
        .folder = selection->is_directory ? &selection->point.folder : NULL,
        .chain = selection->is_directory ? &selection->point.chain : NULL,
        .revision = selection->point.revision,
        .findings = &findings,
        .data_dir = data_dir,
        .name = "trial",
        .peer_urls = "http://localhost:2380",
        .initial_cluster = "trial=http://localhost:2380",
        .initial_cluster_token = "trial",
        .skip_hash_check = pflag_bool(recovery->flags, "skip-hash-check"),
        .is_temporary = true,
    };
    enum err err = restore_run(&options, why);
    buf_fini(&findings.default_ttl_leases);
    return err;
}

/* Step 3: raises local.committed to the backup's revision if both have the same writes up to there. The local data
 * then stays the choice, because its WAL may have further acknowledged writes. If the writes differ, a later leader
 * has replaced the local entries. */
static FALLIBLE confirm_by_backup(struct recovery *recovery, struct selection *selection,
                                  struct recover_sources *sources, struct errbuf *why)
{
    struct ctl *ctl = recovery->ctl;
    const char *dir = arena_printf(&ctl->arena, "%s/trial", recovery->swap.work_dir);
    struct backup_database backup;
    struct backup_database local;
    TRY(restore_trial(recovery, selection, dir, why));
    TRY(backup_database_peek(ctl->env->disk, arena_printf(&ctl->arena, "%s/member/snap/db", dir),
                             &backup, why));
    enum err err = backup_database_peek(ctl->env->disk, recovery->local.database, &local, why);
    if (err == ERR_OK) {
        err = check_has_backup_rows(backup.tx, local.tx, sources->local.committed);
        if (err == ERR_OK) {
            sources->local.committed = sources->backup.committed;
        }
        err = err == ERR_OK || err == ERR_NOT_FOUND
                  ? ERR_OK
                  : errf(why, err, "cannot compare the backup with this host's data: %s%s",
                         bolt_tx_why(backup.tx), bolt_tx_why(local.tx));
        backup_database_close(&local);
    }
    backup_database_close(&backup);
    disk_remove_tree(ctl->env->disk, dir);
    return err;
}

/* ---- the choice ------------------------------------------------------------------------------ */

static bool is_candidate(const struct recover_source *source)
{
    return source->exists && !source->is_ignored && source->error == NULL;
}

bool recover_have_common_member(const struct member_set *some, const struct member_set *others)
{
    for (size_t i = 0; i < member_set_count(some); i++) {
        if (member_set_find(others, member_set_at(some, i)->id) != NULL) {
            return true;
        }
    }
    return false;
}

static bool has_later_time(const struct recover_source *source, const struct recover_source *other)
{
    return other->current_ms != 0 && source->current_ms > other->current_ms + TIME_MARGIN_MS;
}

/* Marks a source that may belong to another cluster, because revisions do not order the data of different clusters.
 * Such clusters have no member in common, unless one was bootstrapped with the other's settings; then only the times
 * reveal it. */
static void mark_other_cluster(const struct selection *selection, struct recover_sources *sources)
{
    struct recover_source *local = &sources->local;
    struct recover_source *backup = &sources->backup;
    if (!backup->exists || local->revision <= 1) {
        return;
    }
    bool is_related = recover_have_common_member(sources->members, selection->members);
    local->may_be_other_cluster =
        !is_related || (local->revision < backup->revision && has_later_time(local, backup));
    backup->may_be_other_cluster = !is_related && has_later_time(backup, local);
}

static FALLIBLE choose(struct recovery *recovery, struct selection *selection,
                       struct recover_sources *out, struct errbuf *why)
{
    const struct recover_source *local = &out->local;
    const struct recover_source *backup = &out->backup;
    if (pflag_changed(recovery->flags, "backup")) {
        TRY(read_backup(recovery, selection, &out->backup, why));
    }
    bool may_use_local = is_candidate(local) && !has_restore_point_flag(recovery->flags);
    if (may_use_local && is_candidate(backup) && local->committed < backup->revision &&
        backup->revision <= local->revision) {
        TRY(confirm_by_backup(recovery, selection, out, why));
    }
    mark_other_cluster(selection, out);
    if (is_candidate(backup) && (!may_use_local || recover_source_is_newer(backup, local))) {
        out->chosen = backup;
        add_members(selection->members, out->members);
        return ERR_OK;
    }
    out->chosen = may_use_local ? local : NULL;
    return ERR_OK;
}

FALLIBLE recover_sources_read(struct recovery *recovery, bool is_running,
                              struct recover_sources *out, struct errbuf *why)
{
    const char *label = recovery_label(recovery, recovery->host.config->name, 0);
    struct selection selection = {0};
    *out = (struct recover_sources){
        .local = {.label = label, .is_ignored = recovery_flag_has(recovery, "ignore", label)},
        .backup = {.label = "backup",
                   .is_ignored = recovery_flag_has(recovery, "ignore", "backup")},
        .members = member_set_new(0),
    };
    enum err err = read_local(recovery, !is_running && !out->local.is_ignored, out, why);
    /* A full disk or a missing permission says nothing about the data, which may be the newest. */
    if (err == ERR_NOSPACE || err == ERR_PERM) {
        return err;
    }
    if (err != ERR_OK) {
        out->local.error = arena_printf(&recovery->ctl->arena, "%s", why->text);
    }
    selection.members = member_set_new(0);
    err = choose(recovery, &selection, out, why);
    member_set_free(&selection.members);
    if (selection.is_directory) {
        restore_point_fini(&selection.point);
    }
    return err;
}
