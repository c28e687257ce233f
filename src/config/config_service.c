/* --check-config for a service: reads its environment file. */
#include "config/config_priv.h"

#include "base/text/utf8.h"
#include "config/env_file.h"

#define ENV_FILE_MAX ((size_t)1 << 20)

/* The last assignment of a name wins. `variables` has room for another one and the final NULL. */
static void assign(const char **variables, const char *assignment)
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

/* Such a line also prevents --print-upstream-env, because the service's settings are unknown. */
static FALLIBLE reject_line(struct config *config, size_t line, const char *reason,
                            struct errbuf *why)
{
    config__report_line(config, line, "", reason);
    return errf(why, ERR_INVALID, "correct line %zu of %s", line, config->priv->env_file);
}

static struct config_assignment *assignment_new(struct arena *arena, const char *text,
                                                struct env_file_line line, size_t number)
{
    size_t name_len = strcspn(text, "=");
    struct config_assignment assignment = {
        .name = arena_strndup(arena, text, name_len),
        .value = arena_printf(arena, "%s", text + name_len + 1),
        .source = arena_strndup(arena, (const char *)line.source.data, line.source.len),
        .line = number,
        .pitfalls = line.pitfalls,
    };
    return arena_dup(arena, &assignment, sizeof(assignment));
}

static FALLIBLE read_assignments(struct config *config, struct slice file, struct buf *scratch,
                                 struct errbuf *why)
{
    const struct config_assignment **tail = &config->priv->assignments;
    const uint8_t *counted = file.data;
    const uint8_t *nul = file.len == 0 ? NULL : memchr(file.data, 0, file.len);
    struct env_file_line line;
    size_t number = 1;
    if (nul != NULL) {
        return reject_line(config, 1 + count_newlines(file.data, nul),
                           "systemd cannot read a file with a NUL byte", why);
    }
    for (enum err err = ERR_OK; (err = env_file_next(&file, &line, scratch)) != ERR_EOF;) {
        number += count_newlines(counted, line.source.data);
        counted = line.source.data;
        if (!utf8_valid(line.source)) {
            return reject_line(config, number,
                               "the line is not UTF-8, so systemd discards the whole file", why);
        }
        if (line.pitfalls & ENV_FILE_CONTINUED_COMMENT) {
            return reject_line(config, number,
                               "the comment above ends in a backslash, so systemd before version "
                               "254 ignores this line",
                               why);
        }
        if (err != ERR_OK) {
            config__report_line(config, number, "",
                                "the line is not NAME=VALUE, so systemd ignores it");
            continue;
        }
        struct config_assignment *added =
            assignment_new(&config->priv->arena, buf_cstr(scratch), line, number);
        *tail = added;
        tail = &added->next;
    }
    return ERR_OK;
}

static const char **service_environment(struct config_priv *priv)
{
    size_t count = 3; /* the two variables of the unit, and the final NULL */
    for (const struct config_assignment *at = priv->assignments; at != NULL; at = at->next) {
        count++;
    }
    const char **variables = (const char **)arena_zalloc(&priv->arena, count * sizeof(char *));
    /* The packaged unit sets these two, as Debian's does. */
    if (strcmp(priv->env_file, CONFIG_PACKAGED_ENV_FILE) == 0) {
        const char *host = config__host_name(priv->in->disk, &priv->arena);
        assign(variables, arena_printf(&priv->arena, "ETCD_NAME=%s", host == NULL ? "" : host));
        assign(variables, "ETCD_DATA_DIR=/var/lib/etcd/default");
    }
    for (const struct config_assignment *at = priv->assignments; at != NULL; at = at->next) {
        assign(variables, arena_printf(&priv->arena, "%s=%s", at->name, at->value));
    }
    return variables;
}

/* systemd splits the value at whitespace outside quotes, and removes the quotes. */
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
                text += *text == '\\' && text[1] != 0;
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

FALLIBLE config__read_service(struct config *config, struct errbuf *why)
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
