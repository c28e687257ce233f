/* Changes of the membership: judged here as etcd does, proposed as a raftpb.ConfChange, and answered
 * when they are applied. What every member checks again at the entry: machine/membership.c.
 *
 * --strict-reconfig-check refuses what could leave the cluster without a quorum: a change while too
 * few members have ever started, or are connected. */
#include "server/server_priv.h"

#include "base/planted.h"
#include "codec/proto/pb.h"
#include "codec/proto/raftpb.h"
#include "server/background/priority.h"
#include "server/background/replicas.h"

/* A connection that is younger may be lost again. Source: etcd's HealthInterval. */
#define CONNECTED_NS (5 * NS_PER_SEC)
/* A learner may become a voter when it has this part of the leader's log. Source: etcd's
 * readyPercentThreshold. */
#define READY_PERCENT 90

/* ---- the state of the others ----------------------------------------------------------------- */

static size_t quorum(size_t voters)
{
    return voters / 2 + 1;
}

static bool is_started(const struct member *member)
{
    return member->name[0] != '\0';
}

struct voters {
    size_t count;
    size_t started;
    size_t connected; /* for long enough, this member included */
};

/* Counts the voters, without member `but`; 0: all. */
static struct voters voters_of(const struct server *server, member_id but)
{
    const struct member_set *members = server->machine->members;
    mono_ns now = loop_now(server->loop);
    struct voters voters = {0};
    for (size_t i = 0; i < member_set_count(members); i++) {
        const struct member *member = member_set_at(members, i);
        mono_ns since = 0;
        if (member->is_learner || member->id == but) {
            continue;
        }
        voters.count++;
        voters.started += is_started(member);
        voters.connected +=
            member->id == server->machine->member_id ||
            (peers_active_since(server->peers, member->id, &since) && now - since >= CONNECTED_NS);
    }
    return voters;
}

bool server__is_published(const struct server *server)
{
    const struct config *config = server->config;
    const struct url_list *urls = &config->advertise_client_urls;
    const struct member *self =
        member_set_find(server->machine->members, server->machine->member_id);
    bool is_same = self != NULL && strcmp(self->name, config->name) == 0 &&
                   self->client_urls.count == urls->count;
    for (size_t i = 0; is_same && i < urls->count; i++) {
        is_same = strcmp(self->client_urls.urls[i], urls->items[i].text) == 0;
    }
    return is_same;
}

/* ---- may it be proposed? --------------------------------------------------------------------- */

static enum status may_add(const struct server *server, bool is_learner)
{
    struct voters voters = voters_of(server, 0);
    bool is_first = voters.started == 1 && voters.count == 1;
    if (!server->config->strict_reconfig_check) {
        return STATUS_OK;
    }
    if (is_learner) {
        /* etcd wants all voters connected here, too. But a learner changes no quorum, and it is what takes the
         * place of a dead voter. */
        return voters.connected >= quorum(voters.count) ? STATUS_OK : STATUS_UNHEALTHY;
    }
    if (!is_first && voters.started < quorum(voters.count + 1)) {
        return STATUS_MEMBER_NOT_ENOUGH_STARTED;
    }
    return voters.count == 1 || voters.connected >= quorum(voters.count + 1) ? STATUS_OK
                                                                             : STATUS_UNHEALTHY;
}

static enum status may_remove(const struct server *server, member_id id)
{
    const struct member *member = member_set_find(server->machine->members, id);
    struct voters all = voters_of(server, 0);
    struct voters rest = voters_of(server, id);
    mono_ns since = 0;
    if (!server->config->strict_reconfig_check || (member != NULL && member->is_learner)) {
        return STATUS_OK;
    }
    if (rest.started < quorum(rest.count)) {
        return STATUS_MEMBER_NOT_ENOUGH_STARTED;
    }
    if (id != server->machine->member_id && !peers_active_since(server->peers, id, &since)) {
        return STATUS_OK; /* the quorum of today does without it */
    }
    return all.connected >= 1 + quorum(all.count - 1) ? STATUS_OK : STATUS_UNHEALTHY;
}

/* Only the leader can say yes: it alone knows how far the learner's log is. */
static enum status may_promote(struct server *server, member_id id)
{
    const struct raft *raft = node_raft(server->node);
    struct raft_peer_status learner = {0};
    struct raft_peer_status self = {0};
    struct voters voters = voters_of(server, id);
    for (size_t i = 0; i < raft_peer_count(raft); i++) {
        struct raft_peer_status peer;
        raft_peer(raft, i, &peer);
        learner = peer.id == id ? peer : learner;
        self = peer.id == server->machine->member_id ? peer : self;
    }
    if (learner.id != 0 && server__is_replica(server, id) && !PLANTED(replica_promoted)) {
        return STATUS_REPLICA_NOT_PROMOTABLE;
    }
    if (!server->is_leader) {
        return STATUS_NOT_LEADER;
    }
    if (learner.id == 0) {
        return STATUS_MEMBER_NOT_FOUND;
    }
    if (learner.match * 100 < self.match * READY_PERCENT) {
        return STATUS_LEARNER_NOT_READY;
    }
    bool is_safe = voters.started + 1 >= quorum(voters.count + 1);
    return is_safe || !server->config->strict_reconfig_check ? STATUS_OK
                                                             : STATUS_MEMBER_NOT_ENOUGH_STARTED;
}

bool server__is_ready_to_vote(struct server *server, const struct member *learner)
{
    struct voters voters = voters_of(server, 0);
    mono_ns since = 0;
    return is_started(learner) && peers_active_since(server->peers, learner->id, &since) &&
           loop_now(server->loop) - since >= CONNECTED_NS &&
           voters.connected >= quorum(voters.count) &&
           voters.connected + 1 >= quorum(voters.count + 1) &&
           may_promote(server, learner->id) == STATUS_OK;
}

bool server__spares(const struct server *server, member_id id)
{
    struct voters rest = voters_of(server, id);
    /* With the quorum of today. Else the change would wait in the log, and remove a member that is back. */
    return rest.connected >= quorum(voters_of(server, 0).count) &&
           may_remove(server, id) == STATUS_OK;
}

/* ---- what is proposed ------------------------------------------------------------------------ */

static void add_urls(struct member *member, char *const *urls, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        member_urls_add(&member->peer_urls, slice_str(urls[i]));
    }
}

static enum status change_add(struct server *server, struct server_request *request,
                              struct raftpb_conf_change *change, struct buf *context)
{
    const Etcdserverpb__MemberAddRequest *add = request->message;
    int64_t now_s = env_now_wall(server->options.env) / (int64_t)NS_PER_SEC;
    bool is_replica = request->kind == REQUEST_REPLICA_ADD;
    bool is_learner = add->islearner || is_replica;
    struct member member = {.name = mem_strdup(""), .is_learner = is_learner};
    member.id = ids_member_added((const char *const *)add->peerurls, add->n_peerurls, now_s);
    member.id = is_replica ? replica_id_from(member.id) : member.id;
    add_urls(&member, add->peerurls, add->n_peerurls);
    replicas_encode_addition(server, &member, context);
    if (is_learner) {
        /* Not checked here, because this member may not have applied the latest promotion yet. */
        member_append_learner_limit(server->config->max_learners, context);
    }
    change->type = is_learner ? RAFTPB_ADD_LEARNER_NODE : RAFTPB_ADD_NODE;
    change->node_id = member.id;
    member_fini(&member);
    enum status status = is_replica ? replicas_may_add(server, request) : STATUS_OK;
    return status == STATUS_OK ? may_add(server, is_learner) : status;
}

static enum status change_update(struct server *server, struct server_request *request,
                                 struct raftpb_conf_change *change, struct buf *context)
{
    const Etcdserverpb__MemberUpdateRequest *update = request->message;
    struct member member = {.id = update->id, .name = mem_strdup("")};
    UNUSED(server);
    add_urls(&member, update->peerurls, update->n_peerurls);
    member_encode_row(&member, context);
    change->type = RAFTPB_UPDATE_NODE;
    change->node_id = member.id;
    member_fini(&member);
    return update->id == RAFT_NONE ? STATUS_MEMBER_NOT_FOUND : STATUS_OK;
}

static enum status make_change(struct server *server, struct server_request *request,
                               struct raftpb_conf_change *change, struct buf *context)
{
    if (request->kind == REQUEST_MEMBER_ADD || request->kind == REQUEST_REPLICA_ADD) {
        return change_add(server, request, change, context);
    }
    if (request->kind == REQUEST_MEMBER_UPDATE) {
        return change_update(server, request, change, context);
    }
    if (request->kind == REQUEST_MEMBER_REMOVE) {
        const Etcdserverpb__MemberRemoveRequest *gone = request->message;
        change->type = RAFTPB_REMOVE_NODE;
        change->node_id = gone->id;
        enum status status =
            request->is_automatic ? roster_judge_removal(server, request, gone->id) : STATUS_OK;
        if (status != STATUS_OK) {
            return status;
        }
        return gone->id == RAFT_NONE ? STATUS_MEMBER_NOT_FOUND : may_remove(server, gone->id);
    }
    ASSERT(request->kind == REQUEST_MEMBER_PROMOTE);
    const Etcdserverpb__MemberPromoteRequest *promote = request->message;
    member_encode_promotion(promote->id, context);
    change->type = RAFTPB_ADD_NODE;
    change->node_id = promote->id;
    const struct member *learner = member_set_find(server->machine->members, promote->id);
    struct errbuf why;
    if (request->is_automatic && server->is_leader && learner != NULL && learner->is_learner &&
        !member_is_replica(learner) && !roster_allows_promotion(server, learner, &why)) {
        request->text = arena_printf(request->arena, "%s", why.text);
        return STATUS_LEARNER_NOT_READY;
    }
    return may_promote(server, promote->id);
}

/* A leader that is removed takes writes along that it has not committed, and the others miss it for an
 * election timeout: so another leads first. False when none has come forward for so long. */
static bool yields_first(struct server *server, struct server_request *request, member_id removed)
{
    mono_ns waits = loop_now(server->loop) - request->started;
    if (removed != server->leader || !server__has_company(server) ||
        waits >= server__election_ns(server)) {
        return false;
    }
    if (request->state != REQUEST_PROMOTING) {
        LOG_INFO(&server->log, "transferring leadership before removing the leader",
                 log_hex("requested-member-id", removed));
        raft_id successor = priority_successor(server);
        raft_transfer_leader(node_raft(server->node), successor);
        server__move(server, request, REQUEST_PROMOTING);
        server__kick(server);
    }
    return true;
}

void server__change_members(struct server *server, struct server_request *request)
{
    struct buf context = {0};
    struct raftpb_conf_change change = {.id = id_generator_next(&server->ids)};
    enum status status = make_change(server, request, &change, &context);
    change.context = buf_slice(&context);
    if (status == STATUS_NOT_LEADER && !request->is_forwarded) {
        if (request->state != REQUEST_PROMOTING) {
            server__move(server, request, REQUEST_PROMOTING);
        }
    } else if (status == STATUS_OK && change.type == RAFTPB_REMOVE_NODE &&
               yields_first(server, request, change.node_id)) {
        /* It comes here again when another leads. */
    } else if (status == STATUS_OK) {
        struct raft_payload *payload = raft_payload_new(raftpb_conf_change_size(&change));
        raftpb_conf_change_put(payload->bytes, &change);
        request->id = change.id;
        request->index = change.node_id;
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

uint64_t server__change_id(struct slice entry)
{
    struct raftpb_conf_change change;
    return raftpb_conf_change_decode(entry, &change) == ERR_OK ? change.id : 0;
}
