/* --discovery: members of a new cluster that do not know each other meet at a directory of some
 * running etcd's v2 keys. Each writes its name and URLs there, and waits until there are as many as
 * the key _config/size says. A member that comes too late is told that the cluster is full.
 *
 *   if (discovery_is_due(config, disk)) {
 *       discovery = discovery_start(env, loop, config, done, ctx);   // then config_set_discovered()
 *   }
 *
 * Register only when nothing else keeps the member from starting: an id is taken once for all, and
 * the next start with it is refused.
 *
 * Threads: loop thread only. */
#ifndef BOOTSTRAP_DISCOVERY_H
#define BOOTSTRAP_DISCOVERY_H

#include "config/config.h"
#include "env/loop.h"

/* The flag is given, or --discovery-endpoints (discovery_v3.h), and there is no log yet. With a log the flag is ignored, and the log says so. */
FALLIBLE discovery_is_due(const struct config *config, struct disk *disk, bool *out,
                          struct errbuf *why);

/* Fails if discovery_start() would fail before its first request. It does not connect. */
FALLIBLE discovery_check(struct env *env, struct loop *loop, const struct config *config,
                         struct errbuf *why);

struct discovery;
/* `cluster` is what --initial-cluster would say. NULL: it has failed, and the log says why. */
typedef void discovery_done_fn(void *ctx, const char *cluster);
/* done() is called once, from the loop. While the service cannot be reached, it is asked again: that
 * may last for ever. */
struct discovery *discovery_start(struct env *env, struct loop *loop, const struct config *config,
                                  discovery_done_fn *done, void *ctx);
/* Asks who the members are without becoming one, for a proxy. Waits until all are there. */
struct discovery *discovery_request(struct env *env, struct loop *loop, const struct config *config,
                                    discovery_done_fn *done, void *ctx);
/* Has discovery failed because the cluster has all its members already? */
bool discovery_is_full(const struct discovery *discovery);
/* NULLs; safe on NULL. Not from done(). */
void discovery_free(struct discovery **discovery);

#endif
