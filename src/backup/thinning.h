/* Thinning: deletes files before they expire, to make room for new ones.
 *
 * Redundant snapshots go first. A snapshot is redundant if the one before it has the same users and roles, and that one
 * and the change files in between have just been read without an error. Every revision then remains restorable.
 *
 * Restore points go only with `may_lose_points`: hourly snapshots, then daily ones, then the oldest revisions. The last
 * state of a timeline stays, as in backup/retention.h.
 *
 * Threads: one at a time; blocks. */
#ifndef BACKUP_THINNING_H
#define BACKUP_THINNING_H

#include "backup/uploads.h"

struct thinning {
    uint64_t target; /* Files are deleted until backup_folder_bytes() is at most this. */
    bool may_lose_points;
    struct backup_file uploading; /* This one is not treated as redundant. */
    /* The set of snapshots whose proof has failed. The caller keeps it between runs, and frees it. */
    struct uploads essential;
    const struct uploads *uploads; /* NULL: nothing is uploaded */
    /* Each run adds to these numbers of deleted files. */
    struct thinning_counts {
        uint64_t redundant;
        uint64_t lost;  /* all others, including the following */
        uint64_t bases; /* snapshots that change files depended on */
        uint64_t unsent;
    } counts;
};

/* It is no error if the target cannot be reached. Deleted files leave the folder, whose selection changes.
 * ERR_CORRUPT sets folder->unreadable if a snapshot is corrupt that was to replace another. */
FALLIBLE thinning_run(struct thinning *thinning, struct backup_folder *folder, struct errbuf *why);

#endif
