/* Validates the configuration, in upstream's order and with its error messages. The log is opened after the first
 * check, so that the warnings of later checks go to the configured outputs.
 *
 * config__name_as_typed() names a setting as the user gave it: as a flag, a variable or a key of the file. */
#include "config/config_priv.h"

#include "base/text/redact.h"
#include "env/posix/posix_offload.h"

#define TRACES_PER_MILLION_MAX 1000000

/* ---- URLs ------------------------------------------------------------------------------------ */

static bool is_unix(const struct url *url)
{
    return strcmp(url->scheme, "unix") == 0 || strcmp(url->scheme, "unixs") == 0;
}

/* A listen URL must have an IP address or "localhost", not another host name. */
static enum err check_bind(const struct url_list *list, struct errbuf *why)
{
    for (size_t i = 0; i < list->count; i++) {
        const struct url *url = &list->items[i];
        struct slice host;
        struct slice port;
        if (is_unix(url)) {
            continue;
        }
        TRY(host_port_split(slice_str(url->host), &host, &port, why));
        if (!slice_eq_str(host, "localhost") && ip_parse(host, NULL) == 0) {
            return errf(why, ERR_INVALID, "expected IP in URL for binding (%s)", url->text);
        }
    }
    return ERR_OK;
}

/* An advertised URL must name a host. With `allows_unix` it may name a Unix socket instead, which etcd 3.7 allows for
 * client URLs but not for peer URLs. */
static enum err check_host(const struct url_list *list, bool allows_unix, struct errbuf *why)
{
    for (size_t i = 0; i < list->count; i++) {
        struct slice host;
        struct slice port;
        if (allows_unix && is_unix(&list->items[i])) {
            continue;
        }
        TRY(host_port_split(slice_str(list->items[i].host), &host, &port, why));
        if (host.len == 0) {
            return errf(why, ERR_INVALID, "unexpected empty host (%s)", list->items[i].text);
        }
    }
    return ERR_OK;
}

static enum err check_advertised(const struct config *config, const char *flag,
                                 const struct url_list *list, bool allows_unix, struct errbuf *why)
{
    struct errbuf inner;
    if (check_host(list, allows_unix, &inner) == ERR_OK) {
        return ERR_OK;
    }
    const char *text = url_list_text(&config->priv->arena, list);
    return errf(why, ERR_INVALID, "--%s %s must be \"host:port\" (%s)", flag,
                config__quote(config, text), inner.text);
}

static enum err check_urls(const struct config *config, struct errbuf *why)
{
    TRY(check_bind(&config->listen_peer_urls, why));
    TRY(check_bind(&config->listen_client_urls, why));
    TRY(check_bind(&config->listen_client_http_urls, why));
    TRY(check_bind(&config->listen_metrics_urls, why));
    TRY(check_advertised(config, "initial-advertise-peer-urls",
                         &config->initial_advertise_peer_urls, false, why));
    return check_advertised(config, "advertise-client-urls", &config->advertise_client_urls, true,
                            why);
}

/* ---- discovery, joining and bootstrapping ---------------------------------------------------- */

static bool has_v3_discovery(const struct config *config)
{
    return config->discovery_endpoints.count > 0 || config->discovery_token[0] != 0 ||
           config->discovery_cert[0] != 0 || config->discovery_key[0] != 0 ||
           config->discovery_cacert[0] != 0 || config->discovery_user[0] != 0 ||
           config->discovery_password[0] != 0;
}

static enum err check_discovery(const struct config *config, struct errbuf *why)
{
    bool has_endpoints = config->discovery_endpoints.count > 0;
    if (config->discovery_proxy[0] != 0 && has_v3_discovery(config)) {
        return errf(why, ERR_INVALID,
                    "both v2 discovery settings (discovery, discovery-proxy) and v3 discovery "
                    "settings (discovery-token, discovery-endpoints, discovery-cert, "
                    "discovery-key, discovery-cacert, discovery-user, discovery-password) are set");
    }
    if ((config->discovery_token[0] != 0) != has_endpoints) {
        return errf(why, ERR_INVALID,
                    "both --discovery-token and --discovery-endpoints must be "
                    "set");
    }
    for (size_t i = 0; i < config->discovery_endpoints.count; i++) {
        const char *endpoint = config->discovery_endpoints.items[i];
        if (endpoint[strspn(endpoint, " \t\n\v\f\r")] == 0) {
            return errf(why, ERR_INVALID, "--discovery-endpoints must not contain empty endpoints");
        }
    }
    return ERR_OK;
}

static enum err check_join_password(const struct config *config, struct errbuf *why)
{
    if (config->join_password_file[0] == 0) {
        return ERR_OK;
    }
    const char *file = config__name_as_typed(config, config__row("join-password-file"));
    const char *user = config__name_as_typed(config, config__row("join-user"));
    if (config->join_user[0] == 0) {
        return errf(why, ERR_INVALID, "%s requires %s", file, user);
    }
    if (config->join_password[0] != 0) {
        return errf(why, ERR_INVALID, "%s and %s are mutually exclusive", file,
                    config__name_as_typed(config, config__row("join-password")));
    }
    if (strchr(config->join_user, ':') != NULL) {
        return errf(why, ERR_INVALID,
                    "%s is set, so %s must contain only the user name, without a password", file,
                    user);
    }
    return ERR_OK;
}

static enum err check_join(const struct config *config, struct errbuf *why)
{
    static const char *const discovery_flags[] = {"discovery", "discovery-srv",
                                                  "discovery-endpoints"};
    for (size_t i = 0; i < config->join.count; i++) {
        if (redact_find_userinfo(slice_str(config->join.items[i])).len > 0) {
            return errf(why, ERR_INVALID,
                        "the URLs in %s must not contain a user name; use --join-user instead",
                        config__name_as_typed(config, config__row("join")));
        }
    }
    for (size_t i = 0; config->join.count > 0 && i < ARRAY_LEN(discovery_flags); i++) {
        if (config__given(config, discovery_flags[i])) {
            return errf(
                why, ERR_INVALID,
                "%s and %s are mutually exclusive: a joining member gets the member list from "
                "the cluster",
                config__name_as_typed(config, config__row("join")),
                config__name_as_typed(config, config__row(discovery_flags[i])));
        }
    }
    return check_join_password(config, why);
}

static enum err check_optional_certificate(const struct config *config, struct errbuf *why)
{
    if (config->client_tls.client_cert_optional && !config->client_tls.client_cert_auth) {
        return errf(why, ERR_INVALID, "%s requires %s",
                    config__name_as_typed(config, config__row("client-cert-optional")),
                    config__name_as_typed(config, config__row("client-cert-auth")));
    }
    return ERR_OK;
}

static enum err check_restore(const struct config *config, struct errbuf *why)
{
    bool has_time = config->restore_to_time[0] != 0;
    bool has_revision = config->restore_to_revision != 0;
    const char *selector = has_time                           ? "restore-to-time"
                           : has_revision                     ? "restore-to-revision"
                           : config->restore_timeline[0] != 0 ? "restore-timeline"
                                                              : NULL;
    if (config->restore_from[0] == 0 && selector != NULL) {
        return errf(why, ERR_INVALID, "%s requires --restore-from",
                    config__name_as_typed(config, config__row(selector)));
    }
    if (has_time && has_revision) {
        return errf(why, ERR_INVALID,
                    "--restore-to-time and --restore-to-revision are mutually exclusive");
    }
    return ERR_OK;
}

/* Checks the settings that decide which member may lead: leader priority, --move-leader-hold and --read-replica. */
static enum err check_leadership(const struct config *config, struct errbuf *why)
{
    const char *priority = config__name_as_typed(config, config__row("leader-priority"));
    const char *replica = config__name_as_typed(config, config__row("read-replica"));
    if (config->leader_priority > CONFIG_LEADER_PRIORITY_MAX) {
        return errf(why, ERR_INVALID, "%s must be between 0 and %d", priority,
                    CONFIG_LEADER_PRIORITY_MAX);
    }
    if (config->move_leader_hold_ns < 0 ||
        config->move_leader_hold_ns > CONFIG_MOVE_LEADER_HOLD_MAX_S * (int64_t)1000000000) {
        return errf(why, ERR_INVALID, "%s must be between 0s and %dh",
                    config__name_as_typed(config, config__row("move-leader-hold")),
                    CONFIG_MOVE_LEADER_HOLD_MAX_S / 3600);
    }
    if (config->read_replica && config->join.count == 0) {
        return errf(why, ERR_INVALID, "%s requires --join with the client URLs of the cluster",
                    replica);
    }
    if (config->read_replica && config->leader_priority > CONFIG_LEADER_PRIORITY_DEFAULT) {
        return errf(why, ERR_INVALID,
                    "%s and %s are mutually exclusive: a read replica cannot become the leader",
                    replica, priority);
    }
    if (config->read_replica && config->force_new_cluster) {
        return errf(why, ERR_INVALID,
                    "%s and %s are mutually exclusive: the only member of a new cluster must be a "
                    "voting member",
                    replica, config__name_as_typed(config, config__row("force-new-cluster")));
    }
    return ERR_OK;
}

/* Checks how the member finds or creates its cluster, and the options that upstream lacks for joining, optional
 * client certificates, restoring and leadership. */
static enum err check_bootstrap(const struct config *config, struct errbuf *why)
{
    const char *state = config->initial_cluster_state;
    TRY(check_join(config, why));
    TRY(check_optional_certificate(config, why));
    TRY(check_restore(config, why));
    TRY(check_leadership(config, why));
    int bootstrap_methods = (config->discovery[0] != 0) + (config->initial_cluster[0] != 0) +
                            (config->discovery_srv[0] != 0) +
                            (config->discovery_endpoints.count > 0);
    if (strcmp(state, "new") != 0 && strcmp(state, "existing") != 0) {
        return errf(why, ERR_INVALID, "unexpected clusterState %s (expected new or existing)",
                    config__quote(config, state));
    }
    if (bootstrap_methods > 1) {
        return errf(why, ERR_INVALID,
                    "multiple discovery or bootstrap flags are set. Choose one of "
                    "\"initial-cluster\", \"discovery\", \"discovery-endpoints\" or "
                    "\"discovery-srv\"");
    }
    return check_discovery(config, why);
}

/* ---- other settings -------------------------------------------------------------------------- */

static enum err check_raft_timing(const struct config *config, struct errbuf *why)
{
    unsigned long long heartbeat = config->heartbeat_ms;
    unsigned long long election = config->election_ms;
    if (heartbeat == 0) {
        return errf(why, ERR_INVALID, "--heartbeat-interval must be >0 (set to %llums)", heartbeat);
    }
    if (election == 0) {
        return errf(why, ERR_INVALID, "--election-timeout must be >0 (set to %llums)", election);
    }
    if (heartbeat > election / 5) {
        return errf(why, ERR_INVALID,
                    "--election-timeout[%llums] should be at least as 5 times as "
                    "--heartbeat-interval[%llums]",
                    election, heartbeat);
    }
    if (election > CONFIG_ELECTION_MS_MAX) {
        return errf(why, ERR_INVALID,
                    "--election-timeout[%llums] is too long, and should be set less than %dms",
                    election, CONFIG_ELECTION_MS_MAX);
    }
    return ERR_OK;
}

static enum err check_v2(const struct config *config, struct errbuf *why)
{
    if (config->enable_discovery_service && !config->enable_v2) {
        return errf(why, ERR_INVALID,
                    "%s needs --enable-v2, because the discovery service stores its data through "
                    "the v2 API",
                    config__name_as_typed(config, config__row("enable-discovery-service")));
    }
    static const char *const modes[] = {"off", "readonly", "on"};
    for (size_t i = 0; i < ARRAY_LEN(modes); i++) {
        if (strcmp(config->proxy, modes[i]) == 0) {
            return ERR_OK;
        }
    }
    return errf(why, ERR_INVALID, "%s must be off, readonly or on (set to %s)",
                config__name_as_typed(config, config__row("proxy")),
                config__quote(config, config->proxy));
}

static enum err check_memory(const struct config *config, struct errbuf *why)
{
    if (config->max_memory_bytes > 0 && config->max_memory_bytes < CONFIG_MEMORY_MIN) {
        return errf(why, ERR_INVALID,
                    "--max-memory-bytes must be 0 (unlimited) or at least %llu (set to %llu)",
                    (unsigned long long)CONFIG_MEMORY_MIN,
                    (unsigned long long)config->max_memory_bytes);
    }
    return ERR_OK;
}

static enum err check_io_threads(const struct config *config, struct errbuf *why)
{
    if (config->io_threads < -1 || config->io_threads > OFFLOAD_THREADS_MAX) {
        return errf(why, ERR_INVALID, "%s must be -1 (automatic) or between 0 and %d (set to %lld)",
                    config__name_as_typed(config, config__row("io-threads")), OFFLOAD_THREADS_MAX,
                    (long long)config->io_threads);
    }
    return ERR_OK;
}

static enum err check_nospace_threshold(const struct config *config, struct errbuf *why)
{
    if (config->nospace_disarm_threshold_percent >= 100) {
        return errf(why, ERR_INVALID,
                    "--nospace-disarm-threshold-percent must be less than 100 (set to %llu)",
                    (unsigned long long)config->nospace_disarm_threshold_percent);
    }
    return ERR_OK;
}

static enum err check_dead_member_timeout(const struct config *config, struct errbuf *why)
{
    if (config->dead_member_timeout_ns > 0 && config->cluster_size == 0) {
        return errf(why, ERR_INVALID,
                    "%s needs --cluster-size, the minimum number of voters to keep",
                    config__name_as_typed(config, config__row("dead-member-timeout")));
    }
    return ERR_OK;
}

/* Checks that client URLs are advertised, and then the compaction mode. */
static enum err check_advertise_and_compaction(const struct config *config, struct errbuf *why)
{
    const char *mode = config->auto_compaction_mode;
    if (config->listen_client_urls.count > 0 && config->advertise_client_urls.count == 0) {
        return errf(why, ERR_INVALID,
                    "--advertise-client-urls is required when "
                    "--listen-client-urls is set explicitly");
    }
    if (mode[0] == 0) {
        return errf(why, ERR_INVALID, "undefined auto-compaction-mode");
    }
    if (strcmp(mode, "periodic") != 0 && strcmp(mode, "revision") != 0) {
        return errf(why, ERR_INVALID,
                    "unknown auto-compaction-mode %s (expected periodic or revision)",
                    config__quote(config, mode));
    }
    return ERR_OK;
}

/* --auth-token is "simple" or "jwt", followed by any number of ",option=value". */
static enum err check_auth_token(const struct config *config, struct errbuf *why)
{
    struct slice part;
    struct slice rest = slice_split(slice_str(config->auth_token), ',', &part);
    bool is_valid =
        part.len == 0 || slice_eq(part, SLICE("simple")) || slice_eq(part, SLICE("jwt"));
    while (is_valid && rest.data != NULL) {
        struct slice name;
        rest = slice_split(rest, ',', &part);
        struct slice value = slice_split(part, '=', &name);
        is_valid = value.data != NULL && memchr(value.data, '=', value.len) == NULL;
    }
    if (!is_valid) {
        return errf(why, ERR_INVALID, "%s: auth: invalid auth options: \"%.*s\"",
                    config__name_as_typed(config, config__row("auth-token")), (int)part.len,
                    (const char *)part.data);
    }
    return ERR_OK;
}

static enum err check_tracing(const struct config *config, struct errbuf *why)
{
    int64_t rate = config->distributed_tracing_sampling_rate;
    if (config->enable_distributed_tracing && (rate < 0 || rate > TRACES_PER_MILLION_MAX)) {
        return errf(why, ERR_INVALID,
                    "distributed tracing configurition is not valid: (tracing sampling rate must "
                    "be %s)", /* [sic] */
                    rate < 0 ? "positive" : "less than 1000000");
    }
    return ERR_OK;
}

/* Checks the lease checkpoint gates, and the compaction hash check interval under both of its names. */
static enum err check_gates(const struct config *config, struct errbuf *why)
{
    bool checkpoints = config->gates[CONFIG_GATE_LEASE_CHECKPOINT];
    bool persists = config->gates[CONFIG_GATE_LEASE_CHECKPOINT_PERSIST];
    int64_t alias_ns = config->priv->old.compact_hash_check_time_ns;
    struct log log = config_log(config);
    if (checkpoints && !persists) {
        LOG_WARN(&log, "Detected that checkpointing is enabled without persistence. Consider "
                       "enabling feature gate LeaseCheckpointPersist");
    }
    if (persists && !checkpoints) {
        return errf(why, ERR_INVALID,
                    "enabling feature gate LeaseCheckpointPersist requires "
                    "enabling feature gate LeaseCheckpoint");
    }
    if (alias_ns <= 0) {
        return errf(why, ERR_INVALID,
                    "--experimental-compact-hash-check-time must be >0 (set to %s)",
                    config__duration(config, alias_ns));
    }
    if (config->compact_hash_check_time_ns <= 0) {
        return errf(why, ERR_INVALID, "--compact-hash-check-time must be >0 (set to %s)",
                    config__duration(config, config->compact_hash_check_time_ns));
    }
    return ERR_OK;
}

/* Sets *out to 12 for TLS 1.2, 13 for TLS 1.3, or 0 for the TLS library's default. */
static enum err tls_version(const struct config *config, const char *text, int *out,
                            struct errbuf *why)
{
    if (text[0] != 0 && strcmp(text, "TLS1.2") != 0 && strcmp(text, "TLS1.3") != 0) {
        return errf(why, ERR_INVALID, "unexpected TLS version %s (must be one of: TLS1.2, TLS1.3)",
                    config__quote(config, text));
    }
    *out = text[0] == 0 ? 0 : text[5] == '2' ? 12 : 13;
    return ERR_OK;
}

static enum err check_tls(const struct config *config, struct errbuf *why)
{
    int min_version = 0;
    int max_version = 0;
    TRY(tls_version(config, config->tls_min_version, &min_version, why));
    TRY(tls_version(config, config->tls_max_version, &max_version, why));
    if (max_version != 0 && min_version > max_version) {
        return errf(why, ERR_INVALID, "min version (%s) is greater than max version (%s)",
                    config->tls_min_version, config->tls_max_version);
    }
    if (min_version == 13 && config->cipher_suites.count > 0) {
        return errf(why, ERR_INVALID,
                    "cipher suites cannot be configured when only TLS1.3 is enabled");
    }
    return ERR_OK;
}

/* A deprecated alias and its successor cannot both be given. Gates have their own check. */
static enum err check_aliases(const struct config *config, struct errbuf *why)
{
    for (size_t i = 0; i < config__row_count; i++) {
        const struct config_row *row = &config__rows[i];
        /* merge_warning_duration() in config.c checks this alias. */
        bool is_checked_elsewhere =
            strcmp(row->name, "experimental-warning-unary-request-duration") == 0;
        if (row->successor == NULL || row->kind == CONFIG_KIND_GATE || is_checked_elsewhere) {
            continue;
        }
        if (config__given(config, row->name) && config__given(config, row->successor)) {
            return errf(why, ERR_INVALID,
                        "cannot set --%s and --%s at the same time, please use --%s only",
                        row->name, row->successor, row->successor);
        }
    }
    return ERR_OK;
}

static enum err open_log(struct config *config, struct errbuf *why)
{
    const struct config_input *in = config->priv->in;
    struct logging_options options = {
        .logger = config->logger,
        .outputs = config->log_outputs.items,
        .output_count = config->log_outputs.count,
        .level = config->log_level,
        .format = config->log_format,
        .rotate = config->enable_log_rotation,
        .rotation_json = config->log_rotation_config_json,
        .is_check = config->is_check,
        .is_queued = in->queues_log && !config->is_check,
        .defers_threads = in->queues_log,
        .disk = in->disk,
        .clock = in->clock,
        .clock_ctx = in->clock_ctx,
        .local_time = in->local_time,
        .standard_out = in->standard_out,
        .standard_error = in->standard_error,
    };
    return logging_open(&options, &config->priv->logging, why);
}

FALLIBLE config__validate(struct config *config, struct errbuf *why)
{
    TRY(check_aliases(config, why));
    if (config->debug) {
        config->log_level = "debug";
    }
    TRY(open_log(config, why));
    TRY(check_urls(config, why));
    TRY(check_bootstrap(config, why));
    TRY(check_raft_timing(config, why));
    TRY(check_memory(config, why));
    TRY(check_io_threads(config, why));
    TRY(check_nospace_threshold(config, why));
    TRY(check_dead_member_timeout(config, why));
    TRY(check_v2(config, why));
    TRY(check_advertise_and_compaction(config, why));
    TRY(check_auth_token(config, why));
    TRY(check_tracing(config, why));
    TRY(check_gates(config, why));
    if (strcmp(config->name, CONFIG_DEFAULT_NAME) == 0) {
        struct log log = config_log(config);
        LOG_WARN(&log,
                 "it isn't recommended to use default name, please set a value for --name. Note "
                 "that etcd might run into issue when multiple members have the same default name",
                 log_str("name", config->name));
    }
    return check_tls(config, why);
}
