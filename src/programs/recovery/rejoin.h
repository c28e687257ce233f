/* Adds this host to a running cluster as --join would, and writes the files with which its member then starts.
 *
 * The files are a WAL that has only the new IDs, and the join record (bootstrap/join_record.h). A member with a WAL
 * never bootstraps a cluster, whatever its settings are.
 *
 * Threads: loop thread only; it turns the loop until it is done. */
#ifndef RECOVERY_REJOIN_H
#define RECOVERY_REJOIN_H

#include "config/config.h"
#include "env/loop.h"
#include "state/membership/member.h"

struct rejoin_options {
    struct env *env;
    struct loop *loop;
    struct config *config; /* It is changed, and describes the new files afterwards. */
    struct config_strings endpoints;
    const char *data_dir;
    const char *wal_dir; /* NULL: in data_dir */
    /* Receives each new reason to wait. */
    void (*on_wait)(void *ctx, const char *reason);
    void *ctx;
};

struct rejoin_result {
    member_id member_id;
    bool has_changed_cluster; /* Also after an error: the member list may have changed. */
};

/* ERR_TIMEOUT: the cluster has not accepted this host within a minute. */
FALLIBLE rejoin_run(const struct rejoin_options *options, struct rejoin_result *out,
                    struct errbuf *why);

#endif
