/* The v2 command backup, which works on a data directory without a server. */
#include "programs/etcdctl_v2/ctl2_priv.h"

#include "offline/backup.h"

static void log_line(void *ctx, enum log_level, struct slice line)
{
    struct ctl2 *ctl = ctx;
    buf_append_slice(&ctl->err, line);
    ctl2__flush(ctl);
}

static int64_t log_clock(void *ctx)
{
    struct ctl2 *ctl = ctx;
    return env_now_wall(ctl->env);
}

static const char *path_or_null(const struct urfave_call *call, const char *flag)
{
    const char *path = urfave_str(call, flag);
    return path[0] == 0 ? NULL : path;
}

int ctl2__backup_run(const struct urfave_call *call)
{
    struct ctl2 *ctl = ctl2_of(call);
    struct errbuf why = {""};
    const struct log_options log_options = {
        .level = LOG_LEVEL_INFO,
        .format = LOG_FORMAT_JSON,
        .local_time = true,
        .clock = log_clock,
        .clock_ctx = ctl,
        .sinks = {{.fn = log_line, .ctx = ctl}},
        .sink_count = 1,
    };
    struct log_core *core = log_core_new(&log_options);
    struct log log = log_handle(core, NULL);
    const struct backup_options options = {
        .env = ctl->env,
        .log = &log,
        .data_dir = urfave_str(call, "data-dir"),
        .wal_dir = path_or_null(call, "wal-dir"),
        .backup_dir = urfave_str(call, "backup-dir"),
        .backup_wal_dir = path_or_null(call, "backup-wal-dir"),
        .with_v3 = urfave_bool(call, "with-v3"),
    };
    enum err err = backup_run(&options, &why);
    log_core_free(&core);
    return err == ERR_OK ? CTL2_OK : ctl2__fail_plain(ctl, "%s", why.text);
}
