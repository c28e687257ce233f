#include "programs/etcdctl/backup/backup_trial.h"

#include "backup/ends.h"
#include "offline/restore.h"
#include "programs/common/restore_point.h"

#include <inttypes.h>

/* The revision that selects the newest state, as in struct restore_point_request. */
#define NEWEST 0

/* Callback of restore_point_try(): restores the selected snapshot and changes into trials->data_dir, and deletes the
 * result. */
static enum err restore_and_discard(const void *ctx, struct restore_point *point,
                                    struct errbuf *why)
{
    const struct backup_trials *trials = ctx;
    struct ctl *ctl = trials->ctl;
    struct backup_findings findings = {0};
    struct restore_id id = {0};
    const struct restore_options options = {
        .env = ctl->env,
        .log = &ctl->log,
        .snapshot_path = backup_folder_path(&point->folder, point->chain.snapshot),
        .folder = &point->folder,
        .chain = &point->chain,
        .revision = point->revision,
        .findings = &findings,
        .needs_users = point->request->needs_users,
        .id = &id,
        .data_dir = trials->data_dir,
        .name = "default",
        .peer_urls = "http://localhost:2380",
        .initial_cluster = "default=http://localhost:2380",
        .initial_cluster_token = "etcd-cluster",
        .chooses_revision = true,
        .mark_compacted = true,
        .is_temporary = true,
        .progress = trials->progress,
        .ctx = trials->ctx,
    };
    enum log_level level = log_level_get(ctl->log_core);
    log_level_set(ctl->log_core, LOG_LEVEL_ERROR);
    enum err err = restore_run(&options, why);
    log_level_set(ctl->log_core, level);
    disk_remove_tree(ctl->env->disk, trials->data_dir);
    buf_fini(&findings.default_ttl_leases);
    if (err == ERR_OK) {
        trials->on_restored(trials->ctx, point->chain.snapshot);
    }
    return err;
}

static struct restore_point_request request_for(const struct backup_trials *trials,
                                                const char *timeline, int64_t revision)
{
    return (struct restore_point_request){.use = RESTORE_POINT_RESTORE,
                                          .directory = trials->directory,
                                          .timeline = timeline,
                                          .revision = revision,
                                          .time = "",
                                          .needs_users = true};
}

static void report_failure(const struct backup_trials *trials, const char *what, enum err err,
                           const struct errbuf *why)
{
    const char *message = arena_printf(&trials->ctl->arena, "%s fails: %s", what, why->text);
    trials->on_failed(trials->ctx, err, message);
}

/* Returns the revision to restore in order to test the first snapshot after revision `after`: the highest one that
 * its change files reach before the following snapshot. Returns NEWEST if no snapshot follows. */
static int64_t next_trial_revision(struct backup_folder *folder, int64_t after)
{
    const struct backup_file *snapshot = NULL;
    for (const struct backup_file *file = folder->files; file < folder->files + folder->count;
         file++) {
        if (!file->is_snapshot || file->last <= after) {
            continue;
        }
        if (snapshot != NULL && file->last > snapshot->last) {
            struct backup_chain chain;
            backup_chain_from(folder, snapshot->last, file->last - 1, &chain);
            return chain.last < file->last ? chain.last : file->last - 1;
        }
        snapshot = file;
    }
    return NEWEST;
}

/* Returns true if the selected timeline has a snapshot, or should have one. A timeline that was abandoned before its
 * first snapshot, or whose snapshots have expired, has nothing to restore. */
static bool is_restore_expected(struct backup_folder *folder)
{
    const struct backup_status none = {0};
    return backup_folder_newest_snapshot(folder) != NULL ||
           backup_end_expected(folder, &none).snapshot.revision != 0;
}

/* Runs the trial for the first snapshot after revision `after`, and stores the revision that it tried. Returns false
 * if the attempt failed while the files changed, and must be repeated; otherwise a failure is reported. */
static bool attempt_next_trial(const struct backup_trials *trials, uint64_t timeline, int64_t after,
                               bool is_last_try, int64_t *revision_out)
{
    char id[BACKUP_TIMELINE_LEN + 1];
    struct errbuf why = {{0}};
    struct backup_folder folder;
    *revision_out = NEWEST;
    enum err err = backup_folder_open(trials->ctl->env->disk, trials->directory, &folder, &why);
    if (err == ERR_OK && backup_folder_select(&folder, timeline) && is_restore_expected(&folder)) {
        *revision_out = next_trial_revision(&folder, after);
        const struct restore_point_request request =
            request_for(trials, backup_timeline_text(timeline, id), *revision_out);
        err = restore_point_try(trials->ctl->env, &request, restore_and_discard, trials, &why);
    }
    bool is_final = err == ERR_OK || is_last_try || !backup_folder_is_outdated(&folder);
    backup_folder_fini(&folder);
    if (err != ERR_OK && is_final) {
        report_failure(trials,
                       *revision_out == NEWEST
                           ? "the restore of the newest state"
                           : arena_printf(&trials->ctl->arena, "the restore of revision %" PRId64,
                                          *revision_out),
                       err, &why);
    }
    return is_final;
}

/* Runs one trial per snapshot, oldest first. Each trial lists the directory again, because a running service merges
 * and expires files meanwhile. */
void backup_trials_run(const struct backup_trials *trials, uint64_t timeline)
{
    int64_t revision = 0;
    do {
        int64_t after = revision;
        int tries = 1;
        while (
            !attempt_next_trial(trials, timeline, after, tries == BACKUP_READ_TRIES, &revision)) {
            tries++;
        }
    } while (revision != NEWEST);
}

void backup_trials_check_default(const struct backup_trials *trials)
{
    struct errbuf why = {{0}};
    const struct restore_point_request request = request_for(trials, "", NEWEST);
    enum err err = restore_point_check(trials->ctl->env, &request, &why);
    if (err != ERR_OK) {
        report_failure(trials, "a restore without --timeline", err, &why);
    }
}
