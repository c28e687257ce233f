/* --check-config for a service: reads its environment file, and prints one for upstream etcd. */
#include "config/config_priv.h"

#include "config/env_file.h"
#include "config/settings.h"

#define ENV_FILE_MAX ((size_t)1 << 20)
#define PACKAGED_FILE "/etc/default/etcd"
#define ARGUMENTS_VARIABLE "DAEMON_ARGS"

/* ---- --env-file ------------------------------------------------------------------------------ */

/* The last assignment of a name wins. `variables` has room for another one and the final NULL. */
static void assign(const char **variables, const char *assignment)
{
    size_t len = strcspn(assignment, "=") + 1;
    while (*variables != NULL && strncmp(*variables, assignment, len) != 0) {
        variables++;
    }
    *variables = assignment;
}

static size_t line_number(struct slice file, struct slice rest)
{
    size_t number = 1;
    for (size_t i = 0; i < file.len - rest.len; i++) {
        number += file.data[i] == '\n';
    }
    return number;
}

static FALLIBLE read_variables(struct config_priv *priv, struct slice file, struct errbuf *why)
{
    struct slice rest = file;
    struct buf assignment = {0};
    enum err err = ERR_OK;
    /* An assignment has at least two bytes. */
    priv->service_variables =
        (const char **)arena_zalloc(&priv->arena, (file.len / 2 + 3) * sizeof(char *));
    /* The packaged unit sets these two, as Debian's does. */
    if (strcmp(priv->env_file, PACKAGED_FILE) == 0) {
        const char *host = config__host_name(priv->in->disk, &priv->arena);
        assign(priv->service_variables,
               arena_printf(&priv->arena, "ETCD_NAME=%s", host == NULL ? "" : host));
        assign(priv->service_variables, "ETCD_DATA_DIR=/var/lib/etcd/default");
    }
    while ((err = env_file_next(&rest, &assignment)) == ERR_OK) {
        assign(priv->service_variables, arena_printf(&priv->arena, "%s", buf_cstr(&assignment)));
    }
    buf_fini(&assignment);
    return err == ERR_EOF
               ? ERR_OK
               : errf(why, err, "line %zu of %s is not NAME=VALUE, so systemd ignores it",
                      line_number(file, rest), priv->env_file);
}

/* systemd splits the value at whitespace outside quotes, and removes the quotes. */
static FALLIBLE parse_arguments(struct config_priv *priv, const char *text, struct errbuf *why)
{
    const char **words = (const char **)arena_zalloc(&priv->arena, strlen(text) * sizeof(char *));
    char *out = arena_zalloc(&priv->arena, strlen(text) + 1);
    int count = 0;
    for (text += strspn(text, " \t\r\n"); *text != 0; text += strspn(text, " \t\r\n")) {
        words[count++] = out;
        for (char quote = 0; *text != 0 && (quote != 0 || strchr(" \t\r\n", *text) == NULL);
             text++) {
            if (*text == quote) {
                quote = 0;
            } else if (quote == 0 && (*text == '"' || *text == '\'')) {
                quote = *text;
            } else {
                text += *text == '\\' && text[1] != 0;
                *out++ = *text;
            }
        }
        out++;
    }
    enum err err = goflag_parse(priv->set, count, words, why);
    return err == ERR_OK ? ERR_OK : err_wrap(why, ERR_INVALID, "invalid " ARGUMENTS_VARIABLE);
}

FALLIBLE config__read_service(struct config *config, struct errbuf *why)
{
    struct config_priv *priv = config->priv;
    struct buf file = {0};
    if (!config->is_check && (priv->env_file != NULL || priv->prints_upstream)) {
        return errf(why, ERR_INVALID, "--env-file and --print-upstream-env need --check-config");
    }
    if (priv->env_file == NULL) {
        return ERR_OK;
    }
    enum err err = disk_read_file(priv->in->disk, priv->env_file, ENV_FILE_MAX, &file, why);
    err = err == ERR_OK ? read_variables(priv, buf_slice(&file), why) : err;
    buf_fini(&file);
    if (err != ERR_OK) {
        return err_wrap(why, err, "cannot use --env-file");
    }
    struct config_input *input = arena_dup(&priv->arena, priv->in, sizeof(*input));
    input->environ = priv->service_variables;
    priv->in = input;
    const char *arguments = config__getenv(config, ARGUMENTS_VARIABLE);
    return arguments == NULL ? ERR_OK : parse_arguments(priv, arguments, why);
}

/* ---- --print-upstream-env -------------------------------------------------------------------- */

bool config_prints_upstream(const struct config *config)
{
    return config->priv->prints_upstream;
}

/* Upstream etcd would derive other values for these. */
static bool is_derived(const struct config_row *row)
{
    static const char *const names[] = {"name",
                                        "data-dir",
                                        "listen-peer-urls",
                                        "listen-client-urls",
                                        "initial-advertise-peer-urls",
                                        "advertise-client-urls"};
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        if (strcmp(row->name, names[i]) == 0) {
            return true;
        }
    }
    return false;
}

static void print_row(const struct config *config, const struct config_row *row, bool is_extension,
                      struct buf *out)
{
    const char *name = config__env_name(config, row->name);
    bool is_given = config->priv->origins[config__row_index(row)] != CONFIG_ORIGIN_NONE;
    if (strcmp(row->name, "initial-cluster-state") == 0 && config->join.count > 0) {
        /* Without --join, a lost disk would bootstrap a second cluster. */
        buf_printf(out, "%s=existing\n", name);
    } else if (is_given && (is_extension || strcmp(row->name, "force-new-cluster") == 0)) {
        struct log log = config_log(config);
        LOG_WARN(&log, "leaving a setting out of those for upstream etcd",
                 log_str("setting", config__typed(config, row)));
        buf_printf(out, "# Left out: %s\n", config__typed(config, row));
    } else if (is_given || is_derived(row)) {
        env_file_print(arena_printf(&config->priv->arena, "%s=%s", name, config__show(config, row)),
                       out);
    }
}

FALLIBLE config_print_upstream(const struct config *config, struct buf *out, struct errbuf *why)
{
    bool is_extension = false;
    for (size_t i = 0; i < config__row_count; i++) {
        const struct config_row *row = &config__rows[i];
        if (row->section != NULL) {
            is_extension = strcmp(row->section, CONFIG_EXTENSIONS_SECTION) == 0;
        }
        if (!row->is_file_only) {
            print_row(config, row, is_extension, out);
        } else if (config__differs(config, row)) {
            return errf(why, ERR_UNSUPPORTED,
                        "%s has no environment variable; keep using %s with upstream etcd, and "
                        "make sure that it names this member's URLs",
                        config__typed(config, row), config->config_file);
        }
    }
    for (const char **at = config->priv->service_variables; at != NULL && *at != NULL; at++) {
        struct slice assignment = slice_str(*at);
        if ((!slice_starts(assignment, SLICE("ETCD_")) &&
             !slice_starts(assignment, SLICE(ARGUMENTS_VARIABLE "="))) ||
            slice_starts(assignment, SLICE("ETCD_UNSUPPORTED_ARCH="))) {
            env_file_print(*at, out);
        }
    }
    return ERR_OK;
}
