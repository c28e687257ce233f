#include "programs/common/prefixes.h"

#include "base/digest.h"
#include "base/mem.h"

#include <stdlib.h>

void prefixes_init(struct prefixes *prefixes, uint64_t seed)
{
    *prefixes = (struct prefixes){.seed = seed};
    prefixes->rows = mem_array(PREFIXES_MAX, sizeof(*prefixes->rows));
    map_init(&prefixes->map);
}

void prefixes_reset(struct prefixes *prefixes)
{
    map_fini(&prefixes->map);
    map_init(&prefixes->map);
    while (prefixes->count > 0) {
        buf_fini(&prefixes->rows[--prefixes->count].prefix);
    }
    prefixes->total = 0;
    prefixes->total_bytes = 0;
}

void prefixes_fini(struct prefixes *prefixes)
{
    prefixes_reset(prefixes);
    map_fini(&prefixes->map);
    mem_free(prefixes->rows);
    prefixes->rows = NULL;
}

static bool has_prefix(const struct map_node *node, const void *key)
{
    const struct prefix_changes *row = CONTAINER_OF_CONST(node, struct prefix_changes, node);
    return slice_eq(buf_slice(&row->prefix), *(const struct slice *)key);
}

void prefixes_add(struct prefixes *prefixes, struct slice prefix, uint64_t bytes)
{
    prefix.len = MIN(prefix.len, PREFIX_BYTES_MAX);
    uint64_t hash = hash64(prefixes->seed, prefix);
    struct map_node *node = map_find(&prefixes->map, hash, has_prefix, &prefix);
    prefixes->total++;
    prefixes->total_bytes += bytes;
    if (node != NULL) {
        struct prefix_changes *row = CONTAINER_OF(node, struct prefix_changes, node);
        row->changes++;
        row->bytes += bytes;
    } else if (prefixes->count < PREFIXES_MAX) {
        struct prefix_changes *row = &prefixes->rows[prefixes->count++];
        *row = (struct prefix_changes){.changes = 1, .bytes = bytes};
        buf_append_slice(&row->prefix, prefix);
        map_insert(&prefixes->map, &row->node, hash);
    }
}

static int compare_names(const void *left, const void *right)
{
    const struct prefix_changes *a = left;
    const struct prefix_changes *b = right;
    return slice_cmp(buf_slice(&a->prefix), buf_slice(&b->prefix));
}

static int compare_changes(const void *left, const void *right)
{
    uint64_t a = ((const struct prefix_changes *)left)->changes;
    uint64_t b = ((const struct prefix_changes *)right)->changes;
    return a != b ? (a > b ? -1 : 1) : compare_names(left, right);
}

static int compare_bytes(const void *left, const void *right)
{
    uint64_t a = ((const struct prefix_changes *)left)->bytes;
    uint64_t b = ((const struct prefix_changes *)right)->bytes;
    return a != b ? (a > b ? -1 : 1) : compare_names(left, right);
}

void prefixes_sort(struct prefixes *prefixes, enum prefixes_order order)
{
    static int (*const compare[])(const void *, const void *) = {
        [PREFIXES_BY_CHANGES] = compare_changes,
        [PREFIXES_BY_BYTES] = compare_bytes,
        [PREFIXES_BY_NAME] = compare_names,
    };
    /* Empty the map, because sorting moves the rows that it points to. */
    map_fini(&prefixes->map);
    map_init(&prefixes->map);
    if (prefixes->count > 0) {
        qsort(prefixes->rows, prefixes->count, sizeof(*prefixes->rows), compare[order]);
    }
}
