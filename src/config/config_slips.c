/* Warns about values that are valid but probably not what the operator meant. Upstream etcd or an earlier release
 * starts with them, so a start only warns; most also fail --check-config. A row is one setting's entry in the flag
 * table.
 *
 * config_log_suspects(), at the end, names the settings whose values occur in an error message. */
#include "config/config_priv.h"

#include "base/password.h"
#include "base/text/gotext.h"

#include <ctype.h>

/* The plausible ranges of numeric settings. Negative values are left to check_sign(). */
static const struct range {
    const char *flag;
    int64_t min;
    int64_t max;
    const char *unit;
    bool allows_zero; /* 0 is plausible too */
} ranges[] = {
    {"election-timeout", 10, INT64_MAX, "milliseconds", false},
    {"quota-backend-bytes", 16384, INT64_MAX, "bytes", true},
    {"max-txn-ops", 1, INT64_MAX, "operation", false},
    {"max-request-bytes", 1024, INT64_MAX, "bytes", false},
    {"self-signed-cert-validity", 1, 100, "years", false},
    {"bcrypt-cost", PASSWORD_COST_MIN, PASSWORD_COST_MAX, "doublings", false},
    {"auth-token-ttl", 1, INT64_MAX, "second", false},
    {"snapshot-catchup-bytes", 1024, INT64_MAX, "bytes", true},
    {"max-request-bytes-in-flight", 16384, INT64_MAX, "bytes", true},
    {"proxy-failure-wait", 100, INT64_MAX, "milliseconds", true},
    {"proxy-refresh-interval", 100, INT64_MAX, "milliseconds", false},
    {"proxy-dial-timeout", 100, INT64_MAX, "milliseconds", true},
    {"proxy-write-timeout", 100, INT64_MAX, "milliseconds", true},
    {"proxy-read-timeout", 100, INT64_MAX, "milliseconds", true},
};

/* In each pair, the first setting needs the second. Templates and old configurations often have only the first, so
 * that passes --check-config, unless it leaves a port open (cert_auth.h). */
static const char *const dependencies[][2] = {
    {"client-cert-auth", "trusted-ca-file"},
    {"peer-client-cert-auth", "peer-trusted-ca-file"},
    {"client-crl-file", "trusted-ca-file"},
    {"peer-crl-file", "peer-trusted-ca-file"},
    {"client-cert-allowed-hostname", "trusted-ca-file"},
    {"client-transport-security.allowed-cn", "trusted-ca-file"},
    {"peer-cert-allowed-cn", "peer-trusted-ca-file"},
    {"peer-cert-allowed-hostname", "peer-trusted-ca-file"},
    {"client-cert-file", "proxy"},
    {"client-key-file", "client-cert-file"},
    {"peer-cert-file", "peer-key-file"},
    {"peer-key-file", "peer-cert-file"},
    {"peer-client-cert-file", "peer-client-key-file"},
    {"peer-client-key-file", "peer-client-cert-file"},
    {"discovery-key", "discovery-cert"},
    {"join-key", "join-cert"},
    {"join-password", "join-user"},
    {"audit-reads", "audit-log"},
};

static void warn(const struct config *config, const struct config_row *row, const char *reason)
{
    struct log log = config_log(config);
    LOG_WARN(&log, "a setting is probably wrong",
             log_str("setting", config__name_as_typed(config, row)), log_str("reason", reason));
}

/* Logs the warning, and makes --check-config fail. */
static void warn_and_fail_check(const struct config *config, const struct config_row *row,
                                const char *reason)
{
    config->priv->suspect_setting_count++;
    warn(config, row, reason);
}

static void check_range(const struct config *config, const struct range *range)
{
    const struct config_row *row = config__row(range->flag);
    struct arena *arena = &config->priv->arena;
    int64_t value = *(const int64_t *)config__value(config, row);
    if (value >= (range->allows_zero ? 1 : 0) && (value < range->min || value > range->max)) {
        bool is_low = value < range->min;
        warn_and_fail_check(config, row,
                            arena_printf(arena, "it is %lld, but should be at %s %lld %s",
                                         (long long)value, is_low ? "least" : "most",
                                         (long long)(is_low ? range->min : range->max),
                                         range->unit));
    }
}

static void check_sign(const struct config *config, const struct config_row *row)
{
    const void *value = config__value(config, row);
    bool is_signed = row->kind == CONFIG_KIND_INT || row->kind == CONFIG_KIND_DURATION;
    bool may_be_negative = value == &config->quota_backend_bytes || value == &config->io_threads;
    if (is_signed && !may_be_negative && row->successor == NULL && *(const int64_t *)value < 0) {
        warn_and_fail_check(config, row, "it is negative");
    }
}

/* Reports characters that a template or an editor has left in the value (config_leftovers.c). */
static void check_leftover(const struct config *config, const struct config_row *row)
{
    const char *leftover = config__describe_leftover(config, row);
    const void *value = config__value(config, row);
    bool is_data_path = value == &config->data_dir || value == &config->wal_dir;
    if (leftover != NULL) {
        warn_and_fail_check(
            config, row,
            arena_printf(&config->priv->arena, "its value has %s%s", leftover,
                         is_data_path ? "; if that directory exists, stop the member and rename "
                                        "it when you correct the value"
                                      : ""));
    }
}

/* Warns of each non-default setting in the struct config_tls at `offset` in struct config. `listen_flag` names the
 * flag that has no https URL. */
static void warn_of_unused_tls(const struct config *config, size_t offset, const char *listen_flag)
{
    for (size_t i = 0; i < config__row_count; i++) {
        const struct config_row *row = &config__rows[i];
        if (row->offset >= offset && row->offset < offset + sizeof(struct config_tls) &&
            config__is_non_default(config, row)) {
            warn(config, row,
                 arena_printf(&config->priv->arena,
                              "it protects no listener, because --%s has no https URL",
                              listen_flag));
        }
    }
}

static void check_combinations(struct config *config)
{
    for (size_t i = 0; i < ARRAY_LEN(dependencies); i++) {
        const struct config_row *row = config__row(dependencies[i][0]);
        if (config__is_non_default(config, row) &&
            !config__is_non_default(config, config__row(dependencies[i][1]))) {
            warn(config, row,
                 arena_printf(&config->priv->arena, "--%s is not set", dependencies[i][1]));
        }
    }
    if (!config__has_tls_listener(config, CONFIG_PORT_CLIENT)) {
        warn_of_unused_tls(config, offsetof(struct config, client_tls), "listen-client-urls");
    }
    if (!config__has_tls_listener(config, CONFIG_PORT_PEER)) {
        warn_of_unused_tls(config, offsetof(struct config, peer_tls), "listen-peer-urls");
    }
}

void config__check_plausibility(struct config *config)
{
    for (size_t i = 0; i < config__row_count; i++) {
        check_sign(config, &config__rows[i]);
        check_leftover(config, &config__rows[i]);
    }
    for (size_t i = 0; i < ARRAY_LEN(ranges); i++) {
        check_range(config, &ranges[i]);
    }
    if (config->dead_member_timeout_ns > 0 && config->dead_member_timeout_ns < GO_NS_PER_SEC) {
        config->dead_member_timeout_ns = 0;
        warn_and_fail_check(
            config, config__row("dead-member-timeout"),
            "less than 1s would remove members that only restart, so removal is disabled");
    }
    if (config->compaction_mode == CONFIG_COMPACTION_PERIODIC && config->compaction_retention > 0 &&
        config->compaction_retention < GO_NS_PER_SEC) {
        warn_and_fail_check(config, config__row("auto-compaction-retention"),
                            "it keeps less than 1s of history");
    }
    if (config->metrics[0] != 0 && strcmp(config->metrics, "basic") != 0 &&
        strcmp(config->metrics, "extensive") != 0) {
        warn_and_fail_check(config, config__row("metrics"), "it is neither basic nor extensive");
    }
    for (size_t i = 0; i < config->sandbox_read_paths.count; i++) {
        const char *path = config->sandbox_read_paths.items[i];
        if (path[0] != 0 && !disk_exists(config->priv->in->disk, path)) {
            warn(config, config__row("sandbox-read-paths"),
                 arena_printf(&config->priv->arena, "%s does not exist", path));
        }
    }
    check_combinations(config);
}

bool config__lacks_unit(const struct config_row *row, const struct yaml_node *node)
{
    int64_t ns = 0;
    if (row->kind != CONFIG_KIND_DURATION || !config__node_integer(node, &ns) || ns <= 0) {
        return false;
    }
    /* For a duration that upstream lacks, only whole seconds are plausible. */
    if (row->is_own_duration) {
        return ns % GO_NS_PER_SEC != 0;
    }
    /* A few intervals are plausible below 100 ms, if they are whole milliseconds. */
    bool may_be_short = row->offset == offsetof(struct config, backend_batch_interval_ns) ||
                        row->offset == offsetof(struct config, compaction_sleep_interval_ns) ||
                        row->offset == offsetof(struct config, warning_apply_duration_ns) ||
                        row->offset == offsetof(struct config, warning_unary_request_duration_ns);
    /* The limit of 100 ms catches numbers meant as milliseconds, up to a day: 86400000 ns is 86.4 ms. */
    return ns < 100 * GO_NS_PER_MS && (!may_be_short || ns % GO_NS_PER_MS != 0);
}

/* ---- the settings that caused an error ------------------------------------------------------- */

static bool is_word_byte(char c)
{
    return isalnum((unsigned char)c) || c == '-' || c == '_' || c == '.';
}

/* Returns true if `value` occurs in `error` as a whole word. */
static bool mentions(const char *error, const char *value)
{
    size_t len = strlen(value);
    for (const char *at = error; len > 0 && (at = strstr(at, value)) != NULL; at++) {
        if ((at == error || !is_word_byte(at[-1])) && !is_word_byte(at[len])) {
            return true;
        }
    }
    return false;
}

/* Returns true if `error` mentions a part of `value`: a list item, either side of name=value, or a URL without its
 * scheme. */
static bool mentions_part(const char *error, const char *value, struct arena *arena)
{
    while (*value != 0) {
        size_t len = strcspn(value, ",=");
        const char *part = arena_strndup(arena, value, len);
        const char *address = strstr(part, "://");
        if (mentions(error, address == NULL ? part : address + 3)) {
            return true;
        }
        value += len + (value[len] != 0);
    }
    return false;
}

void config_log_suspects(const struct config *config, const char *error)
{
    const char *names[CONFIG_ROWS_MAX];
    size_t count = 0;
    for (size_t i = 0; i < config__row_count; i++) {
        const struct config_row *row = &config__rows[i];
        if (config->priv->origins[i] != CONFIG_ORIGIN_NONE &&
            !config__is_secret(slice_str(row->name)) &&
            mentions_part(error, config__value_text(config, row), &config->priv->arena)) {
            names[count++] = config__name_as_typed(config, row);
        }
    }
    if (count > 0) {
        struct log log = config_log(config);
        LOG_WARN(&log, "the next error mentions the values of these settings",
                 log_strs("settings", names, count));
    }
}

bool config_has_suspect_settings(const struct config *config)
{
    return config->priv->suspect_setting_count > 0 || config->priv->unknown_keys > 0;
}
