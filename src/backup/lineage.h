/* Distinguishes a timeline that continues the data of an older one from a timeline of an unrelated cluster.
 *
 * The cluster ID cannot do that: a restore changes it, and hosts that have lost their disks bootstrap an empty
 * cluster with the old one. So the first snapshot decides. It descends from an older timeline if
 *
 *   - it names that timeline as the source of its restore, or
 *   - it is of a restored cluster, and shares a write with that timeline: the same revision, key and value, or
 *   - it shares a write, contradicts none, and has reached that timeline's last revision. Shared writes alone prove
 *     nothing, because an application initializes every empty cluster in the same way.
 *
 * Compaction and retention remove this evidence. So the service decides when a timeline starts, and repeats the result
 * in the label (a header, see backup/snapshot.h) of each snapshot. The origin of a timeline is its oldest ancestor.
 * A timeline without such a label is unrelated only if its files still show that.
 *
 * Threads: one at a time; blocks. */
#ifndef BACKUP_LINEAGE_H
#define BACKUP_LINEAGE_H

#include "backup/snapshot.h"

/* Follows the selected timeline back through its ancestors. Returns true if that ends at a timeline that descends from
 * none of the older ones, although they have data; *origin_out is that timeline. The selection is unchanged afterwards. */
bool backup_lineage_is_broken(struct backup_folder *folder, uint64_t *origin_out);

/* Returns the descent and the origin for the label of a new snapshot of `timeline`, which is at `path` and not yet among
 * the files. Unreadable files prove no descent. Changes the selection. */
struct backup_label_notes backup_lineage_decide(struct backup_folder *folder, uint64_t timeline,
                                                const char *path);

#endif
