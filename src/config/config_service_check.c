/* For --check-config --env-file: finds the lines of a systemd environment file that fail to set a setting, or set
 * it to something other than they appear to. A "fault" function returns the explanation for one line, or NULL.
 *
 * A normal start cannot run these checks, because it sees only the variables that systemd made of the file. Other
 * programs may share the file, so their variables are reported only if they affect a setting. Messages quote no
 * value, which may be a secret. */
#include "config/config_priv.h"

#include "base/edits.h"
#include "config/env_file.h"

#include <strings.h>

#define UPPERCASE_NAME_BYTES "ABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_"
#define SEPARATORS " \t\r\n;"

void config__report_line(struct config *config, size_t line, const char *name, const char *reason)
{
    struct config_priv *priv = config->priv;
    priv->suspect_setting_count++;
    LOG_WARN(&priv->early, "faulty line in --env-file", log_str("file", priv->env_file),
             log_u64("line", line), log_str("variable", name), log_str("reason", reason));
}

const struct config_assignment *config__last_assignment(const struct config_assignment *from,
                                                        const char *name)
{
    const struct config_assignment *last = NULL;
    for (; from != NULL; from = from->next) {
        last = strcmp(from->name, name) == 0 ? from : last;
    }
    return last;
}

static bool is_read_by_etcd(const char *name)
{
    return config__is_setting_variable(slice_str(name)) || strcasecmp(name, "HTTP_PROXY") == 0 ||
           strcasecmp(name, "HTTPS_PROXY") == 0 || strcasecmp(name, "NO_PROXY") == 0;
}

/* Returns true if the value contains what was meant as another assignment, as in ETCD_NAME=a ETCD_DATA_DIR=b. That
 * is a setting's NAME= after a separator or, within a variable that etcd reads, any NAME= at the start of a line. */
static bool contains_assignment(const struct config_assignment *assignment)
{
    for (const char *at = assignment->source; (at = strpbrk(at, SEPARATORS)) != NULL; at++) {
        struct slice name = slice_of(at + 1, strspn(at + 1, UPPERCASE_NAME_BYTES));
        const char *rest = at + 1 + name.len;
        /* A line such as M2=http://... is no assignment: it continues a list of members. */
        if (name.len > 0 && *rest == '=' &&
            (config__is_setting_variable(name) ||
             (*at == '\n' && is_read_by_etcd(assignment->name) &&
              strncmp(rest, "=http", 5) != 0))) {
            return true;
        }
    }
    return false;
}

/* Returns true if a list lacks its backslash, so that systemd reads the next member as a variable:
 *
 *   ETCD_INITIAL_CLUSTER=m1=http://a:2380,
 *   m2=http://b:2380 */
static bool is_broken_list(const struct config_assignment *assignment)
{
    const struct config_assignment *next = assignment->next;
    const char *comma = strrchr(assignment->value, ',');
    return comma != NULL && comma[1] == 0 && next != NULL &&
           next->name[strspn(next->name, UPPERCASE_NAME_BYTES)] != 0 &&
           !is_read_by_etcd(next->name) && strstr(next->value, "://") != NULL;
}

/* Returns the variable that an unknown one was probably meant to be, or NULL. */
static const char *meant_variable(const struct config *config, const char *name,
                                  struct arena *arena)
{
    /* Names that are no typos: upstream 3.4 reads the first, and wrapper scripts the others. */
    static const char *const foreign[] = {"ETCD_LOG_OUTPUT", "ETCD_HOME", "ETCD_NODE",
                                          "ETCD_SSL_DIR"};
    for (size_t i = 0; i < ARRAY_LEN(foreign); i++) {
        if (strcmp(name, foreign[i]) == 0) {
            return NULL;
        }
    }
    if (edit_distance(name, CONFIG_ARGUMENTS_VARIABLE) <= 2) {
        return CONFIG_ARGUMENTS_VARIABLE;
    }
    /* Map the names of etcd 3.3 explicitly, because edit distance would suggest the CRL files. */
    if (strcmp(name, "ETCD_CA_FILE") == 0 || strcmp(name, "ETCD_PEER_CA_FILE") == 0) {
        return strstr(name, "PEER") != NULL ? "ETCD_PEER_TRUSTED_CA_FILE" : "ETCD_TRUSTED_CA_FILE";
    }
    /* Find the flag with the smallest edit distance, of at most 2. */
    size_t fewest_edits = 3;
    const char *flag =
        edit_distance(name, "ETCD_CONFIG_FILE") < fewest_edits ? "config-file" : NULL;
    for (size_t i = 0; i < config__flag_count(); i++) {
        const struct config_row *row = &config__rows[i];
        size_t edits = edit_distance(name, arena_printf(arena, "ETCD_%s", row->name));
        /* Allow only one edit for a short flag, because variables of scripts resemble those by chance: ETCD_BIN,
         * ETCD_CERTS. */
        bool allows_two_edits = strlen(row->name) > 5 || strcmp(row->name, "name") == 0;
        if (edits < fewest_edits && row->kind != CONFIG_KIND_IGNORED &&
            (allows_two_edits || edits < 2)) {
            fewest_edits = edits;
            flag = row->name;
        }
    }
    /* Last, accept part of a name if it has several words, like ETCD_QUOTA_BACKEND. One word, like ETCD_ENDPOINTS,
     * is too vague. */
    if (flag == NULL && strncmp(name, "ETCD_", 5) == 0 && strchr(name + 5, '_') != NULL) {
        const char *part = config__flag_name(config, slice_str(name));
        const char *nearest = config__nearest_flag(part);
        flag = nearest != NULL && strstr(nearest, part) != NULL ? nearest : NULL;
    }
    return flag == NULL ? NULL : config__env_name(config, flag);
}

/* Checks a variable that etcd does not read. It is a fault if it has a value, and resembles a setting that the file
 * does not assign. */
static const char *name_fault(const struct config *config,
                              const struct config_assignment *assignment)
{
    struct config_priv *priv = config->priv;
    struct arena arena;
    arena_init(&arena);
    const char *meant = meant_variable(config, assignment->name, &arena);
    arena_fini(&arena);
    if (meant == NULL || assignment->value[0] == 0 ||
        config__last_assignment(priv->assignments, meant) != NULL) {
        return NULL;
    }
    return arena_printf(&priv->arena, "etcd ignores this name; did you mean %s?", meant);
}

/* Checks the value of a variable that etcd reads. */
static const char *value_fault(const struct config *config,
                               const struct config_assignment *assignment)
{
    const struct config_row *row = config__variable_row(slice_str(assignment->name));
    if (assignment->pitfalls & ENV_FILE_COMMENT) {
        return "systemd keeps the comment in the value; move it to its own line";
    }
    if ((assignment->pitfalls & ENV_FILE_BROKEN_CONTINUATION) || is_broken_list(assignment)) {
        return "systemd does not continue the value; end the line with a backslash, without a "
               "space or carriage return after it";
    }
    if (row != NULL && config__is_secret(slice_str(row->name))) {
        return NULL; /* A password may contain any character. */
    }
    if (assignment->pitfalls & ENV_FILE_EXPANSION) {
        return "systemd expands no variable, command, ~ or %H here; write the result, or use "
               "single quotes for literal text";
    }
    /* JSON and DAEMON_ARGS have quotes of their own. */
    if ((assignment->pitfalls & ENV_FILE_INNER_QUOTE) && row != NULL &&
        assignment->value[0] != '{') {
        return "systemd keeps a quote that does not begin the value; quote the whole value";
    }
    const char *odd_characters =
        row == NULL ? NULL : config__describe_odd_characters(assignment->value);
    return odd_characters == NULL
               ? NULL
               : arena_printf(&config->priv->arena, "the value has %s", odd_characters);
}

static const char *assignment_fault(const struct config *config,
                                    const struct config_assignment *assignment)
{
    if (assignment->pitfalls & ENV_FILE_OPEN_QUOTE) {
        return "a quote is not closed, so the value includes the rest of the file";
    }
    if (contains_assignment(assignment)) {
        return "the value includes another assignment; close its quote, remove its final "
               "backslash, or start a new line";
    }
    return is_read_by_etcd(assignment->name) ? value_fault(config, assignment)
                                             : name_fault(config, assignment);
}

void config__check_assignments(struct config *config)
{
    struct config_priv *priv = config->priv;
    for (const struct config_assignment *at = priv->assignments; at != NULL; at = at->next) {
        const struct config_assignment *last = config__last_assignment(at, at->name);
        const char *fault = assignment_fault(config, at);
        if (fault != NULL) {
            config__report_line(config, at->line, at->name, fault);
        } else if (strcmp(last->value, at->value) != 0 && is_read_by_etcd(at->name)) {
            /* Appending a line is a usual way to change a setting, so this fails no check. */
            LOG_WARN(&priv->early, "a later line of the environment file overrides a setting",
                     log_str("file", priv->env_file), log_u64("line", at->line),
                     log_str("variable", at->name), log_u64("repeated-at-line", last->line));
        }
    }
}

void config__check_ignored_assignments(struct config *config)
{
    for (const struct config_assignment *at = config->priv->assignments; at != NULL;
         at = at->next) {
        const struct config_row *row = config__variable_row(slice_str(at->name));
        /* Report the last assignment of a setting that the configuration file omits, if its value is not the
         * effective one. */
        if (row != NULL && at->value[0] != 0 && config__last_assignment(at, at->name) == at &&
            !config__given(config, row->name) &&
            strcmp(at->value, config__value_text(config, row)) != 0) {
            config__report_line(config, at->line, at->name,
                                "variables are ignored because a configuration file is used; move "
                                "the setting there");
        }
    }
}
