/* At startup, the service continues the newest timeline (one history of the cluster, see backup/folder.h) if its
 * files are complete and readable. Otherwise it sets new_timeline_reason, and control.c starts a new one. This file
 * also reconciles the settings in status.json with the flags of this run: the hook (--exec), and the size
 * budget. */
#include "programs/backup_service/resume.h"

#include "base/digest.h"

/* Builds the record of uploads from the status of an old release, which kept only the last uploaded revision and
 * snapshot time, and not the command. The target may be new, so the newest snapshot and the changes after it are
 * left out, and uploaded again. */
static void import_legacy_uploads(struct backup_status *status, struct backup_folder *folder)
{
    backup_folder_select(folder, 0);
    const struct backup_file *newest = backup_folder_newest_snapshot(folder);
    if (newest == NULL) {
        return;
    }
    int64_t last = MIN(status->sent.revision, newest->last);
    if (last > 0) {
        uploads_add(&status->uploads, &(struct backup_file){.last = last});
    }
    for (const struct backup_file *file = folder->files; file < newest; file++) {
        if (file->is_snapshot && file->ms <= status->sent.ms) {
            uploads_add(&status->uploads, file);
        }
    }
}

/* Discards the record of uploads if the --exec command has changed, because its target may have none of the files. */
static void reconcile_upload_command(struct backup *backup, struct backup_folder *folder)
{
    struct backup_status *status = &backup->status;
    uint64_t checksum = 1 + (uint64_t)crc32c(0, backup->options.hook, strlen(backup->options.hook));
    status->has_hook = backup->options.hook[0] != '\0';
    if (!status->has_hook) {
        status->unsent = 0;
        return;
    }
    if (status->hook_checksum == 0) {
        import_legacy_uploads(status, folder);
    } else if (status->hook_checksum != checksum) {
        LOG_INFO(backup->log,
                 "the upload command (--exec) has changed; uploading all backup files again");
        uploads_fini(&status->uploads);
        status->uploaded = (struct changefile_point){0};
    }
    status->hook_checksum = checksum;
}

/* Sets the size budget. --initial-max-size is ignored for an existing backup that has no budget, because a
 * deployment tool cannot always distinguish an installation from an upgrade. */
static void reconcile_budget(struct backup *backup, const struct backup_folder *folder)
{
    struct backup_space *space = &backup->status.space;
    uint64_t max_size = backup->options.max_size;
    if (max_size != 0 && backup->options.is_max_size_initial && space->max_size == 0 &&
        folder->all_count > 0) {
        LOG_INFO(backup->log, "ignoring --initial-max-size, because the existing backup has no "
                              "size budget; use --max-size to set one");
        max_size = 0;
    }
    backup->inherited_bytes = max_size == space->max_size ? space->size : 0;
    *space = (struct backup_space){.max_size = max_size};
}

static const struct backup_file *newest_changes(const struct backup_folder *folder)
{
    const struct backup_file *newest = NULL;
    for (size_t i = 0; i < folder->count; i++) {
        const struct backup_file *file = &folder->files[i];
        if (!file->is_snapshot && (newest == NULL || file->last >= newest->last)) {
            newest = file;
        }
    }
    return newest;
}

/* Returns the reason why the newest timeline cannot be continued, or NULL. */
static const char *why_not_resumable(const struct backup_status *status,
                                     struct backup_folder *folder)
{
    if (folder->count == 0) {
        return "the directory has no backup files";
    }
    /* The status knows of a newer timeline, or of uploaded revisions after the last file. Recording those revisions
     * again could give the off-site copy two versions of them. */
    if (status->timeline > folder->timeline ||
        uploads_after(&status->uploads, folder->timeline, backup_folder_last(folder)) != NULL) {
        return "the newest files are missing from the directory";
    }
    return backup_check_newest(folder, 0, (struct changefile_point){0}, NULL, NULL) == ERR_OK
               ? NULL
               : "the directory lacks files that are needed to verify the cluster's history";
}

/* Initializes `backup` from the newest snapshot, and sets where recording resumes and when the next snapshot is due. */
static FALLIBLE read_newest(struct backup *backup, struct backup_folder *folder,
                            struct backup_resume *out, struct errbuf *why)
{
    const struct backup_file *snapshot = backup_folder_newest_snapshot(folder);
    const struct backup_file *changes = newest_changes(folder);
    struct backup_status *status = &backup->status;
    struct backup_snapshot_info info;
    TRY(backup_snapshot_read_info(folder->disk, backup_folder_path(folder, snapshot), &info, why));
    backup->database_bytes = info.size;
    backup->auth = info.auth;
    backup->snapshot_index = info.index;
    backup->recorded_compaction = info.compact_revision;
    /* The changes are compressed, so this is a lower bound. */
    backup->restore_bytes = info.size;
    for (const struct backup_file *file = folder->files; file < folder->files + folder->count;
         file++) {
        backup->restore_bytes += file->last > snapshot->last ? file->size : 0;
    }
    status->snapshot = (struct changefile_point){.revision = snapshot->last, .ms = snapshot->ms};
    /* Resume after the newest change file. Without one, resume at the snapshot, or at the covered revision if that
     * is earlier: after a crash the snapshot may be ahead of the changes, and the off-site copy can still need
     * those. */
    int64_t covered = status->covered.revision;
    out->from = covered > 0 && covered < snapshot->last ? covered : snapshot->last;
    if (changes != NULL) {
        struct changefile_record end;
        TRY(changefile_read_end(folder->disk, backup_folder_path(folder, changes), &end, why));
        out->from = changes->last;
        out->checksum = end.checksum;
        status->cluster_id = end.origin.cluster_id;
    }
    int64_t age_ms = backup__now(backup) - snapshot->ms;
    uint64_t age_ns = age_ms < 0 ? 0 : (uint64_t)age_ms * NS_PER_MS;
    out->wait_ns = age_ns < backup->options.snapshot_ns ? backup->options.snapshot_ns - age_ns : 0;
    return ERR_OK;
}

/* Sets how far the current and the earlier timelines reach (backup/ends.h). status.json counts too, so that a new
 * timeline does not hide files that were lost while the service was down. */
static void find_ends(struct backup *backup, struct backup_folder *folder)
{
    const struct backup_end reported = backup_end_of_status(&backup->status);
    backup->end = backup_end_of_folder(folder);
    if (reported.timeline > folder->timeline) {
        backup->end = reported;
    } else if (reported.timeline == folder->timeline) {
        backup_end_extend(&backup->end, reported);
    } else {
        backup_ends_add(&backup->ended, reported);
    }
    backup_ends_collect(&backup->ended, folder, backup->end.timeline);
}

static void choose_resume_position(struct backup *backup, struct backup_folder *folder,
                                   struct backup_resume *out)
{
    struct backup_status *status = &backup->status;
    struct errbuf why = {{0}};
    *out = (struct backup_resume){.new_timeline_reason = why_not_resumable(status, folder)};
    if (status->timeline < folder->timeline) {
        /* The service was killed before it reported its new timeline, or status.json was lost. */
        status->timeline = folder->timeline;
        status->cluster_id = 0;
        status->covered = status->snapshot = status->uploaded = (struct changefile_point){0};
    }
    if (out->new_timeline_reason == NULL && read_newest(backup, folder, out, &why) != ERR_OK) {
        out->new_timeline_reason = arena_printf(&backup->arena, "%s", why.text);
    }
    if (out->new_timeline_reason == NULL && status->covered.revision > backup_folder_last(folder)) {
        LOG_ERROR(backup->log,
                  "the newest incremental backup files are missing from the backup directory; "
                  "fetching their "
                  "revisions from the cluster again",
                  log_i64("after-revision", out->from));
    }
}

FALLIBLE backup_resume_read(struct backup *backup, struct backup_resume *out, struct errbuf *why)
{
    struct backup_folder folder;
    struct file_info info;
    enum err err = backup_status_read(backup->env->disk, backup->options.path, &backup->arena,
                                      &backup->status, why);
    if (err != ERR_OK && err != ERR_NOT_FOUND) {
        LOG_WARN(
            backup->log,
            "cannot read the backup status file; treating all backup files as not yet uploaded",
            log_error(why->text));
    }
    TRY(disk_stat(backup->env->disk, backup->options.path, &info, why));
    TRY(backup_folder_open_with_sent(backup->env->disk, backup->options.path, &folder, why));
    find_ends(backup, &folder);
    choose_resume_position(backup, &folder, out);
    /* A copied directory starts a new timeline: the original may have uploaded later revisions, of a history that
     * the cluster has since left. */
    if (out->new_timeline_reason == NULL && backup->options.hook[0] != '\0' &&
        folder.timeline != 0 && backup->status.inode != info.inode) {
        out->new_timeline_reason = "the backup directory is a copy, or has lost its status file";
    } else {
        backup->status.inode = info.inode;
    }
    out->inode = info.inode;
    reconcile_upload_command(backup, &folder);
    reconcile_budget(backup, &folder);
    backup_folder_fini(&folder);
    return ERR_OK;
}
