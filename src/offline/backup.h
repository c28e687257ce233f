/* Backup of the v2 API's time: a copy of a member's directory, log and all, that a new cluster can be
 * founded from with --force-new-cluster. Unlike a snapshot it holds the keys of the v2 API.
 *
 * The copy belongs to nobody: its log has ids of its own, and of the source's membership only what
 * stands in the .snap file. Entries that changed members, or named them, are empty ones in the copy, so
 * that indices stay what they were. The source is only read, and a server may run on it, unless its
 * database is wanted too.
 *
 * Source:  etcdctl 3.4's and etcdutl 3.5's `backup`.
 * Threads: the env's loop thread; blocks until done.
 * Failure: a sentence; the target may be left half made, and no server starts from it then. */
#ifndef OFFLINE_BACKUP_H
#define OFFLINE_BACKUP_H

#include "base/log.h"
#include "env/env.h"

struct backup_options {
    struct env *env;
    const struct log *log;
    const char *data_dir;
    const char *wal_dir;        /* NULL: in data_dir */
    const char *backup_dir;     /* may have no member/snap with anything in it, and no log */
    const char *backup_wal_dir; /* NULL: in backup_dir */
    bool with_v3;               /* the database, and the entries that wrote it */
};

/* ERR_LOCKED: a server has the database open. Others: of the disk, ERR_CORRUPT. */
FALLIBLE backup_run(const struct backup_options *options, struct errbuf *why);

#endif
