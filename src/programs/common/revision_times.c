/* Each member records "points": pairs of a time and the revision that it had then (state/timeline.h). The Points RPC
 * returns them. A point is "unverified" if it comes from a backup, an older release or a clock that may have been
 * wrong. ctl->source is set if the command reads a backup instead of a cluster. */
#include "programs/common/revision_times.h"

#include "programs/common/changes.h"
#include "programs/common/input/time_text.h"
#include "programs/common/outcome.h"
#include "programs/undo/time_poll.h"
#include "programs/undo/undo.h"

/* Loading stops after this many points. A server keeps about a tenth of that after ten years. */
#define POINTS_MAX (1 << 20)

static int64_t clock_ms(const struct ctl *ctl)
{
    return env_now_wall(ctl->env) / (int64_t)NS_PER_MS;
}

static void revision_times_on_done(void *is_done)
{
    *(bool *)is_done = true;
}

/* Sends the request to all endpoints, or only to `only`, and waits for the responses. The caller frees the poll. */
static struct time_poll *poll_points(struct ctl *ctl, const Etcdcpb__PointsRequest *request,
                                     const char *only)
{
    const struct store_client store = changes_store(ctl, ctl->client);
    bool is_done = false;
    struct time_poll *poll =
        time_poll_start(ctl->env, &store, request, only, revision_times_on_done, &is_done);
    ctl__wait(ctl, &is_done);
    return poll;
}

/* ---- the revision of a time -------------------------------------------------------------------- */

/* Formats `ms` as an argument for --at, rounded up to a whole second. */
static const char *format_rounded_up(struct ctl *ctl, int64_t ms)
{
    struct buf text = {0};
    time_text_print(ms + 999, &text);
    const char *copy = arena_printf(&ctl->arena, "%.*s", (int)text.len, (const char *)text.data);
    buf_fini(&text);
    return copy;
}

/* Prints why the time has no revision, and returns the exit code. */
static int fail_lookup(struct ctl *ctl, const struct time_poll_result *polled,
                       const struct time_point *found)
{
    const Etcdcpb__PointsResponse *reply = polled->replies[found->source];
    if (found->result == TIME_POINT_TOO_OLD) {
        return ctl__fail(ctl, CTL_ERROR,
                         "the requested time is before the start of the available history: the "
                         "oldest time available is '%s'%s",
                         format_rounded_up(ctl, reply->earliest),
                         ctl->source == NULL ? ". For an earlier one, " UNDO_BACKUP_HINT : "");
    }
    if (found->result == TIME_POINT_DISCARDED) {
        return ctl__fail(ctl, CTL_ERROR,
                         "the cluster was restored from a backup or started with "
                         "--force-new-cluster, and has no history between '%s' and '%s'. For that "
                         "period, " UNDO_BACKUP_HINT,
                         format_rounded_up(ctl, reply->discarded_from),
                         format_rounded_up(ctl, reply->discarded_until));
    }
    if (found->result == TIME_POINT_FUTURE) {
        return ctl__fail(ctl, CTL_ERROR,
                         "cannot map the requested time to a revision: it is in the future by the "
                         "clock of %s. Specify a revision, or correct the clock",
                         polled->endpoints[found->source]);
    }
    if (found->result == TIME_POINT_CONFLICT) {
        return ctl__fail(ctl, CTL_ERROR,
                         "cannot map the requested time to a revision: %s and %s contradict each "
                         "other, so their clocks differed or they are not in one cluster. Specify "
                         "a revision, or pass only the endpoints whose clocks were right",
                         polled->endpoints[found->source], polled->endpoints[found->rival]);
    }
    return ctl__fail(
        ctl, CTL_ERROR,
        "cannot map the requested time to a revision: %s, between revision %lld at '%s' and "
        "revision %lld at '%s'. Specify a revision%s",
        ctl->source != NULL
            ? "the backup has a gap at that time"
            : arena_printf(&ctl->arena,
                           "%s was down or lagging at that time, or its clock has jumped",
                           polled->endpoints[found->source]),
        (long long)found->before.revision, format_rounded_up(ctl, found->before.ms),
        (long long)found->after.revision, format_rounded_up(ctl, found->after.ms),
        ctl->source != NULL ? "" : ", or pass the endpoints of all members");
}

/* Sets *out to the revision for `ms`. If the result is uncertain, it fails and suggests the command with that
 * revision. */
static int pick_revision(struct ctl *ctl, const struct time_poll_result *polled, int64_t ms,
                         enum revision_times_use use, int64_t *out)
{
    struct time_point found = time_point_find(polled->replies, polled->count, ms);
    if (found.result != TIME_POINT_FOUND) {
        if (polled->clock_warning != NULL) {
            outcome_note(ctl, "%s", polled->clock_warning);
        }
        return fail_lookup(ctl, polled, &found);
    }
    *out = found.before.revision + (use == REVISION_TIMES_SINCE);
    const char *uncertainty =
        !found.is_verified && ctl->source == NULL
            ? arena_printf(&ctl->arena, TIME_POINT_UNVERIFIED, found.before.revision)
            : polled->clock_warning;
    if (uncertainty == NULL) {
        return CTL_OK;
    }
    static const char *const replaced_flags[][3] = {[REVISION_TIMES_AT] = {"rev", "at", NULL},
                                                    [REVISION_TIMES_SINCE] = {"since", NULL}};
    const char *flag = arena_printf(&ctl->arena, "--%s=%" PRId64, replaced_flags[use][0], *out);
    ctl__offer(ctl, replaced_flags[use], flag);
    return ctl__fail(ctl, CTL_ERROR,
                     "cannot map the requested time to a revision with certainty. %s The likeliest "
                     "result is %s",
                     uncertainty, flag);
}

int revision_times_find(struct ctl *ctl, const char *text, enum revision_times_use use,
                        int64_t *out)
{
    struct errbuf why;
    int64_t ms = 0;
    if (time_text_parse(slice_str(text), clock_ms(ctl), &ms, &why) != ERR_OK) {
        return ctl__fail_text(ctl, CTL_BAD_ARGS, slice_str(why.text));
    }
    const Etcdcpb__PointsRequest request = time_point_request(ms);
    struct time_poll *poll = poll_points(ctl, &request, NULL);
    const struct time_poll_result *polled = time_poll_result(poll);
    int code = polled->is_unsupported
                   ? ctl__fail(ctl, CTL_BAD_FEATURE,
                               "cannot look up a time, because this server records no timestamps "
                               "for revisions: use %s, or --backup",
                               use == REVISION_TIMES_AT ? "--rev" : "--since with a revision")
               : polled->error != NULL ? ctl__fail_text(ctl, CTL_ERROR, slice_str(polled->error))
                                       : pick_revision(ctl, polled, ms, use, out);
    time_poll_free(&poll);
    return code;
}

/* ---- the times of all revisions ------------------------------------------------------------------ */

/* Adds the first page of a member's points, and requests the others from the same member. */
static int load_member(struct ctl *ctl, const char *endpoint, const Etcdcpb__PointsResponse *reply,
                       struct member_times *out)
{
    Etcdcpb__PointsRequest request = ETCDCPB__POINTS_REQUEST__INIT;
    struct time_poll *poll = NULL;
    size_t count = 0;
    while (reply != NULL) {
        for (size_t i = 0; i < reply->n_times; i++) {
            timeline_add(&out->timeline, time_point_get(reply, i));
        }
        out->now = reply->now;
        count += reply->n_times;
        /* The next page begins with the last point of this one. */
        request.revision = reply->revisions[reply->n_times - 1] + 1;
        bool has_more = reply->more && reply->n_times > 1 && count < POINTS_MAX;
        time_poll_free(&poll);
        if (!has_more) {
            return CTL_OK;
        }
        poll = poll_points(ctl, &request, endpoint);
        reply = time_poll_result(poll)->replies[0];
    }
    int code = ctl__fail_text(ctl, CTL_ERROR, slice_str(time_poll_result(poll)->error));
    time_poll_free(&poll);
    return code;
}

int revision_times_load(struct ctl *ctl, struct revision_times *out)
{
    const Etcdcpb__PointsRequest request = ETCDCPB__POINTS_REQUEST__INIT;
    struct time_poll *poll = poll_points(ctl, &request, NULL);
    const struct time_poll_result *polled = time_poll_result(poll);
    int code = polled->error == NULL || polled->is_unsupported
                   ? CTL_OK
                   : ctl__fail_text(ctl, CTL_ERROR, slice_str(polled->error));
    if (polled->clock_warning != NULL) {
        outcome_note(ctl, "%s", polled->clock_warning);
    }
    out->members = arena_zalloc(&ctl->arena, polled->count * sizeof(out->members[0]));
    out->count = 0;
    for (size_t i = 0; i < polled->count && code == CTL_OK; i++) {
        if (polled->replies[i] != NULL) {
            code = load_member(ctl, polled->endpoints[i], polled->replies[i],
                               &out->members[out->count++]);
        }
    }
    time_poll_free(&poll);
    return code;
}

/* Sets *ms_out to the earliest time at which any member recorded `revision` or a later one. Returns false, and
 * leaves *ms_out, unless some member's two points around the revision are close enough to date it. */
static bool find_earliest(const struct revision_times *times, int64_t revision, bool needs_verified,
                          int64_t *ms_out)
{
    int64_t earliest_ms = INT64_MAX;
    bool is_known = false;
    for (size_t i = 0; i < times->count; i++) {
        const struct timeline *timeline = &times->members[i].timeline;
        size_t index = timeline_below(timeline, revision);
        if (index + 1 < timeline->count && timeline->points[index].revision < revision &&
            (!needs_verified || timeline->points[index + 1].confirmed_ms != 0)) {
            const struct timeline_point *before = &timeline->points[index];
            is_known = is_known || timeline_is_known(before[0], before[1], times->members[i].now);
            earliest_ms = MIN(before[1].ms, earliest_ms);
        }
    }
    *ms_out = is_known ? earliest_ms : *ms_out;
    return is_known;
}

bool revision_times_of(struct revision_times *times, int64_t revision, int64_t *ms_out)
{
    if (find_earliest(times, revision, true, ms_out)) {
        return true;
    }
    bool is_known = find_earliest(times, revision, false, ms_out);
    if (is_known && revision > times->last_unverified) {
        times->last_unverified = revision;
    }
    return is_known;
}

void revision_times_warn(struct ctl *ctl, const struct revision_times *times)
{
    if (times->last_unverified != 0 && ctl->source == NULL) {
        outcome_note(ctl,
                     "Times up to revision %" PRId64 " may be wrong, because some come from "
                     "an older release, a backup or a clock that has jumped since.",
                     times->last_unverified);
    }
}

void revision_times_fini(struct revision_times *times)
{
    for (size_t i = 0; i < times->count; i++) {
        timeline_fini(&times->members[i].timeline);
    }
}
