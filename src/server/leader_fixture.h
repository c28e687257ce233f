/* Lets tests check whether a member is the leader. */
#ifndef LEADER_FIXTURE_H
#define LEADER_FIXTURE_H

#include "server/server_priv.h"

static inline bool server_is_leader(const struct server *server)
{
    return server->is_leader;
}

#endif
