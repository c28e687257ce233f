/* The leasing cache serves linearizable reads from memory: --experimental-leasing-prefix.
 *
 * A proxy owns a key while the ownership key, <prefix><key>, exists with the lease of the proxy's session. All
 * proxies with the same prefix, including upstream's, follow this protocol:
 *
 *   acquire  A transaction creates the ownership key and reads the key. It fails if the ownership key exists, or if
 *            the key has a lease, whose expiry would delete the key without a revocation.
 *   write    A transaction writes on condition that no other proxy owns the key. Otherwise the writer sets the
 *            ownership key to "REVOKE" and retries; the owner drops the cached value and deletes the ownership key.
 *
 * Only the owner changes an owned key, so it may serve reads from memory while its lease is valid. A write with
 * an unknown outcome may still be applied, so its keys are released. Its condition on the create revision of the
 * ownership key then keeps it from being applied after they are acquired again.
 *
 * Only single-key reads without options, by clients without a token, are served from memory. A client that bypasses
 * the proxies does not revoke ownership. The owner watches its keys for such writes, and serves the old value until
 * the event arrives.
 *
 * Ownership: a started call ends with its done(), as with client_call_start().
 * Threads:   loop thread only.
 * Source:    clientv3/leasing. */
#ifndef PROXY_LEASING_H
#define PROXY_LEASING_H

#include "proxy/grpc_proxy.h"

struct leasing;
struct leased_call;

struct leasing *leasing_new(struct grpc_proxy *proxy, struct slice prefix);

/* Returns true if the response to this RangeRequest is cached. The client must have no token. The response is
 * borrowed until the next call into this module, and its header has the revision at which it was read. */
bool leasing_find(struct leasing *leasing, struct slice request, struct slice *reply_out);
/* Starts a KV call like client_call_start(). Returns NULL, without starting it, if the call does not involve
 * leasing. */
struct leased_call *leasing_call_start(struct leasing *leasing, struct client_call *call,
                                       enum rewrite_kind kind, bool has_token);
/* Aborts the call like client_call_abort(). */
void leasing_call_abort(struct leased_call *leased);

#endif
