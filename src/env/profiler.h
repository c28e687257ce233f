/* Profiles of the own process: where its threads compute, and where they are.
 *
 * A sample is the stack of one thread: addresses in the program, the innermost first; behind the
 * first they are those of calls. Names are found afterwards, which takes some milliseconds.
 *
 * Threads: start(), stop() and is_running() on the loop; the others on any one thread. */
#ifndef ENV_PROFILER_H
#define ENV_PROFILER_H

#include "base/bytes.h"

#define PROFILE_DEPTH_MAX 64

/* Samples, one behind the other: the depth, the thread's number, and so many addresses. */
struct profile {
    uint64_t *words;
    size_t len;
    uint64_t lost; /* samples that there was no room for */
};
void profile_fini(struct profile *profile); /* zeroes; safe on a zeroed one */

/* The next sample behind *at, which begins at 0; false: that was the last. */
bool profile_next(const struct profile *profile, size_t *at, uint64_t *thread_out,
                  const uint64_t **frames_out, size_t *depth_out);

/* What the process has of a file in its memory to run. */
struct profile_mapping {
    uint64_t start;
    uint64_t end;
    uint64_t offset; /* in the file */
    const char *path;
};

struct profile_names;

struct profiler {
    /* Takes samples of each thread, `rate_hz` times in a second of its processor time. Threads that
     * begin later are not seen. ERR_EXISTS: it runs already; ERR_UNSUPPORTED, ERR_IO. */
    FALLIBLE (*start)(unsigned rate_hz, struct errbuf *why);
    void (*stop)(struct profile *out); /* only after start() */
    bool (*is_running)(void);
    /* One sample of every thread, as they are now. A thread that cannot be interrupted, as in a
     * sync, has only its innermost frame. */
    FALLIBLE (*threads)(struct profile *out, struct errbuf *why);

    struct profile_names *(*names_open)(void);
    void (*names_close)(struct profile_names **names);
    /* The function an address lies in, or NULL. Both valid until names_close(). */
    const char *(*function)(struct profile_names *names, uint64_t address);
    const char *(*thread)(struct profile_names *names, uint64_t thread);
    /* Number `index` (0, 1, ...), or NULL. */
    const struct profile_mapping *(*mapping)(const struct profile_names *names, size_t index);

    /* Bytes that malloc() has given out, that it keeps free, and of the first those in mappings of
     * their own. */
    void (*heap)(uint64_t *used_out, uint64_t *free_out, uint64_t *mapped_out);
};

extern const struct profiler posix_profiler;

#endif
