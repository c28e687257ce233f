/* Prefetches the rows that committed entries will read, so that the event loop does not block on the disk while it
 * applies them (machine/prefetch.h). It is skipped as long as every row has been found in memory. */
#include "server/runtime/runtime.h"

#include "machine/prefetch.h"

/* The maximum number of entries per look-ahead, about 1 ms of work. */
#define ENTRIES_MAX 256

static void on_entries_prefetched(void *ctx)
{
    struct server *server = ctx;
    server->is_prefetching = false;
    server->working--;
    server__kick(server);
}

bool server__prefetch_entries(struct server *server, const struct raft_entry *entries, size_t count)
{
    struct prefetch prefetch = {.keys_left = SERVER_PREFETCH_KEYS_MAX};
    ASSERT(!server->is_prefetching);
    /* Skip entries that an earlier call has searched. */
    if (entries[0].index <= server->runtime->prefetched || !mvcc_is_cold(server->machine->mvcc)) {
        return false;
    }
    for (size_t i = 0; i < count && i < ENTRIES_MAX && prefetch.keys_left > 0; i++) {
        const struct server_request *request = server__request_of_entry(server, &entries[i]);
        if (request != NULL) {
            prefetch_request(server->machine, request->kind, request->message, &prefetch);
        } else {
            prefetch_entry(server->machine, &entries[i], &prefetch);
        }
        server->runtime->prefetched = entries[i].index;
    }
    if (read_list_is_empty(&prefetch.cold)) {
        return false;
    }
    prefetch.cold.is_urgent = true;
    server->is_prefetching = true;
    server->working++; /* counts jobs in flight */
    (void)backend_read_start(&prefetch.cold, on_entries_prefetched, server);
    return true;
}
