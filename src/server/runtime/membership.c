/* Turns a membership request into a raftpb.ConfChange, checks it (server/request/reconfig_check.c), and proposes it.
 * It is acknowledged when it is applied. machine/membership.c has the checks that every member makes on the entry.
 *
 * server__change_members() has four outcomes:
 *
 *   AWAITS_LEADER  Only the leader can decide (promote.c), or the leader is being removed and must hand over.
 *   AWAITS_CHANGE  Raft takes one change at a time, and cannot take this one yet.
 *   PROPOSED       The change has passed.
 *   finished       The change is refused.
 *
 * A change that waits keeps no result: it is built and checked again in the call that proposes it. */
#include "server/runtime/runtime.h"

#include "codec/proto/pb.h"
#include "codec/proto/pb_text.h"
#include "codec/proto/raftpb.h"
#include "server/background/members/members.h"

/* ---- what is proposed ------------------------------------------------------------------------ */

static void add_urls(struct member *member, char *const *urls, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        member_urls_add(&member->peer_urls, slice_str(urls[i]));
    }
}

/* Returns the ID for a new member. IDs are derived from the peer URLs and the current second, so later seconds are
 * tried while the result is the ID of a removed member, which the cluster would refuse. */
static member_id unused_id(struct server *server, const Etcdserverpb__MemberAddRequest *add,
                           bool is_replica)
{
    for (int64_t second = env_now_wall(server->options.env) / (int64_t)NS_PER_SEC;; second++) {
        member_id id =
            ids_member_added((const char *const *)add->peerurls, add->n_peerurls, second);
        id = is_replica ? replica_id_from(id) : id;
        if (!member_set_is_removed(server->machine->members, id)) {
            return id;
        }
    }
}

static enum status build_addition(struct server *server, struct server_request *request,
                                  struct raftpb_conf_change *change, struct buf *context)
{
    const Etcdserverpb__MemberAddRequest *add = request->message;
    bool is_replica = request->kind == REQUEST_REPLICA_ADD;
    bool is_learner = add->islearner || is_replica;
    struct member member = {.name = mem_strdup(""), .is_learner = is_learner};
    member.id = unused_id(server, add, is_replica);
    add_urls(&member, add->peerurls, add->n_peerurls);
    replicas_encode_addition(server, &member, context);
    if (is_learner) {
        /* The entry carries --max-learners, which is checked when it is applied. This member may not have applied
         * the latest promotion yet. */
        member_append_learner_limit(server->config->max_learners, context);
    }
    change->type = is_learner ? RAFTPB_ADD_LEARNER_NODE : RAFTPB_ADD_NODE;
    change->node_id = member.id;
    member_fini(&member);
    enum status status = is_replica ? replicas_may_add(server, request) : STATUS_OK;
    return status == STATUS_OK ? server__may_add(server, is_learner) : status;
}

static enum status build_update(struct server *, struct server_request *request,
                                struct raftpb_conf_change *change, struct buf *context)
{
    const Etcdserverpb__MemberUpdateRequest *update = request->message;
    struct member member = {.id = update->id, .name = mem_strdup("")};
    add_urls(&member, update->peerurls, update->n_peerurls);
    member_encode_row(&member, context);
    change->type = RAFTPB_UPDATE_NODE;
    change->node_id = member.id;
    member_fini(&member);
    return update->id == RAFT_NONE ? STATUS_MEMBER_NOT_FOUND : STATUS_OK;
}

/* Fills in `change` and its context, and returns STATUS_OK if it may be proposed. */
static enum status build_and_check_change(struct server *server, struct server_request *request,
                                          struct raftpb_conf_change *change, struct buf *context)
{
    enum status permission =
        request->is_forwarded
            ? STATUS_OK
            : permit_request(server->machine, &request->who, request->kind, request->message);
    if (permission != STATUS_OK) {
        return permission;
    }
    if (!pb_text_is_utf8(request->message, NULL, NULL)) {
        return STATUS_INVALID_UTF8;
    }
    if (request->kind == REQUEST_MEMBER_ADD || request->kind == REQUEST_REPLICA_ADD) {
        return build_addition(server, request, change, context);
    }
    if (request->kind == REQUEST_MEMBER_UPDATE) {
        return build_update(server, request, change, context);
    }
    if (request->kind == REQUEST_MEMBER_REMOVE) {
        const Etcdserverpb__MemberRemoveRequest *removal = request->message;
        change->type = RAFTPB_REMOVE_NODE;
        change->node_id = removal->id;
        enum status status =
            request->is_automatic ? roster_check_removal(server, request, removal->id) : STATUS_OK;
        if (status != STATUS_OK) {
            return status;
        }
        return removal->id == RAFT_NONE ? STATUS_MEMBER_NOT_FOUND
                                        : server__may_remove(server, removal->id);
    }
    ASSERT(request->kind == REQUEST_MEMBER_PROMOTE);
    const Etcdserverpb__MemberPromoteRequest *promote = request->message;
    member_encode_promotion(promote->id, context);
    change->type = RAFTPB_ADD_NODE;
    change->node_id = promote->id;
    const struct member *learner = member_set_find(server->machine->members, promote->id);
    struct errbuf why;
    /* A promotion that no operator has requested must also meet the rules of roster.c. */
    if (request->is_automatic && server->is_leader && learner != NULL && learner->is_learner &&
        !member_is_replica(learner) && !roster_allows_promotion(server, learner, &why)) {
        request->text = arena_printf(request->arena, "%s", why.text);
        return STATUS_LEARNER_NOT_READY;
    }
    return server__may_promote(server, promote->id);
}

/* Transfers leadership before the leader is removed, and returns true while the removal waits for that. Removing an
 * active leader would lose its uncommitted writes, and leave the cluster leaderless for an election timeout. Returns
 * false if there is no successor after that long. */
static bool transfer_before_removal(struct server *server, struct server_request *request,
                                    member_id removed)
{
    mono_ns waited_ns = loop_now(server->loop) - request->started;
    if (removed != server->leader || !server__has_active_peer(server) ||
        waited_ns >= server__election_ns(server)) {
        return false;
    }
    if (request->state != REQUEST_AWAITS_LEADER) {
        LOG_INFO(&server->log, "transferring leadership before removing the leader",
                 log_hex("requested-member-id", removed));
        raft_id successor = priority_successor(server);
        raft_transfer_leader(node_raft(server->node), successor);
        server__move(server, request, REQUEST_AWAITS_LEADER);
        server__kick(server);
    }
    return true;
}

void server__count_refused_promotion(struct server *server, const struct server_request *request,
                                     enum status status)
{
    static const char name[] = "etcd_server_learner_promote_failures";
    /* An automatic promotion is retried until the learner is ready, which should raise no alert. */
    if (request->kind != REQUEST_MEMBER_PROMOTE || status == STATUS_OK || !server->is_leader ||
        request->is_automatic) {
        return;
    }
    /* Compatibility: the label has upstream's internal error, which for these two is not the client's. */
    const char *reason = status_row(status)->text;
    if (status == STATUS_MEMBER_NOT_FOUND) {
        reason = "membership: ID not found";
    } else if (status == STATUS_MEMBER_NOT_LEARNER) {
        reason = "membership: can only promote a learner member";
    }
    struct buf labels = {0};
    buf_append_str(&labels, "Reason=\"");
    metrics_escape(slice_str(reason), &labels);
    buf_append_byte(&labels, '"');
    struct metric *series = metrics_find(server->options.metrics, name, buf_cstr(&labels));
    if (series == NULL) {
        series = metrics_counter(server->options.metrics, name,
                                 "The total number of failed learner promotions (likely learner "
                                 "not ready) while this member is leader.",
                                 buf_cstr(&labels));
    }
    metric_add(series, 1);
    buf_fini(&labels);
}

/* Returns true if Raft cannot take a change now, or an earlier request is waiting. */
static bool must_wait(struct server *server, const struct server_request *request)
{
    const struct list *waiting = requests_in(server, REQUEST_AWAITS_CHANGE);
    return !node_takes_change(server->node) ||
           (!list_empty(waiting) && waiting->next != &request->link);
}

void server__change_members(struct server *server, struct server_request *request)
{
    struct buf context = {0};
    struct raftpb_conf_change change = {.id = id_generator_next(&server->ids)};
    enum status status = build_and_check_change(server, request, &change, &context);
    change.context = buf_slice(&context);
    server__count_refused_promotion(server, request, status);
    if (status == STATUS_NOT_LEADER && !request->is_forwarded) {
        if (request->state != REQUEST_AWAITS_LEADER) {
            server__move(server, request, REQUEST_AWAITS_LEADER);
        }
    } else if (status == STATUS_OK && change.type == RAFTPB_REMOVE_NODE &&
               transfer_before_removal(server, request, change.node_id)) {
        /* The request is checked again once another member leads. */
    } else if (status == STATUS_OK && must_wait(server, request)) {
        server__move(server, request, REQUEST_AWAITS_CHANGE);
    } else if (status == STATUS_OK) {
        struct raft_payload *payload = raft_payload_new(raftpb_conf_change_size(&change));
        raftpb_conf_change_put(payload->bytes, &change);
        request->id = change.id;
        request->changed_member = change.node_id;
        server__attach(server, request, payload);
        server__move(server, request, REQUEST_PROPOSED);
        node_propose_change(server->node, payload);
        roster_note_proposal(server, request);
    } else if (request->is_automatic && request->text != NULL) {
        server__finish(server, request,
                       status); /* The roster has logged the reason, at a limited rate. */
    } else {
        LOG_WARN(&server->log, "rejecting a membership change",
                 log_str("request", request_kind_name(request->kind)),
                 log_hex("local-member-id", server->machine->member_id),
                 log_hex("requested-member-id", change.node_id),
                 log_error(request->text != NULL ? request->text : status_row(status)->text));
        server__finish(server, request, status);
    }
    buf_fini(&context);
}
