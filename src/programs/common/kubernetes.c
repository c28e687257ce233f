/* Most resources are stored under their own name. Some of the oldest use a different name. Resources of later API
 * groups, such as custom resources, are stored under the name of their group. */
#include "programs/common/kubernetes.h"

#include "programs/undo/kube_object.h"

#define REGISTRY SLICE("/registry/")

struct slice kubernetes_prefix(struct slice key)
{
    size_t len = slice_starts(key, REGISTRY) ? kube_resource_len(slice_skip(key, REGISTRY.len)) : 0;
    return len == 0 ? SLICE_EMPTY : slice_of(key.data, REGISTRY.len + len);
}

void kubernetes_name(struct slice prefix, struct buf *out)
{
    static const struct {
        const char *folder;
        const char *name;
    } old[] = {
        {"controllers", "replicationcontrollers"},
        {"ingress", "ingresses"},
        {"minions", "nodes"},
        {"podsecuritypolicy", "podsecuritypolicies"},
        {"services/endpoints", "endpoints"},
        {"services/specs", "services"},
    };
    struct slice folder = slice_skip(prefix, REGISTRY.len);
    struct slice group;
    folder.len--; /* the last slash */
    for (size_t i = 0; i < ARRAY_LEN(old); i++) {
        if (slice_eq_str(folder, old[i].folder)) {
            buf_append_str(out, old[i].name);
            return;
        }
    }
    struct slice name = slice_split(folder, '/', &group);
    if (name.len > 0) {
        buf_append_slice(out, name);
        buf_append_byte(out, '.');
    }
    buf_append_slice(out, group);
}
