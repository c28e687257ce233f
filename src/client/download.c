/* The loop appends the stream's bytes to `received`. Whenever the writer thread is idle, that buffer is swapped with
 * `batch`, which the thread writes to the file. Every outcome goes through begin_finish(), and done() follows once
 * no write is in flight. */
#include "client/download.h"

#include "codec/proto/methods.h"
#include "codec/proto/pb.h"
#include "rpc.pb-c.h"

#include <stdio.h>

#define RETRY_NS (25 * NS_PER_MS)            /* Source: clientv3's defaultBackoffWaitBetween. */
#define RECEIVED_BYTES_MAX ((size_t)1 << 20) /* The stream pauses while this much is unwritten. */

/* Records the error, unless there is an earlier one. */
static void record_failure(struct download *download, const char *why)
{
    if (!download->has_failed) {
        download->has_failed = true;
        snprintf(download->why.text, sizeof(download->why.text), "%s", why);
    }
}

/* Ends the progress display. It must precede any other output to the terminal. */
static void end_progress(struct download *download)
{
    if (download->progress_end != NULL) {
        download->progress_end(download);
    }
}

/* Stops the stream, and schedules done(); during a write, on_batch_written() calls this again. done() is deferred
 * because the client may still be using the stream. */
static void begin_finish(struct download *download)
{
    client_stream_cancel(&download->stream);
    timer_stop(download->loop, &download->silence);
    download->is_ending = true;
    if (!download->is_writing) {
        loop_task_add(download->loop, LOOP_STEP, &download->end);
    }
}

static uint64_t silence_limit_ns(const struct download *download)
{
    return download->digest.size > 0 && download->silence_ns < DOWNLOAD_SILENCE_NS
               ? DOWNLOAD_SILENCE_NS
               : download->silence_ns;
}

/* Restarts the timer that fails the download if the member sends nothing. */
static void restart_silence_timer(struct download *download)
{
    if (download->silence_ns != 0) {
        timer_start(download->loop, &download->silence,
                    loop_now(download->loop) + silence_limit_ns(download));
    }
}

static void on_silence(struct timer *timer)
{
    struct download *download = CONTAINER_OF(timer, struct download, silence);
    struct errbuf why;
    if (download->is_writing) {
        return; /* Our own disk may have paused the stream. The end of each write restarts the timer. */
    }
    errf(&why, ERR_IO, "%s has sent no snapshot data for %llu s; check that member's disk",
         client_endpoint_text(download->client, download->next_endpoint - 1),
         (unsigned long long)(silence_limit_ns(download) / NS_PER_SEC));
    record_failure(download, why.text);
    begin_finish(download);
}

/* Passes the received bytes to the writer thread, if it is idle. */
static void submit_batch(struct download *download)
{
    if (!download->is_writing && !download->has_failed && download->received.len > 0) {
        struct buf recycled = download->batch;
        download->batch = download->received;
        download->received = recycled;
        buf_reset(&download->received);
        download->is_writing = true;
        executor_submit(download->writer, &download->job);
    }
}

/* Runs on the writer thread. */
static void write_batch(struct job *job)
{
    struct download *download = CONTAINER_OF(job, struct download, job);
    download->write_err = file_pwrite(download->file, download->batch.data, download->batch.len,
                                      download->written, &download->write_why);
    download->written += download->batch.len;
}

static void on_batch_written(struct job *job)
{
    struct download *download = CONTAINER_OF(job, struct download, job);
    download->is_writing = false;
    if (download->writer == NULL) {
        return; /* canceled */
    }
    if (download->write_err != ERR_OK) {
        record_failure(download, download->write_why.text);
    }
    submit_batch(download);
    if (download->has_failed || download->is_ending) {
        begin_finish(download);
    } else {
        restart_silence_timer(download);
        client_stream_pause(&download->stream, false);
    }
}

static void append_bytes(struct download *download, struct slice bytes)
{
    if (download->digest.size == 0) {
        download->first_byte = loop_now(download->loop);
    }
    snapshot_digest_add(&download->digest, bytes);
    buf_append_slice(&download->received, bytes);
    submit_batch(download);
    if (download->received.len >= RECEIVED_BYTES_MAX) {
        client_stream_pause(&download->stream, true);
    }
}

static void on_message(struct client_stream *stream, struct slice bytes)
{
    struct download *download = CONTAINER_OF(stream, struct download, stream);
    struct arena arena;
    struct errbuf why = {{0}};
    void *decoded = NULL;
    arena_init(&arena);
    if (pb_decode(&arena, &etcdserverpb__snapshot_response__descriptor, bytes, &decoded, &why) ==
        ERR_OK) {
        const Etcdserverpb__SnapshotResponse *part = decoded;
        append_bytes(download, slice_of(part->blob.data, part->blob.len));
        if (download->progress != NULL) {
            download->progress(download, download->digest.size,
                               download->digest.size + part->remaining_bytes);
        }
        if (download->version[0] == '\0') {
            snprintf(download->version, sizeof(download->version), "%s", part->version);
        }
    } else {
        record_failure(download, why.text);
        begin_finish(download);
    }
    arena_fini(&arena);
}

/* Verifies the SHA-256 digest at the end of the snapshot. */
static void check_digest(struct download *download)
{
    struct errbuf why = {{0}};
    if (!snapshot_digest_is_present(&download->digest)) {
        errf(&why, ERR_CORRUPT, "sha256 checksum not found [bytes: %llu]",
             (unsigned long long)download->digest.size);
        record_failure(download, why.text);
    } else if (!snapshot_digest_matches(&download->digest)) {
        record_failure(download, "the downloaded snapshot is corrupt: its sha256 does not match");
    }
}

static void on_end(struct client_stream *stream, const struct client_result *result)
{
    struct download *download = CONTAINER_OF(stream, struct download, stream);
    if (result->status == GRPC_UNAVAILABLE && download->digest.size == 0 && download->retries > 0) {
        download->retries--;
        timer_stop(download->loop, &download->silence);
        LOG_WARN(download->log, "retrying the snapshot request", log_error(result->error));
        timer_start(download->loop, &download->retry, loop_now(download->loop) + RETRY_NS);
        return;
    }
    end_progress(download);
    if (result->status != GRPC_OK) {
        record_failure(download, result->error);
    } else {
        LOG_INFO(download->log, "completed snapshot read; closing");
        check_digest(download);
    }
    begin_finish(download);
}

static void on_opened(struct client_stream *stream)
{
    struct download *download = CONTAINER_OF(stream, struct download, stream);
    download->next_endpoint = stream->rotation.next;
    restart_silence_timer(download);
    LOG_INFO(download->log, "opened snapshot stream; downloading");
}

static const struct client_stream_handler download_handler = {
    .opened = on_opened, .message = on_message, .end = on_end};

static void release(struct download *download)
{
    executor_close(&download->writer);
    buf_fini(&download->received);
    buf_fini(&download->batch);
    snapshot_digest_fini(&download->digest);
    end_progress(download);
}

static void on_finished(struct task *task)
{
    struct download *download = CONTAINER_OF(task, struct download, end);
    release(download);
    download->done(download);
}

static void open_stream(struct timer *retry)
{
    struct download *download = CONTAINER_OF(retry, struct download, retry);
    client_stream_open(download->client, &download->stream);
    client_stream_send(&download->stream, SLICE_EMPTY); /* a SnapshotRequest has no fields */
    client_stream_close_send(&download->stream);
}

void download_start(struct download *download)
{
    snapshot_digest_init(&download->digest);
    download->writer = env_executor_new(download->env, "download", 1);
    download->job = (struct job){.run = write_batch, .done = on_batch_written};
    task_init(&download->end, on_finished);
    timer_init(&download->retry, open_stream);
    timer_init(&download->silence, on_silence);
    download->stream = (struct client_stream){.path = method_path(METHOD_SNAPSHOT),
                                              .handler = &download_handler,
                                              .deadline = download->deadline,
                                              .rotation = {.next = download->next_endpoint}};
    open_stream(&download->retry);
}

void download_cancel(struct download *download)
{
    if (download->digest.sha != NULL) { /* started, and not released yet */
        client_stream_cancel(&download->stream);
        loop_task_remove(&download->end);
        timer_stop(download->loop, &download->retry);
        timer_stop(download->loop, &download->silence);
        release(download);
    }
}
