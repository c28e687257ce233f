/* Reads the member list from a data directory, for a cluster that has no quorum to log anyone in.
 *
 * The member may be running: nothing is locked or written, and no key is read.
 *
 * Ownership: results live in ctl->arena.
 * Threads:   loop thread only; the functions block, so call them between samplings. */
#ifndef CTL_DIAGNOSE_LOCAL_MEMBERS_H
#define CTL_DIAGNOSE_LOCAL_MEMBERS_H

#include "programs/common/ctl.h"
#include "programs/diagnosis/sample.h"

/* The errors are those of the disk, and ERR_CORRUPT. */
FALLIBLE local_members_read(struct ctl *ctl, const char *data_dir,
                            const Etcdserverpb__MemberListResponse **out, struct errbuf *why);
/* Returns false if the metrics of a member show that the list is stale, or of another cluster. */
bool local_members_fit(const Etcdserverpb__MemberListResponse *list, const struct sample *sample);
/* Returns the list in one of the usual data directories that a member's metrics confirm, or NULL. */
const Etcdserverpb__MemberListResponse *local_members_find(struct ctl *ctl,
                                                           const struct sample *sample);

#endif
