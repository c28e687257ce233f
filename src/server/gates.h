/* The gates through which a request descends, in their order (server/gate_queue.h). ARCHITECTURE.md has their table.
 *
 * Until it has passed GATE_ADMISSION, a request is REQUEST_NEW. No timeout, refusal or stall detector sees it then,
 * and only server_cancel() or its gate ends it.
 *
 * Threads: loop thread only. */
#ifndef SERVER_GATES_H
#define SERVER_GATES_H

#include "server/request.h"

struct server;

enum request_gate : uint8_t {
    /* The gates of limits, which api/limits registers. Their lanes are per user and connection, so that a slow tenant
     * behind a proxy delays no other. */
    GATE_RATE,
    GATE_TENANT_WINDOW,
    GATE_QUOTA,
    /* The gates of server/runtime/admission.c. A read passes only the first. */
    GATE_ADMISSION,
    GATE_READ_INDEX,
    GATE_MEMBER_STATUS,
    GATE_COUNT,
};

static_assert(GATE_COUNT <= GATES_MAX);

/* Returns the queue. Its `ctx` is the server. */
struct gate_queue *server_gates(const struct server *server);
/* Like server_submit(), but the request first passes `limit_gates`: GATE_BIT() of gates before GATE_ADMISSION. A gate
 * rejects it with server_reject(). */
void server_submit_through(struct server *server, struct server_request *request,
                           unsigned limit_gates);

static inline struct server_request *gate_request(struct gate_entry *entry)
{
    return CONTAINER_OF(entry, struct server_request, gate_entry);
}

#endif
