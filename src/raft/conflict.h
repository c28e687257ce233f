/* Reasons for an invalid message which show that the cluster has lost committed entries. Raft alone never causes that;
 * it takes a disk that was rolled back. */
#ifndef RAFT_CONFLICT_H
#define RAFT_CONFLICT_H

#include "raft/raft.h"

/* Values of raft_invalid.reason, which callers may compare by address. */

/* A leader has a different entry at an index that this member has committed. A deposed leader can cause this
 * without any fault, because raft__learn_commit() takes a commit index from a later term without entering it. */
extern const char raft_reason_conflict[];
/* A follower has reported a commit index that this leader's log does not reach. */
extern const char raft_reason_follower_ahead[];

#endif
