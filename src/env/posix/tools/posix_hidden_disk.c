/* The empty files carry the names, so that renames, links and listings need no code here. The inode
 * of one identifies its contents, which are opened again through /proc for each caller, because
 * locks and flags belong to an open file description. */
#include "env/posix/tools/posix_hidden_disk.h"

#include "base/mem.h"
#include "env/posix/posix.h"
#include "env/posix/posix_steps.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#define FD_PATH_MAX 32

struct hidden_file {
    struct list link;
    uint64_t inode;
    int name_fd; /* keeps the inode from being reused, and shows when its last name is gone */
    int contents_fd;
};

struct hidden_disk {
    struct disk disk;
    struct disk_ops ops;
    pthread_mutex_t mutex; /* guards what follows */
    char *prefix;          /* the directory and a slash; NULL: there is none */
    struct list files;
};

static struct hidden_disk *hidden_of(struct disk *disk)
{
    return CONTAINER_OF(disk, struct hidden_disk, disk);
}

/* Returns true, with the mutex held, if the path is in the directory. */
static bool lock_for(struct hidden_disk *hidden, const char *path)
{
    pthread_mutex_lock(&hidden->mutex);
    if (hidden->prefix != NULL && slice_starts(slice_str(path), slice_str(hidden->prefix))) {
        return true;
    }
    pthread_mutex_unlock(&hidden->mutex);
    return false;
}

static const char *fd_path(int fd, char out[static FD_PATH_MAX])
{
    snprintf(out, FD_PATH_MAX, "/proc/self/fd/%d", fd);
    return out;
}

/* Returns -1 and sets errno on failure. The file is still empty while it has a name. */
static int create_unlinked(const char *prefix)
{
    char *path = mem_printf("%s.XXXXXX", prefix);
    int fd = mkostemp(path, O_CLOEXEC);
    int reason = errno;
    if (fd >= 0 && unlink(path) != 0) {
        reason = errno;
        close(fd);
        fd = -1;
    }
    mem_free(path);
    errno = reason;
    return fd;
}

static struct hidden_file *find_file(struct hidden_disk *hidden, uint64_t inode)
{
    LIST_FOR_EACH (&hidden->files, link) {
        struct hidden_file *file = CONTAINER_OF(link, struct hidden_file, link);
        if (file->inode == inode) {
            return file;
        }
    }
    return NULL;
}

static void release_files(struct hidden_disk *hidden, bool only_unlinked)
{
    LIST_FOR_EACH (&hidden->files, link) {
        struct hidden_file *file = CONTAINER_OF(link, struct hidden_file, link);
        struct stat info;
        if (!only_unlinked || fstat(file->name_fd, &info) != 0 || info.st_nlink == 0) {
            close(file->name_fd);
            posix_steps_close(file->contents_fd);
            list_del(&file->link);
            mem_free(file);
        }
    }
}

/* Sets *fd_out to the contents of an existing name, which are created on first use. */
static FALLIBLE find_contents(struct hidden_disk *hidden, const char *path, int *fd_out,
                              struct errbuf *why)
{
    struct file_info info;
    TRY(disk_stat(posix_disk(), path, &info, why));
    struct hidden_file *file = find_file(hidden, info.inode);
    if (file == NULL) {
        int name_fd = open(path, O_PATH | O_CLOEXEC);
        int contents_fd = name_fd < 0 ? -1 : create_unlinked(hidden->prefix);
        if (contents_fd < 0) {
            enum err err = err_from_errno(why, errno, "open", path);
            if (name_fd >= 0) {
                close(name_fd);
            }
            return err;
        }
        file = NEW(struct hidden_file);
        *file = (struct hidden_file){
            .inode = info.inode, .name_fd = name_fd, .contents_fd = contents_fd};
        list_add_tail(&hidden->files, &file->link);
    }
    *fd_out = file->contents_fd;
    return ERR_OK;
}

static FALLIBLE open_contents(struct hidden_disk *hidden, const char *path, unsigned flags,
                              struct file **out, struct errbuf *why)
{
    const struct disk_ops *real = posix_disk()->ops;
    char contents[FD_PATH_MAX];
    struct file *name = NULL;
    int fd = -1;
    TRY(real->open(&hidden->disk, path, flags, &name, why));
    file_close(&name);
    TRY(find_contents(hidden, path, &fd, why));
    TRY(real->open(&hidden->disk, fd_path(fd, contents),
                   flags & ~(unsigned)(FILE_CREATE | FILE_EXCLUSIVE), out, why));
    mem_free((*out)->path);
    (*out)->path = mem_strdup(path);
    return ERR_OK;
}

static enum err hidden_open(struct disk *disk, const char *path, unsigned flags, struct file **out,
                            struct errbuf *why)
{
    struct hidden_disk *hidden = hidden_of(disk);
    if (!lock_for(hidden, path)) {
        return posix_disk()->ops->open(disk, path, flags, out, why);
    }
    enum err err = open_contents(hidden, path, flags, out, why);
    pthread_mutex_unlock(&hidden->mutex);
    return err;
}

static enum err hidden_stat(struct disk *disk, const char *path, struct file_info *out,
                            struct errbuf *why)
{
    struct hidden_disk *hidden = hidden_of(disk);
    char contents[FD_PATH_MAX];
    TRY(disk_stat(posix_disk(), path, out, why));
    if (!lock_for(hidden, path)) {
        return ERR_OK;
    }
    const struct hidden_file *file = find_file(hidden, out->inode);
    enum err err = file == NULL
                       ? ERR_OK
                       : disk_stat(posix_disk(), fd_path(file->contents_fd, contents), out, why);
    pthread_mutex_unlock(&hidden->mutex);
    return err;
}

/* Frees the space of a file that has lost its last name, which was `path`. */
static enum err after_removal(struct disk *disk, const char *path, enum err err)
{
    struct hidden_disk *hidden = hidden_of(disk);
    if (lock_for(hidden, path)) {
        release_files(hidden, true);
        pthread_mutex_unlock(&hidden->mutex);
    }
    return err;
}

static enum err hidden_unlink(struct disk *disk, const char *path, struct errbuf *why)
{
    return after_removal(disk, path, disk_unlink(posix_disk(), path, why));
}

static enum err hidden_rename(struct disk *disk, const char *from, const char *to,
                              struct errbuf *why)
{
    return after_removal(disk, to, disk_rename(posix_disk(), from, to, why));
}

struct disk *posix_hidden_disk_new(void)
{
    struct hidden_disk *hidden = NEW(struct hidden_disk);
    hidden->ops = *posix_disk()->ops;
    hidden->ops.open = hidden_open;
    hidden->ops.stat = hidden_stat;
    hidden->ops.unlink = hidden_unlink;
    hidden->ops.rename = hidden_rename;
    hidden->disk.ops = &hidden->ops;
    pthread_mutex_init(&hidden->mutex, NULL);
    list_init(&hidden->files);
    return &hidden->disk;
}

void posix_hidden_disk_free(struct disk **disk)
{
    if (*disk != NULL) {
        struct hidden_disk *hidden = hidden_of(*disk);
        release_files(hidden, false);
        pthread_mutex_destroy(&hidden->mutex);
        mem_free(hidden->prefix);
        mem_free(hidden);
        *disk = NULL;
    }
}

bool posix_hidden_disk_select(struct disk *disk, const char *directory)
{
    struct hidden_disk *hidden = hidden_of(disk);
    char contents[FD_PATH_MAX];
    char *prefix = mem_printf("%s/", directory);
    int probe = create_unlinked(prefix);
    int again = probe < 0 ? -1 : open(fd_path(probe, contents), O_RDWR | O_CLOEXEC);
    if (probe >= 0) {
        close(probe);
    }
    if (again < 0) {
        mem_free(prefix);
        return false;
    }
    close(again);
    pthread_mutex_lock(&hidden->mutex);
    release_files(hidden, false);
    mem_free(hidden->prefix);
    hidden->prefix = prefix;
    pthread_mutex_unlock(&hidden->mutex);
    return true;
}
