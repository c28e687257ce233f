/* Rebuilds the command line of a call with shell quoting, for messages that suggest a corrected command. */
#include "cli/command_repeat.h"

#include "base/text/gotext.h"

/* Returns true if Go's quoting escapes nothing but quotes and backslashes. */
static bool is_printable(struct slice word)
{
    struct buf quoted = {0};
    size_t len = word.len + 2;
    for (size_t i = 0; i < word.len; i++) {
        len += word.data[i] == '"' || word.data[i] == '\\';
    }
    go_quote(word, &quoted);
    bool has_no_escapes = quoted.len == len;
    buf_fini(&quoted);
    return has_no_escapes;
}

void command_quote(struct slice word, struct buf *out)
{
    static const char plain[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-:/=,@+";
    bool is_plain = word.len > 0;
    for (size_t i = 0; i < word.len; i++) {
        is_plain = is_plain && memchr(plain, word.data[i], sizeof(plain) - 1) != NULL;
    }
    bool needs_escapes = !is_printable(word);
    buf_append_str(out, is_plain ? "" : needs_escapes ? "$'" : "'");
    for (size_t i = 0; i < word.len; i++) {
        uint8_t byte = word.data[i];
        if (needs_escapes && (byte < ' ' || byte > '~' || byte == '\'' || byte == '\\')) {
            buf_printf(out, "\\%03o", byte);
        } else {
            buf_append_slice(out, byte == '\'' ? SLICE("'\\''") : slice_of(&byte, 1));
        }
    }
    buf_append_str(out, is_plain ? "" : "'");
}

static bool is_listed(const char *const *names, const char *name)
{
    for (; *names != NULL; names++) {
        if (strcmp(*names, name) == 0) {
            return true;
        }
    }
    return false;
}

/* Appends the long flag at words[0] as --name or --name=value, unless it is secret or in `omitted`. Returns the
 * number of words that it occupies. */
static size_t repeat_flag(const struct command_call *call, const char *const *words,
                          const char *const *omitted, struct buf *out)
{
    static const char *const secrets[] = {"password", "dest-password", "auth-jwt-token", NULL};
    struct slice name;
    struct slice value = slice_split(slice_str(words[0] + 2), '=', &name);
    const struct pflag *flag = pflag_find(call->flags, name);
    ASSERT(flag != NULL); /* pflag_parse() has accepted the words. */
    bool has_inline_value = strchr(words[0], '=') != NULL;
    bool has_separate_value = !has_inline_value && !pflag_value_optional(flag->spec);
    value = has_separate_value ? slice_str(words[1]) : value;
    if (slice_eq_str(name, "user") || slice_eq_str(name, "dest-user")) {
        slice_split(value, ':', &value); /* drop the password of name:password */
    }
    if (!is_listed(omitted, flag->spec->name) && !is_listed(secrets, flag->spec->name)) {
        buf_printf(out, " --%s", flag->spec->name);
        if (has_inline_value || has_separate_value) {
            buf_append_byte(out, '=');
            command_quote(value, out);
        }
    }
    return has_separate_value ? 2 : 1;
}

/* Returns true for a word of short flags whose last one takes the next word, such as "-w". */
static bool takes_next_word(const struct command_call *call, const char *word)
{
    for (size_t i = 1; word[0] == '-' && word[i] != '\0'; i++) {
        const struct pflag *flag = pflag_find_short(call->flags, word[i]);
        if (flag == NULL || !pflag_value_optional(flag->spec)) {
            return flag != NULL && word[i + 1] == '\0';
        }
    }
    return false;
}

static void repeat_words(const char *const *words, size_t count, struct buf *out)
{
    for (size_t i = 0; i < count; i++) {
        buf_append_byte(out, ' ');
        command_quote(slice_str(words[i]), out);
    }
}

void command_repeat(const struct command_call *call, const char *const *omitted, const char *added,
                    struct buf *out)
{
    size_t index = 0;
    command_name(call->path, out);
    while (index < call->raw_count && strcmp(call->raw_args[index], "--") != 0) {
        const char *const *words = call->raw_args + index;
        if (strncmp(words[0], "--", 2) == 0) {
            index += repeat_flag(call, words, omitted, out);
        } else {
            size_t count = takes_next_word(call, words[0]) ? 2 : 1;
            repeat_words(words, count, out);
            index += count;
        }
    }
    buf_printf(out, " %s", added);
    repeat_words(call->raw_args + index, call->raw_count - index, out);
}
