/* Marks a data directory that a tool is still writing, so that no server starts from it.
 *
 * The mark is an empty file named "proxy". Every upstream release refuses that name next to "member", whatever
 * --wal-dir is, and cannot use a file as the directory of its v2 proxy. Renaming a finished directory into place
 * would not do: the data directory may be a mount point, and servers bootstrap despite unknown files.
 *
 * Threads: any; the functions block. */
#ifndef OFFLINE_INCOMPLETE_H
#define OFFLINE_INCOMPLETE_H

#include "env/env.h"

/* A marked directory with this subdirectory still has the old data (offline/data_swap.h). */
#define INCOMPLETE_RECOVERY_DIR "recovery.tmp"

bool incomplete_is_marked(struct disk *disk, const char *data_dir);
/* Creates the directory if necessary. Call it before writing anything else there.
 * ERR_EXISTS: another run has marked it. One may also have finished since the caller found the directory empty. */
FALLIBLE incomplete_mark(struct disk *disk, const char *data_dir, struct errbuf *why);
/* Removes the mark durably, if there is one. The directory's files and subdirectories must already be synced. */
FALLIBLE incomplete_clear(struct disk *disk, const char *data_dir, struct errbuf *why);
/* ERR_INVALID, with the remedy, if the directory is marked. */
FALLIBLE incomplete_refuse(struct disk *disk, const char *data_dir, struct errbuf *why);

#endif
