/* Each job computes these sizes, and then deletes files (backup/thinning.h) until the backup fits the target:
 *
 *   room      the backup's files plus the volume's free space
 *   capacity  the room, or the budget (--max-size) if that is less
 *   reserve   what the next snapshot and a merge need
 *   target    capacity - reserve
 *   tail      the change files after the newest snapshot
 *
 * Without a budget, only snapshots that the other files can reproduce are deleted. With one, restore points go too.
 * A daily point (the first snapshot of a day) first gets a notice: a countdown of three days in the ledger
 * (backup/ledger.h), which the metrics show. The last state of a timeline, its newest snapshot and tail, stays. */
#include "programs/backup_service/volume.h"

#include "backup/merge.h"
#include "backup/store.h"
#include "cli/humanize.h"
#include "programs/backup_service/forecast.h"

#define UNLIMITED ((uint64_t)INT64_MAX)
/* After a deletion, `room` is not lowered for this many polls: some file systems report freed space late. */
#define ROOM_FREEZE_POLLS 30
#define DAY_NS (86400 * NS_PER_SEC)
/* The log warns if space will be short within this time. */
#define WARNING_MS (90 * INT64_C(86400000))
/* A longer time between two jobs does not count toward a notice, because the process was probably suspended. The alert
 * EtcdBackupDeletionAnnounced keeps firing for this long without a sample. */
#define SUSPENDED_NS (5400 * NS_PER_SEC)
/* This many daily points can arrive while a notice runs. */
#define NOTICE_POINTS 4
/* The changes after the newest snapshot can neither expire nor be thinned out. If they filled the volume, no snapshot
 * could ever replace them. So one is taken when they exceed the capacity divided by this. */
#define TAIL_DIVISOR 8

static uint64_t saturating_sub(uint64_t a, uint64_t b)
{
    return a - MIN(a, b);
}

void volume_fini(struct volume *volume)
{
    uploads_fini(&volume->thinning.essential);
    ledger_fini(&volume->thinning.ledger);
}

void volume_prepare(struct volume *volume, const struct backup *backup)
{
    mono_ns now = env_now_mono(backup->env);
    /* Count down the notices by the monotonic clock, and only while the metrics show them. */
    if (volume->is_measured && now - volume->prepared <= SUSPENDED_NS) {
        ledger_pass_time(&volume->thinning.ledger,
                         (int64_t)(now / NS_PER_MS - volume->prepared / NS_PER_MS));
    }
    volume->prepared = now;
    volume->space = backup->status.space;
    volume->database_bytes = backup->database_bytes;
    volume->may_shrink = now >= volume->room_frozen_until;
    volume->snapshot_ms = backup->status.snapshot.ms;
    volume->is_measured = volume->wants_snapshot = false;
    volume->thinning.counts = (struct thinning_counts){0};
}

/* ---- the job --------------------------------------------------------------------------------- */

struct ledger *volume_ledger(struct volume *volume, const struct backup_folder *folder)
{
    if (!volume->has_ledger) {
        volume->has_ledger = true;
        volume->is_ledger_new = !ledger_read(folder, &volume->thinning.ledger);
    }
    return &volume->thinning.ledger;
}

static uint64_t part_bytes(struct backup_folder *folder, const char *name)
{
    struct file_info info;
    const char *path = arena_printf(&folder->arena, "%s/%s", folder->path, name);
    return disk_stat(folder->disk, path, &info, NULL) == ERR_OK ? info.size : 0;
}

/* Measures the room: the files, the unfinished snapshots, and the free space. Another thread may be writing,
 * renaming or deleting a snapshot. This order of steps can count its bytes twice, but cannot miss them, which would
 * delete files needlessly. */
static FALLIBLE measure_room(const struct backup_service_options *options,
                             struct backup_folder *folder, uint64_t *room_out, struct errbuf *why)
{
    int64_t before = options->free_bytes(options->ctx, options->path);
    uint64_t parts = part_bytes(folder, BACKUP_COMPRESSED_PART);
    struct backup_folder listed;
    parts += part_bytes(folder, BACKUP_SNAPSHOT_PART);
    TRY(backup_folder_open(folder->disk, folder->path, &listed, why));
    int64_t after = options->free_bytes(options->ctx, options->path);
    uint64_t room = backup_folder_bytes(&listed) + parts + (uint64_t)MAX(before, after);
    backup_folder_fini(&listed);
    *room_out = after < 0 ? UNLIMITED : MIN(room, UNLIMITED);
    return ERR_OK;
}

/* In bytes. */
struct demand {
    uint64_t tail;           /* the changes after the newest snapshot */
    uint64_t reserve;        /* must be free now */
    uint64_t notice_reserve; /* must be free to keep recording until a notice has run out */
};

/* Estimates the free space that the backup needs. A compressed snapshot is assumed to be as large as the last one,
 * or else half the database. */
static struct demand find_demand(const struct volume *volume, const struct backup *backup,
                                 const struct backup_folder *folder)
{
    uint64_t compressed = backup->options.compresses ? volume->database_bytes / 2 : 0;
    uint64_t changes = 0;
    uint64_t tail = 0;
    for (size_t i = 0; i < folder->all_count; i++) {
        const struct backup_file *file = &folder->all[i];
        compressed = file->is_compressed && backup->options.compresses ? file->size : compressed;
        changes += file->is_snapshot ? 0 : backup_file_bytes(file);
        tail = file->is_snapshot ? 0 : tail + file->size;
    }
    /* The download, its compressed copy and a merged file can exist together. A quarter is added for growth. */
    uint64_t download = (volume->database_bytes + compressed) / 4 * 5;
    uint64_t snapshot = backup->options.compresses ? compressed : volume->database_bytes;
    /* `notice_reserve` assumes the largest tail and merge. With their present sizes, each snapshot would withdraw
     * notices. */
    return (struct demand){.tail = tail,
                           .reserve = download + MIN(changes, volume->merge_bytes),
                           .notice_reserve =
                               download + volume->merge_bytes + NOTICE_POINTS * snapshot +
                               saturating_sub(volume->space.capacity / TAIL_DIVISOR, tail)};
}

/* Updates the space forecast. `long_term_bytes` is the size of the daily points and the last states. */
static void update_forecast(struct volume *volume, const struct backup *backup,
                            const struct backup_folder *folder, struct retention_clock clock,
                            uint64_t reserve, uint64_t long_term_bytes)
{
    const struct thinning *thinning = &volume->thinning;
    struct backup_space *space = &volume->space;
    bool deletes_for_space = space->max_size != 0 || backup->options.deletes_sent;
    struct forecast forecast = forecast_make(&backup->options.retention, folder, clock,
                                             deletes_for_space ? 0 : thinning->target);
    volume->is_measured = forecast.minimum > 0; /* There is a snapshot. */
    space->size = backup_folder_bytes(folder);
    if (backup->options.deletes_sent) {
        forecast.needed = space->size;
    }
    if (deletes_for_space) {
        /* Space is short if a notice is running, the target was missed, or the files that cannot be deleted now come
         * close to it. The margin gives time to react. */
        uint64_t kept = thinning->may_lose_points ? long_term_bytes : space->size;
        bool is_short = thinning->ledger.count > 0 || space->size > thinning->target ||
                        kept + space->capacity / TAIL_DIVISOR > thinning->target;
        forecast.full_in_ms = is_short ? 0 : INT64_MAX;
    }
    space->needed = forecast.needed == UINT64_MAX ? UINT64_MAX : forecast.needed + reserve;
    space->full_in_ms = forecast.full_in_ms;
}

/* Starts the grace period, in which no restore point is deleted, if a backup without a ledger exceeds its target.
 * Release 0.4 had no ledger and did not enforce every budget, and an upgrade must not delete its files without
 * notice. The tolerance of 1/64 is for a backup at its target, which varies with the free space. */
static void update_grace(struct volume *volume, const struct backup *backup, uint64_t size)
{
    struct thinning *thinning = &volume->thinning;
    if (size <= thinning->target || volume->space.max_size == 0) {
        thinning->ledger.grace_ms = 0;
    } else if (volume->is_ledger_new &&
               backup->inherited_bytes > thinning->target + thinning->target / 64) {
        thinning->ledger.grace_ms = LEDGER_NOTICE_MS;
    }
    volume->is_ledger_new = false;
}

FALLIBLE volume_make_room(struct volume *volume, const struct backup *backup,
                          struct backup_folder *folder, struct retention_clock clock,
                          struct errbuf *why)
{
    struct thinning *thinning = &volume->thinning;
    struct ledger *ledger = volume_ledger(volume, folder);
    bool has_budget = volume->space.max_size != 0;
    bool has_deleted = thinning->counts.redundant + thinning->counts.lost > 0;
    uint64_t size = backup_folder_bytes(folder);
    uint64_t room = 0;
    TRY(measure_room(&backup->options, folder, &room, why));
    volume->room = volume->may_shrink && !has_deleted ? room : MAX(room, volume->room);
    uint64_t capacity = MIN(volume->room, has_budget ? volume->space.max_size : UNLIMITED);
    volume->space.capacity = capacity;
    /* Scale the limits by the actual size if that is larger, so that a backup over its budget neither stops merging
     * nor takes a snapshot after every write. */
    uint64_t scale = MAX(capacity, size);
    volume->merge_bytes = MIN(MERGE_BYTES_MAX, scale / 16);
    struct demand demand = find_demand(volume, backup, folder);
    volume->wants_snapshot = demand.tail > scale / TAIL_DIVISOR;
    thinning->target = saturating_sub(capacity, demand.reserve);
    update_grace(volume, backup, size);
    thinning->may_lose_points = has_budget && ledger->grace_ms == 0;
    /* Files that are not uploaded yet are spared while only the budget is exceeded, not the volume. */
    thinning->awaits_uploads = size + demand.reserve <= volume->room;
    enum err err = thinning_run(thinning, folder, why);
    uint64_t long_term_bytes = thinning_announce(
        ledger, folder, has_budget ? saturating_sub(capacity, demand.notice_reserve) : UNLIMITED);
    update_forecast(volume, backup, folder, clock, demand.reserve, long_term_bytes);
    /* Pause recording when the free space falls below one snapshot, or one full tail if that is less. Further
     * changes could never be deleted, so no snapshot would fit even after the database has shrunk again. */
    volume->is_full = has_budget && saturating_sub(volume->room, volume->space.size) <
                                        MIN(volume->database_bytes, scale / TAIL_DIVISOR);
    /* Ignore an error: the next job tries again, and a restart before that only prolongs the notices. */
    (void)!ledger_write(ledger, folder, NULL);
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
    if (counts->daily > 0) {
        LOG_WARN(backup->log, "deleted daily snapshots for lack of space, as announced",
                 log_u64("files", counts->daily));
    }
    if (counts->changes > 0) {
        LOG_WARN(backup->log, "for lack of space, the backup covers less time than --keep");
    }
    if (counts->unsent > 0) {
        LOG_ERROR(backup->log,
                  "for lack of space, files were deleted before their upload; the off-site copy "
                  "will have a gap",
                  log_u64("files", counts->unsent));
    }
}

static void report_notices(const struct ledger *ledger, struct backup *backup)
{
    if (ledger->count > backup->points_announced) {
        LOG_WARN(
            backup->log,
            "the oldest daily snapshots will be deleted for lack of space, three days after their "
            "announcement; see `etcdctl backup list`, and raise --max-size or enlarge the volume",
            log_u64("snapshots", ledger->count));
    }
    backup->points_announced = ledger->count;
}

void volume_report(struct volume *volume, struct backup *backup)
{
    const struct thinning_counts *counts = &volume->thinning.counts;
    mono_ns now = env_now_mono(backup->env);
    uint64_t deleted = counts->redundant + counts->lost;
    volume->short_until = counts->changes > 0 ? now + DAY_NS : volume->short_until;
    volume->space.full_in_ms = now < volume->short_until ? 0 : volume->space.full_in_ms;
    if (volume->is_measured) {
        backup->status.space = volume->space;
        log_forecast(volume, backup, now);
        report_notices(&volume->thinning.ledger, backup);
    }
    log_deletions(volume, backup);
    if (volume->is_full != (backup->troubles[TROUBLE_VOLUME] != NULL)) {
        backup__set_trouble(
            backup, TROUBLE_VOLUME,
            volume->is_full ? "recording is paused, because the volume has no space for a snapshot"
                            : NULL);
        backup__signal(backup, EVENT_SPACE_CHANGED);
    }
    /* Request a snapshot once per tail, because a failed one is retried with a backoff. */
    if (volume->wants_snapshot && volume->snapshot_ms == backup->status.snapshot.ms &&
        volume->requested_snapshot_ms != volume->snapshot_ms && backup->state == BACKUP_RECORDING) {
        volume->requested_snapshot_ms = volume->snapshot_ms;
        backup__signal(backup, EVENT_SNAPSHOT_DUE);
    }
    if (deleted > 0 && volume->may_shrink) {
        volume->room_frozen_until = now + ROOM_FREEZE_POLLS * backup->poll_ns;
    }
    volume->has_thinned = volume->has_thinned || deleted > 0;
    backup->files_deleted += deleted;
}
