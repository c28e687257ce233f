/* Calls by message: encodes a request, starts a call, decodes the reply.
 *
 * For those who drive a conversation of several calls (sessions, locks, elections) and would else
 * each keep a request, a reply and an arena.
 *
 * Ownership: the request is only borrowed until client_rpc_start() returns; the reply until done()
 *            does. A call frees itself after done().
 * Threads:   loop thread only; done() comes from the loop. */
#ifndef CLIENT_CLIENT_RPC_H
#define CLIENT_CLIENT_RPC_H

#include "client/client.h"
#include "codec/proto/methods.h"
#include "codec/proto/pb.h"

struct client_rpc;

/* Initializes the fields of a struct client_call that follow from its method. */
#define CLIENT_CALL_OF(id) .path = method_path(id), .is_repeatable = method_get(id)->is_repeatable

/* `reply` is a generated struct of the method's reply; NULL unless the status is GRPC_OK. */
typedef void client_rpc_fn(void *ctx, const struct client_result *result, void *reply);

/* deadline: UINT64_MAX for none. A transaction counts as a write. done: NULL as if forgotten. */
struct client_rpc *client_rpc_start(struct client *client, enum method_id method,
                                    const void *request, mono_ns deadline, client_rpc_fn *done,
                                    void *ctx);
/* Starts a transaction that has the same effect when it is executed twice, and so is retried like a
 * read. */
struct client_rpc *client_rpc_start_idempotent_txn(struct client *client, const void *request,
                                                   mono_ns deadline, client_rpc_fn *done,
                                                   void *ctx);
/* As client_rpc_start(), with a request that is encoded already, which it takes; `remote` is the only endpoint to
 * ask (client_endpoint()), or NULL. */
struct client_rpc *client_rpc_start_encoded(struct client *client, const struct remote *remote,
                                            enum method_id method, struct buf *request,
                                            mono_ns deadline, client_rpc_fn *done, void *ctx);
/* Makes an idempotent call outlast outages, as a step of an object that is new or established (client/recovery.h).
 * It must be called before the loop turns. */
void client_rpc_persist(struct client_rpc *rpc, bool is_established);
/* Makes a rejection by a rate limit end the call. It must be called before the loop turns. */
void client_rpc_report_throttle(struct client_rpc *rpc);
/* Adds metadata, which is borrowed until done() or client_rpc_abort(). It must be called before the loop turns. */
void client_rpc_set_metadata(struct client_rpc *rpc, const struct grpc_metadata *metadata,
                             size_t count);
/* Makes a member without a leader reject the call with "etcdserver: no leader", which is then not
 * retried. It must be called before the loop turns. */
void client_rpc_require_leader(struct client_rpc *rpc);
/* Messages inside messages of a reply: whoever walks one recursively may rely on it. A server that
 * is asked for less answers with less. */
#define CLIENT_REPLY_DEPTH_MAX 1000
#define CLIENT_REPLY_LIMITS                                                                        \
    ((struct pb_limits){.depth = CLIENT_REPLY_DEPTH_MAX, .elements = SIZE_MAX})
/* The reply of a method; its bytes stay in `bytes`. ERR_CORRUPT, ERR_TOO_LARGE with a sentence. */
FALLIBLE client_rpc_decode(struct arena *arena, enum method_id method, struct slice bytes,
                           void **out, struct errbuf *why);

/* Ends the call without done() when no connection has had it yet, and NULLs. False: it goes on. */
bool client_rpc_cancel_unsent(struct client_rpc **rpc);
/* From now on another is told of the end. NULLs. */
void client_rpc_hand_over(struct client_rpc **rpc, client_rpc_fn *done, void *ctx);
/* done() will not be called; the call itself goes on. NULLs; safe on NULL. */
void client_rpc_forget(struct client_rpc **rpc);
/* done() will not be called, and no server works on the call for longer than it takes to hear of it. A
 * write may have been done. NULLs; safe on NULL. */
void client_rpc_abort(struct client_rpc **rpc);

/* The range_end for all keys that begin with `prefix`; "\0", up to the last key, when no key can
 * follow them. */
struct slice client_prefix_end(struct arena *arena, struct slice prefix);

#endif
