/* The messages that a member logs from start to shutdown, worded as in upstream etcd 3.6.
 *
 * Scripts, test harnesses and log scrapers wait for these messages and read their fields, so they are kept in
 * one module. They are logged in the order of this header. Most tools wait for "ready to serve client requests"
 * or the message after it. "closed etcd server" is the last.
 *
 * Differences from upstream: `caller` names our files, `go-version` is "none", and there is no `stacktrace`.
 *
 * Threads: loop thread only; the functions hold no state. */
#ifndef CONFIG_STARTUP_LOG_H
#define CONFIG_STARTUP_LOG_H

#include "config/config.h"

/* The local member's IDs, for the messages that include them. */
struct startup_log_member {
    uint64_t member_id;
    uint64_t cluster_id;
};

/* ---- before the server --------------------------------------------------------------------- */

/* "configuring socket options" (when any is on), "configuring peer listeners". */
void startup_log_peer_listeners(const struct config *config);
/* "configuring client listeners". */
void startup_log_client_listeners(const struct config *config);
/* "starting an etcd server", with every setting. `is_initialized`: the data directory exists, so the initial
 * cluster is omitted. */
void startup_log_server(const struct config *config, bool is_initialized, unsigned cpu_count);
/* "opened backend db". */
void startup_log_backend(const struct config *config, int64_t took_ns);
/* "starting local member" and "restarting local member". */
void startup_log_new_member(const struct config *config, const struct startup_log_member *member);
void startup_log_old_member(const struct config *config, const struct startup_log_member *member,
                            uint64_t commit_index);
/* "recovered v3 backend", on a restart. */
void startup_log_recovered_backend(const struct config *config, uint64_t size,
                                   uint64_t size_in_use);
/* From a snapshot file: "enabled capabilities for version" and "set cluster version from store" of "3.6.0";
 * "recovered/added member from store", once per member. */
void startup_log_recovered_version(const struct config *config, const char *cluster_version);
void startup_log_recovered_member(const struct config *config,
                                  const struct startup_log_member *self, uint64_t id,
                                  const char *const *peer_urls, size_t url_count, bool is_learner);
/* "enabled backend quota with default value" and its variants; "exceeded recommended request limit". */
void startup_log_limits(const struct config *config);

/* ---- while it starts ------------------------------------------------------------------------- */

/* "starting etcd server"; cluster_version NULL: to_be_decided. */
void startup_log_start(const struct config *config, const struct startup_log_member *member,
                       const char *cluster_version);
/* "now serving peer/client/metrics". */
void startup_log_serving(const struct config *config, const struct startup_log_member *member);
/* "serving peer traffic". */
void startup_log_serving_peer(const struct config *config, const char *address);
/* "published local member to cluster through raft". */
void startup_log_published(const struct config *config, const struct startup_log_member *member);
/* "set initial cluster version" and "cluster version is updated" ("3.6"). */
void startup_log_cluster_version(const struct config *config,
                                 const struct startup_log_member *member,
                                 const char *cluster_version);
/* "updated cluster version", from "3.6" to "3.5". */
void startup_log_new_cluster_version(const struct config *config,
                                     const struct startup_log_member *member, const char *from,
                                     const char *to);

/* ---- ready ----------------------------------------------------------------------------------- */

enum startup_log_traffic {
    STARTUP_LOG_GRPC_HTTP,
    STARTUP_LOG_GRPC,
    STARTUP_LOG_HTTP,
};
/* "ready to serve client requests" and "serving client traffic securely", or, without TLS, "insecurely; this is
 * strongly discouraged!", once per client listener, after the member has been published. */
void startup_log_ready(const struct config *config, enum startup_log_traffic traffic,
                       const struct url *address);
/* "notifying init daemon" and "successfully notified init daemon". */
void startup_log_notified(const struct config *config);

/* ---- stopping -------------------------------------------------------------------------------- */

/* "received signal; shutting down". SIGTERM is "terminated", SIGINT "interrupt". */
void startup_log_signal(const struct config *config, int signum);
/* "closing etcd server". */
void startup_log_closing(const struct config *config);
/* "skipped leadership transfer for single voting member cluster". */
void startup_log_alone(const struct config *config, const struct startup_log_member *member,
                       uint64_t leader_id);
/* "stopping serving peer traffic" and "stopped serving peer traffic". */
void startup_log_peer_stopped(const struct config *config, const char *address);
/* "closed etcd server": the last line. */
void startup_log_closed(const struct config *config);

/* Appends a size as upstream logs it: "2.1 GB", "17 kB", "9 B". */
void startup_log_bytes(uint64_t bytes, struct buf *out);

#endif
