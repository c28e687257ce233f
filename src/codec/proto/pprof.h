/* Writes profiles for `go tool pprof`: the message perftools.profiles.Profile, compressed with gzip.
 *
 *     struct pprof *pprof = pprof_new(types, 2);
 *     uint64_t location = pprof_location(pprof, address, "mvcc_put");
 *     pprof_sample(pprof, &location, 1, values, NULL);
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

/* Starts a profile whose samples have 1 to PPROF_VALUES_MAX values. The types are copied. */
struct pprof *pprof_new(const struct pprof_type *types, size_t count);

/* Sets the sampling period, in the unit of the last type, and the profile's start (Unix time) and duration. */
void pprof_set_period(struct pprof *pprof, int64_t period, int64_t time_ns, int64_t duration_ns);
/* Adds a file that is mapped at [start, end), beginning at the file offset `offset`. */
void pprof_mapping(struct pprof *pprof, uint64_t start, uint64_t end, uint64_t offset,
                   const char *path);

/* Returns the location ID of an address, for pprof_sample(). Equal addresses get the same ID, except that 0 always
 * gets a new one. `function` is NULL if it is unknown. */
uint64_t pprof_location(struct pprof *pprof, uint64_t address, const char *function);

/* Adds a sample. `locations` is its stack, innermost first, and `values` has one value per type. `thread` is the
 * thread's name, or NULL. */
void pprof_sample(struct pprof *pprof, const uint64_t *locations, size_t depth,
                  const int64_t *values, const char *thread);

/* Appends the compressed profile to `out`, and frees *pprof. */
void pprof_finish(struct pprof **pprof, struct buf *out);

#endif
