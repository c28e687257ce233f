#include "backup/gzip/database.h"

#include "backup/gzip/reader.h"

/* Without a memory map, a transaction keeps every page that it has read. So a scan begins another one after this many
 * bytes of rows. */
#define TRANSACTION_BYTES ((size_t)1 << 20)

static FALLIBLE open_database(struct disk *disk, const char *path, bool may_map,
                              struct backup_database *out, struct errbuf *why)
{
    bool is_compressed = backup_is_compressed(disk, path);
    bool is_mapped = may_map && !is_compressed;
    const struct bolt_options options = {
        .read_only = true, .no_map = !is_mapped, .no_lock = !is_mapped};
    *out = (struct backup_database){.path = path};
    backup_gunzip_disk_init(&out->gunzip, disk);
    TRY(bolt_open(is_compressed ? &out->gunzip.disk : disk, path, &options, &out->bolt, why));
    out->tx = bolt_read_begin(out->bolt);
    return ERR_OK;
}

FALLIBLE backup_database_open(struct disk *disk, const char *path, struct backup_database *out,
                              struct errbuf *why)
{
    return open_database(disk, path, true, out, why);
}

FALLIBLE backup_database_peek(struct disk *disk, const char *path, struct backup_database *out,
                              struct errbuf *why)
{
    return open_database(disk, path, false, out, why);
}

void backup_database_close(struct backup_database *database)
{
    bolt_read_end(&database->tx);
    bolt_close(&database->bolt);
}

/* Calls `fn` for about TRANSACTION_BYTES of rows, starting at the key in `next` (empty: the first). Sets `next` to
 * the key to continue with, or empties it at the end of the bucket. */
static FALLIBLE scan_part(struct backup_database *database, enum backend_bucket name,
                          struct buf *next, backup_item_fn *fn, void *ctx, struct errbuf *why)
{
    struct bolt_bucket *bucket = NULL;
    struct bolt_cursor cursor;
    struct bolt_item item = {0};
    enum err err =
        bolt_bucket(bolt_root(database->tx), slice_str(backend_bucket_name(name)), &bucket);
    if (err == ERR_NOT_FOUND && name == BUCKET_KEY) {
        return errf(why, ERR_CORRUPT, "%s is not an etcd database", database->path);
    }
    if (err == ERR_OK) {
        bolt_cursor_init(&cursor, bucket);
        err = next->len == 0 ? bolt_cursor_first(&cursor, &item)
                             : bolt_cursor_seek(&cursor, buf_slice(next), &item);
    }
    for (size_t bytes = 0; err == ERR_OK && bytes < TRANSACTION_BYTES;
         err = bolt_cursor_next(&cursor, &item)) {
        TRY(fn(ctx, &item));
        bytes += item.key.len + item.value.len;
    }
    /* Without progress in key order, the scan of a corrupt file would never end. */
    if (err == ERR_OK && slice_cmp(item.key, buf_slice(next)) <= 0) {
        return errf(why, ERR_CORRUPT, "%s: the database is corrupt: its keys are out of order",
                    database->path);
    }
    buf_reset(next);
    buf_append_slice(next, err == ERR_OK ? item.key : SLICE_EMPTY);
    return err == ERR_OK || err == ERR_NOT_FOUND
               ? ERR_OK
               : errf(why, err, "%s: %s", database->path, bolt_tx_why(database->tx));
}

FALLIBLE backup_database_scan(struct backup_database *database, enum backend_bucket name,
                              backup_item_fn *fn, void *ctx, struct errbuf *why)
{
    struct buf next = {0};
    enum err err = ERR_OK;
    do {
        bolt_read_end(&database->tx);
        database->tx = bolt_read_begin(database->bolt);
        bolt_tx_set_scanning(database->tx, true);
        err = scan_part(database, name, &next, fn, ctx, why);
    } while (err == ERR_OK && next.len > 0);
    buf_fini(&next);
    return err;
}
