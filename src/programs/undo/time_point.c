/* Translates a time into a revision, from the timestamps that each etcd.c member records.
 *
 * A response lists "points" in order of time. Point i states two bounds (state/timeline.h):
 *
 *     at times[i]       this member had applied revisions[i]
 *     at confirmed[i]   no member had a higher revision; 0 if the point is unverified
 *
 * find_in_reply() looks the time up in one member's response, and time_point_find() combines the members' results. */
#include "programs/undo/time_point.h"

/* Points to request. Those after the time are needed to confirm its revision, and to detect clock skew. */
#define POINTS_WANTED 16
/* A smaller clock skew between members is tolerated, because it is within the precision of the result. */
#define SKEW_MAX_MS 1000

Etcdcpb__PointsRequest time_point_request(int64_t ms)
{
    Etcdcpb__PointsRequest request = ETCDCPB__POINTS_REQUEST__INIT;
    request.time = ms > 0 ? ms : 1;
    request.limit = POINTS_WANTED;
    return request;
}

bool time_point_is_valid(const Etcdcpb__PointsResponse *reply)
{
    bool is_valid = reply->n_times > 0 && reply->n_times == reply->n_revisions &&
                    reply->n_confirmed == reply->n_times;
    for (size_t i = 0; is_valid && i < reply->n_times; i++) {
        struct timeline_point point = time_point_get(reply, i);
        is_valid = point.confirmed_ms >= 0 && point.ms >= point.confirmed_ms &&
                   point.revision >= 0 && point.revision < INT64_MAX;
    }
    return is_valid;
}

struct timeline_point time_point_get(const Etcdcpb__PointsResponse *reply, size_t index)
{
    ASSERT(index < reply->n_times);
    return (struct timeline_point){.ms = reply->times[index],
                                   .revision = reply->revisions[index],
                                   .confirmed_ms = reply->confirmed[index]};
}

/* Finds the last point at or before `ms` in one response, and classifies how reliable its revision is. */
static struct time_point find_in_reply(const Etcdcpb__PointsResponse *reply, int64_t ms)
{
    size_t index = 0;
    while (index + 1 < reply->n_times && reply->times[index + 1] <= ms) {
        index++;
    }
    struct time_point found = {.result = TIME_POINT_TOO_OLD,
                               .before = time_point_get(reply, index)};
    if (found.before.ms > ms) {
        return found;
    }
    if (ms - TIMELINE_WINDOW_MS > reply->now) {
        found.result = TIME_POINT_FUTURE;
        return found;
    }
    /* The revision is known if it was confirmed at or after `ms`, is still the current one, or is followed closely
     * by the next point. Use the last point of that revision, which has the latest confirmation. */
    while (index + 1 < reply->n_times && reply->revisions[index + 1] == found.before.revision) {
        index++;
    }
    struct timeline_point last = time_point_get(reply, index);
    bool is_known = timeline_confirmed(last) >= ms || (index + 1 == reply->n_times && !reply->more);
    if (!is_known) {
        found.after = index + 1 < reply->n_times ? time_point_get(reply, index + 1) : last;
        is_known = index + 1 < reply->n_times && timeline_is_known(last, found.after, reply->now);
    }
    /* A restore of the cluster has discarded the writes of this period. */
    bool is_discarded =
        ms - TIMELINE_STEP_MS > reply->discarded_from && ms < reply->discarded_until;
    found.is_verified = found.before.confirmed_ms != 0 && last.confirmed_ms != 0;
    found.result = found.before.revision < reply->compact_revision ? TIME_POINT_TOO_OLD
                   : is_discarded                                  ? TIME_POINT_DISCARDED
                   : is_known                                      ? TIME_POINT_FOUND
                                                                   : TIME_POINT_GAP;
    return found;
}

/* Returns true if the responses come from different clusters, or from members with skewed clocks. The clocks are
 * skewed if `a` had applied a revision well before `b` confirmed that no member had it. Skew is ignored if both map
 * `ms` to the same revision. */
static bool contradicts(const Etcdcpb__PointsResponse *a, const Etcdcpb__PointsResponse *b,
                        int64_t ms)
{
    if (a->header != NULL && b->header != NULL && a->header->cluster_id != b->header->cluster_id) {
        return true;
    }
    if (find_in_reply(a, ms).before.revision == find_in_reply(b, ms).before.revision) {
        return false;
    }
    for (size_t i = 0; i < a->n_times && i < POINTS_WANTED; i++) {
        for (size_t j = 0; j < b->n_confirmed && j < POINTS_WANTED; j++) {
            if (a->revisions[i] > b->revisions[j] && b->confirmed[j] - a->times[i] > SKEW_MAX_MS) {
                return true;
            }
        }
    }
    return false;
}

/* Prefers the result that is first in its enum; then the higher revision, or for TOO_OLD the longer history. */
static bool is_better(const struct time_point *a, const struct time_point *b)
{
    if (a->result != b->result) {
        return a->result < b->result;
    }
    return a->result == TIME_POINT_TOO_OLD ? a->before.ms < b->before.ms
                                           : a->before.revision > b->before.revision;
}

struct time_point time_point_find(const Etcdcpb__PointsResponse *const *replies, size_t count,
                                  int64_t ms)
{
    struct time_point best = {.source = count};
    /* the point with the highest revision that any member had applied by `ms` */
    struct timeline_point newest = {0};
    bool is_verified = false;
    for (size_t i = 0; i < count; i++) {
        if (replies[i] == NULL) {
            continue;
        }
        for (size_t j = 0; j < count; j++) {
            if (j != i && replies[j] != NULL && contradicts(replies[i], replies[j], ms)) {
                return (struct time_point){.result = TIME_POINT_CONFLICT, .source = i, .rival = j};
            }
        }
        struct time_point found = find_in_reply(replies[i], ms);
        found.source = i;
        if (found.result != TIME_POINT_FUTURE && found.before.ms <= ms &&
            found.before.revision > newest.revision) {
            newest = found.before;
        }
        is_verified = is_verified || (found.result == TIME_POINT_FOUND && found.is_verified);
        best = best.source == count || is_better(&found, &best) ? found : best;
    }
    ASSERT(best.source < count);
    best.is_verified = is_verified;
    if (best.result == TIME_POINT_FOUND) {
        best.before = newest;
    }
    return best;
}
