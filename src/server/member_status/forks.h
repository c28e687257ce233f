/* Keeps this member's term history (peer/term_history.h), and compares it with that of every candidate and leader.
 *
 * The history describes this member's own log, and is stored in member/terms. It travels as an extra entry of
 * vote requests, snapshots and heartbeats, which upstream etcd ignores. If the two conflict:
 *
 *   - A candidate gets no vote. A write is on a majority, so no member of a discarded history can win once that
 *     majority knows the write to be committed.
 *   - A leader is not followed. Its read index then shows who has the majority (divergence.h).
 *
 * An upstream leader sends no history, so Raft compares the content of its entries with the committed ones instead.
 *
 * With --on-inconsistency=report a conflict is only reported, and a database that a snapshot replaces is kept.
 *
 * Threads: loop thread only. */
#ifndef SERVER_MEMBER_STATUS_FORKS_H
#define SERVER_MEMBER_STATUS_FORKS_H

#include "server/member_status/member_status_priv.h"

void forks_write(struct server *server, const struct raft_message *message,
                 struct peer_extensions *extensions);
/* Returns true if the sender's history conflicts with this member's; the caller must then drop the message. */
bool forks_reject(struct server *server, const struct raft_message *message,
                  const struct peer_extensions *extensions);
/* Returns true if this member has committed entries with another leader since its start, and the sender of
 * `heartbeat` has not shown that it has them. */
bool forks_leader_may_lack_commits(const struct server *server,
                                   const struct raft_message *heartbeat);
/* The next two return the fields of `struct member_status`. */
bool forks_followed_conflicting_leader(const struct server *server);
enum data_origin forks_data_origin(const struct server *server);
/* Call it when another member's database has replaced this one's. */
void forks_on_install(struct server *server);

#endif
