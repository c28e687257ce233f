/* The commands `etcdctl downgrade validate`, `enable` and `cancel`. */
#include "programs/etcdctl/commands.h"

typedef Etcdserverpb__DowngradeRequest__DowngradeAction downgrade_action;

static int send_downgrade(const struct command_call *call, downgrade_action action,
                          const char *verb, const char *target)
{
    struct ctl *ctl = ctl_of(call);
    Etcdserverpb__DowngradeRequest request;
    int code = ctl__open(ctl, call);
    if (code != CTL_OK) {
        return code;
    }
    etcdserverpb__downgrade_request__init(&request);
    request.action = action;
    request.version = arena_strndup(&ctl->arena, target, strlen(target));
    struct ctl_rpc rpc = {
        .method = METHOD_DOWNGRADE, .request = &request, .deadline = ctl__deadline(ctl)};
    if (!ctl__call(ctl, ctl->client, &rpc)) {
        return ctl__fail_text(ctl, CTL_ERROR, slice_str(rpc.error));
    }
    return ctl__shown(ctl, print_downgrade(&ctl->printer, verb, rpc.reply));
}

static int downgrade_to_argument(const struct command_call *call, downgrade_action action,
                                 const char *verb)
{
    struct ctl *ctl = ctl_of(call);
    size_t count = pflag_narg(call->flags);
    if (count != 1) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "%s",
                         count < 1 ? "TARGET_VERSION not provided" : "too many arguments");
    }
    const char *target = pflag_arg(call->flags, 0);
    if (target[0] == '\0') {
        return ctl__fail(ctl, CTL_BAD_ARGS, "target version not provided");
    }
    return send_downgrade(call, action, verb, target);
}

static int downgrade_validate_run(const struct command_call *call)
{
    return downgrade_to_argument(call, ETCDSERVERPB__DOWNGRADE_REQUEST__DOWNGRADE_ACTION__VALIDATE,
                                 "validate");
}

static int downgrade_enable_run(const struct command_call *call)
{
    return downgrade_to_argument(call, ETCDSERVERPB__DOWNGRADE_REQUEST__DOWNGRADE_ACTION__ENABLE,
                                 "enable");
}

/* Compatibility: arguments are ignored. */
static int downgrade_cancel_run(const struct command_call *call)
{
    return send_downgrade(call, ETCDSERVERPB__DOWNGRADE_REQUEST__DOWNGRADE_ACTION__CANCEL, "cancel",
                          "");
}

static const struct command downgrade_commands[] = {
    {.name = "cancel",
     .use = "cancel",
     .summary = "Cancels a downgrade",
     .example = "etcdctl downgrade cancel",
     .surplus = COMMAND_SURPLUS_WARNED,
     .run = downgrade_cancel_run},
    {.name = "enable",
     .use = "enable <TARGET_VERSION>",
     .summary = "Starts a downgrade of the cluster to a version",
     .example = "etcdctl downgrade enable 3.6.0",
     .run = downgrade_enable_run},
    {.name = "validate",
     .use = "validate <TARGET_VERSION>",
     .summary = "Checks whether the cluster can be downgraded to a version",
     .example = "etcdctl downgrade validate 3.6.0",
     .run = downgrade_validate_run},
};

const struct command ctl__downgrade_command = {
    .name = "downgrade",
    .group = GROUP_CLUSTER,
    .use = "downgrade <TARGET_VERSION>",
    .summary = "Manages cluster downgrades",
    CHILDREN(downgrade_commands),
};
