/* Decides whether the cluster that responds at the endpoints of --join is the one that the flags mean. An address
 * is not an identity: another cluster may still hold one of them, or a DNS record may be stale.
 *
 * The token. "etcd-cluster", the default, counts as no token. No data directory records the token, so there are
 * two sources: the flag with which a member runs, and the IDs of the initial members, which are hashes of their
 * peer URLs and the token. Either confirms this host's token, because a restore changes only the second. Without
 * a confirmation, a member that runs with another token contradicts it. So do IDs that were derived from another
 * token, unless the cluster lists this host's peer URL: `member update` and a restore also cause such IDs.
 *
 * The list of endpoints. A voter is *unlisted* if no endpoint leads to it or names it. The cluster "accounts for"
 * an endpoint that belongs to one of its members. An empty host is one without data that waits to bootstrap.
 *
 *   - A list with which hosts may bootstrap names all voters. The cluster has to account for all endpoints, or for
 *     a quorum of --cluster-size. An empty host at a member's address counts only if no voter is unlisted.
 *   - Any other list names some members. A cluster with unlisted voters has to account for half of the endpoints.
 *   - A cluster that expects this host may be smaller, as while it grows from one member. It has the same token
 *     or the same --join, or it has no --join and the same --cluster-size. It must also have no unlisted voter, or
 *     list this host's peer URL, because command lines get copied.
 *
 * Threads: any; the functions are pure. */
#ifndef BOOTSTRAP_JOIN_MATCH_H
#define BOOTSTRAP_JOIN_MATCH_H

#include "config/config.h"
#include "state/membership/member.h"

#include "etcdc.pb-c.h"

/* What one endpoint of --join has reported. A silent one has only `text`. */
struct join_endpoint {
    const char *text;
    uint64_t cluster_id; /* This and `member_id` are 0 unless a member has responded. */
    member_id member_id;
    const Etcdcpb__ReportResponse *report; /* Only etcd.c sends it. */
    const struct member *empty_host;       /* The host waits to bootstrap a cluster. */
};

/* Describes this member's flags to hosts that are about to join. */
void join_match_settings(const struct config *config, Etcdcpb__JoinSettings *out);

/* Returns the hash of --initial-cluster-token, or 0 if there is no token. */
uint64_t join_match_token(const struct config *config);

/* Returns the member that has one of this host's peer URLs, or NULL. */
const Etcdserverpb__Member *join_match_own_url(const struct config *config,
                                               const Etcdserverpb__MemberListResponse *list);

/* `list` is the member list of one endpoint, with a header. The configuration's URLs need not be final.
 *
 * ERR_INVALID  the endpoints or the token contradict the cluster
 * ERR_AGAIN    the cluster accounts for too few endpoints, which changes if more of them respond */
FALLIBLE join_match_check(const struct config *config, const Etcdserverpb__MemberListResponse *list,
                          const struct join_endpoint *endpoints, size_t count, struct errbuf *why);

#endif
