/* Decides whether this member or its leader has left the cluster's history. That takes disks that were reverted
 * to older images: Raft alone never lets committed entries differ.
 *
 * There are two signs: a leader contradicts this member with an entry or its term history (forks.h), or its log is
 * shorter than this member's committed log. Neither shows who is wrong, because that leader may be a deposed one, or
 * may have been elected by voters that have yet to learn of the other writes.
 *
 * The proof is a read index, which a leader grants only after it has committed an entry of its term and a majority
 * has confirmed it:
 *
 *   - After a contradiction, this member stops supporting that leader, and requests a read index from it. If the
 *     leader still gets a majority, this member has diverged. Otherwise the others elect one of their own.
 *   - A read index is never below an entry that was committed before it was requested. If it is, the cluster has
 *     lost that entry.
 *
 * A member that has diverged exits and keeps its data directory.
 *
 * Threads: loop thread only. */
#ifndef SERVER_MEMBER_STATUS_DIVERGENCE_H
#define SERVER_MEMBER_STATUS_DIVERGENCE_H

#include "server/member_status/member_status_priv.h"

/* Returns true if `message` is not for Raft; the caller must then drop it. */
bool divergence_intercepts(struct server *server, const struct raft_message *message);
/* Call it after dropping a leader's `message` that contradicts this member's history. */
void divergence_on_conflict(struct server *server, const struct raft_message *message);
/* Requests a read index from `leader`, whose log seems shorter than this member's committed log. */
void divergence_on_short_log(struct server *server, raft_id leader);

/* Sends a read index request that bypasses Raft, which may follow another leader or none. */
void divergence_request_read_index(struct server *server, raft_id leader, uint64_t context);
bool divergence_is_response(const struct raft_message *message, uint64_t context);

#endif
