/* grpc_server_* and etcd_server_client_requests_total: what a gRPC server counts of its calls, under the names of
 * go-grpc-prometheus and etcd.
 *
 * Ownership: the series belong to the registry, which must live as long.
 * Threads:   loop thread only. */
#ifndef NET_RPC_METRICS_H
#define NET_RPC_METRICS_H

#include "base/metrics.h"
#include "codec/proto/grpc.h"
#include "env/env.h"

struct rpc_metrics;

/* `is_extensive`: histograms of handling times too. */
struct rpc_metrics *rpc_metrics_new(struct metrics *metrics, bool is_extensive);
void rpc_metrics_free(struct rpc_metrics **metrics);
/* Counters of one method; made at start, so that all appear with zeros. */
struct rpc_counters;
struct rpc_counters *rpc_metrics_method(struct rpc_metrics *metrics, const char *service,
                                        const char *method, const char *kind);
void rpc_counters_started(struct rpc_counters *counters);
void rpc_counters_received(struct rpc_counters *counters);
void rpc_counters_sent(struct rpc_counters *counters);
void rpc_counters_handled(struct rpc_counters *counters, enum grpc_status status, uint64_t took_ns);
/* A stream that a client's own bytes ended: a message too large, or one that is none. etcd counts
 * its failures of sending, too; here nothing is sent to a stream that cannot take it. */
enum rpc_stream { RPC_STREAM_WATCH, RPC_STREAM_KEEPALIVE, RPC_STREAM_COUNT };
void rpc_metrics_stream_failed(struct rpc_metrics *metrics, enum rpc_stream stream);
/* The same, if that is what a handler's cancel() tells of. */
void rpc_metrics_stream_ended(struct rpc_metrics *metrics, enum rpc_stream stream,
                              enum grpc_status why);
/* One more request by a client that calls itself `version`. */
void rpc_metrics_client(struct rpc_metrics *metrics, struct slice version, bool is_stream,
                        mono_ns now);

#endif
