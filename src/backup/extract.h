/* Extracts a key range of a backup into a separate database, so that its history can be read without a restore.
 *
 * The rows of the newest revision are copied even if they are outside the range, so that the database has that
 * revision. Leases are not copied, so no key expires while the database is in use.
 *
 * Threads: one at a time; blocks until done. */
#ifndef BACKUP_EXTRACT_H
#define BACKUP_EXTRACT_H

#include "backup/replay.h"

/* Creates replay->database with the keys of replay->range, after it has checked the snapshot's digest. With
 * `is_continued`, it adds a later span to an existing database. The errors are those of backup_replay_run(). */
FALLIBLE backup_extract(const struct backup_replay *replay, bool is_continued, struct errbuf *why);

#endif
