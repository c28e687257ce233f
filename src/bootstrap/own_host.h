/* This host's address, for a member whose flags do not give all of its URLs (config_set_host()).
 *
 * Threads: loop thread only, before anything is served: the functions block on the disk and on DNS. */
#ifndef BOOTSTRAP_OWN_HOST_H
#define BOOTSTRAP_OWN_HOST_H

#include "config/config.h"
#include "env/env.h"

/* Records the address durably for later starts. */
FALLIBLE own_host_save(const struct config *config, struct disk *disk, const char *host,
                       struct errbuf *why);

/* Gives a member that has a WAL its recorded address, with or without --join. A new address in
 * --initial-advertise-peer-urls replaces the record. A restored data directory has no such record: with --join, the
 * member's peer URL in the database replaces it.
 *
 * ERR_INVALID: other hosts cannot reach the URLs in the flags */
FALLIBLE own_host_recall(struct config *config, struct env *env, struct errbuf *why);

/* Returns the IP address of this host that `hostname` is or resolves to, in the arena.
 *
 * ERR_NOT_FOUND  the name cannot be resolved
 * ERR_INVALID    it is another host's */
FALLIBLE own_host_resolve(struct env *env, struct arena *arena, const char *hostname,
                          const char **out, struct errbuf *why);

/* Returns this host's address among the endpoints of --join, in the arena.
 *
 * ERR_NOT_FOUND: there is none, or it is ambiguous */
FALLIBLE own_host_find_listed(const struct config *config, struct env *env, struct arena *arena,
                              const char **out, struct errbuf *why);

#endif
