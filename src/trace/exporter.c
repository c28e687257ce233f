/* All sending starts in send_next_batch(), a timer's callback, because a gRPC connection cannot be
 * replaced from one of its own callbacks.
 *
 * Invariants:
 * 1. `queued_bytes` is the sum over `batches` and `in_flight`, and at most EXPORTER_QUEUE_BYTES.
 * 2. Each added span is queued, in flight, or counted in exactly one of exported, dropped_full and dropped_failed. */
#include "trace/exporter.h"

#include "base/mem.h"
#include "base/text/url.h"
#include "net/client/grpc_client.h"
#include "trace/span.h"

#define EXPORT_PATH "/opentelemetry.proto.collector.trace.v1.TraceService/Export"
/* A response is a count and a message; a larger one fails its batch. */
#define RESPONSE_BYTES_MAX (64 * 1024)

struct batch {
    struct list link;
    struct buf spans;
    uint64_t span_count;
};

struct exporter {
    struct exporter_options options;
    char *host;
    char *port;
    struct grpc_conn *conn;
    bool must_reconnect; /* Open a new connection for the next batch. */

    struct list batches; /* The oldest batch is first, and the last one takes new spans. */
    struct batch *in_flight;
    size_t queued_bytes;
    struct timer send_timer;
    mono_ns backoff_until; /* After a failed export, a full batch waits until then. */

    bool is_stopping;
    struct timer stop_timer;    /* ends a stop: at its deadline, or when the queue is empty */
    void (*stopped)(void *ctx); /* the callback of exporter_stop(), until it has been called */
    void *stopped_ctx;

    struct metric *exported;
    struct metric *dropped_full;
    struct metric *dropped_failed;
    struct metric *queue_gauge;
    mono_ns next_log_at;
};

/* ---- the queue ------------------------------------------------------------------------------- */

static void count_dropped(struct exporter *exporter, struct metric *counter, uint64_t count,
                          struct slice why)
{
    mono_ns now = loop_now(exporter->options.loop);
    metric_add(counter, (double)count);
    if (now >= exporter->next_log_at) {
        double total = exporter->dropped_full->value + exporter->dropped_failed->value;
        exporter->next_log_at = now + EXPORTER_LOG_INTERVAL_NS;
        LOG_WARN(exporter->options.log, "dropped trace spans; check the OpenTelemetry collector",
                 log_str("address", exporter->options.address),
                 log_u64("dropped-total", (uint64_t)total), log_slice("error", why));
    }
}

static void set_queued_bytes(struct exporter *exporter, size_t bytes)
{
    ASSERT(bytes <= EXPORTER_QUEUE_BYTES);
    exporter->queued_bytes = bytes;
    metric_set(exporter->queue_gauge, (double)bytes);
}

static void batch_release(struct exporter *exporter, struct batch *batch)
{
    set_queued_bytes(exporter, exporter->queued_bytes - batch->spans.len);
    buf_fini(&batch->spans);
    mem_free(batch);
}

/* Closes the connection, empties the queue, and returns the number of spans that it had. */
static uint64_t discard_batches(struct exporter *exporter)
{
    uint64_t count = 0;
    timer_stop(exporter->options.loop, &exporter->send_timer);
    grpc_conn_close(&exporter->conn);
    if (exporter->in_flight != NULL) {
        list_add_head(&exporter->batches, &exporter->in_flight->link);
        exporter->in_flight = NULL;
    }
    for (struct list *link = list_pop(&exporter->batches); link != NULL;
         link = list_pop(&exporter->batches)) {
        struct batch *batch = CONTAINER_OF(link, struct batch, link);
        count += batch->span_count;
        batch_release(exporter, batch);
    }
    return count;
}

/* ---- sending --------------------------------------------------------------------------------- */

/* Sets the timer for the next export, unless one is in flight: immediately during a stop, after any backoff if a
 * batch is full, and otherwise after EXPORTER_DELAY_NS. During a stop, an empty queue completes the stop. */
static void schedule_export(struct exporter *exporter)
{
    struct loop *loop = exporter->options.loop;
    mono_ns now = loop_now(loop);
    if (exporter->in_flight != NULL) {
        return;
    }
    if (list_empty(&exporter->batches)) {
        if (exporter->stopped != NULL) {
            timer_start(loop, &exporter->stop_timer, now);
        }
        return;
    }
    /* More than one batch. */
    bool has_full_batch = exporter->batches.next != exporter->batches.prev;
    mono_ns due = now + EXPORTER_DELAY_NS;
    if (exporter->is_stopping) {
        due = now;
    } else if (has_full_batch) {
        due = MAX(exporter->backoff_until, now);
    }
    if (!timer_running(&exporter->send_timer) || due < exporter->send_timer.deadline) {
        timer_start(loop, &exporter->send_timer, due);
    }
}

static void on_export_done(const struct grpc_result *result, struct slice response, void *ctx)
{
    struct exporter *exporter = ctx;
    struct batch *batch = exporter->in_flight;
    uint64_t dropped = batch->span_count;
    struct buf why = {0};
    if (result->status == GRPC_OK) {
        struct slice reason;
        uint64_t rejected = span_decode_rejected(response, &reason);
        dropped = MIN(rejected, dropped);
        buf_append(&why, reason.data, MIN(reason.len, SPAN_TEXT_MAX));
    } else {
        buf_printf(&why, "%s: %.*s", grpc_status_name(result->status), SPAN_TEXT_MAX,
                   result->message);
        exporter->backoff_until = loop_now(exporter->options.loop) + EXPORTER_DELAY_NS;
        /* Resolve the name again, because the collector may have moved to another host. */
        exporter->must_reconnect = true;
    }
    metric_add(exporter->exported, (double)(batch->span_count - dropped));
    if (dropped > 0) {
        count_dropped(exporter, exporter->dropped_failed, dropped, buf_slice(&why));
    }
    buf_fini(&why);
    exporter->in_flight = NULL;
    batch_release(exporter, batch);
    schedule_export(exporter);
}

/* Called when the collector announces that it will close the connection. */
static void on_collector_draining(struct grpc_conn *, enum grpc_drain, void *ctx)
{
    struct exporter *exporter = ctx;
    exporter->must_reconnect = true;
}

static void connect_to_collector(struct exporter *exporter)
{
    const struct grpc_conn_options options = {
        .host = exporter->host,
        .port = exporter->port,
        .authority = strcmp(exporter->port, "unix") == 0 ? "localhost" : NULL,
        .message_max = RESPONSE_BYTES_MAX,
        .on_draining = on_collector_draining,
        .ctx = exporter,
    };
    grpc_conn_close(&exporter->conn);
    exporter->conn = grpc_conn_open(exporter->options.env, exporter->options.loop, &options);
    exporter->must_reconnect = false;
}

static void send_next_batch(struct timer *timer)
{
    struct exporter *exporter = CONTAINER_OF(timer, struct exporter, send_timer);
    const struct exporter_options *options = &exporter->options;
    ASSERT(exporter->in_flight == NULL);
    ASSERT(!list_empty(&exporter->batches));
    if (exporter->conn == NULL || exporter->must_reconnect || grpc_conn_is_lost(exporter->conn)) {
        connect_to_collector(exporter);
    }
    struct span_attribute resource[2] = {
        span_text("service.name", slice_str(options->service_name))};
    size_t count = 1;
    if (options->instance_id != NULL && options->instance_id[0] != '\0') {
        resource[count++] = span_text("service.instance.id", slice_str(options->instance_id));
    }
    struct buf request = {0};
    exporter->in_flight = CONTAINER_OF(list_pop(&exporter->batches), struct batch, link);
    span_encode_request(resource, count, buf_slice(&exporter->in_flight->spans), &request);
    grpc_unary(exporter->conn, EXPORT_PATH, buf_slice(&request), NULL, 0,
               loop_now(options->loop) + EXPORTER_TIMEOUT_NS, on_export_done, exporter);
    buf_fini(&request);
}

/* ---- life cycle ------------------------------------------------------------------------------ */

static void finish_stop(struct timer *timer)
{
    struct exporter *exporter = CONTAINER_OF(timer, struct exporter, stop_timer);
    void (*stopped)(void *ctx) = exporter->stopped;
    uint64_t count = discard_batches(exporter);
    if (count > 0) {
        count_dropped(exporter, exporter->dropped_failed, count,
                      SLICE("the collector did not respond before shutdown"));
    }
    exporter->stopped = NULL;
    stopped(exporter->stopped_ctx);
}

/* Splits a gRPC target into host and port. For a Unix socket, the port is "unix". Compatibility: as with grpc-go, a
 * target without a port has port 443, and a target that cannot be reached or resolved fails the exports instead of
 * the member's start. */
static void parse_target(struct exporter *exporter, struct slice target)
{
    struct slice host = target;
    struct slice port = SLICE("443");
    if (slice_starts(target, SLICE("unix:"))) {
        host = slice_skip(target, strlen("unix:"));
        host = slice_starts(host, SLICE("//")) ? slice_skip(host, 2) : host;
        port = SLICE("unix");
    } else {
        static const char *const schemes[] = {"dns:///", "passthrough:///"};
        for (size_t i = 0; i < ARRAY_LEN(schemes); i++) {
            if (slice_starts(target, slice_str(schemes[i]))) {
                target = slice_skip(target, strlen(schemes[i]));
            }
        }
        struct errbuf why;
        if (host_port_split(target, &host, &port, &why) != ERR_OK) {
            host = target;
            port = SLICE("443");
        }
        host = host.len == 0 ? SLICE("localhost") : host;
    }
    exporter->host = mem_printf("%.*s", (int)host.len, (const char *)host.data);
    exporter->port = mem_printf("%.*s", (int)port.len, (const char *)port.data);
}

struct exporter *exporter_new(const struct exporter_options *options)
{
    static const char dropped[] = "etcdc_tracing_spans_dropped_total";
    static const char dropped_help[] = "Sampled spans that the collector has not accepted.";
    struct metrics *metrics = options->metrics;
    struct exporter *exporter = NEW(struct exporter);
    exporter->options = *options;
    parse_target(exporter, slice_str(options->address));
    list_init(&exporter->batches);
    timer_init(&exporter->send_timer, send_next_batch);
    timer_init(&exporter->stop_timer, finish_stop);
    exporter->exported = metrics_counter(metrics, "etcdc_tracing_spans_exported_total",
                                         "Spans that the collector has accepted.", "");
    exporter->dropped_full =
        metrics_counter(metrics, dropped, dropped_help, "reason=\"queue_full\"");
    exporter->dropped_failed =
        metrics_counter(metrics, dropped, dropped_help, "reason=\"export_failed\"");
    exporter->queue_gauge = metrics_gauge(metrics, "etcdc_tracing_queue_bytes",
                                          "Size of the spans that are queued or in flight.", "");
    return exporter;
}

void exporter_stop(struct exporter *exporter, void (*done)(void *ctx), void *ctx)
{
    struct loop *loop = exporter->options.loop;
    ASSERT(!exporter->is_stopping);
    exporter->is_stopping = true;
    exporter->stopped = done;
    exporter->stopped_ctx = ctx;
    timer_start(loop, &exporter->stop_timer, loop_now(loop) + EXPORTER_STOP_NS);
    schedule_export(exporter);
}

void exporter_free(struct exporter **exporter_ptr)
{
    struct exporter *exporter = *exporter_ptr;
    if (exporter == NULL) {
        return;
    }
    (void)discard_batches(exporter);
    timer_stop(exporter->options.loop, &exporter->stop_timer);
    mem_free(exporter->host);
    mem_free(exporter->port);
    mem_free(exporter);
    *exporter_ptr = NULL;
}

void exporter_add(struct exporter *exporter, struct slice span)
{
    if (span.len > EXPORTER_QUEUE_BYTES - exporter->queued_bytes) {
        count_dropped(exporter, exporter->dropped_full, 1, SLICE("the export queue is full"));
        return;
    }
    struct batch *batch = list_empty(&exporter->batches)
                              ? NULL
                              : CONTAINER_OF(exporter->batches.prev, struct batch, link);
    if (batch == NULL || batch->spans.len + span.len > EXPORTER_BATCH_BYTES) {
        batch = NEW(struct batch);
        list_add_tail(&exporter->batches, &batch->link);
        schedule_export(exporter);
    }
    buf_append_slice(&batch->spans, span);
    batch->span_count++;
    set_queued_bytes(exporter, exporter->queued_bytes + span.len);
}
