/* The few fields of a stored Kubernetes object that decide how it is restored.
 *
 * Threads: pure functions. */
#ifndef UNDO_KUBE_OBJECT_H
#define UNDO_KUBE_OBJECT_H

#include "base/bytes.h"
#include "base/mem.h"

/* A list keeps this many entries and ignores further ones. Real objects have a handful. */
#define KUBE_LIST_MAX 64

struct kube_list {
    struct slice items[KUBE_LIST_MAX];
    size_t count;
};

struct kube_object {
    bool is_terminating; /* It has a deletionTimestamp. */
    struct slice uid;
    struct kube_list owners;    /* their UIDs */
    struct kube_list addresses; /* of a Service: "cluster IP 10.0.0.1", "node port 30080" */
    struct slice volume;        /* of a PersistentVolumeClaim: the PersistentVolume's name */
    struct slice claim; /* of a PersistentVolume: the UID of the claim that it is bound to */
};

/* Reads an object in protobuf, JSON or CBOR. Returns false and clears *out for any other value, such as an
 * encrypted one. The slices point into `value` or `arena`. */
bool kube_object_read(struct arena *arena, struct slice value, struct kube_object *out);
/* Returns true for an object with a deletionTimestamp. It is fast for other values. */
bool kube_object_is_terminating(struct slice value);

/* Returns the length of the resource's part of a key from which the API server's --etcd-prefix was
 * removed: "pods/", "services/specs/", "example.com/widgets/". Returns 0 if it has none. */
size_t kube_resource_len(struct slice key);

#endif
