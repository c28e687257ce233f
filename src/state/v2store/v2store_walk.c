/* Iterates over the children of directories, without recursion. The caller descends with v2_walk__enter(), which
 * pushes a list of the children on a stack, and takes them one by one with v2_walk__next(). Names that begin with
 * '_' are hidden, and skipped unless walk->has_hidden is set. */
#include "state/v2store/v2store_priv.h"

#include <stdlib.h>

static int by_name(const void *a, const void *b)
{
    const struct v2_node *first = *(const struct v2_node *const *)a;
    const struct v2_node *second = *(const struct v2_node *const *)b;
    return slice_cmp(slice_of(first->name, first->name_len),
                     slice_of(second->name, second->name_len));
}

bool v2_walk__enter(struct v2_walk *walk, const struct v2_node *dir)
{
    struct v2_level level = {0};
    if (!dir->is_dir || dir->child_count == 0) {
        return false;
    }
    ARRAY_GROW(walk->levels, walk->depth, walk->cap);
    level.nodes = mem_array(dir->child_count, sizeof(struct v2_node *));
    LIST_FOR_EACH (&dir->children, link) {
        struct v2_node *node = CONTAINER_OF(link, struct v2_node, siblings);
        if (walk->has_hidden || node->name[0] != '_') {
            level.nodes[level.count++] = node;
        }
    }
    if (level.count == 0) {
        mem_free(level.nodes);
        return false;
    }
    if (walk->is_sorted) {
        qsort(level.nodes, level.count, sizeof(struct v2_node *), by_name);
    }
    walk->levels[walk->depth++] = level;
    return true;
}

struct v2_node *v2_walk__next(struct v2_walk *walk, bool *is_first)
{
    struct v2_level *level = &walk->levels[walk->depth - 1];
    if (level->next == level->count) {
        mem_free(level->nodes);
        walk->depth--;
        return NULL;
    }
    *is_first = level->next == 0;
    return level->nodes[level->next++];
}

void v2_walk__fini(struct v2_walk *walk)
{
    while (walk->depth > 0) {
        mem_free(walk->levels[--walk->depth].nodes);
    }
    mem_free(walk->levels);
    *walk = (struct v2_walk){0};
}
