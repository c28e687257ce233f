/* A crash logs a stack trace, and writes no core dump unless the operator enables it: memory holds stored values and
 * private keys. */
#include "env/posix/posix.h"

#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#ifdef __GLIBC__
#include <execinfo.h>
#endif

#define FRAMES_MAX 48
/* The time limit for writing the trace. The other threads keep serving meanwhile, and a full pipe or a held lock
 * could block it forever. */
#define TRACE_SECONDS 2
#define WRITABLE_MS 100

static const struct {
    int signum;
    const char *title;
} crashes[] = {
    {SIGABRT, "fatal signal SIGABRT; stack trace:\n"},
    {SIGSEGV, "fatal signal SIGSEGV; stack trace:\n"},
    {SIGILL, "fatal signal SIGILL; stack trace:\n"},
    {SIGFPE, "fatal signal SIGFPE; stack trace:\n"},
};

static atomic_int first_signal; /* The signal of the first thread that crashed, or 0. */

/* Raises the signal of the crash again with its default action, so that the exit status names it. _exit() is for
 * the first process of a container, which is immune to that signal. */
static void die_of_first_signal(int)
{
    int signum = atomic_load(&first_signal);
    sigset_t set;
    signal(signum, SIG_DFL);
    sigemptyset(&set);
    sigaddset(&set, signum);
    pthread_sigmask(SIG_UNBLOCK, &set, NULL);
    raise(signum);
    _exit(128 + signum);
}

static void write_trace(const char *title)
{
    struct pollfd output = {.fd = STDERR_FILENO, .events = POLLOUT};
    if (poll(&output, 1, WRITABLE_MS) != 1 || output.revents != POLLOUT ||
        write(STDERR_FILENO, title, strlen(title)) < 0) {
        return;
    }
#ifdef __GLIBC__ /* musl has no unwinder. */
    void *frames[FRAMES_MAX];
    backtrace_symbols_fd(frames, backtrace(frames, FRAMES_MAX), STDERR_FILENO);
#endif
}

static void on_crash(int signum)
{
    int none = 0;
    if (atomic_compare_exchange_strong(&first_signal, &none, signum)) {
        signal(SIGALRM, die_of_first_signal);
        alarm(TRACE_SECONDS);
        for (size_t i = 0; i < ARRAY_LEN(crashes); i++) {
            if (crashes[i].signum == signum) {
                write_trace(crashes[i].title);
            }
        }
    }
    die_of_first_signal(signum);
}

/* Sets RLIMIT_CORE to 0 and clears coredump_filter. The kernel ignores the limit if it pipes dumps to a program;
 * the filter then leaves all memory out. */
static void forbid_core_dumps(void)
{
    struct rlimit limit;
    bool is_limited = getrlimit(RLIMIT_CORE, &limit) == 0;
    limit.rlim_cur = 0;
    is_limited = is_limited && setrlimit(RLIMIT_CORE, &limit) == 0;
    int filter = open("/proc/self/coredump_filter", O_WRONLY | O_CLOEXEC);
    bool is_filtered = filter >= 0 && write(filter, "0", 1) == 1;
    if (filter >= 0) {
        close(filter);
    }
    if (!is_limited && !is_filtered) {
        fputs("cannot disable core dumps; one would contain stored values and private keys\n",
              stderr);
    }
}

/* Compatibility: GOTRACEBACK=crash also enables core dumps in upstream etcd. */
bool posix_dumps_core(void)
{
    const char *traceback = getenv("GOTRACEBACK");
    return traceback != NULL && strcmp(traceback, "crash") == 0;
}

void posix_handle_crashes(void)
{
    if (!posix_dumps_core()) {
        forbid_core_dumps();
    }
#ifdef __GLIBC__
    void *frame;
    (void)backtrace(&frame, 1); /* The first call loads the unwinder, which allocates. */
#endif
    for (size_t i = 0; i < ARRAY_LEN(crashes); i++) {
        struct sigaction before;
        const struct sigaction action = {.sa_handler = on_crash};
        int failed = sigaction(crashes[i].signum, NULL, &before);
        /* Keep an existing handler: a sanitizer's gives the better report. */
        if (failed == 0 && before.sa_handler == SIG_DFL) {
            failed = sigaction(crashes[i].signum, &action, NULL);
        }
        ASSERT(failed == 0);
    }
}
