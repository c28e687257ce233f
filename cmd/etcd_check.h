/* etcd --check-config: judges the settings as a start would, and changes nothing: no socket, no file, no
 * data directory. */
#ifndef CMD_ETCD_CHECK_H
#define CMD_ETCD_CHECK_H

#include "config/config.h"
#include "env/loop.h"

/* Judges what config_load() leaves to the start: the founding of the cluster, certificates and their expiry, the key of
 * signed tokens. The log names each fault. Returns the exit status. */
int etcd_check(struct env *env, struct loop *loop, const struct config *config);

#endif
