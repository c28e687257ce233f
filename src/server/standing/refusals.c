/* While this member may not serve, it refuses the requests of clients that will try another member.
 *
 * Such a client repeats even a write, so STATUS_NOT_SERVING promises that the request has had no effect and never
 * will. Refusals leave in periodic sweeps: clientv3 makes 100 attempts, and with a single endpoint they must last as
 * long as the request would have waited here. */
#include "server/standing/standing_priv.h"

#include "base/digest.h"

#define SWEEPS_PER_REQUEST_TIMEOUT 90
/* A client also repeats a read after each request timeout, up to its deadline. So a call that keeps coming back for
 * RETURNING_SWEEPS waits for more sweeps, the more time it has left. Its attempts then last up to 110 s. */
#define RETURNING_SWEEPS 12
#define SWEEPS_PER_TIMEOUT_LEFT 4
#define SWEEPS_MAX 16
#define SERIES_SLOTS 1024

/* Attempts without a pause, in numbers of sweeps. Calls that share a slot are only refused more slowly. */
struct series {
    uint32_t first;
    uint32_t last;
};

struct refusals {
    struct server *server;
    struct timer sweep; /* It runs while the member may not serve. */
    const char *reason; /* the latest; a static string */
    uint32_t sweep_count;
    struct series series[SERIES_SLOTS]; /* by the hash of connection and request */
    struct metric *serving;
    struct metric *refused;
};

const char *server_unavailable_reason(const struct server *server)
{
    static const char *const reasons[SERVICE_COUNT] = {
        [SERVICE_CUT_OFF] = "this member is cut off from the quorum",
        [SERVICE_STALLED] = "this member's disk is stalled",
        [SERVICE_BEHIND] = "this member is behind the cluster",
    };
    if (standing_may(server, MAY_SERVE) || !server->config->client_failover) {
        return NULL;
    }
    if (!standing_may(server, MAY_CAMPAIGN) && server->standing->state.phase != PHASE_REPLAYING) {
        return "this member is no longer part of the cluster";
    }
    return server_is_fenced(server) ? "this member's data is inconsistent"
                                    : reasons[server->standing->state.service];
}

bool server_may_reach_leader(const struct server *server)
{
    return server->standing->state.service != SERVICE_CUT_OFF && standing_may(server, MAY_CAMPAIGN);
}

const char *server_count_refusal(struct server *server)
{
    metric_add(server->standing->refusals->refused, 1);
    return server->standing->refusals->reason;
}

/* ---- requests -------------------------------------------------------------------------------- */

uint8_t server_refusal_sweeps(const struct server *server, bool is_repeatable, mono_ns deadline)
{
    mono_ns now = loop_now(server->loop);
    if (standing_may(server, MAY_SERVE) || !is_repeatable || deadline <= now) {
        return 1;
    }
    uint64_t timeouts = (deadline - now) / (uint64_t)config_request_timeout_ns(server->config);
    return (uint8_t)budget_least(1 + SWEEPS_PER_TIMEOUT_LEFT * timeouts, SWEEPS_MAX);
}

static void pace(struct refusals *refusals, struct server_request *request)
{
    uint64_t hash = hash64(request->flow.connection, request->encoded);
    struct series *series = &refusals->series[hash % SERIES_SLOTS];
    uint32_t now = refusals->sweep_count;
    series->first = now > series->last + 1 ? now : series->first;
    if (now - series->first < RETURNING_SWEEPS) {
        request->refusal_sweeps = 1;
    }
    if (now + request->refusal_sweeps > series->last) {
        series->last = now + request->refusal_sweeps;
    }
}

/* Clients repeat other reads after the fence's own error, which tells them more. */
static bool needs_service(const struct server *server, const struct server_request *request)
{
    enum request_way way = request_type(request->kind)->way;
    if (server_is_fenced(server)) {
        return way == REQUEST_BY_LOG || request->kind == REQUEST_TXN_READ;
    }
    if (request->kind == REQUEST_LEASE_TIME_TO_LIVE) {
        return !server_may_reach_leader(server);
    }
    return way == REQUEST_BY_LOG || (way == REQUEST_BY_READ_INDEX && !request->is_serializable);
}

bool server_turns_away(struct server *server, struct server_request *request)
{
    if (request->refusal_sweeps == 0 || !timer_running(&server->standing->refusals->sweep) ||
        standing_may(server, MAY_SERVE) || !needs_service(server, request)) {
        return false;
    }
    if (request->refusal_sweeps > 1) {
        pace(server->standing->refusals, request);
    }
    server__await_refusal(server, request);
    return true;
}

static bool is_still_served(const struct server *server, const struct server_request *request)
{
    if (request->state == REQUEST_AWAITS_LEASE) {
        /* The leader renews leases for this member, whatever its disk does. */
        return server_may_reach_leader(server) &&
               loop_now(server->loop) - request->started < server__election_ns(server);
    }
    return server_is_fenced(server) && request_type(request->kind)->is_for_fenced;
}

void refusals_sweep(struct server *server)
{
    if (server->config->client_failover) {
        server__interrupt(server, REQUEST_ON_REFUSAL, is_still_served);
    }
}

static void schedule_sweep(struct server *server)
{
    uint64_t ns = (uint64_t)config_request_timeout_ns(server->config) / SWEEPS_PER_REQUEST_TIMEOUT;
    timer_start(server->loop, &server->standing->refusals->sweep, loop_now(server->loop) + ns);
}

static void on_sweep(struct timer *timer)
{
    struct server *server = CONTAINER_OF(timer, struct refusals, sweep)->server;
    server->standing->refusals->sweep_count++;
    LIST_FOR_EACH (requests_in(server, REQUEST_REFUSING), link) {
        struct server_request *request = CONTAINER_OF(link, struct server_request, link);
        if (--request->refusal_sweeps == 0) {
            server__finish(server, request, STATUS_NOT_SERVING);
        }
    }
    refusals_sweep(server);
    server->standing->has_news = true;
    schedule_sweep(server);
}

void refusals_update(struct server *server)
{
    struct refusals *refusals = server->standing->refusals;
    const char *reason = server_unavailable_reason(server);
    refusals->reason = reason != NULL ? reason : refusals->reason;
    if ((reason != NULL) == timer_running(&refusals->sweep) || server->is_stopping) {
        return;
    }
    metric_set(refusals->serving, reason == NULL);
    server->standing->has_news = true;
    if (reason != NULL) {
        LOG_WARN(&server->log, "sending clients to other members", log_str("reason", reason));
        refusals->sweep_count += 2 * SWEEPS_MAX; /* ends the series of the last outage */
        schedule_sweep(server);
    } else {
        LOG_INFO(&server->log, "accepting all clients again");
        timer_stop(server->loop, &refusals->sweep);
        LIST_FOR_EACH (requests_in(server, REQUEST_REFUSING), link) {
            server__finish(server, CONTAINER_OF(link, struct server_request, link),
                           STATUS_NOT_SERVING);
        }
    }
}

/* ---- life cycle ------------------------------------------------------------------------------ */

static void refusals_open(struct server *server)
{
    struct refusals *refusals = NEW(struct refusals);
    refusals->server = server;
    timer_init(&refusals->sweep, on_sweep);
    refusals->serving = metrics_gauge(
        server->options.metrics, "etcdc_server_serving",
        "0 while this member is cut off, stalled, behind, removed or fenced, otherwise 1.", "");
    refusals->refused =
        metrics_counter(server->options.metrics, "etcdc_server_refusals_total",
                        "Calls and streams that this member has sent to other members.", "");
    metric_set(refusals->serving, 1);
    server->standing->refusals = refusals;
}

static void refusals_stop(struct server *server)
{
    server->standing->refusals->reason = "this member is stopping";
    timer_stop(server->loop, &server->standing->refusals->sweep);
}

static void refusals_free(struct server *server)
{
    mem_free(server->standing->refusals);
    server->standing->refusals = NULL;
}

const struct duty refusals_duty = {
    .open = refusals_open, .start = refusals_update, .stop = refusals_stop, .free = refusals_free};
