/* Lease keep-alive: the public wrapper of client/keeper.h. The functions post the tasks `start` and `close` to the
 * handle's thread, and the task `event` calls the application's callback. Renewals that arrive before the callback
 * has run are coalesced: it gets only the latest.
 *
 * From another thread, etcd_keep_alive_close() waits for `close` and then frees the object. From a callback on the
 * handle's thread it cannot wait, so `close` frees the object later. */
#include "etcdclient/etcdclient_priv.h"

struct etcd_keep_alive {
    struct etcd_client *client;
    struct etcd__task start;
    struct etcd__task close;
    struct etcd__task event;
    int64_t lease;
    etcd_keep_alive_fn *fn;
    void *ctx;
    /* Used only on the handle's thread. */
    struct client_keep *keep;
    bool is_closed_in_callback;
    /* The renewal to report to the callback; protected by the handle's monitor. */
    bool is_pending;
    int64_t ttl_s; /* 0: the keep-alive has ended, with `error` */
    struct etcd_error error;
};

static void report_renewal(struct etcd__task *event)
{
    struct etcd_keep_alive *keep = CONTAINER_OF(event, struct etcd_keep_alive, event);
    posix_monitor_enter(keep->client->monitor);
    bool is_pending = keep->is_pending;
    keep->is_pending = false;
    int64_t ttl_s = keep->ttl_s;
    struct etcd_error error = keep->error;
    posix_monitor_leave(keep->client->monitor);
    if (is_pending) {
        keep->fn(keep->ctx, ttl_s, &error);
    }
}

static void on_renewal(struct client_keep *client_keep, int64_t ttl_s, const char *text, void *ctx)
{
    struct etcd_keep_alive *keep = ctx;
    (void)client_keep;
    if (keep->is_closed_in_callback || keep->fn == NULL) {
        return;
    }
    posix_monitor_enter(keep->client->monitor);
    keep->is_pending = true;
    keep->ttl_s = ttl_s;
    etcd__error(&keep->error, ttl_s == 0 ? etcd__code_of(text) : ETCD_OK, text);
    posix_monitor_leave(keep->client->monitor);
    etcd__tell(keep->client, &keep->event); /* delivers the event */
}

static void keep_start(struct etcd__task *task)
{
    struct etcd_keep_alive *keep = CONTAINER_OF(task, struct etcd_keep_alive, start);
    keep->client->lease_count++;
    keep->keep = client_keep_start(keep->client->keeper, keep->lease, 0, on_renewal, keep);
}

static void keep_free(struct etcd__task *task)
{
    struct etcd_keep_alive *keep = CONTAINER_OF(task, struct etcd_keep_alive, close);
    /* withdraws the event, or waits until it has run */
    etcd__untell(keep->client, &keep->event);
    mem_free(keep);
}

static void keep_close(struct etcd__task *task)
{
    struct etcd_keep_alive *keep = CONTAINER_OF(task, struct etcd_keep_alive, close);
    client_keep_free(&keep->keep);
    keep->client->lease_count--;
    if (keep->is_closed_in_callback) {
        etcd__retire(keep->client, task, keep_free);
    }
}

struct etcd_keep_alive *etcd_keep_alive_open(struct etcd_client *client, int64_t lease,
                                             etcd_keep_alive_fn *fn, void *ctx)
{
    struct etcd_keep_alive *keep = NEW(struct etcd_keep_alive);
    keep->client = client;
    keep->lease = lease;
    keep->fn = fn;
    keep->ctx = ctx;
    etcd__task_init(&keep->start, keep_start);
    etcd__task_init(&keep->close, keep_close);
    etcd__task_init(&keep->event, report_renewal);
    if (etcd__is_forked(client)) {
        struct etcd_error error;
        etcd__forked(&error);
        if (fn != NULL) {
            fn(ctx, 0, &error);
        }
        return keep;
    }
    etcd__post(client, &keep->start);
    return keep;
}

void etcd_keep_alive_close(struct etcd_keep_alive **out)
{
    struct etcd_keep_alive *keep = *out;
    if (keep == NULL) {
        return;
    }
    *out = NULL;
    if (etcd__is_forked(keep->client)) {
        return;
    }
    bool is_in_callback = etcd__is_current(keep->client);
    if (is_in_callback) {
        etcd__untell(keep->client, &keep->event);
        keep->is_closed_in_callback = true;
    }
    etcd__post_and_wait(keep->client, &keep->close);
    if (!is_in_callback) {
        keep_free(&keep->close);
    }
}
