/* Parses and prints the lines of a systemd environment file. The parser also returns "pitfalls": a bit set (enum
 * env_file_pitfall) of the places where systemd reads a line differently from a shell. */
#include "config/env_file.h"

#define NAME_BYTES "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_"
#define ESCAPED_IN_QUOTES "\"\\`$"
#define BLANKS " \t"
#define LINE_ENDS "\r\n"

/* Returns true if the first byte of `text` is one of `set`. */
static bool starts_with_any(struct slice text, const char *set)
{
    return text.len > 0 && text.data[0] != 0 && strchr(set, text.data[0]) != NULL;
}

static uint8_t take_byte(struct slice *text)
{
    uint8_t byte = text->data[0];
    *text = slice_skip(*text, 1);
    return byte;
}

static void skip_all(struct slice *text, const char *set)
{
    while (starts_with_any(*text, set)) {
        take_byte(text);
    }
}

/* Reads what follows a backslash. A line end continues the value. */
static void read_escaped(struct slice *text, struct buf *out)
{
    if (starts_with_any(*text, LINE_ENDS)) {
        take_byte(text);
    } else if (text->len > 0) {
        buf_append_byte(out, take_byte(text));
    }
}

/* Returns ENV_FILE_EXPANSION if the text begins with `, $NAME, ${, $(, %H or %m. Otherwise returns 0. */
static unsigned expansion_at(struct slice text)
{
    bool is_expansion =
        starts_with_any(text, "`") ||
        (starts_with_any(text, "$") && starts_with_any(slice_skip(text, 1), NAME_BYTES "{(")) ||
        (starts_with_any(text, "%") && starts_with_any(slice_skip(text, 1), "Hm"));
    return is_expansion ? ENV_FILE_EXPANSION : 0;
}

static bool begins_with_home(struct slice value)
{
    return slice_starts(value, SLICE("~"));
}

bool env_file_has_expansion(struct slice value)
{
    bool has_expansion = begins_with_home(value);
    for (; value.len > 0 && !has_expansion; value = slice_skip(value, 1)) {
        has_expansion = expansion_at(value) != 0;
    }
    return has_expansion;
}

/* Returns the pitfalls at the front of unquoted text. */
static unsigned pitfalls_at(struct slice text, bool follows_blank)
{
    if (starts_with_any(text, "\\") && starts_with_any(slice_skip(text, 1), BLANKS "\r")) {
        take_byte(&text);
        skip_all(&text, BLANKS);
        return starts_with_any(text, LINE_ENDS) ? ENV_FILE_BROKEN_CONTINUATION : 0;
    }
    if (follows_blank && starts_with_any(text, "#;")) {
        return ENV_FILE_COMMENT;
    }
    return starts_with_any(text, "'\"") ? ENV_FILE_INNER_QUOTE : expansion_at(text);
}

/* Appends the contents of the quoted string at the front of *text, and returns its pitfalls. */
static unsigned read_quoted(struct slice *text, struct buf *out)
{
    uint8_t quote = take_byte(text);
    unsigned pitfalls = 0;
    while (text->len > 0) {
        pitfalls |= quote == '"' ? expansion_at(*text) : 0;
        uint8_t byte = take_byte(text);
        if (byte == quote) {
            return pitfalls | (starts_with_any(*text, "#;") ? ENV_FILE_COMMENT : 0);
        }
        if (quote == '"' && byte == '\\' && starts_with_any(*text, ESCAPED_IN_QUOTES "\n")) {
            read_escaped(text, out);
        } else {
            buf_append_byte(out, byte);
        }
    }
    return pitfalls | ENV_FILE_OPEN_QUOTE;
}

/* Reads what follows the '=', and returns the pitfalls. Quotes count only at the beginning, and a '#' is part of the value. */
static unsigned read_value(struct slice *text, struct buf *out)
{
    unsigned pitfalls = begins_with_home(*text) ? ENV_FILE_EXPANSION : 0;
    for (skip_all(text, BLANKS); starts_with_any(*text, "'\""); skip_all(text, BLANKS)) {
        pitfalls |= read_quoted(text, out);
    }
    size_t end = out->len; /* without trailing blanks */
    while (text->len > 0 && !starts_with_any(*text, LINE_ENDS)) {
        pitfalls |= pitfalls_at(*text, starts_with_any(slice_of(text->data - 1, 1), BLANKS "\n"));
        bool is_blank = starts_with_any(*text, BLANKS);
        uint8_t byte = take_byte(text);
        if (byte == '\\') {
            read_escaped(text, out);
        } else {
            buf_append_byte(out, byte);
        }
        end = is_blank ? end : out->len;
    }
    out->len = end;
    return pitfalls;
}

/* Skips comments and empty lines. Returns true if the last of these lines ends in an unescaped backslash. */
static bool skip_comments(struct slice *text)
{
    bool is_continued = false;
    for (skip_all(text, BLANKS); starts_with_any(*text, "#;" LINE_ENDS); skip_all(text, BLANKS)) {
        is_continued = false;
        while (text->len > 0 && !starts_with_any(*text, LINE_ENDS)) {
            is_continued = take_byte(text) == '\\' && !is_continued;
        }
        if (text->len > 0) {
            take_byte(text);
        }
    }
    return is_continued;
}

FALLIBLE env_file_next(struct slice *text, struct env_file_line *line, struct buf *out)
{
    buf_reset(out);
    line->pitfalls = skip_comments(text) ? ENV_FILE_CONTINUED_COMMENT : 0;
    line->source = *text;
    if (text->len == 0) {
        return ERR_EOF;
    }
    while (starts_with_any(*text, NAME_BYTES)) {
        buf_append_byte(out, take_byte(text));
    }
    /* The name is valid only if nothing but blanks lies between it and the '='. */
    bool has_name = out->len > 0;
    for (; text->len > 0 && !starts_with_any(*text, "=" LINE_ENDS); take_byte(text)) {
        has_name = has_name && starts_with_any(*text, BLANKS);
    }
    /* systemd reads the value of an invalid name too, which may span lines. */
    bool has_value = starts_with_any(*text, "=");
    if (has_value) {
        buf_append_byte(out, take_byte(text));
        line->pitfalls |= read_value(text, out);
    }
    line->source.len -= text->len;
    return has_name && has_value && memchr(out->data, 0, out->len) == NULL ? ERR_OK : ERR_INVALID;
}

void env_file_print(const char *assignment, struct buf *out)
{
    size_t name_len = strcspn(assignment, "=");
    ASSERT(assignment[name_len] == '=');
    const char *value = assignment + name_len + 1;
    /* Quote the value unless all its bytes are safe without quotes. */
    const char *quote = value[strspn(value, NAME_BYTES "-+.,:/=@%")] == 0 ? "" : "\"";
    buf_append(out, assignment, name_len + 1);
    buf_append_str(out, quote);
    for (; *value != 0; value++) {
        buf_append_str(out, strchr(ESCAPED_IN_QUOTES, *value) != NULL ? "\\" : "");
        buf_append_byte(out, (uint8_t)*value);
    }
    buf_printf(out, "%s\n", quote);
}
