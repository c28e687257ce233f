/* The single assessment of this member's health (server/background/health/verdict.c). The probes, Status, the
 * failure tolerance and the metrics only report it.
 *
 * Threads: loop thread only. */
#ifndef SERVER_VERDICT_H
#define SERVER_VERDICT_H

struct server;
struct server_request;

/* Each field is NULL while its condition holds, and otherwise the reason: a static string that begins with "this
 * member". */
struct verdict {
    const char *progress; /* It has a leader, and entries get committed and applied. */
    const char *service;  /* It accepts clients. */
    const char
        *storage; /* Its disks accept writes. Only then does a voter count toward the quorum. */
};

struct verdict server_verdict(const struct server *server);
/* Returns the reason that is closest to the cause, or NULL if all three facts hold. */
const char *server_fault(const struct server *server);

/* Call it for a read that may run. Returns false if it is a health check that lacks its evidence: it has then
 * failed, or stays in its list for the next iteration. */
bool verdict_admits_read(struct server *server, struct server_request *request);

#endif
