/* Freeing a large deleted file:
 *
 * 1. posix_steps_hold() opens the file before it is unlinked, so that the unlink frees no blocks.
 * 2. posix_steps_close() queues a file that has no name left, and starts the "reclaim" thread if necessary.
 * 3. The thread truncates it by FREE_STEP_BYTES at a time, and checks before each step that nobody else uses it.
 * 4. close() frees the rest.
 *
 * A queued file is held by an O_PATH descriptor, which keeps its blocks, but holds no lock and does not count as
 * open. A file may be queued twice, when it is unlinked and when it is closed. */
#include "env/posix/posix_steps.h"

#include "env/posix/posix_priv.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <signal.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

#define FREE_STEP_BYTES ((off_t)16 << 20)
/* With less free space a file is freed in one step, because a writer may need its blocks. */
#define FREE_SPACE_MIN ((uint64_t)1 << 30)
#define QUEUE_MAX 128 /* descriptors; further files are freed in one step */
/* The delay before the first step, so that an open() that had already resolved the deleted name can complete. */
#define GRACE_NS (100 * NS_PER_MS)

struct deleted_file {
    int fd;
    mono_ns due; /* when the first step may run */
};

static atomic_bool is_enabled;
static pthread_mutex_t queue_mutex = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t queue_emptied = PTHREAD_COND_INITIALIZER;
/* The thread exists while the queue has files, and works on the first. */
static struct deleted_file queue[QUEUE_MAX];
static size_t queue_len;

int posix_steps_write_back(int fd)
{
    unsigned flags = SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE;
    if (TEMP_FAILURE_RETRY(sync_file_range(fd, 0, 0, flags)) == 0) {
        return 0;
    }
    /* A pipe, or a kernel or seccomp profile without the call. */
    bool is_unsupported = errno == ESPIPE || errno == ENOSYS || errno == EPERM || errno == EINVAL ||
                          errno == EOPNOTSUPP;
    return is_unsupported ? 0 : errno;
}

static bool is_large(const struct stat *info)
{
    return S_ISREG(info->st_mode) && info->st_blocks > FREE_STEP_BYTES / 512;
}

/* Returns true on ext4 and XFS with enough free space. On other file systems is_only_user() can miss a reader: one
 * on another host, or a mapping through overlayfs. */
static bool allows_steps(int fd)
{
    struct statfs info;
    return fstatfs(fd, &info) == 0 &&
           (info.f_type == EXT4_SUPER_MAGIC || info.f_type == XFS_SUPER_MAGIC) &&
           (uint64_t)info.f_bavail * (uint64_t)info.f_bsize >= FREE_SPACE_MIN;
}

static int reopen(int fd, int flags)
{
    char path[32];
    snprintf(path, sizeof(path), "/proc/self/fd/%d", fd);
    return open(path, flags | O_CLOEXEC);
}

/* Tests for other users of the file by taking and dropping a write lease (F_SETLEASE), which the kernel grants only
 * if the file is not open or mapped elsewhere. An open() during the lease sends a signal, so SIGURG is selected: it
 * is ignored, whereas the default would terminate the process. */
static bool is_only_user(int fd)
{
    return fcntl(fd, F_SETSIG, SIGURG) == 0 && fcntl(fd, F_SETLEASE, F_WRLCK) == 0 &&
           fcntl(fd, F_SETLEASE, F_UNLCK) == 0;
}

static void sleep_until(mono_ns until)
{
    struct timespec at = {.tv_sec = (time_t)(until / NS_PER_SEC),
                          .tv_nsec = (long)(until % NS_PER_SEC)};
    clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &at, NULL);
}

/* Truncates the file by one step, and then pauses. Returns false if the file has a name or another user, is small,
 * or cannot be truncated; close() then frees the rest. */
static bool free_step(int fd)
{
    struct stat info;
    mono_ns began = posix__now();
    if (fstat(fd, &info) != 0 || info.st_nlink != 0 || !is_large(&info) ||
        info.st_size < FREE_STEP_BYTES || !allows_steps(fd) || !is_only_user(fd)) {
        return false;
    }
    /* Without the sync, one journal commit would free and discard the blocks of many steps. */
    if (ftruncate(fd, info.st_size - FREE_STEP_BYTES) != 0 || fsync(fd) != 0) {
        return false;
    }
    mono_ns now = posix__now();
    sleep_until(now + (now - began)); /* Others get half of the disk's time. */
    return true;
}

static void *reclaim_files(void *ctx)
{
    pthread_setname_np(pthread_self(), "reclaim");
    pthread_mutex_lock(&queue_mutex);
    while (queue_len > 0) {
        struct deleted_file file = queue[0];
        pthread_mutex_unlock(&queue_mutex);
        sleep_until(file.due);
        int fd = reopen(file.fd, O_WRONLY | O_NONBLOCK);
        if (fd >= 0) {
            while (free_step(fd)) {
            }
            close(fd);
        }
        close(file.fd);
        pthread_mutex_lock(&queue_mutex);
        memmove(queue, queue + 1, --queue_len * sizeof(queue[0]));
    }
    pthread_cond_broadcast(&queue_emptied);
    pthread_mutex_unlock(&queue_mutex);
    return NULL;
}

/* Passes the descriptor to the thread. Returns false if the queue is full or the thread cannot start. */
static bool enqueue(int fd)
{
    pthread_t thread;
    pthread_mutex_lock(&queue_mutex);
    bool is_queued = queue_len > 0 && queue_len < QUEUE_MAX;
    if (queue_len == 0 &&
        posix__thread_create(&thread, POSIX_STACK_BYTES, false, reclaim_files, NULL) == 0) {
        pthread_detach(thread);
        is_queued = true;
    }
    if (is_queued) {
        queue[queue_len++] = (struct deleted_file){.fd = fd, .due = posix__now() + GRACE_NS};
    }
    pthread_mutex_unlock(&queue_mutex);
    return is_queued;
}

/* Disables freeing in steps in a forked child, which lacks the thread and may have inherited a locked mutex. */
static void stop_in_child(void)
{
    is_enabled = false;
}

void posix_steps_start(void)
{
    is_enabled = pthread_atfork(NULL, NULL, stop_in_child) == 0;
}

void posix_steps_finish(void)
{
    pthread_mutex_lock(&queue_mutex);
    while (queue_len > 0) {
        pthread_cond_wait(&queue_emptied, &queue_mutex);
    }
    pthread_mutex_unlock(&queue_mutex);
}

int posix_steps_hold(const char *path)
{
    struct stat info;
    if (!is_enabled || lstat(path, &info) != 0 || !is_large(&info) || info.st_nlink == 0) {
        return -1;
    }
    int fd = open(path, O_PATH | O_NOFOLLOW | O_CLOEXEC);
    if (fd >= 0 && !allows_steps(fd)) {
        close(fd); /* NFS would rename a held file instead of deleting it. */
        return -1;
    }
    return fd;
}

void posix_steps_close(int fd)
{
    struct stat info;
    int saved_errno = errno;
    if (fd < 0) {
        return;
    }
    bool needs_steps = is_enabled && fstat(fd, &info) == 0 && info.st_nlink == 0 &&
                       is_large(&info) && allows_steps(fd);
    int held = needs_steps ? reopen(fd, O_PATH) : -1;
    close(fd);
    if (held >= 0 && !enqueue(held)) {
        close(held);
    }
    errno = saved_errno;
}
