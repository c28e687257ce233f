/* --check-config for a service: reads its environment file. */
#include "config/config_priv.h"

#include "config/env_file.h"

#define ENV_FILE_MAX ((size_t)1 << 20)
#define PACKAGED_FILE "/etc/default/etcd"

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
    return err == ERR_OK ? ERR_OK
                         : err_wrap(why, ERR_INVALID, "invalid " CONFIG_ARGUMENTS_VARIABLE);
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
    const char *arguments = config__getenv(config, CONFIG_ARGUMENTS_VARIABLE);
    return arguments == NULL ? ERR_OK : parse_arguments(priv, arguments, why);
}
