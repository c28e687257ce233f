/* Merges many small change files into a few large ones. A change file is a series of gzip members, so merging is
 * concatenation.
 *
 * The merged file is complete before its parts are deleted. After a crash in between, the parts remain, and the next
 * pass deletes them.
 *
 * Threads: one at a time; blocks. */
#ifndef BACKUP_MERGE_H
#define BACKUP_MERGE_H

#include "backup/folder.h"

/* The newest files are merged when there are this many: one minute's worth with the default --flush-interval. */
#define MERGE_RECENT_FILES 60
/* The maximum size of a merged file. Once a snapshot exists, all files before it are merged up to this size. */
#define MERGE_BYTES_MAX ((uint64_t)64 << 20)

/* Consecutive change files to merge. The array is in folder->arena. */
struct merge {
    const struct backup_file **files;
    size_t count;
};

/* Chooses files to merge, of at most `bytes_max` in total, or returns false. After the newest snapshot, files up to
 * `merged_revision` are skipped, because they are already merged. The file named `pinned` (may be NULL) is excluded. */
bool merge_choose(struct backup_folder *folder, int64_t merged_revision, const char *pinned,
                  uint64_t bytes_max, struct merge *out);
/* Writes the merged file, and deletes its parts. Returns ERR_CORRUPT and sets folder->unreadable if one of them is
 * corrupt; nothing is changed then. */
FALLIBLE merge_run(struct backup_folder *folder, const struct merge *merge, struct errbuf *why);

/* Returns true if another change file contains all revisions of `file`. Always false for a snapshot. */
bool merge_is_redundant(const struct backup_folder *folder, const struct backup_file *file);

#endif
