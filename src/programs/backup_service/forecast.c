/* The model follows the three tiers of retention. As a snapshot ages, it passes through them in this order:
 *
 *   TIER_ALL     every snapshot and all changes are kept
 *   TIER_HOURLY  one snapshot per hour
 *   TIER_DAILY   one snapshot per day
 *
 * The size at a future time is that of the new files in each tier, plus the existing files that have not expired. */
#include "programs/backup_service/forecast.h"

#define HOUR_MS INT64_C(3600000)
#define DAY_MS (24 * HOUR_MS)
#define FORECAST_SPAN_MS (3650 * DAY_MS)
#define RATE_WINDOW_MS (7 * DAY_MS)
#define BYTES_MAX 1e18

enum tier { TIER_ALL, TIER_HOURLY, TIER_DAILY, TIER_COUNT };

struct model {
    int64_t ends_ms[TIER_COUNT];    /* the age at which each tier ends; ascending */
    int64_t spacing_ms[TIER_COUNT]; /* between its snapshots */
    double snapshot_bytes;
    double bytes_per_ms;    /* of changes */
    int64_t *expires_in_ms; /* until each existing file expires */
};

static void set_tiers(struct model *model, const struct retention *retention)
{
    /* Add one interval, because the oldest revision needs the snapshot before it. Twice the span means forever. */
    model->ends_ms[TIER_ALL] =
        retention->all_ms == 0 ? 2 * FORECAST_SPAN_MS : retention->all_ms + retention->interval_ms;
    model->ends_ms[TIER_HOURLY] = MAX(model->ends_ms[TIER_ALL], retention->hourly_ms);
    model->ends_ms[TIER_DAILY] = MAX(model->ends_ms[TIER_HOURLY], retention->daily_ms);
    model->spacing_ms[TIER_ALL] = MAX(retention->interval_ms, 1);
    model->spacing_ms[TIER_HOURLY] = MAX(retention->interval_ms, HOUR_MS);
    model->spacing_ms[TIER_DAILY] = MAX(retention->interval_ms, DAY_MS);
}

/* Sets when each existing file expires, the size of a snapshot, and the recent rate of changes. */
static void measure_files(struct model *model, const struct backup_folder *folder,
                          const int64_t *ages)
{
    /* Average over at least an hour, so that an early burst of writes does not look like a lasting rate. */
    int64_t observed_ms = MIN(HOUR_MS, model->ends_ms[TIER_ALL]);
    int64_t previous_ms = -DAY_MS;
    int64_t age = 0; /* a change file has the age of the snapshot before it */
    double changes = 0;
    for (size_t i = 0; i < folder->all_count; i++) {
        const struct backup_file *file = &folder->all[i];
        enum tier tier = TIER_ALL;
        if (file->is_snapshot) {
            tier = file->ms / HOUR_MS != previous_ms / HOUR_MS ? TIER_HOURLY : tier;
            tier = file->ms / DAY_MS != previous_ms / DAY_MS ? TIER_DAILY : tier;
            previous_ms = file->ms;
            age = MAX(ages[i], 0);
            model->snapshot_bytes = (double)backup_file_bytes(file);
        } else if (age <= MAX(RATE_WINDOW_MS, model->spacing_ms[TIER_ALL]) &&
                   file->timeline == folder->all[folder->all_count - 1].timeline) {
            changes += (double)file->size;
            observed_ms = MAX(observed_ms, age);
        }
        model->expires_in_ms[i] = MAX(model->ends_ms[tier] - age, 1);
    }
    model->bytes_per_ms = changes / (double)observed_ms;
}

/* Returns the expected size of the backup `ms` from now. */
static double predict_size(const struct model *model, const struct backup_folder *folder,
                           int64_t ms)
{
    double bytes = model->bytes_per_ms * (double)MIN(ms, model->ends_ms[TIER_ALL]);
    int64_t begin_ms = 0;
    for (int tier = 0; tier < TIER_COUNT; tier++) {
        int64_t end_ms = MIN(ms, model->ends_ms[tier]);
        bytes +=
            model->snapshot_bytes * (double)(end_ms - begin_ms) / (double)model->spacing_ms[tier];
        begin_ms = end_ms;
    }
    for (size_t i = 0; i < folder->all_count; i++) {
        bytes += model->expires_in_ms[i] > ms ? (double)backup_file_bytes(&folder->all[i]) : 0;
    }
    return bytes;
}

struct forecast forecast_make(const struct retention *retention, const struct backup_folder *folder,
                              struct retention_clock clock, uint64_t limit)
{
    size_t count = folder->all_count;
    struct model model = {.expires_in_ms = mem_array(count + 1, sizeof(int64_t))};
    struct forecast forecast = {.full_in_ms = INT64_MAX};
    int64_t *ages = mem_array(count + 1, sizeof(ages[0]));
    bool *expires = memset(mem_alloc(count + 1), true, count);
    retention_find_ages(retention, folder->all, count, clock, ages);
    retention_keep_last_states(folder->all, count, expires);
    set_tiers(&model, retention);
    measure_files(&model, folder, ages);
    for (size_t i = 0; i < count; i++) {
        /* The files that never expire count toward the minimum. Those of an ended timeline are never replaced
         * either. */
        forecast.minimum += expires[i] ? 0 : backup_file_bytes(&folder->all[i]);
        if (!expires[i] && folder->all[i].timeline != folder->all[count - 1].timeline) {
            model.expires_in_ms[i] = INT64_MAX;
        }
    }
    double needed = predict_size(&model, folder, model.ends_ms[TIER_DAILY]);
    forecast.needed = model.ends_ms[TIER_DAILY] >= 2 * FORECAST_SPAN_MS || needed > BYTES_MAX
                          ? UINT64_MAX
                          : (uint64_t)needed;
    /* Find the first time at which the size exceeds the limit, in steps that grow with the distance. */
    for (int64_t ms = 0; ms < FORECAST_SPAN_MS && forecast.full_in_ms == INT64_MAX;
         ms += MAX(HOUR_MS, ms / 16)) {
        forecast.full_in_ms = predict_size(&model, folder, ms) > (double)limit ? ms : INT64_MAX;
    }
    mem_free(expires);
    mem_free(ages);
    mem_free(model.expires_in_ms);
    return forecast;
}
