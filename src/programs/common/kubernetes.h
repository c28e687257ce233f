/* Identifies Kubernetes resources by the keys of its API server, such as /registry/pods/default/web-1.
 *
 * Threads: no shared state. */
#ifndef CTL_KUBERNETES_H
#define CTL_KUBERNETES_H

#include "base/bytes.h"

/* Returns the prefix of all keys of the same resource, such as "/registry/pods/", or an empty slice for any other
 * key. */
struct slice kubernetes_prefix(struct slice key);
/* Appends the kubectl name of the resource with this kubernetes_prefix(), such as "pods" or
 * "certificates.cert-manager.io". The name comes from a key, so it may contain any bytes. */
void kubernetes_name(struct slice prefix, struct buf *out);

#endif
