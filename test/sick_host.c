/* A host with faults on demand, preloaded into a program (LD_PRELOAD). $SICK_HOST is a directory, and each file
 * in it causes a fault while it exists:
 *
 *     slow-disk      every fsync takes 300 ms
 *     stalled-disk   no fsync returns
 *     clock-ahead    the wall clock is a minute ahead
 *     clock-behind   the wall clock is an hour behind
 *     leak           the program has 105 MiB more memory in use; this is read only at its start
 *
 * Otherwise an fsync returns immediately, so that the real disk of a busy machine is no fault. */
#include <dlfcn.h>
#include <errno.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

static bool has_fault(const char *name)
{
    char path[4096];
    int kept = errno;
    const char *directory = getenv("SICK_HOST");
    snprintf(path, sizeof(path), "%s/%s", directory == NULL ? "/nonexistent" : directory, name);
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

int fdatasync(int fd)
{
    (void)fd;
    while (has_fault("stalled-disk")) {
        usleep(10000);
    }
    if (has_fault("slow-disk")) {
        usleep(300000);
    }
    return 0;
}

int fsync(int fd)
{
    return fdatasync(fd);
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
