/* Loads the configuration from the command line, the environment or a file. The steps are in upstream etcd's order,
 * because that determines what is printed and logged, and which of two errors is reported:
 *
 *   1. Parse the command line; --help and --version exit here.
 *   2. Read either the environment variables or the configuration file, and validate. This opens the log.
 *   3. Copy the deprecated aliases to the settings that replaced them.
 *   4. Derive settings from others (config_derive.c).
 *   5. Warn about ineffective or implausible settings. With --check-config, most of these warnings are fatal.
 *
 * A row is one setting's entry in the flag table (config_flags.c). A configuration file overrides all flags and
 * variables. A setting is "guarded" if it protects data or access (enum config_guard): if the file overrides it,
 * config_check_first_start() can refuse to start a member that has no data yet. */
#include "config/config_priv.h"

#include "base/text/redact.h"

#include "base/text/gotext.h"
#include "env/posix/posix_log.h"
#include "env/posix/posix_tty.h"

#include <stdio.h>

#define WARNING_UNARY_DEFAULT_NS (300 * GO_NS_PER_MS)

#if defined(__x86_64__)
#define ARCH "amd64"
#elif defined(__aarch64__)
#define ARCH "arm64"
#elif defined(__powerpc64__) && defined(__LITTLE_ENDIAN__)
#define ARCH "ppc64le"
#elif defined(__s390x__)
#define ARCH "s390x"
#elif defined(__i386__)
#define ARCH "386"
#elif defined(__arm__)
#define ARCH "arm"
#elif defined(__riscv)
#define ARCH "riscv64"
#else
#define ARCH "unknown"
#endif

const char *config_git_sha(const struct config *config)
{
    return config->priv->git_sha;
}

const char *config_os(void)
{
    return "linux";
}

const char *config_arch(void)
{
    return ARCH;
}

struct log config_log(const struct config *config)
{
    const struct config_priv *priv = config->priv;
    return priv->logging == NULL ? priv->early : log_handle(logging_core(priv->logging), NULL);
}

FALLIBLE config_start_log_threads(struct config *config, struct errbuf *why)
{
    return logging_start_threads(config->priv->logging, why);
}

const struct logging_options *config_logging_options(const struct config *config)
{
    return logging_options(config->priv->logging);
}

void config__print_out(const struct config *config, struct slice text)
{
    const struct log_sink *sink = &config->priv->in->standard_out;
    sink->fn(sink->ctx, LOG_LEVEL_INFO, text);
}

void config__print_err(const struct config *config, struct slice text)
{
    const struct log_sink *sink = &config->priv->in->standard_error;
    struct buf redacted = {0};
    redact_urls(text, &redacted);
    sink->fn(sink->ctx, LOG_LEVEL_ERROR, buf_slice(&redacted));
    buf_fini(&redacted);
}

/* ---- life cycle ------------------------------------------------------------------------------ */

/* The goflag callback for GOFLAG_FUNC flags: parses `value` into the setting of the flag's row. */
static enum err set_from_flag(const struct goflag *flag, const char *value, struct errbuf *why)
{
    const struct config_binding *binding = flag->target;
    return config__set_text(binding->config, binding->row, value, why);
}

/* Maps a row to its goflag kind. Kinds that goflag cannot parse become GOFLAG_FUNC, and go through set_from_flag(). */
static enum goflag_kind flag_kind(const struct config_row *row)
{
    switch (row->kind) {
    case CONFIG_KIND_BOOL:
    case CONFIG_KIND_GATE:
        return GOFLAG_BOOL;
    case CONFIG_KIND_INT:
        return GOFLAG_INT;
    case CONFIG_KIND_UINT:
        return row->is_size ? GOFLAG_SIZE : GOFLAG_UINT;
    case CONFIG_KIND_UINT32:
        return GOFLAG_UINT32;
    case CONFIG_KIND_DURATION:
        return row->is_own_duration ? GOFLAG_OWN_DURATION : GOFLAG_DURATION;
    case CONFIG_KIND_STRING:
        return GOFLAG_STRING;
    case CONFIG_KIND_URLS:
    case CONFIG_KIND_CORS:
    case CONFIG_KIND_SET:
    case CONFIG_KIND_WORDS:
    case CONFIG_KIND_STATE:
    case CONFIG_KIND_FALLBACK:
    case CONFIG_KIND_V2:
    case CONFIG_KIND_GATES:
    case CONFIG_KIND_IGNORED:
        return GOFLAG_FUNC;
    }
    UNREACHABLE();
}

/* Builds the command-line parser, priv->set, from the flag table and the five flags that are not settings. */
static void bind_flags(struct config *config)
{
    struct config_priv *priv = config->priv;
    for (size_t i = 0; i < config__row_count; i++) {
        const struct config_row *row = &config__rows[i];
        struct goflag *flag = &priv->flags[i];
        priv->bindings[i] = (struct config_binding){.row = row, .config = config};
        flag->name = row->name;
        flag->kind = flag_kind(row);
        flag->target = config__mutable_value(config, row);
        if (flag->kind == GOFLAG_FUNC) {
            flag->fn = set_from_flag;
            flag->target = &priv->bindings[i];
            flag->is_bool_func = row->kind == CONFIG_KIND_IGNORED;
        }
    }
    size_t count = config__flag_count();
    struct goflag *flags = arena_alloc(&priv->arena, (count + 5) * sizeof(*flags));
    memcpy(flags, priv->flags, count * sizeof(*flags));
    flags[count++] = (struct goflag){
        .name = "config-file", .kind = GOFLAG_STRING, .target = &config->config_file};
    flags[count++] =
        (struct goflag){.name = "check-config", .kind = GOFLAG_BOOL, .target = &config->is_check};
    flags[count++] =
        (struct goflag){.name = "version", .kind = GOFLAG_BOOL, .target = &priv->wants_version};
    flags[count++] =
        (struct goflag){.name = "env-file", .kind = GOFLAG_STRING, .target = &priv->env_file};
    flags[count++] = (struct goflag){
        .name = "print-upstream-env", .kind = GOFLAG_BOOL, .target = &priv->prints_upstream};
    priv->set = goflag_new(flags, count);
}

static struct config *config_new(const struct config_input *in)
{
    struct config *config = NEW(struct config);
    struct config_priv *priv = NEW(struct config_priv);
    struct log_options early = {
        .level = LOG_LEVEL_INFO,
        .local_time = in->local_time,
        .clock = in->clock,
        .clock_ctx = in->clock_ctx,
        .sinks = {in->standard_error},
        .sink_count = 1,
    };
    config->priv = priv;
    config->config_file = "";
    config->gates_text = "";
    priv->in = in;
    priv->git_sha = in->git_sha != NULL ? in->git_sha : "Not provided";
    arena_init(&priv->arena);
    priv->early_core = log_core_new(&early);
    priv->early = log_handle(priv->early_core, NULL);
    config__redact_args(config);
    bind_flags(config);
    config__set_defaults(config);
    memset(priv->gates, 0, sizeof(priv->gates));
    return config;
}

void config_free(struct config **config)
{
    if (*config == NULL) {
        return;
    }
    struct config_priv *priv = (*config)->priv;
    goflag_free(&priv->set);
    logging_close(&priv->logging);
    log_core_free(&priv->early_core);
    arena_fini(&priv->arena);
    mem_free(priv);
    mem_free(*config);
    *config = NULL;
}

/* ---- version, usage and architecture check --------------------------------------------------- */

static void print_version(const struct config *config)
{
    struct buf text = {0};
    buf_printf(&text,
               "etcd Version: " CONFIG_ETCD_VERSION "\n"
               "Git SHA: %s\n"
               "Go Version: none\n"
               "Go OS/Arch: %s/%s\n"
               "etcd.c Version: " CONFIG_OWN_VERSION "\n",
               config_git_sha(config), config_os(), config_arch());
    config__print_out(config, buf_slice(&text));
    buf_fini(&text);
}

/* If the error is about an unknown flag, returns the flag that was probably meant. Otherwise returns NULL. */
static const char *nearest_flag(const char *error)
{
    static const char unknown[] = "flag provided but not defined: -";
    size_t len = sizeof(unknown) - 1;
    return strncmp(error, unknown, len) == 0 ? config__nearest_flag(error + len) : NULL;
}

/* Returns true if the error is about the value of a flag that takes a duration. */
static bool is_about_duration(const char *error)
{
    char name[64] = "";
    const char *flag = strstr(error, "\" for flag -");
    return flag != NULL && sscanf(flag, "\" for flag -%63[^:]", name) == 1 &&
           config__row(name) != NULL && config__row(name)->kind == CONFIG_KIND_DURATION;
}

static bool is_on_terminal(const struct config *config)
{
    return config->priv->in->standard_error.fn == posix_log_stderr && posix_tty_is_watched();
}

/* Prints the flag error, if any, with a hint and the usage. On a terminal, an error gets advice instead of the
 * usage, which would scroll it off the screen. */
static void print_usage(const struct config *config, const char *error)
{
    struct buf text = {0};
    bool shows_advice = error != NULL && is_on_terminal(config);
    if (error != NULL) {
        const char *nearest = nearest_flag(error);
        /* A syntax error quotes the whole argument, whose value may be a secret: "---join-password=…". */
        bool is_syntax = slice_starts(slice_str(error), SLICE("bad flag syntax: --"));
        buf_append(&text, error, is_syntax ? strcspn(error, "=") : strlen(error));
        buf_append_byte(&text, '\n');
        if (shows_advice) {
            config__advise(config, error, &text);
        } else if (nearest != NULL) {
            buf_printf(&text, "Did you mean --%s?\n", nearest);
        } else if (is_about_duration(error)) {
            buf_append_str(&text, "A duration requires a unit, such as 100ms or 5m.\n");
        }
    }
    if (!shows_advice) {
        config__usage(&text);
    }
    config__print_err(config, buf_slice(&text));
    buf_fini(&text);
}

static void print_help(const struct config *config)
{
    struct buf text = {0};
    print_usage(config, NULL);
    config__help(&text);
    config__print_out(config, buf_slice(&text));
    buf_fini(&text);
}

static bool is_arch_supported(const struct config *config)
{
    static const char *const supported[] = {"amd64", "arm64", "ppc64le", "s390x"};
    const struct log *log = &config->priv->early;
    for (size_t i = 0; i < ARRAY_LEN(supported); i++) {
        if (strcmp(supported[i], config_arch()) == 0) {
            return true;
        }
    }
    const char *allowed = config__getenv(config, "ETCD_UNSUPPORTED_ARCH");
    if (allowed != NULL && strcmp(allowed, config_arch()) == 0) {
        LOG_INFO(log, "running etcd on unsupported architecture since ETCD_UNSUPPORTED_ARCH is set",
                 log_str("arch", allowed));
        return true;
    }
    LOG_ERROR(log,
              "Refusing to run etcd on unsupported architecture since ETCD_UNSUPPORTED_ARCH is "
              "not set",
              log_str("arch", config_arch()));
    return false;
}

/* ---- sources --------------------------------------------------------------------------------- */

/* Raises a peer connection timeout to the minimum of 5 s, and logs the change. */
static void raise_to_min_timeout(struct config *config, const char *name, int64_t *value_ptr)
{
    char message[96];
    if (*value_ptr >= CONFIG_PEER_TIMEOUT_MIN_NS) {
        return;
    }
    *value_ptr = CONFIG_PEER_TIMEOUT_MIN_NS;
    snprintf(message, sizeof(message), "%s increased to minimum value: 5s", name);
    LOG_INFO(&config->priv->early, message);
}

/* Step 2 without a configuration file. */
static enum err load_from_flags(struct config *config, struct errbuf *why)
{
    TRY(config__from_env(config, why));
    raise_to_min_timeout(config, "raft-read-timeout", &config->raft_read_timeout_ns);
    raise_to_min_timeout(config, "raft-write-timeout", &config->raft_write_timeout_ns);
    /* With custom listen URLs, clear the default advertised URL, so that validation demands the flag. A v2 proxy
     * advertises nothing, and --join derives the URL. */
    if (config__given(config, "listen-client-urls") && !config__may_be_proxy(config) &&
        config->join.count == 0 && !config__given(config, "advertise-client-urls")) {
        config->advertise_client_urls = (struct url_list){0};
    }
    bool discovers = config->discovery[0] != 0 || config->discovery_srv[0] != 0 ||
                     config->discovery_srv_name[0] != 0 || config->discovery_endpoints.count > 0 ||
                     config->join.count > 0;
    if (discovers && !config__given(config, "initial-cluster")) {
        config->initial_cluster = "";
    }
    config__record_given(config);
    TRY(config__gates_finish(config, why));
    if (strcmp(config->discovery_fallback, "proxy") == 0 && !config->enable_v2) {
        return errf(why, ERR_INVALID,
                    "v2 proxy is deprecated, and --discovery-fallback can't be configured as "
                    "\"proxy\"");
    }
    return config__validate(config, why);
}

/* Returns the names, as typed, of the flags and variables that were given in addition to the configuration file. */
static const char *const *settings_ignored_for_file(const struct config *config, size_t *count_out)
{
    struct arena *arena = &config->priv->arena;
    const char **names = arena_alloc(arena, 2 * config__row_count * sizeof(*names));
    size_t count = 0;
    for (size_t i = 0; i < config__flag_count(); i++) {
        const char *variable = config__env_name(config, config__rows[i].name);
        if (config->priv->origins[i] == CONFIG_ORIGIN_FLAG) {
            names[count++] = arena_printf(arena, "--%s", config__rows[i].name);
        }
        if (config__getenv(config, variable) != NULL) {
            names[count++] = variable;
        }
    }
    *count_out = count;
    return names;
}

/* A guarded setting from a flag or variable, before the file replaces it. */
struct guarded_value {
    const char *name; /* as typed; NULL: it was not given */
    const char *value;
};

/* Returns the flag or variable that gives a guarded setting, with its normalized value. A variable is normalized by
 * parsing it into `config`, which the caller then resets to the defaults. */
static struct guarded_value read_guarded(struct config *config, const struct config_row *row)
{
    if (row->guard == CONFIG_GUARD_NONE) {
        return (struct guarded_value){0};
    }
    if (config__given(config, row->name)) {
        return (struct guarded_value){config__name_as_typed(config, row),
                                      config__value_text(config, row)};
    }
    const char *variable = config__env_name(config, row->name);
    const char *value = config__getenv(config, variable);
    struct errbuf ignored;
    if (value == NULL) {
        return (struct guarded_value){0};
    }
    bool is_valid = config__set_text(config, row, value, &ignored) == ERR_OK;
    return (struct guarded_value){variable, is_valid ? config__value_text(config, row) : value};
}

void config__fail_first_start(const struct config *config, const char *name)
{
    struct config_priv *priv = config->priv;
    priv->overridden = priv->overridden == NULL
                           ? arena_printf(&priv->arena, "%s", name)
                           : arena_printf(&priv->arena, "%s, %s", priv->overridden, name);
}

/* If the file has changed a guarded setting from its `given` value, records that for the checks of a first start. */
static void note_overridden(struct config *config, const struct config_row *row,
                            struct guarded_value given)
{
    if (given.name == NULL || strcmp(given.value, config__value_text(config, row)) == 0) {
        return;
    }
    config__note_overridden_cert_auth(config, row, given.name, given.value);
    /* A setting that upstream lacks always fails a first start. One of upstream's fails only --check-config, and
     * only if the file leaves it at its default: service units and images have values that a file is meant to
     * replace. */
    if (row->guard == CONFIG_GUARD_START ||
        (config->is_check && !config__is_non_default(config, row))) {
        config__fail_first_start(config, given.name);
    }
}

FALLIBLE config_check_first_start(const struct config *config, struct errbuf *why)
{
    if (config->priv->overridden == NULL) {
        return ERR_OK;
    }
    return errf(why, ERR_INVALID,
                "with its configuration file, a member without data would ignore settings that "
                "protect data or access; "
                "set them correctly in %s, or remove them: %s",
                config->config_file, config->priv->overridden);
}

/* Step 2 with a configuration file. Also reports the flags and variables that the file overrides. */
static enum err load_from_file(struct config *config, struct errbuf *why)
{
    struct config_priv *priv = config->priv;
    size_t ignored_count = 0;
    const char *const *ignored = settings_ignored_for_file(config, &ignored_count);
    struct guarded_value guarded[CONFIG_ROWS_MAX] = {{0}};
    for (size_t i = 0; i < config__row_count; i++) {
        guarded[i] = read_guarded(config, &config__rows[i]);
    }
    /* With a configuration file, flags are ignored: start again from the defaults. */
    const char *path = config->config_file;
    memset(priv->origins, 0, sizeof(priv->origins));
    memset(priv->gates, 0, sizeof(priv->gates));
    priv->gates_typed = NULL;
    config__set_defaults(config);
    enum err err = config__from_file(config, path, why);
    for (size_t i = 0; i < config__row_count; i++) {
        note_overridden(config, &config__rows[i], guarded[i]);
    }
    if (err == ERR_OK) {
        config__check_ignored_assignments(config);
        config__record_given(config);
        err = config__gates_finish(config, why);
    }
    if (err == ERR_OK) {
        err = config__validate(config, why);
    }
    if (priv->logging != NULL) {
        struct log log = config_log(config);
        LOG_INFO(&log,
                 "loaded server configuration, other configuration command line flags and "
                 "environment variables will be ignored if provided",
                 log_str("path", path));
        if (ignored_count > 0) {
            LOG_WARN(
                &log,
                "flags and environment variables are ignored because a configuration file is used",
                log_strs("settings", ignored, ignored_count));
        }
    }
    if (priv->file != NULL) {
        priv->unknown_keys = config__warn_of_keys(config, priv->file);
    }
    return err;
}

/* Merges --warning-unary-request-duration with its experimental alias. Both default to 0, which means not set. */
static enum err merge_warning_duration(struct config *config, struct errbuf *why)
{
    int64_t old_ns = config->priv->old.warning_unary_request_duration_ns;
    int64_t *value_ptr = &config->warning_unary_request_duration_ns;
    if (old_ns != 0 && *value_ptr != 0) {
        return errf(why, ERR_INVALID,
                    "both --experimental-warning-unary-request-duration and "
                    "--warning-unary-request-duration flags are set. Use only "
                    "--warning-unary-request-duration");
    }
    if (old_ns != 0) {
        struct log log = config_log(config);
        LOG_WARN(&log, "--experimental-warning-unary-request-duration is removed in v3.7. Use "
                       "--warning-unary-request-duration instead.");
        *value_ptr = old_ns;
    }
    if (*value_ptr == 0) {
        *value_ptr = WARNING_UNARY_DEFAULT_NS;
    }
    return ERR_OK;
}

static void warn_of_deprecated(const struct config *config)
{
    struct log log = config_log(config);
    for (size_t i = 0; i < config__row_count; i++) {
        if (config__given(config, config__rows[i].name) && config__rows[i].warning != NULL) {
            LOG_WARN(&log, config__rows[i].warning);
        }
    }
}

/* Steps 2 and 3. ERR_CANCELED: the error has already been printed or logged. */
static enum err load_settings(struct config *config, struct errbuf *why)
{
    struct config_priv *priv = config->priv;
    TRY(goflag_narg(priv->set) == 0 ? config__read_env_file(config, why) : ERR_OK);
    if (goflag_narg(priv->set) > 0) {
        return errf(why, ERR_INVALID, "%s is not a valid flag",
                    config__quote(config, goflag_arg(priv->set, 0)));
    }
    for (size_t i = 0; i < config__flag_count(); i++) {
        if (goflag_given(priv->set, config__rows[i].name)) {
            priv->origins[i] = CONFIG_ORIGIN_FLAG;
        }
    }
    if (config->config_file[0] == 0) {
        const char *path = config__getenv(config, "ETCD_CONFIG_FILE");
        config->config_file = path == NULL ? "" : path;
    }
    bool has_file = config->config_file[0] != 0;
    enum err err = has_file ? load_from_file(config, why) : load_from_flags(config, why);
    if (err == ERR_CANCELED) {
        return err;
    }
    /* Any other error is returned only after the deprecation warnings have been logged. */
    config__migrate(config);
    TRY(merge_warning_duration(config, why));
    warn_of_deprecated(config);
    TRY(err);
    const struct config_row *levels = config__row("log-package-levels");
    struct log log = config_log(config);
    if (config__is_non_default(config, levels)) {
        LOG_WARN(&log, "ignoring an unsupported configuration setting",
                 log_str("setting", config__name_as_typed(config, levels)),
                 log_str("reason", "per-package log levels are not supported: use --log-level"));
    }
    return ERR_OK;
}

/* ---- loading --------------------------------------------------------------------------------- */

/* Repeats a logged error in the flags or variables as plain text, with its correction. */
static void advise_terminal(const struct config *config, const struct errbuf *why)
{
    if (is_on_terminal(config) && config->config_file[0] == 0) {
        struct buf text = {0};
        buf_printf(&text, "Error: %s\n", why->text);
        config__advise(config, why->text, &text);
        config__print_err(config, buf_slice(&text));
        buf_fini(&text);
    }
}

/* Logs why the configuration is invalid, as upstream's main does. */
static void log_invalid_config(const struct config *config, const struct errbuf *why)
{
    struct log log = config_log(config);
    config_log_suspects(config, why->text);
    LOG_WARN(&log, "failed to verify flags", log_error(why->text));
    if (strstr(why->text, "--advertise-client-urls is required") == why->text) {
        LOG_WARN(&log, "advertise client URLs are not set", log_error(why->text));
    }
    advise_terminal(config, why);
}

/* Runs steps 1 to 5. Returns CONFIG_RUN, or CONFIG_EXIT with the exit status in *status. */
static enum config_verdict parse_and_load(struct config *config, int *status)
{
    const struct config_input *in = config->priv->in;
    struct config_priv *priv = config->priv;
    struct errbuf why = {{0}};
    *status = 1;
    if (!is_arch_supported(config)) {
        return CONFIG_EXIT;
    }
    int argc = in->argc > 0 ? in->argc - 1 : 0;
    enum err err = goflag_parse(priv->set, argc, in->argv + (in->argc - argc), &why);
    if (err != ERR_OK) {
        /* ERR_NOT_FOUND means that --help was given. */
        *status = err == ERR_NOT_FOUND ? 0 : 2;
        if (err == ERR_NOT_FOUND) {
            print_help(config);
        } else {
            print_usage(config, why.text);
        }
        return CONFIG_EXIT;
    }
    if (goflag_narg(priv->set) == 0 && priv->wants_version) {
        *status = 0;
        print_version(config);
        return CONFIG_EXIT;
    }
    err = load_settings(config, &why);
    if (err == ERR_CANCELED) {
        return CONFIG_EXIT;
    }
    struct log log = config_log(config);
    LOG_INFO(&log, "Running: ",
             log_strs("args", config->redacted_args.items, config->redacted_args.count));
    if (err != ERR_OK) {
        log_invalid_config(config, &why);
        return CONFIG_EXIT;
    }
    if (config__derive(config, &why) != ERR_OK) {
        config_log_suspects(config, why.text);
        LOG_FATAL(&log, "cannot start: invalid configuration", log_error(why.text));
        advise_terminal(config, &why);
        return CONFIG_EXIT;
    }
    config__resolve_cert_auth(config);
    config__check_plausibility(config);
    /* --check-config turns the warnings into errors, unless the caller is lenient or --print-upstream-env is given:
     * a mere warning must not prevent a rollback to upstream etcd. */
    bool is_strict = config->is_check && !priv->prints_upstream && !in->is_lenient;
    for (size_t port = 0; is_strict && port < CONFIG_PORT_COUNT; port++) {
        if (priv->cert_auth_faults[port] != NULL) {
            LOG_FATAL(&log, "the configuration leaves a port open",
                      log_error(priv->cert_auth_faults[port]));
            return CONFIG_EXIT;
        }
    }
    if (is_strict && priv->unknown_keys > 0) {
        LOG_FATAL(&log, "the configuration file has unknown keys",
                  log_u64("count", priv->unknown_keys));
        return CONFIG_EXIT;
    }
    if (is_strict && priv->suspect_setting_count > 0) {
        LOG_FATAL(&log,
                  "the configuration has settings without effect or with implausible values; see "
                  "the warnings above",
                  log_u64("count", priv->suspect_setting_count));
        return CONFIG_EXIT;
    }
    *status = 0;
    return CONFIG_RUN;
}

enum config_verdict config_load(const struct config_input *in, struct config **out, int *status)
{
    struct config_input filled = *in;
    ASSERT(in->clock != NULL);
    ASSERT(in->disk != NULL);
    if (filled.standard_out.fn == NULL) {
        filled.standard_out.fn = posix_log_stdout;
    }
    if (filled.standard_error.fn == NULL) {
        filled.standard_error.fn = posix_log_stderr;
    }
    struct config *config = config_new(&filled);
    *out = NULL;
    enum config_verdict verdict = parse_and_load(config, status);
    config->priv->in = NULL;
    if (verdict == CONFIG_EXIT) {
        config_free(&config);
    }
    *out = config;
    return verdict;
}
