/* v2 discovery (--discovery): the members of a new cluster find each other through a directory in the v2 store of
 * another etcd. Each registers its name and peer URLs there, and waits until _config/size members have done so. A
 * member that registers later fails with "cluster is full".
 *
 *   if (discovery_is_due(config, disk)) {
 *       discovery = discovery_start(env, loop, config, done, ctx);   // then config_set_discovered()
 *   }
 *
 * Start discovery only after all other startup checks: a registration is permanent, and a second one with the same
 * ID is rejected.
 *
 * Threads: loop thread only. */
#ifndef BOOTSTRAP_DISCOVERY_H
#define BOOTSTRAP_DISCOVERY_H

#include "config/config.h"
#include "env/loop.h"

/* Sets *out if --discovery or --discovery-endpoints (discovery_v3.h) is given and there is no WAL yet. With a
 * WAL, the flags are ignored with a warning. */
FALLIBLE discovery_is_due(const struct config *config, struct disk *disk, bool *out,
                          struct errbuf *why);

/* Fails if discovery_start() would fail before its first request. It does not connect. */
FALLIBLE discovery_check(struct env *env, struct loop *loop, const struct config *config,
                         struct errbuf *why);

struct discovery;
/* `cluster` has the format of --initial-cluster. It is NULL after a failure, which has been logged. */
typedef void discovery_done_fn(void *ctx, const char *cluster);
/* Registers this member and waits for the others. done() is called once, from the loop. An unreachable service
 * is retried indefinitely. */
struct discovery *discovery_start(struct env *env, struct loop *loop, const struct config *config,
                                  discovery_done_fn *done, void *ctx);
/* Like discovery_start(), but does not register: a proxy only waits for the complete member list. */
struct discovery *discovery_request(struct env *env, struct loop *loop, const struct config *config,
                                    discovery_done_fn *done, void *ctx);
/* Returns true if discovery has failed because the cluster is full. */
bool discovery_is_full(const struct discovery *discovery);
/* Sets the pointer to NULL, and accepts NULL. Must not be called from done(). */
void discovery_free(struct discovery **discovery);

#endif
