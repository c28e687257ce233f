/* The tree of the key index. Invariants of nodes: keyindex_priv.h.
 *
 * Growing. A full node is cut in two before the insertion, from the leaf upwards; when the new key
 * comes last, the cut is at the end, so that ascending keys fill their nodes.
 *
 * Counting. Inner nodes hold what lives below each child; every change adds its difference along
 * the path. What lives below a key is then a sum over one path.
 *
 * Shrinking. Keys leave only by compaction. A node under a quarter full is merged with a
 * neighbour when both fit in three quarters of a node. */
#include "state/mvcc/keyindex.h"

#include "base/mem.h"
#include "state/mvcc/keyindex_priv.h"

/* ---- ranges -------------------------------------------------------------------------------- */

struct key_range key_range_of(struct slice key, struct slice range_end)
{
    if (range_end.len == 0) {
        return (struct key_range){.kind = KEY_ONE, .from = key};
    }
    if (range_end.len == 1 && range_end.data[0] == 0) {
        return (struct key_range){.kind = KEY_FROM, .from = key};
    }
    return (struct key_range){.kind = KEY_SPAN, .from = key, .end = range_end};
}

bool key_range_has(const struct key_range *range, struct slice key)
{
    switch (range->kind) {
    case KEY_ONE:
        return slice_eq(key, range->from);
    case KEY_SPAN:
        return slice_cmp(key, range->from) >= 0 && slice_cmp(key, range->end) < 0;
    case KEY_FROM:
        return slice_cmp(key, range->from) >= 0;
    }
    UNREACHABLE();
}

/* ---- paths ---------------------------------------------------------------------------------- */

/* Asks for all that a search of the node may touch at once: bisecting cold memory would wait for
 * one line after the other. */
static void node_prefetch(const struct keyindex_node *node)
{
    const uint8_t *bytes = (const uint8_t *)node;
    for (size_t at = 0; at < offsetof(struct keyindex_node, record); at += 64) {
        __builtin_prefetch(bytes + at);
    }
}

void keyindex__place_seek(const struct keyindex *index, struct slice key,
                          struct keyindex_place *place)
{
    struct keyindex_node *node = index->root;
    place->epoch = index->epoch;
    place->depth = index->depth;
    work_count((uint64_t)index->depth * 2 * WORK_NODE_STEPS);
    for (unsigned level = 0; level + 1 < index->depth; level++) {
        unsigned slot = keyindex__inner_search(node, key);
        place->node[level] = node;
        place->slot[level] = (uint16_t)slot;
        node = inner_of(node)->child[slot];
        node_prefetch(node);
    }
    place->node[index->depth - 1] = node;
    place->slot[index->depth - 1] = (uint16_t)keyindex__node_search(node, key, &place->is_found);
}

bool keyindex__place_settle(struct keyindex_place *place)
{
    unsigned level = place->depth - 1u;
    while (place->slot[level] >= place->node[level]->count) {
        if (level == 0) {
            return false;
        }
        level--;
        place->slot[level]++;
    }
    for (; level + 1 < place->depth; level++) {
        place->node[level + 1] = inner_of(place->node[level])->child[place->slot[level]];
        place->slot[level + 1] = 0;
    }
    return true;
}

/* Adds the difference that revision `main` makes to what the ancestors of the place know. */
static void place_count(struct keyindex *index, struct keyindex_place *place, int64_t main,
                        struct key_count before, struct key_count after)
{
    for (unsigned level = 0; level + 1 < place->depth; level++) {
        struct keyindex_inner *inner = inner_of(place->node[level]);
        unsigned slot = place->slot[level];
        inner->sum[slot] = count_sub(count_add(inner->sum[slot], after), before);
        inner->newest[slot] = MAX(inner->newest[slot], main);
        if (after.keys == 0) {
            inner->deleted[slot] = MAX(inner->deleted[slot], main);
        }
    }
    index->newest = MAX(index->newest, main);
    index->total = count_sub(count_add(index->total, after), before);
    index->stats.keys_live = index->total.keys;
}

/* Widens the bounds of the ancestors for the record at the place. */
static void place_bound(struct keyindex_place *place, const struct keyindex_record *record)
{
    if (!record_is_live(record)) {
        return;
    }
    struct key_bounds own = record_bounds(record);
    for (unsigned level = 0; level + 1 < place->depth; level++) {
        bounds_add(&inner_of(place->node[level])->bounds[place->slot[level]], &own);
    }
}

/* The first key of node[level] has changed: tells its ancestors. */
static void place_fix_first(struct keyindex_place *place, unsigned level)
{
    struct keyindex_record *first = place->node[level]->record[0];
    for (unsigned above = level; above-- > 0;) {
        struct keyindex_node *parent = place->node[above];
        unsigned slot = place->slot[above];
        parent->record[slot] = first;
        if (parent->count == 1) {
            keyindex__node_fit(parent);
        } else {
            keyindex__node_admit(parent, record_key(first),
                                 record_key(parent->record[slot == 0 ? 1 : 0]));
        }
        parent->prefix[slot] = prefix_of(record_key(first), parent->skip);
        if (slot != 0) {
            return;
        }
    }
}

static void place_grow_root(struct keyindex *index, struct keyindex_place *place)
{
    ASSERT(index->depth < KEYINDEX_DEPTH_MAX);
    struct keyindex_node *root = keyindex__node_new(index, false);
    keyindex__node_insert(root, 0, index->root->record[0], index->root, index->total,
                          index->newest);
    memmove(place->node + 1, place->node, place->depth * sizeof(place->node[0]));
    memmove(place->slot + 1, place->slot, place->depth * sizeof(place->slot[0]));
    place->node[0] = root;
    place->slot[0] = 0;
    place->depth++;
    index->root = root;
    index->depth++;
}

/* The slot at which a full node is cut, of which a leaf gets a key at `slot`, an inner node a child
 * behind it: in the middle, or at the end when what is new comes last. */
static unsigned cut_of(const struct keyindex_node *node, unsigned slot)
{
    if (node->is_leaf) {
        return slot == NODE_CAP ? NODE_CAP : NODE_CAP / 2;
    }
    return slot == NODE_CAP - 1 ? NODE_CAP - 1 : NODE_CAP / 2;
}

/* Moves the slots from `cut` on into a new node; `record` is the key on its way in. */
static struct keyindex_node *node_cut(struct keyindex *index, struct keyindex_node *node,
                                      unsigned cut, const struct keyindex_record *record)
{
    struct keyindex_node *right = keyindex__node_new(index, node->is_leaf);
    if (cut == NODE_CAP) {
        /* The new key follows all of node's: what it shares with the last is a good guess. */
        keyindex__node_share(
            right, record_key(record),
            common_len(record_key(record), record_key(node->record[NODE_CAP - 1])));
        return right;
    }
    keyindex__node_move(right, node, cut);
    keyindex__node_fit(node);
    keyindex__node_fit(right);
    return right;
}

/* Makes node[level] have room at slot[level] for `record` or what is above it, cutting full nodes
 * from here upwards. Returns the level, which is one more when the tree has grown. */
static unsigned place_make_room(struct keyindex *index, struct keyindex_place *place,
                                unsigned level, struct keyindex_record *record)
{
    struct keyindex_node *node = place->node[level];
    if (node->count < NODE_CAP) {
        return level;
    }
    if (level == 0) {
        place_grow_root(index, place);
        level = 1;
    } else {
        level = place_make_room(index, place, level - 1, record) + 1;
    }
    struct keyindex_node *parent = place->node[level - 1];
    unsigned slot = place->slot[level - 1];
    unsigned cut = cut_of(node, place->slot[level]);
    struct keyindex_node *right = node_cut(index, node, cut, record);
    struct key_count moved = keyindex__node_sum(right, 0, right->count);
    inner_of(parent)->sum[slot] = count_sub(inner_of(parent)->sum[slot], moved);
    if (cut < NODE_CAP) {
        inner_of(parent)->bounds[slot] = keyindex__node_bounds(node);
    }
    keyindex__node_insert(parent, slot + 1, right->count > 0 ? right->record[0] : record, right,
                          moved, inner_of(parent)->newest[slot]);
    struct footprint *footprint = inner_of(parent)->footprint + slot;
    footprint[0] = footprint_sub(footprint[0], footprint[1]);
    int64_t *deleted = inner_of(parent)->deleted + slot;
    deleted[1] = deleted[1] < deleted[0] ? deleted[1] : deleted[0]; /* both are upper bounds */
    if (place->slot[level] >= cut) {
        place->node[level] = right;
        place->slot[level] = (uint16_t)(place->slot[level] - cut);
        place->slot[level - 1]++;
    }
    return level;
}

/* Puts a new key at the place. Invalidates all places but this one. */
static void place_insert(struct keyindex *index, struct keyindex_place *place,
                         struct keyindex_record *record)
{
    unsigned leaf = place_make_room(index, place, place->depth - 1u, record);
    ASSERT(leaf + 1 == place->depth);
    struct key_count count = record_count(record);
    keyindex__node_insert(place->node[leaf], place->slot[leaf], record, NULL, count, record->mod);
    if (place->slot[leaf] == 0) {
        place_fix_first(place, leaf);
    }
    place_count(index, place, record->mod, (struct key_count){0}, count);
    keyindex__place_resize(index, place, (struct footprint){0}, keyindex__record_footprint(record));
    place_bound(place, record);
    place->epoch = ++index->epoch;
    place->is_found = true;
}

/* Merges child `left` of `parent` with its right neighbour. */
static void merge_right(struct keyindex *index, struct keyindex_inner *parent, unsigned left)
{
    struct keyindex_node *target = parent->child[left];
    struct keyindex_node *source = parent->child[left + 1];
    keyindex__node_move(target, source, 0);
    keyindex__node_fit(target);
    parent->sum[left] = count_add(parent->sum[left], parent->sum[left + 1]);
    parent->footprint[left] = footprint_add(parent->footprint[left], parent->footprint[left + 1]);
    parent->newest[left] = MAX(parent->newest[left], parent->newest[left + 1]);
    parent->deleted[left] = MAX(parent->deleted[left], parent->deleted[left + 1]);
    bounds_add(&parent->bounds[left], &parent->bounds[left + 1]);
    keyindex__node_remove(&parent->node, left + 1);
    keyindex__node_free(index, source);
}

static void place_merge(struct keyindex *index, struct keyindex_place *place, unsigned level)
{
    struct keyindex_inner *parent = inner_of(place->node[level - 1]);
    unsigned slot = place->slot[level - 1];
    unsigned count = place->node[level]->count;
    if (slot + 1 < parent->node.count &&
        count + parent->child[slot + 1]->count <= NODE_CAP * 3 / 4) {
        merge_right(index, parent, slot);
    } else if (slot > 0 && count + parent->child[slot - 1]->count <= NODE_CAP * 3 / 4) {
        merge_right(index, parent, slot - 1);
    }
}

void keyindex__place_remove(struct keyindex *index, struct keyindex_place *place)
{
    unsigned level = place->depth - 1u;
    ASSERT(!record_is_live(keyindex__place_record(place)));
    keyindex__place_resize(index, place, keyindex__record_footprint(keyindex__place_record(place)),
                           (struct footprint){0});
    keyindex__node_remove(place->node[level], place->slot[level]);
    while (level > 0 && place->node[level]->count == 0) {
        keyindex__node_free(index, place->node[level]);
        level--;
        keyindex__node_remove(place->node[level], place->slot[level]);
    }
    if (place->node[level]->count > 0 && place->slot[level] == 0) {
        place_fix_first(place, level);
    }
    for (; level > 0; level--) {
        if (place->node[level]->count < NODE_CAP / 4) {
            place_merge(index, place, level);
        }
    }
    while (!index->root->is_leaf && index->root->count <= 1) {
        struct keyindex_node *root = index->root;
        index->root = root->count == 1 ? inner_of(root)->child[0] : keyindex__node_new(index, true);
        index->depth = root->count == 1 ? (uint8_t)(index->depth - 1) : 1;
        keyindex__node_free(index, root);
    }
    index->epoch++;
}

/* ---- life ------------------------------------------------------------------------------------ */

struct keyindex *keyindex_new(void)
{
    struct keyindex *index = NEW(struct keyindex);
    slab_init_movable(&index->slabs);
    index->root = keyindex__node_new(index, true);
    index->depth = 1;
    return index;
}

/* Frees leaves from the right. Returns true if the node has become empty. */
static bool subtree_drain(struct keyindex *index, struct keyindex_node *node, size_t *keys_left)
{
    if (node->is_leaf) {
        *keys_left -= node->count < *keys_left ? node->count : *keys_left;
        work_count((uint64_t)node->count * WORK_ALLOC_STEPS);
        while (node->count > 0) {
            keyindex__record_free(index, node->record[--node->count]);
        }
    }
    while (node->count > 0 && *keys_left > 0) {
        struct keyindex_node *last = inner_of(node)->child[node->count - 1];
        if (subtree_drain(index, last, keys_left)) {
            keyindex__node_free(index, last);
            node->count--;
        }
    }
    return node->count == 0;
}

bool keyindex_drain(struct keyindex *index, size_t keys_max)
{
    return subtree_drain(index, index->root, &keys_max);
}

void keyindex_free(struct keyindex **index)
{
    if (*index == NULL) {
        return;
    }
    (void)keyindex_drain(*index, SIZE_MAX);
    keyindex__node_free(*index, (*index)->root);
    mem_free((*index)->creations.ring);
    buf_fini(&(*index)->repack_from);
    ASSERT((*index)->stats.bytes == 0);
    slab_fini(&(*index)->slabs);
    mem_free(*index);
    *index = NULL;
}

/* ---- changing -------------------------------------------------------------------------------- */

bool keyindex_find(struct keyindex *index, struct slice key, struct keyindex_place *place,
                   struct key_version *out)
{
    keyindex__place_seek(index, key, place);
    return place->is_found &&
           keyindex__record_get(keyindex__place_record(place), end_of(INT64_MAX), out);
}

static void place_set_live(struct keyindex_place *place, bool is_live)
{
    struct keyindex_node *leaf = place->node[place->depth - 1];
    uint64_t bit = UINT64_C(1) << place->slot[place->depth - 1];
    leaf->live = is_live ? leaf->live | bit : leaf->live & ~bit;
}

/* Makes (rev, create, version, row_len) the newest revision of the record at the place. */
static void place_advance(struct keyindex *index, struct keyindex_place *place, struct revision rev,
                          int64_t create, int64_t version, uint32_t row_len)
{
    struct keyindex_record *record = keyindex__place_record(place);
    struct key_count before = record_count(record);
    struct footprint footprint = keyindex__record_footprint(record);
    ASSERT(revision_cmp(rev, (struct revision){record->mod, record->sub}) > 0);
    keyindex__record_advance(index, record, rev, create, version, row_len);
    index->stats.revisions++;
    place_set_live(place, row_len > 0);
    place_count(index, place, rev.main, before, record_count(record));
    keyindex__place_resize(index, place, footprint, keyindex__record_footprint(record));
    place_bound(place, record);
}

static void place_create(struct keyindex *index, struct keyindex_place *place, struct slice key,
                         struct revision rev, int64_t create, int64_t version, uint32_t row_len)
{
    struct keyindex_record *record = keyindex__record_new(index, key);
    keyindex__record_set(index, record, rev, create, version, row_len);
    index->stats.revisions++;
    place_insert(index, place, record);
}

void keyindex_put_at(struct keyindex *index, struct keyindex_place *place, struct slice key,
                     struct revision rev, uint32_t row_len)
{
    ASSERT(place->epoch == index->epoch);
    ASSERT(row_len > 0);
    if (!place->is_found) {
        place_create(index, place, key, rev, rev.main, 1, row_len);
        keyindex__creation_add(index, keyindex__place_record(place));
        return;
    }
    const struct keyindex_record *record = keyindex__place_record(place);
    SLOW_ASSERT(slice_eq(key, record_key(record)));
    bool is_live = record_is_live(record);
    place_advance(index, place, rev, is_live ? record_create(record) : rev.main,
                  is_live ? record_version(record) + 1 : 1, row_len);
    if (!is_live) {
        keyindex__creation_add(index, record);
    }
}

void keyindex_tombstone_at(struct keyindex *index, struct keyindex_place *place,
                           struct revision rev)
{
    ASSERT(place->epoch == index->epoch);
    ASSERT(record_is_live(keyindex__place_record(place)));
    place_advance(index, place, rev, 0, 0, 0);
}

bool keyindex_restore(struct keyindex *index, struct slice key, struct revision rev, int64_t create,
                      int64_t version, uint32_t row_len)
{
    struct keyindex_place place;
    index->creations.first = index->creations.end; /* it would have a gap */
    keyindex__place_seek(index, key, &place);
    if (!place.is_found) {
        place_create(index, &place, key, rev, create, version, row_len);
        return true;
    }
    if (row_len == 0 && !record_is_live(keyindex__place_record(&place))) {
        return false;
    }
    place_advance(index, &place, rev, create, version, row_len);
    return true;
}

/* ---- reading --------------------------------------------------------------------------------- */

bool keyindex_get(const struct keyindex *index, struct slice key, int64_t at,
                  struct key_version *out)
{
    struct keyindex_place place;
    keyindex__place_seek(index, key, &place);
    return place.is_found && keyindex__record_get(keyindex__place_record(&place), end_of(at), out);
}

/* The position of the first revision with main >= from. */
uint32_t keyindex__first_rev_from(const struct keyindex_record *record, uint32_t count,
                                  int64_t from)
{
    uint32_t low = 0;
    uint32_t high = count;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (keyindex__record_rev(record, middle).main < from) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

void keyindex_revisions(const struct keyindex *index, struct slice key, int64_t from,
                        keyindex_rev_fn *each, void *ctx)
{
    struct keyindex_place place;
    keyindex__place_seek(index, key, &place);
    if (!place.is_found) {
        return;
    }
    const struct keyindex_record *record = keyindex__place_record(&place);
    uint32_t count = keyindex__record_revs(record);
    for (uint32_t i = keyindex__first_rev_from(record, count, from); i < count; i++) {
        struct keyindex_old rev = keyindex__record_rev(record, i);
        struct revision revision = {.main = rev.main, .sub = rev.sub};
        if (!each(ctx, revision, rev.row_len == 0)) {
            return;
        }
    }
}

/* What lives before `key`, or in the whole tree up to and without the place. */
static struct key_count place_rank(const struct keyindex_place *place)
{
    struct key_count rank = {0};
    for (unsigned level = 0; level < place->depth; level++) {
        rank = count_add(rank, keyindex__node_sum(place->node[level], 0, place->slot[level]));
    }
    return rank;
}

struct key_count keyindex_count(const struct keyindex *index, const struct key_range *range)
{
    struct keyindex_place from;
    struct keyindex_place end;
    keyindex__place_seek(index, range->from, &from);
    switch (range->kind) {
    case KEY_ONE:
        return from.is_found ? record_count(keyindex__place_record(&from)) : (struct key_count){0};
    case KEY_FROM:
        return count_sub(index->total, place_rank(&from));
    case KEY_SPAN:
        break;
    }
    if (slice_cmp(range->from, range->end) >= 0) {
        return (struct key_count){0};
    }
    keyindex__place_seek(index, range->end, &end);
    unsigned leaf = from.depth - 1u;
    if (from.node[leaf] == end.node[leaf]) {
        return keyindex__node_sum(from.node[leaf], from.slot[leaf], end.slot[leaf]);
    }
    return count_sub(place_rank(&end), place_rank(&from));
}

/* What the first `keys` live keys of the whole tree take. */
static uint64_t wire_of_first(const struct keyindex *index, uint64_t keys)
{
    const struct keyindex_node *node = index->root;
    uint64_t wire_bytes = 0;
    if (keys >= index->total.keys) {
        return index->total.wire_bytes;
    }
    while (!node->is_leaf) {
        const struct keyindex_inner *inner = inner_of_const(node);
        unsigned slot = 0;
        for (; keys >= inner->sum[slot].keys; slot++) {
            keys -= inner->sum[slot].keys;
            wire_bytes += inner->sum[slot].wire_bytes;
            ASSERT(slot + 1u < node->count); /* fewer than there are */
        }
        node = inner->child[slot];
    }
    unsigned slot = 0;
    for (; keys > 0; slot++) {
        ASSERT(slot < node->count);
        keys -= record_is_live(node->record[slot]);
    }
    return wire_bytes + keyindex__node_sum(node, 0, slot).wire_bytes;
}

/* What lives before the range. */
static struct key_count count_before(const struct keyindex *index, const struct key_range *range)
{
    struct keyindex_place from;
    keyindex__place_seek(index, range->from, &from);
    return place_rank(&from);
}

struct key_count keyindex_count_first(const struct keyindex *index, const struct key_range *range,
                                      uint64_t limit)
{
    struct key_count all = keyindex_count(index, range);
    if (limit >= all.keys) {
        return all;
    }
    struct key_count before = count_before(index, range);
    uint64_t end = wire_of_first(index, before.keys + limit);
    return (struct key_count){.keys = limit, .wire_bytes = end - before.wire_bytes};
}

struct key_count keyindex_count_last(const struct keyindex *index, const struct key_range *range,
                                     uint64_t limit)
{
    struct key_count all = keyindex_count(index, range);
    if (limit >= all.keys) {
        return all;
    }
    struct key_count end = count_add(count_before(index, range), all);
    uint64_t begin = wire_of_first(index, end.keys - limit);
    return (struct key_count){.keys = limit, .wire_bytes = end.wire_bytes - begin};
}

/* ---- observers ------------------------------------------------------------------------------- */

void keyindex_stats(const struct keyindex *index, struct keyindex_stats *out)
{
    *out = index->stats;
    out->slabs = index->slabs.slabs;
}
