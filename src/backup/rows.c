#include "backup/rows.h"

#include "backup/gzip/database.h"
#include "base/digest.h"
#include "codec/proto/pbwire.h"

#include <inttypes.h>

/* ---- streaming ------------------------------------------------------------------------------- */

struct scan {
    const struct backup_rows *rows;
    int64_t last;
    backup_row_fn *fn;
    void *ctx;
    struct errbuf *why;
    const char *path;          /* of the file that is being read */
    struct revision delivered; /* the callback has seen every row up to this one */
};

/* Decodes row->bytes into the other fields of `row`, and passes it to the callback. */
static FALLIBLE deliver(struct scan *scan, struct backup_row *row)
{
    struct kv_row decoded;
    if (kv_row_decode(row->bytes, &decoded) != ERR_OK) {
        return errf(scan->why, ERR_CORRUPT,
                    "%s: the key-value record of revision %" PRId64 " is corrupt", scan->path,
                    row->revision.main);
    }
    row->key = decoded.key;
    row->lease = decoded.lease;
    row->create_revision = decoded.create_revision;
    row->version = decoded.version;
    scan->delivered = row->revision;
    return scan->fn(scan->ctx, row);
}

/* Returns ERR_AGAIN after the last wanted revision. */
static enum err scan_item(void *ctx, const struct bolt_item *item)
{
    struct scan *scan = ctx;
    struct backup_row row = {.bytes = item->value};
    if (revision_decode(item->key, &row.revision, &row.is_delete) != ERR_OK) {
        return errf(scan->why, ERR_CORRUPT,
                    "%s: the database is corrupt: a key-value record has an invalid revision",
                    scan->path);
    }
    return row.revision.main > scan->last ? ERR_AGAIN : deliver(scan, &row);
}

static FALLIBLE scan_database(struct scan *scan)
{
    struct backup_database database;
    scan->path = scan->rows->database;
    TRY(backup_database_open(scan->rows->disk, scan->path, &database, scan->why));
    enum err err = backup_database_scan(&database, BUCKET_KEY, scan_item, scan, scan->why);
    backup_database_close(&database);
    return err == ERR_AGAIN ? ERR_OK : err;
}

static FALLIBLE missing_revision_error(const struct scan *scan)
{
    return errf(scan->why, ERR_CORRUPT, "%s: revision %" PRId64 " is missing", scan->path,
                scan->delivered.main + 1);
}

/* Delivers the changes after scan->delivered, up to scan->last, and frees the reader. */
static FALLIBLE scan_changes(struct scan *scan, struct changefile_reader *reader)
{
    struct changefile_record record;
    enum err err = ERR_OK;
    while (err == ERR_OK && (err = changefile_reader_next(reader, &record, scan->why)) == ERR_OK) {
        struct backup_row row = {
            .revision = record.revision, .is_delete = record.is_delete, .bytes = record.row};
        if (record.kind == CHANGEFILE_CHANGE && row.revision.main <= scan->last &&
            revision_cmp(row.revision, scan->delivered) > 0) {
            err = row.revision.main > scan->delivered.main + 1 ? missing_revision_error(scan)
                                                               : deliver(scan, &row);
        }
    }
    changefile_reader_free(&reader);
    return err == ERR_EOF ? ERR_OK : err;
}

static enum err read_memory(void *ctx, void *data, size_t len, size_t *n_out, struct errbuf *)
{
    struct slice *rest = ctx;
    *n_out = MIN(len, rest->len);
    memcpy(data, rest->data, *n_out);
    *rest = slice_skip(*rest, *n_out);
    return ERR_OK;
}

FALLIBLE backup_rows_each(const struct backup_rows *rows, int64_t last, backup_row_fn *fn,
                          void *ctx, struct errbuf *why)
{
    struct scan scan = {.rows = rows, .last = last, .fn = fn, .ctx = ctx, .why = why};
    TRY(scan_database(&scan));
    if (rows->folder == NULL) {
        return ERR_OK;
    }
    scan.delivered = (struct revision){.main = rows->chain->after, .sub = UINT32_MAX};
    for (size_t i = 0; i < rows->chain->count && scan.delivered.main < last; i++) {
        struct changefile_reader *reader = NULL;
        scan.path = backup_folder_path(rows->folder, rows->chain->changes[i]);
        TRY(changefile_reader_open(rows->disk, scan.path, &reader, why));
        TRY(scan_changes(&scan, reader));
    }
    if (rows->tail.len > 0 && scan.delivered.main < last) {
        struct slice rest = rows->tail;
        scan.path = "the changes in memory";
        const struct changefile_source source = {
            .read = read_memory, .ctx = &rest, .name = scan.path};
        TRY(scan_changes(&scan, changefile_reader_new(&source)));
    }
    return scan.delivered.main < last ? missing_revision_error(&scan) : ERR_OK;
}

/* ---- the newest row of each key -------------------------------------------------------------- */

/* A slot of an open-addressing hash table. It identifies its key by 128 bits of hash, because a collision would drop
 * a live key from a restore. */
struct newest_slot {
    uint64_t hash[2];
    int64_t main;
    uint32_t sub;
    bool is_used;
    bool is_delete;
    uint16_t fingerprint; /* see version_fingerprint() */
};

#define SLOTS_MIN 1024

/* Folds a row's create revision and version into 16 bits, which fit into a slot's padding. The key's next version
 * gives the next value. A collision can only hide a contradiction from check_version(). */
static uint16_t version_fingerprint(int64_t create_revision, int64_t version)
{
    return (uint16_t)((uint64_t)create_revision * 40503 + (uint64_t)version);
}

static struct newest_slot *find_slot(const struct backup_newest *newest, const uint64_t hash[2])
{
    for (size_t i = hash[0] & (newest->cap - 1);; i = (i + 1) & (newest->cap - 1)) {
        struct newest_slot *slot = &newest->slots[i];
        if (!slot->is_used || (slot->hash[0] == hash[0] && slot->hash[1] == hash[1])) {
            return slot;
        }
    }
}

static struct newest_slot slot_of(const struct backup_newest *newest, const struct backup_row *row)
{
    return (struct newest_slot){
        .hash = {hash64(newest->seed, row->key), hash64(~newest->seed, row->key)},
        .main = row->revision.main,
        .sub = row->revision.sub,
        .is_used = true,
        .is_delete = row->is_delete,
        .fingerprint = version_fingerprint(row->create_revision, row->version),
    };
}

static void grow(struct backup_newest *newest)
{
    struct backup_newest old = *newest;
    newest->cap = old.cap == 0 ? SLOTS_MIN : 2 * old.cap;
    newest->slots = mem_array(newest->cap, sizeof(newest->slots[0]));
    for (size_t i = 0; i < old.cap; i++) {
        if (old.slots[i].is_used) {
            *find_slot(newest, old.slots[i].hash) = old.slots[i];
        }
    }
    mem_free(old.slots);
}

/* Records the row as the newest of its key. */
static enum err record_newest(void *ctx, const struct backup_row *row)
{
    struct backup_newest *newest = ctx;
    if (newest->count >= newest->cap / 4 * 3) {
        grow(newest);
    }
    struct newest_slot wanted = slot_of(newest, row);
    struct newest_slot *slot = find_slot(newest, wanted.hash);
    newest->count += !slot->is_used;
    newest->live -= slot->is_used && !slot->is_delete;
    newest->live += !row->is_delete;
    *slot = wanted;
    return ERR_OK;
}

FALLIBLE backup_newest_init(struct backup_newest *newest, const struct backup_rows *rows,
                            int64_t revision, struct errbuf *why)
{
    *newest = (struct backup_newest){.seed = rows->seed};
    grow(newest);
    return backup_rows_each(rows, revision, record_newest, newest, why);
}

void backup_newest_fini(struct backup_newest *newest)
{
    mem_free(newest->slots);
    *newest = (struct backup_newest){0};
}

bool backup_newest_is(const struct backup_newest *newest, const struct backup_row *row)
{
    struct newest_slot wanted = slot_of(newest, row);
    const struct newest_slot *slot = find_slot(newest, wanted.hash);
    return slot->is_used && slot->main == wanted.main && slot->sub == wanted.sub;
}

/* ---- versions -------------------------------------------------------------------------------- */

struct versions {
    struct backup_newest newest;
    int64_t after; /* The rows up to this revision are the snapshot's, which may be compacted. */
    struct errbuf *why;
};

/* Checks a row against its key's previous one: a delete needs a live key, version 1 needs none, and any other put
 * must be the next version with the same create revision. */
static enum err check_version(void *ctx, const struct backup_row *row)
{
    struct versions *versions = ctx;
    const struct newest_slot *slot =
        find_slot(&versions->newest, slot_of(&versions->newest, row).hash);
    bool is_live = slot->is_used && !slot->is_delete;
    bool follows = is_live;
    if (!row->is_delete && row->version == 1) {
        follows = !is_live;
    } else if (!row->is_delete) {
        follows = is_live && (uint16_t)(slot->fingerprint + 1) ==
                                 version_fingerprint(row->create_revision, row->version);
    }
    if (!follows && row->revision.main > versions->after) {
        return errf(versions->why, ERR_CORRUPT,
                    "revision %" PRId64
                    " contradicts the earlier versions of its key: the backup mixes files from "
                    "different clusters, or from before and after a restore",
                    row->revision.main);
    }
    return record_newest(&versions->newest, row);
}

FALLIBLE backup_rows_check_versions(const struct backup_rows *rows, int64_t last,
                                    struct errbuf *why)
{
    struct versions versions = {
        .newest = {.seed = rows->seed}, .after = rows->chain->after, .why = why};
    grow(&versions.newest);
    enum err err = backup_rows_each(rows, last, check_version, &versions, why);
    backup_newest_fini(&versions.newest);
    return err;
}

/* ---- HashKV ---------------------------------------------------------------------------------- */

struct hashing {
    int64_t compact_revision;
    struct backup_newest newest;
    bool has_no_live_key;
    struct backup_hash hash;
};

static uint32_t add_row(uint32_t crc, const struct backup_row *row)
{
    uint8_t bytes[TOMBSTONE_LEN];
    struct slice name = revision_encode(row->revision, row->is_delete, bytes);
    return crc32c(crc32c(crc, name.data, name.len), row->bytes.data, row->bytes.len);
}

/* Adds a row to the three variants of the hash (struct backup_hash). A row counts if it is after the compact
 * revision, or is its key's newest put. `own` also counts the empty row of a revision bump. If no key is live,
 * `of_compaction` counts only the rows after the compact revision. */
static enum err hash_row(void *ctx, const struct backup_row *row)
{
    struct hashing *hashing = ctx;
    bool is_kept = row->revision.main > hashing->compact_revision ||
                   (!row->is_delete && backup_newest_is(&hashing->newest, row));
    /* While the two variants are equal, the CRC is computed only once. */
    bool were_equal = hashing->hash.upstream == hashing->hash.own;
    if (is_kept || row->bytes.len == 0) {
        hashing->hash.own = add_row(hashing->hash.own, row);
    }
    if (is_kept) {
        hashing->hash.upstream =
            were_equal ? hashing->hash.own : add_row(hashing->hash.upstream, row);
    }
    if (!hashing->has_no_live_key) {
        hashing->hash.of_compaction = hashing->hash.upstream;
    } else if (row->revision.main > hashing->compact_revision) {
        hashing->hash.of_compaction = add_row(hashing->hash.of_compaction, row);
    }
    return ERR_OK;
}

FALLIBLE backup_rows_hash(const struct backup_rows *rows, int64_t revision,
                          int64_t compact_revision, struct backup_hash *out, struct errbuf *why)
{
    uint32_t start = crc32c(0, "key", 3);
    struct hashing hashing = {.compact_revision = compact_revision,
                              .hash = {.upstream = start, .own = start, .of_compaction = start}};
    enum err err =
        backup_newest_init(&hashing.newest, rows, compact_revision > 0 ? revision : 0, why);
    /* If no key is live, etcd hashes every row that the compaction has left, so use the newest rows at the compact
     * revision. */
    if (err == ERR_OK && compact_revision > 0 && hashing.newest.live == 0) {
        hashing.has_no_live_key = true;
        backup_newest_fini(&hashing.newest);
        err = backup_newest_init(&hashing.newest, rows, compact_revision, why);
    }
    err = err == ERR_OK ? backup_rows_each(rows, revision, hash_row, &hashing, why) : err;
    backup_newest_fini(&hashing.newest);
    *out = hashing.hash;
    return err;
}

/* ---- the sum of the live keys ---------------------------------------------------------------- */

struct summing {
    struct backup_newest newest;
    uint64_t sum;
};

static enum err sum_row(void *ctx, const struct backup_row *row)
{
    struct summing *summing = ctx;
    if (!row->is_delete && row->bytes.len > 0 && backup_newest_is(&summing->newest, row)) {
        summing->sum += hash64(summing->newest.seed, row->bytes);
    }
    return ERR_OK;
}

FALLIBLE backup_rows_sum_live(const struct backup_rows *rows, int64_t revision, uint64_t *out,
                              struct errbuf *why)
{
    struct summing summing = {0};
    enum err err = backup_newest_init(&summing.newest, rows, revision, why);
    err = err == ERR_OK ? backup_rows_each(rows, revision, sum_row, &summing, why) : err;
    backup_newest_fini(&summing.newest);
    *out = summing.sum;
    return err;
}
