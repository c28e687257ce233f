/* --discovery-endpoints: members of a new cluster that do not know each other meet at the keys of
 * another etcd, below /_etcd/registry/<--discovery-token>. Each writes its name and URLs there, and
 * waits until there are as many as the key _config/size says. A member that comes too late is told
 * that the cluster is full.
 *
 * Like discovery.h, which does the same with a v2 service, and used like it.
 *
 * Threads: loop thread only. */
#ifndef BOOTSTRAP_DISCOVERY_V3_H
#define BOOTSTRAP_DISCOVERY_V3_H

#include "bootstrap/discovery.h"

/* Fails if discovery_v3_start() would fail before its first request. It does not connect. */
FALLIBLE discovery_v3_check(struct env *env, struct loop *loop, const struct config *config,
                            struct errbuf *why);

struct discovery_v3;
struct discovery_v3 *discovery_v3_start(struct env *env, struct loop *loop,
                                        const struct config *config, discovery_done_fn *done,
                                        void *ctx);
/* NULLs; safe on NULL. Not from done(). */
void discovery_v3_free(struct discovery_v3 **discovery);

#endif
