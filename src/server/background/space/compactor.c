/* Compaction by itself, as --auto-compaction-mode and --auto-compaction-retention ask for it.
 *
 * Compatibility: etcd's rules, so that the same flags keep the same history.
 *
 *   periodic  The revision is sampled every tenth of the retention, or every six minutes when that
 *             is longer than an hour. Once the member has run for the retention, the oldest sample,
 *             which is that old, is compacted; then again after each further retention, at most an
 *             hour. What fails is tried again at the next sample.
 *   revision  Every five minutes, all but the newest `retention` revisions.
 *
 * Samples live in memory: a restarted member waits for a whole retention anew. The compactions go
 * through the log like a client's. In a cluster only the leader makes them: the others sample and
 * wait (due()). */
#include "server/background/tasks.h"

#include "codec/proto/pb.h"

#include "rpc.pb-c.h"

#include <stdio.h>

#define PERIOD_MAX_NS (3600 * NS_PER_SEC)
#define SAMPLES_PER_PERIOD 10
#define REVISION_NS (300 * NS_PER_SEC)
/* Retentions below ten of these would keep the loop busy with nothing else. */
#define SAMPLE_NS_MIN NS_PER_MS

struct compactor {
    struct server *server;
    struct timer timer;
    uint64_t interval; /* from one look to the next */

    /* Periodic: revisions, one an interval, the oldest first. */
    int64_t *samples;
    size_t count;
    size_t cap;
    size_t count_max;
    uint64_t succeeded; /* when a compaction last did, or the member started */
    uint64_t wait;      /* from then to the next */

    int64_t compacted; /* revision of the last that succeeded; 0: none */

    /* The compaction that is under way, or was last. */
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

static uint64_t hour_of(uint64_t period)
{
    return MIN(period, PERIOD_MAX_NS);
}

static void sample(struct compactor *compactor)
{
    ASSERT(compactor->count_max > 0);
    if (compactor->count == compactor->count_max) {
        compactor->count--;
        memmove(compactor->samples, compactor->samples + 1,
                compactor->count * sizeof(compactor->samples[0]));
    }
    *ARRAY_PUSH(compactor->samples, compactor->count, compactor->cap) =
        mvcc_revision(compactor->server->machine->mvcc);
}

static void wait_on(struct compactor *compactor)
{
    struct loop *loop = compactor->server->loop;
    if (is_periodic(compactor)) {
        sample(compactor);
    }
    timer_start(loop, &compactor->timer, loop_now(loop) + compactor->interval);
}

/* ---- one compaction -------------------------------------------------------------------------- */

/* What each of the three lines says, in etcd's words, with the fields of its mode. */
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
        compactor->compacted = compactor->revision;
        compactor->succeeded = now;
    } else {
        log_step(compactor, LOG_LEVEL_WARN, "failed",
                 log_duration("retry-interval", (int64_t)compactor->interval),
                 log_error(status_row(status)->text));
    }
    wait_on(compactor);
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

/* ---- when ------------------------------------------------------------------------------------ */

/* The revision to compact at, or 0. */
static int64_t due(struct compactor *compactor)
{
    struct server *server = compactor->server;
    if (!server->is_leader) {
        return 0;
    }
    if (!is_periodic(compactor)) {
        int64_t revision =
            mvcc_revision(server->machine->mvcc) - server->config->compaction_retention;
        return revision > 0 && revision != compactor->compacted ? revision : 0;
    }
    ASSERT(compactor->count > 0);
    int64_t oldest = compactor->samples[0];
    if (loop_now(server->loop) - compactor->succeeded < compactor->wait ||
        oldest == compactor->compacted) {
        return 0;
    }
    /* The first waits for the whole retention, later ones for an hour of it. */
    compactor->wait = hour_of(retention(compactor));
    return oldest;
}

static void on_timer(struct timer *timer)
{
    struct compactor *compactor = CONTAINER_OF(timer, struct compactor, timer);
    int64_t revision = due(compactor);
    if (revision > 0) {
        compact(compactor, revision);
    } else {
        wait_on(compactor);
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
    compactor->interval = REVISION_NS;
    if (is_periodic(compactor)) {
        uint64_t period = retention(compactor);
        uint64_t interval = hour_of(period) / SAMPLES_PER_PERIOD;
        compactor->interval = MAX(interval, SAMPLE_NS_MIN);
        compactor->count_max = (size_t)(period / compactor->interval) + 1;
        compactor->succeeded = loop_now(server->loop);
        compactor->wait = period;
    }
    wait_on(compactor);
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
