/* Profiles of this process: where its threads spend CPU time, and where each thread is now.
 *
 * A sample is the stack of one thread: the program counter, followed by return addresses, innermost first. Addresses
 * are resolved to names afterwards, which takes a few milliseconds.
 *
 * Threads: start(), stop() and is_running() on the loop; the others on any one thread. */
#ifndef ENV_PROFILER_H
#define ENV_PROFILER_H

#include "base/bytes.h"

#define PROFILE_DEPTH_MAX 64

/* A sequence of samples. In `words`, each sample is its depth, the thread ID, and `depth` addresses. */
struct profile {
    uint64_t *words;
    size_t len;
    uint64_t lost; /* samples dropped because the buffer was full */
};
void profile_fini(struct profile *profile); /* frees and zeroes; safe on a zeroed profile */

/* Reads the sample at *offset, which starts at 0, and advances *offset. Returns false if no sample is left. */
bool profile_next(const struct profile *profile, size_t *offset, uint64_t *thread_out,
                  const uint64_t **frames_out, size_t *depth_out);

/* An executable mapping of a file in this process. */
struct profile_mapping {
    uint64_t start;
    uint64_t end;
    uint64_t offset; /* in the file */
    const char *path;
};

struct profile_names;

struct profiler {
    /* Starts sampling each thread `rate_hz` times per second of its CPU time. Threads that start later are not
     * sampled. Fails with ERR_EXISTS if a profile is already being recorded, or with ERR_UNSUPPORTED or ERR_IO. */
    FALLIBLE (*start)(unsigned rate_hz, struct errbuf *why);
    void (*stop)(struct profile *out); /* only after start() */
    bool (*is_running)(void);
    /* Takes one sample of every thread now. A thread that cannot be interrupted, as in an fsync, gets only its
     * innermost frame. */
    FALLIBLE (*threads)(struct profile *out, struct errbuf *why);

    struct profile_names *(*names_open)(void);
    void (*names_close)(struct profile_names **names);
    /* function() returns the name of the function at an address, or NULL; thread() returns a thread's name. Both
     * names are valid until names_close(). */
    const char *(*function)(struct profile_names *names, uint64_t address);
    const char *(*thread)(struct profile_names *names, uint64_t thread);
    /* Returns the mapping at `index`, counted from 0, or NULL after the last one. */
    const struct profile_mapping *(*mapping)(const struct profile_names *names, size_t index);

    /* Reports malloc()'s bytes in use, its free bytes, and the part of the used bytes that is in separate mappings. */
    void (*heap)(uint64_t *used_out, uint64_t *free_out, uint64_t *mapped_out);
};

extern const struct profiler posix_profiler;

#endif
