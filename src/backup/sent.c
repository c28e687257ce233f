#include "backup/sent.h"

#define BLOCK_BYTES 4096 /* a small file takes a whole block */

/* Returns true if the file has changes after `snapshot`, the newest one. The newest timeline must be selected. */
static bool is_needed(const struct backup_folder *folder, const struct backup_file *snapshot,
                      const struct backup_file *file)
{
    return snapshot != NULL && file->timeline == folder->timeline && file->last > snapshot->last;
}

FALLIBLE backup_sent_remove(struct backup_folder *folder, const struct backup_file *file,
                            struct errbuf *why)
{
    const char *path = backup_folder_path(folder, file);
    if (!is_needed(folder, backup_folder_newest_snapshot(folder), file)) {
        return disk_unlink(folder->disk, path, why);
    }
    return disk_rename(folder->disk, path, arena_printf(&folder->arena, "%s" BACKUP_SENT_END, path),
                       why);
}

FALLIBLE backup_sent_prune(struct disk *disk, const char *path, bool *has_more_out,
                           struct errbuf *why)
{
    struct backup_folder folder;
    uint64_t bytes = 0;
    TRY(backup_folder_open_with_sent(disk, path, &folder, why));
    const struct backup_file *snapshot = backup_folder_newest_snapshot(&folder);
    for (size_t i = 0; i < folder.count; i++) {
        const struct backup_file *file = &folder.files[i];
        bytes += file->is_sent && is_needed(&folder, snapshot, file) ? file->size + BLOCK_BYTES : 0;
    }
    bool fits = snapshot != NULL && (bytes <= BACKUP_SENT_BYTES_MIN || bytes <= snapshot->size);
    enum err err = ERR_OK;
    for (size_t i = 0; i < folder.all_count && err == ERR_OK; i++) {
        const struct backup_file *file = &folder.all[i];
        if (file->is_sent && !(fits && is_needed(&folder, snapshot, file))) {
            err = disk_unlink(disk, backup_folder_path(&folder, file), why);
        }
    }
    *has_more_out = err != ERR_OK || (fits && bytes > 0);
    backup_folder_fini(&folder);
    return err;
}
