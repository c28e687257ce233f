/* Serves GET /ui/members. Each request starts one sampling of the cluster (programs/diagnosis/monitor.h), which
 * collects every member's status and metrics and runs the health rules. Its result is the JSON of members.h. */
#include "programs/ui/members.h"

#include "base/text/json_writer.h"
#include "client/cause.h"
#include "codec/json/pbjson.h"
#include "programs/diagnosis/monitor.h"
#include "programs/ui/loads.h"

struct ui_members {
    struct ui *ui;
    struct monitor *monitor;
    struct loads *loads;
    struct list pending_requests;
};

/* A request that waits for its sampling. It lives in the request's arena. */
struct pending_request {
    struct list link;
    struct ui *ui;
    struct http_request *request;
    struct sampling *sampling;
};

/* Returns the etcd.c release of a member, or nothing if its metrics name none. Its status has only the API version. */
static struct slice release_of(const struct sample *sample, uint64_t id)
{
    const struct member_sample *member = sample_find(sample, id);
    if (member == NULL || member->metrics == NULL) {
        return SLICE_EMPTY;
    }
    const struct series *series = exposition_next(member->metrics, "etcdc_server_version", NULL);
    return series == NULL ? SLICE_EMPTY : series_label(series, "version");
}

static void append_member(const struct loads *loads, const struct sample *sample,
                          const struct health_member *row, struct buf *out)
{
    const Etcdserverpb__Member *member = row->member;
    struct json_writer json = json_begin_object(out, JSON_ESCAPE_GO);
    json_put_id(&json, "id", member->id);
    json_put_str(&json, "name", member->name);
    json_put_str(&json, "state", health_member_state_name(row->state));
    json_put_str(&json, "endpoint", row->probe == NULL ? "" : row->probe->endpoint);
    json_put_strs(&json, "peerURLs", member->peerurls, member->n_peerurls);
    json_put_strs(&json, "clientURLs", member->clienturls, member->n_clienturls);
    json_put_bool(&json, "isLearner", member->islearner);
    if (row->status != NULL) {
        pbjson_encode(row->status, PBJSON_PROTO, json_slot(&json, "status"));
    } else {
        json_put_null(&json, "status");
    }
    json_put_str(&json, "error", row->error);
    json_put_text(&json, "release", release_of(sample, member->id));
    loads_append_json(loads, row, json_slot(&json, "load"));
    json_end(&json);
}

static bool has_finding(const struct diagnosis *diagnosis, const char *rule, uint64_t member_id)
{
    for (size_t i = 0; i < diagnosis->finding_count; i++) {
        const struct finding *finding = &diagnosis->findings[i];
        if (finding->member_id == member_id && strcmp(finding->rule, rule) == 0) {
            return true;
        }
    }
    return false;
}

/* Returns the survey's classification. A member that starts without a quorum serves only its metrics, so if the survey
 * has reached no member, the states come from the metrics and the findings. */
static struct health health_of(const struct sampling_result *sampling, struct arena *arena)
{
    const struct sample *sample = sampling->sample;
    struct health health = sampling->survey->health;
    if (health.state != HEALTH_UNKNOWN || sample == nullptr) {
        return health;
    }
    health.is_quorum_lost = has_finding(&sampling->diagnosis, "quorum-lost", 0);
    health.members = arena_alloc(arena, (sample->count + 1) * sizeof(*health.members));
    for (size_t i = 0; i < sample->count; i++) {
        const struct member_sample *member = &sample->members[i];
        health.members[i] = *member->health;
        if (exposition_sum(member->metrics, "etcd_server_has_leader") == 0) {
            health.members[i].state = HEALTH_MEMBER_NO_LEADER;
            health.state = HEALTH_NO_LEADER;
        } else if (member->id != 0 &&
                   has_finding(&sampling->diagnosis, "member-down", member->id)) {
            health.members[i].state = HEALTH_MEMBER_DOWN;
        }
    }
    return health;
}

static void append_result(const struct loads *loads, const struct sampling_result *sampling,
                          const struct health *health, struct buf *out)
{
    const struct survey_result *result = sampling->survey;
    struct json_writer json = json_begin_object(out, JSON_ESCAPE_GO);
    json_open_array(&json, "members");
    for (size_t i = 0; i < health->count; i++) {
        append_member(loads, sampling->sample, &health->members[i], json_slot(&json, nullptr));
    }
    json_close(&json);
    json_open_array(&json, "alarms");
    for (size_t i = 0; result->alarms != NULL && i < result->alarms->n_alarms; i++) {
        pbjson_encode(result->alarms->alarms[i], PBJSON_PROTO, json_slot(&json, nullptr));
    }
    json_close(&json);
    json_put_str(&json, "state", health_state_name(diagnosis_state(&sampling->diagnosis, health)));
    if (health->leader != 0) {
        json_put_id(&json, "leader", health->leader);
    } else {
        json_put_str(&json, "leader", "");
    }
    json_put_bool(&json, "isQuorumLost", health->is_quorum_lost);
    json_put_bool(&json, "isComplete", health->is_complete);
    json_put_bool(&json, "viaProxy", health->via_proxy);
    json_put_str(&json, "note", health->note);
    diagnosis_json(&sampling->diagnosis, json_slot(&json, "diagnosis"));
    if (health->tolerance != NULL) {
        json_open_object(&json, "failureTolerance");
        json_put_u64(&json, "failures", health->tolerance->failures);
        json_put_str(&json, "reason", health->tolerance->reason);
        json_close(&json);
    }
    json_end(&json);
}

/* Responds with 503 and an error in the gateway's format, plus the findings that explain it. */
static void refuse_with_diagnosis(const struct pending_request *pending, const char *error,
                                  const struct diagnosis *diagnosis)
{
    const struct http_field type = {SLICE("Content-Type"), SLICE("application/json")};
    struct buf out = {0};
    struct json_writer json = json_begin_object(&out, JSON_ESCAPE_GO);
    json_put_i64(&json, "code", GRPC_UNAVAILABLE);
    json_put_str(&json, "error", error);
    json_put_str(&json, "message", error);
    diagnosis_json(diagnosis, json_slot(&json, "diagnosis"));
    json_end(&json);
    ui__reply(pending->ui, pending->request, 503, &type, 1, buf_slice(&out));
    buf_fini(&out);
}

/* Responds to the request: with the members, or with an error if none has responded. */
static void on_sampling(void *ctx, const struct sampling_result *outcome)
{
    struct pending_request *pending = ctx;
    struct sampling *sampling = pending->sampling;
    const struct survey_result *result = outcome->survey;
    struct buf out = {0};
    list_del(&pending->link);
    const struct health health = health_of(outcome, http_arena(pending->request));
    if (health.state == HEALTH_UNKNOWN) {
        buf_append_str(&out, UI_NO_MEMBER);
        bool is_explained = client_explain_timeout(pending->ui->client, &out);
        const char *error = is_explained ? buf_cstr(&out) : result->error;
        /* Add the diagnosis only if the cluster is unreachable. Any other status, such as for a wrong password, came
         * from a member. */
        if (result->status == GRPC_UNAVAILABLE || result->status == GRPC_DEADLINE_EXCEEDED) {
            refuse_with_diagnosis(pending, error, &outcome->diagnosis);
        } else {
            gateway_refuse(&pending->ui->gateway, pending->request,
                           result->status < GRPC_STATUS_COUNT ? (enum grpc_status)result->status
                                                              : GRPC_UNKNOWN,
                           error);
        }
    } else {
        struct loads *loads = pending->ui->members->loads;
        loads_record(loads, &health, loop_now(pending->ui->options.loop));
        append_result(loads, outcome, &health, &out);
        ui__reply_json(pending->ui, pending->request, buf_slice(&out));
    }
    buf_fini(&out);
    sampling_free(&sampling);
}

void ui_members_serve(struct ui_members *members, struct http_request *request)
{
    struct pending_request *pending = ARENA_NEW(http_arena(request), struct pending_request);
    const struct sampling_options options = {.timeout_ns = MEMBERS_TIMEOUT_NS,
                                             .wants_usage = true,
                                             .wants_alarms = true,
                                             .done = on_sampling,
                                             .ctx = pending};
    pending->ui = members->ui;
    pending->request = request;
    list_add_tail(&members->pending_requests, &pending->link);
    pending->sampling = sampling_start(members->monitor, &options);
}

const struct surveyor *ui_members_surveyor(const struct ui_members *members)
{
    return monitor_surveyor(members->monitor);
}

void ui_members_stop(struct ui_members *members)
{
    const struct survey_result result = {
        .health.state = HEALTH_UNKNOWN, .status = GRPC_UNAVAILABLE, .error = "etcdctl is exiting"};
    const struct sampling_result outcome = {.survey = &result};
    LIST_FOR_EACH (&members->pending_requests, node) {
        on_sampling(CONTAINER_OF(node, struct pending_request, link), &outcome);
    }
}

FALLIBLE ui_members_new(struct ui *ui, struct ui_members **out, struct errbuf *why)
{
    const struct monitor_options defaults = {0};
    struct monitor *monitor = NULL;
    TRY(monitor_new(ui->options.env, ui->options.loop, &ui->options.cluster, &defaults, &monitor,
                    why));
    struct ui_members *members = NEW(struct ui_members);
    members->ui = ui;
    members->monitor = monitor;
    members->loads = loads_new();
    list_init(&members->pending_requests);
    *out = members;
    return ERR_OK;
}

void ui_members_free(struct ui_members **members)
{
    if (*members != NULL) {
        ASSERT(list_empty(&(*members)->pending_requests));
        monitor_free(&(*members)->monitor);
        loads_free(&(*members)->loads);
        mem_free(*members);
        *members = NULL;
    }
}
