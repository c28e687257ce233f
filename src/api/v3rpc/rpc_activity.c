/* etcdcpb.Activity/Report: what this member and its clients do, for `etcdctl top`.
 *
 * A report has what was counted since the last report to any client. One that follows at once repeats the same
 * numbers, since a client may reach a member through two endpoints. */
#include "api/activity.h"
#include "api/v3rpc/contend.h"

#include "base/mem.h"

#include "etcdc.pb-c.h"

#define INTERVAL_MIN_NS (100 * NS_PER_MS)
/* Longest name of a user that a connection keeps. */
#define USER_MAX ((size_t)128)

struct activity {
    struct api *api;
    mono_ns began;        /* the present interval */
    uint64_t interval_ns; /* how long the last one was */
    struct answers reads;
    struct answers writes;
};

/* ---- counting -------------------------------------------------------------------------------- */

void rpc__count_use(const struct grpc_call *call, const struct server_request *request)
{
    struct http_use *use = grpc_call_use(call);
    if (use != NULL && request != NULL) {
        use->all.reads += request->kind == REQUEST_RANGE || request->kind == REQUEST_TXN_READ;
        use->all.writes += request->kind == REQUEST_PUT || request->kind == REQUEST_DELETE_RANGE ||
                           request->kind == REQUEST_TXN;
    }
}

void rpc__note_user(const struct grpc_call *call, struct slice user)
{
    struct http_use *use = grpc_call_use(call);
    user.len = user.len < USER_MAX ? user.len : USER_MAX;
    if (use != NULL && !slice_eq(buf_slice(&use->user), user)) {
        buf_reset(&use->user);
        buf_append_slice(&use->user, user);
    }
}

/* ---- intervals ------------------------------------------------------------------------------- */

static void next_use(void *ctx, struct http_use *use)
{
    UNUSED(ctx);
    http_use_next(use);
}

static void each_use(const struct api *api, http_use_fn *fn, void *ctx)
{
    for (size_t i = 0; i < api->server_count; i++) {
        if (api->has_clients[i]) {
            http_server_each_use(api->servers[i], fn, ctx);
        }
    }
}

static void next_answers(const struct api *api, struct answers *answers,
                         const enum request_kind *kinds, size_t count)
{
    uint64_t all[ANSWER_BUCKETS] = {0};
    for (size_t i = 0; i < count; i++) {
        server_add_answers(api->server, kinds[i], all);
    }
    answers_next(answers, all);
}

static void next_interval(struct activity *activity)
{
    static const enum request_kind reads[] = {REQUEST_RANGE, REQUEST_TXN_READ};
    static const enum request_kind writes[] = {REQUEST_PUT, REQUEST_DELETE_RANGE, REQUEST_TXN};
    struct api *api = activity->api;
    mono_ns now = loop_now(api->options.loop);
    if (now - activity->began < INTERVAL_MIN_NS) {
        return;
    }
    activity->interval_ns = now - activity->began;
    activity->began = now;
    next_answers(api, &activity->reads, reads, ARRAY_LEN(reads));
    next_answers(api, &activity->writes, writes, ARRAY_LEN(writes));
    each_use(api, next_use, NULL);
}

/* ---- the report ------------------------------------------------------------------------------ */

static void write_answers(const struct answers *answers, Etcdcpb__AnswerTimes *out)
{
    *out = (Etcdcpb__AnswerTimes)ETCDCPB__ANSWER_TIMES__INIT;
    out->count = answers_count(answers);
    out->p50 = answers_quantile_ns(answers, 50);
    out->p99 = answers_quantile_ns(answers, 99);
}

static char *user_of(const struct http_use *use, struct arena *arena)
{
    struct buf name = {0};
    buf_append_slice(&name, buf_slice(&use->user));
    if (name.len == 0) {
        http_use_common_name(use, &name);
    }
    char *copy = arena_strndup(arena, buf_cstr(&name), name.len);
    buf_fini(&name);
    return copy;
}

static Etcdcpb__ClientActivity *write_client(const struct http_use *use, struct arena *arena)
{
    Etcdcpb__ClientActivity *out = pb_new(arena, &etcdcpb__client_activity__descriptor);
    out->address = arena_strndup(arena, use->peer, strlen(use->peer));
    out->user = user_of(use, arena);
    out->requests = use->recent.requests;
    out->reads = use->recent.reads;
    out->writes = use->recent.writes;
    out->watches = use->watches;
    out->bytes_received = use->recent.bytes_in;
    out->bytes_sent = use->recent.bytes_out;
    return out;
}

struct choice {
    struct busiest busiest;
    uint64_t connections;
};

static void choose(void *ctx, struct http_use *use)
{
    struct choice *choice = ctx;
    choice->connections++;
    use->watches = 0;
    busiest_offer(&choice->busiest, use);
}

static void write_clients(struct api *api, uint32_t limit, struct arena *arena,
                          Etcdcpb__ReportResponse *out)
{
    struct choice choice = {.busiest.limit = limit < BUSIEST_MAX ? limit : BUSIEST_MAX};
    each_use(api, choose, &choice);
    rpc_watch_count(api->watch);
    out->connections = choice.connections;
    out->clients = arena_alloc(arena, (choice.busiest.count + 1) * sizeof(*out->clients));
    for (size_t i = 0; i < choice.busiest.count; i++) {
        out->clients[out->n_clients++] = write_client(choice.busiest.rows[i], arena);
    }
}

struct report {
    struct errand errand;
    uint32_t limit;
    bool omits_activity;
};

/* Returns NULL unless this member leads. */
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
    Etcdcpb__AnswerTimes reads;
    Etcdcpb__AnswerTimes writes;
    if (status != STATUS_OK) {
        rpc__finish_status(errand->call, status);
        return;
    }
    if (!report->omits_activity) {
        next_interval(api->activity);
        reply.hides_clients = server_permits_admin(api->server, &errand->request.who) != STATUS_OK;
        write_clients(api, reply.hides_clients ? 0 : report->limit, grpc_call_arena(errand->call),
                      &reply);
        write_answers(&api->activity->reads, &reads);
        write_answers(&api->activity->writes, &writes);
        reply.interval = api->activity->interval_ns;
        reply.reads = &reads;
        reply.writes = &writes;
    }
    reply.failure_tolerance = write_tolerance(api, grpc_call_arena(errand->call));
    write_members(api, grpc_call_arena(errand->call), &reply);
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
    rpc__reply(errand->call, pb_encode_arena(&reply, grpc_call_arena(errand->call)));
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
    report->limit = request->limit;
    report->omits_activity = request->omits_activity;
    errand_init(&report->errand, call);
    grpc_call_set_data(call, &report->errand);
    errand_status(&report->errand, on_status);
}

const struct grpc_handler rpc__report_handler = {.message = on_report, .cancel = errand_cancel};

/* ---- life ------------------------------------------------------------------------------------ */

struct activity *activity_new(struct api *api)
{
    struct activity *activity = NEW(struct activity);
    activity->api = api;
    activity->began = loop_now(api->options.loop);
    return activity;
}

void activity_free(struct activity **activity)
{
    mem_free(*activity);
    *activity = NULL;
}
