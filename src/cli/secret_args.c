/* Finds secrets in the arguments by the names of their flags: a whole password or token, or the part of
 * "user:password" after the colon. */
#include "cli/secret_args.h"

#include "base/text/redact.h"

enum secret { SECRET_NONE, SECRET_WHOLE, SECRET_AFTER_COLON };

static bool ends_with(struct slice name, const char *end)
{
    size_t len = strlen(end);
    return name.len >= len && slice_eq_str(slice_skip(name, name.len - len), end);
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

static void blank(char *value, enum secret secret)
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
    enum secret next = SECRET_NONE;       /* how to hide the value of the previous flag */
    enum secret positional = SECRET_NONE; /* `user add NAME:PASSWORD` */
    for (int i = 0; i < argc; i++) {
        char *arg = argv[i];
        size_t dashes = next == SECRET_NONE ? strspn(arg, "-") : 0;
        /* No flag has a colon in its name, but a user's name may begin with a dash. */
        dashes = strcspn(arg, ":") < strcspn(arg, "=") ? 0 : dashes;
        size_t end = strcspn(arg, "=");
        copy[i] = arena_strndup(arena, arg, strlen(arg));
        if (dashes == 0) {
            blank(arg, next != SECRET_NONE ? next : positional);
            positional = strcmp(copy[i], "user") == 0 ? SECRET_AFTER_COLON : positional;
            next = SECRET_NONE;
        } else if (arg[end] == 0) {
            next = secret_of_flag(slice_str(arg + dashes));
        } else {
            blank(arg + end + 1, secret_of_flag(slice_of(arg + dashes, end - dashes)));
        }
    }
    return copy;
}
