/* Searches the key index for changes of a range since a revision, without reading rows. keyindex_may_have_changed()
 * gives a quick yes or no, and keyindex_search_step() lists the changes in steps.
 *
 * An inner node has an upper bound for the revisions below each child (`newest`, and `deleted` for tombstones), so a
 * search descends only into children that overlap the range and may hold a later revision. */
#include "state/mvcc/keyindex_priv.h"

#include "base/budget.h"

/* keyindex_may_have_changed() gives up and returns true after this many slots, some microseconds of work. Both edges
 * of a range in the deepest tree take less. The rest is for children whose bound a split or a merge has left too
 * high. */
#define VISITS_MAX (32 * NODE_CAP)

static bool is_after_range(const struct key_range *range, struct slice key)
{
    return slice_cmp(key, range->from) > 0 && !key_range_has(range, key);
}

/* Returns true if a key of the range below `node` has a revision after `since`, or the visits are used up. Recursion
 * is bounded by KEYINDEX_DEPTH_MAX. */
static bool node_may_have_changed(const struct keyindex_node *node, const struct key_range *range,
                                  int64_t since, unsigned *visits)
{
    bool is_found = false;
    unsigned slot = node->is_leaf ? keyindex__node_search(node, range->from, &is_found)
                                  : keyindex__inner_search(node, range->from);
    for (; slot < node->count && !is_after_range(range, record_key(node->record[slot])); slot++) {
        if (++*visits > VISITS_MAX) {
            return true;
        }
        if (node->is_leaf) {
            if (node->record[slot]->mod > since) {
                return true;
            }
        } else if (inner_of_const(node)->newest[slot] > since &&
                   node_may_have_changed(inner_of_const(node)->child[slot], range, since, visits)) {
            return true;
        }
    }
    return false;
}

bool keyindex_may_have_changed(const struct keyindex *index, const struct key_range *range,
                               int64_t since)
{
    unsigned visits = 0;
    return index->newest > since && node_may_have_changed(index->root, range, since, &visits);
}

/* ---- all changes ----------------------------------------------------------------------------- */

/* Scanning the bounds of an inner node takes about as long as visiting this many keys. */
#define INNER_NODE_VISITS 4

struct search_step {
    const struct keyindex_search *search;
    struct key_range range; /* the part that is not searched yet */
    uint64_t budget;
    keyindex_change_fn *each;
    void *ctx;
    bool has_progressed;   /* a step takes at least one visit, even without a budget */
    struct slice stop_key; /* the key at which the budget ran out */
    int64_t stop_revision; /* and its first revision that is not reported yet */
};

/* Spends one unit on visiting revision `first` of `key`. If the budget is used up, saves that position and returns
 * false. */
static bool spend_or_save_position(struct search_step *step, struct slice key, int64_t first)
{
    if (step->budget == 0 && step->has_progressed) {
        step->stop_key = key;
        step->stop_revision = first;
        return false;
    }
    step->has_progressed = true;
    budget_spend(&step->budget, 1);
    return true;
}

/* Reports the key's revisions from search->first to search->last. Returns false if the budget ran out, which happens
 * only between two main revisions. */
static bool search_record(struct search_step *step, const struct keyindex_record *record)
{
    const struct keyindex_search *search = step->search;
    struct slice key = record_key(record);
    if (record->mod < search->first) {
        return spend_or_save_position(step, key, search->first);
    }
    /* The previous step may have stopped inside this key's history. */
    bool is_resumed = search->key_first != 0 && slice_eq(key, step->range.from);
    int64_t first = is_resumed ? search->key_first : search->first;
    if (!spend_or_save_position(step, key, first)) {
        return false;
    }
    uint32_t count = keyindex__record_revs(record);
    int64_t previous = 0;
    for (uint32_t i = keyindex__first_rev_from(record, count, first); i < count; i++) {
        struct keyindex_old rev = keyindex__record_rev(record, i);
        if (rev.main > search->last) {
            break;
        }
        if (previous != 0 && rev.main != previous && !spend_or_save_position(step, key, rev.main)) {
            return false;
        }
        previous = rev.main;
        const struct revision revision = {.main = rev.main, .sub = rev.sub};
        step->each(step->ctx, (struct key_change){.rev = revision, .row_len = rev.row_len});
    }
    return true;
}

static bool child_may_match(const struct keyindex_inner *inner, unsigned slot,
                            const struct keyindex_search *search)
{
    return (search->may_skip_puts ? inner->deleted[slot] : inner->newest[slot]) >= search->first;
}

/* Returns false if the budget has ended. Recursion is bounded by KEYINDEX_DEPTH_MAX. */
static bool search_node(struct search_step *step, const struct keyindex_node *node)
{
    bool is_found = false;
    unsigned slot = node->is_leaf ? keyindex__node_search(node, step->range.from, &is_found)
                                  : keyindex__inner_search(node, step->range.from);
    budget_spend(&step->budget, node->is_leaf ? 0 : INNER_NODE_VISITS);
    for (; slot < node->count; slot++) {
        if (!node->is_leaf && !child_may_match(inner_of_const(node), slot, step->search)) {
            continue;
        }
        if (is_after_range(&step->range, record_key(node->record[slot]))) {
            break;
        }
        if (node->is_leaf ? !search_record(step, node->record[slot])
                          : !search_node(step, inner_of_const(node)->child[slot])) {
            return false;
        }
    }
    return true;
}

bool keyindex_search_step(const struct keyindex *index, const struct key_range *range,
                          struct keyindex_search *search, uint64_t *budget,
                          keyindex_change_fn *each, void *ctx)
{
    ASSERT(search->first > 0);
    struct search_step step = {
        .search = search, .range = *range, .budget = *budget, .each = each, .ctx = ctx};
    /* Resume where the previous step stopped. */
    if (search->key_first != 0) {
        step.range.from = buf_slice(&search->key);
    }
    bool is_complete = index->newest < search->first || search_node(&step, index->root);
    *budget = step.budget;
    if (!is_complete) {
        buf_reset(&search->key);
        buf_append_slice(&search->key, step.stop_key);
        search->key_first = step.stop_revision;
    }
    return is_complete;
}
