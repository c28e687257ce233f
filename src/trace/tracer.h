/* The tracer decides which calls are traced, assigns IDs, and passes finished spans to the exporter.
 *
 * Sampling is parent-based, as upstream's: a valid `traceparent` decides by its sampled flag, even
 * at a rate of 0, and the rate applies to all other calls. Nothing is kept of a span before it ends.
 *
 * Ownership: the options' pointers are borrowed until tracer_free().
 * Threads:   loop thread only. */
#ifndef TRACE_TRACER_H
#define TRACE_TRACER_H

#include "trace/exporter.h"
#include "trace/span.h"

#define TRACER_RATE_ALL 1000000

struct tracer;

struct tracer *tracer_new(const struct exporter_options *options, uint32_t rate_per_million);
/* Exports the queued spans, then calls done(ctx) from the loop, within EXPORTER_STOP_NS. */
void tracer_stop(struct tracer *tracer, void (*done)(void *ctx), void *ctx);
void tracer_free(struct tracer **tracer); /* It is safe on NULL, and without a stop. */

/* Returns true if a call with these headers, which may be empty, is sampled. *out then continues the
 * caller's trace or starts one, and borrows `tracestate`. */
bool tracer_sample(struct tracer *tracer, struct slice traceparent, struct slice tracestate,
                   struct trace *out);
/* Returns a random span ID, which is never 0. */
uint64_t tracer_span_id(struct tracer *tracer);
/* Queues a finished span for export. */
void tracer_record(struct tracer *tracer, const struct trace *trace, const struct span *span);

#endif
