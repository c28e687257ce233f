/* Proof that a member's peer URL leads to this host, which is about to take that member's place.
 *
 * This host's own view proves nothing: a retired machine still resolves its name to itself. But a member without
 * a stream to a peer dials that peer's URL several times per second, and names both ends in the request. So this
 * host listens on its peer URLs, rejects every request, and notes who has tried to reach whom. If a quorum of the
 * voters arrives here when it dials a member, that member does not run at its URL. If the member is merely down,
 * and its URL leads elsewhere, nobody arrives.
 *
 * Compatibility: upstream members dial in the same way, so the proof does not depend on them.
 *
 * Threads: loop thread only. */
#ifndef BOOTSTRAP_JOIN_CLAIM_H
#define BOOTSTRAP_JOIN_CLAIM_H

#include "config/config.h"
#include "env/loop.h"

#include "rpc.pb-c.h"

struct join_claim;

/* Listens on --listen-peer-urls. It fails if an address is in use, or with the error of a TLS file. */
FALLIBLE join_claim_open(struct env *env, struct loop *loop, const struct config *config,
                         uint64_t cluster_id, struct join_claim **out, struct errbuf *why);
/* Frees the addresses. Sets the pointer to NULL, and accepts NULL. */
void join_claim_close(struct join_claim **claim);

/* Fails with ERR_AGAIN unless a quorum of the voters in `list`, or every voter but `member`, has just dialed
 * `member` and reached this host. */
FALLIBLE join_claim_check(const struct join_claim *claim,
                          const Etcdserverpb__MemberListResponse *list,
                          const Etcdserverpb__Member *member, struct errbuf *why);

#endif
