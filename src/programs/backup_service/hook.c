#include "programs/backup_service/hook.h"

/* The pause after a failure starts at one poll interval and doubles up to this many intervals. */
#define PAUSE_MAX_POLLS 60
/* The timeout grows with the file, so that a large snapshot can pass a link of 2 Mbit/s. */
#define BYTES_PER_SEC_MIN 250000
#define KILL_AFTER_NS (2 * NS_PER_SEC)

struct hook_runner {
    struct backup *backup;
    struct backup_file file; /* of the last run */
    struct timer retry;
    struct timer deadline;
    uint64_t pause_ns; /* before the retry after the next failure */
    int group;         /* the command's process group, while it runs */
    bool is_running;
    bool is_terminated; /* the command was sent SIGTERM */
    bool is_aborted;    /* by the shutdown: no further command runs */
};

/* Appends `text` quoted for a shell, as in 'it'\''s'. */
static void append_quoted(struct buf *out, const char *text)
{
    buf_append_byte(out, '\'');
    for (; *text != '\0'; text++) {
        if (*text == '\'') {
            buf_append_str(out, "'\\''");
        } else {
            buf_append_byte(out, (uint8_t)*text);
        }
    }
    buf_append_byte(out, '\'');
}

/* Expands {} to the file's path, and {name} to its name. */
static void make_command(const char *pattern, const char *path, const char *name, struct buf *out)
{
    static const char path_placeholder[] = "{}";
    static const char name_placeholder[] = "{name}";
    while (*pattern != '\0') {
        if (strncmp(pattern, path_placeholder, strlen(path_placeholder)) == 0) {
            append_quoted(out, path);
            pattern += strlen(path_placeholder);
        } else if (strncmp(pattern, name_placeholder, strlen(name_placeholder)) == 0) {
            append_quoted(out, name);
            pattern += strlen(name_placeholder);
        } else {
            buf_append_byte(out, (uint8_t)*pattern++);
        }
    }
}

/* Requests a maintenance pass, which offers the next file to upload again. */
static void on_retry(struct timer *timer)
{
    backup__signal(CONTAINER_OF(timer, struct hook_runner, retry)->backup, EVENT_UPKEEP_DUE);
}

static void schedule_retry(struct hook_runner *runner, const char *why)
{
    struct loop *loop = runner->backup->loop;
    backup__set_trouble(runner->backup, TROUBLE_HOOK, why);
    runner->backup->hook_failures++;
    timer_start(loop, &runner->retry, loop_now(loop) + runner->pause_ns);
    uint64_t max = PAUSE_MAX_POLLS * runner->backup->poll_ns;
    runner->pause_ns = MIN(2 * runner->pause_ns, max);
    backup__signal(runner->backup, EVENT_UPLOAD_FAILED);
}

/* Sends SIGTERM to the command's process group, and SIGKILL when it fires again after KILL_AFTER_NS. */
static void on_deadline(struct timer *timer)
{
    struct hook_runner *runner = CONTAINER_OF(timer, struct hook_runner, deadline);
    struct backup *backup = runner->backup;
    backup->options.terminal->stop_group(runner->group, runner->is_terminated);
    if (!runner->is_terminated) {
        runner->is_terminated = true;
        timer_start(backup->loop, timer, loop_now(backup->loop) + KILL_AFTER_NS);
    }
}

/* Records the file as uploaded if the command succeeded, and otherwise schedules a retry. */
static void on_command_exit(void *arg, int status, int signum)
{
    struct hook_runner *runner = arg;
    struct backup *backup = runner->backup;
    runner->is_running = false;
    timer_stop(backup->loop, &runner->deadline);
    if (runner->is_terminated) {
        backup->options.terminal->stop_group(runner->group,
                                             true); /* the shell's children may remain */
    }
    if (runner->is_terminated && runner->is_aborted) {
        return;
    }
    /* A command that handles SIGTERM may exit with 0 without having finished. */
    if (status != 0 || signum != 0 || runner->is_terminated) {
        char how[64] = "the command exceeded --exec-timeout";
        struct errbuf why;
        if (!runner->is_terminated) {
            backup->options.terminal->exit_text(status, signum, how, sizeof(how));
        }
        errf(&why, ERR_IO, "the command of --exec failed for revision %lld: %s",
             (long long)runner->file.last, how);
        schedule_retry(runner, why.text);
        return;
    }
    runner->pause_ns = backup->poll_ns;
    backup__set_trouble(backup, TROUBLE_HOOK, NULL);
    uploads_add(&backup->status.uploads, &runner->file);
    backup->status.unsent -= backup->status.unsent > 0;
    if (runner->file.is_snapshot) {
        backup->status.sent.ms = runner->file.ms;
    } else {
        backup->status.sent.revision = runner->file.last;
    }
    backup__signal(backup, EVENT_UPLOADED);
}

bool hook_is_ready(const struct hook_runner *runner)
{
    return !runner->is_running && !timer_running(&runner->retry) && !runner->is_aborted;
}

void hook_offer(struct hook_runner *runner, const struct backup_file *file)
{
    struct backup *backup = runner->backup;
    if (!hook_is_ready(runner)) {
        return;
    }
    struct buf path = {0};
    struct buf command = {0};
    struct errbuf why = {{0}};
    buf_printf(&path, "%s/%s", backup->options.path, file->name);
    make_command(backup->options.hook, buf_cstr(&path), file->name, &command);
    const char *const argv[] = {"sh", "-c", buf_cstr(&command), NULL};
    const struct terminal_process process = {.argv = argv,
                                             .environment = backup->options.environment,
                                             .done = on_command_exit,
                                             .arg = runner,
                                             .group_out = &runner->group};
    runner->file = *file;
    runner->file.name = NULL; /* the listing owns it */
    runner->is_running = true;
    runner->is_terminated = false;
    if (backup->options.terminal->run(backup->options.terminal->ctx, backup->env, &process, &why) !=
        ERR_OK) {
        runner->is_running = false;
        schedule_retry(runner, why.text);
    } else {
        timer_start(backup->loop, &runner->deadline,
                    loop_now(backup->loop) + backup->options.hook_timeout_ns +
                        file->size / BYTES_PER_SEC_MIN * NS_PER_SEC);
    }
    buf_fini(&path);
    buf_fini(&command);
}

bool hook_is_running(const struct hook_runner *runner)
{
    return runner->is_running;
}

const struct backup_file *hook_last_file(const struct hook_runner *runner)
{
    return &runner->file;
}

void hook_skip_retry_pause(struct hook_runner *runner)
{
    timer_stop(runner->backup->loop, &runner->retry);
}

void hook_abort(struct hook_runner *runner)
{
    runner->is_aborted = true;
    if (runner->is_running && !runner->is_terminated) {
        on_deadline(&runner->deadline);
    }
}

struct hook_runner *hook_runner_new(struct backup *backup)
{
    struct hook_runner *runner = NEW(struct hook_runner);
    runner->backup = backup;
    runner->pause_ns = backup->poll_ns;
    timer_init(&runner->retry, on_retry);
    timer_init(&runner->deadline, on_deadline);
    return runner;
}

void hook_runner_free(struct hook_runner **runner)
{
    if (*runner != NULL) {
        ASSERT(!(*runner)->is_running);
        timer_stop((*runner)->backup->loop, &(*runner)->retry);
        mem_free(*runner);
        *runner = NULL;
    }
}
