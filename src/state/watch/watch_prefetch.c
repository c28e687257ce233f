/* Has the reader threads fetch the rows that watchers need, so that the loop never waits for the disk. A row is
 * "cold" if it is not in memory. A window is the events of some whole revisions: hub->turn has the new ones for
 * synced watchers, and hub->history older ones for the lagging watchers in hub->members.
 *
 * The prev_kv of a put is fetched before its entry is applied (machine/prefetch.h). If one is still cold, as after a
 * large deletion, the watcher falls behind (watch__is_prev_cold()). The window of history then waits while its rows
 * are fetched (watch__prefetch()), and again while all its prev_kvs are (watch__prefetch_prev()). */
#include "state/watch/watch_priv.h"

/* While no row has been missing from memory, only one event in this many is checked. That detects a cold database
 * before the loop has waited for a whole window. */
#define SAMPLE_EVENTS 16
/* A fetch of up to this many rows is urgent, like those for entries. A larger urgent one would delay entries. */
#define URGENT_ROWS_MAX 64

static void on_prefetched(void *ctx)
{
    struct watch_hub *hub = ctx;
    hub->prefetch = NULL;
    watch__wake(hub);
}

/* Takes the list, and starts fetching its rows. Returns false if it is empty; otherwise the hub is woken afterwards. */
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

/* Adds the event's prev_kv to `cold` unless it is in memory. Returns the cost for the hub's budget, which includes
 * verifying the bytes of a row that is in memory. */
static int probe_prev_kv(struct watch_hub *hub, const struct window_event *event,
                         struct read_list *cold)
{
    size_t before = cold->count;
    size_t len = event->is_create
                     ? 0
                     : mvcc_prefetch_as_of(hub->store, event->key, event->rev.main - 1, cold);
    return ROW_COST + (cold->count == before ? (int)(len / COPY_BYTES_PER_COST) : 0);
}

/* Returns true if the prev_kv of this event is to be checked: every SAMPLE_EVENTS-th, or all once a miss has marked
 * the store as cold. */
static bool is_sampled(const struct watch_hub *hub, size_t number)
{
    return number % SAMPLE_EVENTS == SAMPLE_EVENTS - 1 || mvcc_is_cold(hub->store);
}

static bool any_member_wants_prev(const struct watch_hub *hub)
{
    LIST_FOR_EACH (&hub->members, link) {
        if ((CONTAINER_OF(link, struct watcher, link)->flags & WATCH_PREV_KV) != 0) {
            return true;
        }
    }
    return false;
}

/* Checks the prev_kvs of the window of history while the budget lasts, and fetches the cold ones. Returns false when
 * the window can be delivered. */
bool watch__prefetch_prev(struct watch_hub *hub)
{
    struct read_list cold = {0};
    size_t count = hub->history.event_count;
    if (hub->prev_prefetched == count || !any_member_wants_prev(hub)) {
        return false;
    }
    for (; hub->prev_prefetched < count && hub->cost_left > 0; hub->prev_prefetched++) {
        if (is_sampled(hub, hub->prev_prefetched)) {
            hub->cost_left -= probe_prev_kv(hub, &hub->history.events[hub->prev_prefetched], &cold);
        }
    }
    return watch__prefetch(hub, &cold) || hub->prev_prefetched < count;
}

/* Returns true if the group's events of this turn cannot be sent with their prev_kvs now: one is cold, or checking
 * them exceeds the budget of a flush. The "hits" are the linked list of the window's events that match the group. */
bool watch__is_prev_cold(struct watch_hub *hub, const struct watch_group *group)
{
    struct read_list cold = {0};
    const struct window_group *hits = watch__window_find(&hub->turn, group);
    uint32_t hit = hits == NULL ? NO_HIT : hits->first;
    int64_t cost_left = (int64_t)hub->options.step_cost * FLUSH_SLICES;
    for (size_t i = 0; hit != NO_HIT && cold.count == 0 && cost_left > 0;
         i++, hit = hub->turn.hits[hit].next) {
        if (is_sampled(hub, i)) {
            cost_left -= probe_prev_kv(hub, &hub->turn.events[hub->turn.hits[hit].event], &cold);
        }
    }
    bool is_cold = cold.count > 0 || hit != NO_HIT;
    read_list_fini(&cold);
    if (is_cold) { /* Charge the check only here, because otherwise the encoding is charged. */
        hub->cost_left -= (int)((int64_t)hub->options.step_cost * FLUSH_SLICES - cost_left);
    }
    return is_cold;
}
