/* Tells a timeline that continues the data of an older one from a timeline of an unrelated cluster.
 *
 * The cluster ID cannot do that: a restore changes it, and hosts that have lost their disks bootstrap an empty
 * cluster with the old one. So a timeline descends from an older one if its first snapshot contains a write that the
 * older one has too, with the same revision, key and value.
 *
 * Threads: one at a time; blocks. */
#ifndef BACKUP_LINEAGE_H
#define BACKUP_LINEAGE_H

#include "backup/folder.h"

/* Follows the selected timeline back through its ancestors. Returns true if that ends at a timeline that descends from
 * none of the older ones, although they have data; *origin_out is that timeline. Unreadable files prove no descent.
 * The selection is unchanged afterwards. */
bool backup_lineage_is_broken(struct backup_folder *folder, uint64_t *origin_out);

#endif
