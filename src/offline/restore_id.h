/* The identity of one restore with --from.
 *
 * The hosts of a cluster restore independently, so they can agree only through their inputs. Their member IDs and
 * the cluster ID are hashes of the token, as in any new cluster, and also of:
 *
 *   the state        a hash of the restored data. Members with different data get different cluster IDs, and refuse
 *                    each other.
 *   the generation   a random number. With several members and a token of the operator's, it is the newest timeline in the
 *                    backup instead, so that one command with --bump-revision works on each host.
 *
 * A backup that is still being written gives other results later. So the ID also records every choice that the first
 * host made beyond the timeline and the revision, and --restore-id repeats them on the other hosts.
 *
 * Threads: any. */
#ifndef OFFLINE_RESTORE_ID_H
#define OFFLINE_RESTORE_ID_H

#include "env/env.h"
#include "storage/bolt/bolt.h"

struct restore_id {
    int64_t snapshot_revision; /* of the snapshot that the restore started from */
    int64_t snapshot_s;        /* the time in the snapshot's name, in seconds since 1970 */
    int64_t compact_revision;  /* at which the restored store was compacted */
    int64_t bump_base; /* the revision bump counts from here, if the restored revision is lower */
    int64_t chosen_ms; /* when the revision was taken from the clock, since 1970; 0: it was not */
    uint64_t generation;
    uint64_t state;
    uint64_t cluster_id; /* the result, which also depends on the members and the token */
};

/* Appends the fields in hexadecimal, separated by dots. */
void restore_id_print(const struct restore_id *id, struct buf *out);
bool restore_id_parse(struct slice text, struct restore_id *out);

/* Hashes all that a client can observe of a database: keys and their history, leases, users and roles. */
FALLIBLE restore_id_hash_state(struct bolt_tx *tx, uint64_t *out);

/* The margin for writes after the end of a backup, as upstream's guide recommends it. */
#define RESTORE_UNSEEN_WRITES INT64_C(1000000000)

/* Returns the revision at which a restored cluster starts: the larger of the clock in units of 100 microseconds, and
 * `highest` plus the margin. The clock covers earlier restores that left no trace in the source. Its unit keeps the
 * result below 10^14 until the year 2286, because Lua clients print numbers with 14 digits.
 *
 * A store that was restored at `previous_ms` (0: never) may be ahead of the clock. Half of the time since then is added
 * to its margin, so that a second restore of the same file also starts above the first, and the clock catches up. */
int64_t restore_id_choose_revision(int64_t highest, int64_t previous_ms, int64_t now_ms);
/* Clients in JavaScript, and jq, keep revisions in doubles. */
#define RESTORE_REVISION_LIMIT (INT64_C(1) << 53)

#endif
