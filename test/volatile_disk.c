/* A disk with a volatile write cache, as a FUSE file for a loop device.
 *
 *     volatile_disk IMAGE MOUNT_FILE CONTROL_FILE SEED
 *
 * The image is the medium, and a private mapping of it is the cache. A flush copies the written
 * ranges to the image. A power cut copies a random part of them, and nothing afterwards; requests
 * then still succeed, so that the file system can be unmounted. One process serves one power cycle. */
#define FUSE_USE_VERSION 31

#include <err.h>
#include <fcntl.h>
#include <fuse.h>
#include <fuse_lowlevel.h>
#include <signal.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <unistd.h>

#define RANGES_MAX (1 << 20) /* A full cache is written back, as that of a real disk is. */

/* The contents of CONTROL_FILE. */
struct control {
    _Atomic int64_t flushes; /* begun so far */
    _Atomic int64_t hang_at; /* This flush hangs, and every request after it. 0: none. */
    _Atomic int64_t is_off;
};

struct range {
    off_t from;
    off_t end;
};

static struct control *control;
static int image;
static off_t image_size;
static char *cache;
static struct range unflushed[RANGES_MAX];
static size_t unflushed_count;

/* Stores this percentage of the unflushed pieces of `piece` bytes, and forgets the rest. */
static void store(long percent, off_t piece)
{
    for (size_t i = 0; i < unflushed_count; i++) {
        struct range range = unflushed[i];
        /* ext4 cannot be mounted with a torn superblock. */
        off_t step = range.from < 4096 ? image_size : piece;
        for (off_t at = range.from; at < range.end; at += step) {
            off_t len = range.end - at < step ? range.end - at : step;
            if (random() % 100 < percent && pwrite(image, cache + at, (size_t)len, at) != len) {
                err(1, "cannot write the image");
            }
        }
    }
    unflushed_count = 0;
}

static void lose_cache(void)
{
    static const long percents[] = {0, 10, 50, 90, 99, 100};
    const off_t pieces[] = {512, 4096, image_size};
    long percent = percents[random() % 6];
    store(percent, pieces[random() % 3]);
}

static int volatile_getattr(const char *path, struct stat *out, struct fuse_file_info *file)
{
    *out = (struct stat){.st_mode = S_IFREG | 0600, .st_nlink = 1, .st_size = image_size};
    return 0;
}

static int volatile_open(const char *path, struct fuse_file_info *file)
{
    file->direct_io = 1;
    return 0;
}

/* The loop device stays within the size of the file. */
static int volatile_read(const char *path, char *out, size_t len, off_t at,
                         struct fuse_file_info *file)
{
    memcpy(out, cache + at, len);
    return (int)len;
}

static int volatile_write(const char *path, const char *data, size_t len, off_t at,
                          struct fuse_file_info *file)
{
    if (control->is_off) {
        lose_cache();
    } else {
        if (unflushed_count == RANGES_MAX) {
            store(100, image_size);
        }
        unflushed[unflushed_count++] = (struct range){at, at + (off_t)len};
    }
    memcpy(cache + at, data, len);
    return (int)len;
}

static int volatile_fsync(const char *path, int only_data, struct fuse_file_info *file)
{
    struct fuse_session *session = fuse_get_session(fuse_get_context()->fuse);
    int64_t number = ++control->flushes;
    while (control->hang_at != 0 && number >= control->hang_at && !control->is_off &&
           !fuse_session_exited(session)) {
        usleep(2000);
    }
    if (control->is_off) {
        lose_cache();
    } else {
        store(100, image_size);
    }
    return 0;
}

int main(int argc, char **argv)
{
    static const struct fuse_operations operations = {.getattr = volatile_getattr,
                                                      .open = volatile_open,
                                                      .read = volatile_read,
                                                      .write = volatile_write,
                                                      .fsync = volatile_fsync};
    if (argc != 5) {
        errx(2, "usage: volatile_disk IMAGE MOUNT_FILE CONTROL_FILE SEED");
    }
    image = open(argv[1], O_RDWR);
    int control_fd = open(argv[3], O_RDWR);
    if (image < 0 || control_fd < 0) {
        err(1, "cannot open the image or the control file");
    }
    image_size = lseek(image, 0, SEEK_END);
    cache = mmap(NULL, (size_t)image_size, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_NORESERVE,
                 image, 0);
    control = mmap(NULL, sizeof(*control), PROT_READ | PROT_WRITE, MAP_SHARED, control_fd, 0);
    if (cache == MAP_FAILED || control == MAP_FAILED) {
        err(1, "mmap");
    }
    srandom((unsigned)strtoul(argv[4], NULL, 10));
    prctl(PR_SET_PDEATHSIG, SIGTERM); /* A killed test must not leave a hanging disk. */
    char foreground[] = "-f";
    char single_threaded[] = "-s";
    /* Every `mount -o loop` on the host queries the attributes, and must not wait for a hang. */
    char cached[] = "-oattr_timeout=86400";
    char *arguments[] = {argv[0], foreground, single_threaded, cached, argv[2]};
    return fuse_main(5, arguments, &operations, NULL);
}
