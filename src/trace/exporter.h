/* The exporter queues encoded spans and sends them to a collector in batches, over OTLP/gRPC
 * without TLS.
 *
 * Ownership: the options' pointers are borrowed until exporter_free().
 * Threads:   loop thread only.
 * Failure:   a span that finds the queue full, or whose batch fails, is dropped and counted. A batch
 *            is sent once. Drops are logged at most once per EXPORTER_LOG_INTERVAL_NS. */
#ifndef TRACE_EXPORTER_H
#define TRACE_EXPORTER_H

#include "base/log.h"
#include "base/metrics.h"
#include "env/loop.h"

/* The queue, including the batch in flight, holds the spans of about 5,000 writes. */
#define EXPORTER_QUEUE_BYTES ((size_t)4 << 20)
/* One batch is in flight at a time, which allows 5 MB/s with a round trip of 100 ms. Collectors
 * accept messages of 4 MiB by default. */
#define EXPORTER_BATCH_BYTES ((size_t)512 << 10)
/* A batch that is not full waits this long for more spans. Any batch waits this long after a failure. */
#define EXPORTER_DELAY_NS NS_PER_SEC
/* An export fails after this time, which is the default of OpenTelemetry's SDKs. */
#define EXPORTER_TIMEOUT_NS (10 * NS_PER_SEC)
/* A shutdown waits this long for the last exports: five round trips of 100 ms. */
#define EXPORTER_STOP_NS (500 * NS_PER_MS)
#define EXPORTER_LOG_INTERVAL_NS (60 * NS_PER_SEC)

struct exporter;

struct exporter_options {
    struct env *env;
    struct loop *loop;
    struct metrics *metrics;
    const struct log *log;
    const char
        *address; /* A gRPC target: host:port, dns:///host:port, unix:path or unix:///path. */
    const char *service_name;
    const char *instance_id; /* NULL or "" omits the resource attribute. */
};

/* The exporter connects when it has its first batch. */
struct exporter *exporter_new(const struct exporter_options *options);
/* Sends what is queued, then calls done(ctx) from the loop, within EXPORTER_STOP_NS. */
void exporter_stop(struct exporter *exporter, void (*done)(void *ctx), void *ctx);
void exporter_free(struct exporter **exporter); /* It is safe on NULL, and without a stop. */

/* Queues a copy of the output of one span_encode() call. */
void exporter_add(struct exporter *exporter, struct slice span);

#endif
