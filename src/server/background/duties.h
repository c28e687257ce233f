/* The duties by name: for the table in duties.c and the files that define them. */
#ifndef SERVER_DUTY_DUTIES_H
#define SERVER_DUTY_DUTIES_H

#include "server/server_priv.h"

extern const struct duty backpressure_duty; /* backpressure.c */
extern const struct duty checker_duty;      /* corruption.c */
extern const struct duty compact_hash_duty; /* compact_hash.c */
extern const struct duty compactor_duty;    /* compactor.c */
extern const struct duty comparison_duty;   /* comparison.c */
extern const struct duty digests_duty;      /* digests.c */
extern const struct duty divergence_duty;   /* divergence.c */
extern const struct duty election_duty;     /* election.c */
extern const struct duty forks_duty;        /* forks.c */
extern const struct duty guard_duty;        /* guard.c */
extern const struct duty history_duty;      /* history.c */
extern const struct duty lease_duty;        /* leases.c */
extern const struct duty leaving_duty;      /* leaving.c */
extern const struct duty links_duty;        /* links.c */
extern const struct duty peers_duty;        /* ../server_peers.c */
extern const struct duty preload_duty;      /* preload.c */
extern const struct duty priority_duty;     /* priority.c */
extern const struct duty publish_duty;      /* publishing.c */
extern const struct duty replicas_duty;     /* replicas.c */
extern const struct duty resync_duty;       /* resync.c */
extern const struct duty roster_duty;       /* roster.c */
extern const struct duty snapshot_duty;     /* snapshots.c */
extern const struct duty space_duty;        /* space.c */
extern const struct duty takeover_duty;     /* takeover.c */
extern const struct duty timekeeper_duty;   /* timekeeper.c */
extern const struct duty transfer_duty;     /* transfer.c */
extern const struct duty v2_duty;           /* v2.c */
extern const struct duty v2_stats_duty;     /* v2_stats.c */
extern const struct duty versions_duty;     /* versions.c */

#endif
