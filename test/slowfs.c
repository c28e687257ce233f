/* A slow disk for any program, static ones included: a FUSE file system that passes calls through
 * to a directory and charges what a block device behind the page cache would.
 *
 *     slowfs DIRECTORY MOUNTPOINT FSYNC_US BYTES_PER_SECOND READ_US [STALL_FILE]
 *
 * Writes go to the kernel's page cache and take their transfer time when they are written back;
 * fsync waits for that and then takes FSYNC_US. A read that misses the page cache takes READ_US
 * plus its transfer time. All transfers share one queue. The backing files are never synced, which
 * keeps the machine's own disk out of the timing. Runs until unmounted or until its parent exits. */
#define FUSE_USE_VERSION 31
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <fuse.h>
#include <pthread.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

#define NS_PER_MS 1000000LL
#define NS_PER_SECOND 1000000000LL
/* Keeps the writeback of a large file from occupying the queue for long. */
#define WRITE_BYTES_MAX (256 * 1024)
#define HIDDEN_PREFIX ".fuse_hidden"

/* Each waiting call occupies a thread. Since libfuse 3.12 there are only ten by default. */
#if FUSE_VERSION >= FUSE_MAKE_VERSION(3, 12)
#define THREAD_OPTIONS "-omax_idle_threads=64,max_threads=64"
#else
#define THREAD_OPTIONS "-omax_idle_threads=64"
#endif

/* The contents of STALL_FILE, which a test maps too and changes at any time. */
struct stall {
    _Atomic int64_t delay_ms; /* added to each fsync, also to those that are waiting */
    _Atomic int64_t delayed;  /* the number of such calls */
};

static struct stall *stall; /* NULL without that file */
static int root;
static int64_t fsync_ns;
static int64_t read_ns;
static int64_t bytes_per_second;

static pthread_mutex_t queue_lock = PTHREAD_MUTEX_INITIALIZER;
static int64_t queue_idle_at; /* monotonic ns; guarded by queue_lock */

static int64_t now_ns(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * NS_PER_SECOND + now.tv_nsec;
}

/* Blocks the calling FUSE thread for the queue, the transfer and the latency. */
static void charge(int64_t bytes, int64_t latency_ns)
{
    int64_t done = now_ns();
    if (bytes > 0) {
        pthread_mutex_lock(&queue_lock);
        done = (queue_idle_at > done ? queue_idle_at : done) +
               bytes * NS_PER_SECOND / bytes_per_second;
        queue_idle_at = done;
        pthread_mutex_unlock(&queue_lock);
    }
    done += latency_ns;
    struct timespec until = {.tv_sec = done / NS_PER_SECOND, .tv_nsec = done % NS_PER_SECOND};
    while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &until, NULL) == EINTR) {
    }
}

static const char *relative(const char *path)
{
    return path[1] == '\0' ? "." : path + 1;
}

static int result(ssize_t value)
{
    return value < 0 ? -errno : (int)value;
}

static int fd_of(const struct fuse_file_info *file)
{
    return (int)file->fh;
}

static void *slowfs_init(struct fuse_conn_info *connection, struct fuse_config *config)
{
    /* Otherwise each write is a round trip to this process, which penalizes small writes. */
    connection->want |= FUSE_CAP_WRITEBACK_CACHE;
    connection->max_write = WRITE_BYTES_MAX;
    /* Otherwise a changed mtime evicts the file's pages, and every read after a write misses. */
    connection->want &= ~(unsigned)FUSE_CAP_AUTO_INVAL_DATA;
    config->kernel_cache = 1;
    /* Calls on open files take no path lock, so a rename does not wait for a slow fsync. */
    config->nullpath_ok = 1;
    return NULL;
}

static int slowfs_getattr(const char *path, struct stat *out, struct fuse_file_info *file)
{
    return result(file != NULL ? fstat(fd_of(file), out) : fstatat(root, relative(path), out, 0));
}

static int slowfs_create(const char *path, mode_t mode, struct fuse_file_info *file)
{
    /* With a writeback cache, the kernel reads partly written pages and places appends itself. */
    int flags = file->flags & ~O_APPEND;
    if ((flags & O_ACCMODE) == O_WRONLY) {
        flags = (flags & ~O_ACCMODE) | O_RDWR;
    }
    int fd = openat(root, relative(path), flags, mode);
    if (fd < 0) {
        return -errno;
    }
    file->fh = (uint64_t)fd;
    return 0;
}

static int slowfs_open(const char *path, struct fuse_file_info *file)
{
    return slowfs_create(path, 0, file);
}

static int slowfs_release(const char *path, struct fuse_file_info *file)
{
    return result(close(fd_of(file)));
}

static int slowfs_read(const char *path, char *out, size_t len, off_t at,
                       struct fuse_file_info *file)
{
    int got = result(pread(fd_of(file), out, len, at));
    /* Zeros stand for holes and preallocated space, which a file system reads without the disk. */
    if (got > 0 && (out[0] != 0 || memcmp(out, out + 1, (size_t)got - 1) != 0)) {
        charge(got, read_ns);
    }
    return got;
}

static int slowfs_write(const char *path, const char *data, size_t len, off_t at,
                        struct fuse_file_info *file)
{
    int written = result(pwrite(fd_of(file), data, len, at));
    charge(written, 0);
    return written;
}

static int slowfs_fsync(const char *path, int is_data_only, struct fuse_file_info *file)
{
    if (stall != NULL && stall->delay_ms > 0) {
        stall->delayed++;
        for (int64_t began = now_ns(); now_ns() - began < stall->delay_ms * NS_PER_MS;) {
            charge(0, 5 * NS_PER_MS);
        }
    }
    charge(0, fsync_ns);
    return 0;
}

static int slowfs_truncate(const char *path, off_t len, struct fuse_file_info *file)
{
    if (file != NULL) {
        return result(ftruncate(fd_of(file), len));
    }
    int fd = openat(root, relative(path), O_WRONLY);
    if (fd < 0) {
        return -errno;
    }
    int status = result(ftruncate(fd, len));
    close(fd);
    return status;
}

static int slowfs_fallocate(const char *path, int mode, off_t at, off_t len,
                            struct fuse_file_info *file)
{
    return result(fallocate(fd_of(file), mode, at, len));
}

/* libfuse renames a deleted file until its release, which arrives some time after close. */
static int is_deleted(const struct dirent *entry)
{
    return strncmp(entry->d_name, HIDDEN_PREFIX, strlen(HIDDEN_PREFIX)) == 0;
}

static int slowfs_readdir(const char *path, void *out, fuse_fill_dir_t add, off_t at,
                          struct fuse_file_info *file, enum fuse_readdir_flags flags)
{
    struct dirent **entries;
    int count = scandirat(fd_of(file), ".", &entries, NULL, NULL);
    if (count < 0) {
        return -errno;
    }
    int status = 0;
    for (int i = 0; i < count; i++) {
        if (!is_deleted(entries[i]) && add(out, entries[i]->d_name, NULL, 0, 0) != 0) {
            status = -ENOMEM;
        }
        free(entries[i]);
    }
    free(entries);
    return status;
}

static int slowfs_mkdir(const char *path, mode_t mode)
{
    return result(mkdirat(root, relative(path), mode));
}

/* Deleted files do not count as contents. libfuse never removes one whose release raced with its rename. */
static int slowfs_rmdir(const char *path)
{
    int directory = openat(root, relative(path), O_RDONLY | O_DIRECTORY);
    if (directory < 0) {
        return -errno;
    }
    struct dirent **entries = NULL;
    int count = scandirat(directory, ".", &entries, is_deleted, NULL);
    for (int i = 0; i < count; i++) {
        unlinkat(directory, entries[i]->d_name, 0); /* A file that remains fails the call below. */
        free(entries[i]);
    }
    free(entries);
    close(directory);
    return result(unlinkat(root, relative(path), AT_REMOVEDIR));
}

static int slowfs_unlink(const char *path)
{
    return result(unlinkat(root, relative(path), 0));
}

static int slowfs_rename(const char *from, const char *to, unsigned flags)
{
    return result(renameat2(root, relative(from), root, relative(to), flags));
}

static int slowfs_chmod(const char *path, mode_t mode, struct fuse_file_info *file)
{
    return result(file != NULL ? fchmod(fd_of(file), mode)
                               : fchmodat(root, relative(path), mode, 0));
}

static int slowfs_utimens(const char *path, const struct timespec times[2],
                          struct fuse_file_info *file)
{
    return result(file != NULL ? futimens(fd_of(file), times)
                               : utimensat(root, relative(path), times, 0));
}

static int slowfs_statfs(const char *path, struct statvfs *out)
{
    return result(fstatvfs(root, out));
}

static const struct fuse_operations operations = {
    .init = slowfs_init,
    .getattr = slowfs_getattr,
    .create = slowfs_create,
    .open = slowfs_open,
    .release = slowfs_release,
    .read = slowfs_read,
    .write = slowfs_write,
    .fsync = slowfs_fsync,
    .truncate = slowfs_truncate,
    .fallocate = slowfs_fallocate,
    .opendir = slowfs_open,
    .readdir = slowfs_readdir,
    .fsyncdir = slowfs_fsync,
    .releasedir = slowfs_release,
    .mkdir = slowfs_mkdir,
    .rmdir = slowfs_rmdir,
    .unlink = slowfs_unlink,
    .rename = slowfs_rename,
    .chmod = slowfs_chmod,
    .utimens = slowfs_utimens,
    .statfs = slowfs_statfs,
};

int main(int argc, char **argv)
{
    if (argc < 6 || argc > 7 || (bytes_per_second = strtoll(argv[4], NULL, 10)) <= 0) {
        fputs("usage: slowfs DIRECTORY MOUNTPOINT FSYNC_US BYTES_PER_SECOND READ_US [STALL_FILE]\n",
              stderr);
        return 2;
    }
    fsync_ns = strtoll(argv[3], NULL, 10) * 1000;
    read_ns = strtoll(argv[5], NULL, 10) * 1000;
    root = open(argv[1], O_RDONLY | O_DIRECTORY);
    if (root < 0 || prctl(PR_SET_PDEATHSIG, SIGKILL) != 0) {
        perror(argv[1]);
        return 1;
    }
    if (argc == 7) {
        stall = mmap(NULL, sizeof(*stall), PROT_READ | PROT_WRITE, MAP_SHARED,
                     open(argv[6], O_RDWR), 0);
        if (stall == MAP_FAILED) {
            perror(argv[6]);
            return 1;
        }
    }
    char *arguments[] = {argv[0], "-f", THREAD_OPTIONS, argv[2]};
    return fuse_main(4, arguments, &operations, NULL);
}
