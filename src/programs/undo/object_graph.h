/* The objects of a namespace with their owners, and the order in which they can be restored without
 * the garbage collector deleting them again: owners before dependents.
 *
 * Threads: no shared state. */
#ifndef UNDO_OBJECT_GRAPH_H
#define UNDO_OBJECT_GRAPH_H

#include "programs/undo/kube_object.h"

/* Stages are written in ascending order. Each generation of dependents adds one to the stage of its
 * owners. The Namespace comes late, because until it exists the API server rejects the replacements
 * that controllers would create for the objects that are still missing. */
enum {
    STAGE_STOP_DELETION = 0, /* removes a Namespace that is still terminating */
    STAGE_UNOWNED = 1,
    STAGE_OPAQUE = 16,        /* Encrypted objects may depend on any readable one. */
    STAGE_UNKNOWN_OWNER = 17, /* The owner is cluster-scoped, or one of the encrypted objects. */
    STAGE_NAMESPACE = 32,
    STAGE_MAX = 48, /* Cycles of owners end here. */
};

struct object_node {
    struct slice key;
    struct slice uid;
    struct slice *owners;
    size_t owner_count;
    struct slice volume;
    int64_t create_revision;
    uint64_t start; /* The caller keeps the object's value between these offsets. */
    uint64_t end;
    bool is_present; /* The cluster has this object, with this UID. */
    bool is_skipped; /* The object is not restored. */
    bool is_orphan;  /* It is skipped because all of its owners are. */
    uint8_t stage;
};

struct object_graph {
    struct arena arena;
    struct buf nodes; /* an array of struct object_node */
    size_t bytes;
};

void object_graph_init(struct object_graph *graph);
void object_graph_fini(struct object_graph *graph);

/* Copies the key and the object's fields. `stage` is the earliest possible one. The node is valid
 * until the next call. */
struct object_node *object_graph_add(struct object_graph *graph, struct slice key,
                                     const struct kube_object *object, uint8_t stage);
/* Copies bytes that live as long as the graph, and counts them in graph->bytes. */
struct slice object_graph_copy(struct object_graph *graph, struct slice bytes);
size_t object_graph_count(const struct object_graph *graph);
struct object_node *object_graph_at(const struct object_graph *graph, size_t index);

/* Assigns the stages, marks the orphans, and sorts the nodes by stage and then by creation. An owner
 * is normally older than its dependents, which orders encrypted objects among themselves. */
void object_graph_order(struct object_graph *graph);

#endif
