/* The document tree into which values are parsed: building nodes, sorting maps as kubectl does, and look-ups. A
 * "member" is a child of a map node. */
#include "programs/decode/tree.h"

struct node *tree_node(struct tree *tree, enum node_type type, struct slice text)
{
    struct node *node = ARENA_NEW(&tree->arena, struct node);
    node->type = type;
    node->text = text;
    tree->node_count++;
    return node;
}

struct node *tree_integer(struct tree *tree, int64_t value)
{
    return tree_node(tree, NODE_LITERAL,
                     slice_str(arena_printf(&tree->arena, "%lld", (long long)value)));
}

struct slice tree_copy(struct tree *tree, struct slice text)
{
    return text.len == 0 ? SLICE_EMPTY
                         : slice_of(arena_dup(&tree->arena, text.data, text.len), text.len);
}

void tree_append(struct node *parent, struct slice key, struct node *child)
{
    child->key = key;
    child->next = NULL;
    *(parent->first == NULL ? &parent->first : &parent->last->next) = child;
    parent->last = child;
}

bool tree_has_capacity(struct tree *tree, unsigned depth)
{
    if (depth > TREE_DEPTH_MAX || tree->node_count > TREE_NODES_MAX) {
        tree->is_over_limit = true;
    }
    return !tree->is_over_limit;
}

/* Returns true for an ASCII letter of either case, and for any non-ASCII byte. */
static bool is_letter(uint8_t c)
{
    return c >= 0x80 || ((c | 0x20) >= 'a' && (c | 0x20) <= 'z');
}

static size_t count_digits(struct slice text)
{
    size_t count = 0;
    while (count < text.len && text.data[count] >= '0' && text.data[count] <= '9') {
        count++;
    }
    return count;
}

/* Compares in the natural order of kubectl's YAML library: punctuation, then numbers by their value, then letters.
 * Unlike there, leading zeros make a number larger, which keeps the order total. */
int tree_compare_keys(struct slice a, struct slice b)
{
    while (a.len > 0 && b.len > 0) {
        size_t a_digits = count_digits(a);
        size_t b_digits = count_digits(b);
        size_t len = a_digits > 0 ? a_digits : 1;
        if (is_letter(a.data[0]) != is_letter(b.data[0])) {
            return is_letter(a.data[0]) ? 1 : -1;
        }
        if (a_digits != b_digits) {
            return a_digits > b_digits ? 1 : -1;
        }
        int order = memcmp(a.data, b.data, len);
        if (order != 0) {
            return order;
        }
        a = slice_skip(a, len);
        b = slice_skip(b, len);
    }
    return (a.len > 0) - (b.len > 0);
}

/* This merge sort is stable, so members with one key stay in the order of the input. */
static struct node *sort_members(struct node *list)
{
    if (list == NULL || list->next == NULL) {
        return list;
    }
    struct node *middle = list;
    for (const struct node *fast = list->next; fast != NULL && fast->next != NULL;
         fast = fast->next->next) {
        middle = middle->next;
    }
    struct node *right = sort_members(middle->next);
    middle->next = NULL;
    struct node *left = sort_members(list);
    struct node *sorted = NULL;
    struct node **tail = &sorted;
    while (left != NULL && right != NULL) {
        struct node **source = tree_compare_keys(left->key, right->key) <= 0 ? &left : &right;
        *tail = *source;
        tail = &(*source)->next;
        *source = (*source)->next;
    }
    *tail = left != NULL ? left : right;
    return sorted;
}

/* Sorts the map and rebuilds it with one member per key: the last one, or for an unknown protobuf field a list of
 * all its occurrences. Members of type NODE_ABSENT are dropped. */
void tree_finish_map(struct tree *tree, struct node *map)
{
    struct node *next = sort_members(map->first);
    struct node *repeated = NULL;
    map->first = NULL;
    while (next != NULL) {
        struct node *member = next;
        struct slice key = member->key;
        next = member->next;
        bool is_last = next == NULL || !slice_eq(next->key, key);
        if (member->is_unknown && !is_last && repeated == NULL) {
            repeated = tree_node(tree, NODE_LIST, SLICE_EMPTY);
            repeated->is_unknown = true;
        }
        if (repeated != NULL) {
            tree_append(repeated, SLICE_EMPTY, member);
        }
        if (is_last && member->type != NODE_ABSENT) {
            tree_append(map, key, repeated != NULL ? repeated : member);
        }
        repeated = is_last ? NULL : repeated;
    }
}

struct node *tree_get(const struct node *map, const char *key)
{
    struct node *member = map != NULL && map->type == NODE_MAP ? map->first : NULL;
    while (member != NULL && !slice_eq_str(member->key, key)) {
        member = member->next;
    }
    return member;
}

struct slice tree_get_string(const struct node *map, const char *key)
{
    const struct node *member = tree_get(map, key);
    return member != NULL && member->type == NODE_STRING ? member->text : SLICE_EMPTY;
}

bool tree_equal(const struct node *a, const struct node *b)
{
    if (a->type != b->type || !slice_eq(a->text, b->text)) {
        return false;
    }
    for (a = a->first, b = b->first; a != NULL && b != NULL; a = a->next, b = b->next) {
        if (!slice_eq(a->key, b->key) || !tree_equal(a, b)) {
            return false;
        }
    }
    return a == NULL && b == NULL;
}
