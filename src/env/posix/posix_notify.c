/* What this process tells the ones that started it: its log, readiness, and how it ended. */
#include "env/posix/posix.h"

#include "base/log.h"
#include "base/poison.h"
#include "env/posix/posix_priv.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <sched.h>
#include <signal.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/uio.h>
#include <sys/un.h>
#include <unistd.h>
#include <uv.h>

#define JOURNAL_PATH "/run/systemd/journal/socket"

/* It stays open, so that a process without free descriptors can log that. */
static int journal_fd = -1;

static void journal_open(void)
{
    const int buffer_bytes = 8 << 20; /* as libsystemd; the kernel may grant less */
    journal_fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    (void)setsockopt(journal_fd, SOL_SOCKET, SO_SNDBUF, &buffer_bytes, sizeof(buffer_bytes));
}

bool posix_has_journal(void)
{
    return access(JOURNAL_PATH, F_OK) == 0;
}

/* An entry that is too large for a datagram is passed as a sealed memory file. */
static bool journal_send_file(struct sockaddr_un *address, struct slice entry)
{
    alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof(int))] = {0};
    struct msghdr message = {.msg_name = address,
                             .msg_namelen = sizeof(*address),
                             .msg_control = control,
                             .msg_controllen = sizeof(control)};
    struct cmsghdr *rights = CMSG_FIRSTHDR(&message);
    int fd = memfd_create("journal", MFD_CLOEXEC | MFD_ALLOW_SEALING);
    if (fd < 0) {
        return false;
    }
    *rights = (struct cmsghdr){
        .cmsg_len = CMSG_LEN(sizeof(fd)), .cmsg_level = SOL_SOCKET, .cmsg_type = SCM_RIGHTS};
    memcpy(CMSG_DATA(rights), &fd, sizeof(fd));
    bool is_sent =
        write(fd, entry.data, entry.len) == (ssize_t)entry.len &&
        fcntl(fd, F_ADD_SEALS, F_SEAL_SHRINK | F_SEAL_GROW | F_SEAL_WRITE | F_SEAL_SEAL) == 0 &&
        TEMP_FAILURE_RETRY(sendmsg(journal_fd, &message, MSG_NOSIGNAL)) >= 0;
    close(fd);
    return is_sent;
}

/* This is systemd's native journal protocol. The message has the binary form, because it may contain newlines. */
bool posix_journal_send(int priority, struct slice text)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    struct sockaddr_un address = {.sun_family = AF_UNIX, .sun_path = JOURNAL_PATH};
    struct buf entry = {0};
    uint8_t len[8];
    pthread_once(&once, journal_open);
    put_le64(len, text.len);
    buf_printf(&entry, "PRIORITY=%d\nSYSLOG_IDENTIFIER=etcd\nMESSAGE\n", priority);
    buf_append(&entry, len, sizeof(len));
    buf_append_slice(&entry, text);
    buf_append_byte(&entry, '\n');
    bool is_sent =
        TEMP_FAILURE_RETRY(sendto(journal_fd, entry.data, entry.len, MSG_NOSIGNAL,
                                  (const struct sockaddr *)&address, sizeof(address))) >= 0 ||
        ((errno == EMSGSIZE || errno == ENOBUFS) && journal_send_file(&address, buf_slice(&entry)));
    buf_fini(&entry);
    return is_sent;
}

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

static atomic_bool is_ready;
static long counted_blocks; /* The thread owns it once it runs. */

/* Returns the 512-byte blocks that the process has read from disks or written to files. */
static long transferred_blocks(void)
{
    struct rusage usage;
    return getrusage(RUSAGE_SELF, &usage) == 0 ? usage.ru_inblock + usage.ru_oublock : 0;
}

/* The threshold of 1 MB/s is far above what a member logs while it waits for a quorum. A message that is lost is
 * repeated, and posix_notify_ready() reports a socket that does not work. */
static void *extend_timeout(void *name)
{
    enum { PERIOD_SECONDS = 5, PERIOD_BLOCKS_MIN = 10000 };
    pthread_setname_np(pthread_self(), "notify");
    while (!is_ready) {
        long before = counted_blocks;
        sleep(PERIOD_SECONDS);
        counted_blocks = transferred_blocks();
        if (!is_ready && counted_blocks - before >= PERIOD_BLOCKS_MIN) {
            (void)notify_send(name, "EXTEND_TIMEOUT_USEC=120000000");
        }
    }
    return NULL;
}

void posix_notify_progress(const struct log *log)
{
    char *name = getenv("NOTIFY_SOCKET");
    pthread_t thread;
    if (name == NULL || name[0] == 0) {
        return;
    }
    counted_blocks = transferred_blocks();
    int failure = posix__thread_create(&thread, POSIX_STACK_BYTES, false, extend_timeout, name);
    if (failure == 0) {
        pthread_detach(thread);
    } else {
        LOG_WARN(log, "cannot extend systemd's start timeout", log_error(strerror(failure)));
    }
}

bool posix_notify_ready(const struct log *log)
{
    is_ready = true;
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

static bool is_init(void)
{
    return getpid() == 1;
}

static void end_at_once(int)
{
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
#ifdef HAS_ASAN
    if (getenv("ETCDC_CHECK_LEAKS") != NULL) {
        exit(0); /* LeakSanitizer runs only at an exit. */
    }
#endif
    signal(signum, SIG_DFL);
    raise(signum);
    exit(128 + signum); /* a signal that was ignored */
}
