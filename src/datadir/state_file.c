/* Contents move from `pending` to `writing` when a job starts; one job runs at a time. After a failure they move
 * back and are retried, unless newer contents are pending. state_file_store_now() writes on the loop's thread, so it
 * takes the lock and tells a job in flight to skip its older contents. */
#include "datadir/state_file.h"

#include "base/digest.h"
#include "base/mem.h"
#include "env/posix/posix_thread.h"

#define HEAD_BYTES 16
#define BINDING_BYTES 32
/* The two bytes of ones above the segment number. They tell a binding from the end of the contents. */
#define BINDING_TAG ((uint64_t)0xffff << 48)
#define CRC_BYTES 4
#define RETRY_NS (10 * NS_PER_SEC)

struct state_file {
    struct state_file_options options;
    struct metric *errors_total;
    struct buf pending; /* the bytes to write next; empty if none */
    struct timer retry;
    bool is_stopped;
    bool was_unreadable;
    bool outlived_binding;

    /* Held during a write. The loop takes it only in state_file_store_now(), which blocks anyway. */
    struct posix_monitor *lock;
    bool is_superseded; /* state_file_store_now() has written newer contents than `writing` */

    /* The thread pool owns these while `is_writing`. */
    bool is_writing;
    struct job job;
    struct buf writing;
    enum err err;
    struct errbuf why;
};

static void report_error(const struct state_file *file, const char *message, const char *cause)
{
    metric_add(file->errors_total, 1);
    LOG_WARN(&file->options.log, message, log_str("dir", file->options.dir),
             log_str("file", side_file_name(file->options.which)), log_error(cause));
}

static void write_locked(struct state_file *file, const struct buf *bytes)
{
    file->err = side_file_write(file->options.env->disk, file->options.dir, file->options.which,
                                buf_slice(bytes), &file->why);
}

static void write_run(struct job *job)
{
    struct state_file *file = CONTAINER_OF(job, struct state_file, job);
    posix_monitor_enter(file->lock);
    if (!file->is_superseded) {
        write_locked(file, &file->writing);
    }
    posix_monitor_leave(file->lock);
}

static void write_done(struct job *job);

/* Moves the pending bytes to the job. Returns false if there are none, or if a job is in flight. */
static bool begin_write(struct state_file *file)
{
    if (file->is_writing || file->pending.len == 0) {
        return false;
    }
    timer_stop(file->options.loop, &file->retry);
    file->is_writing = true;
    file->is_superseded = false;
    file->writing = file->pending;
    file->pending = (struct buf){0};
    file->job = (struct job){.run = write_run, .done = write_done};
    return true;
}

static void write_if_pending(struct state_file *file)
{
    if (begin_write(file)) {
        executor_submit(file->options.env->pool, &file->job);
    }
}

static void write_done(struct job *job)
{
    struct state_file *file = CONTAINER_OF(job, struct state_file, job);
    file->is_writing = false;
    if (file->err != ERR_OK) {
        report_error(file, "cannot write a metadata file", file->why.text);
    }
    if (file->err != ERR_OK && file->pending.len == 0 && !file->is_stopped) {
        file->pending = file->writing;
        file->writing = (struct buf){0};
        timer_start(file->options.loop, &file->retry, loop_now(file->options.loop) + RETRY_NS);
        return;
    }
    buf_fini(&file->writing);
    write_if_pending(file);
}

static void on_retry(struct timer *timer)
{
    write_if_pending(CONTAINER_OF(timer, struct state_file, retry));
}

static void append_binding(struct wal_point point, struct buf *out)
{
    uint8_t *binding = buf_extend(out, BINDING_BYTES);
    memset(binding, 0, BINDING_BYTES);
    put_le64(binding, BINDING_TAG | point.segment);
    put_le32(binding + 8, (uint32_t)point.offset + 1);
    put_le32(binding + 12, point.crc);
}

/* Removes the binding from the end of `body`. Returns false if there is none. */
static bool strip_binding(struct slice *body, struct wal_point *out)
{
    if (body->len < BINDING_BYTES ||
        get_le64(body->data + body->len - BINDING_BYTES) < BINDING_TAG) {
        return false;
    }
    body->len -= BINDING_BYTES;
    const uint8_t *binding = body->data + body->len;
    /* The stored offset is a multiple of 8, plus 1, so clearing the low bit restores it. */
    *out = (struct wal_point){.segment = get_le64(binding) - BINDING_TAG,
                              .offset = get_le32(binding + 8) & ~1u,
                              .crc = get_le32(binding + 12)};
    return true;
}

/* Frames `contents` with the IDs, the binding and the CRC, and makes that the pending bytes. */
static void set_pending(struct state_file *file, struct slice contents)
{
    ASSERT(contents.len <= STATE_FILE_BYTES_MAX - HEAD_BYTES - BINDING_BYTES - CRC_BYTES);
    buf_reset(&file->pending);
    put_le64(buf_extend(&file->pending, 8), file->options.cluster_id);
    put_le64(buf_extend(&file->pending, 8), file->options.member_id);
    buf_append(&file->pending, contents.data, contents.len);
    append_binding(wal_synced_point(file->options.wal), &file->pending);
    uint32_t crc = crc32c(0, file->pending.data, file->pending.len);
    put_le32(buf_extend(&file->pending, CRC_BYTES), crc);
}

void state_file_store(struct state_file *file, struct slice contents)
{
    set_pending(file, contents);
    write_if_pending(file);
}

void state_file_store_now(struct state_file *file, struct slice contents)
{
    set_pending(file, contents);
    if (begin_write(file)) {
        write_run(&file->job);
        write_done(&file->job);
        return;
    }
    /* A job is in flight, so write past it. The bytes stay pending: write_done() reports a failure of this write, and
     * writes them again. */
    posix_monitor_enter(file->lock);
    file->is_superseded = true;
    write_locked(file, &file->pending);
    posix_monitor_leave(file->lock);
}

/* Checks that the WAL contains the position that the file is bound to. A purged segment passes. */
static FALLIBLE check_binding(struct state_file *file, struct wal_point point, struct errbuf *why)
{
    const struct state_file_options *options = &file->options;
    enum err err = wal_find_point(options->env->disk, options->wal_dir, point, why);
    if (err == ERR_INVALID) {
        /* Remove the file, because it would be accepted again once that segment is purged. */
        TRY(side_file_remove(options->env->disk, options->dir, options->which, why));
        return errf(why, ERR_EXISTS, "it belongs to another WAL");
    }
    file->outlived_binding = err == ERR_NOT_FOUND;
    return file->outlived_binding ? ERR_OK : err;
}

/* Checks the CRC and the IDs, and leaves the contents and the binding in *bytes. ERR_EXISTS: it is another member's. */
static FALLIBLE strip_frame(struct slice *bytes, uint64_t cluster_id, uint64_t member_id,
                            struct errbuf *why)
{
    if (bytes->len < HEAD_BYTES + CRC_BYTES || get_le32(bytes->data + bytes->len - CRC_BYTES) !=
                                                   crc32c(0, bytes->data, bytes->len - CRC_BYTES)) {
        return errf(why, ERR_CORRUPT, "its length or checksum is wrong");
    }
    if (get_le64(bytes->data) != cluster_id || get_le64(bytes->data + 8) != member_id) {
        return errf(why, ERR_EXISTS, "it belongs to another member");
    }
    *bytes = slice_of(bytes->data + HEAD_BYTES, bytes->len - HEAD_BYTES - CRC_BYTES);
    return ERR_OK;
}

static FALLIBLE unwrap(struct state_file *file, struct slice bytes, struct buf *contents,
                       struct errbuf *why)
{
    struct wal_point point;
    TRY(strip_frame(&bytes, file->options.cluster_id, file->options.member_id, why));
    if (strip_binding(&bytes, &point)) {
        TRY(check_binding(file, point, why));
    }
    buf_append_slice(contents, bytes);
    return ERR_OK;
}

FALLIBLE state_file_read(const struct state_file_options *options, struct buf *contents,
                         struct errbuf *why)
{
    struct buf bytes = {0};
    struct wal_point point;
    enum err err = side_file_read(options->env->disk, options->dir, options->which,
                                  STATE_FILE_BYTES_MAX, &bytes, why);
    struct slice body = buf_slice(&bytes);
    err = err == ERR_OK ? strip_frame(&body, options->cluster_id, options->member_id, why) : err;
    if (err == ERR_OK) {
        (void)strip_binding(&body, &point);
        buf_append_slice(contents, body);
    }
    buf_fini(&bytes);
    return err == ERR_NOT_FOUND || err == ERR_EXISTS ? ERR_OK : err;
}

struct state_file *state_file_open(const struct state_file_options *options, struct buf *contents)
{
    struct state_file *file = NEW(struct state_file);
    struct buf bytes = {0};
    struct errbuf why;
    char *label = mem_printf("file=\"%s\"", side_file_name(options->which));
    file->options = *options;
    file->lock = posix_monitor_new();
    file->errors_total = metrics_counter(
        options->metrics, "etcdc_server_metadata_file_errors_total",
        "Failed reads and writes of metadata files in the member directory.", label);
    timer_init(&file->retry, on_retry);
    enum err err = side_file_read(options->env->disk, options->dir, options->which,
                                  STATE_FILE_BYTES_MAX, &bytes, &why);
    if (err == ERR_OK) {
        err = unwrap(file, buf_slice(&bytes), contents, &why);
    }
    if (err != ERR_OK && err != ERR_NOT_FOUND) {
        file->was_unreadable = err != ERR_EXISTS;
        report_error(file, "cannot use a metadata file; starting without it", why.text);
    }
    buf_fini(&bytes);
    mem_free(label);
    return file;
}

bool state_file_was_unreadable(const struct state_file *file)
{
    return file->was_unreadable;
}

bool state_file_outlived_binding(const struct state_file *file)
{
    return file->outlived_binding;
}

void state_file_stop(struct state_file *file)
{
    file->is_stopped = true;
    write_if_pending(file);
}

bool state_file_is_idle(const struct state_file *file)
{
    return !file->is_writing;
}

void state_file_close(struct state_file **file)
{
    if (*file == NULL) {
        return;
    }
    ASSERT(!(*file)->is_writing);
    timer_stop((*file)->options.loop, &(*file)->retry);
    buf_fini(&(*file)->pending);
    posix_monitor_free(&(*file)->lock);
    mem_free(*file);
    *file = NULL;
}
