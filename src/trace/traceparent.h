/* The `traceparent` header of W3C Trace Context, with which a caller names its trace and span.
 *
 *   00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01     version, trace ID, span ID, flags
 *
 * Threads: pure functions. */
#ifndef TRACE_TRACEPARENT_H
#define TRACE_TRACEPARENT_H

#include "base/bytes.h"

#define TRACE_ID_LEN 16

enum trace_flags {
    TRACE_SAMPLED = 1 << 0,
    TRACE_RANDOM_ID = 1 << 1,
};

struct traceparent {
    uint8_t trace_id[TRACE_ID_LEN];
    uint64_t span_id; /* The ID's eight bytes in big-endian order; it is never 0. */
    uint8_t flags;    /* enum trace_flags */
};

/* Returns false for a malformed header, which the specification requires a server to ignore. */
bool traceparent_parse(struct slice text, struct traceparent *out);

#endif
