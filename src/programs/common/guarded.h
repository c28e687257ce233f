/* Writes several keys in one transaction, which succeeds only if none of them has changed since it was read.
 *
 * Ownership: keys and values are copied.
 * Threads:   loop thread only. */
#ifndef CTL_GUARDED_H
#define CTL_GUARDED_H

#include "programs/common/ctl.h"

#define GUARDED_KEYS_MAX 128 /* the default of etcd's --max-txn-ops */

struct guarded {
    struct ctl *ctl;
    struct arena arena;
    Etcdserverpb__Compare *compares[GUARDED_KEYS_MAX];
    Etcdserverpb__RequestOp *ops[GUARDED_KEYS_MAX];
    size_t count;
};

void guarded_init(struct guarded *guarded, struct ctl *ctl);
void guarded_fini(struct guarded *guarded);

/* Each adds a write. `read_revision` is the key's mod_revision when it was read, or 0 if the key did not exist. An
 * existing key keeps its lease; a new key has none. */
void guarded_put(struct guarded *guarded, struct slice key, struct slice value,
                 int64_t read_revision);
void guarded_delete(struct guarded *guarded, struct slice key, int64_t read_revision);
/* Sends the transaction, and returns the result of ctl__call(). *rpc stays valid until guarded_reset() drops the
 * writes. */
bool guarded_send(struct guarded *guarded, struct ctl_rpc *rpc);
void guarded_reset(struct guarded *guarded);

#endif
