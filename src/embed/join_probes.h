/* Responds at --listen-metrics-urls while a member waits to join or bootstrap a cluster. /livez succeeds, because a
 * restart would not help. Every other request fails with status 503.
 *
 * Threads: loop thread only. */
#ifndef EMBED_JOIN_PROBES_H
#define EMBED_JOIN_PROBES_H

#include "config/config.h"
#include "env/loop.h"

struct join_probes;

/* Fails if an address is in use, or with the error of a TLS file. */
FALLIBLE join_probes_open(struct env *env, struct loop *loop, const struct config *config,
                          struct join_probes **out, struct errbuf *why);
/* Closes the listeners. Sets the pointer to NULL, and accepts NULL. */
void join_probes_close(struct join_probes **probes);

#endif
