/* Uploaded change files that --delete-sent keeps for a while as NAME.sent.
 *
 * After a reconnect, the service needs all changes since the newest snapshot to check that the cluster continues the
 * timeline. Without them it must start a new one, and cannot record the writes that it has missed.
 *
 * Threads: one at a time; blocks. */
#ifndef BACKUP_SENT_H
#define BACKUP_SENT_H

#include "backup/folder.h"

/* The kept files may take this much space, or as much as the newest snapshot if that is more. */
#define BACKUP_SENT_BYTES_MIN ((uint64_t)64 << 20)

/* Removes an uploaded file from the backup. It is renamed if that check may need it, and deleted otherwise. */
FALLIBLE backup_sent_remove(struct backup_folder *folder, const struct backup_file *file,
                            struct errbuf *why);
/* Deletes the kept files that the check no longer needs, and all of them if they exceed their limit. *has_more_out is
 * true if some remain. */
FALLIBLE backup_sent_prune(struct disk *disk, const char *path, bool *has_more_out,
                           struct errbuf *why);

#endif
