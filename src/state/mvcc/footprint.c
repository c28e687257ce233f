/* Computes the footprint of a key's record in the key index, and maintains the sums per child in the inner nodes of
 * its B+tree (keyindex_priv.h). A "place" is a path from the root to a key: a node and a slot for each level. */
#include "state/mvcc/footprint.h"

#include "state/mvcc/keyindex_priv.h"
#include "state/mvcc/mvcc_priv.h"
#include "storage/backend/backend_footprint.h"

/* Bytes of index memory per key: its record and its share of the nodes, without the key itself. */
#define RECORD_MEMORY 50

/* A tombstone's row has only the key. */
static uint64_t tombstone_footprint(size_t key_len)
{
    return backend_row_footprint(keyindex_wire_len((uint32_t)key_len));
}

struct footprint footprint_of_put(size_t key_len, uint64_t row_len)
{
    return (struct footprint){backend_row_footprint(row_len), tombstone_footprint(key_len),
                              RECORD_MEMORY + key_len};
}

/* Returns the footprint of one older revision in multiples of FOOTPRINT_UNIT, as history->units sums it. A `row_len`
 * of 0 is a tombstone. */
uint32_t keyindex__revision_units(const struct keyindex_record *record, uint32_t row_len)
{
    uint64_t bytes =
        row_len > 0 ? backend_row_footprint(row_len) : tombstone_footprint(record->key_len);
    return (uint32_t)(bytes / FOOTPRINT_UNIT);
}

/* Sums the older revisions and the newest put. The tombstone counts as a row if the key is deleted, and otherwise as
 * what a deletion would add. */
struct footprint keyindex__record_footprint(const struct keyindex_record *record)
{
    const struct keyindex_history *history = record_history(record);
    uint64_t rows = history == NULL ? 0 : (uint64_t)history->units * FOOTPRINT_UNIT;
    uint64_t tombstone = tombstone_footprint(record->key_len);
    rows += record->row_len > 0 ? backend_row_footprint(record->row_len) : 0;
    uint64_t memory = RECORD_MEMORY + (uint64_t)record->key_len;
    memory += history == NULL ? 0 : sizeof(*history) + history->cap * sizeof(history->revs[0]);
    return record_is_live(record) ? (struct footprint){rows, tombstone, memory}
                                  : (struct footprint){rows + tombstone, 0, memory};
}

/* Returns the sum of the slots before `end`. */
struct footprint keyindex__node_footprint(const struct keyindex_node *node, unsigned end)
{
    struct footprint sum = {0};
    for (unsigned i = 0; i < end; i++) {
        sum = footprint_add(sum, node->is_leaf ? keyindex__record_footprint(node->record[i])
                                               : inner_of_const(node)->footprint[i]);
    }
    return sum;
}

/* Updates the sums on the path to a record whose footprint has changed from `before` to `after`. */
void keyindex__place_resize(struct keyindex *index, struct keyindex_place *place,
                            struct footprint before, struct footprint after)
{
    /* The difference may be negative, and wraps around. */
    struct footprint change = footprint_sub(after, before);
    for (unsigned level = 0; level + 1 < place->depth; level++) {
        struct footprint *sum = &inner_of(place->node[level])->footprint[place->slot[level]];
        *sum = footprint_add(*sum, change);
    }
    index->footprint = footprint_add(index->footprint, change);
    /* For mvcc_footprint_turnover(), add the absolute change of `rows` and any growth of `tombstones`. */
    index->turnover += (after.rows > before.rows ? change.rows : -change.rows) +
                       (after.tombstones > before.tombstones ? change.tombstones : 0);
}

/* Returns the footprint of all keys below `key`. */
static struct footprint footprint_before(const struct keyindex *index, struct slice key)
{
    struct keyindex_place place;
    struct footprint sum = {0};
    keyindex__place_seek(index, key, &place);
    for (unsigned level = 0; level < place.depth; level++) {
        sum = footprint_add(sum, keyindex__node_footprint(place.node[level], place.slot[level]));
    }
    return sum;
}

struct footprint keyindex_footprint(const struct keyindex *index, const struct key_range *range)
{
    ASSERT(range->kind != KEY_ONE);
    if (range->kind == KEY_SPAN && slice_cmp(range->from, range->end) >= 0) {
        return (struct footprint){0};
    }
    return footprint_sub(range->kind == KEY_FROM ? index->footprint
                                                 : footprint_before(index, range->end),
                         footprint_before(index, range->from));
}

struct footprint mvcc_footprint(const struct mvcc *store, const struct key_range *range)
{
    return keyindex_footprint(store->index, range);
}

uint64_t mvcc_footprint_turnover(const struct mvcc *store)
{
    return store->index->turnover;
}
