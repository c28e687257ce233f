/* The protocol between the state check (comparison.c) and the background tasks that check, keep and replace data.
 *
 * A resynchronization takes three steps. The outvoted member takes the leader's offer, and enters RESYNC_WAITING. Its
 * heartbeat responses then request the database. The leader takes that request, and sends it.
 *
 * Threads: loop thread only. */
#ifndef SERVER_MEMBER_STATUS_COMPARISON_H
#define SERVER_MEMBER_STATUS_COMPARISON_H

#include "state/membership/member.h"

struct server;

/* Requests that the leader compare the members' data, because another check has found a difference. */
void comparison_request_check(struct server *server);
/* Reports an upstream member that is known to have other keys, or RAFT_NONE. */
void comparison_set_differing_upstream(struct server *server, member_id id);
/* Returns true, on the leader, if that member has last reported that it is fenced. */
bool comparison_is_member_fenced(const struct server *server, member_id id);

/* server/background/integrity/resync.c describes the steps. Applying pauses in all but the first. */
enum resync_step : uint8_t {
    RESYNC_IDLE,
    RESYNC_WAITING,
    RESYNC_READING,
    RESYNC_READ,
    RESYNC_INSTALLING
};

/* Returns true once for each heartbeat of a leader that has the majority's data, while this member has other data. */
bool comparison_take_offer(struct server *server);
void comparison_set_resync_step(struct server *server, enum resync_step step);
/* On a leader with the majority's data, returns each request for its database once; then RAFT_NONE. */
member_id comparison_take_request(struct server *server);

/* Records that safety_copy.c has kept a copy of the differing data. The record lasts until the data is consistent
 * again. */
void member_status_on_safety_copy(struct server *server);
bool member_status_has_safety_copy(const struct server *server);

#endif
