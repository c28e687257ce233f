/* A learner becomes a voter: only the leader knows whether it is ready, so another member asks it to do
 * that (POST /members/promote/<id> at its peer port, as etcd's members), and answers when the change
 * is applied here, too. The query ?automatic marks a request that no operator has made; upstream ignores it.
 *
 * The removal of a member that a joining host replaces takes the same way (POST /members/replace/<id>), because
 * only the leader knows whether that member still responds. */
#include "server/request/requests_priv.h"

#include <inttypes.h>
#include <stdio.h>

#define ANSWER_MAX ((size_t)1 << 20)

struct promotion {
    struct server *server;
    struct server_request *request;
};

/* Compatibility: etcd tells the two refusals of one status apart by their texts. */
static enum status refusal_of(const struct peer_response *answer)
{
    static const char not_learner[] = "membership: can only promote a learner member";
    if (answer->status == 404) {
        return STATUS_MEMBER_NOT_FOUND;
    }
    return slice_starts(answer->body, slice_str(not_learner)) ? STATUS_MEMBER_NOT_LEARNER
                                                              : STATUS_LEARNER_NOT_READY;
}

/* The joining host retries after any refusal. */
static void on_removal_answer(struct server *server, struct server_request *request,
                              const struct peer_response *answer)
{
    struct slice reason;
    if (answer->status == 404) { /* Upstream lacks the route. */
        request->has_old_leader = true;
        server->requests->hooks.change_members(server, request);
    } else if (answer->status == 410) {
        server__finish(server, request, STATUS_MEMBER_NOT_FOUND);
    } else if (answer->status == 200) {
        server__move(server, request, REQUEST_ASKING);
    } else {
        slice_split(answer->body, '\n', &reason);
        request->text =
            reason.len == 0
                ? arena_printf(request->arena, "etcdserver: the leader has not responded: %s",
                               answer->why == NULL ? "empty response" : answer->why)
                : arena_strndup(request->arena, (const char *)reason.data, reason.len);
        server__finish(server, request, STATUS_UNHEALTHY);
    }
}

static void on_answer(void *ctx, const struct peer_response *answer)
{
    struct promotion *promotion = ctx;
    struct server *server = promotion->server;
    promotion->request->call = NULL;
    if (promotion->request->kind == REQUEST_MEMBER_REMOVE) {
        on_removal_answer(server, promotion->request, answer);
    } else if (answer->status == 200) {
        server__move(server, promotion->request, REQUEST_ASKING);
    } else if (answer->status == 404 || answer->status == 412) {
        struct slice reason;
        slice_split(answer->body, '\n', &reason);
        if (promotion->request->is_automatic) {
            promotion->request->text = arena_printf(promotion->request->arena, "%.*s",
                                                    (int)reason.len, (const char *)reason.data);
        }
        server__finish(server, promotion->request, refusal_of(answer));
    } else {
        struct errbuf response;
        struct slice line;
        slice_split(answer->body, '\n', &line);
        errf(&response, ERR_OK, "%.*s", (int)line.len,
             line.len == 0 ? "" : (const char *)line.data);
        LOG_WARN(
            &server->log, "the leader did not promote the learner; retrying",
            log_hex("leader-member-id", server->leader), log_u64("status-code", answer->status),
            log_str("response", response.text), log_error(answer->why),
            log_str("remedy", "if this lasts, run `etcdctl member promote` as root; an upstream "
                              "leader with authentication accepts no automatic promotion"));
    }
    server__kick(server);
}

static void ask(struct server *server, struct server_request *request)
{
    ASSERT(request->call == NULL);
    char path[64];
    struct promotion *promotion = ARENA_NEW(request->arena, struct promotion);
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
    struct peer_request question = {
        .method = "POST",
        .path = path,
        .token = request->token, /* an upstream leader checks the permission again */
        .timeout_ns = (uint64_t)config_request_timeout_ns(server->config),
        .response_max = ANSWER_MAX,
    };
    *promotion = (struct promotion){.server = server, .request = request};
    request->call = peers_call(server->peers, server->leader, &question, on_answer, promotion);
}

void server__promote_tick(struct server *server)
{
    LIST_FOR_EACH (&server->requests->in_state[REQUEST_AWAITS_LEADER], link) {
        struct server_request *request = CONTAINER_OF(link, struct server_request, link);
        if (request->call != NULL || !request_changes_members(request->kind)) {
            continue;
        }
        if (server->is_leader ||
            (request->kind == REQUEST_MEMBER_REMOVE && !request->is_automatic)) {
            server->requests->hooks.change_members(server, request);
        } else if (server->leader != RAFT_NONE) {
            ask(server, request);
        }
    }
}
