#include "backup/retention.h"

#define HOUR_MS INT64_C(3600000)
#define DAY_MS (24 * HOUR_MS)
#define SLACK_MS INT64_C(60000) /* for downloads and retries */

/* Retention has already thinned out the snapshots that are older than all_ms, so their intervals may be longer. */
static bool is_plausible(const struct retention *retention, int64_t interval_ms, bool is_thinned)
{
    int64_t max = 2 * retention->interval_ms + SLACK_MS + (is_thinned ? 2 * DAY_MS : 0);
    return interval_ms >= -max && interval_ms <= max;
}

/* Negative intervals count too, so a clock that steps forward and back again cancels out. */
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
        /* A snapshot is either older than the uptime, or its timestamp comes from the present clock. */
        int64_t at_least = clock.now_ms - files[i].ms;
        at_least = MIN(at_least, clock.uptime_ms);
        /* The interval around the start may be an outage. */
        bool may_be_long = is_thinned || (clock.is_thinned && later_ms < started_ms - SLACK_MS);
        age += is_plausible(retention, interval, may_be_long) ? interval : 0;
        age = at_least > 0 && at_least > age ? at_least : age;
        ages[i] = age;
        later_ms = files[i].ms;
        is_thinned = is_thinned || age >= retention->all_ms;
    }
    /* A snapshot that was taken while the clock was behind is not older than its predecessors. */
    int64_t limit = INT64_MAX;
    for (size_t i = 0; i < count; i++) {
        if (files[i].is_snapshot) {
            limit = MIN(ages[i], limit);
            ages[i] = limit;
        }
    }
}

void retention_keep_last_states(const struct backup_file *files, size_t count, bool *drops)
{
    unsigned kept = 0;
    for (size_t end = count; end > 0 && kept <= RETENTION_ENDED_TIMELINES;) {
        const struct backup_file *snapshot = NULL;
        size_t begin = end;
        for (; begin > 0 && files[begin - 1].timeline == files[end - 1].timeline; begin--) {
            if (snapshot == NULL && files[begin - 1].is_snapshot) {
                snapshot = &files[begin - 1];
            }
        }
        for (size_t i = begin; i < end && snapshot != NULL; i++) {
            drops[i] = drops[i] && &files[i] != snapshot && files[i].last <= snapshot->last;
        }
        kept += snapshot != NULL;
        end = begin;
    }
}

/* A change file that stays can also follow an hourly snapshot. Its revisions are then listed as restorable, so the
 * snapshots with their users and roles must stay too. */
static void keep_reachable_users(const struct backup_file *files, size_t count, bool *drops)
{
    const struct backup_file *base = NULL;    /* the last snapshot that stays */
    const struct backup_file *changes = NULL; /* the last change file that stays */
    for (size_t i = 0; i < count; i++) {
        const struct backup_file *file = &files[i];
        const struct backup_file *next = i + 1 < count ? &files[i + 1] : NULL;
        if (!file->is_snapshot) {
            changes = drops[i] ? changes : file;
            continue;
        }
        /* A restore uses the last snapshot of a revision, which the changes after that revision follow directly. */
        bool is_followed =
            next != NULL && next->timeline == file->timeline && next->after == file->last;
        if (is_followed && !next->is_snapshot && !drops[i + 1]) {
            changes = next;
        }
        if (base != NULL && changes != NULL && base->timeline == file->timeline &&
            changes->timeline == file->timeline && changes->after <= base->last &&
            file->last < changes->last && !(is_followed && next->is_snapshot)) {
            drops[i] = false;
        }
        base = drops[i] ? base : file;
    }
}

const struct backup_file *retention_choose(const struct retention *retention,
                                           const struct backup_file *files, size_t count,
                                           size_t protected, struct retention_clock clock,
                                           bool *drops_out)
{
    int64_t *ages = mem_array(count + 1, sizeof(ages[0]));
    const struct backup_file *first = NULL; /* the snapshot that the oldest wanted revision needs */
    retention_find_ages(retention, files, count, clock, ages);
    for (size_t i = 0; i < count && i <= protected && retention->all_ms != 0; i++) {
        if (files[i].is_snapshot && ages[i] >= retention->all_ms) {
            first = &files[i];
        }
    }
    int64_t hour = -1; /* of the previous snapshot */
    int64_t day = -1;
    for (size_t i = 0; i < count; i++) {
        const struct backup_file *file = &files[i];
        drops_out[i] = false;
        if (first == NULL || file >= first) {
            continue;
        }
        if (!file->is_snapshot) {
            drops_out[i] = file->timeline != first->timeline || file->last <= first->last;
            continue;
        }
        bool is_of_hour = file->ms / HOUR_MS != hour && ages[i] <= retention->hourly_ms;
        bool is_of_day = file->ms / DAY_MS != day && ages[i] <= retention->daily_ms;
        hour = file->ms / HOUR_MS;
        day = file->ms / DAY_MS;
        drops_out[i] = !is_of_hour && !is_of_day;
    }
    retention_keep_last_states(files, count, drops_out);
    keep_reachable_users(files, count, drops_out);
    mem_free(ages);
    return first;
}
