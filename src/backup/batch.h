/* Bulk-loads rows into a database file in transactions of bounded size. The file is not synced: the caller syncs it
 * when it is complete, and recreates it after a crash.
 *
 * Threads: one at a time.
 * Failure: error messages name the file. After an error, only batch_close() may be called. */
#ifndef BACKUP_BATCH_H
#define BACKUP_BATCH_H

#include "storage/backend/backend.h"
#include "storage/bolt/bolt.h"

struct batch {
    const char *path; /* borrowed */
    struct errbuf *why;
    struct bolt *db;
    struct bolt_tx *tx;
    /* Cached for the transaction; NULL: not opened yet. */
    struct bolt_bucket *buckets[BUCKET_COUNT];
    uint64_t bytes;
    uint64_t rows;
};

/* Creates the file if it does not exist. */
FALLIBLE batch_open(struct disk *disk, const char *path, struct errbuf *why, struct batch *out);
/* Commits if `err` is ERR_OK, and closes the database. Safe after a failed batch_open(). */
FALLIBLE batch_close(struct batch *batch, enum err err);

/* Opens or creates a bucket. *out is valid until the next batch_put(). */
FALLIBLE batch_bucket(struct batch *batch, enum backend_bucket name, struct bolt_bucket **out);
FALLIBLE batch_put(struct batch *batch, enum backend_bucket name, struct slice key,
                   struct slice value);
/* Returns `err`. Unless that is ERR_OK, it also sets batch->why to the transaction's error message. */
FALLIBLE batch_explain(const struct batch *batch, enum err err);

#endif
