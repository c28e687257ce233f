/* etcd --check-config: validates the settings as a real start would, but opens no socket and creates no file or data
 * directory. */
#ifndef CMD_ETCD_CHECK_H
#define CMD_ETCD_CHECK_H

#include "config/config.h"
#include "env/loop.h"

/* Checks what config_load() leaves to startup: listen addresses, cluster discovery, certificates and their expiry,
 * the JWT key and the audit log. It calls the same functions as a start, except that it predicts the result of
 * binding. Logs each problem, and returns the exit status. */
int etcd_check(struct env *env, struct loop *loop, struct config *config);

/* Refuses a start that would create the wrong data. It writes nothing, so call it before the sandbox creates the data
 * directory. */
FALLIBLE etcd_check_start(struct disk *disk, const struct config *config, struct errbuf *why);

#endif
