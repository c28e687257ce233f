/* Hides secrets in the command line and in the list of settings. There are two classes of flags:
 *
 *   secret    passwords and user names: hidden everywhere, also in the process's argv
 *   private   the secret flags, and tokens: hidden in config->redacted_args and config_list_settings()
 *
 * Userinfo in a URL is secret in any setting (base/text/redact.h). */
#include "config/config_priv.h"

#include "base/text/log_recent.h"
#include "base/text/redact.h"
#include "config/settings.h"

bool config__is_secret(struct slice flag)
{
    /* A user may be given as user:password. */
    static const char *const secrets[] = {"discovery-password", "discovery-user", "join-password",
                                          "join-user"};
    for (size_t i = 0; i < ARRAY_LEN(secrets); i++) {
        if (slice_eq_str(flag, secrets[i])) {
            return true;
        }
    }
    return false;
}

/* Returns true for a flag to hide in output that may leave the host. --discovery counts, because its URL ends with
 * a token. */
static bool is_private(struct slice flag)
{
    return config__is_secret(flag) || slice_eq_str(flag, "initial-cluster-token") ||
           slice_eq_str(flag, "discovery-token") || slice_eq_str(flag, "discovery") ||
           slice_eq_str(flag, "auth-token");
}

/* Returns the offset in `arg` at which a secret value begins, or its length if it has none. Call it for the
 * arguments in order: *is_value_next carries over that a secret flag has its value in the next one. */
static size_t secret_offset(const char *arg, bool (*is_secret)(struct slice flag),
                            bool *is_value_next)
{
    size_t dashes = strspn(arg, "-");
    size_t name_len = strcspn(arg + dashes, "=");
    if (*is_value_next) {
        *is_value_next = false;
        return 0;
    }
    if (dashes == 0 || !is_secret(slice_of(arg + dashes, name_len))) {
        return strlen(arg);
    }
    *is_value_next = arg[dashes + name_len] == 0;
    return dashes + name_len + (*is_value_next ? 0 : 1);
}

void config__redact_args(struct config *config)
{
    struct arena *arena = &config->priv->arena;
    const struct config_input *in = config->priv->in;
    size_t count = (size_t)in->argc;
    const char **args = arena_alloc(arena, (count + 1) * sizeof(*args));
    struct buf text = {0};
    bool is_value_next = false;
    for (size_t i = 0; i < count; i++) {
        size_t offset = secret_offset(in->argv[i], is_private, &is_value_next);
        buf_reset(&text);
        redact_urls(slice_of(in->argv[i], offset), &text);
        buf_append_str(&text, in->argv[i][offset] == 0 ? "" : REDACTED);
        args[i] = arena_strndup(arena, buf_cstr(&text), text.len);
    }
    buf_fini(&text);
    config->redacted_args = (struct config_strings){.items = args, .count = count};
}

void config_blank_secrets(int argc, char **argv)
{
    bool is_value_next = false;
    for (int i = 0; i < argc; i++) {
        char *arg = argv[i];
        size_t offset = secret_offset(arg, config__is_secret, &is_value_next);
        memset(arg + offset, '*', strlen(arg + offset));
        redact_blank_urls(arg);
    }
}

char **config_list_settings(const struct config *config, struct arena *arena, size_t *count_out)
{
    char **lines = arena_alloc(arena, config__row_count * sizeof(*lines));
    size_t count = 0;
    for (size_t i = 0; i < config__row_count; i++) {
        const struct config_row *row = &config__rows[i];
        if (row->successor != NULL || row->kind == CONFIG_KIND_IGNORED ||
            row->kind == CONFIG_KIND_GATE) {
            continue;
        }
        const char *value = config__value_text_in(config, row, arena);
        char safe[1024];
        log_recent_sanitize(slice_str(value == NULL ? "" : value), safe, sizeof(safe));
        bool is_hidden = safe[0] != 0 && is_private(slice_str(row->name));
        lines[count++] = arena_printf(arena, "--%s=%s", row->name, is_hidden ? REDACTED : safe);
    }
    *count_out = count;
    return lines;
}
