/* Reads the ETCD_SOME_FLAG environment variables, for the flags that are not on the command line. */
#include "config/config_priv.h"

#include "base/text/redact.h"

#include <stdlib.h>

#define PREFIX "ETCD_"

static char to_variable_char(char letter)
{
    if (letter == '-') {
        return '_';
    }
    return (char)(letter >= 'a' && letter <= 'z' ? letter - 'a' + 'A' : letter);
}

const char *config__env_name(const struct config *config, const char *flag)
{
    char *name = arena_printf(&config->priv->arena, PREFIX "%s", flag);
    for (char *at = name; *at != 0; at++) {
        *at = to_variable_char(*at);
    }
    return name;
}

const char *config__flag_name(const struct config *config, struct slice variable)
{
    struct slice rest = slice_skip(variable, strlen(PREFIX));
    char *flag = arena_strndup(&config->priv->arena, (const char *)rest.data, rest.len);
    for (char *at = flag; *at != 0; at++) {
        *at = *at == '_' ? '-' : (char)(*at >= 'A' && *at <= 'Z' ? *at - 'A' + 'a' : *at);
    }
    return flag;
}

static bool is_variable_of(struct slice name, const char *flag)
{
    bool is_same = slice_starts(name, SLICE(PREFIX)) && name.len == strlen(PREFIX) + strlen(flag);
    for (size_t i = 0; is_same && flag[i] != 0; i++) {
        is_same = (char)name.data[strlen(PREFIX) + i] == to_variable_char(flag[i]);
    }
    return is_same;
}

const struct config_row *config__variable_row(struct slice name)
{
    for (size_t i = 0; i < config__flag_count(); i++) {
        if (is_variable_of(name, config__rows[i].name)) {
            return &config__rows[i];
        }
    }
    return NULL;
}

bool config__is_setting_variable(struct slice name)
{
    return config__variable_row(name) != NULL || is_variable_of(name, "config-file") ||
           slice_eq_str(name, CONFIG_ARGUMENTS_VARIABLE);
}

const char *config__getenv(const struct config *config, const char *name)
{
    const char *const *environ = config->priv->in->environ;
    size_t len = strlen(name);
    for (size_t i = 0; environ != NULL && environ[i] != NULL; i++) {
        if (strncmp(environ[i], name, len) == 0 && environ[i][len] == '=') {
            const char *value = environ[i] + len + 1;
            return value[0] == 0 ? NULL : value;
        }
    }
    return NULL;
}

/* Orders flags by name, as Go visits them. The order determines the log lines, and which error is reported. */
static int by_name(const void *a, const void *b)
{
    const struct config_row *const *left = a;
    const struct config_row *const *right = b;
    return strcmp((*left)->name, (*right)->name);
}

/* The environment variable of one flag. */
struct variable {
    const char *name;
    bool is_used;     /* it is set, and supplied the value */
    bool is_shadowed; /* the flag is on the command line, so the variable is not read */
};

/* Sets the row's setting from its environment variable, unless the flag was given. Fills in *variable. */
static enum err set_from_variable(struct config *config, const struct config_row *row,
                                  struct variable *variable, struct errbuf *why)
{
    struct config_priv *priv = config->priv;
    size_t index = config__row_index(row);
    variable->name = config__env_name(config, row->name);
    variable->is_shadowed = priv->origins[index] != CONFIG_ORIGIN_NONE;
    const char *value = config__getenv(config, variable->name);
    if (variable->is_shadowed || value == NULL) {
        return ERR_OK;
    }
    variable->is_used = true;
    const char *odd_characters = config__describe_odd_characters(value);
    if (odd_characters != NULL) {
        LOG_WARN(&priv->early,
                 "an environment variable contains unexpected characters; they are not stripped, "
                 "so check its value",
                 log_str("variable-name", variable->name), log_str("part", odd_characters));
    }
    if (config__set_text(config, row, value, why) != ERR_OK) {
        return err_wrap(why, ERR_INVALID, "invalid value %s for %s", config__quote(config, value),
                        variable->name);
    }
    priv->origins[index] = CONFIG_ORIGIN_VARIABLE;
    LOG_INFO(&priv->early, "recognized and used environment variable",
             log_str("variable-name", variable->name),
             log_str("variable-value", config__is_secret(slice_str(row->name)) ? REDACTED : value));
    return ERR_OK;
}

static const struct variable *find_variable(const struct variable *variables, size_t count,
                                            struct slice name)
{
    for (size_t i = 0; i < count; i++) {
        if (slice_eq_str(name, variables[i].name)) {
            return &variables[i];
        }
    }
    return NULL;
}

/* Warns about an ETCD_ variable that matches no flag. Compatibility: upstream's log line includes the value too. */
static void warn_of_unknown(const struct config *config, const char *text, struct slice name)
{
    struct arena *arena = &config->priv->arena;
    const char *copy = arena_strndup(arena, (const char *)name.data, name.len);
    const char *shown =
        redact_name_is_secret(copy) ? arena_printf(arena, "%s=" REDACTED, copy) : text;
    const char *nearest = config__nearest_flag(config__flag_name(config, name));
    if (nearest == NULL) {
        LOG_WARN(&config->priv->early, "unrecognized environment variable",
                 log_str("environment-variable", shown));
    } else {
        LOG_WARN(&config->priv->early, "unrecognized environment variable",
                 log_str("environment-variable", shown),
                 log_str("nearest", config__env_name(config, nearest)));
    }
}

/* Checks the whole environment. A variable whose flag is also given is fatal; an unknown ETCD_ variable gets a
 * warning. */
static enum err check_environment(const struct config *config, const struct variable *variables,
                                  size_t count)
{
    const struct config_priv *priv = config->priv;
    const char *const *environ = priv->in->environ;
    for (size_t i = 0; environ != NULL && environ[i] != NULL; i++) {
        const char *text = environ[i];
        struct slice name;
        slice_split(slice_str(text), '=', &name);
        if (name.len == strlen(text)) {
            LOG_WARN(&priv->early, "found invalid environment variable",
                     log_str("environment-variable", text));
        }
        const struct variable *variable = find_variable(variables, count, name);
        if (slice_eq_str(name, PREFIX "VERSION") || (variable != NULL && variable->is_used)) {
            continue;
        }
        if (variable != NULL && variable->is_shadowed) {
            LOG_FATAL(&priv->early,
                      "conflicting environment variable is shadowed by corresponding command-line "
                      "flag (either unset environment variable or disable flag))",
                      log_slice("environment-variable", name));
            return ERR_CANCELED;
        }
        if (strncmp(text, PREFIX, strlen(PREFIX)) == 0) {
            warn_of_unknown(config, text, name);
        }
    }
    return ERR_OK;
}

FALLIBLE config__from_env(struct config *config, struct errbuf *why)
{
    struct config_priv *priv = config->priv;
    const struct config_row *rows[CONFIG_ROWS_MAX];
    size_t count = config__flag_count();
    struct variable *variables = arena_zalloc(&priv->arena, count * sizeof(*variables));
    const char *version = config__getenv(config, PREFIX "VERSION");
    enum err failed = ERR_OK;
    if (version != NULL) {
        LOG_WARN(&priv->early, "cannot set special environment variable",
                 log_str("key", PREFIX "VERSION"), log_str("value", version));
    }
    for (size_t i = 0; i < count; i++) {
        rows[i] = &config__rows[i];
    }
    qsort(rows, count, sizeof(rows[0]), by_name);
    for (size_t i = 0; i < count; i++) {
        if (set_from_variable(config, rows[i], &variables[i], why) != ERR_OK) {
            failed = ERR_INVALID; /* upstream continues, and reports the last error */
        }
    }
    TRY(check_environment(config, variables, count));
    return failed;
}
