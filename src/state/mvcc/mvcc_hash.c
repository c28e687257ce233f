/* HashKV and Hash, computed on a view while the store goes on.
 *
 * HashKV(rev) is CRC-32C over "key" and then the key and value of each row with main <= rev, in the
 * order of revisions, leaving out rows at or below the compact revision that compaction has removed
 * or will remove. etcd takes the second set from its index: the revisions that a compaction at
 * `rev` would keep. We find the same set in the rows themselves, on the thread that hashes: the
 * newest row of each key at or below `rev`, unless that is a tombstone.
 *
 * Three peculiarities that equality needs:
 *   - etcd leaves nothing out when that set is empty; what it then finds is what compaction has
 *     left. We leave out what compaction at the compact revision removes, so that the answer does
 *     not depend on how far the removal is.
 *   - a tombstone exactly at the compact revision is never hashed: versions up to 3.5.15 delete it,
 *     later ones keep it.
 *   - the rows of --bump-revision are revisions of the empty key to etcd, which compacts all but the
 *     newest. We keep them, and leave the same ones out.
 *
 * The hash that a compaction leaves is of the same kind, over the rows as they were before it. The
 * compaction before that one is over, so an old row is left out only if its key has a newer one:
 * the map then has the keys that changed in between, not all. Upstream's set is never empty there, because a
 * compaction keeps the tombstones at its revision.
 *
 * The map can take twice the memory of the key index. If it would exceed its limit, the keys are
 * divided into parts by their hashes, which fill the map in turn. The result is a bit for each old put
 * that is not to be hashed. A compaction's hash keeps its last map instead, which saves a scan. */
#include "state/mvcc/mvcc_priv.h"

#include "base/digest.h"

/* The newest row of a key so far. An empty slot has key_len 0. */
struct newest {
    const uint8_t *key; /* in the view */
    size_t old_put;     /* its number among the puts up to the compact revision, or NOT_OLD_PUT */
    uint32_t key_len;
    uint32_t hash;
    bool is_tombstone;
};
static_assert(sizeof(struct newest) == 32, "there is one for every key, and half as many empty");

struct newest_map {
    struct newest *slots;
    size_t cap; /* a power of two */
    size_t count;
    size_t live; /* not tombstones */
};
#define MAP_CAP_MIN 1024
#define NOT_OLD_PUT SIZE_MAX

struct mvcc_hash {
    struct mvcc *store;
    struct backend_view *view;
    uint64_t seed;
    bool is_all;
    bool is_swept; /* rows that the compaction at `compact` removes are gone */
    int64_t revision;
    int64_t compact;
    struct newest_map map; /* of the keys of `part` */
    uint64_t map_bytes_max;
    uint32_t parts; /* a power of two */
    uint32_t part;
    struct buf replaced; /* a bit for each put at or below `compact` that a later row replaces */
    size_t old_puts;     /* that the scan in progress has passed */
    size_t live;         /* keys in all parts that are not deleted */
    int64_t newest_bump; /* of those that were scanned */
    size_t bumps;
    struct mvcc_hash_result result;
    uint32_t crc;
    enum err err;
    struct errbuf why;
};

static struct newest *newest_slot(const struct newest_map *map, uint32_t hash, struct slice key)
{
    for (size_t i = hash & (map->cap - 1);; i = (i + 1) & (map->cap - 1)) {
        struct newest *slot = &map->slots[i];
        if (slot->key_len == 0 ||
            (slot->hash == hash && slice_eq(slice_of(slot->key, slot->key_len), key))) {
            return slot;
        }
    }
}

static void newest_grow(struct newest_map *map)
{
    struct newest_map old = *map;
    map->cap = old.cap == 0 ? MAP_CAP_MIN : 2 * old.cap;
    map->slots = mem_array(map->cap, sizeof(map->slots[0]));
    for (size_t i = 0; i < old.cap; i++) {
        const struct newest *slot = &old.slots[i];
        if (slot->key_len > 0) {
            *newest_slot(map, slot->hash, slice_of(slot->key, slot->key_len)) = *slot;
        }
    }
    mem_free(old.slots);
}

static bool newest_is_full(const struct newest_map *map)
{
    return map->count >= map->cap / 4 * 3;
}

/* Returns the `old_put` of the row that this one replaces. */
static size_t newest_set(struct newest_map *map, uint32_t hash, struct slice key, size_t old_put,
                         bool is_tombstone)
{
    if (newest_is_full(map)) {
        newest_grow(map);
    }
    struct newest *slot = newest_slot(map, hash, key);
    bool was_live = slot->key_len > 0 && !slot->is_tombstone;
    size_t replaced = slot->key_len > 0 ? slot->old_put : NOT_OLD_PUT;
    map->count += slot->key_len == 0;
    map->live = map->live - was_live + !is_tombstone;
    *slot = (struct newest){
        .key = key.data,
        .old_put = old_put,
        .key_len = (uint32_t)key.len,
        .hash = hash,
        .is_tombstone = is_tombstone,
    };
    return replaced;
}

static void newest_fini(struct newest_map *map)
{
    mem_free(map->slots);
    *map = (struct newest_map){0};
}

/* A row of the view, taken apart; false (and an error kept) when it is damaged. */
static bool row_open(struct mvcc_hash *hash, struct slice key, struct slice value,
                     struct revision *rev_out, bool *tombstone_out, struct mvcc_row *out)
{
    *out = (struct mvcc_row){0};
    if (revision_decode(key, rev_out, tombstone_out) == ERR_OK &&
        mvcc__is_bump(value, *tombstone_out)) {
        return true;
    }
    if (revision_decode(key, rev_out, tombstone_out) != ERR_OK ||
        mvcc_row_parse(value, out) != ERR_OK || out->key.len == 0 || out->key.len > UINT32_MAX) {
        hash->err = errf(
            &hash->why, ERR_CORRUPT,
            "the database is corrupt: a record of bucket \"key\" is not a valid key-value pair");
        return false;
    }
    return true;
}

/* Returns false if the key belongs to another part. */
static bool key_hash(const struct mvcc_hash *hash, struct slice key, uint32_t *out)
{
    uint64_t both = hash64(hash->seed, key);
    *out = (uint32_t)both;
    return ((both >> 32) & (hash->parts - 1)) == hash->part;
}

static FALLIBLE scan_all(struct mvcc_hash *hash, backend_each_fn *each, void *ctx)
{
    hash->old_puts = 0;
    TRY(backend_view_scan(hash->view, BUCKET_KEY, SLICE_EMPTY, SLICE_EMPTY, each, ctx, &hash->why));
    return hash->err;
}

/* Call it for each row of scan_all() that is no bump. */
static bool is_hashed(struct mvcc_hash *hash, struct revision rev, bool is_tombstone,
                      struct slice key)
{
    uint32_t bits;
    if (rev.main > hash->compact) {
        return true;
    }
    if (is_tombstone) {
        return false; /* below the compact revision it is removed, at it never hashed */
    }
    size_t at = hash->old_puts++;
    if (at / 8 < hash->replaced.len && (hash->replaced.data[at / 8] >> at % 8 & 1) != 0) {
        return false;
    }
    if (hash->map.cap == 0 || !key_hash(hash, key, &bits)) {
        return true;
    }
    return newest_slot(&hash->map, bits, key)->key_len == 0; /* The map has only later rows. */
}

static void set_replaced(struct mvcc_hash *hash, size_t old_put)
{
    if (old_put / 8 >= hash->replaced.len) {
        size_t more = old_put / 8 + 1 - hash->replaced.len;
        memset(buf_extend(&hash->replaced, more), 0, more);
    }
    hash->replaced.data[old_put / 8] |= (uint8_t)(1u << old_put % 8);
}

static bool mark_replaced(void *ctx, struct slice key, struct slice value)
{
    struct mvcc_hash *hash = ctx;
    struct revision rev;
    bool is_tombstone;
    struct mvcc_row row;
    size_t at = hash->old_puts;
    if (!row_open(hash, key, value, &rev, &is_tombstone, &row) || rev.main > hash->compact) {
        return false;
    }
    if (!is_tombstone && !mvcc__is_bump(value, false) && !is_hashed(hash, rev, false, row.key)) {
        set_replaced(hash, at);
    }
    return true;
}

struct find_newest {
    struct mvcc_hash *hash;
    int64_t at;
    size_t old_puts; /* passed so far */
    bool is_full;    /* the part has too many keys */
};

static bool find_newest(void *ctx, struct slice key, struct slice value)
{
    struct find_newest *find = ctx;
    struct newest_map *map = &find->hash->map;
    struct revision rev;
    bool is_tombstone;
    struct mvcc_row row;
    uint32_t bits;
    if (!row_open(find->hash, key, value, &rev, &is_tombstone, &row) || rev.main > find->at) {
        return false;
    }
    if (mvcc__is_bump(value, is_tombstone)) {
        map->live++;
        return true;
    }
    size_t old_put =
        rev.main <= find->hash->compact && !is_tombstone ? find->old_puts++ : NOT_OLD_PUT;
    if (!key_hash(find->hash, row.key, &bits)) {
        return true;
    }
    find->is_full =
        newest_is_full(map) && 2 * map->cap * sizeof(map->slots[0]) > find->hash->map_bytes_max;
    size_t replaced =
        find->is_full ? NOT_OLD_PUT : newest_set(map, bits, row.key, old_put, is_tombstone);
    if (replaced != NOT_OLD_PUT) {
        set_replaced(find->hash, replaced);
    }
    return !find->is_full;
}

static void forget_newest(struct mvcc_hash *hash)
{
    newest_fini(&hash->map);
    buf_fini(&hash->replaced);
    hash->part = 0;
    hash->live = 0;
}

/* Finds the newest row of each key among the revisions from `first` to `at`. hash_rows() verifies those rows. */
static FALLIBLE newest_fill(struct mvcc_hash *hash, int64_t first, int64_t at)
{
    uint8_t bytes[TOMBSTONE_LEN];
    struct slice from = revision_encode((struct revision){.main = first}, false, bytes);
    forget_newest(hash);
    for (;;) {
        struct find_newest find = {.hash = hash, .at = at};
        TRY(backend_view_skim(hash->view, first == 0 ? SLICE_EMPTY : from, find_newest, &find,
                              &hash->why));
        TRY(hash->err);
        if (find.is_full) {
            forget_newest(hash);
            hash->parts *= 2;
            continue;
        }
        hash->live += hash->map.live;
        bool is_last = hash->part + 1 == hash->parts;
        if (first > 0 && is_last) {
            return ERR_OK;
        }
        /* A pass from the beginning has met the old puts itself. */
        TRY(first > 0 ? scan_all(hash, mark_replaced, hash) : ERR_OK);
        newest_fini(&hash->map);
        if (is_last) {
            return ERR_OK;
        }
        hash->part++;
    }
}

static bool hash_row(void *ctx, struct slice key, struct slice value)
{
    struct mvcc_hash *hash = ctx;
    struct revision rev;
    bool is_tombstone;
    struct mvcc_row row;
    if (!row_open(hash, key, value, &rev, &is_tombstone, &row) || rev.main > hash->revision) {
        return false;
    }
    bool is_bump = mvcc__is_bump(value, is_tombstone);
    if (is_bump && rev.main > hash->newest_bump) {
        hash->newest_bump = rev.main;
        hash->bumps++;
    }
    if (is_bump ? rev.main > hash->compact || rev.main == hash->newest_bump
                : is_hashed(hash, rev, is_tombstone, row.key)) {
        hash->crc = backend_view_crc32c(hash->view, hash->crc, key, value);
    }
    return true;
}

static FALLIBLE hash_rows(struct mvcc_hash *hash)
{
    hash->crc = crc32c(0, "key", 3);
    return scan_all(hash, hash_row, hash);
}

static FALLIBLE hash_kv(struct mvcc_hash *hash)
{
    if (hash->compact > 0 && hash->is_swept) {
        TRY(newest_fill(hash, hash->compact + 1, hash->revision));
    } else if (hash->compact > 0) {
        TRY(newest_fill(hash, 0, hash->revision));
        if (hash->live == 0) {
            TRY(newest_fill(hash, 0, hash->compact));
        }
    }
    TRY(hash_rows(hash));
    /* Only a second scan knows which bump is the newest. */
    return hash->bumps > 1 ? hash_rows(hash) : ERR_OK;
}

void mvcc_hash_run(struct mvcc_hash *hash)
{
    hash->err =
        hash->is_all ? backend_view_hash(hash->view, &hash->crc, &hash->why) : hash_kv(hash);
    forget_newest(hash);
}

static struct mvcc_hash *hash_new(struct mvcc *store, int64_t revision)
{
    ASSERT(!store->is_writing);
    struct mvcc_hash *hash = NEW(struct mvcc_hash);
    hash->store = store;
    hash->seed = store->options.hash_seed;
    hash->map_bytes_max =
        store->options.hash_bytes_max == 0 ? UINT64_MAX : store->options.hash_bytes_max;
    hash->parts = 1;
    hash->view = backend_view_begin(store->backend);
    hash->revision = revision;
    hash->compact = store->compact;
    hash->result = (struct mvcc_hash_result){
        .current_revision = store->revision,
        .compact_revision = store->compact,
        .hash_revision = revision,
    };
    store->hash_count++;
    return hash;
}

FALLIBLE mvcc_hash_begin(struct mvcc *store, int64_t revision, struct mvcc_hash **out)
{
    if (revision > 0 && revision < store->compact) {
        return ERR_COMPACTED;
    }
    if (revision > store->revision) {
        return ERR_FUTURE;
    }
    *out = hash_new(store, revision <= 0 ? store->revision : revision);
    return ERR_OK;
}

bool mvcc_hash_compaction_is_due(const struct mvcc *store)
{
    return store->is_compaction_hash_due;
}

void mvcc_hash_compaction_begin(struct mvcc *store, struct mvcc_hash **out)
{
    ASSERT(store->is_compaction_hash_due);
    store->is_compaction_hash_due = false;
    *out = hash_new(store, store->compact);
    (*out)->is_swept = true;
    (*out)->compact = store->compact_before;
    (*out)->result.compact_revision = store->compact_before;
}

void mvcc_hash_all_begin(struct mvcc *store, struct mvcc_hash **out)
{
    *out = hash_new(store, store->revision);
    (*out)->is_all = true;
}

void mvcc_hash_end(struct mvcc_hash **hash, struct mvcc_hash_result *out)
{
    struct mvcc_hash *ended = *hash;
    backend_view_end(&ended->view);
    ASSERT(ended->store->hash_count > 0);
    ended->store->hash_count--;
    if (ended->err != ERR_OK) {
        backend_read_failed(ended->store->backend, ended->err, ended->why.text);
    }
    *out = ended->result;
    out->hash = ended->crc;
    mem_free(ended);
    *hash = NULL;
}
