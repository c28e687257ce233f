/* The transition table of the request states (enum request_state in server/request.h). ASKING means that a request
 * needs a read index, which has not been requested yet. The usual paths, each of which ends in DONE:
 *
 *   LOCAL -> RANGING, WORKING, AWAITS_LEASE or AWAITS_LEADER   this member's state
 *   ASKING -> AWAITS_READ_INDEX -> CONFIRMED -> the same       linearizable reads
 *   PROPOSED -> WORKING or REMOVING                            writes
 *   ASKING -> ... -> RANGING -> HELD -> PROPOSED               writes that GATE_READ_INDEX holds
 *   AWAITS_CHANGE -> PROPOSED                                  membership changes, one at a time
 *   AWAITS_LEADER -> ASKING -> ...                             membership changes that the leader makes
 *
 * A request that waits for cold rows is WORKING. If they were only prefetched, it is LOCAL afterwards. */
#include "server/request/states.h"

#include "base/planted.h"

/* Whether a request may have had an effect that must not be repeated. */
enum effect {
    NEVER,
    IF_MEMBERS, /* if it is a membership change, which reads the member list after the leader has made it */
    IF_IN_RAFT, /* once Raft has taken its entry, until that is proved lost (resubmit.c) */
    MAYBE,
};

#define TO(state) (1U << REQUEST_##state)
#define WAITS STATUS_OK
#define TIMEOUT STATUS_TIMEOUT
#define CANCELED STATUS_CANCELED
#define NO_LEADER STATUS_NO_LEADER
#define REFUSED STATUS_NOT_SERVING
#define FENCED STATUS_FENCED
#define STOPPED STATUS_STOPPED

/* For each state: whether the request may have had an effect, the status with which each enum request_event ends it
 * (WAITS: the event does not), and the states that may follow. The column "leaderless" is a timeout without a
 * leader. */
static const struct {
    enum effect effect;
    enum status on[REQUEST_EVENT_COUNT];
    unsigned next; /* besides DONE */
} states[REQUEST_STATE_COUNT] = {
    /* clang-format off */
    /*                             effect       timeout  leaderless cancel   no leader  refusal  fence    removal  stop */
    [REQUEST_NEW]               = {NEVER,      {WAITS,   WAITS,   CANCELED, WAITS,     WAITS,   WAITS,   WAITS,   WAITS},
        TO(LOCAL) | TO(ASKING) | TO(CONFIRMED) | TO(HELD) | TO(PROPOSED) | TO(AWAITS_LEADER) | TO(AWAITS_CHANGE) | TO(REFUSING)},
    [REQUEST_LOCAL]             = {NEVER,      {WAITS,   WAITS,   CANCELED, WAITS,     WAITS,   FENCED,  WAITS,   STOPPED},
        TO(RANGING) | TO(WORKING) | TO(AWAITS_LEASE) | TO(AWAITS_LEADER)},
    [REQUEST_ASKING]            = {IF_MEMBERS, {TIMEOUT, TIMEOUT, CANCELED, NO_LEADER, REFUSED, FENCED,  STOPPED, STOPPED},
        TO(AWAITS_READ_INDEX)},
    [REQUEST_AWAITS_READ_INDEX] = {IF_MEMBERS, {TIMEOUT, TIMEOUT, CANCELED, NO_LEADER, REFUSED, FENCED,  STOPPED, STOPPED},
        TO(CONFIRMED)},
    /* Without a leader, the entries up to its read index may never arrive. */
    [REQUEST_CONFIRMED]         = {IF_MEMBERS, {WAITS,   TIMEOUT, CANCELED, WAITS,     REFUSED, FENCED,  WAITS,   STOPPED},
        TO(RANGING) | TO(WORKING) | TO(AWAITS_LEASE) | TO(PROPOSED)},
    [REQUEST_RANGING]           = {IF_MEMBERS, {WAITS,   WAITS,   CANCELED, WAITS,     WAITS,   FENCED,  WAITS,   STOPPED},
        TO(RANGING) | TO(WORKING) | TO(AWAITS_LEASE) | TO(HELD)},
    /* A renewal may have reached the leader, but repeating it is harmless. */
    [REQUEST_AWAITS_LEASE]      = {NEVER,      {TIMEOUT, TIMEOUT, CANCELED, WAITS,     REFUSED, WAITS,   WAITS,   STOPPED},
        TO(RANGING)},
    [REQUEST_AWAITS_LEADER]     = {MAYBE,      {TIMEOUT, TIMEOUT, CANCELED, WAITS,     WAITS,   FENCED,  WAITS,   STOPPED},
        TO(PROPOSED) | TO(ASKING) | TO(AWAITS_CHANGE)},
    [REQUEST_AWAITS_CHANGE]     = {NEVER,      {TIMEOUT, TIMEOUT, CANCELED, NO_LEADER, REFUSED, FENCED,  STOPPED, STOPPED},
        TO(PROPOSED) | TO(AWAITS_LEADER)},
    [REQUEST_HELD]              = {NEVER,      {TIMEOUT, TIMEOUT, CANCELED, NO_LEADER, REFUSED, FENCED,  REFUSED, STOPPED},
        TO(PROPOSED)},
    /* After a fence the other members may still apply it, so its outcome is unknown. */
    [REQUEST_PROPOSED]          = {IF_IN_RAFT,  {TIMEOUT, TIMEOUT, CANCELED, NO_LEADER, REFUSED, TIMEOUT, STOPPED, STOPPED},
        TO(WORKING) | TO(REMOVING)},
    [REQUEST_REMOVING]          = {MAYBE,      {WAITS,   WAITS,   CANCELED, WAITS,     WAITS,   FENCED,  WAITS,   STOPPED},
        0},
    /* Only a read that waits for rows is interrupted, and it ends when its job returns. */
    [REQUEST_WORKING]           = {MAYBE,      {WAITS,   WAITS,   CANCELED, WAITS,     WAITS,   FENCED,  WAITS,   STOPPED},
        TO(WORKING) | TO(LOCAL)},
    [REQUEST_REFUSING]          = {NEVER,      {WAITS,   WAITS,   CANCELED, WAITS,     WAITS,   WAITS,   WAITS,   REFUSED},
        0},
    [REQUEST_DONE]              = {MAYBE,      {WAITS,   WAITS,   WAITS,    WAITS,     WAITS,   WAITS,   WAITS,   WAITS},
        0},
    /* clang-format on */
};

static bool may_have_effect(const struct server_request *request)
{
    switch (states[request->state].effect) {
    case NEVER:
        return false;
    case IF_MEMBERS:
        return request_changes_members(request->kind);
    case IF_IN_RAFT:
        return request->is_in_raft;
    case MAYBE:
        break;
    }
    return true;
}

bool request_may_move(enum request_state from, enum request_state to)
{
    return to == REQUEST_DONE ? from != REQUEST_DONE : (states[from].next & (1U << to)) != 0;
}

bool request_state_reacts(enum request_state state, enum request_event event)
{
    return states[state].on[event] != WAITS;
}

enum status request_outcome(const struct server_request *request, enum request_event event)
{
    enum status status = states[request->state].on[event];
    /* Only clients that have opted in get the errors of these two events. Others would report them, and do better to
     * wait. */
    bool has_not_opted_in = (event == REQUEST_ON_NO_LEADER && !request->needs_leader) ||
                            (event == REQUEST_ON_REFUSAL && request->may_refuse == NULL);
    return has_not_opted_in || !request_may_end_with(request, status) ? WAITS : status;
}

bool request_may_end_with(const struct server_request *request, enum status status)
{
    if (status == REFUSED) {
        /* A repeated login only leaves an unused token. */
        return !may_have_effect(request) || request->kind == REQUEST_AUTHENTICATE ||
               PLANTED(refuse_forwarded);
    }
    return status != NO_LEADER || !may_have_effect(request);
}
