/* The command `etcdctl snapshot`. */
#include "programs/etcdctl/commands.h"

#include "cli/humanize.h"
#include "cli/staged_file.h"
#include "client/download.h"
#include "env/posix/tools/posix_output.h"
#include "programs/common/outcome.h"
#include "programs/common/output/progress.h"
#include "programs/etcdctl/snapshot/barrier.h"
#include "programs/etcdutl/utl_priv.h"
#include "storage/bolt/bolt.h"

/* Behind a proxy, the first download may come from a follower that is a moment behind the member that served the read. */
#define DOWNLOAD_TRIES 2

struct save {
    struct ctl *ctl;
    mono_ns deadline;
    bool must_be_current;
    struct barrier barrier;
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

static FALLIBLE download_to(struct save *save, struct file *file, struct errbuf *why)
{
    struct ctl *ctl = save->ctl;
    save->is_over = false;
    save->progress = (struct progress){.ctl = ctl};
    save->download =
        (struct download){.env = ctl->env,
                          .loop = ctl->loop,
                          .client = ctl->client,
                          .log = &ctl->log,
                          .file = file,
                          .deadline = save->deadline,
                          .silence_ns = save->deadline == UINT64_MAX ? DOWNLOAD_SILENCE_NS : 0,
                          .retries = 100, /* as clientv3 */
                          .progress = on_save_progress,
                          .progress_end = on_save_progress_end,
                          .done = on_saved};
    download_start(&save->download);
    ctl__wait(ctl, &save->is_over);
    return save->download.has_failed ? errf(why, ERR_IO, "%s", save->download.why.text) : ERR_OK;
}

/* A new file replaces no earlier snapshot, so it may receive an unconfirmed one. Recovery playbooks such as kubespray's
 * rely on that: they save the surviving member's data after the quorum is lost. */
static FALLIBLE begin_fetching(struct save *save, bool is_new_file, struct errbuf *why)
{
    struct ctl *ctl = save->ctl;
    LOG_INFO(&ctl->log, "fetching snapshot", log_str("endpoint", ctl->options.endpoints[0]));
    return save->must_be_current
               ? barrier_pass(ctl, save->deadline, is_new_file, &save->barrier, why)
               : ERR_OK;
}

static void log_fetched(const struct save *save, mono_ns began)
{
    struct ctl *ctl = save->ctl;
    struct buf size = {0};
    humanize_bytes(save->download.digest.size, &size);
    LOG_INFO(&ctl->log, "fetched snapshot", log_str("endpoint", ctl->options.endpoints[0]),
             log_str("size", buf_cstr(&size)),
             log_duration("took", (int64_t)(env_now_mono(ctl->env) - began)),
             log_str("etcd-version", save->download.version));
    buf_fini(&size);
}

/* The digest only covers the transfer, and not every server verifies the pages that it sends. */
static FALLIBLE check_pages(struct ctl *ctl, const char *path, struct errbuf *why)
{
    struct errbuf problem;
    enum err err = bolt_check_file(ctl->env->disk, path, &problem);
    if (err == ERR_CORRUPT) {
        return errf(
            why, ERR_CORRUPT,
            "the snapshot from %s failed verification: %s; save a snapshot from another member",
            ctl->options.endpoints[0], problem.text);
    }
    if (err != ERR_OK) { /* Some network file systems cannot lock or map a file. */
        LOG_WARN(&ctl->log, "cannot verify the pages of the snapshot; only its digest was verified",
                 log_str("path", path), log_error(problem.text));
    }
    return ERR_OK;
}

static FALLIBLE stage(struct save *save, struct staged_file *staged, const char *path,
                      struct errbuf *why)
{
    struct ctl *ctl = save->ctl;
    struct errbuf cause;
    enum err err = staged_file_open(staged, ctl->env, path, &cause);
    if (err != ERR_OK) {
        return errf(why, err, "could not open %s (%s)", path, cause.text);
    }
    LOG_INFO(&ctl->log, "created temporary db file", log_str("path", staged->temporary));
    if (save->barrier.revision == 0) {
        TRY(begin_fetching(save, !disk_exists(ctl->env->disk, path), why));
    }
    TRY(download_to(save, staged->file, why));
    TRY(staged_file_seal(staged, why));
    TRY(check_pages(ctl, staged->temporary, why));
    return save->must_be_current && save->barrier.failure == NULL
               ? barrier_check_file(ctl, &save->barrier, staged->temporary, why)
               : ERR_OK;
}

static FALLIBLE publish(const struct save *save, struct staged_file *staged, struct errbuf *why)
{
    if (save->barrier.failure == NULL) {
        return staged_file_publish(staged, STAGED_REPLACE, why);
    }
    enum err err = staged_file_publish(staged, STAGED_EXCLUSIVE_ATOMIC, why);
    if (err != ERR_OK) {
        return err_wrap(why, err,
                        "cannot save an unconfirmed snapshot as a new file (choose another path, "
                        "or add --consistency=s)");
    }
    outcome_omit(save->ctl,
                 "the snapshot is unconfirmed, and may lack acknowledged writes: a linearizable "
                 "read failed (%s)",
                 save->barrier.failure);
    outcome_accept_omissions(save->ctl); /* Compatibility: upstream exits with 0. */
    return ERR_OK;
}

static FALLIBLE save_to_file(struct save *save, const char *path, struct errbuf *why)
{
    mono_ns began = env_now_mono(save->ctl->env);
    enum err err = ERR_OK;
    bool is_behind = true;
    for (int i = 0; i < DOWNLOAD_TRIES && is_behind; i++) {
        struct staged_file staged;
        err = stage(save, &staged, path, why);
        is_behind = err == ERR_AGAIN && save->barrier.revision != 0;
        if (err == ERR_OK) {
            log_fetched(save, began);
            err = publish(save, &staged, why);
        }
        staged_file_close(&staged);
    }
    return err;
}

static FALLIBLE save_to_stream(struct save *save, struct file *stream, struct errbuf *why)
{
    mono_ns began = env_now_mono(save->ctl->env);
    TRY(begin_fetching(save, false, why));
    if (save->barrier.revision != 0) {
        TRY(barrier_check_member(save->ctl, &save->barrier, why));
    }
    TRY(download_to(save, stream, why));
    TRY(save->must_be_current ? barrier_check_member(save->ctl, &save->barrier, why) : ERR_OK);
    log_fetched(save, began);
    return file_sync(stream, why);
}

/* Without a time limit a job that saves snapshots would wait for ever and not say what for. */
static void on_connection(void *ctx, const char *endpoint, bool is_connected, const char *why)
{
    struct ctl *ctl = ctx;
    if (!is_connected && ctl->hints == NULL) { /* A terminal gets one notice instead. */
        LOG_WARN(&ctl->log, "cannot connect to the etcd endpoint to download a snapshot; retrying",
                 log_str("endpoint", endpoint), log_error(why));
    }
}

static int connect_to_member(struct ctl *ctl, const struct command_call *call)
{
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
    const char *error = NULL;
    if (code == CTL_OK && ctl__log_in(ctl, ctl->client, &error) != GRPC_OK) {
        /* This is upstream's status for any failed save. */
        return ctl__fail(ctl, CTL_INTERRUPTED, "%s", error);
    }
    return code;
}

/* The further second lets the download report its own timeout first. */
static void limit_stream(const struct pflag_set *flags)
{
    int64_t seconds = pflag_i64(flags, "command-timeout") / (int64_t)NS_PER_SEC + 2;
    if (pflag_changed(flags, "command-timeout") && seconds > 0 && seconds < INT32_MAX) {
        posix_output_limit_time((unsigned)seconds, CTL_INTERRUPTED);
    }
}

/* Compatibility: no limit on the total time unless --command-timeout is given. */
static int save_to(const struct command_call *call, const struct posix_output *output,
                   bool must_be_current)
{
    struct ctl *ctl = ctl_of(call);
    const char *path = pflag_arg(call->flags, 0);
    struct errbuf why = {{0}};
    int code = connect_to_member(ctl, call);
    if (code != CTL_OK) {
        return code;
    }
    if (output->stream != NULL) {
        limit_stream(call->flags); /* The limit may have come from the environment by now. */
    }
    struct save save = {
        .ctl = ctl,
        .deadline = pflag_changed(call->flags, "command-timeout") ? ctl__deadline(ctl) : UINT64_MAX,
        .must_be_current = must_be_current};
    enum err err = output->stream != NULL ? save_to_stream(&save, output->stream, &why)
                                          : save_to_file(&save, output->path, &why);
    if (err != ERR_OK) {
        return ctl__fail_text(ctl, CTL_INTERRUPTED, slice_str(why.text));
    }
    LOG_INFO(&ctl->log, "saved", log_str("path", path));
    buf_printf(&ctl->out, "Snapshot saved at %s\n", path);
    if (save.download.version[0] != '\0') {
        buf_printf(&ctl->out, "Server version %s\n", save.download.version);
    }
    return CTL_OK;
}

static int snapshot_save_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    struct buf problem = {0};
    bool is_serializable = false;
    if (pflag_narg(call->flags) != 1) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "snapshot save expects one argument");
    }
    int code = kv_op_consistency(pflag_str(call->flags, "consistency"), &is_serializable, &problem);
    if (code != CTL_OK) {
        return ctl__fail_buf(ctl, code, &problem);
    }
    /* The output comes first: a prompt for the password must not reach a stream, and the reader of a named pipe must
     * see its end if the save fails. */
    const char *path = pflag_arg(call->flags, 0);
    struct posix_output output;
    struct errbuf why;
    limit_stream(call->flags);
    enum err err = posix_output_open(path, &output, &why);
    posix_output_limit_time(0, 0);
    code = err == ERR_OK
               ? save_to(call, &output, !is_serializable)
               : ctl__fail(ctl, CTL_INTERRUPTED, "could not open %s (%s)", path, why.text);
    posix_output_close(&output);
    return code;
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

static const struct pflag_spec save_flags[] = {
    {"consistency", 0, PFLAG_STRING, "l",
     "l: replace a file or stream only if the snapshot is confirmed to be current; s: save "
     "whatever the member has",
     (const char *const[]){"l", "s", NULL}},
};

/* status and restore as until 3.5: the word is in too many scripts. */
static const struct command snapshot_commands[] = {
    {.name = "restore",
     .use = "restore <filename> [options]",
     .summary =
         "Restores a snapshot to a new data directory (deprecated: use etcdutl snapshot restore)",
     .example = "etcdctl snapshot restore --from backup.db --data-dir new.etcd",
     .long_text = utl__restore_long,
     .flags = utl__restore_flags,
     .flag_count = UTL_RESTORE_FLAGS,
     .run = snapshot_restore_run},
    {.name = "save",
     .use = "save <filename>",
     .summary = "Saves a snapshot of one member's database to a file",
     .example = "etcdctl snapshot save backup.db",
     .long_text =
         "The file is replaced only by a complete, verified and current snapshot. If the member\n"
         "cannot confirm that, as without a quorum, its data is saved only to a new file, with a\n"
         "warning. A pipe, a device or standard output ('-' or /dev/stdout) is written to\n"
         "directly, and messages then go to standard error. Without --command-timeout, the\n"
         "command waits for a connection forever, and for data for two minutes.",
     FLAGS(save_flags),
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
