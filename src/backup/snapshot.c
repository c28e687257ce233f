/* The label is a header that the backup service writes into unused bytes of a snapshot's first page. Its numbers are
 * big-endian:
 *
 *   magic (16 bytes), timeline (8), time (8)
 *   notes: descent (1), origin (8), gap_after (8)
 *   ends of earlier timelines (backup/ends.h): CRC-32C (4), then slots of END_LEN bytes */
#include "backup/snapshot.h"

#include "backup/gzip/database.h"
#include "backup/gzip/reader.h"
#include "base/digest.h"
#include "base/mem.h"

#define READ_LEN ((size_t)1 << 20)
#define SECTOR 512 /* page sizes are multiples of it, so the file size reveals a digest */

/* A meta page uses its first 80 bytes, and the smallest page has 1,024. */
#define LABEL_OFFSET 512
#define LABEL_MAGIC "etcd.c backup 1"
/* The following offsets are relative to the label. */
#define NOTES_OFFSET (sizeof(LABEL_MAGIC) + 16)
/* The ends have their own checksum, so that a corrupt snapshot cannot make the restore of an intact timeline fail. */
#define ENDS_OFFSET (NOTES_OFFSET + 17)
#define END_LEN ((size_t)32)
#define ENDS_LEN (RETENTION_ENDED_TIMELINES * END_LEN)
#define LABEL_LEN (ENDS_OFFSET + 4 + ENDS_LEN)
static_assert(ENDS_LEN == 256, "the number of slots is part of the format");
static_assert(LABEL_OFFSET + LABEL_LEN <= 1024, "the label must fit the smallest page");
#define LABEL_MS_MAX ((uint64_t)INT64_MAX / 1000000)

/* ---- digests --------------------------------------------------------------------------------- */

bool backup_snapshot_size_is_valid(uint64_t size)
{
    return size % SECTOR == SHA256_LEN && size > 2 * SECTOR;
}

/* One pass over a snapshot. */
struct pass {
    struct backup_reader source;
    const struct bolt_progress *progress; /* may be NULL */
    uint64_t file_size;                   /* only with `progress` */
    const uint8_t *label;                 /* may be NULL */
    uint64_t size;                        /* without the digest */
    bool has_digest;
    uint8_t stored_digest[SHA256_LEN];
    uint8_t digest[SHA256_LEN];
    uint8_t labeled_digest[SHA256_LEN]; /* of the same bytes with the label */
};

/* Reads the whole snapshot, and computes its digest as it is and, if pass->label is set, as it will be with the
 * label. */
static FALLIBLE compute_digests(struct pass *pass, struct errbuf *why)
{
    struct sha256 *plain = sha256_new();
    struct sha256 *labeled = sha256_new();
    uint8_t *data = mem_alloc(READ_LEN);
    enum err err = ERR_OK;
    for (size_t len = READ_LEN; len == READ_LEN && err == ERR_OK; pass->size += len) {
        uint64_t offset = pass->size;
        err = backup_reader_read(&pass->source, data, READ_LEN, &len, why);
        if (err != ERR_OK) {
            break;
        }
        /* READ_LEN is a multiple of SECTOR, so the last read has the whole digest. */
        pass->has_digest = backup_snapshot_size_is_valid(offset + len);
        if (pass->has_digest) {
            len -= SHA256_LEN;
            memcpy(pass->stored_digest, data + len, SHA256_LEN);
        }
        sha256_update(plain, data, len);
        if (pass->label != NULL) {
            if (offset == 0) {
                memcpy(data + LABEL_OFFSET, pass->label, LABEL_LEN);
            }
            sha256_update(labeled, data, len);
        }
        if (pass->progress != NULL) {
            pass->progress->show(pass->progress->ctx, pass->source.offset, pass->file_size);
        }
    }
    sha256_final(plain, pass->digest);
    sha256_final(labeled, pass->labeled_digest);
    sha256_free(&plain);
    sha256_free(&labeled);
    mem_free(data);
    return err;
}

static FALLIBLE verify_digest(struct pass *pass, struct errbuf *why)
{
    const char *path = pass->source.file->path;
    TRY(compute_digests(pass, why));
    if (!pass->has_digest) {
        return errf(why, ERR_CORRUPT, "%s: the snapshot is truncated: it has no SHA-256 digest",
                    path);
    }
    return memcmp(pass->stored_digest, pass->digest, SHA256_LEN) == 0
               ? ERR_OK
               : errf(why, ERR_CORRUPT,
                      "%s: the snapshot is corrupt: its SHA-256 digest does not match", path);
}

FALLIBLE backup_snapshot_check(struct disk *disk, const char *path,
                               const struct bolt_progress *progress, struct errbuf *why)
{
    struct pass pass = {.progress = progress};
    enum err err = backup_reader_open(disk, path, &pass.source, why);
    if (err == ERR_OK && progress != NULL) {
        err = file_size(pass.source.file, &pass.file_size, why);
    }
    err = err == ERR_OK ? verify_digest(&pass, why) : err;
    backup_reader_close(&pass.source);
    return err;
}

/* ---- labels ---------------------------------------------------------------------------------- */

static void put_ends(uint8_t *out, const struct backup_ends *ends)
{
    for (size_t i = 0; i < ends->count; i++) {
        const struct backup_end *end = &ends->items[i];
        uint8_t *slot = out + 4 + i * END_LEN;
        put_be64(slot, end->timeline);
        put_be64(slot + 8, (uint64_t)end->last);
        put_be64(slot + 16, (uint64_t)end->snapshot.revision);
        /* Store no time for timeline 0: its snapshots may lack a label, and backup_split() then only estimates their
         * time. */
        put_be64(slot + 24, end->timeline == 0 ? 0 : (uint64_t)end->snapshot.ms);
    }
    put_be32(out, crc32c(0, out + 4, ENDS_LEN));
}

static struct backup_ends get_ends(const uint8_t *in)
{
    struct backup_ends ends = {0};
    if (get_be32(in) != crc32c(0, in + 4, ENDS_LEN)) {
        return ends;
    }
    for (const uint8_t *slot = in + 4; slot < in + 4 + ENDS_LEN; slot += END_LEN) {
        const struct backup_end end = {.timeline = get_be64(slot),
                                       .last = (int64_t)get_be64(slot + 8),
                                       .snapshot = {.revision = (int64_t)get_be64(slot + 16),
                                                    .ms = (int64_t)get_be64(slot + 24)}};
        backup_ends_add(&ends, end); /* It skips an unused slot, which has no snapshot. */
    }
    return ends;
}

FALLIBLE backup_snapshot_label(struct disk *disk, const char *path, const struct backup_file *file,
                               struct backup_label_notes notes, struct errbuf *why)
{
    uint8_t label[LABEL_LEN] = LABEL_MAGIC;
    struct pass pass = {.label = label};
    put_be64(label + sizeof(LABEL_MAGIC), file->timeline);
    put_be64(label + sizeof(LABEL_MAGIC) + 8, (uint64_t)file->ms);
    label[NOTES_OFFSET] = (uint8_t)notes.descent;
    put_be64(label + NOTES_OFFSET + 1, notes.origin);
    put_be64(label + NOTES_OFFSET + 9, (uint64_t)notes.gap_after);
    put_ends(label + ENDS_OFFSET, &notes.ends);
    struct file *labeled = NULL;
    enum err err = backup_reader_open(disk, path, &pass.source, why);
    err = err == ERR_OK ? verify_digest(&pass, why) : err;
    backup_reader_close(&pass.source);
    TRY(err);
    TRY(disk_open(disk, path, FILE_WRITE, &labeled, why));
    err = file_pwrite(labeled, label, LABEL_LEN, LABEL_OFFSET, why);
    if (err == ERR_OK) {
        err = file_pwrite(labeled, pass.labeled_digest, SHA256_LEN, pass.size, why);
    }
    file_close(&labeled);
    return err;
}

void backup_snapshot_read_label(struct slice head, struct backup_file *out)
{
    if (head.len < LABEL_OFFSET + LABEL_LEN ||
        memcmp(head.data + LABEL_OFFSET, LABEL_MAGIC, sizeof(LABEL_MAGIC)) != 0) {
        return;
    }
    const uint8_t *fields = head.data + LABEL_OFFSET + sizeof(LABEL_MAGIC);
    uint64_t ms = get_be64(fields + 8);
    out->timeline = get_be64(fields);
    out->ms = ms <= LABEL_MS_MAX ? (int64_t)ms : 0;
}

struct backup_label_notes backup_snapshot_read_label_notes(struct disk *disk, const char *path)
{
    uint8_t head[LABEL_OFFSET + LABEL_LEN];
    const uint8_t *label = head + LABEL_OFFSET;
    struct backup_label_notes notes = {0};
    if (backup_read_head(disk, path, head, sizeof(head)) &&
        memcmp(label, LABEL_MAGIC, sizeof(LABEL_MAGIC)) == 0 &&
        label[NOTES_OFFSET] <= DESCENT_UNRELATED) {
        notes.descent = (enum backup_descent)label[NOTES_OFFSET];
        notes.origin = get_be64(label + NOTES_OFFSET + 1);
        notes.gap_after = (int64_t)get_be64(label + NOTES_OFFSET + 9);
        notes.ends = get_ends(label + ENDS_OFFSET);
    }
    return notes;
}

/* ---- contents -------------------------------------------------------------------------------- */

/* Raises *revision to the encoded revision `text`, if that is valid and higher. */
static void raise_to(int64_t *revision, struct slice text)
{
    struct revision found;
    bool is_tombstone;
    if (revision_decode(text, &found, &is_tombstone) == ERR_OK && found.main > *revision) {
        *revision = found.main;
    }
}

/* Sets *out to the value of `key`, or to the bucket's last key if `key` is NULL. *out is empty if the bucket or the
 * key does not exist. */
static FALLIBLE get_or_last_key(struct bolt_tx *tx, enum backend_bucket name, const char *key,
                                struct slice *out)
{
    struct bolt_bucket *bucket = NULL;
    struct bolt_cursor cursor;
    struct bolt_item item = {0};
    enum err err = bolt_bucket(bolt_root(tx), slice_str(backend_bucket_name(name)), &bucket);
    if (err == ERR_OK && key != NULL) {
        err = bolt_get(bucket, slice_str(key), &item.key);
    } else if (err == ERR_OK) {
        bolt_cursor_init(&cursor, bucket);
        err = bolt_cursor_last(&cursor, &item);
    }
    *out = err == ERR_OK ? item.key : SLICE_EMPTY;
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

/* The revision is that of the last row, or of the last compaction, which may have removed the newest rows. An empty
 * store has revision 1. */
static FALLIBLE read_info(struct bolt_tx *tx, struct backup_snapshot_info *out)
{
    struct bolt_bucket *keys = NULL;
    struct slice value;
    *out = (struct backup_snapshot_info){.size = bolt_tx_size(tx)};
    TRY(bolt_bucket(bolt_root(tx), slice_str(backend_bucket_name(BUCKET_KEY)), &keys));
    TRY(get_or_last_key(tx, BUCKET_META, "finishedCompactRev", &value));
    raise_to(&out->compact_revision, value);
    TRY(get_or_last_key(tx, BUCKET_META, "scheduledCompactRev", &value));
    raise_to(&out->compact_revision, value);
    out->revision = MAX(out->compact_revision, 1);
    TRY(get_or_last_key(tx, BUCKET_KEY, NULL, &value));
    raise_to(&out->revision, value);
    TRY(get_or_last_key(tx, BUCKET_META, "consistent_index", &value));
    out->index = value.len >= 8 ? get_be64(value.data) : 0;
    TRY(get_or_last_key(tx, BUCKET_META, BACKUP_RESTORED_KEY, &value));
    out->restored_from = value.len == 8 ? get_be64(value.data) : 0;
    /* An index below the revision also proves a restore: each revision takes a Raft entry, and a restore begins a
     * new log. */
    out->is_restored = value.len == 8 || (out->index != 0 && out->index < (uint64_t)out->revision);
    TRY(get_or_last_key(tx, BUCKET_AUTH, "authRevision", &value));
    out->auth.revision = value.len == 8 ? get_be64(value.data) : 0;
    TRY(get_or_last_key(tx, BUCKET_AUTH, "authEnabled", &value));
    out->auth.is_enabled = value.len == 1 && value.data[0] == 1;
    return ERR_OK;
}

FALLIBLE backup_snapshot_read_info(struct disk *disk, const char *path,
                                   struct backup_snapshot_info *out, struct errbuf *why)
{
    struct backup_database database;
    TRY(backup_database_peek(disk, path, &database, why));
    struct bolt_tx *tx = database.tx;
    enum err err =
        read_info(tx, out) == ERR_OK
            ? ERR_OK
            : errf(why, ERR_CORRUPT, "%s is not an etcd database: %s", path, bolt_tx_why(tx));
    backup_database_close(&database);
    return err;
}

bool backup_snapshot_is_bumped_after(struct disk *disk, const char *path, int64_t revision)
{
    uint8_t bytes[TOMBSTONE_LEN];
    struct slice next = revision_encode((struct revision){.main = revision + 1}, false, bytes);
    struct backup_database database;
    struct bolt_bucket *keys = NULL;
    struct bolt_cursor cursor;
    struct bolt_item item;
    bool is_bumped = false;
    if (backup_database_open(disk, path, &database, NULL) != ERR_OK) {
        return false;
    }
    if (bolt_bucket(bolt_root(database.tx), slice_str(backend_bucket_name(BUCKET_KEY)), &keys) ==
        ERR_OK) {
        bolt_cursor_init(&cursor, keys);
        is_bumped = bolt_cursor_seek(&cursor, next, &item) == ERR_OK && item.value.len == 0;
    }
    backup_database_close(&database);
    return is_bumped;
}
