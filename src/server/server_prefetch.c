/* Entries and reads wait for their rows before they run, so that the loop does not wait while they do
 * (machine/prefetch.h). All of this is skipped while every row has been found in memory. */
#include "server/server_priv.h"

#include "base/budget.h"
#include "machine/prefetch.h"

/* One look ahead, about 1 ms of work. */
#define ENTRIES_MAX 256
#define KEYS_MAX 4096

/* ---- committed entries ----------------------------------------------------------------------- */

static void on_entries_prefetched(void *ctx)
{
    struct server *server = ctx;
    server->is_prefetching = false;
    server->working--;
    server__kick(server);
}

bool server__prefetch_entries(struct server *server, const struct raft_entry *entries, size_t count)
{
    struct prefetch prefetch = {.keys_left = KEYS_MAX};
    ASSERT(!server->is_prefetching);
    if (entries[0].index <= server->prefetched || !mvcc_is_cold(server->machine->mvcc)) {
        return false;
    }
    for (size_t i = 0; i < count && i < ENTRIES_MAX && prefetch.keys_left > 0; i++) {
        const struct server_request *request = server__proposer(server, &entries[i]);
        if (request != NULL) {
            prefetch_request(server->machine, request->kind, request->message, &prefetch);
        } else {
            prefetch_entry(server->machine, &entries[i], &prefetch);
        }
        server->prefetched = entries[i].index;
    }
    if (read_list_is_empty(&prefetch.cold)) {
        return false;
    }
    server->is_prefetching = true;
    server->working++;
    (void)backend_read_start(&prefetch.cold, on_entries_prefetched, server);
    return true;
}

/* ---- reads ----------------------------------------------------------------------------------- */

struct waiting_read {
    struct server *server;
    struct server_request *request;
};

/* A read that runs later than it could have is still linearizable. */
static void on_read_prefetched(void *ctx)
{
    const struct waiting_read *read = ctx;
    struct server *server = read->server;
    server->working--;
    if (server->is_stopping || digests_is_fenced(server->digests)) {
        server__finish(server, read->request, server->is_stopping ? STATUS_STOPPED : STATUS_FENCED);
    } else {
        server__move(server, read->request, REQUEST_LOCAL);
    }
    server__kick(server);
}

bool server__prefetch_read(struct server *server, struct server_request *request)
{
    struct prefetch prefetch = {.keys_left = KEYS_MAX};
    if (request->is_prefetched || !mvcc_is_cold(server->machine->mvcc)) {
        return false;
    }
    request->is_prefetched = true;
    prefetch_request(server->machine, request->kind, request->message, &prefetch);
    budget_spend(&server->left.reads, (KEYS_MAX - prefetch.keys_left) * RANGE_DEFER_UNITS);
    if (read_list_is_empty(&prefetch.cold)) {
        return false;
    }
    struct waiting_read *read = ARENA_NEW(request->arena, struct waiting_read);
    *read = (struct waiting_read){.server = server, .request = request};
    server__move(server, request, REQUEST_WORKING);
    server->working++;
    (void)backend_read_start(&prefetch.cold, on_read_prefetched, read);
    return true;
}
