/* Background tasks for membership, peer connections and leadership.
 *
 * Threads: loop thread only. */
#ifndef SERVER_BACKGROUND_MEMBERS_H
#define SERVER_BACKGROUND_MEMBERS_H

#include "peer/extensions.h"
#include "server/server_priv.h"

/* ---- connections to other members: connections.c --------------------------------------------- */

/* Connects to those of `members` that are new. */
void server__connect(struct server *server, const struct member_set *members);
/* Returns true while a voter may still resolve this member's name to the address that it had before its start. */
bool server__awaits_dns(const struct server *server);
/* Call it when the membership has changed. The connections follow in this turn. */
void server__members_changed(struct server *server, bool has_new_urls);

/* ---- this member's removal: leaving.c --------------------------------------------------------- */

/* peers_hooks.removed; `ctx` is the server. */
void leaving_on_report(void *ctx, raft_id reporter);

/* ---- this member among the others: publishing.c, transfer.c ----------------------------------- */

/* Call it before applying each entry, until this member has published. */
void server__check_publish_entry(struct server *server, const struct raft_entry *entry);
void server__published(void *ctx, member_id id); /* machine_hooks.published */
/* Call it after installing a snapshot, which may contain the entry that this member waits to apply. */
void server__publish_after_snapshot(struct server *server);
/* REQUEST_MOVE_LEADER */
void server__move_leader(struct server *server, struct server_request *request);
/* Transfers leadership away, if this member has it. Call it when the member is unfit to lead. */
void server__yield(struct server *server);
/* Starts a leadership transfer to the voter `target`. */
void server__transfer(struct server *server, raft_id target);
/* Returns true once server_hand_over() has been called, which precedes a stop. */
bool server__is_handing_over(const struct server *server);

/* ---- the leader's view of all links: links.c -------------------------------------------------- */

/* Returns a member that reaches member `id`, or RAFT_NONE. The leader is preferred. */
member_id links_find_reacher(const struct server *server, member_id id);
/* Returns true if a quorum of the voters responds to this leader and has caught up. */
bool links_has_quorum(const struct server *server);
/* Fails with ERR_AGAIN and the reason unless the learner has caught up, has streams to and from every healthy
 * voter, and does not reduce the failure tolerance as a voter. */
FALLIBLE links_check_promotion(const struct server *server, member_id id, struct errbuf *why);

/* ---- automatic membership changes: roster.c --------------------------------------------------- */

/* Returns true, on the leader, if the learner may be promoted automatically. Otherwise it logs the reason and
 * leaves it in `why`. */
bool roster_allows_promotion(struct server *server, const struct member *learner,
                             struct errbuf *why);
/* Checks whether an automatic removal is allowed. STATUS_NOT_LEADER means that the leader has to decide. A refusal
 * is explained in request->text. */
enum status roster_check_removal(struct server *server, struct server_request *request,
                                 member_id id);
/* Call it for every message from a peer: a vote request proves that its sender runs. */
void roster_note_message(struct server *server, const struct raft_message *message);
/* Counts a proposed membership change if it is a replacement by --join. */
void roster_note_proposal(struct server *server, const struct server_request *request);

/* ---- --leader-priority: priority.c ----------------------------------------------------------- */

/* Leader priority (docs/deployment/leader-priority.md): the leader hands over to a healthy voter with a higher
 * --leader-priority.
 *
 * Priorities only start ordinary leadership transfers and postpone campaigns. They never influence
 * a vote, so they cannot affect safety or keep the only eligible member from winning. */

/* Returns a voter's priority, which is the same for all while priorities are not in effect. */
uint64_t priority_in_effect(const struct server *server, member_id id);
/* Returns false if this member was unfit to lead at its last tick: fenced, stalled, lagging or short of space. */
bool priority_can_lead(const struct server *server);
/* Write and read the peer message extensions for member health and for the --move-leader-hold. */
void priority_write(const struct server *server, raft_id to, struct peer_extensions *extensions);
void priority_read(struct server *server, const struct raft_message *message,
                   const struct peer_extensions *extensions);

/* Suspends priorities for --move-leader-hold, because an operator moves leadership to `target`. */
void priority_hold(struct server *server, member_id target);

/* Returns the voter that this member proposes as the next leader, or RAFT_NONE. A follower proposes itself,
 * unless it is no voter or reaches one with a higher priority. */
raft_id priority_successor(struct server *server);

/* Implements node_hooks.rank. Returns the same for all members unless their priorities differ. */
uint64_t priority_rank(void *ctx, raft_id member);

/* ---- read replicas: replicas.c --------------------------------------------------------------- */

/* Read replicas (docs/deployment/read-replicas.md): learners that serve clients and are never promoted.
 *
 * A replica handles requests like any follower. This module keeps replicas from burdening the voters,
 * and keeps them apart from members that would treat them as ordinary learners: those of upstream
 * etcd, called unsupported members here. */

/* Returns STATUS_OK if every member is known to support replicas. Otherwise request->text names one
 * that is not. */
enum status replicas_may_add(const struct server *server, struct server_request *request);
/* Encodes the context of the ConfChange that adds `member`, whatever its role. */
void replicas_encode_addition(const struct server *server, const struct member *member,
                              struct buf *out);

/* Returns true if this member is a replica and must ignore the message, which leaves it without a leader:
 *
 *   - The sender is unsupported. A leader promotes only a learner that has acknowledged its log, so an
 *     unsupported one can never promote a replica.
 *   - The disk is full. No alarm stops the cluster's writes, which would exhaust the WAL's reserve. */
bool replicas_ignores_message(const struct server *server, const struct raft_message *message);
/* Returns true if this outgoing heartbeat or MsgSnap is for a replica and must not be sent now. Raft
 * is later made to repeat a MsgSnap. */
bool replicas_withholds_message(struct server *server, const struct raft_message *message);

#endif
