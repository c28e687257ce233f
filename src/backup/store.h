/* Stores files in a backup directory atomically: each is written as NAME.part, synced, and then renamed.
 *
 * Threads: any; blocks. */
#ifndef BACKUP_STORE_H
#define BACKUP_STORE_H

#include "env/env.h"

#define BACKUP_PART ".part"
#define BACKUP_SNAPSHOT_PART "snapshot" BACKUP_PART
#define BACKUP_COMPRESSED_PART "snapshot.gz" BACKUP_PART

/* Writes `bytes` to `path`, replacing an existing file. If the write fails, as with ERR_NOSPACE, the old file stays. */
FALLIBLE backup_store(struct disk *disk, const char *path, struct slice bytes, struct errbuf *why);
/* Like backup_store(), for a file that is already written as `part`, in the same directory. */
FALLIBLE backup_store_part(struct disk *disk, const char *part, const char *path,
                           struct errbuf *why);
/* Deletes a file durably. Until then, a file system may not reuse its space. */
FALLIBLE backup_delete(struct disk *disk, const char *path, struct errbuf *why);
/* Deletes the .part files that an earlier run left. */
FALLIBLE backup_delete_parts(struct disk *disk, const char *folder, struct errbuf *why);

#endif
