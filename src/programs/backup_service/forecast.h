/* Estimates how a backup directory will grow, if snapshots keep the size of the newest one and changes their recent rate.
 *
 * Threads: pure functions. */
#ifndef BACKUP_SERVICE_FORECAST_H
#define BACKUP_SERVICE_FORECAST_H

#include "backup/retention.h"

struct forecast {
    uint64_t minimum; /* bytes of each recent timeline's newest snapshot and later changes */
    uint64_t
        needed; /* bytes once all retention periods are filled; UINT64_MAX: one of them has no end */
    int64_t full_in_ms; /* until the files exceed the limit; INT64_MAX: not within ten years */
};

struct forecast forecast_make(const struct retention *retention, const struct backup_folder *folder,
                              struct retention_clock clock, uint64_t limit);

#endif
