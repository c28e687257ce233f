/* Keeps this member's term history (peer/term_history.h), and compares it with that of every candidate and leader.
 *
 * The history describes this member's own log, and is stored in member/terms. It travels as an extra entry of
 * vote requests, snapshots and heartbeats, which upstream etcd and earlier releases ignore. If the two conflict:
 *
 *   - A candidate gets no vote. A write is on a majority, so no member of a discarded history can win once that
 *     majority knows the write to be committed.
 *   - A leader is not followed. Its read index then shows who has the majority (divergence.h).
 *
 * With --on-inconsistency=report the conflict is only reported, and a database that a snapshot replaces is kept.
 *
 * Threads: loop thread only. */
#ifndef SERVER_BACKGROUND_FORKS_H
#define SERVER_BACKGROUND_FORKS_H

#include "server/server_priv.h"

/* Returns true if `message` is to carry *entry_out, whose payload the caller must release. */
bool forks_annotate(struct server *server, const struct raft_message *message,
                    struct raft_entry *entry_out);
/* Call it for every incoming message before Raft gets it. Returns true if the sender's history conflicts with this
 * member's; the caller must then drop the message. */
bool forks_reject(struct server *server, const struct raft_message *message);
/* Returns true if this member has committed entries with another leader since its start, and the sender of
 * `heartbeat` has not shown that it has them. */
bool forks_doubt_leader(const struct server *server, const struct raft_message *heartbeat);
/* Returns true if this member has followed a leader of a conflicting history. */
bool forks_has_crossed(const struct server *server);
/* Call it when another member's database has replaced this one's. */
void forks_on_install(struct server *server);

#endif
