#include "trace/tracer.h"

#include "base/mem.h"

/* W3C Trace Context, section 3.3.1.5, requires this much to be propagated. A longer `tracestate` is
 * omitted, because each span repeats it. */
#define TRACESTATE_MAX 512

struct tracer {
    struct env *env;
    struct exporter *exporter;
    uint32_t rate_per_million;
    struct buf encoded; /* This buffer is reused for each span. */
    /* Random numbers are fetched in bulk, because each env_random() is a system call. */
    uint64_t random[64];
    size_t random_left;
};

static uint64_t next_random(struct tracer *tracer)
{
    if (tracer->random_left == 0) {
        env_random(tracer->env, tracer->random, sizeof(tracer->random));
        tracer->random_left = ARRAY_LEN(tracer->random);
    }
    return tracer->random[--tracer->random_left];
}

/* Decides whether to sample a call that has no parent trace, and if so generates its trace ID. Compatibility: like
 * OpenTelemetry's TraceIDRatioBased sampler, this one compares the ID's second half with a bound, so a later sampler
 * with the same ratio keeps the same traces. */
static bool sample_new_trace(struct tracer *tracer, uint8_t id_out[TRACE_ID_LEN])
{
    if (tracer->rate_per_million == 0) {
        return false;
    }
    uint64_t low = next_random(tracer);
    if (tracer->rate_per_million < TRACER_RATE_ALL &&
        low >= UINT64_MAX / TRACER_RATE_ALL * tracer->rate_per_million) {
        return false;
    }
    put_be64(id_out, tracer_span_id(tracer));
    put_be64(id_out + 8, low);
    return true;
}

struct tracer *tracer_new(const struct exporter_options *options, uint32_t rate_per_million)
{
    ASSERT(rate_per_million <= TRACER_RATE_ALL);
    struct tracer *tracer = NEW(struct tracer);
    tracer->env = options->env;
    tracer->exporter = exporter_new(options);
    tracer->rate_per_million = rate_per_million;
    return tracer;
}

void tracer_stop(struct tracer *tracer, void (*done)(void *ctx), void *ctx)
{
    exporter_stop(tracer->exporter, done, ctx);
}

void tracer_free(struct tracer **tracer)
{
    if (*tracer != NULL) {
        exporter_free(&(*tracer)->exporter);
        buf_fini(&(*tracer)->encoded);
        mem_free(*tracer);
        *tracer = NULL;
    }
}

bool tracer_sample(struct tracer *tracer, struct slice traceparent, struct slice tracestate,
                   struct trace *out)
{
    struct traceparent parent;
    struct trace trace = {.flags = TRACE_SAMPLED};
    if (traceparent_parse(traceparent, &parent)) {
        memcpy(trace.id, parent.trace_id, sizeof(trace.id));
        trace.flags = parent.flags;
        trace.caller_id = parent.span_id;
        trace.state = tracestate.len <= TRACESTATE_MAX ? tracestate : SLICE_EMPTY;
    } else if (!sample_new_trace(tracer, trace.id)) {
        return false;
    }
    if ((trace.flags & TRACE_SAMPLED) == 0) {
        return false;
    }
    trace.clock_offset_ns = (uint64_t)env_now_wall(tracer->env) - env_now_mono(tracer->env);
    *out = trace;
    return true;
}

uint64_t tracer_span_id(struct tracer *tracer)
{
    uint64_t id = 0;
    while (id == 0) {
        id = next_random(tracer);
    }
    return id;
}

void tracer_record(struct tracer *tracer, const struct trace *trace, const struct span *span)
{
    buf_reset(&tracer->encoded);
    span_encode(trace, span, &tracer->encoded);
    exporter_add(tracer->exporter, buf_slice(&tracer->encoded));
}
