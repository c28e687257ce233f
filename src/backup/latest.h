/* Finds the timeline that was recorded last.
 *
 * In one directory, timeline IDs rise even if the clock is wrong. An off-site copy can also have the timelines of several
 * directories, whose IDs are ordered only by the clocks of their hosts.
 *
 * Threads: one at a time; blocks. */
#ifndef BACKUP_LATEST_H
#define BACKUP_LATEST_H

#include "backup/folder.h"

/* The clock of the backup host may be this far ahead of the reader's. */
#define BACKUP_SKEW_MS 60000

/* Selects the timeline with the highest ID, unless that ID came from a clock that ran ahead. If the timelines with
 * future IDs continued under a corrected clock, and another timeline began after they ended, that one is selected.
 * `recording` is the timeline in status.json, or 0; if it is set, the highest ID is always selected. */
void backup_select_latest(struct backup_folder *folder, uint64_t recording, int64_t now_ms);

#endif
