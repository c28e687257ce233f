/* Gives the files that a tool has created as root to the user of a service.
 *
 * Threads: any; blocks. */
#ifndef ENV_POSIX_OWNER_H
#define ENV_POSIX_OWNER_H

#include "base/err.h"

/* Durably gives `path`, and everything in it, the owner and the group of `reference`. It follows no symbolic link below
 * `path`, and does nothing unless this process runs as root. */
FALLIBLE posix_copy_owner(const char *reference, const char *path, struct errbuf *why);

#endif
