/* The set of files that the --exec command has uploaded.
 *
 * Change files are held as ranges of revisions, so a merged file counts as uploaded if all its parts were. Neither
 * times nor the order of uploads matter, so clock steps and new timelines cannot hide a file.
 *
 * Threads: one at a time. */
#ifndef BACKUP_UPLOADS_H
#define BACKUP_UPLOADS_H

#include "backup/folder.h"

/* A zeroed value is empty. */
struct uploads {
    struct backup_file *items; /* without names and sizes; ranges of one timeline never touch */
    size_t count;
    size_t cap;
};

void uploads_fini(struct uploads *uploads);
void uploads_copy(const struct uploads *from, struct uploads *to);
void uploads_add(struct uploads *uploads, const struct backup_file *file);
bool uploads_has(const struct uploads *uploads, const struct backup_file *file);
/* Drops the items that describe no file of the directory, which bounds the set. */
void uploads_prune(struct uploads *uploads, const struct backup_folder *folder);

/* Returns the uploaded range that continues after `revision`, or NULL. */
const struct backup_file *uploads_after(const struct uploads *uploads, uint64_t timeline,
                                        int64_t revision);
/* Returns the newest point of a timeline that the uploaded files can restore; revision 0: none. */
struct changefile_point uploads_reach(const struct uploads *uploads, uint64_t timeline);

#endif
