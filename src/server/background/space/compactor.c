/* Automatic compaction (--auto-compaction-mode and --auto-compaction-retention).
 *
 * Compatibility: the rules are upstream etcd's, so the same flags keep the same history.
 *
 *   periodic  The revision is sampled every tenth of the retention, but at least every six minutes. Once the member
 *             has run for the retention, it compacts at the oldest sample, which is that old. It repeats that after
 *             each further retention, but at least hourly. A failed compaction is retried at the next sample.
 *   revision  Every five minutes, it compacts all but the newest `retention` revisions.
 *
 * Samples are kept in memory, so a restarted member waits for a whole retention again. Compactions go through the
 * Raft log like a client's. Only the leader proposes them; the other members just sample (due_revision()). */
#include "server/background/tasks.h"

#include "codec/proto/pb.h"

#include "rpc.pb-c.h"

#include <stdio.h>

#define PERIOD_MAX_NS (3600 * NS_PER_SEC)
#define SAMPLES_PER_PERIOD 10
#define REVISION_INTERVAL_NS (300 * NS_PER_SEC)
/* The minimum sampling interval, so that a tiny retention does not monopolize the event loop. */
#define SAMPLE_NS_MIN NS_PER_MS

struct compactor {
    struct server *server;
    struct timer timer;
    uint64_t interval; /* between two checks, in ns */

    /* Periodic mode: one revision per interval, oldest first. */
    int64_t *samples;
    size_t count;
    size_t cap;
    size_t samples_max;
    uint64_t succeeded_at; /* when the last compaction succeeded, or the member started */
    uint64_t wait_ns;      /* from `succeeded_at` to the next compaction */

    int64_t compacted_revision; /* the revision of the last successful compaction, or 0 */

    /* The current or last compaction. */
    int64_t revision;
    mono_ns began;
    struct arena arena;
    struct server_request request;
};

static bool is_periodic(const struct compactor *compactor)
{
    return compactor->server->config->compaction_mode == CONFIG_COMPACTION_PERIODIC;
}

static uint64_t retention(const struct compactor *compactor)
{
    return (uint64_t)compactor->server->config->compaction_retention;
}

static uint64_t cap_at_hour(uint64_t period)
{
    return MIN(period, PERIOD_MAX_NS);
}

static void add_sample(struct compactor *compactor)
{
    ASSERT(compactor->samples_max > 0);
    if (compactor->count == compactor->samples_max) {
        compactor->count--;
        memmove(compactor->samples, compactor->samples + 1,
                compactor->count * sizeof(compactor->samples[0]));
    }
    *ARRAY_PUSH(compactor->samples, compactor->count, compactor->cap) =
        mvcc_revision(compactor->server->machine->mvcc);
}

static void schedule_next(struct compactor *compactor)
{
    struct loop *loop = compactor->server->loop;
    if (is_periodic(compactor)) {
        add_sample(compactor);
    }
    timer_start(loop, &compactor->timer, loop_now(loop) + compactor->interval);
}

/* ---- one compaction -------------------------------------------------------------------------- */

/* Logs a step ("starting", "completed" or "failed") with upstream etcd's message and fields. */
static void log_step(const struct compactor *compactor, enum log_level level, const char *step,
                     struct log_field extra, struct log_field error)
{
    char message[64];
    const struct log *log = &compactor->server->log;
    bool periodic = is_periodic(compactor);
    struct log_field kept =
        periodic ? log_duration("compact-period", (int64_t)retention(compactor))
                 : log_i64("revision-compaction-retention", (int64_t)retention(compactor));
    snprintf(message, sizeof(message), "%s auto %s compaction", step,
             periodic ? "periodic" : "revision");
    LOG_AT(log, level, message, log_i64("revision", compactor->revision), kept, extra, error);
}

static void on_compacted(struct server_request *request)
{
    struct compactor *compactor = CONTAINER_OF(request, struct compactor, request);
    struct server *server = compactor->server;
    mono_ns now = loop_now(server->loop);
    enum status status = request->status;
    arena_reset(&compactor->arena);
    if (server->is_stopping) {
        return;
    }
    if (status == STATUS_OK || status == STATUS_COMPACTED) {
        log_step(compactor, LOG_LEVEL_INFO, "completed",
                 log_duration("took", (int64_t)(now - compactor->began)), log_error(NULL));
        compactor->compacted_revision = compactor->revision;
        compactor->succeeded_at = now;
    } else {
        log_step(compactor, LOG_LEVEL_WARN, "failed",
                 log_duration("retry-interval", (int64_t)compactor->interval),
                 log_error(status_row(status)->text));
    }
    schedule_next(compactor);
}

static void compact(struct compactor *compactor, int64_t revision)
{
    struct server *server = compactor->server;
    ASSERT(revision > 0);
    Etcdserverpb__CompactionRequest *message =
        pb_new(&compactor->arena, &etcdserverpb__compaction_request__descriptor);
    message->revision = revision;
    compactor->revision = revision;
    compactor->began = loop_now(server->loop);
    compactor->request = (struct server_request){
        .kind = REQUEST_COMPACT,
        .message = message,
        .arena = &compactor->arena,
        .done = on_compacted,
    };
    log_step(compactor, LOG_LEVEL_INFO, "starting", log_error(NULL), log_error(NULL));
    server_submit_own(server, &compactor->request);
}

/* ---- scheduling ------------------------------------------------------------------------------ */

/* Returns the revision to compact at now, or 0. */
static int64_t due_revision(struct compactor *compactor)
{
    struct server *server = compactor->server;
    if (!server->is_leader) {
        return 0;
    }
    if (!is_periodic(compactor)) {
        int64_t revision =
            mvcc_revision(server->machine->mvcc) - server->config->compaction_retention;
        return revision > 0 && revision != compactor->compacted_revision ? revision : 0;
    }
    ASSERT(compactor->count > 0);
    int64_t oldest = compactor->samples[0];
    if (loop_now(server->loop) - compactor->succeeded_at < compactor->wait_ns ||
        oldest == compactor->compacted_revision) {
        return 0;
    }
    /* The first compaction waits for the whole retention, later ones for at most an hour. */
    compactor->wait_ns = cap_at_hour(retention(compactor));
    return oldest;
}

static void on_timer(struct timer *timer)
{
    struct compactor *compactor = CONTAINER_OF(timer, struct compactor, timer);
    int64_t revision = due_revision(compactor);
    if (revision > 0) {
        compact(compactor, revision);
    } else {
        schedule_next(compactor);
    }
}

/* ---- life cycle ------------------------------------------------------------------------------ */

static void start(struct server *server)
{
    if (server->config->compaction_retention <= 0) {
        return;
    }
    struct compactor *compactor = BACKGROUND_NEW(server, struct compactor);
    compactor->server = server;
    background_arena_init(server, &compactor->arena);
    timer_init(&compactor->timer, on_timer);
    compactor->interval = REVISION_INTERVAL_NS;
    if (is_periodic(compactor)) {
        uint64_t period = retention(compactor);
        uint64_t interval = cap_at_hour(period) / SAMPLES_PER_PERIOD;
        compactor->interval = MAX(interval, SAMPLE_NS_MIN);
        compactor->samples_max = (size_t)(period / compactor->interval) + 1;
        compactor->succeeded_at = loop_now(server->loop);
        compactor->wait_ns = period;
    }
    schedule_next(compactor);
    server->tasks->compactor = compactor;
}

static void stop(struct server *server)
{
    if (server->tasks->compactor != NULL) {
        timer_stop(server->loop, &server->tasks->compactor->timer);
    }
}

static void compactor_close(struct server *server)
{
    if (server->tasks->compactor != NULL) {
        mem_free(server->tasks->compactor->samples);
    }
}

const struct background_task compactor_task = {
    .start = start, .stop = stop, .close = compactor_close};
