/* Decides whether the next WAL sync starts immediately, or waits briefly for more entries.
 *
 * Clients that wait for a response before their next request return together, just after the sync of their entries. The
 * disk is then busy with the entries of other clients, which have queued meanwhile. Two groups form, each waits for the
 * other's sync, and every sync carries half of what it could. So a sync may wait until it has about as many entries as
 * were just written, plus those already queued.
 *
 * It waits only while that pays. After every sync, the time until its clients return is measured, and the next sync
 * waits only if that time is usually well below the duration of a sync. So there is no wait if requests do not follow
 * responses, or follow them slowly. A single client never waits, because its entry is all that is expected.
 *
 * Threads: its owner's. Nothing can fail. */
#ifndef STORAGE_GROUP_COMMIT_H
#define STORAGE_GROUP_COMMIT_H

#include "env/env.h"

struct group_commit {
    uint64_t sync_ns; /* smoothed duration of a sync; 0 before the first */
    /* About the median time from a sync's end until most of its clients return. */
    uint64_t return_ns;
    mono_ns synced_at; /* when the last sync ended */
    size_t awaited;    /* entries of returning clients that have not arrived yet */
    size_t expected;   /* the next sync starts once this many entries are queued */
    mono_ns until;     /* or at this time; 0 means immediately */
};

void group_commit_init(struct group_commit *group);
/* Records the end of a sync of `count` entries, with `queued` more entries waiting. */
void group_commit_synced(struct group_commit *group, mono_ns now, uint64_t sync_ns, size_t count,
                         size_t queued);
/* Records the arrival of `count` entries. */
void group_commit_arrived(struct group_commit *group, mono_ns now, size_t count);
/* Returns the time until which a sync of `queued` entries should wait for more, or 0 to start it now. */
mono_ns group_commit_wait(const struct group_commit *group, mono_ns now, size_t queued);

#endif
