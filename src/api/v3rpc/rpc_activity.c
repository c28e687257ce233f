/* etcdcpb.Activity/Report: what this member and its clients do, for `etcdctl top` and `etcdctl diagnose`.
 *
 * on_report() first runs a Status request on behalf of the caller, and on_status() then builds the response: the
 * status, members and leadership; optionally "usage", the load per client (net/usage.h); and optionally "evidence"
 * for diagnosis (evidence.h). Usage counters are cumulative, so each tool computes rates from two reports. */
#include "api/caller.h"
#include "api/v3rpc/contend.h"
#include "api/v3rpc/evidence.h"

#include "base/mem.h"
#include "base/text/log_recent.h"

#include "etcdc.pb-c.h"

#define LATENCY_BUCKETS (SERVER_ANSWER_BOUNDS + 1)

struct activity {
    uint64_t instance; /* the wall time of the start; a change shows that the counters were reset */
    mono_ns started;
};

/* ---- counting -------------------------------------------------------------------------------- */

/* Attributes the request to its client's usage, and counts it as a read or a write. */
void api__account(const struct caller *caller, struct server_request *request)
{
    enum request_kind kind = request->kind;
    struct usage *usage = usage_meter_identify(&caller->origin->meter, caller->user);
    request->usage = usage_ref(usage);
    if (usage != NULL) {
        usage->counts.reads +=
            kind == REQUEST_RANGE || kind == REQUEST_TXN_READ || kind == REQUEST_V2_READ;
        usage->counts.writes += kind == REQUEST_PUT || kind == REQUEST_DELETE_RANGE ||
                                kind == REQUEST_TXN || kind == REQUEST_V2;
    }
}

/* Adds the server's latency histograms of key reads and key writes to the two arrays, which must be zeroed. */
static void count_latencies(const struct api *api, uint64_t reads[LATENCY_BUCKETS],
                            uint64_t writes[LATENCY_BUCKETS])
{
    server_add_answers(api->server, REQUEST_RANGE, reads);
    server_add_answers(api->server, REQUEST_TXN_READ, reads);
    server_add_answers(api->server, REQUEST_PUT, writes);
    server_add_answers(api->server, REQUEST_DELETE_RANGE, writes);
    server_add_answers(api->server, REQUEST_TXN, writes);
}

/* ---- cumulative counters --------------------------------------------------------------------- */

static Etcdcpb__ClientUsage *write_counts(const struct usage_counts *counts, struct arena *arena)
{
    Etcdcpb__ClientUsage *out = pb_new(arena, &etcdcpb__client_usage__descriptor);
    out->requests = counts->requests;
    out->reads = counts->reads;
    out->writes = counts->writes;
    out->bytes_received = counts->bytes_in;
    out->bytes_sent = counts->bytes_out;
    out->loop_time = counts->loop_ns;
    out->connections_opened = counts->connections_opened;
    return out;
}

static Etcdcpb__ClientUsage *write_account(const struct usage_account *account, struct arena *arena)
{
    const struct usage_key *key = &account->key;
    Etcdcpb__ClientUsage *out = write_counts(&account->counts, arena);
    out->id = account->id;
    out->user.data = (uint8_t *)arena_strndup(arena, (const char *)key->user.data, key->user.len);
    out->user.len = key->user.len;
    out->host.data = (uint8_t *)arena_strndup(arena, (const char *)key->host.data, key->host.len);
    out->host.len = key->host.len;
    out->connections = account->connections;
    out->watches = account->watches;
    return out;
}

static void write_latencies(const struct api *api, struct arena *arena, Etcdcpb__Usage *out)
{
    uint64_t reads[LATENCY_BUCKETS] = {0};
    uint64_t writes[LATENCY_BUCKETS] = {0};
    count_latencies(api, reads, writes);
    out->read_latencies = arena_dup(arena, reads, sizeof(reads));
    out->n_read_latencies = LATENCY_BUCKETS;
    out->write_latencies = arena_dup(arena, writes, sizeof(writes));
    out->n_write_latencies = LATENCY_BUCKETS;
    out->latency_bounds = arena_alloc(arena, SERVER_ANSWER_BOUNDS * sizeof(uint64_t));
    out->n_latency_bounds = SERVER_ANSWER_BOUNDS;
    for (size_t i = 0; i < SERVER_ANSWER_BOUNDS; i++) {
        out->latency_bounds[i] = (uint64_t)(server_answer_bounds[i] * (double)NS_PER_SEC + 0.5);
    }
}

static Etcdcpb__Usage *write_usage(struct api *api, bool hides_clients, struct arena *arena)
{
    Etcdcpb__Usage *out = pb_new(arena, &etcdcpb__usage__descriptor);
    out->instance = api->activity->instance;
    out->uptime = loop_now(api->options.loop) - api->activity->started;
    out->loop_time = loop_stats(api->options.loop)->stall_sum_ns;
    out->total = write_counts(&api->usage.accounts.total, arena);
    write_latencies(api, arena, out);
    if (!hides_clients) {
        out->clients = arena_alloc(arena, USAGE_TABLE_MAX * sizeof(*out->clients));
        LIST_FOR_EACH (&api->usage.accounts.list, link) {
            out->clients[out->n_clients++] =
                write_account(CONTAINER_OF(link, struct usage_account, link), arena);
        }
    }
    return out;
}

/* ---- the report ------------------------------------------------------------------------------ */

/* The state of one Report call. */
struct report {
    struct errand errand; /* runs the Status request for the call (contend.h) */
    bool wants_usage;
    bool wants_evidence;
    struct evidence_options evidence;
};

/* Adds the usage. Only an administrator gets the list of clients; others get the totals. */
static void write_activity(const struct report *report, struct arena *arena,
                           Etcdcpb__ReportResponse *out)
{
    struct api *api = report->errand.api;
    out->hides_clients =
        server_permits_admin(api->server, &report->errand.request.who) != STATUS_OK;
    /* Update the counters of all accounts, and count the open connections. */
    out->connections = usage_book_flush(&api->usage);
    uint64_t watches = rpc_watch_count(api->watch); /* It also counts them for each account. */
    out->usage = write_usage(api, out->hides_clients, arena);
    out->usage->total->connections = out->connections;
    out->usage->total->watches = watches;
}

/* Returns how many member failures the cluster can tolerate, or NULL unless this member leads. */
static Etcdcpb__FailureTolerance *write_tolerance(const struct api *api, struct arena *arena)
{
    struct server_tolerance tolerance;
    if (!server_failure_tolerance(api->server, &tolerance)) {
        return NULL;
    }
    Etcdcpb__FailureTolerance *out = pb_new(arena, &etcdcpb__failure_tolerance__descriptor);
    out->failures = tolerance.failures;
    out->failures_max = tolerance.failures_max;
    out->reason = arena_printf(arena, "%s", tolerance.reason.text);
    return out;
}

/* Adds the member list, and which of the peers that this member keeps a link to are reachable. */
static void write_members(const struct api *api, struct arena *arena, Etcdcpb__ReportResponse *out)
{
    Etcdserverpb__MemberListResponse *list = NULL;
    enum err err =
        pb_decode_limits(arena, &etcdserverpb__member_list_response__descriptor,
                         server_member_list(api->server, arena), PB_LIMITS_NONE, &list, NULL);
    ASSERT(err == ERR_OK); /* Our own server has encoded it. */
    out->members = list->members;
    out->n_members = list->n_members;
    out->connected = arena_alloc(arena, (list->n_members + 1) * sizeof(*out->connected));
    out->disconnected = arena_alloc(arena, (list->n_members + 1) * sizeof(*out->disconnected));
    for (size_t i = 0; i < list->n_members; i++) {
        uint64_t id = list->members[i]->id;
        bool is_up = false;
        if (!server_link(api->server, id, &is_up)) {
            continue;
        }
        if (is_up) {
            out->connected[out->n_connected++] = id;
        } else {
            out->disconnected[out->n_disconnected++] = id;
        }
    }
}

static void on_status(struct errand *errand, enum status status)
{
    struct report *report = CONTAINER_OF(errand, struct report, errand);
    struct api *api = errand->api;
    Etcdcpb__ReportResponse reply = ETCDCPB__REPORT_RESPONSE__INIT;
    if (status != STATUS_OK) {
        rpc__finish_status(errand->call, status);
        return;
    }
    /* Charge the following CPU time to no client, so that a monitoring tool does not rank as a heavy one. */
    usage_charge(api->options.loop, NULL);
    struct arena scratch; /* The call's arena lasts until the client has read the response. */
    arena_init(&scratch);
    if (report->wants_usage) {
        write_activity(report, &scratch, &reply);
    }
    reply.failure_tolerance = write_tolerance(api, &scratch);
    write_members(api, &scratch, &reply);
    if (report->wants_evidence) {
        report->evidence.is_admin =
            server_permits_admin(api->server, &errand->request.who) == STATUS_OK;
        evidence_write(api, report->evidence, &scratch, &reply);
    }
    reply.status = errand_reply(errand, &etcdserverpb__status_response__descriptor);
    struct server_leadership state = server_leadership(api->server);
    Etcdcpb__Leadership leadership = ETCDCPB__LEADERSHIP__INIT;
    leadership.priority = state.priority;
    leadership.hold_seconds = state.hold_s;
    leadership.unsupported_by = state.unsupported_by;
    reply.leadership = &leadership;
    Etcdcpb__JoinSettings join;
    server_join_settings(api->server, &join);
    reply.join = &join;
    struct slice bytes = pb_encode_arena(&reply, &scratch);
    /* This fails the call if memory is too short for the response. */
    if (rpc__admit_report(errand->call, bytes.len)) {
        bytes.data = arena_dup(grpc_call_arena(errand->call), bytes.data, bytes.len);
        rpc__reply(errand->call, bytes);
    }
    arena_fini(&scratch);
}

static void on_report(struct grpc_call *call, struct slice bytes)
{
    Etcdcpb__ReportRequest *request = NULL;
    enum status status = rpc__start(call);
    if (!rpc__decode(call, grpc_call_arena(call), &etcdcpb__report_request__descriptor, bytes,
                     &request)) {
        return;
    }
    if (status != STATUS_OK) {
        rpc__finish_status(call, status);
        return;
    }
    struct report *report = ARENA_NEW(grpc_call_arena(call), struct report);
    report->wants_usage = request->wants_usage;
    report->wants_evidence = request->wants_evidence;
    report->evidence.wants_metrics = request->wants_metrics;
    report->evidence.wants_settings = request->wants_settings;
    report->evidence.wants_rejoin_check = request->wants_rejoin_check;
    errand_init(&report->errand, call);
    grpc_call_set_data(call, &report->errand);
    errand_status(&report->errand, on_status);
}

const struct grpc_handler rpc__report_handler = {.message = on_report, .cancel = errand_cancel};

/* ---- life cycle ------------------------------------------------------------------------------ */

struct activity *activity_new(struct api *api)
{
    struct activity *activity = NEW(struct activity);
    activity->instance = (uint64_t)env_now_wall(api->options.env);
    activity->started = loop_now(api->options.loop);
    /* Drop the warnings so far from the evidence: those about configuration and bootstrap may quote tokens. */
    log_recent_reset(log_recent_of(server_log(api->server)));
    return activity;
}

void activity_free(struct activity **activity)
{
    mem_free(*activity);
    *activity = NULL;
}
