#include "programs/undo/object_graph.h"

#include "unit.h"

/* Adds an object whose key and UID are the one letter `name`, with an owner for each of `owners`. */
static struct object_node *add(struct object_graph *graph, const char *name, const char *owners,
                               uint8_t stage)
{
    struct kube_object object = {.uid = slice_str(name)};
    for (; *owners != 0; owners++) {
        object.owners.items[object.owners.count++] = slice_of(owners, 1);
    }
    return object_graph_add(graph, slice_str(name), &object, stage);
}

/* Orders and frees the graph. `wanted` has the keys that are not skipped, and '|' between stages. */
static void expect_order(struct object_graph *graph, const char *wanted)
{
    struct buf order = {0};
    int stage = -1;
    object_graph_order(graph);
    for (size_t i = 0; i < object_graph_count(graph); i++) {
        const struct object_node *node = object_graph_at(graph, i);
        if (!node->is_skipped) {
            buf_append_str(&order, stage >= 0 && stage != node->stage ? "|" : "");
            buf_append_slice(&order, node->key);
            stage = node->stage;
        }
    }
    assert_string_equal(buf_cstr(&order), wanted);
    buf_fini(&order);
    object_graph_fini(graph);
}

TEST(object_graph, an_object_follows_all_of_its_owners)
{
    struct object_graph graph;
    object_graph_init(&graph);
    add(&graph, "a", "bd", STAGE_UNOWNED);
    add(&graph, "b", "c", STAGE_UNOWNED);
    add(&graph, "c", "d", STAGE_UNOWNED);
    add(&graph, "d", "", STAGE_UNOWNED);
    add(&graph, "e", "n", STAGE_UNOWNED);
    add(&graph, "f", "?", STAGE_UNOWNED);
    add(&graph, "n", "", STAGE_NAMESPACE);
    add(&graph, "x", "", STAGE_OPAQUE)->create_revision = 9;
    add(&graph, "y", "", STAGE_OPAQUE)->create_revision = 8;
    expect_order(&graph, "d|c|b|a|yx|f|n|e");
}

TEST(object_graph, an_absent_object_is_skipped_when_all_of_its_owners_are)
{
    struct object_graph graph;
    object_graph_init(&graph);
    add(&graph, "a", "b", STAGE_UNOWNED);
    add(&graph, "b", "c", STAGE_UNOWNED);
    add(&graph, "c", "", STAGE_UNOWNED)->is_skipped = true;
    add(&graph, "d", "", STAGE_UNOWNED);
    add(&graph, "e", "cd", STAGE_UNOWNED);
    add(&graph, "f", "c", STAGE_UNOWNED)->is_present = true;
    expect_order(&graph, "d|ef");
}

TEST(object_graph, a_cycle_of_owners_is_written_together)
{
    struct object_graph graph;
    object_graph_init(&graph);
    add(&graph, "a", "b", STAGE_UNOWNED);
    add(&graph, "b", "a", STAGE_UNOWNED);
    add(&graph, "c", "", STAGE_UNOWNED);
    expect_order(&graph, "c|ab");
}
