#include "programs/etcdctl/diagnose/command_line.h"

#include "base/text/redact.h"

static bool contains(struct slice text, const char *part)
{
    return text.len > 0 && memmem(text.data, text.len, part, strlen(part)) != NULL;
}

/* Returns true for a secret flag. The argument after it is redacted even if it looks like another flag. */
static bool is_secret(struct slice flag)
{
    static const char *const words[] = {"password", "user", "secret", "token", "discovery"};
    for (size_t i = 0; i < ARRAY_LEN(words); i++) {
        if (contains(flag, words[i])) {
            return !slice_eq_str(flag, "auth-token-ttl");
        }
    }
    return false;
}

/* Returns true if a flag's value may be shown: the flag is not secret, and the last word of its name indicates a
 * number, a path, a URL or a choice. */
static bool is_harmless(struct slice flag)
{
    static const char *const harmless_suffixes[] = {
        "bytes",    "cluster", "cost",      "count",   "delay",         "dir",       "duration",
        "entries",  "file",    "format",    "gates",   "inconsistency", "interval",  "join",
        "learners", "level",   "limit",     "log",     "logger",        "megabytes", "metrics",
        "mode",     "name",    "ops",       "outputs", "percent",       "priority",  "retention",
        "sandbox",  "size",    "snapshots", "state",   "streams",       "suites",    "threads",
        "time",     "timeout", "ttl",       "type",    "urls",          "version",   "wals"};
    const uint8_t *dash = flag.len == 0 ? NULL : memrchr(flag.data, '-', flag.len);
    struct slice last_word = slice_skip(flag, dash == NULL ? 0 : (size_t)(dash + 1 - flag.data));
    for (size_t i = 0; i < ARRAY_LEN(harmless_suffixes); i++) {
        if (slice_eq_str(last_word, harmless_suffixes[i])) {
            return !is_secret(flag);
        }
    }
    return false;
}

static void append_value(struct slice flag, struct slice value, struct buf *out)
{
    bool is_boolean = slice_eq_str(value, "true") || slice_eq_str(value, "false");
    if (is_harmless(flag) || (is_boolean && !is_secret(flag))) {
        redact_urls(value, out);
    } else {
        buf_append_str(out, REDACTED);
    }
}

void command_line_redact(const struct json *arguments, struct buf *out)
{
    /* The flag whose value the next argument may be; empty if there is none. The initial one ends in "name", which
     * is harmless, so argv[0] is kept. */
    struct slice open_flag = SLICE("program-name");
    if (arguments == NULL || arguments->kind != JSON_ARRAY) {
        return;
    }
    for (const struct json *item = arguments->children.first; item != NULL; item = item->next) {
        struct slice argument = json_string_or(item, SLICE_EMPTY);
        bool looks_like_flag = slice_starts(argument, SLICE("-"));
        if (!looks_like_flag || is_secret(open_flag)) {
            append_value(open_flag, argument, out);
            /* If the previous flag was a secret Boolean, the redacted argument was really a flag. If it is a secret
             * one without "=", its value follows and must be redacted too. */
            bool may_be_flag = looks_like_flag && !contains(argument, "=");
            open_flag = may_be_flag && is_secret(argument) ? argument : SLICE_EMPTY;
        } else {
            struct slice name;
            struct slice value = slice_split(argument, '=', &name);
            buf_append_slice(out, name);
            name = slice_skip(name, slice_starts(name, SLICE("--")) ? 2 : 1);
            open_flag = value.data == NULL ? name : SLICE_EMPTY;
            if (value.data != NULL) {
                buf_append_byte(out, '=');
                append_value(name, value, out);
            }
        }
        buf_append_byte(out, '\n');
    }
}
