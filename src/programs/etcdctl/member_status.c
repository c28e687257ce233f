/* Surveys the members: requests the status of each, and the Report of those that run etcd.c. A struct health_member,
 * here `row`, has the result for one member: its entry in the member list, the request to its endpoint (`probe`;
 * NULL if there was none), and its `status` (NULL unless that member has responded). */
#include "programs/etcdctl/member_status.h"

#include "base/replica_id.h"
#include "base/text/json_writer.h"
#include "programs/common/members.h"
#include "programs/common/outcome.h"
#include "programs/common/output/readable.h"
#include "programs/common/output/table.h"

/* The default of --leader-priority. Priorities are shown only if some voter has a different one. */
#define DEFAULT_PRIORITY 1

/* Returns a member's --leader-priority state, or NULL unless it is a voter that supports priorities. */
static const Etcdcpb__Leadership *leader_priority_of(const struct health_member *row)
{
    bool has_report = row->status != NULL && row->probe->report != NULL;
    return has_report && !row->member->islearner ? row->probe->report->leadership : NULL;
}

static bool uses_priorities(const struct health *health)
{
    for (size_t i = 0; i < health->count; i++) {
        const Etcdcpb__Leadership *state = leader_priority_of(&health->members[i]);
        if (state != NULL && state->priority != DEFAULT_PRIORITY) {
            return true;
        }
    }
    return false;
}

/* Prints why priorities have no effect, if that is so. */
static void print_why_priorities_inactive(struct ctl *ctl, const struct health *health)
{
    uint64_t unsupported_by = 0;
    uint64_t hold_s = 0;
    for (size_t i = 0; i < health->count; i++) {
        const Etcdcpb__Leadership *state = leader_priority_of(&health->members[i]);
        if (state != NULL) {
            unsupported_by = state->unsupported_by != 0 ? state->unsupported_by : unsupported_by;
            hold_s = MAX(state->hold_seconds, hold_s);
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
    if (status_of_text(row->error) == STATUS_NOT_FOR_LEARNER) {
        return "learner, status unknown";
    }
    return row->probe->is_denied ? "permission denied" : "no answer";
}

/* Returns the number of entries that other members have committed and this member has not applied. */
static uint64_t lag_of(const struct health *health, const Etcdserverpb__StatusResponse *status)
{
    uint64_t newest = status->raftappliedindex;
    for (size_t i = 0; i < health->count; i++) {
        const Etcdserverpb__StatusResponse *other = health->members[i].status;
        newest = other != NULL && other->raftindex > newest ? other->raftindex : newest;
    }
    return newest - status->raftappliedindex;
}

static void append_client_urls(const Etcdserverpb__Member *member, struct buf *out)
{
    for (size_t i = 0; i < member->n_clienturls; i++) {
        buf_append_str(out, i == 0 ? "" : ",");
        readable_line(slice_str(member->clienturls[i]), SIZE_MAX, out);
    }
}

static void print_member(struct ctl *ctl, const struct health *health,
                         const struct health_member *row)
{
    const Etcdserverpb__Member *member = row->member;
    buf_printf(&ctl->out, "%llx, %s, ", (unsigned long long)member->id,
               readable_name(&ctl->arena, slice_str(member->name)));
    append_client_urls(member, &ctl->out);
    buf_printf(&ctl->out, ", %s", role_of(health, row));
    if (row->status != NULL) {
        buf_printf(&ctl->out, ", %llu behind", (unsigned long long)lag_of(health, row->status));
    }
    if (leader_priority_of(row) != NULL && uses_priorities(health)) {
        buf_printf(&ctl->out, ", priority %llu",
                   (unsigned long long)leader_priority_of(row)->priority);
    }
    buf_append_byte(&ctl->out, '\n');
}

static void print_table(struct ctl *ctl, const struct members *members)
{
    static const char *const titles[] = {"ID", "Name", "Client Addrs", "Role", "Lag", "Priority"};
    const struct health *health = &members->result->health;
    /* The last column is omitted unless priorities are in use. */
    struct table *table = table_new(titles, ARRAY_LEN(titles) - !uses_priorities(health));
    struct buf urls = {0};
    for (size_t i = 0; i < members->count; i++) {
        const struct health_member *row = members->list[i].health;
        buf_reset(&urls);
        append_client_urls(row->member, &urls);
        table_cellf(table, "%llx", (unsigned long long)row->member->id);
        table_cell(table, slice_str(readable_name(&ctl->arena, slice_str(row->member->name))));
        table_cell(table, buf_slice(&urls));
        table_cell(table, slice_str(role_of(health, row)));
        if (row->status != NULL) {
            table_cellf(table, "%llu", (unsigned long long)lag_of(health, row->status));
        } else {
            table_cell(table, SLICE(""));
        }
        if (uses_priorities(health) && leader_priority_of(row) != NULL) {
            table_cellf(table, "%llu", (unsigned long long)leader_priority_of(row)->priority);
        } else if (uses_priorities(health)) {
            table_cell(table, SLICE(""));
        }
    }
    table_draw(table, &ctl->out);
    table_free(&table);
    buf_fini(&urls);
}

static void json_member(const struct health *health, const struct health_member *row,
                        struct buf *out)
{
    const Etcdserverpb__Member *member = row->member;
    struct json_writer json = json_begin_object(out, JSON_ESCAPE_GO);
    json_put_id(&json, "id", member->id);
    json_put_str(&json, "name", member->name);
    json_put_strs(&json, "client_urls", member->clienturls, member->n_clienturls);
    json_put_str(&json, "role", role_of(health, row));
    json_put_str(&json, "state", health_member_state_name(row->state));
    if (row->status != NULL) {
        json_put_u64(&json, "lag", lag_of(health, row->status));
    } else {
        json_put_str(&json, "errors", row->error);
    }
    if (leader_priority_of(row) != NULL) {
        json_put_u64(&json, "priority", leader_priority_of(row)->priority);
    }
    json_end(&json);
}

/* The fields have the names of those of `etcdctl top`. */
static void print_json(const struct members *members, struct buf *out)
{
    const struct health *health = &members->result->health;
    struct json_writer json = json_begin_object(out, JSON_ESCAPE_GO);
    json_open_array(&json, "members");
    for (size_t i = 0; i < members->count; i++) {
        json_member(health, members->list[i].health, json_slot(&json, nullptr));
    }
    json_close(&json);
    members_json_cluster(health, &json);
    json_end_line(&json);
}

static void print_survey(struct ctl *ctl, const struct members *members)
{
    const struct health *health = &members->result->health;
    if (ctl->printer.format == PRINT_JSON) {
        print_json(members, &ctl->out);
        return;
    }
    if (ctl->printer.format == PRINT_TABLE) {
        print_table(ctl, members);
    }
    for (size_t i = 0; i < members->count && ctl->printer.format == PRINT_SIMPLE; i++) {
        print_member(ctl, health, members->list[i].health);
    }
    print_why_priorities_inactive(ctl, health);
    if (health->tolerance != NULL) {
        members_print_tolerance(health->tolerance, &ctl->out);
    } else {
        buf_printf(&ctl->out, "failure tolerance: unknown (%s)\n",
                   members_leader(members) == NULL ? "no leader has responded"
                                                   : "the leader does not report it");
    }
    if (health->note[0] != 0) {
        outcome_omit(ctl, "%s.", health->note);
    }
}

int member_status_show(struct ctl *ctl, bool is_serializable)
{
    struct members members;
    struct ctl_rpc rpc;
    if (ctl->printer.format == PRINT_FIELDS || ctl->printer.format == PRINT_PROTOBUF) {
        return ctl__fail(ctl, CTL_BAD_ARGS,
                         "--status supports the output formats simple, json and table");
    }
    int code = members_open(&members, ctl, false, 0);
    /* Request the member list only to check that the wanted consistency is available. The survey below reads its own
     * list, from any member. */
    if (code == CTL_OK && !ctl__member_list(ctl, members_client(&members), is_serializable, &rpc)) {
        code = ctl__fail_text(ctl, CTL_ERROR, slice_str(rpc.error));
        if (!is_serializable &&
            (rpc.status == GRPC_DEADLINE_EXCEEDED || rpc.status == GRPC_UNAVAILABLE)) {
            buf_append_str(&ctl->err, "If the cluster has lost its quorum, use --consistency=s or "
                                      "`etcdctl endpoint status`.\n");
        }
    }
    if (code == CTL_OK) {
        members_start_survey(&members, ctl->command_timeout_ns);
        while (!members_is_idle(&members)) {
            loop_turn(ctl->loop, true);
        }
        /* Fail if no member has responded. The request above can succeed without one, because a gRPC proxy lists
         * itself. */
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
