/* Internals of the configuration: the flag table and the loading steps.
 *
 * One row describes each flag: its kind, where its value lives, its default, its key in the file, what replaced it,
 * and its help. Flags, environment, file, help and tests all walk the same table, so a flag cannot exist for one and
 * be unknown to another.
 *
 *   flags -> environment -> migrate old names -> gates -> validate (opens the log)
 *   file  ------------------^
 *
 * A deprecated alias ("experimental-...") keeps its value in a second `struct config`, at the offset of the flag
 * that replaced it, until config__migrate() copies it over. */
#ifndef CONFIG_CONFIG_PRIV_H
#define CONFIG_CONFIG_PRIV_H

#include "base/text/goflag.h"
#include "codec/yaml.h"
#include "config/cert_auth.h"
#include "config/config.h"
#include "logging/logging.h"

enum config_kind {
    CONFIG_KIND_BOOL,
    CONFIG_KIND_INT,      /* int64_t */
    CONFIG_KIND_UINT,     /* uint64_t */
    CONFIG_KIND_UINT32,   /* uint64_t of 32 bits */
    CONFIG_KIND_DURATION, /* int64_t nanoseconds */
    CONFIG_KIND_STRING,   /* const char * */
    CONFIG_KIND_URLS,     /* struct url_list; "" changes nothing */
    CONFIG_KIND_CORS,     /* struct config_strings: origins or "*" */
    CONFIG_KIND_SET,      /* struct config_strings: sorted, each once */
    CONFIG_KIND_WORDS,    /* struct config_strings: as given */
    CONFIG_KIND_STATE,    /* const char *: new, existing */
    CONFIG_KIND_FALLBACK, /* const char *: exit, proxy */
    CONFIG_KIND_V2,       /* const char *: v2store phases */
    CONFIG_KIND_GATES,    /* config_gates.c */
    CONFIG_KIND_GATE,     /* bool: the deprecated flag of one gate */
    CONFIG_KIND_IGNORED,  /* accepts any value, and logs that it is ignored */
};

/* What a first start does if --config-file overrides the flag or variable with another value. */
enum config_guard {
    CONFIG_GUARD_NONE,
    /* The setting protects data or access, but upstream starts anyway, so only --check-config fails (see also
     * cert_auth.h). */
    CONFIG_GUARD_CHECK,
    /* The setting protects data or access, and upstream lacks it, so the start fails too. */
    CONFIG_GUARD_START,
};

struct config_row {
    const char *section; /* the help section that begins here, or NULL */
    const char *name;
    enum config_kind kind;
    size_t offset;         /* in struct config; in priv->old if `successor` is set */
    const char *initial;   /* the default, as a flag's value; NULL: zero, "" or nothing */
    const char *shown;     /* the default as the help shows it; NULL: `initial` */
    const char *help;      /* sentences; a newline begins an indented line */
    const char *key;       /* "map.key" in the file; NULL: the name; "": not settable there */
    const char *successor; /* the flag that replaces this deprecated alias, or NULL */
    const char *warning;   /* logged when it is given; NULL: none */
    enum config_gate gate; /* CONFIG_KIND_GATE */
    enum config_guard guard;
    bool
        is_own_duration; /* CONFIG_KIND_DURATION: not upstream's flag, so base/text/duration.h parses it */
    bool is_size;        /* CONFIG_KIND_UINT: not upstream's flag, so base/text/size.h parses it */
    bool is_file_only; /* it has no flag or variable; these rows are the last in the table */
};

extern const struct config_row config__rows[];
extern const size_t config__row_count;
/* Returns the number of leading rows that have a flag. */
size_t config__flag_count(void);

/* Another key of the file for the setting of a row. The row's own key takes precedence. */
struct config_alias {
    const char *key;
    const char *row_name;
    bool is_one_item; /* the value is a single item of the row's list, and may contain commas */
};

extern const struct config_alias config__aliases[];
extern const size_t config__alias_count;

#define CONFIG_EXTENSIONS_SECTION "Extensions (not in upstream etcd)"
#define CONFIG_ARGUMENTS_VARIABLE "DAEMON_ARGS"
#define CONFIG_ROWS_MAX 256
#define CONFIG_DEFAULT_NAME "default"
#define CONFIG_DEFAULT_PEER_URL "http://localhost:2380"
#define CONFIG_DEFAULT_CLIENT_URL "http://localhost:2379"
#define CONFIG_DEFAULT_CLUSTER "default=http://localhost:2380"
#define CONFIG_ELECTION_MS_MAX 50000
#define CONFIG_PEER_TIMEOUT_MIN_NS ((int64_t)5000000000)
#define CONFIG_LIST_MAX 4096 /* parts of a comma list that is not URLs */

/* The state of a gate or group, as set by --feature-gates. */
enum config_gate_state {
    CONFIG_GATE_UNSET,
    CONFIG_GATE_OFF,
    CONFIG_GATE_ON,
};
#define CONFIG_GATE_NAMES_MAX (CONFIG_GATE_COUNT + 2) /* with AllAlpha and AllBeta */

/* Where a setting came from, so that error messages can name it as it was typed. */
enum config_origin {
    CONFIG_ORIGIN_NONE, /* the default */
    CONFIG_ORIGIN_FLAG,
    CONFIG_ORIGIN_VARIABLE,
    CONFIG_ORIGIN_FILE,
};

struct config_binding {
    const struct config_row *row;
    struct config *config;
};

/* One NAME=value of the --env-file. */
struct config_assignment {
    const struct config_assignment *next;
    const char *name;
    const char *value;
    const char *source; /* as written in the file */
    size_t line;
    unsigned pitfalls; /* enum env_file_pitfall */
};

struct config_priv {
    struct config_paths {
        const char *data_dir; /* The others were derived from this one. */
        const char *member_dir;
        const char *wal_dir;
        const char *snap_dir;
        const char *backend;
    } paths;
    struct arena arena;
    const struct config_input *in; /* during config_load() only */
    const char *git_sha;
    struct config old;      /* values of the deprecated aliases */
    struct config defaults; /* as config__set_defaults() left them */
    enum config_origin origins[CONFIG_ROWS_MAX];
    struct config_binding bindings[CONFIG_ROWS_MAX];
    struct goflag flags[CONFIG_ROWS_MAX];
    struct goflag_set *set;
    bool wants_version;
    bool prints_upstream;
    const char *given_values[CONFIG_ROWS_MAX]; /* see config__record_given(); NULL: not given */
    const char *gates_typed;        /* all values of --feature-gates, with commas; NULL: none */
    const char *const *environment; /* borrowed from `in` */
    const char *env_file;           /* NULL: none */
    const struct config_assignment *assignments; /* of that file, in order */
    const struct yaml_node *file;  /* the parsed configuration file; NULL: it could not be read */
    size_t unknown_keys;           /* in the configuration file */
    uint32_t second_document_line; /* of the file; 0: it has one document */
    /* The number of other settings that were logged as ineffective or implausible. They fail --check-config. */
    size_t suspect_setting_count;
    /* The guarded settings that the file overrides or misspells, for config_check_first_start(); NULL: none. */
    const char *overridden;
    /* A flag, variable or key that requires certificates, but sets nothing; NULL: none. */
    const char *ignored_cert_auth[CONFIG_PORT_COUNT];
    const char *cert_auth_faults[CONFIG_PORT_COUNT]; /* each with its remedy; NULL: none */
    enum config_gate_state gates[CONFIG_GATE_NAMES_MAX];
    const char *gates_given; /* the text of feature-gates in the configuration file */
    struct log early;        /* before the configured logger: JSON on standard error */
    struct log_core *early_core;
    struct logging *logging;  /* NULL until the log is open */
    const char *default_host; /* the address advertised for 0.0.0.0, or NULL */
};

/* ---- rows and values (config_value.c) -------------------------------------------------------- */

/* Returns the row with this name, or NULL. */
const struct config_row *config__row(const char *name);
size_t config__row_index(const struct config_row *row);
/* Returns true if a flag, a variable or the file has set the setting with this name. */
bool config__given(const struct config *config, const char *name);
/* The setting as the user typed it: "--cert-file", "ETCD_CERT_FILE" or, in the file,
 * "client-transport-security.cert-file"; under its deprecated alias if that was used. */
const char *config__name_as_typed(const struct config *config, const struct config_row *row);
/* The row's key in the file; "" when it has none. */
const char *config__key(const struct config_row *row);

/* Where the row's value lives. */
void *config__mutable_value(struct config *config, const struct config_row *row);
const void *config__value(const struct config *config, const struct config_row *row);

/* Sets every value to its default. */
void config__set_defaults(struct config *config);

/* Sets a value from the text of a flag or variable. The error message does not name the setting. */
FALLIBLE config__set_text(struct config *config, const struct config_row *row, const char *value,
                          struct errbuf *why);

/* Sets a value from a node of the file; null changes nothing. Type errors have the messages of Go's encoding/json.
 * ERR_CANCELED: a URL list is invalid, and `why` holds the whole line to print on standard error. */
FALLIBLE config__set_node(struct config *config, const struct config_row *row,
                          const struct yaml_node *node, struct errbuf *why);

/* Returns false for the forms that only etcd.c reads, such as a quoted number or a list of URLs. */
bool config__is_upstream_syntax(const struct config_row *row, const struct yaml_node *node);

/* Returns --cors without the schemes that upstream rejects, or NULL if no origin is left. */
const char *config__upstream_origins(const struct config *config);

/* Returns false unless the node is a whole number. */
bool config__node_integer(const struct yaml_node *node, int64_t *out);
/* Returns true if the value is not the default. It is false for the row of a deprecated alias. */
bool config__is_non_default(const struct config *config, const struct config_row *row);

/* What encoding/json calls the node's kind: "string", "array". */
const char *config__kind_name(const struct yaml_node *node);

/* Formats the value as a flag would take it. The configuration owns the result. */
const char *config__value_text(const struct config *config, const struct config_row *row);
/* Like config__value_text(), but allocates in `arena`. */
const char *config__value_text_in(const struct config *config, const struct config_row *row,
                                  struct arena *arena);

/* Splits `text` at commas and trims the items. With `sorted`, also sorts them and removes duplicates. */
FALLIBLE config__split(struct arena *arena, struct slice text, bool sorted,
                       struct config_strings *out, struct errbuf *why);

/* Returns `text` in Go's quotes, for error messages. The configuration owns the result. */
const char *config__quote(const struct config *config, const char *text);

/* Formats a duration as Go does. The configuration owns the result. */
const char *config__duration(const struct config *config, int64_t ns);

/* ---- unknown names (config_keys.c) ----------------------------------------------------------- */

/* Returns the flag that the unknown `name` was probably meant to be, or NULL. */
const char *config__nearest_flag(const char *name);
/* Describes unintended characters that an environment file or a word processor left in a value: surrounding quotes, a
 * carriage return, or typographic characters. Returns NULL if there are none. */
const char *config__describe_odd_characters(const char *value);
/* Warns about keys without effect, suggesting the nearest valid key, and about typographic characters in values.
 * Returns the number of unknown keys. */
size_t config__warn_of_keys(const struct config *config, const struct yaml_node *root);

/* ---- mistakes on a terminal (config_advice.c) ------------------------------------------------ */

/* Appends the likely correction for an error in the flags or variables, and the pointer to --help. */
void config__advise(const struct config *config, const char *error, struct buf *out);

/* ---- implausible values (config_slips.c) ----------------------------------------------------- */

/* Warns about each implausible value, and disables a --dead-member-timeout that is too short. */
void config__check_plausibility(struct config *config);
/* Returns true if the row is a duration, and the node a number that is implausible as nanoseconds. */
bool config__lacks_unit(const struct config_row *row, const struct yaml_node *node);

/* ---- leftovers of templates (config_leftovers.c) --------------------------------------------- */

/* Names what the row's value has that is probably not meant to be part of it, or returns NULL. */
const char *config__describe_leftover(const struct config *config, const struct config_row *row);

/* ---- certificate authentication (cert_auth.c) ------------------------------------------------ */

/* Reports a flag or variable that the configuration file replaces. `name` is borrowed. */
void config__note_overridden_cert_auth(struct config *config, const struct config_row *row,
                                       const char *name, const char *value);
/* Reports a key of the file that sets nothing. `path` is borrowed. */
void config__note_ignored_key(const struct config *config, const char *path,
                              const struct yaml_node *value);
/* Discards the settings that auto-TLS overrides, and warns of each port that is open by mistake. */
void config__resolve_cert_auth(struct config *config);
/* Returns true if a listener of the port has TLS, or will have it when --join has chosen its URL. */
bool config__has_tls_listener(struct config *config, enum config_port port);

/* ---- faults of the --env-file (config_service_check.c) --------------------------------------- */

/* Logs a fault, which fails the check. `name` is "" for a line without a variable. */
void config__report_line(struct config *config, size_t line, const char *name, const char *reason);
/* Returns the assignment that takes effect, or NULL. */
const struct config_assignment *config__last_assignment(const struct config_assignment *from,
                                                        const char *name);
/* Reports misspelled names and misleading values. */
void config__check_assignments(struct config *config);
/* Reports the settings that the loaded configuration file lacks. */
void config__check_ignored_assignments(struct config *config);

/* ---- gates (config_gates.c) ------------------------------------------------------------------ */

/* Applies a list such as "A=true,B=false". Fails with ERR_INVALID and upstream's error message. */
FALLIBLE config__gates_set(struct config *config, struct slice text, struct errbuf *why);
/* Applies the deprecated flags, and computes the effective value of every gate. ERR_INVALID: a gate is set both by
 * its deprecated flag and by --feature-gates. */
FALLIBLE config__gates_finish(struct config *config, struct errbuf *why);
/* Appends the list of gates for --help. */
void config__gates_help(struct buf *out, const char *indent);

/* ---- steps ----------------------------------------------------------------------------------- */

/* Print to the standard output and standard error of config_input. */
void config__print_out(const struct config *config, struct slice text);
void config__print_err(const struct config *config, struct slice text);

void config__usage(struct buf *out); /* the short usage, printed after a flag error */
void config__help(struct buf *out);  /* every flag */

/* The value of an environment variable, or NULL; an empty one counts as none. */
const char *config__getenv(const struct config *config, const char *name);
/* Returns "ETCD_SOME_FLAG" for "some-flag". The configuration owns the result. */
const char *config__env_name(const struct config *config, const char *flag);
/* The inverse, for a name that begins with ETCD_. */
const char *config__flag_name(const struct config *config, struct slice variable);
/* Returns the row that the variable sets, or NULL. */
const struct config_row *config__variable_row(struct slice name);
/* Returns true for the variable of a row, ETCD_CONFIG_FILE and DAEMON_ARGS. */
bool config__is_setting_variable(struct slice name);
/* Replaces the environment with --env-file, and adds the flags in its DAEMON_ARGS. */
FALLIBLE config__read_env_file(struct config *config, struct errbuf *why);
/* ERR_CANCELED: a conflict, already logged as fatal. */
FALLIBLE config__from_env(struct config *config, struct errbuf *why);
/* ERR_CANCELED: the error has already been printed on standard error. */
FALLIBLE config__from_file(struct config *config, const char *path, struct errbuf *why);
/* Returns the value under the row's own key in the configuration file, or NULL. */
const struct yaml_node *config__file_node(const struct config *config,
                                          const struct config_row *row);
/* Saves the values for --print-upstream-env, before later steps replace them with derived ones. */
void config__record_given(struct config *config);
/* Copies the values of deprecated aliases to the settings that replaced them. */
void config__migrate(struct config *config);
/* Makes the checks of upstream's embed.Config.Validate(), and opens the log. */
FALLIBLE config__validate(struct config *config, struct errbuf *why);
/* Returns true if the process may become a v2 proxy, which needs no --advertise-client-urls. */
bool config__may_be_proxy(const struct config *config);
/* Derives the default hosts and initial cluster, the data directory and the compaction retention. */
FALLIBLE config__derive(struct config *config, struct errbuf *why);

/* Returns the address of the default route's interface, in `arena`, or NULL with the reason in `why`. */
const char *config__default_host(struct disk *disk, struct arena *arena, struct errbuf *why);
/* Returns true if the value of this flag is a secret. */
bool config__is_secret(struct slice flag);
/* Returns true if the pair is a merge key whose maps have this key. */
bool config__merges_key(const struct yaml_pair *pair, const char *key);
/* Sets config->redacted_args. */
void config__redact_args(struct config *config);
/* The host's name, in `arena`, or NULL. */
const char *config__host_name(struct disk *disk, struct arena *arena);

/* Makes config_check_first_start() fail with an error that names this flag, variable or key. */
void config__fail_first_start(const struct config *config, const char *name);

#endif
