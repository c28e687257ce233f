/* `etcdctl migrate` copies the v2 keys of a stopped member into its v3 store. It works on files, without a server. */
#include "programs/etcdctl/commands.h"

#include "env/posix/posix_process.h"
#include "offline/migrate.h"

static const char migrate_long[] = "Stop all members, run this command on each data directory, and "
                                   "restart them. Keys that begin with\n"
                                   "\"_\" and TTLs are not migrated. The v2 keys are kept.";

static const struct pflag_spec migrate_flags[] = {
    {"data-dir", 0, PFLAG_STRING, "",
     "data directory of a stopped member (default: the current directory)", NULL},
    {"wal-dir", 0, PFLAG_STRING, "", "WAL directory, if it is separate from the data directory",
     NULL},
    {"no-ttl", 0, PFLAG_BOOL, "false", "skip keys that have a TTL", NULL},
    {"transformer", 0, PFLAG_STRING, "",
     "program that converts v2 nodes (JSON) to v3 keys (length-prefixed mvccpb.KeyValue)", NULL},
};

struct transformer {
    struct ctl *ctl;
    const char *program;
};

/* Runs the transformer through a shell, which redirects its input and output to files. ctl__exec() provides no
 * input. */
static enum err run_transformer(void *ctx, const char *from, const char *to, struct errbuf *why)
{
    struct transformer *transformer = ctx;
    static const char *const no_variables[] = {NULL};
    const char *const argv[] = {
        "sh", "-c", "exec \"$0\" <\"$1\" >\"$2\"", transformer->program, from, to, NULL};
    const struct ctl_exec exec = {.argv = argv, .variables = no_variables};
    if (ctl__exec(transformer->ctl, &exec, why) == CTL_OK) {
        return ERR_OK;
    }
    buf_append_str(&transformer->ctl->out, "failed to transform keys\n");
    return ERR_IO;
}

/* Compatibility: without --data-dir, etcdctl 3.4 uses the current directory. */
static const char *data_dir(const struct command_call *call)
{
    const char *given = pflag_str(call->flags, "data-dir");
    return given[0] == 0 ? "." : given;
}

/* Fails without --data-dir, unless the current directory is a data directory: it has an entry `member`. */
static enum err require_data_dir(const struct command_call *call, struct buf *why)
{
    struct file_info info;
    struct errbuf ignored;
    if (pflag_str(call->flags, "data-dir")[0] != 0 ||
        disk_stat(ctl_of(call)->env->disk, "member", &info, &ignored) == ERR_OK) {
        return ERR_OK;
    }
    buf_append_str(why, "required flag(s) \"data-dir\" not set");
    return ERR_INVALID;
}

static int migrate_command_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    struct transformer transformer = {.ctl = ctl, .program = pflag_str(call->flags, "transformer")};
    const char *wal_dir = pflag_str(call->flags, "wal-dir");
    bool is_default = transformer.program[0] == 0;
    const struct migrate_options options = {
        .env = ctl->env,
        .data_dir = data_dir(call),
        .wal_dir = wal_dir[0] == 0 ? NULL : wal_dir,
        .skips_ttl = pflag_bool(call->flags, "no-ttl"),
        .transform = is_default ? NULL : run_transformer,
        .ctx = &transformer,
        .on_temporary = posix_unlink_on_signal,
    };
    size_t count = 0;
    struct errbuf why = {{0}};
    if (is_default) {
        buf_append_str(&ctl->out, "using default transformer\n");
    }
    if (migrate_run(&options, &count, &why) != ERR_OK) {
        return ctl__fail(ctl, CTL_ERROR, "%s", why.text);
    }
    buf_append_str(&ctl->out, "finished transforming keys\n");
    return CTL_OK;
}

const struct command ctl__migrate_command = {
    .name = "migrate",
    .use = "migrate [options]",
    .summary = "Copies keys of the v2 API into the v3 store of a stopped member",
    .example = "etcdctl migrate --data-dir /var/lib/etcd/default",
    .long_text = migrate_long,
    FLAGS(migrate_flags),
    .check_args = require_data_dir,
    .surplus = COMMAND_SURPLUS_WARNED,
    .run = migrate_command_run,
    .is_hidden = true, /* etcdctl 3.6 lacks it, so it must not appear in suggestions */
};
