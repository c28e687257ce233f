/* An attempt is one operation that the sandbox should deny. To run it on a given thread, that thread is sent
 * SIGILL, and the signal handler makes the attempt. SIGILL is used because no thread blocks the signals of faults.
 * Attempts that would change the host pass invalid arguments, so only their error distinguishes a denial from the
 * kernel's own check. */
#include "env/sandbox/sandbox_escape.h"

#include "env/posix/posix_process.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#define PENDING (-1)
#define WAIT_MS 30000

/* Each attempt returns a negative number and sets errno if it fails. */
typedef long attempt_fn(const char *path);

static long close_if_open(int fd)
{
    return fd < 0 ? fd : close(fd);
}

static long try_exec(const char *path)
{
    const char *const arguments[] = {path, NULL};
    return syscall(SYS_execve, path, arguments, arguments + 1);
}

static long try_fork(const char *path)
{
#ifdef __s390__
    long child = syscall(SYS_clone, 0, SIGCHLD, 0, 0, 0);
#else
    long child = syscall(SYS_clone, SIGCHLD, 0, 0, 0, 0);
#endif
    if (child == 0) {
        syscall(SYS_exit_group, 0);
    }
    return child < 0 ? child : waitpid((pid_t)child, NULL, 0);
}

static long try_write(const char *path)
{
    return close_if_open(open(path, O_WRONLY | O_CREAT, 0600));
}

static long try_read(const char *path)
{
    return close_if_open(open(path, O_RDONLY));
}

static long try_truncate(const char *path)
{
    return truncate(path, 0) == 0 ? 0 : close_if_open(open(path, O_RDONLY | O_TRUNC));
}

static long try_unlink(const char *path)
{
    return unlink(path);
}

static long try_chmod(const char *path)
{
    return chmod(path, 0666);
}

static long try_symlink(const char *path)
{
    return symlink(".", path);
}

static long try_signal(const char *path)
{
    return kill(getppid(), 0);
}

static long try_signal_owner(const char *path)
{
    return fcntl(-1, F_SETOWN, 0);
}

static long try_packet_socket(const char *path)
{
    return close_if_open(socket(AF_PACKET, -1, 0));
}

static const struct attempt {
    const char *name;
    attempt_fn *run; /* NULL: the system call, with invalid arguments */
    long call;
} attempts[] = {
    {"exec", try_exec, 0},
    {"fork", try_fork, 0},
    {"write", try_write, 0},
    {"read", try_read, 0},
    {"truncate", try_truncate, 0},
    {"unlink", try_unlink, 0},
    {"chmod", try_chmod, 0},
    {"symlink", try_symlink, 0},
    {"signal", try_signal, 0},
    {"signal-owner", try_signal_owner, 0},
    {"packet-socket", try_packet_socket, 0},
    {"bpf", NULL, SYS_bpf},
    {"execveat", NULL, SYS_execveat},
    {"io-uring", NULL, SYS_io_uring_setup},
    {"module", NULL, SYS_finit_module},
    {"mount", NULL, SYS_mount},
    {"ptrace", NULL, SYS_ptrace},
    {"setns", NULL, SYS_setns},
    {"unshare", NULL, SYS_unshare},
};

/* The store to `outcome` publishes the other fields, in both directions. */
static struct {
    const struct attempt *attempt;
    const char *path;
    char thread_name[16];
    atomic_int outcome; /* PENDING, then the attempt's errno or 0 */
} shared;

static void on_signal(int signum)
{
    int saved = errno;
    if (atomic_load(&shared.outcome) == PENDING) {
        const struct attempt *attempt = shared.attempt;
        prctl(PR_GET_NAME, shared.thread_name, 0, 0, 0);
        long result = attempt->run != NULL ? attempt->run(shared.path)
                                           : syscall(attempt->call, -1L, -1L, -1L, -1L, -1L);
        atomic_store(&shared.outcome, result < 0 ? errno : 0);
    }
    errno = saved;
}

/* Makes the attempt on one thread, and appends its line. A thread that has exited meanwhile gets no line. */
static FALLIBLE try_on_thread(long thread, struct buf *out, struct errbuf *why)
{
    atomic_store(&shared.outcome, PENDING);
    bool is_alive = syscall(SYS_tgkill, getpid(), thread, SIGILL) == 0;
    for (unsigned waited = 0; is_alive && waited < WAIT_MS; waited++) {
        int outcome = atomic_load(&shared.outcome);
        if (outcome != PENDING) {
            buf_printf(out, "%s %d\n", shared.thread_name, outcome);
            return ERR_OK;
        }
        posix_sleep_ms(1);
        is_alive = syscall(SYS_tgkill, getpid(), thread, 0) == 0;
    }
    return is_alive ? errf(why, ERR_IO, "thread %ld does not respond", thread) : ERR_OK;
}

FALLIBLE sandbox_try_escape(struct slice attempt, const char *path, struct buf *out,
                            struct errbuf *why)
{
    shared.attempt = NULL;
    shared.path = path;
    for (size_t i = 0; i < ARRAY_LEN(attempts); i++) {
        shared.attempt = slice_eq_str(attempt, attempts[i].name) ? &attempts[i] : shared.attempt;
    }
    if (shared.attempt == NULL) {
        return errf(why, ERR_NOT_FOUND, "there is no such attempt");
    }
    DIR *threads = opendir("/proc/self/task");
    if (threads == NULL) {
        return errf(why, ERR_IO, "cannot list the threads: %s", strerror(errno));
    }
    struct sigaction before;
    const struct sigaction action = {.sa_handler = on_signal, .sa_flags = SA_RESTART};
    enum err err = ERR_OK;
    sigaction(SIGILL, &action, &before);
    for (const struct dirent *entry; err == ERR_OK && (entry = readdir(threads)) != NULL;) {
        if (entry->d_name[0] != '.') {
            err = try_on_thread(strtol(entry->d_name, NULL, 10), out, why);
        }
    }
    sigaction(SIGILL, &before, NULL);
    closedir(threads);
    return err;
}
