/* Runs etcd as a v2 proxy (proxy/v2_proxy.h) instead of a member: with --proxy, or because the discovered cluster is
 * full. */
#ifndef CMD_ETCD_V2_PROXY_H
#define CMD_ETCD_V2_PROXY_H

#include "config/config.h"
#include "env/loop.h"

/* Serves until a signal arrives, and stores its number in *signum_out. If the proxy cannot start, `why` has the
 * reason, except for ERR_CANCELED, whose reason has been logged. */
FALLIBLE etcd_v2_proxy(struct env *env, struct loop *loop, struct config *config, int *signum_out,
                       struct errbuf *why);

#endif
