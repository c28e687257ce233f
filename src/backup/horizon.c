/* The file has one line: the timeline and the revision in hexadecimal, separated by a space. */
#include "backup/horizon.h"

#include "backup/snapshot.h"
#include "backup/store.h"

#include <inttypes.h>

#define HORIZON_NAME "horizon"
#define HORIZON_LEN_MAX 64

static struct backup_horizon horizon_at(const struct backup_file *snapshot)
{
    return (struct backup_horizon){
        .is_known = true, .timeline = snapshot->timeline, .revision = snapshot->last};
}

static bool is_before(struct backup_horizon a, struct backup_horizon b)
{
    return a.timeline != b.timeline ? a.timeline < b.timeline : a.revision < b.revision;
}

struct backup_horizon backup_horizon_read(struct disk *disk, const char *folder)
{
    struct backup_horizon horizon = {0};
    struct buf text = {0};
    struct slice timeline;
    struct slice revision;
    uint64_t number = 0;
    char *path = mem_printf("%s/" HORIZON_NAME, folder);
    if (disk_read_file(disk, path, HORIZON_LEN_MAX, &text, NULL) == ERR_OK) {
        slice_split(slice_split(buf_slice(&text), ' ', &timeline), '\n', &revision);
        horizon.is_known = slice_hex_to_u64(timeline, &horizon.timeline) == ERR_OK &&
                           slice_hex_to_u64(revision, &number) == ERR_OK && number <= INT64_MAX;
        horizon.revision = (int64_t)number;
    }
    buf_fini(&text);
    mem_free(path);
    return horizon.is_known ? horizon : (struct backup_horizon){0};
}

/* A copy can have the timelines of several directories, each with its own horizon. The highest one applies, so that an
 * expired file is never reported as lost. */
static struct backup_horizon read_labels(struct backup_folder *folder)
{
    struct backup_horizon highest = {0};
    const struct backup_file *later = NULL;
    for (size_t i = folder->all_count; i-- > 0;) {
        const struct backup_file *file = &folder->all[i];
        if (!file->is_snapshot || (later != NULL && later->timeline == file->timeline)) {
            continue;
        }
        later = file; /* This is the newest snapshot of its timeline. */
        struct backup_horizon labeled =
            backup_snapshot_read_horizon(folder->disk, backup_folder_path(folder, file));
        labeled = labeled.is_known ? labeled : horizon_at(file);
        highest = !highest.is_known || is_before(highest, labeled) ? labeled : highest;
    }
    return highest;
}

bool backup_horizon_covers(struct backup_folder *folder, const struct backup_file *snapshot)
{
    if (!folder->horizon.is_known) {
        folder->horizon = backup_horizon_read(folder->disk, folder->path);
    }
    if (!folder->horizon.is_known) {
        folder->horizon = read_labels(folder);
    }
    return !is_before(folder->horizon, horizon_at(snapshot));
}

/* Returns the last snapshot that has another snapshot before it, but no change file. */
static struct backup_horizon derive(const struct backup_folder *folder)
{
    struct backup_horizon horizon = {.is_known = true};
    bool has_snapshot = false;
    bool has_changes = false;
    for (size_t i = 0; i < folder->all_count; i++) {
        const struct backup_file *file = &folder->all[i];
        if (i > 0 && file->timeline != folder->all[i - 1].timeline) {
            has_snapshot = has_changes = false;
        }
        /* The first change file that is kept may begin before the snapshot that it continues. */
        has_changes = has_changes || (i > 0 && !folder->all[i - 1].is_snapshot &&
                                      folder->all[i - 1].timeline == file->timeline &&
                                      folder->all[i - 1].last <= file->last);
        if (file->is_snapshot && has_snapshot && !has_changes) {
            horizon = horizon_at(file);
        }
        has_snapshot = has_snapshot || file->is_snapshot;
    }
    return horizon;
}

/* Returns the first snapshot that is kept and contains every expired change. */
static const struct backup_file *first_complete(const struct backup_folder *folder,
                                                const bool *expired)
{
    struct backup_horizon last = {0};
    for (size_t i = 0; i < folder->all_count; i++) {
        if (expired[i] && is_before(last, horizon_at(&folder->all[i]))) {
            last = horizon_at(&folder->all[i]);
        }
    }
    for (size_t i = 0; i < folder->all_count && last.is_known; i++) {
        const struct backup_file *file = &folder->all[i];
        if (file->is_snapshot && !expired[i] && !is_before(horizon_at(file), last)) {
            return file;
        }
    }
    return NULL;
}

void backup_horizon_advance(struct backup_folder *folder, const bool *expired)
{
    const struct backup_horizon recorded = backup_horizon_read(folder->disk, folder->path);
    const struct backup_file *first = expired == NULL ? NULL : first_complete(folder, expired);
    struct backup_horizon horizon = recorded.is_known ? recorded : derive(folder);
    if (first != NULL && is_before(horizon, horizon_at(first))) {
        horizon = horizon_at(first);
    } else if (recorded.is_known) {
        return;
    }
    const char *path = arena_printf(&folder->arena, "%s/" HORIZON_NAME, folder->path);
    const char *text = arena_printf(&folder->arena, "%" PRIx64 " %" PRIx64 "\n", horizon.timeline,
                                    (uint64_t)horizon.revision);
    struct errbuf why;
    if (backup_store(folder->disk, path, slice_str(text), &why) != ERR_OK) {
        (void)!disk_unlink(folder->disk, path, NULL);
    }
}
