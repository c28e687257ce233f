/* Thinning deletes backup files before they expire, to free space for new ones. It first makes restore points
 * sparser, and only slowly shortens the history. The order of deletion is:
 *
 *   1. Redundant snapshots, which the previous snapshot and the change files in between can reproduce.
 *   2. Change files.
 *   3. Hourly points: all snapshots but the first of a day.
 *   4. Daily points: the first snapshot of a day. Each is first announced in the ledger (backup/ledger.h), and is
 *      deleted only when that notice period has run out.
 *
 * The daily points of the newest eight days always stay. So does the last state of a timeline: its newest snapshot
 * and the changes after it, as in backup/retention.h.
 *
 * A snapshot counts as redundant only if the previous one has the same users and roles, and that one and the change
 * files have just been read without an error. A daily point is never redundant, because it must outlive those
 * changes.
 *
 * Threads: one at a time; blocks. */
#ifndef BACKUP_THINNING_H
#define BACKUP_THINNING_H

#include "backup/ledger.h"
#include "backup/uploads.h"

/* What the deletion of a file costs, from least to most. */
enum thinning_loss { LOSS_REVISIONS, LOSS_HOURLY, LOSS_DAILY, LOSS_FORBIDDEN };

struct thinning {
    uint64_t target;      /* Files are deleted until backup_folder_bytes() is at most this. */
    bool may_lose_points; /* false: only redundant snapshots are deleted */
    bool awaits_uploads;  /* The run ends at a restore point that is not uploaded yet. */
    struct backup_file uploading; /* the file being uploaded; never redundant */
    /* The caller keeps these two between runs, and frees them. */
    struct uploads essential; /* the set of snapshots that verify_redundant() has rejected */
    struct ledger ledger;
    const struct uploads *uploads; /* NULL: nothing is uploaded */
    /* Each run adds to these numbers of deleted files. */
    struct thinning_counts {
        uint64_t redundant;
        uint64_t lost; /* all others, including the following */
        uint64_t changes;
        uint64_t daily;
        uint64_t unsent;
    } counts;
};

/* Returns the next file to delete once no snapshot is redundant, or NULL if all must stay. */
const struct backup_file *thinning_next(const struct backup_folder *folder,
                                        enum thinning_loss *loss_out);
/* Announces the oldest daily points, until the other ones and the last states fit in `limit`. A notice that is still
 * needed keeps its time, and the others are withdrawn. Returns the bytes of all daily points and last states. */
uint64_t thinning_announce(struct ledger *ledger, const struct backup_folder *folder,
                           uint64_t limit);
/* It is no error if the target cannot be reached. Deleted files leave the folder, whose selection changes.
 * ERR_CORRUPT sets folder->unreadable if a snapshot is corrupt that was to replace another file. */
FALLIBLE thinning_run(struct thinning *thinning, struct backup_folder *folder, struct errbuf *why);

#endif
