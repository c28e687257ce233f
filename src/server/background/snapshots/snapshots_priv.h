/* What snapshots.c calls in retention.c and purge.c. Neither calls back.
 *
 * Threads: loop thread only. */
#ifndef SERVER_BACKGROUND_SNAPSHOTS_PRIV_H
#define SERVER_BACKGROUND_SNAPSHOTS_PRIV_H

#include "server/background/snapshots/snapshots.h"

/* Starts over with a Raft log that begins after `snapshot_index`: at startup, or after an installation. */
void retention__reset(struct server *server, raft_index snapshot_index);
/* Returns the memory of the entries that were applied since the previous call, in bytes. */
uint64_t retention__count_applied(struct server *server);
/* Drops what no member needs of the entries that a new, durable snapshot at `index` covers. */
void retention__on_snapshot(struct server *server, raft_index index);
/* Drops the entries up to `index`, even if a member needs them. A snapshot must cover them. */
void retention__drop_through(struct server *server, raft_index index);
/* Returns the index of the last entry that the Raft log has dropped. */
raft_index retention__compacted_index(const struct server *server);

/* Deletes all released WAL segments but one, whatever number --max-wals keeps, unless a purge is running. */
void purge__reclaim(struct server *server);
/* Schedules purge__reclaim() for when the WAL has unlocked the segments that it is releasing. */
void purge__reclaim_after_release(struct server *server);

#endif
