/* The owner and the supervisor talk over a socket pair:
 *
 *   supervisor to owner   the errno of starting the program (0: started); at the end, a struct exit_report
 *   owner to supervisor   a struct deadlines for each extension; end of file means that the owner has exited
 *
 * Stopping begins at stop_at, when the owner exits, or when a signal kills the program. The program and all its
 * descendants then get SIGTERM, and from kill_at on SIGKILL, until none is left. If the program exits normally
 * before that, its descendants are left running. */
#include "env/posix/tools/posix_supervisor.h"

#include "base/mem.h"
#include "env/posix/posix_priv.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

/* SIGKILL is repeated at this interval, because a process can fork while the others are listed. */
#define KILL_INTERVAL_MS 10
#define POLL_MS_MAX 60000

struct deadlines {
    mono_ns stop_at;
    mono_ns kill_at;
};

struct exit_report {
    int wait_status;
    int was_stopped; /* The program was still running when the supervisor sent SIGTERM. */
};

struct posix_supervisor {
    uv_poll_t poll;
    struct posix_env *env;
    int socket;
    pid_t pid;
    void (*done)(void *ctx, int status, int signum, bool was_stopped);
    void *ctx;
};

/* ---- mostly in the supervisor's process ---------------------------------------------------------- */

/* Returns 0 if the process has gone. */
static long parent_of(long pid)
{
    char text[256];
    snprintf(text, sizeof(text), "/proc/%ld/stat", pid);
    int fd = open(text, O_RDONLY);
    if (fd < 0) {
        return 0;
    }
    ssize_t len = read(fd, text, sizeof(text) - 1);
    close(fd);
    text[MAX(len, 0)] = 0;
    /* The line is "PID (NAME) STATE PARENT ...", and the name can contain parentheses. */
    const char *name_end = strrchr(text, ')');
    return name_end == NULL || strlen(name_end) < 5 ? 0 : strtol(name_end + 4, NULL, 10);
}

/* Sends the signal to `program` and to every other descendant of this process. `program` is 0 once it has been
 * reaped. Without /proc, no other descendant can be found. */
static void signal_descendants(pid_t program, int signum)
{
    DIR *processes = opendir("/proc");
    const struct dirent *entry;
    long self = getpid();
    if (program != 0) {
        (void)kill(program, signum);
    }
    while (processes != NULL && (entry = readdir(processes)) != NULL) {
        long pid = strtol(entry->d_name, NULL, 10);
        /* Walk up the parents until this process or init is reached. The program has already been signaled. */
        long ancestor = pid == program ? 0 : pid;
        while (ancestor > 1 && (ancestor = parent_of(ancestor)) != self) {
        }
        if (ancestor == self) {
            /* This fails for another user's process, which is then awaited. */
            (void)kill((pid_t)pid, signum);
        }
    }
    if (processes != NULL) {
        closedir(processes);
    }
}

/* Forks and executes the program, and returns its process ID. *error_out is the errno of a failed start, or 0; the
 * child sends it through a pipe that a successful exec closes. */
static pid_t start_program(const char *const *argv, const char *const *environment, int *error_out)
{
    int ends[2];
    if (pipe2(ends, O_CLOEXEC) != 0) {
        *error_out = errno;
        return -1;
    }
    pid_t pid = fork();
    if (pid == 0) {
        sigset_t none;
        sigemptyset(&none);
        /* A signal that the user has ignored, as with nohup, stays ignored. */
        for (int signum = 1; signum <= SIGSYS; signum++) {
            if (signal(signum, SIG_DFL) == SIG_IGN && signum != SIGPIPE) {
                (void)signal(signum, SIG_IGN);
            }
        }
        (void)prctl(PR_SET_PDEATHSIG,
                    SIGKILL); /* for the case that owner and supervisor are both killed */
        sigprocmask(SIG_SETMASK, &none, NULL);
        if (dup2(open("/dev/null", O_RDONLY | O_CLOEXEC), STDIN_FILENO) == STDIN_FILENO) {
            execvpe(argv[0], (char **)(uintptr_t)argv, (char **)(uintptr_t)environment);
        }
        int error = errno;
        _exit(write(ends[1], &error, sizeof(error)) < 0 ? 126 : 127);
    }
    *error_out = pid < 0 ? errno : 0;
    close(ends[1]);
    if (read(ends[0], error_out, sizeof(*error_out)) < 0) {
        *error_out = errno;
    }
    close(ends[0]);
    return pid;
}

/* Reads the owner's latest deadlines. Once stopping has begun, accepts only an earlier kill_at. Returns false if
 * the owner has exited. */
static bool receive_deadlines(int socket, bool is_stopping, struct deadlines *deadlines)
{
    struct deadlines next;
    ssize_t len;
    while ((len = recv(socket, &next, sizeof(next), MSG_DONTWAIT)) == sizeof(next)) {
        if (!is_stopping || next.kill_at < deadlines->kill_at) {
            *deadlines = next;
        }
    }
    return len < 0 && errno == EAGAIN;
}

/* Reaps all exited children. If the program is among them, stores its status and sets *program to 0. Returns false
 * if no descendant is left. */
static bool reap(pid_t *program, struct exit_report *report)
{
    int status = 0;
    pid_t pid;
    while ((pid = waitpid(-1, &status, WNOHANG)) > 0) {
        if (pid == *program) {
            report->wait_status = status;
            *program = 0;
        }
    }
    return pid == 0;
}

/* Enforces the deadlines until the program has exited. `sigchld_fd` is a signalfd for SIGCHLD. */
static struct exit_report supervise(pid_t program, int socket, int sigchld_fd,
                                    struct deadlines deadlines)
{
    struct pollfd inputs[] = {{.fd = sigchld_fd, .events = POLLIN},
                              {.fd = socket, .events = POLLIN}};
    struct exit_report report = {0};
    struct signalfd_siginfo ignored;
    bool is_stopping = false;
    /* After the program's exit, continue only to stop its descendants: if stopping has begun, or if a signal killed
     * it. */
    while (reap(&program, &report) &&
           (program != 0 || is_stopping || WIFSIGNALED(report.wait_status))) {
        bool has_owner = receive_deadlines(socket, is_stopping, &deadlines);
        mono_ns now = posix__now();
        if (!is_stopping && (now >= deadlines.stop_at || !has_owner || program == 0)) {
            is_stopping = true;
            report.was_stopped = program != 0;
            signal_descendants(program, SIGTERM);
        }
        mono_ns next = is_stopping ? deadlines.kill_at : deadlines.stop_at;
        uint64_t wait_ms = next > now ? (next - now) / NS_PER_MS + 1 : KILL_INTERVAL_MS;
        if (next <= now) {
            signal_descendants(program, SIGKILL);
        }
        (void)poll(inputs, has_owner ? 2 : 1, wait_ms < POLL_MS_MAX ? (int)wait_ms : POLL_MS_MAX);
        while (read(sigchld_fd, &ignored, sizeof(ignored)) > 0) {
        }
    }
    return report;
}

/* The main function of the supervisor process. All signals are blocked. */
[[noreturn]] static void run_supervisor(int socket, const char *const *argv,
                                        const char *const *environment, struct deadlines deadlines)
{
    sigset_t child_signal;
    sigemptyset(&child_signal);
    sigaddset(&child_signal, SIGCHLD);
    (void)signal(SIGCHLD, SIG_DFL);
    (void)prctl(PR_SET_NAME, "lock-supervisor"); /* so that killing the owner by name spares it */
    int sigchld_fd = signalfd(-1, &child_signal, SFD_NONBLOCK | SFD_CLOEXEC);
    int error = sigchld_fd < 0 || prctl(PR_SET_CHILD_SUBREAPER, 1) != 0 ? errno : 0;
    pid_t program = error == 0 ? start_program(argv, environment, &error) : -1;
    (void)send(socket, &error, sizeof(error), MSG_NOSIGNAL);
    if (error == 0) {
        /* Close the inherited descriptors: a copy would keep a connection open after the owner has closed it. */
        for (int fd = STDERR_FILENO + 1; fd < socket || fd < sigchld_fd; fd++) {
            if (fd != socket && fd != sigchld_fd) {
                close(fd);
            }
        }
        closefrom(MAX(socket, sigchld_fd) + 1);
        struct exit_report report = supervise(program, socket, sigchld_fd, deadlines);
        (void)send(socket, &report, sizeof(report), MSG_NOSIGNAL);
    }
    _exit(0);
}

/* ---- in the owner's process ------------------------------------------------------------------- */

static void supervisor_on_closed(uv_handle_t *handle)
{
    struct posix_supervisor *supervisor =
        CONTAINER_OF((uv_poll_t *)(void *)handle, struct posix_supervisor, poll);
    close(supervisor->socket);
    mem_free(supervisor);
}

/* Reads the exit report, reaps the supervisor and calls done(). Without a report, the program counts as killed. */
static void supervisor_on_exit(uv_poll_t *poll, int, int)
{
    struct posix_supervisor *supervisor = CONTAINER_OF(poll, struct posix_supervisor, poll);
    struct exit_report report = {.wait_status = SIGKILL, .was_stopped = true};
    posix__awake(supervisor->env);
    /* Deadlines that the supervisor has not read cause one ECONNRESET before its last message. */
    while (recv(supervisor->socket, &report, sizeof(report), 0) < 0 &&
           (errno == EINTR || errno == ECONNRESET)) {
    }
    int supervisor_status = 0;
    /* If the supervisor was killed, this process has adopted its descendants: kill and reap them. */
    if (waitpid(supervisor->pid, &supervisor_status, 0) > 0 && WIFSIGNALED(supervisor_status)) {
        pid_t none = 0;
        while (reap(&none, &report)) {
            signal_descendants(0, SIGKILL);
            posix_sleep_ms(KILL_INTERVAL_MS);
        }
    }
    uv_close((uv_handle_t *)poll, supervisor_on_closed);
    int wait_status = report.wait_status;
    supervisor->done(supervisor->ctx, WIFEXITED(wait_status) ? WEXITSTATUS(wait_status) : 0,
                     WIFSIGNALED(wait_status) ? WTERMSIG(wait_status) : 0, report.was_stopped);
}

enum err posix_supervisor_start(struct env *env, const char *const *argv,
                                const char *const *environment, mono_ns stop_at, mono_ns kill_at,
                                void (*done)(void *ctx, int status, int signum, bool was_stopped),
                                void *ctx, struct posix_supervisor **out, struct errbuf *why)
{
    int ends[2];
    sigset_t all;
    sigset_t before;
    if (prctl(PR_SET_CHILD_SUBREAPER, 1) != 0 ||
        socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) != 0) {
        return posix__run_error(-errno, argv[0], why);
    }
    sigfillset(&all);
    pthread_sigmask(SIG_BLOCK, &all, &before);
    pid_t pid = fork();
    if (pid == 0) {
        close(ends[0]);
        run_supervisor(ends[1], argv, environment, (struct deadlines){stop_at, kill_at});
    }
    int error = pid < 0 ? errno : ECHILD;
    close(ends[1]);
    (void)recv(ends[0], &error, sizeof(error), 0);
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    struct posix_supervisor *supervisor = NEW(struct posix_supervisor);
    *supervisor = (struct posix_supervisor){.env = CONTAINER_OF(env, struct posix_env, env),
                                            .socket = ends[0],
                                            .pid = pid,
                                            .done = done,
                                            .ctx = ctx};
    error = error != 0 ? error : -uv_poll_init(&supervisor->env->uv, &supervisor->poll, ends[0]);
    if (error != 0) {
        close(ends[0]);
        if (pid > 0) {
            (void)waitpid(pid, NULL, 0);
        }
        mem_free(supervisor);
        return posix__run_error(-error, argv[0], why);
    }
    int failed = uv_poll_start(&supervisor->poll, UV_READABLE, supervisor_on_exit);
    ASSERT(failed == 0);
    *out = supervisor;
    return ERR_OK;
}

void posix_supervisor_set(struct posix_supervisor *supervisor, mono_ns stop_at, mono_ns kill_at)
{
    struct deadlines deadlines = {stop_at, kill_at};
    /* If this fails, the program has ended, or the earlier deadlines still stop it in time. */
    (void)send(supervisor->socket, &deadlines, sizeof(deadlines), MSG_NOSIGNAL | MSG_DONTWAIT);
}
