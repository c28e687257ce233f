/* A disk that fails on demand: preloaded into a server (LD_PRELOAD), it lets the nth of some calls
 * on files whose path contains a text fail.
 *
 *     BADFS=call:part:nth:errno      call: open pwrite fsync fdatasync fallocate ftruncate rename
 *                                    flock mmap lock (of an open file description); nth 0: each of
 *                                    them; a part that ends with $ matches the end of the path;
 *                                    errno 0 kills the process
 *     BADFS=short                    every pwrite and pread transfers half, after an EINTR
 *     BADFS_HANG=part:file           while `file` exists, no sync, write, open, rename or stat ends
 *     BADFS_HOST=directory           syncs do nothing, so that a busy disk is no fault, and each of
 *                                    these files in the directory causes a fault while it exists:
 *         slow-disk, stalled-disk    every sync takes 300 ms, or does not end
 *         clock-ahead, clock-behind  the wall clock is a minute ahead, or an hour behind
 *         leak                       the program starts with 105 MiB more memory in use
 *
 * The nth fails once and not again: a program that tries again would falsely succeed. A failed
 * pwrite has written half, up to the end of a page, which is where the kernel stops. Says on
 * standard error that it has struck. */
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/types.h>
#include <time.h>
#include <unistd.h>

static atomic_long seen;

static void path_of(int fd, char *out, size_t size)
{
    char link[64];
    snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
    ssize_t len = readlink(link, out, size - 1);
    out[len < 0 ? 0 : len] = '\0';
}

static void hang(const char *path)
{
    const char *rule = getenv("BADFS_HANG");
    char part[128];
    char file[1024];
    if (rule == NULL || sscanf(rule, "%127[^:]:%1023s", part, file) != 2) {
        return;
    }
    while (strstr(path, part) != NULL && access(file, F_OK) == 0) {
        usleep(2000);
    }
}

static bool matches(const char *path, const char *part)
{
    char ended[4100];
    snprintf(ended, sizeof(ended), "%s$", path);
    return strstr(ended, part) != NULL;
}

/* Is it this call's turn? Then errno is set. */
static bool strikes(const char *call, const char *path)
{
    const char *rule = getenv("BADFS");
    char name[32];
    char part[128];
    long nth;
    int error;
    if (rule == NULL || sscanf(rule, "%31[^:]:%127[^:]:%ld:%d", name, part, &nth, &error) != 4 ||
        strcmp(name, call) != 0 || !matches(path, part) || (nth != 0 && ++seen != nth)) {
        return false;
    }
    fprintf(stderr, "badfs: %s %s fails with %d\n", call, path, error);
    if (error == 0) {
        raise(SIGKILL);
    }
    errno = error;
    return true;
}

/* For calls that a hanging disk does not hold up. */
static bool strikes_at_once(const char *call, int fd)
{
    int kept = errno;
    char path[4096];
    path_of(fd, path, sizeof(path));
    bool does = strikes(call, path);
    if (!does) {
        errno = kept;
    }
    return does;
}

static bool strikes_fd(const char *call, int fd)
{
    if (getenv("BADFS_HOST") != NULL) {
        return false;
    }
    int kept = errno;
    char path[4096];
    path_of(fd, path, sizeof(path));
    hang(path);
    errno = kept;
    return strikes_at_once(call, fd);
}

static bool is_short(void)
{
    const char *rule = getenv("BADFS");
    return rule != NULL && strcmp(rule, "short") == 0;
}

#define REAL(name) ((__typeof__(&name))dlsym(RTLD_NEXT, #name))

ssize_t pwrite(int fd, const void *data, size_t len, off_t offset)
{
    static atomic_uint turn;
    if (is_short() && turn++ % 2 == 0) {
        errno = EINTR;
        return -1;
    }
    if (strikes_fd("pwrite", fd)) {
        int error = errno;
        off_t end = (offset + (off_t)(len / 2)) / 4096 * 4096;
        if (end > offset) {
            (void)!REAL(pwrite)(fd, data, (size_t)(end - offset), offset);
        }
        errno = error;
        return -1;
    }
    return REAL(pwrite)(fd, data, is_short() && len > 1 ? len / 2 : len, offset);
}

ssize_t pwrite64(int fd, const void *data, size_t len, off_t offset)
{
    return pwrite(fd, data, len, offset);
}

ssize_t pread(int fd, void *data, size_t len, off_t offset)
{
    static atomic_uint turn;
    if (is_short() && turn++ % 2 == 0) {
        errno = EINTR;
        return -1;
    }
    return REAL(pread)(fd, data, is_short() && len > 1 ? len / 2 : len, offset);
}

ssize_t pread64(int fd, void *data, size_t len, off_t offset)
{
    return pread(fd, data, len, offset);
}

static bool has_fault(const char *name)
{
    const char *directory = getenv("BADFS_HOST");
    if (directory == NULL) {
        return false;
    }
    char path[4096];
    int kept = errno;
    snprintf(path, sizeof(path), "%s/%s", directory, name);
    bool exists = access(path, F_OK) == 0;
    errno = kept;
    return exists;
}

__attribute__((constructor)) static void leak(void)
{
    if (has_fault("leak") &&
        mmap(NULL, (size_t)105 << 20, PROT_READ | PROT_WRITE,
             MAP_PRIVATE | MAP_ANONYMOUS | MAP_POPULATE, -1, 0) == MAP_FAILED) {
        abort();
    }
}

int clock_gettime(clockid_t clock, struct timespec *out)
{
    static _Thread_local __typeof__(&clock_gettime) real;
    if (real == NULL) {
        real = (__typeof__(&clock_gettime))dlsym(RTLD_NEXT, "clock_gettime");
    }
    int result = real(clock, out);
    if (result == 0 && clock == CLOCK_REALTIME) {
        out->tv_sec += has_fault("clock-ahead") ? 60 : has_fault("clock-behind") ? -3600 : 0;
    }
    return result;
}

static int sync_with(int (*real)(int), const char *call, int fd)
{
    while (has_fault("stalled-disk")) {
        usleep(10000);
    }
    if (has_fault("slow-disk")) {
        usleep(300000);
    }
    return getenv("BADFS_HOST") != NULL ? 0 : strikes_fd(call, fd) ? -1 : real(fd);
}

int fsync(int fd)
{
    return sync_with(REAL(fsync), "fsync", fd);
}

int fdatasync(int fd)
{
    return sync_with(REAL(fdatasync), "fdatasync", fd);
}

int fallocate(int fd, int mode, off_t offset, off_t len)
{
    return strikes_fd("fallocate", fd) ? -1 : REAL(fallocate)(fd, mode, offset, len);
}

int fallocate64(int fd, int mode, off_t offset, off_t len)
{
    return fallocate(fd, mode, offset, len);
}

int fcntl(int fd, int command, ...)
{
    va_list args;
    va_start(args, command);
    void *argument = va_arg(args, void *);
    va_end(args);
    return command == F_OFD_SETLK && strikes_fd("lock", fd) ? -1
                                                            : REAL(fcntl)(fd, command, argument);
}

int fcntl64(int fd, int command, ...)
{
    va_list args;
    va_start(args, command);
    void *argument = va_arg(args, void *);
    va_end(args);
    return fcntl(fd, command, argument);
}

int flock(int fd, int operation)
{
    return strikes_at_once("flock", fd) ? -1 : REAL(flock)(fd, operation);
}

void *mmap(void *at, size_t len, int protection, int flags, int fd, off_t offset)
{
    return (flags & MAP_SHARED) != 0 && fd >= 0 && strikes_at_once("mmap", fd)
               ? MAP_FAILED
               : REAL(mmap)(at, len, protection, flags, fd, offset);
}

void *mmap64(void *at, size_t len, int protection, int flags, int fd, off_t offset)
{
    return mmap(at, len, protection, flags, fd, offset);
}

int ftruncate(int fd, off_t len)
{
    return strikes_fd("ftruncate", fd) ? -1 : REAL(ftruncate)(fd, len);
}

int ftruncate64(int fd, off_t len)
{
    return ftruncate(fd, len);
}

int stat64(const char *path, struct stat64 *out)
{
    hang(path);
    return REAL(stat64)(path, out);
}

int fstat64(int fd, struct stat64 *out)
{
    return strikes_fd("fstat", fd) ? -1 : REAL(fstat64)(fd, out);
}

int fstatvfs64(int fd, struct statvfs64 *out)
{
    return strikes_fd("fstatvfs", fd) ? -1 : REAL(fstatvfs64)(fd, out);
}

int rename(const char *from, const char *to)
{
    hang(to);
    return strikes("rename", to) ? -1 : REAL(rename)(from, to);
}

int open(const char *path, int flags, ...)
{
    va_list args;
    va_start(args, flags);
    int mode = va_arg(args, int);
    va_end(args);
    hang(path);
    return strikes("open", path) ? -1 : REAL(open)(path, flags, mode);
}

int open64(const char *path, int flags, ...)
{
    va_list args;
    va_start(args, flags);
    int mode = va_arg(args, int);
    va_end(args);
    return open(path, flags, mode);
}
