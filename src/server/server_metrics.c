/* The server's own series, with etcd's names, help and buckets. */
#include "server/recent.h"
#include "server/server_priv.h"

#include <inttypes.h>
#include <stdio.h>

/* Beyond this many series, those of disarmed alarms are dropped. A client can raise an alarm for any ID. */
#define ALARM_SERIES_MAX 256

/* 1 ms to 8.192 s by factors of two: etcd's buckets for everything on disk. */
static const double disk_bounds[] = {0.001, 0.002, 0.004, 0.008, 0.016, 0.032, 0.064,
                                     0.128, 0.256, 0.512, 1.024, 2.048, 4.096, 8.192};
static const double apply_bounds[] = {0.0001, 0.0002, 0.0004, 0.0008,  0.0016,  0.0032, 0.0064,
                                      0.0128, 0.0256, 0.0512, 0.1024,  0.2048,  0.4096, 0.8192,
                                      1.6384, 3.2768, 6.5536, 13.1072, 26.2144, 52.4288};
static const double defrag_bounds[] = {0.1,  0.2,  0.4,  0.8,   1.6,   3.2,  6.4,
                                       12.8, 25.6, 51.2, 102.4, 204.8, 409.6};
static const double snapshot_bounds[] = {0.01,  0.02,  0.04,   0.08,   0.16,  0.32,
                                         0.64,  1.28,  2.56,   5.12,   10.24, 20.48,
                                         40.96, 81.92, 163.84, 327.68, 655.36};
static const double stall_bounds[LOOP_STALL_BUCKETS - 1] = {
    0.000016, 0.000032, 0.000064, 0.000128, 0.000256, 0.000512, 0.001024, 0.002048,
    0.004096, 0.008192, 0.016384, 0.032768, 0.065536, 0.131072, 0.262144};

const double server_answer_bounds[SERVER_ANSWER_BOUNDS] = {0.001, 0.002, 0.004, 0.008, 0.016,
                                                           0.032, 0.064, 0.128, 0.256, 0.512,
                                                           1.024, 2.048, 4.096, 8.192};

static const double ttl_bounds[LEASE_TTL_BUCKETS - 1] = {
    1,    2,    4,     8,     16,    32,     64,     128,    256,     512,     1024,    2048,
    4096, 8192, 16384, 32768, 65536, 131072, 262144, 524288, 1048576, 2097152, 4194304, 8388608};

/* Bounds of the histogram in milliseconds. */
static const double index_pause_bounds[] = {0.5, 1,   2,   4,   8,    16,   32,
                                            64,  128, 256, 512, 1024, 2048, 4096};
static const double pause_bounds[] = {1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1024, 2048, 4096};
static const double compact_bounds[] = {100,   200,   400,   800,    1600,   3200,   6400,
                                        12800, 25600, 51200, 102400, 204800, 409600, 819200};

struct version_metric {
    char text[VERSION_TEXT];
    struct metric *metric;
};

struct server_metrics {
    struct server *server;
    struct histogram *wal_write;
    struct histogram *index_pause;
    struct histogram *compact_pause;
    struct histogram *compact_total;
    struct metric *compact_last;
    mono_ns compact_began; /* 0: none is under way */
    bool has_compacted;    /* in this turn */
    struct histogram *hash;
    struct histogram *hash_rev;
    struct histogram *range[2]; /* failed, done */
    struct metric *put_bytes;
    struct metric *auth_revision;
    struct metric *known_peer; /* NULL: the id is not known yet */
    struct histogram *wal_fsync;
    struct recent recent;
    struct metric *wal_bytes;
    struct histogram *backend_commit;
    struct histogram *snap_fsync;
    struct histogram *snap_save;
    struct histogram *defrag;
    struct metric *defrag_inflight;
    struct metric *reader_rows;
    struct metric *blocking_rows;
    struct metric *read_ahead_bytes;
    struct metric *retained_bytes;
    struct metric *pending_bytes;
    struct metric *scrub_pages;
    struct metric *scrub_passes;
    struct metric *scrub_unsealed;
    struct metric *scrub_inflight;
    struct metric *scrub_record_errors;
    struct histogram *snapshot;
    struct histogram *stall;
    struct metric *stall_max;
    struct metric *units_max;
    struct histogram *apply[REQUEST_KIND_COUNT][2];
    struct histogram *answered[REQUEST_KIND_COUNT][2];
    struct metric *has_leader;
    struct metric *is_leader;
    struct metric *is_learner;
    struct metric *leader_changes;
    struct metric *late_heartbeats;
    struct metric *late_reads;
    struct metric *failed_reads;
    struct metric *proposals_applied;
    struct metric *proposals_committed;
    struct metric *proposals_pending;
    struct metric *proposals_failed;
    struct metric *proposal_queue_bytes;
    struct metric *write_window;
    struct metric *forwarded_dropped;
    struct metric *unapplied_bytes;
    struct metric *lease_forwards;
    struct metric *slow_applies;
    struct metric *quota;
    struct metric *db_size;
    struct metric *db_in_use;
    struct metric *puts;
    struct metric *deletes;
    struct metric *ranges;
    struct metric *txns;
    struct metric *keys;
    struct metric *revision;
    struct metric *compact_revision;
    struct metric *compacted_keys;
    struct metric *open_reads;
    struct metric *leases_granted;
    struct metric *leases_revoked;
    struct metric *leases_renewed;
    struct metric *leases_expired;
    struct histogram *lease_ttls;
    struct version_metric versions[8]; /* that the cluster has had */
    struct metric *promotions;
    struct metric *id;
    struct metric **alarms; /* one for each alarm that a scrape has seen */
    size_t alarm_count;
};

static struct metric *gauge(struct server *server, const char *name, const char *help)
{
    return metrics_gauge(server->options.metrics, name, help, "");
}

static struct metric *counter(struct server *server, const char *name, const char *help)
{
    return metrics_counter(server->options.metrics, name, help, "");
}

static struct histogram *disk_histogram(struct server *server, const char *name, const char *help)
{
    return metrics_histogram(server->options.metrics, name, help, "", disk_bounds,
                             ARRAY_LEN(disk_bounds));
}

static void collect_store(struct server_metrics *m)
{
    struct server *server = m->server;
    struct mvcc_stats mvcc;
    struct backend_stats backend;
    mvcc_stats(server->machine->mvcc, &mvcc);
    backend_stats(server->machine->backend, &backend);
    int64_t compacted = mvcc_compact_revision(server->machine->mvcc);
    metric_set(m->puts, (double)mvcc.puts);
    metric_set(m->deletes, (double)mvcc.deletes);
    metric_set(m->ranges, (double)mvcc.ranges);
    metric_set(m->txns, (double)mvcc.txns);
    metric_set(m->put_bytes, (double)mvcc.put_bytes);
    metric_set(m->auth_revision, (double)server_auth_revision(server));
    metric_set(m->keys, (double)mvcc.index.keys_live);
    metric_set(m->revision, (double)mvcc_revision(server->machine->mvcc));
    metric_set(m->compact_revision, (double)(compacted < 0 ? 0 : compacted));
    metric_set(m->compacted_keys, (double)mvcc.compacted_rows);
    metric_set(m->open_reads, (double)mvcc.open_reads);
    metric_set(m->retained_bytes, (double)mvcc.retained_bytes);
    metric_set(m->pending_bytes, (double)backend.pending_bytes);
    metric_set(m->reader_rows, (double)backend.reader_rows);
    metric_set(m->blocking_rows, (double)backend.blocking_rows);
    metric_set(m->db_size, (double)backend.size);
    metric_set(m->db_in_use, (double)backend.size_in_use);
}

static void collect_scrub(struct server_metrics *m)
{
    struct backend_scrub_stats scrub;
    backend_scrub_stats(m->server->machine->backend, &scrub);
    metric_set(m->scrub_pages, (double)scrub.pages);
    metric_set(m->scrub_passes, (double)scrub.passes);
    metric_set(m->scrub_unsealed, (double)scrub.unsealed);
    metric_set(m->scrub_record_errors, (double)scrub.record_errors);
    metric_set(m->scrub_inflight, scrub.is_under_way);
}

static void collect_leases(struct server_metrics *m)
{
    struct lessor_stats stats;
    lessor_stats(m->server->machine->lessor, &stats);
    metric_set(m->leases_granted, (double)stats.granted);
    metric_set(m->leases_revoked, (double)stats.revoked);
    metric_set(m->leases_renewed, (double)stats.renewed);
    metric_set(m->leases_expired, (double)stats.expired);
    for (size_t i = 0; i < LEASE_TTL_BUCKETS; i++) {
        m->lease_ttls->counts[i] = stats.ttl_counts[i];
    }
    m->lease_ttls->count = stats.granted;
    m->lease_ttls->sum = (double)stats.ttl_sum;
}

static void collect_stalls(struct server_metrics *m)
{
    const struct loop_stats *stats = loop_stats(m->server->loop);
    m->stall->count = 0;
    for (size_t i = 0; i < LOOP_STALL_BUCKETS; i++) {
        m->stall->counts[i] = stats->stall_count[i];
        m->stall->count += stats->stall_count[i];
    }
    m->stall->sum = (double)stats->stall_sum_ns / (double)NS_PER_SEC;
    metric_set(m->stall_max, (double)stats->stall_max_ns / (double)NS_PER_SEC);
    metric_set(m->units_max, (double)m->server->units_max);
}

/* etcd counts a member among its own peers. */
static void collect_peers(struct server_metrics *m)
{
    char labels[96];
    if (m->known_peer == NULL) {
        uint64_t id = m->server->machine->member_id;
        snprintf(labels, sizeof(labels), "Local=\"%" PRIx64 "\",Remote=\"%" PRIx64 "\"", id, id);
        m->known_peer = metrics_gauge(m->server->options.metrics, "etcd_network_known_peers",
                                      "The current number of known peers.", labels);
        metric_set(m->known_peer, 1);
    }
}

/* Compatibility: upstream counts the requests that it has applied since its start. Its gauge therefore exceeds 1 for a
 * repeated alarm, and loses an alarm at a restart. This one shows the stored alarms. */
static void collect_alarms(struct server_metrics *m)
{
    static const char name[] = "etcd_debugging_server_alarms";
    struct metrics *registry = m->server->options.metrics;
    const struct alarms *alarms = m->server->machine->alarms;
    if (m->alarm_count > ALARM_SERIES_MAX) {
        metrics_remove(registry, name);
        m->alarm_count = 0;
    }
    for (size_t i = 0; i < m->alarm_count; i++) {
        metric_set(m->alarms[i], 0);
    }
    for (size_t i = 0; i < alarms_count(alarms); i++) {
        struct alarm alarm = alarms_at(alarms, i);
        char labels[64];
        snprintf(labels, sizeof(labels), "alarm_type=\"%s\",server_id=\"%" PRIx64 "\"",
                 alarm_type_name(alarm.type), alarm.member_id);
        struct metric *series = metrics_find(registry, name, labels);
        if (series == NULL) {
            series =
                metrics_gauge(registry, name,
                              "Alarms for every member in cluster. 1 for 'server_id' label with "
                              "current ID. 2 for 'alarm_type' label with type of this alarm",
                              labels);
            m->alarms = mem_realloc(m->alarms, (m->alarm_count + 1) * sizeof(struct metric *));
            m->alarms[m->alarm_count++] = series;
        }
        metric_set(series, 1);
    }
}

static void collect(void *ctx)
{
    struct server_metrics *m = ctx;
    struct server *server = m->server;
    struct raft_status raft;
    struct wal_stats wal;
    if (server->machine->mvcc == NULL || server->node == NULL) {
        return;
    }
    collect_store(m);
    collect_scrub(m);
    collect_leases(m);
    collect_stalls(m);
    recent_collect(&m->recent, loop_now(server->loop));
    collect_peers(m);
    collect_alarms(m);
    raft_status(node_raft(server->node), &raft);
    wal_stats(node_wal(server->node), &wal);
    metric_set(m->proposals_applied, (double)server->machine->applied);
    metric_set(m->proposals_committed, (double)raft.hard_state.commit);
    struct node_stats node = node_stats(server->node);
    metric_set(m->proposal_queue_bytes, (double)node.waiting_bytes);
    metric_set(m->write_window, (double)node.window_cost);
    metric_set(m->forwarded_dropped, (double)node.forwarded_dropped);
    metric_set(m->unapplied_bytes, (double)raft_unapplied_bytes(node_raft(server->node)));
    metric_set(m->is_learner, raft.is_learner);
    metric_set(m->wal_bytes, (double)wal.bytes);
    metric_set(m->quota, (double)config_quota(server->config));
    if (m->id == NULL) {
        char labels[64];
        snprintf(labels, sizeof(labels), "server_id=\"%" PRIx64 "\"", server->machine->member_id);
        m->id = metrics_gauge(server->options.metrics, "etcd_server_id",
                              "Server or member ID in hexadecimal format. 1 for 'server_id' label "
                              "with current ID.",
                              labels);
        metric_set(m->id, 1);
    }
}

static void add_disk(struct server_metrics *m)
{
    struct server *s = m->server;
    recent_init(&m->recent, s->options.metrics, s->config->election_ms * NS_PER_MS);
    m->wal_write = disk_histogram(s, "etcd_disk_wal_write_duration_seconds",
                                  "The latency distributions of write called by WAL.");
    m->wal_fsync = disk_histogram(s, "etcd_disk_wal_fsync_duration_seconds",
                                  "The latency distributions of fsync called by WAL.");
    m->wal_bytes =
        gauge(s, "etcd_disk_wal_write_bytes_total", "Total number of bytes written in WAL.");
    m->backend_commit = disk_histogram(s, "etcd_disk_backend_commit_duration_seconds",
                                       "The latency distributions of commit called by backend.");
    m->snap_fsync = disk_histogram(s, "etcd_snap_fsync_duration_seconds",
                                   "The latency distributions of fsync called by snap.");
    m->snap_save = disk_histogram(s, "etcd_debugging_snap_save_total_duration_seconds",
                                  "The total latency distributions of save called by snapshot.");
    m->defrag = metrics_histogram(s->options.metrics, "etcd_disk_backend_defrag_duration_seconds",
                                  "The latency distribution of backend defragmentation.", "",
                                  defrag_bounds, ARRAY_LEN(defrag_bounds));
    m->defrag_inflight = gauge(s, "etcd_disk_defrag_inflight",
                               "Whether or not defrag is active on the member. 1 means active, 0 "
                               "means not.");
    m->retained_bytes =
        gauge(s, "etcdc_mvcc_retained_bytes",
              "Memory held for compacted rows that in-flight responses still need.");
    m->pending_bytes = gauge(s, "etcdc_backend_pending_bytes",
                             "Applied writes that the database has not committed yet.");
    m->reader_rows = counter(s, "etcdc_backend_reader_rows_total",
                             "Rows that the reader threads have read from the database.");
    m->blocking_rows = counter(s, "etcdc_backend_blocking_reads_total",
                               "Rows for which the event loop blocked on a disk read.");
    m->read_ahead_bytes = gauge(s, "etcdc_server_read_ahead_bytes",
                                "Memory of large responses that have been read and not sent yet.");
    m->scrub_pages = counter(s, "etcdc_scrub_pages_total",
                             "Database pages checked by the background corruption scan.");
    m->scrub_passes =
        counter(s, "etcdc_scrub_passes_total", "Completed corruption scans of the whole database.");
    m->scrub_unsealed = gauge(s, "etcdc_scrub_unsealed_pages",
                              "Pages without a checksum in the last corruption scan, such as those "
                              "written by upstream etcd.");
    m->scrub_record_errors =
        counter(s, "etcdc_scrub_record_errors_total",
                "Failures to read or write the saved progress of the corruption scan.");
    m->scrub_inflight = gauge(s, "etcdc_scrub_inflight",
                              "1 while a corruption scan of the database is in progress.");
    m->snapshot =
        metrics_histogram(s->options.metrics, "etcd_disk_backend_snapshot_duration_seconds",
                          "The latency distribution of backend snapshots.", "", snapshot_bounds,
                          ARRAY_LEN(snapshot_bounds));
    m->stall = metrics_histogram(s->options.metrics, "etcdc_loop_stall_seconds",
                                 "Duration of event-loop iterations.", "", stall_bounds,
                                 ARRAY_LEN(stall_bounds));
    m->stall_max = gauge(s, "etcdc_loop_stall_max_seconds",
                         "Duration of the longest event-loop iteration since startup.");
    m->units_max = gauge(s, "etcdc_loop_work_units_max",
                         "Maximum work on entries, reads and responses in one event-loop iteration "
                         "since startup, in machine-independent units of about 0.1 us.");
}

static void add_server(struct server_metrics *m)
{
    struct server *s = m->server;
    m->promotions =
        counter(s, "etcd_server_learner_promote_successes",
                "The total number of successful learner promotions while this member is leader.");
    m->has_leader = gauge(s, "etcd_server_has_leader",
                          "Whether or not a leader exists. 1 is existence, 0 is not.");
    m->is_leader = gauge(s, "etcd_server_is_leader",
                         "Whether or not this member is a leader. 1 if is, 0 otherwise.");
    m->is_learner = gauge(s, "etcd_server_is_learner",
                          "Whether or not this member is a learner. 1 if is, 0 otherwise.");
    m->leader_changes =
        counter(s, "etcd_server_leader_changes_seen_total", "The number of leader changes seen.");
    m->late_heartbeats =
        counter(s, "etcd_server_heartbeat_send_failures_total",
                "The total number of leader heartbeat send failures (likely overloaded from slow "
                "disk).");
    m->late_reads = counter(s, "etcd_server_slow_read_indexes_total",
                            "The total number of pending read indexes not in sync with leader's or "
                            "timed out read index requests.");
    m->failed_reads = counter(s, "etcd_server_read_indexes_failed_total",
                              "The total number of failed read indexes seen.");
    m->proposals_applied = gauge(s, "etcd_server_proposals_applied_total",
                                 "The total number of consensus proposals applied.");
    m->proposals_committed = gauge(s, "etcd_server_proposals_committed_total",
                                   "The total number of consensus proposals committed.");
    m->proposals_pending = gauge(s, "etcd_server_proposals_pending",
                                 "The current number of pending proposals to commit.");
    m->proposals_failed = counter(s, "etcd_server_proposals_failed_total",
                                  "The total number of failed proposals seen.");
    m->proposal_queue_bytes = gauge(s, "etcdc_server_proposal_queue_bytes",
                                    "Bytes of proposals waiting for a leader, for space in its "
                                    "Raft log, or for the connection to it.");
    m->write_window = gauge(s, "etcdc_server_write_window_bytes",
                            "Limit of the proposals in flight, counting 1 KiB more for each.");
    m->forwarded_dropped =
        counter(s, "etcdc_server_forwarded_proposals_dropped_total",
                "Proposals of other members dropped because the queue was full or they timed out "
                "in it.");
    m->unapplied_bytes = gauge(s, "etcdc_server_unapplied_bytes",
                               "Bytes of entries that this leader has appended and not applied.");
    m->lease_forwards = gauge(s, "etcdc_server_lease_forwards_in_flight",
                              "Lease requests forwarded to the leader and awaiting a response.");
    m->slow_applies = counter(s, "etcd_server_slow_apply_total",
                              "The total number of slow apply requests (likely overloaded from "
                              "slow disk).");
    m->quota =
        gauge(s, "etcd_server_quota_backend_bytes", "Current backend storage quota size in bytes.");
    metric_set(metrics_gauge(s->options.metrics, "etcd_server_version",
                             "Which version is running. 1 for 'server_version' label with current "
                             "version.",
                             "server_version=\"" CONFIG_ETCD_VERSION "\""),
               1);
}

static void add_store(struct server_metrics *m)
{
    struct server *s = m->server;
    m->db_size = gauge(s, "etcd_mvcc_db_total_size_in_bytes",
                       "Total size of the underlying database physically allocated in bytes.");
    m->db_in_use = gauge(s, "etcd_mvcc_db_total_size_in_use_in_bytes",
                         "Total size of the underlying database logically in use in bytes.");
    m->puts = counter(s, "etcd_mvcc_put_total", "Total number of puts seen by this member.");
    m->deletes =
        counter(s, "etcd_mvcc_delete_total", "Total number of deletes seen by this member.");
    m->ranges = counter(s, "etcd_mvcc_range_total", "Total number of ranges seen by this member.");
    m->txns = counter(s, "etcd_mvcc_txn_total", "Total number of txns seen by this member.");
    m->keys = gauge(s, "etcd_debugging_mvcc_keys_total", "Total number of keys.");
    m->revision =
        gauge(s, "etcd_debugging_mvcc_current_revision", "The current revision of store.");
    m->compact_revision = gauge(s, "etcd_debugging_mvcc_compact_revision",
                                "The revision of the last compaction in store.");
    m->compacted_keys = counter(s, "etcd_debugging_mvcc_db_compaction_keys_total",
                                "Total number of db keys compacted.");
    m->open_reads = gauge(s, "etcd_mvcc_db_open_read_transactions",
                          "The number of currently open read transactions");
}

static struct histogram *debug_ms(struct server_metrics *m, const char *name, const char *help,
                                  const double *bounds, size_t count)
{
    return metrics_histogram(m->server->options.metrics, name, help, "", bounds, count);
}

static void add_work(struct server_metrics *m)
{
    struct server *s = m->server;
    static const double hash_bounds[] = {0.01, 0.02, 0.04,  0.08,  0.16,  0.32,  0.64,  1.28,
                                         2.56, 5.12, 10.24, 20.48, 40.96, 81.92, 163.84};
    m->index_pause = debug_ms(m, "etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds",
                              "Bucketed histogram of index compaction pause duration.",
                              index_pause_bounds, ARRAY_LEN(index_pause_bounds));
    m->compact_pause = debug_ms(m, "etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds",
                                "Bucketed histogram of db compaction pause duration.", pause_bounds,
                                ARRAY_LEN(pause_bounds));
    m->compact_total = debug_ms(m, "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds",
                                "Bucketed histogram of db compaction total duration.",
                                compact_bounds, ARRAY_LEN(compact_bounds));
    m->compact_last = gauge(s, "etcd_debugging_mvcc_db_compaction_last",
                            "The unix time of the last db compaction. Resets to 0 on start.");
    m->hash = metrics_histogram(s->options.metrics, "etcd_mvcc_hash_duration_seconds",
                                "The latency distribution of storage hash operation.", "",
                                hash_bounds, ARRAY_LEN(hash_bounds));
    m->hash_rev = metrics_histogram(s->options.metrics, "etcd_mvcc_hash_rev_duration_seconds",
                                    "The latency distribution of storage hash by revision "
                                    "operation.",
                                    "", hash_bounds, ARRAY_LEN(hash_bounds));
    m->put_bytes = gauge(s, "etcd_debugging_mvcc_total_put_size_in_bytes",
                         "The total size of put kv pairs seen by this member.");
    m->auth_revision =
        gauge(s, "etcd_debugging_auth_revision", "The current revision of auth store.");
}

static void add_leases(struct server_metrics *m)
{
    struct server *s = m->server;
    m->leases_granted =
        counter(s, "etcd_debugging_lease_granted_total", "The total number of granted leases.");
    m->leases_revoked =
        counter(s, "etcd_debugging_lease_revoked_total", "The total number of revoked leases.");
    m->leases_renewed = counter(s, "etcd_debugging_lease_renewed_total",
                                "The number of renewed leases seen by the leader.");
    m->leases_expired = counter(s, "etcd_debugging_server_lease_expired_total",
                                "The total number of expired leases.");
    m->lease_ttls = metrics_histogram(s->options.metrics, "etcd_debugging_lease_ttl_total",
                                      "Bucketed histogram of lease TTLs.", "", ttl_bounds,
                                      ARRAY_LEN(ttl_bounds));
}

/* Compatibility: etcd's members have the series of the gRPC proxy, which is in the same program. They stay 0;
 * a proxy counts in its own (src/proxy). */
static void add_proxy(struct metrics *metrics)
{
    metrics_gauge(metrics, "etcd_grpc_proxy_cache_hits_total", "Total number of cache hits", "");
    metrics_gauge(metrics, "etcd_grpc_proxy_cache_keys_total", "Total number of keys/ranges cached",
                  "");
    metrics_gauge(metrics, "etcd_grpc_proxy_cache_misses_total", "Total number of cache misses",
                  "");
    metrics_counter(metrics, "etcd_grpc_proxy_events_coalescing_total",
                    "Total number of events coalescing", "");
    metrics_gauge(metrics, "etcd_grpc_proxy_watchers_coalescing_total",
                  "Total number of current watchers coalescing", "");
}

struct server_metrics *server_metrics_new(struct server *server)
{
    struct server_metrics *m = NEW(struct server_metrics);
    m->server = server;
    add_disk(m);
    add_server(m);
    add_store(m);
    add_leases(m);
    add_work(m);
    add_proxy(server->options.metrics);
    metrics_on_collect(server->options.metrics, collect, m);
    return m;
}

void server_metrics_free(struct server_metrics **metrics)
{
    if (*metrics != NULL) {
        mem_free((*metrics)->alarms);
    }
    mem_free(*metrics);
    *metrics = NULL;
}

void server_metrics_requests(struct server_metrics *metrics,
                             const struct server_request_gauges *gauges)
{
    metric_set(metrics->proposals_pending, (double)gauges->proposals_pending);
    metric_set(metrics->lease_forwards, (double)gauges->lease_forwards);
    metric_set(metrics->read_ahead_bytes, (double)gauges->read_ahead_bytes);
}

void server_metrics_proposal_failed(struct server_metrics *metrics)
{
    metric_add(metrics->proposals_failed, 1);
}

void server_metrics_applied(struct server_metrics *m, enum request_kind kind, bool ok,
                            uint64_t took_ns)
{
    struct histogram **h = &m->apply[kind][ok];
    if (*h == NULL) {
        char labels[96];
        snprintf(labels, sizeof(labels), "op=\"%s\",success=\"%s\",version=\"%s\"",
                 request_kind_name(kind), ok ? "true" : "false", kind == REQUEST_V2 ? "v2" : "v3");
        *h = metrics_histogram(m->server->options.metrics, "etcd_server_apply_duration_seconds",
                               "The latency distributions of v2 apply called by backend.", labels,
                               apply_bounds, ARRAY_LEN(apply_bounds));
    }
    histogram_observe(*h, (double)took_ns / (double)NS_PER_SEC);
    if ((int64_t)took_ns > m->server->config->warning_apply_duration_ns) {
        metric_add(m->slow_applies, 1);
    }
}

void server_metrics_cluster_version(struct server_metrics *m, const char *version)
{
    size_t now = 0;
    while (now < ARRAY_LEN(m->versions) && m->versions[now].metric != NULL &&
           strcmp(m->versions[now].text, version) != 0) {
        now++;
    }
    if (now < ARRAY_LEN(m->versions) && m->versions[now].metric == NULL) {
        char labels[VERSION_TEXT + 32];
        snprintf(m->versions[now].text, sizeof(m->versions[now].text), "%s", version);
        snprintf(labels, sizeof(labels), "cluster_version=\"%.*s\"",
                 (int)(strrchr(version, '.') - version), version);
        m->versions[now].metric =
            metrics_gauge(m->server->options.metrics, "etcd_cluster_version",
                          "Which version is running. 1 for 'cluster_version' label with current "
                          "cluster version",
                          labels);
    }
    for (size_t i = 0; i < ARRAY_LEN(m->versions) && m->versions[i].metric != NULL; i++) {
        metric_set(m->versions[i].metric, i == now);
    }
}

void server_metrics_leader_elected(struct server_metrics *metrics)
{
    metric_add(metrics->leader_changes, 1);
}

void server_metrics_read_index(struct server_metrics *metrics, enum server_read_trouble trouble)
{
    metric_add(trouble == SERVER_READ_LATE ? metrics->late_reads : metrics->failed_reads, 1);
}

void server_metrics_heartbeat_late(struct server_metrics *metrics)
{
    metric_add(metrics->late_heartbeats, 1);
}

void server_metrics_leader_changed(struct server_metrics *metrics, bool has_leader, bool is_leader)
{
    metric_set(metrics->has_leader, has_leader);
    metric_set(metrics->is_leader, is_leader);
}

struct recent *server_recent(const struct server *server)
{
    return &server->metrics->recent;
}

void server_metrics_wal_synced(uint64_t sync_ns, uint64_t, void *ctx)
{
    struct server *server = ctx;
    struct wal_stats wal;
    wal_stats(node_wal(server->node), &wal);
    histogram_observe(server->metrics->wal_write, (double)wal.write_ns / (double)NS_PER_SEC);
    histogram_observe(server->metrics->wal_fsync, (double)sync_ns / (double)NS_PER_SEC);
    for (enum recent_kind kind = RECENT_WAL_SYNC; kind <= RECENT_WAL_STALL; kind++) {
        recent_add(server_recent(server), kind, loop_now(server->loop), wal.write_ns + sync_ns);
    }
    if (sync_ns > NS_PER_SEC) {
        LOG_WARN(&server->log, "slow fdatasync", log_duration("took", (int64_t)sync_ns),
                 log_duration("expected-duration", (int64_t)NS_PER_SEC));
    }
}

void server_metrics_committed(void *ctx, const struct backend_commit *commit)
{
    struct server *server = ctx;
    struct server_metrics *m = server->metrics;
    histogram_observe(m->backend_commit, (double)commit->total_ns / (double)NS_PER_SEC);
    recent_add(&m->recent, RECENT_COMMIT_STALL, loop_now(server->loop), commit->total_ns);
}

void server_metrics_snap_saved(struct server_metrics *metrics, uint64_t took_ns)
{
    histogram_observe(metrics->snap_fsync, (double)took_ns / (double)NS_PER_SEC);
    histogram_observe(metrics->snap_save, (double)took_ns / (double)NS_PER_SEC);
}

void server_metrics_defragmenting(struct server_metrics *metrics)
{
    metric_set(metrics->defrag_inflight, 1);
}

void server_metrics_defragmented(struct server_metrics *m, uint64_t took_ns, bool ok)
{
    if (ok) {
        histogram_observe(m->defrag, (double)took_ns / (double)NS_PER_SEC);
    }
    metric_set(m->defrag_inflight, server_is_defragmenting(m->server));
}

void server_metrics_compacted(struct server_metrics *metrics)
{
    metrics->has_compacted = true;
}

/* A step takes revisions from the index and the database alike: it is a pause of both. */
void server_metrics_compact_steps(struct server_metrics *m, mono_ns begun)
{
    struct env *env = m->server->options.env;
    mono_ns now = env_now_mono(env);
    const struct mvcc *mvcc = m->server->machine->mvcc;
    bool is_compacting = !mvcc_is_compacted(mvcc, mvcc_compact_revision(mvcc));
    if (!is_compacting && !m->has_compacted) {
        return; /* there was nothing to do */
    }
    double pause_ms = (double)(now - begun) / (double)NS_PER_MS;
    histogram_observe(m->compact_pause, pause_ms);
    histogram_observe(m->index_pause, pause_ms);
    m->compact_began = m->compact_began == 0 ? begun : m->compact_began;
    if (m->has_compacted) {
        m->has_compacted = false;
        histogram_observe(m->compact_total, (double)(now - m->compact_began) / (double)NS_PER_MS);
        metric_set(m->compact_last, (double)(env_now_wall(env) / (wall_ns)NS_PER_SEC));
        m->compact_began = is_compacting ? now : 0;
    }
}

void server_metrics_hashed(struct server_metrics *metrics, bool is_of_revision, uint64_t took_ns)
{
    histogram_observe(is_of_revision ? metrics->hash_rev : metrics->hash,
                      (double)took_ns / (double)NS_PER_SEC);
}

void server_metrics_ranged(struct server_metrics *m, bool ok, uint64_t took_ns)
{
    struct histogram **h = &m->range[ok];
    if (*h == NULL) {
        *h = metrics_histogram(m->server->options.metrics, "etcd_server_range_duration_seconds",
                               "The latency distributions of txn.Range",
                               ok ? "success=\"true\"" : "success=\"false\"", apply_bounds,
                               ARRAY_LEN(apply_bounds));
    }
    histogram_observe(*h, (double)took_ns / (double)NS_PER_SEC);
}

/* What goes through the log in Go's etcd, and reads of keys. */
static const char *answered_type(enum request_kind kind)
{
    bool is_counted = kind <= REQUEST_REVOKE_PERMISSION ||
                      (kind >= REQUEST_AUTH_STATUS && kind <= REQUEST_ROLE_LIST);
    return kind == REQUEST_TXN_READ ? "ReadonlyTxn" : is_counted ? request_kind_name(kind) : NULL;
}

void server_metrics_answered(struct server_metrics *m, enum request_kind kind, bool ok,
                             uint64_t took_ns)
{
    if (kind == REQUEST_MEMBER_PROMOTE && ok && m->server->is_leader) {
        metric_add(m->promotions, 1);
    }
    kind = kind == REQUEST_ALARM_LIST ? REQUEST_ALARM : kind; /* one type there */
    struct histogram **h = &m->answered[kind][ok];
    if (*h == NULL) {
        char labels[96];
        const char *type = answered_type(kind);
        if (type == NULL) {
            return;
        }
        snprintf(labels, sizeof(labels), "success=\"%s\",type=\"%s\"", ok ? "true" : "false", type);
        *h = metrics_histogram(m->server->options.metrics, "etcd_server_request_duration_seconds",
                               "Response latency distribution in seconds for each type.", labels,
                               server_answer_bounds, SERVER_ANSWER_BOUNDS);
    }
    histogram_observe(*h, (double)took_ns / (double)NS_PER_SEC);
}

void server_add_answers(const struct server *server, enum request_kind kind,
                        uint64_t counts[SERVER_ANSWER_BOUNDS + 1])
{
    for (size_t ok = 0; ok < 2; ok++) {
        const struct histogram *h = server->metrics->answered[kind][ok];
        for (size_t i = 0; h != NULL && i <= SERVER_ANSWER_BOUNDS; i++) {
            counts[i] += h->counts[i];
        }
    }
}

void server_metrics_snapshot_read(struct server_metrics *metrics, uint64_t took_ns)
{
    histogram_observe(metrics->snapshot, (double)took_ns / (double)NS_PER_SEC);
}
