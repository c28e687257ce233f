/* Compaction's walk over the keys. It touches memory only: no row is read to find out which ones
 * have to go. */
#include "state/mvcc/keyindex_priv.h"

#include "base/planted.h"

/* A key of this many bytes takes twice the budget of a short one: it is compared and copied. */
#define LONG_KEY 1024

void keyindex_compaction_fini(struct keyindex_compaction *walk)
{
    buf_fini(&walk->next);
}

static bool loses_oldest(const struct keyindex_record *record, int64_t compact)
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

/* The place is at the first key of a leaf. Moves it behind the largest part of the tree that begins
 * there and has not changed since `clean`: each key in it has one revision, a put. A tombstone
 * exactly at `clean` was kept, and has to go. */
static bool skip_clean(struct keyindex_place *place, int64_t clean)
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

/* Each record is memory that no cache has, as a rule: it is asked for some keys ahead. */
static void prefetch_ahead(const struct keyindex_place *place)
{
    enum { AHEAD = 8 };
    const struct keyindex_node *node = place->node[place->depth - 1];
    unsigned slot = place->slot[place->depth - 1];
    if (slot + AHEAD < node->count) {
        __builtin_prefetch(node->record[slot + AHEAD]);
    }
}

/* Forgets the last revision of the key at the place, and the key. The place is then at the next. */
static void forget_key(struct keyindex *index, struct keyindex_place *place)
{
    struct keyindex_record *record = keyindex__place_record(place);
    keyindex__place_remove(index, place);
    keyindex__place_seek(index, record_key(record), place);
    keyindex__record_free(index, record);
}

/* The record loses its oldest revision, so a put has a later one. */
static bool may_forget_oldest(const struct keyindex_compaction *walk,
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
    int64_t left = budget;
    ASSERT(!walk->is_done);
    keyindex__creations_drop(index, walk->compact);
    keyindex__place_seek(index, buf_slice(&walk->next), &place);
    while (keyindex__place_settle(&place)) {
        uint16_t *slot = &place.slot[place.depth - 1];
        struct keyindex_record *record = keyindex__place_record(&place);
        work_count(WORK_NODE_STEPS);
        if (left <= 0) {
            pause_at(walk, record);
            return;
        }
        if (*slot == 0 && skip_clean(&place, walk->clean)) {
            left--;
            continue;
        }
        prefetch_ahead(&place);
        left -= 1 + record->key_len / LONG_KEY;
        if (!loses_oldest(record, walk->compact)) {
            (*slot)++;
            continue;
        }
        if (!may_forget_oldest(walk, record, ctx)) {
            pause_at(walk, record);
            return;
        }
        struct keyindex_old oldest = keyindex__record_rev(record, 0);
        gone(ctx, (struct revision){oldest.main, oldest.sub}, oldest.row_len);
        index->stats.revisions--;
        if (keyindex__record_revs(record) > 1) {
            keyindex__record_shift(index, record); /* and looks at the key again */
        } else {
            forget_key(index, &place);
        }
    }
    walk->is_done = true;
}
