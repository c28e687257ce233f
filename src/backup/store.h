/* How files come into the folder of a backup: whole and synced, or not at all. Until then they are called
 * NAME.part.
 *
 * Threads: any; blocks. */
#ifndef BACKUP_STORE_H
#define BACKUP_STORE_H

#include "env/env.h"

#define BACKUP_PART ".part"
#define BACKUP_SNAPSHOT_PART "snapshot" BACKUP_PART
#define BACKUP_COMPRESSED_PART "snapshot.gz" BACKUP_PART

/* `path` is the whole path that the file gets; one that is there is replaced. ERR_NOSPACE and other errors
 * of the disk: it is as it was before. */
FALLIBLE backup_store(struct disk *disk, const char *path, struct slice bytes, struct errbuf *why);
/* The same for a file that has been written as `part`, in the same folder. */
FALLIBLE backup_store_part(struct disk *disk, const char *part, const char *path,
                           struct errbuf *why);
/* Deletes a file durably. Until then, a file system may not reuse its space. */
FALLIBLE backup_delete(struct disk *disk, const char *path, struct errbuf *why);
/* Deletes what an earlier run has left unfinished. */
FALLIBLE backup_delete_parts(struct disk *disk, const char *folder, struct errbuf *why);

#endif
