/* Copies the keys of the v2 API into the v3 store of a stopped member, as `etcdctl migrate` did until 3.4. Each
 * member is migrated separately: the same keys produce the same rows, here and in upstream etcd. The v2 keys are
 * kept.
 *
 * A key keeps its name and value; its created and modified indexes become its revisions. Directories, hidden keys
 * and TTLs are left out.
 *
 * Threads: the env's loop thread; blocks until done.
 * Failure: the database is unchanged. */
#ifndef OFFLINE_MIGRATE_H
#define OFFLINE_MIGRATE_H

#include "base/log.h"
#include "env/env.h"

struct migrate_options {
    struct env *env;
    const char *data_dir;
    const char *wal_dir; /* NULL: in data_dir */
    bool skips_ttl;      /* keys that expire are left out */
    /* Converts the file `from`, a sequence of JSON nodes, into the file `to`, a sequence of mvccpb.KeyValue
     * messages, each prefixed with its length (8 bytes, little-endian). NULL selects the default conversion. */
    enum err (*transform)(void *ctx, const char *from, const char *to, struct errbuf *why);
    void *ctx;
    /* Gets each temporary file that an interrupt should delete, and NULL at the end. */
    void (*on_temporary)(const char *path);
};

/* Sets *count_out to the number of keys written.
 *
 * ERR_LOCKED   a server has the database open
 * ERR_EXISTS   the v3 store has revisions that the v2 keys would take
 * ERR_INVALID  the WAL has changes of v3 keys that the database lacks
 * others       of the disk, ERR_CORRUPT */
FALLIBLE migrate_run(const struct migrate_options *options, size_t *count_out, struct errbuf *why);

#endif
