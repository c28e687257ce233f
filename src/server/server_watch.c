/* The watch hub's place in the server: fed by the store's hook, flushed once a turn, and given a
 * slice of every turn while somebody is behind. */
#include "server/server_priv.h"

struct server_watch {
    struct server *server;
    struct task task; /* one slice */
    struct metric *streams;
    struct metric *watchers;
    struct metric *slow;
    struct metric *events;
    struct metric *lag;
    struct metric *history_rows;
};

void server__watch_wake(void *ctx)
{
    struct server *server = ctx;
    if (!server->is_stopping && server->watch != NULL) {
        loop_task_add(server->loop, LOOP_PERSIST, &server->watch->task);
    }
}

/* Runs before the entries of this turn are applied, so that what is read is not in the middle of
 * one. */
static void on_task(struct task *task)
{
    struct server_watch *watch = CONTAINER_OF(task, struct server_watch, task);
    if (watch_hub_step(watch->server->machine->watch)) {
        server__watch_wake(watch->server);
    }
}

static void collect(void *ctx)
{
    struct server *server = ctx;
    struct server_watch *watch = server->watch;
    struct watch_stats stats;
    if (watch == NULL || server->machine->watch == NULL) {
        return;
    }
    watch_hub_stats(server->machine->watch, &stats);
    metric_set(watch->streams, (double)stats.streams);
    metric_set(watch->watchers, (double)stats.watchers);
    metric_set(watch->slow, (double)stats.behind);
    metric_set(watch->events, (double)stats.events);
    metric_set(watch->lag, (double)stats.lag);
    metric_set(watch->history_rows, (double)stats.history_rows);
}

static void add_metrics(struct server_watch *watch, struct metrics *metrics)
{
    watch->streams = metrics_gauge(metrics, "etcd_debugging_mvcc_watch_stream_total",
                                   "Total number of watch streams.", "");
    watch->watchers = metrics_gauge(metrics, "etcd_debugging_mvcc_watcher_total",
                                    "Total number of watchers.", "");
    watch->slow = metrics_gauge(metrics, "etcd_debugging_mvcc_slow_watcher_total",
                                "Total number of unsynced slow watchers.", "");
    watch->events = metrics_counter(metrics, "etcd_debugging_mvcc_events_total",
                                    "Total number of events sent by this member.", "");
    watch->lag = metrics_gauge(metrics, "etcdc_watch_lag_revisions",
                               "Number of revisions by which the slowest watcher lags.", "");
    watch->history_rows = metrics_counter(metrics, "etcdc_watch_history_rows_total",
                                          "Rows read from the database for lagging watchers.", "");
    metrics_on_collect(metrics, collect, watch->server);
}

void server__watch_open(struct server *server)
{
    struct server_watch *watch = NEW(struct server_watch);
    watch->server = server;
    task_init(&watch->task, on_task);
    add_metrics(watch, server->options.metrics);
    server->watch = watch;
}

void server__watch_stop(struct server *server)
{
    loop_task_remove(&server->watch->task);
}

void server__watch_close(struct server *server)
{
    if (server->watch != NULL) {
        server__watch_stop(server);
        mem_free(server->watch);
        server->watch = NULL;
    }
}

void server__watch_flush(struct server *server)
{
    v2store_deliver(server->machine->v2);
    watch_hub_flush(server->machine->watch);
    server__charge(server, NULL); /* The sinks have charged their clients. */
}

struct watch_hub *server_watch_hub(struct server *server)
{
    return server->machine->watch;
}
