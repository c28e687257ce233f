/* Declares the background tasks and their state. Private to this directory. */
#ifndef SERVER_BACKGROUND_TASKS_H
#define SERVER_BACKGROUND_TASKS_H

#include "server/background/background.h"

/* Each pointer is opaque outside the file of its task. */
struct background_tasks {
    struct task_turns *task_turns; /* the callbacks for each phase of a turn: tasks.c */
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
    struct purge *purge;
    struct replicas *replicas;
    struct resync *resync;
    struct retention *retention;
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
    struct vitals *vitals;
    bool has_new_members; /* the membership has changed in this turn */
    bool has_new_urls;
    mono_ns dns_fresh_at;   /* connections.c */
    struct list deliveries; /* of snapshots to other members */
};

/* Returns a row of the table, or NULL after the last. Each needs a case in sim/growth. */
const struct background_task *background_task_at(size_t index);

extern const struct background_task backpressure_task;     /* backpressure.c */
extern const struct background_task checker_task;          /* corruption.c */
extern const struct background_task compact_hash_task;     /* compact_hash.c */
extern const struct background_task compactor_task;        /* compactor.c */
extern const struct background_task dialects_task;         /* dialects.c */
extern const struct background_task election_task;         /* election.c */
extern const struct background_task health_metrics_task;   /* health_metrics.c */
extern const struct background_task history_task;          /* history.c */
extern const struct background_task lease_task;            /* leases.c */
extern const struct background_task leaving_task;          /* leaving.c */
extern const struct background_task links_task;            /* links.c */
extern const struct background_task peers_task;            /* connections.c */
extern const struct background_task preload_task;          /* preload.c */
extern const struct background_task priority_task;         /* priority.c */
extern const struct background_task publish_task;          /* publishing.c */
extern const struct background_task purge_task;            /* purge.c */
extern const struct background_task replicas_task;         /* replicas.c */
extern const struct background_task resync_task;           /* resync.c */
extern const struct background_task retention_task;        /* retention.c */
extern const struct background_task root_user_task;        /* root_user.c */
extern const struct background_task roster_task;           /* roster.c */
extern const struct background_task safety_copy_task;      /* safety_copy.c */
extern const struct background_task snapshot_task;         /* snapshots.c */
extern const struct background_task space_task;            /* space.c */
extern const struct background_task space_quorum_task;     /* space_quorum.c */
extern const struct background_task snapshot_install_task; /* install.c */
extern const struct background_task timekeeper_task;       /* timekeeper.c */
extern const struct background_task transfer_task;         /* transfer.c */
extern const struct background_task upstream_check_task;   /* upstream_check.c */
extern const struct background_task v2_task;               /* v2.c */
extern const struct background_task v2_stats_task;         /* v2_stats.c */
extern const struct background_task versions_task;         /* versions.c */
extern const struct background_task vitals_task;           /* vitals.c */

#endif
