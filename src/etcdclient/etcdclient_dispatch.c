/* Calling the program back: at once on the handle's thread, or from etcd_dispatch().
 *
 * The bell rings when the queue of events stops being empty, and etcd_dispatch() silences it before
 * it takes the queue: what comes afterwards rings again.
 *
 * An event is off every list while it runs, so that it may be told again meanwhile, and may free what
 * it is part of. Closing the latter from another thread waits for its end. */
#include "etcdclient/etcdclient_priv.h"

/* An address that no other thread has. */
static const void *self(void)
{
    static thread_local char here;
    return &here;
}

void etcd__tell(struct etcd_client *client, struct etcd__task *event)
{
    if (!client->config.is_dispatched) {
        etcd__run_on_own_thread(client, event);
        return;
    }
    posix_monitor_enter(client->monitor);
    bool is_first = list_empty(&client->events);
    if (list_empty(&event->link)) {
        list_add_tail(&client->events, &event->link);
    }
    posix_monitor_leave(client->monitor);
    if (is_first) {
        posix_bell_ring(client->bell);
    }
}

void etcd__untell(struct etcd_client *client, struct etcd__task *event)
{
    if (!client->config.is_dispatched) {
        return;
    }
    posix_monitor_enter(client->monitor);
    list_del(&event->link);
    while (client->event == event && client->dispatcher != self() && !etcd__is_current(client)) {
        client->is_event_awaited = true;
        posix_monitor_wait(client->monitor, UINT64_MAX);
    }
    list_del(&event->link); /* it may have been told again while it ran */
    posix_monitor_leave(client->monitor);
}

void etcd__retire(struct etcd_client *client, struct etcd__task *task,
                  void (*destroy)(struct etcd__task *task))
{
    task->run = destroy;
    etcd__tell(client, task);
}

/* Inside the monitor, but for run(). */
static size_t run_events(struct etcd_client *client, struct list *events)
{
    size_t count = 0;
    for (struct list *node = list_pop(events); node != NULL; node = list_pop(events)) {
        struct etcd__task *event = CONTAINER_OF(node, struct etcd__task, link);
        client->event = event;
        posix_monitor_leave(client->monitor);
        event->run(event);
        posix_monitor_enter(client->monitor);
        client->event = NULL;
        if (client->is_event_awaited) {
            client->is_event_awaited = false;
            posix_monitor_notify(client->monitor);
        }
        count++;
    }
    return count;
}

size_t etcd_dispatch(struct etcd_client *client)
{
    struct list events;
    size_t count = 0;
    if (!client->config.is_dispatched || etcd__is_forked(client)) {
        return 0;
    }
    posix_monitor_enter(client->monitor);
    if (client->dispatcher == NULL) {
        client->dispatcher = self();
        posix_bell_silence(client->bell);
        list_init(&events);
        list_splice(&events, &client->events);
        count = run_events(client, &events);
        client->dispatcher = NULL;
    }
    posix_monitor_leave(client->monitor);
    return count;
}

int etcd_poll_fd(const struct etcd_client *client)
{
    return client->bell;
}
