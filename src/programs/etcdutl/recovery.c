#include "programs/etcdutl/recovery.h"

#include "env/posix/posix_process.h"
#include "offline/restore.h"
#include "programs/common/outcome.h"
#include "programs/common/output/progress.h"

#include <inttypes.h>

#define LABEL_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-"

int recovery_open(struct recovery *recovery, const struct command_call *call,
                  const char *const *arguments)
{
    struct ctl *ctl = ctl_of(call);
    struct errbuf why;
    *recovery = (struct recovery){.ctl = ctl, .flags = call->flags};
    if (recovery_host_open(&recovery->host, ctl->env, arguments, &why) != ERR_OK) {
        buf_append_slice(&ctl->err, buf_slice(&recovery->host.log));
        return ctl__fail(ctl, CTL_ERROR, "%s", why.text);
    }
    /* Show the warnings about settings that have no effect or an implausible value. */
    if (config_has_suspect_settings(recovery->host.config)) {
        buf_append_slice(&ctl->err, buf_slice(&recovery->host.log));
    }
    return CTL_OK;
}

int recovery_open_data(struct recovery *recovery)
{
    struct ctl *ctl = recovery->ctl;
    const struct config *config = recovery->host.config;
    struct errbuf why;
    if (data_swap_open(&recovery->swap, ctl->env->disk, config->data_dir, config->wal_dir, &why) !=
        ERR_OK) {
        return ctl__fail(ctl, CTL_ERROR, "%s", why.text);
    }
    if (recovery->swap.was_interrupted) {
        outcome_note(ctl, "an earlier run was interrupted; the old data is back in its place.");
    }
    return CTL_OK;
}

void recovery_close(struct recovery *recovery)
{
    posix_unlink_on_signal(NULL);
    member_replay_fini(&recovery->local);
    data_swap_close(&recovery->swap);
    recovery_host_close(&recovery->host);
}

FALLIBLE recovery_replay(struct recovery *recovery, struct errbuf *why)
{
    struct progress progress = {.ctl = recovery->ctl};
    const struct member_replay_options options = {.env = recovery->ctl->env,
                                                  .config = recovery->host.config,
                                                  .work_dir = recovery->swap.work_dir,
                                                  .progress = utl__show_progress,
                                                  .ctx = &progress};
    /* Delete the copy of the database if the command is interrupted. */
    posix_unlink_on_signal(
        arena_printf(&recovery->ctl->arena, "%s/" MEMBER_REPLAY_COPY, options.work_dir));
    enum err err = member_replay_run(&options, &recovery->local, why);
    progress_end(&progress);
    return err == ERR_NOSPACE
               ? err_wrap(why, err, "the data directory needs space for a second database")
               : err;
}

void recovery_report_local_warnings(struct recovery *recovery)
{
    for (size_t i = 0; i < recovery->local.warning_count; i++) {
        outcome_omit(recovery->ctl, "%s.", recovery->local.warnings[i].text);
    }
}

int recovery_restore(struct recovery *recovery, const struct recovery_restore *restore)
{
    struct ctl *ctl = recovery->ctl;
    bool is_local = restore->backup == NULL;
    const char *urls = "";
    const char *cluster = "";
    for (size_t i = 0; i < restore->peer_url_count; i++) {
        const char *comma = i == 0 ? "" : ",";
        urls = arena_printf(&ctl->arena, "%s%s%s", urls, comma, restore->peer_urls[i]);
        cluster = arena_printf(&ctl->arena, "%s%s%s=%s", cluster, comma, restore->name,
                               restore->peer_urls[i]);
    }
    const struct log no_log = {0};
    struct progress progress = {.ctl = ctl};
    struct restore_id id = {0};
    const struct restore_options options = {
        .env = ctl->env,
        .log = &no_log,
        .takes_snapshot = is_local,
        .v2 = is_local ? recovery->local.v2 : NULL,
        .clears_alarms = true,
        .id = &id,
        .data_dir = recovery->swap.new_data_dir,
        .wal_dir = recovery->swap.new_wal_dir,
        .name = restore->name,
        .peer_urls = urls,
        .initial_cluster = cluster,
        .initial_cluster_token = recovery->host.config->initial_cluster_token,
        .skip_hash_check = !is_local && pflag_bool(recovery->flags, "skip-hash-check"),
        .chooses_revision = true,
        .mark_compacted = true,
        .bump_base = restore->highest_revision,
        .progress = utl__show_progress,
        .ctx = &progress,
        .on_temporary = posix_unlink_on_signal,
    };
    return utl__restore_from(ctl, ctl->call, is_local ? recovery->local.database : restore->backup,
                             &options);
}

int recovery_commit(struct recovery *recovery, const char *prefix)
{
    struct ctl *ctl = recovery->ctl;
    struct errbuf why;
    const char *name = arena_printf(&ctl->arena, "%s-%" PRId64, prefix,
                                    env_now_wall(ctl->env) / (int64_t)NS_PER_MS);
    enum err err = data_swap_commit(&recovery->swap, name, &why);
    /* A swap that failed and could not be undone has changed the directory too. */
    if (err == ERR_OK || data_swap_is_pending(&recovery->swap)) {
        outcome_begin_changes(ctl);
    }
    return err == ERR_OK
               ? CTL_OK
               : ctl__fail(ctl, CTL_ERROR, "cannot put the new data in place: %s", why.text);
}

void recovery_report_old_data(struct recovery *recovery)
{
    struct ctl *ctl = recovery->ctl;
    struct data_swap *swap = &recovery->swap;
    struct errbuf why;
    /* Move a separate old WAL into the directory of the old data. */
    if (data_swap_gather(swap, &why) != ERR_OK) {
        outcome_note(ctl, "the old WAL stays in the WAL directory: %s.", why.text);
    }
    if (swap->old_data_dir != NULL) {
        buf_printf(&ctl->out, "The old data is in %s.\n", swap->old_data_dir);
    }
    if (swap->old_wal_dir != NULL) {
        buf_printf(&ctl->out, "The old WAL is in %s.\n", swap->old_wal_dir);
    }
}

bool recovery_flag_has(const struct recovery *recovery, const char *flag, const char *item)
{
    const struct pflag *found = pflag_find(recovery->flags, slice_str(flag));
    for (size_t i = 0; i < found->list.count; i++) {
        if (strcmp(found->list.items[i], item) == 0) {
            return true;
        }
    }
    return false;
}

const char *recovery_label(struct recovery *recovery, const char *name, member_id id)
{
    /* In --ignore, "backup" means the backup, so a member of that name goes by its ID. */
    bool is_plain =
        name[0] != 0 && name[strspn(name, LABEL_CHARACTERS)] == 0 && strcmp(name, "backup") != 0;
    return is_plain ? name : arena_printf(&recovery->ctl->arena, "%" PRIx64, id);
}
