#include "backup/ends.h"

#include "backup/snapshot.h"
#include "backup/status.h"

/* ---- one timeline ---------------------------------------------------------------------------- */

struct backup_end backup_end_of_file(const struct backup_file *file)
{
    struct backup_end end = {.timeline = file->timeline, .last = file->last};
    if (file->is_snapshot) {
        end.snapshot = (struct changefile_point){.revision = file->last, .ms = file->ms};
    }
    return end;
}

struct backup_end backup_end_of_status(const struct backup_status *status)
{
    int64_t covered = status->covered.revision;
    return (struct backup_end){.timeline = status->timeline,
                               .last = MAX(covered, status->snapshot.revision),
                               .snapshot = status->snapshot};
}

struct backup_end backup_end_of_folder(const struct backup_folder *folder)
{
    struct backup_end end = {.timeline = folder->timeline};
    for (size_t i = 0; i < folder->count; i++) {
        backup_end_extend(&end, backup_end_of_file(&folder->files[i]));
    }
    return end;
}

void backup_end_extend(struct backup_end *end, struct backup_end other)
{
    ASSERT(end->timeline == other.timeline);
    end->last = MAX(other.last, end->last);
    if (other.snapshot.revision > end->snapshot.revision ||
        (other.snapshot.revision == end->snapshot.revision &&
         other.snapshot.ms > end->snapshot.ms)) {
        end->snapshot = other.snapshot;
    }
}

/* ---- the list -------------------------------------------------------------------------------- */

void backup_ends_add(struct backup_ends *ends, struct backup_end end)
{
    size_t position = 0;
    while (position < ends->count && ends->items[position].timeline > end.timeline) {
        position++;
    }
    if (position < ends->count && ends->items[position].timeline == end.timeline) {
        backup_end_extend(&ends->items[position], end);
    } else if (end.snapshot.revision != 0 && position < ARRAY_LEN(ends->items)) {
        /* Insert in order. A full list loses its oldest timeline. */
        ends->count += ends->count < ARRAY_LEN(ends->items);
        memmove(&ends->items[position + 1], &ends->items[position],
                (ends->count - 1 - position) * sizeof(end));
        ends->items[position] = end;
    }
}

/* Adds the ends that a snapshot's label lists for earlier timelines. */
static void add_ends_from_label(struct backup_ends *ends, struct backup_folder *folder,
                                const struct backup_file *snapshot)
{
    const struct backup_label_notes notes =
        backup_snapshot_read_label_notes(folder->disk, backup_folder_path(folder, snapshot));
    for (size_t i = 0; i < notes.ends.count; i++) {
        if (notes.ends.items[i].timeline < snapshot->timeline) {
            backup_ends_add(ends, notes.ends.items[i]);
        }
    }
}

void backup_ends_collect(struct backup_ends *ends, struct backup_folder *folder, uint64_t timeline)
{
    uint64_t selected = folder->timeline;
    /* Read the labels before the file names: backup_ends_add() ignores a new timeline without a snapshot, and one
     * that has lost its only snapshot must stay in the list. */
    for (size_t i = 0; i < folder->all_count && folder->all[i].timeline <= timeline; i++) {
        if (folder->all[i].is_snapshot) {
            add_ends_from_label(ends, folder, &folder->all[i]);
        }
    }
    for (bool has_timeline = backup_folder_select_first(folder);
         has_timeline && folder->timeline < timeline;
         has_timeline = backup_folder_select_next(folder)) {
        backup_ends_add(ends, backup_end_of_folder(folder));
    }
    backup_folder_select(folder, selected);
}

struct backup_end backup_end_expected(struct backup_folder *folder,
                                      const struct backup_status *status)
{
    struct backup_end end = {.timeline = folder->timeline};
    struct backup_ends ends = {0};
    uint64_t newest = 0; /* the newest timeline that has a snapshot */
    for (size_t i = 0; i < folder->all_count; i++) {
        newest = folder->all[i].is_snapshot ? folder->all[i].timeline : newest;
    }
    if (folder->timeline < newest) {
        backup_ends_collect(&ends, folder, newest);
    }
    for (size_t i = 0; i < ends.count; i++) {
        end = ends.items[i].timeline == end.timeline ? ends.items[i] : end;
    }
    if (status->timeline == end.timeline) {
        backup_end_extend(&end, backup_end_of_status(status));
    }
    return end;
}
