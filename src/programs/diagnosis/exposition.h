/* The series of a response to GET /metrics, in Prometheus' text format.
 *
 * A missing value is NAN, which fails every comparison. Lookups accept NULL as an empty exposition.
 *
 * Ownership: an exposition lives in the caller's arena, and borrows nothing from the text.
 * Threads:   pure functions. */
#ifndef DIAGNOSIS_EXPOSITION_H
#define DIAGNOSIS_EXPOSITION_H

#include "base/bytes.h"
#include "base/mem.h"

#include <math.h>

/* A member has about 600 series that are kept. */
#define EXPOSITION_SERIES_MAX 20000

struct series {
    const char *name;
    const char *labels; /* the text between the braces, or "" */
    double value;       /* always finite */
};

struct exposition {
    const struct series *series; /* in the order of the text */
    size_t count;
};

/* Skips malformed lines, and the many gRPC series that are 0. Returns NULL if there are too many series,
 * because a part of them would give wrong sums. */
const struct exposition *exposition_parse(struct arena *arena, struct slice text);

/* Returns the first series of this name that follows `after`, which may be NULL; or NULL. */
const struct series *exposition_next(const struct exposition *exposition, const char *name,
                                     const struct series *after);
/* Returns the sum of all series of this name. */
double exposition_sum(const struct exposition *exposition, const char *name);
/* Returns the value of the series that has the name and the labels of `like`. */
double exposition_same(const struct exposition *exposition, const struct series *like);

/* Returns the value of a label, still escaped; it is empty if there is no such label. */
struct slice series_label(const struct series *series, const char *key);
/* Returns the member ID in a label, or 0. `series` may be NULL. */
uint64_t series_member(const struct series *series, const char *key);
/* Returns the upper bound of a histogram's bucket, which may be INFINITY, or NAN. */
double series_bound(const struct series *series);

#define EXPOSITION_FOR_EACH(exposition, name, each)                                                \
    for (const struct series *each = exposition_next(exposition, name, NULL); each != NULL;        \
         each = exposition_next(exposition, name, each))

#endif
