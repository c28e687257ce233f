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
 * The stamp is the message's context: a byte for the kind, then origin, term and sequence as big-endian
 * 64-bit integers. Compatibility: upstream etcd ignores the context of a MsgProp, and sends none. A
 * message without a stamp is handled as Raft specifies.
 *
 * Threads: loop thread only. */
#ifndef SERVER_FORWARDING_H
#define SERVER_FORWARDING_H

#include "raft/types.h"

#define FORWARD_STAMP_LEN 25

enum forward_kind {
    FORWARD_PROPOSED = 1,
    FORWARD_NOT_LEADER, /* returned: the receiver does not lead in the stamp's term */
    FORWARD_OVERTAKEN,  /* returned: `sequence` is that of a message that was admitted before */
};

struct forward_stamp {
    enum forward_kind kind;
    raft_id origin;
    raft_term term;    /* the origin's, when it sent the message */
    uint64_t sequence; /* increases with each message of the origin */
};

/* The result borrows `out`. */
struct slice forward_stamp_encode(const struct forward_stamp *stamp,
                                  uint8_t out[FORWARD_STAMP_LEN]);
/* Returns false if `context` is no stamp. */
bool forward_stamp_decode(struct slice context, struct forward_stamp *out);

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
