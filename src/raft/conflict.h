/* What an invalid message reveals about committed entries that the cluster has lost. Raft alone never causes
 * that: it takes a disk that was rolled back. */
#ifndef RAFT_CONFLICT_H
#define RAFT_CONFLICT_H

#include "raft/raft.h"

/* These are values of raft_invalid.reason, which callers may compare by address. */

/* The leader and this member have committed different entries at the same index. */
extern const char raft_reason_diverged[];
/* A follower has reported a commit index that this leader's log does not reach. */
extern const char raft_reason_follower_ahead[];

#endif
