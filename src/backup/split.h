/* Splits a concatenation of backup files, as `cat` produces it, into a directory. Their order does not matter. The
 * content of each file shows its kind and its length:
 *
 *     snapshot     two meta pages give the database's length, and a 32-byte digest follows; it may be gzipped
 *     change file  gzip data, up to the record CHANGEFILE_END
 *
 * Timelines and times come from the contents. A snapshot without a label, or a change file without a time, gets the
 * first time that a change file records for its revision or a later one.
 *
 * Threads: one at a time; blocks until the source has ended. */
#ifndef BACKUP_SPLIT_H
#define BACKUP_SPLIT_H

#include "backup/changefile.h"

/* `dir` must exist and be empty. A file whose time cannot be determined gets `now_ms`.
 *
 * ERR_CORRUPT  the input contains other data, or is truncated
 * other        errors of the source and of the disk; some files may have been written */
FALLIBLE backup_split(const struct changefile_source *source, struct disk *disk, const char *dir,
                      int64_t now_ms, struct errbuf *why);

#endif
