#include "datadir/state_file.h"

#include "base/digest.h"
#include "base/mem.h"

#define HEAD_BYTES 16
#define CRC_BYTES 4
#define RETRY_NS (10 * NS_PER_SEC)

struct state_file {
    struct state_file_options options;
    struct metric *errors_total;
    struct buf due; /* These bytes wait for their write; empty: none do. */
    struct timer retry;
    bool is_stopped;
    bool was_unreadable;

    /* The thread pool owns these while `is_writing`. */
    bool is_writing;
    struct job job;
    struct buf writing;
    enum err err;
    struct errbuf why;
};

static void report(const struct state_file *file, const char *message, const char *cause)
{
    metric_add(file->errors_total, 1);
    LOG_WARN(&file->options.log, message, log_str("dir", file->options.dir),
             log_str("file", side_file_name(file->options.which)), log_error(cause));
}

static void write_run(struct job *job)
{
    struct state_file *file = CONTAINER_OF(job, struct state_file, job);
    file->err = side_file_write(file->options.env->disk, file->options.dir, file->options.which,
                                buf_slice(&file->writing), &file->why);
}

static void write_done(struct job *job);

static bool begin_write(struct state_file *file)
{
    if (file->is_writing || file->due.len == 0) {
        return false;
    }
    timer_stop(file->options.loop, &file->retry);
    file->is_writing = true;
    file->writing = file->due;
    file->due = (struct buf){0};
    file->job = (struct job){.run = write_run, .done = write_done};
    return true;
}

static void write_if_due(struct state_file *file)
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
        report(file, "cannot write a metadata file", file->why.text);
    }
    if (file->err != ERR_OK && file->due.len == 0 && !file->is_stopped) {
        file->due = file->writing;
        file->writing = (struct buf){0};
        timer_start(file->options.loop, &file->retry, loop_now(file->options.loop) + RETRY_NS);
        return;
    }
    buf_fini(&file->writing);
    write_if_due(file);
}

static void on_retry(struct timer *timer)
{
    write_if_due(CONTAINER_OF(timer, struct state_file, retry));
}

static void set_due(struct state_file *file, struct slice contents)
{
    ASSERT(contents.len <= STATE_FILE_BYTES_MAX - HEAD_BYTES - CRC_BYTES);
    buf_reset(&file->due);
    put_le64(buf_extend(&file->due, 8), file->options.cluster_id);
    put_le64(buf_extend(&file->due, 8), file->options.member_id);
    buf_append(&file->due, contents.data, contents.len);
    uint32_t crc = crc32c(0, file->due.data, file->due.len);
    put_le32(buf_extend(&file->due, CRC_BYTES), crc);
}

void state_file_store(struct state_file *file, struct slice contents)
{
    set_due(file, contents);
    write_if_due(file);
}

void state_file_store_now(struct state_file *file, struct slice contents)
{
    set_due(file, contents);
    if (begin_write(file)) {
        write_run(&file->job);
        write_done(&file->job);
    }
}

static FALLIBLE unwrap(const struct state_file *file, struct slice bytes, struct buf *contents,
                       struct errbuf *why)
{
    if (bytes.len < HEAD_BYTES + CRC_BYTES || get_le32(bytes.data + bytes.len - CRC_BYTES) !=
                                                  crc32c(0, bytes.data, bytes.len - CRC_BYTES)) {
        return errf(why, ERR_CORRUPT, "its length or checksum is wrong");
    }
    if (get_le64(bytes.data) != file->options.cluster_id ||
        get_le64(bytes.data + 8) != file->options.member_id) {
        return errf(why, ERR_EXISTS, "it belongs to another member");
    }
    buf_append(contents, bytes.data + HEAD_BYTES, bytes.len - HEAD_BYTES - CRC_BYTES);
    return ERR_OK;
}

struct state_file *state_file_open(const struct state_file_options *options, struct buf *contents)
{
    struct state_file *file = NEW(struct state_file);
    struct buf bytes = {0};
    struct errbuf why;
    char *label = mem_printf("file=\"%s\"", side_file_name(options->which));
    file->options = *options;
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
        report(file, "cannot use a metadata file; starting without it", why.text);
    }
    buf_fini(&bytes);
    mem_free(label);
    return file;
}

bool state_file_was_unreadable(const struct state_file *file)
{
    return file->was_unreadable;
}

void state_file_stop(struct state_file *file)
{
    file->is_stopped = true;
    write_if_due(file);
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
    buf_fini(&(*file)->due);
    mem_free(*file);
    *file = NULL;
}
