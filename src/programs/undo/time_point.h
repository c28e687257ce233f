/* Finds the revision of a time in the response of etcd.c's Timeline.Points method.
 *
 * Threads: pure functions. */
#ifndef UNDO_TIME_POINT_H
#define UNDO_TIME_POINT_H

#include "base/bytes.h"

#include "etcdc.pb-c.h"

enum time_point_result {
    TIME_POINT_FOUND,
    TIME_POINT_MALFORMED,
    TIME_POINT_TOO_OLD,   /* The time is before reply->earliest. */
    TIME_POINT_GAP,       /* The member was down between point *index_out and the next one. */
    TIME_POINT_DISCARDED, /* The cluster was later restored to a state before the time. */
};

/* Returns the request for a time in milliseconds since 1970. */
Etcdcpb__PointsRequest time_point_request(int64_t ms);
/* Sets *index_out to the last point that is not after `ms`. */
enum time_point_result time_point_find(const Etcdcpb__PointsResponse *reply, int64_t ms,
                                       size_t *index_out);

#endif
