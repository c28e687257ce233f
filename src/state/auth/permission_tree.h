/* Upstream etcd's verdict on a range that ends at or before its first key.
 *
 * Such a range has no keys, but its verdict decides whether the other operations of a Txn are applied. Upstream keeps a
 * user's permissions in a red-black tree, and its search for such a range skips subtrees that may contain the first key.
 * The verdict therefore depends on the shape of that tree, which this module reproduces.
 *
 * Ownership: nodes live in the arena, and borrow the permissions' bytes.
 * Threads:   loop thread only. */
#ifndef STATE_AUTH_PERMISSION_TREE_H
#define STATE_AUTH_PERMISSION_TREE_H

#include "base/bytes.h"

struct arena;

struct permission_tree {
    struct permission_node *root;
    bool orders_by_end; /* among permissions with the same first key, as since etcd 3.7 */
};

/* Adds the keys from `from` to before `to`. An empty bound is greater than every key. Add permissions in the order of
 * the user's roles and of each role's list. */
void permission_tree_add(struct permission_tree *tree, struct arena *arena, struct slice from,
                         struct slice to);
/* `range_end` is not empty, and not greater than `key`. */
bool permission_tree_allows(const struct permission_tree *tree, struct slice key,
                            struct slice range_end);

#endif
