/* etcd grpc-proxy: a gRPC server whose handlers forward to a cluster.
 *
 *   client ── http_server ── forward.c     calls passed on as bytes ─────────┐
 *                        ├── watch_serve.c ── watch_feed.c  shared watches ──┤ src/client ── cluster
 *                        │   range_cache.c         cache for serializable reads
 *                        │   large_response.c      backpressure, within the budgets of pacing.c
 *                        │   leasing.c             keys that only this proxy may change
 *                        │   leader_watch.c        ends the streams that require a leader
 *                        ├── renewals.c    lease renewals, combined ─────────┤
 *                        └── web.c         /health, /metrics, /version ──────┘
 *
 * It has no persistent state: after a restart, clients continue at this proxy or another.
 *
 * Ownership: struct grpc_proxy lives as long as the process.
 * Threads:   loop thread only. */
#ifndef PROXY_GRPC_PROXY_H
#define PROXY_GRPC_PROXY_H

#include "base/log.h"
#include "base/metrics.h"
#include "cli/pflag.h"
#include "client/client.h"
#include "codec/http/outq.h"
#include "net/client/grpc_client.h"
#include "net/server/http.h"
#include "net/server/rpc_metrics.h"
#include "proxy/logins.h"
#include "proxy/range_cache.h"
#include "proxy/rewrite.h"

struct grpc_proxy {
    struct env *env;
    struct loop *loop;
    const struct log *log;
    struct arena arena; /* what lives as long as the process */
    const struct pflag_set *flags;
    struct client *client;
    const char *const *endpoints; /* the initial endpoints */
    size_t endpoint_count;
    mono_ns lacks_quorum_until; /* New watches do not wait for a quorum before this time. */
    /* There are several endpoints, or auto-sync may add some, so failover is possible. */
    bool can_fail_over;
    struct rewriting rewriting;
    bool logs_calls;
    struct metrics *metrics;
    struct rpc_metrics *rpc_metrics;
    struct feed_hub *watches;
    struct list progress_waiters; /* watch_serve.c: streams with a pending progress request */
    struct timer progress_retry;
    struct reserve_pool *reserves; /* See http_options. */
    struct range_cache *cache;
    struct pacing *pacing;
    struct outq_pool blocks; /* of large responses */
    struct leader_watch *leader;
    struct logins *logins;
    struct leasing *leasing; /* NULL: without --experimental-leasing-prefix */
    struct renewals *renewals;
    struct registry *registry;
    struct web *web;
    const char *host_name;
};

/* ---- forward.c -------------------------------------------------------------------------------- */

/* Adds all of etcd's services. */
void proxy__add_services(struct grpc_proxy *proxy, struct http_server *server);

/* Returns the proxy that serves the call. */
struct grpc_proxy *proxy__of(const struct grpc_call *call);
/* Count the start of a call, and each message received or sent, for /proxy/metrics. */
void proxy__started(struct grpc_call *call);
void proxy__received(struct grpc_call *call);
void proxy__sent(struct grpc_call *call);
/* Counts and ends the call, which must not be touched afterwards. */
void proxy__finish(struct grpc_call *call, uint32_t status, const char *message);
/* Sends the only message of a call, and ends it. */
void proxy__reply(struct grpc_call *call, struct slice message);
/* Collects the metadata to forward to the cluster: the token, and whether a leader is required. Returns the
 * number of entries, which are valid as long as the call. */
size_t proxy__metadata(const struct grpc_call *call,
                       struct grpc_metadata out[CLIENT_METADATA_OWN_MAX]);

/* ---- handlers of their own --------------------------------------------------------------------- */

/* watch_serve.c */
extern const struct grpc_handler proxy__watch_handler;
/* renewals.c */
struct renewals *renewals_new(struct grpc_proxy *proxy);
extern const struct grpc_handler proxy__renewal_handler;
/* registry.c */
struct registry *registry_new(struct grpc_proxy *proxy);
extern const struct grpc_handler proxy__member_list_handler;

/* ---- web.c ------------------------------------------------------------------------------------- */

struct web *web_new(struct grpc_proxy *proxy, const struct tls_options *tls);
void proxy__on_request(struct http_request *request, void *ctx); /* ctx: struct grpc_proxy */

#endif
