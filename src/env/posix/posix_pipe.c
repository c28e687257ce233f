/* Files that are read repeatedly, such as certificates, and that may be pipes.
 *
 * A pipe delivers its content once, so the last content is kept for the life of the process. A later
 * read takes new content if the pipe has a writer, and the kept content otherwise. */
#include "base/mem.h"
#include "env/posix/posix.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <sys/stat.h>
#include <unistd.h>

#define READ_BYTES 4096

struct cached_pipe {
    struct cached_pipe *next;
    dev_t device;
    ino_t inode;
    struct buf content;
};

/* The lock is held while a pipe is read, because two readers would each get a part of it. */
static pthread_mutex_t pipes_lock = PTHREAD_MUTEX_INITIALIZER;
static struct cached_pipe *pipes;

static struct cached_pipe *find_or_add_pipe(const struct stat *info)
{
    struct cached_pipe *cached = pipes;
    while (cached != NULL && (cached->device != info->st_dev || cached->inode != info->st_ino)) {
        cached = cached->next;
    }
    if (cached == NULL) {
        cached = NEW(struct cached_pipe);
        *cached =
            (struct cached_pipe){.next = pipes, .device = info->st_dev, .inode = info->st_ino};
        pipes = cached;
    }
    return cached;
}

/* Reads until the pipe has no writer. Only with `awaits_writer` does it wait for the first one. */
static enum err drain_pipe(const char *path, bool awaits_writer, size_t limit, struct buf *out,
                           struct errbuf *why)
{
    int fd = (int)TEMP_FAILURE_RETRY(
        open(path, O_RDONLY | O_CLOEXEC | (awaits_writer ? 0 : O_NONBLOCK)));
    if (fd < 0) {
        return err_from_errno(why, errno, "open", path);
    }
    ssize_t got = fcntl(fd, F_SETFL, 0) == 0 ? 1 : -1;
    while (got > 0 && out->len <= limit) {
        got = TEMP_FAILURE_RETRY(read(fd, buf_reserve(out, READ_BYTES), READ_BYTES));
        out->len += got > 0 ? (size_t)got : 0;
    }
    enum err err = got < 0 ? err_from_errno(why, errno, "read", path) : ERR_OK;
    close(fd);
    return out->len > limit ? errf(why, ERR_TOO_LARGE, "%s: larger than %zu bytes", path, limit)
                            : err;
}

enum err posix_reread_file(const char *path, size_t limit, struct buf *out, struct errbuf *why)
{
    struct stat info;
    if (TEMP_FAILURE_RETRY(stat(path, &info)) != 0 || !S_ISFIFO(info.st_mode)) {
        return disk_read_file(posix_disk(), path, limit, out, why);
    }
    struct buf content = {0};
    pthread_mutex_lock(&pipes_lock);
    struct cached_pipe *cached = find_or_add_pipe(&info);
    enum err err = drain_pipe(path, cached->content.len == 0, limit, &content, why);
    if (err == ERR_OK && content.len > 0) {
        buf_fini(&cached->content);
        buf_append_slice(&cached->content, buf_slice(&content));
    }
    if (err == ERR_OK) {
        buf_append_slice(out, buf_slice(&cached->content));
    }
    pthread_mutex_unlock(&pipes_lock);
    buf_fini(&content);
    return err;
}
