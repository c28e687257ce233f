/* endpoint health, endpoint status, endpoint hashkv, move-leader.
 *
 * status and hashkv ask one endpoint after the other; health asks all at once and lists them in the
 * order of their answers. Each endpoint gets a client of its own, so that no other answers for it.
 */
#include "ctl/ctl_priv.h"

#include "base/gotext.h"
#include "client/client_rpc.h"
#include "codec/pb.h"

/* ---- which endpoints ------------------------------------------------------------------- */

/* What --endpoints says, or with --cluster what the members advertise. */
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
        return code;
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
        /* Compatibility: arguments are ignored, as by etcdctl, but not silently. */
        buf_printf(&ctl->err, "Warning: \"%s\" is ignored: --endpoints says which members to ask\n",
                   pflag_arg(call->flags, 0));
    }
    return code == CTL_OK ? list_endpoints(ctl, call, endpoints, count) : code;
}

/* An endpoint that has answered; a cluster_id of 0 is not known. */
struct seen {
    const char *endpoint;
    uint64_t cluster_id;
};

/* Members that were started each on its own look healthy one by one, and share no data. */
static void warn_of_clusters(struct ctl *ctl, const struct seen *list, size_t count)
{
    uint64_t first = 0;
    bool is_one = true;
    for (size_t i = 0; i < count; i++) {
        first = first == 0 ? list[i].cluster_id : first;
        is_one = is_one && (list[i].cluster_id == 0 || list[i].cluster_id == first);
    }
    if (is_one) {
        return;
    }
    buf_append_str(&ctl->err, "Warning: these endpoints belong to different clusters, which share "
                              "no data:");
    for (size_t i = 0; i < count; i++) {
        if (list[i].cluster_id != 0) {
            buf_printf(&ctl->err, " %s (cluster %llx)", list[i].endpoint,
                       (unsigned long long)list[i].cluster_id);
        }
    }
    buf_append_byte(&ctl->err, '\n');
}

/* ---- health ---------------------------------------------------------------------------- */

struct health_check;

/* One endpoint on its way through login, a read and the list of alarms. */
struct probe {
    struct health_check *check;
    const char *endpoint;
    struct client *client;
    mono_ns started;
    mono_ns deadline;
    uint64_t took_ns;
    uint64_t cluster_id; /* 0: it did not say */
};

struct health_check {
    struct ctl *ctl;
    struct probe *probes;
    struct print_health *list; /* in the order of the answers */
    size_t count;
    size_t answered;
    bool is_over;
};

static void probe_end(struct probe *probe, const char *error)
{
    struct health_check *check = probe->check;
    ASSERT(check->answered < check->count);
    check->list[check->answered++] = (struct print_health){
        .endpoint = probe->endpoint,
        .is_healthy = error[0] == 0,
        .took_ns = probe->took_ns,
        .error = arena_printf(&check->ctl->arena, "%s", error),
    };
    check->is_over = check->answered == check->count;
}

/* A member checks permissions after the linearizable read: such a refusal shows that it works. */
static bool is_refusal(const struct client_result *result)
{
    return strcmp(result->message, "etcdserver: permission denied") == 0 ||
           strcmp(result->message, "etcdserver: user name is empty") == 0;
}

static void probe_alarms(void *ctx, const struct client_result *result, void *reply)
{
    struct probe *probe = ctx;
    if (is_refusal(result)) {
        probe_end(probe, "");
        return;
    }
    if (result->status != GRPC_OK) {
        probe_end(probe, "Unable to fetch the alarm list");
        return;
    }
    const Etcdserverpb__AlarmResponse *alarms = reply;
    probe->cluster_id = alarms->header == NULL ? 0 : alarms->header->cluster_id;
    struct buf error = {0};
    buf_append_str(&error, alarms->n_alarms > 0 ? "Active Alarm(s): " : "");
    for (size_t i = 0; i < alarms->n_alarms; i++) {
        Etcdserverpb__AlarmType type = alarms->alarms[i]->alarm;
        buf_append_str(&error, type == ETCDSERVERPB__ALARM_TYPE__NOSPACE   ? "NOSPACE "
                               : type == ETCDSERVERPB__ALARM_TYPE__CORRUPT ? "CORRUPT "
                                                                           : "UNKNOWN ");
    }
    probe_end(probe, buf_cstr(&error));
    buf_fini(&error);
}

static void probe_read(void *ctx, const struct client_result *result, void *reply)
{
    struct probe *probe = ctx;
    (void)reply;
    probe->took_ns = env_now_mono(probe->check->ctl->env) - probe->started;
    if (result->status != GRPC_OK && !is_refusal(result)) {
        probe_end(probe, result->error);
        return;
    }
    Etcdserverpb__AlarmRequest request = ETCDSERVERPB__ALARM_REQUEST__INIT;
    client_rpc_start(probe->client, METHOD_ALARM, &request, probe->deadline, probe_alarms, probe);
}

static void probe_login(struct client *client, const struct client_result *result, void *ctx)
{
    struct probe *probe = ctx;
    (void)client;
    if (result->status != GRPC_OK) {
        probe_end(probe, result->error);
        return;
    }
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = pb_binary(SLICE("health"));
    probe->started = env_now_mono(probe->check->ctl->env);
    probe->deadline = ctl__deadline(probe->check->ctl);
    client_rpc_start(probe->client, METHOD_RANGE, &request, probe->deadline, probe_read, probe);
}

static void probe_start(struct probe *probe)
{
    struct ctl *ctl = probe->check->ctl;
    struct client_options options = ctl->options;
    struct errbuf why = {{0}};
    options.endpoints = &probe->endpoint;
    options.endpoint_count = 1;
    if (client_new(ctl->env, ctl->loop, &options, &probe->client, &why) != ERR_OK) {
        probe_end(probe, why.text);
    } else {
        client_login(probe->client, probe_login, probe);
    }
}

int ctl__health_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    const char *const *endpoints = NULL;
    struct health_check check = {.ctl = ctl};
    int code = ctl__endpoints(ctl, call, &endpoints, &check.count);
    if (code != CTL_OK) {
        return code;
    }
    check.probes = arena_zalloc(&ctl->arena, (check.count + 1) * sizeof(*check.probes));
    check.list = arena_zalloc(&ctl->arena, (check.count + 1) * sizeof(*check.list));
    check.is_over = check.count == 0;
    for (size_t i = 0; i < check.count; i++) {
        check.probes[i].check = &check;
        check.probes[i].endpoint = endpoints[i];
        probe_start(&check.probes[i]);
    }
    ctl__wait(ctl, &check.is_over);
    bool is_healthy = true;
    struct seen *seen = arena_alloc(&ctl->arena, (check.count + 1) * sizeof(*seen));
    for (size_t i = 0; i < check.count; i++) {
        seen[i] = (struct seen){check.probes[i].endpoint, check.probes[i].cluster_id};
        client_free(&check.probes[i].client);
        is_healthy = is_healthy && check.list[i].is_healthy;
    }
    warn_of_clusters(ctl, seen, check.count);
    code = ctl__shown(ctl, print_health(&ctl->printer, check.list, check.count));
    if (code == CTL_OK && !is_healthy) {
        code = ctl__fail(ctl, CTL_ERROR, "unhealthy cluster");
    }
    return code;
}

/* ---- status and hashkv ----------------------------------------------------------------- */

/* Whether a login failed because of the member, not because of the user name or the password. */
static bool is_unserved(uint32_t status)
{
    return status == GRPC_UNAVAILABLE || status == GRPC_DEADLINE_EXCEEDED ||
           status == GRPC_RESOURCE_EXHAUSTED;
}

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
    } else if (is_unserved(status)) {
        rpc->error = error; /* the other endpoints are still asked */
    } else {
        code = ctl__fail(ctl, CTL_BAD_CONNECTION, "%s", error); /* a wrong password, say */
    }
    client_free(&client);
    return code;
}

int ctl__ask_status(struct ctl *ctl, const char *endpoint, struct ctl_rpc *rpc)
{
    Etcdserverpb__StatusRequest request = ETCDSERVERPB__STATUS_REQUEST__INIT;
    *rpc = (struct ctl_rpc){.method = METHOD_STATUS, .request = &request};
    int code = ctl__ask(ctl, endpoint, rpc);
    rpc->request = NULL;
    return code;
}

int ctl__status_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    const char *const *endpoints = NULL;
    size_t count = 0;
    int code = ctl__endpoints(ctl, call, &endpoints, &count);
    struct print_status *list = arena_zalloc(&ctl->arena, (count + 1) * sizeof(*list));
    struct seen *seen = arena_alloc(&ctl->arena, (count + 1) * sizeof(*seen));
    size_t answered = 0;
    for (size_t i = 0; i < count && code == CTL_OK; i++) {
        struct ctl_rpc rpc;
        code = ctl__ask_status(ctl, endpoints[i], &rpc);
        const Etcdserverpb__StatusResponse *status = rpc.reply;
        if (status != NULL) {
            seen[answered] = (struct seen){endpoints[i],
                                           status->header == NULL ? 0 : status->header->cluster_id};
            list[answered++] = (struct print_status){endpoints[i], status};
        } else if (code == CTL_OK) {
            buf_printf(&ctl->err, "Failed to get the status of endpoint %s (%s)\n", endpoints[i],
                       rpc.error);
            ctl__flush(ctl);
        }
    }
    if (code == CTL_OK) {
        warn_of_clusters(ctl, seen, answered);
        code = ctl__shown(ctl, print_status(&ctl->printer, list, answered));
    }
    if (code == CTL_OK && answered < count) {
        code = CTL_ERROR;
    }
    return code;
}

int ctl__hashkv_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    const char *const *endpoints = NULL;
    size_t count = 0;
    int code = ctl__endpoints(ctl, call, &endpoints, &count);
    struct print_hashkv *list = arena_zalloc(&ctl->arena, (count + 1) * sizeof(*list));
    const char *last_error = NULL;
    size_t answered = 0;
    for (size_t i = 0; i < count && code == CTL_OK; i++) {
        Etcdserverpb__HashKVRequest request = ETCDSERVERPB__HASH_KVREQUEST__INIT;
        request.revision = pflag_i64(call->flags, "rev");
        struct ctl_rpc rpc = {.method = METHOD_HASH_KV, .request = &request};
        code = ctl__ask(ctl, endpoints[i], &rpc);
        if (rpc.reply != NULL) {
            list[answered++] = (struct print_hashkv){endpoints[i], rpc.reply};
        } else if (code == CTL_OK) {
            last_error = rpc.error;
            buf_printf(&ctl->err, "Failed to get the hash of endpoint %s (%s)\n", endpoints[i],
                       rpc.error);
            ctl__flush(ctl);
        }
    }
    if (code == CTL_OK) {
        code = ctl__shown(ctl, print_hashkv(&ctl->printer, list, answered));
    }
    if (code == CTL_OK && last_error != NULL) {
        code = ctl__fail_text(ctl, CTL_ERROR, slice_str(last_error));
    }
    return code;
}

/* ---- move-leader ------------------------------------------------------------------------- */

static int target_argument(struct ctl *ctl, const struct command_call *call, uint64_t *out)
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

/* Only the leader gives its place away. Endpoints that do not answer are passed over, where etcdctl
 * gives up at the first: a cluster without one of its members has a leader all the same. */
static int find_leader(struct ctl *ctl, const char **endpoint_out, uint64_t *id_out)
{
    const char *last_error = NULL;
    struct buf list = {0};
    for (size_t i = 0; i < ctl->options.endpoint_count; i++) {
        const char *endpoint = ctl->options.endpoints[i];
        struct ctl_rpc rpc;
        int code = ctl__ask_status(ctl, endpoint, &rpc);
        const Etcdserverpb__StatusResponse *status = rpc.reply;
        if (code != CTL_OK) {
            buf_fini(&list);
            return code;
        }
        if (status != NULL && status->header != NULL &&
            status->header->member_id == status->leader) {
            *endpoint_out = endpoint;
            *id_out = status->leader;
            buf_fini(&list);
            return CTL_OK;
        }
        last_error = status == NULL ? rpc.error : last_error;
        buf_printf(&list, "%s%s", i == 0 ? "" : " ", endpoint);
    }
    int code = last_error != NULL ? ctl__fail_text(ctl, CTL_ERROR, slice_str(last_error))
                                  : ctl__fail(ctl, CTL_BAD_ARGS, "no leader endpoint given at [%s]",
                                              buf_cstr(&list));
    buf_fini(&list);
    return code;
}

int ctl__move_leader_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    const char *endpoint = NULL;
    uint64_t leader = 0;
    Etcdserverpb__MoveLeaderRequest request = ETCDSERVERPB__MOVE_LEADER_REQUEST__INIT;
    int code = target_argument(ctl, call, &request.targetid);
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
