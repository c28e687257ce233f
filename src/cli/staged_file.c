/* The steps of a staged file:
 *  1. open     deletes abandoned temporary files in the directory, then creates and locks a new one
 *  2. seal     syncs it, and reopens it read-only
 *  3. publish  links or renames it to its final name, and syncs the directory
 *  4. close    unlinks the temporary name, if that still exists
 *
 * A "drop directory" is one that the user may write to but not read. `(void)!` marks a best-effort step. */
#include "cli/staged_file.h"

#include "base/mem.h"
#include "env/posix/posix_process.h"

#include <inttypes.h>

#define PREFIX ".etcd-"
#define RANDOM_DIGITS 16
#define SUFFIX ".part"

/* Another command's temporary file is deleted only if it is unlocked, and has not been written for this long. The
 * lock alone is no proof: opening and locking are two steps, and some network file systems hide the locks of other
 * hosts. A live writer that loses its file reports an error. */
#define ABANDONED_NS (60 * NS_PER_SEC)
/* the same, on a file system without locks */
#define ABANDONED_WITHOUT_LOCKS_NS (86400 * NS_PER_SEC)

static bool is_temporary_name(const char *name)
{
    return slice_starts(slice_str(name), SLICE(PREFIX)) &&
           strspn(name + strlen(PREFIX), "0123456789abcdef") == RANDOM_DIGITS &&
           strcmp(name + strlen(PREFIX) + RANDOM_DIGITS, SUFFIX) == 0;
}

static bool is_abandoned(struct env *env, const char *path)
{
    uint64_t now = (uint64_t)env_now_wall(env);
    struct file *file = NULL;
    struct file_info info;
    if (disk_stat(env->disk, path, &info, NULL) != ERR_OK || now < info.written_ns + ABANDONED_NS ||
        disk_open(env->disk, path, FILE_READ | FILE_WRITE, &file, NULL) != ERR_OK) {
        return false;
    }
    enum err err = file_lock(file, FILE_LOCK_FLOCK_EXCLUSIVE, NULL);
    file_close(&file);
    return err == ERR_OK ||
           (err == ERR_FILE_SYSTEM && now >= info.written_ns + ABANDONED_WITHOUT_LOCKS_NS);
}

static void delete_if_abandoned(const char *name, void *ctx)
{
    const struct staged_file *staged = ctx;
    char *path = mem_printf("%s/%s", staged->directory, name);
    if (is_temporary_name(name) && is_abandoned(staged->env, path)) {
        (void)!disk_unlink(staged->env->disk, path, NULL);
    }
    mem_free(path);
}

FALLIBLE staged_file_open(struct staged_file *staged, struct env *env, const char *path,
                          struct errbuf *why)
{
    const char *slash = strrchr(path, '/');
    *staged = (struct staged_file){.env = env, .path = path};
    staged->directory = slash == NULL   ? mem_strdup(".")
                        : slash == path ? mem_strdup("/")
                                        : mem_printf("%.*s", (int)(slash - path), path);
    staged->temporary = mem_printf("%s/" PREFIX "%0*" PRIx64 SUFFIX, staged->directory,
                                   RANDOM_DIGITS, env_random_u64(env));
    /* Ignore failures of the cleanup and of the lock: a drop directory cannot be listed, and some file systems
     * cannot lock. */
    (void)!disk_list(env->disk, staged->directory, delete_if_abandoned, staged, NULL);
    posix_unlink_on_signal(staged->temporary);
    TRY(disk_open(env->disk, staged->temporary,
                  FILE_READ | FILE_WRITE | FILE_CREATE | FILE_EXCLUSIVE, &staged->file, why));
    (void)!file_lock(staged->file, FILE_LOCK_FLOCK_EXCLUSIVE, NULL);
    return ERR_OK;
}

/* Reopens the file with a shared lock, so that the caller can verify it with a database reader, which takes a shared
 * lock too. The lock was exclusive until now, because on SMB a shared lock forbids writes. */
FALLIBLE staged_file_seal(struct staged_file *staged, struct errbuf *why)
{
    TRY(file_sync(staged->file, why));
    file_close(&staged->file);
    TRY(disk_open(staged->env->disk, staged->temporary, FILE_READ, &staged->file, why));
    (void)!file_lock(staged->file, FILE_LOCK_FLOCK_SHARED, NULL);
    return ERR_OK;
}

/* Gives the temporary file its final name. */
static FALLIBLE link_or_rename(const struct staged_file *staged, enum staged_mode mode,
                               struct errbuf *why)
{
    struct disk *disk = staged->env->disk;
    if (mode != STAGED_REPLACE) {
        /* Try a hard link first, because unlike a rename it never replaces a file. STAGED_EXCLUSIVE falls back to
         * the rename, since not every file system has links. */
        enum err err = disk_link(disk, staged->temporary, staged->path, why);
        if (err == ERR_OK) {
            return ERR_OK;
        }
        if (disk_exists(disk, staged->path)) {
            return errf(why, ERR_EXISTS, "%s: file exists", staged->path);
        }
        if (mode == STAGED_EXCLUSIVE_ATOMIC) {
            return err;
        }
    }
    return disk_rename(disk, staged->temporary, staged->path, why);
}

FALLIBLE staged_file_publish(struct staged_file *staged, enum staged_mode mode, struct errbuf *why)
{
    file_close(&staged->file); /* An SMB server may refuse to rename an open file. */
    TRY(link_or_rename(staged, mode, why));
    /* Tolerate a directory that cannot be synced: an SMB share does not support it, and a drop directory cannot be
     * opened. */
    enum err err = disk_sync_dir(staged->env->disk, staged->directory, why);
    return err == ERR_FILE_SYSTEM || err == ERR_PERM ? ERR_OK : err;
}

void staged_file_close(struct staged_file *staged)
{
    file_close(&staged->file);
    (void)!disk_unlink(staged->env->disk, staged->temporary, NULL);
    posix_unlink_on_signal(NULL);
    mem_free(staged->temporary);
    mem_free(staged->directory);
    *staged = (struct staged_file){0};
}

FALLIBLE staged_file_write(struct env *env, const char *path, struct slice contents,
                           enum staged_mode mode, struct errbuf *why)
{
    struct staged_file staged;
    enum err err = staged_file_open(&staged, env, path, why);
    err = err == ERR_OK ? file_pwrite(staged.file, contents.data, contents.len, 0, why) : err;
    err = err == ERR_OK ? staged_file_seal(&staged, why) : err;
    err = err == ERR_OK ? staged_file_publish(&staged, mode, why) : err;
    staged_file_close(&staged);
    return err;
}
