#include "backup/extract.h"

#include "backup/batch.h"
#include "backup/gzip/database.h"
#include "backup/snapshot.h"
#include "codec/proto/pbwire.h"

struct extract {
    const struct backup_replay *replay;
    const char *snapshot; /* path */
    struct backup_database source;
    struct revision newest; /* of the snapshot's last row */
    struct batch batch;
    struct errbuf *why;
    bool is_continued;
};

static FALLIBLE source_error(const struct extract *e, enum err err)
{
    return errf(e->why, err, "%s: %s", e->snapshot, bolt_tx_why(e->source.tx));
}

/* Copies a row of the snapshot if its key is in the range, or if it belongs to the newest revision. */
static enum err copy_row(void *ctx, const struct bolt_item *item)
{
    struct extract *e = ctx;
    struct revision revision;
    struct kv_row row;
    bool is_tombstone;
    if (revision_decode(item->key, &revision, &is_tombstone) != ERR_OK ||
        kv_row_decode(item->value, &row) != ERR_OK) {
        return errf(e->why, ERR_CORRUPT,
                    "%s: the snapshot is corrupt: a database record is not a valid key-value pair",
                    e->snapshot);
    }
    return revision.main == e->newest.main || backup_range_has(e->replay->range, row.key)
               ? batch_put(&e->batch, BUCKET_KEY, item->key, item->value)
               : ERR_OK;
}

static FALLIBLE copy_keys(struct extract *e)
{
    struct bolt_bucket *bucket = NULL;
    struct bolt_cursor cursor;
    struct bolt_item item;
    bool is_tombstone;
    enum err err =
        bolt_bucket(bolt_root(e->source.tx), slice_str(backend_bucket_name(BUCKET_KEY)), &bucket);
    if (err != ERR_OK) {
        return errf(e->why, ERR_CORRUPT, "%s is not an etcd database", e->snapshot);
    }
    bolt_cursor_init(&cursor, bucket);
    err = bolt_cursor_last(&cursor, &item);
    if (err == ERR_OK) {
        (void)!revision_decode(item.key, &e->newest,
                               &is_tombstone); /* copy_row() reports an error */
        return backup_database_scan(&e->source, BUCKET_KEY, copy_row, e, e->why);
    }
    return err == ERR_NOT_FOUND ? ERR_OK : source_error(e, err);
}

/* Copies the compact revision from bucket `meta`, so that compacted revisions stay unreadable. */
static FALLIBLE copy_compaction(struct extract *e)
{
    static const char *const names[] = {"finishedCompactRev", "scheduledCompactRev"};
    struct bolt_bucket *bucket = NULL;
    struct slice value;
    if (bolt_bucket(bolt_root(e->source.tx), slice_str(backend_bucket_name(BUCKET_META)),
                    &bucket) != ERR_OK) {
        return ERR_OK;
    }
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        enum err err = bolt_get(bucket, slice_str(names[i]), &value);
        if (err == ERR_OK) {
            TRY(batch_put(&e->batch, BUCKET_META, slice_str(names[i]), value));
        } else if (err != ERR_NOT_FOUND) {
            return source_error(e, err);
        }
    }
    return ERR_OK;
}

static FALLIBLE copy_snapshot(struct extract *e)
{
    struct disk *disk = e->replay->folder->disk;
    TRY(backup_snapshot_check(disk, e->snapshot, NULL, e->why));
    TRY(backup_database_open(disk, e->snapshot, &e->source, e->why));
    enum err err = batch_open(disk, e->replay->database, e->why, &e->batch);
    err = err == ERR_OK && !e->is_continued ? copy_compaction(e) : err;
    err = err == ERR_OK ? copy_keys(e) : err;
    err = batch_close(&e->batch, err);
    backup_database_close(&e->source);
    return err;
}

FALLIBLE backup_extract(const struct backup_replay *replay, bool is_continued, struct errbuf *why)
{
    struct extract e = {.replay = replay, .why = why, .is_continued = is_continued};
    struct backup_findings findings = {0};
    e.snapshot = backup_folder_path(replay->folder, replay->chain->snapshot);
    enum err err = copy_snapshot(&e);
    replay->folder->unreadable = err == ERR_CORRUPT ? replay->chain->snapshot : NULL;
    err = err == ERR_OK ? backup_replay_run(replay, &findings, why) : err;
    buf_fini(&findings.default_ttl_leases);
    return err;
}
