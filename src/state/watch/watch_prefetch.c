/* Watchers never make the loop wait for the disk.
 *
 * The prev_kv of a put is fetched before its entry is applied (machine/prefetch.h). If one is still not in memory,
 * as after a large deletion, the watcher falls behind. A window of history then waits while the reader threads fetch
 * its rows, and again while they fetch all its prev_kvs in parallel. */
#include "state/watch/watch_priv.h"

/* While no row has been missing from memory, only one event in this many is checked. That detects a cold database
 * before the loop has waited for a whole window. */
#define SAMPLE_EVENTS 16
/* More rows than this would delay entries. */
#define URGENT_ROWS_MAX 64

static void on_prefetched(void *ctx)
{
    struct watch_hub *hub = ctx;
    hub->prefetch = NULL;
    watch__wake(hub);
}

bool watch__prefetch(struct watch_hub *hub, struct read_list *cold)
{
    ASSERT(hub->prefetch == NULL);
    if (read_list_is_empty(cold)) {
        return false;
    }
    cold->is_urgent = cold->count > 0 && cold->count <= URGENT_ROWS_MAX;
    hub->prefetch = backend_read_start(cold, on_prefetched, hub);
    return true;
}

/* Returns the cost. Looking at a row that is in memory verifies its bytes. */
static int add_prev(struct watch_hub *hub, const struct window_event *event, struct read_list *cold)
{
    size_t before = cold->count;
    size_t len = event->is_create
                     ? 0
                     : mvcc_prefetch_as_of(hub->store, event->key, event->rev.main - 1, cold);
    return ROW_COST + (cold->count == before ? (int)(len / COPY_BYTES_PER_COST) : 0);
}

/* A miss marks the store as cold, so all later events are checked. */
static bool is_sampled(const struct watch_hub *hub, size_t number)
{
    return number % SAMPLE_EVENTS == SAMPLE_EVENTS - 1 || mvcc_is_cold(hub->store);
}

static bool wants_prev(const struct watch_hub *hub)
{
    LIST_FOR_EACH (&hub->members, link) {
        if ((CONTAINER_OF(link, struct watcher, link)->flags & WATCH_PREV_KV) != 0) {
            return true;
        }
    }
    return false;
}

bool watch__prefetch_prev(struct watch_hub *hub)
{
    struct read_list cold = {0};
    size_t count = hub->history.event_count;
    if (hub->prev_prefetched == count || !wants_prev(hub)) {
        return false;
    }
    for (; hub->prev_prefetched < count && hub->cost_left > 0; hub->prev_prefetched++) {
        if (is_sampled(hub, hub->prev_prefetched)) {
            hub->cost_left -= add_prev(hub, &hub->history.events[hub->prev_prefetched], &cold);
        }
    }
    return watch__prefetch(hub, &cold) || hub->prev_prefetched < count;
}

bool watch__is_prev_cold(struct watch_hub *hub, const struct watch_group *group)
{
    struct read_list cold = {0};
    const struct window_group *hits = watch__window_find(&hub->turn, group);
    uint32_t hit = hits == NULL ? NO_HIT : hits->first;
    int64_t cost_left = (int64_t)hub->options.step_cost * FLUSH_SLICES;
    for (size_t i = 0; hit != NO_HIT && cold.count == 0 && cost_left > 0;
         i++, hit = hub->turn.hits[hit].next) {
        if (is_sampled(hub, i)) {
            cost_left -= add_prev(hub, &hub->turn.events[hub->turn.hits[hit].event], &cold);
        }
    }
    bool is_cold = cold.count > 0 || hit != NO_HIT;
    read_list_fini(&cold);
    if (is_cold) { /* Otherwise encoding follows, and is charged. */
        hub->cost_left -= (int)((int64_t)hub->options.step_cost * FLUSH_SLICES - cost_left);
    }
    return is_cold;
}
