/* Each hidden file is two real files: an empty placeholder that has the name, and an unlinked file that has the
 * contents. Renames, links and listings act on the placeholders, and the placeholder's inode identifies the
 * contents. The contents are opened again through /proc for each caller, because locks and flags belong to an open
 * file description. */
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
    int placeholder_fd; /* keeps the placeholder's inode from being reused, and shows its link count */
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
static bool lock_if_hidden(struct hidden_disk *hidden, const char *path)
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

/* Creates a file and unlinks it before anything is written. Returns its descriptor, or -1 with errno set. */
static int create_unlinked(const char *prefix)
{
    char *path = mem_printf("%s.XXXXXX", prefix);
    int fd = mkostemp(path, O_CLOEXEC);
    int saved_errno = errno;
    if (fd >= 0 && unlink(path) != 0) {
        saved_errno = errno;
        close(fd);
        fd = -1;
    }
    mem_free(path);
    errno = saved_errno;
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
        if (!only_unlinked || fstat(file->placeholder_fd, &info) != 0 || info.st_nlink == 0) {
            close(file->placeholder_fd);
            posix_steps_close(file->contents_fd);
            list_del(&file->link);
            mem_free(file);
        }
    }
}

/* Sets *fd_out to the contents of an existing name, which are created on first use. */
static FALLIBLE find_or_create_contents(struct hidden_disk *hidden, const char *path, int *fd_out,
                                        struct errbuf *why)
{
    struct file_info info;
    TRY(disk_stat(posix_disk(), path, &info, why));
    struct hidden_file *file = find_file(hidden, info.inode);
    if (file == NULL) {
        int placeholder_fd = open(path, O_PATH | O_CLOEXEC);
        int contents_fd = placeholder_fd < 0 ? -1 : create_unlinked(hidden->prefix);
        if (contents_fd < 0) {
            enum err err = err_from_errno(why, errno, "open", path);
            if (placeholder_fd >= 0) {
                close(placeholder_fd);
            }
            return err;
        }
        file = NEW(struct hidden_file);
        *file = (struct hidden_file){
            .inode = info.inode, .placeholder_fd = placeholder_fd, .contents_fd = contents_fd};
        list_add_tail(&hidden->files, &file->link);
    }
    *fd_out = file->contents_fd;
    return ERR_OK;
}

/* Opens the placeholder with the caller's flags, which creates it or fails as usual, and then opens the contents. */
static FALLIBLE open_contents(struct hidden_disk *hidden, const char *path, unsigned flags,
                              struct file **out, struct errbuf *why)
{
    const struct disk_ops *real = posix_disk()->ops;
    char contents[FD_PATH_MAX];
    struct file *placeholder = NULL;
    int fd = -1;
    TRY(real->open(&hidden->disk, path, flags, &placeholder, why));
    file_close(&placeholder);
    TRY(find_or_create_contents(hidden, path, &fd, why));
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
    if (!lock_if_hidden(hidden, path)) {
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
    if (!lock_if_hidden(hidden, path)) {
        return ERR_OK;
    }
    const struct hidden_file *file = find_file(hidden, out->inode);
    enum err err = file == NULL
                       ? ERR_OK
                       : disk_stat(posix_disk(), fd_path(file->contents_fd, contents), out, why);
    pthread_mutex_unlock(&hidden->mutex);
    return err;
}

/* Frees the contents of files without a name, after `path` was unlinked or replaced. Returns `err` unchanged. */
static enum err after_removal(struct disk *disk, const char *path, enum err err)
{
    struct hidden_disk *hidden = hidden_of(disk);
    if (lock_if_hidden(hidden, path)) {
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
    /* Test that an unlinked file can be reopened through /proc. */
    int probe = create_unlinked(prefix);
    int reopened = probe < 0 ? -1 : open(fd_path(probe, contents), O_RDWR | O_CLOEXEC);
    if (probe >= 0) {
        close(probe);
    }
    if (reopened < 0) {
        mem_free(prefix);
        return false;
    }
    close(reopened);
    pthread_mutex_lock(&hidden->mutex);
    release_files(hidden, false);
    mem_free(hidden->prefix);
    hidden->prefix = prefix;
    pthread_mutex_unlock(&hidden->mutex);
    return true;
}
