/* etcdctl: joins ctl_main(), or with ETCDCTL_API=2 ctl2_main(), to the process. */
#include "base/digest.h"
#include "cli/environment.h"
#include "cli/secret_args.h"
#include "env/posix/posix_process.h"
#include "env/posix/posix_steps.h"
#include "env/posix/posix_tty.h"
#include "env/posix/tools/posix_hidden_disk.h"
#include "env/posix/tools/posix_supervisor.h"
#include "env/resolver.h"
#include "programs/etcdctl/ctl.h"
#include "programs/etcdctl_v2/ctl2.h"

#include "etcdctl_member.h"

#include <signal.h>
#include <stdio.h>
#include <string.h>

static void write_stream(void *ctx, enum terminal_stream stream, struct slice data)
{
    (void)ctx;
    FILE *file = stream == TERMINAL_STDOUT ? stdout : stderr;
    fwrite(data.data, 1, data.len, file);
    fflush(file);
}

static bool has_output_failed(void *ctx)
{
    (void)ctx;
    return ferror(stdout) != 0;
}

static size_t read_stdin(void *ctx, void *data, size_t len)
{
    (void)ctx;
    return posix_tty_read(data, len);
}

static enum err read_password(void *ctx, struct buf *out, struct errbuf *why)
{
    (void)ctx;
    return posix_tty_read_password(out, why);
}

static bool await_input(void *ctx, struct env *env, void (*ready)(void *arg), void *arg)
{
    (void)ctx;
    return posix_await_input(env, ready, arg);
}

static enum err run(void *ctx, struct env *env, const struct terminal_process *process,
                    struct errbuf *why)
{
    (void)ctx;
    return posix_run_group(env, process->argv, process->environment, process->done, process->arg,
                           process->group_out, why);
}

static void on_interrupt(void *ctx, struct env *env, void (*interrupt)(int signum, void *arg),
                         void *arg)
{
    (void)ctx;
    posix_on_signal(env, SIGINT, interrupt, arg);
    posix_on_signal(env, SIGTERM, interrupt, arg);
}

static void on_other_signal(void *ctx, struct env *env, void (*handle)(int signum, void *arg),
                            void *arg)
{
    static const int signals[] = {SIGHUP, SIGQUIT, SIGUSR1, SIGUSR2, SIGALRM};
    (void)ctx;
    posix_on_signal(env, SIGPIPE, handle, arg);
    for (size_t i = 0; i < ARRAY_LEN(signals); i++) {
        struct sigaction now;
        /* A signal that is ignored, as under nohup, stays ignored. */
        if (sigaction(signals[i], NULL, &now) == 0 && now.sa_handler == SIG_DFL) {
            posix_on_signal(env, signals[i], handle, arg);
        }
    }
}

static bool hide_files(struct env *env, const char *directory)
{
    return posix_hidden_disk_select(env->disk, directory);
}

static bool is_watched(void *ctx)
{
    (void)ctx;
    return posix_tty_is_watched();
}

static bool take_keys(void *ctx, bool is_on)
{
    (void)ctx;
    return posix_tty_take_keys(is_on);
}

static size_t rows(void *ctx)
{
    (void)ctx;
    return posix_tty_rows();
}

int main(int argc, char **argv, char **environment)
{
    struct arena arena;
    arena_init(&arena);
    const char *const *args = secret_args_take(&arena, argc, argv);
    posix_open_standard_descriptors();
    crypto_skip_exit_cleanup();
    struct own_member member = {0};
    const struct terminal terminal = {
        .ctx = &member,
        .write = write_stream,
        .read = read_stdin,
        .has_piped_input = posix_tty_has_piped_input,
        .open_input = posix_tty_open_input,
        .read_input = posix_tty_read_input,
        .close_input = posix_tty_close_input,
        .prompt = posix_tty_ask,
        .has_output_failed = has_output_failed,
        .read_password = read_password,
        .await_input = await_input,
        .run = run,
        .stop_group = posix_stop_group,
        .supervise = posix_supervisor_start,
        .set_deadlines = posix_supervisor_set,
        .exit_text = posix_exit_text,
        .on_interrupt = on_interrupt,
        .on_other_signal = on_other_signal,
        .hide_files = hide_files,
        .remove_after_exit = posix_remove_after_exit,
        .is_watched = is_watched,
        .take_keys = take_keys,
        .rows = rows,
        .serve = own_member_serve,
        .end_serving = own_member_end,
        .resolver = &posix_resolver,
    };
    const char *const *variables = (const char *const *)environment;
    bool is_v2 = strcmp(environment_get(variables, "ETCDCTL_API"), "2") == 0;
    posix_steps_start();
    struct env *env = posix_env_new();
    struct disk *disk = posix_hidden_disk_new();
    env->disk = disk;
    int code = (is_v2 ? ctl2_main : ctl_main)(argc, args, variables, env, &terminal);
    posix_env_free(&env);
    posix_hidden_disk_free(&disk);
    posix_steps_finish();
    arena_fini(&arena);
    /* A full disk or a closed pipe must not look like success. */
    if (ferror(stdout) != 0 && code == 0) {
        code = 1;
    }
    return code;
}
