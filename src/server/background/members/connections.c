/* Keeps the peer connections in line with the applied membership, once WAL replay has made that current.
 *
 * Also delays readiness after a start while peers may have a stale DNS record for this member. If it advertises a host
 * name, it is not ready while a voter that it can dial has not dialed back, for at most DNS_CACHE_NS. */
#include "server/background/tasks.h"

#include "bootstrap/joining.h"
#include "server/background/members/members.h"

/* Twice the time for which Kubernetes caches a DNS record. After that, a one-way link no longer delays readiness. */
#define DNS_CACHE_NS (60 * NS_PER_SEC)

void server__connect(struct server *server, const struct member_set *members)
{
    struct raft_id_set *connected = &server->connected;
    /* Allow group commit only in a single-member cluster, because it would delay the other members' commits. */
    wal_gather(node_wal(server->node), member_set_count(members) <= 1);
    for (size_t i = 0; i < member_set_count(members); i++) {
        const struct member *member = member_set_at(members, i);
        const char *const *urls = (const char *const *)(const void *)member->peer_urls.urls;
        if (member->peer_urls.count == 0) {
            continue;
        }
        if (member->id == server->machine->member_id) {
            peers_own_urls(server->peers, urls, member->peer_urls.count);
            continue;
        }
        if (!raft_id_set_has(connected, member->id)) {
            peers_add(server->peers, member->id, urls, member->peer_urls.count);
            (void)raft_id_set_add(connected, member->id);
        } else if (server->tasks->has_new_urls) {
            peers_update(server->peers, member->id, urls, member->peer_urls.count);
        }
    }
}

/* Returns true until a joining member has applied its own addition. It applies the Raft log from the beginning, or
 * from an old snapshot, so until then the member list that it received when it joined is newer: URLs may have
 * changed since, and the leader may have been added later. */
static bool is_catching_up(const struct server *server)
{
    const struct machine *machine = server->machine;
    return server->options.joined != NULL &&
           member_set_find(machine->members, machine->member_id) == NULL;
}

/* Connects to new members, and disconnects from removed ones. */
static void turn(struct server *server)
{
    const struct member_set *members = server->machine->members;
    struct raft_id_set *connected = &server->connected;
    if (!server->tasks->has_new_members || !member_status_may(server, MAY_VOTE)) {
        return;
    }
    if (is_catching_up(server)) {
        server__connect(server, server->options.joined->members);
        server->tasks->has_new_members = false;
        return;
    }
    server__connect(server, members);
    server->tasks->has_new_members = false;
    server->tasks->has_new_urls = false;
    for (size_t i = connected->count; i-- > 0;) {
        raft_id id = connected->ids[i];
        if (member_set_find(members, id) == NULL) {
            peers_remove(server->peers, id);
            raft_id_set_remove(connected, id);
        }
    }
    peers_drop_removed(server->peers);
}

void server__members_changed(struct server *server, bool has_new_urls)
{
    server->tasks->has_new_members = true;
    server->tasks->has_new_urls |= has_new_urls;
}

/* Starts the wait if an advertised peer URL has a host name that is neither an IP address nor the loopback. */
static void begin_dns_wait(struct server *server)
{
    const struct url_list *urls = &server->config->initial_advertise_peer_urls;
    for (size_t i = 0; i < urls->count; i++) {
        const char *host = urls->items[i].hostname;
        if (ip_parse(slice_str(host), NULL) == 0 && !config_is_loopback(host)) {
            server->tasks->dns_fresh_at = env_now_mono(server->options.env) + DNS_CACHE_NS;
        }
    }
}

/* Returns true if another voter has not connected to this member. With `only_reachable`, only voters that this
 * member has dialed count. */
static bool lacks_incoming_voter(const struct server *server, bool only_reachable)
{
    const struct raft_id_set *voters = &server->machine->conf_state.voters;
    for (size_t i = 0; i < voters->count; i++) {
        struct peer_streams streams = peers_streams(server->peers, voters->ids[i]);
        if (voters->ids[i] != server->machine->member_id && !streams.is_accepted &&
            (streams.is_dialed || !only_reachable)) {
            return true;
        }
    }
    return false;
}

/* A member with a new address works through its outgoing connections alone. But two such members cannot reach each
 * other, so a rolling restart must not continue yet. */
bool server__awaits_dns(const struct server *server)
{
    return loop_now(server->loop) < server->tasks->dns_fresh_at &&
           lacks_incoming_voter(server, true);
}

/* Ends the wait early once every voter has connected. */
static void end_dns_wait(struct server *server)
{
    if (loop_now(server->loop) < server->tasks->dns_fresh_at && server->has_published &&
        !lacks_incoming_voter(server, false)) {
        server->tasks->dns_fresh_at = 0;
    }
}

const struct background_task peers_task = {
    .load = begin_dns_wait, .turn = turn, .tick = end_dns_wait};
