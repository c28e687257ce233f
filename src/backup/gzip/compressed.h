/* Compressed snapshots: gzip files of independent blocks with an index (docs/internals/formats/backup.md). A database
 * can be read from one in place, which needs no space on a volume that may be full.
 *
 * Threads: one at a time for each file; blocks. */
#ifndef BACKUP_GZIP_COMPRESSED_H
#define BACKUP_GZIP_COMPRESSED_H

#include "env/env.h"

#include <stdatomic.h>

/* Writes a compressed copy, which is not synced, and is left behind after an error. Another thread can set
 * *is_canceled; the result is then ERR_CLOSED. */
FALLIBLE backup_compress(struct disk *disk, const char *source, const char *target,
                         const atomic_bool *is_canceled, struct errbuf *why);

/* Returns ERR_CORRUPT if the index is invalid or the file is truncated. A gzip file without an index passes. */
FALLIBLE backup_compressed_check(struct disk *disk, const char *path, struct errbuf *why);

/* A disk that shows the content of another disk's gzip files. It can only open, read and close them, and report their
 * size. A file without an index is converted in memory when it is opened. */
struct backup_gunzip_disk {
    struct disk disk;
    struct disk *inner;
};
void backup_gunzip_disk_init(struct backup_gunzip_disk *disk, struct disk *inner);

#endif
