#include "programs/etcdctl/member_status.h"

#include "base/replica_id.h"
#include "programs/common/members.h"

/* Priorities are shown once a voter has another one than this default of --leader-priority. */
#define DEFAULT_PRIORITY 1

/* Returns NULL unless the member is a voter that supports priorities. */
static const Etcdcpb__Leadership *leadership_of(const struct health_member *row)
{
    bool has_report = row->status != NULL && row->probe->report != NULL;
    return has_report && !row->member->islearner ? row->probe->report->leadership : NULL;
}

static bool uses_priorities(const struct health *health)
{
    for (size_t i = 0; i < health->count; i++) {
        const Etcdcpb__Leadership *state = leadership_of(&health->members[i]);
        if (state != NULL && state->priority != DEFAULT_PRIORITY) {
            return true;
        }
    }
    return false;
}

/* Prints why priorities have no effect, if that is so. */
static void print_priority_state(struct ctl *ctl, const struct health *health)
{
    uint64_t unsupported_by = 0;
    uint64_t hold_s = 0;
    for (size_t i = 0; i < health->count; i++) {
        const Etcdcpb__Leadership *state = leadership_of(&health->members[i]);
        if (state != NULL) {
            unsupported_by = state->unsupported_by != 0 ? state->unsupported_by : unsupported_by;
            hold_s = state->hold_seconds > hold_s ? state->hold_seconds : hold_s;
        }
    }
    if (unsupported_by != 0) {
        buf_printf(&ctl->out, "leader priorities are disabled: member %llx does not support them\n",
                   (unsigned long long)unsupported_by);
    } else if (hold_s > 0) {
        buf_printf(&ctl->out, "leader priorities are suspended for %llu s after move-leader\n",
                   (unsigned long long)hold_s);
    }
}

/* Returns the role, or the reason why it is unknown. Scripts parse these texts. */
static const char *role_of(const struct health *health, const struct health_member *row)
{
    const Etcdserverpb__Member *member = row->member;
    if (row->status != NULL) {
        return row->status->leader == member->id ? "leader"
               : !member->islearner              ? "follower"
               : replica_id_matches(member->id)  ? "replica"
                                                 : "learner";
    }
    if (row->state == HEALTH_MEMBER_NOT_STARTED) {
        return "not started";
    }
    if (row->probe == NULL) {
        return health->via_proxy ? "not reached through the proxy" : "no answer";
    }
    if (row->probe->status != NULL) {
        return row->is_foreign ? "another cluster responds" : "another member responds";
    }
    /* An upstream learner cannot authenticate a user. */
    if (strstr(row->error, "not supported for learner") != NULL) {
        return "learner, status unknown";
    }
    return row->probe->is_denied ? "permission denied" : "no answer";
}

/* A member is behind by the entries that others have committed and it has not applied. */
static uint64_t lag_of(const struct health *health, const Etcdserverpb__StatusResponse *status)
{
    uint64_t newest = status->raftappliedindex;
    for (size_t i = 0; i < health->count; i++) {
        const Etcdserverpb__StatusResponse *other = health->members[i].status;
        newest = other != NULL && other->raftindex > newest ? other->raftindex : newest;
    }
    return newest - status->raftappliedindex;
}

static void print_member(struct ctl *ctl, const struct health *health,
                         const struct health_member *row)
{
    const Etcdserverpb__Member *member = row->member;
    buf_printf(&ctl->out, "%llx, %s, ", (unsigned long long)member->id, member->name);
    for (size_t i = 0; i < member->n_clienturls; i++) {
        buf_printf(&ctl->out, "%s%s", i == 0 ? "" : ",", member->clienturls[i]);
    }
    buf_printf(&ctl->out, ", %s", role_of(health, row));
    if (row->status != NULL) {
        buf_printf(&ctl->out, ", %llu behind", (unsigned long long)lag_of(health, row->status));
    }
    if (leadership_of(row) != NULL && uses_priorities(health)) {
        buf_printf(&ctl->out, ", priority %llu", (unsigned long long)leadership_of(row)->priority);
    }
    buf_append_byte(&ctl->out, '\n');
}

static void print_survey(struct ctl *ctl, const struct members *members)
{
    const struct health *health = &members->result->health;
    for (size_t i = 0; i < members->count; i++) {
        print_member(ctl, health, members->list[i].health);
    }
    print_priority_state(ctl, health);
    if (health->tolerance != NULL) {
        members_print_tolerance(health->tolerance, &ctl->out);
    } else {
        buf_printf(&ctl->out, "failure tolerance: unknown (%s)\n",
                   members_leader(members) == NULL ? "no leader has responded"
                                                   : "the leader does not report it");
    }
    if (health->note[0] != 0) {
        buf_printf(&ctl->err, "Warning: %s\n", health->note);
    }
}

int member_status_show(struct ctl *ctl, bool is_serializable)
{
    struct members members;
    struct ctl_rpc rpc;
    if (ctl->printer.format != PRINT_SIMPLE) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "--status supports only the simple output format");
    }
    int code = members_open(&members, ctl, 0);
    /* The survey accepts any member's list. This request fails if the wanted consistency is unavailable. */
    if (code == CTL_OK && !ctl__member_list(ctl, members_client(&members), is_serializable, &rpc)) {
        code = ctl__fail_text(ctl, CTL_ERROR, slice_str(rpc.error));
        if (!is_serializable &&
            (rpc.status == GRPC_DEADLINE_EXCEEDED || rpc.status == GRPC_UNAVAILABLE)) {
            buf_append_str(&ctl->err, "If the cluster has lost its quorum, use --consistency=s or "
                                      "`etcdctl endpoint status`.\n");
        }
    }
    if (code == CTL_OK) {
        members_ask(&members, ctl->command_timeout_ns);
        while (!members_are_asked(&members)) {
            loop_turn(ctl->loop, true);
        }
        /* A gRPC proxy lists itself, so the request above has proved nothing. */
        if (members.result->health.state == HEALTH_UNKNOWN && !members.result->health.is_complete) {
            code = ctl__fail(ctl, CTL_ERROR, "no member has returned its status: %s",
                             members.result->error);
        } else {
            print_survey(ctl, &members);
        }
    }
    members_close(&members);
    return code;
}
