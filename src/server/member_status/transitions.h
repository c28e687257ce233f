/* What a member may do, as a pure function of the evidence that it has seen. docs/reference/reliability.md has the
 * diagram.
 *
 * A member is in one phase of its life, its data has one verdict, and its service has one level. A piece of evidence
 * changes at most one of the three, and the member may do what all of them permit.
 *
 * Threads: any; the functions hold no state. */
#ifndef SERVER_MEMBER_STATUS_TRANSITIONS_H
#define SERVER_MEMBER_STATUS_TRANSITIONS_H

#include "config/config.h"

enum member_phase {
    PHASE_REPLAYING, /* Its disk has a newer membership than it has applied. */
    PHASE_MARKED,    /* It has exited as rolled back, and checks whether the cluster was, too. */
    PHASE_ACTIVE,
    PHASE_REMOVED,
    /* In the next three phases, the member exits. */
    PHASE_ROLLED_BACK, /* Its disk has lost entries that it had acknowledged. */
    PHASE_DIVERGED,    /* It has committed entries that the majority lacks. */
    PHASE_SUPERSEDED,  /* The hosts of --join serve another cluster. */
    PHASE_COUNT,
};

/* member/standing stores the first three by these numbers. */
enum data_verdict {
    DATA_SOUND,      /* No difference from other members is known. */
    DATA_DISSENTING, /* The history differs from the leader's, and no majority has decided. */
    DATA_OUTVOTED,   /* A majority of the voters has other data. */
    DATA_UNVERIFIED, /* The stored verdict is lost. */
    DATA_COUNT,
};

enum service_level {
    SERVICE_NORMAL,
    SERVICE_DELAYED, /* It may be failing, or the cluster is electing a leader. */
    SERVICE_CUT_OFF, /* It has no contact with a leader or a quorum. */
    SERVICE_STALLED, /* Its WAL disk holds it back. */
    SERVICE_BEHIND,  /* It lags behind the cluster for another reason. */
    SERVICE_COUNT,
};

enum evidence {
    EVIDENCE_REPLAYED,
    EVIDENCE_MARK,             /* It has replayed, and has the file member/rolled-back. */
    EVIDENCE_CLUSTER_REVERTED, /* A majority follows a leader that lacks the lost entry too. */
    EVIDENCE_REMOVAL,
    EVIDENCE_LOST_ENTRIES,  /* The disk is older than what this member has done. */
    EVIDENCE_CONTRADICTED,  /* A majority follows a leader that lacks its committed entries. */
    EVIDENCE_OTHER_CLUSTER, /* The hosts of --join serve another cluster instead of this one. */
    /* Evidence that changes the verdict on the data. */
    EVIDENCE_VERDICT_LOST,
    EVIDENCE_UNLIKE_LEADER,
    EVIDENCE_LIKE_LEADER,
    EVIDENCE_UNLIKE_MAJORITY,
    EVIDENCE_LIKE_MAJORITY,
    EVIDENCE_NEW_DATA, /* A leader has sent it, or an operator has chosen it. */
    /* Evidence that changes the service level. */
    EVIDENCE_PROGRESS,
    EVIDENCE_DELAY,
    EVIDENCE_ELECTION, /* A quorum that it reaches has no leader either. */
    EVIDENCE_ISOLATION,
    EVIDENCE_STALL,
    EVIDENCE_LAG,
    EVIDENCE_COUNT,
};

enum permission {
    MAY_RUN = 1 << 0,      /* It applies entries. Without this, it exits. */
    MAY_VOTE = 1 << 1,     /* It dials its peers, and exchanges Raft messages with them. */
    MAY_CAMPAIGN = 1 << 2, /* Without MAY_LEAD, only when the others elect nobody. */
    MAY_LEAD = 1 << 3,
    MAY_PUBLISH = 1 << 4, /* It publishes its name and client URLs to the cluster. */
    /* It exposes data to clients and in snapshots. Without this, it is fenced. */
    MAY_SHOW_DATA = 1 << 5,
    MAY_RESYNC = 1 << 6,  /* It replaces its database with the leader's. */
    MAY_PROPOSE = 1 << 7, /* Without this, new writes wait here, where they can still be refused. */
    MAY_SERVE = 1 << 8,   /* Without this, it sends clients to other members. */
};

/* Zero is the state at the start of a process. */
struct member_state {
    enum member_phase phase;
    enum data_verdict data;
    enum service_level service;
};

struct member_state member_state_next(struct member_state state, enum evidence evidence);
/* Returns a set of `enum permission`. */
unsigned member_state_permits(struct member_state state, enum config_inconsistency action);

#endif
