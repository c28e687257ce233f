#include "backup/store.h"

#include "backup/status.h"

/* Syncs the directory that contains `path`, and ignores a refusal: an SMB share cannot sync a directory, and a
 * write-only directory cannot be opened. The file itself is synced, and nothing more can be done for its name. */
static FALLIBLE sync_folder_of(struct disk *disk, const char *path, struct errbuf *why)
{
    const char *slash = strrchr(path, '/');
    char *folder = slash == NULL   ? mem_strdup(".")
                   : slash == path ? mem_strdup("/")
                                   : mem_printf("%.*s", (int)(slash - path), path);
    enum err err = disk_sync_dir(disk, folder, why);
    mem_free(folder);
    return err == ERR_FILE_SYSTEM || err == ERR_PERM ? ERR_OK : err;
}

static FALLIBLE rename_durably(struct disk *disk, const char *part, const char *path,
                               struct errbuf *why)
{
    TRY(disk_rename(disk, part, path, why));
    return sync_folder_of(disk, path, why);
}

FALLIBLE backup_store(struct disk *disk, const char *path, struct slice bytes, struct errbuf *why)
{
    char *part = mem_printf("%s" BACKUP_PART, path);
    enum err err = disk_write_file(disk, part, bytes, why);
    if (err == ERR_OK) {
        err = rename_durably(disk, part, path, why);
    } else {
        (void)!disk_unlink(disk, part, NULL); /* a full disk needs the space */
    }
    mem_free(part);
    return err;
}

FALLIBLE backup_store_part(struct disk *disk, const char *part, const char *path,
                           struct errbuf *why)
{
    struct file *file = NULL;
    TRY(disk_open(disk, part, FILE_READ | FILE_WRITE, &file, why));
    enum err err = file_sync(file, why);
    file_close(&file);
    TRY(err);
    return rename_durably(disk, part, path, why);
}

FALLIBLE backup_delete(struct disk *disk, const char *path, struct errbuf *why)
{
    TRY(disk_unlink(disk, path, why));
    return sync_folder_of(disk, path, why);
}

struct cleaning {
    struct disk *disk;
    const char *folder;
    struct errbuf *why;
    enum err err;
};

/* Returns true for the .part files that the service writes. Other programs may have some in the directory too. */
static bool is_our_part(const char *name)
{
    struct backup_file file;
    size_t len = strlen(name);
    size_t end = strlen(BACKUP_PART);
    if (len <= end || strcmp(name + len - end, BACKUP_PART) != 0) {
        return false;
    }
    char *whole = mem_printf("%.*s", (int)(len - end), name);
    bool is_ours = strcmp(name, BACKUP_SNAPSHOT_PART) == 0 ||
                   strcmp(name, BACKUP_COMPRESSED_PART) == 0 ||
                   strcmp(whole, BACKUP_STATUS_NAME) == 0 || backup_file_parse(whole, &file);
    mem_free(whole);
    return is_ours;
}

static void delete_part(const char *name, void *ctx)
{
    struct cleaning *cleaning = ctx;
    if (cleaning->err == ERR_OK && is_our_part(name)) {
        char *path = mem_printf("%s/%s", cleaning->folder, name);
        cleaning->err = disk_unlink(cleaning->disk, path, cleaning->why);
        mem_free(path);
    }
}

FALLIBLE backup_delete_parts(struct disk *disk, const char *folder, struct errbuf *why)
{
    struct cleaning cleaning = {.disk = disk, .folder = folder, .why = why};
    TRY(disk_list(disk, folder, delete_part, &cleaning, why));
    return cleaning.err;
}
