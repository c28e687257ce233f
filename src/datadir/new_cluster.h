/* --force-new-cluster: a member of a cluster becomes a cluster of its own, with its data.
 *
 * Threads: the env's loop thread; blocks until done.
 * Failure: a sentence; the log is as it was. */
#ifndef DATADIR_NEW_CLUSTER_H
#define DATADIR_NEW_CLUSTER_H

#include "base/log.h"
#include "env/env.h"

struct config;
struct snap;

struct new_cluster_options {
    struct env *env;
    const struct config *config;
    const struct log *log;
    uint64_t wal_segment_bytes; /* 0: etcd's */
    uint64_t least_index;       /* a WAL that ends before this entry is left as it is: ERR_EOF */
};

/* Removes every other member by entries at the end of the log, before it is opened to run. `snap` is
 * all zero without a snapshot. ERR_INVALID: this member was removed. ERR_CORRUPT, or from the disk. */
FALLIBLE new_cluster_force(const struct new_cluster_options *options, const struct snap *snap,
                           struct errbuf *why);

#endif
