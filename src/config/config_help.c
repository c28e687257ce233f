/* Prints the usage and --help from the flag table, in upstream's layout. */
#include "config/config_priv.h"

#define INDENT "    "

void config__usage(struct buf *out)
{
    buf_append_str(
        out, "Usage:\n\n"
             "  etcd [flags]\n"
             "    Run an etcd member.\n\n"
             "  etcd --version\n"
             "    Print the version.\n\n"
             "  etcd -h | --help\n"
             "    Describe every flag.\n\n"
             "  etcd --config-file\n"
             "    Read all settings from a YAML file; other flags and environment variables are "
             "ignored.\n\n"
             "  etcd --check-config [flags]\n"
             "    Validate the configuration file, flags or environment variables, and exit.\n\n"
             "  etcd gateway\n"
             "    Forward TCP connections to a cluster.\n\n"
             "  etcd grpc-proxy\n"
             "    Run a gRPC proxy that coalesces watches.\n\n"
             "Examples:\n\n"
             "  etcd --name=m1 --data-dir=/var/lib/etcd\n"
             "  etcd --check-config --config-file=/etc/etcd/etcd.conf.yml\n"
             "  etcd gateway start --endpoints=10.0.0.1:2379,10.0.0.2:2379\n"
             "  etcd grpc-proxy start --endpoints=10.0.0.1:2379 --listen-addr=127.0.0.1:23790\n\n");
}

/* Appends the help text, with each line indented. */
static void append_help(struct buf *out, const char *help)
{
    buf_append_str(out, INDENT);
    for (; *help != 0; help++) {
        buf_append_byte(out, (uint8_t)*help);
        if (*help == '\n') {
            buf_append_str(out, INDENT);
        }
    }
    buf_append_byte(out, '\n');
}

static const char *displayed_default(const struct config_row *row)
{
    const char *text = row->shown != NULL ? row->shown : row->initial;
    return text == NULL ? "" : text;
}

/* Flags that are not settings, and so have no row in the table and no key in the configuration file. */
static const struct config_flag general[] = {
    {.section = "General",
     .name = "config-file",
     .initial = "",
     .help =
         "YAML configuration file; if given, other flags and environment variables are ignored."},
    {.name = "check-config",
     .initial = "false",
     .help =
         "Validate the configuration and exit. The exit status is 0 if it is valid, otherwise 1.",
     .is_bool = true},
    {.name = "env-file",
     .initial = "",
     .help = "With --check-config: use this systemd environment file, such as /etc/default/etcd, "
             "instead of the environment."},
    {.name = "print-upstream-env",
     .initial = "false",
     .help = "With --check-config: print an environment file with which upstream etcd runs this "
             "member.",
     .is_bool = true},
};

static bool is_deprecated(const struct config_row *row)
{
    return row->successor != NULL || row->kind == CONFIG_KIND_IGNORED ||
           strcmp(row->name, "log-package-levels") == 0;
}

/* Returns the row at `index` in the order of --help: the current flags by section, and then all deprecated ones.
 * *section_out is the heading to print above it, or NULL. */
static const struct config_row *row_at(size_t index, const char **section_out)
{
    /* The first pass counts the current flags, and the second the deprecated ones. */
    for (int deprecated = 0; deprecated < 2; deprecated++) {
        const char *section = deprecated ? "Deprecated aliases, and flags without effect" : NULL;
        for (size_t i = 0; i < config__flag_count(); i++) {
            const struct config_row *row = &config__rows[i];
            section = row->section != NULL && !deprecated ? row->section : section;
            if (is_deprecated(row) != (deprecated == 1)) {
                continue;
            }
            if (index-- == 0) {
                *section_out = section;
                return row;
            }
            section = NULL; /* only the first row of a section gets the heading */
        }
    }
    return NULL;
}

bool config_flag_at(size_t index, struct config_flag *out)
{
    const char *section = NULL;
    if (index < ARRAY_LEN(general)) {
        *out = general[index];
        return true;
    }
    const struct config_row *row = row_at(index - ARRAY_LEN(general), &section);
    if (row == NULL) {
        return false;
    }
    *out = (struct config_flag){
        .section = section,
        .name = row->name,
        .initial = displayed_default(row),
        .help = row->help,
        .is_bool = row->kind == CONFIG_KIND_BOOL || row->kind == CONFIG_KIND_GATE,
        .is_deprecated = is_deprecated(row),
    };
    return true;
}

void config__help(struct buf *out)
{
    struct config_flag flag;
    for (size_t i = 0; config_flag_at(i, &flag); i++) {
        if (flag.section != NULL) {
            buf_printf(out, "\n%s:\n", flag.section);
        }
        buf_printf(out, "  --%s '%s'\n", flag.name, flag.initial);
        append_help(out, flag.help);
        if (strcmp(flag.name, "feature-gates") == 0) {
            config__gates_help(out, INDENT);
        }
    }
    buf_append_str(out, "\n"
                        "Use the unsafe flags with caution: they can break the guarantees of the "
                        "consensus protocol.\n\n");
}
