#include "programs/common/revision_times.h"

#include "programs/common/input/time_text.h"
#include "programs/undo/time_point.h"
#include "programs/undo/undo.h"

/* More than any server keeps: a timeline after ten years has a tenth of them. */
#define POINTS_MAX (1 << 20)

static int64_t clock_ms(const struct ctl *ctl)
{
    return env_now_wall(ctl->env) / (int64_t)NS_PER_MS;
}

/* *out is NULL where the server does not know the call. */
static int ask(struct ctl *ctl, const Etcdcpb__PointsRequest *request,
               const Etcdcpb__PointsResponse **out)
{
    struct ctl_rpc rpc = {
        .method = METHOD_POINTS, .request = request, .deadline = ctl__deadline(ctl)};
    *out = NULL;
    if (ctl__call(ctl, ctl->client, &rpc)) {
        const Etcdcpb__PointsResponse *reply = rpc.reply;
        if (reply->n_times == 0 || reply->n_times != reply->n_revisions) {
            return ctl__fail(ctl, CTL_ERROR,
                             "the server returned a malformed list of revision timestamps");
        }
        *out = reply;
    } else if (rpc.status != GRPC_UNIMPLEMENTED) {
        return ctl__fail_text(ctl, CTL_ERROR, slice_str(rpc.error));
    }
    return CTL_OK;
}

/* ---- the revision of a time -------------------------------------------------------------------- */

/* A time that can be given to --at and is not before `ms`: those have whole seconds. */
static const char *print_after(struct ctl *ctl, int64_t ms)
{
    struct buf text = {0};
    time_text_print(ms + 999, &text);
    const char *copy = arena_printf(&ctl->arena, "%.*s", (int)text.len, (const char *)text.data);
    buf_fini(&text);
    return copy;
}

static int choose(struct ctl *ctl, const Etcdcpb__PointsResponse *reply, int64_t ms, int64_t *out)
{
    size_t at = 0;
    enum time_point_result result = time_point_find(reply, ms, &at);
    ASSERT(result != TIME_POINT_MALFORMED); /* ask() has checked that. */
    if (result == TIME_POINT_TOO_OLD) {
        return ctl__fail(ctl, CTL_ERROR,
                         "the requested time is before the start of the available history: the "
                         "oldest time available is '%s'%s",
                         print_after(ctl, reply->earliest),
                         ctl->source == NULL ? ". For an earlier one, " UNDO_BACKUP_HINT : "");
    }
    if (result == TIME_POINT_DISCARDED) {
        return ctl__fail(ctl, CTL_ERROR,
                         "the cluster was restored from a backup, and has no history between '%s' "
                         "and '%s'. For that period, " UNDO_BACKUP_HINT,
                         print_after(ctl, reply->discarded_from),
                         print_after(ctl, reply->discarded_until));
    }
    if (result == TIME_POINT_GAP) {
        return ctl__fail(ctl, CTL_ERROR,
                         "cannot map the requested time to a revision: the server was down at that "
                         "time, between revision %lld at '%s' and revision %lld at '%s'. Specify a "
                         "revision, or use another member's endpoint",
                         (long long)reply->revisions[at], print_after(ctl, reply->times[at]),
                         (long long)reply->revisions[at + 1],
                         print_after(ctl, reply->times[at + 1]));
    }
    *out = reply->revisions[at];
    return CTL_OK;
}

int revision_times_find(struct ctl *ctl, const char *text, const char *instead, int64_t *out)
{
    const Etcdcpb__PointsResponse *reply = NULL;
    struct errbuf why;
    int64_t ms = 0;
    if (time_text_parse(slice_str(text), clock_ms(ctl), &ms, &why) != ERR_OK) {
        return ctl__fail_text(ctl, CTL_BAD_ARGS, slice_str(why.text));
    }
    const Etcdcpb__PointsRequest request = time_point_request(ms);
    int code = ask(ctl, &request, &reply);
    if (code == CTL_OK && reply == NULL) {
        return ctl__fail(ctl, CTL_BAD_FEATURE,
                         "cannot look up a time, because this server records no timestamps for "
                         "revisions: use %s, or --backup",
                         instead);
    }
    return code == CTL_OK ? choose(ctl, reply, ms, out) : code;
}

/* ---- the times of all revisions ------------------------------------------------------------------ */

int revision_times_load(struct ctl *ctl, struct revision_times *out)
{
    Etcdcpb__PointsRequest request = ETCDCPB__POINTS_REQUEST__INIT;
    const Etcdcpb__PointsResponse *reply = NULL;
    size_t count = 0;
    *out = (struct revision_times){0};
    do {
        int code = ask(ctl, &request, &reply);
        if (code != CTL_OK || reply == NULL) {
            return code;
        }
        for (size_t i = 0; i < reply->n_times; i++) {
            timeline_add(&out->timeline, (struct timeline_point){.ms = reply->times[i],
                                                                 .revision = reply->revisions[i]});
        }
        /* The next page begins with the last point of this one. */
        request.revision = reply->revisions[reply->n_times - 1] + 1;
        out->now = reply->now;
        count += reply->n_times;
    } while (reply->more && reply->n_times > 1 && count < POINTS_MAX);
    return CTL_OK;
}

bool revision_times_of(const struct revision_times *times, int64_t revision, int64_t *ms_out)
{
    const struct timeline *timeline = &times->timeline;
    size_t before = timeline_below(timeline, revision);
    if (before + 1 >= timeline->count || timeline->points[before].revision >= revision) {
        return false;
    }
    const struct timeline_point *point = &timeline->points[before + 1];
    *ms_out = point->ms;
    return point->ms - point[-1].ms <= timeline_distance_max(times->now - point->ms);
}

void revision_times_fini(struct revision_times *times)
{
    timeline_fini(&times->timeline);
}
