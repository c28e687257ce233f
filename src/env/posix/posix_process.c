#include "env/posix/posix_process.h"

#include "base/mem.h"
#include "env/posix/posix_priv.h"

#include <ctype.h>
#include <dlfcn.h>
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/stat.h>
#include <unistd.h>

struct posix_process {
    uv_process_t handle;
    struct posix_env *env;
    posix_exit_fn *done;
    void *ctx;
};

void posix_open_standard_descriptors(void)
{
    for (int fd = STDIN_FILENO; fd <= STDERR_FILENO; fd++) {
        if (fcntl(fd, F_GETFD) >= 0) {
            continue;
        }
        /* The lowest free number is given: `fd`, since those below are open. */
        int opened = open("/dev/null", O_RDWR); /* children have them too */
        if (opened < 0) {
            opened = open("/", O_PATH); /* no /dev in this root: at least the number is taken */
        }
        if (opened > STDERR_FILENO) {
            close(opened); /* another thread was quicker */
        }
    }
}

void posix_pin_module(void)
{
#ifndef STATIC_PROGRAMS
    static const char inside = 0;
    Dl_info info;
    if (dladdr(&inside, &info) != 0 &&
        dlopen(info.dli_fname, RTLD_LAZY | RTLD_NOLOAD | RTLD_NODELETE) == NULL) {
        (void)dlerror(); /* The module is the executable, which is never unmapped. */
    }
#endif
}

void posix_sleep_ms(uint32_t ms)
{
    uv_sleep(ms);
}

static struct posix_env *posix_of(struct env *env)
{
    return CONTAINER_OF(env, struct posix_env, env);
}

static void process_closed(uv_handle_t *handle)
{
    mem_free(CONTAINER_OF((uv_process_t *)(void *)handle, struct posix_process, handle));
}

static void process_ended(uv_process_t *handle, int64_t status, int signum)
{
    struct posix_process *process = CONTAINER_OF(handle, struct posix_process, handle);
    posix__awake(process->env);
    process->done(process->ctx, (int)status, signum);
    uv_close((uv_handle_t *)handle, process_closed);
}

enum err posix__run_error(int failed, const char *name, struct errbuf *why)
{
    bool is_path = strchr(name, '/') != NULL;
    if (failed == UV_ENOENT && !is_path) {
        return errf(why, ERR_NOT_FOUND, "exec: \"%s\": executable file not found in $PATH", name);
    }
    const char *reason = failed == UV_ENOENT ? "no such file or directory" : uv_strerror(failed);
    enum err err = failed == UV_ENOENT ? ERR_NOT_FOUND : failed == UV_EACCES ? ERR_PERM : ERR_IO;
    return errf(why, err, "fork/exec %s: %s", name, reason);
}

enum err posix_run_group(struct env *base, const char *const *argv, const char *const *environment,
                         posix_exit_fn *done, void *ctx, int *group_out, struct errbuf *why)
{
    struct posix_env *env = posix_of(base);
    struct posix_process *process = NEW(struct posix_process);
    uv_stdio_container_t files[3] = {
        {.flags = UV_IGNORE},
        {.flags = UV_INHERIT_FD, .data.fd = STDOUT_FILENO},
        {.flags = UV_INHERIT_FD, .data.fd = STDERR_FILENO},
    };
    uv_process_options_t options = {
        .exit_cb = process_ended,
        .file = argv[0],
        .args = (char **)(uintptr_t)argv,
        .env = (char **)(uintptr_t)environment,
        .flags = group_out != NULL ? UV_PROCESS_DETACHED : 0,
        .stdio_count = 3,
        .stdio = files,
    };
    process->env = env;
    process->done = done;
    process->ctx = ctx;
    int failed = uv_spawn(&env->uv, &process->handle, &options);
    if (failed != 0) {
        /* libuv has made the handle even so. */
        uv_close((uv_handle_t *)&process->handle, process_closed);
        return posix__run_error(failed, argv[0], why);
    }
    if (group_out != NULL) {
        *group_out = process->handle.pid;
    }
    return ERR_OK;
}

bool posix_remove_after_exit(const char *directory)
{
    int ends[2];
    sigset_t all;
    sigset_t before;
    if (pipe2(ends, O_CLOEXEC) != 0) {
        return false;
    }
    /* The child inherits the mask, so it survives a signal to the whole process group or service. */
    sigfillset(&all);
    pthread_sigmask(SIG_BLOCK, &all, &before);
    pid_t child = fork();
    if (child == 0) {
        char byte;
        setsid();
        close(ends[1]);
        if (read(ends[0], &byte, 1) == 0) {
            disk_remove_tree(posix_disk(), directory);
        }
        _exit(0);
    }
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    close(ends[0]);
    /* Otherwise the write end stays open, and the kernel closes it when this process ends. */
    if (child < 0) {
        close(ends[1]);
        return false;
    }
    /* The child may not have run yet, and SIGKILL to this group must miss it. This fails only after its setsid(). */
    (void)setpgid(child, child);
    return true;
}

/* The paths are copied, because the handler may run on another thread while the caller frees a path. */
static char unlink_paths[3][PATH_MAX];
static atomic_size_t unlink_count;

static void unlink_and_die(int signum)
{
    for (size_t i = 0; i < atomic_load(&unlink_count); i++) {
        (void)unlink(unlink_paths[i]);
    }
    (void)signal(signum, SIG_DFL);
    (void)raise(signum);
    _exit(128 + signum); /* Process 1 of a container survives the signal. */
}

void posix_unlink_on_signal(const char *path)
{
    static const int signals[] = {SIGHUP,  SIGINT,  SIGQUIT, SIGTERM, SIGPIPE,
                                  SIGALRM, SIGUSR1, SIGUSR2, SIGXCPU, SIGXFSZ};
    const struct sigaction action = {.sa_handler = unlink_and_die, .sa_flags = SA_NODEFER};
    size_t count = atomic_load(&unlink_count);
    if (path == NULL) {
        atomic_store(&unlink_count, 0);
        return;
    }
    if (strlen(path) >= PATH_MAX) {
        return; /* No such file can be created. */
    }
    ASSERT(count < ARRAY_LEN(unlink_paths));
    memcpy(unlink_paths[count], path, strlen(path) + 1);
    atomic_store(&unlink_count, count + 1);
    for (size_t i = 0; i < ARRAY_LEN(signals); i++) {
        struct sigaction now;
        /* A signal that is handled, or ignored as under nohup, does not end the process. */
        if (sigaction(signals[i], NULL, &now) == 0 && now.sa_handler == SIG_DFL) {
            (void)sigaction(signals[i], &action, NULL);
        }
    }
}

void posix_stop_group(int group, bool is_forced)
{
    ASSERT(group > 1);
    (void)kill(-group, is_forced ? SIGKILL : SIGTERM); /* fails only if the group is empty */
}

void posix_exit_text(int status, int signum, char *out, size_t cap)
{
    if (signum == 0) {
        snprintf(out, cap, "exit status %d", status);
        return;
    }
    snprintf(out, cap, "signal: %s", strsignal(signum));
    for (char *c = out; *c != '\0'; c++) {
        *c = (char)tolower((unsigned char)*c);
    }
}

static void input_ready(uv_poll_t *poll, int, int)
{
    struct posix_env *env = CONTAINER_OF(poll, struct posix_env, input);
    posix__awake(env);
    uv_poll_stop(poll);
    env->input_ready(env->input_ctx);
}

/* uv_poll would make standard input non-blocking, and with it the terminal, for everybody who has
 * it open and beyond our end. So libuv is given an epoll of our own that looks at it. */
static bool input_open(struct posix_env *env)
{
    struct epoll_event event = {.events = EPOLLIN | EPOLLONESHOT};
    int fd = epoll_create1(EPOLL_CLOEXEC);
    if (fd < 0) {
        return false;
    }
    if (epoll_ctl(fd, EPOLL_CTL_ADD, STDIN_FILENO, &event) != 0 ||
        uv_poll_init(&env->uv, &env->input, fd) != 0) {
        close(fd); /* EPERM: a file, which never blocks */
        return false;
    }
    env->input_fd = fd;
    env->has_input = true;
    return true;
}

bool posix_await_input(struct env *base, void (*fn)(void *ctx), void *ctx)
{
    struct posix_env *env = posix_of(base);
    struct epoll_event event = {.events = EPOLLIN | EPOLLONESHOT};
    if (!env->has_input && !input_open(env)) {
        return false;
    }
    env->input_ready = fn;
    env->input_ctx = ctx;
    return epoll_ctl(env->input_fd, EPOLL_CTL_MOD, STDIN_FILENO, &event) == 0 &&
           uv_poll_start(&env->input, UV_READABLE, input_ready) == 0;
}

void posix__process_fini(struct posix_env *env)
{
    if (env->has_input) {
        uv_close((uv_handle_t *)&env->input, NULL);
        close(env->input_fd);
    }
}

bool posix_is_stream(const char *path)
{
    struct stat info;
    return stat(path, &info) == 0 &&
           (S_ISFIFO(info.st_mode) || S_ISSOCK(info.st_mode) || S_ISCHR(info.st_mode));
}

bool posix_is_root_but_not_owner(const char *path)
{
    struct stat info;
    return geteuid() == 0 && stat(path, &info) == 0 && info.st_uid != 0;
}
