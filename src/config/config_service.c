/* --check-config --env-file: loads the settings that a systemd service would start with.
 *
 *   1. Parse the environment file into priv->assignments.
 *   2. Replace the process's environment with them, for the rest of the loading.
 *   3. Report misleading lines (config_service_check.c).
 *   4. Parse the variable DAEMON_ARGS (CONFIG_ARGUMENTS_VARIABLE) as further flags. */
#include "config/config_priv.h"

#include "base/text/utf8.h"
#include "config/env_file.h"

#define ENV_FILE_MAX ((size_t)1 << 20)

/* Adds "NAME=value" to the NULL-terminated `variables`, replacing an earlier value of NAME. The array is zeroed,
 * and has room for it. */
static void set_variable(const char **variables, const char *assignment)
{
    size_t len = strcspn(assignment, "=") + 1;
    while (*variables != NULL && strncmp(*variables, assignment, len) != 0) {
        variables++;
    }
    *variables = assignment;
}

static size_t count_newlines(const uint8_t *from, const uint8_t *to)
{
    size_t count = 0;
    for (; from != to; from++) {
        count += *from == '\n';
    }
    return count;
}

/* Reports the line and returns an error. Unlike a mere report, the error also prevents --print-upstream-env,
 * because the service's settings are unknown. */
static FALLIBLE reject_line(struct config *config, size_t line, const char *reason,
                            struct errbuf *why)
{
    config__report_line(config, line, "", reason);
    return errf(why, ERR_INVALID, "correct line %zu of %s", line, config->priv->env_file);
}

static struct config_assignment *assignment_new(struct arena *arena, const char *text,
                                                struct env_file_line line, size_t line_number)
{
    size_t name_len = strcspn(text, "=");
    struct config_assignment assignment = {
        .name = arena_strndup(arena, text, name_len),
        .value = arena_printf(arena, "%s", text + name_len + 1),
        .source = arena_strndup(arena, (const char *)line.source.data, line.source.len),
        .line = line_number,
        .pitfalls = line.pitfalls,
    };
    return arena_dup(arena, &assignment, sizeof(assignment));
}

/* Step 1. Reports and skips a line that is no assignment. Fails if systemd may discard the file or an assignment. */
static FALLIBLE read_assignments(struct config *config, struct slice file, struct buf *scratch,
                                 struct errbuf *why)
{
    const struct config_assignment **tail = &config->priv->assignments;
    const uint8_t *counted_until = file.data; /* `line_number` is the line of this byte */
    const uint8_t *nul = file.len == 0 ? NULL : memchr(file.data, 0, file.len);
    struct env_file_line line;
    size_t line_number = 1;
    if (nul != NULL) {
        return reject_line(config, 1 + count_newlines(file.data, nul),
                           "systemd cannot read a file with a NUL byte", why);
    }
    for (enum err err = ERR_OK; (err = env_file_next(&file, &line, scratch)) != ERR_EOF;) {
        line_number += count_newlines(counted_until, line.source.data);
        counted_until = line.source.data;
        if (!utf8_valid(line.source)) {
            return reject_line(config, line_number,
                               "the line is not UTF-8, so systemd discards the whole file", why);
        }
        if (line.pitfalls & ENV_FILE_CONTINUED_COMMENT) {
            return reject_line(config, line_number,
                               "the comment above ends in a backslash, so systemd before version "
                               "254 ignores this line",
                               why);
        }
        if (err != ERR_OK) {
            config__report_line(config, line_number, "",
                                "the line is not NAME=VALUE, so systemd ignores it");
            continue;
        }
        struct config_assignment *added =
            assignment_new(&config->priv->arena, buf_cstr(scratch), line, line_number);
        *tail = added;
        tail = &added->next;
    }
    return ERR_OK;
}

/* Step 2: returns the service's environment as a NULL-terminated array. */
static const char **service_environment(struct config_priv *priv)
{
    size_t count = 3; /* the two variables of the systemd unit, and the final NULL */
    for (const struct config_assignment *assignment = priv->assignments; assignment != NULL;
         assignment = assignment->next) {
        count++;
    }
    const char **variables = (const char **)arena_zalloc(&priv->arena, count * sizeof(char *));
    /* The packaged systemd unit sets the name and the data directory, as Debian's does. The file may override them. */
    if (strcmp(priv->env_file, CONFIG_PACKAGED_ENV_FILE) == 0) {
        const char *host = config__host_name(priv->in->disk, &priv->arena);
        set_variable(variables,
                     arena_printf(&priv->arena, "ETCD_NAME=%s", host == NULL ? "" : host));
        set_variable(variables, "ETCD_DATA_DIR=/var/lib/etcd/default");
    }
    for (const struct config_assignment *assignment = priv->assignments; assignment != NULL;
         assignment = assignment->next) {
        set_variable(variables,
                     arena_printf(&priv->arena, "%s=%s", assignment->name, assignment->value));
    }
    return variables;
}

/* Step 4. Splits the value as systemd does, at white space outside quotes, and removes quotes and backslashes. */
static FALLIBLE parse_arguments(struct config *config, const struct config_assignment *arguments,
                                struct errbuf *why)
{
    struct config_priv *priv = config->priv;
    const char *text = arguments->value;
    const char **words = (const char **)arena_zalloc(&priv->arena, strlen(text) * sizeof(char *));
    char *out = arena_zalloc(&priv->arena, strlen(text) + 1);
    int count = 0;
    char quote = 0;
    for (text += strspn(text, " \t\r\n"); *text != 0; text += strspn(text, " \t\r\n")) {
        words[count++] = out;
        for (; *text != 0 && (quote != 0 || strchr(" \t\r\n", *text) == NULL); text++) {
            if (*text == quote) {
                quote = 0;
            } else if (quote == 0 && (*text == '"' || *text == '\'')) {
                quote = *text;
            } else {
                text += *text == '\\' && text[1] != 0; /* skip an escaping backslash */
                *out++ = *text;
            }
        }
        out++;
    }
    if (quote != 0) {
        config__report_line(config, arguments->line, arguments->name,
                            "a quote is not closed, so an argument includes those after it");
    }
    enum err err = goflag_parse(priv->set, count, words, why);
    return err == ERR_OK ? ERR_OK
                         : err_wrap(why, ERR_INVALID, "invalid " CONFIG_ARGUMENTS_VARIABLE);
}

FALLIBLE config__read_env_file(struct config *config, struct errbuf *why)
{
    struct config_priv *priv = config->priv;
    struct buf file = {0};
    struct buf scratch = {0};
    if (!config->is_check && (priv->env_file != NULL || priv->prints_upstream)) {
        return errf(why, ERR_INVALID, "--env-file and --print-upstream-env need --check-config");
    }
    if (priv->env_file == NULL) {
        return ERR_OK;
    }
    enum err err = disk_read_file(priv->in->disk, priv->env_file, ENV_FILE_MAX, &file, why);
    err = err == ERR_OK ? read_assignments(config, buf_slice(&file), &scratch, why) : err;
    buf_fini(&scratch);
    buf_fini(&file);
    if (err != ERR_OK) {
        return err_wrap(why, err, "cannot use --env-file");
    }
    struct config_input *input = arena_dup(&priv->arena, priv->in, sizeof(*input));
    input->environ = service_environment(priv);
    priv->in = input;
    config__check_assignments(config);
    const struct config_assignment *arguments =
        config__last_assignment(priv->assignments, CONFIG_ARGUMENTS_VARIABLE);
    return arguments == NULL || arguments->value[0] == 0 ? ERR_OK
                                                         : parse_arguments(config, arguments, why);
}
