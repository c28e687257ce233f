/* The end of a timeline (one history of the cluster, see backup/folder.h) is its highest revision and its newest
 * snapshot. Recording the ends lets a restore detect that a timeline's last files are missing.
 *
 * status.json has the end of the current timeline. For earlier timelines, each snapshot lists the ends in its label,
 * a header that the service writes into the file (backup/snapshot.h). Labels also reach off-site copies and
 * concatenated input.
 *
 * The list has only the newest RETENTION_ENDED_TIMELINES timelines that had a snapshot. Retention and thinning
 * (backup/thinning.h) keep the newest snapshot of these, and the changes after it. So a listed file that is gone was
 * lost, or was deleted with its whole timeline.
 *
 * Threads: one at a time; the functions that take a folder block. */
#ifndef BACKUP_ENDS_H
#define BACKUP_ENDS_H

#include "backup/retention.h"

struct backup_status;

/* Each field is a lower bound. All zero: nothing is known. */
struct backup_end {
    uint64_t timeline;
    int64_t last;                     /* the highest revision in its files */
    struct changefile_point snapshot; /* its newest one; revision 0: none */
};

/* A zeroed value is empty. */
struct backup_ends {
    struct backup_end items[RETENTION_ENDED_TIMELINES]; /* the newest timeline first */
    size_t count;
};

struct backup_end backup_end_of_file(const struct backup_file *file);
struct backup_end backup_end_of_status(const struct backup_status *status);
/* Returns the end that the files of the selected timeline show. */
struct backup_end backup_end_of_folder(const struct backup_folder *folder);
/* Raises `end` to `other`, which is of the same timeline. */
void backup_end_extend(struct backup_end *end, struct backup_end other);

/* Extends the timeline's item. Without one, adds it if it has a snapshot, which may displace the oldest. */
void backup_ends_add(struct backup_ends *ends, struct backup_end end);
/* Adds the ends of the timelines before `timeline`, from their files and from all labels. Keeps the selection. */
void backup_ends_collect(struct backup_ends *ends, struct backup_folder *folder, uint64_t timeline);

/* Returns how far the files of the selected timeline must reach, according to `status` or to later timelines. */
struct backup_end backup_end_expected(struct backup_folder *folder,
                                      const struct backup_status *status);

#endif
