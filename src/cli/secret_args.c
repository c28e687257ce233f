/* Finds secrets in the arguments by the names of their flags: a whole password or token, or the part of
 * "user:password" after the colon. */
#include "cli/secret_args.h"

#include "base/text/redact.h"

enum secret { SECRET_NONE, SECRET_WHOLE, SECRET_AFTER_COLON };

static bool ends_with(struct slice name, const char *suffix)
{
    size_t len = strlen(suffix);
    return name.len >= len && slice_eq_str(slice_skip(name, name.len - len), suffix);
}

static enum secret secret_of_flag(struct slice name)
{
    if (ends_with(name, "password") || ends_with(name, "jwt-token")) {
        return slice_eq_str(name, "no-password") ? SECRET_NONE : SECRET_WHOLE;
    }
    return ends_with(name, "user") || ends_with(name, "username") || slice_eq_str(name, "u")
               ? SECRET_AFTER_COLON
               : SECRET_NONE;
}

/* Overwrites the secret part of `value` with asterisks, and the credentials of any URL in it. */
static void mask_secret(char *value, enum secret secret)
{
    size_t from = secret == SECRET_WHOLE ? 0 : strcspn(value, ":") + 1;
    if (secret != SECRET_NONE && from < strlen(value)) {
        memset(value + from, '*', strlen(value + from));
    }
    redact_blank_urls(value);
}

const char *const *secret_args_take(struct arena *arena, int argc, char **argv)
{
    const char **copy = arena_zalloc(arena, ((size_t)argc + 1) * sizeof(*copy));
    enum secret pending = SECRET_NONE; /* how to hide the value of the previous flag */
    /* becomes SECRET_AFTER_COLON after the word "user", for `user add NAME:PASSWORD` */
    enum secret positional = SECRET_NONE;
    for (int i = 0; i < argc; i++) {
        char *arg = argv[i];
        /* `dashes` is the length of a flag's leading dashes, and 0 for a value or a positional argument. */
        size_t dashes = pending == SECRET_NONE ? strspn(arg, "-") : 0;
        /* Treat a word with a colon before any '=' as a value: no flag has a colon in its name, but a user's name
         * may begin with a dash. */
        dashes = strcspn(arg, ":") < strcspn(arg, "=") ? 0 : dashes;
        size_t equals_at = strcspn(arg, "=");
        copy[i] = arena_strndup(arena, arg, strlen(arg));
        if (dashes == 0) {
            mask_secret(arg, pending != SECRET_NONE ? pending : positional);
            positional = strcmp(copy[i], "user") == 0 ? SECRET_AFTER_COLON : positional;
            pending = SECRET_NONE;
        } else if (arg[equals_at] == 0) { /* --flag, whose value may be the next word */
            pending = secret_of_flag(slice_str(arg + dashes));
        } else { /* --flag=value */
            mask_secret(arg + equals_at + 1,
                        secret_of_flag(slice_of(arg + dashes, equals_at - dashes)));
        }
    }
    return copy;
}
