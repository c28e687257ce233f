/* --at, --rev, --backup and --timeline: which state of the store a command reads.
 *
 *     static const struct pflag_spec flags[] = {READ_SOURCE_FLAGS, ...};
 *     code = read_source_open(ctl, call, prefix, &revision);
 *     pager_init(&pager, ctl, prefix, revision);
 *
 * Threads: loop thread only.
 * Failure: an exit code, after the error has been printed. */
#ifndef CTL_READ_SOURCE_H
#define CTL_READ_SOURCE_H

#include "programs/common/ctl.h"

#define BACKUP_FLAG                                                                                \
    {"backup",                                                                                     \
     0,                                                                                            \
     PFLAG_NONEMPTY,                                                                               \
     "",                                                                                           \
     "read from this continuous backup directory instead of the cluster",                          \
     NULL}

#define READ_SOURCE_FLAGS                                                                          \
    {"at",                                                                                         \
     0,                                                                                            \
     PFLAG_TIME,                                                                                   \
     "",                                                                                           \
     "read keys as of this time, such as '10 minutes ago' or 2026-12-23T10:00 (with upstream "     \
     "etcd, this requires --backup)",                                                              \
     NULL},                                                                                        \
        BACKUP_FLAG,                                                                               \
        {"rev", 0, PFLAG_INT64, "0", "read the store as of this revision (0: the latest)", NULL},  \
        KV_TIMELINE_FLAG

/* Checks the flags and calls pager_open(), so that ctl->client reads the cluster or the backup. From a backup, it can
 * read only the keys that begin with `prefix`. *revision_out is the revision to read, or 0 for the latest. */
int read_source_open(struct ctl *ctl, const struct command_call *call, struct slice prefix,
                     int64_t *revision_out);

/* The first and last step of read_source_open(), for commands that connect in their own way. */
int read_source_check(struct ctl *ctl, const struct pflag_set *flags);
int read_source_revision(struct ctl *ctl, const struct pflag_set *flags, int64_t *revision_out);

/* Prints the error of a failed read. If the revision is compacted, the message points to --backup. */
int read_source_fail(struct ctl *ctl, const char *error);

#endif
