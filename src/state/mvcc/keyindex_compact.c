/* The pass of a compaction over the key index. It finds the revisions to remove in memory, without reading any row.
 *
 * keyindex_compact() walks the keys in steps, and drops each key's oldest revision for as long as the compaction
 * covers it. It reports them to gone(), and the caller removes their rows. keyindex_repack() later frees the sparse
 * slabs.
 *
 * A tombstone exactly at the compaction revision keeps its row, as upstream. If it belongs to a large ("bulk")
 * deletion, it is still dropped from the index to save memory, and reported to walk->unindexed().
 *
 * A "place" is a path from the root to a key: a node and a slot for each level. */
#include "state/mvcc/keyindex_priv.h"

#include "base/planted.h"

/* A key of this many bytes takes twice the budget of a short one: it is compared and copied. */
#define LONG_KEY 1024
/* Threshold of keyindex_is_bulk(): about 2,000 short keys. It is lower in test builds, so that tests reach it. */
#ifdef SLOW_CHECKS
#define BULK_BYTES 160
#else
#define BULK_BYTES (256 << 10)
#endif
#define RECORD_OVERHEAD 64

/* Estimates the index memory of the revision's changes up to this one from its sub revision. */
bool keyindex_is_bulk(struct revision rev, size_t key_len)
{
    return ((uint64_t)rev.sub + 1) * (key_len + RECORD_OVERHEAD) > BULK_BYTES;
}

void keyindex_compaction_fini(struct keyindex_compaction *walk)
{
    buf_fini(&walk->next);
}

/* Returns true if the compaction removes the key's oldest revision: another one at or before `compact` has replaced
 * it, or it is a tombstone before `compact`. */
static bool is_oldest_compacted(const struct keyindex_record *record, int64_t compact)
{
    struct keyindex_old oldest = keyindex__record_rev(record, 0);
    if (oldest.main > compact) {
        return false;
    }
    if (keyindex__record_revs(record) > 1 && keyindex__record_rev(record, 1).main <= compact) {
        return true;
    }
    return oldest.row_len == 0 && (oldest.main < compact || PLANTED(compact_tombstone));
}

/* Returns true if the oldest revision is a bulk tombstone at the compaction revision. */
static bool is_oldest_bulk_tombstone(const struct keyindex_compaction *walk,
                                     const struct keyindex_record *record)
{
    struct keyindex_old oldest = keyindex__record_rev(record, 0);
    return walk->unindexed != NULL && oldest.row_len == 0 && oldest.main == walk->compact &&
           keyindex_is_bulk((struct revision){oldest.main, oldest.sub}, record->key_len);
}

/* With the place at the first key of a leaf, moves it past the largest subtree that begins there and has not changed
 * since before `clean`. `clean` is the revision of the last completed compaction, so each key there has one
 * revision, a put. Returns false if there is no such subtree. A subtree that changed exactly at `clean` may have a
 * tombstone that was kept then, and must be removed now. */
static bool skip_compacted_subtree(struct keyindex_place *place, int64_t clean)
{
    unsigned leaf = place->depth - 1u;
    unsigned top = leaf;
    while (top > 0 && place->slot[top] == 0) {
        top--;
    }
    for (; top < leaf; top++) {
        if (inner_of(place->node[top])->newest[place->slot[top]] < clean) {
            for (unsigned level = top + 1; level <= leaf; level++) {
                place->slot[level] = place->node[level]->count;
            }
            return true;
        }
    }
    return false;
}

/* Records are rarely in the CPU cache, so prefetch one a few keys ahead. */
static void prefetch_ahead(const struct keyindex_place *place)
{
    enum { AHEAD = 8 };
    const struct keyindex_node *node = place->node[place->depth - 1];
    unsigned slot = place->slot[place->depth - 1];
    if (slot + AHEAD < node->count) {
        __builtin_prefetch(node->record[slot + AHEAD]);
    }
}

/* Removes the key at the place, with its last revision. The place is then at the next key. */
static void forget_key(struct keyindex *index, struct keyindex_place *place)
{
    struct keyindex_record *record = keyindex__place_record(place);
    keyindex__place_remove(index, place);
    keyindex__place_seek(index, record_key(record), place);
    keyindex__record_free(index, record);
}

/* Calls walk->may_forget before an oldest revision that is a put is dropped, so that open reads can copy its row.
 * Returns false if the walk must pause. Such a put always has a successor. */
static bool prepare_to_forget_oldest(const struct keyindex_compaction *walk,
                                     const struct keyindex_record *record, void *ctx)
{
    struct keyindex_old oldest = keyindex__record_rev(record, 0);
    if (walk->may_forget == NULL || oldest.row_len == 0) {
        return true;
    }
    struct keyindex_old next = keyindex__record_rev(record, 1);
    struct key_version put = {
        .key = record_key(record), .mod = {oldest.main, oldest.sub}, .row_len = oldest.row_len};
    return walk->may_forget(ctx, &put, (struct revision){next.main, next.sub});
}

static void pause_at(struct keyindex_compaction *walk, const struct keyindex_record *record)
{
    buf_reset(&walk->next);
    buf_append_slice(&walk->next, record_key(record));
}

void keyindex_compact(struct keyindex *index, struct keyindex_compaction *walk, uint32_t budget,
                      keyindex_gone_fn *gone, void *ctx)
{
    struct keyindex_place place;
    int64_t budget_left = budget;
    ASSERT(!walk->is_done);
    keyindex__creations_drop(index, walk->compact);
    keyindex__place_seek(index, buf_slice(&walk->next), &place);
    while (keyindex__place_settle(&place)) {
        uint16_t *slot = &place.slot[place.depth - 1];
        struct keyindex_record *record = keyindex__place_record(&place);
        work_count(WORK_NODE_STEPS);
        if (budget_left <= 0) {
            pause_at(walk, record);
            return;
        }
        if (*slot == 0 && skip_compacted_subtree(&place, walk->clean)) {
            budget_left--;
            continue;
        }
        prefetch_ahead(&place);
        budget_left -= 1 + record->key_len / LONG_KEY;
        bool is_removed = is_oldest_compacted(record, walk->compact);
        if (!is_removed && !is_oldest_bulk_tombstone(walk, record)) {
            (*slot)++;
            continue;
        }
        if (!prepare_to_forget_oldest(walk, record, ctx)) {
            pause_at(walk, record);
            return;
        }
        struct keyindex_old oldest = keyindex__record_rev(record, 0);
        struct revision rev = {oldest.main, oldest.sub};
        if (is_removed) {
            gone(ctx, rev, oldest.row_len);
        } else {
            walk->unindexed(ctx, rev, record_key(record));
        }
        index->stats.revisions--;
        if (keyindex__record_revs(record) > 1) {
            struct footprint before = keyindex__record_footprint(record);
            keyindex__record_shift(index, record); /* the same key is examined again */
            keyindex__place_resize(index, &place, before, keyindex__record_footprint(record));
        } else {
            forget_key(index, &place);
        }
    }
    walk->is_done = true;
}

/* ---- repacking ------------------------------------------------------------------------------- */

/* Moves the leaf of the place and its records out of sparse slabs. Returns the budget that this has taken. */
static size_t repack_leaf(struct keyindex *index, struct keyindex_place *place)
{
    unsigned level = place->depth - 1u;
    struct keyindex_node *leaf = slab_move(&index->slabs, place->node[level], sizeof(*leaf));
    size_t cost = 0;
    place->node[level] = leaf;
    if (level == 0) {
        index->root = leaf;
    } else {
        inner_of(place->node[level - 1])->child[place->slot[level - 1]] = leaf;
    }
    for (unsigned slot = 0; slot < leaf->count; slot++) {
        leaf->record[slot] = keyindex__record_move(index, leaf->record[slot]);
        cost += 1 + record_key(leaf->record[slot]).len / LONG_KEY;
        work_count(WORK_NODE_STEPS);
    }
    /* Ancestors point to the first record below each child, which may have moved. */
    while (level-- > 0) {
        place->node[level]->record[place->slot[level]] = leaf->record[0];
        if (place->slot[level] != 0) {
            break;
        }
    }
    return cost;
}

bool keyindex_repack(struct keyindex *index, size_t budget)
{
    struct keyindex_place place;
    if (!index->is_repacking && !slab_is_sparse(&index->slabs)) {
        return false;
    }
    index->epoch++;
    /* Empty the ring of recent creations, which points to records that will move. */
    index->creations.first = index->creations.end;
    keyindex__place_seek(index, buf_slice(&index->repack_from), &place);
    buf_reset(&index->repack_from);
    for (size_t cost = 0; (index->is_repacking = keyindex__place_settle(&place));) {
        if (cost >= budget) {
            buf_append_slice(&index->repack_from, record_key(keyindex__place_record(&place)));
            return true;
        }
        cost += repack_leaf(index, &place);
        place.slot[place.depth - 1] = NODE_CAP; /* continue with the next leaf */
    }
    slab_end_moves(&index->slabs);
    return false;
}
