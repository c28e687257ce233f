/* The command `etcdutl defrag`. */
#include "programs/etcdutl/utl_priv.h"

#include "env/posix/posix_process.h"
#include "programs/common/output/progress.h"
#include "storage/bolt/bolt_sync.h"

#include <inttypes.h>

static const struct pflag_spec defrag_flags[] = {
    {"data-dir", 0, PFLAG_STRING, "", "data directory of a stopped member (required)", NULL},
};

struct defrag_progress {
    struct progress bar;
    /* Path of the copy; NULL once it is registered for deletion on a signal. */
    const char *unregistered_path;
};

/* Shows the progress. The first call also registers the temporary file for deletion on a signal. That is safe only
 * now that the database is locked: earlier, the file could belong to another process. */
static void on_progress(void *ctx, uint64_t done, uint64_t total)
{
    struct defrag_progress *defrag_progress = ctx;
    if (defrag_progress->unregistered_path != NULL) {
        posix_unlink_on_signal(defrag_progress->unregistered_path);
        defrag_progress->unregistered_path = NULL;
    }
    utl__show_progress(&defrag_progress->bar, done, total);
}

static int defrag(struct ctl *ctl, const struct command_call *call)
{
    const char *data_dir = pflag_str(call->flags, "data-dir");
    struct errbuf why = {{0}};
    uint64_t before = 0;
    uint64_t after = 0;
    mono_ns began = env_now_mono(ctl->env);
    const char *path = arena_printf(&ctl->arena, "%s/member/snap/db", data_dir);
    struct defrag_progress defrag_progress = {
        .bar = {.ctl = ctl}, .unregistered_path = arena_printf(&ctl->arena, "%s.tmp.defrag", path)};
    const struct bolt_progress progress = {.show = on_progress, .ctx = &defrag_progress};
    struct utl_lock lock = utl__lock(ctl, call, path);
    enum err err = ERR_OK;
    /* While another process has the database locked, retry until --timeout. */
    do {
        err = bolt_sync_defrag(ctl->env->disk, path, &progress, &before, &after, &why);
    } while (utl__lock_is_awaited(&lock, err, &why));
    posix_unlink_on_signal(NULL);
    progress_end(&defrag_progress.bar);
    if (err == ERR_LOCKED) {
        errf(&why, err, "%s is in use; stop the server, or defragment it with etcdctl", path);
    }
    if (err != ERR_OK) {
        return ctl__fail(ctl, CTL_ERROR, "Failed to defragment etcd data[%s] (%s)", data_dir,
                         why.text);
    }
    LOG_INFO(&ctl->log, "finished defragmenting directory", log_str("path", path),
             log_i64("current-db-size-bytes-diff", (int64_t)after - (int64_t)before),
             log_u64("current-db-size-bytes", after),
             log_duration("took", (int64_t)(env_now_mono(ctl->env) - began)));
    return CTL_OK;
}

static int defrag_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    int code = utl__setup(ctl, call);
    return code == CTL_OK ? defrag(ctl, call) : code;
}

const struct command utl__defrag_command = {
    .name = "defrag",
    .use = "defrag",
    .summary = "Defragments a member's database, returning free space to the file system",
    .example = "etcdutl defrag --data-dir /var/lib/etcd/default",
    FLAGS(defrag_flags),
    .check_args = utl__needs_data_dir,
    .surplus = COMMAND_SURPLUS_WARNED,
    .run = defrag_run,
};
