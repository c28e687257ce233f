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

/* Returns true if this member has proposed the entry that is being applied. */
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
    /* Report no user if the entry may be a lease expiry. A leader proposes those in root's name, and after a restart
     * or a leader change they are indistinguishable from a revocation by root. */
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
