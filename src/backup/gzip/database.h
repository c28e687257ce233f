/* Opens a database or a snapshot, compressed or not, for reading. A digest is not checked.
 *
 * Threads: one at a time; blocks. */
#ifndef BACKUP_GZIP_DATABASE_H
#define BACKUP_GZIP_DATABASE_H

#include "backup/gzip/compressed.h"
#include "storage/backend/backend.h"
#include "storage/bolt/bolt.h"

/* The structure must not be moved while it is open. */
struct backup_database {
    const char *path; /* borrowed */
    struct bolt *bolt;
    struct bolt_tx *tx;
    struct backup_gunzip_disk gunzip;
};

FALLIBLE backup_database_open(struct disk *disk, const char *path, struct backup_database *out,
                              struct errbuf *why);
/* Like backup_database_open(), but without a lock or a memory map, which some network file systems lack. It suits a
 * few look-ups. */
FALLIBLE backup_database_peek(struct disk *disk, const char *path, struct backup_database *out,
                              struct errbuf *why);
void backup_database_close(struct backup_database *database);

/* Calls `fn` with each row of a bucket, in bounded memory. It replaces database->tx. An error of `fn` ends the scan,
 * and is returned. Any bucket but `key` may be missing. */
typedef enum err backup_item_fn(void *ctx, const struct bolt_item *item);
FALLIBLE backup_database_scan(struct backup_database *database, enum backend_bucket name,
                              backup_item_fn *fn, void *ctx, struct errbuf *why);

#endif
