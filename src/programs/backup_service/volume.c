#include "programs/backup_service/volume.h"

#include "backup/forecast.h"
#include "backup/joining.h"
#include "backup/store.h"
#include "cli/humanize.h"

#define UNLIMITED ((uint64_t)INT64_MAX)
/* Some file systems report the space of a deleted file as free only later. */
#define SETTLE_POLLS 30
#define DAY_NS (86400 * NS_PER_SEC)
#define WARNING_MS (90 * INT64_C(86400000))

static uint64_t smaller(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static uint64_t larger(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

void volume_fini(struct volume *volume)
{
    uploads_fini(&volume->thinning.essential);
}

void volume_prepare(struct volume *volume, const struct backup *backup)
{
    volume->space = backup->status.space;
    volume->database_bytes = backup->database_bytes;
    volume->may_shrink = env_now_mono(backup->env) >= volume->room_is_due;
    volume->snapshot_ms = backup->status.snapshot.ms;
    volume->is_measured = volume->wants_snapshot = false;
    volume->thinning.counts = (struct thinning_counts){0};
}

/* ---- the job --------------------------------------------------------------------------------- */

static uint64_t part_bytes(struct backup_folder *folder, const char *name)
{
    struct file_info info;
    const char *path = arena_printf(&folder->arena, "%s/%s", folder->path, name);
    return disk_stat(folder->disk, path, &info, NULL) == ERR_OK ? info.size : 0;
}

/* Another thread may be writing, renaming or deleting a snapshot. This order can count its bytes twice, but cannot miss
 * them, which would delete files needlessly. */
static FALLIBLE measure(const struct backup_service_options *options, struct backup_folder *folder,
                        uint64_t *room_out, struct errbuf *why)
{
    int64_t before = options->free_bytes(options->ctx, options->path);
    uint64_t parts = part_bytes(folder, BACKUP_COMPRESSED_PART);
    struct backup_folder listed;
    parts += part_bytes(folder, BACKUP_SNAPSHOT_PART);
    TRY(backup_folder_open(folder->disk, folder->path, &listed, why));
    int64_t after = options->free_bytes(options->ctx, options->path);
    uint64_t room =
        backup_folder_bytes(&listed) + parts + (uint64_t)(before > after ? before : after);
    backup_folder_fini(&listed);
    *room_out = after < 0 ? UNLIMITED : smaller(room, UNLIMITED);
    return ERR_OK;
}

/* The download, its compressed copy and a merged file can exist together. A quarter is added for growth. */
static uint64_t find_reserve(const struct volume *volume, const struct backup *backup,
                             const struct backup_folder *folder)
{
    uint64_t compressed = backup->options.compresses ? volume->database_bytes / 2 : 0;
    uint64_t changes = 0;
    for (size_t i = 0; i < folder->all_count; i++) {
        const struct backup_file *file = &folder->all[i];
        compressed = file->is_compressed && backup->options.compresses ? file->size : compressed;
        changes += file->is_snapshot ? 0 : backup_file_bytes(file);
    }
    return (volume->database_bytes + compressed) / 4 * 5 + smaller(changes, volume->merge_bytes);
}

/* A smaller budget is probably a typing error, and no deletion could satisfy it. */
static bool has_valid_budget(const struct volume *volume)
{
    return volume->database_bytes > 0 && volume->space.max_size > volume->database_bytes;
}

static void predict(struct volume *volume, const struct backup *backup,
                    const struct backup_folder *folder, struct retention_clock clock,
                    uint64_t reserve)
{
    struct backup_space *space = &volume->space;
    uint64_t target = space->capacity - smaller(reserve, space->capacity);
    struct forecast forecast = forecast_make(&backup->options.retention, folder, clock, target);
    volume->is_measured = forecast.minimum > 0; /* There is a snapshot. */
    space->size = backup_folder_bytes(folder);
    if (backup->options.deletes_sent) {
        forecast.needed = space->size;
    }
    if (volume->thinning.may_lose_points || backup->options.deletes_sent) {
        /* Old files make way, so only those that cannot be deleted matter. The margin gives time to react. */
        uint64_t kept = volume->thinning.may_lose_points ? forecast.minimum : space->size;
        forecast.full_in_ms = kept + space->capacity / 8 > target ? 0 : INT64_MAX;
    }
    space->needed = forecast.needed == UINT64_MAX ? UINT64_MAX : forecast.needed + reserve;
    space->full_in_ms = forecast.full_in_ms;
}

/* The changes after the newest snapshot can neither expire nor be thinned out. If they filled the volume, no snapshot
 * could ever replace them. */
static bool wants_snapshot(const struct volume *volume, const struct backup_folder *folder)
{
    uint64_t changes = 0;
    for (size_t i = folder->all_count; i > 0 && !folder->all[i - 1].is_snapshot; i--) {
        changes += folder->all[i - 1].size;
    }
    return changes > volume->space.capacity / 8;
}

FALLIBLE volume_make_room(struct volume *volume, const struct backup *backup,
                          struct backup_folder *folder, struct retention_clock clock,
                          struct errbuf *why)
{
    struct thinning *thinning = &volume->thinning;
    uint64_t budget = has_valid_budget(volume) ? volume->space.max_size : UNLIMITED;
    uint64_t room = 0;
    bool has_deleted = thinning->counts.redundant + thinning->counts.lost > 0;
    TRY(measure(&backup->options, folder, &room, why));
    volume->room = volume->may_shrink && !has_deleted ? room : larger(room, volume->room);
    uint64_t capacity = volume->space.capacity = smaller(volume->room, budget);
    volume->merge_bytes = smaller(JOINING_BYTES_MAX, capacity / 16);
    uint64_t reserve = find_reserve(volume, backup, folder);
    thinning->target = capacity - smaller(reserve, capacity);
    /* Half of the backup always remains. Otherwise a program that takes whatever is freed, or a sudden growth of the
     * database, would delete every restore point from before that incident. */
    volume->space.peak = larger(volume->space.peak, backup_folder_bytes(folder));
    uint64_t half = larger(capacity, smaller(budget, volume->space.peak)) / 2;
    thinning->may_lose_points =
        has_valid_budget(volume) && (half <= thinning->target || half < capacity / 4 * 3);
    thinning->target =
        thinning->may_lose_points ? larger(thinning->target, half) : thinning->target;
    enum err err = thinning_run(thinning, folder, why);
    volume->wants_snapshot = wants_snapshot(volume, folder);
    predict(volume, backup, folder, clock, reserve);
    return err;
}

/* ---- reporting ------------------------------------------------------------------------------- */

void backup_space_describe(const struct backup_space *space, struct buf *out)
{
    int64_t hours = space->full_in_ms / 3600000;
    buf_append_str(out, "The backup uses ");
    humanize_bytes(space->size, out);
    if (space->capacity != UNLIMITED) {
        buf_append_str(out, " of the available ");
        humanize_bytes(space->capacity, out);
    }
    if (space->needed == UINT64_MAX) {
        buf_append_str(out, ". Its retention has no end");
    } else {
        buf_append_str(out, ". Its retention needs about ");
        humanize_bytes(space->needed, out);
    }
    if (space->full_in_ms == INT64_MAX) {
        bool is_thinned = space->max_size != 0 && space->needed > space->capacity;
        buf_append_str(out, is_thinned ? ", so old restore points will be thinned out." : ".");
    } else if (hours <= 1) {
        buf_append_str(out, ". Space is short now.");
    } else {
        buf_printf(out, ". Space will be short in about %d %s.",
                   (int)(hours < 48 ? hours : hours / 24), hours < 48 ? "hours" : "days");
    }
}

static void log_forecast(struct volume *volume, const struct backup *backup, mono_ns now)
{
    const struct backup_space *space = &volume->space;
    bool is_short = space->full_in_ms < WARNING_MS;
    struct buf text = {0};
    if (volume->logged[is_short] != 0 && now < volume->logged[is_short] + DAY_NS) {
        return;
    }
    volume->logged[is_short] = now;
    backup_space_describe(space, &text);
    if (is_short) {
        LOG_WARN(backup->log,
                 "the backup is running out of space; enlarge the volume, shorten the retention, "
                 "or use --compress and a sufficient --max-size",
                 log_str("estimate", buf_cstr(&text)));
    } else {
        LOG_INFO(backup->log, "estimated the size of the backup",
                 log_str("estimate", buf_cstr(&text)));
    }
    buf_fini(&text);
    if (space->max_size != 0 && space->max_size <= volume->database_bytes) {
        LOG_ERROR(backup->log, "ignoring --max-size, because it is smaller than the database",
                  log_u64("max-size", space->max_size),
                  log_u64("database-size", volume->database_bytes));
    } else if (has_valid_budget(volume) && !volume->thinning.may_lose_points) {
        LOG_ERROR(backup->log,
                  "other files have taken the backup's space, so no more restore points are "
                  "deleted; free that space, or lower --max-size to the capacity",
                  log_u64("capacity", space->capacity));
    }
}

static void log_deletions(const struct volume *volume, const struct backup *backup)
{
    const struct thinning_counts *counts = &volume->thinning.counts;
    if (counts->redundant > 0) {
        LOG_INFO(backup->log,
                 "no space for the next snapshot; deleted snapshots that the remaining files can "
                 "reproduce",
                 log_u64("files", counts->redundant));
    }
    if (counts->lost > 0) {
        LOG_INFO(backup->log, "deleted old restore points to stay within --max-size and the volume",
                 log_u64("files", counts->lost), log_u64("capacity", volume->space.capacity));
    }
    if (counts->bases > 0) {
        LOG_WARN(backup->log, "for lack of space, the backup covers less time than --keep");
    }
    if (counts->unsent > 0) {
        LOG_ERROR(backup->log,
                  "for lack of space, files were deleted before their upload; the off-site copy "
                  "will have a gap",
                  log_u64("files", counts->unsent));
    }
}

void volume_report(struct volume *volume, struct backup *backup)
{
    const struct thinning_counts *counts = &volume->thinning.counts;
    mono_ns now = env_now_mono(backup->env);
    uint64_t deleted = counts->redundant + counts->lost;
    volume->short_until = counts->bases > 0 ? now + DAY_NS : volume->short_until;
    volume->space.full_in_ms = now < volume->short_until ? 0 : volume->space.full_in_ms;
    if (volume->is_measured) {
        backup->status.space = volume->space;
        log_forecast(volume, backup, now);
    }
    log_deletions(volume, backup);
    /* One request suffices, because a failed snapshot is retried with a backoff. */
    if (volume->wants_snapshot && volume->snapshot_ms == backup->status.snapshot.ms &&
        volume->hurried_ms != volume->snapshot_ms && backup->state == BACKUP_RECORDING) {
        volume->hurried_ms = volume->snapshot_ms;
        backup__signal(backup, EVENT_SNAPSHOT_DUE);
    }
    if (deleted > 0 && volume->may_shrink) {
        volume->room_is_due = now + SETTLE_POLLS * backup->poll_ns;
    }
    volume->has_thinned = volume->has_thinned || deleted > 0;
    backup->files_deleted += deleted;
}
