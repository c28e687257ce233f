/* The command `etcdctl backup run`: its flags, its start and its shutdown. */
#include "programs/backup_service/backup_priv.h"

#include "backup/store.h"
#include "client/namespace_probe.h"
#include "programs/common/input/time_text.h"
#include "programs/etcdctl/backup/backup_commands.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#define POLL_MIN_NS (50 * NS_PER_MS)
#define POLL_MAX_NS NS_PER_SEC
/* At shutdown, writing and uploading the last files may take this long. */
#define STOP_NS (10 * NS_PER_SEC)
/* NTP slews the clock by far less between two readings. */
#define CLOCK_STEP_MS 2000
#define LOCK "lock"

struct run {
    struct backup backup;
    struct file *lock;
    struct timer stop;
    bool is_over; /* the shutdown waits no longer */
};

int64_t backup__now(struct backup *backup)
{
    struct env *env = backup->ctl->env;
    mono_ns mono = env_now_mono(env);
    int64_t now = env_now_wall(env) / (int64_t)NS_PER_MS;
    int64_t offset = now - (int64_t)(mono / NS_PER_MS);
    int64_t step = offset - backup->clock_offset_ms;
    if (backup->started == 0) {
        backup->started = mono;
    } else if (step > CLOCK_STEP_MS || step < -CLOCK_STEP_MS) {
        LOG_WARN(&backup->ctl->log,
                 "the system clock has jumped; the deletion of old backup files is paused as a "
                 "precaution",
                 log_i64("step-seconds", step / 1000));
        backup->clock_steps++;
        backup->stepped = mono;
    }
    backup->clock_offset_ms = offset;
    return now;
}

void backup__refuse(struct backup *backup, const char *format, ...)
{
    struct errbuf sentence;
    va_list args;
    va_start(args, format);
    vsnprintf(sentence.text, sizeof(sentence.text), format, args);
    va_end(args);
    backup->code = ctl__fail(backup->ctl, CTL_ERROR, "%s", sentence.text);
}

static FALLIBLE open_folder(struct run *run, struct backup_resume *out, struct errbuf *why)
{
    struct backup *backup = &run->backup;
    struct disk *disk = backup->ctl->env->disk;
    const char *lock = arena_printf(&backup->ctl->arena, "%s/" LOCK, backup->path);
    TRY(disk_mkdir_all(disk, backup->path, 0700, why));
    TRY(disk_open(disk, lock, FILE_READ | FILE_WRITE | FILE_CREATE, &run->lock, why));
    enum err err = file_lock(run->lock, FILE_LOCK_FLOCK_EXCLUSIVE, why);
    if (err == ERR_LOCKED) {
        return errf(why, err, "another `etcdctl backup run` process is already writing to %s",
                    backup->path);
    }
    TRY(err);
    TRY(backup_delete_parts(disk, backup->path, why));
    return backup_resume_read(backup, out, why);
}

/* ---- shutdown -------------------------------------------------------------------------------- */

static void on_interrupt(int signum, void *arg)
{
    struct run *run = arg;
    UNUSED(signum);
    run->is_over = run->backup.is_stopping; /* the second one does not wait */
    run->backup.is_stopping = true;
}

static void on_late(struct timer *timer)
{
    CONTAINER_OF(timer, struct run, stop)->is_over = true;
}

/* The proof gets half of the time for the shutdown. If it fails, the next run records those changes again. */
static void finish_proof(struct run *run)
{
    struct backup *backup = &run->backup;
    struct loop *loop = backup->ctl->loop;
    mono_ns deadline = loop_now(loop) + STOP_NS / 2;
    while (!run->is_over && loop_now(loop) < deadline && backup->needed == 0 &&
           recorder_is_holding(backup->recorder)) {
        recorder_audit_now(backup->recorder);
        loop_turn(loop, true);
    }
    prover_cancel(backup->prover);
}

static void finish_files(struct run *run)
{
    struct backup *backup = &run->backup;
    recorder_stop(backup->recorder);
    while (!run->is_over && !recorder_is_idle(backup->recorder)) {
        loop_turn(backup->ctl->loop, true);
    }
    if (!recorder_is_idle(backup->recorder)) {
        backup__refuse(backup, "the changes after revision %" PRId64 " could not be written to %s",
                       recorder_stored(backup->recorder), backup->path);
    }
}

/* What is not uploaded by the deadline, or after a failure, is uploaded by the next run. */
static void finish_uploads(struct run *run)
{
    struct backup *backup = &run->backup;
    struct backup_file ignored;
    hook_hurry(backup->hook_runner);
    upkeep_begin(backup->upkeep);
    while (!run->is_over && backup->status.has_hook &&
           (!upkeep_is_idle(backup->upkeep) || hook_is_running(backup->hook_runner, &ignored) ||
            snapshots_is_storing(backup->snapshots))) {
        loop_turn(backup->ctl->loop, true);
    }
    hook_abort(backup->hook_runner);
    while (hook_is_running(backup->hook_runner, &ignored)) {
        loop_turn(backup->ctl->loop, true);
    }
    if (backup->status.unsent > 0) {
        LOG_WARN(&backup->ctl->log,
                 "the backup service is stopping with files not yet uploaded by --exec; it will "
                 "upload them at its next start",
                 log_u64("files", backup->status.unsent));
    }
}

static void shut_down(struct run *run)
{
    struct backup *backup = &run->backup;
    struct loop *loop = backup->ctl->loop;
    backup->is_stopping = true;
    snapshots_cancel(backup->snapshots);
    timer_start(loop, &run->stop, env_now_mono(backup->ctl->env) + STOP_NS);
    finish_proof(run);
    finish_files(run);
    finish_uploads(run);
    timer_stop(loop, &run->stop);
    reporter_write(backup->reporter);
    while (!reporter_is_idle(backup->reporter)) {
        loop_turn(loop, true);
    }
}

/* ---- the command ----------------------------------------------------------------------------- */

static void begin(struct run *run, const struct backup_resume *resume)
{
    struct backup *backup = &run->backup;
    struct env *env = backup->ctl->env;
    timer_init(&run->stop, on_late);
    backup->writer = env_executor_new(env, "changes", 1);
    backup->receiver = env_executor_new(env, "snapshots", 1);
    backup->keeper = env_executor_new(env, "upkeep", 1);
    backup->leases = leases_new(backup);
    backup->recorder = recorder_new(backup);
    backup->prover = prover_new(backup);
    backup->probes = probes_new(backup);
    backup->snapshots = snapshots_new(backup);
    backup->upkeep = upkeep_new(backup);
    backup->hook_runner = hook_runner_new(backup);
    backup->reporter = reporter_new(backup);
    backup->follower = follower_new(backup, resume);
}

static void end(struct run *run)
{
    struct backup *backup = &run->backup;
    struct executor *executors[] = {backup->writer, backup->receiver, backup->keeper};
    backup->writer = NULL;
    backup->receiver = NULL;
    backup->keeper = NULL;
    for (size_t i = 0; i < ARRAY_LEN(executors); i++) {
        executor_close(&executors[i]); /* waits for its jobs */
    }
    follower_free(&backup->follower);
    reporter_free(&backup->reporter);
    hook_runner_free(&backup->hook_runner);
    upkeep_free(&backup->upkeep);
    snapshots_free(&backup->snapshots);
    prover_free(&backup->prover);
    recorder_free(&backup->recorder);
    leases_free(&backup->leases);
    client_free(&backup->ctl->client); /* its remaining calls refer to the parts above */
    probes_free(&backup->probes);
    for (size_t i = 0; i < TROUBLE_COUNT; i++) {
        mem_free(backup->troubles[i]);
    }
}

static int serve(struct run *run, const struct backup_resume *resume, const char *metrics_address)
{
    struct backup *backup = &run->backup;
    struct ctl *ctl = backup->ctl;
    struct errbuf why = {{0}};
    begin(run, resume);
    if (ctl->terminal->on_interrupt != NULL) {
        ctl->terminal->on_interrupt(ctl->terminal->ctx, ctl->env, on_interrupt, run);
    }
    if (metrics_address[0] != '\0' &&
        reporter_listen(backup->reporter, metrics_address, &why) != ERR_OK) {
        backup__refuse(backup, "--listen-metrics: %s", why.text);
    }
    while (!backup->is_stopping && backup->code == CTL_OK) {
        loop_turn(ctl->loop, true);
    }
    shut_down(run);
    end(run);
    return backup->code;
}

/* --flush-interval and the retention flags accept 0, so they are not of type PFLAG_INTERVAL. */
static FALLIBLE read_durations(const struct pflag_set *flags, struct backup *out,
                               struct errbuf *why)
{
    static const char *const names[] = {"flush-interval", "keep", "keep-hourly", "keep-daily"};
    int64_t ns[ARRAY_LEN(names)];
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        enum err err = time_text_parse_duration(slice_str(pflag_str(flags, names[i])), &ns[i], why);
        if (err != ERR_OK) {
            return err_wrap(why, err, "--%s", names[i]);
        }
    }
    out->flush_ns = (uint64_t)ns[0];
    out->poll_ns = out->flush_ns < POLL_MIN_NS   ? POLL_MIN_NS
                   : out->flush_ns > POLL_MAX_NS ? POLL_MAX_NS
                                                 : out->flush_ns;
    out->snapshot_ns = (uint64_t)pflag_i64(flags, "snapshot-interval");
    out->hook_timeout_ns = (uint64_t)pflag_i64(flags, "exec-timeout");
    out->retention = (struct retention){.all_ms = ns[1] / (int64_t)NS_PER_MS,
                                        .hourly_ms = ns[2] / (int64_t)NS_PER_MS,
                                        .daily_ms = ns[3] / (int64_t)NS_PER_MS,
                                        .interval_ms = (int64_t)(out->snapshot_ns / NS_PER_MS)};
    return ERR_OK;
}

static FALLIBLE read_flags(const struct pflag_set *flags, struct backup *out, struct errbuf *why)
{
    out->path = pflag_str(flags, "to");
    out->hook = pflag_str(flags, "exec");
    if (pflag_narg(flags) > 0 || out->path[0] == '\0') {
        return errf(why, ERR_INVALID, "backup run takes no arguments, and requires --to=DIRECTORY");
    }
    if (out->hook[0] != '\0' && out->hook[strspn(out->hook, " \t\n")] == '\0') {
        return errf(why, ERR_INVALID, "--exec must not be blank");
    }
    if (pflag_bool(flags, "delete-sent") && out->hook[0] == '\0') {
        return errf(why, ERR_INVALID, "--delete-sent needs --exec");
    }
    return read_durations(flags, out, why);
}

int ctl__backup_run_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    struct errbuf why = {{0}};
    struct run run = {.backup = {.ctl = ctl}};
    struct backup_resume resume;
    /* The environment may set flags, so it is read first. */
    int code = ctl__setup(ctl, call);
    if (code != CTL_OK) {
        return code;
    }
    if (read_flags(call->flags, &run.backup, &why) != ERR_OK) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "%s", why.text);
    }
    ctl->options.log = NULL; /* the client would log every retry */
    if (open_folder(&run, &resume, &why) != ERR_OK) {
        code = ctl__fail(ctl, CTL_ERROR, "%s", why.text);
    } else {
        code =
            ctl__new_client(ctl, ctl->options.endpoints, ctl->options.endpoint_count, &ctl->client);
    }
    if (code == CTL_OK) {
        /* Behind a namespace, snapshots contain all keys, but the watch reports only some, under other names. */
        client_avoid_namespaces(ctl->client, &ctl->log);
        run.backup.status.deletes_sent = pflag_bool(call->flags, "delete-sent");
        code = serve(&run, &resume, pflag_str(call->flags, "listen-metrics"));
    }
    backup_status_fini(&run.backup.status);
    file_close(&run.lock);
    return code;
}
