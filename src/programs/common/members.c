#include "programs/common/members.h"

#include "programs/common/output/hints.h"
#include "programs/common/output/readable.h"

#include <stdlib.h>

#define REASON_COLUMNS 200

static const char *name_of(struct arena *arena, const struct health_member *row)
{
    const Etcdserverpb__Member *member = row->member;
    return member->name[0] != 0     ? member->name
           : member->n_peerurls > 0 ? member->peerurls[0]
           : member->id == 0        ? row->probe->endpoint
                                    : arena_printf(arena, "%llx", (unsigned long long)member->id);
}

static const struct member *find_responder(const struct members *members, uint64_t id)
{
    for (size_t i = 0; i < members->count; i++) {
        if (members->list[i].id == id && members->list[i].health->status != NULL) {
            return &members->list[i];
        }
    }
    return NULL;
}

/* Returns the requests that completed between two samples of a latency histogram, or NULL. */
static const struct request_latencies *times_between(struct arena *arena,
                                                     const Etcdcpb__Usage *usage,
                                                     const uint64_t *before, size_t before_count,
                                                     const uint64_t *after, size_t count)
{
    if (count != before_count || count != usage->n_latency_bounds + 1 || count < 2) {
        return NULL;
    }
    struct request_latencies *times = ARENA_NEW(arena, struct request_latencies);
    uint64_t below = 0;
    for (size_t i = 0; i < count; i++) {
        times->count += after[i] - before[i];
    }
    for (size_t i = 0; i < usage->n_latency_bounds; i++) {
        times->p50 = 2 * below < times->count ? usage->latency_bounds[i] : times->p50;
        times->p99 = 100 * below < 99 * times->count ? usage->latency_bounds[i] : times->p99;
        below += after[i] - before[i];
    }
    return times;
}

static void add_activity(struct arena *arena, const Etcdcpb__ReportResponse *earlier,
                         const Etcdcpb__ReportResponse *report, struct member *member)
{
    struct usage_delta *usage = ARENA_NEW(arena, struct usage_delta);
    const Etcdcpb__Usage *before = earlier == NULL ? NULL : earlier->usage;
    const Etcdcpb__Usage *after = report->usage;
    if (before != NULL && after != NULL && usage_subtract(before, after, arena, usage)) {
        member->report = report;
        member->usage = usage;
        member->reads =
            times_between(arena, after, before->read_latencies, before->n_read_latencies,
                          after->read_latencies, after->n_read_latencies);
        member->writes =
            times_between(arena, after, before->write_latencies, before->n_write_latencies,
                          after->write_latencies, after->n_write_latencies);
    }
}

static struct member row_of(struct members *members, const struct health_member *now)
{
    struct member member = {.health = now,
                            .id = now->member->id,
                            .name = name_of(&members->arena, now),
                            .applied_per_sec = -1};
    const struct member *previous = find_responder(members, member.id);
    if (previous == NULL || now->status == NULL) {
        return member;
    }
    const struct health_member *before = previous->health;
    if (now->probe->responded_at > before->probe->responded_at &&
        now->status->raftappliedindex >= before->status->raftappliedindex) {
        member.applied_per_sec =
            (double)(now->status->raftappliedindex - before->status->raftappliedindex) *
            (double)NS_PER_SEC / (double)(now->probe->responded_at - before->probe->responded_at);
    }
    if (now->probe->report != NULL) {
        add_activity(&members->arena, before->probe->report, now->probe->report, &member);
    }
    return member;
}

static int compare_names(const void *left, const void *right)
{
    const struct member *a = left;
    const struct member *b = right;
    int order = strcmp(a->name, b->name);
    return order != 0 ? order : THREE_WAY(a->id, b->id);
}

static void round_free(struct members_round *round)
{
    survey_free(&round->survey);
    sampling_free(&round->sampling);
}

static void on_survey(void *ctx, const struct survey_result *result)
{
    struct members *members = ctx;
    struct member *list = mem_array(result->health.count + 1, sizeof(*list));
    arena_reset(&members->arena);
    for (size_t i = 0; i < result->health.count; i++) {
        list[i] = row_of(members, &result->health.members[i]);
    }
    qsort(list, result->health.count, sizeof(*list), compare_names);
    mem_free(members->list);
    round_free(&members->shown);
    members->list = list;
    members->count = result->health.count;
    members->result = result;
    members->shown = members->running;
    members->running = (struct members_round){0};
}

static void on_sampling(void *ctx, const struct sampling_result *result)
{
    struct members *members = ctx;
    on_survey(members, result->survey);
    members->diagnosis = &result->diagnosis;
}

void members_start_survey(struct members *members, uint64_t timeout_ns)
{
    const struct survey_options survey = {
        .timeout_ns = timeout_ns, .done = on_survey, .ctx = members};
    const struct sampling_options sampling = {
        .timeout_ns = timeout_ns, .wants_usage = true, .done = on_sampling, .ctx = members};
    ASSERT(members_is_idle(members));
    if (!members->wants_usage) {
        members->running.survey = survey_start(monitor_surveyor(members->monitor), &survey);
    } else {
        members->running.sampling = sampling_start(members->monitor, &sampling);
    }
}

bool members_is_idle(const struct members *members)
{
    return members->running.survey == NULL && members->running.sampling == NULL;
}

int members_open(struct members *members, struct ctl *ctl, bool wants_usage, uint64_t window_ns)
{
    struct errbuf why = {{0}};
    const char *error = NULL;
    *members = (struct members){.ctl = ctl, .wants_usage = wants_usage};
    const struct monitor_options options = {.window_ns = window_ns};
    arena_init(&members->arena);
    ctl->options.log = NULL; /* The table shows what fails. */
    if (monitor_new(ctl->env, ctl->loop, &ctl->options, &options, &members->monitor, &why) !=
        ERR_OK) {
        return ctl__fail(ctl, CTL_BAD_CONNECTION, "%s", why.text);
    }
    uint32_t status = ctl__log_in(ctl, members_client(members), &error);
    if (status != GRPC_OK && status != GRPC_DEADLINE_EXCEEDED && status != GRPC_UNAVAILABLE) {
        return ctl__fail(ctl, CTL_BAD_CONNECTION, "%s", error);
    }
    return CTL_OK;
}

void members_close(struct members *members)
{
    if (members->result != NULL && members->result->health.state == HEALTH_UNKNOWN) {
        hints_note_client(members->ctl, members_client(members));
    }
    round_free(&members->running);
    round_free(&members->shown);
    monitor_free(&members->monitor);
    arena_fini(&members->arena);
    mem_free(members->list);
}

struct client *members_client(const struct members *members)
{
    return surveyor_client(monitor_surveyor(members->monitor));
}

const struct member *members_leader(const struct members *members)
{
    return find_responder(members, members->result->health.leader);
}

uint64_t members_lag(const struct member *leader, const struct member *member)
{
    uint64_t newest = leader->health->status->raftappliedindex;
    uint64_t applied = member->health->status->raftappliedindex;
    return newest > applied ? newest - applied : 0;
}

void members_print_tolerance(const Etcdcpb__FailureTolerance *tolerance, struct buf *out)
{
    buf_printf(out, "failure tolerance: %u%s", tolerance->failures,
               tolerance->reason[0] == 0 ? "" : "; ");
    readable_line(slice_str(tolerance->reason), REASON_COLUMNS, out);
    buf_append_byte(out, '\n');
}

void members_json_cluster(const struct health *health, struct buf *out)
{
    const Etcdcpb__FailureTolerance *tolerance = health->tolerance;
    buf_printf(out, ",\"quorum_lost\":%s", health->is_quorum_lost ? "true" : "false");
    if (health->note[0] != 0) {
        buf_append_byte(out, ',');
        readable_member("members_note", slice_str(health->note), out);
    }
    if (tolerance != NULL) {
        buf_printf(out, ",\"failure_tolerance\":%u,\"failure_tolerance_max\":%u,",
                   tolerance->failures, tolerance->failures_max);
        readable_member("failure_tolerance_reason", slice_str(tolerance->reason), out);
    }
}
