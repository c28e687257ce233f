/* Finds the first few keys of a range by create or mod revision, without walking the range.
 *
 * Branch and bound: an inner node has the minimum and maximum revisions below each child, its bounds. The search
 * visits the children in the order of their bounds, and stops at the first that cannot improve the result.
 *
 * Bounds do not help with "the last key created before revision R" if later creations are scattered over the range.
 * Every waiter of a lock sends that query when many arrive together. The result is then just before R in the ring of
 * the latest creations.
 *
 * keyindex_select() makes three attempts, which share their best candidates:
 *
 *   1. the tree, for up to QUICK_VISITS slots;
 *   2. the ring, for up to RING_VISITS entries, if the order is by descending create revision;
 *   3. the tree again, up to VISITS_MAX in total. After that the caller must walk the range. */
#include "base/mem.h"
#include "state/mvcc/keyindex_priv.h"

/* Limits of the three attempts. A tree search that fails has still narrowed the bounds for the next one. */
#define QUICK_VISITS (8 * NODE_CAP)
#define RING_VISITS 1024
#define VISITS_MAX (128 * NODE_CAP)

/* ---- creations ------------------------------------------------------------------------------- */

static struct creation *creation_at(const struct creations *creations, uint64_t at)
{
    return &creations->ring[at % CREATIONS_MAX];
}

void keyindex__creation_add(struct keyindex *index, const struct keyindex_record *record)
{
    struct creations *creations = &index->creations;
    if (creations->ring == NULL) {
        creations->ring = mem_alloc(CREATIONS_MAX * sizeof(creations->ring[0]));
    }
    /* A full ring drops its oldest entry. */
    creations->first += creations->end - creations->first == CREATIONS_MAX;
    *creation_at(creations, creations->end++) = (struct creation){record, record->mod};
}

/* Returns the position of the first creation after main revision `main`. */
static uint64_t creation_after(const struct creations *creations, int64_t main)
{
    uint64_t low = creations->first;
    uint64_t high = creations->end;
    while (low < high) {
        uint64_t middle = low + (high - low) / 2;
        if (creation_at(creations, middle)->create <= main) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

void keyindex__creations_drop(struct keyindex *index, int64_t until)
{
    index->creations.first = creation_after(&index->creations, until);
}

/* ---- the result ------------------------------------------------------------------------------ */

/* A key that may be in the result. Its rank is its create or mod revision, inverted (~) for a descending order. A
 * lower rank comes first, and of equal ranks the smaller key. */
struct candidate {
    int64_t rank;
    const struct keyindex_record *record;
};

struct search {
    struct key_selection *selection;
    uint64_t visits_max;
    size_t count;
    struct candidate best[KEYINDEX_SELECT_MAX + 1]; /* in order */
};

/* Returns the lowest rank that a key within `bounds`, which overlap the filter, can have. */
static int64_t rank_of(const struct key_selection *selection, const struct key_bounds *bounds)
{
    struct revision_span own = selection->is_by_create ? bounds->create : bounds->mod;
    struct revision_span allowed =
        selection->is_by_create ? selection->filter.create : selection->filter.mod;
    if (selection->is_descending) {
        return ~MIN(own.max, allowed.max);
    }
    return MAX(own.min, allowed.min);
}

static bool precedes(struct candidate a, struct candidate b)
{
    return a.rank != b.rank ? a.rank < b.rank
                            : slice_cmp(record_key(a.record), record_key(b.record)) < 0;
}

static bool would_improve(const struct search *search, struct candidate candidate)
{
    return search->count < search->selection->wanted ||
           precedes(candidate, search->best[search->count - 1]);
}

/* Inserts a live record of the range into `best`, if it passes the filter, ranks high enough and is not there yet. */
static void offer(struct search *search, const struct keyindex_record *record)
{
    struct key_bounds own = record_bounds(record);
    if (!bounds_overlap(&own, &search->selection->filter)) {
        return;
    }
    struct candidate candidate = {rank_of(search->selection, &own), record};
    if (!would_improve(search, candidate)) {
        return;
    }
    size_t at = search->count;
    while (at > 0 && precedes(candidate, search->best[at - 1])) {
        at--;
    }
    if (at > 0 && search->best[at - 1].record == record) {
        return;
    }
    memmove(search->best + at + 1, search->best + at,
            (search->count - at) * sizeof(search->best[0]));
    search->best[at] = candidate;
    search->count += search->count < search->selection->wanted;
}

/* ---- searching ------------------------------------------------------------------------------- */

/* Returns a bit mask of the slots whose keys, or whose children, may be in the range. */
static uint64_t slots_in_range(const struct keyindex_node *node, const struct key_range *range)
{
    bool is_found = false;
    unsigned from = node->is_leaf ? keyindex__node_search(node, range->from, &is_found)
                                  : keyindex__inner_search(node, range->from);
    unsigned to = node->count;
    if (range->kind == KEY_ONE) {
        to = from + (is_found || !node->is_leaf);
    } else if (range->kind == KEY_SPAN) {
        to = keyindex__node_search(node, range->end, &is_found);
    }
    return bits_below(to) & ~bits_below(from);
}

/* Returns the slot in the mask *slots whose child has the lowest possible rank, or NODE_CAP if none can improve the
 * result. Clears its bit, and those of all children that cannot improve the result. */
static unsigned take_best_slot(struct search *search, const struct keyindex_inner *inner,
                               uint64_t *slots)
{
    const struct key_selection *selection = search->selection;
    unsigned best = NODE_CAP;
    int64_t best_rank = 0;
    for (uint64_t rest = *slots; rest != 0; rest &= rest - 1) {
        unsigned slot = (unsigned)__builtin_ctzll(rest);
        struct candidate first = {rank_of(selection, &inner->bounds[slot]),
                                  inner->node.record[slot]};
        search->selection->visits++;
        if (inner->sum[slot].keys == 0 ||
            !bounds_overlap(&inner->bounds[slot], &selection->filter) ||
            !would_improve(search, first)) {
            *slots &= ~(UINT64_C(1) << slot);
        } else if (best == NODE_CAP || first.rank < best_rank) {
            best = slot;
            best_rank = first.rank;
        }
    }
    *slots &= best == NODE_CAP ? 0 : ~(UINT64_C(1) << best);
    return best;
}

/* Returns false if it has run out of visits. Recursion is bounded by KEYINDEX_DEPTH_MAX. */
static bool search_tree(struct search *search, struct keyindex_node *node)
{
    uint64_t slots = slots_in_range(node, &search->selection->range);
    if (node->is_leaf) {
        for (slots &= node->live; slots != 0; slots &= slots - 1) {
            offer(search, node->record[__builtin_ctzll(slots)]);
        }
        search->selection->visits += node->count;
        return true;
    }
    struct keyindex_inner *inner = inner_of(node);
    for (unsigned slot = take_best_slot(search, inner, &slots); slot < NODE_CAP;
         slot = take_best_slot(search, inner, &slots)) {
        if (search->selection->visits >= search->visits_max ||
            !search_tree(search, inner->child[slot])) {
            return false;
        }
        /* Writes only widen the bounds, so narrow them here. */
        inner->bounds[slot] = keyindex__node_bounds(inner->child[slot]);
    }
    return true;
}

/* Offers the keys of the ring, newest first, from the filter's greatest create revision. Returns true once the
 * result is full and older creations cannot improve it. */
static bool search_creations(struct search *search, const struct creations *creations)
{
    struct key_selection *selection = search->selection;
    uint64_t at = creation_after(creations, selection->filter.create.max);
    for (unsigned i = 0; i < RING_VISITS && at > creations->first; i++) {
        const struct creation *creation = creation_at(creations, --at);
        selection->visits++;
        if (search->count == selection->wanted &&
            ~creation->create > search->best[search->count - 1].rank) {
            return true;
        }
        if (record_is_live(creation->record) &&
            key_range_has(&selection->range, record_key(creation->record))) {
            offer(search, creation->record);
        }
    }
    return false;
}

bool keyindex_select(struct keyindex *index, struct key_selection *selection)
{
    struct search search = {.selection = selection, .visits_max = QUICK_VISITS};
    ASSERT(selection->wanted >= 1);
    ASSERT(selection->wanted <= KEYINDEX_SELECT_MAX);
    selection->visits = 0;
    bool is_complete = search_tree(&search, index->root);
    if (!is_complete && selection->is_by_create && selection->is_descending) {
        is_complete = search_creations(&search, &index->creations);
    }
    search.visits_max = VISITS_MAX;
    is_complete = is_complete || search_tree(&search, index->root);
    work_count(selection->visits);
    selection->count = is_complete ? search.count : 0;
    for (size_t i = 0; i < selection->count; i++) {
        bool is_live =
            keyindex__record_get(search.best[i].record, end_of(INT64_MAX), &selection->keys[i]);
        ASSERT(is_live);
    }
    return is_complete;
}
