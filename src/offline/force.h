/* Does to a stopped member what --force-new-cluster does at a start, and keeps a copy of its data.
 *
 * The result is an ordinary data directory, also for upstream etcd. An interrupted run can be repeated.
 *
 * Threads: the env's loop thread; blocks until done. */
#ifndef OFFLINE_FORCE_H
#define OFFLINE_FORCE_H

#include "env/env.h"

struct force_options {
    struct env *env;
    const char *data_dir;
    const char *wal_dir;  /* "": in data_dir */
    const char *copy_dir; /* must be missing; becomes a data directory with the WAL inside */
    bool is_dry_run;
    /* Receives each reason to doubt the member's data. Unless they are accepted, the run is then a dry one. */
    void (*on_doubt)(void *ctx, const char *reason);
    void *ctx;
    bool accepts_doubts;
};

/* Appends lines for the operator to `report`, also before an error. ERR_LOCKED: the member is running. */
FALLIBLE force_run(const struct force_options *options, struct buf *report, struct errbuf *why);

#endif
