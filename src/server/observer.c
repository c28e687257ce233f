#include "server/observer.h"

#include "server/server_priv.h"

void server_set_observer(struct server *server, const struct server_observer *observer)
{
    server->observer = *observer;
    server->machine->summarizes = true;
}

void server_history_from(struct server *server, struct revision from, mvcc_history_fn *each,
                         void *ctx)
{
    mvcc_history_from(server->machine->mvcc, from, each, ctx);
}

static bool is_own_entry(const struct server *server)
{
    return id_generator_made(&server->ids, server->machine->entry.request_id);
}

void server__report_deletion(struct server *server, const struct machine_done *done)
{
    const struct txn_summary *summary = done->summary;
    if ((summary->deleted == 0 && !summary->is_expiry) || !is_own_entry(server)) {
        return;
    }
    /* A leader proposes an expiry in root's name. After a restart or a leader change, that entry
     * is indistinguishable from a revocation by root, so neither is attributed. */
    bool may_be_expiry = done->kind == REQUEST_LEASE_REVOKE &&
                         (summary->is_expiry || slice_eq_str(done->user, AUTH_ROOT));
    const struct server_deletion deletion = {
        .kind = done->kind,
        .message = done->message,
        .user = may_be_expiry ? SLICE_EMPTY : done->user,
        .revision = done->revision,
        .summary = summary,
    };
    server->observer.deleted(server->observer.ctx, &deletion);
}

void server__report_v2_expiry(void *ctx, struct slice path)
{
    struct server *server = ctx;
    if (server->observer.v2_expired != NULL && is_own_entry(server)) {
        server->observer.v2_expired(server->observer.ctx, path);
    }
}
