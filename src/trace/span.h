/* Spans, and their encoding as messages of OTLP, the OpenTelemetry protocol.
 *
 * Ownership: a span borrows its texts and attributes.
 * Threads:   pure functions. */
#ifndef TRACE_SPAN_H
#define TRACE_SPAN_H

#include "env/env.h"
#include "trace/traceparent.h"

/* A longer text is truncated and ends with "...", so that a huge key cannot fill the export queue. */
#define SPAN_TEXT_MAX 1024

/* This state is shared by all spans that one call adds to a trace. */
struct trace {
    uint8_t id[TRACE_ID_LEN];
    uint8_t flags;      /* enum trace_flags */
    uint64_t caller_id; /* The caller's span, or 0 if the trace starts here. */
    struct slice state; /* The caller's `tracestate`, which may be empty. */
    /* Wall time minus monotonic time, modulo 2^64. It is read once, so that a step of the wall clock
     * cannot move a span out of its parent. */
    uint64_t clock_offset_ns;
};

enum span_value {
    SPAN_VALUE_TEXT,
    SPAN_VALUE_BOOL,
    SPAN_VALUE_INT,
};

struct span_attribute {
    const char *name;
    enum span_value type;
    struct slice text; /* Any bytes are allowed: those that are not UTF-8 are exported as \xNN. */
    int64_t number;
};

struct span {
    const char *name;
    uint64_t id;
    uint64_t parent_id; /* A root span has 0. */
    bool is_server;     /* The kind is SERVER instead of INTERNAL. */
    mono_ns start;
    mono_ns end;
    const struct span_attribute *attributes;
    size_t attribute_count;
    const char *error; /* The status is ERROR with this message, or unset if it is NULL. */
};

static inline struct span_attribute span_text(const char *name, struct slice text)
{
    return (struct span_attribute){.name = name, .type = SPAN_VALUE_TEXT, .text = text};
}
static inline struct span_attribute span_bool(const char *name, bool value)
{
    return (struct span_attribute){.name = name, .type = SPAN_VALUE_BOOL, .number = value};
}
static inline struct span_attribute span_int(const char *name, int64_t value)
{
    return (struct span_attribute){.name = name, .type = SPAN_VALUE_INT, .number = value};
}

/* Appends the span as one element of ScopeSpans.spans. */
void span_encode(const struct trace *trace, const struct span *span, struct buf *out);
/* Appends an ExportTraceServiceRequest. `spans` is the output of any number of span_encode() calls. */
void span_encode_request(const struct span_attribute *resource, size_t resource_count,
                         struct slice spans, struct buf *out);
/* Returns how many spans an ExportTraceServiceResponse reports as rejected, and in *why_out the
 * collector's reason, which points into `response`. A malformed response rejects all: UINT64_MAX. */
uint64_t span_decode_rejected(struct slice response, struct slice *why_out);

#endif
