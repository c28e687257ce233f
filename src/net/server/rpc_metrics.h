/* The metrics grpc_server_* and etcd_server_client_requests_total of a gRPC server, with the names that
 * go-grpc-prometheus and upstream etcd use.
 *
 * Ownership: the series belong to the registry, which must outlive the rpc_metrics.
 * Threads:   loop thread only. */
#ifndef NET_RPC_METRICS_H
#define NET_RPC_METRICS_H

#include "base/metrics.h"
#include "codec/proto/grpc.h"
#include "env/env.h"

struct rpc_metrics;

/* With `is_extensive`, it also records histograms of handling times. */
struct rpc_metrics *rpc_metrics_new(struct metrics *metrics, bool is_extensive);
void rpc_metrics_free(struct rpc_metrics **metrics);
/* The counters of one method. They are created at startup, so that every series is exported, even as zero. */
struct rpc_counters;
struct rpc_counters *rpc_metrics_method(struct rpc_metrics *metrics, const char *service,
                                        const char *method, const char *kind);
void rpc_counters_started(struct rpc_counters *counters);
void rpc_counters_received(struct rpc_counters *counters);
void rpc_counters_sent(struct rpc_counters *counters);
void rpc_counters_handled(struct rpc_counters *counters, enum grpc_status status, uint64_t took_ns);
/* rpc_metrics_stream_failed() counts a stream that ended because its client sent an oversized or malformed message.
 * Upstream also counts failed sends; here nothing is sent to a stream that cannot accept it. */
enum rpc_stream_kind { RPC_STREAM_WATCH, RPC_STREAM_KEEPALIVE, RPC_STREAM_COUNT };
void rpc_metrics_stream_failed(struct rpc_metrics *metrics, enum rpc_stream_kind stream);
/* Counts such a failure if `why`, the status passed to a handler's cancel(), indicates one. */
void rpc_metrics_stream_ended(struct rpc_metrics *metrics, enum rpc_stream_kind stream,
                              enum grpc_status why);
/* Counts a request from a client that reports the API version `version`. */
void rpc_metrics_client(struct rpc_metrics *metrics, struct slice version, bool is_stream,
                        mono_ns now);

#endif
