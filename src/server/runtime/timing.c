/* Timestamps for tracing: when the entry of a write is on disk, and when it is committed.
 * Recording them costs a look-up of the request for every entry, so it happens only while tracing is enabled. */
#include "server/runtime/runtime.h"

void server__time_written(void *ctx, const struct raft_entry *entries, size_t count, mono_ns began)
{
    struct server *server = ctx;
    for (size_t i = 0; i < count; i++) {
        struct server_request *request = server__request_of_entry(server, &entries[i]);
        if (request != NULL) {
            request->wal_queued_at = began;
            request->wal_synced_at = loop_now(server->loop);
        }
    }
}

raft_index server__time_and_apply(void *ctx, const struct raft_entry *entries, size_t count)
{
    struct server *server = ctx;
    for (size_t i = 0; i < count; i++) {
        struct server_request *request = server__request_of_entry(server, &entries[i]);
        if (request != NULL) {
            request->committed_at = loop_now(server->loop);
        }
    }
    return server__apply_entries(server, entries, count);
}
