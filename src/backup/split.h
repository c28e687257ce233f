/* Takes apart the files of a backup that come one behind the other, as `cat` gives them, and puts them into
 * a folder. Their order does not matter. Each begins with what tells its kind and its length:
 *
 *   a snapshot     two meta pages of the database, which say how long it is; 32 bytes of digest follow. It may be
 *                  compressed with gzip
 *   a change file  gzip, up to the record CHANGEFILE_END
 *
 * Timelines and times come from the contents. A snapshot without a label, or a change file without a time, gets the
 * first time that a change file records for its revision or a later one.
 *
 * Threads: one at a time; blocks until the source has ended. */
#ifndef BACKUP_SPLIT_H
#define BACKUP_SPLIT_H

#include "backup/changefile.h"

/* `dir` exists and is empty. `now_ms`: the time of what no change file knows.
 *
 * ERR_CORRUPT    something else stands in between, or the end is missing
 * other errors   of the source and of the disk; some files may be there */
FALLIBLE backup_split(const struct changefile_source *source, struct disk *disk, const char *dir,
                      int64_t now_ms, struct errbuf *why);

#endif
