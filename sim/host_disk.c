#include "host_disk.h"

#include "base/mem.h"
#include "base/mem_scope.h"
#include "sim/env/sim_thread.h"

#include <stdio.h>
#include <stdlib.h>

struct host_file {
    struct file file;
    struct file *real;
    struct list link;
};

static struct host_disk *disk_of(struct disk *disk)
{
    return CONTAINER_OF(disk, struct host_disk, disk);
}

static struct host_file *file_of(struct file *file)
{
    return CONTAINER_OF(file, struct host_file, file);
}

/* Even close() and stat() can wait for a hung disk. fatal() would only end the simulated process. */
static void check_thread(const struct host_disk *disk, const char *path)
{
    if (disk->serving_env != NULL && !sim_env_is_off_loop(disk->serving_env) &&
        (strstr(path, "/member") != NULL || strstr(path, "/wal") != NULL) &&
        disk->is_serving(disk->serving_ctx)) {
        fprintf(stderr, "the event loop of a serving member uses %s; move that call into a job\n",
                path);
        abort();
    }
}

/* `path` is "" for an operation that the loop may perform. */
static struct disk *begin(struct disk *base, const char *path)
{
    struct host_disk *disk = disk_of(base);
    check_thread(disk, path);
    disk->scope = mem_scope_enter(NULL);
    return disk->real;
}

static enum err end(struct disk *base, enum err err)
{
    mem_scope_enter(disk_of(base)->scope);
    return err;
}

/* Begins an operation that changes something: the program may die before or after it, and never
 * learns its result then. */
static struct disk *begin_change(struct disk *base, const char *path)
{
    struct host_disk *disk = disk_of(base);
    if (disk->die_in == 1 && disk->dies_before) {
        disk->die(disk->ctx);
    }
    return begin(base, path);
}

static enum err end_change(struct disk *base, enum err err)
{
    struct host_disk *disk = disk_of(base);
    end(base, err);
    if (disk->die_in > 0 && --disk->die_in == 0) {
        disk->die(disk->ctx);
    }
    return err;
}

static struct file *begin_file(struct file *file)
{
    begin(file->disk, file->path);
    return file_of(file)->real;
}

static struct file *begin_file_change(struct file *file)
{
    begin_change(file->disk, file->path);
    return file_of(file)->real;
}

static struct host_disk_usage *usage_of(struct disk *disk, const char *path)
{
    return &disk_of(disk)->usage[strstr(path, "/wal") != NULL ? HOST_DEVICE_WAL : HOST_DEVICE_DATA];
}

/* ---- names ----------------------------------------------------------------------------------- */

static enum err host_open(struct disk *disk, const char *path, unsigned flags, struct file **out,
                          struct errbuf *why)
{
    struct file *real = NULL;
    enum err err = disk_open(begin_change(disk, path), path, flags, &real, why);
    if (err == ERR_OK) {
        struct host_file *file = NEW(struct host_file);
        file->file.disk = disk;
        file->file.path = mem_strdup(path);
        file->real = real;
        list_add_tail(&disk_of(disk)->files, &file->link);
        *out = &file->file;
    }
    return end_change(disk, err);
}

static enum err host_rename(struct disk *disk, const char *from, const char *to, struct errbuf *why)
{
    return end_change(disk, disk_rename(begin_change(disk, from), from, to, why));
}

static enum err host_link(struct disk *disk, const char *from, const char *to, struct errbuf *why)
{
    return end_change(disk, disk_link(begin_change(disk, from), from, to, why));
}

static enum err host_unlink(struct disk *disk, const char *path, struct errbuf *why)
{
    return end_change(disk, disk_unlink(begin_change(disk, path), path, why));
}

static enum err host_mkdir(struct disk *disk, const char *path, uint32_t mode, struct errbuf *why)
{
    return end_change(disk, disk_mkdir(begin_change(disk, path), path, mode, why));
}

static enum err host_rmdir(struct disk *disk, const char *path, struct errbuf *why)
{
    return end_change(disk, disk_rmdir(begin_change(disk, path), path, why));
}

static enum err host_sync_dir(struct disk *disk, const char *path, struct errbuf *why)
{
    usage_of(disk, path)->syncs++;
    return end_change(disk, disk_sync_dir(begin_change(disk, path), path, why));
}

struct listing {
    struct host_disk *disk;
    void (*each)(const char *name, void *ctx);
    void *ctx;
};

/* What the program does with a name is the program's. */
static void list_one(const char *name, void *ctx)
{
    struct listing *listing = ctx;
    mem_scope_enter(listing->disk->scope);
    listing->each(name, listing->ctx);
    mem_scope_enter(NULL);
}

static enum err host_list(struct disk *disk, const char *path,
                          void (*each)(const char *name, void *ctx), void *ctx, struct errbuf *why)
{
    struct listing listing = {.disk = disk_of(disk), .each = each, .ctx = ctx};
    return end(disk, disk_list(begin(disk, path), path, list_one, &listing, why));
}

static enum err host_stat(struct disk *disk, const char *path, struct file_info *out,
                          struct errbuf *why)
{
    return end(disk, disk_stat(begin(disk, path), path, out, why));
}

static enum err host_chmod(struct disk *disk, const char *path, uint32_t mode, struct errbuf *why)
{
    return end(disk, disk_chmod(begin(disk, path), path, mode, why));
}

/* ---- files ----------------------------------------------------------------------------------- */

static enum err host_pread(struct file *file, void *data, size_t len, uint64_t offset,
                           size_t *n_out, struct errbuf *why)
{
    usage_of(file->disk, file->path)->read_bytes += len;
    /* A real member reads these pages from the page cache. */
    begin(file->disk, strstr(file->path, "/snap/db") != NULL ? "" : file->path);
    return end(file->disk, file_pread(file_of(file)->real, data, len, offset, n_out, why));
}

static enum err host_pwrite(struct file *file, const void *data, size_t len, uint64_t offset,
                            struct errbuf *why)
{
    usage_of(file->disk, file->path)->written_bytes += len;
    return end_change(file->disk, file_pwrite(begin_file_change(file), data, len, offset, why));
}

static enum err host_preallocate(struct file *file, uint64_t len, struct errbuf *why)
{
    return end_change(file->disk, file_preallocate(begin_file_change(file), len, why));
}

static enum err host_next_data(struct file *file, uint64_t from, uint64_t *out, struct errbuf *why)
{
    return end(file->disk, file_next_data(begin_file(file), from, out, why));
}

static enum err host_truncate(struct file *file, uint64_t len, struct errbuf *why)
{
    return end_change(file->disk, file_truncate(begin_file_change(file), len, why));
}

static enum err host_sync(struct file *file, struct errbuf *why)
{
    usage_of(file->disk, file->path)->syncs++;
    return end_change(file->disk, file_sync(begin_file_change(file), why));
}

static enum err host_sync_data(struct file *file, struct errbuf *why)
{
    usage_of(file->disk, file->path)->syncs++;
    return end_change(file->disk, file_sync_data(begin_file_change(file), why));
}

static void host_drop_cache(struct file *file)
{
    struct file *real = begin_file(file);
    real->disk->ops->drop_cache(real);
    end(file->disk, ERR_OK);
}

/* No page cache is simulated. The result is only a hint, so any value must be safe: a cold disk reports a quarter of
 * the file as not cached, and a different quarter each time. */
static uint64_t host_cached(struct file *file, struct slice, uint64_t)
{
    struct host_disk *disk = CONTAINER_OF(file->disk, struct host_disk, disk);
    return !disk->is_cold ? UINT64_MAX
                          : sim_rng_u64(&disk->cache_rng) | sim_rng_u64(&disk->cache_rng);
}

static enum err host_size(struct file *file, uint64_t *out, struct errbuf *why)
{
    return end(file->disk, file_size(begin_file(file), out, why));
}

static enum err host_lock(struct file *file, enum file_lock kind, struct errbuf *why)
{
    return end(file->disk, file_lock(begin_file(file), kind, why));
}

static enum err host_map(struct file *file, uint64_t len, const uint8_t **out, struct errbuf *why)
{
    return end(file->disk, file_map(begin_file(file), len, out, why));
}

static void host_unmap(struct file *file, const uint8_t *base, uint64_t len)
{
    file_unmap(begin_file(file), base, len);
    end(file->disk, ERR_OK);
}

static void host_map_forget(struct file *file, const uint8_t *base, uint64_t len)
{
    file_map_forget(file_of(file)->real, base, len);
}

static void file_free(struct host_file *file)
{
    file_close(&file->real);
    list_del(&file->link);
    mem_free(file->file.path); /* the program may have given it another */
    mem_free(file);
}

static void host_close(struct file *file)
{
    struct disk *disk = file->disk;
    begin(disk, file->path);
    file_free(file_of(file));
    end(disk, ERR_OK);
}

static const struct disk_ops host_disk_ops = {
    .open = host_open,
    .rename = host_rename,
    .link = host_link,
    .unlink = host_unlink,
    .mkdir = host_mkdir,
    .rmdir = host_rmdir,
    .sync_dir = host_sync_dir,
    .list = host_list,
    .stat = host_stat,
    .chmod = host_chmod,
    .pread = host_pread,
    .pwrite = host_pwrite,
    .preallocate = host_preallocate,
    .next_data = host_next_data,
    .truncate = host_truncate,
    .sync = host_sync,
    .sync_data = host_sync_data,
    .drop_cache = host_drop_cache,
    .cached = host_cached,
    .size = host_size,
    .lock = host_lock,
    .map = host_map,
    .unmap = host_unmap,
    .map_forget = host_map_forget,
    .close = host_close,
};

void host_disk_init(struct host_disk *disk, struct disk *real, void (*die)(void *ctx), void *ctx)
{
    *disk =
        (struct host_disk){.disk = {.ops = &host_disk_ops}, .real = real, .die = die, .ctx = ctx};
    sim_rng_init(&disk->cache_rng, 1);
    list_init(&disk->files);
}

void host_disk_close_all(struct host_disk *disk)
{
    while (!list_empty(&disk->files)) {
        file_free(CONTAINER_OF(disk->files.next, struct host_file, link));
    }
}
