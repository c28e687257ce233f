/* Watchers never make the loop wait for the disk.
 *
 * An event whose prev_kv is not in memory is not delivered in its own turn: the watcher falls behind, so
 * the write is not delayed. A window of history then waits while the reader threads fetch its rows, and
 * again while they fetch all its prev_kvs in parallel. */
#include "state/watch_priv.h"

/* Keys that one look ahead visits, about 1 ms of work. The loop reads the rest of a larger revision. */
#define PREFETCH_KEYS 4096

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
    hub->prefetch = backend_read_start(cold, on_prefetched, hub);
    return true;
}

static void add_prev(struct watch_hub *hub, const struct window_event *event, uint64_t *budget,
                     struct read_list *cold)
{
    const struct mvcc_prefetch prev = {.range = {.kind = KEY_ONE, .from = event->key},
                                       .revision = event->rev.main - 1,
                                       .limit = 1};
    if (!event->is_create) {
        mvcc_prefetch(hub->store, &prev, budget, cold);
    }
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
    uint64_t budget = PREFETCH_KEYS;
    if (hub->has_prefetched_prev || !mvcc_is_cold(hub->store) || !wants_prev(hub)) {
        return false;
    }
    hub->has_prefetched_prev = true;
    for (size_t i = 0; i < hub->history.event_count && budget > 0; i++) {
        add_prev(hub, &hub->history.events[i], &budget, &cold);
        hub->cost_left -= ROW_COST;
    }
    return watch__prefetch(hub, &cold);
}

bool watch__is_prev_cold(struct watch_hub *hub, const struct watch_group *group)
{
    struct read_list cold = {0};
    uint64_t budget = UINT64_MAX; /* the turn's window is bounded */
    const struct window_group *hits = watch__window_find(&hub->turn, group);
    if (hits == NULL || !mvcc_is_cold(hub->store)) {
        return false;
    }
    for (uint32_t hit = hits->first; hit != NO_HIT && read_list_is_empty(&cold);
         hit = hub->turn.hits[hit].next) {
        add_prev(hub, &hub->turn.events[hub->turn.hits[hit].event], &budget, &cold);
    }
    bool is_cold = !read_list_is_empty(&cold);
    read_list_fini(&cold);
    return is_cold;
}
