/* Workers that watch: one after the other, from the past, the present or the future. */
#include "clients_priv.h"

struct watch_worker {
    struct client_watch *watch;
    struct check_watch check;
};

static void next_watch(struct worker *worker);

static void end_watch(struct worker *worker)
{
    struct watch_worker *self = worker->as.watch;
    worker->clients->world->result->events += self->check.delivered;
    client_watch_free(&self->watch);
    next_watch(worker);
}

/* In the end it is kept, until it knows all. */
static void on_time(struct worker *worker)
{
    if (worker->clients->world->phase == PHASE_REST) {
        return;
    }
    if (worker_chance(worker, 30)) {
        end_watch(worker);
        return;
    }
    client_watcher_progress(worker->clients->watcher);
    worker_pause(worker, NS_PER_SEC, on_time);
}

static void on_update(struct client_watch *watch, const struct client_watch_update *update,
                      void *ctx)
{
    struct worker *worker = ctx;
    struct watch_worker *self = worker->as.watch;
    struct world *world = worker->clients->world;
    if (!update->is_end) {
        check_watch_response(&self->check, update->response, world->compact_requested);
        return;
    }
    SAY(world, worker->name, "the watch ends: %s", update->error);
    if (update->status != GRPC_OUT_OF_RANGE ||
        client_watch_next_revision(watch) >= world->compact_requested) {
        verdict_fail(world->verdict, "%s: the watch from revision %lld ends: %s", worker->name,
                     (long long)client_watch_next_revision(watch), update->error);
    }
    worker_pause(worker, 100 * NS_PER_MS, end_watch);
}

static void next_watch(struct worker *worker)
{
    struct watch_worker *self = worker->as.watch;
    struct world *world = worker->clients->world;
    int64_t newest = history_revision(world->history);
    struct client_watch_options options = {
        .key = SLICE("k"),
        .range_end = SLICE("l"),
        .prev_kv = worker_chance(worker, 50),
        .progress_notify = worker_chance(worker, 50),
        .no_put = worker_chance(worker, 10),
        .no_delete = worker_chance(worker, 10),
        .fragment = worker_chance(worker, 30),
        .created_notify = true,
    };
    if (worker_chance(worker, 30)) {
        options.key = SLICE("k1");
        options.range_end = SLICE_EMPTY;
    }
    if (worker_chance(worker, 60)) {
        int64_t oldest = world->compact_requested > 0 ? world->compact_requested : 1;
        options.start_revision = oldest;
        if (worker_chance(worker, 70)) {
            options.start_revision +=
                (int64_t)worker_below(worker, (uint64_t)(newest - oldest) + 5);
        }
    }
    self->check = (struct check_watch){
        .history = world->history,
        .verdict = world->verdict,
        .who = worker->name,
        .key = options.key,
        .end = options.range_end,
        .no_put = options.no_put,
        .no_delete = options.no_delete,
        .prev_kv = options.prev_kv,
        .revision = options.start_revision,
    };
    SAY(world, worker->name, "watch %.*s from revision %lld", (int)options.key.len,
        (const char *)options.key.data, (long long)options.start_revision);
    self->watch = client_watch_start(worker->clients->watcher, &options, on_update, worker);
    worker_pause(worker, NS_PER_SEC, on_time);
}

static bool knows_all(struct worker *worker, const char **why)
{
    struct watch_worker *self = worker->as.watch;
    *why = "a watch lacks events";
    return self->check.revision != 0 && check_watch_next(&self->check) == NULL;
}

void watch_worker_start(struct worker *worker)
{
    worker->as.watch = NEW(struct watch_worker);
    worker->is_content = knows_all;
    next_watch(worker);
}
