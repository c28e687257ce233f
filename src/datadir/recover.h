/* Rebuilds a Raft snapshot from the database when it lacks its v2 store, or its whole .snap file.
 *
 * Threads: the functions are synchronous, and run during start-up; recover_document() runs on any thread. */
#ifndef DATADIR_RECOVER_H
#define DATADIR_RECOVER_H

#include "storage/backend/backend.h"
#include "storage/snap.h"

struct bolt;

/* Reports whether the WAL has every entry between two of its snapshot records. */
FALLIBLE recover_wal_connects(struct disk *disk, const char *dir, struct wal_position from,
                              struct wal_position to, bool *out, struct errbuf *why);

/* Appends the v2 store that has the database's membership and no keys. */
FALLIBLE recover_document(struct bolt *database, struct buf *out, struct errbuf *why);

/* Fills the empty configuration and data of `snap` with the database's membership. The index and
 * term of `snap` are those of a WAL record; it is an error if the WAL contradicts the database. */
FALLIBLE recover_snapshot_from_database(struct backend *backend, struct disk *disk,
                                        const char *wal_dir, struct snap *snap, struct errbuf *why);

/* Moves `snap` forward to `index`, which `contents` must reach, and drops the covered entries. */
void recover_advance_snapshot(struct snap *snap, struct wal_contents *contents, raft_index index);

#endif
