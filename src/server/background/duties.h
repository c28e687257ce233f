/* The duties by name, and their state; private to this directory. */
#ifndef SERVER_DUTY_DUTIES_H
#define SERVER_DUTY_DUTIES_H

#include "server/background/duty.h"

/* Each pointer is opaque outside the file of its duty. */
struct duties {
    struct duty_turns *duty_turns; /* which duty has work in a turn: duties.c */
    struct backpressure *backpressure;
    struct preload *preload; /* NULL unless the database file is being read ahead */
    struct checker *checker; /* NULL: before the start */
    struct compact_hashes *compact_hashes;
    uint64_t compaction_hash_bytes_max; /* tests lower it */
    struct compactor *compactor;        /* NULL: compaction is left to clients */
    struct dialect_choice *dialect_choice;
    struct elections *elections;
    struct health_metrics *health_metrics; /* health_metrics.c */
    struct history *history;
    struct installer *installer;
    struct leaving *leaving;
    struct lease_desk *leases;
    struct links *links;
    struct priorities *priorities;
    struct publisher *publisher;
    struct replicas *replicas;
    struct resync *resync;
    struct root_user *root_user;
    struct roster *roster;
    struct safety_copy *safety_copy;
    struct snapshotter *snapshotter;
    uint64_t log_bytes_max; /* tests lower it */
    struct space *space;
    struct space_quorum *space_quorum;
    struct server_stats *stats; /* NULL: the v2 API is not served */
    struct timekeeper *timekeeper;
    struct transfers *transfers;
    struct upstream_check *upstream_check;
    struct v2_expiry *v2_expiry;
    struct versions *versions;
    struct vitals *vitals; /* verdict.c */
    bool has_new_members;  /* the membership has changed in this turn */
    bool has_new_urls;
    mono_ns dns_fresh_at;   /* connections.c */
    struct list deliveries; /* of snapshots to other members */
};

/* Returns a row of the table, or NULL after the last. Each needs a case in sim/growth. */
const struct duty *duties_at(size_t index);

extern const struct duty backpressure_duty;   /* backpressure.c */
extern const struct duty checker_duty;        /* corruption.c */
extern const struct duty compact_hash_duty;   /* compact_hash.c */
extern const struct duty compactor_duty;      /* compactor.c */
extern const struct duty dialects_duty;       /* dialects.c */
extern const struct duty election_duty;       /* election.c */
extern const struct duty health_metrics_duty; /* health_metrics.c */
extern const struct duty history_duty;        /* history.c */
extern const struct duty lease_duty;          /* leases.c */
extern const struct duty leaving_duty;        /* leaving.c */
extern const struct duty links_duty;          /* links.c */
extern const struct duty peers_duty;          /* connections.c */
extern const struct duty preload_duty;        /* preload.c */
extern const struct duty priority_duty;       /* priority.c */
extern const struct duty publish_duty;        /* publishing.c */
extern const struct duty replicas_duty;       /* replicas.c */
extern const struct duty resync_duty;         /* resync.c */
extern const struct duty root_user_duty;      /* root_user.c */
extern const struct duty roster_duty;         /* roster.c */
extern const struct duty safety_copy_duty;    /* safety_copy.c */
extern const struct duty snapshot_duty;       /* snapshots.c */
extern const struct duty space_duty;          /* space.c */
extern const struct duty space_quorum_duty;   /* space_quorum.c */
extern const struct duty takeover_duty;       /* takeover.c */
extern const struct duty timekeeper_duty;     /* timekeeper.c */
extern const struct duty transfer_duty;       /* transfer.c */
extern const struct duty upstream_check_duty; /* upstream_check.c */
extern const struct duty v2_duty;             /* v2.c */
extern const struct duty v2_stats_duty;       /* v2_stats.c */
extern const struct duty verdict_duty;        /* verdict.c */
extern const struct duty versions_duty;       /* versions.c */

#endif
