/* The steps between replaying change files and starting a cluster from the result.
 *
 * Threads: one at a time; blocks. The files are not synced. */
#ifndef BACKUP_FINISH_H
#define BACKUP_FINISH_H

#include "backup/rows.h"

/* Compacts the database at `revision` and defragments it, unless it is already compacted that far. A replayed
 * database holds every revision since its snapshot, which can be many times the cluster's quota. */
FALLIBLE backup_compact(const struct backup_rows *database, int64_t revision, struct errbuf *why);

/* Removes from `leases`, an array of int64_t, those that no live key is attached to, and sorts the rest. */
FALLIBLE backup_keep_attached(const struct backup_rows *database, struct buf *leases,
                              struct errbuf *why);

#endif
