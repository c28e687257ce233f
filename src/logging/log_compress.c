/* The thread sleeps until log_compressor_wake(), and then runs one "sweep": the owner's callback, which goes through
 * the rotated files and calls log_compress_file() for those that are not compressed yet. */
#include "logging/log_compress.h"

#include "base/mem.h"
#include "codec/gzip.h"
#include "env/posix/posix_thread.h"

#include <stdatomic.h>

#define CHUNK_BYTES ((size_t)256 * 1024) /* a close interrupts between two chunks */
#define CLOSE_NS (2 * NS_PER_SEC)        /* how long a stop waits for a running sweep */

struct log_compressor {
    struct disk *disk;
    log_sweep_fn *sweep;
    void *ctx;
    struct posix_thread *thread;
    struct posix_monitor *monitor;
    atomic_bool is_closing;
    bool is_sweep_requested; /* A sweep is requested. Guarded by the monitor. */
    bool is_sweeping;        /* A sweep is running. Guarded by the monitor. */
};

static void compressor_main(void *ctx)
{
    struct log_compressor *compressor = ctx;
    posix_monitor_enter(compressor->monitor);
    while (!atomic_load(&compressor->is_closing)) {
        if (!compressor->is_sweep_requested) {
            posix_monitor_wait(compressor->monitor, UINT64_MAX);
            continue;
        }
        compressor->is_sweep_requested = false;
        compressor->is_sweeping = true;
        posix_monitor_leave(compressor->monitor);
        compressor->sweep(compressor, compressor->ctx);
        posix_monitor_enter(compressor->monitor);
        compressor->is_sweeping = false;
        posix_monitor_notify(compressor->monitor);
    }
    posix_monitor_leave(compressor->monitor);
}

static void compressor_free(struct log_compressor *compressor)
{
    posix_thread_join(&compressor->thread);
    posix_monitor_free(&compressor->monitor);
    mem_free(compressor);
}

FALLIBLE log_compressor_open(struct disk *disk, log_sweep_fn *sweep, void *ctx,
                             struct log_compressor **out, struct errbuf *why)
{
    struct log_compressor *compressor = NEW(struct log_compressor);
    compressor->disk = disk;
    compressor->sweep = sweep;
    compressor->ctx = ctx;
    compressor->monitor = posix_monitor_new();
    enum err err =
        posix_thread_start("log-gzip", compressor_main, compressor, &compressor->thread, why);
    if (err != ERR_OK) {
        compressor_free(compressor);
        return err;
    }
    *out = compressor;
    return ERR_OK;
}

bool log_compressor_stop(struct log_compressor *compressor)
{
    if (compressor == NULL) {
        return true;
    }
    mono_ns deadline = posix_monitor_now() + CLOSE_NS;
    bool has_time = true;
    posix_monitor_enter(compressor->monitor);
    atomic_store(&compressor->is_closing, true);
    posix_monitor_notify(compressor->monitor);
    while (compressor->is_sweeping && has_time) {
        has_time = posix_monitor_wait(compressor->monitor, deadline);
    }
    bool is_idle = !compressor->is_sweeping;
    posix_monitor_leave(compressor->monitor);
    return is_idle;
}

void log_compressor_close(struct log_compressor **compressor)
{
    if (*compressor != NULL) {
        compressor_free(*compressor);
        *compressor = NULL;
    }
}

void log_compressor_wake(struct log_compressor *compressor)
{
    posix_monitor_enter(compressor->monitor);
    compressor->is_sweep_requested = true;
    posix_monitor_notify(compressor->monitor);
    posix_monitor_leave(compressor->monitor);
}

static FALLIBLE copy_compressed(struct log_compressor *compressor, struct file *source,
                                struct file *target, struct errbuf *why)
{
    struct gzip_writer *gzip = gzip_writer_new(GZIP_SMALL);
    uint8_t *chunk = mem_alloc(CHUNK_BYTES);
    struct buf compressed = {0};
    uint64_t read_offset = 0;
    uint64_t write_offset = 0;
    size_t len = CHUNK_BYTES;
    enum err err = ERR_OK;
    while (err == ERR_OK && len == CHUNK_BYTES) {
        err = atomic_load(&compressor->is_closing)
                  ? ERR_CANCELED
                  : file_pread(source, chunk, CHUNK_BYTES, read_offset, &len, why);
        if (err != ERR_OK) {
            break;
        }
        gzip_writer_add(gzip, slice_of(chunk, len), &compressed);
        if (len < CHUNK_BYTES) {
            gzip_writer_finish(gzip, &compressed);
        }
        err = file_pwrite(target, compressed.data, compressed.len, write_offset, why);
        read_offset += len;
        write_offset += compressed.len;
        buf_reset(&compressed);
    }
    buf_fini(&compressed);
    mem_free(chunk);
    gzip_writer_free(&gzip);
    return err == ERR_OK ? file_sync(target, why) : err;
}

FALLIBLE log_compress_file(struct log_compressor *compressor, const char *path, struct errbuf *why)
{
    struct disk *disk = compressor->disk;
    struct file_info info;
    struct file *source = NULL;
    struct file *target = NULL;
    TRY(disk_stat(disk, path, &info, why));
    TRY(disk_open(disk, path, FILE_READ, &source, why));
    char *compressed_path = mem_printf("%s" LOG_COMPRESS_SUFFIX, path);
    enum err err =
        disk_open(disk, compressed_path, FILE_WRITE | FILE_CREATE | FILE_TRUNCATE, &target, why);
    err = err == ERR_OK ? disk_chmod(disk, compressed_path, info.mode, why) : err;
    err = err == ERR_OK ? copy_compressed(compressor, source, target, why) : err;
    if (err == ERR_OK) {
        err = disk_unlink(disk, path, why);
    } else if (target != NULL) {
        /* Remove the partial copy. If that fails, the next attempt truncates it. */
        (void)!disk_unlink(disk, compressed_path, NULL);
    }
    file_close(&target);
    file_close(&source);
    mem_free(compressed_path);
    return err;
}
