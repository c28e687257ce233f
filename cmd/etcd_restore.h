/* --restore-from: turns an empty member into a restored single-member cluster.
 *
 * Threads: loop thread only, before anything is served; the functions block. */
#ifndef CMD_ETCD_RESTORE_H
#define CMD_ETCD_RESTORE_H

#include "config/config.h"
#include "env/env.h"

/* Call it at every start. It completes a restore that was interrupted after its commit point. Without --join, it
 * also restores a member that would bootstrap a cluster. */
FALLIBLE etcd_restore_prepare(struct env *env, const struct config *config, struct errbuf *why);

/* Restores a member that has no WAL. After an error it still has none, so the next start tries again. */
FALLIBLE etcd_restore(struct env *env, const struct config *config, struct errbuf *why);

/* Logs that the flag has no effect, if it is set. */
void etcd_restore_warn_ignored(const struct config *config, const char *reason);

/* For --check-config: checks the settings of a member without data, and reads the source. */
FALLIBLE etcd_restore_check(struct env *env, const struct config *config, struct arena *arena,
                            struct errbuf *why);

#endif
