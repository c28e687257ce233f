/* The entry point of requests: a write is proposed, held (held.c) or refused, and a read is queued (queue.c). */
#include "server/request/requests_priv.h"

#include "base/planted.h"
#include "codec/proto/pb.h"

/* Admits and encodes a write, and passes it on to be proposed (held.c). Finishes it if it is refused. */
static void propose(struct server *server, struct server_request *request)
{
    enum status status = server->requests->hooks.admit_write(server, request);
    struct raft_payload *payload = status == STATUS_OK ? server__encode(server, request) : NULL;
    if (status == STATUS_OK && server__is_too_large(server, request, payload)) {
        status = STATUS_REQUEST_TOO_LARGE;
    }
    if (status != STATUS_OK) {
        raft_payload_unref(&payload);
        server__finish(server, request, status);
        return;
    }
    server__attach(server, request, payload);
    server__propose_or_hold(server, request);
}

/* Compatibility: a write that times out or is canceled is a failed proposal, also if it was held, because upstream
 * would have proposed it. One that is rejected is not. */
void server__give_up(struct server *server, struct server_request *request, enum status status)
{
    if (request->state == REQUEST_PROPOSED || request->state == REQUEST_AWAITS_CHANGE ||
        !list_empty(&request->held_link)) {
        server_metrics_proposal_failed(server->metrics);
    }
    server__finish(server, request, status);
}

/* Returns true if a failed permission check is ignored for now, because it is repeated after a read index (for
 * writes, see held.c). This member may not have applied a grant that another one has acknowledged. A client without
 * a user is refused immediately. */
static bool defers_denial(const struct server_request *request, enum status status)
{
    if (status == STATUS_USER_EMPTY || request_changes_members(request->kind) ||
        PLANTED(refuse_early)) {
        return false;
    }
    return request_is_write(request->kind) ? permit_entry_is_enough(request->kind)
                                           : !request->is_serializable;
}

/* Returns true if the permission check is skipped here, because it depends on the keys in the message. That may be
 * costly, and the input phase has no budget. The check is made anyway when the request runs. */
static bool defers_permission_check(struct server *server, const struct server_request *request)
{
    return request->who.user.len > 0 && request->who.auth_revision != 0 &&
           request_type(request->kind)->needs != NULL && !PLANTED(refuse_early) &&
           !server->requests->hooks.is_fenced(server);
}

/* Returns the error that applies to a request of any kind, or STATUS_OK. */
static enum status check_request(struct server *server, const struct server_request *request)
{
    if (server->is_stopping) {
        return STATUS_STOPPED;
    }
    enum status permission =
        request->is_forwarded || defers_permission_check(server, request)
            ? STATUS_OK
            : permit_request(server->machine, &request->who, request->kind, request->message);
    if (permission != STATUS_OK && !defers_denial(request, permission)) {
        return permission;
    }
    return server->requests->hooks.is_fenced(server) && !request_type(request->kind)->is_for_fenced
               ? STATUS_FENCED
               : STATUS_OK;
}

/* Dispatches the request according to the `way` of its type. */
static void dispatch(struct server *server, struct server_request *request)
{
    switch (request_type(request->kind)->way) {
    case REQUEST_BY_LOG:
        propose(server, request);
        return;
    case REQUEST_BY_MEMBERSHIP:
        server->requests->hooks.change_members(server, request);
        return;
    case REQUEST_BY_READ_INDEX:
    case REQUEST_AT_ONCE:
        break;
    }
    /* A forwarded read waits until this member, the leader, has applied everything that is committed, as the
     * forwarding member may have. A renewal does not, because its lease could expire meanwhile; leases.c waits only
     * for the entries that decide its response. */
    if (request->is_forwarded && request->kind != REQUEST_LEASE_RENEW) {
        request->read_index = server_commit_index(server);
        server__move(server, request, REQUEST_CONFIRMED);
    } else {
        bool is_local =
            request->is_serializable ||
            (PLANTED(replica_reads_stale) && replica_id_matches(server->machine->member_id));
        server__move(server, request, is_local ? REQUEST_LOCAL : REQUEST_ASKING);
    }
}

/* Initializes the server's fields of a request, which may have been submitted before. */
static void reset(struct server_request *request)
{
    ASSERT(request->done != NULL);
    ASSERT(request->arena != NULL);
    list_init(&request->link);
    list_init(&request->held_link);
    request->attachment = NULL;
    request->by_id.hash = 0;
    request->read = NULL;
    request->rows = NULL;
    request->is_prefetched = false;
    request->question = NULL;
    request->call = NULL;
    request->is_in_raft = false;
    request->handed_at = request->began_at = request->ended_at = 0;
    request->wal_queued_at = request->wal_synced_at = request->committed_at = 0;
    request->position = 0;
    request->lease = (struct request_lease){0};
    request->reply = SLICE_EMPTY;
    request->source = (struct reply_source){0};
    request->state = REQUEST_NEW;
}

void server_reject(struct server *server, struct server_request *request, enum status status)
{
    ASSERT(status != STATUS_OK);
    reset(request);
    server__finish(server, request, status);
    server__kick(server);
}

void server__await_refusal(struct server *server, struct server_request *request)
{
    ASSERT(request->may_refuse != NULL);
    reset(request);
    server__move(server, request, REQUEST_REFUSING);
}

void server_submit(struct server *server, struct server_request *request)
{
    reset(request);
    server->requests->submitted_at = loop_now(server->loop);
    enum status status = check_request(server, request);
    if (status == STATUS_OK) {
        dispatch(server, request);
    } else {
        server__finish(server, request, status);
    }
    server__kick(server); /* The request may arrive after this turn's step phase. */
}

void server_submit_own(struct server *server, struct server_request *request)
{
    request->who = server_own_identity(server);
    request->started = loop_now(server->loop);
    if (request_is_write(request->kind)) {
        request->encoded = pb_encode_arena(request->message, request->arena);
    }
    server_submit(server, request);
}

bool server_request_is_revocable(const struct server_request *request)
{
    return request_may_end_with(request, STATUS_NO_LEADER);
}

void server_cancel(struct server *server, struct server_request *request, enum status why)
{
    if (request_outcome(request, REQUEST_ON_CANCEL) == STATUS_OK) {
        return;
    }
    if (request->state == REQUEST_WORKING) {
        server__abandon_rows(request, why);
        return;
    }
    server__give_up(server, request, why);
}
