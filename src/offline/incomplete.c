#include "offline/incomplete.h"

#include "base/mem.h"

#define MARK_PATH "%s/proxy"

bool incomplete_is_marked(struct disk *disk, const char *data_dir)
{
    struct file_info info;
    char *path = mem_printf(MARK_PATH, data_dir);
    bool is_mark = disk_stat(disk, path, &info, NULL) == ERR_OK && !info.is_dir && info.size == 0;
    mem_free(path);
    return is_mark;
}

FALLIBLE incomplete_mark(struct disk *disk, const char *data_dir, struct errbuf *why)
{
    TRY(disk_mkdir_all(disk, data_dir, 0700, why));
    char *path = mem_printf(MARK_PATH, data_dir);
    struct file *file = NULL;
    enum err err = disk_open(disk, path, FILE_WRITE | FILE_CREATE | FILE_EXCLUSIVE, &file, why);
    err = err == ERR_OK ? file_sync(file, why) : err;
    file_close(&file);
    /* If the existing file is not our empty mark, leave it and succeed: any file of that name stops a member. If it
     * is the mark of another run, ERR_EXISTS stays, and incomplete_refuse() sets the message. */
    if (err == ERR_EXISTS && incomplete_refuse(disk, data_dir, why) == ERR_OK &&
        disk_exists(disk, path)) {
        err = ERR_OK;
    }
    mem_free(path);
    return err == ERR_OK ? disk_sync_dir(disk, data_dir, why) : err;
}

FALLIBLE incomplete_clear(struct disk *disk, const char *data_dir, struct errbuf *why)
{
    if (!incomplete_is_marked(disk, data_dir)) {
        return ERR_OK;
    }
    TRY(disk_sync_dir(disk, data_dir, why));
    char *path = mem_printf(MARK_PATH, data_dir);
    enum err err = disk_unlink(disk, path, why);
    mem_free(path);
    return err == ERR_OK ? disk_sync_dir(disk, data_dir, why) : err;
}

FALLIBLE incomplete_refuse(struct disk *disk, const char *data_dir, struct errbuf *why)
{
    if (!incomplete_is_marked(disk, data_dir)) {
        return ERR_OK;
    }
    char *path = mem_printf("%s/" INCOMPLETE_RECOVERY_DIR, data_dir);
    bool is_recovery = disk_exists(disk, path);
    mem_free(path);
    if (is_recovery) {
        return errf(
            why, ERR_INVALID,
            "`etcdutl recover` or `etcdutl force-new-cluster` was interrupted in %s; delete "
            "nothing, and run that command again",
            data_dir);
    }
    return errf(why, ERR_INVALID,
                "a restore or backup into %s did not complete; unless it is still running, empty "
                "that directory, delete any separate WAL directory, and run the command again",
                data_dir);
}
