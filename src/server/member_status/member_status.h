/* Decides what this member may do. Detectors only report what they see, the tables of transitions.c draw the
 * conclusions, and the rest of the server calls member_status_may() or reads a field of member_status_get().
 * transitions.h has the permissions and the fields.
 *
 *   forks.c        the sender continues another history of the Raft log
 *   divergence.c   a majority follows such a leader
 *   guard.c        this member's disk was rolled back
 *   survey.c       the hosts of --join serve without this member
 *   comparison.c   the data differs from that of other members
 *   progress.c     this member does not keep up with the cluster; refusals.c then sends its clients away
 *   vitals.c       a disk or the Raft log is stuck (in server/background/health)
 *
 * hooks.h connects the detectors to the server's messages, reads and entries. comparison.h is for the tasks that
 * check, keep and replace data.
 *
 * Threads: loop thread only. */
#ifndef SERVER_MEMBER_STATUS_H
#define SERVER_MEMBER_STATUS_H

#include "server/member_status/transitions.h"

struct server;

/* `permission` is a single one. This is cheap enough for every request. */
bool member_status_may(const struct server *server, enum permission permission);
/* Returns the status at this moment. It queries every detector, so on the path of a request, test a permission first.
 * All background tasks must be loaded. */
struct member_status member_status_get(const struct server *server);
/* Returns true if the state has changed. `detail` is one line for the operator; only evidence that ends the
 * process needs it. */
bool member_status_report(struct server *server, enum evidence evidence, const char *detail);

#endif
