/* `etcdctl endpoint health` checks all endpoints concurrently, each with its own client, and lists them in the order of
 * their responses. An endpoint is healthy only on positive evidence: an empty alarm list, which needs a Raft write, or
 * else its /health.
 *
 * The check of one endpoint is a probe, a chain of callbacks that ends in probe_end():
 *
 *   on_login -> on_read -> on_alarms -> on_status                  no alarm
 *                                    -> on_status_after_failure    the alarm list has failed
 *                                    -> on_health_page             no permission: GET /health
 *                                       -> on_health_service       no HTTP: the gRPC health service
 *
 * With --cluster, if all are healthy, the members' Report responses then show whether the cluster would keep its
 * quorum without one member. */
#include "programs/etcdctl/endpoint/health.h"

#include "client/client_rpc.h"
#include "client/health_check.h"
#include "codec/json/json.h"
#include "codec/proto/pb.h"
#include "codec/proto/status.h"
#include "programs/diagnosis/fetch.h"

/* The status only explains a failure, so it must add little to the command's timeout. */
#define FAILURE_STATUS_TIMEOUT_NS (500 * NS_PER_MS)
/* A gRPC proxy forwards each request to a different member, so this many attempts should reach the leader. */
#define PROXY_ATTEMPTS 20
#define TOLERANCE_POLL_NS (100 * NS_PER_MS)

void ctl__warn_of_clusters(struct ctl *ctl, const struct endpoint_seen *list, size_t count)
{
    uint64_t first = 0;
    bool is_one_cluster = true;
    for (size_t i = 0; i < count; i++) {
        first = first == 0 ? list[i].cluster_id : first;
        is_one_cluster = is_one_cluster && (list[i].cluster_id == 0 || list[i].cluster_id == first);
    }
    if (is_one_cluster) {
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

/* ---- one endpoint ---------------------------------------------------------------------- */

struct health_check;

/* The check of one endpoint: a login, a read, the alarm list and the status. */
struct probe {
    struct health_check *check;
    const char *endpoint;
    struct client *client;
    mono_ns started;
    mono_ns deadline;
    uint64_t took_ns;
    uint64_t cluster_id; /* 0: unknown */
    uint64_t member_id;  /* 0: unknown */
    bool has_status;     /* the Status request has succeeded */
    /* The request for /health, if the user may not list the alarms. */
    struct surveyor *surveyor;
    struct fetch fetch;
    struct client_call call;
};

struct health_check {
    struct ctl *ctl;
    struct probe *probes;
    struct print_health *list; /* in the order of the responses */
    size_t count;
    size_t done_count;
    bool is_done;
    bool has_unchecked_voters; /* Neither the leader nor all voters have been queried. */
};

static struct client_options options_of(const struct probe *probe)
{
    struct client_options options = probe->check->ctl->options;
    options.endpoints = &probe->endpoint;
    options.endpoint_count = 1;
    options.is_inspector = true;
    return options;
}

/* Records the endpoint's result. An empty `error` means healthy. */
static void probe_end(struct probe *probe, const char *error)
{
    struct health_check *check = probe->check;
    ASSERT(check->done_count < check->count);
    check->list[check->done_count++] = (struct print_health){
        .endpoint = probe->endpoint,
        .is_healthy = error[0] == 0,
        .took_ns = probe->took_ns,
        .error = arena_printf(&check->ctl->arena, "%s", error),
    };
    check->is_done = check->done_count == check->count;
}

static bool is_auth_denied(const struct client_result *result)
{
    return status_is(result->message, STATUS_PERMISSION_DENIED) ||
           status_is(result->message, STATUS_USER_EMPTY);
}

static void on_health_service(struct client_call *call, const struct client_result *result,
                              struct slice reply)
{
    struct probe *probe = call->ctx;
    if (result->status != GRPC_OK) {
        probe_end(probe,
                  arena_printf(&probe->check->ctl->arena,
                               "the alarm list needs a login (--user), and /health has failed: %s",
                               probe->fetch.why.text));
    } else {
        probe_end(probe, slice_eq(reply, HEALTH_CHECK_SERVING)
                             ? ""
                             : "the member reports a fault or an alarm; log in (--user) to see it");
    }
}

/* Returns the string in the field `name`, or "" if there is none. */
static const char *text_field(const struct json *object, const char *name)
{
    const struct json *field = json_get(object, name);
    return field == NULL || field->kind != JSON_STRING ? "" : (const char *)field->string.data;
}

static void on_health_page(struct fetch *fetch)
{
    struct probe *probe = fetch->ctx;
    struct ctl *ctl = probe->check->ctl;
    struct json *json = NULL;
    probe->took_ns = env_now_mono(ctl->env) - probe->started;
    if (fetch->why.text[0] != 0) {
        /* With --listen-client-http-urls, this port serves only gRPC. */
        probe->call = (struct client_call){.path = HEALTH_CHECK_PATH,
                                           .request = HEALTH_CHECK_HEALTH,
                                           .deadline = probe->deadline,
                                           .done = on_health_service,
                                           .ctx = probe};
        client_call_start(probe->client, &probe->call);
    } else if (json_parse(&ctl->arena, buf_slice(&fetch->body), &json, NULL) != ERR_OK) {
        probe_end(probe, "/health has returned no JSON");
    } else if (strcmp(text_field(json, "health"), "true") == 0) {
        probe_end(probe, "");
    } else {
        const char *reason = text_field(json, "reason");
        probe_end(probe, reason[0] != 0 ? reason : "/health has failed");
    }
}

static void request_health_page(struct probe *probe)
{
    struct ctl *ctl = probe->check->ctl;
    struct client_options options = options_of(probe);
    struct errbuf why = {{0}};
    mono_ns now = env_now_mono(ctl->env);
    if (surveyor_new(ctl->env, ctl->loop, &options, &probe->surveyor, &why) != ERR_OK) {
        probe_end(probe, why.text);
        return;
    }
    probe->fetch =
        (struct fetch){.done = on_health_page, .ctx = probe, .accepts_unavailable = true};
    fetch_start(&probe->fetch, ctl->env, probe->surveyor, probe->endpoint, "/health",
                probe->deadline > now ? probe->deadline - now : 0);
}

/* Checks the status for a data inconsistency: members that disagree without a majority serve reads and raise no alarm.
 * If the status is unavailable, as without permission, the empty alarm list is sufficient. */
static void on_status(void *ctx, const struct client_result *result, void *reply)
{
    struct probe *probe = ctx;
    probe->has_status = result->status == GRPC_OK;
    const char *error = probe->has_status ? health_inconsistency(reply) : NULL;
    probe_end(probe, error != NULL ? error : "");
}

static void on_status_after_failure(void *ctx, const struct client_result *result, void *reply)
{
    struct probe *probe = ctx;
    const char *fault = result->status == GRPC_OK ? health_fault(reply) : NULL;
    probe_end(probe, arena_printf(&probe->check->ctl->arena, "Unable to fetch the alarm list%s%s",
                                  fault != NULL ? ": " : "", fault != NULL ? fault : ""));
}

static void request_status(struct probe *probe, mono_ns deadline, client_rpc_fn *done)
{
    Etcdserverpb__StatusRequest request = ETCDSERVERPB__STATUS_REQUEST__INIT;
    client_rpc_start(probe->client, METHOD_STATUS, &request, deadline, done, probe);
}

static void on_alarms(void *ctx, const struct client_result *result, void *reply)
{
    struct probe *probe = ctx;
    if (is_auth_denied(result)) {
        request_health_page(probe);
        return;
    }
    if (result->status != GRPC_OK) {
        request_status(probe, env_now_mono(probe->check->ctl->env) + FAILURE_STATUS_TIMEOUT_NS,
                       on_status_after_failure);
        return;
    }
    const Etcdserverpb__AlarmResponse *alarms = reply;
    probe->cluster_id = alarms->header == NULL ? 0 : alarms->header->cluster_id;
    probe->member_id = alarms->header == NULL ? 0 : alarms->header->member_id;
    if (alarms->n_alarms == 0) {
        request_status(probe, probe->deadline, on_status);
        return;
    }
    struct buf error = {0};
    buf_append_str(&error, "Active Alarm(s): ");
    for (size_t i = 0; i < alarms->n_alarms; i++) {
        Etcdserverpb__AlarmType type = alarms->alarms[i]->alarm;
        buf_append_str(&error, type == ETCDSERVERPB__ALARM_TYPE__NOSPACE   ? "NOSPACE "
                               : type == ETCDSERVERPB__ALARM_TYPE__CORRUPT ? "CORRUPT "
                                                                           : "UNKNOWN ");
    }
    probe_end(probe, buf_cstr(&error));
    buf_fini(&error);
}

static void on_read(void *ctx, const struct client_result *result, void *reply)
{
    struct probe *probe = ctx;
    (void)reply;
    probe->took_ns = env_now_mono(probe->check->ctl->env) - probe->started;
    if (result->status != GRPC_OK && !is_auth_denied(result)) {
        probe_end(probe, result->error);
        return;
    }
    Etcdserverpb__AlarmRequest request = ETCDSERVERPB__ALARM_REQUEST__INIT;
    client_rpc_start(probe->client, METHOD_ALARM, &request, probe->deadline, on_alarms, probe);
}

static void on_login(struct client *client, const struct client_result *result, void *ctx)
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
    client_rpc_start(probe->client, METHOD_RANGE, &request, probe->deadline, on_read, probe);
}

static void probe_start(struct probe *probe)
{
    struct ctl *ctl = probe->check->ctl;
    struct client_options options = options_of(probe);
    struct errbuf why = {{0}};
    if (client_new(ctl->env, ctl->loop, &options, &probe->client, &why) != ERR_OK) {
        probe_end(probe, why.text);
    } else {
        client_login(probe->client, on_login, probe);
    }
}

/* ---- the cluster ----------------------------------------------------------------------------- */

static bool is_disconnected_from(const Etcdcpb__ReportResponse *report, uint64_t id)
{
    for (size_t i = 0; i < report->n_disconnected; i++) {
        if (report->disconnected[i] == id) {
            return true;
        }
    }
    return false;
}

/* Returns why, according to this member, a cluster of three or more voters cannot tolerate a failure, or NULL. A
 * follower knows only its own connections. */
static const char *quorum_risk_in(const Etcdcpb__ReportResponse *report)
{
    const Etcdcpb__FailureTolerance *tolerance = report->failure_tolerance;
    size_t voters = 0;
    size_t reached = 0;
    for (size_t i = 0; i < report->n_members; i++) {
        const Etcdserverpb__Member *member = report->members[i];
        voters += !member->islearner;
        reached += !member->islearner && !is_disconnected_from(report, member->id);
    }
    if (voters < 3 || report->status == NULL || report->status->islearner) {
        return NULL;
    }
    if (tolerance != NULL) {
        return tolerance->failures == 0 ? tolerance->reason : NULL;
    }
    /* Only the leader reports a tolerance. For a follower, the risk is that the voters that it reaches, less one,
     * are no majority. */
    return 2 * reached <= voters + 2 ? "a follower reaches too few of the other voters" : NULL;
}

/* Returns true if every voter has passed at some endpoint. */
static bool covers_voters(const struct health_check *check, const Etcdcpb__ReportResponse *report)
{
    for (size_t i = 0; i < report->n_members; i++) {
        bool is_covered = report->members[i]->islearner;
        for (size_t k = 0; k < check->count; k++) {
            is_covered = is_covered || check->probes[k].member_id == report->members[i]->id;
        }
        if (!is_covered) {
            return false;
        }
    }
    return true;
}

/* Returns why the cluster cannot tolerate a failure, or NULL. The leader's report decides. If the leader runs upstream
 * etcd or is hidden behind a shared URL, the followers' reports do. */
static const char *find_quorum_risk(struct health_check *check)
{
    Etcdcpb__ReportRequest request = ETCDCPB__REPORT_REQUEST__INIT;
    const char *risk = NULL;
    /* Query each endpoint once, or up to PROXY_ATTEMPTS times while the reports leave voters unchecked. */
    for (size_t i = 0; i < check->count * (check->has_unchecked_voters ? PROXY_ATTEMPTS : 1); i++) {
        const struct probe *probe = &check->probes[i % check->count];
        struct ctl_rpc rpc = {
            .method = METHOD_REPORT, .request = &request, .deadline = ctl__deadline(check->ctl)};
        if (!probe->has_status) {
            continue; /* The report needs the same permission. */
        }
        if (!ctl__call(check->ctl, probe->client, &rpc)) {
            if (rpc.status != GRPC_UNIMPLEMENTED) {
                return rpc.error;
            }
            continue;
        }
        const Etcdcpb__ReportResponse *report = rpc.reply;
        check->has_unchecked_voters =
            report->failure_tolerance == NULL && !covers_voters(check, report);
        if (report->failure_tolerance != NULL) {
            return quorum_risk_in(report);
        }
        risk = risk != NULL ? risk : quorum_risk_in(report);
    }
    return risk;
}

/* Repeats find_quorum_risk() until it finds none or the command's timeout passes, because the leader needs seconds
 * to notice a restored connection. Healthy endpoints alone reveal neither a broken connection between followers nor
 * a voter that has never started. */
static const char *find_persistent_risk(struct health_check *check)
{
    mono_ns deadline = ctl__deadline(check->ctl);
    const char *risk = find_quorum_risk(check);
    while (risk != NULL && env_now_mono(check->ctl->env) < deadline) {
        ctl__sleep(check->ctl, TOLERANCE_POLL_NS);
        risk = find_quorum_risk(check);
    }
    if (check->has_unchecked_voters) {
        buf_append_str(&check->ctl->err, "Warning: these endpoints do not reach every voter, so it "
                                         "is unknown whether one may be stopped\n");
    }
    return risk;
}

int ctl__endpoint_health(const struct command_call *call)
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
    check.is_done = check.count == 0;
    for (size_t i = 0; i < check.count; i++) {
        check.probes[i].check = &check;
        check.probes[i].endpoint = endpoints[i];
        probe_start(&check.probes[i]);
    }
    ctl__wait(ctl, &check.is_done);
    bool is_healthy = true;
    struct endpoint_seen *seen = arena_alloc(&ctl->arena, (check.count + 1) * sizeof(*seen));
    for (size_t i = 0; i < check.count; i++) {
        seen[i] = (struct endpoint_seen){check.probes[i].endpoint, check.probes[i].cluster_id};
        is_healthy = is_healthy && check.list[i].is_healthy;
    }
    ctl__warn_of_clusters(ctl, seen, check.count);
    code = ctl__shown(ctl, print_health(&ctl->printer, check.list, check.count));
    const char *risk =
        is_healthy && pflag_bool(call->flags, "cluster") ? find_persistent_risk(&check) : NULL;
    for (size_t i = 0; i < check.count; i++) {
        fetch_fini(&check.probes[i].fetch);
        surveyor_free(&check.probes[i].surveyor);
        client_free(&check.probes[i].client);
    }
    if (code == CTL_OK && risk != NULL) {
        code = ctl__fail(ctl, CTL_ERROR,
                         "unhealthy cluster: stopping a member could stop all writes: %s", risk);
    } else if (code == CTL_OK && !is_healthy) {
        code = ctl__fail(ctl, CTL_ERROR, "unhealthy cluster");
    }
    return code;
}
