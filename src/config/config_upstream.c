/* --print-upstream-env: an environment file with which upstream etcd runs this member.
 *
 * The release of upstream is unknown, and releases differ in their names and defaults. So settings keep the form in
 * which they were given. That includes a configuration file, because variables are not equivalent to it: some keys have
 * no variable, 3.6 ignores keys whose variables it rejects, and 3.4 and 3.5 have other defaults for a file. Only a file
 * that depends on etcd.c is converted to variables. */
#include "config/config_priv.h"

#include "config/env_file.h"
#include "config/settings.h"

bool config_prints_upstream(const struct config *config)
{
    return config->priv->prints_upstream;
}

static bool is_named(const struct config_row *row, const char *name)
{
    return strcmp(row->name, name) == 0;
}

/* Upstream etcd would derive other values for these. */
static bool is_derived(const struct config_row *row)
{
    return is_named(row, "name") || is_named(row, "data-dir") ||
           is_named(row, "listen-peer-urls") || is_named(row, "listen-client-urls") ||
           is_named(row, "initial-advertise-peer-urls") || is_named(row, "advertise-client-urls");
}

static bool is_extension(const struct config_row *row)
{
    while (row->section == NULL) {
        row--;
    }
    return strcmp(row->section, CONFIG_EXTENSIONS_SECTION) == 0;
}

void config__record_given(struct config *config)
{
    struct config_priv *priv = config->priv;
    priv->environment = priv->in->environ;
    for (size_t i = 0; priv->prints_upstream && i < config__row_count; i++) {
        const struct config_row *row = &config__rows[i];
        const struct yaml_node *node = config__file_node(config, row);
        /* A key without a value stands for the default of upstream's release, which may not be ours. */
        bool is_null =
            node != NULL && node->kind == YAML_KIND_NULL && !config__differs(config, row);
        if (priv->origins[i] != CONFIG_ORIGIN_NONE && !is_null) {
            priv->given_values[i] =
                row->kind == CONFIG_KIND_GATES ? priv->gates_typed : config__show(config, row);
        }
    }
}

/* Returns true for a name or URL that comes from the host, as it does even after --join is removed. */
static bool is_detected(const struct config *config, const struct config_row *row)
{
    const char *given = config->priv->given_values[config__row_index(row)];
    return is_derived(row) && !is_named(row, "data-dir") &&
           strcmp(config__show(config, row), given != NULL ? given : row->initial) != 0;
}

/* Returns the setting because of which upstream cannot use the configuration file, or NULL. */
static const char *file_obstacle(const struct config *config)
{
    const char *retention = config->auto_compaction_retention;
    if (config->join.count > 0) {
        return "join";
    }
    if (config->force_new_cluster) {
        return "force-new-cluster";
    }
    /* In a file, the mode has no default before 3.6, and a retention with a unit then stops the start. */
    if (!config__given(config, "auto-compaction-mode") &&
        retention[strspn(retention, "0123456789")] != 0) {
        return "auto-compaction-retention";
    }
    for (size_t i = 0; i < config__row_count; i++) {
        const struct config_row *row = &config__rows[i];
        const struct yaml_node *node = config__file_node(config, row);
        if (is_detected(config, row) ||
            (node != NULL && !is_extension(row) && !config__is_upstream_syntax(row, node))) {
            return config__key(row);
        }
    }
    return NULL;
}

static bool needs_file(const struct config *config, const struct config_row *row)
{
    const struct config_strings *list =
        row->kind == CONFIG_KIND_WORDS ? config__value(config, row) : NULL;
    for (size_t i = 0; list != NULL && i < list->count; i++) {
        if (strchr(list->items[i], ',') != NULL) {
            return true;
        }
    }
    return row->is_file_only && config__differs(config, row);
}

/* Returns NULL if the row needs no variable. */
static const char *variable_value(const struct config *config, const struct config_row *row)
{
    const char *given = config->priv->given_values[config__row_index(row)];
    if (is_named(row, "initial-cluster-state") && config->join.count > 0) {
        return "existing"; /* Without --join, a lost disk would bootstrap a second cluster. */
    }
    /* Upstream does not remove the spaces between the options of a token. */
    if (is_derived(row) || (given != NULL && is_named(row, "auth-token"))) {
        return config__show(config, row);
    }
    if (given == NULL || given[0] == 0 || row->is_file_only) {
        return NULL;
    }
    if (row->kind == CONFIG_KIND_CORS) {
        return config__upstream_origins(config);
    }
    /* These values are the defaults before 3.6, and errors since. */
    bool is_obsolete = (row->kind == CONFIG_KIND_FALLBACK && strcmp(given, "proxy") == 0) ||
                       (row->kind == CONFIG_KIND_V2 && strcmp(given, "not-yet") == 0);
    return is_obsolete ? NULL : given;
}

static void print_variable(const struct config *config, const char *flag, const char *value,
                           struct buf *out)
{
    if (value != NULL) {
        env_file_print(
            arena_printf(&config->priv->arena, "%s=%s", config__env_name(config, flag), value),
            out);
    }
}

/* Variables that mean nothing to etcd.c may matter to upstream, as GOGC and ETCD_LOG_OUTPUT do. */
static void print_other_variables(const struct config *config, struct buf *out)
{
    const struct config_priv *priv = config->priv;
    for (const char *const *at = priv->environment; at != NULL && *at != NULL; at++) {
        struct slice name;
        slice_split(slice_str(*at), '=', &name);
        if ((*at)[name.len] == '=' && !config__is_setting_variable(name) &&
            (priv->env_file != NULL || slice_starts(name, SLICE("ETCD_")))) {
            env_file_print(*at, out);
        }
    }
}

FALLIBLE config_print_upstream(const struct config *config, struct buf *out, struct errbuf *why)
{
    struct log log = config_log(config);
    const char *obstacle = config->priv->file != NULL ? file_obstacle(config) : NULL;
    bool keeps_file = config->priv->file != NULL && obstacle == NULL;
    if (obstacle != NULL) {
        buf_printf(out, "# These variables replace the configuration file, because of: %s\n",
                   obstacle);
    }
    print_variable(config, "config-file", keeps_file ? config->config_file : NULL, out);
    for (size_t i = 0; i < config__row_count; i++) {
        const struct config_row *row = &config__rows[i];
        if (config->priv->given_values[i] != NULL &&
            (is_extension(row) ||
             (is_named(row, "force-new-cluster") && config->force_new_cluster))) {
            LOG_WARN(&log, "leaving a setting out of those for upstream etcd",
                     log_str("setting", config__typed(config, row)));
            buf_printf(out, "# Left out: %s\n", config__typed(config, row));
        } else if (obstacle != NULL && needs_file(config, row)) {
            return errf(why, ERR_UNSUPPORTED,
                        "no environment variable can express %s, and upstream etcd cannot use %s "
                        "because of %s; "
                        "write that file in upstream's syntax, with this member's name and URLs",
                        config__typed(config, row), config->config_file, obstacle);
        } else if (!keeps_file) {
            print_variable(config, row->name, variable_value(config, row), out);
        }
    }
    print_other_variables(config, out);
    return ERR_OK;
}
