/* A maintenance pass is one job on the upkeep thread. It lists the directory, and then:
 *
 *   1. deletes files that have expired, were merged, or are uploaded under --delete-sent
 *   2. frees space for the next snapshot (volume.c)
 *   3. merges small change files
 *   4. validates the next file to upload
 *
 * A step that merges files or sets a corrupt one aside returns ERR_AGAIN, and the job starts over with a new
 * listing. Back on the loop, on_done() checks for lost files, and offers the next file to the hook, which is the
 * upload command of --exec. "Unsent" means not yet uploaded. */
#include "programs/backup_service/upkeep.h"

#include "backup/merge.h"
#include "backup/sent.h"
#include "programs/backup_service/volume.h"

#define CORRUPT_SUFFIX ".corrupt"
/* A merge that fails on a full disk takes the remaining space from new change files for a moment. */
#define MERGE_PAUSE_NS (60 * NS_PER_SEC)
/* After the wall clock has jumped, the ages of files may be wrong. No file expires for this long then, or for --keep
 * if that is shorter. */
#define CLOCK_JUMP_PAUSE_MS INT64_C(3600000)

struct upkeep {
    struct backup *backup;
    struct timer timer;
    struct job job;
    bool is_running;
    bool is_pass_pending; /* another pass is due: files have changed */
    mono_ns merge_due;    /* no merge starts before this time */
    /* The job owns the following while is_running. */
    bool has_hook;
    bool deletes_sent;
    bool may_have_sent_files; /* NAME.sent files (backup/sent.h) may be left to prune */
    bool may_expire;
    bool may_merge;
    bool may_upload;              /* the hook waits for a file, so the job validates the next one */
    struct backup_file hook_file; /* the hook's last file, which it may still be reading */
    struct uploads uploads;
    struct retention_clock clock;
    uint64_t timeline;
    int64_t stored_revision;          /* the timeline's files must reach it; 0: no check */
    struct changefile_point snapshot; /* the timeline's newest one */
    int64_t merged_revision;          /* its change files are merged up to here */
    struct backup_folder folder;
    struct volume volume;
    uint64_t deleted;       /* files that this job has deleted, other than by merging */
    struct buf corruptions; /* a struct errbuf for each file that it has set aside */
    bool is_listed;
    bool has_merge_failed;
    enum err err;
    struct errbuf why;
};

/* Returns the position in folder->all of the first file that waits for its upload, or all_count. */
static size_t first_unsent(const struct backup_folder *folder, const struct uploads *uploads)
{
    size_t i = 0;
    while (i < folder->all_count && uploads_has(uploads, &folder->all[i])) {
        i++;
    }
    return i;
}

/* ---- deleting -------------------------------------------------------------------------------- */

/* For --delete-sent: marks the uploaded files for deletion, except for the newest snapshot and the current
 * timeline's newest change file. */
static void mark_uploaded_for_deletion(const struct upkeep *upkeep,
                                       const struct backup_folder *folder, bool *to_delete)
{
    bool has_snapshot = false;
    bool has_changes = false;
    for (size_t i = folder->all_count; i-- > 0;) {
        const struct backup_file *file = &folder->all[i];
        bool *has_newer = file->is_snapshot ? &has_snapshot : &has_changes;
        bool is_superseded =
            *has_newer || (!file->is_snapshot && file->timeline != upkeep->timeline);
        *has_newer = *has_newer || !to_delete[i];
        to_delete[i] = to_delete[i] || (is_superseded && uploads_has(&upkeep->uploads, file));
    }
}

/* Step 1. Files from the first unsent one on do not expire. to_delete[i] marks folder->all[i]; the last loop clears
 * the marks of the files that it could not delete, so that those stay in the listing. */
static FALLIBLE delete_unneeded(struct upkeep *upkeep, struct backup_folder *folder,
                                struct errbuf *why)
{
    bool *to_delete = arena_zalloc(&folder->arena, folder->all_count * sizeof(to_delete[0]));
    size_t protected =
        upkeep->has_hook ? first_unsent(folder, &upkeep->uploads) : folder->all_count;
    enum err result = ERR_OK;
    struct ledger *ledger = volume_ledger(&upkeep->volume, folder);
    const struct backup_file *expired_before = NULL;
    if (upkeep->may_expire) {
        expired_before = retention_choose(&upkeep->backup->options.retention, folder->all,
                                          folder->all_count, protected, upkeep->clock, to_delete);
    }
    /* Record the revision up to which changes are deleted on purpose (the "horizon" of backup/ledger.h), so that
     * they are not reported as lost. */
    if (upkeep->deletes_sent) {
        TRY(ledger_move_horizon(ledger, folder, folder->timeline, INT64_MAX, why));
    } else if (expired_before != NULL) {
        TRY(ledger_move_horizon(ledger, folder, expired_before->timeline, expired_before->last,
                                why));
    }
    /* Mark the change files that a merged file contains. */
    for (bool has_timeline = backup_folder_select_first(folder); has_timeline;
         has_timeline = backup_folder_select_next(folder)) {
        for (const struct backup_file *file = folder->files; file < folder->files + folder->count;
             file++) {
            to_delete[file - folder->all] =
                to_delete[file - folder->all] || merge_is_redundant(folder, file);
        }
    }
    if (upkeep->deletes_sent) {
        mark_uploaded_for_deletion(upkeep, folder, to_delete);
    }
    /* Older files are deleted first, so that a crash in between leaves no gap. */
    for (size_t i = 0; i < folder->all_count; i++) {
        const struct backup_file *file = &folder->all[i];
        bool is_in_use =
            backup_file_is_same(file, &upkeep->hook_file) && !uploads_has(&upkeep->uploads, file);
        enum err err = ERR_OK;
        if (to_delete[i] && !is_in_use) {
            err = upkeep->deletes_sent
                      ? backup_sent_remove(folder, file, why)
                      : disk_unlink(folder->disk, backup_folder_path(folder, file), why);
        }
        to_delete[i] = to_delete[i] && !is_in_use && (err == ERR_OK || err == ERR_NOT_FOUND);
        upkeep->deleted += to_delete[i];
        result = err == ERR_OK || err == ERR_NOT_FOUND ? result : err;
    }
    backup_folder_forget(folder, to_delete);
    return result;
}

/* ---- merging --------------------------------------------------------------------------------- */

/* Returns the name of the file that must not be merged, or NULL: the unsent file that the hook last got, or else the
 * next one to upload. A failed upload may have left a partial copy, which only a retry under the same name replaces. */
static const char *pinned_name(const struct upkeep *upkeep, const struct backup_folder *folder)
{
    size_t first = upkeep->has_hook ? first_unsent(folder, &upkeep->uploads) : folder->all_count;
    for (size_t i = first; i < folder->all_count; i++) {
        const struct backup_file *file = &folder->all[i];
        if (backup_file_is_same(file, &upkeep->hook_file) && !uploads_has(&upkeep->uploads, file)) {
            return file->name;
        }
    }
    return first < folder->all_count ? folder->all[first].name : NULL;
}

/* Renames a corrupt file. It then counts as lost, and a new snapshot repairs the chain. */
static FALLIBLE quarantine(struct upkeep *upkeep, struct errbuf *why)
{
    struct backup_folder *folder = &upkeep->folder;
    const char *path = backup_folder_path(folder, folder->unreadable);
    buf_append(&upkeep->corruptions, why, sizeof(*why));
    return disk_rename(folder->disk, path, arena_printf(&folder->arena, "%s" CORRUPT_SUFFIX, path),
                       why);
}

/* Frees space for the next snapshot. Returns ERR_AGAIN if it has quarantined a corrupt file. */
static FALLIBLE make_room(struct upkeep *upkeep, struct errbuf *why)
{
    enum err err =
        volume_make_room(&upkeep->volume, upkeep->backup, &upkeep->folder, upkeep->clock, why);
    if (err != ERR_CORRUPT || upkeep->folder.unreadable == NULL) {
        return err;
    }
    TRY(quarantine(upkeep, why));
    return ERR_AGAIN;
}

/* Step 3: performs at most one merge. Returns ERR_AGAIN if it has changed the directory. */
static FALLIBLE merge_once(struct upkeep *upkeep, struct errbuf *why)
{
    struct backup_folder *folder = &upkeep->folder;
    struct merge merge;
    backup_folder_select(folder, upkeep->timeline);
    if (!upkeep->may_merge || upkeep->has_merge_failed ||
        !merge_choose(folder, upkeep->merged_revision, pinned_name(upkeep, folder),
                      upkeep->volume.merge_bytes, &merge)) {
        return ERR_OK;
    }
    int64_t last = merge.files[merge.count - 1]->last;
    enum err err = merge_run(folder, &merge, why);
    if (err == ERR_OK) {
        upkeep->merged_revision = MAX(last, upkeep->merged_revision);
    } else if (folder->unreadable != NULL) {
        err = quarantine(upkeep, why);
    }
    upkeep->has_merge_failed = err != ERR_OK;
    return err == ERR_OK ? ERR_AGAIN : err;
}

/* ---- uploading ------------------------------------------------------------------------------- */

/* Step 4: verifies the next file to upload, so that a corrupt one neither counts as uploaded nor replaces a good
 * off-site copy. Returns ERR_AGAIN if it has set the file aside. */
static FALLIBLE validate_next(struct upkeep *upkeep, struct errbuf *why)
{
    struct backup_folder *folder = &upkeep->folder;
    struct changefile_record end;
    size_t next = first_unsent(folder, &upkeep->uploads);
    if (next == folder->all_count) {
        return ERR_OK;
    }
    const struct backup_file *file = &folder->all[next];
    const char *path = backup_folder_path(folder, file);
    enum err err = file->is_snapshot ? backup_snapshot_check(folder->disk, path, NULL, why)
                                     : changefile_read_end(folder->disk, path, &end, why);
    if (err == ERR_OK && !file->is_snapshot && end.point.revision != file->last) {
        err = errf(why, ERR_CORRUPT, "%s: the file is truncated", path);
    }
    if (err != ERR_CORRUPT) {
        return err;
    }
    folder->unreadable = file;
    TRY(quarantine(upkeep, why));
    return ERR_AGAIN;
}

static void run_job(struct job *job)
{
    struct upkeep *upkeep = CONTAINER_OF(job, struct upkeep, job);
    const struct backup *backup = upkeep->backup;
    do {
        backup_folder_fini(&upkeep->folder);
        upkeep->err = backup_folder_open(backup->env->disk, backup->options.path, &upkeep->folder,
                                         &upkeep->why);
        upkeep->is_listed = upkeep->err == ERR_OK;
        upkeep->err = upkeep->is_listed ? delete_unneeded(upkeep, &upkeep->folder, &upkeep->why)
                                        : upkeep->err;
        upkeep->err = upkeep->err == ERR_OK ? make_room(upkeep, &upkeep->why) : upkeep->err;
        upkeep->err = upkeep->err == ERR_OK ? merge_once(upkeep, &upkeep->why) : upkeep->err;
        /* Uploads continue after a failure above: on a full disk they let files expire. */
        if (upkeep->is_listed && upkeep->may_upload && upkeep->err != ERR_AGAIN) {
            struct errbuf why = {{0}};
            enum err err = validate_next(upkeep, &why);
            upkeep->err = err == ERR_OK ? upkeep->err : err;
            upkeep->why = err == ERR_OK ? upkeep->why : why;
        }
    } while (upkeep->err == ERR_AGAIN);
    if (upkeep->is_listed && (upkeep->deletes_sent || upkeep->may_have_sent_files)) {
        enum err err = backup_sent_prune(upkeep->folder.disk, backup->options.path,
                                         &upkeep->may_have_sent_files,
                                         upkeep->err == ERR_OK ? &upkeep->why : NULL);
        upkeep->err = upkeep->err == ERR_OK ? err : upkeep->err;
    }
}

/* ---- the result ------------------------------------------------------------------------------ */

/* The job cannot log, because the log belongs to the loop's thread. */
static void log_corruptions(struct upkeep *upkeep)
{
    for (size_t offset = 0; offset < upkeep->corruptions.len; offset += sizeof(struct errbuf)) {
        struct errbuf why;
        memcpy(&why, upkeep->corruptions.data + offset, sizeof(why));
        LOG_ERROR(
            upkeep->backup->log,
            "setting a corrupt backup file aside by renaming it with the suffix " CORRUPT_SUFFIX,
            log_error(why.text));
    }
    buf_reset(&upkeep->corruptions);
}

/* Reports EVENT_FILES_LOST if the files no longer lead from the newest snapshot to the stored revision. Skips the
 * check if the timeline or the snapshot has changed since the job began, or if a repair is already pending. */
static void check_chain(struct upkeep *upkeep)
{
    struct backup *backup = upkeep->backup;
    const struct backup_status *status = &backup->status;
    struct errbuf why = {{0}};
    if (upkeep->stored_revision == 0 || upkeep->timeline != status->timeline ||
        backup->required_snapshot_revision != 0 || upkeep->snapshot.ms != status->snapshot.ms ||
        backup->is_stopping) {
        return;
    }
    backup_folder_select(&upkeep->folder, upkeep->timeline);
    if (backup_check_newest(&upkeep->folder, upkeep->stored_revision, upkeep->snapshot,
                            status->deletes_sent ? &status->uploads : NULL, &why) != ERR_OK) {
        int64_t last = backup_folder_last(&upkeep->folder);
        backup__report(backup,
                       (struct backup_event){.kind = EVENT_FILES_LOST,
                                             .why = why.text,
                                             .revision = MAX(last, upkeep->stored_revision)});
    }
}

/* Counts the unsent files, and offers the oldest to the hook: that is the order in which a restore needs them. */
static void offer_next(struct upkeep *upkeep)
{
    struct backup *backup = upkeep->backup;
    struct backup_status *status = &backup->status;
    const struct backup_folder *folder = &upkeep->folder;
    size_t first = first_unsent(folder, &status->uploads);
    status->unsent = 0;
    for (size_t i = first; i < folder->all_count; i++) {
        status->unsent += !uploads_has(&status->uploads, &folder->all[i]);
    }
    if (first == folder->all_count) {
        backup__set_trouble(backup, TROUBLE_HOOK, NULL);
    } else if (upkeep->may_upload) {
        backup__report(
            backup, (struct backup_event){.kind = EVENT_UPLOAD_DUE, .file = &folder->all[first]});
    }
}

static void on_done(struct job *job)
{
    struct upkeep *upkeep = CONTAINER_OF(job, struct upkeep, job);
    struct backup *backup = upkeep->backup;
    struct loop *loop = backup->loop;
    upkeep->is_running = false;
    log_corruptions(upkeep);
    volume_report(&upkeep->volume, backup);
    backup->files_deleted += upkeep->deleted;
    upkeep->deleted = 0;
    /* Clear the trouble only after a pass that was allowed to merge. During the pause after a failed merge, a pass
     * succeeds without showing that the cause is gone. */
    if (upkeep->err != ERR_OK || upkeep->may_merge) {
        backup__set_trouble(backup, TROUBLE_FOLDER,
                            upkeep->err == ERR_OK ? NULL : upkeep->why.text);
    }
    if (upkeep->has_merge_failed) {
        upkeep->merge_due = loop_now(loop) + MERGE_PAUSE_NS;
    }
    if (upkeep->is_listed && backup->upkeep_executor != NULL) {
        check_chain(upkeep);
        uploads_prune(&backup->status.uploads, &upkeep->folder);
        if (backup->status.has_hook) {
            offer_next(upkeep);
        }
    }
    backup_folder_fini(&upkeep->folder);
    if (upkeep->is_pass_pending) {
        backup__signal(backup, EVENT_UPKEEP_DUE);
    }
}

/* ---- life cycle ------------------------------------------------------------------------------ */

static bool is_past_clock_jump_pause(const struct backup *backup, mono_ns now)
{
    int64_t keep_ms = backup->options.retention.all_ms;
    int64_t pause_ms = MIN(keep_ms, CLOCK_JUMP_PAUSE_MS);
    return backup->clock_steps == 0 || now >= backup->stepped + (uint64_t)pause_ms * NS_PER_MS;
}

void upkeep_begin(struct upkeep *upkeep, int64_t stored_revision, bool may_upload,
                  const struct backup_file *hook_file)
{
    struct backup *backup = upkeep->backup;
    const struct backup_status *status = &backup->status;
    upkeep->is_pass_pending = upkeep->is_running;
    if (upkeep->is_running || backup->upkeep_executor == NULL) {
        return;
    }
    upkeep->clock.now_ms = backup__now(backup);
    mono_ns now = env_now_mono(backup->env);
    mono_ns steady_since = backup->clock_steps == 0 ? backup->started : backup->stepped;
    upkeep->clock.uptime_ms = (int64_t)((now - steady_since) / NS_PER_MS);
    upkeep->clock.is_thinned = upkeep->volume.has_thinned && backup->clock_steps == 0;
    upkeep->may_expire = is_past_clock_jump_pause(backup, now);
    upkeep->may_merge = now >= upkeep->merge_due && !backup->is_stopping;
    upkeep->has_merge_failed = false;
    upkeep->has_hook = status->has_hook;
    upkeep->deletes_sent = status->deletes_sent;
    upkeep->may_upload = status->has_hook && may_upload;
    upkeep->hook_file = *hook_file;
    const struct backup_file none = {0};
    upkeep->volume.thinning.uploading =
        uploads_has(&status->uploads, hook_file) ? none : *hook_file;
    upkeep->volume.thinning.uploads = status->has_hook ? &upkeep->uploads : NULL;
    volume_prepare(&upkeep->volume, backup);
    uploads_copy(&status->uploads, &upkeep->uploads);
    upkeep->merged_revision = upkeep->timeline == status->timeline ? upkeep->merged_revision : 0;
    upkeep->timeline = status->timeline;
    upkeep->snapshot = status->snapshot;
    upkeep->stored_revision = stored_revision;
    upkeep->is_running = true;
    executor_submit(backup->upkeep_executor, &upkeep->job);
}

bool upkeep_is_idle(const struct upkeep *upkeep)
{
    return !upkeep->is_running;
}

/* Requests a pass periodically. On a full disk no new file arrives that would trigger one. */
static void on_timer(struct timer *timer)
{
    struct upkeep *upkeep = CONTAINER_OF(timer, struct upkeep, timer);
    struct loop *loop = upkeep->backup->loop;
    if (!upkeep->backup->is_stopping) {
        backup__signal(upkeep->backup, EVENT_UPKEEP_DUE);
        timer_start(loop, timer, loop_now(loop) + BACKUP_SLOW_POLLS * upkeep->backup->poll_ns);
    }
}

struct upkeep *upkeep_new(struct backup *backup)
{
    struct upkeep *upkeep = NEW(struct upkeep);
    upkeep->backup = backup;
    upkeep->may_have_sent_files = true;
    upkeep->job = (struct job){.run = run_job, .done = on_done};
    timer_init(&upkeep->timer, on_timer);
    timer_start(backup->loop, &upkeep->timer, loop_now(backup->loop));
    return upkeep;
}

void upkeep_free(struct upkeep **upkeep)
{
    if (*upkeep != NULL) {
        ASSERT(!(*upkeep)->is_running);
        timer_stop((*upkeep)->backup->loop, &(*upkeep)->timer);
        uploads_fini(&(*upkeep)->uploads);
        volume_fini(&(*upkeep)->volume);
        buf_fini(&(*upkeep)->corruptions);
        mem_free(*upkeep);
        *upkeep = NULL;
    }
}
