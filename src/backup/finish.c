#include "backup/finish.h"

#include "backup/batch.h"
#include "backup/snapshot.h"

#include <stdlib.h>

/* ---- compaction ------------------------------------------------------------------------------ */

struct compaction {
    const struct backup_rows *database;
    int64_t revision;
    struct backup_newest newest; /* each key's newest row at `revision` */
    struct batch batch;          /* writes the compacted copy */
};

/* Copies a row if it survives the compaction: it is after the compact revision, is the empty row of a revision bump,
 * or is its key's newest put. A tombstone exactly at the compact revision also stays, as in etcd, because it may be
 * the store's last row. */
static enum err copy_row(void *ctx, const struct backup_row *row)
{
    struct compaction *c = ctx;
    uint8_t name[TOMBSTONE_LEN];
    bool is_kept = row->revision.main > c->revision || row->bytes.len == 0 ||
                   (backup_newest_is(&c->newest, row) &&
                    (!row->is_delete || row->revision.main == c->revision));
    return is_kept ? batch_put(&c->batch, BUCKET_KEY,
                               revision_encode(row->revision, row->is_delete, name), row->bytes)
                   : ERR_OK;
}

/* Copies a bucket if it exists. Bucket `key` is only created, because copy_row() fills it. */
static FALLIBLE copy_bucket(struct compaction *c, struct bolt_tx *tx, enum backend_bucket name)
{
    struct bolt_bucket *from = NULL;
    struct bolt_bucket *to = NULL;
    struct bolt_cursor cursor;
    struct bolt_item item;
    enum err err = bolt_bucket(bolt_root(tx), slice_str(backend_bucket_name(name)), &from);
    if (err == ERR_OK) {
        TRY(batch_bucket(&c->batch, name, &to)); /* an empty bucket must exist too */
        bolt_cursor_init(&cursor, from);
        err = name == BUCKET_KEY ? ERR_NOT_FOUND : bolt_cursor_first(&cursor, &item);
    }
    for (; err == ERR_OK; err = bolt_cursor_next(&cursor, &item)) {
        TRY(batch_put(&c->batch, name, item.key, item.value));
    }
    return err == ERR_NOT_FOUND
               ? ERR_OK
               : errf(c->batch.why, err, "%s: %s", c->database->database, bolt_tx_why(tx));
}

static FALLIBLE copy_other_buckets(struct compaction *c)
{
    const struct bolt_options options = {.read_only = true};
    struct bolt *db = NULL;
    TRY(bolt_open(c->database->disk, c->database->database, &options, &db, c->batch.why));
    struct bolt_tx *tx = bolt_read_begin(db);
    enum err err = ERR_OK;
    for (int name = 0; name < BUCKET_COUNT && err == ERR_OK; name++) {
        err = copy_bucket(c, tx, (enum backend_bucket)name);
    }
    bolt_read_end(&tx);
    bolt_close(&db);
    return err;
}

static FALLIBLE copy_all(struct compaction *c, struct errbuf *why)
{
    uint8_t bytes[TOMBSTONE_LEN];
    struct slice encoded_revision =
        revision_encode((struct revision){.main = c->revision}, false, bytes);
    TRY(backup_newest_init(&c->newest, c->database, c->revision, why));
    TRY(copy_other_buckets(c));
    TRY(backup_rows_each(c->database, INT64_MAX, copy_row, c, why));
    TRY(batch_put(&c->batch, BUCKET_META, SLICE("scheduledCompactRev"), encoded_revision));
    return batch_put(&c->batch, BUCKET_META, SLICE("finishedCompactRev"), encoded_revision);
}

FALLIBLE backup_compact(const struct backup_rows *database, int64_t revision, struct errbuf *why)
{
    struct compaction c = {.database = database, .revision = revision};
    struct backup_snapshot_info info;
    TRY(backup_snapshot_read_info(database->disk, database->database, &info, why));
    if (revision <= info.compact_revision) {
        return ERR_OK;
    }
    char *copy = mem_printf("%s.compacted", database->database);
    enum err err = batch_open(database->disk, copy, why, &c.batch);
    err = batch_close(&c.batch, err == ERR_OK ? copy_all(&c, why) : err);
    err = err == ERR_OK ? disk_rename(database->disk, copy, database->database, why) : err;
    if (err != ERR_OK) {
        (void)!disk_unlink(database->disk, copy, NULL);
    }
    backup_newest_fini(&c.newest);
    mem_free(copy);
    return err;
}

/* ---- leases ---------------------------------------------------------------------------------- */

struct attachment {
    struct backup_newest newest;
    int64_t *leases; /* sorted */
    bool *is_attached;
    size_t count;
};

static int compare_ids(const void *left, const void *right)
{
    int64_t a = *(const int64_t *)left;
    int64_t b = *(const int64_t *)right;
    return THREE_WAY(a, b);
}

/* Marks the row's lease as attached if the row is its key's newest. */
static enum err mark_attached(void *ctx, const struct backup_row *row)
{
    struct attachment *a = ctx;
    const int64_t *found = bsearch(&row->lease, a->leases, a->count, sizeof(*found), compare_ids);
    if (found != NULL && backup_newest_is(&a->newest, row)) {
        a->is_attached[found - a->leases] = true;
    }
    return ERR_OK;
}

FALLIBLE backup_keep_attached(const struct backup_rows *database, struct buf *leases,
                              struct errbuf *why)
{
    struct attachment a = {.leases = (int64_t *)(void *)leases->data,
                           .count = leases->len / sizeof(int64_t)};
    size_t kept = 0;
    if (a.count == 0) {
        return ERR_OK;
    }
    qsort(a.leases, a.count, sizeof(a.leases[0]), compare_ids);
    a.is_attached = mem_array(a.count, sizeof(a.is_attached[0]));
    enum err err = backup_newest_init(&a.newest, database, INT64_MAX, why);
    err = err == ERR_OK ? backup_rows_each(database, INT64_MAX, mark_attached, &a, why) : err;
    for (size_t i = 0; i < a.count; i++) {
        if (a.is_attached[i]) {
            a.leases[kept++] = a.leases[i];
        }
    }
    leases->len = kept * sizeof(a.leases[0]);
    backup_newest_fini(&a.newest);
    mem_free(a.is_attached);
    return err;
}
