/* Some keys of a backup in a database of their own: what there is to know of them without a restore.
 *
 * The rows of the newest revision are there whatever their keys, so that the database has that revision.
 * Keys have no leases: nothing runs out while they are looked at.
 *
 * Threads: one at a time; blocks until done. */
#ifndef BACKUP_EXTRACT_H
#define BACKUP_EXTRACT_H

#include "backup/replay.h"

/* Makes replay->database with the keys of replay->range, after it has checked the snapshot's digest. With
 * `is_continued`, it adds a later span to an existing database. The errors are those of backup_replay_run(). */
FALLIBLE backup_extract(const struct backup_replay *replay, bool is_continued, struct errbuf *why);

#endif
