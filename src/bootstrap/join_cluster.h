/* --join: a member without data adds itself to a running cluster, of etcd.c or of upstream etcd.
 * With --cluster-size, empty hosts bootstrap one together instead (bootstrap.h).
 *
 *   join_cluster_recall(config, env, &is_due, &joined, why);   // not due: the member has a WAL
 *   join = join_cluster_new(env, loop, config);
 *   join_cluster_find_host(join, done, ctx);   // config has addresses that the others can reach
 *   ... every address is bound ...
 *   join_cluster_add(join, done, ctx);         // join_cluster_result() is for server_open()
 *
 * The addresses are bound in between, so that one in use leaves no dead learner in the cluster.
 *
 * The cluster must match the flags (join_match.h), and no other member may have this one's name. A member with
 * this host's peer URL is removed first, if the cluster's own connections prove that this host has taken its
 * place (join_claim.h). Its ID is never reused, because the leader counts on what it has acknowledged.
 *
 * While the cluster is unreachable, busy or unhealthy, each step is retried with a warning. The join fails only
 * on errors that the operator has to correct.
 *
 * The new member is a learner. It is promoted automatically (server/background/members/roster.c).
 *
 * Threads: loop thread only. */
#ifndef BOOTSTRAP_JOIN_CLUSTER_H
#define BOOTSTRAP_JOIN_CLUSTER_H

#include "bootstrap/joining.h"

/* Prepares every start, with or without --join, and determines whether this member has to join. A member with a
 * WAL gets its recorded address (own_host.h), and in `joined_out` what it has recorded when it joined, if that is still there.
 *
 * ERR_INVALID: other hosts cannot reach the URLs in the flags */
FALLIBLE join_cluster_recall(struct config *config, struct env *env, bool *is_due_out,
                             struct joined *joined_out, struct errbuf *why);

struct join_cluster;
/* Called once, from the loop. `why` is NULL on success, or else an error message for the operator. */
typedef void join_cluster_done_fn(void *ctx, const char *why);

/* Borrows the configuration until join_cluster_free(). */
struct join_cluster *join_cluster_new(struct env *env, struct loop *loop, struct config *config);
void join_cluster_find_host(struct join_cluster *join, join_cluster_done_fn *done, void *ctx);
void join_cluster_add(struct join_cluster *join, join_cluster_done_fn *done, void *ctx);
/* Returns why the join last had to wait, or "". */
const char *join_cluster_obstacle(const struct join_cluster *join);
/* Returns true if join_cluster_find_host() has found no cluster, and this host has to restore one instead. */
bool join_cluster_must_restore(const struct join_cluster *join);
/* Returns the IDs and the member list. The caller owns the member set. */
struct joined join_cluster_result(struct join_cluster *join);
/* Sets the pointer to NULL, and accepts NULL. Must not be called from done(). */
void join_cluster_free(struct join_cluster **join);

/* For a member without a WAL. ERR_CORRUPT: its database has entries. It changes nothing. */
FALLIBLE join_cluster_check_empty(const struct config *config, struct disk *disk,
                                  struct errbuf *why);

#endif
