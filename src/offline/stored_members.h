/* Reads the member list of a database or a snapshot, which may be compressed. It takes no lock, so the list of a
 * running member may be unreadable for a moment.
 *
 * Threads: any; blocks. */
#ifndef OFFLINE_STORED_MEMBERS_H
#define OFFLINE_STORED_MEMBERS_H

#include "env/env.h"
#include "state/membership/member.h"

/* Adds the members that `members` lacks. */
FALLIBLE stored_members_read(struct disk *disk, const char *path, struct member_set *members,
                             struct errbuf *why);

#endif
