/* Delivers events to the application's callbacks: immediately on the handle's thread, or, with the setting
 * callbacks=dispatch, through a queue that etcd_dispatch() drains. An event is a task that calls one callback.
 *
 *   etcd__tell()    delivers or queues an event
 *   etcd__untell()  withdraws a queued event, and waits if another thread is running it
 *   etcd__retire()  frees an object through the same queue, and so after its running callback
 *
 * The bell is the eventfd that etcd_poll_fd() returns. It rings when the queue becomes non-empty. etcd_dispatch()
 * silences it before taking the queue, so a later event rings it again.
 *
 * An event is in no list while it runs, so it may be queued again meanwhile, and may free the object that embeds it. */
#include "etcdclient/etcdclient_priv.h"

/* Identifies the calling thread by the address of a thread-local variable. */
static const void *thread_identity(void)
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
    /* Wait while the event runs, unless this thread is the one that runs it, or is the handle's, which must not
     * block. */
    while (client->event == event && client->dispatcher != thread_identity() &&
           !etcd__is_current(client)) {
        client->is_event_awaited = true;
        posix_monitor_wait(client->monitor, UINT64_MAX);
    }
    list_del(&event->link); /* the event may have been queued again while it ran */
    posix_monitor_leave(client->monitor);
}

void etcd__retire(struct etcd_client *client, struct etcd__task *task,
                  void (*destroy)(struct etcd__task *task))
{
    task->run = destroy;
    etcd__tell(client, task);
}

/* Runs the events and returns their number. The caller holds the monitor, which is released around each run(). */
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
    if (client->dispatcher == NULL) { /* Otherwise a dispatch is already in progress. */
        client->dispatcher = thread_identity();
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
