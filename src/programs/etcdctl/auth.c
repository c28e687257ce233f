/* The command `etcdctl auth`. */
#include "programs/etcdctl/commands.h"

#include "codec/proto/status.h"
#include "programs/etcdctl/auth_shared.h"

static void print_status_simple(const void *reply, struct buf *out)
{
    const Etcdserverpb__AuthStatusResponse *status = reply;
    buf_printf(out, "Authentication Status: %s\nAuthRevision: %llu\n",
               status->enabled ? "true" : "false", (unsigned long long)status->authrevision);
}

static int auth_status_run(const struct command_call *call)
{
    static const struct auth_query query = {
        .method = METHOD_AUTH_STATUS,
        .extra_args_error = "auth status command does not accept any arguments",
        .simple = print_status_simple,
    };
    return auth__query(call, &query);
}

/* Adds the role root if it does not exist, and grants it to the user root. */
static int grant_root_role(struct ctl *ctl)
{
    static char root[] = "root";
    Etcdserverpb__AuthRoleAddRequest add;
    Etcdserverpb__AuthUserGrantRoleRequest grant;
    etcdserverpb__auth_role_add_request__init(&add);
    etcdserverpb__auth_user_grant_role_request__init(&grant);
    add.name = root;
    grant.user = root;
    grant.role = root;
    struct ctl_rpc add_rpc = {
        .method = METHOD_ROLE_ADD, .request = &add, .deadline = ctl__deadline(ctl)};
    struct ctl_rpc grant_rpc = {.method = METHOD_USER_GRANT, .request = &grant};
    if (!ctl__call(ctl, ctl->client, &add_rpc) && add_rpc.type != STATUS_ROLE_EXISTS) {
        return ctl__fail_text(ctl, CTL_ERROR, slice_str(add_rpc.error));
    }
    return ctl__request(ctl, &grant_rpc);
}

/* Enables authentication. If that fails because the user root lacks the role root, it grants the role and tries
 * again, as upstream etcdctl does. */
static int enable_auth(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    Etcdserverpb__AuthEnableRequest request;
    struct ctl_rpc rpc = {
        .method = METHOD_AUTH_ENABLE, .request = &request, .deadline = ctl__deadline(ctl)};
    etcdserverpb__auth_enable_request__init(&request);
    /* On a terminal, suppress the client's warning about a failed call: a missing role is expected, and any other
     * error is printed below. */
    enum log_level level = log_level_get(ctl->log_core);
    bool is_quiet = call->program->is_error_terminal && level != LOG_LEVEL_DEBUG;
    log_level_set(ctl->log_core, is_quiet ? LOG_LEVEL_ERROR : level);
    bool is_enabled = ctl__call(ctl, ctl->client, &rpc);
    log_level_set(ctl->log_core, level);
    if (is_enabled) {
        return CTL_OK;
    }
    if (rpc.type != STATUS_ROOT_WITHOUT_ROLE) {
        return ctl__fail_text(ctl, CTL_ERROR, slice_str(rpc.error));
    }
    int code = grant_root_role(ctl);
    return code == CTL_OK ? ctl__request(ctl, &rpc) : code;
}

static int auth_enable_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    int code = CTL_OK;
    if (!auth__require_args(call, 0, "auth enable command does not accept any arguments", &code)) {
        return code;
    }
    code = ctl__open(ctl, call);
    code = code == CTL_OK ? enable_auth(call) : code;
    if (code == CTL_OK) {
        buf_append_str(&ctl->out, "Authentication Enabled\n");
    }
    return code;
}

static int auth_disable_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    Etcdserverpb__AuthDisableRequest request;
    struct ctl_rpc rpc = {.method = METHOD_AUTH_DISABLE, .request = &request};
    int code = CTL_OK;
    etcdserverpb__auth_disable_request__init(&request);
    if (!auth__require_args(call, 0, "auth disable command does not accept any arguments", &code)) {
        return code;
    }
    code = ctl__open(ctl, call);
    code = code == CTL_OK ? ctl__request(ctl, &rpc) : code;
    if (code == CTL_OK) {
        buf_append_str(&ctl->out, "Authentication Disabled\n");
    }
    return code;
}

static const struct command auth_commands[] = {
    {.name = "disable",
     .use = "disable",
     .summary = "Disables authentication",
     .example = "etcdctl --user root auth disable",
     .run = auth_disable_run},
    {.name = "enable",
     .use = "enable",
     .summary = "Enables authentication",
     .example = "etcdctl user add root\n"
                "etcdctl auth enable",
     .run = auth_enable_run},
    {.name = "status",
     .use = "status",
     .summary = "Prints whether authentication is enabled",
     .example = "etcdctl auth status",
     .run = auth_status_run},
};

const struct command ctl__auth_command = {
    .name = "auth",
    .group = GROUP_AUTH,
    .use = "auth <enable or disable>",
    .summary = "Manages authentication",
    CHILDREN(auth_commands),
};
