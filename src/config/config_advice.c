/* Suggests corrections for a person at a terminal, after etcd has rejected its command line or failed to start.
 *
 * The input is the text of the error message. config__advise() recognizes the kind of error by that text, and
 * extracts the flag and value from it. A row is one setting's entry in the flag table (config_flags.c). */
#include "config/config_advice.h"

#include "base/edits.h"
#include "base/text/value_advice.h"
#include "config/config_priv.h"
#include "env/posix/posix_log.h"
#include "env/posix/posix_tty.h"

#include <stdio.h>

/* Maps a flag of an early release, of etcdctl or of another server to the flag that replaces it here, or returns
 * NULL. Edit distance would find no match for these names, or a wrong one. */
static const char *renamed_flag(const char *name)
{
    static const struct {
        const char *typed; /* names, separated by spaces */
        const char *meant;
    } flags[] = {
        {"addr", "advertise-client-urls"},
        {"bind-addr bind listen host port client-urls endpoints", "listen-client-urls"},
        {"peer-addr advertise-peer-urls", "initial-advertise-peer-urls"},
        {"peer-bind-addr peer-urls", "listen-peer-urls"},
        {"peers", "initial-cluster"},
        {"cacert ca-cert client-ca-file clientCAfile", "trusted-ca-file"},
        {"peer-ca-file", "peer-trusted-ca-file"},
        {"cert", "cert-file"},
        {"key", "key-file"},
        {"c f conf config", "config-file"},
        {"d data dir", "data-dir"},
        {"verbose", "log-level=debug"},
        {"log-file", "log-outputs"},
    };
    for (size_t i = 0; i < ARRAY_LEN(flags); i++) {
        if (value_is_among(name, flags[i].typed)) {
            return flags[i].meant;
        }
    }
    return NULL;
}

/* Appends "Did you mean ...?" for an unknown flag, if a known one is similar. */
static void advise_unknown_flag(const char *name, struct buf *out)
{
    /* These flags have no row in the table, because they are not settings. */
    static const char *const actions[] = {"config-file", "check-config", "version", "help"};
    static const char experimental[] = "experimental-";
    const char *meant = renamed_flag(name);
    for (size_t i = 0; i < ARRAY_LEN(actions) && meant == NULL; i++) {
        meant = edit_distance(name, actions[i]) <= (strlen(name) + 2) / 4 ? actions[i] : NULL;
    }
    if (meant == NULL) {
        bool is_experimental = strncmp(name, experimental, strlen(experimental)) == 0;
        meant = config__nearest_flag(name + (is_experimental ? strlen(experimental) : 0));
    }
    if (meant != NULL) {
        buf_printf(out, "Did you mean --%s?\n", meant);
    }
}

/* Appends how to write a valid value for the row. `prefix` is "--name=" or "ETCD_NAME=". `value` is the rejected
 * value, or NULL if it is missing. */
static void advise_value(const struct config_row *row, const char *prefix, const char *value,
                         struct buf *out)
{
    enum config_kind kind = row->kind;
    bool is_number =
        kind == CONFIG_KIND_INT || kind == CONFIG_KIND_UINT || kind == CONFIG_KIND_UINT32;
    if (value == NULL) {
        buf_printf(out, "Give %sVALUE: %.*s\n", prefix, (int)strcspn(row->help, "\n"), row->help);
    } else if (kind == CONFIG_KIND_BOOL || kind == CONFIG_KIND_GATE) {
        value_advise_bool(prefix, out);
    } else if (is_number && !row->is_size) {
        value_advise_number(prefix, row->help, value, out);
    } else if (kind == CONFIG_KIND_DURATION) {
        value_advise_duration(prefix, value, out);
    } else if (kind == CONFIG_KIND_URLS) {
        buf_printf(
            out,
            "Give URLs with a scheme and a port, and only commas between them: %shttp://HOST:%d\n",
            prefix, strstr(row->name, "peer") != NULL ? 2380 : 2379);
    } else {
        buf_printf(out, "--%s: %.*s\n", row->name, (int)strcspn(row->help, "\n"), row->help);
    }
}

/* Returns the row of an argument such as "--name" (without "=value"), or NULL if it is no known flag. */
static const struct config_row *row_of_argument(const char *word)
{
    const struct config_row *row = word[0] == '-' ? config__row(word + strspn(word, "-")) : NULL;
    return row != NULL && row->is_file_only ? NULL : row;
}

/* Advises on argv[index], the first argument that is not a flag. */
static void advise_positional_argument(const char *const *argv, size_t index, struct buf *out)
{
    const char *word = argv[index];
    const struct config_row *previous = index > 1 ? row_of_argument(argv[index - 1]) : NULL;
    /* In "--name --data-dir x", --name took "--data-dir" as its value, and left "x" as a positional argument. */
    const struct config_row *flag_without_value =
        index > 2 && previous != NULL ? row_of_argument(argv[index - 2]) : NULL;
    char prefix[EDITS_LEN_MAX];
    if (value_has_odd_dash(word)) {
        buf_append_str(out, VALUE_ODD_DASH_ADVICE);
    } else if (word[0] >= 'A' && word[0] <= 'Z' && strchr(word, '=') != NULL) {
        buf_append_str(out,
                       "That is a variable or a line of a unit file, not a flag. Put it before "
                       "etcd, or remove the backslash that ends the line above it.\n");
    } else if (previous != NULL &&
               value_is_among(word, "true false True False yes no on off 1 0") &&
               (previous->kind == CONFIG_KIND_BOOL || previous->kind == CONFIG_KIND_GATE)) {
        snprintf(prefix, sizeof(prefix), "--%s=", previous->name);
        value_advise_bool(prefix, out);
    } else if (previous != NULL && renamed_flag(previous->name) != NULL) {
        advise_unknown_flag(previous->name,
                            out); /* An ignored flag such as --config takes no value. */
    } else if (flag_without_value != NULL) {
        snprintf(prefix, sizeof(prefix), "--%s=", flag_without_value->name);
        advise_value(flag_without_value, prefix, NULL, out);
    } else if (value_is_among(word, "version help") || config__row(word) != NULL) {
        buf_printf(out, "Did you mean --%s?\n", word);
    } else if (value_is_among(word, "get put del watch txn lease member endpoint snapshot alarm "
                                    "defrag compaction auth user role")) {
        buf_printf(out, "etcd is the server. Did you mean 'etcdctl %s'?\n", word);
    } else if (value_is_among(word, "status health cluster-health")) {
        buf_append_str(out, "etcd is the server. Did you mean 'etcdctl endpoint health'?\n");
    } else if (value_is_among(word, "start run serve server")) {
        buf_printf(out, "Omit '%s': etcd starts without a command.\n", word);
    } else if (strstr(word, ".yml") != NULL || strstr(word, ".yaml") != NULL) {
        buf_append_str(out, "Give a configuration file with --config-file=FILE.\n");
    } else if (value_has_escaped_space(word)) {
        buf_append_str(out, VALUE_ESCAPED_SPACE_ADVICE);
    } else {
        buf_append_str(out, "etcd takes only flags: --name=value, with no space around '=' or "
                            "after a list's commas.\n");
    }
}

/* Advises on an error of the form: invalid value "V" for flag -NAME: ..., or: invalid value "V" for ETCD_NAME: ... */
static void advise_invalid_value(const struct config *config, const char *error, struct buf *out)
{
    char value[64] = "";
    char name[EDITS_LEN_MAX] = "";
    const char *subject = strstr(error, "\" for ");
    if (subject == NULL || (sscanf(subject, "\" for flag %94[^:]", name) != 1 &&
                            sscanf(subject, "\" for %94[^:]", name) != 1)) {
        return;
    }
    const char *quoted = strchr(error, '"') + 1;
    snprintf(value, sizeof(value), "%.*s", (int)strcspn(quoted, "\""), quoted);
    for (size_t i = 0; i < config__flag_count(); i++) {
        const struct config_row *row = &config__rows[i];
        bool is_flag = row == row_of_argument(name);
        if (is_flag || strcmp(name, config__env_name(config, row->name)) == 0) {
            advise_value(row, arena_printf(&config->priv->arena, "%s%s=", is_flag ? "-" : "", name),
                         value, out);
        }
    }
}

/* Returns the remedy for a known startup error, or NULL. */
static const char *startup_remedy(const char *error)
{
    static const struct {
        const char *error;
        const char *remedy;
    } remedies[] = {
        /* clang-format off */
        {"error setting up initial cluster: URL",
         "Each entry of --initial-cluster is NAME=URL, as in m1=http://HOST:2380, with only commas between them."},
        {"couldn't find local name", "Give --name, and the same name to this member's entry in --initial-cluster."},
        {"but missing from",
         "This member's entry in --initial-cluster must equal --initial-advertise-peer-urls: the address at which the "
         "others reach it, not 0.0.0.0."},
        {"address already in use",
         "Another process has that port, often another etcd. Stop it, or choose other ports in --listen-client-urls and "
         "--listen-peer-urls."},
        {"cannot assign requested address",
         "This host lacks that address. Listen on one that it has, or on 0.0.0.0, and only advertise the other."},
        {"has already been bootstrapped",
         "The cluster knows this member, but its data is missing. Correct --data-dir. If the data is lost, remove the "
         "member, add it again, and start it with the settings that 'etcdctl member add' prints."},
        {"error validating peerURLs",
         "--initial-cluster must equal the peer URLs of 'etcdctl member list'. Run 'etcdctl member add' first, and use the "
         "settings that it prints."},
        {"cannot fetch cluster info from peer urls",
         "No member of --initial-cluster responds. Check its URLs and the peer certificates. A new cluster needs "
         "--initial-cluster-state=new."},
        /* clang-format on */
    };
    for (size_t i = 0; i < ARRAY_LEN(remedies); i++) {
        if (strstr(error, remedies[i].error) != NULL) {
            return remedies[i].remedy;
        }
    }
    return NULL;
}

void config_advise_start(const char *error)
{
    const char *remedy = startup_remedy(error);
    if (remedy != NULL && posix_tty_is_watched()) {
        struct buf text = {0};
        buf_printf(&text, "Error: %s\n%s\n", error, remedy);
        posix_log_stderr(NULL, LOG_LEVEL_FATAL, buf_slice(&text));
        buf_fini(&text);
    }
}

void config__advise(const struct config *config, const char *error, struct buf *out)
{
    const struct config_input *in = config->priv->in;
    char name[EDITS_LEN_MAX] = "";
    if (sscanf(error, "flag provided but not defined: -%95s", name) == 1) {
        advise_unknown_flag(name, out);
    } else if (sscanf(error, "flag needs an argument: -%95s", name) == 1 &&
               config__row(name) != NULL) {
        advise_value(config__row(name), arena_printf(&config->priv->arena, "--%s=", name), NULL,
                     out);
    } else if (strncmp(error, "invalid ", strlen("invalid ")) == 0) {
        advise_invalid_value(config, error, out);
    } else if (strstr(error, "error parsing CompactionRetention") != NULL &&
               strcmp(config->auto_compaction_mode, "revision") != 0) {
        value_advise_duration("--auto-compaction-retention=", config->auto_compaction_retention,
                              out);
    } else if (startup_remedy(error) != NULL) {
        buf_printf(out, "%s\n", startup_remedy(error));
    } else if (strstr(error, "expected IP in URL for binding") != NULL) {
        buf_append_str(out, "Listen on an IP address, such as 0.0.0.0. Only advertised URLs may "
                            "have a host name.\n");
    } else if (strstr(error, "is not a valid flag") != NULL && goflag_narg(config->priv->set) > 0) {
        advise_positional_argument(in->argv, (size_t)in->argc - goflag_narg(config->priv->set),
                                   out);
    }
    buf_append_str(out, "Run 'etcd --help' for usage.\n");
}
