#include "programs/etcdutl/dbstatus.h"

#include "base/coll.h"
#include "base/digest.h"
#include "base/mem.h"
#include "state/mvcc/mvcc.h"
#include "storage/bolt/bolt.h"
#include "storage/revision.h"

#include <stdio.h>

/* A key of the store; those that were deleted stay, too. */
struct seen_key {
    struct map_node node;
    struct slice name;
    bool is_there;
};

struct walk {
    struct dbstatus *status;
    struct map keys;
    struct arena arena;
};

static bool seen_key_eq(const struct map_node *node, const void *name)
{
    return slice_eq(CONTAINER_OF_CONST(node, struct seen_key, node)->name,
                    *(const struct slice *)name);
}

/* Rows come in the order of their revisions. */
static void key_add(struct walk *walk, struct slice name, bool is_there)
{
    uint64_t hash = hash64(0, name);
    struct map_node *node = map_find(&walk->keys, hash, seen_key_eq, &name);
    if (node == NULL) {
        struct seen_key *key = arena_alloc(&walk->arena, sizeof(*key));
        *key = (struct seen_key){
            .name = slice_of(arena_dup(&walk->arena, name.data, name.len), name.len)};
        node = &key->node;
        map_insert(&walk->keys, node, hash);
    }
    struct seen_key *key = CONTAINER_OF(node, struct seen_key, node);
    walk->status->key_count += (is_there ? 1 : 0) - (key->is_there ? 1 : 0);
    key->is_there = is_there;
}

static void hash_add(struct dbstatus *status, struct slice bytes)
{
    status->hash = crc32c(status->hash, bytes.data, bytes.len);
}

static FALLIBLE row_add(struct walk *walk, const struct bolt_item *item, bool is_key)
{
    struct revision rev;
    struct mvcc_row row;
    bool is_tombstone;
    hash_add(walk->status, item->key);
    hash_add(walk->status, item->value);
    if (is_key) {
        TRY(revision_decode(item->key, &rev, &is_tombstone));
        TRY(mvcc_row_parse(item->value, &row));
        walk->status->revision = rev.main;
        key_add(walk, row.key, !is_tombstone);
    }
    return ERR_OK;
}

static FALLIBLE bucket_add(struct walk *walk, struct bolt_tx *tx, struct slice name,
                           struct errbuf *why)
{
    struct dbstatus *status = walk->status;
    struct bolt_bucket *bucket = NULL;
    struct bolt_cursor cursor;
    struct bolt_item item;
    struct slice version;
    bool is_key = slice_eq_str(name, "key");
    TRY(bolt_bucket(bolt_root(tx), name, &bucket));
    hash_add(status, name);
    bolt_cursor_init(&cursor, bucket);
    enum err err = bolt_cursor_first(&cursor, &item);
    for (; err == ERR_OK; err = bolt_cursor_next(&cursor, &item)) {
        if (row_add(walk, &item, is_key) != ERR_OK) {
            return errf(
                why, ERR_CORRUPT,
                "a database record in bucket \"key\" is corrupt: it is not a valid key-value pair");
        }
    }
    if (slice_eq_str(name, "meta") &&
        bolt_get(bucket, SLICE("storageVersion"), &version) == ERR_OK) {
        snprintf(status->version, sizeof(status->version), "%.*s",
                 (int)(version.len < sizeof(status->version) ? version.len : 0),
                 (const char *)version.data);
    }
    return err == ERR_NOT_FOUND ? ERR_OK : errf(why, err, "%s", bolt_tx_why(tx));
}

static FALLIBLE read_all(struct walk *walk, struct bolt_tx *tx, struct errbuf *why)
{
    struct bolt_cursor cursor;
    struct bolt_item item;
    struct errbuf problem = {{0}};
    enum err err = bolt_check(tx, &problem);
    if (err != ERR_OK) {
        return errf(why, err, "snapshot file integrity check failed. 1 errors found.\n%s",
                    problem.text);
    }
    walk->status->total_size = (int64_t)bolt_tx_size(tx);
    bolt_cursor_init(&cursor, bolt_root(tx));
    err = bolt_cursor_first(&cursor, &item);
    while (err == ERR_OK) {
        TRY(bucket_add(walk, tx, item.key, why));
        err = bolt_cursor_next(&cursor, &item);
    }
    return err == ERR_NOT_FOUND ? ERR_OK : errf(why, err, "%s", bolt_tx_why(tx));
}

FALLIBLE dbstatus_read(struct disk *disk, const char *path, struct dbstatus *out,
                       struct errbuf *why)
{
    struct bolt_options options = {.read_only = true};
    struct bolt *db = NULL;
    struct file_info info;
    struct dbstatus status = {0};
    enum err err = disk_stat(disk, path, &info, why);
    if (err == ERR_NOT_FOUND) {
        return errf(why, err, "stat %s: no such file or directory", path);
    }
    TRY(err);
    TRY(bolt_open(disk, path, &options, &db, why));
    struct bolt_tx *tx = bolt_read_begin(db);
    struct walk walk = {.status = &status};
    map_init(&walk.keys);
    arena_init(&walk.arena);
    err = read_all(&walk, tx, why);
    map_fini(&walk.keys);
    arena_fini(&walk.arena);
    bolt_read_end(&tx);
    bolt_close(&db);
    TRY(err);
    *out = status;
    return ERR_OK;
}
