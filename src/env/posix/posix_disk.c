/* Files of the real world. One static disk serves every env and every thread.
 *
 * Every call is repeated after EINTR, which FUSE and network file systems return even for a signal
 * with SA_RESTART. The exception is close(), which has released the descriptor by then. */
#include "base/mem.h"
#include "env/posix/posix.h"
#include "env/posix/posix_steps.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

struct posix_file {
    struct file file;
    int fd;
    bool is_log;          /* An event loop may write it, so it never waits for a write-back. */
    bool is_own;          /* It was opened for writing, and had a name then. */
    size_t step_bytes;    /* written since the last sync or write-back */
    int write_back_errno; /* Once set, it fails every sync. */
};

static struct posix_file *file_of(struct file *file)
{
    return CONTAINER_OF(file, struct posix_file, file);
}

static bool is_sandboxed;

void posix_disk_note_sandbox(void)
{
    is_sandboxed = true;
}

/* Landlock does not restrict eaccess(), which therefore reports what owner and mode allow. */
static bool may_change_parent(const char *path)
{
    char *copy = mem_strdup(path);
    bool is_allowed = eaccess(dirname(copy), W_OK | X_OK) == 0;
    mem_free(copy);
    return is_allowed;
}

static bool may_open(const char *path, unsigned flags)
{
    int mode = ((flags & FILE_READ) != 0 ? R_OK : 0) | ((flags & FILE_WRITE) != 0 ? W_OK : 0);
    return eaccess(path, mode) == 0 || (errno == ENOENT && may_change_parent(path));
}

static enum err fail_in_sandbox(struct errbuf *why, const char *what, const char *path)
{
    return errf(why, ERR_PERM,
                "%s %s: permission denied by the sandbox, not by the disk (--sandbox allows the "
                "directories as they were at startup; restart if one was replaced)",
                what, path);
}

static enum err fail(struct errbuf *why, const char *what, const char *path)
{
    return err_from_errno(why, errno, what, path);
}

/* For a call that adds `path` to its directory, or removes it. */
static enum err fail_entry(struct errbuf *why, const char *what, const char *path)
{
    int reason = errno;
    return is_sandboxed && reason == EACCES && may_change_parent(path)
               ? fail_in_sandbox(why, what, path)
               : err_from_errno(why, reason, what, path);
}

static enum err fail_file(struct errbuf *why, const char *what, const struct file *file)
{
    return err_from_errno(why, errno, what, file->path);
}

/* File systems disagree on the errno for an operation that they lack. EINVAL has no other cause
 * here, because the arguments of these calls are always valid. */
static bool is_lacking(int errnum)
{
    return errnum == EINVAL || errnum == ENOSYS || errnum == EOPNOTSUPP;
}

static enum err fail_lacking(struct errbuf *why, const char *what, const char *path,
                             const char *feature)
{
    char reason[128];
    return errf(why, ERR_FILE_SYSTEM,
                "%s %s: %s: unsupported file system: it does not provide %s; use a local file "
                "system, such as ext4 or XFS",
                what, path, err_errno_text(errno, reason, sizeof(reason)), feature);
}

static int open_flags(unsigned flags)
{
    int mode = O_CLOEXEC | O_NOCTTY;
    if ((flags & FILE_WRITE) == 0) {
        mode |= O_RDONLY;
    } else {
        mode |= (flags & FILE_READ) != 0 ? O_RDWR : O_WRONLY;
    }
    mode |= (flags & FILE_CREATE) != 0 ? O_CREAT : 0;
    mode |= (flags & FILE_EXCLUSIVE) != 0 ? O_EXCL : 0;
    mode |= (flags & FILE_TRUNCATE) != 0 ? O_TRUNC : 0;
    mode |= (flags & FILE_APPEND) != 0 ? O_APPEND : 0;
    return mode;
}

static int open_retrying(const char *path, int flags)
{
    int fd;
    do {
        fd = open(path, flags, 0600);
    } while (fd < 0 && errno == EINTR);
    return fd;
}

static enum err disk_open_file(struct disk *disk, const char *path, unsigned flags,
                               struct file **out, struct errbuf *why)
{
    int fd = open_retrying(path, open_flags(flags));
    if (fd < 0) {
        int reason = errno;
        return is_sandboxed && reason == EACCES && may_open(path, flags)
                   ? fail_in_sandbox(why, "open", path)
                   : err_from_errno(why, reason, "open", path);
    }
    struct posix_file *file = NEW(struct posix_file);
    file->file.disk = disk;
    file->file.path = mem_strdup(path);
    file->fd = fd;
    struct stat info;
    file->is_own = (flags & FILE_WRITE) != 0 && fstat(fd, &info) == 0 && info.st_nlink > 0;
    file->is_log = (flags & FILE_APPEND) != 0;
    *out = &file->file;
    return ERR_OK;
}

static enum err rename_path(struct disk *disk, const char *from, const char *to, struct errbuf *why)
{
    if (TEMP_FAILURE_RETRY(rename(from, to)) == 0) {
        return ERR_OK;
    }
    int reason = errno;
    char *both = mem_printf("%s to %s", from, to);
    enum err err =
        is_sandboxed && reason == EACCES && may_change_parent(from) && may_change_parent(to)
            ? fail_in_sandbox(why, "rename", both)
            : err_from_errno(why, reason, "rename", both);
    mem_free(both);
    return err;
}

static enum err link_path(struct disk *disk, const char *from, const char *to, struct errbuf *why)
{
    return TEMP_FAILURE_RETRY(linkat(AT_FDCWD, from, AT_FDCWD, to, AT_SYMLINK_FOLLOW)) == 0
               ? ERR_OK
               : fail_entry(why, "link", to);
}

static enum err unlink_path(struct disk *disk, const char *path, struct errbuf *why)
{
    int held = posix_steps_hold(path);
    bool is_unlinked = TEMP_FAILURE_RETRY(unlink(path)) == 0;
    posix_steps_close(held);
    return is_unlinked ? ERR_OK : fail_entry(why, "unlink", path);
}

static enum err make_dir(struct disk *disk, const char *path, uint32_t mode, struct errbuf *why)
{
    return TEMP_FAILURE_RETRY(mkdir(path, mode)) == 0 ? ERR_OK : fail_entry(why, "mkdir", path);
}

static enum err remove_dir(struct disk *disk, const char *path, struct errbuf *why)
{
    return TEMP_FAILURE_RETRY(rmdir(path)) == 0 ? ERR_OK : fail_entry(why, "rmdir", path);
}

static int sync_retrying(int fd, int (*sync_fn)(int))
{
    int failed;
    do {
        failed = sync_fn(fd);
    } while (failed != 0 && errno == EINTR);
    return failed;
}

/* What a sync could not write is lost, whatever the reason: also a full disk that is met only here
 * (where file systems allocate late, or behind a quota of the network's) is no ERR_NOSPACE, which
 * would say that one may try again. */
static enum err fail_sync(struct errbuf *why, const char *what, const char *path)
{
    enum err err = fail(why, what, path);
    return err == ERR_NOSPACE ? ERR_IO : err;
}

static enum err sync_dir(struct disk *disk, const char *path, struct errbuf *why)
{
    int fd = open_retrying(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0) {
        return fail(why, "open", path);
    }
    enum err err = ERR_OK;
    if (sync_retrying(fd, fsync) != 0) {
        err = is_lacking(errno) ? fail_lacking(why, "fsync", path, "fsync of directories")
                                : fail_sync(why, "fsync", path);
    }
    close(fd);
    return err;
}

static int compare_names(const void *a, const void *b)
{
    return strcmp(*(char *const *)a, *(char *const *)b);
}

struct names {
    char **names;
    size_t count;
    size_t cap;
};

static void names_add(struct names *list, const char *name)
{
    *ARRAY_PUSH(list->names, list->count, list->cap) = mem_strdup(name);
}

static enum err read_names(const char *path, struct names *out, struct errbuf *why)
{
    DIR *dir;
    do {
        dir = opendir(path);
    } while (dir == NULL && errno == EINTR);
    if (dir == NULL) {
        return fail(why, "open", path);
    }
    enum err err = ERR_OK;
    for (;;) {
        errno = 0;
        struct dirent *entry = readdir(dir);
        if (entry == NULL && errno == EINTR) {
            continue;
        }
        if (entry == NULL) {
            err = errno == 0 ? ERR_OK : fail(why, "readdir", path);
            break;
        }
        if (strcmp(entry->d_name, ".") != 0 && strcmp(entry->d_name, "..") != 0) {
            names_add(out, entry->d_name);
        }
    }
    closedir(dir);
    return err;
}

static enum err list_dir(struct disk *disk, const char *path,
                         void (*each)(const char *name, void *ctx), void *ctx, struct errbuf *why)
{
    struct names names = {0};
    enum err err = read_names(path, &names, why);
    if (names.count > 0) {
        qsort(names.names, names.count, sizeof(char *), compare_names);
    }
    for (size_t i = 0; i < names.count; i++) {
        if (err == ERR_OK) {
            each(names.names[i], ctx);
        }
        mem_free(names.names[i]);
    }
    mem_free(names.names);
    return err;
}

static enum err stat_path(struct disk *disk, const char *path, struct file_info *out,
                          struct errbuf *why)
{
    struct stat info;
    if (TEMP_FAILURE_RETRY(stat(path, &info)) != 0) {
        return fail(why, "stat", path);
    }
    *out = (struct file_info){
        .size = (uint64_t)info.st_size,
        .mode = info.st_mode & 07777,
        .is_dir = S_ISDIR(info.st_mode),
        .inode = (uint64_t)info.st_ino,
        .written_ns = (uint64_t)info.st_mtim.tv_sec * NS_PER_SEC + (uint64_t)info.st_mtim.tv_nsec,
    };
    return ERR_OK;
}

static enum err chmod_path(struct disk *disk, const char *path, uint32_t mode, struct errbuf *why)
{
    return TEMP_FAILURE_RETRY(chmod(path, mode)) == 0 ? ERR_OK : fail(why, "chmod", path);
}

/* A pipe, which a password may come from, has no offsets: it can only be read from start to end. */
static ssize_t get_bytes(int fd, uint8_t *data, size_t len, uint64_t offset)
{
    ssize_t got = pread(fd, data, len, (off_t)offset);
    return got < 0 && errno == ESPIPE ? read(fd, data, len) : got;
}

static enum err pread_file(struct file *file, void *data, size_t len, uint64_t offset,
                           size_t *n_out, struct errbuf *why)
{
    size_t total = 0;
    while (total < len) {
        ssize_t got =
            get_bytes(file_of(file)->fd, (uint8_t *)data + total, len - total, offset + total);
        if (got < 0 && errno == EINTR) {
            continue;
        }
        if (got < 0) {
            return fail_file(why, "read", file);
        }
        if (got == 0) {
            break;
        }
        total += (size_t)got;
    }
    *n_out = total;
    return ERR_OK;
}

/* Pipes and terminals, which a log may go to, have no offsets. */
static ssize_t put_bytes(int fd, const uint8_t *data, size_t len, uint64_t offset)
{
    ssize_t put = pwrite(fd, data, len, (off_t)offset);
    return put < 0 && errno == ESPIPE ? write(fd, data, len) : put;
}

static enum err check_write_back(const struct posix_file *file, struct errbuf *why)
{
    errno = file->write_back_errno;
    return errno == 0 ? ERR_OK : fail_sync(why, "write back", file->file.path);
}

/* The write reports a failure too, because its caller may sync through another descriptor. */
static enum err end_step(struct posix_file *file, struct errbuf *why)
{
    file->step_bytes = 0;
    if (!file->is_log && file->write_back_errno == 0) {
        file->write_back_errno = posix_steps_write_back(file->fd);
    }
    return check_write_back(file, why);
}

static enum err pwrite_file(struct file *file, const void *data, size_t len, uint64_t offset,
                            struct errbuf *why)
{
    size_t total = 0;
    while (total < len) {
        size_t part = len - total < POSIX_WRITE_STEP_BYTES ? len - total : POSIX_WRITE_STEP_BYTES;
        if (file_of(file)->step_bytes + part > POSIX_WRITE_STEP_BYTES) {
            TRY(end_step(file_of(file), why));
        }
        ssize_t put =
            put_bytes(file_of(file)->fd, (const uint8_t *)data + total, part, offset + total);
        if (put < 0 && errno == EINTR) {
            continue;
        }
        if (put < 0) {
            return fail_file(why, "write", file);
        }
        total += (size_t)put;
        file_of(file)->step_bytes += (size_t)put;
    }
    return ERR_OK;
}

static enum err truncate_file(struct file *file, uint64_t len, struct errbuf *why)
{
    int failed;
    do {
        failed = ftruncate(file_of(file)->fd, (off_t)len);
    } while (failed != 0 && errno == EINTR);
    return failed == 0 ? ERR_OK : fail_file(why, "truncate", file);
}

static enum err size_of_file(struct file *file, uint64_t *out, struct errbuf *why)
{
    struct stat info;
    if (TEMP_FAILURE_RETRY(fstat(file_of(file)->fd, &info)) != 0) {
        return fail_file(why, "stat", file);
    }
    if (S_ISDIR(info.st_mode)) { /* Linux opens it, and says so at the first read */
        errno = EISDIR;
        return fail_file(why, "read", file);
    }
    *out = (uint64_t)info.st_size;
    return ERR_OK;
}

static uint64_t system_bytes_of_file(struct file *file)
{
    struct statvfs info;
    return TEMP_FAILURE_RETRY(fstatvfs(file_of(file)->fd, &info)) == 0
               ? (uint64_t)info.f_blocks * info.f_frsize
               : 0;
}

static enum err next_data_of_file(struct file *file, uint64_t from, uint64_t *out,
                                  struct errbuf *why)
{
    off_t at = TEMP_FAILURE_RETRY(lseek(file_of(file)->fd, (off_t)from, SEEK_DATA));
    if (at >= 0) {
        *out = (uint64_t)at;
        return ERR_OK;
    }
    if (errno == ENXIO) { /* nothing but holes, or behind the end */
        return size_of_file(file, out, why);
    }
    if (errno == EINVAL || errno == EOPNOTSUPP) {
        *out = from;
        return ERR_OK;
    }
    return fail_file(why, "lseek", file);
}

static enum err write_zeros(struct file *file, uint64_t from, uint64_t end, struct errbuf *why)
{
    static const uint8_t zeros[1 << 16];
    while (from < end) {
        size_t part = end - from < sizeof(zeros) ? (size_t)(end - from) : sizeof(zeros);
        TRY(pwrite_file(file, zeros, part, from, why));
        from += part;
    }
    return ERR_OK;
}

typedef enum err fill_fn(struct file *file, uint64_t from, uint64_t end, struct errbuf *why);

/* Calls `fill` for every hole that begins below `len`, which is at most the file's size. Space that
 * is allocated but not written can count as a hole. */
static enum err fill_holes(struct file *file, uint64_t len, fill_fn *fill, struct errbuf *why)
{
    uint64_t end = 0;
    while (end < len) {
        off_t hole = TEMP_FAILURE_RETRY(lseek(file_of(file)->fd, (off_t)end, SEEK_HOLE));
        if (hole < 0 || (uint64_t)hole >= len) {
            break; /* there is none, or the file system does not know */
        }
        TRY(next_data_of_file(file, (uint64_t)hole, &end, why));
        TRY(fill(file, (uint64_t)hole, end, why));
    }
    return ERR_OK;
}

static int allocate_range(struct file *file, uint64_t from, uint64_t end)
{
    return (int)TEMP_FAILURE_RETRY(
        fallocate(file_of(file)->fd, 0, (off_t)from, (off_t)(end - from)));
}

static enum err allocate_in_steps(struct file *file, uint64_t from, uint64_t end,
                                  struct errbuf *why)
{
    const uint64_t step = (uint64_t)1 << 20;
    for (; from < end; from += step) {
        if (allocate_range(file, from, end - from < step ? end : from + step) != 0) {
            return fail_file(why, "fallocate", file);
        }
    }
    return ERR_OK;
}

/* SEEK_HOLE cannot tell, because it also finds space that is allocated but not written. */
static bool is_allocated(struct file *file)
{
    struct stat info;
    return TEMP_FAILURE_RETRY(fstat(file_of(file)->fd, &info)) == 0 &&
           info.st_blocks * 512 >= info.st_size;
}

/* XFS wants as much free space as the whole range, including the part that is allocated already. So
 * after ENOSPC, this asks for the new part alone, and then for the holes in small steps.
 *
 * Some network and FUSE file systems cannot allocate ahead, and get zeros instead. Upstream only
 * extends the file there, and meets a full disk when it writes what it has to keep. */
static enum err preallocate_file(struct file *file, uint64_t len, struct errbuf *why)
{
    if (allocate_range(file, 0, len) == 0) {
        return ERR_OK;
    }
    bool is_unsupported = errno == EOPNOTSUPP || errno == ENOSYS;
    if (!is_unsupported && errno != ENOSPC) {
        return fail_file(why, "fallocate", file);
    }
    uint64_t size;
    TRY(size_of_file(file, &size, why));
    if (is_unsupported) {
        TRY(fill_holes(file, size < len ? size : len, write_zeros, why));
        return write_zeros(file, size, len, why);
    }
    if (size < len && allocate_range(file, size, len) != 0) {
        return fail_file(why, "fallocate", file);
    }
    if (is_allocated(file)) {
        return ERR_OK;
    }
    return fill_holes(file, size < len ? size : len, allocate_in_steps, why);
}

static enum err sync_with(struct posix_file *file, int (*sync_fn)(int), const char *name,
                          struct errbuf *why)
{
    TRY(check_write_back(file, why));
    file->step_bytes = 0;
    return sync_retrying(file->fd, sync_fn) == 0 ? ERR_OK : fail_sync(why, name, file->file.path);
}

static enum err sync_file(struct file *file, struct errbuf *why)
{
    return sync_with(file_of(file), fsync, "fsync", why);
}

static enum err sync_file_data(struct file *file, struct errbuf *why)
{
    return sync_with(file_of(file), fdatasync, "fdatasync", why);
}

/* Advice that Linux takes for every clean page which nobody has mapped. */
static void drop_cached(struct file *file)
{
    (void)posix_fadvise(file_of(file)->fd, 0, 0, POSIX_FADV_DONTNEED);
}

static void release_cached(struct file *file, uint64_t len)
{
    if (len > 0) { /* 0 would mean the whole file. */
        (void)posix_fadvise(file_of(file)->fd, 0, (off_t)len, POSIX_FADV_DONTNEED);
    }
}

/* Compatibility: etcd takes flock() where the system knows no locks of open file descriptions, as
 * some sandboxes and network file systems. */
static int lock_description(int fd)
{
    struct flock whole = {.l_type = F_WRLCK, .l_whence = SEEK_SET};
    int failed = fcntl(fd, F_OFD_SETLK, &whole);
    return failed != 0 && errno == EINVAL ? flock(fd, LOCK_EX | LOCK_NB) : failed;
}

static int lock_fd(int fd, enum file_lock kind)
{
    switch (kind) {
    case FILE_LOCK_FLOCK_EXCLUSIVE:
        return flock(fd, LOCK_EX | LOCK_NB);
    case FILE_LOCK_FLOCK_SHARED:
        return flock(fd, LOCK_SH | LOCK_NB);
    case FILE_LOCK_OFD_EXCLUSIVE:
        return lock_description(fd);
    }
    UNREACHABLE();
}

static enum err lock_file(struct file *file, enum file_lock kind, struct errbuf *why)
{
    int failed;
    do {
        failed = lock_fd(file_of(file)->fd, kind);
    } while (failed != 0 && errno == EINTR);
    if (failed == 0) {
        return ERR_OK;
    }
    if (errno == EAGAIN || errno == EACCES) {
        return errf(why, ERR_LOCKED, "lock %s: another process holds it", file->path);
    }
    if (errno == ENOLCK || is_lacking(errno)) {
        return fail_lacking(why, "lock", file->path, "file locks");
    }
    return fail_file(why, "lock", file);
}

/* mmap() updates the access time under a lock that every thread needs, so a hung disk would stop them all. O_NOATIME is
 * refused to all but the file's owner and CAP_FOWNER; the map works without it. */
static enum err map_file(struct file *file, uint64_t len, const uint8_t **out, struct errbuf *why)
{
    int flags = fcntl(file_of(file)->fd, F_GETFL);
    if (flags >= 0) {
        (void)fcntl(file_of(file)->fd, F_SETFL, flags | O_NOATIME);
    }
    void *base = mmap(NULL, len, PROT_READ, MAP_SHARED, file_of(file)->fd, 0);
    if (base == MAP_FAILED) {
        return errno == ENODEV || is_lacking(errno)
                   ? fail_lacking(why, "mmap", file->path, "shared memory mappings")
                   : fail_file(why, "mmap", file);
    }
    *out = base;
    return ERR_OK;
}

/* Only advice: where it is not heeded, memory is all that is lost. */
static void forget_map(struct file *file, const uint8_t *base, uint64_t len)
{
    (void)madvise((void *)(uintptr_t)base, len, MADV_DONTNEED);
}

/* Other threads cannot grow their heaps while pages are unmapped, so that goes in steps. */
static void unmap_file(struct file *file, const uint8_t *base, uint64_t len)
{
    const uint64_t step = (uint64_t)64 << 20;
    for (uint64_t at = 0; at + step < len; at += step) {
        forget_map(file, base + at, step);
    }
    /* munmap's argument is not const; the mapping is ours to end. */
    int failed = munmap((void *)(uintptr_t)base, len);
    ASSERT(failed == 0);
}

/* The system's pages may be larger than those of the file. */
static void fetch_map(struct file *file, const uint8_t *base, uint64_t len)
{
    uintptr_t before = (uintptr_t)base % (uintptr_t)getpagesize();
    (void)madvise((void *)((uintptr_t)base - before), before + len, MADV_WILLNEED);
}

/* Unlike a read with RWF_NOWAIT, mincore() works on every file system, FUSE included. If it fails,
 * the caller reads on its own thread; sandbox_enter() warns of a filter that denies it. */
static uint64_t cached_units(struct file *, struct slice map, uint64_t offset)
{
    unsigned char pages[64] = {0};
    uint64_t units_per_page = (uint64_t)getpagesize() / FILE_CACHE_UNIT;
    uint64_t bits = 0;
    if (offset >= map.len) {
        return UINT64_MAX;
    }
    uint64_t len =
        map.len - offset < 64 * FILE_CACHE_UNIT ? map.len - offset : 64 * FILE_CACHE_UNIT;
    if (mincore((void *)(uintptr_t)(map.data + offset), len, pages) != 0) {
        return UINT64_MAX;
    }
    for (unsigned unit = 0; unit < 64; unit++) {
        bits |= (uint64_t)(pages[units_per_page == 1 ? unit : unit / units_per_page] & 1) << unit;
    }
    return bits;
}

/* Locked when touched (MLOCK_ONFAULT): the mapping may reach past the end of the file, and a start
 * does not read all of it. What is locked counts at once against the limit, which is halved until
 * it is granted: other memory may be locked already. */
static uint64_t lock_map(struct file *, const uint8_t *base, uint64_t len)
{
    enum { LOCK_LEN_MIN = 64 << 10 };
    while (len >= LOCK_LEN_MIN && mlock2(base, len, MLOCK_ONFAULT) != 0) {
        len = len / 2 / LOCK_LEN_MIN * LOCK_LEN_MIN;
    }
    return len < LOCK_LEN_MIN ? 0 : len;
}

static void close_file(struct file *file)
{
    if (file_of(file)->is_own) {
        posix_steps_close(file_of(file)->fd);
    } else {
        close(file_of(file)->fd);
    }
    mem_free(file->path);
    mem_free(file_of(file));
}

static const struct disk_ops posix_disk_ops = {
    .open = disk_open_file,
    .rename = rename_path,
    .link = link_path,
    .unlink = unlink_path,
    .mkdir = make_dir,
    .rmdir = remove_dir,
    .sync_dir = sync_dir,
    .list = list_dir,
    .stat = stat_path,
    .chmod = chmod_path,
    .pread = pread_file,
    .pwrite = pwrite_file,
    .preallocate = preallocate_file,
    .next_data = next_data_of_file,
    .truncate = truncate_file,
    .sync = sync_file,
    .sync_data = sync_file_data,
    .drop_cache = drop_cached,
    .release_cache = release_cached,
    .size = size_of_file,
    .system_bytes = system_bytes_of_file,
    .lock = lock_file,
    .map = map_file,
    .unmap = unmap_file,
    .map_forget = forget_map,
    .map_fetch = fetch_map,
    .cached = cached_units,
    .map_lock = lock_map,
    .close = close_file,
};

struct disk *posix_disk(void)
{
    static struct disk disk = {.ops = &posix_disk_ops};
    return &disk;
}
