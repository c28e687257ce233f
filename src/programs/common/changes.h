/* Reads the retained changes of a key or a prefix, in the order of programs/undo/change_feed.h, and waits
 * until they are complete.
 *
 * Threads: loop thread only.
 * Failure: an exit code, after the error has been printed. */
#ifndef CTL_CHANGES_H
#define CTL_CHANGES_H

#include "programs/common/ctl.h"
#include "programs/undo/cursor.h"

struct changes {
    struct slice key;
    bool is_prefix;
    int64_t since;  /* the first revision to read; 0: the oldest */
    int64_t until;  /* the last revision to read; 0: the latest */
    bool with_prev; /* Events have prev_kv where it is retained. */
    /* Borrows the event until it returns. Returning false ends the read. */
    bool (*on_event)(void *ctx, const Mvccpb__Event *event);
    void *ctx;
    /* Out: a compaction at this revision has removed changes from `since` on; 0: none has. */
    int64_t compacted;
    int64_t newest; /* Out: the last revision that was read. */
    uint64_t
        cluster_id; /* Out: the cluster that made the changes, also with --backup; 0: unknown. */
};

/* Describes one of the run's clients for the code in src/programs/apply and src/programs/undo. */
struct store_client changes_store(struct ctl *ctl, struct client *client);
/* Needs a client of pager_open(). */
int changes_read(struct ctl *ctl, struct changes *changes);

#endif
