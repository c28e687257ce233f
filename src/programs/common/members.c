/* Builds the table's rows from two consecutive surveys. The terms come from other modules:
 *
 *   survey   requests the status of all members once (programs/survey/survey.h)
 *   probe    the part of a survey that concerns one endpoint, with the responses
 *   Report   etcd.c's extended Status RPC, which adds cumulative usage counters
 *   sampling a survey plus the members' /metrics and a diagnosis; it replaces the plain survey with `wants_usage`
 *   monitor  owns the connections, and starts samplings (programs/diagnosis/monitor.h) */
#include "programs/common/members.h"

#include "base/text/json_writer.h"
#include "programs/common/output/hints.h"
#include "programs/common/output/readable.h"

#include <stdlib.h>

#define REASON_COLUMNS 200

static const char *display_name(struct arena *arena, const struct health_member *row)
{
    const Etcdserverpb__Member *member = row->member;
    return member->name[0] != 0     ? member->name
           : member->n_peerurls > 0 ? member->peerurls[0]
           : member->id == 0        ? row->probe->endpoint
                                    : arena_printf(arena, "%llx", (unsigned long long)member->id);
}

static const struct member_row *find_row_with_status(const struct members *members, uint64_t id)
{
    for (size_t i = 0; i < members->count; i++) {
        if (members->list[i].id == id && members->list[i].health->status != NULL) {
            return &members->list[i];
        }
    }
    return NULL;
}

/* Returns the number and the percentiles of the requests that completed between two samples of a latency histogram,
 * or NULL if the buckets do not match. */
static const struct request_latencies *
latencies_between(struct arena *arena, const Etcdcpb__Usage *usage, const uint64_t *before,
                  size_t before_count, const uint64_t *after, size_t count)
{
    if (count != before_count || count != usage->n_latency_bounds + 1 || count < 2) {
        return NULL;
    }
    struct request_latencies *latencies = ARENA_NEW(arena, struct request_latencies);
    uint64_t below = 0;
    for (size_t i = 0; i < count; i++) {
        latencies->count += after[i] - before[i];
    }
    /* A percentile is the upper bound of the last bucket with less than that share of the requests below it. */
    for (size_t i = 0; i < usage->n_latency_bounds; i++) {
        latencies->p50 = 2 * below < latencies->count ? usage->latency_bounds[i] : latencies->p50;
        latencies->p99 =
            100 * below < 99 * latencies->count ? usage->latency_bounds[i] : latencies->p99;
        below += after[i] - before[i];
    }
    return latencies;
}

/* Sets the row's report, usage and latencies, if the counters of the two reports can be subtracted. */
static void add_usage(struct arena *arena, const Etcdcpb__ReportResponse *earlier,
                      const Etcdcpb__ReportResponse *report, struct member_row *member)
{
    struct usage_delta *usage = ARENA_NEW(arena, struct usage_delta);
    const Etcdcpb__Usage *before = earlier == NULL ? NULL : earlier->usage;
    const Etcdcpb__Usage *after = report->usage;
    if (before != NULL && after != NULL && usage_subtract(before, after, arena, usage)) {
        member->report = report;
        member->usage = usage;
        member->reads =
            latencies_between(arena, after, before->read_latencies, before->n_read_latencies,
                              after->read_latencies, after->n_read_latencies);
        member->writes =
            latencies_between(arena, after, before->write_latencies, before->n_write_latencies,
                              after->write_latencies, after->n_write_latencies);
    }
}

/* Returns a member's new row. Rates are relative to its row in members->list, which is still the old list. */
static struct member_row make_row(struct members *members, const struct health_member *current)
{
    struct member_row member = {.health = current,
                                .id = current->member->id,
                                .name = display_name(&members->arena, current),
                                .applied_per_sec = -1};
    const struct member_row *previous = find_row_with_status(members, member.id);
    if (previous == NULL || current->status == NULL) {
        return member;
    }
    const struct health_member *before = previous->health;
    if (current->probe->responded_at > before->probe->responded_at &&
        current->status->raftappliedindex >= before->status->raftappliedindex) {
        member.applied_per_sec =
            (double)(current->status->raftappliedindex - before->status->raftappliedindex) *
            (double)NS_PER_SEC /
            (double)(current->probe->responded_at - before->probe->responded_at);
    }
    if (current->probe->report != NULL) {
        add_usage(&members->arena, before->probe->report, current->probe->report, &member);
    }
    return member;
}

static int compare_names(const void *left, const void *right)
{
    const struct member_row *a = left;
    const struct member_row *b = right;
    int order = strcmp(a->name, b->name);
    return order != 0 ? order : THREE_WAY(a->id, b->id);
}

static void query_free(struct members_query *query)
{
    survey_free(&query->survey);
    sampling_free(&query->sampling);
}

/* Replaces the rows, and then frees the survey that the old rows pointed into. */
static void on_survey(void *ctx, const struct survey_result *result)
{
    struct members *members = ctx;
    struct member_row *list = mem_array(result->health.count + 1, sizeof(*list));
    arena_reset(&members->arena);
    for (size_t i = 0; i < result->health.count; i++) {
        list[i] = make_row(members, &result->health.members[i]);
    }
    qsort(list, result->health.count, sizeof(*list), compare_names);
    mem_free(members->list);
    query_free(&members->finished);
    members->list = list;
    members->count = result->health.count;
    members->result = result;
    members->finished = members->in_flight;
    members->in_flight = (struct members_query){0};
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
        members->in_flight.survey = survey_start(monitor_surveyor(members->monitor), &survey);
    } else {
        members->in_flight.sampling = sampling_start(members->monitor, &sampling);
    }
}

bool members_is_idle(const struct members *members)
{
    return members->in_flight.survey == NULL && members->in_flight.sampling == NULL;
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
    /* A login times out or is unavailable without a leader. The table must still show such a cluster. */
    uint32_t status = ctl__log_in(ctl, members_client(members), &error);
    if (status != GRPC_OK && status != GRPC_DEADLINE_EXCEEDED && status != GRPC_UNAVAILABLE) {
        return ctl__fail(ctl, CTL_BAD_CONNECTION, "%s", error);
    }
    return CTL_OK;
}

void members_close(struct members *members)
{
    /* If no member has responded, record the connection errors for the hint that follows the error message. */
    if (members->result != NULL && members->result->health.state == HEALTH_UNKNOWN) {
        hints_note_client(members->ctl, members_client(members));
    }
    query_free(&members->in_flight);
    query_free(&members->finished);
    monitor_free(&members->monitor);
    arena_fini(&members->arena);
    mem_free(members->list);
}

struct client *members_client(const struct members *members)
{
    return surveyor_client(monitor_surveyor(members->monitor));
}

const struct member_row *members_leader(const struct members *members)
{
    return find_row_with_status(members, members->result->health.leader);
}

uint64_t members_lag(const struct member_row *leader, const struct member_row *member)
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

void members_json_cluster(const struct health *health, struct json_writer *json)
{
    const Etcdcpb__FailureTolerance *tolerance = health->tolerance;
    json_put_bool(json, "quorum_lost", health->is_quorum_lost);
    if (health->note[0] != 0) {
        readable_member(json, "members_note", slice_str(health->note));
    }
    if (tolerance != NULL) {
        json_put_u64(json, "failure_tolerance", tolerance->failures);
        json_put_u64(json, "failure_tolerance_max", tolerance->failures_max);
        readable_member(json, "failure_tolerance_reason", slice_str(tolerance->reason));
    }
}
