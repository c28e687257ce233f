/* Shared by comparison.c, the follower's side of the comparison, and comparison_leader.c. */
#ifndef SERVER_DUTY_COMPARISON_PRIV_H
#define SERVER_DUTY_COMPARISON_PRIV_H

#include "server/background/digests.h"

/* A heartbeat and its response each carry one of the following two structures as the payload of their first entry:
 * little-endian 64-bit words, without the zero words at the end. Unknown words and flags are ignored. Upstream
 * etcd and earlier releases ignore the entry. A state hash of 0 stands for none. */

enum notice_flag {
    NOTICE_PRESENT = 1 << 0,
    NOTICE_DIGEST_KNOWN = 1 << 1,
    NOTICE_FENCED = 1 << 2,   /* The leader's data is no reference. */
    NOTICE_DISPUTED = 1 << 3, /* Members differ, and no majority agrees. */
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

/* The leader's record of one member. */
struct examinee {
    member_id id;
    mono_ns heard_at;
    struct report report; /* The hash outlasts later reports that have none. */
};

struct comparison_leader {
    raft_term term;
    uint64_t check_id;
    raft_index check_index;
    uint64_t verdict;
    bool is_confirmed; /* The last verdict of this term was the leader's own hash. */
    mono_ns check_began;
    struct examinee members[RAFT_MEMBERS_MAX];
    size_t member_count;
    member_id repaired; /* This member was sent a database last. */
    mono_ns repaired_at;
};

enum relation { RELATION_PENDING, RELATION_SAME, RELATION_UNKNOWN, RELATION_DIFFERENT };

struct comparison_follower {
    raft_term term;
    enum relation relation; /* This compares the own digest with the leader's. */
    bool has_sample;        /* The sample waits until its entry is applied. */
    raft_index sample_index;
    uint64_t sample_digest;
    uint64_t check_id;
    bool takes_part; /* The state hash belongs to that check. */
    bool has_rebased;
    bool is_in_majority;

    /* A session lasts while the term, the leader's process and the connection to it stay the same. */
    uint64_t incarnation; /* This is 0 until the first heartbeat. */
    mono_ns connected_at;
    mono_ns session_began;
    raft_index session_commit; /* This member had committed this entry before the session. */
    bool has_heartbeat;
    bool is_verified; /* The leader's history includes that entry, or nothing can tell. */
};

enum standing {
    STANDING_SOUND,
    STANDING_DISSENTING, /* The history differs from the leader's, and no majority has decided. */
    STANDING_OUTVOTED,
};

struct comparison {
    struct server *server;
    uint64_t incarnation;
    /* These two are stored in member/standing, one byte each, so that a restart does not reset them. */
    enum standing standing;
    bool is_copy; /* The database is that of a leader whom no majority has confirmed since. */
    enum standing stored_standing; /* It is in the file, and takes effect when the member starts. */
    struct state_file *file;
    bool is_disputed;
    bool wants_check;
    struct comparison_follower follower;
    struct comparison_leader leader;
    struct metric *outvoted_metric;
    struct metric *disputed_metric;
    struct metric *checks_total;
};

/* comparison.c */
void comparison__set_standing(struct comparison *comparison, enum standing standing);
/* Call it when a majority has this member's hash. */
void comparison__set_confirmed(struct comparison *comparison);
void comparison__set_disputed(struct comparison *comparison, bool is_disputed);

/* comparison_leader.c; only the leader calls these. */
struct notice comparison__notice(struct comparison *comparison);
void comparison__on_report(struct comparison *comparison, member_id from,
                           const struct report *report);

#endif
