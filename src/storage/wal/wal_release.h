/* The end of wal_release_to(). It closes segments on the WAL's thread, because close() can wait for the disk.
 *
 * Threads: loop thread only. */
#ifndef STORAGE_WAL_RELEASE_H
#define STORAGE_WAL_RELEASE_H

#include "storage/wal/wal.h"

/* Returns true while released segments are still locked, so that wal_purge() would keep them. */
bool wal_is_releasing(const struct wal *wal);

#endif
