/* Implements --force-new-cluster, which turns a member into a single-member cluster with its data.
 *
 * Threads: the env's loop thread; blocks until done.
 * Failure: `why` has the error message, and the WAL is unchanged. */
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
    uint64_t wal_segment_bytes; /* 0 selects etcd's default */
    uint64_t least_index;       /* a WAL that ends before this entry is left as it is: ERR_EOF */
};

/* Appends entries that remove every other member. Call it before the WAL is opened to run the member. `snap` is all
 * zero without a snapshot. Fails with ERR_INVALID if this member was removed, ERR_CORRUPT, or a disk error. */
FALLIBLE new_cluster_force(const struct new_cluster_options *options, const struct snap *snap,
                           struct errbuf *why);

#endif
