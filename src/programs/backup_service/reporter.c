#include "programs/backup_service/reporter.h"

#include "backup/store.h"
#include "base/metrics.h"
#include "base/text/url.h"
#include "net/server/http.h"

#include <math.h>

struct reporter {
    struct backup *backup;
    struct timer write;
    struct job job;
    struct buf text;    /* the JSON that the job writes */
    struct buf written; /* the current content of the file */
    struct errbuf why;  /* of the job; "": it succeeded */
    bool is_writing;
    bool is_write_pending; /* another write is due after the current one */
    struct metrics *metrics;
    struct metric *covered;
    struct metric *revision;
    struct metric *snapshot;
    struct metric *unsent;
    struct metric *hook_failures;
    struct metric *timelines;
    struct metric *deleted;
    struct metric *size;
    struct metric *capacity;
    struct metric *needed;
    struct metric *full_in;
    struct metric *announced;
    struct metric *timeline;    /* This is NULL until the directory has a timeline. */
    struct metric *uploaded;    /* NULL without --exec */
    struct http_server *server; /* for --listen-metrics; else NULL */
};

/* ---- status.json ----------------------------------------------------------------------------- */

static void run_write(struct job *job)
{
    struct reporter *reporter = CONTAINER_OF(job, struct reporter, job);
    struct buf path = {0};
    buf_printf(&path, "%s/" BACKUP_STATUS_NAME, reporter->backup->options.path);
    reporter->why.text[0] = '\0';
    if (backup_store(reporter->backup->env->disk, buf_cstr(&path), buf_slice(&reporter->text),
                     &reporter->why) != ERR_OK) {
        buf_reset(&reporter->text);
    }
    buf_fini(&path);
}

/* The job empties `text` after a failure, so that the next write is not skipped as unchanged. */
static void on_written(struct job *job)
{
    struct reporter *reporter = CONTAINER_OF(job, struct reporter, job);
    reporter->is_writing = false;
    backup__set_trouble(reporter->backup, TROUBLE_STATUS,
                        reporter->text.len > 0 ? NULL : reporter->why.text);
    buf_reset(&reporter->written);
    buf_append_slice(&reporter->written, buf_slice(&reporter->text));
    if (reporter->is_write_pending) {
        reporter_write(reporter);
    }
}

/* Updates status->uploaded, the point up to which the off-site copy has all writes. It equals status->covered if the
 * newest snapshot and all covered changes are uploaded, and otherwise the end of the uploaded files. */
static void update_uploaded(struct backup_status *status)
{
    const struct backup_file snapshot = {.timeline = status->timeline,
                                         .is_snapshot = true,
                                         .after = status->snapshot.revision,
                                         .last = status->snapshot.revision,
                                         .ms = status->snapshot.ms};
    struct changefile_point uploaded_end = uploads_reach(&status->uploads, status->timeline);
    if (status->covered.ms != 0 && uploaded_end.revision >= status->covered.revision &&
        uploads_has(&status->uploads, &snapshot)) {
        status->uploaded = status->covered;
    } else if (uploaded_end.revision > status->uploaded.revision) {
        status->uploaded = uploaded_end;
    }
}

static void format_status(struct backup *backup, struct buf *out)
{
    struct backup_status *status = &backup->status;
    update_uploaded(status);
    status->trouble_count = 0;
    for (size_t i = 0; i < TROUBLE_COUNT; i++) {
        if (backup->troubles[i] != NULL) {
            status->troubles[status->trouble_count++] = backup->troubles[i];
        }
    }
    backup_status_write(status, out);
}

void reporter_write(struct reporter *reporter)
{
    struct backup *backup = reporter->backup;
    struct buf text = {0};
    reporter->is_write_pending = reporter->is_writing;
    if (reporter->is_writing || backup->changes_executor == NULL) {
        return;
    }
    format_status(backup, &text);
    if (!slice_eq(buf_slice(&text), buf_slice(&reporter->written))) {
        buf_reset(&reporter->text);
        buf_append_slice(&reporter->text, buf_slice(&text));
        reporter->is_writing = true;
        executor_submit(backup->changes_executor, &reporter->job);
    }
    buf_fini(&text);
}

bool reporter_is_idle(const struct reporter *reporter)
{
    return !reporter->is_writing;
}

static void on_write_timer(struct timer *timer)
{
    struct reporter *reporter = CONTAINER_OF(timer, struct reporter, write);
    struct loop *loop = reporter->backup->loop;
    reporter_write(reporter);
    timer_start(loop, timer, loop_now(loop) + BACKUP_SLOW_POLLS * reporter->backup->poll_ns);
}

/* ---- metrics --------------------------------------------------------------------------------- */

static void collect_space(struct reporter *reporter, const struct backup_space *space)
{
    bool is_filling = space->size != 0 && space->full_in_ms != INT64_MAX;
    metric_set(reporter->size, (double)space->size);
    metric_set(reporter->capacity, (double)space->capacity);
    metric_set(reporter->needed, space->needed == UINT64_MAX ? HUGE_VAL : (double)space->needed);
    metric_set(reporter->announced, (double)reporter->backup->points_announced);
    metric_set(reporter->full_in, is_filling ? (double)space->full_in_ms / 1000 : HUGE_VAL);
}

static void make_space_metrics(struct reporter *reporter, struct metrics *metrics)
{
    reporter->size =
        metrics_gauge(metrics, "etcdc_backup_size_bytes", "Size of the backup's files.", "");
    reporter->capacity = metrics_gauge(metrics, "etcdc_backup_capacity_bytes",
                                       "Size that the volume and --max-size allow the backup.", "");
    reporter->needed = metrics_gauge(metrics, "etcdc_backup_needed_bytes",
                                     "Estimated size that the retention needs.", "");
    reporter->announced = metrics_gauge(
        metrics, "etcdc_backup_announced_points",
        "Number of daily snapshots that are announced for deletion for lack of space.", "");
    reporter->full_in = metrics_gauge(
        metrics, "etcdc_backup_full_in_seconds",
        "Estimated time until the next snapshot has no room; +Inf if that is not expected.", "");
}

static void collect(void *ctx)
{
    struct reporter *reporter = ctx;
    struct backup_status *status = &reporter->backup->status;
    if (reporter->uploaded != NULL) {
        update_uploaded(status);
        metric_set(reporter->uploaded, (double)status->uploaded.ms / 1000);
    }
    /* Register the gauge only once a timeline exists, so that the first one does not look like a change from 0.
     * Unlike the counter of timelines, its value survives a restart. */
    if (reporter->timeline == NULL && (status->timeline != 0 || status->cluster_id != 0)) {
        reporter->timeline =
            metrics_gauge(reporter->metrics, "etcdc_backup_timeline_time_seconds",
                          "Timestamp in the ID of the current timeline, in Unix seconds.", "");
    }
    if (reporter->timeline != NULL) {
        metric_set(reporter->timeline, (double)backup_timeline_ms(status->timeline) / 1000);
    }
    collect_space(reporter, &status->space);
    metric_set(reporter->timelines, (double)reporter->backup->timelines_started);
    metric_set(reporter->deleted, (double)reporter->backup->files_deleted);
    metric_set(reporter->covered, (double)status->covered.ms / 1000);
    metric_set(reporter->revision, (double)status->covered.revision);
    metric_set(reporter->snapshot, (double)status->snapshot.ms / 1000);
    metric_set(reporter->unsent, (double)status->unsent);
    metric_set(reporter->hook_failures, (double)reporter->backup->hook_failures);
}

static void make_metrics(struct reporter *reporter)
{
    struct metrics *metrics = metrics_new();
    reporter->metrics = metrics;
    reporter->covered =
        metrics_gauge(metrics, "etcdc_backup_covered_time_seconds",
                      "Time up to which the backup contains all writes, in Unix seconds.", "");
    reporter->revision =
        metrics_gauge(metrics, "etcdc_backup_covered_revision",
                      "Cluster revision up to which the backup contains all writes.", "");
    reporter->snapshot = metrics_gauge(metrics, "etcdc_backup_snapshot_time_seconds",
                                       "Time of the newest snapshot, in Unix seconds.", "");
    reporter->unsent = metrics_gauge(metrics, "etcdc_backup_unsent_files",
                                     "Number of files waiting for the --exec command.", "");
    reporter->hook_failures =
        metrics_counter(metrics, "etcdc_backup_exec_failures_total",
                        "Total number of failures of the --exec command.", "");
    reporter->deleted = metrics_counter(
        metrics, "etcdc_backup_deleted_files_total",
        "Backup files deleted by retention, for lack of space, or by --delete-sent.", "");
    reporter->timelines = metrics_counter(metrics, "etcdc_backup_timelines_started_total",
                                          "New timelines, started because the cluster did not "
                                          "provably continue the recorded history.",
                                          "");
    if (reporter->backup->status.has_hook) {
        reporter->uploaded = metrics_gauge(
            metrics, "etcdc_backup_uploaded_time_seconds",
            "The off-site copy has all writes up to this time, in seconds since 1970.", "");
    }
    make_space_metrics(reporter, metrics);
    metrics_on_collect(metrics, collect, reporter);
}

static void on_request(struct http_request *request, void *ctx)
{
    struct reporter *reporter = ctx;
    static const char type[] = "text/plain; version=0.0.4; charset=utf-8";
    const struct http_field field = {SLICE("Content-Type"), slice_str(type)};
    struct buf text = {0};
    if (!slice_eq_str(http_path(request), "/metrics")) {
        http_reply_error(request, 404, "404 page not found");
        return;
    }
    metrics_write(reporter->metrics, &text);
    http_reply(request, 200, &field, 1, buf_slice(&text));
    buf_fini(&text);
}

FALLIBLE reporter_listen(struct reporter *reporter, const char *address, struct errbuf *why)
{
    struct backup *backup = reporter->backup;
    const struct http_options options = {
        .grpc_off = true, .on_request = on_request, .ctx = reporter};
    struct slice host;
    struct slice port;
    TRY(host_port_split(slice_str(address), &host, &port, why));
    reporter->server = http_server_new(backup->env, backup->loop, &options);
    return http_server_listen(
        reporter->server, arena_strndup(&backup->arena, (const char *)host.data, host.len),
        arena_strndup(&backup->arena, (const char *)port.data, port.len), NULL, why);
}

/* ---- life cycle ------------------------------------------------------------------------------ */

struct reporter *reporter_new(struct backup *backup)
{
    struct reporter *reporter = NEW(struct reporter);
    reporter->backup = backup;
    reporter->job = (struct job){.run = run_write, .done = on_written};
    make_metrics(reporter);
    timer_init(&reporter->write, on_write_timer);
    timer_start(backup->loop, &reporter->write, loop_now(backup->loop));
    return reporter;
}

void reporter_free(struct reporter **out)
{
    struct reporter *reporter = *out;
    if (reporter == NULL) {
        return;
    }
    ASSERT(!reporter->is_writing);
    http_server_free(&reporter->server);
    metrics_free(&reporter->metrics);
    timer_stop(reporter->backup->loop, &reporter->write);
    buf_fini(&reporter->text);
    buf_fini(&reporter->written);
    mem_free(reporter);
    *out = NULL;
}
