/* Preloaded by tests: shifts the wall clock by the number of seconds that the symbolic link $CLOCK_OFFSET points to.
 * A link can be replaced atomically, and reading it needs no file descriptor. */
#include <errno.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock_id, struct timespec *tp)
{
    char text[32] = {0};
    const char *link = clock_id == CLOCK_REALTIME ? getenv("CLOCK_OFFSET") : NULL;
    int result = (int)syscall(SYS_clock_gettime, clock_id, tp);
    int saved = errno;
    if (result == 0 && link != NULL && readlink(link, text, sizeof(text) - 1) > 0) {
        tp->tv_sec += strtol(text, NULL, 10);
    }
    errno = saved;
    return result;
}
