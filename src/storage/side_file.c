#include "storage/side_file.h"

#include "base/mem.h"

#define SIDE_FILE_ROW(id, name, kind) {name, KIND_##kind},

static const struct {
    const char *name;
    enum { KIND_CACHE, KIND_SAFETY } kind;
} side_files[] = {SIDE_FILES(SIDE_FILE_ROW)};

const char *side_file_name(enum side_file which)
{
    ASSERT(which < SIDE_FILE_COUNT);
    return side_files[which].name;
}

char *side_file_path(const char *dir, enum side_file which)
{
    return mem_printf("%s/%s", dir, side_file_name(which));
}

FALLIBLE side_file_read(struct disk *disk, const char *dir, enum side_file which, size_t limit,
                        struct buf *out, struct errbuf *why)
{
    char *path = side_file_path(dir, which);
    enum err err = disk_read_file(disk, path, limit, out, why);
    mem_free(path);
    return err;
}

static FALLIBLE sync_dir_if_safety_state(struct disk *disk, const char *dir, enum side_file which,
                                         struct errbuf *why)
{
    return side_files[which].kind == KIND_SAFETY ? disk_sync_dir(disk, dir, why) : ERR_OK;
}

/* Writes and syncs NAME.tmp, and renames it over the file. */
FALLIBLE side_file_fill(struct disk *disk, const char *dir, enum side_file which,
                        side_file_fill_fn *fill, void *ctx, struct errbuf *why)
{
    char *path = side_file_path(dir, which);
    char *temporary = mem_printf("%s.tmp", path);
    struct file *file = NULL;
    enum err err = disk_open(disk, temporary, FILE_WRITE | FILE_CREATE | FILE_TRUNCATE, &file, why);
    err = err == ERR_OK ? fill(ctx, file, why) : err;
    err = err == ERR_OK ? file_sync(file, why) : err;
    file_close(&file);
    err = err == ERR_OK ? disk_rename(disk, temporary, path, why) : err;
    if (err != ERR_OK) {
        (void)!disk_unlink(disk, temporary, NULL); /* The caller reports the first error. */
    }
    mem_free(temporary);
    mem_free(path);
    return err == ERR_OK ? sync_dir_if_safety_state(disk, dir, which, why) : err;
}

static enum err fill_from_slice(void *ctx, struct file *file, struct errbuf *why)
{
    const struct slice *contents = ctx;
    return file_pwrite(file, contents->data, contents->len, 0, why);
}

FALLIBLE side_file_write(struct disk *disk, const char *dir, enum side_file which,
                         struct slice contents, struct errbuf *why)
{
    return side_file_fill(disk, dir, which, fill_from_slice, &contents, why);
}

FALLIBLE side_file_remove(struct disk *disk, const char *dir, enum side_file which,
                          struct errbuf *why)
{
    char *path = side_file_path(dir, which);
    bool exists = disk_exists(disk, path);
    enum err err = exists ? disk_unlink(disk, path, why) : ERR_OK;
    mem_free(path);
    return exists && err == ERR_OK ? sync_dir_if_safety_state(disk, dir, which, why) : err;
}
