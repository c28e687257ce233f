/* Keeps the writes that a follower forwards in order, across leader changes and reconnects.
 *
 * Raft lets any member relay a MsgProp to the current leader, and messages on different connections
 * overtake each other. A write whose client has given up could then be appended after that client's
 * next write. So the follower, called the origin, stamps each MsgProp of its clients:
 *
 *   1. Only the leader of the stamp's term appends the entries, and only if it has admitted no later
 *      message of that origin. Raft keeps the order from there on.
 *   2. Any other receiver returns the entries to the origin, which proves that they were not appended.
 *      Only the origin knows whether their clients still wait, and proposes those entries again. So a
 *      leadership transfer fails no write.
 *
 * Compatibility: upstream etcd ignores the stamp, and sends none. A message without a stamp is handled as
 * Raft specifies.
 *
 * Threads: loop thread only. */
#ifndef SERVER_FORWARDING_H
#define SERVER_FORWARDING_H

#include "peer/extensions.h"

/* The last message that a leader has admitted from each origin. Zero-initialize it. */
struct forward_order {
    raft_term term;
    size_t count;
    struct forward_stamp last[RAFT_MEMBERS_MAX];
};

/* Applies rule 1 to a stamp of kind FORWARD_PROPOSED. `leading_term` is the term in which this member
 * leads, or 0. If the result is false, *stamp has become the stamp to return the entries with. */
bool forward_order_admit(struct forward_order *order, raft_term leading_term,
                         struct forward_stamp *stamp);

#endif
