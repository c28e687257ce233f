/* --print-upstream-env: prints an environment file with which upstream etcd runs this member, for a rollback.
 *
 * The upstream release is unknown, and releases differ in their names and defaults, so only settings that were
 * given are printed, under the names that were used, plus the member's name, data directory and URLs. Extensions
 * (settings that upstream lacks) are left out.
 *
 *   source of the settings                       output
 *   flags and variables                          one variable per setting
 *   a configuration file that upstream can use   ETCD_CONFIG_FILE
 *   any other file                               one variable per setting, or an error if a setting needs a file
 *
 * A file is kept where possible, because variables are not equivalent to it: some keys have no variable, 3.6
 * ignores keys whose variables it rejects, and 3.4 and 3.5 have other defaults for a file. */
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

/* Returns true for the name, the data directory and the URLs. Their effective values are printed even if they were
 * not given, because upstream would derive other values. */
static bool is_member_identity(const struct config_row *row)
{
    return is_named(row, "name") || is_named(row, "data-dir") ||
           is_named(row, "listen-peer-urls") || is_named(row, "listen-client-urls") ||
           is_named(row, "initial-advertise-peer-urls") || is_named(row, "advertise-client-urls");
}

/* Returns true if upstream lacks the setting. Only the first row of each section of the flag table names the
 * section. */
static bool is_extension(const struct config_row *row)
{
    while (row->section == NULL) {
        row--;
    }
    return strcmp(row->section, CONFIG_EXTENSIONS_SECTION) == 0;
}

/* Saves the text of each given setting in priv->given_values, before later steps replace values with derived ones.
 * For --feature-gates, that is the text as it was typed. */
void config__record_given(struct config *config)
{
    struct config_priv *priv = config->priv;
    priv->environment = priv->in->environ;
    for (size_t i = 0; priv->prints_upstream && i < config__row_count; i++) {
        const struct config_row *row = &config__rows[i];
        const struct yaml_node *node = config__file_node(config, row);
        /* Treat a YAML key without a value as not given. It stands for the default of upstream's release, which may
         * differ from ours. */
        bool is_null =
            node != NULL && node->kind == YAML_KIND_NULL && !config__is_non_default(config, row);
        if (priv->origins[i] != CONFIG_ORIGIN_NONE && !is_null) {
            priv->given_values[i] = row->kind == CONFIG_KIND_GATES
                                        ? priv->gates_typed
                                        : config__value_text(config, row);
        }
    }
}

/* Returns true if the effective name or URL differs from the given value, or from the default if none was given.
 * etcd.c has then derived it from the host's name or address, which upstream would not do in the same way. */
static bool is_derived_from_host(const struct config *config, const struct config_row *row)
{
    const char *given = config->priv->given_values[config__row_index(row)];
    return is_member_identity(row) && !is_named(row, "data-dir") &&
           strcmp(config__value_text(config, row), given != NULL ? given : row->initial) != 0;
}

/* Returns the first setting that keeps upstream from using the configuration file as it is, or NULL. That is --join,
 * which upstream lacks; --force-new-cluster, which is left out; a retention that needs a mode; a name or URL that was
 * derived from the host; or a value in a syntax that only etcd.c accepts. */
static const char *find_incompatible_setting(const struct config *config)
{
    const char *retention = config->auto_compaction_retention;
    if (config->join.count > 0) {
        return "join";
    }
    if (config->force_new_cluster) {
        return "force-new-cluster";
    }
    /* Before 3.6, a file has no default compaction mode, so upstream fails to start on a retention with a unit. */
    if (!config__given(config, "auto-compaction-mode") &&
        retention[strspn(retention, "0123456789")] != 0) {
        return "auto-compaction-retention";
    }
    for (size_t i = 0; i < config__row_count; i++) {
        const struct config_row *row = &config__rows[i];
        const struct yaml_node *node = config__file_node(config, row);
        if (is_derived_from_host(config, row) ||
            (node != NULL && !is_extension(row) && !config__is_upstream_syntax(row, node))) {
            return config__key(row);
        }
    }
    return NULL;
}

/* Returns true if no variable can express the value: a list item contains a comma, or the setting has no flag. */
static bool needs_file(const struct config *config, const struct config_row *row)
{
    const struct config_strings *list =
        row->kind == CONFIG_KIND_WORDS ? config__value(config, row) : NULL;
    for (size_t i = 0; list != NULL && i < list->count; i++) {
        if (strchr(list->items[i], ',') != NULL) {
            return true;
        }
    }
    return row->is_file_only && config__is_non_default(config, row);
}

/* Returns the value to print for the row's variable, or NULL to print none. */
static const char *variable_value(const struct config *config, const struct config_row *row)
{
    const char *given = config->priv->given_values[config__row_index(row)];
    if (is_named(row, "initial-cluster-state") && config->join.count > 0) {
        return "existing"; /* Without --join, a lost disk would bootstrap a second cluster. */
    }
    /* Print the effective value. For --auth-token that is the one without spaces, which upstream does not remove. */
    if (is_member_identity(row) || (given != NULL && is_named(row, "auth-token"))) {
        return config__value_text(config, row);
    }
    if (given == NULL || given[0] == 0 || row->is_file_only) {
        return NULL;
    }
    if (row->kind == CONFIG_KIND_CORS) {
        return config__upstream_origins(config);
    }
    /* Omit the values that are the defaults before 3.6, and errors since. */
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

/* Copies the variables that are not settings of etcd.c, because upstream may read them, like GOGC and
 * ETCD_LOG_OUTPUT. Without --env-file, only ETCD_ variables are copied. */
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
    const char *incompatible =
        config->priv->file != NULL ? find_incompatible_setting(config) : NULL;
    bool keeps_file = config->priv->file != NULL && incompatible == NULL;
    if (incompatible != NULL) {
        buf_printf(out, "# These variables replace the configuration file, because of: %s\n",
                   incompatible);
    }
    print_variable(config, "config-file", keeps_file ? config->config_file : NULL, out);
    /* For each setting, the first case that applies:
     *  - It is a given extension, or an enabled --force-new-cluster: note that it is left out.
     *  - The file must be replaced, but no variable can express the setting: fail.
     *  - No file is kept: print the setting's variable, if it has a value to print. */
    for (size_t i = 0; i < config__row_count; i++) {
        const struct config_row *row = &config__rows[i];
        if (config->priv->given_values[i] != NULL &&
            (is_extension(row) ||
             (is_named(row, "force-new-cluster") && config->force_new_cluster))) {
            LOG_WARN(&log, "leaving a setting out of those for upstream etcd",
                     log_str("setting", config__name_as_typed(config, row)));
            buf_printf(out, "# Left out: %s\n", config__name_as_typed(config, row));
        } else if (incompatible != NULL && needs_file(config, row)) {
            return errf(why, ERR_UNSUPPORTED,
                        "no environment variable can express %s, and upstream etcd cannot use %s "
                        "because of %s; "
                        "write that file in upstream's syntax, with this member's name and URLs",
                        config__name_as_typed(config, row), config->config_file, incompatible);
        } else if (!keeps_file) {
            print_variable(config, row->name, variable_value(config, row), out);
        }
    }
    print_other_variables(config, out);
    return ERR_OK;
}
