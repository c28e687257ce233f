/* Which revision was current when: points in time, each with the revision that the store had then.
 *
 * Between two points with the same revision nothing was written. Between others the revision rose at
 * some unknown moment. While there are writes, two points are a second apart; older ones are thinned
 * out, so that their distance grows with their age up to timeline_distance_max(). Points that are
 * farther apart enclose a time that nobody observed, because the member was down, for example: what
 * was current in between is not known.
 *
 * After ten years with a write in each second there are 83,000 points. They take 2 MiB.
 *
 * Ownership: owns its points.
 * Threads:   one at a time. */
#ifndef STATE_TIMELINE_H
#define STATE_TIMELINE_H

#include "base/bytes.h"

/* Distance of new points while there are writes. */
#define TIMELINE_STEP_MS 1000

struct timeline_point {
    int64_t ms; /* since 1970-01-01T00:00:00Z */
    int64_t revision;
};

/* In the order of time; revisions never fall. */
struct timeline {
    struct timeline_point *points;
    size_t count;
    size_t cap;
    /* A restore has discarded whatever was written between these times, although the points on both
     * sides may have the same revision. The end is the member's first start, and 0 until then. */
    int64_t discarded_from_ms; /* 0: the store was not restored */
    int64_t discarded_until_ms;
};

void timeline_fini(struct timeline *timeline);

/* Adds a point. First removes points with a later time, because the clock was set back, and all
 * points if the last one has a higher revision, because they belong to another store. */
void timeline_add(struct timeline *timeline, struct timeline_point point);
/* Removes the points of compacted revisions, except the last one, which tells when the next revision
 * came. */
void timeline_compact(struct timeline *timeline, int64_t revision);

/* Position of the last point at or before a time, or with a revision below the given one. 0 also
 * if there is none. */
size_t timeline_at(const struct timeline *timeline, int64_t ms);
size_t timeline_below(const struct timeline *timeline, int64_t revision);

/* Largest distance in ms of two points of this age between which the revision counts as known. */
int64_t timeline_distance_max(int64_t age_ms);

/* ---- in a file: docs/formats/times.md -------------------------------------------------------- */

#define TIMELINE_RECORD_LEN ((size_t)20)

/* The first record of a file, of the cluster with this id. */
void timeline_write_head(uint64_t cluster_id, struct buf *out);
void timeline_write(struct timeline_point point, struct buf *out);
/* Writes the ends of the discarded period that are known. */
void timeline_write_discarded(const struct timeline *timeline, struct buf *out);
/* Adds the points of a file up to the first damaged record. Returns the length of the undamaged part;
 * 0 if the file is of another kind or cluster. */
size_t timeline_read(struct timeline *timeline, uint64_t cluster_id, struct slice file);

#endif
