#include "env/posix/tools/posix_output.h"

#include "base/mem.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/magic.h>
#include <poll.h>
#include <signal.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

/* ---- streams --------------------------------------------------------------------------------- */

struct stream {
    struct file file;
    int fd;
};

static enum err stream_write(struct file *file, const void *data, size_t len, uint64_t,
                             struct errbuf *why)
{
    int fd = CONTAINER_OF(file, struct stream, file)->fd;
    for (size_t done = 0; done < len;) {
        ssize_t written = write(fd, (const uint8_t *)data + done, len - done);
        if (written >= 0) {
            done += (size_t)written;
        } else if (errno == EAGAIN) { /* An inherited descriptor may be nonblocking. */
            poll(&(struct pollfd){.fd = fd, .events = POLLOUT}, 1, -1);
        } else if (errno != EINTR) {
            return err_from_errno(why, errno, "write", file->path);
        }
    }
    return ERR_OK;
}

/* EINVAL: pipes, sockets and character devices have nothing to sync. */
static enum err stream_sync(struct file *file, struct errbuf *why)
{
    int fd = CONTAINER_OF(file, struct stream, file)->fd;
    return TEMP_FAILURE_RETRY(fsync(fd)) == 0 || errno == EINVAL
               ? ERR_OK
               : err_from_errno(why, errno, "sync", file->path);
}

static void stream_close(struct file *file)
{
    struct stream *stream = CONTAINER_OF(file, struct stream, file);
    close(stream->fd);
    mem_free(file->path);
    mem_free(stream);
}

static bool is_same_file(int fd, const struct stat *target)
{
    struct stat info;
    return fstat(fd, &info) == 0 && info.st_dev == target->st_dev && info.st_ino == target->st_ino;
}

/* Opens the stream, rejects one that would corrupt the data, and redirects standard output to standard error. *out
 * may be set even on failure. */
static FALLIBLE open_stream(const char *path, const struct stat *target, struct file **out,
                            struct errbuf *why)
{
    static const struct disk_ops ops = {
        .pwrite = stream_write, .sync = stream_sync, .close = stream_close};
    static struct disk disk = {.ops = &ops};
    if (S_ISREG(target->st_mode) && target->st_size > 0) {
        return errf(why, ERR_INVALID,
                    "it is an open file that is not empty; pass the file's name to replace it");
    }
    /* Standard output cannot be opened again if it is a socket, or a pipe of another user. */
    int fd = is_same_file(STDOUT_FILENO, target) ? fcntl(STDOUT_FILENO, F_DUPFD_CLOEXEC, 0)
                                                 : open(path, O_WRONLY | O_NOCTTY | O_CLOEXEC);
    if (fd < 0) {
        return err_from_errno(why, errno, "open", path);
    }
    struct stream *stream = NEW(struct stream);
    *stream = (struct stream){.file = {.disk = &disk, .path = mem_strdup(path)}, .fd = fd};
    *out = &stream->file;
    if (isatty(fd)) {
        return errf(why, ERR_INVALID,
                    "it is a terminal, which would alter the data; redirect it, and omit -t from "
                    "kubectl exec, docker exec or ssh");
    }
    /* Reject a stream that is also standard error, except for a character device such as /dev/null. */
    if (!S_ISCHR(target->st_mode) && is_same_file(STDERR_FILENO, target)) {
        return errf(why, ERR_INVALID,
                    "it also receives standard error, which would corrupt the data; omit 2>&1");
    }
    return dup2(STDERR_FILENO, STDOUT_FILENO) < 0 ? err_from_errno(why, errno, "dup2", path)
                                                  : ERR_OK;
}

/* ---- files ----------------------------------------------------------------------------------- */

/* Follows the last component of *path while it is a symbolic link. Returns false at a link in /proc, which stands for
 * an open descriptor: its text need not be a path. The caller's stat() has ruled out a cycle. */
static bool follow_links(char **path)
{
    char text[PATH_MAX];
    for (ssize_t len; (len = readlink(*path, text, sizeof(text) - 1)) > 0;) {
        const char *slash = strrchr(*path, '/');
        char *directory =
            slash == NULL ? mem_strdup("./") : mem_printf("%.*s", (int)(slash + 1 - *path), *path);
        struct statfs system;
        bool is_descriptor = statfs(directory, &system) == 0 && system.f_type == PROC_SUPER_MAGIC;
        mem_free(*path);
        *path = mem_printf("%s%.*s", text[0] == '/' ? "" : directory, (int)len, text);
        mem_free(directory);
        if (is_descriptor) {
            return false;
        }
    }
    return true;
}

FALLIBLE posix_output_open(const char *path, struct posix_output *out, struct errbuf *why)
{
    struct stat target = {0};
    bool is_dash = strcmp(path, "-") == 0;
    *out = (struct posix_output){0};
    /* stat() also applies the kernel's rule against following another user's link in /tmp. */
    bool exists = (is_dash ? fstat(STDOUT_FILENO, &target) : stat(path, &target)) == 0;
    if (!exists && errno != ENOENT) {
        return err_from_errno(why, errno, "stat", path);
    }
    if (!is_dash && (!exists || S_ISREG(target.st_mode))) {
        out->path = mem_strdup(path);
        if (follow_links(&out->path)) {
            return ERR_OK;
        }
        posix_output_close(out);
    }
    return open_stream(path, &target, &out->stream, why);
}

void posix_output_close(struct posix_output *output)
{
    file_close(&output->stream);
    mem_free(output->path);
    output->path = NULL;
}

/* ---- the time limit -------------------------------------------------------------------------- */

static volatile sig_atomic_t timeout_status;

static void exit_on_timeout(int)
{
    static const char text[] = "Error: context deadline exceeded: the output is not being read\n";
    (void)!write(STDERR_FILENO, text, sizeof(text) - 1);
    _exit(timeout_status);
}

void posix_output_limit_time(unsigned seconds, int status)
{
    timeout_status = status;
    alarm(seconds);
    signal(SIGALRM, seconds > 0 ? exit_on_timeout : SIG_DFL);
}
