/* Checks the replies to key-value requests. Every request is treated as a transaction, and is replayed on the history
 * (history.h) at the revision in its reply.
 *
 * Linearizable: that revision is no older than the newest one that any member had applied when the request began. Each
 * request that changed something has a revision of its own, with its changes and no others. A request without a reply
 * may have been applied at most once, which check_once verifies.
 *
 * Serializable: the reply is the state at some revision, however old. */
#ifndef SIM_CHECK_REQUEST_H
#define SIM_CHECK_REQUEST_H

#include "history.h"

#include "rpc.pb-c.h"

struct check_request {
    const char *who;
    const Etcdserverpb__TxnRequest *request;
    bool is_serializable;
    int64_t floor;     /* history_revision() when it began */
    int64_t compacted; /* a compaction up to there was acknowledged when it began */
};

void check_reply(struct history *history, struct verdict *verdict,
                 const struct check_request *check, const Etcdserverpb__TxnResponse *reply);

/* Values "w<number>-<number>" are written by one request each. A value comes into being once at the
 * most, and never when its request was refused. */
struct check_once;
struct check_once *check_once_new(struct verdict *verdict);
void check_once_free(struct check_once **once);
void check_once_applied(struct check_once *once, const struct history_change *change);
void check_once_refused(struct check_once *once, const char *value);

#endif
