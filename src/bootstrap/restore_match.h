/* Decides whether the hosts of a bootstrap request the same restore, which only one of them performs.
 *
 * If both hosts have their source, a snapshot is compared by its hash, and a backup by the names of its files.
 * Otherwise the paths must be equal.
 *
 * Threads: any; describing reads a few bytes of the snapshot, or lists the backup. */
#ifndef BOOTSTRAP_RESTORE_MATCH_H
#define BOOTSTRAP_RESTORE_MATCH_H

#include "config/config.h"
#include "env/env.h"

#include "etcdc.pb-c.h"

/* Sets the restore_* fields, in the arena. */
void restore_match_describe(const struct config *config, struct disk *disk, struct arena *arena,
                            Etcdcpb__PollResponse *out);
/* ERR_AGAIN names the difference. */
FALLIBLE restore_match_check(const Etcdcpb__PollResponse *own, const Etcdcpb__PollResponse *other,
                             const char *endpoint, struct errbuf *why);

#endif
