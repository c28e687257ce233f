/* v3 discovery (--discovery-endpoints): the members of a new cluster find each other through the keys below
 * /_etcd/registry/<--discovery-token> in another etcd. Each registers its name and peer URLs there, and waits until
 * _config/size members have done so. A member that registers later fails with "cluster is full".
 *
 * The functions are used like those for v2 discovery in discovery.h.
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
/* Sets the pointer to NULL, and accepts NULL. Must not be called from done(). */
void discovery_v3_free(struct discovery_v3 **discovery);

#endif
