#include "bootstrap/startup_log.h"

#include "base/text/gotext.h"

#include <stdio.h>

#define SIGNAL_INTERRUPT 2
#define SIGNAL_TERMINATE 15
#define RECOMMENDED_REQUEST_BYTES CONFIG_REQUEST_WARN

/* ---- helpers --------------------------------------------------------------------------------- */

/* A scratch arena for the texts of one line. */
struct scratch {
    struct arena arena;
    struct log log;
};

static void scratch_init(struct scratch *scratch, const struct config *config)
{
    arena_init(&scratch->arena);
    scratch->log = config_log(config);
}

static void scratch_fini(struct scratch *scratch)
{
    arena_fini(&scratch->arena);
}

static struct log_field urls_field(struct scratch *scratch, const char *key,
                                   const struct url_list *list)
{
    return log_strs(key, url_list_texts(&scratch->arena, list), list->count);
}

static const char *duration_text(struct scratch *scratch, int64_t ns)
{
    struct buf text = {0};
    go_format_duration(ns, &text);
    const char *copy = arena_strndup(&scratch->arena, buf_cstr(&text), text.len);
    buf_fini(&text);
    return copy;
}

static const char *ticks_text(struct scratch *scratch, const struct config *config, uint64_t count)
{
    return duration_text(scratch, (int64_t)(count * config->heartbeat_ms) * GO_NS_PER_MS);
}

static const char *bytes_text(struct scratch *scratch, uint64_t bytes)
{
    struct buf text = {0};
    startup_log_bytes(bytes, &text);
    const char *copy = arena_strndup(&scratch->arena, buf_cstr(&text), text.len);
    buf_fini(&text);
    return copy;
}

static const char *comma_list(struct scratch *scratch, const struct config_strings *list)
{
    struct buf text = {0};
    for (size_t i = 0; i < list->count; i++) {
        buf_append_str(&text, i == 0 ? "" : ",");
        buf_append_str(&text, list->items[i]);
    }
    const char *copy = arena_strndup(&scratch->arena, buf_cstr(&text), text.len);
    buf_fini(&text);
    return copy;
}

/* Formats like upstream's humanize package: decimal units, with one fractional digit for values below 10. */
void startup_log_bytes(uint64_t bytes, struct buf *out)
{
    static const char *const units[] = {"B", "kB", "MB", "GB", "TB", "PB", "EB"};
    size_t unit = 0;
    uint64_t scale = 1;
    while (unit + 1 < ARRAY_LEN(units) && bytes / scale >= 1000) {
        scale *= 1000;
        unit++;
    }
    if (unit == 0) {
        buf_printf(out, "%llu B", (unsigned long long)bytes);
        return;
    }
    double value = (double)bytes / (double)scale;
    double rounded = (double)(uint64_t)(value * 10 + 0.5) / 10;
    buf_printf(out, rounded < 10 ? "%.1f %s" : "%.0f %s", rounded, units[unit]);
}

/* ---- before the server --------------------------------------------------------------------- */

/* Warns if TLS flags are set for a URL without TLS: its traffic is cleartext, which the operator may not intend.
 * Compatibility: upstream's messages and fields. */
static void warn_if_tls_ignored(const struct log *log, const struct config_tls *tls,
                                const struct url_list *list, bool is_client)
{
    bool has_certificate = tls->cert_file[0] != 0 || tls->key_file[0] != 0 || tls->auto_tls;
    const char *field = is_client ? "client-url" : "peer-url";
    for (size_t i = 0; i < list->count; i++) {
        const struct url *url = &list->items[i];
        if (strcmp(url->scheme, "http") != 0 && strcmp(url->scheme, "unix") != 0) {
            continue;
        }
        if (has_certificate) {
            LOG_WARN(log,
                     is_client ? "scheme is http or unix while key and cert files are present; "
                                 "ignoring key and cert files"
                               : "scheme is HTTP while key and cert files are present; ignoring "
                                 "key and cert files",
                     log_str(field, url->text));
        }
        if (tls->client_cert_auth) {
            LOG_WARN(log,
                     is_client ? "scheme is http or unix while --client-cert-auth is enabled; "
                                 "ignoring client cert auth for this URL"
                               : "scheme is HTTP while --peer-client-cert-auth is enabled; "
                                 "ignoring client cert auth for this URL",
                     log_str(field, url->text));
        }
    }
}

void startup_log_peer_listeners(const struct config *config)
{
    struct scratch s;
    scratch_init(&s, config);
    if (config->socket_reuse_port || config->socket_reuse_address) {
        LOG_INFO(&s.log, "configuring socket options",
                 log_bool("reuse-address", config->socket_reuse_address),
                 log_bool("reuse-port", config->socket_reuse_port));
    }
    LOG_INFO(&s.log, "configuring peer listeners",
             urls_field(&s, "listen-peer-urls", &config->listen_peer_urls));
    warn_if_tls_ignored(&s.log, &config->peer_tls, &config->listen_peer_urls, false);
    scratch_fini(&s);
}

void startup_log_client_listeners(const struct config *config)
{
    struct scratch s;
    scratch_init(&s, config);
    LOG_INFO(&s.log, "configuring client listeners",
             urls_field(&s, "listen-client-urls", &config->listen_client_urls));
    warn_if_tls_ignored(&s.log, &config->client_tls, &config->listen_client_urls, true);
    warn_if_tls_ignored(&s.log, &config->client_tls, &config->listen_client_http_urls, true);
    if (config->enable_pprof) {
        LOG_INFO(&s.log, "pprof is enabled", log_str("path", "/debug/pprof"));
    }
    scratch_fini(&s);
}

void startup_log_server(const struct config *config, bool is_initialized, unsigned cpu_count)
{
    struct scratch s;
    scratch_init(&s, config);
    bool has_quota = config->quota_backend_bytes != 0;
    uint64_t election_ticks = config->election_ticks;
    struct slice discovery_user; /* without the password, which may follow a colon */
    slice_split(slice_str(config->discovery_user), ':', &discovery_user);
    LOG_INFO(
        &s.log, "starting an etcd server", log_str("etcd-version", CONFIG_ETCD_VERSION),
        log_str("git-sha", config_git_sha(config)), log_str("go-version", "none"),
        log_str("go-os", config_os()), log_str("go-arch", config_arch()),
        log_u64("max-cpu-set", cpu_count), log_u64("max-cpu-available", cpu_count),
        log_bool("member-initialized", is_initialized), log_str("name", config->name),
        log_str("data-dir", config->data_dir), log_str("wal-dir", config->wal_dir),
        log_str("wal-dir-dedicated", config->wal_dir),
        log_str("member-dir", config_member_dir(config)),
        log_bool("force-new-cluster", config->force_new_cluster),
        log_str("heartbeat-interval", ticks_text(&s, config, 1)),
        log_str("election-timeout", ticks_text(&s, config, election_ticks)),
        log_bool("initial-election-tick-advance", config->initial_election_tick_advance),
        log_u64("snapshot-count", config->snapshot_count), log_u64("max-wals", config->max_wals),
        log_u64("max-snapshots", config->max_snapshots),
        log_u64("snapshot-catchup-entries", config->snapshot_catchup_entries),
        urls_field(&s, "initial-advertise-peer-urls", &config->initial_advertise_peer_urls),
        urls_field(&s, "listen-peer-urls", &config->listen_peer_urls),
        urls_field(&s, "advertise-client-urls", &config->advertise_client_urls),
        urls_field(&s, "listen-client-urls", &config->listen_client_urls),
        urls_field(&s, "listen-metrics-urls", &config->listen_metrics_urls),
        log_str("experimental-local-address", ""),
        log_strs("cors", config->cors.items, config->cors.count),
        log_strs("host-whitelist", config->host_whitelist.items, config->host_whitelist.count),
        log_str("initial-cluster", is_initialized ? "" : config->initial_cluster),
        log_str("initial-cluster-state", config->initial_cluster_state),
        log_str("initial-cluster-token", is_initialized ? "" : config->initial_cluster_token),
        log_i64("quota-backend-bytes",
                has_quota ? config->quota_backend_bytes : CONFIG_QUOTA_DEFAULT),
        log_u64("max-request-bytes", config->max_request_bytes),
        log_u64("max-concurrent-streams", config->max_concurrent_streams),
        log_bool("pre-vote", config->pre_vote), log_str("feature-gates", config->gates_text),
        log_bool("initial-corrupt-check", config->gates[CONFIG_GATE_INITIAL_CORRUPT_CHECK]),
        log_duration("corrupt-check-time-interval", config->corrupt_check_time_ns),
        log_duration("compact-check-time-interval", config->compact_hash_check_time_ns),
        log_str("auto-compaction-mode", config->auto_compaction_mode),
        log_duration("auto-compaction-retention", config->compaction_retention),
        log_duration("auto-compaction-interval", config->compaction_retention),
        log_str("discovery-url", config->discovery),
        log_str("discovery-proxy", config->discovery_proxy),
        log_str("discovery-token", config->discovery_token),
        log_str("discovery-endpoints", comma_list(&s, &config->discovery_endpoints)),
        log_duration("discovery-dial-timeout", config->discovery_dial_timeout_ns),
        log_duration("discovery-request-timeout", config->discovery_request_timeout_ns),
        log_duration("discovery-keepalive-time", config->discovery_keepalive_time_ns),
        log_duration("discovery-keepalive-timeout", config->discovery_keepalive_timeout_ns),
        log_bool("discovery-insecure-transport", config->discovery_insecure_transport),
        log_bool("discovery-insecure-skip-tls-verify", config->discovery_insecure_skip_tls_verify),
        log_str("discovery-cert", config->discovery_cert),
        log_str("discovery-key", config->discovery_key),
        log_str("discovery-cacert", config->discovery_cacert),
        log_slice("discovery-user", discovery_user),
        log_duration("downgrade-check-interval", config->downgrade_check_time_ns),
        log_i64("max-learners", config->max_learners),
        log_str("v2-deprecation", config->v2_deprecation),
        log_str("etcdc-version", CONFIG_OWN_VERSION));
    scratch_fini(&s);
}

void startup_log_backend(const struct config *config, int64_t took_ns)
{
    struct log log = config_log(config);
    LOG_INFO(&log, "opened backend db", log_str("path", config_backend_path(config)),
             log_duration("took", took_ns));
}

void startup_log_new_member(const struct config *config, const struct startup_log_member *member)
{
    struct log log = config_log(config);
    LOG_INFO(&log, "starting local member", log_hex("local-member-id", member->member_id),
             log_hex("cluster-id", member->cluster_id));
}

void startup_log_old_member(const struct config *config, const struct startup_log_member *member,
                            uint64_t commit_index)
{
    struct log log = config_log(config);
    LOG_INFO(&log, "restarting local member", log_hex("cluster-id", member->cluster_id),
             log_hex("local-member-id", member->member_id), log_u64("commit-index", commit_index));
}

void startup_log_recovered_backend(const struct config *config, uint64_t size, uint64_t size_in_use)
{
    struct scratch s;
    scratch_init(&s, config);
    LOG_INFO(&s.log, "recovered v3 backend", log_u64("backend-size-bytes", size),
             log_str("backend-size", bytes_text(&s, size)),
             log_u64("backend-size-in-use-bytes", size_in_use),
             log_str("backend-size-in-use", bytes_text(&s, size_in_use)));
    scratch_fini(&s);
}

void startup_log_recovered_version(const struct config *config, const char *cluster_version)
{
    struct log log = config_log(config);
    const char *patch = strrchr(cluster_version, '.'); /* "3.6.0" is shown as "3.6" */
    size_t len = patch == NULL ? strlen(cluster_version) : (size_t)(patch - cluster_version);
    struct log_field version = log_slice("cluster-version", slice_of(cluster_version, len));
    LOG_INFO(&log, "enabled capabilities for version", version);
    LOG_INFO(&log, "set cluster version from store", version);
}

void startup_log_recovered_member(const struct config *config,
                                  const struct startup_log_member *self, uint64_t id,
                                  const char *const *peer_urls, size_t url_count, bool is_learner)
{
    struct log log = config_log(config);
    LOG_INFO(&log, "recovered/added member from store", log_hex("cluster-id", self->cluster_id),
             log_hex("local-member-id", self->member_id), log_hex("recovered-remote-peer-id", id),
             log_strs("recovered-remote-peer-urls", peer_urls, url_count),
             log_bool("recovered-remote-peer-is-learner", is_learner));
}

static void log_quota(struct scratch *s, const struct config *config)
{
    int64_t quota = config->quota_backend_bytes;
    struct log_field name = log_str("quota-name", "v3-applier");
    if (quota < 0) {
        LOG_INFO(&s->log, "disabled backend quota", name, log_i64("quota-size-bytes", quota));
        return;
    }
    if (quota == 0) {
        LOG_INFO(&s->log, "enabled backend quota with default value", name,
                 log_i64("quota-size-bytes", CONFIG_QUOTA_DEFAULT),
                 log_str("quota-size", bytes_text(s, (uint64_t)CONFIG_QUOTA_DEFAULT)));
        return;
    }
    if (quota > CONFIG_QUOTA_WARN) {
        LOG_WARN(&s->log, "quota exceeds the maximum value", name,
                 log_i64("quota-size-bytes", quota),
                 log_str("quota-size", bytes_text(s, (uint64_t)quota)),
                 log_i64("quota-maximum-size-bytes", CONFIG_QUOTA_WARN),
                 log_str("quota-maximum-size", bytes_text(s, (uint64_t)CONFIG_QUOTA_WARN)));
    }
    LOG_INFO(&s->log, "enabled backend quota", name, log_i64("quota-size-bytes", quota),
             log_str("quota-size", bytes_text(s, (uint64_t)quota)));
}

void startup_log_limits(const struct config *config)
{
    struct scratch s;
    scratch_init(&s, config);
    if (config->max_request_bytes > RECOMMENDED_REQUEST_BYTES) {
        LOG_WARN(&s.log, "exceeded recommended request limit",
                 log_u64("max-request-bytes", config->max_request_bytes),
                 log_str("max-request-size", bytes_text(&s, config->max_request_bytes)),
                 log_u64("recommended-request-bytes", RECOMMENDED_REQUEST_BYTES),
                 log_str("recommended-request-size", bytes_text(&s, RECOMMENDED_REQUEST_BYTES)));
    }
    log_quota(&s, config);
    scratch_fini(&s);
}

/* ---- while it starts ------------------------------------------------------------------------- */

void startup_log_start(const struct config *config, const struct startup_log_member *member,
                       const char *cluster_version)
{
    struct log log = config_log(config);
    struct log_field id = log_hex("local-member-id", member->member_id);
    struct log_field version = log_str("local-server-version", CONFIG_ETCD_VERSION);
    if (cluster_version == NULL) {
        LOG_INFO(&log, "starting etcd server", id, version,
                 log_str("cluster-version", "to_be_decided"));
        return;
    }
    LOG_INFO(&log, "starting etcd server", id, version, log_hex("cluster-id", member->cluster_id),
             log_str("cluster-version", cluster_version));
}

void startup_log_serving(const struct config *config, const struct startup_log_member *member)
{
    struct scratch s;
    scratch_init(&s, config);
    LOG_INFO(&s.log, "now serving peer/client/metrics",
             log_hex("local-member-id", member->member_id),
             urls_field(&s, "initial-advertise-peer-urls", &config->initial_advertise_peer_urls),
             urls_field(&s, "listen-peer-urls", &config->listen_peer_urls),
             urls_field(&s, "advertise-client-urls", &config->advertise_client_urls),
             urls_field(&s, "listen-client-urls", &config->listen_client_urls),
             urls_field(&s, "listen-metrics-urls", &config->listen_metrics_urls));
    scratch_fini(&s);
}

void startup_log_serving_peer(const struct config *config, const char *address)
{
    struct log log = config_log(config);
    LOG_INFO(&log, "serving peer traffic", log_str("address", address));
}

/* "{Name:m1 ClientURLs:[http://a:1 http://b:1]}", as Go's %+v shows the struct. */
static const char *attributes_text(struct scratch *s, const struct config *config)
{
    struct buf text = {0};
    buf_printf(&text, "{Name:%s ClientURLs:[", config->name);
    for (size_t i = 0; i < config->advertise_client_urls.count; i++) {
        buf_append_str(&text, i == 0 ? "" : " ");
        buf_append_str(&text, config->advertise_client_urls.items[i].text);
    }
    buf_append_str(&text, "]}");
    const char *copy = arena_strndup(&s->arena, buf_cstr(&text), text.len);
    buf_fini(&text);
    return copy;
}

void startup_log_published(const struct config *config, const struct startup_log_member *member)
{
    struct scratch s;
    scratch_init(&s, config);
    LOG_INFO(&s.log, "published local member to cluster through raft",
             log_hex("local-member-id", member->member_id),
             log_str("local-member-attributes", attributes_text(&s, config)),
             log_hex("cluster-id", member->cluster_id),
             log_duration("publish-timeout", config_request_timeout_ns(config)));
    scratch_fini(&s);
}

void startup_log_cluster_version(const struct config *config,
                                 const struct startup_log_member *member,
                                 const char *cluster_version)
{
    struct log log = config_log(config);
    LOG_INFO(&log, "set initial cluster version", log_hex("cluster-id", member->cluster_id),
             log_hex("local-member-id", member->member_id),
             log_str("cluster-version", cluster_version));
    LOG_INFO(&log, "enabled capabilities for version", log_str("cluster-version", cluster_version));
    LOG_INFO(&log, "cluster version is updated", log_str("cluster-version", cluster_version));
}

void startup_log_new_cluster_version(const struct config *config,
                                     const struct startup_log_member *member, const char *from,
                                     const char *to)
{
    struct log log = config_log(config);
    LOG_INFO(&log, "updated cluster version", log_hex("cluster-id", member->cluster_id),
             log_hex("local-member-id", member->member_id), log_str("from", from),
             log_str("to", to));
    LOG_INFO(&log, "enabled capabilities for version", log_str("cluster-version", to));
    LOG_INFO(&log, "cluster version is updated", log_str("cluster-version", to));
}

/* ---- ready ----------------------------------------------------------------------------------- */

void startup_log_ready(const struct config *config, enum startup_log_traffic traffic,
                       const struct url *address)
{
    static const char *const names[] = {[STARTUP_LOG_GRPC_HTTP] = "grpc+http",
                                        [STARTUP_LOG_GRPC] = "grpc",
                                        [STARTUP_LOG_HTTP] = "http"};
    struct log log = config_log(config);
    ASSERT((unsigned)traffic < ARRAY_LEN(names));
    LOG_INFO(&log, "ready to serve client requests");
    bool is_secure = strcmp(address->scheme, "https") == 0 || strcmp(address->scheme, "unixs") == 0;
    /* A "unix:" URL has the socket's name in `opaque`, `host` or `path`. Other URLs have only a host. */
    char *name = mem_printf("%s%s%s", address->opaque, address->host, address->path);
    LOG_INFO(&log,
             is_secure ? "serving client traffic securely"
                       : "serving client traffic insecurely; this is strongly discouraged!",
             log_str("traffic", names[traffic]), log_str("address", name));
    mem_free(name);
}

void startup_log_notified(const struct config *config)
{
    struct log log = config_log(config);
    LOG_INFO(&log, "notifying init daemon");
    LOG_INFO(&log, "successfully notified init daemon");
}

/* ---- stopping -------------------------------------------------------------------------------- */

void startup_log_signal(const struct config *config, int signum)
{
    char number[16];
    struct log log = config_log(config);
    const char *name = signum == SIGNAL_TERMINATE ? "terminated" : "interrupt";
    if (signum != SIGNAL_TERMINATE && signum != SIGNAL_INTERRUPT) {
        snprintf(number, sizeof(number), "signal %d", signum);
        name = number;
    }
    LOG_INFO(&log, "received signal; shutting down", log_str("signal", name));
}

/* The "closing" and "closed" messages have the same fields. */
static void log_shutdown(const struct config *config, const char *message)
{
    struct scratch s;
    scratch_init(&s, config);
    LOG_INFO(&s.log, message, log_str("name", config->name), log_str("data-dir", config->data_dir),
             urls_field(&s, "advertise-peer-urls", &config->initial_advertise_peer_urls),
             urls_field(&s, "advertise-client-urls", &config->advertise_client_urls));
    scratch_fini(&s);
}

void startup_log_closing(const struct config *config)
{
    log_shutdown(config, "closing etcd server");
}

void startup_log_closed(const struct config *config)
{
    log_shutdown(config, "closed etcd server");
}

void startup_log_alone(const struct config *config, const struct startup_log_member *member,
                       uint64_t leader_id)
{
    struct log log = config_log(config);
    LOG_INFO(&log, "skipped leadership transfer for single voting member cluster",
             log_hex("local-member-id", member->member_id),
             log_hex("current-leader-member-id", leader_id));
}

void startup_log_peer_stopped(const struct config *config, const char *address)
{
    struct log log = config_log(config);
    LOG_INFO(&log, "stopping serving peer traffic", log_str("address", address));
    LOG_INFO(&log, "stopped serving peer traffic", log_str("address", address));
}
