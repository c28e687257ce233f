/* Finds out whether any key of a range has changed since a revision, without reading rows.
 *
 * An inner node has an upper bound for the revisions below each child, so the search descends only
 * into children that overlap the range and may hold a later revision. */
#include "state/mvcc/keyindex_priv.h"

/* The number of slots that one search visits: some microseconds of work. Both edges of a range in the
 * deepest tree take less. The rest is for children whose bound a split or a merge has left too high. */
#define VISITS_MAX (32 * NODE_CAP)

static bool is_after_range(const struct key_range *range, struct slice key)
{
    return slice_cmp(key, range->from) > 0 && !key_range_has(range, key);
}

/* Recursion is bounded by KEYINDEX_DEPTH_MAX. */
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
