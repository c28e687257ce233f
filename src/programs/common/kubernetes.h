/* Kubernetes' resources by the keys of its API server, which look like /registry/pods/default/web-1.
 *
 * Threads: no shared state. */
#ifndef CTL_KUBERNETES_H
#define CTL_KUBERNETES_H

#include "base/bytes.h"

/* What all keys of the key's resource begin with: "/registry/pods/". Empty: the key is of none. */
struct slice kubernetes_prefix(struct slice key);
/* The resource's name as kubectl takes it, of what kubernetes_prefix() returned: "pods",
 * "certificates.cert-manager.io". It comes from a key and may have any bytes. */
void kubernetes_name(struct slice prefix, struct buf *out);

#endif
