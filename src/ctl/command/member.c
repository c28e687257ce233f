/* member list, add, remove, update, promote. */
#include "ctl/command/commands.h"

#include "base/gotext.h"
#include "base/replica_id.h"
#include "base/url.h"
#include "ctl/input/goscan.h"
#include "ctl/output/readable.h"

#include "etcdc.pb-c.h"

#include <stdlib.h>

static const char *const consistencies[] = {"l", "s", NULL};

static const struct pflag_spec member_list_flags[] = {
    {"consistency", 0, PFLAG_STRING, "l",
     "read consistency: l (linearizable) or s (serializable, from this member's local state)",
     consistencies},
    {"status", 0, PFLAG_BOOL, "false", "query each member for its role and replication lag", NULL},
};

static const struct pflag_spec member_add_flags[] = {
    {"learner", 0, PFLAG_BOOL, "false",
     "add the member as a learner, which replicates data but does not vote", NULL},
    {"peer-urls", 0, PFLAG_STRING, "", "comma-separated peer URLs of the member", NULL},
};

static const struct pflag_spec member_update_flags[] = {
    {"peer-urls", 0, PFLAG_STRING, "", "comma-separated peer URLs of the member", NULL},
};

#define REASON_COLUMNS 200

bool ctl__member_list(struct ctl *ctl, struct client *client, bool is_serializable,
                      struct ctl_rpc *rpc)
{
    Etcdserverpb__MemberListRequest request = ETCDSERVERPB__MEMBER_LIST_REQUEST__INIT;
    request.linearizable = !is_serializable;
    *rpc = (struct ctl_rpc){
        .method = METHOD_MEMBER_LIST, .request = &request, .deadline = ctl__deadline(ctl)};
    bool is_ok = ctl__call(ctl, client, rpc);
    rpc->request = NULL;
    return is_ok;
}

/* Asks the member at its client URLs, one after the other. If `*out` stays NULL, `*unknown_out` may get a more
 * precise reason than silence. */
static int ask_member(struct ctl *ctl, const Etcdserverpb__Member *member, uint64_t cluster_id,
                      const Etcdserverpb__StatusResponse **out, const char **unknown_out)
{
    int code = CTL_OK;
    *out = NULL;
    for (size_t i = 0; i < member->n_clienturls && *out == NULL && code == CTL_OK; i++) {
        struct ctl_rpc rpc;
        code = ctl__ask_status(ctl, member->clienturls[i], &rpc);
        const Etcdserverpb__StatusResponse *status = rpc.reply;
        const Etcdserverpb__ResponseHeader *header = status == NULL ? NULL : status->header;
        /* The member list of a gRPC proxy has no cluster ID. */
        if (header != NULL && cluster_id != 0 && header->cluster_id != cluster_id) {
            *unknown_out = "another cluster responds";
        } else if (header != NULL && cluster_id != 0 && header->member_id != member->id) {
            *unknown_out = "another member responds";
        } else if (status != NULL) {
            *out = status;
            *unknown_out = NULL;
        } else if (rpc.error != NULL && strstr(rpc.error, "not supported for learner") != NULL) {
            *unknown_out = "learner, status unknown"; /* A learner cannot authenticate a user. */
        }
    }
    return code;
}

static const char *role_of(const Etcdserverpb__Member *member,
                           const Etcdserverpb__StatusResponse *status)
{
    return status == NULL                 ? member->name[0] == '\0' ? "not started" : "no answer"
           : status->leader == member->id ? "leader"
           : member->islearner            ? replica_id_matches(member->id) ? "replica" : "learner"
                                          : "follower";
}

struct standing {
    const Etcdserverpb__Member *member;
    const Etcdserverpb__StatusResponse *status; /* NULL: it has not answered */
    const char *unknown;                        /* This replaces the role if it is not NULL. */
    const Etcdcpb__Leadership *leadership; /* NULL unless it is a voter that supports priorities */
    const Etcdcpb__FailureTolerance *tolerance; /* NULL unless it leads and reports this */
};

static int ask_leadership(struct ctl *ctl, struct standing *row)
{
    const Etcdserverpb__Member *member = row->member;
    bool is_due = row->status != NULL && !member->islearner;
    int code = CTL_OK;
    for (size_t i = 0; is_due && code == CTL_OK && i < member->n_clienturls; i++) {
        Etcdcpb__ReportRequest request = ETCDCPB__REPORT_REQUEST__INIT;
        struct ctl_rpc rpc = {.method = METHOD_REPORT, .request = &request};
        request.omits_activity = true;
        code = ctl__ask(ctl, member->clienturls[i], &rpc);
        const Etcdcpb__ReportResponse *report = rpc.reply;
        row->leadership = report == NULL ? NULL : report->leadership;
        row->tolerance = report == NULL ? NULL : report->failure_tolerance;
        is_due = report == NULL && rpc.status != GRPC_UNIMPLEMENTED;
    }
    return code;
}

/* Priorities are shown once a voter has another one than this default of --leader-priority. */
#define DEFAULT_PRIORITY 1

static bool uses_priorities(const struct standing *rows, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (rows[i].leadership != NULL && rows[i].leadership->priority != DEFAULT_PRIORITY) {
            return true;
        }
    }
    return false;
}

/* Prints why priorities have no effect, if that is so. */
static void print_priority_state(struct ctl *ctl, const struct standing *rows, size_t count)
{
    uint64_t unsupported_by = 0;
    uint64_t hold_s = 0;
    for (size_t i = 0; i < count; i++) {
        const Etcdcpb__Leadership *state = rows[i].leadership;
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

static int by_name(const void *a, const void *b)
{
    const Etcdserverpb__Member *left = ((const struct standing *)a)->member;
    const Etcdserverpb__Member *right = ((const struct standing *)b)->member;
    int order = strcmp(left->name, right->name);
    return order != 0 ? order : (left->id > right->id) - (left->id < right->id);
}

static void print_standing(struct ctl *ctl, const struct standing *standing, uint64_t newest,
                           bool shows_priority)
{
    const Etcdserverpb__Member *member = standing->member;
    buf_printf(&ctl->out, "%llx, %s, ", (unsigned long long)member->id, member->name);
    for (size_t i = 0; i < member->n_clienturls; i++) {
        buf_printf(&ctl->out, "%s%s", i == 0 ? "" : ",", member->clienturls[i]);
    }
    buf_printf(&ctl->out, ", %s",
               standing->unknown != NULL ? standing->unknown : role_of(member, standing->status));
    if (standing->status != NULL) {
        uint64_t applied = standing->status->raftappliedindex;
        buf_printf(&ctl->out, ", %llu behind",
                   (unsigned long long)(applied < newest ? newest - applied : 0));
    }
    if (shows_priority && standing->leadership != NULL) {
        buf_printf(&ctl->out, ", priority %llu",
                   (unsigned long long)standing->leadership->priority);
    }
    buf_append_byte(&ctl->out, '\n');
}

void ctl__print_tolerance(uint32_t failures, const char *reason, struct buf *out)
{
    buf_printf(out, "failure tolerance: %u%s", failures, reason[0] == 0 ? "" : "; ");
    readable_line(slice_str(reason), REASON_COLUMNS, out);
    buf_append_byte(out, '\n');
}

/* Only the leader knows the links and the progress of all members. A deposed one may still claim to lead. */
static void print_tolerance(struct ctl *ctl, const struct standing *rows, size_t count)
{
    const struct standing *leader = NULL;
    for (size_t i = 0; i < count; i++) {
        const Etcdserverpb__StatusResponse *status = rows[i].status;
        if (status != NULL && status->leader == rows[i].member->id &&
            (leader == NULL || status->raftterm > leader->status->raftterm)) {
            leader = &rows[i];
        }
    }
    if (leader == NULL || leader->tolerance == NULL) {
        buf_printf(&ctl->out, "failure tolerance: unknown (%s)\n",
                   leader == NULL ? "no leader has responded" : "the leader does not report it");
    } else {
        ctl__print_tolerance(leader->tolerance->failures, leader->tolerance->reason, &ctl->out);
    }
}

/* member list --status. A member is behind by the entries that others have committed and it has not applied. */
static int show_status(struct ctl *ctl, const Etcdserverpb__MemberListResponse *list)
{
    struct standing *rows = arena_zalloc(&ctl->arena, (list->n_members + 1) * sizeof(*rows));
    uint64_t newest = 0;
    if (ctl->printer.format != PRINT_SIMPLE) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "--status supports only the simple output format");
    }
    for (size_t i = 0; i < list->n_members; i++) {
        rows[i].member = list->members[i];
        int code =
            ask_member(ctl, rows[i].member, list->header == NULL ? 0 : list->header->cluster_id,
                       &rows[i].status, &rows[i].unknown);
        code = code == CTL_OK ? ask_leadership(ctl, &rows[i]) : code;
        if (code != CTL_OK) {
            return code;
        }
        if (rows[i].status != NULL && rows[i].status->raftindex > newest) {
            newest = rows[i].status->raftindex;
        }
    }
    qsort(rows, list->n_members, sizeof(*rows), by_name);
    for (size_t i = 0; i < list->n_members; i++) {
        print_standing(ctl, &rows[i], newest, uses_priorities(rows, list->n_members));
    }
    print_priority_state(ctl, rows, list->n_members);
    print_tolerance(ctl, rows, list->n_members);
    return CTL_OK;
}

static int member_list_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    bool is_serializable = false;
    struct buf why = {0};
    int code = kv_op_consistency(pflag_str(call->flags, "consistency"), &is_serializable, &why);
    if (code != CTL_OK) {
        ctl__fail_text(ctl, code, buf_slice(&why));
    } else {
        code = ctl__open(ctl, call);
    }
    buf_fini(&why);
    struct ctl_rpc rpc;
    if (code != CTL_OK) {
        return code;
    }
    if (!ctl__member_list(ctl, ctl->client, is_serializable, &rpc)) {
        return ctl__fail_text(ctl, CTL_ERROR, slice_str(rpc.error));
    }
    if (pflag_bool(call->flags, "status")) {
        return show_status(ctl, rpc.reply);
    }
    return ctl__shown(ctl, print_members(&ctl->printer, rpc.reply));
}

/* ---- changes --------------------------------------------------------------------------------- */

static int id_argument(struct ctl *ctl, const struct command_call *call, uint64_t *out)
{
    struct errbuf why = {{0}};
    struct buf quoted = {0};
    if (pflag_narg(call->flags) != 1) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "member ID is not provided");
    }
    struct slice text = slice_str(pflag_arg(call->flags, 0));
    if (go_parse_uint(text, 16, 64, out, &why) == ERR_OK) {
        return CTL_OK;
    }
    go_quote(text, &quoted);
    int code = ctl__fail(ctl, CTL_BAD_ARGS,
                         "bad member ID arg (strconv.ParseUint: parsing %s: %s), expecting ID in "
                         "Hex",
                         buf_cstr(&quoted), why.text);
    buf_fini(&quoted);
    return code;
}

/* --peer-urls cut at its commas, without the blanks beside them, in the order given; the server sorts them. */
static char **peer_urls(struct ctl *ctl, const char *list, size_t *count_out)
{
    size_t count = 1;
    for (const char *at = list; *at != '\0'; at++) {
        count += *at == ',';
    }
    char **urls = arena_alloc(&ctl->arena, count * sizeof(*urls));
    for (size_t i = 0; i < count; i++) {
        size_t len = strcspn(list, ",");
        struct slice url = goscan_trim(slice_of(list, len));
        urls[i] = arena_strndup(&ctl->arena, (const char *)url.data, url.len);
        list += len + 1;
    }
    *count_out = count;
    return urls;
}

/* A client, once the URLs have passed the check that clientv3 makes before it calls. */
static int open_with_urls(struct ctl *ctl, const struct command_call *call, const char *list)
{
    struct errbuf why = {{0}};
    struct url_list urls;
    int code = ctl__open(ctl, call);
    if (code == CTL_OK && url_list_parse(&ctl->arena, slice_str(list), &urls, &why) != ERR_OK) {
        code = ctl__fail(ctl, CTL_ERROR, "%s", why.text);
    }
    return code;
}

/* Not repeated after a failure that may have come after the change: a second "add" adds a second
 * member. */
/* What a new member is started with: environment variables of etcd. */
static void print_variables(struct ctl *ctl, const char *name, const char *urls,
                            const Etcdserverpb__MemberAddResponse *added)
{
    struct buf cluster = {0};
    for (size_t i = 0; i < added->n_members; i++) {
        const Etcdserverpb__Member *member = added->members[i];
        const char *shown = member->id == added->member->id ? name : member->name;
        for (size_t j = 0; j < member->n_peerurls; j++) {
            buf_printf(&cluster, "%s%s=%s", cluster.len == 0 ? "" : ",", shown,
                       member->peerurls[j]);
        }
    }
    buf_append_str(&ctl->out, "\nETCD_NAME=");
    go_quote(slice_str(name), &ctl->out);
    buf_append_str(&ctl->out, "\nETCD_INITIAL_CLUSTER=");
    go_quote(buf_slice(&cluster), &ctl->out);
    buf_append_str(&ctl->out, "\nETCD_INITIAL_ADVERTISE_PEER_URLS=");
    go_quote(slice_str(urls), &ctl->out);
    buf_append_str(&ctl->out, "\nETCD_INITIAL_CLUSTER_STATE=\"existing\"\n");
    buf_fini(&cluster);
}

static int too_many_arguments(struct ctl *ctl, const struct command_call *call)
{
    struct buf text = {0};
    buf_append_str(&text, "too many arguments");
    for (size_t i = 0; i < pflag_narg(call->flags); i++) {
        const char *arg = pflag_arg(call->flags, i);
        if (strncasecmp(arg, "http", 4) == 0) {
            buf_printf(&text, ", did you mean --peer-urls=%s", arg);
        }
    }
    int code = ctl__fail_text(ctl, CTL_BAD_ARGS, buf_slice(&text));
    buf_fini(&text);
    return code;
}

static int member_add_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    const char *urls = pflag_str(call->flags, "peer-urls");
    if (pflag_narg(call->flags) == 0) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "member name not provided");
    }
    if (pflag_narg(call->flags) > 1) {
        return too_many_arguments(ctl, call);
    }
    if (urls[0] == '\0') {
        return ctl__fail(ctl, CTL_BAD_ARGS, "member peer urls not provided");
    }
    Etcdserverpb__MemberAddRequest request = ETCDSERVERPB__MEMBER_ADD_REQUEST__INIT;
    request.peerurls = peer_urls(ctl, urls, &request.n_peerurls);
    request.islearner = pflag_bool(call->flags, "learner");
    struct ctl_rpc rpc = {.method = METHOD_MEMBER_ADD, .request = &request};
    int code = open_with_urls(ctl, call, urls);
    code = code == CTL_OK ? ctl__request(ctl, &rpc) : code;
    if (code != CTL_OK) {
        return code;
    }
    const Etcdserverpb__MemberAddResponse *added = rpc.reply;
    if (added->member == NULL) {
        return ctl__fail(ctl, CTL_ERROR, "the server's response does not include the new member");
    }
    struct print_member_change shown = {.id = added->member->id,
                                        .verb =
                                            request.islearner ? "added as learner to" : "added to",
                                        .header = added->header,
                                        .answer = added};
    code = ctl__shown(ctl, print_member_change(&ctl->printer, &shown));
    if (code == CTL_OK && ctl->printer.format == PRINT_SIMPLE) {
        print_variables(ctl, pflag_arg(call->flags, 0), urls, added);
    }
    return code;
}

static int member_remove_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    Etcdserverpb__MemberRemoveRequest request = ETCDSERVERPB__MEMBER_REMOVE_REQUEST__INIT;
    struct ctl_rpc rpc = {.method = METHOD_MEMBER_REMOVE, .request = &request};
    int code = id_argument(ctl, call, &request.id);
    code = code == CTL_OK ? ctl__open(ctl, call) : code;
    code = code == CTL_OK ? ctl__request(ctl, &rpc) : code;
    if (code != CTL_OK) {
        return code;
    }
    const Etcdserverpb__MemberRemoveResponse *removed = rpc.reply;
    struct print_member_change shown = {
        .id = request.id, .verb = "removed from", .header = removed->header, .answer = removed};
    return ctl__shown(ctl, print_member_change(&ctl->printer, &shown));
}

static int member_update_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    const char *urls = pflag_str(call->flags, "peer-urls");
    Etcdserverpb__MemberUpdateRequest request = ETCDSERVERPB__MEMBER_UPDATE_REQUEST__INIT;
    struct ctl_rpc rpc = {.method = METHOD_MEMBER_UPDATE, .request = &request};
    int code = id_argument(ctl, call, &request.id);
    if (code == CTL_OK && urls[0] == '\0') {
        code = ctl__fail(ctl, CTL_BAD_ARGS, "member peer urls not provided");
    }
    request.peerurls = peer_urls(ctl, urls, &request.n_peerurls);
    code = code == CTL_OK ? open_with_urls(ctl, call, urls) : code;
    code = code == CTL_OK ? ctl__request(ctl, &rpc) : code;
    if (code != CTL_OK) {
        return code;
    }
    const Etcdserverpb__MemberUpdateResponse *updated = rpc.reply;
    struct print_member_change shown = {
        .id = request.id, .verb = "updated in", .header = updated->header, .answer = updated};
    return ctl__shown(ctl, print_member_change(&ctl->printer, &shown));
}

static int member_promote_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    Etcdserverpb__MemberPromoteRequest request = ETCDSERVERPB__MEMBER_PROMOTE_REQUEST__INIT;
    struct ctl_rpc rpc = {.method = METHOD_MEMBER_PROMOTE, .request = &request};
    int code = id_argument(ctl, call, &request.id);
    code = code == CTL_OK ? ctl__open(ctl, call) : code;
    code = code == CTL_OK ? ctl__request(ctl, &rpc) : code;
    if (code != CTL_OK) {
        return code;
    }
    const Etcdserverpb__MemberPromoteResponse *promoted = rpc.reply;
    struct print_member_change shown = {
        .id = request.id, .verb = "promoted in", .header = promoted->header, .answer = promoted};
    return ctl__shown(ctl, print_member_change(&ctl->printer, &shown));
}

static const struct command member_commands[] = {
    {.name = "add",
     .use = "add <memberName> [options]",
     .summary = "Adds a member",
     .example = "etcdctl member add infra4 --peer-urls=https://10.0.0.4:2380\n"
                "etcdctl member add infra4 --peer-urls=https://10.0.0.4:2380 --learner",
     .long_text = "Afterwards, start the new member with the environment variables that this "
                  "command prints.",
     FLAGS(member_add_flags),
     .run = member_add_run},
    {.name = "list",
     .use = "list",
     .summary = "Lists the members",
     .example = "etcdctl member list -w table",
     .long_text = "The simple format prints these comma-separated fields: ID, Status, Name, Peer "
                  "Addrs, Client Addrs,\n"
                  "Is Learner. With --status: ID, Name, Client Addrs, role, and the number of Raft "
                  "log entries not yet\n"
                  "applied. The last line is the failure tolerance: how many more voters may fail.",
     FLAGS(member_list_flags),
     .run = member_list_run},
    {.name = "promote",
     .use = "promote <memberID>",
     .summary = "Promotes a learner to a voting member",
     .example = "etcdctl member promote 8e9e05c52164694d",
     .run = member_promote_run},
    {.name = "remove",
     .use = "remove <memberID>",
     .summary = "Removes a member",
     .example = "etcdctl member remove 8e9e05c52164694d",
     .run = member_remove_run},
    {.name = "update",
     .use = "update <memberID> [options]",
     .summary = "Changes the peer URLs of a member",
     .example = "etcdctl member update 8e9e05c52164694d --peer-urls=https://10.0.0.5:2380",
     FLAGS(member_update_flags),
     .run = member_update_run},
};

const struct command ctl__member_command = {
    .name = "member",
    .group = GROUP_CLUSTER,
    .use = "member <subcommand>",
    .summary = "Manages cluster membership",
    CHILDREN(member_commands),
};
