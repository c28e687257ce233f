/* The retention horizon: the snapshot before which retention has deleted change files.
 *
 * A snapshot without change files is normal before the horizon. After it, it is followed by a gap. The file names
 * cannot tell the two apart, so the service records the horizon in the file `horizon` before it deletes anything. It
 * also copies it into the label of each snapshot, for off-site copies and for standard input.
 *
 * Threads: any; blocks. */
#ifndef BACKUP_HORIZON_H
#define BACKUP_HORIZON_H

#include "backup/folder.h"

/* Reads the file. The result is not known if that is missing or invalid. */
struct backup_horizon backup_horizon_read(struct disk *disk, const char *folder);

/* Returns false if the change files before this snapshot cannot have expired. Without a recorded horizon, as in
 * directories of earlier releases, they may have. */
bool backup_horizon_covers(struct backup_folder *folder, const struct backup_file *snapshot);

/* Records the horizon for a directory from which the files with expired[i] set are about to be deleted. `expired` is
 * parallel to folder->all, and may be NULL. If the horizon cannot be written, as on a full disk, the file is deleted,
 * and the next call derives the horizon from the remaining files. */
void backup_horizon_advance(struct backup_folder *folder, const bool *expired);

#endif
