/* Finds the revision of a time in the responses of members to etcd.c's Timeline.Points method.
 *
 * No member can have applied a revision before it was written, so a member that lagged errs only
 * towards older revisions. The member with the highest revision is therefore the most accurate. The result
 * counts only if some member's window around the time is short (state/timeline.h).
 *
 * Threads: pure functions.
 *
 * The method returns "points": timestamps, each with the revision that the member had then. */
#ifndef UNDO_TIME_POINT_H
#define UNDO_TIME_POINT_H

#include "state/timeline.h"

#include "etcdc.pb-c.h"

#include <inttypes.h>

/* The warning for a result that is not verified. It takes the revision. */
#define TIME_POINT_UNVERIFIED                                                                      \
    "The times of that period are not verified, because they come from an older release, a "       \
    "backup "                                                                                      \
    "or a clock that has jumped since: revision %" PRId64 " may be from another time."

/* If the results of members differ, the first one of this list is reported. */
enum time_point_result {
    TIME_POINT_CONFLICT,  /* Members contradict each other: their clocks or clusters differ. */
    TIME_POINT_DISCARDED, /* The cluster was later restored to a state before the time. */
    TIME_POINT_FOUND,
    TIME_POINT_GAP, /* The member was down, lagged or had a wrong clock between `before` and `after`. */
    TIME_POINT_TOO_OLD, /* The time is before the response's `earliest`. */
    TIME_POINT_FUTURE,  /* The member's clock has not reached the time. */
};

struct time_point {
    enum time_point_result result;
    size_t source;                /* the index of the response that the result is from */
    size_t rival;                 /* TIME_POINT_CONFLICT: the response that contradicts it */
    struct timeline_point before; /* the last point that is not after the time */
    struct timeline_point after;  /* TIME_POINT_GAP: the next point with a higher revision */
    bool is_verified; /* TIME_POINT_FOUND: it does not rest on unverified points alone */
};

/* Returns the request for a time in milliseconds since 1970. */
Etcdcpb__PointsRequest time_point_request(int64_t ms);
/* The other functions take only responses that have passed this check. */
bool time_point_is_valid(const Etcdcpb__PointsResponse *reply);
struct timeline_point time_point_get(const Etcdcpb__PointsResponse *reply, size_t index);
/* Elements of `replies` may be NULL, but not all. */
struct time_point time_point_find(const Etcdcpb__PointsResponse *const *replies, size_t count,
                                  int64_t ms);

#endif
