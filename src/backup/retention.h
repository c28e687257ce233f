/* Retention: finds the files of a backup that are too old to be kept.
 *
 * Every revision of the recent past can be restored. Before that, one snapshot per hour remains, and then one per
 * day. All timelines age together, as one sequence.
 *
 * A timeline ends when the endpoints serve another history: after a restore, perhaps of the wrong snapshot, or from
 * another cluster. No later snapshot contains its writes, so its last state (its newest snapshot and the changes after
 * that) does not expire with age.
 *
 * A wrong clock must not expire the backup. The age of a snapshot is therefore not the clock minus its timestamp,
 * but the sum of the intervals between all later snapshots, and an interval that is far longer than the schedule
 * counts as zero. Time during which the service did not run is not counted either. Time that the running service has
 * measured itself always counts, also if snapshots have failed meanwhile.
 *
 * Threads: pure functions. */
#ifndef BACKUP_RETENTION_H
#define BACKUP_RETENTION_H

#include "backup/folder.h"

/* The last state of this many ended timelines is kept. Each costs a snapshot and the changes after it. Older
 * timelines expire by age, so a service that starts timelines repeatedly does not fill the disk. */
#define RETENTION_ENDED_TIMELINES 8

struct retention {
    int64_t all_ms;      /* every revision is kept this long; 0: forever */
    int64_t hourly_ms;   /* the first snapshot of each hour is kept this long */
    int64_t daily_ms;    /* the first snapshot of each day (UTC) is kept this long */
    int64_t interval_ms; /* the scheduled time between two snapshots */
};

struct retention_clock {
    int64_t now_ms; /* the wall clock */
    int64_t
        uptime_ms; /* by the monotonic clock, since the service started or the wall clock was stepped */
    bool is_thinned; /* Recent snapshots may be far apart, because some were deleted for space. */
};

/* Sets to_delete_out[i] where files[i] has expired. `files` are all files of a directory. The files from position
 * `protected` on never expire, nor does what a restore needs to use them. Returns the snapshot before which the
 * changes have expired, or NULL. */
const struct backup_file *retention_choose(const struct retention *retention,
                                           const struct backup_file *files, size_t count,
                                           size_t protected, struct retention_clock clock,
                                           bool *to_delete_out);
/* Sets ages[i], in milliseconds, where files[i] is a snapshot. */
void retention_find_ages(const struct retention *retention, const struct backup_file *files,
                         size_t count, struct retention_clock clock, int64_t *ages);
/* Clears to_delete[i] for the newest snapshot of the newest timelines, and for the changes after it. */
void retention_keep_last_states(const struct backup_file *files, size_t count, bool *to_delete);

#endif
