/* Refuses a WAL and a database that do not belong together, as when a restore has left the old --wal-dir in place.
 *
 * Upstream's formats have no ID that links the two, and a restore with the same token repeats all member IDs. So each
 * check looks for a contradiction. docs/reference/reliability.md lists them, and the pairs that have none.
 *
 * Threads: the check is synchronous, and runs during startup. It writes nothing. */
#ifndef DATADIR_PAIRING_H
#define DATADIR_PAIRING_H

#include "config/config.h"
#include "datadir/wal_summary.h"
#include "storage/backend/backend.h"
#include "storage/snap.h"

struct pairing {
    const struct config *config;
    struct disk *disk;
    const struct wal_summary *wal;
    raft_index newest_snapshot; /* of the WAL's committed snapshot records */
    const struct snap *snap;    /* the newest .snap file that the WAL records; NULL: none */
    struct backend *backend;
    bool is_received; /* The database is as another member sent it, and may be ahead of the WAL. */
};

/* ERR_CORRUPT names the evidence and the remedy. */
FALLIBLE pairing_check(const struct pairing *pairing, struct errbuf *why);

#endif
