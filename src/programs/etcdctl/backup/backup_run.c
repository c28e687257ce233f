/* The command `etcdctl backup run`: connects the backup service to the flags, the terminal and the signals. */
#include "programs/etcdctl/backup/backup_commands.h"

#include "base/text/duration.h"
#include "base/text/gotext.h"
#include "env/posix/posix_files.h"
#include "programs/backup_service/backup_service.h"
#include "programs/common/ctl.h"
#include "programs/common/input/time_text.h"

#define FOREVER_MS (INT64_MAX / GO_NS_PER_MS)
#define DAY_MS (24 * GO_NS_PER_HOUR / GO_NS_PER_MS)

struct run {
    struct ctl *ctl;
    struct backup_service *service;
    int code;
};

static void on_service_error(void *ctx, const char *message)
{
    struct run *run = ctx;
    run->code = ctl__fail(run->ctl, CTL_ERROR, "%s", message);
}

static int64_t free_bytes(void *, const char *path)
{
    return posix_free_bytes(path);
}

static void on_interrupt(int, void *arg)
{
    struct run *run = arg;
    if (run->service != NULL) {
        backup_service_stop(run->service);
    }
}

static void run_service_until_stopped(struct run *run)
{
    struct ctl *ctl = run->ctl;
    if (ctl->terminal->on_interrupt != NULL) {
        ctl->terminal->on_interrupt(ctl->terminal->ctx, ctl->env, on_interrupt, run);
    }
    backup_service_start(run->service, &ctl->client);
    while (backup_service_step(run->service)) {
        loop_turn(ctl->loop, true);
    }
}

/* Parses the duration flags. --flush-interval and the retention flags accept 0, so they are strings instead of
 * PFLAG_INTERVAL, and are parsed here. ns[i] is the value of names[i]. */
static FALLIBLE read_durations(const struct pflag_set *flags, struct backup_service_options *out,
                               struct errbuf *why)
{
    static const char *const names[] = {"flush-interval", "keep", "keep-hourly", "keep-daily"};
    int64_t ns[ARRAY_LEN(names)];
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        const char *text = pflag_str(flags, names[i]);
        if (i > 0 && strcmp(text, "forever") == 0) {
            /* For --keep (index 1), 0 means forever. For the other two, 0 means no snapshots. */
            ns[i] = i == 1 ? 0 : INT64_MAX;
            continue;
        }
        enum err err = i == 0 ? time_text_parse_duration(slice_str(text), &ns[i], why)
                              : duration_parse_retention(slice_str(text), &ns[i], why);
        if (err != ERR_OK) {
            return err_wrap(why, err, "--%s", names[i]);
        }
    }
    out->flush_ns = (uint64_t)ns[0];
    out->snapshot_ns = (uint64_t)pflag_i64(flags, "snapshot-interval");
    out->hook_timeout_ns = (uint64_t)pflag_i64(flags, "exec-timeout");
    out->retention = (struct retention){.all_ms = ns[1] / (int64_t)NS_PER_MS,
                                        .hourly_ms = ns[2] / (int64_t)NS_PER_MS,
                                        .daily_ms = ns[3] / (int64_t)NS_PER_MS,
                                        .interval_ms = (int64_t)(out->snapshot_ns / NS_PER_MS)};
    return ERR_OK;
}

static const char *period_text(struct arena *arena, int64_t ms)
{
    if (ms == FOREVER_MS) {
        return "forever";
    }
    struct buf text = {0};
    if (ms >= DAY_MS) {
        buf_printf(&text, "%lldd", (long long)(ms / DAY_MS));
    }
    if (ms == 0 || ms % DAY_MS != 0) {
        go_format_duration(ms % DAY_MS * GO_NS_PER_MS, &text);
    }
    const char *copy = arena_strndup(arena, buf_cstr(&text), text.len);
    buf_fini(&text);
    return copy;
}

/* Logs the periods as parsed, and warns of those that are probably mistakes. */
static void log_retention(struct ctl *ctl, const struct pflag_set *flags,
                          const struct retention *retention)
{
    static const char *const names[] = {"keep", "keep-hourly", "keep-daily"};
    bool is_keep_finite = retention->all_ms != 0;
    const int64_t ms[] = {is_keep_finite ? retention->all_ms : FOREVER_MS, retention->hourly_ms,
                          retention->daily_ms};
    struct arena *arena = &ctl->arena;
    size_t longest = 0;
    LOG_INFO(&ctl->log, "retention periods", log_str(names[0], period_text(arena, ms[0])),
             log_str(names[1], period_text(arena, ms[1])),
             log_str(names[2], period_text(arena, ms[2])));
    /* Each period should be at least as long as the longest one before it. */
    for (size_t i = 1; i < ARRAY_LEN(names); i++) {
        struct log_field flag = log_str("flag", arena_printf(arena, "--%s", names[i]));
        if (ms[i] >= ms[longest]) {
            longest = i;
        } else if (ms[i] == 0 && is_keep_finite) {
            LOG_WARN(
                &ctl->log,
                "a retention period of 0 deletes these snapshots when they are older than --keep; "
                "specify 'forever' to keep them",
                flag);
        } else if (ms[i] != 0 && (is_keep_finite || pflag_changed(flags, names[i]))) {
            LOG_WARN(&ctl->log,
                     "retention periods are out of order, so this one has no effect; note that m "
                     "is minutes and mo is months",
                     flag, log_str("shorter-than", arena_printf(arena, "--%s", names[longest])));
        }
    }
}

static FALLIBLE read_flags(const struct pflag_set *flags, struct backup_service_options *out,
                           struct errbuf *why)
{
    out->path = pflag_str(flags, "to");
    out->hook = pflag_str(flags, "exec");
    out->compresses = pflag_bool(flags, "compress");
    /* --initial-max-size applies only if --max-size is not set. */
    out->is_max_size_initial =
        !pflag_changed(flags, "max-size") && pflag_i64(flags, "max-size") == 0;
    out->max_size =
        (uint64_t)pflag_i64(flags, out->is_max_size_initial ? "initial-max-size" : "max-size");
    out->deletes_sent = pflag_bool(flags, "delete-sent");
    out->metrics_address = pflag_str(flags, "listen-metrics");
    if (pflag_narg(flags) > 0 || out->path[0] == '\0') {
        return errf(why, ERR_INVALID, "backup run takes no arguments, and requires --to=DIRECTORY");
    }
    if (out->hook[0] != '\0' && out->hook[strspn(out->hook, " \t\n")] == '\0') {
        return errf(why, ERR_INVALID, "--exec must not be blank");
    }
    if (out->deletes_sent && out->hook[0] == '\0') {
        return errf(why, ERR_INVALID, "--delete-sent needs --exec");
    }
    TRY(backup_check_local(out->path, why));
    return read_durations(flags, out, why);
}

int ctl__backup_run_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    struct errbuf why = {{0}};
    struct run run = {.ctl = ctl};
    /* The environment may set flags, so it is read first. */
    int code = ctl__setup(ctl, call);
    if (code != CTL_OK) {
        return code;
    }
    struct backup_service_options options = {.log = &ctl->log,
                                             .tls = ctl->options.tls,
                                             .wants_tls = ctl->options.wants_tls,
                                             .terminal = ctl->terminal,
                                             .environment = ctl->environment,
                                             .free_bytes = free_bytes,
                                             .on_error = on_service_error,
                                             .ctx = &run};
    if (read_flags(call->flags, &options, &why) != ERR_OK) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "%s", why.text);
    }
    log_retention(ctl, call->flags, &options.retention);
    /* A colon before the first slash suggests a remote location, such as host:path. */
    if (options.path[strcspn(options.path, ":/")] == ':') {
        LOG_WARN(&ctl->log, "--to is used as a local directory; use --exec to upload the backup",
                 log_str("path", options.path));
    }
    if (backup_service_open(ctl->env, ctl->loop, &options, &run.service, &why) != ERR_OK) {
        return ctl__fail(ctl, CTL_ERROR, "%s", why.text);
    }
    ctl->options.log = NULL; /* the client would log every retry */
    run.code =
        ctl__new_client(ctl, ctl->options.endpoints, ctl->options.endpoint_count, &ctl->client);
    if (run.code == CTL_OK) {
        run_service_until_stopped(&run);
    }
    backup_service_close(&run.service);
    return run.code;
}
