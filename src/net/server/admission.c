/* The bounds are either configured with --max-memory-bytes, or derived from the cgroup's limit (`is_derived`).
 * Derived bounds are more lenient, because they must not refuse a workload that fits.
 *
 * admission_hold() decides on a request that grows:
 * 1. Its size can demote its class: a vital request above VITAL_BYTES_MAX is a write, and any large one is bulk.
 * 2. It is refused if the bytes in flight would exceed the class's part of --max-request-bytes-in-flight.
 * 3. It skips the memory check if it is very small, or if little is in flight, provided that it was vital before
 *    step 1 or that the bounds are derived.
 * 4. It is refused if the estimated memory usage has reached the bound of its class. */
#include "net/server/admission.h"

#include "base/mem.h"

#include <inttypes.h>

/* Memory is measured again after this time, to include what other threads and libraries allocate. */
#define MEASURE_NS (10 * NS_PER_MS)
/* The memory of a request in flight, as a multiple of its size: one copy as a Raft entry, and one on its way to the
 * disk. */
#define REQUEST_COST 2
/* After a mem_trim(), the next one waits this many times as long as it took, so trimming takes at most 1 % of the
 * time. */
#define TRIM_PAUSE_FACTOR 100
#define TRIM_INTERVAL_MIN_NS (200 * NS_PER_MS)
/* Larger vital requests count as writes, so that many unfinished ones cannot exceed a limit. */
#define VITAL_BYTES_MAX ((uint64_t)8 * 1024)
/* A vital request of up to this size skips the memory check: it is no larger than its stream's state, and the number of
 * streams is limited. */
#define TINY_REQUEST_MAX ((uint64_t)1024)
/* Under derived bounds, any request passes while all in flight have at most this much. So a client that sends one request at
 * a time is served, whatever takes the memory. */
#define DERIVED_IN_FLIGHT_MIN ((uint64_t)2 << 20)
/* REQUEST_COST under derived bounds, which must not refuse what fits. Only the requests in the write path's bounded queues
 * have further copies: a burst of large puts takes about 1.5 times its size. */
#define DERIVED_REQUEST_COST 1
/* The limit of a cgroup can change while its processes run, as when a pod is resized. */
#define CGROUP_READ_NS (2 * NS_PER_SEC)
/* The minimum interval between two warnings about the same limit. */
#define LOG_INTERVAL_NS (10 * NS_PER_SEC)

enum limit {
    LIMIT_REQUESTS,
    LIMIT_MEMORY,
    LIMIT_COUNT,
};

struct admission {
    struct admission_options options;
    struct memory_bounds bounds;
    uint64_t held;      /* bytes of all requests in flight */
    uint64_t measured;  /* memory usage at the last measurement, in bytes */
    uint64_t allocated; /* mem_allocated() at the last measurement */
    uint64_t granted;   /* bytes allowed by admission_may_take() since the last measurement */
    uint64_t cgroup;    /* the cgroup's limit in bytes, if the bounds are derived */
    uint64_t stored;    /* see admission_set_stored() */
    mono_ns cgroup_read_at;
    mono_ns measured_at;                          /* 0: never */
    mono_ns next_trim_at;                         /* the earliest time for the next mem_trim() */
    mono_ns logged_at[LIMIT_COUNT];               /* 0: never */
    uint64_t unlogged[LIMIT_COUNT];               /* requests refused since the last warning */
    struct metric *refused_counters[LIMIT_COUNT]; /* NULL without metrics */
    struct metric *held_gauge;
    struct metric *memory_gauge;
};

/* ---- memory ---------------------------------------------------------------------------------- */

static bool has_memory_limit(const struct admission *admission)
{
    return admission->bounds.has_limit;
}

static void derive_bounds(struct admission *admission)
{
    admission->bounds = memory_bounds_derived(admission->cgroup, admission->stored);
    /* If the cgroup's limit was lifted, measuring continues, so that a new one is noticed. */
    admission->bounds.has_limit = true;
    admission->bounds.is_derived = true;
}

/* Measures the memory usage. Also rereads the cgroup's limit and trims the heap, when those are due. */
static void measure(struct admission *admission, mono_ns now)
{
    const struct admission_options *options = &admission->options;
    if (admission->bounds.is_derived && now - admission->cgroup_read_at >= CGROUP_READ_NS) {
        admission->cgroup = options->cgroup_memory();
        admission->cgroup_read_at = now;
        derive_bounds(admission);
    }
    admission->measured = options->memory();
    if (admission->measured >= admission->bounds.trim && now >= admission->next_trim_at) {
        uint64_t began = loop_turn_ns(options->loop);
        mem_trim();
        uint64_t pause_ns = (loop_turn_ns(options->loop) - began) * TRIM_PAUSE_FACTOR;
        admission->next_trim_at = now + MAX(pause_ns, TRIM_INTERVAL_MIN_NS);
        admission->measured = options->memory();
    }
    admission->measured_at = now;
    admission->allocated = mem_allocated();
    admission->granted = 0;
}

/* Returns the bytes that were allocated or granted since the last measurement. */
static uint64_t unmeasured(const struct admission *admission)
{
    return mem_allocated() - admission->allocated + admission->granted;
}

/* Estimates the memory usage, including what the requests in flight may still allocate. Measures again if the last
 * measurement is old, or much has been allocated since. */
static uint64_t estimate_memory(struct admission *admission)
{
    mono_ns now = loop_now(admission->options.loop);
    if (admission->measured_at == 0 || now - admission->measured_at >= MEASURE_NS ||
        unmeasured(admission) >= admission->bounds.measure) {
        measure(admission, now);
    }
    uint64_t cost = admission->bounds.is_derived ? DERIVED_REQUEST_COST : REQUEST_COST;
    return admission->measured + unmeasured(admission) + cost * admission->held;
}

/* ---- refusals -------------------------------------------------------------------------------- */

/* How much of --max-request-bytes-in-flight the class may use up. */
static uint64_t in_flight_limit(uint64_t limit, enum admission_class class)
{
    switch (class) {
    case ADMISSION_VITAL:
        return UINT64_MAX;
    case ADMISSION_WRITE:
        return limit;
    case ADMISSION_READ:
        return limit / 10 * 9;
    case ADMISSION_BULK:
        return limit / 10 * 8;
    }
    UNREACHABLE();
}

/* Counts a refusal, and logs a warning at most once per LOG_INTERVAL_NS. */
static void record_refusal(struct admission *admission, enum limit limit, uint64_t used,
                           uint64_t max)
{
    static const char *const messages[LIMIT_COUNT] = {
        [LIMIT_REQUESTS] = "rejecting requests: the in-flight request size limit is reached",
        [LIMIT_MEMORY] = "rejecting requests: memory usage is near the limit",
    };
    mono_ns now = loop_now(admission->options.loop);
    admission->unlogged[limit]++;
    if (admission->refused_counters[limit] != NULL) {
        metric_add(admission->refused_counters[limit], 1);
    }
    if (admission->logged_at[limit] != 0 && now - admission->logged_at[limit] < LOG_INTERVAL_NS) {
        return;
    }
    LOG_WARN(admission->options.log, messages[limit], log_u64("used-bytes", used),
             log_u64("limit-bytes", max), log_u64("refused", admission->unlogged[limit]));
    admission->logged_at[limit] = now;
    admission->unlogged[limit] = 0;
}

bool admission_is_short(struct admission *admission)
{
    return admission != NULL && has_memory_limit(admission) &&
           estimate_memory(admission) >= admission->bounds.read;
}

/* Records a refusal for lack of memory, and sets `why`. Always returns false. */
static bool refuse_memory(struct admission *admission, uint64_t used, uint64_t bound,
                          struct errbuf *why)
{
    bool is_derived = admission->bounds.is_derived;
    uint64_t max = is_derived ? admission->cgroup : admission->options.memory_max;
    record_refusal(admission, LIMIT_MEMORY, used, max);
    errf(why, ERR_TOO_LARGE,
         "etcdserver: memory is short: %" PRIu64
         " bytes are in use or reserved, and the limit for this type of request is %" PRIu64
         " (%s%" PRIu64 ")",
         used, bound, is_derived ? "the cgroup's memory limit is " : "--max-memory-bytes=", max);
    return false;
}

/* Returns true if the usage plus `bytes` is below `bound`; otherwise records a refusal. */
static bool check_below(struct admission *admission, uint64_t bound, uint64_t bytes,
                        struct errbuf *why)
{
    uint64_t used = estimate_memory(admission) + bytes;
    return used < bound || refuse_memory(admission, used, bound, why);
}

bool admission_has_memory(struct admission *admission, enum admission_class class,
                          struct errbuf *why)
{
    if (admission == NULL || !has_memory_limit(admission) || class == ADMISSION_VITAL) {
        return true;
    }
    const struct memory_bounds *bounds = &admission->bounds;
    return check_below(admission,
                       class == ADMISSION_WRITE  ? bounds->write
                       : class == ADMISSION_READ ? bounds->read
                                                 : bounds->bulk,
                       0, why);
}

bool admission_may_store(struct admission *admission, uint64_t stored, struct errbuf *why)
{
    return admission == NULL || stored < admission->bounds.stored ||
           refuse_memory(admission, stored, admission->bounds.stored, why);
}

void admission_set_stored(struct admission *admission, uint64_t stored)
{
    if (admission != NULL && admission->bounds.is_derived && stored != admission->stored) {
        admission->stored = stored;
        derive_bounds(admission);
    }
}

bool admission_may_take(struct admission *admission, uint64_t bytes, struct errbuf *why)
{
    if (admission == NULL || !has_memory_limit(admission) || bytes <= ADMISSION_ALWAYS_MAX) {
        return true;
    }
    if (!check_below(admission, admission->bounds.write, bytes, why)) {
        return false;
    }
    admission->granted += bytes;
    return true;
}

bool admission_may_keep(struct admission *admission, uint64_t bytes, struct errbuf *why)
{
    return bytes <= ADMISSION_ALWAYS_MAX || admission == NULL || !has_memory_limit(admission) ||
           estimate_memory(admission) < admission->bounds.write + bytes ||
           admission_has_memory(admission, ADMISSION_WRITE, why);
}

/* Steps 3 and 4 for a request that was vital. `class` is its class after step 1, and `held` includes the request. */
static bool has_memory_for_vital(struct admission *admission, enum admission_class class,
                                 uint64_t bytes, uint64_t held, struct errbuf *why)
{
    if (bytes <= TINY_REQUEST_MAX || held <= admission->bounds.reserve) {
        return true;
    }
    return class == ADMISSION_VITAL ? check_below(admission, admission->bounds.vital, 0, why)
                                    : admission_has_memory(admission, class, why);
}

bool admission_hold(struct admission *admission, enum admission_class class, uint64_t old,
                    uint64_t bytes, struct errbuf *why)
{
    if (admission == NULL) {
        return true;
    }
    ASSERT(admission->held >= old);
    bool is_vital = class == ADMISSION_VITAL;
    class = is_vital && bytes > VITAL_BYTES_MAX ? ADMISSION_WRITE : class;
    class = bytes >= ADMISSION_REQUEST_BULK ? ADMISSION_BULK : class;
    uint64_t max = admission->options.requests_max;
    uint64_t held = admission->held - old + bytes;
    if (bytes > old && held > in_flight_limit(max, class)) {
        record_refusal(admission, LIMIT_REQUESTS, admission->held, max);
        errf(why, ERR_TOO_LARGE,
             "etcdserver: too many requests: %" PRIu64
             " bytes are in flight, and the limit for this type of request is %" PRIu64
             " (--max-request-bytes-in-flight=%" PRIu64 ")",
             admission->held, in_flight_limit(max, class), max);
        return false;
    }
    bool skips_memory_check = admission->bounds.is_derived &&
                              (bytes <= TINY_REQUEST_MAX || held <= DERIVED_IN_FLIGHT_MIN);
    if (bytes > old && !skips_memory_check &&
        !(is_vital ? has_memory_for_vital(admission, class, bytes, held, why)
                   : admission_has_memory(admission, class, why))) {
        return false;
    }
    admission->held = held;
    return true;
}

bool admission_admits_head(struct admission *admission, uint64_t len, struct errbuf *why)
{
    return len <= VITAL_BYTES_MAX || admission_has_memory(admission, ADMISSION_BULK, why);
}

void admission_release(struct admission *admission, uint64_t bytes)
{
    if (admission != NULL) {
        ASSERT(admission->held >= bytes);
        admission->held -= bytes;
    }
}

struct memory_bounds admission_bounds(const struct admission *admission)
{
    return admission == NULL ? memory_bounds_of(0) : admission->bounds;
}

bool admission_is_crowded(struct admission *admission)
{
    return admission->held >= admission->options.requests_max / 2 ||
           (has_memory_limit(admission) && estimate_memory(admission) >= admission->bounds.stall);
}

struct loop *admission_loop(const struct admission *admission)
{
    return admission->options.loop;
}

/* ---- life cycle ------------------------------------------------------------------------------ */

static void collect(void *ctx)
{
    struct admission *admission = ctx;
    const struct admission_options *options = &admission->options;
    metric_set(admission->held_gauge, (double)admission->held);
    metric_set(admission->memory_gauge, options->memory == NULL ? 0 : (double)options->memory());
}

static void register_metrics(struct admission *admission, struct metrics *metrics)
{
    static const char *const limits[LIMIT_COUNT] = {[LIMIT_REQUESTS] = "limit=\"request_bytes\"",
                                                    [LIMIT_MEMORY] = "limit=\"memory\""};
    for (size_t i = 0; i < LIMIT_COUNT; i++) {
        admission->refused_counters[i] = metrics_counter(
            metrics, "etcdc_server_refused_total",
            "The total number of requests and watchers refused because a limit was reached.",
            limits[i]);
    }
    admission->held_gauge = metrics_gauge(metrics, "etcdc_server_request_bytes_in_flight",
                                          "Total size of in-flight client requests, in bytes.", "");
    admission->memory_gauge = metrics_gauge(
        metrics, "etcdc_server_memory_bytes",
        "Memory counted against --max-memory-bytes, excluding pages of the database file.", "");
    metrics_on_collect(metrics, collect, admission);
}

struct admission *admission_new(const struct admission_options *options)
{
    struct admission *admission = NEW(struct admission);
    admission->options = *options;
    admission->bounds = memory_bounds_of(options->memory == NULL ? 0 : options->memory_max);
    if (options->memory != NULL && options->cgroup_memory != NULL) {
        admission->cgroup = options->cgroup_memory();
        admission->bounds = memory_bounds_derived(admission->cgroup, 0);
    }
    if (admission->bounds.is_derived) {
        LOG_INFO(options->log,
                 "bounding requests and buffers by the cgroup's memory limit, because "
                 "--max-memory-bytes is not set",
                 log_u64("cgroup-limit-bytes", admission->cgroup));
    }
    if (options->metrics != NULL) {
        register_metrics(admission, options->metrics);
    }
    return admission;
}

void admission_free(struct admission **admission)
{
    if (*admission != NULL) {
        ASSERT((*admission)->held == 0);
        mem_free(*admission);
        *admission = NULL;
    }
}
