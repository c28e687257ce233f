/* member list, add, remove, update, promote. */
#include "programs/etcdctl/commands.h"

#include "base/text/gotext.h"
#include "base/text/url.h"
#include "programs/common/input/goscan.h"
#include "programs/common/outcome.h"
#include "programs/etcdctl/member_status.h"

static const char *const consistencies[] = {"l", "s", NULL};

static const struct pflag_spec member_list_flags[] = {
    {"consistency", 0, PFLAG_STRING, "l",
     "read consistency: l (linearizable) or s (serializable, from this member's local state)",
     consistencies},
    {"status", 0, PFLAG_BOOL, "false", "query each member for its role and replication lag", NULL},
    OUTCOME_ACCEPT_FLAG,
};

static const struct pflag_spec member_add_flags[] = {
    {"learner", 0, PFLAG_BOOL, "false",
     "add the member as a learner, which replicates data but does not vote", NULL},
    {"peer-urls", 0, PFLAG_STRING, "", "comma-separated peer URLs of the member", NULL},
};

static const struct pflag_spec member_update_flags[] = {
    {"peer-urls", 0, PFLAG_STRING, "", "comma-separated peer URLs of the member", NULL},
};

static int member_list_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    bool is_serializable = false;
    struct buf why = {0};
    int code = kv_op_consistency(pflag_str(call->flags, "consistency"), &is_serializable, &why);
    if (code != CTL_OK) {
        ctl__fail_text(ctl, code, buf_slice(&why));
    } else {
        code = ctl__setup(ctl, call);
    }
    buf_fini(&why);
    if (code == CTL_OK && pflag_bool(call->flags, "status")) {
        return member_status_show(ctl, is_serializable);
    }
    struct ctl_rpc rpc;
    code = code == CTL_OK ? ctl__connect(ctl) : code;
    if (code != CTL_OK) {
        return code;
    }
    if (!ctl__member_list(ctl, ctl->client, is_serializable, &rpc)) {
        return ctl__fail_text(ctl, CTL_ERROR, slice_str(rpc.error));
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
     .surplus = COMMAND_SURPLUS_WARNED,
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
