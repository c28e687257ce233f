/* A surveyor keeps the connections and the last member list. A survey is one pass over the cluster, with one probe
 * for each endpoint. A probe sends its requests as polls (poller.h), and collects the responses in a health_probe.
 *
 * 1. Each probe sends Report (etcd.c's extended Status), or Status if the server is not etcd.c. It also sends Status
 *    with the metadata "hasleader": a member without a leader rejects that before it authenticates the user, so it
 *    is recognized although no login can succeed.
 * 2. Until a member list is known, each probe also sends MemberList. The list that most endpoints return counts, and
 *    its endpoints get probes too.
 * 3. A thorough survey sends each health_test to the members that have a leader.
 * 4. If a member remains unreachable, the others show whether they are connected to it. These "links" come from
 *    their Report, or else from their /metrics.
 * 5. When no request is in flight, survey_advance() classifies the members and calls done().
 *
 * "Given" endpoints are those that the user named, as opposed to those learned from the member list. */
#include "programs/survey/survey.h"

#include "client/cause.h"
#include "programs/survey/poller.h"

/* A gRPC proxy forwards requests round-robin, so this many probes reach all members of a typical cluster. */
#define PROXY_PROBES 7
/* The maximum number of members whose /metrics are fetched, and the maximum size of a response. */
#define SCRAPES_MAX 7
#define METRICS_LEN_MAX ((size_t)4 * 1024 * 1024)
/* If a load balancer chooses at random, this many connections miss one of three members in 0.2 % of all cases.
 * A member that is missed is listed as unreachable. */
#define BALANCER_POLLERS_MAX 18
/* No server assigns this ID, and the look-up succeeds whether the lease exists or not. */
#define TEST_LEASE_ID INT64_MIN

struct surveyor {
    struct env *env;
    struct loop *loop;
    struct poller poller;
    struct client_options options;
    /* Each has one more connection to a load balancer. */
    struct poller balancer_pollers[BALANCER_POLLERS_MAX];
    size_t balancer_poller_count;
    struct tls *tls;
    struct http_client *http;
    bool wants_tls;
    struct buf list;     /* the most recent MemberListResponse, or empty */
    uint64_t cluster_id; /* of the last list that a survey chose */
    size_t survey_count; /* surveys in progress */
};

/* One health_test request of a probe. */
struct test {
    struct probe *probe;
    struct poller_poll poll;
    mono_ns sent_at;
};

struct probe {
    struct list link;
    struct survey *survey;
    struct poller *poller;
    struct health_probe observed;
    struct test tests[HEALTH_TEST_COUNT];
    struct poller_poll list_poll;
    const Etcdserverpb__MemberListResponse *list; /* It is NULL until list_poll succeeds. */
    struct poller_poll status_poll;
    struct poller_poll leader_poll; /* Status with "hasleader" */
    mono_ns sent_at;
    struct http_fetch *scrape; /* GET /metrics, while it is in flight */
};

struct survey {
    struct surveyor *surveyor; /* NULL once the survey has finished */
    struct survey_options options;
    struct arena arena;
    mono_ns deadline;
    struct list probes;
    size_t probe_count;
    /* chosen by choose_list(); NULL until one arrives */
    const Etcdserverpb__MemberListResponse *list;
    struct poller_poll alarm_poll; /* sent at most once; its `done` is NULL until then */
    bool has_scraped;
    struct timer halfway;
    struct task advance;
    struct survey_result result;
};

/* Returns a copy of a message in the survey's arena, or NULL if it is too deeply nested. */
static void *copy_message(struct survey *survey, const void *message)
{
    void *copy = NULL;
    enum err err = pb_decode_limits(&survey->arena, ((const ProtobufCMessage *)message)->descriptor,
                                    pb_encode_arena(message, &survey->arena), CLIENT_REPLY_LIMITS,
                                    &copy, NULL);
    return err == ERR_OK ? copy : NULL;
}

static void schedule_advance(struct survey *survey)
{
    loop_task_add(survey->surveyor->loop, LOOP_STEP, &survey->advance);
}

/* Returns the probe's endpoint. It exists, because endpoints are dropped only when no survey is in progress. */
static struct poller_endpoint *endpoint_of(const struct probe *probe)
{
    struct poller_endpoint *endpoint =
        poller_find(probe->poller, slice_str(probe->observed.endpoint));
    ASSERT(endpoint != NULL);
    return endpoint;
}

static void send_poll(struct probe *probe, struct poller_poll *poll, enum method_id method,
                      const void *request, client_rpc_fn *done)
{
    struct survey *survey = probe->survey;
    *poll = (struct poller_poll){.endpoint = probe->observed.endpoint,
                                 .done = done,
                                 .ctx = probe,
                                 .needs_leader = poll == &probe->leader_poll};
    poller_start(probe->poller, poll, method, request, survey->deadline);
}

/* ---- status ---------------------------------------------------------------------------------- */

/* grpc-go puts this in front of the reason why there is no connection. */
#define DIAL_ERROR "connection error: desc = \"transport: Error while dialing: "

static const char *error_text_of(struct survey *survey, const struct client_result *result)
{
    struct slice reason = slice_str(result->message);
    if (result->status == GRPC_OK || result->status == GRPC_DEADLINE_EXCEEDED) {
        return result->status == GRPC_OK ? "it returned no status"
                                         : "timed out waiting for a response";
    }
    if (slice_starts(reason, SLICE(DIAL_ERROR))) {
        reason = slice_skip(reason, sizeof(DIAL_ERROR) - 1);
        reason.len -= reason.len > 0 && reason.data[reason.len - 1] == '"';
    }
    return arena_strndup(&survey->arena, (const char *)reason.data, reason.len);
}

static const char *advice_of(const struct probe *probe)
{
    struct buf text = {0};
    client_explain_endpoint(
        client_endpoint(probe->poller->client, slice_str(probe->observed.endpoint)), &text);
    const char *advice =
        text.len == 0 ? NULL : arena_printf(&probe->survey->arena, "%s", buf_cstr(&text));
    buf_fini(&text);
    return advice;
}

static void on_test(void *ctx, const struct client_result *result, void *)
{
    struct test *test = ctx;
    struct survey *survey = test->probe->survey;
    struct health_outcome *outcome = &test->probe->observed.tests[test - test->probe->tests];
    /* Errors that concern the user, and not the service, do not fail the test. */
    bool is_denied =
        result->status == GRPC_PERMISSION_DENIED || result->status == GRPC_UNAUTHENTICATED ||
        result->status == GRPC_INVALID_ARGUMENT || result->status == GRPC_RESOURCE_EXHAUSTED;
    outcome->has_passed = result->status == GRPC_OK;
    outcome->error = outcome->has_passed || is_denied ? NULL : error_text_of(survey, result);
    outcome->took_ns = env_now_mono(survey->surveyor->env) - test->sent_at;
    schedule_advance(survey);
}

static void send_test(struct probe *probe, enum health_test which, enum method_id method,
                      const void *request)
{
    struct test *test = &probe->tests[which];
    *test =
        (struct test){.probe = probe,
                      .poll = {.endpoint = probe->observed.endpoint, .done = on_test, .ctx = test},
                      .sent_at = env_now_mono(probe->survey->surveyor->env)};
    poller_start(probe->poller, &test->poll, method, request, probe->survey->deadline);
}

/* The member list stands in for a key, because every user may read it. */
static void send_tests(struct probe *probe)
{
    Etcdserverpb__MemberListRequest read = ETCDSERVERPB__MEMBER_LIST_REQUEST__INIT;
    Etcdserverpb__LeaseTimeToLiveRequest lease = ETCDSERVERPB__LEASE_TIME_TO_LIVE_REQUEST__INIT;
    read.linearizable = true;
    lease.id = TEST_LEASE_ID;
    send_test(probe, HEALTH_TEST_READ, METHOD_MEMBER_LIST, &read);
    send_test(probe, HEALTH_TEST_LEASE, METHOD_LEASE_TIME_TO_LIVE, &lease);
}

/* Returns true if the status mentions an alarm. Alarms are listed only then, because listing them costs a write. */
static bool shows_alarm(const Etcdserverpb__StatusResponse *status)
{
    for (size_t i = 0; i < status->n_errors; i++) {
        if (strstr(status->errors[i], "alarm:") != NULL) {
            return true;
        }
    }
    return false;
}

/* A failure needs no report, because the status of each member names its alarms too. */
static void on_alarms(void *ctx, const struct client_result *, void *reply)
{
    struct survey *survey = ((struct probe *)ctx)->survey;
    survey->result.alarms = reply == NULL ? NULL : copy_message(survey, reply);
    schedule_advance(survey);
}

/* Returns false if a learned endpoint responds for another cluster. Given endpoints define the cluster. */
static bool is_own_cluster(const struct probe *probe, const Etcdserverpb__ResponseHeader *header)
{
    return endpoint_of(probe)->is_given ||
           header->cluster_id == probe->survey->surveyor->cluster_id;
}

/* Records a probe's status or its error, and sends the follow-up requests: the tests and the alarm list. */
static void record_status(struct probe *probe, const struct client_result *result,
                          const Etcdserverpb__StatusResponse *status)
{
    struct survey *survey = probe->survey;
    struct health_probe *observed = &probe->observed;
    schedule_advance(survey);
    observed->code = result->status;
    /* Test a member that has a leader, or that only denies this user its status. */
    if (survey->options.is_thorough &&
        (status == NULL ? result->status == GRPC_PERMISSION_DENIED : status->leader != 0)) {
        send_tests(probe);
    }
    if (status == NULL || status->header == NULL) {
        observed->error = error_text_of(survey, result);
        observed->advice = advice_of(probe);
        observed->is_refused = strstr(observed->error, "connect: connection refused") != NULL;
        return;
    }
    poller_abort(&probe->leader_poll);
    observed->status = status;
    observed->member_id = status->header->member_id;
    observed->responded_at = env_now_mono(survey->surveyor->env);
    observed->took_ns = observed->responded_at - probe->sent_at;
    endpoint_of(probe)->member_id = observed->member_id;
    if (survey->options.wants_alarms && survey->alarm_poll.done == NULL && status->leader != 0 &&
        !status->islearner && shows_alarm(status) && is_own_cluster(probe, status->header)) {
        send_poll(probe, &survey->alarm_poll, METHOD_ALARM, NULL, on_alarms);
    }
}

static void on_status(void *ctx, const struct client_result *result, void *reply)
{
    struct probe *probe = ctx;
    record_status(probe, result, reply == NULL ? NULL : copy_message(probe->survey, reply));
}

static void on_report(void *ctx, const struct client_result *result, void *reply)
{
    struct probe *probe = ctx;
    if (result->status == GRPC_UNIMPLEMENTED) {
        endpoint_of(probe)->lacks_report = true;
        send_poll(probe, &probe->status_poll, METHOD_STATUS, NULL, on_status);
        return;
    }
    const Etcdcpb__ReportResponse *report =
        reply == NULL ? NULL : copy_message(probe->survey, reply);
    probe->observed.report = report;
    record_status(probe, result, report == NULL ? NULL : report->status);
}

static void on_leader_check(void *ctx, const struct client_result *result, void *)
{
    struct probe *probe = ctx;
    probe->observed.is_leaderless = conn_error_of_response(result->message) == CONN_ERROR_NO_QUORUM;
    probe->observed.is_denied = result->status == GRPC_PERMISSION_DENIED;
    schedule_advance(probe->survey);
}

static struct probe *add_probe(struct survey *survey, struct poller *poller,
                               const struct poller_endpoint *endpoint)
{
    struct probe *probe = ARENA_NEW(&survey->arena, struct probe);
    Etcdcpb__ReportRequest request = ETCDCPB__REPORT_REQUEST__INIT;
    request.wants_usage = survey->options.wants_usage;
    request.wants_evidence = survey->options.wants_evidence;
    request.wants_metrics = survey->options.wants_metrics;
    request.wants_settings = survey->options.wants_settings;
    request.wants_rejoin_check = survey->options.is_thorough;
    probe->survey = survey;
    probe->poller = poller;
    probe->sent_at = env_now_mono(survey->surveyor->env);
    probe->observed = (struct health_probe){
        .endpoint = arena_printf(&survey->arena, "%s", endpoint->text),
        .member_id = endpoint->member_id,
        .error = "timed out waiting for a response",
    };
    list_init(&probe->link);
    list_add_tail(&survey->probes, &probe->link);
    survey->probe_count++;
    if (endpoint->lacks_report) {
        send_poll(probe, &probe->status_poll, METHOD_STATUS, NULL, on_status);
    } else {
        send_poll(probe, &probe->status_poll, METHOD_REPORT, &request, on_report);
    }
    return probe;
}

/* ---- the member list ------------------------------------------------------------------------- */

static void probe_new_endpoints(struct survey *survey);

/* Adds the client URLs of the chosen list to the poller. With `may_drop`, removes the learned ones that it lacks. */
static void update_endpoints(struct survey *survey, bool may_drop)
{
    struct errbuf why;
    /* This cannot fail, because the poller passes on only endpoints that it has parsed. */
    (void)!poller_learn(&survey->surveyor->poller, survey->list, may_drop, &why);
}

static bool is_listed(const Etcdserverpb__MemberListResponse *list, uint64_t id)
{
    for (size_t i = 0; i < list->n_members; i++) {
        if (list->members[i]->id == id) {
            return true;
        }
    }
    return false;
}

/* Counts the probes whose list has the same cluster ID and size, and came from a member in `list`. */
static size_t count_agreeing(struct survey *survey, const Etcdserverpb__MemberListResponse *list)
{
    size_t count = 0;
    LIST_FOR_EACH (&survey->probes, node) {
        const Etcdserverpb__MemberListResponse *other =
            CONTAINER_OF(node, struct probe, link)->list;
        count += other != NULL && other->header->cluster_id == list->header->cluster_id &&
                 other->n_members == list->n_members && is_listed(list, other->header->member_id);
    }
    return count;
}

/* Chooses the list that most probes agree with. A tie goes to the larger cluster, and then to the first endpoint, so
 * the order of responses does not matter. */
static void choose_list(struct survey *survey)
{
    size_t best_count = 0;
    survey->list = NULL;
    LIST_FOR_EACH (&survey->probes, node) {
        const Etcdserverpb__MemberListResponse *list = CONTAINER_OF(node, struct probe, link)->list;
        if (list == NULL) {
            continue;
        }
        size_t count = count_agreeing(survey, list);
        if (survey->list == NULL || count > best_count ||
            (count == best_count && list->n_members > survey->list->n_members)) {
            survey->list = list;
            best_count = count;
        }
    }
    ASSERT(survey->list != NULL);
}

static void on_list(void *ctx, const struct client_result *, void *reply)
{
    struct probe *probe = ctx;
    struct survey *survey = probe->survey;
    struct surveyor *surveyor = survey->surveyor;
    const Etcdserverpb__MemberListResponse *list = reply;
    /* The status request to the same endpoint reports the failure. */
    schedule_advance(survey);
    if (list == NULL) {
        return;
    }
    /* A gRPC proxy lists proxies instead of members, and has no cluster ID. */
    if (list->header == NULL || list->header->cluster_id == 0) {
        probe->observed.is_proxy = true;
        for (size_t i = 1; i < PROXY_PROBES && endpoint_of(probe)->is_given; i++) {
            add_probe(survey, probe->poller, endpoint_of(probe))->observed.is_proxy = true;
        }
        return;
    }
    probe->observed.member_id =
        probe->observed.status == NULL ? list->header->member_id : probe->observed.member_id;
    if (!is_own_cluster(probe, list->header) ||
        (probe->list = copy_message(survey, list)) == NULL) {
        return;
    }
    choose_list(survey);
    surveyor->cluster_id = survey->list->header->cluster_id;
    buf_reset(&surveyor->list);
    pb_encode(survey->list, &surveyor->list);
    update_endpoints(survey, false);
    probe_new_endpoints(survey);
}

static bool is_probed(struct survey *survey, const char *endpoint)
{
    LIST_FOR_EACH (&survey->probes, node) {
        if (strcmp(CONTAINER_OF(node, struct probe, link)->observed.endpoint, endpoint) == 0) {
            return true;
        }
    }
    return false;
}

static void probe_new_endpoints(struct survey *survey)
{
    struct poller *poller = &survey->surveyor->poller;
    for (size_t i = 0; i < poller->endpoint_count; i++) {
        if (is_probed(survey, poller->endpoints[i].text)) {
            continue;
        }
        struct probe *probe = add_probe(survey, poller, &poller->endpoints[i]);
        send_poll(probe, &probe->leader_poll, METHOD_STATUS, NULL, on_leader_check);
        if (survey->list == NULL) {
            send_poll(probe, &probe->list_poll, METHOD_MEMBER_LIST, NULL, on_list);
        }
    }
}

/* Returns this survey's list, else the one in a Report, else that of an earlier survey, else NULL. */
static const Etcdserverpb__MemberListResponse *best_list(struct survey *survey)
{
    const ProtobufCMessageDescriptor *type = &etcdserverpb__member_list_response__descriptor;
    Etcdserverpb__MemberListResponse *list = NULL;
    if (survey->list != NULL) {
        return survey->list;
    }
    LIST_FOR_EACH (&survey->probes, node) {
        const struct probe *probe = CONTAINER_OF(node, struct probe, link);
        const struct health_probe *observed = &probe->observed;
        if (observed->status != NULL && observed->report != NULL &&
            observed->report->n_members > 0 && is_own_cluster(probe, observed->status->header)) {
            list = pb_new(&survey->arena, type);
            list->header = observed->status->header;
            list->members = observed->report->members;
            list->n_members = observed->report->n_members;
            return list;
        }
    }
    const struct buf *known = &survey->surveyor->list;
    if (known->len == 0) {
        return NULL;
    }
    struct slice copy = slice_of(arena_dup(&survey->arena, known->data, known->len), known->len);
    enum err err = pb_decode_limits(&survey->arena, type, copy, CLIENT_REPLY_LIMITS, &list, NULL);
    return err == ERR_OK ? list : NULL;
}

static void classify(struct survey *survey)
{
    const struct health_probe **probes =
        arena_alloc(&survey->arena, (survey->probe_count + 1) * sizeof(*probes));
    size_t count = 0;
    LIST_FOR_EACH (&survey->probes, node) {
        struct health_probe *observed = &CONTAINER_OF(node, struct probe, link)->observed;
        /* A proxy may drop the metadata "hasleader", and leads to another member each time. */
        if (observed->is_proxy && observed->status == NULL) {
            observed->is_denied = false;
            observed->member_id = 0;
        }
        probes[count++] = observed;
    }
    survey->result.health = health_classify(&survey->arena, best_list(survey), probes, count);
}

/* ---- links from /metrics --------------------------------------------------------------------- */

/* After a failure the links stay unknown, and so the unreachable member is not declared down. */
static void on_metrics(struct http_fetch *, const struct http_fetch_response *response, void *ctx)
{
    struct probe *probe = ctx;
    probe->scrape = NULL;
    if (response->err == ERR_OK) {
        struct health_links *links = ARENA_NEW(&probe->survey->arena, struct health_links);
        health_links_parse(response->body, links);
        probe->observed.links = links;
    }
    schedule_advance(probe->survey);
}

static void scrape(struct probe *probe, uint64_t timeout_ns)
{
    const struct http_fetch_options options = {.target = "/metrics",
                                               .response_max = METRICS_LEN_MAX,
                                               .total_ns = timeout_ns,
                                               .done = on_metrics,
                                               .ctx = probe};
    probe->scrape = surveyor_fetch(probe->survey->surveyor, probe->observed.endpoint, options);
}

/* Returns true if the probe reached a running member without a gRPC proxy, and has no Report that lists its links. */
static bool needs_scrape(const struct health *health, const struct health_probe *observed)
{
    for (size_t i = 0; i < health->count; i++) {
        const struct health_member *row = &health->members[i];
        if (row->probe == observed &&
            (row->state == HEALTH_MEMBER_OK || row->state == HEALTH_MEMBER_NO_LEADER)) {
            return !observed->is_proxy &&
                   (observed->report == NULL || observed->report->n_members == 0);
        }
    }
    return false;
}

/* Step 4: fetches /metrics, at most once per survey, if a listed member is unreachable. */
static void scrape_if_needed(struct survey *survey)
{
    const struct health *health = &survey->result.health;
    mono_ns now = env_now_mono(survey->surveyor->env);
    bool is_needed = false;
    size_t count = 0;
    if (survey->has_scraped || now >= survey->deadline) {
        return;
    }
    classify(survey);
    for (size_t i = 0; i < health->count && health->is_complete; i++) {
        is_needed = is_needed || health->members[i].state == HEALTH_MEMBER_UNREACHABLE;
    }
    LIST_FOR_EACH (&survey->probes, node) {
        struct probe *probe = CONTAINER_OF(node, struct probe, link);
        if (is_needed && count < SCRAPES_MAX && needs_scrape(health, &probe->observed)) {
            scrape(probe, survey->deadline - now);
            count++;
        }
    }
    survey->has_scraped = count > 0;
}

/* Halfway to the deadline, the links are fetched from the other members, in case one hangs. */
static void on_halfway(struct timer *timer)
{
    scrape_if_needed(CONTAINER_OF(timer, struct survey, halfway));
}

/* ---- load balancers -------------------------------------------------------------------------- */

/* Returns a given endpoint that may be a load balancer in front of `hidden`, or NULL. The sign is that a member
 * responded there which was not reached at its own URL, or that `hidden` advertises that endpoint. */
static const char *find_balancer(struct survey *survey, const struct health_member *hidden)
{
    const struct health *health = &survey->result.health;
    for (size_t i = 0; i < health->count; i++) {
        const struct health_member *row = &health->members[i];
        if (row->status != NULL && (!row->is_direct || row->probe == hidden->probe) &&
            poller_find(&survey->surveyor->poller, slice_str(row->probe->endpoint))->is_given) {
            return row->probe->endpoint;
        }
    }
    return NULL;
}

static bool add_balancer_poller(struct surveyor *surveyor, const char *endpoint)
{
    struct client_options options = surveyor->options;
    struct errbuf why;
    if (surveyor->balancer_poller_count == BALANCER_POLLERS_MAX) {
        return false;
    }
    struct poller *poller = &surveyor->balancer_pollers[surveyor->balancer_poller_count];
    options.endpoints = &endpoint;
    options.endpoint_count = 1;
    poller_init(poller, surveyor->loop, &options);
    if (client_new(surveyor->env, surveyor->loop, &options, &poller->client, &why) != ERR_OK) {
        poller_fini(poller);
        return false;
    }
    surveyor->balancer_poller_count++;
    return true;
}

/* Opens more connections to a suspected load balancer if a member was not reached, because a balancer assigns each
 * connection to one member. The next survey probes them. Returns true if any were added. */
static bool add_balancer_pollers(struct survey *survey)
{
    const struct health *health = &survey->result.health;
    const char *balancer = NULL;
    size_t added = 0;
    for (size_t i = 0; i < health->count && balancer == NULL && !health->via_proxy; i++) {
        if (health->members[i].state == HEALTH_MEMBER_UNREACHABLE ||
            health->members[i].state == HEALTH_MEMBER_DOWN) {
            balancer = find_balancer(survey, &health->members[i]);
        }
    }
    while (balancer != NULL && added < 2 * health->count &&
           add_balancer_poller(survey->surveyor, balancer)) {
        added++;
    }
    return added > 0;
}

/* ---- life cycle ------------------------------------------------------------------------------ */

static bool has_requests_in_flight(struct survey *survey)
{
    LIST_FOR_EACH (&survey->probes, node) {
        const struct probe *probe = CONTAINER_OF(node, struct probe, link);
        if (probe->list_poll.rpc != NULL || probe->status_poll.rpc != NULL ||
            probe->leader_poll.rpc != NULL || probe->scrape != NULL ||
            probe->tests[HEALTH_TEST_READ].poll.rpc != NULL ||
            probe->tests[HEALTH_TEST_LEASE].poll.rpc != NULL) {
            return true;
        }
    }
    return survey->alarm_poll.rpc != NULL;
}

/* Sets the error to show if no member responds: the first error of a server, or else the first connection error. */
static void set_failure_cause(struct survey *survey)
{
    struct survey_result *result = &survey->result;
    result->status = GRPC_UNAVAILABLE;
    result->error = "no member of the cluster responds";
    bool is_first = true;
    LIST_FOR_EACH (&survey->probes, node) {
        const struct probe *probe = CONTAINER_OF(node, struct probe, link);
        if (probe->observed.code != GRPC_OK &&
            (is_first ||
             (result->status == GRPC_UNAVAILABLE && probe->observed.code != GRPC_UNAVAILABLE))) {
            result->status = probe->observed.code;
            result->error = probe->observed.error;
            is_first = false;
        }
    }
}

/* Returns true if the probe's member list shares no member with the chosen list. That reveals another cluster even
 * after --force-new-cluster, which keeps the cluster ID. */
static bool is_disjoint(const struct survey *survey, const struct probe *probe)
{
    for (size_t i = 0; probe->list != NULL && i < probe->list->n_members; i++) {
        if (is_listed(survey->list, probe->list->members[i]->id)) {
            return false;
        }
    }
    return probe->list != NULL && probe->list->n_members > 0;
}

static const char *find_foreign_endpoint(struct survey *survey)
{
    LIST_FOR_EACH (&survey->probes, node) {
        const struct probe *probe = CONTAINER_OF(node, struct probe, link);
        const Etcdserverpb__StatusResponse *status = probe->observed.status;
        if (status != NULL && survey->list != NULL && endpoint_of(probe)->is_given &&
            (status->header->cluster_id != survey->list->header->cluster_id ||
             is_disjoint(survey, probe))) {
            return probe->observed.endpoint;
        }
    }
    return NULL;
}

/* Runs after each response, and finishes the survey once no request is in flight. */
static void survey_advance(struct task *task)
{
    struct survey *survey = CONTAINER_OF(task, struct survey, advance);
    struct surveyor *surveyor = survey->surveyor;
    if (!has_requests_in_flight(survey)) {
        scrape_if_needed(survey);
    }
    if (has_requests_in_flight(survey)) {
        return;
    }
    timer_stop(surveyor->loop, &survey->halfway);
    classify(survey);
    set_failure_cause(survey);
    survey->result.foreign_endpoint = find_foreign_endpoint(survey);
    survey->result.may_reach_more = survey->options.is_thorough && add_balancer_pollers(survey);
    if (--surveyor->survey_count == 0 && survey->list != NULL) {
        update_endpoints(survey, true);
    }
    survey->surveyor = NULL;
    survey->options.done(survey->options.ctx, &survey->result);
}

struct survey *survey_start(struct surveyor *surveyor, const struct survey_options *options)
{
    struct survey *survey = NEW(struct survey);
    mono_ns now = env_now_mono(surveyor->env);
    survey->surveyor = surveyor;
    survey->options = *options;
    survey->deadline = now + options->timeout_ns;
    arena_init(&survey->arena);
    list_init(&survey->probes);
    task_init(&survey->advance, survey_advance);
    timer_init(&survey->halfway, on_halfway);
    timer_start(surveyor->loop, &survey->halfway, now + options->timeout_ns / 2);
    surveyor->survey_count++;
    probe_new_endpoints(survey);
    for (size_t i = 0; i < surveyor->balancer_poller_count; i++) {
        add_probe(survey, &surveyor->balancer_pollers[i],
                  &surveyor->balancer_pollers[i].endpoints[0]);
    }
    schedule_advance(survey);
    return survey;
}

void survey_free(struct survey **survey)
{
    struct survey *old = *survey;
    if (old == NULL) {
        return;
    }
    LIST_FOR_EACH (&old->probes, node) {
        struct probe *probe = CONTAINER_OF(node, struct probe, link);
        poller_abort(&probe->list_poll);
        poller_abort(&probe->status_poll);
        poller_abort(&probe->tests[HEALTH_TEST_READ].poll);
        poller_abort(&probe->tests[HEALTH_TEST_LEASE].poll);
        poller_abort(&probe->leader_poll);
        http_fetch_cancel(&probe->scrape);
    }
    poller_abort(&old->alarm_poll);
    loop_task_remove(&old->advance);
    /* A survey that has finished no longer refers to its surveyor. */
    if (old->surveyor != NULL) {
        timer_stop(old->surveyor->loop, &old->halfway);
        old->surveyor->survey_count--;
    }
    arena_fini(&old->arena);
    mem_free(old);
    *survey = NULL;
}

static bool uses_tls(const struct client_options *options)
{
    for (size_t i = 0; i < options->endpoint_count; i++) {
        struct slice endpoint = slice_str(options->endpoints[i]);
        if (slice_starts(endpoint, SLICE("https:")) || slice_starts(endpoint, SLICE("unixs:"))) {
            return true;
        }
    }
    return options->wants_tls;
}

FALLIBLE surveyor_new(struct env *env, struct loop *loop, const struct client_options *options,
                      struct surveyor **out, struct errbuf *why)
{
    struct surveyor *surveyor = NEW(struct surveyor);
    struct client_options own = *options;
    surveyor->env = env;
    surveyor->loop = loop;
    surveyor->options = *options;
    surveyor->wants_tls = options->wants_tls;
    poller_init(&surveyor->poller, loop, &own);
    enum err err = client_new(env, loop, &own, &surveyor->poller.client, why);
    if (err == ERR_OK && uses_tls(options)) {
        err = tls_new(env, loop, &options->tls, &surveyor->tls, why);
    }
    if (err != ERR_OK) {
        surveyor_free(&surveyor);
        return err;
    }
    surveyor->http = http_client_new(env, loop);
    http_client_use_tls(surveyor->http, surveyor->tls);
    *out = surveyor;
    return ERR_OK;
}

void surveyor_free(struct surveyor **surveyor)
{
    struct surveyor *old = *surveyor;
    if (old == NULL) {
        return;
    }
    ASSERT(old->survey_count == 0);
    http_client_free(&old->http);
    client_free(&old->poller.client);
    poller_fini(&old->poller);
    for (size_t i = 0; i < old->balancer_poller_count; i++) {
        client_free(&old->balancer_pollers[i].client);
        poller_fini(&old->balancer_pollers[i]);
    }
    tls_destroy(&old->tls);
    buf_fini(&old->list);
    mem_free(old);
    *surveyor = NULL;
}

struct client *surveyor_client(const struct surveyor *surveyor)
{
    return surveyor->poller.client;
}

void surveyor_assume_list(struct surveyor *surveyor, const Etcdserverpb__MemberListResponse *list)
{
    struct errbuf why;
    buf_reset(&surveyor->list);
    pb_encode(list, &surveyor->list);
    (void)!poller_learn(&surveyor->poller, list, false, &why); /* See update_endpoints(). */
}

bool surveyor_knows(const struct surveyor *surveyor, struct slice endpoint)
{
    return poller_find(&surveyor->poller, endpoint) != NULL;
}

struct http_fetch *surveyor_fetch(const struct surveyor *surveyor, const char *endpoint,
                                  struct http_fetch_options options)
{
    struct arena arena;
    arena_init(&arena);
    options.url = endpoint_url(&arena, slice_str(endpoint), surveyor->wants_tls);
    options.method = "GET";
    options.ignores_redirects = true;
    struct http_fetch *fetch = http_fetch_start(surveyor->http, &options);
    arena_fini(&arena);
    return fetch;
}
