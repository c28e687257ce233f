/* Completes the loaded configuration, in three parts:
 *
 *   config__migrate()   copies the deprecated "experimental-" aliases to their successors, the flags that replaced them
 *   config__derive()    computes settings from others: name, data directory, advertised URLs, compaction retention
 *   accessors           return a setting, or its default if the setting is 0 or empty */
#include "config/config_priv.h"

#include "config/join.h"

#include "base/text/gotext.h"

#include <stdckdint.h>
#include <stdio.h>

#define BATCH_INTERVAL_DEFAULT_NS (100 * GO_NS_PER_MS)
#define BATCH_LIMIT_DEFAULT 10000
#define COMPACTION_BATCH_DEFAULT 1000
#define COMPACTION_SLEEP_DEFAULT_NS (10 * GO_NS_PER_MS)
#define WATCH_PROGRESS_DEFAULT_NS (10 * GO_NS_PER_MIN)
#define WARNING_UNARY_DEFAULT_NS (300 * GO_NS_PER_MS)
#define SNAPSHOT_COUNT_DEFAULT 10000
#define CATCHUP_ENTRIES_DEFAULT 5000
#define REQUEST_TIMEOUT_BASE_NS (5 * GO_NS_PER_SEC)

/* ---- deprecated aliases ---------------------------------------------------------------------- */

static void copy_to_successor(struct config *config, const struct config_row *row)
{
    const struct config_row *successor = config__row(row->successor);
    ASSERT(successor != NULL);
    ASSERT(successor->kind == row->kind);
    ASSERT(successor->offset == row->offset);
    void *target = config__mutable_value(config, successor);
    const void *source = config__value(config, row);
    switch (row->kind) {
    case CONFIG_KIND_BOOL:
        *(bool *)target = *(const bool *)source;
        break;
    case CONFIG_KIND_INT:
    case CONFIG_KIND_DURATION:
        *(int64_t *)target = *(const int64_t *)source;
        break;
    case CONFIG_KIND_UINT:
        *(uint64_t *)target = *(const uint64_t *)source;
        break;
    case CONFIG_KIND_STRING:
        *(const char **)target = *(const char *const *)source;
        break;
    case CONFIG_KIND_UINT32:
    case CONFIG_KIND_URLS:
    case CONFIG_KIND_CORS:
    case CONFIG_KIND_SET:
    case CONFIG_KIND_WORDS:
    case CONFIG_KIND_STATE:
    case CONFIG_KIND_FALLBACK:
    case CONFIG_KIND_V2:
    case CONFIG_KIND_GATES:
    case CONFIG_KIND_GATE:
    case CONFIG_KIND_IGNORED:
        UNREACHABLE();
    }
}

void config__migrate(struct config *config)
{
    for (size_t i = 0; i < config__row_count; i++) {
        const struct config_row *row = &config__rows[i];
        /* Gates are merged by config__gates_finish(), and this alias by merge_warning_duration() in config.c. */
        bool is_merged_elsewhere =
            strcmp(row->name, "experimental-warning-unary-request-duration") == 0;
        if (row->successor != NULL && row->kind != CONFIG_KIND_GATE && !is_merged_elsewhere &&
            config__given(config, row->name)) {
            copy_to_successor(config, row);
        }
    }
    /* Every other phase of --v2-deprecation is treated as the default. */
    if (strcmp(config->v2_deprecation, "write-only-skip-check") != 0) {
        config->v2_deprecation = "write-only";
    }
}

/* ---- default host and cluster ---------------------------------------------------------------- */

static bool is_default_url(const struct url_list *list, const char *text)
{
    return list->count == 1 && strcmp(list->items[0].text, text) == 0;
}

static bool listens_everywhere(const struct url_list *list)
{
    return list->count > 0 && strcmp(list->items[0].hostname, "0.0.0.0") == 0;
}

/* Replaces the default advertised URL with one that has `host` and the port of the first listen URL. */
static enum err advertise_host(struct config *config, const char *host,
                               const struct url_list *listen, struct url_list *advertise)
{
    struct arena *arena = &config->priv->arena;
    const char *text = arena_printf(arena, "http://%s:%s", host, listen->items[0].port);
    struct url_list list;
    TRY(url_list_parse(arena, slice_str(text), &list, NULL));
    *advertise = list;
    return ERR_OK;
}

/* Returns "name=url" for each advertised peer URL, separated by commas. */
static const char *cluster_from_name(struct config *config)
{
    struct buf text = {0};
    for (size_t i = 0; i < config->initial_advertise_peer_urls.count; i++) {
        buf_printf(&text, "%s%s=%s", i == 0 ? "" : ",",
                   config->name[0] == 0 ? CONFIG_DEFAULT_NAME : config->name,
                   config->initial_advertise_peer_urls.items[i].text);
    }
    const char *copy = arena_strndup(&config->priv->arena, buf_cstr(&text), text.len);
    buf_fini(&text);
    return copy;
}

/* If the member listens on 0.0.0.0 and has the default advertised URLs, advertises the host's own address instead.
 * Also puts a custom --name into the default --initial-cluster. */
static void update_default_cluster(struct config *config)
{
    struct config_priv *priv = config->priv;
    struct log log = config_log(config);
    bool needs_peer_host =
        is_default_url(&config->initial_advertise_peer_urls, CONFIG_DEFAULT_PEER_URL) &&
        listens_everywhere(&config->listen_peer_urls);
    bool needs_client_host =
        is_default_url(&config->advertise_client_urls, CONFIG_DEFAULT_CLIENT_URL) &&
        listens_everywhere(&config->listen_client_urls);
    struct errbuf why = {{0}};
    const char *host = NULL;
    if (needs_peer_host || needs_client_host) {
        host = config__default_host(priv->in->disk, &priv->arena, &why);
    }
    if (host != NULL && needs_peer_host &&
        advertise_host(config, host, &config->listen_peer_urls,
                       &config->initial_advertise_peer_urls) == ERR_OK) {
        priv->default_host = host;
    }
    if (strcmp(config->name, CONFIG_DEFAULT_NAME) != 0 &&
        strcmp(config->initial_cluster, CONFIG_DEFAULT_CLUSTER) == 0) {
        config->initial_cluster = cluster_from_name(config);
    }
    if (host != NULL && needs_client_host &&
        advertise_host(config, host, &config->listen_client_urls, &config->advertise_client_urls) ==
            ERR_OK) {
        priv->default_host = host;
    }
    if (priv->default_host != NULL) {
        LOG_INFO(&log, "detected default host for advertise", log_str("host", host));
    }
    if ((needs_peer_host || needs_client_host) && host == NULL) {
        LOG_INFO(&log, "failed to detect default host", log_error(why.text));
    }
}

/* The cipher suites that Go knows, with their IANA numbers. */
static const struct {
    const char *name;
    uint16_t id;
} suites[] = {
    {"TLS_AES_128_GCM_SHA256", 0x1301},
    {"TLS_AES_256_GCM_SHA384", 0x1302},
    {"TLS_CHACHA20_POLY1305_SHA256", 0x1303},
    {"TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA", 0xc009},
    {"TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256", 0xc023},
    {"TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", 0xc02b},
    {"TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA", 0xc00a},
    {"TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384", 0xc02c},
    {"TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305", 0xcca9},
    {"TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256", 0xcca9},
    {"TLS_ECDHE_ECDSA_WITH_RC4_128_SHA", 0xc007},
    {"TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA", 0xc012},
    {"TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA", 0xc013},
    {"TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256", 0xc027},
    {"TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", 0xc02f},
    {"TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA", 0xc014},
    {"TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384", 0xc030},
    {"TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305", 0xcca8},
    {"TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256", 0xcca8},
    {"TLS_ECDHE_RSA_WITH_RC4_128_SHA", 0xc011},
    {"TLS_RSA_WITH_3DES_EDE_CBC_SHA", 0x000a},
    {"TLS_RSA_WITH_AES_128_CBC_SHA", 0x002f},
    {"TLS_RSA_WITH_AES_128_CBC_SHA256", 0x003c},
    {"TLS_RSA_WITH_AES_128_GCM_SHA256", 0x009c},
    {"TLS_RSA_WITH_AES_256_CBC_SHA", 0x0035},
    {"TLS_RSA_WITH_AES_256_GCM_SHA384", 0x009d},
    {"TLS_RSA_WITH_RC4_128_SHA", 0x0005},
};

/* Replaces the IANA numbers of TLSInfo.CipherSuites with names. As in Go, an unknown number is no error, and is
 * never negotiated. */
static void cipher_ids_to_names(struct arena *arena, struct config_strings *list)
{
    const char **names = arena_alloc(arena, (list->count + 1) * sizeof(*names));
    for (size_t i = 0; i < list->count; i++) {
        uint64_t id = 0;
        bool is_number = go_parse_uint(slice_str(list->items[i]), 0, 64, &id, NULL) == ERR_OK;
        names[i] = list->items[i];
        for (size_t k = 0; is_number && k < ARRAY_LEN(suites); k++) {
            names[i] = suites[k].id == id ? suites[k].name : names[i];
        }
    }
    list->items = names;
}

/* Rejects an unknown cipher suite even if TLS is not used, as upstream does. */
static enum err check_ciphers(const struct config *config, struct errbuf *why)
{
    for (size_t i = 0; i < config->cipher_suites.count; i++) {
        const char *name = config->cipher_suites.items[i];
        bool is_known = false;
        for (size_t k = 0; k < ARRAY_LEN(suites) && !is_known; k++) {
            is_known = strcmp(suites[k].name, name) == 0;
        }
        if (!is_known) {
            return errf(why, ERR_INVALID, "unexpected TLS cipher suite %s",
                        config__quote(config, name));
        }
    }
    return ERR_OK;
}

/* ---- deriving -------------------------------------------------------------------------------- */

static enum err derive_inconsistency_action(struct config *config, struct errbuf *why)
{
    static const char *const names[] = {
        [CONFIG_INCONSISTENCY_RESYNC] = "resync",
        [CONFIG_INCONSISTENCY_FENCE] = "fence",
        [CONFIG_INCONSISTENCY_REPORT] = "report",
    };
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        if (strcmp(config->on_inconsistency, names[i]) == 0) {
            config->inconsistency_action = (enum config_inconsistency)i;
            return ERR_OK;
        }
    }
    return errf(why, ERR_INVALID,
                "unknown --on-inconsistency %s (expected resync, fence or report)",
                config__quote(config, config->on_inconsistency));
}

/* Parses --auto-compaction-retention into revisions or nanoseconds, depending on the mode. A bare number counts
 * revisions or hours; anything else is a duration. */
static enum err derive_retention(struct config *config, struct errbuf *why)
{
    bool is_revision = strcmp(config->auto_compaction_mode, "revision") == 0;
    const char *text = config->auto_compaction_retention;
    int64_t number;
    config->compaction_mode = is_revision ? CONFIG_COMPACTION_REVISION : CONFIG_COMPACTION_PERIODIC;
    if (text[0] == 0) {
        text = "0";
    }
    if (go_parse_int(slice_str(text), 10, 64, &number, NULL) == ERR_OK && number >= 0) {
        if (!is_revision && ckd_mul(&number, number, GO_NS_PER_HOUR)) {
            return errf(why, ERR_INVALID, "--auto-compaction-retention=%s hours is out of range",
                        text);
        }
        config->compaction_retention = number;
        return ERR_OK;
    }
    if (go_parse_duration(slice_str(text), &config->compaction_retention, why) != ERR_OK) {
        return err_wrap(why, ERR_INVALID, "error parsing CompactionRetention");
    }
    /* Compatibility: upstream takes the nanoseconds of a duration as a number of revisions. */
    if (config->compaction_retention < 0 || (is_revision && config->compaction_retention > 0)) {
        struct log log = config_log(config);
        config->priv->suspect_setting_count++;
        LOG_WARN(&log, "automatic compaction will not run as configured",
                 log_str("auto-compaction-retention", text),
                 log_str("reason", config->compaction_retention < 0
                                       ? "the retention is negative"
                                       : "in revision mode, each nanosecond counts as a revision; "
                                         "give a number of revisions, or use periodic mode"));
    }
    return ERR_OK;
}

/* Applies the defaults of the snapshot settings, and converts the election timeout to ticks. */
static void derive_counts(struct config *config)
{
    struct log log = config_log(config);
    if (config->snapshot_count == 0) {
        LOG_INFO(&log, "updating snapshot-count to default", log_u64("given-snapshot-count", 0),
                 log_u64("updated-snapshot-count", SNAPSHOT_COUNT_DEFAULT));
        config->snapshot_count = SNAPSHOT_COUNT_DEFAULT;
    }
    if (config->snapshot_catchup_entries == 0) {
        LOG_INFO(&log, "updating snapshot catch-up entries to default",
                 log_u64("given-snapshot-catchup-entries", 0),
                 log_u64("updated-snapshot-catchup-entries", CATCHUP_ENTRIES_DEFAULT));
        config->snapshot_catchup_entries = CATCHUP_ENTRIES_DEFAULT;
    }
    config->election_ticks = config->election_ms / config->heartbeat_ms;
}

/* An address cannot be in both --listen-client-urls and --listen-client-http-urls. */
static enum err check_listeners(const struct config *config, struct errbuf *why)
{
    for (size_t i = 0; i < config->listen_client_http_urls.count; i++) {
        const struct url *http = &config->listen_client_http_urls.items[i];
        for (size_t k = 0; k < config->listen_client_urls.count; k++) {
            const struct url *grpc = &config->listen_client_urls.items[k];
            if (strcmp(http->host, grpc->host) == 0 && strcmp(http->path, grpc->path) == 0 &&
                strcmp(http->opaque, grpc->opaque) == 0) {
                return errf(why, ERR_INVALID,
                            "cannot bind both --listen-client-urls and --listen-client-http-urls "
                            "on the same url %s",
                            http->text);
            }
        }
    }
    return ERR_OK;
}

/* Removes the spaces around the options of --auth-token, as in "jwt, sign-method=RS256". */
static enum err trim_auth_token(struct config *config, struct errbuf *why)
{
    struct config_strings parts;
    struct buf text = {0};
    TRY(config__split(&config->priv->arena, slice_str(config->auth_token), false, &parts, why));
    for (size_t i = 0; i < parts.count; i++) {
        buf_printf(&text, "%s%s", i == 0 ? "" : ",", parts.items[i]);
    }
    config->auth_token = arena_strndup(&config->priv->arena, buf_cstr(&text), text.len);
    buf_fini(&text);
    return ERR_OK;
}

/* Applies the defaults of --join. The member name is the host name, because all hosts share one command line. The
 * cluster state is "existing" unless this member may take part in bootstrapping. */
static void derive_joining(struct config *config)
{
    const char *name = config__host_name(config->priv->in->disk, &config->priv->arena);
    if (!config__given(config, "name") && name != NULL) {
        config->name = name;
    }
    if (config_bootstrap_size(config) == 0) {
        config->initial_cluster_state = "existing";
    }
}

/* Without --join and --name, uses the host name if the data directory shows that this member once joined
 * (CONFIG_HOST_FILE). Otherwise removing --join would bootstrap an empty cluster in default.etcd. */
static void keep_joined_name(struct config *config)
{
    struct disk *disk = config->priv->in->disk;
    struct arena *arena = &config->priv->arena;
    const char *name = config__given(config, "name") ? NULL : config__host_name(disk, arena);
    const char *dir = config->data_dir;
    if (name == NULL || (dir[0] == 0 && disk_exists(disk, CONFIG_DEFAULT_NAME ".etcd/member"))) {
        return;
    }
    dir = dir[0] == 0 ? arena_printf(arena, "%s.etcd", name) : dir;
    if (disk_exists(disk, arena_printf(arena, "%s/member/" CONFIG_HOST_FILE, dir))) {
        config->name = name;
    }
}

FALLIBLE config__derive(struct config *config, struct errbuf *why)
{
    struct log log = config_log(config);
    if (config->join.count > 0) {
        derive_joining(config);
    } else {
        keep_joined_name(config);
        update_default_cluster(config);
    }
    if (config->data_dir[0] == 0) {
        config->data_dir = arena_printf(&config->priv->arena, "%s.etcd", config->name);
        LOG_WARN(&log, "'data-dir' was empty; using default",
                 log_str("data-dir", config->data_dir));
    }
    derive_counts(config);
    TRY(trim_auth_token(config, why));
    TRY(check_ciphers(config, why));
    cipher_ids_to_names(&config->priv->arena, &config->client_tls.cipher_suites);
    cipher_ids_to_names(&config->priv->arena, &config->peer_tls.cipher_suites);
    TRY(check_listeners(config, why));
    TRY(derive_inconsistency_action(config, why));
    TRY(sandbox_mode_parse(config->sandbox, &config->sandbox_mode, why));
    return derive_retention(config, why);
}

/* ---- accessors ------------------------------------------------------------------------------- */

int64_t config_quota(const struct config *config)
{
    if (config->quota_backend_bytes < 0) {
        return INT64_MAX;
    }
    return config->quota_backend_bytes == 0 ? CONFIG_QUOTA_DEFAULT : config->quota_backend_bytes;
}

int64_t config_batch_interval_ns(const struct config *config)
{
    int64_t given = config->backend_batch_interval_ns;
    return given <= 0 ? BATCH_INTERVAL_DEFAULT_NS : given;
}

bool config_has_memory_setting(const struct config *config)
{
    return config__given(config, "max-memory-bytes");
}

uint64_t config_request_bytes_in_flight(const struct config *config)
{
    uint64_t bytes_max = 0;
    if (config->max_request_bytes_in_flight > 0) {
        return config->max_request_bytes_in_flight;
    }
    /* The default allows 5000 requests of the maximum size. */
    return ckd_mul(&bytes_max, config->max_request_bytes, (uint64_t)5000) ? UINT64_MAX : bytes_max;
}

uint64_t config_batch_limit(const struct config *config)
{
    int64_t given = config->backend_batch_limit;
    return given <= 0 ? BATCH_LIMIT_DEFAULT : (uint64_t)given;
}

uint64_t config_compaction_batch_limit(const struct config *config)
{
    int64_t given = config->compaction_batch_limit;
    return given <= 0 ? COMPACTION_BATCH_DEFAULT : (uint64_t)given;
}

int64_t config_compaction_sleep_ns(const struct config *config)
{
    int64_t given = config->compaction_sleep_interval_ns;
    return given <= 0 ? COMPACTION_SLEEP_DEFAULT_NS : given;
}

int64_t config_watch_progress_ns(const struct config *config)
{
    int64_t given = config->watch_progress_notify_interval_ns;
    return given <= 0 ? WATCH_PROGRESS_DEFAULT_NS : given;
}

enum config_freelist config_freelist(const struct config *config)
{
    return strcmp(config->backend_freelist_type, "array") == 0 ? CONFIG_FREELIST_ARRAY
                                                               : CONFIG_FREELIST_MAP;
}

int64_t config_request_timeout_ns(const struct config *config)
{
    uint64_t election_ms = config->election_ticks * config->heartbeat_ms;
    return REQUEST_TIMEOUT_BASE_NS + 2 * (int64_t)election_ms * GO_NS_PER_MS;
}

/* The paths are derived once and cached, because the arena never frees, and jobs read them too. */
static const struct config_paths *paths_of(const struct config *config)
{
    struct config_paths *paths = &config->priv->paths;
    struct arena *arena = &config->priv->arena;
    if (paths->data_dir != config->data_dir) {
        paths->data_dir = config->data_dir;
        paths->member_dir = arena_printf(arena, "%s/member", config->data_dir);
        paths->wal_dir = arena_printf(arena, "%s/wal", paths->member_dir);
        paths->snap_dir = arena_printf(arena, "%s/snap", paths->member_dir);
        paths->backend = arena_printf(arena, "%s/db", paths->snap_dir);
    }
    return paths;
}

const char *config_member_dir(const struct config *config)
{
    return paths_of(config)->member_dir;
}

const char *config_wal_dir(const struct config *config)
{
    return config->wal_dir[0] != 0 ? config->wal_dir : paths_of(config)->wal_dir;
}

const char *config_snap_dir(const struct config *config)
{
    return paths_of(config)->snap_dir;
}

const char *config_backend_path(const struct config *config)
{
    return paths_of(config)->backend;
}

/* Returns true if `host` is an IP address other than a loopback or unspecified one. A zone ("%eth0") is ignored,
 * and an IPv4-mapped IPv6 address counts as IPv4. */
static bool is_routable_ip(const char *host)
{
    static const uint8_t zeros[16] = {0};
    static const uint8_t ipv4_mapped_prefix[12] = {[10] = 0xff, [11] = 0xff};
    uint8_t ip[16] = {0};
    int version = ip_parse(slice_of(host, strcspn(host, "%")), ip);
    if (version == 6 && memcmp(ip, ipv4_mapped_prefix, sizeof(ipv4_mapped_prefix)) != 0) {
        return memcmp(ip, zeros, 15) != 0 || ip[15] > 1; /* neither :: nor ::1 */
    }
    const uint8_t *ipv4 = version == 6 ? ip + sizeof(ipv4_mapped_prefix) : ip;
    return version != 0 && ipv4[0] != 127 && memcmp(ipv4, zeros, 4) != 0;
}

const char *config_local_address(const struct config *config)
{
    const struct url_list *urls = &config->initial_advertise_peer_urls;
    for (size_t i = 0; config->gates[CONFIG_GATE_SET_MEMBER_LOCAL_ADDR] && i < urls->count; i++) {
        if (is_routable_ip(urls->items[i].hostname)) {
            return urls->items[i].hostname;
        }
    }
    return NULL;
}
