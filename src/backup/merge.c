#include "backup/merge.h"

#include "backup/store.h"

#define COPY_STEP ((size_t)1 << 20)

/* ---- choosing files -------------------------------------------------------------------------- */

/* The change files of a timeline, in revision order. A period is the stretch between two snapshots, and periods[i]
 * is the number of snapshots before the end of files[i]. Only files of one period are merged, because the changes
 * after a snapshot are retained longer than those before it. */
struct change_list {
    const struct backup_file **files;
    size_t *periods;
    size_t count;
    uint64_t bytes_max;
};

static size_t count_snapshots(const struct backup_folder *folder, int64_t before)
{
    size_t count = 0;
    for (size_t i = 0; i < folder->count; i++) {
        count += folder->files[i].is_snapshot && folder->files[i].last < before;
    }
    return count;
}

static struct change_list list_change_files(struct backup_folder *folder)
{
    struct change_list list = {0};
    list.files = arena_alloc(&folder->arena, folder->count * sizeof(list.files[0]));
    list.periods = arena_alloc(&folder->arena, folder->count * sizeof(list.periods[0]));
    for (size_t i = 0; i < folder->count; i++) {
        if (!folder->files[i].is_snapshot) {
            list.files[list.count] = &folder->files[i];
            list.periods[list.count++] = count_snapshots(folder, folder->files[i].last);
        }
    }
    return list;
}

/* Returns true if file `next` can be added to the merge that starts at file `first` and has `size` bytes so far. */
static bool may_follow(const struct change_list *list, size_t first, size_t next, uint64_t size,
                       const char *pinned)
{
    const struct backup_file *file = list->files[next];
    if (size + file->size > list->bytes_max ||
        (pinned != NULL && strcmp(file->name, pinned) == 0)) {
        return false;
    }
    if (next == first) {
        return true;
    }
    const struct backup_file *before = list->files[next - 1];
    bool is_later = file->after > before->after && file->last > before->last;
    /* The file must extend the previous one without a gap, in the same period. Its time must not go back, because
     * the merged file is named after it, and backup/lookup.c takes the time in a name as the latest in the file. */
    return is_later && file->after <= before->last && file->ms >= before->ms &&
           list->periods[next] == list->periods[first];
}

/* Finds the first sequence of two or more files in [from, to) that can be merged. */
static bool choose_between(const struct change_list *list, size_t from, size_t to,
                           const char *pinned, struct merge *out)
{
    for (size_t first = from; first < to; first++) {
        uint64_t size = 0;
        size_t end = first;
        while (end < to && may_follow(list, first, end, size, pinned)) {
            size += list->files[end++]->size;
        }
        if (end - first >= 2) {
            *out = (struct merge){.files = &list->files[first], .count = end - first};
            return true;
        }
    }
    return false;
}

bool merge_choose(struct backup_folder *folder, int64_t merged_revision, const char *pinned,
                  uint64_t bytes_max, struct merge *out)
{
    struct change_list list = list_change_files(folder);
    list.bytes_max = bytes_max;
    size_t newest = count_snapshots(folder, INT64_MAX);
    size_t first_recent = 0; /* the first file that ends after the newest snapshot */
    while (first_recent < list.count && list.periods[first_recent] < newest) {
        first_recent++;
    }
    /* Merge the files before the newest snapshot first. Those after it wait until MERGE_RECENT_FILES new ones exist. */
    if (choose_between(&list, 0, first_recent, pinned, out)) {
        return true;
    }
    while (first_recent < list.count && list.files[first_recent]->after < merged_revision) {
        first_recent++;
    }
    return list.count - first_recent >= MERGE_RECENT_FILES &&
           choose_between(&list, first_recent, list.count, pinned, out);
}

bool merge_is_redundant(const struct backup_folder *folder, const struct backup_file *file)
{
    for (size_t i = 0; i < folder->count && !file->is_snapshot; i++) {
        const struct backup_file *other = &folder->files[i];
        bool has_all =
            !other->is_snapshot && other->after <= file->after && other->last >= file->last;
        bool is_same = other->after == file->after && other->last == file->last;
        if (has_all && (!is_same || other < file)) {
            return true;
        }
    }
    return false;
}

/* ---- merging --------------------------------------------------------------------------------- */

static FALLIBLE append_file(struct disk *disk, const char *from, struct file *to, uint64_t *offset,
                            struct errbuf *why)
{
    struct file *file = NULL;
    struct buf piece = {0};
    uint64_t read_offset = 0;
    size_t count = 0;
    TRY(disk_open(disk, from, FILE_READ, &file, why));
    uint8_t *data = buf_reserve(&piece, COPY_STEP);
    enum err err = ERR_OK;
    do {
        err = file_pread(file, data, COPY_STEP, read_offset, &count, why);
        if (err == ERR_OK && count > 0) {
            err = file_pwrite(to, data, count, *offset, why);
            read_offset += count;
            *offset += count;
        }
    } while (err == ERR_OK && count > 0);
    buf_fini(&piece);
    file_close(&file);
    return err;
}

/* For a file of an old release, which has no history checksum and the time of its last revision only in its name:
 * appends an empty change file that preserves this time. */
static FALLIBLE append_time(const struct backup_file *file, const struct changefile_record *end,
                            struct file *to, uint64_t *offset, struct errbuf *why)
{
    const struct changefile_point point = {.revision = file->last, .ms = file->ms};
    struct buf bytes = {0};
    if (end->point.ms != 0 || end->checksum != 0) {
        return ERR_OK;
    }
    const struct changefile_origin origin = {.cluster_id = end->origin.cluster_id};
    struct changefile_writer *writer = changefile_writer_new(&origin, point);
    changefile_writer_finish(writer, point, &bytes);
    changefile_writer_free(&writer);
    enum err err = file_pwrite(to, bytes.data, bytes.len, *offset, why);
    *offset += bytes.len;
    buf_fini(&bytes);
    return err;
}

/* Validates a change file and appends it. Corruption in one input would make the whole merged file unreadable. */
static FALLIBLE append_checked(struct backup_folder *folder, const struct backup_file *file,
                               struct file *to, uint64_t *offset, struct errbuf *why)
{
    const char *path = backup_folder_path(folder, file);
    struct changefile_record end;
    enum err err = changefile_read_end(folder->disk, path, &end, why);
    if (err == ERR_OK && end.point.revision != file->last) {
        err = errf(why, ERR_CORRUPT, "%s: the file is truncated", path);
    }
    folder->unreadable = err == ERR_CORRUPT ? file : NULL;
    TRY(err);
    TRY(append_file(folder->disk, path, to, offset, why));
    return append_time(file, &end, to, offset, why);
}

/* Concatenates the chosen files into the temporary file `part`. */
static FALLIBLE write_merged(struct backup_folder *folder, const struct merge *merge,
                             const char *part, struct errbuf *why)
{
    struct file *file = NULL;
    uint64_t offset = 0;
    TRY(disk_open(folder->disk, part, FILE_READ | FILE_WRITE | FILE_CREATE | FILE_TRUNCATE, &file,
                  why));
    enum err err = ERR_OK;
    for (size_t i = 0; i < merge->count && err == ERR_OK; i++) {
        err = append_checked(folder, merge->files[i], file, &offset, why);
    }
    file_close(&file);
    return err;
}

FALLIBLE merge_run(struct backup_folder *folder, const struct merge *merge, struct errbuf *why)
{
    const struct backup_file *last = merge->files[merge->count - 1];
    const struct backup_file merged_file = {.timeline = last->timeline,
                                            .after = merge->files[0]->after,
                                            .last = last->last,
                                            .ms = last->ms};
    struct buf name = {0};
    backup_file_name(&merged_file, &name);
    const char *path = arena_printf(&folder->arena, "%s/%s", folder->path, buf_cstr(&name));
    const char *part = arena_printf(&folder->arena, "%s" BACKUP_PART, path);
    buf_fini(&name);
    enum err err = write_merged(folder, merge, part, why);
    if (err == ERR_OK) {
        err = backup_store_part(folder->disk, part, path, why);
    }
    if (err != ERR_OK) {
        (void)!disk_unlink(folder->disk, part, NULL);
        return err;
    }
    for (size_t i = 0; i < merge->count; i++) {
        TRY(disk_unlink(folder->disk, backup_folder_path(folder, merge->files[i]), why));
    }
    return ERR_OK;
}
