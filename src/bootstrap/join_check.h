/* Tries the credentials with which this member would join again after losing its data. It logs in at the endpoints of
 * --join as a join does, and lists the roles, which needs the same role as adding a member.
 *
 * A check runs only on demand, because a login is an entry in the Raft log, and it reads the credentials' files on
 * the event loop.
 *
 * Threads: loop thread only. */
#ifndef BOOTSTRAP_JOIN_CHECK_H
#define BOOTSTRAP_JOIN_CHECK_H

#include "config/config.h"
#include "env/loop.h"

struct Etcdcpb__RejoinCheck;
struct join_check;

/* Borrows its arguments. */
struct join_check *join_check_new(struct env *env, struct loop *loop, const struct config *config);
/* Sets the pointer to NULL, and accepts NULL. */
void join_check_free(struct join_check **check);

/* Reports the last result, or starts a check if that is old or users have changed since. out->reason is borrowed
 * until the next event-loop iteration. */
void join_check_poll(struct join_check *check, uint64_t auth_revision,
                     struct Etcdcpb__RejoinCheck *out);

#endif
