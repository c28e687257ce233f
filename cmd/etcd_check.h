/* etcd --check-config: judges the settings as a start would, and changes nothing: no socket, no file, no
 * data directory. */
#ifndef CMD_ETCD_CHECK_H
#define CMD_ETCD_CHECK_H

#include "config/config.h"
#include "env/loop.h"

/* Judges what config_load() leaves to the start: listen addresses, the way to the cluster, certificates and their expiry,
 * the JWT key and the audit log. It calls the functions that a start calls, except that it predicts the result of binding.
 * The log names each fault. Returns the exit status. */
int etcd_check(struct env *env, struct loop *loop, struct config *config);

/* Refuses a start that would create the wrong data. It writes nothing, so call it before the sandbox creates the data
 * directory. */
FALLIBLE etcd_check_start(struct disk *disk, const struct config *config, struct errbuf *why);

#endif
