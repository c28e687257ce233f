/* Whether a change of the membership may be proposed, judged as etcd does.
 *
 * --strict-reconfig-check refuses what could leave the cluster without a quorum: a change while too
 * few members have ever started, or are connected. */
#include "server/request/requests_priv.h"

#include "base/planted.h"

/* A connection that is younger may be lost again. Source: etcd's HealthInterval. */
#define CONNECTED_NS (5 * NS_PER_SEC)
/* A learner may become a voter when it has this part of the leader's log. Source: etcd's
 * readyPercentThreshold. */
#define READY_PERCENT 90

/* ---- the state of the others ----------------------------------------------------------------- */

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
        if (server->requests->hooks.is_out_of_space(server, member->id)) {
            continue;
        }
        voters.connected +=
            member->id == server->machine->member_id ||
            (peers_active_since(server->peers, member->id, &since) && now - since >= CONNECTED_NS);
    }
    return voters;
}

/* ---- may it be proposed? --------------------------------------------------------------------- */

enum status server__may_add(const struct server *server, bool is_learner)
{
    struct voters voters = voters_of(server, 0);
    bool is_first = voters.started == 1 && voters.count == 1;
    if (!server->config->strict_reconfig_check) {
        return STATUS_OK;
    }
    if (is_learner) {
        /* etcd wants all voters connected here, too. But a learner changes no quorum, and it is what takes the
         * place of a dead voter. */
        return voters.connected >= quorum_size(voters.count) ? STATUS_OK : STATUS_UNHEALTHY;
    }
    if (!is_first && voters.started < quorum_size(voters.count + 1)) {
        return STATUS_MEMBER_NOT_ENOUGH_STARTED;
    }
    return voters.count == 1 || voters.connected >= quorum_size(voters.count + 1)
               ? STATUS_OK
               : STATUS_UNHEALTHY;
}

enum status server__may_remove(const struct server *server, member_id id)
{
    const struct member *member = member_set_find(server->machine->members, id);
    struct voters all = voters_of(server, 0);
    struct voters rest = voters_of(server, id);
    mono_ns since = 0;
    if (!server->config->strict_reconfig_check || (member != NULL && member->is_learner)) {
        return STATUS_OK;
    }
    if (rest.started < quorum_size(rest.count)) {
        return STATUS_MEMBER_NOT_ENOUGH_STARTED;
    }
    if ((id != server->machine->member_id && !peers_active_since(server->peers, id, &since)) ||
        server->requests->hooks.is_out_of_space(server, id)) {
        return STATUS_OK; /* the quorum of today does without it */
    }
    return all.connected >= 1 + quorum_size(all.count - 1) ? STATUS_OK : STATUS_UNHEALTHY;
}

/* Only the leader can say yes: it alone knows how far the learner's log is. */
enum status server__may_promote(struct server *server, member_id id)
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
    bool is_safe = voters.started + 1 >= quorum_size(voters.count + 1);
    return is_safe || !server->config->strict_reconfig_check ? STATUS_OK
                                                             : STATUS_MEMBER_NOT_ENOUGH_STARTED;
}

bool server__is_ready_to_vote(struct server *server, const struct member *learner)
{
    struct voters voters = voters_of(server, 0);
    mono_ns since = 0;
    return is_started(learner) && peers_active_since(server->peers, learner->id, &since) &&
           loop_now(server->loop) - since >= CONNECTED_NS &&
           voters.connected >= quorum_size(voters.count) &&
           voters.connected + 1 >= quorum_size(voters.count + 1) &&
           server__may_promote(server, learner->id) == STATUS_OK;
}

bool server__spares(const struct server *server, member_id id)
{
    struct voters rest = voters_of(server, id);
    /* With the quorum of today. Else the change would wait in the log, and remove a member that is back. */
    return rest.connected >= quorum_size(voters_of(server, 0).count) &&
           server__may_remove(server, id) == STATUS_OK;
}
