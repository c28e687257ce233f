/* /health, /livez and /readyz.
 *
 * A probe runs its checks in order; those that read go through the server as a client's Range
 * would, so a probe answers "true" only when the member really serves. The linearizable read
 * also requires a status without a fault; the serializable one, for liveness, does not. The probe is embedded in the
 * request's arena and waits there for the server. */
#include "api/api_priv.h"

#include "base/text/json_writer.h"
#include "base/text/log_recent.h"
#include "machine/alarm.h"
#include "peer/peer_health.h"
#include "server/member_status/member_status.h"

#include "rpc.pb-c.h"

#include <stdio.h>

struct probe;
/* A check: NULL when it passed, else what is wrong. */
typedef const char *check_fn(struct probe *probe);

struct check {
    const char *name;
    check_fn *run;        /* at once, or NULL: */
    bool is_serializable; /* a read of this kind */
};

#define CHECKS_MAX 5
/* HAProxy's default timeout of a check. If /readyz failed sooner, a load balancer would close connections during
 * faults that they outlast with upstream. */
#define READYZ_WAIT_NS (2 * NS_PER_SEC)
/* A shorter WAL write is slow progress, which a restart would only interrupt. */
#define HUNG_WRITE_NS (60 * NS_PER_SEC)

struct probe {
    const struct web *web;
    struct http_request *http;
    void (*end)(struct probe *probe);
    const char *type; /* "livez", "readyz", NULL for /health */
    const struct check *checks[CHECKS_MAX];
    const char *failures[CHECKS_MAX];
    size_t count;
    size_t next;
    struct server_request request;
    Etcdserverpb__RangeRequest range;
};

/* ---- running -------------------------------------------------------------------------------- */

/* Upstream lacks this check of /readyz. It follows the reads, which may wait until the member has connected. */
static const char *check_startup(struct probe *probe)
{
    return server_startup_obstacle(probe->web->api->server);
}

static const struct check startup = {"startup", check_startup, false};

static void run(struct probe *probe);

static void on_read(struct server_request *request)
{
    struct probe *probe = CONTAINER_OF(request, struct probe, request);
    const char *reason = server_unavailable_reason(probe->web->api->server);
    if (request->status == STATUS_NOT_SERVING && reason != NULL) {
        probe->failures[probe->next] = reason;
    } else if (request->status != STATUS_OK) {
        probe->failures[probe->next] =
            request->text != NULL ? request->text : status_row(request->status)->text;
    }
    probe->next++;
    run(probe);
}

static bool has_waited_enough(const struct server_request *request)
{
    const struct probe *probe = CONTAINER_OF_CONST(request, struct probe, request);
    return loop_now(probe->web->api->options.loop) - request->started >= READYZ_WAIT_NS;
}

static void read_one(struct probe *probe, bool is_serializable)
{
    struct api *api = probe->web->api;
    etcdserverpb__range_request__init(&probe->range);
    probe->range.keys_only = true;
    probe->range.limit = 1;
    probe->range.serializable = is_serializable;
    probe->request = (struct server_request){
        .who = server_own_identity(api->server),
        .kind = REQUEST_RANGE,
        .is_serializable = is_serializable,
        .is_probe = !is_serializable,
        .message = &probe->range,
        .arena = http_arena(probe->http),
        .started = loop_now(api->options.loop),
        .done = on_read,
        /* /health is also used for liveness, so it waits as long as upstream's. */
        .may_refuse = probe->type != NULL ? has_waited_enough : NULL,
    };
    /* The read could wait for that disk without end. */
    probe->request.text = is_serializable ? NULL : member_status_get(api->server).storage_fault;
    if (probe->request.text != NULL) {
        server_reject(api->server, &probe->request, STATUS_UNHEALTHY);
    } else {
        server_submit(api->server, &probe->request);
    }
}

static void run(struct probe *probe)
{
    while (probe->next < probe->count) {
        const struct check *check = probe->checks[probe->next];
        if (check->run == NULL) {
            read_one(probe, check->is_serializable);
            return;
        }
        probe->failures[probe->next] = check->run(probe);
        if (check == &startup && probe->failures[probe->next] == NULL) {
            probe->count--; /* It is the last check, and is listed only while it fails. */
            break;
        }
        probe->next++;
    }
    probe->end(probe);
}

static struct probe *probe_new(const struct web *web, struct http_request *http,
                               void (*end)(struct probe *probe))
{
    struct probe *probe = ARENA_NEW(http_arena(http), struct probe);
    probe->web = web;
    probe->http = http;
    probe->end = end;
    return probe;
}

/* ---- single checks -------------------------------------------------------------------------- */

static const char *check_corruption(struct probe *probe)
{
    struct server *server = probe->web->api->server;
    for (size_t i = 0; i < server_alarm_count(server); i++) {
        uint64_t member;
        if (server_alarm_at(server, i, &member) == ALARM_CORRUPT) {
            return "alarm activated: CORRUPT";
        }
    }
    if (server_is_fenced(server)) {
        return "data inconsistency detected: this member differs from the majority";
    }
    return NULL;
}

static const char *check_learner(struct probe *probe)
{
    return server_is_learner(probe->web->api->server) ? "not supported for learner" : NULL;
}

/* A restart would take a member that still serves out of service until its disk returns. */
static bool is_hung(const struct server *server)
{
    return server_log_hangs_ns(server) >= HUNG_WRITE_NS &&
           member_status_get(server).service_fault != NULL;
}

/* Ours. It is among the checks of /livez only while it fails, so that a healthy member answers as
 * etcd does. */
static const char *check_log_disk(struct probe *probe)
{
    uint64_t hangs_ns = server_log_hangs_ns(probe->web->api->server);
    return !is_hung(probe->web->api->server)
               ? NULL
               : arena_printf(http_arena(probe->http),
                              "a WAL write has been stalled on the disk for %llu s",
                              (unsigned long long)(hangs_ns / NS_PER_SEC));
}

static const struct check log_disk = {"log_disk", check_log_disk, false};
static const struct check serializable_read = {"serializable_read", NULL, true};
static const struct check linearizable_read = {"linearizable_read", NULL, false};
static const struct check data_corruption = {"data_corruption", check_corruption, false};
static const struct check non_learner = {"non_learner", check_learner, false};

static const struct check *const livez_checks[] = {&serializable_read, &log_disk};
static const struct check *const readyz_checks[] = {&data_corruption, &serializable_read,
                                                    &linearizable_read, &non_learner, &startup};

/* ---- /livez, /readyz ------------------------------------------------------------------------ */

static void count_check(const struct probe *probe, size_t at)
{
    struct api *api = probe->web->api;
    bool ok = probe->failures[at] == NULL;
    struct check_series *series = NULL;
    for (size_t i = 0; i < api->check_count && series == NULL; i++) {
        if (strcmp(api->checks[i].name, probe->checks[at]->name) == 0 &&
            strcmp(api->checks[i].type, probe->type) == 0) {
            series = &api->checks[i];
        }
    }
    if (series == NULL) {
        char labels[128];
        ASSERT(api->check_count < ARRAY_LEN(api->checks));
        series = &api->checks[api->check_count++];
        series->name = probe->checks[at]->name;
        series->type = probe->type;
        snprintf(labels, sizeof(labels), "name=\"%s\",type=\"%s\"", series->name, series->type);
        series->last = metrics_gauge(api->options.metrics, "etcd_server_healthcheck",
                                     "The result of each kind of healthcheck.", labels);
        for (size_t k = 0; k < 2; k++) {
            snprintf(labels, sizeof(labels), "name=\"%s\",status=\"%s\",type=\"%s\"", series->name,
                     k == 1 ? "success" : "error", series->type);
            series->total[k] =
                metrics_counter(api->options.metrics, "etcd_server_healthchecks_total",
                                "The total number of each kind of healthcheck.", labels);
        }
    }
    metric_set(series->last, ok);
    metric_add(series->total[ok], 1);
}

static void checks_end(struct probe *probe)
{
    struct buf lines = {0};
    struct slice verbose;
    bool all_ok = true;
    for (size_t i = 0; i < probe->count; i++) {
        if (probe->checks[i] != &startup) { /* Its gauge would never show the success. */
            count_check(probe, i);
        }
        if (probe->failures[i] == NULL) {
            buf_printf(&lines, "[+]%s ok\n", probe->checks[i]->name);
        } else {
            buf_printf(&lines, "[-]%s failed: %s\n", probe->checks[i]->name, probe->failures[i]);
            all_ok = false;
        }
    }
    if (!all_ok) {
        web__reply_error(probe->web, probe->http, 503, buf_cstr(&lines));
    } else {
        if (!http_query_get(http_query(probe->http), "verbose", 0, http_arena(probe->http),
                            &verbose)) {
            buf_reset(&lines);
        }
        buf_append_str(&lines, "ok\n");
        web__reply(probe->web, probe->http, 200, NULL, buf_slice(&lines));
    }
    buf_fini(&lines);
}

static bool is_excluded(struct http_request *http, const char *name)
{
    struct slice value;
    for (size_t i = 0; http_query_get(http_query(http), "exclude", i, http_arena(http), &value);
         i++) {
        if (slice_eq_str(value, name)) {
            return true;
        }
    }
    return false;
}

static void probe_checks(const struct web *web, struct http_request *http, const char *type,
                         const struct check *const *checks, size_t count, struct slice only)
{
    if (!web__is_get(web, http)) {
        return;
    }
    struct probe *probe = probe_new(web, http, checks_end);
    probe->type = type;
    for (size_t i = 0; i < count; i++) {
        bool is_wanted = only.len > 0 ? slice_eq_str(only, checks[i]->name)
                                      : !is_excluded(http, checks[i]->name);
        if (is_wanted) {
            probe->checks[probe->count++] = checks[i];
        }
    }
    if (only.len > 0 && probe->count == 0) {
        web__reply_error(web, http, 404, "404 page not found");
        return;
    }
    run(probe);
}

void web__livez(const struct web *web, struct http_request *request, struct slice check)
{
    size_t count = ARRAY_LEN(livez_checks);
    if (!is_hung(web->api->server)) {
        count--;
    }
    probe_checks(web, request, "livez", livez_checks, count, check);
}

/* A peer sees only a closed connection if its certificate is rejected, so the reason must come from this side. */
static void append_rejection(struct server *server, struct arena *arena, struct buf *out)
{
    struct log_warning *warnings = arena_alloc(arena, LOG_RECENT_MAX * sizeof(*warnings));
    size_t count = log_recent_copy(log_recent_of(server_log(server)), warnings);
    const struct log_warning *last = NULL;
    for (const struct log_warning *each = warnings; each != warnings + count; each++) {
        if (strstr(each->message, "rejected connection on peer") != NULL &&
            strstr(each->details, "EOF") == NULL &&
            (last == NULL || each->last_ns > last->last_ns)) {
            last = each;
        }
    }
    if (last != NULL) {
        buf_printf(out, "has rejected a peer (%s)\n", last->details);
    }
}

/* A member that waits for its first quorum serves no Report, so `etcdctl diagnose` reads its peer errors here, one per
 * line. This is no check of /readyz itself, which must pass without a quorum if the linearizable read is excluded. */
static void report_bootstrap(const struct web *web, struct http_request *request)
{
    struct server *server = web->api->server;
    const struct member_set *members = server_members(server);
    struct buf lines = {0};
    if (!web__is_get(web, request)) {
        return;
    }
    if (server_leader(server) != 0 || server_is_current(server)) {
        web__reply(web, request, 200, NULL, SLICE("ok\n"));
        return;
    }
    append_rejection(server, http_arena(request), &lines);
    for (size_t i = 0; i < member_set_count(members); i++) {
        const struct member *member = member_set_at(members, i);
        struct peer_link_health link;
        if (peers_health(server_peers(server), member->id, &link) && link.is_outbound_failing) {
            buf_printf(&lines, "cannot connect to %s: %s\n",
                       member->name[0] == 0 ? "a new member" : member->name, link.outbound.text);
        }
    }
    buf_printf(&lines, "waits for a majority of the %zu members", member_set_count(members));
    web__reply_error(web, request, 503, buf_cstr(&lines));
    buf_fini(&lines);
}

void web__readyz(const struct web *web, struct http_request *request, struct slice check)
{
    if (slice_eq_str(check, "bootstrap")) {
        report_bootstrap(web, request);
        return;
    }
    probe_checks(web, request, "readyz", readyz_checks, ARRAY_LEN(readyz_checks), check);
}

/* ---- /health
 * ------------------------------------------------------------------------------------- */

static void health_answer(struct probe *probe, const char *reason)
{
    struct api *api = probe->web->api;
    struct buf body = {0};
    bool ok = reason[0] == '\0';
    struct json_writer json = json_begin_object(&body, JSON_ESCAPE_GO);
    json_put_str(&json, "health", ok ? "true" : "false");
    json_put_str(&json, "reason", reason);
    json_end(&json);
    metric_add(ok ? api->health_ok : api->health_failed, 1);
    if (ok) {
        web__reply(probe->web, probe->http, 200, NULL, buf_slice(&body));
    } else {
        LOG_WARN(server_log(api->server), "serving /health false", log_str("reason", reason));
        web__reply_error(probe->web, probe->http, 503, buf_cstr(&body));
    }
    buf_fini(&body);
}

static void health_end(struct probe *probe)
{
    const char *reason = "";
    if (probe->failures[0] != NULL) {
        reason = arena_printf(http_arena(probe->http), "RANGE ERROR:%s", probe->failures[0]);
    }
    health_answer(probe, reason);
}

/* The first alarm that is not excluded, or NULL. */
static const char *alarm_reason(struct api *api, struct http_request *http)
{
    for (size_t i = 0; i < server_alarm_count(api->server); i++) {
        uint64_t member;
        const char *name = alarm_type_name(server_alarm_at(api->server, i, &member));
        if (!is_excluded(http, name)) {
            return arena_printf(http_arena(http), "ALARM %s", name);
        }
    }
    return NULL;
}

void web__health(const struct web *web, struct http_request *request)
{
    struct slice value;
    if (!web__is_get(web, request)) {
        return;
    }
    bool is_serializable =
        http_query_get(http_query(request), "serializable", 0, http_arena(request), &value) &&
        slice_eq_str(value, "true");
    struct probe *probe = probe_new(web, request, health_end);
    const char *reason = alarm_reason(web->api, request);
    if (reason == NULL && !is_serializable && server_leader(web->api->server) == 0) {
        reason = "RAFT NO LEADER";
    }
    if (reason != NULL) {
        health_answer(probe, reason);
        return;
    }
    probe->checks[0] = is_serializable ? &serializable_read : &linearizable_read;
    probe->count = 1;
    run(probe);
}
