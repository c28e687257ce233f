/* The part of snap_clean() that needs no WAL, and so can free space for the WAL's repair. */
#ifndef STORAGE_SNAP_UNFINISHED_H
#define STORAGE_SNAP_UNFINISHED_H

#include "env/env.h"

/* Removes tmp* and db.tmp*. The caller must hold the lock of the database. Blocks. */
FALLIBLE snap_remove_unfinished(struct disk *disk, const char *dir, struct errbuf *why);

#endif
