#include "programs/undo/time_point.h"

#include "state/timeline.h"

Etcdcpb__PointsRequest time_point_request(int64_t ms)
{
    Etcdcpb__PointsRequest request = ETCDCPB__POINTS_REQUEST__INIT;
    request.time = ms > 0 ? ms : 1;
    request.limit = 2;
    return request;
}

enum time_point_result time_point_find(const Etcdcpb__PointsResponse *reply, int64_t ms,
                                       size_t *index_out)
{
    size_t at = 0;
    if (reply->n_times == 0 || reply->n_times != reply->n_revisions) {
        return TIME_POINT_MALFORMED;
    }
    while (at + 1 < reply->n_times && reply->times[at + 1] <= ms) {
        at++;
    }
    *index_out = at;
    if (reply->times[at] > ms || reply->revisions[at] < reply->compact_revision) {
        return TIME_POINT_TOO_OLD;
    }
    if (ms - TIMELINE_STEP_MS > reply->discarded_from && ms < reply->discarded_until) {
        return TIME_POINT_DISCARDED;
    }
    bool is_gap = at + 1 < reply->n_times && reply->revisions[at + 1] != reply->revisions[at] &&
                  reply->times[at + 1] - reply->times[at] >
                      timeline_distance_max(reply->now - reply->times[at + 1]);
    return is_gap ? TIME_POINT_GAP : TIME_POINT_FOUND;
}
