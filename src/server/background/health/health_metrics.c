/* Series that the rules of `etcdctl diagnose` need and upstream etcd lacks. They let a sample of a few seconds
 * show what Prometheus would derive from a long history, or could not see at all. */
#include "server/background/tasks.h"

#include "config/cert_auth.h"
#include "server/background/space/space.h"
#include "server/recent.h"

#include <inttypes.h>
#include <stdio.h>

#define RECENT_NS (900 * NS_PER_SEC)
/* The gauge of recent leader changes stops at this number. */
#define RECENT_CHANGES_MAX 64
/* A tick that is later than this counts as a pause of the event loop. */
#define PAUSE_NS (100 * NS_PER_MS)

struct health_metrics {
    struct metric *leases;
    struct metric *leased_keys;
    struct metric *pauses;
    struct metric *paused;
    mono_ns ticked_at; /* 0 before the first tick */
    struct metric *wal_stalled;
    struct metric *wal_backlog;
    struct metric *space_low;
    struct metric *wal_full;
    struct metric *data_full;
    struct metric *recent_changes;
    raft_term term;                         /* the term of the last known leader */
    mono_ns changed_at[RECENT_CHANGES_MAX]; /* a ring buffer */
    size_t changes; /* all leader changes so far; modulo the size, the next slot */
};

static void add_setting(const struct server *server, const char *name, struct slice value)
{
    struct buf labels = {0};
    buf_printf(&labels, "name=\"%s\",value=\"", name);
    metrics_escape(value, &labels);
    buf_append_byte(&labels, '"');
    metric_set(metrics_gauge(server->options.metrics, "etcdc_server_setting_info",
                             "Effective value of a flag that should be equal on all voters.",
                             buf_cstr(&labels)),
               1);
    buf_fini(&labels);
}

static void add_number_setting(const struct server *server, const char *name, uint64_t value,
                               const char *unit)
{
    char text[32];
    snprintf(text, sizeof(text), "%" PRIu64 "%s", value, value == 0 ? "" : unit);
    add_setting(server, name, slice_str(text));
}

static void add_bool_setting(const struct server *server, const char *name, bool value)
{
    add_setting(server, name, slice_str(value ? "true" : "false"));
}

/* Exports the flags that should be equal on all voters. /metrics needs no authentication, so they must include no
 * path and no secret. Values are normalized, so that equal values have equal text. */
static void add_settings(const struct server *server)
{
    const struct config *config = server->config;
    bool is_periodic = config->compaction_mode == CONFIG_COMPACTION_PERIODIC;
    uint64_t retention = (uint64_t)config->compaction_retention;
    struct slice token_type;
    slice_split(slice_str(config->auth_token), ',', &token_type);
    add_number_setting(server, "heartbeat-interval", config->heartbeat_ms, "");
    add_number_setting(server, "election-timeout", config->election_ms, "");
    add_bool_setting(server, "pre-vote", config->pre_vote);
    add_bool_setting(server, "strict-reconfig-check", config->strict_reconfig_check);
    add_bool_setting(server, "force-new-cluster", config->force_new_cluster);
    add_bool_setting(server, "unsafe-no-fsync", config->unsafe_no_fsync);
    add_number_setting(server, "max-request-bytes", config->max_request_bytes, "");
    add_number_setting(server, "max-txn-ops", config->max_txn_ops, "");
    add_number_setting(server, "max-concurrent-streams", config->max_concurrent_streams, "");
    add_number_setting(server, "max-memory-bytes", config->max_memory_bytes, "");
    add_number_setting(server, "max-learners", (uint64_t)config->max_learners, "");
    add_number_setting(server, "auto-compaction-retention",
                       is_periodic ? (retention + NS_PER_SEC - 1) / NS_PER_SEC : retention,
                       is_periodic ? "s" : "");
    add_setting(server, "auth-token", token_type);
    add_number_setting(server, "auth-token-ttl", config->auth_token_ttl_s, "");
    add_bool_setting(server, "client-cert-auth", config->client_tls.client_cert_auth);
    add_bool_setting(server, "client-cert-optional", config->client_tls.client_cert_optional);
    add_bool_setting(server, "peer-client-cert-auth", config->peer_tls.client_cert_auth);
    add_bool_setting(server, "enable-v2", config->enable_v2);
    add_setting(server, "on-inconsistency", slice_str(config->on_inconsistency));
    add_number_setting(server, "cluster-size", config->cluster_size, "");
    add_number_setting(server, "dead-member-timeout",
                       ((uint64_t)config->dead_member_timeout_ns + NS_PER_SEC - 1) / NS_PER_SEC,
                       "s");
}

static void add_cert_auth(const struct server *server, enum config_port port, const char *labels)
{
    metric_set(metrics_gauge(server->options.metrics, "etcdc_server_cert_auth_ignored",
                             "1 if a setting requires certificates at a port, but has no effect.",
                             labels),
               config_ignores_cert_auth(server->config, port));
}

static void health_metrics_collect(void *ctx)
{
    const struct server *server = ctx;
    const struct health_metrics *m = server->tasks->health_metrics;
    size_t recent = 0;
    for (size_t i = 0; i < m->changes && i < RECENT_CHANGES_MAX; i++) {
        recent += loop_now(server->loop) - m->changed_at[i] < RECENT_NS;
    }
    metric_set(m->recent_changes, (double)recent);
    metric_set(m->space_low, server_space_is_low(server) || space_lacks_for_snapshot(server));
    /* Blame the data directory first: when that is full, the WAL gives up its reserve and reports low space too,
     * even on another disk. */
    const struct space *space = server->tasks->space;
    bool is_data_full = server_space_is_low(server) &&
                        (space->backend != BACKEND_SPACE_OK || space->is_snapshot_short);
    metric_set(m->data_full, is_data_full || space_lacks_for_snapshot(server));
    metric_set(m->wal_full, server_space_is_low(server) && !is_data_full);
    if (server->node != NULL) {
        struct lessor_stats stats;
        lessor_stats(server->machine->lessor, &stats);
        metric_set(m->leases, (double)stats.leases);
        metric_set(m->leased_keys, (double)stats.keys);
        metric_set(m->wal_backlog, (double)node_backlog_bytes(server->node));
        metric_set(m->wal_stalled, (double)server_log_hangs_ns(server) / (double)NS_PER_SEC);
    }
}

/* Records pauses, leaderless periods and full disks as recent events. A pause is measured as a late tick, which also
 * shows one between two loop iterations, such as that of a frozen virtual machine. */
static void health_metrics_tick(struct server *server)
{
    struct health_metrics *m = server->tasks->health_metrics;
    mono_ns due = m->ticked_at + server->config->heartbeat_ms * NS_PER_MS;
    mono_ns now = loop_now(server->loop);
    if (m->ticked_at != 0 && now > due + PAUSE_NS) {
        metric_add(m->pauses, 1);
        metric_add(m->paused, (double)(now - due) / (double)NS_PER_SEC);
        recent_add(server_recent(server), RECENT_PAUSE, now, now - due);
    }
    m->ticked_at = now;
    /* The wait for the first leader is part of the start. */
    recent_follow(server_recent(server), RECENT_NO_LEADER, now,
                  m->term != 0 && server->leader == RAFT_NONE);
    recent_follow(server_recent(server), RECENT_DISK_FULL, now, server_space_is_low(server));
}

/* Records a leader change. The first leader after a start does not count, nor does one that was only briefly
 * unreachable. */
static void health_metrics_leader_changed(struct server *server)
{
    struct health_metrics *m = server->tasks->health_metrics;
    if (server->leader == RAFT_NONE) {
        return;
    }
    raft_term term = raft_current_term(node_raft(server->node));
    if (m->term != 0 && term != m->term) {
        m->changed_at[m->changes++ % RECENT_CHANGES_MAX] = loop_now(server->loop);
    }
    m->term = term;
}

static void health_metrics_open(struct server *server)
{
    struct metrics *metrics = server->options.metrics;
    struct health_metrics *m = BACKGROUND_NEW(server, struct health_metrics);
    server->tasks->health_metrics = m;
    m->leases = metrics_gauge(metrics, "etcdc_leases", "Number of leases.", "");
    m->leased_keys =
        metrics_gauge(metrics, "etcdc_lease_keys", "Number of keys that have a lease.", "");
    m->pauses = metrics_counter(metrics, "etcdc_loop_pauses_total",
                                "Raft ticks that were more than 100 ms late.", "");
    m->paused =
        metrics_counter(metrics, "etcdc_loop_paused_seconds_total",
                        "Total delay of the Raft ticks that were more than 100 ms late.", "");
    m->wal_stalled = metrics_gauge(
        metrics, "etcdc_disk_wal_stalled_seconds",
        "Duration of the WAL write in progress if it exceeds the election timeout, else 0.", "");
    m->wal_backlog = metrics_gauge(metrics, "etcdc_disk_wal_backlog_bytes",
                                   "Memory of the entries that wait to be written to the WAL.", "");
    m->space_low = metrics_gauge(metrics, "etcdc_disk_space_low",
                                 "1 while the disk lacks space for the WAL or the database.", "");
    const char *full_help = "1 for the directory whose file system causes etcdc_disk_space_low.";
    m->wal_full = metrics_gauge(metrics, "etcdc_disk_full", full_help, "directory=\"WAL\"");
    m->data_full = metrics_gauge(metrics, "etcdc_disk_full", full_help, "directory=\"data\"");
    m->recent_changes = metrics_gauge(metrics, "etcdc_server_recent_leader_changes",
                                      "Leader changes seen in the last 15 minutes.", "");
    metric_set(metrics_gauge(metrics, "etcdc_server_version", "The release of etcd.c, as a label.",
                             "version=\"" CONFIG_OWN_VERSION "\""),
               1);
    add_settings(server);
    add_cert_auth(server, CONFIG_PORT_CLIENT, "use=\"client\"");
    add_cert_auth(server, CONFIG_PORT_PEER, "use=\"peer\"");
    metrics_on_collect(metrics, health_metrics_collect, server);
}

const struct background_task health_metrics_task = {.open = health_metrics_open,
                                                    .tick = health_metrics_tick,
                                                    .leader_changed =
                                                        health_metrics_leader_changed};
