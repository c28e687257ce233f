/* The ledger is a small file in which the backup service records its deletions:
 *
 *   horizon  the position up to which change files were deleted on purpose; a file missing after it was lost
 *   notices  countdowns for daily snapshots that will be deleted for lack of space, so that an operator can react
 *   grace    a countdown during which lack of space deletes no restore point
 *
 * It matters most on a full volume, where status.json cannot be replaced. So it is a file of its own, which is
 * overwritten in place (docs/internals/formats/backup.md). A torn or lost ledger is harmless: the notices start
 * again, and the change files that are gone count as expired.
 *
 * Threads: one at a time; blocks. */
#ifndef BACKUP_LEDGER_H
#define BACKUP_LEDGER_H

#include "backup/folder.h"

#define LEDGER_NAME "ledger"
/* Three days, and an hour for the alert to reach someone. */
#define LEDGER_NOTICE_MS (73 * INT64_C(3600000))

struct ledger_notice {
    struct backup_file snapshot; /* without its name and size */
    int64_t left_ms;             /* of the service's running time; 0: the snapshot may be deleted */
};

/* A zeroed value is empty. */
struct ledger {
    /* The horizon: the service has deleted no changes after this revision, and none of a later timeline. */
    uint64_t timeline;
    int64_t revision;
    int64_t grace_ms; /* For this much running time, lack of space costs no restore point. */
    struct ledger_notice *notices;
    size_t count;
    struct buf stored; /* the content of the file, if it is known */
};

/* Returns false if the directory has no valid ledger. *out then has no notices, and the earliest horizon that the files
 * prove. List the directory first: the horizon moves before files are deleted. */
bool ledger_read(const struct backup_folder *folder, struct ledger *out);
void ledger_fini(struct ledger *ledger);
/* Does nothing if the file is up to date. Times are rounded up to ten minutes. */
FALLIBLE ledger_write(struct ledger *ledger, struct backup_folder *folder, struct errbuf *why);

/* Advances and stores the horizon. Call it before deleting changes up to `revision`. A ledger that cannot be written
 * is deleted. */
FALLIBLE ledger_move_horizon(struct ledger *ledger, struct backup_folder *folder, uint64_t timeline,
                             int64_t revision, struct errbuf *why);
/* Subtracts `ms` from the grace period and from each notice. */
void ledger_pass_time(struct ledger *ledger, int64_t ms);

bool ledger_is_before_horizon(const struct ledger *ledger, uint64_t timeline, int64_t revision);
/* Returns NULL if the file is not announced. */
const struct ledger_notice *ledger_find(const struct ledger *ledger,
                                        const struct backup_file *file);

#endif
