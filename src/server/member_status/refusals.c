/* While this member may not serve (MAY_SERVE), it refuses the requests of clients that will retry on another member.
 *
 * Such a client repeats even a write, so the refusal, STATUS_NOT_SERVING, promises that the request has had no effect
 * and never will. Only requests with a may_refuse() callback are refused; it returns false while the client does
 * better to wait here. A timer, the "sweep", checks the waiting requests again for as long as the member may not serve.
 *
 * A fenced or removed member cannot let a request wait for service. It parks new ones in REQUEST_REFUSING and refuses
 * them at the next sweep, which paces the client's retries. */
#include "server/member_status/member_status_priv.h"

/* Sets the sweep interval. clientv3 makes 100 attempts, and each takes one sweep, so with a single endpoint they
 * last about as long as a request timeout. */
#define SWEEPS_PER_REQUEST_TIMEOUT 90

struct refusals {
    struct server *server;
    struct timer sweep; /* It runs while the member may not serve. */
    const char *reason; /* the latest; a static string */
    /* For this many consecutive ticks of normal service, the quorum has needed this member. */
    uint64_t indispensable_ticks;
    struct metric *refused;
};

/* Returns true if this member is removed, marked as rolled back, or about to exit. */
static bool is_out_of_cluster(const struct server *server)
{
    return !member_status_may(server, MAY_CAMPAIGN) &&
           server->member_status->state.phase != PHASE_REPLAYING;
}

const char *server_unavailable_reason(const struct server *server)
{
    static const char *const reasons[SERVICE_COUNT] = {
        [SERVICE_CUT_OFF] = "this member is cut off from the quorum",
        [SERVICE_STALLED] = "this member's disk is stalled",
        [SERVICE_BEHIND] = "this member is behind the cluster",
    };
    if (member_status_may(server, MAY_SERVE) || !server->config->client_failover) {
        return NULL;
    }
    if (is_out_of_cluster(server)) {
        return "this member is no longer part of the cluster";
    }
    return server_is_fenced(server) ? "this member's data is inconsistent"
                                    : reasons[server->member_status->state.service];
}

bool server_may_reach_leader(const struct server *server)
{
    return server->member_status->state.service != SERVICE_CUT_OFF &&
           member_status_may(server, MAY_CAMPAIGN);
}

/* Returns true if this member is a voter, and the other connected voters are no quorum without it. */
static bool is_indispensable(const struct server *server)
{
    const struct raft_id_set *voters = &server->machine->conf_state.voters;
    bool is_voter = false;
    size_t connected = 0;
    for (size_t i = 0; i < voters->count; i++) {
        mono_ns since = 0;
        bool is_self = voters->ids[i] == server->machine->member_id;
        is_voter = is_voter || is_self;
        connected += !is_self && peers_active_since(server->peers, voters->ids[i], &since);
    }
    return is_voter && connected < quorum_size(voters->count);
}

static void refusals_tick(struct server *server)
{
    struct refusals *refusals = server->member_status->refusals;
    if (server->member_status->state.service == SERVICE_NORMAL) {
        refusals->indispensable_ticks =
            is_indispensable(server) ? refusals->indispensable_ticks + 1 : 0;
    }
}

/* The others must have lacked a quorum for a whole election timeout before the outage, because connections that
 * broke just before it may be part of this member's own fault. */
bool server_others_may_serve(const struct server *server)
{
    return server->member_status->state.service != SERVICE_CUT_OFF ||
           server->member_status->refusals->indispensable_ticks < server->config->election_ticks;
}

const char *server_count_refusal(struct server *server)
{
    metric_add(server->member_status->refusals->refused, 1);
    return server->member_status->refusals->reason;
}

/* ---- requests -------------------------------------------------------------------------------- */

/* Returns true if a request can wait here for service to resume. On a fenced or removed member it would fail
 * instead. */
static bool can_let_requests_wait(const struct server *server)
{
    return !server_is_fenced(server) && !is_out_of_cluster(server);
}

/* Returns true if the request is refused while this member may not serve. A fenced member fails other reads with its
 * own, more specific error, which clients also retry. */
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
    if (request->may_refuse == NULL || !timer_running(&server->member_status->refusals->sweep) ||
        member_status_may(server, MAY_SERVE) || !needs_service(server, request)) {
        return false;
    }
    if (!can_let_requests_wait(server)) {
        server__await_refusal(server, request);
    } else if (request->may_refuse(request)) {
        server_reject(server, request, STATUS_NOT_SERVING);
    } else {
        return false;
    }
    return true;
}

/* Returns true if a sweep must leave this waiting request alone. */
static bool is_spared_by_sweep(const struct server *server, const struct server_request *request)
{
    if (can_let_requests_wait(server) && !request->may_refuse(request)) {
        return true;
    }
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
        server__interrupt(server, REQUEST_ON_REFUSAL, is_spared_by_sweep);
    }
}

static void schedule_sweep(struct server *server)
{
    uint64_t ns = (uint64_t)config_request_timeout_ns(server->config) / SWEEPS_PER_REQUEST_TIMEOUT;
    timer_start(server->loop, &server->member_status->refusals->sweep, loop_now(server->loop) + ns);
}

static void refuse_queued(struct server *server)
{
    LIST_FOR_EACH (requests_in(server, REQUEST_REFUSING), link) {
        server__finish(server, CONTAINER_OF(link, struct server_request, link), STATUS_NOT_SERVING);
    }
}

static void on_sweep(struct timer *timer)
{
    struct server *server = CONTAINER_OF(timer, struct refusals, sweep)->server;
    refuse_queued(server);
    refusals_sweep(server);
    member_status_notify(server);
    schedule_sweep(server);
}

/* Starts the sweep when the member stops serving, and stops it when the member serves again. */
void refusals_update(struct server *server)
{
    struct refusals *refusals = server->member_status->refusals;
    const char *reason = server_unavailable_reason(server);
    refusals->reason = reason != NULL ? reason : refusals->reason;
    if ((reason != NULL) == timer_running(&refusals->sweep) || server->is_stopping) {
        return;
    }
    member_status_notify(server);
    if (reason != NULL) {
        LOG_WARN(&server->log, "sending clients to other members", log_str("reason", reason));
        schedule_sweep(server);
    } else {
        LOG_INFO(&server->log, "accepting all clients again");
        timer_stop(server->loop, &refusals->sweep);
        refuse_queued(server);
    }
}

/* ---- life cycle ------------------------------------------------------------------------------ */

static void refusals_open(struct server *server)
{
    struct refusals *refusals = BACKGROUND_NEW(server, struct refusals);
    refusals->server = server;
    timer_init(&refusals->sweep, on_sweep);
    refusals->refused =
        metrics_counter(server->options.metrics, "etcdc_server_refusals_total",
                        "Calls and streams that this member has sent to other members.", "");
    server->member_status->refusals = refusals;
}

static void refusals_stop(struct server *server)
{
    server->member_status->refusals->reason = "this member is stopping";
    timer_stop(server->loop, &server->member_status->refusals->sweep);
}

const struct background_task refusals_task = {
    .open = refusals_open, .start = refusals_update, .tick = refusals_tick, .stop = refusals_stop};
