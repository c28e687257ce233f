/* Shared by leasing.c (the session and reads) and leasing_write.c (writes). */
#ifndef PROXY_LEASING_PRIV_H
#define PROXY_LEASING_PRIV_H

#include "client/client_rpc.h"
#include "client/lock/session.h"
#include "client/watcher.h"
#include "proxy/leasing.h"
#include "proxy/owned_keys.h"
#include "rpc.pb-c.h"

struct leasing {
    struct grpc_proxy *proxy;
    struct slice namespace_prefix; /* --namespace, with which all keys begin */
    struct owned_range ownership;  /* of all ownership keys */
    struct owned_keys keys;
    struct client_keeper *keeper;
    struct client_session *session; /* NULL while waiting to retry */
    struct client_watcher *watcher;
    struct client_watch *watch; /* of the ownership keys */
    bool is_watching;           /* `watch` is established */
    bool is_failing; /* A failure has been logged, and there has been no recovery since. */
    struct timer retry;
    struct metric *hits;
};

/* A client's call, and the sequence of cluster calls (steps) that carries it out. */
struct leased_call {
    struct leasing *leasing;
    struct client_call *call;
    struct client_call step; /* in flight, unless the timer is running */
    struct timer timer;      /* leasing_write.c: until the next attempt */
    struct arena arena;      /* of the step */
    /* Reads. */
    struct slice key;    /* in the client's request */
    uint64_t id;         /* of the owned_key */
    uint64_t generation; /* owned_key.generation when the read began */
    /* Writes. */
    struct leased_write *write;
};

/* ---- leasing.c -------------------------------------------------------------------------------- */

struct leased_call *leasing__call_new(struct leasing *leasing, struct client_call *call);
/* Completes the client's call, and frees `leased`. */
void leasing__call_end(struct leased_call *leased, const struct client_result *result,
                       struct slice reply);
void leasing__call_reply(struct leased_call *leased, const void *message);
/* Sends a request to the cluster on behalf of the client. `request` must outlive the step. */
void leasing__start_step(struct leased_call *leased, enum method_id method, struct slice request,
                         client_done_fn *done);

/* Decodes a transaction's response into the step's arena. Returns NULL if the call failed or the response is
 * malformed. */
const Etcdserverpb__TxnResponse *leasing__txn_reply(struct leased_call *leased,
                                                    const struct client_result *result,
                                                    struct slice reply);
/* Returns the transaction's response number `index` if it is a RangeResponse, or else NULL. */
Etcdserverpb__RangeResponse *leasing__range_response(const Etcdserverpb__TxnResponse *txn,
                                                     size_t index);

int64_t leasing__lease(const struct leasing *leasing); /* 0: none */
/* Returns the range of the ownership keys that correspond to `keys`. */
struct owned_range leasing__ownership_range(const struct leasing *leasing, struct arena *arena,
                                            struct owned_range keys);
/* Releases a key: drops its value, and deletes its ownership key if that has this session's lease. */
void leasing__release(struct leasing *leasing, struct slice key);
/* Releases all keys by revoking the lease, and opens a new session after a pause. */
void leasing__reset(struct leasing *leasing, const char *why);
/* Caches the result of a read, with its header. `generation` is the value of owned->generation before the read. */
void leasing__cache_value(struct leasing *leasing, struct owned_key *owned, uint64_t generation,
                          const Etcdserverpb__ResponseHeader *header,
                          Etcdserverpb__RangeResponse *range);

/* Build the comparisons and operations of transactions. */
Etcdserverpb__Compare *leasing__compare_create_revision(struct arena *arena,
                                                        struct owned_range keys,
                                                        Etcdserverpb__Compare__CompareResult result,
                                                        int64_t revision);
Etcdserverpb__RequestOp *leasing__range_op(struct arena *arena, struct owned_range keys);
Etcdserverpb__RequestOp *leasing__put_op(struct arena *arena, struct slice key, const char *value,
                                         int64_t lease);

/* ---- leasing_write.c -------------------------------------------------------------------------- */

/* Returns NULL if the request writes nothing or is malformed. The caller then forwards it unchanged. */
struct leased_call *leasing__write_start(struct leasing *leasing, struct client_call *call,
                                         enum rewrite_kind kind, bool has_token);

#endif
