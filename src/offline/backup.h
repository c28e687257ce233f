/* The v2-style backup: a copy of a member's data directory, including the WAL, from which a new cluster can be
 * bootstrapped with --force-new-cluster. Unlike a snapshot, it contains the keys of the v2 API.
 *
 * The copy has new member and cluster IDs, and keeps only the membership in the .snap file. Entries that change or
 * publish members are replaced with empty ones, so that indexes stay the same. The source is only read, and a server
 * may be running on it unless the v3 database is copied too.
 *
 * Source:  etcdctl 3.4's and etcdutl 3.5's `backup`.
 * Threads: the env's loop thread; blocks until done.
 * Failure: the target may be left incomplete; no server starts from it then. */
#ifndef OFFLINE_BACKUP_H
#define OFFLINE_BACKUP_H

#include "base/log.h"
#include "env/env.h"

struct backup_options {
    struct env *env;
    const struct log *log;
    const char *data_dir;
    const char *wal_dir;        /* NULL: in data_dir */
    const char *backup_dir;     /* must have no WAL, and nothing in member/snap */
    const char *backup_wal_dir; /* NULL: in backup_dir */
    bool with_v3;               /* also copy the database and the v3 entries */
};

/* Returns ERR_LOCKED if a server has the database open, ERR_CORRUPT, or an error of the disk. */
FALLIBLE backup_run(const struct backup_options *options, struct errbuf *why);

#endif
