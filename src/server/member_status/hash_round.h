/* Every comparison of the members' data is a round: a trigger starts it, the members' hashes are collected,
 * hash_round_count() counts them by the trigger's rule, and the rule's consequence follows. hash_round.c has the table
 * of rules.
 *
 * Two transports collect hashes: heartbeats (comparison_leader.c), and upstream's GET /members/hashkv
 * (server/background/integrity/hash_collector.c).
 *
 * Threads: any; the functions hold no state. */
#ifndef SERVER_MEMBER_STATUS_HASH_ROUND_H
#define SERVER_MEMBER_STATUS_HASH_ROUND_H

#include "raft/types.h"

/* ---- rules ----------------------------------------------------------------------------------- */

enum hash_trigger : uint8_t {
    TRIGGER_DIGEST,     /* the state check, which a different digest requests */
    TRIGGER_STARTUP,    /* InitialCorruptCheck: a member restarts. */
    TRIGGER_TIMER,      /* --corrupt-check-time, on the leader */
    TRIGGER_COMPACTION, /* CompactHashCheck, on the leader */
    TRIGGER_ALARM,      /* A CORRUPT alarm is active. */
    TRIGGER_REPLICA,    /* --corrupt-check-time, on a read replica */
    TRIGGER_UPSTREAM,   /* Another member runs upstream etcd. */
    TRIGGER_COUNT,
};

/* The state that the members hash. Heartbeats carry the first kind of hash, and HashKV returns the others. */
enum hash_point : uint8_t {
    AT_ENTRY,         /* an entry that the leader names */
    AT_OWN_REVISION,  /* this member's newest revision */
    AT_COMPACTION,    /* the revision of a compaction, whose hash this member has stored */
    AT_EACH_NEWEST,   /* each member's newest revision */
    AT_PEER_REVISION, /* the newest revision of one other member; the rest take no part */
};

/* The members of whom more than half decide which hash is right. A silent one counts against every hash. */
enum hash_majority : uint8_t {
    MAJORITY_NONE,       /* This member's hash is the reference. */
    MAJORITY_OF_MEMBERS, /* all in the round, including learners */
    MAJORITY_OF_VOTERS,  /* the configured voters */
};

enum hash_consequence : uint8_t {
    CONSEQUENCE_FENCE, /* The majority's hash is the verdict, by which each member judges itself. */
    CONSEQUENCE_EXIT,  /* This member exits on any difference. */
    CONSEQUENCE_ALARM_FIRST, /* The first blamed member gets a CORRUPT alarm. */
    CONSEQUENCE_ALARM_ALL, /* Each blamed member gets one; without a majority, the member ID 0 does. */
    CONSEQUENCE_STATE_CHECK, /* Unless it has the majority's hash, a member that differs causes TRIGGER_DIGEST. */
    CONSEQUENCE_REPORT, /* A repeated difference shows in the log, the status and a metric. */
};

struct hash_rule {
    enum hash_point point;
    /* The round ends with an own hash after a read index. This member then has all that the others had, so one that is
     * ahead of it differs. */
    bool uses_read_index;
    enum hash_majority majority;
    bool discounts_copies;     /* A copy of a leader's database counts only if all agree. */
    bool needs_settled_voters; /* A joint configuration has no majority. */
    enum hash_consequence consequence;
};

const struct hash_rule *hash_rule_of(enum hash_trigger trigger);

/* ---- rounds ---------------------------------------------------------------------------------- */

/* Two hashes are comparable if they have the same `hash_revision` and `compact_revision`. The revisions are 0 for
 * AT_ENTRY, whose hash covers them. */
struct member_hash {
    raft_id member;
    bool has_hash; /* false: the member has not responded, or lacks the state */
    bool is_copy;  /* Its database came from a leader, and no majority has confirmed it. */
    uint64_t hash;
    int64_t hash_revision;
    int64_t compact_revision;
    int64_t revision; /* the member's newest */
};

/* No member occurs twice among `own` and `others`. */
struct hash_round {
    enum hash_trigger trigger;
    struct member_hash own;
    struct member_hash own_later; /* after the read index, if the rule uses one */
    struct member_hash others[RAFT_MEMBERS_MAX];
    size_t count; /* of `others` */
};

/* How another member's hash relates to this member's. The last three are differences. */
enum hash_vote : uint8_t {
    VOTE_SILENT,
    VOTE_INCOMPARABLE,
    VOTE_SAME,
    VOTE_OTHER_HASH, /* also any hash while this member has none */
    VOTE_LATER_REVISION,
    VOTE_LATER_COMPACTION,
};

struct hash_tally {
    enum hash_vote votes[RAFT_MEMBERS_MAX]; /* by position in `others` */
    size_t silent;
    size_t agreeing;
    size_t differing;
    bool has_own_changed; /* This member's two hashes of one state differ. */
    bool has_majority;
    bool is_own_in_majority;
    uint64_t majority_hash; /* 0 without a majority */
    /* The members that differ from the majority, or from the reference: this one first, then in the round's order. */
    raft_id blamed[RAFT_MEMBERS_MAX + 1];
    size_t blamed_count;
};

struct hash_tally hash_round_count(const struct hash_round *round,
                                   const struct raft_conf_state *configuration);

#endif
