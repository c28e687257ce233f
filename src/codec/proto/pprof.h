/* Profiles as `go tool pprof` reads them: the message perftools.profiles.Profile, compressed.
 *
 *     struct pprof *pprof = pprof_new(types, 2);
 *     uint64_t place = pprof_place(pprof, address, "mvcc_put");
 *     pprof_sample(pprof, &place, 1, values, NULL);
 *     pprof_finish(&pprof, &out);
 *
 * Source:  profile.proto of github.com/google/pprof.
 * Threads: one at a time. */
#ifndef CODEC_PPROF_H
#define CODEC_PPROF_H

#include "base/bytes.h"

struct pprof;

#define PPROF_VALUES_MAX 4

/* What a value of a sample counts: {"cpu", "nanoseconds"}. */
struct pprof_type {
    const char *name;
    const char *unit;
};

/* 1 to PPROF_VALUES_MAX types; they are copied. */
struct pprof *pprof_new(const struct pprof_type *types, size_t count);

/* Every so many of the last type there is a sample; the time is since 1970. */
void pprof_set_period(struct pprof *pprof, int64_t period, int64_t time_ns, int64_t duration_ns);
/* A file that is mapped at [start, end) from `offset` on. */
void pprof_mapping(struct pprof *pprof, uint64_t start, uint64_t end, uint64_t offset,
                   const char *path);

/* A place in the program: its number for samples. The same address gives the same; 0 gives a new one.
 * function NULL: not known. */
uint64_t pprof_place(struct pprof *pprof, uint64_t address, const char *function);

/* `places` are a stack, the innermost first; one value of each type. thread: its name, or NULL. */
void pprof_sample(struct pprof *pprof, const uint64_t *places, size_t depth, const int64_t *values,
                  const char *thread);

/* Appends the whole, and frees. */
void pprof_finish(struct pprof **pprof, struct buf *out);

#endif
