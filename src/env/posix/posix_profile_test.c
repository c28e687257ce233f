#include "env/profiler.h"

#include "env/posix/posix_thread.h"
#include "unit.h"

#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

/* Computes for a while; not inlined, so that it has a name. */
__attribute__((noinline)) uint64_t compute_for_the_profile(uint64_t ms);
__attribute__((noinline)) uint64_t compute_for_the_profile(uint64_t ms)
{
    struct timespec now;
    struct timespec end;
    volatile uint64_t sum = 0;
    clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &end);
    end.tv_nsec += (long)(ms % 1000) * 1000000;
    end.tv_sec += (time_t)(ms / 1000) + end.tv_nsec / 1000000000;
    end.tv_nsec %= 1000000000;
    do {
        for (uint64_t i = 0; i < 100000; i++) {
            sum += i * i;
        }
        clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &now);
    } while (now.tv_sec < end.tv_sec || (now.tv_sec == end.tv_sec && now.tv_nsec < end.tv_nsec));
    return sum;
}

/* Samples that have the function anywhere in their stack. */
static size_t count_samples(const struct profile *profile, const char *function)
{
    struct profile_names *names = posix_profiler.names_open();
    const uint64_t *frames = NULL;
    uint64_t thread = 0;
    size_t depth = 0;
    size_t count = 0;
    for (size_t at = 0; profile_next(profile, &at, &thread, &frames, &depth);) {
        for (size_t i = 0; i < depth; i++) {
            const char *name = posix_profiler.function(names, frames[i] - (i > 0));
            if (name != NULL && strcmp(name, function) == 0) {
                count++;
                break;
            }
        }
    }
    posix_profiler.names_close(&names);
    return count;
}

TEST(posix_profile, names_who_computes)
{
    struct profile profile;
    struct errbuf why = {{0}};
    assert_int_equal(posix_profiler.start(100, &why), ERR_OK);
    assert_true(posix_profiler.is_running());
    assert_int_equal(posix_profiler.start(100, &why), ERR_EXISTS);
    compute_for_the_profile(300);
    posix_profiler.stop(&profile);
    assert_false(posix_profiler.is_running());
    assert_true(count_samples(&profile, "compute_for_the_profile") >= 5);
    assert_true(count_samples(&profile, "posix_profile_names_who_computes") >= 5);
    profile_fini(&profile);
}

TEST(posix_profile, finds_each_thread)
{
    struct profile profile;
    struct errbuf why = {{0}};
    assert_int_equal(posix_profiler.threads(&profile, &why), ERR_OK);
    assert_int_equal(count_samples(&profile, "posix_profile_finds_each_thread"), 1);
    profile_fini(&profile);
}

static void echo_then_wait(void *ctx)
{
    const int *socket = ctx;
    char byte = 0;
    if (write(*socket, &byte, 1) == 1) {
        ssize_t got = read(*socket, &byte, 1);
        (void)got;
    }
}

/* Threads of posix_thread_start() block SIGPROF, which has the same effect as a hanging sync. */
TEST(posix_profile, lists_a_thread_that_cannot_be_interrupted)
{
    struct posix_thread *blocked = NULL;
    struct profile profile;
    struct errbuf why = {{0}};
    int pair[2];
    char byte = 0;
    assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM, 0, pair), 0);
    assert_int_equal(posix_thread_start("blocked", echo_then_wait, &pair[1], &blocked, &why),
                     ERR_OK);
    assert_int_equal(read(pair[0], &byte, 1), 1);
    assert_int_equal(posix_profiler.threads(&profile, &why), ERR_OK);

    struct profile_names *names = posix_profiler.names_open();
    const uint64_t *frames = NULL;
    uint64_t thread = 0;
    size_t depth = 0;
    size_t found = 0;
    for (size_t at = 0; profile_next(&profile, &at, &thread, &frames, &depth);) {
        found += strcmp(posix_profiler.thread(names, thread), "blocked") == 0 && frames[0] != 0;
    }
    posix_profiler.names_close(&names);
    close(pair[0]);
    posix_thread_join(&blocked);
    close(pair[1]);
    profile_fini(&profile);
    assert_int_equal(found, 1);
}

TEST(posix_profile, a_file_that_makes_no_sense_has_no_names)
{
    struct profile_names *names = posix_profiler.names_open();
    assert_null(posix_profiler.function(names, 0));
    assert_null(posix_profiler.function(names, 16));
    assert_non_null(posix_profiler.mapping(names, 0));
    assert_null(posix_profiler.mapping(names, 100000));
    posix_profiler.names_close(&names);
}
