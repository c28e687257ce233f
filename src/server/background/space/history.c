/* Removes the rows of a compaction from the database, a few in each turn of the event loop. A physical compaction
 * gets its response once the rows are removed and the database has committed that.
 *
 * The removal keeps pace with the writes (state/mvcc/mvcc_compact.c): while it lags, it gets more of each turn, and
 * if that is not enough, applying pauses for some turns.
 *
 * The removal first waits for the compaction's hash (compact_hash.c), and for lagging watchers, which still read from
 * the rows to be removed. It stops waiting for them when none has advanced for WATCHERS_WAIT_NS. Upstream needs no
 * such wait, because it queues 128 responses per stream. Here even a fast watcher reads from the history after a
 * burst of large values. */
#include "server/background/tasks.h"

#include "base/knob.h"
#include "server/background/integrity/integrity.h"
#include "server/background/space/space.h"

/* Removal steps per turn, about 0.3 ms in all. No further step begins once the turn has lasted COMPACT_NS. */
#define COMPACT_STEPS 6
#define COMPACT_NS (400 * NS_PER_US)
#define COMPACT_STEPS_LAGGING 64 /* the limit while the removal lags; COMPACT_NS still applies */
/* Applying pauses when the removal lags by this many rows (mvcc_compact_debt()), which is more than the entries of
 * one turn add. */
#define LAG_ROWS_TO_PAUSE KNOB(compaction_debt, 4096)

/* The longest wait without any watcher's progress. One stalled watcher makes every compaction wait this long, and
 * meanwhile the database grows, a defragmentation waits, and a further compaction leaves no hash. */
#define WATCHERS_WAIT_NS (100 * NS_PER_MS)
/* The longest wait in all, so that watchers that keep advancing cannot delay the removal forever. */
#define WATCHERS_WAIT_MAX_NS (2 * NS_PER_SEC)

/* The number of changes of past transactions that one turn frees, which takes about 0.1 ms. */
#define TIDY_ROWS 4096

struct history {
    struct server *server;
    struct timer timer; /* runs the next steps */
    mono_ns began;      /* when the compaction in progress was applied */
    mono_ns wait_began; /* when the wait for watchers began */
    /* when a lagging watcher last advanced, but not before `wait_began` */
    mono_ns watcher_progress_at;
    /* watch_hub_reserve_count() at that time; it grows with such progress */
    uint64_t watcher_progress_count;
    bool is_waiting; /* for the hash or for watchers, as the timer last found */
    /* forced commits in flight for physical compactions; also counted in server->working */
    size_t commits;
};

/* Runs removal steps while the turn has time. Returns the delay until the next step in ms, or a negative number if
 * none is left. */
static int compact_steps(struct server *server)
{
    int wait_ms = 0;
    for (unsigned i = 0; i < COMPACT_STEPS_LAGGING && wait_ms == 0; i++) {
        if ((i > 0 && loop_turn_ns(server->loop) >= COMPACT_NS) ||
            (i >= COMPACT_STEPS && mvcc_compact_debt(server->machine->mvcc) == 0)) {
            break;
        }
        wait_ms = mvcc_compact_step(server->machine->mvcc);
    }
    return wait_ms;
}

/* Returns true while no row may be removed, because a large entry is being applied or matched against watchers. Both
 * end without further entries. */
static bool is_store_busy(struct server *server)
{
    return server->machine->entry.is_in_progress || watch_hub_is_looking(server_watch_hub(server));
}

/* Records the watchers' progress, and returns true while a removal that has not begun should wait for them. */
static bool poll_watcher_wait(struct history *history)
{
    struct server *server = history->server;
    const struct mvcc *store = server->machine->mvcc;
    const struct watch_hub *hub = server_watch_hub(server);
    mono_ns now = loop_now(server->loop);
    if (history->watcher_progress_count != watch_hub_reserve_count(hub)) {
        history->watcher_progress_count = watch_hub_reserve_count(hub);
        history->watcher_progress_at = now;
    }
    return mvcc_history_floor(store) < mvcc_compact_revision(store) && watch_hub_has_lagging(hub) &&
           now - history->watcher_progress_at < WATCHERS_WAIT_NS &&
           now - history->wait_began < WATCHERS_WAIT_MAX_NS;
}

static void on_timer(struct timer *timer)
{
    struct history *history = CONTAINER_OF(timer, struct history, timer);
    struct server *server = history->server;
    bool is_busy = is_store_busy(server);
    if (!is_busy) {
        history->is_waiting =
            !compact_hashes_begin(server->tasks->compact_hashes) || poll_watcher_wait(history);
    }
    if (is_busy || history->is_waiting) {
        timer_start(server->loop, timer, loop_now(server->loop) + NS_PER_MS);
        return;
    }
    mono_ns begun = env_now_mono(server->options.env);
    int wait_ms = compact_steps(server);
    server_metrics_compact_steps(server->metrics, begun);
    if (wait_ms >= 0 && !server->is_stopping) {
        timer_start(server->loop, timer, loop_now(server->loop) + (uint64_t)wait_ms * NS_PER_MS);
    }
}

void server__compact_soon(struct server *server)
{
    struct history *history = server->tasks->history;
    if (server->is_stopping) {
        return;
    }
    /* Frequent compactions share a wait, or they could delay the removal forever. */
    if (!history->is_waiting) {
        history->wait_began = loop_now(server->loop);
        history->watcher_progress_at = history->wait_began;
    }
    watch_hub_compacting(server_watch_hub(server));
    if (!timer_running(&history->timer)) {
        history->began = loop_now(server->loop);
        timer_start(server->loop, &history->timer, loop_now(server->loop));
    }
}

/* Returns the number of rows by which the removal lags, or 0 while it cannot run. */
static uint64_t removal_lag(const struct server *server)
{
    const struct history *history = server->tasks->history;
    bool is_stepping = timer_running(&history->timer) && !history->is_waiting;
    return is_stepping ? mvcc_compact_debt(server->machine->mvcc) : 0;
}

bool server__compaction_lags(const struct server *server)
{
    return removal_lag(server) >= LAG_ROWS_TO_PAUSE;
}

/* Responds to the physical compactions whose rows are removed, now that the database has committed. */
static void compaction_committed(void *ctx)
{
    struct server *server = ctx;
    ASSERT(server->working > 0);
    ASSERT(server->tasks->history->commits > 0);
    server->working--;
    server->tasks->history->commits--;
    LIST_FOR_EACH (requests_in(server, REQUEST_REMOVING), link) {
        struct server_request *request = CONTAINER_OF(link, struct server_request, link);
        const Etcdserverpb__CompactionRequest *message = request->message;
        if (mvcc_is_compacted(server->machine->mvcc, message->revision)) {
            server__finish(server, request, STATUS_OK);
        }
    }
}

void server__compacted(void *ctx, int64_t revision)
{
    struct server *server = ctx;
    struct backend_stats stats;
    backend_stats(server->machine->backend, &stats);
    LOG_INFO(
        &server->log, "finished scheduled compaction", log_i64("compact-revision", revision),
        log_duration("took", (int64_t)(loop_now(server->loop) - server->tasks->history->began)),
        log_u64("current-db-size-bytes", stats.size),
        log_u64("current-db-size-in-use-bytes", stats.size_in_use));
    server_metrics_compacted(server->metrics);
    if (!list_empty(requests_in(server, REQUEST_REMOVING))) {
        server->working++;
        server->tasks->history->commits++;
        backend_force_commit(server->machine->backend, compaction_committed, server);
    }
}

void server__compact_give_up(struct server *server)
{
    ASSERT(server->working >= server->tasks->history->commits);
    server->working -= server->tasks->history->commits;
    server->tasks->history->commits = 0;
}

/* Runs a lagging removal without its usual pause, and frees memory that past transactions and revoked leases have
 * left. */
static void turn(struct server *server)
{
    if (removal_lag(server) > 0 && !is_store_busy(server)) {
        timer_start(server->loop, &server->tasks->history->timer, loop_now(server->loop));
    }
    if (!server->machine->entry.is_in_progress) {
        mvcc_release_changes(server->machine->mvcc);
    }
    if (mvcc_tidy(server->machine->mvcc, TIDY_ROWS) ||
        (!server->machine->entry.is_in_progress && lessor_repack(server->machine->lessor))) {
        server__kick(server);
    }
}

static void load(struct server *server)
{
    server->tasks->history = BACKGROUND_NEW(server, struct history);
    server->tasks->history->server = server;
    timer_init(&server->tasks->history->timer, on_timer);
}

static void stop(struct server *server)
{
    timer_stop(server->loop, &server->tasks->history->timer);
}

const struct background_task history_task = {
    .load = load,
    .start = server__compact_soon, /* resumes a compaction that the last stop interrupted */
    .turn = turn,
    .stop = stop,
};
