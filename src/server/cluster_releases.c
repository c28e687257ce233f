#include "server/cluster_releases.h"

#include "server/server_priv.h"

static bool is_older(struct peer_release a, struct peer_release b)
{
    int order = version_cmp(a.version, b.version);
    return order != 0 ? order < 0 : a.patch < b.patch;
}

/* Merges the peer's release into the summary. Adding a peer twice changes nothing. */
static void add_peer(struct cluster_releases *summary, const struct server *server, raft_id id)
{
    if (id == RAFT_NONE || id == server->machine->member_id) {
        return;
    }
    struct peer_release release = peers_release(server->peers, id);
    if (release.family == PEER_UPSTREAM) {
        summary->oldest =
            summary->has_upstream && is_older(summary->oldest, release) ? summary->oldest : release;
        summary->newest = is_older(release, summary->newest) ? summary->newest : release;
        summary->has_upstream = true;
    }
    summary->has_refused |= release.family == PEER_REFUSED;
    if (!replica_id_matches(id)) {
        /* The peer is no read replica, so it could run any release. The record of its release is only current while
         * this member has a dialed connection to it. */
        summary->has_unidentified |=
            release.family == PEER_UNIDENTIFIED || release.family == PEER_REFUSED;
        summary->may_have_upstream |= !peers_streams(server->peers, id).is_dialed;
    }
}

struct cluster_releases cluster_releases_of(const struct server *server)
{
    const struct machine *machine = server->machine;
    /* Use the applied membership if it includes this member. Until a new member has applied its own addition, use
     * the list that it got when it joined, which may be NULL. */
    const struct member_set *members = member_set_find(machine->members, machine->member_id) != NULL
                                           ? machine->members
                                           : machine->options.joined_members;
    struct cluster_releases summary = {0};
    for (size_t i = 0; members != NULL && i < member_set_count(members); i++) {
        add_peer(&summary, server, member_set_at(members, i)->id);
    }
    for (size_t i = 0; i < server->connected.count; i++) {
        add_peer(&summary, server, server->connected.ids[i]);
    }
    add_peer(&summary, server, server->leader);
    summary.may_have_upstream |= summary.has_upstream || summary.has_unidentified;
    summary.is_complete = members != NULL && !summary.has_unidentified;
    return summary;
}
