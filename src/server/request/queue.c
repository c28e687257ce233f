/* The lists in which requests wait. Each request is on the list of its current state; server__move() changes the
 * state, as states.c allows.
 *
 * The done() callbacks of finished requests run at the end of the persist phase, before the output of the turn is
 * sent, and never from inside another function. */
#include "server/request/requests_priv.h"

static_assert(REQUEST_KIND_COUNT <= 64, "succeeded_kinds has a bit for each");

void server__move(struct server *server, struct server_request *request, enum request_state state)
{
    ASSERT(request_may_move(request->state, state));
    list_del(&request->link);
    /* A RANGING request, a read that runs in steps, is also on the list of its lane (read_queue.c). */
    if (request->state == REQUEST_RANGING) {
        list_del(&request->lane_link);
    }
    if (state == REQUEST_RANGING) {
        server__enter_lane(server, request);
    }
    request->state = state;
    list_add_tail(&server->requests->in_state[state], &request->link);
}

/* ---- requests and their entries --------------------------------------------------------------- */

/* The payload of an entry that this member appends as the leader points back to its request. An entry that was
 * forwarded, or that a later leader replicates back to this member, arrives as plain bytes, and its request is found
 * by the ID in them. A single-member cluster does not need that map. */

static bool has_id(const struct map_node *node, const void *id)
{
    return node->hash == *(const uint64_t *)id;
}

void server__attach(struct server *server, struct server_request *request,
                    struct raft_payload *payload)
{
    ASSERT(request->id != 0); /* 0 cannot be looked up */
    ASSERT(request->attachment == NULL);
    ASSERT(payload->attached == NULL);
    payload->attached = request;
    request->attachment = payload;
    if (!machine_is_alone(server->machine)) {
        map_insert(&server->requests->proposed, &request->by_id, request->id);
    }
}

void server__detach(struct server *server, struct server_request *request)
{
    struct raft_payload *payload = request->attachment;
    if (payload != NULL) {
        payload->attached = NULL;
        raft_payload_unref(&payload);
        request->attachment = NULL;
    }
    if (request->by_id.hash != 0) { /* The hash is the ID, or 0 if the request is not in the map. */
        map_remove(&server->requests->proposed, &request->by_id);
        request->by_id.hash = 0;
    }
}

struct server_request *server__request_of_entry(struct server *server,
                                                const struct raft_entry *entry)
{
    if (entry->payload == NULL) {
        return NULL;
    }
    if (entry->payload->attached != NULL || server->requests->proposed.count == 0) {
        return entry->payload->attached;
    }
    struct slice bytes = raft_payload_slice(entry->payload);
    uint64_t id =
        entry->type == RAFT_ENTRY_NORMAL ? server__request_id(bytes) : server__change_id(bytes);
    struct map_node *node = id == 0 ? NULL : map_find(&server->requests->proposed, id, has_id, &id);
    if (node == NULL) {
        return NULL;
    }
    /* Two members could in theory generate the same ID, so the bytes must match too. */
    struct server_request *request = CONTAINER_OF(node, struct server_request, by_id);
    bool is_same =
        slice_eq(raft_payload_slice(entry->payload), raft_payload_slice(request->attachment));
    return is_same ? request : NULL;
}

/* ---- finishing requests ----------------------------------------------------------------------- */

/* Sets the request's status, releases what it holds, records metrics, and queues it for done(). */
void server__finish(struct server *server, struct server_request *request, enum status status)
{
    ASSERT(request_may_end_with(request, status));
    server__detach(server, request);
    if (gate_entry_is_waiting(&request->gate_entry)) {
        gate_queue_remove(&request->gate_entry);
        server__kick(server);
    }
    if (request->read != NULL) {
        request->read->drop(request->read);
        request->read = NULL;
    }
    server__cancel_lease_forward(request);
    peer_call_cancel(&request->call);
    request->status = status;
    server->succeeded_kinds |= (uint64_t)(status == STATUS_OK) << request->kind;
    if (request->kind == REQUEST_RANGE && request->began_at != 0) {
        server_metrics_ranged(server->metrics, status == STATUS_OK,
                              loop_now(server->loop) - request->began_at);
    }
    server_metrics_answered(server->metrics, request->kind, status == STATUS_OK,
                            request->started == 0 ? 0 : loop_now(server->loop) - request->started);
    server__move(server, request, REQUEST_DONE);
}

/* Ends a request with `status`. One that is WORKING can only end when its job returns. With --client-failover off,
 * clients get STATUS_STOPPED instead of STATUS_NOT_SERVING. */
static void interrupt(struct server *server, struct server_request *request, enum status status)
{
    if (request->state == REQUEST_WORKING) {
        server__abandon_rows(request, status);
    } else if (status == STATUS_NOT_SERVING && !server->config->client_failover) {
        server__finish(server, request, STATUS_STOPPED);
    } else {
        server__finish(server, request, status);
    }
}

void server__interrupt(struct server *server, enum request_event event,
                       request_filter_fn *is_exempt)
{
    for (enum request_state state = 0; state < REQUEST_STATE_COUNT; state++) {
        if (!request_state_reacts(state, event)) {
            continue;
        }
        LIST_FOR_EACH (requests_in(server, state), link) {
            struct server_request *request = CONTAINER_OF(link, struct server_request, link);
            enum status status = request_outcome(request, event);
            if (status != STATUS_OK && (is_exempt == NULL || !is_exempt(server, request))) {
                interrupt(server, request, status);
            }
        }
    }
}

/* Calls done() of each finished request, and charges the time to its client. */
void server__call_done(struct server *server)
{
    struct list *done = &server->requests->in_state[REQUEST_DONE];
    for (struct list *link = list_pop(done); link != NULL; link = list_pop(done)) {
        struct server_request *request = CONTAINER_OF(link, struct server_request, link);
        ASSERT(request->attachment == NULL);
        ASSERT(request->read == NULL);
        /* done() may free the request, or submit it again. */
        struct usage *usage = request->usage;
        server__charge(server, request);
        request->usage = NULL;
        request->done(request);
        usage_unref(&usage);
    }
    server__charge(server, NULL);
}
