/* A survey has two steps. Every known endpoint is asked for the list of members, and the first answer
 * counts: a member that hangs would let a single question wait. Then every endpoint, with those that
 * the list has added, is asked for its status, and the leader for the failure tolerance. */
#include "ui/members.h"

#include "client/poller.h"
#include "codec/json.h"
#include "codec/pbjson.h"

#include "etcdc.pb-c.h"
#include "rpc.pb-c.h"

#define LIST_TIMEOUT_NS (MEMBERS_TIMEOUT_NS / 2)

struct ui_members {
    struct ui *ui;
    struct poller poller;
    struct list surveys;
};

/* One endpoint in one survey. */
struct probe {
    struct survey *survey;
    struct poller_poll poll;
    uint64_t member;     /* who has answered; 0: nobody */
    struct slice status; /* in JSON */
    const char *error;
};

/* Lives in its request's arena. */
struct survey {
    struct list link;
    struct ui_members *members;
    struct http_request *request;
    mono_ns began;
    const Etcdserverpb__MemberListResponse *list; /* NULL: the first step */
    struct probe *probes;
    size_t probe_count;
    size_t pending;
    struct client_rpc *alarm_rpc;     /* counts as pending */
    struct slice alarms;              /* the elements of an array in JSON */
    struct client_rpc *tolerance_rpc; /* This counts as pending, too. */
    struct slice tolerance; /* This is a JSON object, or empty if the leader has not reported it. */
    uint32_t status;        /* why there is no list */
    const char *error;
};

/* ---- the answer ------------------------------------------------------------------------------- */

static void append_strings(char *const *items, size_t count, struct buf *out)
{
    buf_append_byte(out, '[');
    for (size_t i = 0; i < count; i++) {
        buf_append_str(out, i == 0 ? "" : ",");
        json_append_string(out, slice_str(items[i]));
    }
    buf_append_byte(out, ']');
}

/* The probe that tells of the member: one that it has answered, else one of an address of its. */
static const struct probe *probe_of(const struct survey *survey, const Etcdserverpb__Member *member)
{
    const struct probe *failed = NULL;
    for (size_t i = 0; i < survey->probe_count; i++) {
        const struct probe *probe = &survey->probes[i];
        if (probe->member == member->id) {
            return probe;
        }
        for (size_t url = 0; url < member->n_clienturls && probe->member == 0; url++) {
            failed = strcmp(member->clienturls[url], probe->poll.endpoint) == 0 ? probe : failed;
        }
    }
    return failed;
}

static void append_member(const struct survey *survey, const Etcdserverpb__Member *member,
                          struct buf *out)
{
    const struct probe *probe = probe_of(survey, member);
    const char *error = probe != NULL && probe->member != 0     ? NULL
                        : member->n_clienturls == 0             ? "the member has not started yet"
                        : probe == NULL || probe->error == NULL ? "its addresses cannot be used"
                                                                : probe->error;
    buf_printf(out, "{\"id\":\"%llx\",\"name\":", (unsigned long long)member->id);
    json_append_string(out, slice_str(member->name));
    buf_append_str(out, ",\"endpoint\":");
    json_append_string(out, slice_str(probe == NULL ? "" : probe->poll.endpoint));
    buf_append_str(out, ",\"peerURLs\":");
    append_strings(member->peerurls, member->n_peerurls, out);
    buf_append_str(out, ",\"clientURLs\":");
    append_strings(member->clienturls, member->n_clienturls, out);
    buf_printf(out, ",\"isLearner\":%s,\"status\":", member->islearner ? "true" : "false");
    if (error == NULL) {
        buf_append_slice(out, probe->status);
        buf_append_str(out, ",\"error\":\"\"}");
        return;
    }
    buf_append_str(out, "null,\"error\":");
    json_append_string(out, slice_str(error));
    buf_append_byte(out, '}');
}

static void finish(struct survey *survey)
{
    struct ui *ui = survey->members->ui;
    struct buf out = {0};
    list_del(&survey->link);
    if (survey->list == NULL) {
        gateway_refuse(&ui->gateway, survey->request,
                       survey->status < GRPC_STATUS_COUNT ? (enum grpc_status)survey->status
                                                          : GRPC_UNKNOWN,
                       survey->error);
        return;
    }
    buf_append_str(&out, "{\"members\":[");
    for (size_t i = 0; i < survey->list->n_members; i++) {
        buf_append_str(&out, i == 0 ? "" : ",");
        append_member(survey, survey->list->members[i], &out);
    }
    buf_append_str(&out, "],\"alarms\":[");
    buf_append_slice(&out, survey->alarms);
    buf_append_str(&out, survey->tolerance.len > 0 ? "],\"failureTolerance\":" : "]");
    buf_append_slice(&out, survey->tolerance);
    buf_append_byte(&out, '}');
    ui__reply_json(ui, survey->request, buf_slice(&out));
    buf_fini(&out);
}

static void one_less(struct survey *survey)
{
    ASSERT(survey->pending > 0);
    if (--survey->pending == 0) {
        finish(survey);
    }
}

/* ---- endpoints -------------------------------------------------------------------------------- */

bool ui_members_know(const struct ui_members *members, struct slice endpoint)
{
    return poller_knows(&members->poller, endpoint);
}

/* Takes over what members advertise. While another survey runs, whose probes name endpoints, none
 * leaves. */
static void learn(struct ui_members *members, const Etcdserverpb__MemberListResponse *list)
{
    struct errbuf why;
    bool is_alone = members->surveys.next == members->surveys.prev;
    /* Each has been parsed: what else may be wrong shows when it is asked. */
    (void)!poller_learn(&members->poller, list, is_alone, &why);
}

/* ---- questions -------------------------------------------------------------------------------- */

/* Asks every endpoint; who is down is given up on in the next phase. */
static void ask_all(struct survey *survey, enum method_id method, uint64_t timeout_ns,
                    client_rpc_fn *done)
{
    struct ui_members *members = survey->members;
    struct arena *arena = http_arena(survey->request);
    survey->probes =
        arena_zalloc(arena, (members->poller.endpoint_count + 1) * sizeof(*survey->probes));
    survey->probe_count = members->poller.endpoint_count;
    survey->pending += members->poller.endpoint_count;
    for (size_t i = 0; i < survey->probe_count; i++) {
        struct probe *probe = &survey->probes[i];
        probe->survey = survey;
        probe->poll = (struct poller_poll){
            .endpoint = arena_printf(arena, "%s", members->poller.endpoints[i].text),
            .done = done,
            .ctx = probe};
        poller_start(&members->poller, &probe->poll, method, NULL, survey->began + timeout_ns);
    }
}

static void fail(struct probe *probe, uint32_t status, const char *error)
{
    struct survey *survey = probe->survey;
    probe->error =
        arena_printf(http_arena(survey->request), "%s",
                     status == GRPC_DEADLINE_EXCEEDED ? "timed out waiting for a response" : error);
    if (survey->list == NULL) {
        survey->status = status;
        survey->error = probe->error;
    }
    one_less(survey);
}

static void on_tolerance(void *ctx, const struct client_result *result, void *reply)
{
    struct survey *survey = ctx;
    const Etcdcpb__ReportResponse *report = reply;
    struct buf json = {0};
    UNUSED(
        result); /* The web UI shows the tolerance as unknown, as it is with an upstream leader. */
    survey->tolerance_rpc = NULL;
    if (report != NULL && report->failure_tolerance != NULL) {
        buf_printf(&json, "{\"failures\":%u,\"reason\":", report->failure_tolerance->failures);
        json_append_string(&json, slice_str(report->failure_tolerance->reason));
        buf_append_byte(&json, '}');
        survey->tolerance =
            slice_of(arena_dup(http_arena(survey->request), json.data, json.len), json.len);
    }
    buf_fini(&json);
    one_less(survey);
}

static void ask_tolerance(struct survey *survey, const char *endpoint)
{
    struct client *client = survey->members->poller.client;
    Etcdcpb__ReportRequest request = ETCDCPB__REPORT_REQUEST__INIT;
    struct buf encoded = {0};
    request.omits_activity = true;
    pb_encode(&request, &encoded);
    survey->pending++;
    survey->tolerance_rpc = client_rpc_start_encoded(
        client, client_endpoint(client, slice_str(endpoint)), METHOD_REPORT, &encoded,
        survey->began + MEMBERS_TIMEOUT_NS, on_tolerance, survey);
}

static void on_status(void *ctx, const struct client_result *result, void *reply)
{
    struct probe *probe = ctx;
    const Etcdserverpb__StatusResponse *status = reply;
    struct buf json = {0};
    if (status == NULL || status->header == NULL) {
        fail(probe, result->status,
             result->status == GRPC_OK ? "it returned no status" : result->error);
        return;
    }
    pbjson_encode(status, PBJSON_PROTO, &json);
    probe->status =
        slice_of(arena_dup(http_arena(probe->survey->request), json.data, json.len), json.len);
    probe->member = status->header->member_id;
    buf_fini(&json);
    if (status->leader == probe->member && probe->survey->tolerance_rpc == NULL &&
        probe->survey->tolerance.len == 0) {
        ask_tolerance(probe->survey, probe->poll.endpoint);
    }
    one_less(probe->survey);
}

static void on_alarms(void *ctx, const struct client_result *result, void *reply)
{
    struct survey *survey = ctx;
    const Etcdserverpb__AlarmResponse *alarms = reply;
    struct buf json = {0};
    UNUSED(result); /* for want of rights, say: the members' statuses name their alarms too */
    survey->alarm_rpc = NULL;
    for (size_t i = 0; alarms != NULL && i < alarms->n_alarms; i++) {
        buf_append_str(&json, i == 0 ? "" : ",");
        pbjson_encode(alarms->alarms[i], PBJSON_PROTO, &json);
    }
    survey->alarms =
        slice_of(arena_dup(http_arena(survey->request), json.data, json.len), json.len);
    buf_fini(&json);
    one_less(survey);
}

static void on_list(void *ctx, const struct client_result *result, void *reply)
{
    struct probe *first = ctx;
    struct survey *survey = first->survey;
    struct ui_members *members = survey->members;
    struct arena *arena = http_arena(survey->request);
    void *list = NULL;
    if (reply == NULL ||
        pb_decode_limits(arena, &etcdserverpb__member_list_response__descriptor,
                         pb_encode_arena(reply, arena), PB_LIMITS_NONE, &list, NULL) != ERR_OK) {
        fail(first, result->status, result->error);
        return;
    }
    for (size_t i = 0; i < survey->probe_count; i++) {
        poller_abort(&survey->probes[i].poll);
    }
    survey->list = list;
    survey->pending = 1; /* the alarms */
    learn(members, survey->list);
    Etcdserverpb__AlarmRequest request = ETCDSERVERPB__ALARM_REQUEST__INIT;
    struct buf encoded = {0};
    pb_encode(&request, &encoded);
    survey->alarm_rpc = client_rpc_start_encoded(
        members->poller.client,
        client_endpoint(members->poller.client, slice_str(first->poll.endpoint)), METHOD_ALARM,
        &encoded, survey->began + MEMBERS_TIMEOUT_NS, on_alarms, survey);
    ask_all(survey, METHOD_STATUS, MEMBERS_TIMEOUT_NS, on_status);
}

/* ---- life -------------------------------------------------------------------------------------- */

void ui_members_serve(struct ui_members *members, struct http_request *request)
{
    struct survey *survey = ARENA_NEW(http_arena(request), struct survey);
    survey->members = members;
    survey->request = request;
    survey->began = loop_now(members->ui->options.loop);
    list_add_tail(&members->surveys, &survey->link);
    ask_all(survey, METHOD_MEMBER_LIST, LIST_TIMEOUT_NS, on_list);
}

void ui_members_stop(struct ui_members *members)
{
    LIST_FOR_EACH (&members->surveys, node) {
        struct survey *survey = CONTAINER_OF(node, struct survey, link);
        for (size_t i = 0; i < survey->probe_count; i++) {
            poller_abort(&survey->probes[i].poll);
        }
        client_rpc_abort(&survey->alarm_rpc);
        client_rpc_abort(&survey->tolerance_rpc);
        survey->list = NULL;
        survey->status = GRPC_UNAVAILABLE;
        survey->error = "etcdctl is exiting";
        finish(survey);
    }
}

FALLIBLE ui_members_new(struct ui *ui, struct ui_members **out, struct errbuf *why)
{
    struct ui_members *members = NEW(struct ui_members);
    struct client_options options = ui->options.cluster;
    members->ui = ui;
    list_init(&members->surveys);
    poller_init(&members->poller, ui->options.loop, &options);
    enum err err =
        client_new(ui->options.env, ui->options.loop, &options, &members->poller.client, why);
    if (err != ERR_OK) {
        ui_members_free(&members);
        return err;
    }
    *out = members;
    return ERR_OK;
}

void ui_members_free(struct ui_members **members)
{
    if (*members != NULL) {
        ASSERT(list_empty(&(*members)->surveys));
        client_free(&(*members)->poller.client);
        poller_fini(&(*members)->poller);
        mem_free(*members);
        *members = NULL;
    }
}
