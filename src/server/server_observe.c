/* Read-only accessors for a member's state (server.h, "observers"). */
#include "server/server_priv.h"

bool server_is_defragmenting(const struct server *server)
{
    return backend_is_defragmenting(server->machine->backend);
}

struct peers *server_peers(struct server *server)
{
    return server->peers;
}

uint64_t server_member_id(const struct server *server)
{
    return server->machine->member_id;
}

uint64_t server_cluster_id(const struct server *server)
{
    return server->machine->cluster_id;
}

uint64_t server_commit_index(const struct server *server)
{
    struct raft_status raft;
    raft_status(node_raft(server->node), &raft);
    return raft.hard_state.commit;
}

const struct member_set *server_members(const struct server *server)
{
    return server->machine->members;
}

struct reply_header server_header(const struct server *server)
{
    return apply_header(server->machine->apply);
}

uint64_t server_leader(const struct server *server)
{
    return server->leader;
}

uint64_t server_leaderless_ns(const struct server *server)
{
    return server->leader == RAFT_NONE && server->has_published
               ? loop_now(server->loop) - server->leaderless_since
               : 0;
}

bool server_lacks_leader(const struct server *server)
{
    return server_leaderless_ns(server) >= server__election_ns(server);
}

bool server_is_learner(const struct server *server)
{
    const struct member *self =
        member_set_find(server->machine->members, server->machine->member_id);
    return self != NULL && self->is_learner && !member_is_replica(self);
}

size_t server_alarm_count(const struct server *server)
{
    return alarms_count(server->machine->alarms);
}

int32_t server_alarm_at(const struct server *server, size_t at, uint64_t *member_out)
{
    struct alarm alarm = alarms_at(server->machine->alarms, at);
    *member_out = alarm.member_id;
    return alarm.type;
}

const struct config *server_config(const struct server *server)
{
    return server->config;
}

const struct log *server_log(const struct server *server)
{
    return &server->log;
}

/* Returns true if the connection to this peer is active. */
bool server__reaches(void *ctx, raft_id leader)
{
    const struct server *server = ctx;
    mono_ns since = 0;
    return peers_active_since(server->peers, leader, &since);
}

bool server__has_active_peer(const struct server *server)
{
    mono_ns since = 0;
    for (size_t i = 0; i < server->connected.count; i++) {
        raft_id id = server->connected.ids[i];
        if (!server__is_replica(server, id) && peers_active_since(server->peers, id, &since)) {
            return true;
        }
    }
    return false;
}

/* The ID of a read replica has a recognizable form, which decides while the member is not in the applied membership. */
bool server__is_replica(const struct server *server, member_id id)
{
    if (!replica_id_matches(id)) {
        return false;
    }
    const struct member *member = member_set_find(server->machine->members, id);
    return member == NULL || member_is_replica(member);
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

uint64_t server_auth_revision(const struct server *server)
{
    return auth_revision(server->machine->auth);
}

struct machine *server_machine(struct server *server)
{
    return server->machine;
}
