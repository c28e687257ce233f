/* Changes the owner of a directory tree through descriptors, so that no symbolic link is followed. */
#include "env/posix/tools/posix_owner.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

static int change_tree(int parent, const char *name, const struct stat *owner);

/* Returns 0 or an errno. */
static int change_entries(int fd, const struct stat *owner)
{
    int copy = dup(fd);
    DIR *dir = copy < 0 ? NULL : fdopendir(copy);
    if (dir == NULL) {
        int error = errno;
        if (copy >= 0) {
            close(copy);
        }
        return error;
    }
    int error = 0;
    while (error == 0) {
        errno = 0;
        const struct dirent *entry = readdir(dir);
        if (entry == NULL) {
            error = errno;
            break;
        }
        if (strcmp(entry->d_name, ".") != 0 && strcmp(entry->d_name, "..") != 0) {
            error = change_tree(fd, entry->d_name, owner);
        }
    }
    closedir(dir);
    return error;
}

/* A directory changes its owner last, so the new owner cannot replace the entries meanwhile. Returns 0 or an errno. */
static int change_tree(int parent, const char *name, const struct stat *owner)
{
    struct stat info;
    int fd = openat(parent, name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    if (fd < 0) {
        return errno;
    }
    int error = fstat(fd, &info) != 0   ? errno
                : S_ISDIR(info.st_mode) ? change_entries(fd, owner)
                                        : 0;
    if (error == 0 && (fchown(fd, owner->st_uid, owner->st_gid) != 0 || fsync(fd) != 0)) {
        error = errno;
    }
    close(fd);
    return error;
}

FALLIBLE posix_copy_owner(const char *reference, const char *path, struct errbuf *why)
{
    struct stat owner;
    if (geteuid() != 0) {
        return ERR_OK;
    }
    int error = stat(reference, &owner) != 0 ? errno
                : owner.st_uid != 0          ? change_tree(AT_FDCWD, path, &owner)
                                             : 0;
    return error == 0 ? ERR_OK
                      : errf(why, ERR_IO, "cannot give %s to the owner of %s: %s", path, reference,
                             strerror(error));
}
