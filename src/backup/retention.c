#include "backup/retention.h"

#define HOUR_MS INT64_C(3600000)
#define DAY_MS (24 * HOUR_MS)
#define SLACK_MS INT64_C(60000) /* for downloads and retries */

/* Returns true if the interval between two snapshots fits the schedule, and so is no clock step or outage. Where
 * snapshots have been thinned out, it may be two days longer. */
static bool is_plausible(const struct retention *retention, int64_t interval_ms, bool is_thinned)
{
    int64_t max = 2 * retention->interval_ms + SLACK_MS + (is_thinned ? 2 * DAY_MS : 0);
    return interval_ms >= -max && interval_ms <= max;
}

/* Walks from the newest snapshot to the oldest, and sums the plausible intervals. Negative intervals count too, so a
 * clock that steps forward and back again cancels out. */
void retention_find_ages(const struct retention *retention, const struct backup_file *files,
                         size_t count, struct retention_clock clock, int64_t *ages)
{
    int64_t later_ms = clock.now_ms;
    int64_t age = 0;
    int64_t started_ms = clock.now_ms - clock.uptime_ms;
    bool is_thinned = false;
    for (size_t i = count; i-- > 0;) {
        if (!files[i].is_snapshot) {
            continue;
        }
        int64_t interval = later_ms - files[i].ms;
        /* Lower bound of the age: a snapshot was either taken under the present clock, or is older than the uptime. */
        int64_t age_min = clock.now_ms - files[i].ms;
        age_min = MIN(age_min, clock.uptime_ms);
        /* Allow a long interval among snapshots older than all_ms, or if lack of space has thinned them out. The latter
         * applies only before the service's start, because the interval around the start may be an outage. */
        bool may_be_long = is_thinned || (clock.is_thinned && later_ms < started_ms - SLACK_MS);
        age += is_plausible(retention, interval, may_be_long) ? interval : 0;
        age = age_min > 0 && age_min > age ? age_min : age;
        ages[i] = age;
        later_ms = files[i].ms;
        is_thinned = is_thinned || age >= retention->all_ms;
    }
    /* Cap each age at that of the previous snapshot. One taken while the clock was behind would seem older. */
    int64_t limit = INT64_MAX;
    for (size_t i = 0; i < count; i++) {
        if (files[i].is_snapshot) {
            limit = MIN(ages[i], limit);
            ages[i] = limit;
        }
    }
}

void retention_keep_last_states(const struct backup_file *files, size_t count, bool *to_delete)
{
    unsigned kept = 0;
    /* Each iteration handles one timeline, files[begin..end), starting with the newest. */
    for (size_t end = count; end > 0 && kept <= RETENTION_ENDED_TIMELINES;) {
        const struct backup_file *snapshot = NULL;
        size_t begin = end;
        for (; begin > 0 && files[begin - 1].timeline == files[end - 1].timeline; begin--) {
            if (snapshot == NULL && files[begin - 1].is_snapshot) {
                snapshot = &files[begin - 1];
            }
        }
        for (size_t i = begin; i < end && snapshot != NULL; i++) {
            to_delete[i] = to_delete[i] && &files[i] != snapshot && files[i].last <= snapshot->last;
        }
        kept += snapshot != NULL;
        end = begin;
    }
}

/* Keeps each snapshot that lies within a retained change file that continues an earlier retained snapshot. The
 * revisions of that file are listed as restorable, and only snapshots have their users and roles. */
static void keep_snapshots_for_auth(const struct backup_file *files, size_t count, bool *to_delete)
{
    const struct backup_file *base = NULL;    /* the last snapshot that stays */
    const struct backup_file *changes = NULL; /* the last change file that stays */
    for (size_t i = 0; i < count; i++) {
        const struct backup_file *file = &files[i];
        const struct backup_file *next = i + 1 < count ? &files[i + 1] : NULL;
        if (!file->is_snapshot) {
            changes = to_delete[i] ? changes : file;
            continue;
        }
        /* True if the next file is another snapshot of this revision, or has the changes directly after it. */
        bool is_followed =
            next != NULL && next->timeline == file->timeline && next->after == file->last;
        if (is_followed && !next->is_snapshot && !to_delete[i + 1]) {
            changes = next;
        }
        /* Keep the snapshot if `changes` leads from `base` past it. Of several snapshots of one revision, a restore
         * uses only the last. */
        if (base != NULL && changes != NULL && base->timeline == file->timeline &&
            changes->timeline == file->timeline && changes->after <= base->last &&
            file->last < changes->last && !(is_followed && next->is_snapshot)) {
            to_delete[i] = false;
        }
        base = to_delete[i] ? base : file;
    }
}

const struct backup_file *retention_choose(const struct retention *retention,
                                           const struct backup_file *files, size_t count,
                                           size_t protected, struct retention_clock clock,
                                           bool *to_delete_out)
{
    int64_t *ages = mem_array(count + 1, sizeof(ages[0]));
    const struct backup_file *base_snapshot = NULL; /* the newest snapshot aged all_ms or more */
    retention_find_ages(retention, files, count, clock, ages);
    for (size_t i = 0; i < count && i <= protected && retention->all_ms != 0; i++) {
        if (files[i].is_snapshot && ages[i] >= retention->all_ms) {
            base_snapshot = &files[i];
        }
    }
    /* Everything from `base_snapshot` on stays. Before it, this loop keeps the hourly and daily snapshots, and the
     * change files of its timeline that end after it. The two calls after the loop may keep more. */
    int64_t hour = -1; /* of the previous snapshot */
    int64_t day = -1;
    for (size_t i = 0; i < count; i++) {
        const struct backup_file *file = &files[i];
        to_delete_out[i] = false;
        if (base_snapshot == NULL || file >= base_snapshot) {
            continue;
        }
        if (!file->is_snapshot) {
            to_delete_out[i] =
                file->timeline != base_snapshot->timeline || file->last <= base_snapshot->last;
            continue;
        }
        bool is_kept_hourly = file->ms / HOUR_MS != hour && ages[i] <= retention->hourly_ms;
        bool is_kept_daily = file->ms / DAY_MS != day && ages[i] <= retention->daily_ms;
        hour = file->ms / HOUR_MS;
        day = file->ms / DAY_MS;
        to_delete_out[i] = !is_kept_hourly && !is_kept_daily;
    }
    retention_keep_last_states(files, count, to_delete_out);
    keep_snapshots_for_auth(files, count, to_delete_out);
    mem_free(ages);
    return base_snapshot;
}
