/* What members of etcd.c add to Raft messages, in fields that upstream etcd ignores. This is the only code that
 * knows where those are; docs/internals/formats/peer.md has the format.
 *
 * Threads: any; the functions hold no state. */
#ifndef PEER_EXTENSIONS_H
#define PEER_EXTENSIONS_H

#include "peer/term_history.h"

/* ---- the comparison of data (server/member_status/comparison.c); a hash of 0 stands for none ------- */

enum notice_flag {
    NOTICE_PRESENT = 1 << 0,
    NOTICE_DIGEST_KNOWN = 1 << 1,
    NOTICE_FENCED = 1 << 2,   /* The leader's data is no reference. */
    NOTICE_DISPUTED = 1 << 3, /* Members differ, and no majority agrees. */
    NOTICE_UNHEARD = 1 << 4,  /* The leader lacks responses of this follower, or of a quorum. */
};

/* The leader sends this in a heartbeat. */
struct notice {
    uint64_t flags;
    uint64_t incarnation; /* The leader's process has chosen this random number. */
    uint64_t last_index;  /* This is the end of the leader's log. */
    uint64_t sample_index;
    uint64_t sample_digest;
    uint64_t check_id; /* The newest state check of this term has this random ID; 0: none. */
    uint64_t check_index;
    uint64_t hash;    /* This is the leader's state hash at `check_index`. */
    uint64_t digest;  /* This is its digest there. */
    uint64_t verdict; /* More than half of the voters have reported this state hash. */
};

enum report_flag {
    REPORT_PRESENT = 1 << 0,
    REPORT_SAME_DIGEST = 1 << 1,
    REPORT_WANTS_CHECK = 1 << 2,
    REPORT_HASHING = 1 << 3,
    REPORT_WANTS_DATABASE = 1 << 4,
    REPORT_FENCED = 1 << 5,
    REPORT_IS_COPY = 1 << 6,
};

/* A follower sends this in its response. */
struct report {
    uint64_t flags;
    uint64_t check_id; /* This is the last check that the follower has heard of. */
    uint64_t hash;
};

/* ---- leader priorities (server/background/members/priority.c) ----------------------------------------- */

#define PEER_HOLD_SECONDS_MAX ((UINT64_C(1) << 23) - 1)

/* An operator has moved leadership, which suspends priorities. */
struct peer_hold {
    uint64_t serial;  /* 0: there has been no hold. */
    uint64_t seconds; /* that remain, rounded up */
    bool is_at_zero;  /* The chosen member has priority 0. */
};

struct peer_health {
    bool can_lead;
    uint64_t unreached; /* 63 bits for voters, by position in the configuration */
};

/* ---- full disks (server/background/space/space_quorum.c) -------------------------------------------- */

enum space_level {
    SPACE_OK,
    SPACE_LOW, /* The disk is full, and the member writes to preallocated space. */
    SPACE_OUT, /* Only the reserve for elections and alarms is left. */
};

struct space_notice {
    uint64_t level;  /* of the quorum */
    uint64_t commit; /* The leader's commit index, unless `out` is empty. */
    uint64_t out[8]; /* The IDs of followers at SPACE_OUT, and then zeros. */
};

/* ---- all of them ------------------------------------------------------------------------------ */

/* Zero means absent. A field counts only for the message types in its comment. */
struct peer_extensions {
    struct notice notice;      /* MsgHeartbeat */
    raft_index stored_by_all;  /* MsgHeartbeat: every member has the log up to here. */
    struct space_notice space; /* MsgHeartbeat */
    uint64_t own_space;        /* MsgHeartbeatResp: enum space_level */
    struct report report;      /* MsgHeartbeatResp */
    struct peer_health health; /* MsgHeartbeatResp */
    bool confirms_history;     /* MsgHeartbeatResp: the follower has the leader's history. */
    struct peer_hold hold;     /* both, and MsgTimeoutNow */
    const struct term_history *history; /* MsgHeartbeat, MsgSnap, MsgVote, MsgPreVote; borrowed */
};

#define PEER_EXTENSION_ENTRIES 4

bool peer_extensions_fit(enum raft_message_type type);
/* Adds them to a message of such a type, which then borrows `entries` until peer_extensions_release(). The receipt in
 * the `index` of a MsgHeartbeatResp also travels as an entry. */
void peer_extensions_put(const struct peer_extensions *extensions, struct raft_message *message,
                         struct raft_entry entries[PEER_EXTENSION_ENTRIES]);
void peer_extensions_release(struct raft_message *message);
/* Moves them out of a message of any type, which leaves what Raft expects. out->history is NULL or `history`.
 * ERR_CORRUPT: the history is invalid and left out; the rest of the result holds. */
FALLIBLE peer_extensions_take(struct raft_message *message, struct term_history *history,
                              struct peer_extensions *out);

/* ---- the context of a MsgProp (server/forwarding.h) ------------------------------------------- */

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

#endif
