#include "backup/latest.h"

#include "backup/gzip/reader.h"
#include "backup/snapshot.h"

#define LABEL_HEAD_LEN 1024

/* Returns a file's time in milliseconds, from its content; the name has only seconds. For an unreadable file, the
 * time in the name is used, and the code that needs the file reports the error. */
static int64_t exact_ms(struct backup_folder *folder, const struct backup_file *file)
{
    const char *path = backup_folder_path(folder, file);
    struct backup_file label = *file;
    struct changefile_record end;
    uint8_t head[LABEL_HEAD_LEN];
    if (!file->is_snapshot) {
        bool is_read = changefile_read_end(folder->disk, path, &end, NULL) == ERR_OK;
        return is_read && end.point.ms > file->ms ? end.point.ms : file->ms;
    }
    if (backup_read_head(folder->disk, path, head, sizeof(head))) {
        backup_snapshot_read_label(slice_of(head, sizeof(head)), &label);
    }
    return label.ms;
}

/* Returns the latest file time of the selected timeline that is not after `limit_ms`, or 0. */
static int64_t latest_file_ms(struct backup_folder *folder, int64_t limit_ms)
{
    const struct backup_file *latest = NULL;
    for (size_t i = 0; i < folder->count; i++) {
        const struct backup_file *file = &folder->files[i];
        if (file->ms <= limit_ms && (latest == NULL || file->ms >= latest->ms)) {
            latest = file;
        }
    }
    return latest == NULL ? 0 : exact_ms(folder, latest);
}

/* A timeline ID contains its start time. A "future timeline" has an ID after now + BACKUP_SKEW_MS, so the clock ran
 * ahead when it began. The highest ID wins, unless every future timeline has a file with a plausible time, and the
 * candidate began after the latest of these times. */
void backup_select_latest(struct backup_folder *folder, uint64_t recording, int64_t now_ms)
{
    int64_t limit_ms = now_ms + BACKUP_SKEW_MS;
    uint64_t highest = folder->all_count == 0 ? 0 : folder->all[folder->all_count - 1].timeline;
    uint64_t candidate = 0; /* the highest ID that is not in the future */
    int64_t ended_ms = 0;   /* when the last future timeline ended */
    /* Stays true while every future timeline has a plausible end time. */
    bool may_override = recording == 0 && backup_timeline_ms(highest) > limit_ms;
    for (bool has_timeline = backup_folder_select_first(folder); has_timeline && may_override;
         has_timeline = backup_folder_select_next(folder)) {
        if (backup_timeline_ms(folder->timeline) <= limit_ms) {
            candidate = folder->timeline;
            continue;
        }
        int64_t ms = latest_file_ms(folder, limit_ms);
        may_override = ms != 0;
        ended_ms = MAX(ms, ended_ms);
    }
    /* The candidate must have begun after `ended_ms`. Test the second in its ID, because its first files may have
     * expired, and also the exact time of its oldest snapshot, which decides within that second. */
    struct backup_span first;
    if (!may_override || backup_timeline_ms(candidate) / 1000 < ended_ms / 1000 ||
        !backup_folder_select(folder, candidate) || !backup_span_after(folder, -1, &first) ||
        exact_ms(folder, first.first) <= ended_ms) {
        backup_folder_select(folder, highest);
    }
}
