/* What this process tells the ones that started it: readiness, and how it ended. */
#include "env/posix/posix.h"

#include "base/log.h"

#include <errno.h>
#include <sched.h>
#include <signal.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/uio.h>
#include <sys/un.h>
#include <unistd.h>
#include <uv.h>

#ifdef HAVE_LIBSYSTEMD
#define SD_JOURNAL_SUPPRESS_LOCATION /* the line says where it comes from */
#include <systemd/sd-journal.h>

bool posix_has_journal(void)
{
    return access("/run/systemd/journal/socket", F_OK) == 0;
}

bool posix_journal_send(int priority, struct slice text)
{
    char line[32];
    static char name[] = "SYSLOG_IDENTIFIER=etcd";
    struct buf message = {0};
    buf_append_str(&message, "MESSAGE=");
    buf_append_slice(&message, text);
    int len = snprintf(line, sizeof(line), "PRIORITY=%d", priority);
    const struct iovec fields[] = {
        {message.data, message.len},
        {line, (size_t)len},
        {name, sizeof(name) - 1},
    };
    int failed = sd_journal_sendv(fields, ARRAY_LEN(fields));
    buf_fini(&message);
    return failed == 0;
}

#else

bool posix_has_journal(void)
{
    return false;
}

bool posix_journal_send(int priority, struct slice text)
{
    UNUSED(priority);
    UNUSED(text);
    return false;
}

#endif

/* Sends one datagram of the sd_notify(3) protocol, and returns 0 or an errno value. Static programs
 * cannot link libsystemd. A name that begins with '@' is in the abstract namespace. */
static int notify_send(const char *name, const char *state)
{
    /* The send waits only if the service manager's queue is full; a lost message fails the unit. */
    const struct timeval timeout = {.tv_sec = 1};
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    size_t len = strlen(name);
    if (len > sizeof(address.sun_path)) {
        return ENAMETOOLONG;
    }
    memcpy(address.sun_path, name, len);
    if (name[0] == '@') {
        address.sun_path[0] = 0;
    }
    int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return errno;
    }
    ssize_t result = setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof(timeout));
    if (result == 0) {
        do {
            result =
                sendto(fd, state, strlen(state), MSG_NOSIGNAL, (const struct sockaddr *)&address,
                       (socklen_t)(offsetof(struct sockaddr_un, sun_path) + len));
        } while (result < 0 && errno == EINTR);
    }
    int failure = result < 0 ? errno : 0;
    close(fd);
    return failure;
}

bool posix_notify_ready(const struct log *log)
{
    const char *name = getenv("NOTIFY_SOCKET");
    if (name == NULL || name[0] == 0) {
        return false;
    }
    int failure = notify_send(name, "READY=1");
    if (failure != 0) {
        LOG_ERROR(log, "failed to notify systemd for readiness", log_str("socket", name),
                  log_error(strerror(failure)));
    }
    return failure == 0;
}

unsigned posix_cpu_count(void)
{
    cpu_set_t set;
    int count = sched_getaffinity(0, sizeof(set), &set) == 0 ? CPU_COUNT(&set) : 1;
    return count > 0 ? (unsigned)count : 1;
}

uint64_t posix_memory_limit(void)
{
    uint64_t host = uv_get_total_memory();
    uint64_t cgroup = uv_get_constrained_memory();
    return cgroup != 0 && cgroup < host ? cgroup : host;
}

static bool is_init(void)
{
    return getpid() == 1;
}

static void end_at_once(int signum)
{
    UNUSED(signum);
    _exit(2);
}

void posix_end_on_signals(void)
{
    if (is_init()) {
        signal(SIGTERM, end_at_once);
        signal(SIGINT, end_at_once);
        signal(SIGCHLD, SIG_IGN); /* so the kernel keeps no zombies */
    }
}

void posix_die_of(int signum)
{
    if (is_init()) {
        exit(0);
    }
    signal(signum, SIG_DFL);
    raise(signum);
    exit(128 + signum); /* a signal that was ignored */
}
