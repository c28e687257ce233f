/* The command `etcdctl snapshot`. */
#include "programs/etcdctl/commands.h"

#include "backup/store.h"
#include "cli/humanize.h"
#include "client/download.h"
#include "programs/common/output/progress.h"
#include "programs/etcdutl/utl_priv.h"
#include "storage/bolt/bolt.h"

#include <inttypes.h>

struct save {
    struct download download;
    struct progress progress;
    bool is_over;
};

static void on_save_progress(struct download *download, uint64_t done, uint64_t total)
{
    progress_show(&CONTAINER_OF(download, struct save, download)->progress, done, total);
}

static void on_save_progress_end(struct download *download)
{
    progress_end(&CONTAINER_OF(download, struct save, download)->progress);
}

static void on_saved(struct download *download)
{
    CONTAINER_OF(download, struct save, download)->is_over = true;
}

static int save_failed(struct ctl *ctl, const char *part, const struct errbuf *why)
{
    (void)!disk_unlink(ctl->env->disk, part, NULL);
    return ctl__fail_text(ctl, CTL_INTERRUPTED, slice_str(why->text));
}

/* Go's %v of the list of endpoints. */
static int not_one_endpoint(struct ctl *ctl)
{
    struct buf list = {0};
    for (size_t i = 0; i < ctl->options.endpoint_count; i++) {
        buf_printf(&list, "%s%s", i == 0 ? "" : " ", ctl->options.endpoints[i]);
    }
    int code = ctl__fail(ctl, CTL_INTERRUPTED,
                         "snapshot must be requested to one selected node, not multiple [%s]",
                         buf_cstr(&list));
    buf_fini(&list);
    return code;
}

static int save(struct ctl *ctl, const char *path, mono_ns deadline)
{
    struct disk *disk = ctl->env->disk;
    struct errbuf why = {{0}};
    struct buf size = {0};
    struct save save = {.download = {.env = ctl->env,
                                     .loop = ctl->loop,
                                     .client = ctl->client,
                                     .log = &ctl->log,
                                     .deadline = deadline,
                                     .retries = 100, /* as clientv3 */
                                     .progress = on_save_progress,
                                     .progress_end = on_save_progress_end,
                                     .done = on_saved},
                        .progress = {.ctl = ctl}};
    struct download *download = &save.download;
    const char *part = arena_printf(&ctl->arena, "%s" BACKUP_PART, path);
    const char *endpoint = ctl->options.endpoints[0];
    mono_ns began = env_now_mono(ctl->env);
    if (disk_open(disk, part, FILE_READ | FILE_WRITE | FILE_CREATE | FILE_TRUNCATE, &download->file,
                  &why) != ERR_OK) {
        return ctl__fail(ctl, CTL_INTERRUPTED, "could not open %s (%s)", part, why.text);
    }
    LOG_INFO(&ctl->log, "created temporary db file", log_str("path", part));
    LOG_INFO(&ctl->log, "fetching snapshot", log_str("endpoint", endpoint));
    download_start(download);
    ctl__wait(ctl, &save.is_over);
    file_close(&download->file);
    if (download->has_failed) {
        return save_failed(ctl, part, &download->why);
    }
    /* The digest only covers the transfer, and not every server verifies the pages that it sends. */
    struct errbuf problem;
    enum err err = bolt_check_file(disk, part, &problem);
    if (err == ERR_CORRUPT) {
        errf(&why, ERR_CORRUPT,
             "the snapshot from %s failed verification: %s; save a snapshot from another member",
             endpoint, problem.text);
        return save_failed(ctl, part, &why);
    }
    if (err != ERR_OK) { /* Some network file systems cannot lock or map a file. */
        LOG_WARN(&ctl->log, "cannot verify the pages of the snapshot; only its digest was verified",
                 log_str("path", part), log_error(problem.text));
    }
    humanize_bytes(download->digest.size, &size);
    LOG_INFO(&ctl->log, "fetched snapshot", log_str("endpoint", endpoint),
             log_str("size", buf_cstr(&size)),
             log_duration("took", (int64_t)(env_now_mono(ctl->env) - began)),
             log_str("etcd-version", download->version));
    buf_fini(&size);
    if (backup_store_part(disk, part, path, &why) != ERR_OK) {
        return save_failed(ctl, part, &why);
    }
    LOG_INFO(&ctl->log, "saved", log_str("path", path));
    buf_printf(&ctl->out, "Snapshot saved at %s\n", path);
    if (download->version[0] != '\0') {
        buf_printf(&ctl->out, "Server version %s\n", download->version);
    }
    return CTL_OK;
}

/* Without a time limit a job that saves snapshots would wait for ever and not say what for. */
static void on_connection(void *ctx, const char *endpoint, bool is_connected, const char *why)
{
    struct ctl *ctl = ctx;
    if (!is_connected) {
        LOG_WARN(&ctl->log, "cannot connect to the etcd endpoint to download a snapshot; retrying",
                 log_str("endpoint", endpoint), log_error(why));
    }
}

/* Compatibility: no time limit unless --command-timeout is given. */
static int snapshot_save_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    if (pflag_narg(call->flags) != 1) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "snapshot save expects one argument");
    }
    int code = ctl__setup(ctl, call);
    if (code != CTL_OK) {
        return code;
    }
    if (ctl->options.endpoint_count != 1) {
        return not_one_endpoint(ctl);
    }
    ctl->options.on_connection = on_connection;
    ctl->options.connection_ctx = ctl;
    code = ctl__new_client(ctl, ctl->options.endpoints, 1, &ctl->client);
    if (code != CTL_OK) {
        return code;
    }
    const char *error = NULL;
    if (ctl__log_in(ctl, ctl->client, &error) != GRPC_OK) {
        return ctl__fail(ctl, CTL_INTERRUPTED, "%s",
                         error); /* upstream's status for any failed save */
    }
    bool is_limited = pflag_changed(call->flags, "command-timeout");
    return save(ctl, pflag_arg(call->flags, 0), is_limited ? ctl__deadline(ctl) : UINT64_MAX);
}

static void deprecated(struct ctl *ctl, const char *command)
{
    buf_printf(&ctl->err, "Deprecated: Use `etcdutl %s` instead.\n\n", command);
}

static int snapshot_status_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    deprecated(ctl, "snapshot status");
    int code = ctl__setup(ctl, call);
    return code == CTL_OK ? utl__status(ctl, call, false) : code;
}

static int snapshot_restore_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    deprecated(ctl, "snapshot restore");
    int code = ctl__setup(ctl, call);
    return code == CTL_OK ? utl__restore(ctl, call) : code;
}

/* status and restore as until 3.5: the word is in too many scripts. */
static const struct command snapshot_commands[] = {
    {.name = "restore",
     .use = "restore <filename> [options]",
     .summary =
         "Restores a snapshot to a new data directory (deprecated: use etcdutl snapshot restore)",
     .example = "etcdctl snapshot restore backup.db --data-dir new.etcd",
     .long_text = utl__restore_long,
     .flags = utl__restore_flags,
     .flag_count = UTL_RESTORE_FLAGS,
     .run = snapshot_restore_run},
    {.name = "save",
     .use = "save <filename>",
     .summary = "Saves a snapshot of one member's database to a file",
     .example = "etcdctl snapshot save backup.db",
     .run = snapshot_save_run},
    {.name = "status",
     .use = "status <filename>",
     .summary = "Prints the status of a snapshot file (deprecated: use etcdutl snapshot status)",
     .example = "etcdctl snapshot status backup.db -w table",
     .long_text = "The simple format prints these comma-separated fields: hash, revision, total "
                  "keys, total size.",
     .run = snapshot_status_run},
};

const struct command ctl__snapshot_command = {
    .name = "snapshot",
    .group = GROUP_CLUSTER,
    .use = "snapshot <subcommand>",
    .surplus = COMMAND_SURPLUS_REFUSED,
    .summary = "Manages snapshots",
    CHILDREN(snapshot_commands),
};
