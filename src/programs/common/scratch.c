#include "programs/common/scratch.h"

#include "cli/environment.h"
#include "programs/common/outcome.h"

#include <inttypes.h>
#include <stdlib.h>

static void remove_and_exit(int signum, void *arg)
{
    struct ctl *ctl = arg;
    scratch_remove(ctl, ctl->scratch);
    exit(128 + signum); /* A shell reports a signal in the same way. */
}

static void on_interrupt(int signum, void *arg)
{
    const struct ctl *ctl = arg;
    if (!ctl->catches_interrupt) {
        remove_and_exit(signum, arg);
    }
}

static const char *new_path(struct ctl *ctl, const char *prefix)
{
    return arena_printf(&ctl->arena, "%s-%016" PRIx64, prefix, env_random_u64(ctl->env));
}

const char *scratch_parent(const struct ctl *ctl)
{
    const char *directory = environment_get(ctl->environment, "TMPDIR");
    return directory[0] == '\0' ? "/var/tmp" : directory;
}

FALLIBLE scratch_make(struct ctl *ctl, const char **out, struct errbuf *why)
{
    const struct terminal *terminal = ctl->terminal;
    const char *prefix = arena_printf(&ctl->arena, "%s/etcdctl", scratch_parent(ctl));
    /* Install the signal handlers with the first directory only. */
    if (terminal->on_interrupt != NULL && ctl->scratch == NULL) {
        terminal->on_interrupt(terminal->ctx, ctl->env, on_interrupt, ctl);
    }
    if (terminal->on_other_signal != NULL && ctl->scratch == NULL) {
        terminal->on_other_signal(terminal->ctx, ctl->env, remove_and_exit, ctl);
    }
    ctl->scratch = new_path(ctl, prefix);
    TRY(disk_mkdir(ctl->env->disk, ctl->scratch, 0700, why));
    /* Keep the directory's data in unlinked files, so that none remains after a crash. */
    if (terminal->hide_files != NULL && !terminal->hide_files(ctl->env, ctl->scratch)) {
        outcome_note(ctl,
                     "cannot use unlinked files, which need /proc. If this command is "
                     "killed, delete the copy of the database in %s.",
                     ctl->scratch);
        ctl__flush(ctl);
    }
    *out = ctl->scratch;
    return ERR_OK;
}

FALLIBLE scratch_make_beside(struct ctl *ctl, const char *path, const char **out,
                             struct errbuf *why)
{
    size_t len = strlen(path);
    while (len > 1 && path[len - 1] == '/') {
        len--;
    }
    const char *directory = new_path(ctl, arena_strndup(&ctl->arena, path, len));
    TRY(disk_mkdir_all(ctl->env->disk, directory, 0700, why));
    if (ctl->terminal->remove_after_exit != NULL && !ctl->terminal->remove_after_exit(directory)) {
        outcome_note(ctl,
                     "cannot start a process to clean up. If this command is killed, "
                     "delete %s.",
                     directory);
        ctl__flush(ctl);
    }
    *out = directory;
    return ERR_OK;
}

void scratch_remove(struct ctl *ctl, const char *path)
{
    disk_remove_tree(ctl->env->disk, path);
}
