/* For each path, `contents` gets a length as a size_t, followed by the file's bytes. */
#include "env/posix/posix_files.h"

#include "env/posix/posix.h"

#include <dirent.h>
#include <errno.h>
#include <sys/stat.h>
#include <sys/statvfs.h>

FALLIBLE posix_files_read(struct disk *disk, struct slice paths, struct buf *contents,
                          struct errbuf *why)
{
    enum err first_err = ERR_OK;
    while (paths.len > 0) {
        const char *path = (const char *)paths.data;
        struct errbuf file_why = {""};
        enum err err = ERR_OK;
        size_t len_offset = contents->len;
        size_t len = 0;
        buf_append(contents, &len, sizeof(len));
        if (path[0] != 0) {
            err = disk == posix_disk()
                      ? posix_reread_file(path, POSIX_FILES_LEN_MAX, contents, &file_why)
                      : disk_read_file(disk, path, POSIX_FILES_LEN_MAX, contents, &file_why);
        }
        if (err != ERR_OK) {
            contents->len = len_offset + sizeof(len);
            first_err = first_err != ERR_OK ? first_err : errf(why, err, "%s", file_why.text);
        }
        len = contents->len - len_offset - sizeof(len);
        memcpy(contents->data + len_offset, &len, sizeof(len));
        paths = slice_skip(paths, strlen(path) + 1);
    }
    return first_err;
}

static enum err read_real_files(struct slice paths, struct buf *contents, struct errbuf *why)
{
    return posix_files_read(posix_disk(), paths, contents, why);
}

void posix_files_read_start(struct env *env, struct slice paths, blocking_done_fn *done, void *ctx,
                            struct blocking_call **call_out)
{
    if (posix_blocking_is_available(env)) {
        *call_out = posix_blocking_start(env, "key-files", read_real_files, paths, done, ctx);
        return;
    }
    struct buf contents = {0};
    struct errbuf why = {""};
    enum err err = posix_files_read(env->disk, paths, &contents, &why);
    done(err, buf_slice(&contents), why.text, ctx);
    buf_fini(&contents);
}

struct slice posix_files_next(struct slice *contents)
{
    size_t len;
    ASSERT(contents->len >= sizeof(len));
    memcpy(&len, contents->data, sizeof(len));
    struct slice content = slice_of(contents->data + sizeof(len), len);
    *contents = slice_skip(*contents, sizeof(len) + len);
    return content;
}

int64_t posix_free_bytes(const char *path)
{
    struct statvfs info;
    if (statvfs(path, &info) != 0 || info.f_blocks == 0) {
        return -1;
    }
    return (int64_t)((uint64_t)info.f_bavail * info.f_frsize);
}

bool posix_is_missing(const char *path)
{
    struct stat info;
    return stat(path, &info) != 0 && errno == ENOENT;
}

int64_t posix_directory_inode_if_has(const char *path, const char *extension)
{
    struct stat info;
    DIR *dir = stat(path, &info) == 0 ? opendir(path) : NULL;
    if (dir == NULL) {
        return errno == ENOENT ? 0 : -1;
    }
    int64_t inode = 0;
    errno = 0;
    for (const struct dirent *entry = readdir(dir); entry != NULL; entry = readdir(dir)) {
        const char *dot = strrchr(entry->d_name, '.');
        if (dot != NULL && strcmp(dot, extension) == 0) {
            inode = (int64_t)info.st_ino;
            break;
        }
    }
    inode = errno == 0 ? inode : -1;
    closedir(dir);
    return inode;
}
