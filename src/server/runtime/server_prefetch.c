/* Entries wait for their rows before they run, so that the loop does not wait while they do
 * (machine/prefetch.h). All of this is skipped while every row has been found in memory. */
#include "server/runtime/runtime.h"

#include "machine/prefetch.h"

/* One look ahead, about 1 ms of work. */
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
    if (entries[0].index <= server->runtime->prefetched || !mvcc_is_cold(server->machine->mvcc)) {
        return false;
    }
    for (size_t i = 0; i < count && i < ENTRIES_MAX && prefetch.keys_left > 0; i++) {
        const struct server_request *request = server__proposer(server, &entries[i]);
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
    server->working++;
    (void)backend_read_start(&prefetch.cold, on_entries_prefetched, server);
    return true;
}
