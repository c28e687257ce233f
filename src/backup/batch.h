/* Writes very many rows into a database file in transactions of a bounded size. The file is not synced:
 * the caller syncs it when it is complete, and makes it anew after a crash.
 *
 * Threads: one at a time.
 * Failure: sentences name the file. After an error it is good for batch_close() only. */
#ifndef BACKUP_BATCH_H
#define BACKUP_BATCH_H

#include "storage/backend/backend.h"
#include "storage/bolt/bolt.h"

struct batch {
    const char *path; /* borrowed */
    struct errbuf *why;
    struct bolt *db;
    struct bolt_tx *tx;
    struct bolt_bucket *buckets[BUCKET_COUNT]; /* of the transaction; NULL: not asked for yet */
    uint64_t bytes;
    uint64_t rows;
};

/* Makes the file if it is not there. */
FALLIBLE batch_open(struct disk *disk, const char *path, struct errbuf *why, struct batch *out);
/* Commits, unless something has failed, and closes. Safe after a failed batch_open(). */
FALLIBLE batch_close(struct batch *batch, enum err err);

/* Valid until the next batch_put(). */
FALLIBLE batch_bucket(struct batch *batch, enum backend_bucket name, struct bolt_bucket **out);
FALLIBLE batch_put(struct batch *batch, enum backend_bucket name, struct slice key,
                   struct slice value);
/* `err` with the sentence of what went wrong in the transaction; ERR_OK stays as it is. */
FALLIBLE batch_explain(const struct batch *batch, enum err err);

#endif
