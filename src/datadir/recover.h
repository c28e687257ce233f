/* Rebuilds a Raft snapshot from the database when no .snap file can be read.
 *
 * Threads: the functions are synchronous, and run during start-up. */
#ifndef DATADIR_RECOVER_H
#define DATADIR_RECOVER_H

#include "storage/backend/backend.h"
#include "storage/snap.h"

/* Reports whether the WAL has every entry from the first one to its newest snapshot record, whose
 * index must be above 0. `snapshots` is the result of wal_snapshots(). */
FALLIBLE recover_wal_is_complete(struct disk *disk, const char *dir,
                                 const struct wal_position *snapshots, size_t count, bool *out,
                                 struct errbuf *why);

/* Fills the empty configuration and data of `snap` with the database's membership. The index and
 * term of `snap` are those of a WAL record; it is an error if the WAL contradicts the database. */
FALLIBLE recover_snapshot_from_database(struct backend *backend, struct disk *disk,
                                        const char *wal_dir, struct snap *snap, struct errbuf *why);

/* Moves `snap` forward to `index`, which `contents` must reach, and drops the covered entries. */
void recover_advance_snapshot(struct snap *snap, struct wal_contents *contents, raft_index index);

#endif
