#include "backup/batch.h"

/* Limits of one transaction. Commits do not sync, and small transactions reuse their memory, which is cheaper than
 * faulting in more. */
#define BYTES_MAX ((uint64_t)1 << 20)
#define ROWS_MAX 4000
#define FILL_PERCENT 90 /* rows come in ascending order */

FALLIBLE batch_open(struct disk *disk, const char *path, struct errbuf *why, struct batch *out)
{
    const struct bolt_options options = {.no_freelist_sync = true, .no_sync = true};
    *out = (struct batch){.path = path, .why = why};
    TRY(bolt_open(disk, path, &options, &out->db, why));
    return bolt_write_begin(out->db, &out->tx, why);
}

FALLIBLE batch_close(struct batch *batch, enum err err)
{
    if (err == ERR_OK) {
        err = bolt_commit(&batch->tx, batch->why);
    }
    bolt_rollback(&batch->tx);
    bolt_close(&batch->db);
    return err;
}

FALLIBLE batch_explain(const struct batch *batch, enum err err)
{
    return err == ERR_OK ? err
                         : errf(batch->why, err, "%s: %s", batch->path, bolt_tx_why(batch->tx));
}

FALLIBLE batch_bucket(struct batch *batch, enum backend_bucket name, struct bolt_bucket **out)
{
    if (batch->buckets[name] == NULL) {
        struct slice text = slice_str(backend_bucket_name(name));
        TRY(batch_explain(batch,
                          bolt_bucket_ensure(bolt_root(batch->tx), text, &batch->buckets[name])));
        bolt_bucket_set_fill(batch->buckets[name], FILL_PERCENT);
    }
    *out = batch->buckets[name];
    return ERR_OK;
}

FALLIBLE batch_put(struct batch *batch, enum backend_bucket name, struct slice key,
                   struct slice value)
{
    struct bolt_bucket *bucket = NULL;
    TRY(batch_bucket(batch, name, &bucket));
    TRY(batch_explain(batch, bolt_put(bucket, key, value)));
    batch->bytes += key.len + value.len;
    if (++batch->rows < ROWS_MAX && batch->bytes < BYTES_MAX) {
        return ERR_OK;
    }
    batch->rows = 0;
    batch->bytes = 0;
    memset(batch->buckets, 0, sizeof(batch->buckets));
    TRY(bolt_commit(&batch->tx, batch->why));
    return bolt_write_begin(batch->db, &batch->tx, batch->why);
}
