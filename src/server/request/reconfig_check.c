/* Checks whether a membership change may be proposed, by upstream etcd's rules.
 *
 * --strict-reconfig-check refuses a change that could leave the cluster without a quorum, because too few members
 * have ever started, or are connected.
 *
 * The decisive check sees the membership that the change will apply to. A member checks its own change when Raft can
 * accept it, and the leader checks a forwarded one again when every earlier change is applied. */
#include "server/request/requests_priv.h"

#include "base/planted.h"

/* A member counts as connected only after this long, because a new connection may be lost again. Source: etcd's
 * HealthInterval. */
#define CONNECTED_NS (5 * NS_PER_SEC)
/* A learner may be promoted when it has this percentage of the leader's Raft log. Source: etcd's
 * readyPercentThreshold. */
#define READY_PERCENT 90

/* ---- counting voters ------------------------------------------------------------------------- */

static bool is_started(const struct member *member)
{
    return member->name[0] != '\0';
}

struct voters {
    size_t count;
    size_t started;   /* that have ever run, and so have a name */
    size_t connected; /* for long enough, this member included */
};

static bool is_connected(const struct server *server, member_id id, mono_ns min_age_ns)
{
    mono_ns since = 0;
    return id == server->machine->member_id || (peers_active_since(server->peers, id, &since) &&
                                                loop_now(server->loop) - since >= min_age_ns);
}

/* Counts the voters other than `excluded`, which may be 0. One with a full disk does not count as connected. */
static struct voters voters_of(const struct server *server, member_id excluded, mono_ns min_age_ns)
{
    const struct member_set *members = server->machine->members;
    struct voters voters = {0};
    for (size_t i = 0; i < member_set_count(members); i++) {
        const struct member *member = member_set_at(members, i);
        if (member->is_learner || member->id == excluded) {
            continue;
        }
        voters.count++;
        voters.started += is_started(member);
        if (server->requests->hooks.is_out_of_space(server, member->id)) {
            continue;
        }
        voters.connected += is_connected(server, member->id, min_age_ns);
    }
    return voters;
}

/* ---- checks ---------------------------------------------------------------------------------- */

static enum status check_addition(const struct server *server, bool is_learner, mono_ns min_age_ns)
{
    struct voters voters = voters_of(server, 0, min_age_ns);
    /* A single member may always add a second, although two cannot have a quorum before that one starts. */
    bool is_single_member = voters.started == 1 && voters.count == 1;
    if (!server->config->strict_reconfig_check) {
        return STATUS_OK;
    }
    if (is_learner) {
        /* Upstream etcd requires all voters to be connected. But a learner does not change the quorum, and adding
         * one is how a dead voter is replaced. */
        return voters.connected >= quorum_size(voters.count) ? STATUS_OK : STATUS_UNHEALTHY;
    }
    if (!is_single_member && voters.started < quorum_size(voters.count + 1)) {
        return STATUS_MEMBER_NOT_ENOUGH_STARTED;
    }
    return voters.count == 1 || voters.connected >= quorum_size(voters.count + 1)
               ? STATUS_OK
               : STATUS_UNHEALTHY;
}

static enum status check_removal(const struct server *server, member_id id, mono_ns min_age_ns)
{
    const struct member *member = member_set_find(server->machine->members, id);
    struct voters all = voters_of(server, 0, min_age_ns);
    struct voters others = voters_of(server, id, min_age_ns);
    if (!server->config->strict_reconfig_check || (member != NULL && member->is_learner)) {
        return STATUS_OK;
    }
    if (others.started < quorum_size(others.count)) {
        return STATUS_MEMBER_NOT_ENOUGH_STARTED;
    }
    if (!is_connected(server, id, 0) || server->requests->hooks.is_out_of_space(server, id)) {
        return STATUS_OK; /* The current quorum already works without this member. */
    }
    /* The member is connected, so the others must have a quorum of the smaller cluster without it. */
    return all.connected >= 1 + quorum_size(all.count - 1) ? STATUS_OK : STATUS_UNHEALTHY;
}

enum status server__may_add(const struct server *server, bool is_learner)
{
    return check_addition(server, is_learner, CONNECTED_NS);
}

enum status server__may_remove(const struct server *server, member_id id)
{
    return check_removal(server, id, CONNECTED_NS);
}

/* Only the leader can allow a promotion, because only it knows the learner's progress. */
enum status server__may_promote(struct server *server, member_id id)
{
    const struct raft *raft = node_raft(server->node);
    struct raft_peer_status learner = {0};
    struct raft_peer_status self = {0};
    struct voters voters = voters_of(server, id, 0);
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
    if (!server->config->strict_reconfig_check) {
        return STATUS_OK;
    }
    if (voters.started + 1 < quorum_size(voters.count + 1)) {
        return STATUS_MEMBER_NOT_ENOUGH_STARTED;
    }
    /* Count the learner toward the new quorum only if it has responded recently. One that is down still has most of
     * the log; upstream promotes it, and may lose the quorum. */
    bool responds = learner.freshness > 0 && is_connected(server, id, 0);
    return voters.connected + responds >= quorum_size(voters.count + 1) ? STATUS_OK
                                                                        : STATUS_LEARNER_NOT_READY;
}

/* Repeats the checks on the leader, but counts connections of any age. The forwarding member has required
 * CONNECTED_NS already, and the leader's connections may be younger than its. */
bool server__admits_forwarded_change(void *ctx, struct slice bytes)
{
    struct server *server = ctx;
    struct raft_conf_change conf;
    enum status status = STATUS_OK;
    if (raft_conf_change_decode(RAFT_ENTRY_CONF_CHANGE, bytes, &conf) != ERR_OK) {
        return true; /* Raft drops it */
    }
    member_id id = conf.changes[0].node_id;
    const struct member *member = member_set_find(server->machine->members, id);
    if (conf.changes[0].type == RAFT_CONF_REMOVE_NODE) {
        status = check_removal(server, id, 0);
    } else if (conf.changes[0].type == RAFT_CONF_ADD_NODE && member == NULL) {
        status = check_addition(server, false, 0);
    } else if (conf.changes[0].type == RAFT_CONF_ADD_NODE && member->is_learner) {
        status = server__may_promote(server, id);
    }
    if (status != STATUS_OK) {
        LOG_WARN(&server->log, "rejecting a forwarded membership change",
                 log_hex("local-member-id", server->machine->member_id),
                 log_hex("requested-member-id", id), log_error(status_row(status)->text));
    }
    return status == STATUS_OK;
}

void server__resume_changes(struct server *server)
{
    const struct list *waiting = requests_in(server, REQUEST_AWAITS_CHANGE);
    while (!list_empty(waiting) && node_takes_change(server->node)) {
        server->requests->hooks.change_members(
            server, CONTAINER_OF(waiting->next, struct server_request, link));
        server__kick(server);
    }
}

bool server__is_ready_to_vote(struct server *server, const struct member *learner)
{
    struct voters voters = voters_of(server, 0, CONNECTED_NS);
    return is_started(learner) && is_connected(server, learner->id, CONNECTED_NS) &&
           voters.connected >= quorum_size(voters.count) &&
           voters.connected + 1 >= quorum_size(voters.count + 1) &&
           server__may_promote(server, learner->id) == STATUS_OK;
}

bool server__has_quorum_without(const struct server *server, member_id id)
{
    struct voters others = voters_of(server, id, CONNECTED_NS);
    /* The others must form a quorum of the current membership. Otherwise the change would wait in the Raft log, and
     * remove the member after it has returned. */
    return others.connected >= quorum_size(voters_of(server, 0, 0).count) &&
           server__may_remove(server, id) == STATUS_OK;
}
