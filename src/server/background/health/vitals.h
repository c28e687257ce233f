/* The detector of this member's health, whose findings are part of its status (server/member_status/member_status.h).
 *
 * Threads: loop thread only. */
#ifndef SERVER_BACKGROUND_VITALS_H
#define SERVER_BACKGROUND_VITALS_H

struct server;
struct server_request;

/* Call it for a read that may run. Returns false if it is a health check that lacks its evidence: it has then
 * failed, or stays in its list for the next iteration. */
bool vitals_admit_read(struct server *server, struct server_request *request);

#endif
