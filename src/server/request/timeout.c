/* Times out requests, and chooses the error that their clients get. */
#include "server/request/requests_priv.h"

/* Compatibility: returns upstream etcd's error for a request that has timed out. */
static enum status timeout_status(const struct server *server, const struct server_request *request)
{
    mono_ns elected_at = server->leader_since;
    mono_ns since = 0;
    if (request->state == REQUEST_AWAITS_LEASE) {
        return server->leader == RAFT_NONE ? STATUS_NO_LEADER : STATUS_TIMEOUT;
    }
    if (request->kind == REQUEST_MOVE_LEADER) {
        return STATUS_TIMEOUT_TRANSFER;
    }
    /* A leader was elected within two election timeouts after the request began. */
    if (request->started < elected_at &&
        request->started + 2 * server__election_ns(server) > elected_at) {
        return STATUS_TIMEOUT_LEADER_FAILED;
    }
    /* The connection to the leader is down, or was reestablished after the request began. */
    if (server->leader != RAFT_NONE && !server->is_leader &&
        (!peers_active_since(server->peers, server->leader, &since) || since > request->started)) {
        return STATUS_TIMEOUT_CONNECTION_LOST;
    }
    return STATUS_TIMEOUT;
}

static void time_out_state(struct server *server, enum request_state state)
{
    mono_ns now = loop_now(server->loop);
    mono_ns timeout_ns = (mono_ns)config_request_timeout_ns(server->config);
    LIST_FOR_EACH (&server->requests->in_state[state], link) {
        struct server_request *request = CONTAINER_OF(link, struct server_request, link);
        if (now - request->started >= timeout_ns) {
            server__give_up(server, request, timeout_status(server, request));
        } else if (state != REQUEST_AWAITS_LEASE) {
            return; /* The other lists are in the order of arrival. */
        }
    }
}

/* Times out a write that waits at a gate of the server. It does so in every state, also in those in which a read would
 * continue to wait. */
static void time_out_held(void *ctx, struct gate_entry *entry)
{
    struct server *server = ctx;
    struct server_request *request = gate_request(entry);
    mono_ns timeout_ns = (mono_ns)config_request_timeout_ns(server->config);
    if (loop_now(server->loop) - request->started >= timeout_ns) {
        server__give_up(server, request, timeout_status(server, request));
    }
}

/* Fails the proposals that went to a former leader, and are still not applied an election timeout after the new
 * leader's election, although an entry of its term is. They are lost, unless a member is still relaying them.
 * Upstream etcd lets their clients wait for the whole request timeout. */
static void fail_lost_proposals(struct server *server)
{
    mono_ns elected_at = server->leader_since;
    bool is_new_term_established =
        server->leader != RAFT_NONE &&
        server->machine->applied_term == raft_current_term(node_raft(server->node)) &&
        loop_now(server->loop) - elected_at >= server__election_ns(server);
    LIST_FOR_EACH (&server->requests->in_state[REQUEST_PROPOSED], link) {
        struct server_request *request = CONTAINER_OF(link, struct server_request, link);
        if (!is_new_term_established || request->started >= elected_at) {
            return;
        }
        if (request->is_in_raft && request->handed_at < elected_at) {
            server__give_up(server, request, STATUS_TIMEOUT_LEADER_FAILED);
        }
    }
}

/* Runs at each tick. It also forwards the membership changes that wait for the leader. */
void server__time_out(struct server *server)
{
    enum request_event event = REQUEST_ON_TIMEOUT;
    fail_lost_proposals(server);
    if (server_lacks_leader(server)) {
        server__interrupt(server, REQUEST_ON_NO_LEADER, NULL);
        event = REQUEST_ON_LEADERLESS_TIMEOUT;
    }
    bool had_waiting_reads = !list_empty(requests_in(server, REQUEST_AWAITS_READ_INDEX));
    for (enum request_state state = 0; state < REQUEST_STATE_COUNT; state++) {
        if (request_state_reacts(state, event)) {
            time_out_state(server, state);
        }
    }
    /* All reads that waited for the read index have just timed out. */
    if (had_waiting_reads && list_empty(requests_in(server, REQUEST_AWAITS_READ_INDEX))) {
        server_metrics_read_index(server->metrics, SERVER_READ_LATE);
        LOG_WARN(&server->log,
                 "timed out waiting for read index response (local node might have slow network)",
                 log_duration("timeout", config_request_timeout_ns(server->config)));
    }
    gate_queue_visit(server_gates(server), GATE_READ_INDEX, time_out_held);
    gate_queue_visit(server_gates(server), GATE_MEMBER_STATUS, time_out_held);
    server__promote_tick(server);
}
