/* The entry point of requests. Each descends through its gates (server/gates.h). Then a write is proposed, and a read
 * is queued (queue.c). */
#include "server/request/requests_priv.h"

#include "base/planted.h"
#include "codec/proto/pb.h"

static constexpr unsigned READ_GATES = GATE_BIT(GATE_ADMISSION);
static constexpr unsigned WRITE_GATES =
    READ_GATES | GATE_BIT(GATE_READ_INDEX) | GATE_BIT(GATE_MEMBER_STATUS);

/* Compatibility: a write that times out or is canceled is a failed proposal, also if it was held, because upstream
 * would have proposed it. One that is rejected is not. */
void server__give_up(struct server *server, struct server_request *request, enum status status)
{
    bool is_held = gate_entry_is_waiting(&request->gate_entry) && request->state != REQUEST_NEW;
    if (request->state == REQUEST_PROPOSED || request->state == REQUEST_AWAITS_CHANGE || is_held) {
        server_metrics_proposal_failed(server->metrics);
    }
    server__finish(server, request, status);
}

/* Dispatches a request that has passed its gates, according to the `way` of its type. */
static inline void dispatch(struct server *server, struct server_request *request,
                            enum request_way way)
{
    switch (way) {
    case REQUEST_BY_LOG:
        ASSERT(request->attachment != NULL);
        server__move(server, request, REQUEST_PROPOSED);
        node_propose_request(server->node, request->attachment, request->flow);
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

void server__on_gates_passed(void *ctx, struct gate_entry *entry)
{
    struct server_request *request = gate_request(entry);
    struct server *server = ctx;
    server->requests->submitted_at = loop_now(server->loop);
    dispatch(server, request, request_type(request->kind)->way);
    server__kick(server);
}

/* Initializes the server's fields of a request, which may have been submitted before. */
static void reset(struct server_request *request)
{
    ASSERT(request->done != NULL);
    ASSERT(request->arena != NULL);
    list_init(&request->link);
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
    ASSERT(!gate_entry_is_waiting(&request->gate_entry) || request->state == REQUEST_NEW);
    reset(request);
    server__finish(server, request, status);
    server__kick(server);
}

void server__await_refusal(struct server *server, struct server_request *request)
{
    ASSERT(request->may_refuse != NULL);
    gate_queue_remove(&request->gate_entry);
    reset(request);
    server__move(server, request, REQUEST_REFUSING);
}

void server_submit_through(struct server *server, struct server_request *request,
                           unsigned limit_gates)
{
    enum request_way way = request_type(request->kind)->way;
    unsigned gates = limit_gates | (way == REQUEST_BY_LOG ? WRITE_GATES : READ_GATES);
    reset(request);
    server->requests->submitted_at = loop_now(server->loop);
    if (gate_queue_enter(&server->requests->gates, &request->gate_entry, gates) == GATE_PASS) {
        dispatch(server, request, way);
    }
    server__kick(server); /* The request may arrive after this turn's step phase. */
}

void server_submit(struct server *server, struct server_request *request)
{
    server_submit_through(server, request, 0);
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

bool server_request_is_delayed(const struct server_request *request)
{
    return gate_entry_is_waiting(&request->gate_entry) && request->state == REQUEST_NEW;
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
    if (server_request_is_delayed(request)) {
        request->started = loop_now(server->loop); /* The server's metrics exclude the delay. */
    }
    server__give_up(server, request, why);
}
