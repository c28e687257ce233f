/* The request state machine as one table: which state may follow which, whether the request may have had an effect
 * in each, and what each interruption does to it.
 *
 * Clients retry even a write after STATUS_NOT_SERVING or STATUS_NO_LEADER. So a request that may have had an effect
 * never gets either status, and server__finish() asserts that.
 *
 * Threads: any; the functions hold no state. */
#ifndef SERVER_REQUEST_STATES_H
#define SERVER_REQUEST_STATES_H

#include "server/request.h"

enum request_event {
    REQUEST_ON_TIMEOUT,            /* It is older than the request timeout. */
    REQUEST_ON_LEADERLESS_TIMEOUT, /* The same, while the member has no leader. */
    REQUEST_ON_CANCEL,             /* Its client has left, or its deadline has passed. */
    REQUEST_ON_NO_LEADER,          /* There has been no leader for an election timeout. */
    REQUEST_ON_REFUSAL,            /* The member sends its clients to other members. */
    REQUEST_ON_FENCE,              /* The member's data has been found inconsistent. */
    REQUEST_ON_REMOVAL,            /* The member is no longer part of the cluster. */
    REQUEST_ON_STOP,
    REQUEST_EVENT_COUNT,
};

bool request_may_move(enum request_state from, enum request_state to);
/* Returns false if the event ends no request in that state. */
bool request_state_reacts(enum request_state state, enum request_event event);
/* Returns the status with which the event ends the request, or STATUS_OK if it continues to wait. The caller may
 * replace STATUS_TIMEOUT and STATUS_CANCELED by a status that names the cause. */
enum status request_outcome(const struct server_request *request, enum request_event event);
/* Returns false if the status would make a client repeat something that may have had an effect. */
bool request_may_end_with(const struct server_request *request, enum status status);

#endif
