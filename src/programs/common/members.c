#include "programs/common/members.h"

#include "programs/common/output/readable.h"

#include <stdlib.h>

#define REASON_COLUMNS 200

static const char *name_of(const struct health_member *row)
{
    const Etcdserverpb__Member *member = row->member;
    return member->name[0] != 0     ? member->name
           : member->n_peerurls > 0 ? member->peerurls[0]
           : member->id == 0        ? row->probe->endpoint
                                    : "-";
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

static struct member row_of(const struct members *members, const struct health_member *now)
{
    struct member member = {
        .health = now, .id = now->member->id, .name = name_of(now), .applied_per_sec = -1};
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
    if (now->probe->report != NULL && now->probe->report->interval > 0) {
        member.report = now->probe->report;
    }
    return member;
}

static int compare_names(const void *left, const void *right)
{
    const struct member *a = left;
    const struct member *b = right;
    int order = strcmp(a->name, b->name);
    return order != 0 ? order : (a->id > b->id) - (a->id < b->id);
}

static void on_survey(void *ctx, const struct survey_result *result)
{
    struct members *members = ctx;
    struct member *list = mem_array(result->health.count + 1, sizeof(*list));
    for (size_t i = 0; i < result->health.count; i++) {
        list[i] = row_of(members, &result->health.members[i]);
    }
    qsort(list, result->health.count, sizeof(*list), compare_names);
    mem_free(members->list);
    survey_free(&members->shown);
    members->list = list;
    members->count = result->health.count;
    members->result = result;
    members->shown = members->running;
    members->running = NULL;
}

void members_ask(struct members *members, uint64_t timeout_ns)
{
    const struct survey_options options = {.timeout_ns = timeout_ns,
                                           .client_limit = members->client_limit,
                                           .done = on_survey,
                                           .ctx = members};
    ASSERT(members->running == NULL);
    members->running = survey_start(members->surveyor, &options);
}

bool members_are_asked(const struct members *members)
{
    return members->running == NULL;
}

int members_open(struct members *members, struct ctl *ctl, uint32_t client_limit)
{
    struct errbuf why = {{0}};
    const char *error = NULL;
    *members = (struct members){.ctl = ctl, .client_limit = client_limit};
    ctl->options.log = NULL; /* The table shows what fails. */
    if (surveyor_new(ctl->env, ctl->loop, &ctl->options, &members->surveyor, &why) != ERR_OK) {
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
    survey_free(&members->running);
    survey_free(&members->shown);
    surveyor_free(&members->surveyor);
    mem_free(members->list);
}

struct client *members_client(const struct members *members)
{
    return surveyor_client(members->surveyor);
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
