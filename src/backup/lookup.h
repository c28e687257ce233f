/* Finds the revision that was current at a given time.
 *
 * The service records the wall clock as it is, so after a clock step the recorded times are not in order. The
 * lookup therefore examines every pair of consecutive points that encloses the time. A pair is reliable if one
 * steady clock measured it and either it is short or nothing was written in between.
 *
 * Threads: one at a time. */
#ifndef BACKUP_LOOKUP_H
#define BACKUP_LOOKUP_H

#include "backup/folder.h"

struct backup_moment {
    uint64_t timeline;
    struct changefile_point point; /* the last one at or before the time */
    /* The next point; the writes in between happened at unknown times. 0: the backup ends before the time. */
    int64_t next_ms;
    int64_t next_revision;
    bool is_uncertain; /* the recording was interrupted, or is a few seconds or more apart */
};

/* Searches all timelines, or only the selected one, and selects the timeline of the result.
 *
 * ERR_NOT_FOUND   the backup begins later
 * ERR_INVALID     the time is ambiguous: the clock was set back, or two timelines were recorded concurrently
 * other errors    of reading; folder->unreadable is set */
FALLIBLE backup_moment_at(struct backup_folder *folder, int64_t ms, bool in_all_timelines,
                          struct backup_moment *out, struct errbuf *why);

#endif
