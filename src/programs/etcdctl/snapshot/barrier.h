/* Confirms that a snapshot has every write that was acknowledged before the command began.
 *
 * The Snapshot call sends whatever a member has, even without a quorum. A linearizable read before it makes the member
 * catch up, and gives the revision that a current snapshot has. A proxy may still send the two calls to different
 * members. So the revision in a saved file is compared with that of the read. A stream cannot be read back, and needs an
 * endpoint whose responses all come from one member.
 *
 * Threads: loop thread only. The functions turn the loop.
 * Failure: ERR_AGAIN if the snapshot may be outdated, with a message that names --consistency=s. */
#ifndef CTL_SNAPSHOT_BARRIER_H
#define CTL_SNAPSHOT_BARRIER_H

#include "programs/common/ctl.h"

struct barrier {
    int64_t revision;
    uint64_t member_id; /* of the member that served the read */
    /* If not NULL, the user was denied the read, and both checks fail with this error. The download is still attempted,
     * so that its own denial is reported and reaches the audit log. */
    const char *denial;
    /* If not NULL, the member was reachable but did not serve the read, for this reason. */
    const char *failure;
};

/* Makes the linearizable read, and waits for an election if necessary. With `is_optional`, it leaves half of the time
 * until the deadline for the download, and reports a failed read only in out->failure.
 *
 * ERR_IO   the endpoint is unreachable until the deadline */
FALLIBLE barrier_pass(struct ctl *ctl, mono_ns deadline, bool is_optional, struct barrier *out,
                      struct errbuf *why);
/* Checks the revision of a downloaded snapshot. Other errors are those of reading it. */
FALLIBLE barrier_check_file(struct ctl *ctl, const struct barrier *barrier, const char *path,
                            struct errbuf *why);
/* Checks that the endpoint leads to that member only. Call it before and after streaming a snapshot. */
FALLIBLE barrier_check_member(struct ctl *ctl, const struct barrier *barrier, struct errbuf *why);

#endif
