/* Bootstrap of a cluster by empty hosts that all have the same --join and --cluster-size.
 *
 * An empty host draws a random member ID and stores it on the disk that will hold its WAL (join_record.h). The
 * ID stays with that disk, name and peer URLs: a host that loses or changes one of them draws another. The
 * host then polls all listed endpoints, itself included, in rounds that never overlap. A waiting host responds
 * with its member entry and the cluster ID of its plan. A round has one of these results:
 *
 *   adopt    A running member lists this host's ID, and no response shows that the ID has ever published.
 *            The host starts under that ID. It queries the peer URLs of its plan for this, because a member
 *            without a quorum does not serve clients yet.
 *   join     An endpoint serves the client API, so a cluster exists. If it matches the flags (join_match.h), the
 *            host joins it as a new member (join_cluster.h), and never confirms that it is empty again.
 *            Otherwise the host waits.
 *   plan     Every endpoint is a waiting host, and they are at least --cluster-size distinct hosts, this one
 *            among them. Their entries become this host's plan, which it stores before it responds with it.
 *   decide   The same, the plan is unchanged, and every host has responded with that plan. The host starts the
 *            cluster with all hosts of the plan as voters.
 *            With --restore-from, only the host with the first name decides. It restores a single-member
 *            cluster, which the others then join.
 *   wait     This covers everything else, in particular any error or timeout.
 *
 * Hosts with different values of --initial-cluster-token make no plan together.
 *
 * Safety: two clusters never exist at the same time on the listed hosts.
 *
 *  1. A plan that is decided was seen by two rounds of one host. So there was an instant between them at which
 *     exactly its disks were in the listed hosts. Let P and Q be two decided plans, with P's instant first.
 *     They have the same hosts, or none in common: each host's plan consists of the hosts on its own list, and
 *     all hosts of a plan have responded with it. Differing lists therefore never decide. Hosts are counted by
 *     ID, so a host that is listed under two names counts once.
 *  2. Every disk of Q has responded with Q, and was empty then. Its host had seen, in a completed round, a disk
 *     that is newer than one of P. Rounds do not overlap and a lost disk does not return, so no later round
 *     shows P, however long responses are delayed: that host cannot decide P any more.
 *  3. It cannot adopt or join P's cluster either. Consider the first disk of Q, or successor of one, that does:
 *     it needs a response from a listed host that is in P's cluster already. That host has a disk of Q or a
 *     successor, too, so the former was not the first.
 *  4. So Q is decided only after every disk that has ever held P's cluster is lost, and nothing starts P later.
 *
 * No write is acknowledged before a majority of the plan stores it, so a minority of disks may be lost at any
 * moment. A host that loses its disk after it has responded has a new ID, and replaces its old one through the
 * cluster. A host that crashes keeps its ID and adopts; it has no WAL, so it has never voted.
 *
 * The argument assumes that an endpoint leads to one host, not to a load balancer, and that the cluster does not
 * live on solely on hosts outside the list. A disk image that brings back an ID is a rollback (rollback.h).
 *
 * Compatibility: an upstream member serves the client API, so it counts as a cluster. It never confirms.
 *
 * Threads: loop thread only. Writing the record blocks the loop, which serves nothing else yet. */
#ifndef BOOTSTRAP_BOOTSTRAP_H
#define BOOTSTRAP_BOOTSTRAP_H

#include "bootstrap/joining.h"
#include "client/client.h"

#define BOOTSTRAP_POLL_PATH "/etcdcpb.Bootstrap/Poll"

struct bootstrap;

/* Reports a result, from the loop. With `why`, the bootstrap has failed. With `joined`, the client addresses are
 * free again, and the callee owns joined->members. With neither, a cluster exists: the host keeps responding to
 * polls until bootstrap_free(), but makes none until bootstrap_resume(). The callee may not free the bootstrap. */
typedef void bootstrap_done_fn(void *ctx, const struct joined *joined, const char *why);

/* Listens on the client URLs and starts to poll. The configuration must have its final addresses. It is borrowed
 * until bootstrap_free(), as is what `client` points to. */
struct bootstrap *bootstrap_start(struct env *env, struct loop *loop, const struct config *config,
                                  const struct client_options *client, bootstrap_done_fn *done,
                                  void *ctx);
/* Polls again, because the cluster that was reported cannot be joined. */
void bootstrap_resume(struct bootstrap *bootstrap);
/* Sets the pointer to NULL, and accepts NULL. */
void bootstrap_free(struct bootstrap **bootstrap);

#endif
