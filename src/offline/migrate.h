/* Copies the keys of the v2 API into the v3 store of a member that is not running, as `etcdctl migrate`
 * did until 3.4. Every member of a cluster is migrated by itself: the same keys make the same rows, whichever
 * program writes them. The v2 keys stay where they are.
 *
 * A key keeps its name and value; the indexes of its creation and of its last change become its
 * revisions. Directories, hidden keys and times to live are left out.
 *
 * Threads: the env's loop thread; blocks until done.
 * Failure: a sentence; the database is as it was. */
#ifndef OFFLINE_MIGRATE_H
#define OFFLINE_MIGRATE_H

#include "base/log.h"
#include "env/env.h"

struct migrate_options {
    struct env *env;
    const char *data_dir;
    const char *wal_dir; /* NULL: in data_dir */
    bool skips_ttl;      /* keys that expire are left out */
    /* Makes the file `to` out of `from`: nodes in JSON, one behind the other, into mvccpb.KeyValue
     * messages with the length of each before it (8 bytes, little endian). NULL: as said above. */
    enum err (*transform)(void *ctx, const char *from, const char *to, struct errbuf *why);
    void *ctx;
    /* Gets each temporary file that an interrupt should delete, and NULL at the end. */
    void (*on_temporary)(const char *path);
};

/* *count_out: keys that were written.
 *
 * ERR_LOCKED   a server has the database open
 * ERR_EXISTS   the v3 store has revisions that the v2 keys would take
 * ERR_INVALID  the log has changes of v3 keys that the database lacks
 * others       of the disk, ERR_CORRUPT */
FALLIBLE migrate_run(const struct migrate_options *options, size_t *count_out, struct errbuf *why);

#endif
