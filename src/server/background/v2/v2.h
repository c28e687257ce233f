/* The v2 API's part of a member: reads, expiry and statistics.
 *
 * Threads: loop thread only. */
#ifndef SERVER_BACKGROUND_V2_H
#define SERVER_BACKGROUND_V2_H

#include "server/server_priv.h"

/* Serves a REQUEST_V2_READ. Returns false if it has to continue in a later turn. */
bool server__read_v2(struct server *server, struct server_request *request);

/* Count Raft messages for /v2/stats. They have no effect unless the v2 API is enabled. */
void server_stats_sent(struct server *server, const struct raft_message *messages, size_t count);
void server_stats_received(struct server *server, const struct raft_message *message);
void server_stats_unreachable(struct server *server, raft_id id);

#endif
