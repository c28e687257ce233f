/* Shared by comparison.c, the follower's side of the comparison, and comparison_leader.c. */
#ifndef SERVER_MEMBER_STATUS_COMPARISON_PRIV_H
#define SERVER_MEMBER_STATUS_COMPARISON_PRIV_H

#include "server/member_status/digests.h"

/* The leader's record of one member. */
struct checked_member {
    member_id id;
    mono_ns heard_at;
    struct report report; /* The hash outlasts later reports that have none. */
};

struct comparison_leader {
    raft_term term;
    mono_ns began;          /* when this term was first seen */
    uint64_t check_id;      /* random; 0: no check in this term */
    raft_index check_index; /* the entry at which the members hash their state */
    uint64_t verdict;       /* the majority's hash; 0: none yet */
    bool is_confirmed;      /* The last verdict of this term was the leader's own hash. */
    mono_ns check_began;
    struct checked_member members[RAFT_MEMBERS_MAX];
    size_t member_count;
    struct raft_id_set requests; /* members that have requested the database */
};

/* PENDING: the digests have not been compared yet. UNKNOWN: this member or the leader has no digest. */
enum relation { RELATION_PENDING, RELATION_SAME, RELATION_UNKNOWN, RELATION_DIFFERENT };

/* This member's part in the leader's latest state check. */
enum participation : uint8_t {
    PART_NONE,
    PART_JOINED,  /* It computes, or has, the state hash. */
    PART_REBASED, /* Its hash was the leader's, so it has adopted the leader's digest. */
};

struct comparison_follower {
    raft_term term;
    enum relation relation; /* of this member's digest to the leader's */
    /* A sample (the leader's digest at one entry) waits until that entry is applied. */
    bool has_sample;
    raft_index sample_index;
    uint64_t sample_digest;
    uint64_t check_id; /* the leader's latest state check */
    raft_index check_index;
    enum participation part;
    /* Its hash was the verdict, so a different digest does not hold reads. */
    bool is_in_majority;

    /* A session lasts while the term, the leader's process and the connection to it stay the same. */
    uint64_t incarnation; /* of the leader's process; 0 until the first heartbeat */
    mono_ns connected_at;
    mono_ns session_began;
    raft_index session_commit; /* this member's commit index when the session began */
    /* The session's last heartbeat had a notice, so responses carry a report. */
    bool has_notice;
    /* The leader's history includes `session_commit`, or that cannot be checked. */
    bool is_session_verified;
};

struct comparison {
    struct server *server;
    uint64_t incarnation; /* random; identifies this process to its followers */
    bool is_disputed;     /* Hashes differ, and none has a majority. */
    /* The data is restored or migrated, or its verdict is lost, and no comparison has judged it yet. Only a start
     * sets this. */
    bool needs_verification;
    member_id differing_upstream;
    bool wants_check;        /* This member requests a new state check. */
    bool has_offer;          /* The leader has the majority's data, and this member has not. */
    enum resync_step resync; /* A member that has paused applying joins no check. */
    struct comparison_follower follower;
    struct comparison_leader leader;
    struct metric *disputed_metric;
    struct metric *checks_total;
};

/* Returns true if this member waits for a majority to judge its data. */
static inline bool comparison__needs_verdict(const struct server *server)
{
    return server->member_status->state.data != DATA_SOUND || server->member_status->is_leader_copy;
}

/* comparison.c */
void comparison__set_disputed(struct comparison *comparison, bool is_disputed);

/* comparison_leader.c; only the leader calls these. */
/* Returns false if the members have had time to request a check, and none is in one or has different data. */
bool comparison__expects_verdict(struct comparison *comparison);
/* Advances the current check, and returns the notice for an outgoing heartbeat. */
struct notice comparison__notice(struct comparison *comparison);
void comparison__on_report(struct comparison *comparison, member_id from,
                           const struct report *report);

#endif
