/* An interval tree: a red-black tree ordered by `from`, whose nodes also hold the greatest end in their subtree.
 * Insertion follows "Introduction to Algorithms" (Cormen et al.), section 13.3, which gives upstream's shape. */
#include "state/auth/permission_tree.h"

#include "base/mem.h"

enum { LEFT, RIGHT };

struct permission_node {
    struct slice from;
    struct slice to;
    struct slice max_end; /* the greatest `to` in this subtree */
    struct permission_node *child[2];
    bool is_red;
};

/* Compares two keys, of which an empty one is greater than all others. */
static int compare_bounds(struct slice a, struct slice b)
{
    return a.len == 0 || b.len == 0 ? (a.len == 0) - (b.len == 0) : slice_cmp(a, b);
}

static bool is_red(const struct permission_node *node)
{
    return node != NULL && node->is_red;
}

static bool subtree_ends_after(const struct permission_node *node, struct slice bound)
{
    return node != NULL && compare_bounds(node->max_end, bound) > 0;
}

/* Sets a child, and recomputes the node's max_end. */
static void set_child(struct permission_node *node, int side, struct permission_node *child)
{
    node->child[side] = child;
    node->max_end = node->to;
    for (int each = LEFT; each <= RIGHT; each++) {
        if (subtree_ends_after(node->child[each], node->max_end)) {
            node->max_end = node->child[each]->max_end;
        }
    }
}

/* Rotates the child on that side above `node`, and returns it. */
static struct permission_node *lift_child(struct permission_node *node, int side)
{
    struct permission_node *child = node->child[side];
    set_child(node, side, child->child[!side]);
    set_child(child, !side, node);
    return child;
}

/* Inserts `added` into the subtree and rebalances it. Returns its new root. */
static struct permission_node *insert_below(const struct permission_tree *tree,
                                            struct permission_node *node,
                                            struct permission_node *added)
{
    if (node == NULL) {
        return added;
    }
    int order = compare_bounds(added->from, node->from);
    if (order == 0 && tree->orders_by_end) {
        order = compare_bounds(added->to, node->to);
    }
    int side = order < 0 ? LEFT : RIGHT;
    struct permission_node *child = insert_below(tree, node->child[side], added);
    set_child(node, side, child);
    if (!child->is_red || (!is_red(child->child[LEFT]) && !is_red(child->child[RIGHT]))) {
        return node;
    }
    /* The child and one of its children are both red. Recolor if the child's sibling is red; otherwise rotate, twice
     * for an inner grandchild. */
    node->is_red = true;
    if (is_red(node->child[!side])) {
        child->is_red = node->child[!side]->is_red = false;
        return node;
    }
    if (is_red(child->child[!side])) {
        set_child(node, side, lift_child(child, !side));
    }
    node = lift_child(node, side);
    node->is_red = false;
    return node;
}

void permission_tree_add(struct permission_tree *tree, struct arena *arena, struct slice from,
                         struct slice to)
{
    struct permission_node *added = ARENA_NEW(arena, struct permission_node);
    *added = (struct permission_node){.from = from, .to = to, .max_end = to, .is_red = true};
    tree->root = insert_below(tree, tree->root, added);
    tree->root->is_red = false;
}

/* Returns true if upstream's search would find a permission that contains `key`. */
bool permission_tree_allows(const struct permission_tree *tree, struct slice key,
                            struct slice range_end)
{
    ASSERT(range_end.len > 0);
    ASSERT(slice_cmp(range_end, key) <= 0);
    for (const struct permission_node *node = tree->root; node != NULL;) {
        if (compare_bounds(key, node->from) < 0) {
            node = node->child[LEFT];
            continue;
        }
        if (compare_bounds(key, node->to) < 0) {
            return true;
        }
        if (compare_bounds(node->from, range_end) >= 0) {
            return false; /* upstream takes the whole subtree to lie after the range */
        }
        if (subtree_ends_after(node->child[LEFT], key)) {
            return true;
        }
        node = node->child[RIGHT];
    }
    return false;
}
