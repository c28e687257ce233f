/* Forwards two kinds of membership change, which wait in AWAITS_LEADER, to the leader's peer port:
 *
 *   POST /members/promote/<id>  promotes a learner, as in upstream etcd. Only the leader knows whether it is ready.
 *                               ?automatic marks a request that no operator has made; upstream ignores that.
 *   POST /members/replace/<id>  removes a member that a joining host replaces. Only the leader knows whether that
 *                               member still responds.
 *
 * After status 200 the request moves to ASKING, where it waits for a read index. So its client gets the response
 * once this member has applied the change too. */
#include "server/request/requests_priv.h"

#include <inttypes.h>
#include <stdio.h>

#define RESPONSE_MAX ((size_t)1 << 20)

struct forwarded_change {
    struct server *server;
    struct server_request *request;
};

/* Compatibility: upstream etcd uses status 412 for two refusals, which differ only in their text. */
static enum status promotion_error_of(const struct peer_response *response)
{
    static const char not_learner[] = "membership: can only promote a learner member";
    if (response->status == 404) {
        return STATUS_MEMBER_NOT_FOUND;
    }
    return slice_starts(response->body, slice_str(not_learner)) ? STATUS_MEMBER_NOT_LEARNER
                                                                : STATUS_LEARNER_NOT_READY;
}

/* Handles the response to /members/replace. A failure ends the request, because the joining host retries. */
static void on_removal_response(struct server *server, struct server_request *request,
                                const struct peer_response *response)
{
    struct slice reason;
    if (response->status == 404) { /* Upstream lacks the route, so this member decides itself. */
        request->has_old_leader = true;
        server->requests->hooks.change_members(server, request);
    } else if (response->status == 410) {
        server__finish(server, request, STATUS_MEMBER_NOT_FOUND);
    } else if (response->status == 200) {
        server__move(server, request, REQUEST_ASKING);
    } else {
        slice_split(response->body, '\n', &reason);
        request->text =
            reason.len == 0
                ? arena_printf(request->arena, "etcdserver: the leader has not responded: %s",
                               response->why == NULL ? "empty response" : response->why)
                : arena_strndup(request->arena, (const char *)reason.data, reason.len);
        server__finish(server, request, STATUS_UNHEALTHY);
    }
}

static void on_leader_response(void *ctx, const struct peer_response *response)
{
    struct forwarded_change *forwarded_change = ctx;
    struct server *server = forwarded_change->server;
    forwarded_change->request->call = NULL;
    if (forwarded_change->request->kind == REQUEST_MEMBER_REMOVE) {
        on_removal_response(server, forwarded_change->request, response);
    } else if (response->status == 200) {
        server__move(server, forwarded_change->request, REQUEST_ASKING);
    } else if (response->status == 404 || response->status == 412) {
        struct slice reason;
        slice_split(response->body, '\n', &reason);
        if (forwarded_change->request->is_automatic) {
            forwarded_change->request->text =
                arena_printf(forwarded_change->request->arena, "%.*s", (int)reason.len,
                             (const char *)reason.data);
        }
        server__finish(server, forwarded_change->request, promotion_error_of(response));
    } else {
        /* The request stays in AWAITS_LEADER, and the next tick sends it again. */
        struct errbuf first_line;
        struct slice line;
        slice_split(response->body, '\n', &line);
        errf(&first_line, ERR_OK, "%.*s", (int)line.len,
             line.len == 0 ? "" : (const char *)line.data);
        LOG_WARN(
            &server->log, "the leader did not promote the learner; retrying",
            log_hex("leader-member-id", server->leader), log_u64("status-code", response->status),
            log_str("response", first_line.text), log_error(response->why),
            log_str("remedy", "if this lasts, run `etcdctl member promote` as root; an upstream "
                              "leader with authentication accepts no automatic promotion"));
    }
    server__kick(server);
}

static void forward_to_leader(struct server *server, struct server_request *request)
{
    ASSERT(request->call == NULL);
    char path[64];
    struct forwarded_change *forwarded_change = ARENA_NEW(request->arena, struct forwarded_change);
    if (request->kind == REQUEST_MEMBER_REMOVE) {
        const Etcdserverpb__MemberRemoveRequest *remove = request->message;
        ASSERT(request->is_automatic);
        snprintf(path, sizeof(path), "/members/replace/%" PRIu64, remove->id);
    } else {
        const Etcdserverpb__MemberPromoteRequest *promote = request->message;
        ASSERT(request->kind == REQUEST_MEMBER_PROMOTE);
        snprintf(path, sizeof(path), "/members/promote/%" PRIu64 "%s", promote->id,
                 request->is_automatic ? "?automatic" : "");
    }
    struct peer_request call = {
        .method = "POST",
        .path = path,
        .token = request->token, /* an upstream leader checks the permission again */
        .timeout_ns = (uint64_t)config_request_timeout_ns(server->config),
        .response_max = RESPONSE_MAX,
    };
    *forwarded_change = (struct forwarded_change){.server = server, .request = request};
    request->call =
        peers_call(server->peers, server->leader, &call, on_leader_response, forwarded_change);
}

void server__promote_tick(struct server *server)
{
    LIST_FOR_EACH (&server->requests->in_state[REQUEST_AWAITS_LEADER], link) {
        struct server_request *request = CONTAINER_OF(link, struct server_request, link);
        if (request->call != NULL || !request_changes_members(request->kind)) {
            continue;
        }
        /* Check the change here again if this member has become the leader, or if it is an operator's removal, which
         * only waits for a leadership transfer. */
        if (server->is_leader ||
            (request->kind == REQUEST_MEMBER_REMOVE && !request->is_automatic)) {
            server->requests->hooks.change_members(server, request);
        } else if (server->leader != RAFT_NONE) {
            forward_to_leader(server, request);
        }
    }
}
