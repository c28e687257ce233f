/* The command `etcdctl move-leader`. */
#include "programs/etcdctl/commands.h"

#include "base/text/gotext.h"

static int parse_transferee_id(struct ctl *ctl, const struct command_call *call, uint64_t *out)
{
    struct errbuf why = {{0}};
    struct buf quoted = {0};
    if (pflag_narg(call->flags) != 1) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "move-leader command needs 1 argument");
    }
    struct slice text = slice_str(pflag_arg(call->flags, 0));
    if (go_parse_uint(text, 16, 64, out, &why) == ERR_OK) {
        return CTL_OK;
    }
    go_quote(text, &quoted);
    int code = ctl__fail(ctl, CTL_BAD_ARGS, "strconv.ParseUint: parsing %s: %s", buf_cstr(&quoted),
                         why.text);
    buf_fini(&quoted);
    return code;
}

/* Finds the leader among the endpoints, because only the leader can transfer leadership. Unresponsive endpoints are
 * skipped, whereas upstream etcdctl fails at the first one: a cluster with a member down still has a leader. */
static int find_leader(struct ctl *ctl, const char **endpoint_out, uint64_t *id_out)
{
    const char *last_error = NULL;
    struct buf tried_endpoints = {0};
    for (size_t i = 0; i < ctl->options.endpoint_count; i++) {
        const char *endpoint = ctl->options.endpoints[i];
        struct ctl_rpc rpc;
        int code = ctl__ask_status(ctl, endpoint, &rpc);
        const Etcdserverpb__StatusResponse *status = rpc.reply;
        if (code != CTL_OK) {
            buf_fini(&tried_endpoints);
            return code;
        }
        if (status != NULL && status->header != NULL &&
            status->header->member_id == status->leader) {
            *endpoint_out = endpoint;
            *id_out = status->leader;
            buf_fini(&tried_endpoints);
            return CTL_OK;
        }
        last_error = status == NULL ? rpc.error : last_error;
        buf_printf(&tried_endpoints, "%s%s", i == 0 ? "" : " ", endpoint);
    }
    int code = last_error != NULL ? ctl__fail_text(ctl, CTL_ERROR, slice_str(last_error))
                                  : ctl__fail(ctl, CTL_BAD_ARGS, "no leader endpoint given at [%s]",
                                              buf_cstr(&tried_endpoints));
    buf_fini(&tried_endpoints);
    return code;
}

static int move_leader_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    const char *endpoint = NULL;
    uint64_t leader = 0;
    Etcdserverpb__MoveLeaderRequest request = ETCDSERVERPB__MOVE_LEADER_REQUEST__INIT;
    int code = parse_transferee_id(ctl, call, &request.targetid);
    code = code == CTL_OK ? ctl__open(ctl, call) : code;
    code = code == CTL_OK ? find_leader(ctl, &endpoint, &leader) : code;
    if (code != CTL_OK) {
        return code;
    }
    struct ctl_rpc rpc = {.method = METHOD_MOVE_LEADER, .request = &request};
    code = ctl__ask(ctl, endpoint, &rpc);
    if (code == CTL_OK && rpc.reply == NULL) {
        code = ctl__fail_text(ctl, CTL_ERROR, slice_str(rpc.error));
    }
    if (code != CTL_OK) {
        return code;
    }
    return ctl__shown(ctl, print_move_leader(&ctl->printer, leader, request.targetid, rpc.reply));
}

const struct command ctl__move_leader_command = {
    .name = "move-leader",
    .group = GROUP_CLUSTER,
    .use = "move-leader <transferee-member-id>",
    .summary = "Transfers leadership to another member",
    .example = "etcdctl move-leader 8e9e05c52164694d",
    .run = move_leader_run,
};
