/* A timeline is a list of points in time, each with the revision that a member had then.
 *
 * A member may lag, so a point is two bounds on the cluster's revision: it was at least `revision`
 * at `ms`, and at most `revision` at `confirmed_ms`. The revisions between two points were therefore
 * written between the first one's `confirmed_ms` and the second one's `ms`. Their time counts as
 * known if that window is short (timeline_is_known()). It is long after a stall or a downtime.
 *
 * During writes there are up to two points per second. Older ones are thinned out, so that their
 * distance grows with their age. After ten years of writes, there are about 90,000.
 *
 * Ownership: owns its points.
 * Threads:   one at a time. */
#ifndef STATE_TIMELINE_H
#define STATE_TIMELINE_H

#include "base/bytes.h"

/* A member confirms its revision this often. */
#define TIMELINE_STEP_MS 1000
/* The longest window of a recent write whose time counts as known: one step, and as much again for
 * the round trip of a confirmation and a busy loop. Beyond it, commands fail and name the revisions. */
#define TIMELINE_WINDOW_MS 2000

struct timeline_point {
    int64_t ms; /* since 1970-01-01T00:00:00Z */
    int64_t revision;
    /* Not after `ms`. 0: the point is unverified, because it is from a backup, an older release
     * or a clock that may have been wrong. */
    int64_t confirmed_ms;
};

/* In the order of time; revisions never fall. */
struct timeline {
    struct timeline_point *points;
    size_t count;
    size_t cap;
    /* A restore or a forced start has discarded the writes between these times, although the points on both
     * sides may have the same revision. The end is the member's first start, and 0 until then. */
    int64_t discarded_from_ms; /* 0: the store was not restored */
    int64_t discarded_until_ms;
    /* The clock was set back to this time, and by this much. If it skips as much later, it was wrong in between. */
    int64_t set_back_to_ms;
    int64_t set_back_by_ms; /* 0: it was not set back */
};

void timeline_fini(struct timeline *timeline);
/* Replaces the contents of `target`. */
void timeline_copy(struct timeline *target, const struct timeline *source);

/* Returns true if the point would replace the last one, because it only extends a period without writes. */
bool timeline_is_extension(const struct timeline *timeline, struct timeline_point point);
/* Adds a point. First removes points with a later time, because the clock was set back, and all
 * points if the last one has a higher revision, because they belong to another store. */
void timeline_add(struct timeline *timeline, struct timeline_point point);
/* Removes the points of compacted revisions, except the last one, which bounds the time of the next revision. */
void timeline_compact(struct timeline *timeline, int64_t revision);
/* Begins a discarded period at the last confirmation. There is room for only one, so the points before the end of an
 * earlier period are removed. The timeline must have a point. */
void timeline_begin_discarded(struct timeline *timeline);

/* Revises the points after a step of the clock, which had run steadily from `since_ms` to `from_ms`. */
void timeline_step(struct timeline *timeline, int64_t since_ms, int64_t from_ms, int64_t to_ms);
/* Revises the points after a downtime, in which the clock may have been stepped unobserved. Returns true if the
 * timeline has changed. */
bool timeline_resume(struct timeline *timeline, int64_t now_ms);

/* Position of the last point at or before a time, or with a revision below the given one. 0 also
 * if there is none. */
size_t timeline_at(const struct timeline *timeline, int64_t ms);
size_t timeline_below(const struct timeline *timeline, int64_t revision);

/* Returns the start of the window after a point: confirmed_ms, or `ms` if the point is unverified. */
int64_t timeline_confirmed(struct timeline_point point);
/* Returns how late the verified time of a write of this age can be. */
int64_t timeline_window_ms(int64_t age_ms);
/* Returns true if the time of the writes between two consecutive points counts as known. */
bool timeline_is_known(struct timeline_point before, struct timeline_point after, int64_t now_ms);

/* ---- in a file: docs/internals/formats/times.md ---------------------------------------------- */

#define TIMELINE_RECORD_LEN ((size_t)20)

/* Writes the first record of a file, which has the cluster ID. */
void timeline_write_head(uint64_t cluster_id, struct buf *out);
/* Writes a record if the clock was set back. It belongs before the first point. */
void timeline_write_set_back(const struct timeline *timeline, struct buf *out);
/* Writes one record, or two for a verified point. */
void timeline_write(struct timeline_point point, struct buf *out);
/* Writes the ends of the discarded period that are known. */
void timeline_write_discarded(const struct timeline *timeline, struct buf *out);
/* Adds the points of a file up to the first corrupt record. Returns the length of the intact part, or 0 if the file is
 * of another kind or cluster. */
size_t timeline_read(struct timeline *timeline, uint64_t cluster_id, struct slice file);

#endif
