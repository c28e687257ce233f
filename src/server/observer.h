/* What the audit log needs from the server beyond the results of requests.
 *
 * Events are reported by the member that caused them, so that a cluster reports each one once.
 * Entries that are applied again after a crash are reported again.
 *
 * Ownership: arguments are borrowed for the call.
 * Threads:   loop thread only. */
#ifndef SERVER_OBSERVER_H
#define SERVER_OBSERVER_H

#include "machine/request_kind.h"
#include "machine/txn_exec.h"

struct server;

/* An applied entry of this member that no client request waits for: a lease expired, or keys were
 * deleted by a request that was canceled, timed out, or is replayed from the WAL. */
struct server_deletion {
    enum request_kind kind;
    const void *message;
    struct slice user; /* empty: none, or not known */
    int64_t revision;  /* 0: no key changed */
    const struct txn_summary *summary;
};

struct server_observer {
    void *ctx;
    void (*deleted)(void *ctx, const struct server_deletion *deletion);
    /* A v2 key or directory expired; `path` is the store's ("/1/foo"). */
    void (*v2_expired)(void *ctx, struct slice path);
    /* Called when this member begins to send its database of `size` bytes to another member. */
    void (*sending_snapshot)(void *ctx, uint64_t member, uint64_t size);
};

/* Call before server_start(). From then on server_request.summary is set, too. */
void server_set_observer(struct server *server, const struct server_observer *observer);

/* mvcc_history_from() of the current store. Rows that compaction has removed are absent. */
void server_history_from(struct server *server, struct revision from, mvcc_history_fn *each,
                         void *ctx);

#endif
