/* Finds the author of each revision in the files that `etcd --audit-log` writes (api/audit.h).
 *
 * Register the revisions of interest with audit_log_want(), then read the files of all members, in any order. They may
 * be rotated or compressed with gzip. Memory grows with the number of revisions, not with the size of the files. A line
 * that is not a JSON object with a revision is skipped.
 *
 * Another cluster, or a restored or forced one, can produce the same revision number. So a line counts only if it names
 * no other cluster, is close to the time of the change, and is clearly closer than any line with another author.
 *
 * Threads: loop thread only. */
#ifndef CTL_AUDIT_LOG_H
#define CTL_AUDIT_LOG_H

#include "programs/common/ctl.h"

struct audit_change; /* private to audit_log.c */

/* A zeroed struct is empty. */
struct audit_log {
    struct audit_change *changes; /* sorted by revision, once files are read */
    size_t count;
    size_t cap;
    uint64_t
        cluster_id; /* The caller sets the ID of the cluster whose changes are wanted. 0: it is unknown. */
    size_t columns; /* display width of the longest author name */
};

/* Registers a revision whose author is wanted. `ms` is the time of the change, late by at most `precision_ms`. If `ms`
 * is 0, the time is unknown, and a line of any timeline matches. */
void audit_log_want(struct audit_log *log, int64_t revision, bool is_put, int64_t ms,
                    int64_t precision_ms);
/* Reads audit log files. Returns CTL_OK, or an exit code after printing the error. */
int audit_log_read(struct ctl *ctl, struct audit_log *log, const char *const *paths, size_t count);
/* Returns the author: the user, else the name in the client's certificate, else the client's address without the port.
 * Returns "" for a lease expiry, and NULL if the files do not identify the author. */
const char *audit_log_who(const struct audit_log *log, int64_t revision);
void audit_log_fini(struct audit_log *log);

#endif
