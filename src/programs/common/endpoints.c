/* Calls to one endpoint at a time. Each gets its own client, so that no other member responds for it. */
#include "programs/common/ctl.h"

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

/* Lists the endpoints of --endpoints or, with --cluster, the client URLs that the members advertise. */
static int list_endpoints(struct ctl *ctl, const struct command_call *call, const char *const **out,
                          size_t *count_out)
{
    *out = ctl->options.endpoints;
    *count_out = ctl->options.endpoint_count;
    if (!pflag_bool(call->flags, "cluster")) {
        return CTL_OK;
    }
    int code = ctl__connect(ctl);
    struct ctl_rpc rpc;
    if (code != CTL_OK) {
        /* Compatibility: with --cluster, a failed login is not CTL_BAD_CONNECTION. */
        return CTL_ERROR;
    }
    if (!ctl__member_list(ctl, ctl->client, false, &rpc)) {
        return ctl__fail(ctl, CTL_ERROR,
                         "failed to fetch endpoints from etcd cluster member list: %s", rpc.error);
    }
    const Etcdserverpb__MemberListResponse *list = rpc.reply;
    size_t count = 0;
    for (size_t i = 0; i < list->n_members; i++) {
        count += list->members[i]->n_clienturls;
    }
    const char **endpoints = arena_alloc(&ctl->arena, (count + 1) * sizeof(*endpoints));
    *count_out = 0;
    for (size_t i = 0; i < list->n_members; i++) {
        for (size_t j = 0; j < list->members[i]->n_clienturls; j++) {
            endpoints[(*count_out)++] = list->members[i]->clienturls[j];
        }
    }
    *out = endpoints;
    return CTL_OK;
}

int ctl__endpoints(struct ctl *ctl, const struct command_call *call, const char *const **endpoints,
                   size_t *count)
{
    int code = ctl__setup(ctl, call);
    if (code == CTL_OK && pflag_narg(call->flags) > 0) {
        /* Compatibility: arguments are ignored, as in upstream etcdctl, but not silently. */
        buf_printf(&ctl->err, "Warning: \"%s\" is ignored: use --endpoints to select the members\n",
                   pflag_arg(call->flags, 0));
        ctl__flush(ctl);
    }
    return code == CTL_OK ? list_endpoints(ctl, call, endpoints, count) : code;
}

/* Returns true if a login failed because of the member, not because of the user name or the password. */
static bool is_member_failure(uint32_t status)
{
    return status == GRPC_UNAVAILABLE || status == GRPC_DEADLINE_EXCEEDED ||
           status == GRPC_RESOURCE_EXHAUSTED;
}

/* Sends `rpc` to this endpoint only. If the endpoint fails, that is in rpc->error, and the result is still CTL_OK,
 * so that the command continues with the next one. */
int ctl__ask(struct ctl *ctl, const char *endpoint, struct ctl_rpc *rpc)
{
    struct client *client = NULL;
    struct endpoint parsed;
    struct errbuf why = {{0}};
    if (endpoint_parse(&ctl->arena, endpoint, &parsed, &why) != ERR_OK) {
        rpc->error = arena_printf(&ctl->arena, "%s", why.text);
        return CTL_OK;
    }
    int code = ctl__new_client(ctl, &endpoint, 1, &client);
    if (code != CTL_OK) {
        return code;
    }
    const char *error = NULL;
    uint32_t status = ctl__log_in(ctl, client, &error);
    if (status == GRPC_OK) {
        rpc->deadline = ctl__deadline(ctl);
        ctl__call(ctl, client, rpc);
    } else if (is_member_failure(status) || status_of_text(error) == STATUS_NOT_FOR_LEARNER) {
        rpc->error = error; /* the caller continues with the other endpoints */
        rpc->is_login_error = true;
    } else {
        code = ctl__fail(ctl, CTL_BAD_CONNECTION, "%s", error); /* such as a wrong password */
    }
    client_free(&client);
    return code;
}

/* Returns the command's exit code after a ctl__ask(), given the code so far. */
int ctl__ask_exit_code(int code, const struct ctl_rpc *rpc)
{
    /* Compatibility: upstream exits at the first failed login, so that status wins. */
    if (rpc->is_login_error) {
        return CTL_BAD_CONNECTION;
    }
    return code == CTL_OK && rpc->reply == NULL ? CTL_ERROR : code;
}

int ctl__ask_status(struct ctl *ctl, const char *endpoint, struct ctl_rpc *rpc)
{
    Etcdserverpb__StatusRequest request = ETCDSERVERPB__STATUS_REQUEST__INIT;
    *rpc = (struct ctl_rpc){.method = METHOD_STATUS, .request = &request};
    int code = ctl__ask(ctl, endpoint, rpc);
    rpc->request = NULL;
    return code;
}
