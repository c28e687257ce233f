/* What a member may do, as a pure function of the evidence that it has seen. docs/reference/reliability.md has the
 * diagram.
 *
 * A member is in one phase of its life, its data has one verdict, and its service has one level. A piece of evidence
 * changes at most one of the three, and the member may do what all of them permit.
 *
 * Evidence is an event, whose effect lasts until other evidence. A finding is a condition that can end with nothing
 * but time or an applied entry, so it is never stored: its detector evaluates it whenever the status is needed.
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

enum finding : unsigned {
    /* Findings of comparison.c. */
    FINDING_DISPUTE = 1 << 0,      /* Hashes differ, and none has a majority. */
    FINDING_OTHER_DIGEST = 1 << 1, /* Its digest differs from the leader's. */
    /* Its history may not be the leader's: the digests differ, or are not compared yet. */
    FINDING_DOUBTFUL_HISTORY = 1 << 2,
    /* Its data awaits a first comparison, as after a restore or a migration, and the leader can make one. */
    FINDING_UNVERIFIED = 1 << 3,
    FINDING_IN_CHECK = 1 << 4, /* A state check covers the applied entries, or it leads. */
    /* Findings of vitals.c. */
    FINDING_UNPUBLISHED = 1 << 5,
    FINDING_NO_CONTACT = 1 << 6,
    FINDING_NO_COMMITS = 1 << 7,
    FINDING_NO_APPLIES = 1 << 8,
    FINDING_DISK_FULL = 1 << 9,
    /* The cluster continues without it, because its disk was full. */
    FINDING_LEFT_BEHIND = 1 << 10,
    FINDING_QUORUM_FULL = 1 << 11,
    FINDING_WAL_STALLED = 1 << 12,
    FINDING_DATABASE_STALLED = 1 << 13,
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
    MAY_INSTALL = 1 << 9, /* It installs a Raft snapshot. Without this, it exits instead. */
    /* Findings can withdraw the next two. */
    MAY_USE_READ_INDEX = 1 << 10, /* Without this, linearizable reads wait. */
    /* Without this, safety_copy.c copies its data before the others' entries change it. */
    MAY_OVERWRITE = 1 << 11,
};

/* Zero is the state at the start of a process. */
struct member_state {
    enum member_phase phase;
    enum data_verdict data;
    enum service_level service;
};

/* How far the comparison of this member's data with the others' has come. */
enum comparison_status {
    COMPARISON_NOT_NEEDED, /* The data is trusted, or the leader runs upstream etcd and cannot compare it. */
    /* The next three states describe unverified data, as after a restore or a migration. */
    COMPARISON_NOT_STARTED,  /* No check covers the applied entries yet. */
    COMPARISON_RUNNING,      /* A check covers them, or this member leads. */
    COMPARISON_NO_MAJORITY,  /* Members differ, and no hash has a majority. */
    COMPARISON_DATA_DIFFERS, /* The data differs from the majority's, or else from the leader's. */
};

/* Where this member's data comes from. It is ORIGIN_RESTORE after a restore, and ORIGIN_UNKNOWN after another start
 * without a term history, such as a migration, until the member has applied a new entry of a leader. */
enum data_origin { ORIGIN_CLUSTER, ORIGIN_RESTORE, ORIGIN_UNKNOWN };

/* All that is known of a member at one moment. Its strings are static, and nullptr if there is nothing to report. */
struct member_status {
    /* The detectors supply the fields of this group. */
    struct member_state state;
    unsigned findings; /* a set of `enum finding` */
    enum data_origin origin;
    bool began_forced; /* No election had followed a forced new cluster when the process started. */
    bool is_leader_copy;              /* Its database is an unconfirmed copy of a leader's. */
    bool followed_conflicting_leader; /* That leader's history conflicts with this member's. */
    /* Since its start, it has neither caught up with a leader nor found that there is none. */
    bool is_catching_up;
    uint64_t differing_upstream; /* an upstream member that has other keys, or 0 */
    const char *refusal;         /* why it sends clients to other members */

    /* member_status_conclude() derives the rest. */
    enum comparison_status comparison;
    const char *inconsistency;
    bool suspects_difference; /* Its data is known or suspected to differ from the leader's. */
    /* The probes, Status, the failure tolerance and the metrics all report this health. */
    const char *progress_fault; /* why it has no leader, or entries are not committed and applied */
    const char *service_fault;  /* why it accepts no clients */
    /* why its disks accept no writes, so that it does not count toward the quorum */
    const char *storage_fault;
    const char *fault; /* the one of the three that is closest to the cause */
};

struct member_state member_state_next(struct member_state state, enum evidence evidence);
/* Returns true if a comparison has found that the data differs from the majority's or the leader's. */
bool member_state_differs(struct member_state state);
/* Returns a set of `enum permission`. */
unsigned member_state_permits(struct member_state state, enum config_inconsistency action);
/* Returns the set of `enum permission` that a member with these findings lacks in any state. */
unsigned member_findings_deny(unsigned findings, enum config_inconsistency action);
void member_status_conclude(struct member_status *status, enum config_inconsistency action);

#endif
