/* Trial restores: what `etcdutl snapshot restore --from` does, into a directory that is deleted afterwards.
 *
 * A trial selects its state with restore_point_open() and builds it with restore_run(), so it fails whenever the real
 * restore does. It is stricter in one respect: it does not work around a corrupt file.
 *
 * Threads: loop thread only; blocks. */
#ifndef CTL_BACKUP_TRIAL_H
#define CTL_BACKUP_TRIAL_H

#include "backup/folder.h"
#include "programs/common/ctl.h"

struct backup_trials {
    struct ctl *ctl;
    const char *directory; /* of the backup */
    const char *data_dir;  /* must not exist */
    /* Gets the snapshot of each successful restore, which has checked its digest. */
    void (*on_restored)(void *ctx, const struct backup_file *snapshot);
    void (*on_failed)(void *ctx, enum err err, const char *message);
    void (*progress)(void *ctx, uint64_t done, uint64_t total);
    void *ctx;
};

/* Restores the newest state of a timeline, and from each other snapshot the last revision that depends on it. The
 * restore of a lower revision reads the same snapshot and no other change file, so these stand for all revisions. */
void backup_trials_run(const struct backup_trials *trials, uint64_t timeline);
/* Checks that a restore without --timeline can choose one. backup_trials_run() covers the rest of that restore. */
void backup_trials_check_default(const struct backup_trials *trials);

#endif
