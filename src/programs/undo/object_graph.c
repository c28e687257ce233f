#include "programs/undo/object_graph.h"

#include <stdlib.h>

void object_graph_init(struct object_graph *graph)
{
    *graph = (struct object_graph){0};
    arena_init(&graph->arena);
}

void object_graph_fini(struct object_graph *graph)
{
    arena_fini(&graph->arena);
    buf_fini(&graph->nodes);
}

struct slice object_graph_copy(struct object_graph *graph, struct slice bytes)
{
    graph->bytes += bytes.len + sizeof(bytes);
    return slice_of(arena_dup(&graph->arena, bytes.data, bytes.len), bytes.len);
}

size_t object_graph_count(const struct object_graph *graph)
{
    return graph->nodes.len / sizeof(struct object_node);
}

struct object_node *object_graph_at(const struct object_graph *graph, size_t index)
{
    ASSERT(index < object_graph_count(graph));
    return (struct object_node *)(void *)graph->nodes.data + index;
}

struct object_node *object_graph_add(struct object_graph *graph, struct slice key,
                                     const struct kube_object *object, uint8_t stage)
{
    struct object_node node = {
        .key = object_graph_copy(graph, key),
        .uid = object_graph_copy(graph, object->uid),
        .volume = object_graph_copy(graph, object->volume),
        .owners = arena_alloc(&graph->arena, object->owners.count * sizeof(struct slice)),
        .owner_count = object->owners.count,
        .stage = stage,
    };
    for (size_t i = 0; i < node.owner_count; i++) {
        node.owners[i] = object_graph_copy(graph, object->owners.items[i]);
    }
    graph->bytes += sizeof(node);
    buf_append(&graph->nodes, &node, sizeof(node));
    return object_graph_at(graph, object_graph_count(graph) - 1);
}

static int compare_uids(const void *left, const void *right)
{
    return slice_cmp(((const struct object_node *)left)->uid,
                     ((const struct object_node *)right)->uid);
}

static int compare_stages(const void *left, const void *right)
{
    const struct object_node *a = left;
    const struct object_node *b = right;
    if (a->stage != b->stage) {
        return a->stage < b->stage ? -1 : 1;
    }
    if (a->create_revision != b->create_revision) {
        return a->create_revision < b->create_revision ? -1 : 1;
    }
    return slice_cmp(a->key, b->key);
}

/* Moves a node to a stage after all its owners, and marks it as an orphan if they are all skipped. The graph must be
 * sorted by UID. Returns true if the node changed. */
static bool update_from_owners(const struct object_graph *graph, struct object_node *node)
{
    unsigned stage = node->stage;
    bool is_owner_available = node->owner_count == 0;
    for (size_t i = 0; i < node->owner_count; i++) {
        const struct object_node wanted = {.uid = node->owners[i]};
        const struct object_node *owner = bsearch(
            &wanted, graph->nodes.data, object_graph_count(graph), sizeof(wanted), compare_uids);
        unsigned earliest = owner == NULL ? STAGE_UNKNOWN_OWNER : owner->stage + 1U;
        stage = MAX(earliest, stage);
        is_owner_available = is_owner_available || owner == NULL || !owner->is_skipped;
    }
    stage = MIN(stage, STAGE_MAX);
    bool becomes_orphan = !is_owner_available && !node->is_present && !node->is_skipped;
    bool has_changed = stage != node->stage || becomes_orphan;
    node->stage = (uint8_t)stage;
    node->is_orphan = node->is_orphan || becomes_orphan;
    node->is_skipped = node->is_skipped || becomes_orphan;
    return has_changed;
}

void object_graph_order(struct object_graph *graph)
{
    size_t count = object_graph_count(graph);
    if (count == 0) {
        return;
    }
    qsort(graph->nodes.data, count, sizeof(struct object_node), compare_uids);
    /* Each round gives at least one more generation of dependents its final stage. */
    bool has_changed = true;
    for (int round = 0; round < STAGE_MAX && has_changed; round++) {
        has_changed = false;
        for (size_t i = 0; i < count; i++) {
            has_changed = update_from_owners(graph, object_graph_at(graph, i)) || has_changed;
        }
    }
    qsort(graph->nodes.data, count, sizeof(struct object_node), compare_stages);
}
